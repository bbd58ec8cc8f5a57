"""Checks passwords, and slows down the addresses that send wrong ones.

A right password is never refused, because an address may be that of a router with many users behind it.
"""

import hmac
import threading
from dataclasses import dataclass, field
from hashlib import blake2b
from secrets import token_bytes

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.metagroup.accounts import Accounts
from iotdb_cluster.metagroup.passwords import NO_SECRET, matches_secret
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.pending import pause
from iotdb_cluster.replication.context import Context
from iotdb_cluster.requests.sessions import Login
from iotdb_cluster.types.bounded_cache import BoundedCache

log = structlog.get_logger()

DELAYS_MS = (0, 0, 0, 0, 0, 125, 250, 500, 1_000)
"""By the number of recent failures of an address. Clients give up a login after 2 s."""
FORGIVEN_AFTER_MS = 10_000
"""An address has one failure less after this time."""
WAITING_MAX_COUNT = 16
"""Further logins do not wait. Each one holds a thread of the gateway, which has 32."""
HASHES_MAX_COUNT = 4
"""Each takes 8 MB. Without a limit, a thousand connections with wrong passwords would take 8 GB."""
REMEMBERED_MAX_COUNT = 10_000
NAME_MAX_CHARACTERS = 100


class WrongLogin(RequestError):
    """The user name or the password is wrong."""

    code = StatusCode.WRONG_LOGIN_PASSWORD_ERROR


@dataclass(slots=True)
class _Address:
    forgiven_at_ms: int
    """When it has no failures any more."""
    turn: threading.Lock = field(default_factory=threading.Lock)
    """An address gets one hash at a time, so that other addresses do not queue behind its guesses."""


class Logins:
    """Thread-safe. If threads race, a failure may not be counted."""

    def __init__(self, context: Context, cluster: ClusterView) -> None:
        self._context = context
        self._cluster = cluster
        self._hashes = threading.BoundedSemaphore(HASHES_MAX_COUNT)
        self._waiting = threading.BoundedSemaphore(WAITING_MAX_COUNT)
        self._digest_key = token_bytes(32)
        self._right_digests: BoundedCache[str, bytes] = BoundedCache(REMEMBERED_MAX_COUNT)
        """For the secret of an account, a keyed hash of its password. Clients log in often, and scrypt is slow."""
        self._addresses: BoundedCache[str, _Address] = BoundedCache(REMEMBERED_MAX_COUNT)
        self._has_failed: BoundedCache[tuple[str, str], bool] = BoundedCache(REMEMBERED_MAX_COUNT)
        """By address and user: whether the last login failed."""

    async def check(self, address: str, user: str, password: str) -> Login:
        """Raises `WrongLogin`, in the same way and after the same time whether the user exists or not."""
        clock, name = self._context.clock, user[:NAME_MAX_CHARACTERS]
        known = self._addresses.get(address) or self._addresses.put(address, _Address(clock.now_ms()))
        identity = None
        try:
            accounts = self._cluster.state.accounts
            if (identity := self._identity(accounts, user, password, known)) is None:
                # The user or the password may be newer than this node's copy of the meta log.
                await self._cluster.catch_up(Deadline.after(clock, self._context.settings.write_deadline_ms))
                if self._cluster.state.accounts is not accounts:
                    identity = self._identity(self._cluster.state.accounts, user, password, known)
        finally:
            # A guess also counts while the cluster has no majority.
            left_ms = min(max(0, known.forgiven_at_ms - clock.now_ms()), (len(DELAYS_MS) - 1) * FORGIVEN_AFTER_MS)
            if identity is None:
                known.forgiven_at_ms = clock.now_ms() + left_ms + FORGIVEN_AFTER_MS
                log.warning("login_failed", user=name, address=address)
        # The right password waits, too, if it follows a wrong one. Otherwise a guesser need not wait for refusals.
        if identity is None or self._has_failed.get((address, name)):
            self._has_failed.put((address, name), identity is None)
            await self._wait(DELAYS_MS[-(-left_ms // FORGIVEN_AFTER_MS)])
        if identity is None:
            raise WrongLogin("Authentication failed: user name or password is wrong; names are case-sensitive")
        return Login(user, identity, address)

    async def _wait(self, delay_ms: int) -> None:
        if delay_ms and self._waiting.acquire(blocking=False):
            try:
                await pause(Deadline.after(self._context.clock, delay_ms))
            finally:
                self._waiting.release()

    def _identity(self, accounts: Accounts, name: str, password: str, address: _Address) -> bytes | None:
        """`Login.identity`, or None for a wrong login. Each wrong one costs one hash."""
        settings, user = self._context.settings, accounts.user(name)
        is_main, given = name == settings.username, password.encode("utf-8", "surrogatepass")
        secret = (accounts.main_secret if is_main else user and user.secret) or NO_SECRET
        if is_main and secret is NO_SECRET and hmac.compare_digest(given, settings.password.encode()):
            return b""
        digest = blake2b(given, key=self._digest_key).digest()
        if not hmac.compare_digest(self._right_digests.get(secret, b""), digest):
            with address.turn, self._hashes:
                if not matches_secret(password, secret):
                    return None
            self._right_digests.put(secret, digest)
        return b"" if is_main or user is None else user.identity

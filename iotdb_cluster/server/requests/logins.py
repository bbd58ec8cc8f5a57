"""Checks passwords, and slows down the addresses that send wrong ones.

An address is only delayed, and never locked out, because it may be that of a router with many users behind it.
"""

import hmac
import math
import os
import threading
from dataclasses import dataclass, field
from hashlib import blake2b
from secrets import token_bytes

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.accounts import AccountChange, Accounts, Change
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import DefaultPasswordRefused, RequestError, StatusCode
from iotdb_cluster.pending import pause
from iotdb_cluster.server.requests.sessions import Login
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.passwords import cost_of, is_default_password, matches_secret
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.messages.remedies import how_to_set_password

log = structlog.get_logger()

DELAYS_MS = (0, 0, 0, 0, 0, 125, 250, 500, 1_000)
"""The delay of a login, by the number of recent failures from its address. Clients give up a login after 2 s."""
FORGIVEN_AFTER_MS = 10_000
"""The time after which one failed login of an address is forgotten."""
WAITING_MAX_COUNT = 16
"""The most logins that are delayed at once.

Additional logins are not delayed, because each waiting one holds one of the gateway's 32 threads.
"""
HASHES_MAX_COUNT = min(4, max(1, (os.cpu_count() or 1) // 2))
"""The most password hashes that are computed at once, so that half of the cores stay free for writes.

Each hash takes 8 MB and a core, and anybody can cause one without a login.
"""
RENEWAL_TIMEOUT_MS = 500
"""How long a login waits for the meta group to store a stronger hash."""
RENEWAL_RETRY_MS = 600_000
REMEMBERED_MAX_COUNT = 10_000
NAME_MAX_CHARACTERS = 100


class WrongLogin(RequestError):
    """The user name or the password is wrong."""

    code = StatusCode.WRONG_LOGIN_PASSWORD_ERROR


@dataclass(slots=True)
class _Address:
    forgiven_at_ms: int
    """The time at which all failed logins of the address are forgotten."""
    turn: threading.Lock = field(default_factory=threading.Lock)
    """A lock that lets the address compute only one password hash at a time.

    So logins from other addresses do not queue behind its guesses.
    """

    def penalty_ms(self, now_ms: int) -> int:
        """Return the time until all failed logins of this address are forgotten.

        It is capped at the number of failures that causes the longest delay.
        """
        return min(max(0, self.forgiven_at_ms - now_ms), (len(DELAYS_MS) - 1) * FORGIVEN_AFTER_MS)


class Logins:
    """Checks user names and passwords, and delays logins from addresses with recent failures.

    Any thread may call it. A right password is delayed only if the same user's last login from that address has failed.
    If threads race, a failure may not be counted.
    """

    def __init__(self, context: Context, cluster: ClusterView, group_client: GroupClient) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client
        self._hashes = threading.BoundedSemaphore(HASHES_MAX_COUNT)
        self._waiting = threading.BoundedSemaphore(WAITING_MAX_COUNT)
        self._digest_key = token_bytes(32)
        # Clients repeat their logins, also wrong ones, and scrypt is slow. So the results are kept by `_digest`.
        # Wrong logins have a cache of their own, or guesses would evict the right ones.
        self._right: BoundedCache[bytes, bool] = BoundedCache(REMEMBERED_MAX_COUNT)
        self._wrong: BoundedCache[bytes, bool] = BoundedCache(REMEMBERED_MAX_COUNT)
        self._addresses: BoundedCache[str, _Address] = BoundedCache(REMEMBERED_MAX_COUNT)
        self._has_failed: BoundedCache[tuple[str, str], bool] = BoundedCache(REMEMBERED_MAX_COUNT)
        """Whether the last login failed, by address and user."""
        self._renew_at_ms: BoundedCache[str, int] = BoundedCache(REMEMBERED_MAX_COUNT)
        """For each weak password hash, the earliest time for another attempt to replace it by a stronger one."""

    async def check(self, address: str, user: str, password: str, *, is_confirmed: bool = False) -> Login:
        """Check a user name and password, and return the login.

        A failure raises `WrongLogin`, in the same way and after the same time whether the user exists or not. Unless
        the caller has just confirmed the accounts (`is_confirmed`), a failure is first confirmed with the meta group.
        If that is not possible, its error is raised instead.
        """
        clock, name = self._context.clock, user[:NAME_MAX_CHARACTERS]
        begun_at_ms, known = clock.now_ms(), self._address(address)
        accounts, is_right = self._cluster.state.accounts, False
        try:
            is_right = self._is_right(accounts, user, password, known)
            if not is_right and not is_confirmed:
                # The user or the password may be newer than this node's copy of the meta log.
                await self._cluster.catch_up(self._context.write_deadline())
                accounts = self._cluster.state.accounts
                is_right = self._is_right(accounts, user, password, known)
        finally:
            # A guess also counts while the cluster has no majority.
            penalty_ms = known.penalty_ms(clock.now_ms())
            if not is_right:
                known.forgiven_at_ms = clock.now_ms() + penalty_ms + FORGIVEN_AFTER_MS
                log.warning("login_failed", user=name, address=address)
        # The right password waits, too, if it follows a wrong one. Otherwise a guesser need not wait for refusals.
        if not is_right or self._has_failed.get((address, name)):
            self._has_failed.put((address, name), not is_right)
            failures = math.ceil(penalty_ms / FORGIVEN_AFTER_MS)
            await self._wait_until(begun_at_ms + DELAYS_MS[failures])
        if not is_right:
            raise WrongLogin("Authentication failed: user name or password is wrong; names are case-sensitive")
        await self._renew_weak_hash(user, password, self._secret_of(accounts, user))
        return Login(user, self._identity_of(accounts, user), address)

    def refuse_default_password(self, login: Login, password: str) -> None:
        """Raise `DefaultPasswordRefused` if a login from another machine has passed with the default password."""
        if login.user == self._context.settings.username and is_default_password(password):
            log.warning("login_failed", user=login.user, address=login.address, reason="the default password")
            raise DefaultPasswordRefused(
                f"{login.user} still has the default password, which works only from the node's own machine. "
                f"{how_to_set_password(login.user)}"
            )

    def is_current(self, login: Login, password: str) -> bool:
        """True if a user who has logged in still has this password."""
        return self._is_right(self._cluster.state.accounts, login.user, password, self._address(login.address))

    def has_default_password(self, address: str) -> bool:
        """Return True if `root` can log in with the password `root`. This check never counts as a failed login."""
        return self._is_right(self._cluster.state.accounts, "root", "root", self._address(address))

    def _address(self, address: str) -> _Address:
        return self._addresses.get(address) or self._addresses.put(address, _Address(self._context.clock.now_ms()))

    async def _wait_until(self, time_ms: int) -> None:
        if time_ms > self._context.clock.now_ms() and self._waiting.acquire(blocking=False):
            try:
                await pause(Deadline(time_ms))
            finally:
                self._waiting.release()

    def _secret_of(self, accounts: Accounts, name: str) -> str:
        """Return a user's stored password hash.

        It is empty for an unknown user, and for the main account until its first password is in the meta log.
        """
        if name == self._context.settings.username:
            return accounts.main_secret
        user = accounts.user(name)
        return "" if user is None else user.secret

    def _identity_of(self, accounts: Accounts, name: str) -> bytes:
        user = accounts.user(name)
        return b"" if user is None or name == self._context.settings.username else user.identity

    def _is_right(self, accounts: Accounts, name: str, password: str, address: _Address) -> bool:
        """Return True if the password is right.

        Results are cached, so only a new pair of user and password costs a hash.
        """
        settings, secret = self._context.settings, self._secret_of(accounts, name)
        uses_setting = name == settings.username and not secret
        if uses_setting and hmac.compare_digest(password.encode("utf-8", "surrogatepass"), settings.password.encode()):
            return True
        digest = self._digest(name, secret, password)
        if (is_right := self._remembered(digest)) is not None:
            return is_right
        with address.turn, self._hashes:
            # After a start, many clients send the same login at once. Only the first needs the hash.
            if (is_right := self._remembered(digest)) is None:
                is_right = matches_secret(password, secret, self._context.hasher.cost)
                (self._right if is_right else self._wrong).put(digest, True)
        return is_right

    def _digest(self, name: str, secret: str, password: str) -> bytes:
        """Return a fast keyed hash of a user name, stored password hash and password, for use as a cache key.

        The hash function's secret key never leaves the memory of this process.
        """
        return blake2b(ascii((name, secret, password)).encode(), key=self._digest_key).digest()

    def _remembered(self, digest: bytes) -> bool | None:
        if self._right.get(digest):
            return True
        return False if self._wrong.get(digest) else None

    async def _renew_weak_hash(self, name: str, password: str, secret: str) -> None:
        """Try to replace a user's stored password hash if it is weaker than new ones.

        This happens at a login, because only then is the plain password known.
        """
        context = self._context
        if not secret or cost_of(secret).work >= context.hasher.cost.work:
            return
        now_ms = context.clock.now_ms()
        # The login does not queue for this hash. A later login tries again.
        if now_ms < self._renew_at_ms.get(secret, now_ms) or not self._hashes.acquire(blocking=False):
            return
        try:
            self._renew_at_ms.put(secret, now_ms + RENEWAL_RETRY_MS)
            renewed = context.hasher.new_secret(password)
        finally:
            self._hashes.release()
        self._right.put(self._digest(name, renewed, password), True)
        change = AccountChange(Change.RENEW_SECRET, name, other=secret, secret=renewed)
        plan = plan_of(Payload(EntryKind.ACCOUNT, change.encode()))
        try:
            await self._group_client.one(META_GROUP, plan, Deadline.after(context.clock, RENEWAL_TIMEOUT_MS))
        except RequestError as error:
            log.info("password_hash_not_renewed", user=name, reason=error.message)
        else:
            log.info("password_hash_renewed", user=name)

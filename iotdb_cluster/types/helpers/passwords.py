"""Password hashes, the only form in which the meta log has passwords.

A stored hash, or secret, is `scrypt$n=8192,r=8,p=10$SALT$HASH`, with salt and hash in hexadecimal.
Before format 5 it is `scrypt$SALT$HASH`, and has the cost `OLD_COST`.
"""

import hashlib
import hmac
import re
from collections.abc import Callable
from typing import NamedTuple

SALT_BYTES = 16
DEFAULT_PASSWORD = "root"
"""The first password of the main account, unless a setting names another. It works only from a node's own machine."""


class Cost(NamedTuple):
    """The parameters of scrypt. A hash takes `128 * n * r` bytes, and repeats its work `p` times."""

    n: int
    r: int
    p: int

    @property
    def work(self) -> int:
        """A number that is proportional to the CPU time of one hash."""
        return self.n * self.r * self.p


DEFAULT_COST = Cost(n=2**13, r=8, p=10)
"""The scrypt parameters from OWASP's Password Storage Cheat Sheet. Each guess takes 8 MB and about a fifth of a second.
"""
OLD_COST = DEFAULT_COST._replace(p=1)
ROUNDS_MAX_COUNT = 50
"""The largest `p`. Clients give up a login after 2 s, so more would be of no use."""

# A secret may come from a backup. These limits keep a damaged one from taking all memory or time.
_WORK_MAX = DEFAULT_COST._replace(p=ROUNDS_MAX_COUNT).work
_MEMORY_MAX_BYTES = 256 * 1024 * 1024

_STORED_FORM = re.compile(
    r"(?a)scrypt\$(?:n=(?P<n>\d{1,9}),r=(?P<r>\d{1,3}),p=(?P<p>\d{1,3})\$)?"
    r"(?P<salt>(?:[0-9a-f]{2})+)\$(?P<hash>[0-9a-f]*)"
)


class Hasher(NamedTuple):
    """The cost and the source of salts with which a node hashes new passwords.

    The simulator replaces the source of salts.
    """

    cost: Cost
    random_bytes: Callable[[int], bytes]

    def new_secret(self, password: str) -> str:
        """Hash a password with a new salt."""
        return hashed(password, self.random_bytes(SALT_BYTES), self.cost)


def hashed(password: str, salt: bytes, cost: Cost | None = None) -> str:
    """Return the stored hash of a password. Without `cost`, it has the form from before format 5."""
    parameters = "" if cost is None else f"n={cost.n},r={cost.r},p={cost.p}$"
    return f"scrypt${parameters}{salt.hex()}${_hash(password, salt, cost or OLD_COST).hex()}"


def salt_of(secret: str) -> bytes:
    """Return the salt of a stored password hash. Empty if the hash is malformed."""
    parts = _STORED_FORM.fullmatch(secret)
    return b"" if parts is None else bytes.fromhex(parts["salt"])


def is_default_password(password: str) -> bool:
    # scrypt pads a password with zero bytes, so additional ones give the same hash.
    return password.rstrip("\0") == DEFAULT_PASSWORD


def has_parameters(secret: str) -> bool:
    """Tell whether a stored hash names its scrypt parameters. Those of format 4 and before do not."""
    parts = _STORED_FORM.fullmatch(secret)
    return parts is not None and parts["n"] is not None


def cost_of(secret: str) -> Cost:
    parts = _STORED_FORM.fullmatch(secret)
    if parts is None or parts["n"] is None:
        return OLD_COST
    return Cost(int(parts["n"]), int(parts["r"]), int(parts["p"]))


def matches_secret(password: str, secret: str, refusal_cost: Cost | None = None) -> bool:
    """Tell whether the stored hash `secret` belongs to this password. No password matches an empty or malformed secret.

    A wrong password takes about the time of `refusal_cost`, or longer if the hash itself costs more. So the time does
    not tell whether a user exists, or whether the user has an old hash.
    """
    parts, cost = _STORED_FORM.fullmatch(secret), cost_of(secret)
    work_done = 0
    if parts is not None and _is_usable(cost):
        if hmac.compare_digest(_hash(password, salt_of(secret), cost).hex(), parts["hash"]):
            return True
        work_done = cost.work
    rounds_left = ((refusal_cost or OLD_COST).work - work_done) // OLD_COST.work
    if rounds_left > 0:
        _hash(password, bytes(SALT_BYTES), OLD_COST._replace(p=rounds_left))
    return False


def _is_usable(cost: Cost) -> bool:
    is_power_of_two = cost.n > 1 and cost.n.bit_count() == 1
    # RFC 7914 wants n below 2 ** (16 * r).
    fits = cost.n.bit_length() <= 16 * cost.r and 128 * cost.r * (cost.n + cost.p + 2) <= _MEMORY_MAX_BYTES
    return is_power_of_two and fits and 0 < cost.work <= _WORK_MAX


def _hash(password: str, salt: bytes, cost: Cost) -> bytes:
    data = password.encode("utf-8", "surrogatepass")
    return hashlib.scrypt(data, salt=salt, n=cost.n, r=cost.r, p=cost.p, maxmem=_MEMORY_MAX_BYTES)

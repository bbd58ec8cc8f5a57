"""Password hashes, the only form in which the meta log has passwords."""

import hashlib
import hmac
import re
from collections.abc import Callable

SALT_BYTES = 16
SCRYPT_COST = 2**13
"""Each guess of a password takes about 8 MB and a fiftieth of a second."""

SCRYPT = "scrypt"
NO_SECRET = f"{SCRYPT}${'00' * SALT_BYTES}$"
"""No password matches it, but a check takes the usual time."""

_STORED_FORM = re.compile(
    r"(?a)scrypt\$(?:n=(?P<n>\d{1,9}),r=(?P<r>\d{1,3}),p=(?P<p>\d{1,3})\$)?(?P<salt>(?:[0-9a-f]{2})+)\$[0-9a-f]*"
)


def hashed(password: str, salt: bytes) -> str:
    """The stored form of a password: `scrypt$salt$hash` in hexadecimal."""
    return f"{SCRYPT}${salt.hex()}${_hash(password, salt).hex()}"


def newly_hashed(password: str, draw: Callable[[int, int], int]) -> str:
    """The stored form with a new salt. `draw(low, high)` returns a random number."""
    return hashed(password, bytes([draw(0, 255) for _ in range(SALT_BYTES)]))


def salt_of(secret: str) -> bytes:
    """The salt of a stored form. Empty if `secret` is none."""
    parts = _STORED_FORM.fullmatch(secret)
    return b"" if parts is None else bytes.fromhex(parts["salt"])


def has_parameters(secret: str) -> bool:
    """False for the stored form of format 4 and before."""
    parts = _STORED_FORM.fullmatch(secret)
    return parts is not None and parts["n"] is not None


def matches_secret(password: str, secret: str) -> bool:
    """True if `secret` was made of this password by `hashed`."""
    return hmac.compare_digest(hashed(password, salt_of(secret)), secret)


def _hash(password: str, salt: bytes) -> bytes:
    return hashlib.scrypt(password.encode("utf-8", "surrogatepass"), salt=salt, n=SCRYPT_COST, r=8, p=1)

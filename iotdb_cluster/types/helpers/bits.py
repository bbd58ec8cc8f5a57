"""Bitmaps of results: one bit for each row, the highest bit first."""


def every_bit(count: int) -> bytes:
    """Return a bitmap with `count` bits set. The unused bits of the last byte are 0."""
    whole, rest = divmod(count, 8)
    return b"\xff" * whole + (bytes((0xFF00 >> rest & 0xFF,)) if rest else b"")

"""The devices of a spread database are divided into buckets, by a hash of their path that never changes."""

from zlib import crc32

BUCKETS = 120
"""It can be divided evenly among 2 to 6, 8, 10 or 12 data groups."""

Buckets = frozenset[int]

BucketSplit = tuple[int, ...]
"""A number for each bucket. Buckets with different numbers are about to part, so they must not share a file."""


def bucket_of(device: str) -> int:
    return crc32(device.encode(errors="surrogatepass")) % BUCKETS


def is_in(device: str, buckets: Buckets | None) -> bool:
    """None stands for all buckets."""
    return buckets is None or bucket_of(device) in buckets

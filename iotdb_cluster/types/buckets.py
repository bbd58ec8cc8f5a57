"""Buckets: the hash partitions of a spread database, which is one that is divided among several data groups.

A device belongs to one bucket, by a hash of its path that never changes.
"""

from collections.abc import Sequence
from itertools import repeat
from operator import mod
from zlib import crc32

BUCKETS = 120
"""The number of buckets. It can be divided evenly among 2 to 6, 8, 10 or 12 data groups."""

AUTO_GROUPS = -1
"""A special number of data groups that means: the fewest that fill all nodes evenly, as nodes come and go."""

Buckets = frozenset[int]

BucketSplit = tuple[int, ...]
"""The number of the output file for each bucket.

Buckets that go to different groups get different numbers, so that a move copies whole files.
"""


def bucket_of(device: str) -> int:
    return crc32(device.encode(errors="surrogatepass")) % BUCKETS


def buckets_of(devices: Sequence[str]) -> bytes:
    """Return the bucket of each device, without a Python loop."""
    encoded = "\n".join(devices).encode(errors="surrogatepass").split(b"\n")
    if len(encoded) != len(devices):
        return bytes(map(bucket_of, devices))  # There are none, or an illegal one has a line feed.
    return bytes(map(mod, map(crc32, encoded), repeat(BUCKETS)))


def is_in(device: str, buckets: Buckets | None) -> bool:
    """Tell whether a device belongs to one of these buckets. None stands for all buckets."""
    return buckets is None or bucket_of(device) in buckets

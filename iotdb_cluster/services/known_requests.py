"""A cache of the devices and measurements of earlier requests.

Most clients repeat them in every interval, byte for byte. For a repeated request, only times and values are decoded.
"""

import struct
from collections.abc import Sequence
from random import Random
from typing import Generic, TypeVar

from iotdb_cluster.wire.idl import Kind

K = TypeVar("K")

_MOST_REQUESTS = 256
_TOTAL_BYTES = 8 * 1024 * 1024
"""Limits of the cache."""
_MOST_BYTES = 512 * 1024
"""Maximum size of the devices and measurements of one request. Larger ones are decoded each time."""
_LENGTH_BYTES = 4

HEAD = struct.Struct(">BhBhq")
"""The head of the first argument, with the session id."""
BEGIN = (Kind.STRUCT, 1, Kind.I64, 1)
"""The content of `HEAD` before the session id."""
LIST_HEAD = struct.Struct(">BhBi")
"""The head of a list in a struct: type and id of the field, type and number of the elements."""


class KnownRequests(Generic[K]):
    """All connections share the cache. Each change replaces the whole tuple, so it needs no lock."""

    def __init__(self) -> None:
        self._known: tuple[tuple[bytes, K], ...] = ()
        self._random = Random(0)

    def find(self, data: bytes, at: int) -> list[tuple[int, K]]:
        """The cached values for the devices and measurements at an offset, the newest first.

        Each comes with the offset after these bytes.
        """
        return [(at + len(key), kept) for key, kept in self._known if data.startswith(key, at)]

    def keep(self, lists: bytes, value: K) -> None:
        """Cache a value for devices and measurements with these bytes."""
        if len(lists) <= _MOST_BYTES:
            others = list(self._known)
            total = len(lists) + sum([len(key) for key, _ in others])
            while len(others) >= _MOST_REQUESTS or total > _TOTAL_BYTES:
                # Not the oldest one: collectors take turns, so that is the next one to come.
                key, _ = others.pop(self._random.randrange(len(others)))
                total -= len(key)
            self._known = ((lists, value), *others)


def size_of_lists(devices: Sequence[str], measurements: Sequence[Sequence[str]]) -> int:
    """The size in bytes of the lists of devices and measurements in a request."""
    size = 2 * LIST_HEAD.size + sum([_LENGTH_BYTES + len(device.encode()) for device in devices])
    return size + sum([5 + sum([_LENGTH_BYTES + len(name.encode()) for name in names]) for names in measurements])

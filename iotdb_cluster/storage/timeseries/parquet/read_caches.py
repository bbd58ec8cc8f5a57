"""A cache that is limited by the size of its values, and drops the least recently used ones."""

from collections import OrderedDict
from collections.abc import Hashable
from copy import copy
from dataclasses import dataclass, field
from threading import Lock
from typing import Any


@dataclass(slots=True)
class _Entries:
    lock: Lock = field(default_factory=Lock)
    kept: OrderedDict[Hashable, tuple[Any, int]] = field(default_factory=OrderedDict)
    """Values and their sizes by section and key, least recently used first."""
    size_bytes: int = 0


class ReadCache:
    """A cache of values that were read or computed from files. The least recently used values are dropped first.

    Any thread may use it. No lock is held while something is decoded or computed.
    """

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._entries = _Entries()
        self._section = object()

    def new_section(self) -> ReadCache:
        """A cache that shares the memory and the limit of this one, but none of its keys.

        A store that is dropped and made again has the same directory, and gives other files the same names. So the new
        section is identified by a unique object instead of a name. Its entries keep that object alive until they are
        displaced.
        """
        cache = copy(self)
        cache._section = object()
        return cache

    def get(self, key: Hashable) -> Any:
        """The cached value of this key, or None."""
        entries = self._entries
        own_key = self._section, key
        with entries.lock:
            found = entries.kept.get(own_key)
            if found is None:
                return None
            entries.kept.move_to_end(own_key)
            return found[0]

    def put(self, key: Hashable, value: Any, size: int) -> None:
        """Keep a value of so many bytes, unless it alone exceeds the limit, or the key already has a value."""
        if size > self.limit_bytes:
            return
        entries = self._entries
        own_key = self._section, key
        with entries.lock:
            if own_key in entries.kept:
                return
            entries.kept[own_key] = (value, size)
            entries.size_bytes += size
            while entries.size_bytes > self.limit_bytes:
                entries.size_bytes -= entries.kept.popitem(last=False)[1][1]

    def forget(self, key: Hashable) -> None:
        entries = self._entries
        with entries.lock:
            entries.size_bytes -= entries.kept.pop((self._section, key), (None, 0))[1]

    def clear(self) -> None:
        """Drop the values of all sections."""
        entries = self._entries
        with entries.lock:
            entries.kept.clear()
            entries.size_bytes = 0

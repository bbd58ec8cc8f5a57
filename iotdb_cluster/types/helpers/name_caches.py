"""The caches of a process whose keys are the names of devices and measurements.

Most are fast because they count entries instead of bytes. While the named series exist, the limit on series accounts
for the names. But the names of a dropped database would stay until others replace them, which may never happen.
These caches are also what a process can give up when its machine is short of memory.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Any, cast
from weakref import ref

from iotdb_cluster.types.helpers.bounded_cache import BoundedCache

_clearing_functions: list[Callable[[], None]] = []
_bounded_caches: set[ref[BoundedCache[Any, Any]]] = set()


def cache_of_names[F: Callable[..., object]](max_count: int) -> Callable[[F], F]:
    """Return a decorator like `lru_cache`, whose cache `forget_names` empties. It is for functions of a module."""

    def decorate(function: F) -> F:
        cached = lru_cache(max_count)(function)
        clear_with_names(cached.cache_clear)
        return cast(F, cached)

    return decorate


def with_names[K, V](cache: BoundedCache[K, V]) -> BoundedCache[K, V]:
    """Let `forget_names` empty a cache for as long as it exists, and return the cache."""
    _bounded_caches.add(ref(cache, _bounded_caches.discard))
    return cache


def clear_with_names(clear: Callable[[], None]) -> None:
    """Let `forget_names` call a function that empties a cache, for the rest of the process's life."""
    _clearing_functions.append(clear)


def forget_names() -> None:
    """Empty all caches of names. Any thread may call this."""
    for clear in _clearing_functions:
        clear()
    for reference in _bounded_caches.copy():
        if (cache := reference()) is not None:
            cache.clear()

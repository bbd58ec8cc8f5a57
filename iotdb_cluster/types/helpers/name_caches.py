"""The caches of a process whose keys are the names of devices and measurements.

They are fast because they count entries instead of bytes. While the named series exist, the limit on series accounts
for the names. But the names of a dropped database would stay until others replace them, which may never happen.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import TypeVar, cast

F = TypeVar("F", bound=Callable[..., object])

_clearing_functions: list[Callable[[], None]] = []


def cache_of_names(max_count: int) -> Callable[[F], F]:
    """Return a decorator like `lru_cache`, whose cache `forget_names` empties. It is for functions of a module."""

    def decorate(function: F) -> F:
        cached = lru_cache(max_count)(function)
        clear_with_names(cached.cache_clear)
        return cast(F, cached)

    return decorate


def clear_with_names(clear: Callable[[], None]) -> None:
    """Let `forget_names` call a function that empties a cache, for the rest of the process's life."""
    _clearing_functions.append(clear)


def forget_names() -> None:
    """Empty all caches of names."""
    for clear in _clearing_functions:
        clear()

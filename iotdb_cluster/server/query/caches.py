"""The caches that the queries of one node share. They pay off because clients repeat their statements."""

from typing import Any


class QueryCaches:
    """A registry with one cache of each class. Each query layer defines its own cache, and the node owns them all."""

    def __init__(self) -> None:
        self._caches: dict[type, Any] = {}

    def of[T](self, kind: type[T]) -> T:
        """Return the cache of the given class, and create it on first use. Any thread may call this."""
        found: T | None = self._caches.get(kind)
        if found is None:
            found = self._caches.setdefault(kind, kind())
        return found

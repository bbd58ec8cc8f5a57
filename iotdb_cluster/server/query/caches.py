"""What the queries of one node remember, because clients repeat their statements."""

from typing import Any, TypeVar

T = TypeVar("T")


class QueryCaches:
    """Holds one cache of each class. So each layer of a query defines its own cache, and the node owns them all."""

    def __init__(self) -> None:
        self._caches: dict[type, Any] = {}

    def of(self, kind: type[T]) -> T:
        """The cache of a class, which is created at its first use. For any thread."""
        found: T | None = self._caches.get(kind)
        if found is None:
            found = self._caches.setdefault(kind, kind())
        return found

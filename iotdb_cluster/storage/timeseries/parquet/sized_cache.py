"""A cache for a function whose arguments can be huge, such as lists of names. `lru_cache` limits only their number."""

from collections import OrderedDict
from collections.abc import Callable
from threading import Lock


class SizedCache[K, V]:
    """Calls `function`, and keeps its most recently used results while their sizes add up to at most `limit`.

    `size_of` tells the size from the argument. The latest result stays, however large it is. Any thread may use it.
    """

    def __init__(self, function: Callable[[K], V], size_of: Callable[[K], int], limit: int) -> None:
        self._function = function
        self._size_of = size_of
        self._limit = self._spare = limit
        self._kept: OrderedDict[K, tuple[V, int]] = OrderedDict()
        self._lock = Lock()

    def __call__(self, key: K) -> V:
        with self._lock:
            if (known := self._kept.get(key)) is not None:
                self._kept.move_to_end(key)
                return known[0]
            result, size = self._kept[key] = self._function(key), self._size_of(key)
            self._spare -= size
            while self._spare < 0 and len(self._kept) > 1:
                self._spare += self._kept.popitem(last=False)[1][1]
            return result

    def clear(self) -> None:
        with self._lock:
            self._kept.clear()
            self._spare = self._limit

"""A cache for what clients repeat, such as the devices and measurements of their requests."""


class BoundedCache[K, V]:
    """A cache that empties itself when it is full. So `get` costs no more than that of a dictionary, and needs no lock.

    The caller chooses the unit of `limit` and of sizes. Each thread that puts a value at the same time as another may
    exceed the limit by the size of its value, and by the size of the value that it replaces.

    Python may switch threads at any call. So no call may stand between reading `_size` and writing it.
    """

    __slots__ = ("__weakref__", "_limit", "_size", "_sizes", "_values", "get")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._size = 0
        self._values: dict[K, V] = {}
        self._sizes: dict[K, int] = {}
        self.get = self._values.get

    def put(self, key: K, value: V, size: int = 1) -> V:
        """Keep a value and return it. A value that alone exceeds the limit stays until the next one comes."""
        replaced = self._sizes.pop(key, 0)
        self._size -= replaced
        if self._size + size > self._limit:
            self.clear()
        self._size += size
        self._sizes[key] = size
        self._values[key] = value
        return value

    def clear(self) -> None:
        self._size = 0
        self._sizes.clear()
        self._values.clear()

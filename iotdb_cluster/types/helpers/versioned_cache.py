"""A cache for results that hold only for one version of some state, such as prepared writes."""

from collections.abc import Hashable
from dataclasses import dataclass, field

REFUSALS_PER_VALUE = 16
"""A full cache empties itself once it has refused this many values for each value that it holds."""
_SEEN_MAX_COUNT = 32_768


@dataclass(slots=True)
class _Content[K, V]:
    version: object
    values: dict[K, V] = field(default_factory=dict)
    size_bytes: int = 0
    refusals: int = 0


class VersionedCache[K, V]:
    """A cache whose values expire together when the version changes. Any thread may call it.

    A version is any object, and is compared by identity. The state that it stands for must never change.

    A full cache keeps its values and refuses new ones. If it made room for each new value, then devices that report in
    turn would always replace each other before their next request, and each request would pay for a value that is
    never used. It still empties itself now and then, because the devices that it holds may be gone.

    Threads that put values at the same time may each exceed the limit by one value.
    """

    __slots__ = ("_content", "_limit_bytes", "_seen")

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._content: _Content[K, V] = _Content(None)
        self._seen: set[int] = set()

    def get(self, version: object, key: K) -> V | None:
        content = self._content
        return content.values.get(key) if content.version is version else None

    def admits(self, version: object, if_seen: Hashable = None) -> bool:
        """Tell whether another value may be put. Ask before computing the value, so that a refusal costs nothing.

        For a value that may never be needed again, `if_seen` is something that identifies it. It is then refused the
        first time, so that such values neither cost their computation nor fill the cache.
        """
        if if_seen is not None and (digest := hash(if_seen)) not in self._seen:
            if len(self._seen) >= _SEEN_MAX_COUNT:
                self._seen = set()
            self._seen.add(digest)
            return False
        content = self._content
        if content.version is version and content.size_bytes < self._limit_bytes:
            return True
        if content.version is version and content.refusals < REFUSALS_PER_VALUE * len(content.values):
            content.refusals += 1
            return False
        self._content = _Content(version)
        return True

    def put(self, version: object, key: K, value: V, size_bytes: int) -> None:
        """Keep a value that `admits` has allowed, unless the cache has moved on to another version since."""
        content = self._content
        if content.version is version:
            if key not in content.values:
                content.size_bytes += size_bytes
            content.values[key] = value

"""Tracks the damage that this process has found in the catalog of a store: its manifest, pages and schema file.

The store has their content in memory, so its next flush writes them anew.
"""

from collections.abc import Iterable
from threading import Lock

import structlog

from iotdb_cluster.errors import Corruption

log = structlog.get_logger()


class CatalogHealth:
    """The damaged files of a catalog, and those that have been written again.

    Any thread may use it. Paths are relative to the node's directory.
    """

    def __init__(self) -> None:
        self._lock = Lock()
        self.damage: tuple[Corruption, ...] = ()
        """The damage of the catalog files that the next flush must write again."""
        self._rewritten: list[str] = []

    @property
    def has_news(self) -> bool:
        return bool(self.damage or self._rewritten)

    def note_damage(self, damage: Corruption) -> None:
        with self._lock:
            if all(known.path != damage.path for known in self.damage):
                log.error("file_damaged", file=damage.path, offset=damage.offset, damage=damage.what)
                self.damage = (*self.damage, damage)

    def note_rewritten(self, repaired: Iterable[Corruption]) -> None:
        paths = [damage.path for damage in repaired]
        with self._lock:
            self._rewritten += paths
            self.damage = tuple(damage for damage in self.damage if damage.path not in paths)

    def take_rewritten(self) -> list[str]:
        """Return the paths of the files that were written again since the last call."""
        with self._lock:
            paths, self._rewritten = self._rewritten, []
        return paths

"""The disk space of one store: what a flush needs, what deleted points still take, and how that is freed."""

from collections.abc import Callable, Iterable, Iterator

from iotdb_cluster.storage.timeseries.jobs.choice import Choice, undamaged
from iotdb_cluster.storage.timeseries.jobs.flush import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim, Reclaimer, deleted_bytes
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.disk import Wait, WaitingSpace


class StoreSpace:
    """Any thread may read the sizes. `manifest` returns the store's present one."""

    def __init__(self, place: StoreDirectory, state: StoreState, manifest: Callable[[], Manifest]) -> None:
        self._health = place.health
        self._catalog = place.catalog
        self._state = state
        self._manifest = manifest
        self.reclaimer = Reclaimer()
        self.unneeded: dict[str, int] = {}
        """The files that only readers still need, with their sizes. The state's lock guards it."""

    @property
    def file_bytes(self) -> int:
        return sum([file.size for file in self._manifest().files])

    @property
    def flush_bytes(self) -> int:
        """A flush writes no more than this. For the points in memory, it usually writes a tenth."""
        return 2 * (self._state.active_bytes + self._state.frozen_bytes) + self.schema_bytes

    @property
    def schema_bytes(self) -> int:
        """A flush writes the changes of the schema. While the catalog is damaged, it writes the rest, too."""
        schema = self._manifest().schema if self._catalog.damage else None
        return self._state.journal.size_bytes + (0 if schema is None else schema.size)

    @property
    def has_new_deletions(self) -> bool:
        """True if points were deleted or have expired, and no flush has counted them yet."""
        return self._state.deletes > 0 or self._state.next_deletion > self._manifest().next_deletion

    @property
    def removable_bytes(self) -> int:
        """The size of the files that the next flush drops whole."""
        return min(self._state.removable_bytes, self.file_bytes)

    def is_worth_flush(self, worth_bytes: int) -> bool:
        """True if a flush would free more than so many bytes, or the files of a dropped database.

        With 0, any delete is worth a flush, because the next compaction may free something.
        """
        if worth_bytes == 0 and self.has_new_deletions:
            return True
        return self._state.removable_bytes > worth_bytes or self._state.has_dropped_files

    def choose_reclaim(self, files: Iterable[Indexed], reclaim: Reclaim) -> Choice | None:
        """A file that a reader holds would stay beside its new copy, and the last room would be gone."""
        return self.reclaimer.choose((source for source in files if not self._is_pinned(source)), reclaim)

    def waiting(self, reclaim: Reclaim) -> Iterator[WaitingSpace]:
        """The space of the deleted points that the last flush has counted."""
        with self._state.lock:
            databases = [database.files for database in self._state.databases.values()]
            pinned_bytes = sum(self.unneeded.values())
        if pinned_bytes:
            yield WaitingSpace(Wait.READERS, pinned_bytes)
        for files in databases:
            usable = undamaged(files, self._health.damaged)
            yield from self.reclaimer.waiting((source for source in usable if not self._is_pinned(source)), reclaim)
            if held_bytes := sum(map(deleted_bytes, filter(self._is_pinned, usable))):
                yield WaitingSpace(Wait.READERS, held_bytes)
            if blocked_bytes := sum(map(deleted_bytes, files[: len(files) - len(usable)])):
                yield WaitingSpace(Wait.DAMAGE, blocked_bytes)

    def take_removable(self) -> list[str]:
        """Forget and return the unneeded files that no reader holds. The caller has the state's lock."""
        free = sorted(path for path in self.unneeded if not self._state.pins[path])
        for path in free:
            del self.unneeded[path]
        return free

    def _is_pinned(self, source: Indexed) -> bool:
        return self._state.pins[source[0].directory_path] > 0

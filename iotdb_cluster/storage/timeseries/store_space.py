"""The disk space of one store: what a flush needs, what deleted points still take, and how that is freed."""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from iotdb_cluster.storage.timeseries.jobs.choice import Usable
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim, Reclaimer
from iotdb_cluster.storage.timeseries.jobs.survey import SURVEY_FILES, IndexSurvey
from iotdb_cluster.storage.timeseries.memory.deletions import concerns
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.read.deleted_rows import hiding_in
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.disk import Wait, WaitingSpace


class StoreSpace:
    """Computes the disk space that a store takes, needs and could free.

    Any thread may read the sizes. `catalog` returns the store's present catalog.
    """

    def __init__(self, place: StoreDirectory, state: StoreState, catalog: Callable[[], Catalog]) -> None:
        self._catalog_health = place.catalog
        self._state = state
        self._catalog = catalog
        self.reclaimer = Reclaimer()

    @property
    def file_bytes(self) -> int:
        return sum([files.size for files in self._catalog().file_sets.values()])

    @property
    def flush_bytes(self) -> int:
        """A generous estimate of the bytes that a flush writes for points and schema. The catalog is not included.

        For the points in memory, a flush usually writes only a tenth of this estimate.
        """
        return 2 * (self._state.active_bytes + self._state.frozen_bytes) + self.schema_bytes

    @property
    def schema_bytes(self) -> int:
        """The bytes that a flush writes for the schema: its changes, and all of it while the catalog is damaged."""
        schema = self._catalog().root.schema if self._catalog_health.damage else None
        return self._state.journal.size_bytes + (0 if schema is None else schema.size)

    @property
    def has_new_deletions(self) -> bool:
        """True if points were deleted or have expired since the last flush, which counts the deleted rows of files."""
        return self._state.deletes > 0 or self._state.next_deletion > self._catalog().root.next_deletion

    @property
    def removable_bytes(self) -> int:
        """The estimated size of the files that the next flush drops whole; see `StoreState.removable_bytes`."""
        return min(self._state.removable_bytes, self.file_bytes)

    def is_worth_flush(self, worth_bytes: int) -> bool:
        """Return True if a flush would free more than `worth_bytes`, or the files of a dropped database.

        If `worth_bytes` is 0, any delete is worth a flush, because the next compaction may free something.
        """
        if worth_bytes == 0 and self.has_new_deletions:
            return True
        return self._state.removable_bytes > worth_bytes or self._state.has_dropped_files

    def choose_reclaim(self, databases: Sequence[Usable], reclaim: Reclaim) -> Choice | IndexSurvey | None:
        """Choose a file to rewrite without its deleted points, or files whose indexes must be read first, or None.

        A file that a reader holds is not chosen: it would stay beside its new copy, and use up the last free space.

        If no file is known to be worth it, the result is a survey that counts the deleted rows of more files, if any
        are uncounted. While the disk is low, the node's event loop repeats this choice every few seconds. So whole
        pages of the catalog are ruled out before their files are looked at.
        """
        with self._state.lock:
            pinned = self._state.pins.file_sets
        held_pages = {page for files in pinned for page in files.pages}
        candidates = (
            file
            for usable in databases
            for page in usable.database.files.pages
            if page.greatest_deleted_share >= reclaim.least_share
            if page.least_left_bytes <= reclaim.most_bytes and page not in held_pages
            for file in page.files
            if usable.allows(file) and not _is_held(file, pinned)
        )
        choice = self.reclaimer.choose(candidates, reclaim)
        if choice is not None:
            return choice
        for usable in databases:
            if files := tuple(islice(self._uncounted(usable), SURVEY_FILES)):
                return IndexSurvey(usable.database.path, files)
        return None

    def _uncounted(self, usable: Usable) -> Iterator[DataFile]:
        """The files in which a deletion may hide rows that no job has counted."""
        database = usable.database
        deletions = [each for each in self._catalog().root.deletions if concerns(each, database.path)]
        for page in (page for page in database.files.pages if deletions and page.unsurveyed):
            near = [each for each in deletions if each.hides_in(page.least_clean, page.min_time, page.max_time)]
            for file in page.unsurveyed if near else ():
                if usable.allows(file) and hiding_in(file, near):
                    yield file

    def waiting(self, databases: Sequence[Usable], reclaim: Reclaim) -> Iterator[WaitingSpace]:
        """Yield the disk space that deleted points still take, each amount with the reason why it is not freed yet."""
        with self._state.lock:
            pinned = self._state.pins.file_sets
            retired_bytes = self._state.pins.waiting_bytes
        if retired_bytes:
            yield WaitingSpace(Wait.READERS, retired_bytes)
        for usable in databases:
            if next(self._uncounted(usable), None) is not None:
                yield WaitingSpace(Wait.TURN)
            pages = [page for page in usable.database.files.pages if page.greatest_deleted_share]
            for file in (file for page in pages for file in page.files if file.deleted_bytes):
                if not usable.allows(file):
                    yield WaitingSpace(Wait.DAMAGE, file.deleted_bytes)
                elif _is_held(file, pinned):
                    yield WaitingSpace(Wait.READERS, file.deleted_bytes)
                else:
                    yield from self.reclaimer.waiting([file], reclaim)


def _is_held(file: DataFile, pinned: Sequence[FileSet]) -> bool:
    return any(file in files for files in pinned)

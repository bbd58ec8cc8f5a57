"""Computes the checksums of time ranges in a backup, applying the deletions and type changes made since."""

from collections.abc import Hashable
from dataclasses import replace

from iotdb_cluster.apps.backup.archive import Archive
from iotdb_cluster.apps.backup.saved_files import FILES, path_of
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.timeseries.history.checksums import affected_in
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.visible_files import Selection, VisibleFiles
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.periods import Checksum


class TypeChanges:
    """The series whose type was widened, both in a saved backup generation and in the node's current files.

    A series that was deleted since the backup is only in `saved`, not in `present`.
    """

    def __init__(self, saved: WidenedSeries, present: WidenedSeries) -> None:
        self.saved = saved
        self.present = present
        self.key = frozenset(present.of_device.items())
        differing = _typed_series(saved) ^ _typed_series(present)
        devices = frozenset(device for device, _ in differing)
        self.selection = Selection(devices, frozenset(name for _, (name, _) in differing))
        """A selection that includes all series whose type differs between the backup and the node."""


class SavedChecksums:
    """Computes the checksums of the saved time ranges of one database.

    It caches the results, because the comparison with a replica begins again if its node stops offering its files
    meanwhile.
    """

    def __init__(self, archive: Archive, database: str, progress: Progress) -> None:
        self._archive = archive
        self._database = database
        self._progress = progress
        self._results: dict[Hashable, Checksum | None] = {}
        self._expected_bytes = 0
        self._visited: set[Period] = set()

    def expect(self, size_bytes: int) -> None:
        """Begin a comparison that may read `size_bytes`. Its progress is shown only if it reads anything."""
        self._expected_bytes = size_bytes
        self._visited = set()

    def computed(self, saved: Period, known: Checksum | None, wanted: Period, types: TypeChanges) -> Checksum | None:
        """Return the checksum of a saved time range as it would be now, or None if its files cannot be read.

        `wanted` is the range `saved`, perhaps with additional deletions, and values count in their present types.
        `known` is the checksum that the backup has recorded for `saved`.
        """
        key = wanted.key(b""), known, types.key
        if key in self._results:
            return self._results[key]
        if not self._visited:
            self._progress.begin(f"comparing {self._database}", self._expected_bytes)
        try:
            self._results[key] = self._read(saved, known, wanted, types)
        except Corruption, CommandRefused:
            self._results[key] = None
            where = f"{self._archive.place.name}/{path_of(saved.files[0])}"
            self._progress.say(f"{where} or a file that overlaps it cannot be read, so its times are copied again")
        if saved not in self._visited:
            self._visited.add(saved)
            self._progress.advance(saved.size)
        return self._results[key]

    def _read(self, saved: Period, known: Checksum | None, wanted: Period, types: TypeChanges) -> Checksum:
        """Compute the checksum of the time range `wanted`, which is `saved` with the deletions made since the backup.

        If the earlier checksum is `known`, only the series that may have changed are decoded.
        """
        place = StoreDirectory(self._archive.place.disk, FILES, StoreSettings())
        before = VisibleFiles(place, saved.deletions, types.saved, lambda: None)
        after = VisibleFiles(place, wanted.deletions, types.present, lambda: None)
        with self._archive.files.reading(saved.files, tests_rows=known is None):
            files = [(file, load_index(place.disk, FILES, file)) for file in saved.files]
            if known is None:
                return after.checksum(files)
            deleted = _newly_deleted(saved, wanted, files)
            changed = Selection(deleted.devices | types.selection.devices, deleted.names | types.selection.names)
            return known - before.checksum(files, changed) + after.checksum(files, changed)


def _newly_deleted(saved: Period, wanted: Period, files: list[Indexed]) -> Selection:
    """Select the series in a saved time range that deletions since the backup may affect.

    `wanted` is the range `saved` with these deletions. A new TTL deletion selects nothing if an earlier one had already
    passed the whole range.
    """
    key = saved.key(b"")
    further = [each for each in wanted.deletions if each not in saved.deletions]
    effective = [each for each in further if replace(saved, deletions=(*saved.deletions, each)).key(b"") != key]
    return affected_in(replace(wanted, deletions=tuple(effective)), files)


def _typed_series(widened: WidenedSeries) -> set[tuple[str, ColumnKey]]:
    return {(device, key) for device, keys in widened.of_device.items() for key in keys}

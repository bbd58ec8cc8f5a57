"""Decides whether a single partition of more than 32 days is worth rewriting sorted by series.

Such a partition is sorted by device already. So it gains only if one of its devices would be cut into *bands*, which
are groups of columns with files of their own.
"""

from iotdb_cluster.storage.timeseries.jobs.file_rows import row_group_reader
from iotdb_cluster.storage.timeseries.ordering.layout import tile_shapes
from iotdb_cluster.storage.timeseries.ordering.loads import device_loads
from iotdb_cluster.storage.timeseries.ordering.planning import DueSpan
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.spans import Span


class LongPartitions:
    """Tests long partitions for wide or sparse devices whose columns would be divided among several files.

    It remembers the partitions that have no such device, so that later tests need not read their files again.
    """

    def __init__(self, access: FileAccess, settings: StoreSettings) -> None:
        self._access = access
        self._settings = settings
        self._without_bands: dict[tuple[str, Span], set[bytes]] = {}
        """By database and time range, the digests of the files in which `gains_bands` has found no device to divide."""

    def is_ruled_out(self, due: DueSpan) -> bool:
        """Tell whether `gains_bands` has already returned False for the same files.

        This reads nothing from the disk.
        """
        return due.needs_bands and self._without_bands.get(_place_of(due)) == _digests_of(due)

    def gains_bands(self, due: DueSpan) -> bool:
        """Tell whether the files of `due` have a wide or sparse device whose columns would get separate files.

        The caller must keep the files from being removed. Raise `FileDamaged`.
        """
        if self.is_ruled_out(due):
            return False
        files = [(file, self._access.index_of(file)) for file in due.files]
        loads = list(device_loads(files, self._count_points, self._settings).values())
        signature = tuple(sorted({key for _, index in files for key in index.keys}))
        span_points = sum([load.points for load in loads])
        if any(shape.is_band for shape in tile_shapes(signature, loads, span_points, self._settings)):
            return True
        self._without_bands[_place_of(due)] = _digests_of(due)
        return False

    def _count_points(self, source: Indexed, row_group: int) -> int:
        return row_group_reader(self._access.opened, source, None)(row_group).points


def _place_of(due: DueSpan) -> tuple[str, Span]:
    return due.files[0].database, due.span


def _digests_of(due: DueSpan) -> set[bytes]:
    return {file.digest for file in due.files}

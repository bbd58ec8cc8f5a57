"""Reads the points of a database from its data files, each once, with overwrites and deletions applied."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence

from iotdb_cluster.apps.backup.parts import ALL_BUCKETS
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.row_sizes import copied, text_sizes
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.jobs.file_rows import pieces_of, sparse_piece_rows
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.file_layout import select_devices
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.merging import UnreadPiece, merged
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.buckets import Buckets, is_in
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, overlapping_sets

PIECE_TEXT_BYTES = 4 * MIB
"""The most bytes of strings in a batch of several rows.

There is a limit because each step of `restore` or `publish` copies the strings.
"""


def files_by_period(files: Iterable[DataFile]) -> list[list[DataFile]]:
    """Group files by time, so that no file overlaps a file of another group."""
    ascending = sorted(files, key=lambda file: file.min_time)
    return [members for _, _, members in overlapping_sets(ascending, lambda file: (file.min_time, file.max_time))]


def final_rows(
    disk: Disk,
    directory: str,
    files: Sequence[DataFile],
    deletions: Sequence[Deletion],
    widened: WidenedSeries,
    span: Span = (LEAST_TIME, GREATEST_TIME),
    buckets: Buckets = ALL_BUCKETS,
    only: Container[str] | None = None,
    *,
    by_points: bool = False,
) -> Iterator[DeviceRows]:
    """Yield the rows of verified files, sorted by device and time, with overwrites and deletions applied.

    The result is limited to the time range `span`, to the devices in `buckets` (hash partitions), and to the devices in
    `only`, if that is given. Each column of a batch has at least one value. With `by_points`, the caller promises not
    to make the empty cells of wide sparse rows, and gets far more of these rows in a batch.
    """
    opened = OpenedFiles(disk, directory, 0, FileHealth())
    sources = [(file, load_index(disk, directory, file)) for file in sorted(files, key=lambda file: file.version)]
    widest = len({name for _, index in sources for name in index.columns})
    devices = frozenset(device for _, index in sources for device in index.devices if is_in(device, buckets))
    if only is not None:
        devices = frozenset(device for device in devices if device in only)
    own = [source for source in sources if not devices.isdisjoint(source[1].devices)]

    def select(rows: DeviceRows) -> DeviceRows:
        return widened.convert(select_devices(rows, devices))

    pieces = [pieces_of(opened, source, deletions, span, select, devices) for source in own]
    row_target = StoreSettings().rows_per_piece_with(widest)
    if by_points:
        row_target = max(row_target, sparse_piece_rows(own, widest))
    # Each band of a device has only some of its columns, so a step can take a whole piece of rows from each.
    tiles_of_device = Counter(device for file, index in own if file.is_tile for device in index.devices)
    for rows in merged(pieces, row_target * max(tiles_of_device.values(), default=1)):
        yield from filter(len, map(DeviceRows.with_values, _pieces(rows, row_target)))
        del rows  # This frees them before the next ones are decoded.


def _pieces(rows: DeviceRows, row_target: int) -> Iterator[DeviceRows]:
    """Divide rows into batches that are limited in their number of rows and in the size of their strings."""
    sizes = text_sizes(rows)
    ends = sizes.cumsum()
    low = 0
    while low < len(rows):
        fitting = int(ends.searchsorted(ends[low] - sizes[low] + PIECE_TEXT_BYTES, "right"))
        high = min(low + row_target, max(low + 1, fitting))
        # A slice would keep all strings in memory for as long as the caller has it.
        yield copied(rows, low, high) if ends[-1] > PIECE_TEXT_BYTES else rows.slice(low, high)
        low = high


def interleaved(streams: Iterable[Iterator[DeviceRows]], row_target: int) -> Iterator[DeviceRows]:
    """Merge several streams of rows, each sorted by device and time, into one sorted stream."""

    def piece(rows: DeviceRows) -> UnreadPiece:
        return UnreadPiece((rows.devices[0], int(rows.times[0])), lambda: rows)

    return merged([map(piece, stream) for stream in streams], row_target)

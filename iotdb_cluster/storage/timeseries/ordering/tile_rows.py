"""Reads the rows for one *tile* after the other from the files of a time range, in bounded memory.

A tile is a new data file with few series over the whole range.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.jobs.file_rows import merge_suits_sparse_form, pieces_of, sparse_piece_rows
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.ordering.layout import TileShape, even_runs
from iotdb_cluster.storage.timeseries.parquet.file_form import sparse_groups
from iotdb_cluster.storage.timeseries.parquet.file_layout import select_devices
from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.storage.timeseries.parquet.merging import UnreadPiece, merged, regrouped, rows_within
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import VALUE_BYTES
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span


class TileRows:
    """Reads the rows for each tile (new file sorted by series) from the input files, which come oldest first.

    The rows are sorted by device and time, and have no deleted or overwritten points.
    """

    def __init__(
        self,
        inputs: Sequence[Indexed],
        deletions: Sequence[Deletion],
        widened: WidenedSeries,
        settings: StoreSettings,
        open_files: Callable[[], OpenedFiles],
        check_stop: Callable[[], None],
    ) -> None:
        self._inputs = inputs
        self._deletions = deletions
        self._widened = widened
        self._settings = settings
        self._open_files = open_files
        self._check_stop = check_stop
        self._held_cells = settings.held_bytes // VALUE_BYTES
        self._held_shapes: list[TileShape] = []
        self._held_rows: list[DeviceRows] | None = None

    def prepare(self, shapes: Sequence[TileShape]) -> None:
        """Prepare to read the rows for the first of `shapes`. The other shapes are the files that will follow it.

        A sparse file decodes all its columns at once. So if the columns of one device are divided among several new
        files, the rows for these files are read in one pass, and kept in memory if they fit.
        """
        first = shapes[0]
        if first in self._held_shapes:
            return
        self._held_shapes = []
        self._held_rows = None
        if first.is_band and any(index.is_sparse for _, index in self._files_with(first.devices, first.signature)):
            count = int(self._held_cells // first.loads[0].cells)
            self._held_shapes = [shape for shape in shapes[:count] if shape.devices == first.devices]
        if len(self._held_shapes) > 1:
            signature = tuple([key for shape in self._held_shapes for key in shape.signature])
            pieces = self._merged(first.devices, signature, (LEAST_TIME, GREATEST_TIME))
            # Each band searches the names of each piece, so there must be few pieces.
            self._held_rows = self._if_fitting(sparse_groups(pieces))

    def suits_sparse_form(self, shape: TileShape, span: Span) -> bool:
        """Tell whether the file with the rows of `row_groups` gets the sparse form."""
        files = self._files_with(shape.devices, shape.signature)
        rows = partial(self._rows_of, shape, span)
        return merge_suits_sparse_form(files, self._deletions, shape.devices, span, len(shape.signature), rows)

    def row_groups(self, shape: TileShape, span: Span) -> Iterator[DeviceRows]:
        """Return the rows for the file whose `shape` was prepared last, within the time range `span`, by row group."""
        return regrouped(self._rows_of(shape, span), shape.group_rows, self._settings)

    def _rows_of(self, shape: TileShape, span: Span) -> Iterator[DeviceRows]:
        if self._held_rows is not None:
            names = frozenset([name for name, _ in shape.signature])
            yield from filter(len, (_of_measurements(rows_within(rows, span), names) for rows in self._held_rows))
            return
        # A merge holds a row group of each input. With all devices of the tile, that could be the whole tile.
        for loads in even_runs(shape.loads, self._held_cells):
            yield from self._merged(frozenset([load.device for load in loads]), shape.signature, span)

    def _if_fitting(self, pieces: Iterable[DeviceRows]) -> list[DeviceRows] | None:
        """Collect the pieces in a list, or return None if they need far more memory than estimated.

        That can happen with long strings, or with a few very busy series.
        """
        held: list[DeviceRows] = []
        left_bytes = 2 * VALUE_BYTES * self._held_cells
        for rows in pieces:
            held.append(rows)
            left_bytes -= rows.size_bytes
            if left_bytes < 0:
                return None
        return held

    def _files_with(self, devices: frozenset[str], signature: Signature) -> list[Indexed]:
        names = {name for name, _ in signature}
        with_names = (source for source in self._inputs if not names.isdisjoint(source[1].columns))
        return [source for source in with_names if not devices.isdisjoint(source[1].devices)]

    def _merged(self, devices: frozenset[str], signature: Signature, span: Span) -> Iterator[DeviceRows]:
        opened = self._open_files()
        names = frozenset([name for name, _ in signature])
        columns = self._widened.with_former_keys(signature)
        first_device = min(devices)

        def select(rows: DeviceRows) -> DeviceRows:
            self._check_stop()
            return self._widened.convert(_of_measurements(select_devices(rows, devices), names))

        def pieces(source: Indexed) -> Iterator[UnreadPiece]:
            # A row group may begin with other devices. It must not be read before its own rows are due.
            least_key = first_device, source[0].min_time
            for piece in pieces_of(opened, source, self._deletions, span, select, devices, columns):
                yield replace(piece, first=max(piece.first, least_key))

        files = self._files_with(devices, signature)
        # Most inputs follow each other in time, so each step takes the rows of only one.
        row_target = len(files) * self._settings.rows_per_piece_with(len(signature))
        row_target = max(row_target, sparse_piece_rows(files, len(signature)))
        return merged(map(pieces, files), row_target, self._settings.held_bytes)


def _of_measurements(rows: DeviceRows, names: frozenset[str]) -> DeviceRows:
    """The values of some measurements, in the rows that have one."""
    if not isinstance(rows.columns, SparseColumns):
        return replace(rows, columns={key: rows.columns[key] for key in rows.columns if key[0] in names}).with_values()
    cells = {data_type: own.of_names(names) for data_type, own in rows.columns.cells.items()}
    return replace(rows, columns=SparseColumns(len(rows), cells)).with_values()

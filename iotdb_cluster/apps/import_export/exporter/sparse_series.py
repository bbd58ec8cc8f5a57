"""Fetches the series of a path as lists of points, if they include a wide device whose rows are mostly empty.

A query would return a cell for each row and series. Scans return only the points, but device by device, so this module
joins them by time. The result has the same rows as the query. It travels and is saved as *listed tables*: the
timestamps, and for each type a list of each row's values with the places of their columns.
"""

import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.exporter.series_columns import path_in
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.columns.arrow_arrays import ARROW, cells_from_arrow, cells_to_arrow, column_to_arrow
from iotdb_cluster.columns.frames import Column, merged_times
from iotdb_cluster.columns.listed_series import measurements_of_paths
from iotdb_cluster.columns.sparse import CELLS_PER_POINT, Cells, SparseColumns, concatenated_cells
from iotdb_cluster.columns.sparse_rows import series_of_points
from iotdb_cluster.columns.values import TIME, Times, blank, text_bytes_of
from iotdb_cluster.columns.wide_arrays import wide_arrays
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import check_not_widened

SLICE_POINTS = 1 << 20
"""The most points of several devices that are joined by time at once. Eight bytes of strings count as a point."""

_GROWTH = 8
"""The largest factor by which a slice of time is longer than the one before it, unless that was empty."""
_DATA_TYPES = {kind: data_type for data_type, kind in ARROW.items()}
_NO_PLACE = -1


class ListedRows(NamedTuple):
    """Rows of a result without their empty cells. The column number of a value is its place in the result's schema."""

    times: Times
    columns: SparseColumns


class SparseSeries:
    """The series of an export. `schema` has the time, and then a column for each series, as their query would."""

    def __init__(self, session: InternalSession, schema: pa.Schema, paths: list[str]) -> None:
        self._session = session
        self.schema = schema
        self._labels = schema.names
        self._series: dict[tuple[str, str], tuple[int, DataType]] = {}
        """The place and the type of each series, by its device and measurement."""
        for place, (path, kind) in enumerate(zip(paths, schema.types[1:], strict=True), 1):
            self._series[split_series(path)] = place, _DATA_TYPES[kind]
        self._measurements = measurements_of_paths(paths)
        self._devices = sorted(self._measurements)
        self._names = sorted({name for _, name in self._series})
        self._types = sorted({data_type for _, data_type in self._series.values()})
        self.listed_schema = self._listed_table(self._joined([])).schema

    @classmethod
    def find(cls, session: InternalSession, empty_query: str) -> SparseSeries | None:
        """Return the series of a query for no time at all, if the first rows of its wide devices are sparse."""
        with session.query(empty_query) as result:
            schema = result.schema
        paths = list(filter(None, map(path_in, schema.names[1:])))
        widths = Counter([split_series(path)[0] for path in paths])
        wide = sorted(device for device, width in widths.items() if width > CELLS_PER_POINT)
        if not wide or len(paths) < len(schema) - 1:
            return None
        first = next(session.scan_pages(wide, None, None, None), None)
        return cls(session, schema, paths) if first is not None and isinstance(first.columns, SparseColumns) else None

    def listed_tables(self, first: int | None) -> Iterator[pa.Table]:
        """Fetch the rows from a time on, in order of time.

        Raises `TypeChanged` if a series was widened, deleted or renamed meanwhile.
        """
        if len(self._devices) > 1:
            slices = self._slices(LEAST_TIME if first is None else first)
        else:
            slices = map(self._listed, self._session.scan_pages(self._devices, self._names, first, None))
        yield from (self._listed_table(rows) for rows in slices if len(rows.times))
        self._session.series_check(self._devices).check(self._devices, self._measurements)

    def _slices(self, first: int) -> Iterator[ListedRows]:
        """Scan all devices for one slice of time after the other, whose lengths adapt to the density of the points."""
        last = GREATEST_TIME
        while first <= GREATEST_TIME:
            parts: list[ListedRows] = []
            size = 0
            for block in self._session.scan_pages(self._devices, self._names, first, last):
                parts.append(self._listed(block))
                size += sum(
                    [len(own.rows) + text_bytes_of(own.values) // 8 for own in parts[-1].columns.cells.values()]
                )
                if size > SLICE_POINTS and first < last:
                    times = merged_times([part.times for part in parts])
                    last = min(last - 1, times.item(len(times) // 4))
                    break
            else:
                rows = self._joined(parts)
                yield rows
                begin = rows.times.item(0) if len(rows.times) else first
                length = (last - begin + 1) * min(_GROWTH * size, SLICE_POINTS // 2) // size if size else 1 << 64
                first, last = last + 1, min(GREATEST_TIME, last + max(1, length))

    def _listed(self, block: DeviceBlock) -> ListedRows:
        """Number the points of a block by their places in the schema. Its times ascend only within each device."""
        found: dict[DataType, Cells] = {}
        for data_type, cells in block.points().items():
            devices, names, series_of = series_of_points(block.counts.cumsum(dtype=np.int32), cells)
            own = [self._place_of(block.devices[at], name, data_type) for at, name in zip(devices, names, strict=True)]
            places = np.array(own, np.int32)[series_of]
            found[data_type] = Cells(self._labels, cells.rows, places, cells.values).where(places != _NO_PLACE)
        columns = SparseColumns(len(block), {data_type: cells.in_order() for data_type, cells in found.items()})
        has_value = columns.has_value()
        return ListedRows(block.times[has_value], columns.where(has_value))

    def _place_of(self, device: str, measurement: str, data_type: DataType) -> int:
        place, known_type = self._series.get((device, measurement), (_NO_PLACE, data_type))
        if known_type is data_type:
            return place
        check_not_widened(series_path(device, measurement), known_type, data_type)
        # The series was deleted after it was found. One of another type is a new series with the same name.
        return _NO_PLACE

    def _joined(self, parts: list[ListedRows]) -> ListedRows:
        times = merged_times([np.empty(0, TIME), *(part.times for part in parts)])
        moved: dict[DataType, list[Cells]] = {}
        for part in parts:
            targets = times.searchsorted(part.times)
            for data_type, cells in part.columns.cells.items():
                moved.setdefault(data_type, []).append(cells.moved(targets))
        joined = {data_type: concatenated_cells(own).in_order() for data_type, own in moved.items()}
        return ListedRows(times, SparseColumns(len(times), joined))

    def _listed_table(self, rows: ListedRows) -> pa.Table:
        # A resumed export compares the columns of its saved parts, so their names must stand for the whole schema.
        digest = hashlib.sha256(repr(list(self._series.items())).encode()).hexdigest()
        arrays = {self._labels[0]: self.time_array(rows.times)}
        for data_type in self._types:
            none = Cells((), np.empty(0, np.intp), np.empty(0, np.int32), blank(0, data_type))
            cells = rows.columns.cells.get(data_type, none)
            arrays[f"{data_type.name} {digest}"] = cells_to_arrow(cells, len(rows.times), data_type, binary=True)
        return pa.table(arrays)

    def time_array(self, times: Times) -> pa.Array:
        return column_to_arrow(Column(times), DataType.INT64).cast(self.schema.field(0).type)

    def rows_of(self, listed: pa.Table) -> ListedRows:
        """Convert a listed table back to rows."""
        lists = zip(self._types, listed.columns[1:], strict=True)
        cells = {data_type: cells_from_arrow(own, self._labels, data_type) for data_type, own in lists}
        return ListedRows(listed.column(0).cast(pa.int64()).to_numpy(), SparseColumns(len(listed), cells))

    def with_binary(self, all_rows: Iterable[ListedRows]) -> pa.Schema:
        """Return the schema in which the columns are binary that have a string which is not UTF-8."""
        places: set[int] = set()
        for rows in all_rows if DataType.TEXT in self._types else ():
            cells = rows.columns.cells[DataType.TEXT]
            texts = cells.values.tolist()
            if invalid := {text for text in set(texts) if text != text.decode(errors="replace").encode()}:
                places.update(cells.columns[[text in invalid for text in texts]].tolist())
        fields = enumerate(self.schema)
        return pa.schema([field.with_type(pa.binary()) if place in places else field for place, field in fields])

    def wide_tables(self, schema: pa.Schema, all_rows: Iterable[ListedRows], most_rows: int) -> Iterator[pa.Table]:
        """Convert rows to tables that have all columns of `schema`, and at most `most_rows` rows."""
        kinds = schema.types
        for rows in all_rows:
            for low, high, arrays in wide_arrays(rows.columns, most_rows):
                empty = {kind: pa.nulls(high - low, kind) for kind in set(kinds)}
                columns = [self.time_array(rows.times[low:high]), *map(empty.__getitem__, kinds[1:])]
                for (place, data_type), array in arrays.items():
                    columns[place] = array.view(kinds[place]) if data_type is DataType.TEXT else array
                yield pa.Table.from_arrays(columns, schema=schema)

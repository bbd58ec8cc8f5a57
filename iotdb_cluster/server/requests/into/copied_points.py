"""Reads the points of a SELECT INTO that only copies many series, with a scan of devices instead of a query.

The rows of a query have a cell for every series. If each series has its own timestamps, as the tags of a PLC do, there
are thousands of empty cells for each point. A scan can leave them out.
"""

from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.runs import equal_numbers
from iotdb_cluster.columns.sparse import CELLS_PER_POINT, Cells, SparseColumns
from iotdb_cluster.columns.values import Times
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.predicates import all_of
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.sql.expressions import Path
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.widening import check_not_widened

MANY_COPIES = CELLS_PER_POINT + 1
"""The number of series from which a scan is used. The rows of fewer series are never sparse."""

PAGE_CELLS = 1 << 19


class CopiedPoints:
    """The points that a SELECT INTO copies unchanged, each source series to one target series."""

    def __init__(self, copies: Sequence[Copy], types: Mapping[str, DataType], spans: Sequence[Span]) -> None:
        """`types` has the type of each source series, and `spans` the time ranges that are copied."""
        self._spans = spans
        self._of_device: dict[str, dict[str, tuple[Copy, DataType]]] = {}
        for copy in copies:
            (source,) = copy.selected
            device, measurement = split_series(source)
            self._of_device.setdefault(device, {})[measurement] = copy, types[source]

    @classmethod
    def of(cls, bound: BoundQuery, copies: Sequence[Copy]) -> CopiedPoints | None:
        """Return the points of a query that selects many plain series by time alone, and None for any other query.

        No target may be a source, because a later page of the scan would see what the earlier ones have written.
        """
        query = bound.query
        if len(copies) < MANY_COPIES or query.fill or query.fill_at or query.offset or query.limit is not None:
            return None
        conditions = set()
        for scope in bound.scopes:
            is_plain = all(output is None or isinstance(output, Path) for output in scope.outputs)
            if not is_plain or scope.aggregates or scope.converted or scope.keys or scope.pushed[1] is not None:
                return None
            conditions.add(scan_condition(all_of(bound.times, scope.pushed[0]), scope.series))
        condition, *others = conditions
        sources = {path for copy in copies for path in copy.selected}
        if others or condition.values or not condition.is_whole or len(sources) < len(copies):
            return None
        if not sources.isdisjoint([copy.path for copy in copies]):
            return None
        return cls(copies, {series.path: series.data_type for series in bound.series}, condition.spans)

    async def pages(self, finder: RouteFinder) -> AsyncGenerator[list[DeviceRows]]:
        """Yield the points a page at a time, under the names of their targets. Each `DeviceRows` has one device.

        Raises `TypeChanged` if a source was widened after the query had looked it up.
        """
        devices = sorted(self._of_device)
        names = frozenset[str]().union(*self._of_device.values())
        for first, last in self._spans:
            scan = DeviceScan(devices, names, first, last, RowChoice.WITH_VALUES, takes_sparse_pages=True)
            async for rows in scanned_rows(finder, scan):
                parts = [rows.slice(*rows.bounds(place)) for place in range(len(rows.devices))]
                if renamed := [own for part in parts for own in self._renamed(part) if len(own)]:
                    yield renamed

    def _renamed(self, rows: DeviceRows) -> Iterator[DeviceRows]:
        """Divide the rows of one source device among their target devices."""
        (device,) = rows.devices
        if not isinstance(rows.columns, SparseColumns):
            columns: dict[str, dict[ColumnKey, Column]] = {}
            for key in rows.with_values().columns:
                if (copy := self._copy_of(device, *key)) is not None:
                    columns.setdefault(copy.device, {})[copy.measurement, key[1]] = rows.columns[key].expanded()
            yield from (_rows_of(target, rows.times, own) for target, own in columns.items())
            return
        parts: dict[str, list[tuple[DataType, Cells]]] = {}
        for data_type, cells in rows.columns.cells.items():
            for target, own in self._renamed_cells(device, data_type, cells):
                parts.setdefault(target, []).append((data_type, own))
        yield from (_rows_of(target, rows.times, SparseColumns.of(len(rows), own)) for target, own in parts.items())

    def _renamed_cells(self, device: str, data_type: DataType, cells: Cells) -> Iterator[tuple[str, Cells]]:
        """Yield each target device with its share of the values that one source device has of one type."""
        used = np.array(cells.used, np.intp)
        copies = [self._copy_of(device, cells.names[at], data_type) for at in used.tolist()]
        targets: dict[str | None, int] = {}
        numbers = [targets.setdefault(copy.device if copy else None, len(targets)) for copy in copies]
        names = [copy.measurement if copy else "" for copy in copies]
        columns = used.searchsorted(cells.columns).astype(np.int32)
        renamed = Cells(names, cells.rows, columns, cells.values)
        devices = list(targets)
        for number, own in equal_numbers(np.array(numbers, np.int64)[columns]):
            if (target := devices[number]) is not None:
                yield target, renamed.where(own)

    def _copy_of(self, device: str, measurement: str, data_type: DataType) -> Copy | None:
        """Return where a scanned series is copied to, or None if the query has not selected it."""
        copy, selected_type = self._of_device[device].get(measurement, (None, data_type))
        if selected_type is data_type:
            return copy
        check_not_widened(series_path(device, measurement), selected_type, data_type)
        # The series was deleted after it was found. One of another type is a new series with the same name.
        return None


async def scanned_rows(finder: RouteFinder, scan: DeviceScan) -> AsyncGenerator[DeviceRows]:
    """Yield the rows of each page of a scan of sorted devices."""
    cursor = DeviceCursor(finder, scan, PAGE_CELLS)
    while cursor.has_more:
        finder.context.check()
        positions, page = await cursor.next_page()
        if len(filled := np.flatnonzero(page.counts)):
            devices = tuple(map(scan.devices.__getitem__, positions[filled].tolist()))
            yield DeviceRows(devices, page.counts[filled].cumsum(dtype=ENDS), page.times, page.columns)


def _rows_of(device: str, times: Times, columns: Mapping[ColumnKey, Column]) -> DeviceRows:
    return DeviceRows((device,), np.array([len(times)], ENDS), times, columns).with_values()

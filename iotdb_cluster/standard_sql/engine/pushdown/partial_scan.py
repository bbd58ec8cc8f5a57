"""Reads partial aggregates for each device and window of time.

A single row is a partial aggregate, too: its count is 1, and its value is its sum and its maximum. So wherever the
nodes' aggregates would be slower than rows, or would differ from PostgreSQL's, the scan reads rows for that part.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.standard_sql.engine.pushdown.buckets import Windows
from iotdb_cluster.standard_sql.engine.pushdown.partials import Aggregates, Partial, aggregate, item_for
from iotdb_cluster.standard_sql.engine.reader import NodeReader
from iotdb_cluster.standard_sql.engine.scans import RowScan, Selection
from iotdb_cluster.standard_sql.engine.tables import TIME, TIME_NS
from iotdb_cluster.standard_sql.engine.times import SECOND_US, TIMESTAMPTZ, TimeRange, first_time_from, to_timestamps
from iotdb_cluster.standard_sql.engine.zones import REGULAR_SINCE_US
from iotdb_cluster.standard_sql.errors import was_killed
from iotdb_cluster.types.precision import Precision

DEVICES_OF_A_REQUEST = 200
"""A statement may have 6,000 tokens."""

CELLS_OF_A_REQUEST = 500_000

FEW_ROWS_OF_A_DEVICE = 500

FEW_WINDOWS = 20_000
"""For more windows of all devices together, it pays to ask first where the data is, and how much there is."""

_REFUSALS = (StatusCode.EXECUTE_STATEMENT_ERROR, StatusCode.SQL_PARSE_ERROR)
"""A node refuses a statement that exceeds a limit, and a sum of integers that it would round."""


class _NeedsRows(Exception):
    """The nodes cannot give PostgreSQL's result for this part of the scan."""


@dataclass(frozen=True, slots=True)
class PartialScan:
    """Each row has a time in its window, the keys of its device, and the `partials`.

    A device may have several rows for one window. It has at least one if any of its series has a point there.
    """

    selection: Selection
    partials: Sequence[Partial]
    windows: Windows

    @property
    def schema(self) -> pa.Schema:
        keys = [(name, pa.string()) for name in self.selection.table.keys]
        return pa.schema([(TIME, TIMESTAMPTZ), *keys, *[(each.name, each.type) for each in self.partials]])

    def describe(self) -> str:
        seconds = self.windows.width_us // SECOND_US
        windows = f"; windows: {seconds} s" if seconds else ""
        functions = ", ".join(each.name for each in self.partials) or "none"
        return f"Aggregates of {self.selection.describe()}{windows}; functions: {functions}"

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]:
        selection = self.selection
        if self.windows.depend_on_zone:
            regular = first_time_from(REGULAR_SINCE_US, selection.table.precision)
            yield from self._rows(reader, selection.within(TimeRange(last=regular - 1)))
            selection = selection.within(TimeRange(first=regular))
        if selection.is_empty:
            return
        # Aggregates cost the nodes much for each series. So many devices are read as rows, until some have many.
        tries_rows = len(selection.devices) > DEVICES_OF_A_REQUEST
        for similar in self._similar_devices(selection):
            rows = self._few_rows(reader, similar) if tries_rows else None
            tries_rows = rows is not None
            yield from self._of_similar_devices(reader, similar) if rows is None else rows

    @property
    def _width(self) -> int:
        return self.windows.width_us * self.selection.table.precision.per_second // SECOND_US

    def _similar_devices(self, selection: Selection) -> Iterator[Selection]:
        """Devices for one request. It can have only one type for each measurement."""
        table = selection.table
        measurements = sorted({each.field.measurement for each in self.partials if each.field})
        measurements += table.mixed_measurements
        groups = defaultdict(list)
        for position in selection.devices.tolist():
            groups[tuple(map(table.devices[position].series.get, measurements))].append(position)
        for positions in groups.values():
            for begin in range(0, len(positions), DEVICES_OF_A_REQUEST):
                yield replace(selection, devices=np.array(positions[begin : begin + DEVICES_OF_A_REQUEST]))

    def _few_rows(self, reader: NodeReader, selection: Selection) -> list[pa.RecordBatch] | None:
        """All rows of the selection, unless they are many."""
        batches = []
        for batch in self._rows(reader, selection):
            batches.append(batch)
            if sum(map(len, batches)) > FEW_ROWS_OF_A_DEVICE * len(selection.devices):
                return None
        return batches

    def _of_similar_devices(self, reader: NodeReader, selection: Selection) -> Iterator[pa.RecordBatch]:
        try:
            slices = self._slices(reader, selection)
        except _NeedsRows:
            yield from self._rows(reader, selection)
            return
        for part in slices:
            try:
                batches = self._aggregated(reader, part)
            except _NeedsRows:
                yield from self._rows(reader, part)
            else:
                yield from batches

    def _slices(self, reader: NodeReader, selection: Selection) -> list[Selection]:
        """Ranges of time whose windows fit into one response."""
        width = self._width
        if not width:
            return [selection]
        if self._window_count(selection) * len(selection.devices) > FEW_WINDOWS:
            selection = self._narrowed(reader, selection)
        if selection.is_empty:
            return []
        series = max(len(selection.table.devices[position].series) for position in selection.devices.tolist())
        columns = max(len(self.partials), series)
        length = width * max(1, CELLS_OF_A_REQUEST // (len(selection.devices) * columns))
        times = selection.times
        starts = range(times.first - times.first % width, times.last + 1, length)
        return [selection.within(TimeRange(start, start + length - 1)) for start in starts]

    def _narrowed(self, reader: NodeReader, selection: Selection) -> Selection:
        """The selection from its first point to its last. Raises `_NeedsRows` if most windows would be empty."""
        found = _ask(reader, selection, ["count(*)", "min_time(*)", "max_time(*)"], 0)
        rows = pc.sum(_greatest(found, "count")).as_py()
        if not rows:
            return replace(selection, devices=selection.devices[:0])
        first, last = pc.min(_least(found, "min_time")).as_py(), pc.max(_greatest(found, "max_time")).as_py()
        selection = selection.within(TimeRange(first, last))
        if self._window_count(selection) * len(selection.devices) > max(rows, FEW_WINDOWS):
            raise _NeedsRows
        return selection

    def _window_count(self, selection: Selection) -> int:
        width = self._width
        return selection.times.last // width - selection.times.first // width + 1 if width else 1

    def _aggregated(self, reader: NodeReader, selection: Selection) -> list[pa.RecordBatch]:
        table = selection.table
        series = table.devices[selection.devices[0]].series
        own = [each for each in self.partials if each.field and each.field.is_in(series)]
        batches = []
        filled_windows = np.zeros(len(table.devices), np.int64)
        if own:
            found, values = self._of_fields(reader, selection, own)
            marks = [values[each].is_valid() for each in own]
            has_points = np.logical_or.reduce([each.to_numpy(zero_copy_only=False) for each in marks])
            batches.append(self._batch(found.places(table), values).filter(has_points))
            filled_windows = np.bincount(found.devices[has_points], minlength=len(table.devices))

        if all(each.field for each in self.partials):
            # A group also exists if only other fields have points in it. That matters only in windows without a row.
            asked = {each.field.measurement for each in own if each.field}
            incomplete = selection.devices[filled_windows[selection.devices] < self._window_count(selection)]
            unsure = [at for at in incomplete.tolist() if len(table.devices[at].series) > len(asked)]
            selection = replace(selection, devices=np.array(unsure, np.int64))
        if not selection.is_empty:
            batches += self._of_rows(reader, selection)
        return batches

    def _of_fields(
        self, reader: NodeReader, selection: Selection, partials: Sequence[Partial]
    ) -> tuple[Aggregates, dict[Partial, pa.Array]]:
        """The values of the partials. They are null in a window without points, also the counts."""
        # PostgreSQL's maximum is NaN if any value is, but the nodes skip NaN. Their sum shows whether there is one.
        maxima = [each.field for each in partials if each.function == "max_value" and each.field]
        guards = [Partial("sum", field) for field in maxima if pa.types.is_floating(field.type)]
        labels = {each: f"c{number}" for number, each in enumerate(dict.fromkeys([*partials, *guards]))}
        found = _ask(reader, selection, [item_for(each, label) for each, label in labels.items()], self._width)
        if any(label not in found.columns for label in labels.values()):
            # A series has been deleted since the listing.
            raise _NeedsRows
        if any(pc.any(pc.is_nan(found.columns[labels[each]])).as_py() for each in guards):
            raise _NeedsRows

        values = {}
        for each in partials:
            column = found.columns[labels[each]].cast(each.type, safe=False)
            values[each] = pc.if_else(pc.equal(column, 0), None, column) if each.function == "count" else column
        return found, values

    def _of_rows(self, reader: NodeReader, selection: Selection) -> list[pa.RecordBatch]:
        """The first and last times of the rows, for the windows that have any."""
        precision = selection.table.precision
        first, last = Partial("min_time", None), Partial("max_time", None)
        if not self._width and first not in self.partials:
            newest = RowScan(selection, [TIME, *selection.table.keys], only_newest=True)
            return [self._batch(rows, {last: rows[TIME]}) for rows in newest.batches(reader)]
        items = ["max_time(*)", "min_time(*)"] if first in self.partials else ["max_time(*)"]
        found = _ask(reader, selection, items, self._width)
        values = {
            first: to_timestamps(_least(found, "min_time"), precision),
            last: to_timestamps(_greatest(found, "max_time"), precision),
        }
        return [self._batch(found.places(selection.table), values).filter(values[last].is_valid())]

    def _batch(self, places: pa.RecordBatch, values: Mapping[Partial, pa.Array]) -> pa.RecordBatch:
        """`places` has the time and the keys of each row. Partials without `values` are null."""
        columns = list(places.columns)
        for each in self.partials:
            columns.append(values[each] if each in values else pa.nulls(len(places), each.type))
        return pa.record_batch(columns, schema=self.schema)

    def _rows(self, reader: NodeReader, selection: Selection) -> Iterator[pa.RecordBatch]:
        """Each row as a partial aggregate."""
        table = selection.table
        fields = {each.field.name for each in self.partials if each.field}
        columns = [name for name in table.schema.names if name in fields or name not in table.fields]
        for rows in RowScan(selection, columns).batches(reader):
            values = {each: _of_one_row(each, rows, table.precision) for each in self.partials}
            yield self._batch(rows.select([TIME, *table.keys]), values)


def _of_one_row(partial: Partial, rows: pa.RecordBatch, precision: Precision) -> pa.Array:
    if partial.field is None:
        return rows[TIME]
    values = rows[partial.field.name]
    if partial.function == "count":
        return values.is_valid().cast(pa.int64())
    if partial.function not in ("min_time", "max_time"):
        return values.cast(partial.type)
    # These times are compared with those from the nodes, so they have the unit of the cluster.
    times = rows[TIME_NS] if precision is Precision.NS else rows[TIME].cast(pa.timestamp(precision.value, "UTC"))
    return pc.if_else(values.is_valid(), times.view(pa.int64()), None)


def _ask(reader: NodeReader, selection: Selection, items: Sequence[str], width: int) -> Aggregates:
    try:
        return aggregate(reader, selection, items, width)
    except RequestError as error:
        if error.code in _REFUSALS and not was_killed(error):
            raise _NeedsRows from error
        raise


def _greatest(found: Aggregates, function: str) -> pa.Array:
    return pc.max_element_wise(pa.nulls(len(found.devices), pa.int64()), *found.of_all_series(function))


def _least(found: Aggregates, function: str) -> pa.Array:
    return pc.min_element_wise(pa.nulls(len(found.devices), pa.int64()), *found.of_all_series(function))

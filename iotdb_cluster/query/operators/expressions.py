"""Operators whose columns are expressions. `names` are the expressions that the columns of the input stand for."""

from collections.abc import Mapping, Sequence
from datetime import tzinfo
from itertools import product

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.query.aggregate.aggregators import Aggregator, aggregate_all
from iotdb_cluster.query.context import Guard, QueryTooLarge
from iotdb_cluster.query.functions.aggregates import MOMENTS, aggregate_groups, merged_moments
from iotdb_cluster.query.functions.evaluation import Batch
from iotdb_cluster.query.functions.groups import Groups, kept_rows, row_groups, time_span, window_groups
from iotdb_cluster.query.functions.partial_aggregates import Grid, PartialAggregates, SeriesAggregates
from iotdb_cluster.query.functions.sql_types import SqlType, kind_of, stored_as, stored_type
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import DataTypes, Rows, concat_rows, empty_column, empty_rows
from iotdb_cluster.sql.expressions import Call, Expression, MergedSeries, merged_in, replaced
from iotdb_cluster.sql.statements import Function, Windows
from iotdb_cluster.sql.tree import Grouping, SessionGroups, TimeGroups
from iotdb_cluster.timeseries.frames import Column
from iotdb_cluster.timeseries.values import NATIVE, TIME, Times
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

Kinds = Mapping[Expression, SqlType]
Names = Sequence[Expression]

_LEAST_SORTED = 4_096
"""With a limit, rows are sorted as they arrive. Sorting fewer at once would take longer in total."""


class FilterRows:
    """The rows at which a condition is true, for WHERE and HAVING."""

    def __init__(self, stream: RowStream, names: Names, kinds: Kinds, condition: Expression) -> None:
        self.data_types = stream.data_types
        self._stream = stream
        self._names = names
        self._kinds = kinds
        self._condition = condition

    async def next_rows(self) -> Rows:
        """The next remaining rows; none at the end."""
        while len(rows := await self._stream.next_rows()):
            batch = Batch(rows.times, dict(zip(self._names, rows.columns, strict=True)), self._kinds)
            rows = rows.where(batch.mask(self._condition))
            if len(rows):
                break
        return rows

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class Evaluate:
    """Computes the selected expressions. An output that is None is a column without values.

    `sparse` leaves out the rows in which no expression has a value.
    """

    def __init__(
        self,
        stream: RowStream,
        names: Names,
        kinds: Kinds,
        outputs: Sequence[Expression | None],
        data_types: DataTypes,
        *,
        sparse: bool = False,
    ) -> None:
        self.data_types = data_types
        self._stream = stream
        self._names = names
        self._kinds = kinds
        self._outputs = outputs
        self._sparse = sparse

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        while len(rows := await self._stream.next_rows()):
            batch = Batch(rows.times, dict(zip(self._names, rows.columns, strict=True)), self._kinds)
            columns = [
                empty_column(len(rows), data_type) if output is None else batch.column(output)
                for output, data_type in zip(self._outputs, self.data_types, strict=True)
            ]
            rows = Rows(rows.times, tuple(columns))
            if self._sparse:
                rows = rows.where(rows.has_value())
            if len(rows):
                return rows
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class Materialize:
    """Reads all rows of a stream into memory and returns them as one batch, sorted by `keys` if there are any.

    With a `limit`, only the first sorted rows are needed, and the others are dropped while it reads.
    """

    def __init__(
        self,
        stream: RowStream,
        guard: Guard,
        keys: "Sequence[SortColumn]" = (),
        *,
        limit: int | None = None,
        data_types: DataTypes | None = None,
    ) -> None:
        """`data_types` are the types of the first columns, if the last ones are only needed as keys."""
        self.data_types = stream.data_types if data_types is None else data_types
        self._stream = stream
        self._guard = guard
        self._keys = keys
        self._limit = limit
        self._is_due = True

    async def next_rows(self) -> Rows:
        """All rows in one batch; none in later calls."""
        if not self._is_due:
            return empty_rows(self.data_types)
        self._is_due = False
        parts: list[Rows] = []
        count = size = 0
        while len(rows := await self._stream.next_rows()):
            self._guard.check()
            parts.append(rows)
            count, size = count + len(rows), size + rows.size_bytes
            self._guard.track_memory(self, size)
            if self._limit is not None and count > max(2 * self._limit, _LEAST_SORTED):
                parts = [self._sorted(parts)]
                count, size = len(parts[0]), parts[0].size_bytes
        return self._sorted(parts).select(range(len(self.data_types)))

    def close(self) -> None:
        """Close the source of the rows."""
        self._is_due = False
        self._guard.track_memory(self, 0)
        self._stream.close()

    def _sorted(self, parts: Sequence[Rows]) -> Rows:
        rows = concat_rows(parts, self._stream.data_types)
        return sorted_rows(rows, self._keys, self._limit) if self._keys else rows


class GroupAggregate:
    """Aggregates groups of rows that are in memory: one row for each group.

    The columns are the results of the calls, followed by the last time of each group (`__endTime`).
    """

    def __init__(
        self,
        stream: RowStream,
        names: Names,
        kinds: Kinds,
        calls: Sequence[Call],
        grouping: Grouping | None,
        zone: tzinfo,
        precision: Precision,
    ) -> None:
        self.data_types: DataTypes = (*[stored_as(kinds[call]) for call in calls], DataType.INT64)
        self._stream = stream
        self._names = names
        self._kinds = kinds
        self._calls = calls
        self._grouping = grouping
        self._zone = zone
        self._precision = precision
        self._is_due = True

    async def next_rows(self) -> Rows:
        """All groups in one batch; none in later calls. The input must be materialized."""
        if not self._is_due:
            return empty_rows(self.data_types)
        self._is_due = False
        rows = await self._stream.next_rows()
        rows, groups = self._groups(rows)
        batch = Batch(rows.times, dict(zip(self._names, rows.columns, strict=True)), self._kinds)
        columns = [self._result(call, batch, groups) for call in self._calls]
        return Rows(groups.times, (*columns, Column(groups.last)))

    def close(self) -> None:
        """Close the source of the rows."""
        self._is_due = False
        self._stream.close()

    def _groups(self, rows: Rows) -> tuple[Rows, Groups]:
        grouping = self._grouping
        if grouping is None:
            everything = np.array([-(1 << 63)], TIME), np.array([(1 << 63) - 1], TIME)
            return rows, Groups(np.zeros(1, TIME), *everything)
        if isinstance(grouping, TimeGroups):
            return rows, window_groups(grouping, self._zone, self._precision)
        control = kind = None
        if not isinstance(grouping, SessionGroups):
            batch = Batch(rows.times, dict(zip(self._names, rows.columns, strict=True)), self._kinds)
            control, kind = batch.column(grouping.control), kind_of(grouping.control, self._kinds)
            kept = kept_rows(grouping, control)
            if kept is not None:
                rows, control = rows.where(kept), control.where(kept)
        return rows, row_groups(grouping, rows.times, control, kind)

    def _result(self, call: Call, batch: Batch, groups: Groups) -> Column:
        kind = self._kinds[call]
        if call.name == "count_time":
            return aggregate_groups(call, [Column(batch.times)], batch.times, groups, kind)
        arguments = arguments_of(call)
        merged = merged_in(call)
        if not merged:
            return aggregate_groups(call, [batch.column(each) for each in arguments], batch.times, groups, kind)
        parts: list[Rows] = []
        for chosen in product(*map(self._members, merged)):
            series = dict(zip(merged, chosen, strict=True))
            rows = Rows(batch.times, tuple([batch.column(replaced(each, series)) for each in arguments]))
            parts.append(rows.where(rows.has_value()))
        if call.name == "count_if":  # It counts runs of rows, which end with their series.
            results = [aggregate_groups(call, part.columns, part.times, groups, kind) for part in parts]
            return Column(np.sum([result.values for result in results], axis=0))
        if call.name in MOMENTS:
            return merged_moments(call, [part.columns[0].present(part.times) for part in parts], groups)
        # Merge the points of all series by time and aggregate them as one series.
        rows = concat_rows(parts, [stored_type(each, self._kinds) for each in arguments])
        by_time = sorted_rows(rows, [SortColumn(None, descending=False)])
        return aggregate_groups(call, by_time.columns, by_time.times, groups, kind)

    def _members(self, merged: MergedSeries) -> list[Expression]:
        return [name for name in self._names if getattr(name, "path", None) in merged.paths]


def arguments_of(call: Call) -> Sequence[Expression]:
    """The arguments that are columns. The second argument of `count_if` is a rule as text."""
    return call.arguments[:1] if call.name == "count_if" else call.arguments


class UnlessTooLarge:
    """The rows of a stream that needs much memory. If that is more than a query may have, `other` gives the same."""

    def __init__(self, stream: RowStream, other: RowStream) -> None:
        self.data_types = stream.data_types
        self._stream = stream
        self._other: RowStream | None = other

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        try:
            return await self._stream.next_rows()
        except QueryTooLarge:
            if self._other is None:
                raise
        self._stream.close()
        self._stream, self._other = self._other, None
        return await self._stream.next_rows()

    def close(self) -> None:
        """Close the stream in use."""
        self._stream.close()


AggregateCall = tuple[Function, Sequence[int], DataType]
"""A function, the positions of its series, and the type of its result."""


class CombineAggregates:
    """Aggregate functions whose points are aggregated where they are stored.

    Each call has the positions of its series in a selection. The partial aggregates of several series are combined. The
    columns are those of `GroupAggregate`.
    """

    def __init__(
        self,
        aggregators: Sequence[Aggregator],
        calls: Sequence[AggregateCall],
        grouping: TimeGroups | None,
    ) -> None:
        self.data_types: DataTypes = (*[data_type for _, _, data_type in calls], DataType.INT64)
        self._aggregators = aggregators
        self._calls = calls
        self._grouping = grouping

        self._grids = Grid.of(None if grouping is None else regular_windows(grouping)).blocks(len(calls))

    async def next_rows(self) -> Rows:
        """The rows of the next windows; none at the end."""
        grid = next(self._grids, None)
        if grid is None:
            return empty_rows(self.data_types)
        aggregates = await aggregate_all(self._aggregators, grid)
        columns: list[Column] = []
        for function, positions, _ in self._calls:
            partials = aggregates[positions[0]]
            if len(positions) > 1:
                partials = SeriesAggregates(merge_aggregates([aggregates[position].alone for position in positions]))
            columns.append(partials.result(function, empty_sum_is_zero=False))
        times, last = _labels(grid.starts(), self._grouping)
        return Rows(times, (*columns, Column(last)))

    def close(self) -> None:
        """Close all aggregators."""
        for aggregator in self._aggregators:
            aggregator.close()


def regular_windows(groups: TimeGroups) -> Windows:
    """The same windows in the form that aggregators use, in which both ends are included."""
    return Windows(*time_span(groups), groups.unit.fixed, groups.step.fixed)


def _labels(starts: Times, groups: TimeGroups | None) -> tuple[Times, Times]:
    """The time that the answer shows for each window, and the last time of each window."""
    if groups is None:
        return starts, starts
    last = starts + np.minimum(groups.unit.fixed - 1, regular_windows(groups).end - starts)
    return (last if groups.left_open else starts), last


def merge_aggregates(parts: Sequence[PartialAggregates]) -> PartialAggregates:
    """Combine the partial aggregates of several series."""
    found = parts[0]
    for part in parts[1:]:
        found = found.with_others(part)
    return found


# ---- order and labels


class PrependLabels:
    """Adds constant text columns in front, such as the device of ALIGN BY DEVICE."""

    def __init__(self, stream: RowStream, labels: Sequence[str]) -> None:
        self.data_types: DataTypes = (*[DataType.TEXT] * len(labels), *stream.data_types)
        self._stream = stream
        self._labels = labels

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        rows = await self._stream.next_rows()
        if not len(rows):
            return empty_rows(self.data_types)
        columns = []
        for label in self._labels:
            texts = np.empty(len(rows), NATIVE[DataType.TEXT])
            texts.fill(label.encode("utf-8", "surrogateescape"))
            columns.append(Column(texts))
        return Rows(rows.times, (*columns, *rows.columns))

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class SortColumn:
    """A column to sort by. Without a `place`, it is the time."""

    def __init__(self, place: int | None, *, descending: bool, nulls_first: bool = False) -> None:
        self.place = place
        self.descending = descending
        self.nulls_first = nulls_first


def sorted_rows(rows: Rows, keys: Sequence[SortColumn], limit: int | None = None) -> Rows:
    """Sort rows and return the first `limit` of them. The sort is stable."""
    arrays: dict[str, pa.Array] = {}
    order: list[tuple[str, str]] = []
    for number, key in enumerate(keys):
        column = Column(rows.times) if key.place is None else rows.columns[key.place]
        mask = None if column.valid is None else ~column.valid
        if mask is not None:
            arrays[f"null{number}"] = pa.array(mask)
            order.append((f"null{number}", "descending" if key.nulls_first else "ascending"))
        direction = "descending" if key.descending else "ascending"
        if column.values.dtype.kind == "f":
            # NaN must be greater than every number. Arrow sorts it last in both directions, so it needs its own key.
            arrays[f"nan{number}"] = pa.array(np.isnan(column.values))
            order.append((f"nan{number}", direction))
        arrays[f"key{number}"] = pa.array(column.values, mask=mask)
        order.append((f"key{number}", direction))
    places = pc.sort_indices(pa.table(arrays), sort_keys=order).to_numpy()[:limit]
    return Rows(rows.times[places], tuple([column.where(places) for column in rows.columns]))

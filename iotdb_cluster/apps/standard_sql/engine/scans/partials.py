"""Reads partial aggregates for each group of devices and window of time."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from math import gcd
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.scans.block_columns import KEY_TYPE, BlockColumns
from iotdb_cluster.apps.standard_sql.engine.scans.limits import WindowLimit, blocks_within, describe_limit
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Field
from iotdb_cluster.apps.standard_sql.engine.times import SECOND_US, TIMESTAMPTZ, TimeBounds, first_time_from
from iotdb_cluster.apps.standard_sql.engine.zones import REGULAR_SINCE_US
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.types.devices import LOW_BITS, Aggregation, Partial, PartialFunction

_EXACT_SUM = pa.decimal128(38, 0)
_HALF_OF_A_SUM = pa.decimal128(19, 0)
_HIGH_FACTOR = pa.scalar(1 << LOW_BITS, pa.decimal128(10, 0))

_NAMES = {
    PartialFunction.LEAST: "min_value",
    PartialFunction.GREATEST: "max_value",
    PartialFunction.FIRST: "first_value",
    PartialFunction.LAST: "last_value",
}


class Windows(NamedTuple):
    """Time windows of equal width, one of which begins at `origin_us`. A width of 0 means one window for all time."""

    width_us: int = 0
    origin_us: int = 0
    depend_on_zone: bool = False

    def __and__(self, other: Windows) -> Windows:
        """Return the widest windows that subdivide both sets of windows."""
        if not self.width_us:
            return other
        width_us = gcd(self.width_us, other.width_us, self.origin_us - other.origin_us)
        return Windows(width_us, self.origin_us % width_us, self.depend_on_zone or other.depend_on_zone)


class PartialColumn(NamedTuple):
    """A column with a partial aggregate of a measurement column (`field`), or of whole rows if `field` is None.

    It is null where there is no value, even for a count.
    """

    function: PartialFunction
    field: Field | None = None

    @property
    def name(self) -> str:
        function = _NAMES.get(self.function, self.function.name.lower())
        return f"{function}({self.field.name if self.field else '*'})"

    @property
    def type(self) -> pa.DataType:
        if self.function is PartialFunction.COUNT:
            # A double is exact for any count, and DuckDB adds it faster than the numeric that a bigint becomes.
            return pa.float64()
        if self.field is None:
            return TIMESTAMPTZ
        if self.function in (PartialFunction.MIN_TIME, PartialFunction.MAX_TIME):
            return pa.int64()
        if self.function is PartialFunction.SUM:
            return _EXACT_SUM if pa.types.is_integer(self.field.type) else pa.float64()
        return self.field.type

    def requested(self) -> list[Partial]:
        """Return the aggregates that the nodes must compute for the column."""
        if self.field is None:
            return [Partial(self.function)]
        functions = [PartialFunction.SUM_HIGH, PartialFunction.SUM_LOW] if self.type == _EXACT_SUM else [self.function]
        series = [(self.field.measurement, data_type) for data_type in self.field.stored_types]
        return [Partial(function, each) for function in functions for each in series]

    def values_in(self, columns: BlockColumns) -> pa.Array | None:
        field = self.field
        if field is None:
            return columns.stored(Partial(self.function).column, self.type)

        def merged(function: PartialFunction, target: pa.DataType) -> pa.Array | None:
            return columns.of_field(field, target, lambda stored: Partial(function, (field.measurement, stored)).column)

        if self.type != _EXACT_SUM:
            return merged(self.function, self.type)
        high = merged(PartialFunction.SUM_HIGH, _HALF_OF_A_SUM)
        low = merged(PartialFunction.SUM_LOW, _HALF_OF_A_SUM)
        return None if high is None else pc.add(pc.multiply(high, _HIGH_FACTOR), low).cast(_EXACT_SUM)


@dataclass(frozen=True)
class PartialScan:
    """A scan that reads partial aggregates for each group of devices and time window.

    Each row has the `keys` that the devices of its group share, the `partials` and, if the windows have a width, a
    timestamp in its window. A group may have several rows for one window. It has at least one if the selection has a
    row of the group in that window, unless `limit` ends the scan before it.
    """

    selection: Selection
    keys: tuple[str, ...]
    partials: Sequence[PartialColumn]
    windows: Windows
    limit: WindowLimit | None = None

    @cached_property
    def schema(self) -> pa.Schema:
        columns = [*[(name, KEY_TYPE) for name in self.keys], *[(each.name, each.type) for each in self.partials]]
        # A source needs at least one column.
        return pa.schema([(TIME, TIMESTAMPTZ), *columns] if self.windows.width_us or not columns else columns)

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]:
        for part in self.selection.parts():
            for block in blocks_within(self.limit, part, reader, partial(self._blocks, reader)):
                columns = BlockColumns(block, part)
                values = {each.name: each.values_in(columns) for each in self.partials}
                values |= {name: columns.named(name) for name in self.schema.names if name not in values}
                yield from columns.batches(self.schema, values)

    def describe(self) -> str:
        text = f"Aggregates of {self.selection.describe()}"
        if self.keys:
            text += f"; groups: {', '.join(self.keys)}"
        if self.windows.width_us:
            text += f"; windows: {self.windows.width_us // SECOND_US} s"
        functions = ", ".join(each.name for each in self.partials) or "none"
        return f"{text}{describe_limit(self.limit)}; functions: {functions}"

    def _blocks(self, reader: NodeReader, selection: Selection) -> Iterator[DeviceBlock]:
        if self.windows.depend_on_zone:
            # In earlier years, only whole seconds are the same in all zones.
            regular = first_time_from(REGULAR_SINCE_US, selection.table.precision)
            yield from self._ask(reader, selection.within(TimeBounds(last=regular - 1)), Windows(SECOND_US))
            selection = selection.within(TimeBounds(first=regular))
        yield from self._ask(reader, selection, self.windows)

    def _ask(self, reader: NodeReader, selection: Selection, windows: Windows) -> Iterator[DeviceBlock]:
        table = selection.table
        aggregation = Aggregation(
            groups=table.groups_by(self.keys)[selection.devices].tolist(),
            partials=tuple(dict.fromkeys(each for column in self.partials for each in column.requested())),
            width=first_time_from(windows.width_us, table.precision),
            origin=first_time_from(windows.origin_us, table.precision),
        )
        return reader.rows(replace(selection.request(), aggregation=aggregation))

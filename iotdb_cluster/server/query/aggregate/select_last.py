"""Computes SELECT LAST, which returns a row for each series with its last point.

If there are many series, they are read and formatted a column at a time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import chain
from typing import Any, NamedTuple

import numpy as np

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import last_points
from iotdb_cluster.server.query.functions.cast import decimal_text, decimal_texts
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.operators.streams import Step
from iotdb_cluster.server.query.operators.string_batches import fitting_steps
from iotdb_cluster.server.query.predicates import PointFilters, Predicate
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.series_runs import SeriesRun
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries, OutputColumn
from iotdb_cluster.sql.names import are_words
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.storage.columns.frames import Column, ranges
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.series_table import SeriesTable
from iotdb_cluster.storage.columns.values import DECIMALS, Values, object_array
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import ROOT, series_path, split_series
from iotdb_cluster.types.schema import ALIAS, DataType, LogicalType, Properties, TimeseriesSchema

TEXT = DataType.TEXT
COLUMNS = (OutputColumn("Timeseries", TEXT), OutputColumn("Value", TEXT), OutputColumn("DataType", TEXT))
"""The column names of Apache IoTDB. The time of a row is the time of the point."""

MANY_SERIES = 64
"""The number of series from which whole columns are processed.

Fewer series are faster one by one, because each step on a column has a fixed cost.
"""

_BLOB = LogicalType.BLOB.name.encode()


class _Cells(NamedTuple):
    """The cells of the result that depend only on the measurement, and are therefore the same for all devices."""

    key_numbers: list[int]
    names: list[bytes]
    """The measurement names, written as they follow the device in the column `Timeseries`."""
    type_names: list[bytes]


@dataclass(frozen=True, eq=False)
class LastSeries:
    """The series of a SELECT LAST, in the order of their rows. Queries in several threads may share this object."""

    table: SeriesTable
    group_of: Positions
    """The data group of each series."""
    names: Values
    type_names: Values
    _plans: dict[GroupId, AggregatePlan] = field(default_factory=dict)

    @classmethod
    def of(cls, runs: Sequence[SeriesRun], rules: Rules, aliases: frozenset[str]) -> LastSeries:
        """Build the list from `SeriesRun`s, each of which has some devices with the same measurements.

        No series may occur twice. A list of measurements is processed once for all devices that share it.
        """
        keys: dict[ColumnKey, int] = {}
        cells = _Cells([], [], [])
        starts: dict[int, int] = {}
        """The index of the first cell of each list of measurements, by the `id` of that list."""

        @cache
        def name_of(measurement: str) -> bytes:
            return _encoded(rules.path_text(series_path(ROOT, measurement)).removeprefix(ROOT))

        kinds = [id(run.measurements) for run in runs]
        for kind, run in dict(zip(kinds, runs, strict=True)).items():
            starts[kind] = len(cells.names)
            for each in run.measurements:
                cells.key_numbers.append(keys.setdefault((each.name, each.data_type), len(keys)))
                cells.names.append(name_of(_shown_name(each.name, each.props, aliases)))
                cells.type_names.append(each.sql_type.name.encode())
        # The following arrays have an item for each device of each run, and are then repeated for its series.
        sizes = np.array([len(run.devices) for run in runs], np.int64)
        counts = np.array([len(run.measurements) for run in runs], np.int64).repeat(sizes)
        devices, numbers = _numbered(list(chain.from_iterable([run.devices for run in runs])))
        device_of = numbers.repeat(counts)
        cell_of = ranges(np.array([starts[kind] for kind in kinds], np.int64).repeat(sizes), counts)
        device_names = object_array(_device_names(devices, rules))
        return cls(
            SeriesTable(devices, list(keys), device_of, np.array(cells.key_numbers, np.int64)[cell_of]),
            group_of=np.array([run.group for run in runs], np.int64).repeat(sizes).repeat(counts),
            names=device_names[device_of] + object_array(cells.names)[cell_of],
            type_names=object_array(cells.type_names)[cell_of],
        )

    def part(self, numbers: range) -> LastSeries:
        """Return the series in a range of positions."""
        if len(numbers) == len(self.table):
            return self
        own = np.arange(numbers.start, numbers.stop)
        return LastSeries(self.table.take(own), self.group_of[own], self.names[own], self.type_names[own])

    def plan_of(self, group: GroupId) -> AggregatePlan:
        """Return the plan that computes `last_value` of each series in a data group."""
        if group not in self._plans:
            table, own = self.table, self.group_of == group
            series = []
            for device, key in zip(table.device_of[own].tolist(), table.key_of[own].tolist(), strict=True):
                name, data_type = table.keys[key]
                series.append(KnownSeries(TimeseriesSchema(series_path(table.devices[device], name), data_type), group))
            self._plans[group] = AggregatePlan.of_each(series, Function.LAST_VALUE)
        return self._plans[group]


def _shown_name(name: str, props: Properties, aliases: frozenset[str]) -> str:
    """Return the alias of a series if the query used the alias and not the name. Otherwise return the name."""
    alias = dict(props).get(ALIAS)
    return alias if alias is not None and alias in aliases and name not in aliases else name


def _numbered(devices: Sequence[str]) -> tuple[list[str], Positions]:
    """Return the distinct devices, and the position of each given device among them."""
    distinct = list(dict.fromkeys(devices))
    if len(distinct) == len(devices):
        return distinct, np.arange(len(devices))
    positions = {device: at for at, device in enumerate(distinct)}
    return distinct, np.array([positions[device] for device in devices], np.int64)


def _device_names(devices: Sequence[str], rules: Rules) -> list[bytes]:
    if are_words(devices):
        return _encoded(" ".join(devices)).split(b" ")
    return [_encoded(rules.path_text(device)) for device in devices]


def steps_of_few(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, rules: Rules, aliases: frozenset[str]
) -> Iterator[Step]:
    """Yield async functions that compute the rows of SELECT LAST one series at a time, which suits few series.

    Each series of the plan gets a row if it has a point that meets the condition.
    """

    async def rows_of(numbers: range) -> Rows:
        series = plan.series[numbers.start : numbers.stop]
        part = plan if len(series) == len(plan.series) else AggregatePlan.of_each(series, Function.LAST_VALUE)
        return await _rows_of_few(sources, part, condition, rules, aliases)

    return fitting_steps(sources.context, len(plan.series), rows_of)


async def _rows_of_few(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, rules: Rules, aliases: frozenset[str]
) -> Rows:
    times: list[int] = []
    cells: list[tuple[bytes, bytes, bytes]] = []
    for series, point in zip(plan.series, await last_points(sources, plan, condition), strict=True):
        if point is not None:
            times.append(point[0])
            text = _text_of(point[1])
            if series.schema.logical_type is LogicalType.BLOB:
                text = _blob_text(text)
            path = series.path
            if series.schema.props:
                device, name = split_series(path)
                path = series_path(device, _shown_name(name, series.schema.props, aliases))
            cells.append((_encoded(rules.path_text(path)), text, series.schema.type_name.encode()))
    columns = [Column(object_array([row[place] for row in cells])) for place in range(len(COLUMNS))]
    return Rows(np.array(times, np.int64), tuple(columns))


def steps_of_many(sources: Sources, series: LastSeries, condition: Predicate | None) -> Iterator[Step]:
    """Yield async functions that compute the rows of SELECT LAST a column at a time, which suits many series.

    Each series gets a row if it has a point that meets the condition. The condition may only concern the time.
    """

    async def rows_of(numbers: range) -> Rows:
        return await _rows_of_many(sources, series.part(numbers), condition)

    return fitting_steps(sources.context, len(series.table), rows_of)


async def _rows_of_many(sources: Sources, series: LastSeries, condition: Predicate | None) -> Rows:
    points = LastPoints(series.table, sources.context.count_strings)
    groups = sorted(set(series.group_of.tolist()))  # The first `np.unique` of a process would import `numpy.ma`.
    await gather([_find_in_group(sources, series, group, condition, points) for group in groups])
    texts = _texts_of(points)
    blobs = np.flatnonzero(points.is_found & (series.type_names == _BLOB))
    texts[blobs] = object_array([_blob_text(each) for each in texts[blobs]])
    return Rows(points.times, (Column(series.names), Column(texts), Column(series.type_names))).where(points.is_found)


async def _find_in_group(
    sources: Sources, series: LastSeries, group: GroupId, condition: Predicate | None, points: LastPoints
) -> None:
    own, times = np.flatnonzero(series.group_of == group), PointFilters(condition).of(0)
    if times is None or is_time_range(times):
        await sources.find_last_points(group, points, own, *time_bounds(times))
        return
    plan = series.plan_of(group)
    for at, known, point in zip(own.tolist(), plan.series, await last_points(sources, plan, condition), strict=True):
        if point is not None:
            points.is_found[at] = True
            points.times[at], points.values[known.data_type][at] = point


def _texts_of(points: LastPoints) -> Values:
    """Format the values of all found points as strings, as `_text_of` does for one value."""
    table = points.series
    texts = np.full(len(table), b"", object)
    for data_type, every in points.values.items():
        own = np.flatnonzero(points.is_found & table.has_type(data_type))
        values = every[own]
        if data_type in DECIMALS:
            texts[own] = decimal_texts(values, data_type)
        elif data_type is DataType.BOOLEAN:
            texts[own] = np.where(values, b"true", b"false")
        else:
            texts[own] = values if data_type is TEXT else values.astype(np.bytes_)
    return texts


def _text_of(value: Any) -> bytes:
    """Format a value as INSERT accepts it, except that TEXT gets no quotes."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, np.floating):
        return decimal_text(float(value), DataType.FLOAT if value.dtype == np.float32 else DataType.DOUBLE).encode()
    return str(value).lower().encode()


def _blob_text(value: bytes) -> bytes:
    """Format a BLOB in hexadecimal, because clients decode the column as UTF-8."""
    return b"0x" + value.hex().encode()


def _encoded(path: str) -> bytes:
    return path.encode("utf-8", "surrogateescape")

"""Computes SELECT LAST, which returns a row for each series with its last point.

The series are read and formatted a column at a time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import chain
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Column, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.columns.values import DECIMALS, Values, object_array
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.functions.cast import decimal_texts
from iotdb_cluster.server.query.operators.streams import Step
from iotdb_cluster.server.query.operators.string_batches import fitting_steps
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.series_runs import SeriesRun
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import OutputColumn
from iotdb_cluster.sql.names import are_words
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import ROOT, series_path
from iotdb_cluster.types.schema import ALIAS, DataType, LogicalType, Properties
from iotdb_cluster.types.spans import Span

TEXT = DataType.TEXT
COLUMNS = (OutputColumn("Timeseries", TEXT), OutputColumn("Value", TEXT), OutputColumn("DataType", TEXT))
"""The column names of Apache IoTDB. The time of a row is the time of the point."""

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


def last_point_steps(sources: Sources, series: LastSeries, condition: Predicate | None) -> Iterator[Step]:
    """Yield async functions that compute the rows of SELECT LAST.

    Each series gets a row if it has a point that meets the condition. The condition may only concern the time.
    """
    spans = scan_condition(condition, ()).spans

    async def rows_of(numbers: range) -> Rows:
        return await _last_rows(sources, series.part(numbers), spans)

    return fitting_steps(sources.context, len(series.table), rows_of)


async def _last_rows(sources: Sources, series: LastSeries, spans: Sequence[Span]) -> Rows:
    points = LastPoints(series.table, sources.context.count_strings)
    groups = sorted(set(series.group_of.tolist()))  # The first `np.unique` of a process would import `numpy.ma`.
    await gather([_find_in_group(sources, series, group, spans, points) for group in groups])
    texts = _texts_of(points)
    blobs = np.flatnonzero(points.is_found & (series.type_names == _BLOB))
    texts[blobs] = object_array([_blob_text(each) for each in texts[blobs]])
    return Rows(points.times, (Column(series.names), Column(texts), Column(series.type_names))).where(points.is_found)


async def _find_in_group(
    sources: Sources, series: LastSeries, group: GroupId, spans: Sequence[Span], points: LastPoints
) -> None:
    lacking = np.flatnonzero(series.group_of == group)
    for first, last in reversed(spans):
        await sources.find_last_points(group, points, lacking, first, last)
        lacking = lacking[~points.is_found[lacking]]


def _texts_of(points: LastPoints) -> Values:
    """Format the values of all found points as INSERT accepts them, except that TEXT gets no quotes."""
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


def _blob_text(value: bytes) -> bytes:
    """Format a BLOB in hexadecimal, because clients decode the column as UTF-8."""
    return b"0x" + value.hex().encode()


def _encoded(path: str) -> bytes:
    return path.encode("utf-8", "surrogateescape")

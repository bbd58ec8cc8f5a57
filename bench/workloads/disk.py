"""The disk space and CPU time for the same readings, in the shapes that the recipes of the guide give them."""

import statistics
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from bench.run import Run
from bench.systems import small_node
from bench.systems.clickhouse import ClickHouse
from bench.systems.cluster import Cluster
from bench.systems.servers import InfluxDb
from bench.systems.system import wait_for
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.storage.timeseries.manifests import load_manifest

DAY_MS = 86_400_000
ROWS_A_DAY = 8_640
STEP = 0.5
"""The standard deviation of a step of a walk. At two decimals, a point then holds 0.96 bytes of information."""
SERIES = 20
DAYS = 8
"""With fewer days, sparse series would share their bands, which they do not in a plant's ordered partitions."""
INTERVAL_MS = DAY_MS // ROWS_A_DAY
BEGIN_MS = 2**14 * DAY_MS
"""Spans come from halving all time, so no border between two of them falls into the first days from here on."""
LATER_MS = BEGIN_MS + 2**12 * DAY_MS
"""A span is ordered only if its database has a later point."""
TIMEOUT_S = 3_600
MERGED_FLUSHES = 4
"""A node merges this many flushes if their time ranges overlap."""
ROUNDS = 5

Values = NDArray[np.float64]
"""By series and point."""


def _two_decimals(readings: Values) -> Values:
    return readings.round(2)


def _scaled_register(readings: Values) -> Values:
    """Multiply an integer by a scale, as Telegraf does. 2301 becomes 230.10000000000002."""
    return (100 * readings).round() * 0.1


def _single_precision(readings: Values) -> Values:
    """Widen a 32-bit float, as Telegraf does. 21.3 becomes 21.299999237060547."""
    return readings.astype(np.float32).astype(np.float64)


def _rounded_single_precision(readings: Values) -> Values:
    return _single_precision(_two_decimals(readings))


def _all_digits(readings: Values) -> Values:
    return readings


class Recipe(NamedTuple):
    """How readings reach a node."""

    as_sent: Callable[[Values], Values]
    fields: int = 10
    """The series of each device."""
    delays_ms: range = range(1)
    """Each point is later than the start of its interval by a random one of these."""
    data_type: str = "DOUBLE"


_MODBUS = Recipe(_scaled_register)
# With the guide's interval, Telegraf rounds the timestamps of the source to seconds.
_OPC_UA = Recipe(_rounded_single_precision, fields=SERIES, delays_ms=range(0, INTERVAL_MS, 1_000))
_UNROUNDED_OPC_UA = _OPC_UA._replace(as_sent=_single_precision)

RECIPES = {
    "line protocol, files or Python: two decimals": Recipe(_two_decimals),
    "MQTT: two decimals, one value in a message": Recipe(_two_decimals, fields=1, delays_ms=range(300)),
    "Modbus: a register times 0.1": _MODBUS,
    "Modbus: the same in FLOAT series": _MODBUS._replace(data_type="FLOAT"),
    "OPC UA: 32-bit floats with two decimals": _OPC_UA,
    "OPC UA: two decimals in FLOAT series": _OPC_UA._replace(data_type="FLOAT"),
    "OPC UA: 32-bit floats with all digits": _UNROUNDED_OPC_UA,
    "OPC UA: all digits in FLOAT series": _UNROUNDED_OPC_UA._replace(data_type="FLOAT"),
    "computed values with all digits": Recipe(_all_digits),
}

CPU_RECIPES = {
    "two decimals": Recipe(_two_decimals),
    "registers": _MODBUS,
    "32-bit floats with two decimals": Recipe(_rounded_single_precision),
    "all digits": Recipe(_all_digits),
}


class Readings(NamedTuple):
    """A random walk for each series of a recipe. Both arrays are indexed by series and point."""

    recipe: Recipe
    times: NDArray[np.int64]
    values: Values

    @classmethod
    def of(cls, recipe: Recipe, days: int) -> Readings:
        random = np.random.default_rng(1)
        values = recipe.as_sent(50 + random.normal(0, STEP, (SERIES, days * ROWS_A_DAY)).cumsum(axis=1))
        delays = random.choice(recipe.delays_ms, values.shape)
        return cls(recipe, BEGIN_MS + INTERVAL_MS * np.arange(days * ROWS_A_DAY) + delays, values)

    @property
    def devices(self) -> list[str]:
        return [f"d{number:03}" for number in range(SERIES // self.recipe.fields)]

    @property
    def fields(self) -> list[str]:
        return [f"s{number:03}" for number in range(self.recipe.fields)]

    @property
    def stored(self) -> Values:
        """The values as the series keep them."""
        return _single_precision(self.values) if self.recipe.data_type == "FLOAT" else self.values

    def tables(self, points: slice) -> Iterator[tuple[str, pa.Table]]:
        """Yield each device and its rows, with the chosen points of each series."""
        for number, device in enumerate(self.devices):
            series = slice(number * self.recipe.fields, (number + 1) * self.recipe.fields)
            yield device, _rows(self.fields, self.times[series, points], self.values[series, points])

    def daily_tables(self) -> Iterator[tuple[str, pa.Table]]:
        for first in range(0, self.values.shape[1], ROWS_A_DAY):
            yield from self.tables(slice(first, first + ROWS_A_DAY))


def disk(run: Run) -> None:
    """The bytes per point of each recipe in the guide, after the node has ordered its history.

    InfluxDB gets one fully compacted shard. ClickHouse gets one sorted part, and each of its columns counts with the
    best of four codecs.
    """
    days = run.scaled(DAYS, least=DAYS)
    cases = {f"{name}, bytes per point": Readings.of(RECIPES[name], days) for name in RECIPES if run.only in name}
    for system in run.systems:
        if isinstance(system, Cluster):
            sizes = _sizes_in_cluster(system, cases)
        elif isinstance(system, InfluxDb):
            sizes = _sizes_in_influxdb(system, cases)
        else:
            assert isinstance(system, ClickHouse)
            sizes = _sizes_in_clickhouse(system, cases)
        for case, size_bytes in sizes:
            run.add(case, system, size_bytes / cases[case].values.size)


def _sizes_in_cluster(cluster: Cluster, cases: dict[str, Readings]) -> Iterator[tuple[str, int]]:
    cluster.node_module = small_node.__name__
    cluster.restart()
    databases = {case: f"root.recipe{number}" for number, case in enumerate(cases)}
    for case, database in databases.items():
        readings = cases[case]
        _create_series(cluster, database, readings)
        for device, rows in readings.daily_tables():
            cluster.session.insert_tablet(f"{database}.{device}", rows)
        cluster.session.execute("FLUSH")
        cluster.session.insert_row(f"{database}.{readings.devices[0]}", LATER_MS, readings.fields[:1], [0.0])
        cluster.session.execute("FLUSH")
    for database in databases.values():
        wait_for(partial(_is_ordered, cluster, database), f"{database} is ordered and summarized", TIMEOUT_S)
    cluster.wait_until_idle()
    for case, database in databases.items():
        cluster.query_ms(f"SELECT sum(*) FROM {database}.* WHERE time < {LATER_MS}", cases[case].stored.sum(axis=1))
        yield case, sum(file.stat().st_size for file in _files_of(cluster, database))


def _sizes_in_influxdb(influxdb: InfluxDb, cases: dict[str, Readings]) -> Iterator[tuple[str, int]]:
    """InfluxDB has no 32-bit floats, so the recipes with FLOAT series are left out."""
    influxdb.stop()
    influxdb.start(compacts_at_once=True)
    for number, (case, readings) in enumerate(cases.items()):
        if readings.recipe.data_type == "DOUBLE":
            batches = (_lines(device, rows) for device, rows in readings.daily_tables())
            yield case, influxdb.compacted_bytes(f"recipe{number}", batches, readings.values.size)


def _sizes_in_clickhouse(clickhouse: ClickHouse, cases: dict[str, Readings]) -> Iterator[tuple[str, int]]:
    for case, (recipe, times, values) in cases.items():
        series = np.arange(SERIES).repeat(values.shape[1])
        typed = values.astype(np.float32 if recipe.data_type == "FLOAT" else np.float64)
        yield (
            case,
            clickhouse.smallest_bytes(pa.table({"series": series, "time": times.ravel(), "value": typed.ravel()})),
        )


def disk_cpu(run: Run) -> None:
    """The CPU time of flushes with their merge, and of a long scan, for values that are stored in different ways."""
    days = run.scaled(2 * DAYS)
    for number, (name, recipe) in enumerate(CPU_RECIPES.items()):
        if run.only not in name:
            continue
        readings = Readings.of(recipe, days)
        costs: dict[Cluster, list[tuple[float, float]]] = {cluster: [] for cluster in run.clusters}
        # The clusters alternate, so that a change in the speed of the machine affects them alike.
        for turn in range(ROUNDS):
            for cluster, own in costs.items():
                database = f"root.recipe{number}_{turn}"
                own.append((_jobs_ms(cluster, database, readings), _scan_ms(cluster, database, readings)))
                cluster.session.execute(f"DROP DATABASE {database}")
        for cluster, own in costs.items():
            for work, times_ms in zip(("flushes and merge", "scan"), zip(*own, strict=True), strict=True):
                run.add(
                    f"{name}: {work}, CPU ns per point",
                    cluster,
                    1e6 * statistics.median(times_ms) / readings.values.size,
                )


def _jobs_ms(cluster: Cluster, database: str, readings: Readings) -> float:
    """Write the readings in overlapping flushes, and return the CPU time of these flushes and of their merge."""
    _create_series(cluster, database, readings)
    took_ms = 0.0
    for first in range(MERGED_FLUSHES):
        for device, rows in readings.tables(slice(first, None, MERGED_FLUSHES)):
            cluster.session.insert_tablet(f"{database}.{device}", rows)
        before_s = cluster.cpu_s()
        cluster.session.execute("FLUSH")
        if first == MERGED_FLUSHES - 1:
            wait_for(lambda: len(_files_of(cluster, database)) == 1, f"the flushes of {database} are merged")
        took_ms += 1000 * (cluster.cpu_s() - before_s)
    return took_ms


def _scan_ms(cluster: Cluster, database: str, readings: Readings) -> float:
    """Return the CPU time of a first query that must decode every point, because no statistics can answer it."""
    return cluster.required_query_ms(f"SELECT var_pop(*) FROM {database}.*", readings.stored.var(axis=1))


def _create_series(cluster: Cluster, database: str, readings: Readings) -> None:
    definitions = ", ".join(f"{field} {readings.recipe.data_type}" for field in readings.fields)
    for device in readings.devices:
        cluster.session.execute(f"CREATE ALIGNED TIMESERIES {database}.{device}({definitions})")


def _lines(device: str, rows: pa.Table) -> bytes:
    """Convert the rows of a device to line protocol."""
    fields = rows.column_names[1:]
    lines = []
    for time, *values in zip(*(column.to_pylist() for column in rows.columns), strict=True):
        cells = ",".join(f"{field}={value!r}" for field, value in zip(fields, values, strict=True) if value is not None)
        lines.append(f"{device} {cells} {time}")
    return "\n".join(lines).encode()


def _rows(fields: list[str], times: NDArray[np.int64], values: Values) -> pa.Table:
    """Join the points of one device by their timestamps."""
    row_times = np.unique(times)
    cells = np.full((len(fields), len(row_times)), np.nan)
    np.put_along_axis(cells, row_times.searchsorted(times), values, axis=1)
    columns = {field: pa.array(column, mask=np.isnan(column)) for field, column in zip(fields, cells, strict=True)}
    return pa.table({"time": row_times, **columns})


def _is_ordered(cluster: Cluster, database: str) -> bool:
    """Tell whether the walks are all in tiles, and have a summary."""
    directory = cluster.local.nodes[0].directory
    (store,) = [path.parent for path in directory.glob(f"data/*/{database}")]
    if not any(store.glob(f"summaries/{database}/*")):
        return False
    with closing(RealDisk(directory, read_only=True)) as node_disk:
        manifest = load_manifest(node_disk, f"data/{store.name}")
    assert manifest is not None, "the group has flushed"
    return all(file.is_tile for file in manifest.files if file.database == database and file.min_time < LATER_MS)


def _files_of(cluster: Cluster, database: str) -> list[Path]:
    """List the data files and the summaries of a database on one node."""
    return [path for path in cluster.local.nodes[0].directory.glob(f"data/**/{database}/*") if path.is_file()]

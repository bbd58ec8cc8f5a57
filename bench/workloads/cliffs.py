"""Queries over many devices or many strings, in which a Python object or a plan for each item would be expensive."""

import statistics
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing
from typing import NamedTuple

import duckdb
import numpy as np
import psycopg
import pyarrow as pa

from bench.answers import check_rows
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS
from tests.client.internal import internal

ROUNDS = 5
HOUR_MS = 3_600_000
DAY_END_MS = BEGIN_MS + 24 * HOUR_MS
STATES = ("idle", "heating", "holding", "cooling", "door open")


class Table(NamedTuple):
    """The rows of a table, for us and for DuckDB. The tags are the last nodes of `device`."""

    database: str
    name: str
    tags: tuple[str, ...]
    rows: pa.Table


class Case(NamedTuple):
    """A query in IoTDB's SQL or in standard SQL, and the same for DuckDB. `{n}` is the number of the round."""

    name: str
    table: str
    sql: str
    reference: str = ""
    """The query for DuckDB. Without it, `sql` is standard SQL, which DuckDB gets as it is."""
    adds_series: bool = False


_BY_SITE = "SELECT {0} FROM root.works.{1}.** WHERE {2} GROUP BY TAGS(site)"
_STEPS = "SELECT device, kwh, kwh - lag(kwh) OVER (PARTITION BY device ORDER BY time) AS step FROM meter"
_OF_METERS = f"FROM root.grid.meter.** WHERE time < {DAY_END_MS} ALIGN BY DEVICE"


def _by_site(name: str, table: str, item: str, condition: str) -> Case:
    reference = f"SELECT site, {item} FROM {table} WHERE {condition} GROUP BY 1"
    return Case(name, table, _BY_SITE.format(item, table, condition), reference)


CASES = (
    Case("after a new series, a small table", "meter", "SELECT max(volts) + {n} FROM feeder", adds_series=True),
    Case("after a new series, one meter", "meter", "SELECT max(kwh) FROM meter WHERE id = 'm{n}'", adds_series=True),
    Case("rows by a string", "oven", "SELECT unit, state, count(*) + {n} FROM oven GROUP BY 1, 2"),
    Case("distinct strings", "oven", "SELECT count(DISTINCT batch) + {n} FROM oven"),
    Case("a search in strings", "oven", "SELECT unit, count(*) FROM oven WHERE batch LIKE '%{n}7%' GROUP BY 1"),
    _by_site("TAGS with a condition, equal devices", "pump", "avg(amps)", "speed > 4{n}"),
    _by_site("TAGS with a condition, mixed devices", "mixer", "avg(amps)", "speed > 4{n}"),
    _by_site("TAGS with a condition, `stddev` of mixed devices", "mixer", "stddev(amps)", "speed * 2 > 8{n}"),
    Case(
        "`increase` of all meters",
        "meter",
        f"SELECT increase(kwh) {_OF_METERS}",
        f"SELECT device, sum(step) FROM ({_STEPS}) GROUP BY 1",
    ),
    Case(
        "a time-weighted mean of all meters",
        "meter",
        f"SELECT time_weighted_avg(kwh) {_OF_METERS}",
        "SELECT device, avg(kwh) FROM meter GROUP BY 1",  # Each reading holds for exactly an hour.
    ),
    Case(
        "after a new series, `stddev` of all meters",
        "meter",
        f"SELECT stddev(kwh) {_OF_METERS}",
        "SELECT device, stddev(kwh) FROM meter GROUP BY 1",
        adds_series=True,
    ),
)


def cliffs(run: Run) -> None:
    """Lists of 20,000 devices, strings, GROUP BY TAGS and time-weighted aggregates, in CPU time of all processes.

    Several nodes spread each database, and keep two copies. So the node that is asked lacks a part of the devices.

    A Python object or a plan for each device or string would dominate these queries. A figure is the median of five
    runs, and every result is compared with DuckDB's.
    """
    cases = [case for case in CASES if run.only in case.name]
    tables = [table for table in _tables(run) if table.name in {"feeder", *(case.table for case in cases)}]
    with ExitStack() as held:
        reference = held.enter_context(closing(duckdb.connect(config={"threads": 1})))
        for table in tables:
            reference.from_arrow(table.rows).create(table.name)
        for cluster in run.clusters:
            _load(cluster, tables)
        databases = {table.name: table.database for table in tables}
        for case in cases:
            connections = {each: held.enter_context(each.connect(databases[case.table])) for each in run.clusters}
            # The first round fills the caches, and does not count.
            _, *rounds = [_round(case, number, connections, reference) for number in range(1 + run.scaled(ROUNDS))]
            for cluster in run.clusters:
                run.add(f"{case.name}, CPU ms", cluster, statistics.median(of_round[cluster] for of_round in rounds))


def _round(
    case: Case, number: int, connections: Mapping[Cluster, psycopg.Connection], reference: duckdb.DuckDBPyConnection
) -> dict[Cluster, float]:
    """Run a query once on each cluster, compare its result with DuckDB's, and return the CPU times."""
    sql = case.sql.format(n=number)
    expected = reference.execute((case.reference or case.sql).format(n=number)).fetchall()
    cpu_ms = {}
    for cluster, connection in connections.items():
        if case.adds_series:
            # The new meter has another measurement, so it changes no result.
            new_id = f"n{CASES.index(case)}_{number}"
            cluster.session.execute(f"INSERT INTO root.grid.meter.{new_id}.s0(time, amps) VALUES ({BEGIN_MS}, 1.5)")
        before_s = cluster.cpu_s() + cluster.gateway_cpu_s()
        rows = list(cluster.session.query(sql)) if case.reference else connection.execute(sql, prepare=False).fetchall()
        cpu_ms[cluster] = 1000 * (cluster.cpu_s() + cluster.gateway_cpu_s() - before_s)
        check_rows(list(map(tuple, rows)), expected, f"{cluster.name}: {sql}")
    return cpu_ms


def _load(cluster: Cluster, tables: list[Table]) -> None:
    node_count = len(cluster.local.nodes)
    cluster.restart(empty=True, with_gateways=True, replica_num=min(2, node_count))
    for database in dict.fromkeys(table.database for table in tables):
        spread = f" WITH DATA_REGION_GROUP_NUM={node_count}" if node_count > 1 else ""
        cluster.session.execute(f"CREATE DATABASE root.{database}{spread}")
    for table in tables:
        internal(cluster.session).tag_keys(f"root.{table.database}.{table.name}", table.tags)
        for rows in _by_kind(table.rows.drop_columns(table.tags)):
            cluster.session.insert_table(rows)
    cluster.flush()


def _by_kind(rows: pa.Table) -> Iterator[pa.Table]:
    """Divide mixed devices by the column `kind`: some lack `speed`, some have whole speeds, some one more series."""
    if "kind" not in rows.column_names:
        yield rows
        return
    for kind in range(4):
        own = rows.filter(rows["kind"].to_numpy() == kind).drop_columns("kind")
        if kind == 1:
            own = own.drop_columns("speed")
        elif kind == 2:
            own = own.drop_columns("speed").append_column("speed", own["speed"].cast(pa.int64()))
        elif kind == 3:
            own = own.append_column("volts", own["amps"])
        yield own


def _tables(run: Run) -> Iterator[Table]:
    random = np.random.default_rng(136)
    feeders = _table("grid", "feeder", {"id": lambda number: f"f{number}"}, 3, 24, HOUR_MS)
    yield _with_fields(feeders, volts=random.normal(230, 2, len(feeders.rows)).round(1))

    meter_count = run.scaled(20_000, least=100)
    tags: dict[str, Callable[[int], str]] = {
        "id": lambda number: f"m{number}",
        "street": lambda number: f"s{number % 200}",
    }
    meters = _table("grid", "meter", tags, meter_count, 24, HOUR_MS)
    yield _with_fields(meters, kwh=(100 + random.random((meter_count, 24)).cumsum(axis=1)).round(3).ravel())

    pump_count, row_count = run.scaled(1_000, least=100), run.scaled(1_440, least=50)
    tags = {"site": lambda number: f"s{number % 10}", "unit": lambda number: f"u{number}"}
    amps = random.normal(12, 2, pump_count * row_count).round(2)
    speeds = random.normal(45, 5, pump_count * row_count).round()
    yield _with_fields(_table("works", "pump", tags, pump_count, row_count, 60_000), amps=amps, speed=speeds)
    kinds = random.integers(4, size=pump_count).repeat(row_count)
    mixers = _table("works", "mixer", tags, pump_count, row_count, 60_000)
    yield _with_fields(mixers, kind=kinds, amps=amps, speed=pa.array(speeds, mask=kinds == 1))

    ovens = _table("bakery", "oven", {"unit": lambda number: f"o{number}"}, 24, run.scaled(43_200, least=50), 60_000)
    changes = (random.random(len(ovens.rows)) < 0.05).cumsum()
    batches = pa.array([f"B-{number:07}" for number in range(changes[-1] // 5 + 1)])
    yield _with_fields(ovens, state=pa.array(STATES).take(changes % len(STATES)), batch=batches.take(changes // 5))


def _table(
    database: str, name: str, tags: Mapping[str, Callable[[int], str]], device_count: int, row_count: int, step_ms: int
) -> Table:
    """Return a table without fields, whose rows are sorted by device. `tags` gives the tags of each device's number."""
    values = {key: list(map(value_of, range(device_count))) for key, value_of in tags.items()}
    paths = [".".join((f"root.{database}.{name}", *own)) for own in zip(*values.values(), strict=True)]
    devices = np.arange(device_count).repeat(row_count)
    columns = {key: pa.array(own).take(devices) for key, own in {"device": paths, **values}.items()}
    times = np.tile(BEGIN_MS + step_ms * np.arange(row_count), device_count)
    return Table(database, name, tuple(tags), pa.table({"time": times, **columns}))


def _with_fields(table: Table, **fields: np.ndarray | pa.Array) -> Table:
    return table._replace(rows=pa.table(dict(zip(table.rows.column_names, table.rows.columns, strict=True)) | fields))

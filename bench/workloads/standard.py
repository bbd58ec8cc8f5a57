"""Standard SQL on the PostgreSQL port: what the pushdown saves, and what large scans and small statements cost."""

import statistics
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial

import duckdb
import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import ArrayLike, NDArray

from bench.answers import check, check_rows
from bench.run import Run
from bench.systems.cluster import Cluster, EarlierRelease
from bench.systems.system import process_cpu_s
from bench.workloads.everyday import QUESTIONS, TAGS, Machines, Question, machines_for
from bench.writers import BEGIN_MS, FIELDS, FLEET, NAMES
from tests.client.internal import internal

STEP_MS, HOUR_MS, DAY_MS = 10_000, 3_600_000, 86_400_000
ROWS_OF_AN_HOUR, ROWS_OF_A_DAY = HOUR_MS // STEP_MS, DAY_MS // STEP_MS
ROUNDS = 5

Values = NDArray[np.float64]
"""By device, row and field."""

Measure = Callable[[str, ArrayLike], float]

_COLUMNS = ", ".join(NAMES)
_DAY = f"time >= to_timestamp({BEGIN_MS // 1000}) AND time < to_timestamp({(BEGIN_MS + DAY_MS) // 1000})"
_HOUR = f"time >= to_timestamp({BEGIN_MS // 1000}) AND time < to_timestamp({(BEGIN_MS + HOUR_MS) // 1000})"
_MEANS = ", ".join(f"avg({name}) AS {name}" for name in NAMES)

HOURLY_MEANS = (
    f"SELECT id, date_trunc('hour', time) AS time, {_MEANS} FROM pump WHERE {_DAY} GROUP BY 1, 2 ORDER BY 1, 2"
)
NEWEST_ROWS = "SELECT DISTINCT ON (id) * FROM pump ORDER BY id, time DESC"
ONE_HOUR = f"SELECT time, {_COLUMNS} FROM pump WHERE id = 'd0000' AND {_HOUR} ORDER BY time"

_PANELS = (
    "one field of one device, an hour by minute",
    "five fields of eight devices, an hour by minute",
    "`count(*)` of 12 hours",
    "newest row of each device",
    "newest 1,000 rows",
    "newest 100 rows for one value of a tag",
)
SMALL_STATEMENTS = (
    Question("a constant", "SELECT {usual}"),
    *[each._replace(sql=each.sql.replace("{field}", "f0")) for each in QUESTIONS if each.name in _PANELS],
)
"""As in the panels of a dashboard, the constants change with each statement, but the columns do not."""
STATEMENTS_OF_A_ROUND = 10


def standard(run: Run) -> None:
    """Standard SQL with and without pushdown, in CPU time of the node and its SQL process together."""
    random = np.random.default_rng(41)
    day = _walks(random, run.scaled(100), ROWS_OF_A_DAY)
    fleet = _walks(random, run.scaled(FLEET), 10)
    for cluster in run.clusters:
        cluster.restart(empty=True, with_gateways=True)
        cluster.session.execute("CREATE DATABASE root.plant")
        _insert(cluster, "meter", fleet, BEGIN_MS, STEP_MS)
        cluster.flush()
        native = f"SELECT {_COLUMNS} FROM root.plant.meter.* ALIGN BY DEVICE"
        case = f"all rows of {len(fleet):,} devices of 10 rows"
        run.add(f"{case}, ALIGN BY DEVICE, CPU ms", cluster, min(cluster.query_ms(native, fleet) for _ in range(2)))
        if not isinstance(cluster, EarlierRelease):
            with _connected(cluster) as (measure, connection):
                run.add(f"{case}, CPU ms", cluster, measure("SELECT * FROM meter ORDER BY id, time", fleet))
                _insert(cluster, "pump", day, BEGIN_MS, STEP_MS)
                cluster.flush()
                _pushdown(run, cluster, measure, connection, day)
                _history(run, cluster, measure, day, random)
        cluster.stop()


def small_statements(run: Run) -> None:
    """The fixed cost of a statement in standard SQL, in CPU time of all nodes and the SQL process.

    The table is that of `everyday`, in files. With several nodes, the database has one replica, and the client asks
    another node. The clusters alternate, each figure is the median of some rounds, and DuckDB checks each answer.
    """
    machines = machines_for(run)
    with ExitStack() as opened:
        connections = {cluster: opened.enter_context(_with_machines(cluster, machines)) for cluster in run.clusters}
        for cluster in connections:
            cluster.wait_until_idle()
        reference = opened.enter_context(closing(duckdb.connect(config={"threads": 1})))
        reference.from_arrow(machines.rows).create("machine")
        for question in [each for each in SMALL_STATEMENTS if run.only in each.name]:
            _, *rounds = [_round(question, machines, reference, connections) for _ in range(1 + ROUNDS)]
            for cluster in connections:
                run.add(f"{question.name}, CPU ms", cluster, statistics.median(each[cluster] for each in rounds))


def _with_machines(cluster: Cluster, machines: Machines) -> psycopg.Connection:
    """Load the rows into a new cluster, and connect to the node that is to answer."""
    cluster.restart(empty=True, with_gateways=True, replica_num=1)
    cluster.session.execute("CREATE DATABASE root.bench WITH DATA_REGION_GROUP_NUM=1")
    holder = cluster.leader_of("bench")
    keys = sorted(["id", *TAGS])
    internal(cluster.session).tag_keys("root.bench.machine", keys)
    rows = machines.rows.drop_columns(keys).set_column(0, "time", machines.rows["time"].cast(pa.int64()))
    devices = pc.binary_join_element_wise("root.bench.machine", *machines.rows.select(keys).columns, ".")
    for batch in rows.append_column("device", devices).to_batches(200_000):
        cluster.session.insert_table(pa.table(batch))
    cluster.session.execute("FLUSH")
    return cluster.connect("bench", next((node for node in cluster.local.nodes if node is not holder), holder))


def _round(
    question: Question,
    machines: Machines,
    reference: duckdb.DuckDBPyConnection,
    connections: Mapping[Cluster, psycopg.Connection],
) -> dict[Cluster, float]:
    """Run some statements in each cluster, and return the mean CPU time of one in milliseconds."""
    statements = [question.sql.format(**machines.constants(question)) for _ in range(STATEMENTS_OF_A_ROUND)]
    expected = [reference.execute(sql).fetchall() for sql in statements]
    costs_ms = {}
    for cluster, connection in connections.items():
        before_s = cluster.cpu_s() + cluster.gateway_cpu_s()
        cursors = [connection.execute(sql, prepare=False) for sql in statements]
        costs_ms[cluster] = 1000 * (cluster.cpu_s() + cluster.gateway_cpu_s() - before_s) / len(statements)
        for sql, cursor, rows in zip(statements, cursors, expected, strict=True):
            check_rows(cursor.fetchall(), rows, f"{cluster.name}: {sql}")
    return costs_ms


def _pushdown(run: Run, cluster: Cluster, measure: Measure, connection: psycopg.Connection, day: Values) -> None:
    means = day.reshape(len(day), 24, ROWS_OF_AN_HOUR, FIELDS).mean(axis=2)
    for case, sql, expected in (("hourly means", HOURLY_MEANS, means), ("newest rows", NEWEST_ROWS, day[:, -1])):
        connection.execute("SET pushdown = off")
        without_ms = measure(sql, expected)
        connection.execute("SET pushdown = on")
        with_ms = measure(sql, expected)
        run.add(f"{case}, CPU ms", cluster, with_ms)
        run.add(f"{case}, share of that without pushdown", cluster, with_ms / without_ms)


def _history(run: Run, cluster: Cluster, measure: Measure, day: Values, random: np.random.Generator) -> None:
    """The device of the query gets a year at its full rate. The others get a row every ten minutes."""
    expected = day[0, :ROWS_OF_AN_HOUR]
    before_ms = measure(ONE_HOUR, expected)
    days = run.scaled(365, least=2)
    for number in range(1, days):
        begin_ms = BEGIN_MS + number * DAY_MS
        _insert(cluster, "pump", _walks(random, len(day), ROWS_OF_A_DAY // 60), begin_ms + 1, 60 * STEP_MS)
        _insert(cluster, "pump", _walks(random, 1, ROWS_OF_A_DAY), begin_ms, STEP_MS)
    cluster.flush()
    run.add("one device's hour, CPU ms", cluster, before_ms)
    run.add(f"one device's hour, {days} days stored against one", cluster, measure(ONE_HOUR, expected) / before_ms)


def _walks(random: np.random.Generator, devices: int, rows: int) -> Values:
    return (50 + random.normal(0, 1, (devices, rows, FIELDS)).cumsum(axis=1)).round(2)


def _insert(cluster: Cluster, table: str, values: Values, begin_ms: int, step_ms: int) -> None:
    devices, rows, _ = values.shape
    names = pa.array([f"d{number:04}" for number in range(devices)])
    columns = {
        "device": pa.DictionaryArray.from_arrays(np.arange(devices, dtype=np.int32).repeat(rows), names),
        "time": np.tile(begin_ms + step_ms * np.arange(rows), devices),
        **{name: values[:, :, number].ravel() for number, name in enumerate(NAMES)},
    }
    internal(cluster.session).tag_keys(f"root.plant.{table}", ["id"])
    cluster.session.insert_table(pa.table(columns), prefix=f"root.plant.{table}")


@contextmanager
def _connected(cluster: Cluster) -> Iterator[tuple[Measure, psycopg.Connection]]:
    with cluster.connect("plant") as connection:
        yield partial(_least_cpu_ms, cluster, cluster.sql_process_id(), connection), connection


def _least_cpu_ms(cluster: Cluster, pid: int, connection: psycopg.Connection, sql: str, expected: ArrayLike) -> float:
    times_ms = []
    for _ in range(ROUNDS):
        before_s = cluster.cpu_s() + process_cpu_s(pid)
        cursor = connection.execute(sql, prepare=False)
        times_ms.append(1000 * (cluster.cpu_s() + process_cpu_s(pid) - before_s))
        columns = zip(cursor.description, zip(*cursor, strict=True), strict=True)
        check(pa.table({column.name: values for column, values in columns if column.name in NAMES}), expected, sql)
    return min(times_ms)

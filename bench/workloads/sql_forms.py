"""Usual and random forms of standard SQL whose answers need few rows, and means by a joined table or by shift."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from random import Random

import duckdb
import numpy as np
import psycopg
import pyarrow as pa

from bench.answers import check_rows
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import process_cpu_s
from bench.writers import BEGIN_MS
from tests.client.internal import internal

STEP_MS = 20_000
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
SHORT_DAYS, LONG_DAYS = 3, 30
END_MS = BEGIN_MS + LONG_DAYS * DAY_MS
ZONE = "Europe/Berlin"
ROUNDS = 4
RANDOM_COUNT = 60
LISTED_COUNT = 5

_JOINED = "press p JOIN meta m ON m.line = p.line"
_NUMBERED = "SELECT *, row_number() OVER (PARTITION BY line ORDER BY time DESC) AS n FROM press"
_RECENT = "time > {now} - interval '1 hour'"

SMALL_ANSWERS = {
    "`row_number() = 1` in WITH": f"WITH z AS ({_NUMBERED}) SELECT line, {{field}} FROM z WHERE n = 1",
    "DISTINCT ON after a join": (
        f"SELECT DISTINCT ON (p.line) p.line, hall, {{field}} FROM {_JOINED} ORDER BY p.line, p.time DESC"
    ),
    "last seen": "SELECT m.line, max(p.time) < {now} FROM meta m LEFT JOIN press p ON p.line = m.line GROUP BY 1",
    "correlated `max(time)`": (
        "SELECT line, {field} FROM press p WHERE time = (SELECT max(time) FROM press q WHERE q.line = p.line)"
    ),
    "a bound from WITH": (
        "WITH r AS (SELECT {now} - interval '1 hour' AS since) SELECT avg({field}) FROM press, r WHERE time > r.since"
    ),
    "a join with `generate_series`": (
        "SELECT avg({field}) FROM generate_series({now} - interval '6 hours', {now}, interval '1 hour') s(g) "
        "LEFT JOIN press ON time >= g AND time < g + interval '1 hour' GROUP BY g"
    ),
    "a range outside of a join": (
        f"SELECT hall, avg(v) FROM (SELECT p.time, hall, {{field}} AS v FROM {_JOINED}) v WHERE {_RECENT} GROUP BY 1"
    ),
    "a range outside of ORDER BY": f"SELECT avg({{field}}) FROM (SELECT * FROM press ORDER BY time) v WHERE {_RECENT}",
    "a range in local time": (
        f"SELECT avg({{field}}) FROM press WHERE time AT TIME ZONE '{ZONE}' >= {{now}} AT TIME ZONE 'UTC'"
    ),
    "an optional filter": f"SELECT avg({{field}}) FROM press WHERE ({{now}} IS NULL OR {_RECENT})",
    "`age` of the last row": "SELECT line, age({now}, max(time)) > interval '1 hour' FROM press GROUP BY 1",
}

PLAIN_MEAN = "a mean by tag and day"
MEANS = {
    PLAIN_MEAN: "SELECT line, avg({field}) FROM press WHERE time < {now} GROUP BY line, date_trunc('day', time)",
    "a mean by a joined column": f"SELECT hall, avg({{field}}) FROM {_JOINED} WHERE p.time < {{now}} GROUP BY 1",
    "a mean by shift": "SELECT avg({field}) FROM press WHERE time < {now} GROUP BY {shift}",
}
_SHIFTS = {
    "ours": f"time_bucket('8 hours', time, '{ZONE}', \"offset\" => '6 hours')",
    "reference": f"time_bucket(interval '8 hours', time AT TIME ZONE '{ZONE}', interval '6 hours')",
}

_SOURCES = (
    "press",
    "(SELECT * FROM press)",
    "(SELECT time, line, power * 2 AS power, temp FROM press WHERE temp > -1000)",
    f"(SELECT p.* FROM {_JOINED} WHERE hall <> 'h0')",
    "(SELECT p.* FROM meta m LEFT JOIN press p USING (line))",
    "(SELECT * FROM press WHERE line < 'd005' UNION ALL SELECT * FROM press WHERE line > 'd010')",
    "(SELECT DISTINCT * FROM press)",
    "(SELECT date_trunc('hour', time) AS time, line, max(power) AS power, max(temp) AS temp FROM press GROUP BY 1, 2)",
)
_RANGES = (
    _RECENT,
    "{now} - time < interval '2 hours'",
    "time::date = ({now})::date",
    "extract(epoch FROM time) * 1000 >= {now_ms} - 3600000",
    "time >= (SELECT max(time) FROM press) - interval '1 hour'",
    "time >= (SELECT min(time) FROM alarm)",
    "(time, line) > ({now}, 'd003')",
    "time BETWEEN {now} - interval '25 hours' AND {now} - interval '24 hours' OR time > {now}",
    "EXISTS (SELECT 1 FROM alarm a WHERE a.line = v.line AND v.time BETWEEN a.time - interval '5 min' AND a.time)",
)
_QUESTIONS = (
    "SELECT line, max(power), count(*) FROM {source} v WHERE {range} GROUP BY 1",
    "SELECT min(power - temp) FROM {source} v WHERE {range}",
    "WITH v AS (SELECT * FROM {source} s) SELECT count(*) FROM v WHERE {range}",
    "SELECT hall, count(*) FROM (SELECT * FROM {source} v WHERE {range}) w JOIN meta USING (line) GROUP BY 1",
    "SELECT DISTINCT ON (line) line, power FROM {source} v ORDER BY line, time DESC",
    "SELECT line, power FROM {source} v ORDER BY time DESC, line LIMIT 5",
    "SELECT a.line, max(power) FROM alarm a JOIN {source} v ON v.line = a.line AND v.time > a.time GROUP BY 1",
)


def sql_forms(run: Run) -> None:
    """Many forms of standard SQL, with 3 days of history and with 30, in CPU time of all processes.

    There are 20 devices with two fields and a row every 20 seconds, in files, and two small tables. Sixty of the
    queries are random, and DuckDB checks each answer. All but the three means need only rows of the last two days, so a
    ratio above 1 shows wasted work. A figure is the best of four rounds, or of two for a random query.
    """
    rows = _history(run.scaled(20))
    older_count = len(rows) * (LONG_DAYS - SHORT_DAYS) // LONG_DAYS
    drawn = _random_queries(run.scaled(RANDOM_COUNT))
    for cluster in run.clusters:
        cluster.restart(empty=True, with_gateways=True)
        cluster.session.execute("CREATE DATABASE root.plant")
        tables = _small_tables(rows)
        for name, table in {**tables, "press": rows[older_count:]}.items():
            _insert(cluster, name, table)
        with _timer(cluster, {**tables, "press": rows[older_count:]}) as timer:
            short_ms = timer.least_ms(SMALL_ANSWERS, ROUNDS) | timer.least_ms(drawn, 2)
        _insert(cluster, "press", rows[:older_count])
        with _timer(cluster, {**tables, "press": rows}) as timer:
            long_ms = timer.least_ms(SMALL_ANSWERS | MEANS, ROUNDS) | timer.least_ms(drawn, 2)
        cluster.stop()

        growth = {name: long_ms[name] / short_ms[name] for name in short_ms}
        for name in SMALL_ANSWERS | MEANS:
            run.add(f"{name}, {LONG_DAYS} days, CPU ms", cluster, long_ms[name])
        run.add(
            f"{LONG_DAYS} days against {SHORT_DAYS}, worst small answer", cluster, max(map(growth.get, SMALL_ANSWERS))
        )
        for name in [name for name in MEANS if name != PLAIN_MEAN]:
            run.add(f"{name}, against {PLAIN_MEAN}", cluster, long_ms[name] / long_ms[PLAIN_MEAN])
        run.add(f"{LONG_DAYS} days against {SHORT_DAYS}, worst random query", cluster, max(map(growth.get, drawn)))
        for sql in sorted(drawn, key=growth.get, reverse=True)[:LISTED_COUNT]:
            print(f"{growth[sql]:5.1f} times, {long_ms[sql]:5.0f} ms: {sql}", file=sys.stderr)


def _random_queries(count: int) -> dict[str, str]:
    """Each needs only rows of the last two days. So what it costs more with a longer history is wasted."""
    random = Random(80)
    queries = []
    for _ in range(count):
        question = random.choice(_QUESTIONS)
        queries.append(question.replace("{source}", random.choice(_SOURCES)).replace("{range}", random.choice(_RANGES)))
    return {sql: sql for sql in queries}


def _history(device_count: int) -> pa.Table:
    """The rows of all devices, in the order of time."""
    random = np.random.default_rng(80)
    steps = LONG_DAYS * DAY_MS // STEP_MS
    names = pa.array([f"d{number:03}" for number in range(device_count)])
    walks = {name: random.normal(0, 1, (steps, device_count)).cumsum(axis=0) for name in ("power", "temp")}
    devices = pa.DictionaryArray.from_arrays(np.tile(np.arange(device_count, dtype=np.int32), steps), names)
    times = (BEGIN_MS + STEP_MS * np.arange(steps)).repeat(device_count)
    return pa.table({"time": times, "device": devices, **{name: walk.round(2).ravel() for name, walk in walks.items()}})


def _small_tables(rows: pa.Table) -> dict[str, pa.Table]:
    """A row for each machine, and five recent alarms."""
    names = rows["device"].chunk(0).dictionary.to_pylist()
    halls = [f"h{number % 4}" for number in range(len(names))]
    alarm_times = [END_MS - hours * HOUR_MS for hours in range(2, 7)]
    return {
        "meta": pa.table({"time": [BEGIN_MS] * len(names), "device": names, "hall": halls}),
        "alarm": pa.table({"time": alarm_times, "device": (names * 5)[:5], "code": range(5)}),
    }


def _insert(cluster: Cluster, name: str, rows: pa.Table) -> None:
    internal(cluster.session).tag_keys(f"root.plant.{name}", ["line"])
    for batch in rows.to_batches(200_000):
        cluster.session.insert_table(pa.table(batch), prefix=f"root.plant.{name}")
    cluster.flush()


class _Timer:
    def __init__(self, cluster: Cluster, connection: psycopg.Connection, reference: duckdb.DuckDBPyConnection) -> None:
        self._cluster = cluster
        self._connection = connection
        self._reference = reference
        self._pid = cluster.sql_process_id()

    def least_ms(self, forms: Mapping[str, str], rounds: int) -> dict[str, float]:
        """For each form, the best of some rounds with different constants."""
        return {name: min(self._checked_ms(form, number) for number in range(rounds)) for name, form in forms.items()}

    def _checked_ms(self, form: str, number: int) -> float:
        now_ms = END_MS - (20 + number) * 60_000
        now = f"timestamptz '{datetime.fromtimestamp(now_ms // 1000, UTC).isoformat()}'"
        constants = {"now": now, "now_ms": now_ms, "field": ("power", "temp")[number % 2]}
        sql = form.format(shift=_SHIFTS["ours"], **constants)
        before_s = self._cpu_s()
        cursor = self._connection.execute(sql, prepare=False)
        used_s = self._cpu_s() - before_s
        right = self._reference.execute(form.format(shift=_SHIFTS["reference"], **constants))
        check_rows(cursor.fetchall(), right.fetchall(), sql)
        return 1000 * used_s

    def _cpu_s(self) -> float:
        return self._cluster.cpu_s() + process_cpu_s(self._pid)


@contextmanager
def _timer(cluster: Cluster, tables: Mapping[str, pa.Table]) -> Iterator[_Timer]:
    with cluster.connect("plant") as connection, closing(duckdb.connect(config={"threads": 1})) as reference:
        for system in (connection, reference):
            system.execute(f"SET TIME ZONE '{ZONE}'")
        for name, rows in tables.items():
            columns = "make_timestamptz(time * 1000) AS time, device::text AS line, * EXCLUDE (time, device)"
            reference.from_arrow(rows).project(columns).create(name)
        yield _Timer(cluster, connection, reference)

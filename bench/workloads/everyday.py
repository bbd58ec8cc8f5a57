"""The questions of dashboards and BI tools in standard SQL. Each run of a question has other constants.

DuckDB computes the right answer from the same rows, and every answer is compared with it.
"""

import statistics
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from datetime import UTC, datetime
from typing import NamedTuple
from urllib.request import urlopen

import duckdb
import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.compute as pc

from bench.answers import check_rows
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.servers import QuestDb
from bench.systems.system import Protocol, System, wait_for
from bench.writers import BEGIN_MS, LOOPBACK

STEP_S = 20
HOURS = 13
HOUR_S = 3_600
FIELDS = [f"f{number}" for number in range(10)]
TAGS = {"line": 40, "model": 5, "site": 9, "team": 4}
"""The number of values of each tag besides `id`."""
LINES_OF_A_REQUEST = 10_000

WARM_ROUNDS = 3
"""These are checked but not counted. QuestDB's virtual machine compiles its code during them."""
ROUNDS = 11


class Question(NamedTuple):
    """`constants` fills the braces. `{during}` is a condition for so many `hours`, which begin at any second."""

    name: str
    sql: str
    questdb: str = ""
    """The form that QuestDB's manual recommends, if it has one of its own."""
    hours: int = 12


def _each(function: str, count: int) -> str:
    return ", ".join(f"{function}({name})" for name in FIELDS[:count])


def _by_bucket(name: str, items: str, unit: str, hours: int, *, where: str = "", key: str = "") -> Question:
    rest = f"{key}, {items}" if key else items
    rest += f" FROM machine WHERE {where} AND {{during}}" if where else " FROM machine WHERE {during}"
    groups = "1, 2" if key else "1"
    return Question(
        name,
        f"SELECT date_trunc('{unit}', time), {rest} GROUP BY {groups} ORDER BY {groups}",
        f"SELECT time, {rest} SAMPLE BY 1{unit[0]} ORDER BY {groups}",
        hours,
    )


_ROW = ", ".join(["time", "id", *TAGS, *FIELDS])

QUESTIONS = (
    _by_bucket("one field of one device, an hour by minute", "max({field})", "minute", 1, where="id = {id}"),
    _by_bucket("five fields of eight devices, an hour by minute", _each("max", 5), "minute", 1, where="id IN {ids}"),
    _by_bucket("ten fields of eight devices, eight hours by hour", _each("max", 10), "hour", 8, where="id IN {ids}"),
    _by_bucket("hourly means of each device, one field", "avg({field})", "hour", 12, key="id"),
    _by_bucket("hourly means of each device, ten fields", _each("avg", 10), "hour", 12, key="id"),
    _by_bucket("sums by a tag, six hours by minute", "sum({field})", "minute", 6, key="site"),
    Question(
        "maxima of the last five minutes before a time",
        "SELECT date_trunc('minute', time), max({field}) FROM machine WHERE time < {end} "
        "GROUP BY 1 ORDER BY 1 DESC LIMIT 5",
        "SELECT time, max({field}) FROM machine WHERE time < {end} SAMPLE BY 1m ORDER BY 1 DESC LIMIT 5",
    ),
    Question("rows with the highest 0.05 % of a field", f"SELECT {_ROW} FROM machine WHERE {{field}} > {{rare}}"),
    Question(
        "rows of one device above a threshold",
        f"SELECT {_ROW} FROM machine WHERE id = {{id}} AND {{field}} > {{usual}} AND {{during}}",
    ),
    Question(
        "mean by a tag, where another field is above a threshold",
        "SELECT site, avg({other}) FROM machine WHERE {field} > {usual} GROUP BY site",
    ),
    Question(
        "newest 100 rows for one value of a tag",
        f"SELECT {_ROW} FROM machine WHERE line = {{line}} ORDER BY time DESC LIMIT 100",
    ),
    Question("newest 1,000 rows", f"SELECT {_ROW} FROM machine ORDER BY time DESC LIMIT 1000"),
    Question(
        "newest row of each device",
        f"SELECT DISTINCT ON (id) {_ROW} FROM machine ORDER BY id, time DESC",
        f"SELECT {_ROW} FROM machine LATEST ON time PARTITION BY id",
    ),
    Question("distinct values of a tag", "SELECT DISTINCT site FROM machine"),
    Question("`count(*)` of 12 hours", "SELECT count(*) FROM machine WHERE {during}"),
)


class _Cost(NamedTuple):
    clock_ms: float
    """Until the client has the whole answer, before it converts the values."""
    cpu_ms: float
    """Of the nodes and their child processes. It is 0 for another system."""


class Machines:
    """A table with five tags and ten random walks of two decimals, in the order of time."""

    def __init__(self, device_count: int) -> None:
        self._random = np.random.default_rng(65)
        self._device_count = device_count
        steps = HOURS * HOUR_S // STEP_S
        devices = np.tile(np.arange(device_count), steps)
        times = (BEGIN_MS + 1000 * STEP_S * np.arange(steps)).repeat(device_count)
        columns = {"time": pa.array(times, pa.timestamp("ms"))}
        for tag, count in {"id": device_count, **TAGS}.items():
            columns[tag] = pa.array([f"{tag}{number}" for number in range(count)]).take(devices % count)
        for field in FIELDS:
            columns[field] = (50 + self._random.normal(0, 1, (steps, device_count)).cumsum(axis=0)).round(2).ravel()
        self.rows = pa.table(columns)
        self._rare = {field: np.quantile(columns[field], 0.9995) for field in FIELDS}

    def requests(self) -> Iterator[bytes]:
        """The rows in line protocol."""
        for batch in self.rows.to_batches(LINES_OF_A_REQUEST):
            parts = ["machine"]
            for name in batch.schema.names[1:]:
                parts += [f"{' ' if name == FIELDS[0] else ','}{name}=", batch[name].cast(pa.string())]
            times = batch["time"].cast(pa.int64()).cast(pa.string())
            yield "\n".join(pc.binary_join_element_wise(*parts, " ", times, "").to_pylist()).encode() + b"\n"

    def constants(self, question: Question) -> dict[str, str]:
        random = self._random
        begin_s = BEGIN_MS // 1000 + int(random.integers((HOURS - question.hours) * HOUR_S))
        end = _written(begin_s + question.hours * HOUR_S)
        ids = [f"'id{number}'" for number in random.choice(self._device_count, 8, replace=False)]
        field, other = random.choice(FIELDS, 2, replace=False)
        return {
            "during": f"time >= {_written(begin_s)} AND time < {end}",
            "end": end,
            "id": ids[0],
            "ids": f"({', '.join(ids)})",
            "line": f"'line{random.integers(min(self._device_count, TAGS['line']))}'",
            "field": field,
            "other": other,
            "rare": f"{self._rare[field] + random.uniform(-0.5, 0.5):.2f}",
            "usual": f"{random.uniform(40, 60):.2f}",
        }


def machines_for(run: Run) -> Machines:
    # With these numbers of devices, no LIMIT falls among the rows of one time. So each question has one right answer.
    return Machines(max(count for count in (8, 40, 200, 1_000) if count <= run.scaled(1_000, least=8)))


def everyday(run: Run) -> None:
    """Fifteen everyday questions in standard SQL on 1,000 devices, by the clock and in CPU time.

    The table has five tags, ten fields and 2.3 million rows from 13 hours, which arrive as line protocol. Each run of a
    question has other times, devices, thresholds and fields. The systems alternate, and each figure is a median.
    """
    machines = machines_for(run)
    with ExitStack() as opened:
        connections = {system: opened.enter_context(_loaded(system, machines)) for system in run.systems}
        ask_questions(run, machines, connections)


def ask_questions(run: Run, machines: Machines, connections: Mapping[System, psycopg.Connection]) -> None:
    medians_ms: dict[System, list[float]] = defaultdict(list)
    shares: dict[System, list[float]] = defaultdict(list)
    with closing(duckdb.connect(config={"threads": 1})) as reference:
        reference.from_arrow(machines.rows).create("machine")
        for question in [each for each in QUESTIONS if run.only in each.name]:
            count = run.scaled(ROUNDS)
            rounds = [_round(question, machines, reference, connections) for _ in range(WARM_ROUNDS + count)]
            for system in connections:
                medians_ms[system].append(statistics.median(each[system].clock_ms for each in rounds[WARM_ROUNDS:]))
                run.add(f"{question.name}, ms", system, medians_ms[system][-1])
            for cluster in run.clusters:
                cpu_ms = statistics.median(each[cluster].cpu_ms for each in rounds[WARM_ROUNDS:])
                run.add(f"{question.name}, CPU ms", cluster, cpu_ms)
                connections[cluster].execute("SET pushdown = off")
                without = _round(question, machines, reference, {cluster: connections[cluster]})[cluster]
                connections[cluster].execute("SET pushdown = on")
                shares[cluster].append(medians_ms[cluster][-1] / without.clock_ms)
    if not run.only:
        _add_ratios(run, medians_ms, shares)


def _add_ratios(run: Run, medians_ms: Mapping[System, list[float]], shares: Mapping[System, list[float]]) -> None:
    for system, times_ms in medians_ms.items():
        run.add("geometric mean, ms", system, statistics.geometric_mean(times_ms))
    for cluster in run.clusters:
        run.add("time against that without pushdown, worst question", cluster, max(shares[cluster]))
        for other in [system for system in run.systems if isinstance(system, QuestDb)]:
            ratios = np.divide(medians_ms[cluster], medians_ms[other])
            run.add("time against QuestDB, geometric mean", cluster, statistics.geometric_mean(ratios))
            run.add("time against QuestDB, worst question", cluster, ratios.max())


def _round(
    question: Question,
    machines: Machines,
    reference: duckdb.DuckDBPyConnection,
    connections: Mapping[System, psycopg.Connection],
) -> dict[System, _Cost]:
    constants = machines.constants(question)
    expected = reference.execute(question.sql.format(**constants)).fetchall()
    costs = {}
    for system, connection in connections.items():
        form = question.questdb if question.questdb and isinstance(system, QuestDb) else question.sql
        sql = form.format(**constants)
        cpu_before_s = _cpu_s(system)
        began_s = time.perf_counter()
        cursor = connection.execute(sql, prepare=False)
        clock_ms = 1000 * (time.perf_counter() - began_s)
        costs[system] = _Cost(clock_ms, 1000 * (_cpu_s(system) - cpu_before_s))
        check_rows(cursor.fetchall(), expected, f"{system.name}: {sql}")
    return costs


def _cpu_s(system: System) -> float:
    return system.cpu_s() + system.gateway_cpu_s() if isinstance(system, Cluster) else 0


def _loaded(system: System, machines: Machines) -> psycopg.Connection:
    """Send the rows as a collector would. Nothing is flushed."""
    if isinstance(system, Cluster):
        system.restart(empty=True, with_gateways=True)
        nodes = len(system.local.nodes)
        system.session.execute("CREATE DATABASE root.bench" + (f" WITH DATA_REGION_GROUP_NUM={nodes}" * (nodes > 3)))
        connection = system.connect("bench")
    else:
        assert isinstance(system, QuestDb)
        connection = system.connect()
        connection.execute("CREATE TABLE machine (time TIMESTAMP) TIMESTAMP(time) PARTITION BY DAY WAL")
    url = f"http://{LOOPBACK}:{system.port(Protocol.LINES, 'bench')}/write?db=bench&precision=ms&u=root&p=root"
    for body in machines.requests():
        urlopen(url, body, timeout=600).close()
    count = "SELECT count(*) FROM machine"
    wait_for(lambda: connection.execute(count).fetchone() == (len(machines.rows),), f"{system.name} has all rows")
    if isinstance(system, Cluster):
        system.wait_until_idle()
    return connection


def _written(time_s: int) -> str:
    return f"'{datetime.fromtimestamp(time_s, UTC):%Y-%m-%dT%H:%M:%SZ}'"

"""Small queries of strings in files: a state beside a number, and one event in a long log."""

from collections.abc import Callable

import numpy as np
import pyarrow as pa

from bench.answers import check_rows
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import process_cpu_s
from bench.writers import BEGIN_MS
from tests.client.internal import internal

DEVICES, STEP_MS = 20, 10_000
STATES = ("idle", "run")
ROUNDS = 6
EVENT_BYTES = 800

Question = Callable[[Cluster, str, np.ndarray, int], float]
"""Gets a field, its values by device and row, and the number of the round. Returns the CPU time in ms."""


def strings(run: Run) -> None:
    """Small queries of a string against those of a number, and one event among many, in CPU time of all processes.

    There are 20 devices with 200,000 rows each, in files. A row has a number, and a string with one of two values. Two
    more devices hold logs of different events. A figure is the best of six rounds.
    """
    rows = run.scaled(200_000, least=100)
    random = np.random.default_rng(80)
    fields = {
        "power": (50 + random.normal(0, 1, (DEVICES, rows)).cumsum(axis=1)).round(2),
        "state": np.array(STATES, object)[(random.random((DEVICES, rows)) < 0.05).cumsum(axis=1) % 2],
    }
    for cluster in run.clusters:
        cluster.restart(empty=True, with_gateways=True)
        _insert_presses(cluster, fields)
        few, many = rows // 10, rows
        events = {count: _insert_events(cluster, count) for count in (few, many)}
        cluster.flush()
        ratios = []
        for name, ask in QUESTIONS.items():
            number_ms, string_ms = (min(ask(cluster, *field, at) for at in range(ROUNDS)) for field in fields.items())
            run.add(f"{name}, a number, CPU ms", cluster, number_ms)
            run.add(f"{name}, a string, CPU ms", cluster, string_ms)
            ratios.append(string_ms / number_ms)
        run.add("a string against a number, worst question", cluster, max(ratios))
        for count, texts in events.items():
            least_ms = min(_one_event(cluster, texts, count // 2 + at) for at in range(ROUNDS))
            run.add(f"one event of {EVENT_BYTES} bytes among {count:,}, CPU ms", cluster, least_ms)
        cluster.stop()


def _insert_presses(cluster: Cluster, fields: dict[str, np.ndarray]) -> None:
    cluster.session.execute("CREATE DATABASE root.plant")
    internal(cluster.session).tag_keys("root.plant.press", ["line"])
    for device in range(DEVICES):
        columns = {name: pa.array(values[device]) for name, values in fields.items()}
        count = len(columns["power"])
        table = pa.table({"device": [_line(device)] * count, "time": _time_of(np.arange(count)), **columns})
        cluster.session.insert_table(table, prefix="root.plant.press")


def _insert_events(cluster: Cluster, count: int) -> list[str]:
    random = np.random.default_rng(count)
    texts = [random.bytes(20).hex() * (EVENT_BYTES // 40) for _ in range(count)]
    table = pa.table({"device": [f"log{count}"] * count, "time": _time_of(np.arange(count)), "event": texts})
    for batch in table.to_batches(10_000):
        cluster.session.insert_table(pa.table(batch), prefix="root.events")
    return texts


def _line(device: int) -> str:
    return f"l{device:02}"


def _time_of(row: int | np.ndarray) -> int | np.ndarray:
    return BEGIN_MS + STEP_MS * row


def _standard_sql_ms(cluster: Cluster, sql: str, expected: list[tuple]) -> float:
    with cluster.connect("plant") as connection:
        connection.execute("SELECT line FROM press WHERE false")
        pid = cluster.sql_process_id()
        before_s = cluster.cpu_s() + process_cpu_s(pid)
        answer = connection.execute(sql, prepare=False).fetchall()
        took_ms = 1000 * (cluster.cpu_s() + process_cpu_s(pid) - before_s)
    check_rows(answer, expected, sql)
    return took_ms


def _past_minute(cluster: Cluster, field: str, values: np.ndarray, number: int) -> float:
    first = values.shape[1] // 2 + number
    times = " AND ".join(f"to_timestamp({_time_of(row) // 1000})" for row in (first, first + 6))
    expected = [(_line(device), each) for device in range(DEVICES) for each in values[device, first : first + 7]]
    return _standard_sql_ms(cluster, f"SELECT line, {field} FROM press WHERE time BETWEEN {times}", expected)


def _newest_rows(cluster: Cluster, field: str, values: np.ndarray, number: int) -> float:
    sql = f"SELECT DISTINCT ON (line) line, {field}, {number} FROM press ORDER BY line, time DESC"
    return _standard_sql_ms(cluster, sql, [(_line(at), each, number) for at, each in enumerate(values[:, -1])])


def _newest_of_all(cluster: Cluster, field: str, values: np.ndarray, number: int) -> float:
    sql = f"SELECT line, {field} FROM press ORDER BY time DESC, line LIMIT {1 + number}"
    return _standard_sql_ms(cluster, sql, [(_line(at), each) for at, each in enumerate(values[: 1 + number, -1])])


def _last_values(cluster: Cluster, field: str, values: np.ndarray, number: int) -> float:
    def is_right(answer: pa.Table) -> bool:
        return answer.sort_by("Timeseries")["Value"].to_pylist() == list(map(str, values[:, -1]))

    return cluster.required_query_ms(f"SELECT LAST {field} FROM root.plant.press.* WHERE time > {number}", is_right)


def _one_event(cluster: Cluster, texts: list[str], row: int) -> float:
    sql = f"SELECT event FROM root.events.log{len(texts)} WHERE time = {_time_of(row)}"
    return cluster.required_query_ms(sql, lambda answer: answer.columns[-1].to_pylist() == [texts[row]])


QUESTIONS: dict[str, Question] = {
    "a past minute of all devices": _past_minute,
    "the newest row of each device": _newest_rows,
    "the newest rows of all": _newest_of_all,
    "SELECT LAST": _last_values,
}

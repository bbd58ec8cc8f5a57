"""Both dialects give the same answers for a database in bands as for its twin that is not ordered."""

from random import Random

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from tests.apps.standard_sql.engine.rig import opened
from tests.nodes.rig import one_node, wait_for
from tests.storage.timeseries.conftest import run
from tests.storage.timeseries.ordered import begin_ordering

pytestmark = pytest.mark.slow

HOUR = 3_600_000
SETTINGS = StoreSettings(partition_cells=200, band_columns=1, band_points=1, tile_group_rows=7, statistics_rows=2)
TYPES = {"a": "INT32", "b": "DOUBLE", "c": "INT64", "s": "TEXT"}
WINDOWS = f"GROUP BY ([0, {120 * HOUR}), 5h)"

STANDARD = [
    "SELECT count(*), count(a), min(time), max(time) FROM d",
    "SELECT count(*) FROM d WHERE a IS NULL",
    "SELECT count(*), sum(c) FROM d WHERE a > 3 OR b > 3",
    "SELECT * FROM d ORDER BY time",
    "SELECT time, b FROM d WHERE a > 3 OR a IS NULL ORDER BY time",
    "SELECT * FROM d WHERE a > 1 AND s <> '2' ORDER BY time",
    "SELECT time, c FROM d WHERE time < '1970-01-03' ORDER BY time DESC LIMIT 5",
    "SELECT date_trunc('hour', time), sum(a), count(b) FROM d GROUP BY 1 ORDER BY 1",
    "SELECT date_trunc('hour', time), max(b) FROM d WHERE time < '1970-01-04' GROUP BY 1 ORDER BY 1 DESC LIMIT 9",
    "SELECT DISTINCT date_trunc('hour', time) FROM d ORDER BY 1",
    "SELECT first(s, time), last(a, time) FROM d WHERE time < '1970-01-03'",
    "SELECT d.time, d.a, e.b FROM d JOIN e USING (time) ORDER BY 1",
]
NATIVE = [
    "SELECT a, s FROM $.* ALIGN BY DEVICE",
    "SELECT a, s FROM $.* WHERE b > 3 ORDER BY TIME DESC LIMIT 30 ALIGN BY DEVICE",
    "SELECT a, b FROM $.* WHERE c IS NULL ALIGN BY DEVICE",
    f"SELECT count(*), last_value(*) FROM $.* {WINDOWS} ALIGN BY DEVICE",
    f"SELECT sum(a), max_value(c) FROM $.d WHERE b > 2 {WINDOWS} FILL(previous)",
    f"SELECT time_weighted_sum(b), increase(c), time_in_state(s, 'value'='2') FROM $.* {WINDOWS}",
    f"SELECT time_weighted_sum(a) FROM $.* {WINDOWS} ALIGN BY DEVICE",
    f"SELECT count_time(*) FROM $.d {WINDOWS}",
    "SELECT a, b FROM $.d FILL(linear)",
    f"SELECT b, s FROM $.d WHERE time > {30 * HOUR} FILL(previous)",
    "SELECT LAST * FROM $.*",
]
CHANGES = [
    f"INSERT INTO $.d(time, a, s) VALUES ({30 * HOUR}, 9, 'late'), ({31 * HOUR + 5}, 8, 'late')",
    f"DELETE FROM $.d.b WHERE time > {20 * HOUR}",
    "ALTER TIMESERIES $.d.a SET DATA TYPE DOUBLE",
    "DELETE TIMESERIES $.d.c",
    "CREATE TIMESERIES $.d.c DOUBLE",
    f"INSERT INTO $.d(time, c) VALUES ({40 * HOUR}, 0.5)",
]


def history():
    """Five days, in which each series has a point in a third of the hours."""
    random = Random(0)
    yield "CREATE DATABASE $"
    for device in "de":
        for name, data_type in TYPES.items():
            form = "({}, '{}')" if data_type == "TEXT" else "({}, {})"
            rows = [form.format(hour * HOUR, random.randrange(8)) for hour in random.sample(range(120), 40)]
            yield f"CREATE TIMESERIES $.{device}.{name} {data_type}"
            yield f"INSERT INTO $.{device}(time, {name}) VALUES {', '.join(rows)}"
    yield f"INSERT INTO $.e(time, a) VALUES ({2_000 * HOUR}, 0)"


def flush_and_order(node, database):
    database.execute("FLUSH")
    (member,) = node._process._node.groups
    path = f"root.{database.name}"

    def try_to_order():
        member.store.jobs.begin_sweep()
        job = None if member.flushing.is_busy else begin_ordering(member.store, path)
        if job is not None:
            run(job)
            run(member.store.ordering.begin_switch())
        files = [
            file for file in member.store.files.data_files() if file.database == path and file.min_time < 96 * HOUR
        ]
        return files and all(file.is_tile for file in files)

    async def in_turn():
        return await member.context.runtime.run_in_turn(try_to_order)

    wait_for(lambda: drive(in_turn(), MonotonicClock()), "the first days are ordered")


def answers_of(database):
    path = f"root.{database.name}"
    answers = {sql: database.rows(sql) for sql in STANDARD}
    answers |= {sql: list(database.session.query(sql.replace("$", path))) for sql in NATIVE}
    return {sql: repr(rows).replace(path, "$") for sql, rows in answers.items()}


def test_ordering_changes_no_answer(tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.server.node.process.store_settings", lambda settings: SETTINGS)
    with one_node(tmp_path) as node, opened(node, "plain") as plain, opened(node, "ordered") as ordered:
        for database in (plain, ordered):
            database.execute(*history())
        flush_and_order(node, ordered)
        assert answers_of(plain) == answers_of(ordered)

        for database in (plain, ordered):
            database.execute(*CHANGES)
        expected = answers_of(plain)
        assert expected == answers_of(ordered)
        flush_and_order(node, ordered)
        assert expected == answers_of(ordered)

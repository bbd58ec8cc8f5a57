"""Nodes write summaries by themselves, and SQL gives the same answers with them."""

from unittest.mock import patch

import pytest

from iotdb_cluster.server.node import summary_keeper
from iotdb_cluster.server.query.scan.finished_windows import FinishedWindows
from iotdb_cluster.server.query.scan.summaries.reader import VisibleSummary
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow

IDLE_MS = 500
PARTITION, WINDOW = 32, 64
TIMES = range(8 * PARTITION)


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(summary_keeper, "IDLE_MS", IDLE_MS)


@pytest.fixture(autouse=True)
def no_remembered_windows(monkeypatch):
    """These scenes watch what a query reads. One that repeats finished windows would read nothing."""
    monkeypatch.setattr(FinishedWindows, "_keep", lambda windows, pages: None)


def fill(scene, times=TIMES):
    for first in times[::PARTITION]:
        rows = ", ".join(f"({time}, {time})" for time in range(first, first + PARTITION))
        for device in ("a", "b"):
            scene.sql(f"INSERT INTO {scene.database}.{device}(time, v) VALUES {rows}")
        scene.sql("FLUSH")


def summaries_of(node):
    disk = node.node.context.disk
    databases = [f"data/{member.group}/summaries" for member in node.node.groups]
    directories = [f"{each}/{name}" for each in databases for name in disk.list_directory(each)]
    return [name for directory in directories for name in disk.list_directory(directory)]


def check_answers(scene, values):
    """Each node answers for one series by window, and for all of them."""
    by_window = [sum(values[first : first + WINDOW]) for first in TIMES[::WINDOW]]
    for node in scene.nodes:
        with patch.object(VisibleSummary, "runs", autospec=True, side_effect=VisibleSummary.runs) as runs:
            sums = scene.attempt(
                f"SELECT sum(v) FROM {scene.database}.a GROUP BY ([0, {len(TIMES)}), {WINDOW}ms)", node
            )
            assert [by_window] == [each.values.tolist() for each in sums.columns]
            assert runs.called
        counts = scene.attempt(f"SELECT count(a.v), count(b.v), first_value(b.v) FROM {scene.database}", node)
        assert [[len(TIMES)], [len(TIMES)], [0]] == [each.values.tolist() for each in counts.columns]


@pytest.mark.long
def test_summaries_follow_a_late_point_a_power_cut_a_move_and_a_drop():
    scene = SpreadScene().begin()
    fill(scene)
    values = list(TIMES)
    scene.run_ms(2 * IDLE_MS)
    check_answers(scene, values)

    values[5] = 1_000
    scene.sql(f"INSERT INTO {scene.database}.a(time, v) VALUES (5, 1000)")
    check_answers(scene, values)
    scene.sql("FLUSH")
    scene.restart_all()
    scene.settle()
    check_answers(scene, values)

    scene.alter(3)
    scene.balanced()
    scene.run_ms(3 * IDLE_MS)
    check_answers(scene, values)

    scene.sql(f"DROP DATABASE {scene.database}")
    scene.run_ms(2 * IDLE_MS)
    assert [[], [], []] == [summaries_of(node) for node in scene.nodes]


def chart_statements(path, start, end):
    """The statements with which the console draws a chart (`trackOf` in points.js)."""
    within = f"FROM root WHERE time >= {start} AND time < {end}"
    functions = ", ".join(f"{name}({path})" for name in ("count", "min_time", "avg", "min_value", "max_value"))
    return [
        f"SELECT min_time({path}), max_time({path}), last_value({path}) FROM root",
        f"SELECT max_time({path}) FROM root WHERE time <= now() + 1m",
        f"SELECT {path} FROM root WHERE time < {start} ORDER BY time DESC LIMIT 9",
        f"SELECT {path} FROM root WHERE time >= {end} LIMIT 9",
        f"SELECT {functions} {within}",
        f"SELECT max_time({path}), {functions} {within} GROUP BY ([{start}, {end}), 2ms)",
        f"SELECT time_weighted_avg({path}, 'max_gap'='36500d') {within}",
    ]


def files_for(scene, statement, node):
    with patch.object(FileAccess, "index_of", autospec=True, side_effect=FileAccess.index_of) as index_of:
        assert scene.attempt(statement, node).columns
    return len({call.args[1].directory_path for call in index_of.mock_calls})


@pytest.mark.long
def test_the_statements_of_a_chart_need_no_more_files_in_an_older_database():
    scene = SpreadScene().begin()
    device = f"{scene.database}.a"
    scene.sql(f"INSERT INTO {device}(time, silent, deleted) VALUES (1, 1, 1)")
    scene.sql(f"CREATE TIMESERIES {device}.unused WITH DATATYPE=DOUBLE")
    paths = [f"{device.removeprefix('root.')}.{name}" for name in ("v", "silent", "unused")]

    def costs_after(times):
        fill(scene, times)
        scene.run_ms(3 * IDLE_MS)
        statements = [sql for path in paths for sql in chart_statements(path, times.stop - 8, times.stop)]
        return [(sql, files_for(scene, sql, node)) for sql in statements for node in scene.nodes]

    young = costs_after(TIMES)
    scene.sql(f"DELETE TIMESERIES {device}.deleted")
    old = costs_after(range(len(TIMES), 3 * len(TIMES)))
    assert [] == [(sql, few, files) for (_, few), (sql, files) in zip(young, old, strict=True) if files > few]


SOURCES = {
    "last_value(v) FROM {}.a": "ends of the range: last_value",
    "min_time(v), last_value(v) FROM {}.a": "ends of the range: last_value, min_time",
    "avg(v), first_value(v) FROM {}.a": "ends of the range: first_value; summaries: avg",
    "avg(v) FROM {}.a WHERE time < 5": "statistics and points: avg",
    "avg(v) FROM {}.a WHERE v > 5": "points: avg",
    "avg(v), stddev(v) FROM {}.a": "points: avg, stddev",
    "avg(v) FROM {}.* ALIGN BY DEVICE": "summaries: avg",
    "avg(v) FROM {}.a GROUP BY SESSION(5ms)": "points: avg",
    "avg(v) FROM {}.a GROUP BY ([0, 256), 2ms)": "statistics and points: avg",
    "avg(v) FROM {}.a GROUP BY ([0, 256), 128ms, 64ms)": "summaries: avg",
    "avg(v), increase(v) FROM {}.a GROUP BY ([0, 256), 64ms)": "summaries: avg; points: increase",
    "avg(a.v), last_value(b.v) FROM {} GROUP BY ([0, 256), 64ms)": "statistics and points: avg, last_value",
}


def explained_sources(scene, statement, node):
    (text,) = scene.attempt(f"EXPLAIN VERBOSE {statement}", node).columns[-1].values
    return text.decode()


def test_explain_names_the_sources_that_a_query_then_reads():
    scene = SpreadScene().begin()
    fill(scene)
    scene.run_ms(2 * IDLE_MS)
    node = scene.leader(scene.owner(scene.database))
    for query, expected in SOURCES.items():
        statement = f"SELECT {query.format(scene.database)}"
        assert expected == explained_sources(scene, statement, node), statement
        with patch.object(VisibleSummary, "runs", autospec=True, side_effect=VisibleSummary.runs) as runs:
            assert scene.attempt(statement, node).columns
        assert ("summaries" in expected) == runs.called, statement


@pytest.mark.long
def test_a_history_without_summaries_gets_them_in_the_background():
    scene = SpreadScene()
    with patch.object(summary_keeper, "write_next_summary", return_value=False):
        scene.begin()
        fill(scene)
        scene.restart_all()
        scene.settle()
        scene.run_ms(2 * IDLE_MS)
    assert [[], [], []] == [summaries_of(node) for node in scene.nodes]
    before = [node.node.report().unprepared_files for node in scene.nodes]
    scene.run_ms(3 * IDLE_MS)
    check_answers(scene, list(TIMES))
    assert max(node.node.report().unprepared_files for node in scene.nodes) < min(before)

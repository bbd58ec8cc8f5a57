"""Nodes write summaries by themselves, and SQL gives the same answers with them."""

from unittest.mock import patch

import pytest

from iotdb_cluster.server.node import summary_keeper
from iotdb_cluster.storage.timeseries.read.summary_reader import VisibleSummary
from iotdb_cluster.types.formats import FORMAT_8
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow

IDLE_MS = 500
PARTITION, WINDOW = 32, 64
TIMES = range(8 * PARTITION)


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(summary_keeper, "IDLE_MS", IDLE_MS)


def fill(scene):
    for first in TIMES[::PARTITION]:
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


def test_an_old_history_gets_summaries_only_after_the_upgrade():
    scene = SpreadScene()
    for node in scene.nodes:
        node.old_starts, node.old_format = 1, FORMAT_8
    scene.begin()
    fill(scene)
    scene.run_ms(2 * IDLE_MS)
    assert [[], [], []] == [summaries_of(node) for node in scene.nodes]
    with patch.object(summary_keeper, "write_next_summary", return_value=False):
        scene.restart_all()
        scene.settle()
        scene.run_ms(2 * IDLE_MS)
    before = [node.node.report().unprepared_files for node in scene.nodes]
    scene.run_ms(3 * IDLE_MS)
    check_answers(scene, list(TIMES))
    assert max(node.node.report().unprepared_files for node in scene.nodes) < min(before)

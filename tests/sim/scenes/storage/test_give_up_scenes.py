"""After `check --give-up`, damaged replicas follow the one that gave up its file, and intact rows are not lost."""

import pytest

from iotdb_cluster.cluster.datagroup.flushing import Flusher
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from tests.sim.cluster.disputes import shown_differences, take_side
from tests.sim.cluster.history_scene import DAY_MS, DEVICES
from tests.sim.scenes.membership.test_health_scenes import Operator
from tests.sim.scenes.storage.test_dispute_scenes import PatientCalls, has_files_aside
from tests.sim.scenes.storage.test_range_scenes import (
    are_undamaged,
    damage,
    file_of_day,
    plant,
    replica_at,
    without_repairs,
)
from tests.storage.timeseries.timeseries_model import read_all

pytestmark = pytest.mark.slow

SERIES = f"{DEVICES[0]}.v"


@pytest.fixture(autouse=True)
def without_compaction(monkeypatch):
    """So the files of each day stay apart."""
    monkeypatch.setattr(Flusher, "_compact", lambda flusher: None)


@pytest.fixture
def scene():
    scene = plant()
    scene.watch.is_on = False
    scene.may_replicas_differ = True
    return scene


def give_up(scene, node, path):
    group = replica_at(scene, node).group
    node.crash(power_loss=False)
    assert 1 == len(set_aside(node.disk, f"data/{group}", [path]))
    node.start()


def is_outvoted(node):
    return any(difference.is_outvoted for difference in node.node.report().differences)


def test_a_replica_that_returns_by_a_snapshot_keeps_the_rows_that_the_others_have_given_up(scene):
    *survivors, absent = scene.nodes
    identifier = absent.node.context.me.identifier
    # This flush proves later that the absent replica has not missed the last deletion.
    scene.write_days(1)
    scene.sql("FLUSH")
    scene.settle()
    scene.crash(absent)
    scene.write_until_the_log_is_dropped()
    paths = [damage(scene, node, 1) for node in survivors]
    give_up(scene, survivors[0], paths[0])
    scene.until(lambda: are_undamaged(survivors))
    with scene.counting_reads() as served:
        absent.start()
        Operator(scene).watch_until(lambda found: any(kind == "replicas_differ" for kind, _ in found))
    assert served.bytes
    calls = PatientCalls(scene)
    scene.until(lambda: is_outvoted(absent))
    values = shown_differences(calls)[SERIES, DAY_MS]
    assert [identifier] == [node for node, value in values.items() if value is not None]
    take_side(calls, identifier)
    scene.compare_all_replicas()


@pytest.mark.long
def test_replicas_that_outvote_another_before_they_notice_their_own_damage_still_follow_it(scene):
    first, second, third = scene.nodes
    path = file_of_day(scene, first, 1)
    first.disk.flip(path, 10)
    give_up(scene, first, path)
    scene.until(lambda: is_outvoted(first))

    # As long as the third replica may have the rows, the second one must wait for it.
    scene.crash(third)
    damage(scene, second, 1)
    scene.run_ms(5_000)
    assert not are_undamaged([second])
    with without_repairs():
        third.start()
        damage(scene, third, 1)
    scene.until(lambda: are_undamaged([second, third]))
    scene.until(lambda: not any(node.node.report().differences for node in scene.nodes))
    points = [read_all(replica_at(scene, node).store, SERIES) for node in scene.nodes]
    assert [points[0]] * 3 == points
    assert all(map(has_files_aside, scene.nodes))

"""After `check --give-up`, damaged replicas follow the one that gave up its file, and intact rows are not lost."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.cluster.controllers.members import replicas
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.cluster.controllers.repairs.last_copies import LastCopies
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.protocol.payloads.moves import intend_payload
from iotdb_cluster.storage.logstore.journal import Journal
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.types.identity import META_GROUP
from tests.sim.cluster.disputes import shown_differences, take_side
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES, HistoryScene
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


def with_rows_on_one_absent_node(*, has_flushed=True, is_cut_off=False, is_new=False, **knobs):
    """The other two nodes have given up their file with these rows. Returns the scene and the absent node.

    With `is_new`, the rows are the first ones of their database.
    """
    scene = HistoryScene(**knobs).boot()
    scene.watch.is_on = False
    scene.may_replicas_differ = True
    *survivors, absent = scene.nodes
    scene.days = 2
    if not is_new:
        scene.write(DEVICES[0], [DAY_MS])
        scene.sql("FLUSH")
    scene.settle()
    scene.write(DEVICES[0], [0, 10, 20])
    if has_flushed:
        scene.sql("FLUSH")
    scene.run_ms(1_000)
    assert has_flushed == any(file.min_time == 0 for file in replica_at(scene, absent).store.files.data_files())
    if is_cut_off:
        scene.cut_off(absent)
    else:
        absent.crash(power_loss=False)
    scene.run_ms(3_000)
    for node in survivors:
        replica_at(scene, node).flush_soon()
    scene.run_ms(1_000)
    paths = [damage(scene, node, 0) for node in survivors]
    give_up(scene, survivors[0], paths[0])
    scene.until(lambda: are_undamaged(survivors))
    return scene, absent


def files_aside(node):
    return [path for path in node.disk.files() if path.startswith("damaged/") and f"/{DATABASE}/" in path]


def wait_until_status_shows_the_difference(scene):
    Operator(scene).watch_until(lambda found: any(kind == "replicas_differ" for kind, _ in found))


@pytest.mark.parametrize("has_flushed", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_replica_that_returns_by_the_log_keeps_the_given_up_rows_aside_once(has_flushed, monkeypatch):
    # The simulator's nodes compare their replicas seconds after a start, but real ones only after a quarter of an hour.
    monkeypatch.setattr(history_checks, "FIRST_COMPARISON_MS", 900_000)
    scene, absent = with_rows_on_one_absent_node(has_flushed=has_flushed, log_keep_entries=1_000)
    scene.write_days(1)
    with scene.counting_reads() as served:
        absent.start()
        wait_until_status_shows_the_difference(scene)
    assert not served.bytes
    assert files_aside(absent)

    with patch.object(LastCopies, "_protect", AsyncMock()) as protect:
        absent.crash(power_loss=False)
        absent.start()
        scene.run_ms(6_000)
    protect.assert_not_called()


@pytest.mark.long
def test_a_snapshot_does_not_discard_given_up_rows_that_a_replica_has_only_in_memory():
    scene, absent = with_rows_on_one_absent_node(has_flushed=False, is_cut_off=True, log_keep_entries=8)
    for _ in range(2):
        scene.write_until_the_log_is_dropped()
    # The snapshot may come before the node has heard of the loss from the meta group.
    with patch.object(LastCopies, "step", AsyncMock()), scene.counting_reads() as served:
        scene.network.heal()
        Operator(scene).watch_until(lambda found: any(kind == "dispute_undecided" for kind, _ in found))
    assert served.bytes
    assert files_aside(absent)


@pytest.mark.parametrize("has_stored_commit_index", [pytest.param(True, marks=pytest.mark.long), False])
def test_a_snapshot_does_not_discard_given_up_rows_that_a_replica_has_only_in_its_log(has_stored_commit_index):
    with nullcontext() if has_stored_commit_index else patch.object(Journal, "note_commit"):
        scene, absent = with_rows_on_one_absent_node(has_flushed=False, log_keep_entries=8)
    for _ in range(2):
        scene.write_until_the_log_is_dropped()
    group = scene.owner(DATABASE)
    behind = scene.member(scene.nodes[0], group).applied
    with patch.object(LastCopies, "step", AsyncMock()), scene.counting_reads() as served:
        absent.start()
        scene.run_ms(1_000)
        scene.until(lambda: scene.member(absent, group).applied >= behind)
    assert served.bytes
    assert files_aside(absent)


@pytest.mark.long
def test_a_replica_with_given_up_rows_is_dropped_only_when_they_lie_aside():
    scene, absent = with_rows_on_one_absent_node(log_keep_entries=1_000)
    with patch.object(LastCopies, "step", AsyncMock()):
        absent.start()
        scene.run_ms(3_000)
        node, member = absent.node, replica_at(scene, absent)

        def is_dropped():
            """Look at the replica as if the meta log had taken its node out of the group."""
            with patch.object(replicas, "belongs", return_value=False), patch.object(replicas, "may_drop"):
                return node._controllers.replicas._is_settled(node.cluster.state.roster, member)

        def try_to_drop():
            node.context.runtime.run_in_turn(is_dropped)
            scene.run_ms(200)

        for _ in range(5):
            try_to_drop()
        assert not member.is_closed
    scene.until(lambda: bool(files_aside(absent)))
    for _ in range(5):
        if not member.is_closed:
            try_to_drop()
    assert member.is_closed


def intend_to_move_the_database(scene, node):
    source, parts = scene.owner(DATABASE), node.node.parts().node
    target = next(group for group in scene.data_groups() if group != source)
    intent = plan_of(intend_payload(source, target, [slot_of(DATABASE)]))
    node.run(parts.group_client.one(META_GROUP, intent, parts.context.write_deadline()), lambda *_: None)


@pytest.mark.long
@pytest.mark.parametrize(
    ("kept_entries", "has_flushed", "is_new"),
    [(1_000, True, False), (8, False, False), (1_000, False, True), (8, False, True)],
    ids=["log", "snapshot", "log of a new database", "snapshot of a new database"],
)
def test_a_replica_keeps_the_given_up_rows_aside_although_their_database_has_moved(kept_entries, has_flushed, is_new):
    # The move may begin before any node has reported the loss.
    with patch.object(LastCopies, "step", AsyncMock()):
        scene, absent = with_rows_on_one_absent_node(
            has_flushed=has_flushed, is_new=is_new, log_keep_entries=kept_entries
        )
        group = scene.owner(DATABASE)
        for _ in range(2):
            scene.write_until_the_log_is_dropped()
        intend_to_move_the_database(scene, scene.nodes[0])
        scene.run_ms(2_000)
        assert [False] == [record.copied for record in scene.newest_state().moves.records]
    scene.until(lambda: not scene.member(scene.nodes[0], group).store.schema.has_database(DATABASE))
    # The data group may reach the absent node long before the meta group does.
    with patch.object(LastCopies, "step", AsyncMock()):
        absent.start()
        scene.run_ms(3_000)
    behind = scene.member(scene.nodes[0], group).applied
    scene.until(lambda: scene.member(absent, group).applied >= behind)
    assert files_aside(absent)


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

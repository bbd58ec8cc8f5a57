"""DROP DATABASE with late calls, old meta logs, moves and backups (docs/internals/incarnations.md).

Each story raises `AssertionError` if a rule is broken. The last test plants a bug for each rule.
"""

from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

import pytest

from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.cluster.controllers.moves.controller import MoveController
from iotdb_cluster.cluster.controllers.purges import PurgeController
from iotdb_cluster.cluster.datagroup import entries
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped, Incarnations
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import OutcomeUnknown, SlotMoving
from iotdb_cluster.health import group_checks
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.databases import Databases
from iotdb_cluster.topology.moves import MoveStep
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.drop_scene import DEVICES, DURING, NEW, DropScene
from tests.sim.cluster.world import Violated
from tests.sim.drop_steps import begin, delete, finish

pytestmark = pytest.mark.slow


def rows_in(backup, database):
    return sum(file.rows for part in backup.databases.get(database, ()) for file in part.content.files)


@contextmanager
def held(owner, method, is_held):
    """A controller does nothing for the data groups that `is_held` chooses. It gets their member."""
    original = getattr(owner, method)

    def unless_held(controller, *arguments):
        if not is_held(next(each for each in arguments if isinstance(each, DataGroupMember))):
            original(controller, *arguments)

    with patch.object(owner, method, unless_held):
        yield


def held_purges(group):
    return held(PurgeController, "_enter", lambda member: member.group == group)


def test_a_purge_that_does_not_advance_is_a_problem_until_it_does(monkeypatch):
    monkeypatch.setattr(group_checks, "PURGE_STUCK_MS", 1_000)
    scene = DropScene().begin()
    home = scene.owner(scene.database)

    def problems():
        return [
            (each.kind, each.subject) for each in find_problems(HealthSurvey([n.node.report() for n in scene.nodes]))
        ]

    with held_purges(home):
        begin(scene.dropping, delete(scene.dropping, scene.database))
        scene.run_ms(500)
        assert [] == problems()
        scene.run_ms(1_000)
        assert [("purge_stuck", f"group data {home}")] == problems()
    scene.run_ms(500)
    assert [] == problems()


# -- late calls --------------------------------------------------------------------------------------------------------


def test_a_late_drop_leaves_the_next_database_alone():
    scene = DropScene().begin()
    with scene.held_call(MetaGroupMember, scene.is_drop):
        assert isinstance(scene.attempt(f"DROP DATABASE {scene.database}", scene.home), OutcomeUnknown)
        assert None is scene.drop()
        scene.write_all(NEW)
    assert (NEW,) == scene.times()


@pytest.mark.parametrize(
    "statement",
    [
        "INSERT INTO {}.line.d0(time, v) VALUES (2, 1.5)",
        "DELETE FROM {}.line.d0.v",
        "DELETE TIMESERIES {}.line.d0.v",
    ],
)
def test_a_late_change_has_no_effect_on_the_next_database(statement):
    scene = DropScene().begin()
    with scene.held_call(DataGroupMember, lambda plan: True):
        assert isinstance(scene.attempt(statement.format(scene.database), scene.dropping), OutcomeUnknown)
        assert None is scene.drop()
        scene.write_all(NEW)
    assert (NEW,) == scene.times()


def test_a_late_ttl_has_no_effect_on_the_next_database():
    scene = DropScene().begin()
    with scene.held_call(MetaGroupMember, lambda plan: scene.database.encode() in plan):
        assert isinstance(scene.attempt(f"SET TTL TO {scene.database} 1000ms", scene.home), OutcomeUnknown)
        assert None is scene.drop()
        scene.write_all(NEW)
    assert () == scene.dropping.node.cluster.state.ttls.entries


def test_a_late_write_does_not_bring_a_dropped_database_back():
    scene = DropScene().begin()
    with scene.held_call(DataGroupMember, lambda plan: True):
        assert isinstance(scene.attempt(scene.insert(DURING), scene.dropping), OutcomeUnknown)
        assert None is scene.drop()
    assert [] == scene.holders()


# -- old meta logs -----------------------------------------------------------------------------------------------------


def test_no_node_reads_a_database_once_its_drop_has_succeeded():
    scene = DropScene().begin()
    late = next(node for node in scene.nodes if node not in (scene.home, scene.dropping))
    scene.settle()
    with scene.old_meta_log(late):
        with held_purges(scene.owner(scene.database)):
            over = begin(scene.dropping, delete(scene.dropping, scene.database))
            scene.run_ms(scene.short_ms)
            assert not over or not len(scene.attempt(f"SELECT v FROM {scene.database}.line.d0", late))
        assert None is finish(scene, over)
        assert not scene.member(scene.home, scene.owner(scene.database)).store.schema.has_database(scene.database)
    assert () == scene.times(late)


@pytest.mark.parametrize("below", ["", ".line"])
def test_a_node_that_has_missed_a_drop_writes_and_deletes_in_the_next_database(below):
    scene = DropScene().begin()
    leaders = [scene.leader(scene.owner(scene.database + each)) for each in ("", below)]
    late = next(node for node in scene.nodes if node not in (scene.dropping, *leaders))
    writes, device = late.node.parts().writes, f"{scene.database}.line.d0"
    scene.settle()
    with scene.old_meta_log(late):
        assert None is scene.drop()
        scene.create(1, scene.database + below)
        scene.write_all(DURING)
        for number in range(1, DEVICES):
            assert None is scene.attempt(scene.insert(NEW, number), scene.dropping)
        row, deadline = encode_plan(InsertPlan(NEW, device, ("v",), ("1.5",))), late.node.context.write_deadline()
        written = begin(late, writes.execute(PlanKind.INSERT, device, row, deadline))
        deleted = begin(late, writes.delete_points([f"{scene.database}.line"], DURING, deadline))
        scene.run_ms(200)
    assert (None, None) == (finish(scene, written), finish(scene, deleted))
    assert (NEW,) == scene.times()


@pytest.mark.long
def test_a_drop_waits_for_a_group_that_is_down_and_keeps_the_name_until_then():
    scene = DropScene().begin(3)
    slow = scene.owner(scene.database)
    with held_purges(slow):
        outcome = scene.drop()
        assert isinstance(outcome, OutcomeUnknown)
        assert f"{scene.database} is dropped, but not yet deleted in data group {slow}." in outcome.message
        assert 0 == len(scene.attempt("SELECT v FROM root.**", scene.dropping))
        for path in (scene.database, f"{scene.database}.line"):
            assert isinstance(scene.attempt(f"CREATE DATABASE {path}", scene.dropping), SlotMoving)
        scene.create(3, "root.other")
        scene.restart_all()
        scene.settle()
        again = begin(scene.dropping, delete(scene.dropping, scene.database))
        scene.run_ms(100)
    assert None is finish(scene, again)
    scene.write_all(NEW)
    assert (NEW,) == scene.times()


def test_a_database_can_come_back_with_a_longer_and_a_shorter_path():
    scene = DropScene().begin(3)
    for time, (old, new) in enumerate([("", ".line"), (".line", "")], NEW):
        assert None is scene.drop(scene.database + old)
        scene.create(3, scene.database + new)
        scene.write_all(time)
        assert (time,) == scene.times()


def test_a_drop_frees_the_disk_and_leaves_no_state():
    scene = DropScene().begin(3)
    scene.sql("FLUSH")
    scene.settle()

    def files():
        directories = [
            (node, f"data/{each.group}/{scene.database}") for node in scene.nodes for each in node.node.groups
        ]
        return [name for node, directory in directories for name in node.disk.list_directory(directory)]

    assert files()
    began_us = scene.scheduler.now_us
    assert None is scene.drop()
    assert scene.scheduler.now_us - began_us < scene.knobs.heartbeat_interval_ms * 1_000, "a step waited for a timer"
    scene.run_ms(scene.short_ms)
    assert [] == files()
    assert Incarnations() == scene.dropping.node.cluster.state.incarnations


# -- moves -------------------------------------------------------------------------------------------------------------


def spreading(scene):
    """The database begins to move to all groups."""
    scene.sql(f"ALTER DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=3")


def is_empty_after_the_moves(scene, over):
    assert None is finish(scene, over)
    scene.balanced()
    assert [] == scene.holders(), "dropped points have stayed"
    scene.write_all(NEW)
    assert (NEW,) == scene.times()
    scene.rest()


@pytest.mark.long
@pytest.mark.parametrize(
    "step",
    [MoveStep.INSTALL, *(pytest.param(step, marks=pytest.mark.long) for step in (MoveStep.FENCE, MoveStep.OPEN))],
)
def test_a_drop_during_a_step_of_a_move(step):
    scene = DropScene().begin()
    spreading(scene)
    scene.until(lambda: any(scene.has_step(node, step) for node in scene.nodes))
    is_empty_after_the_moves(scene, begin(scene.dropping, delete(scene.dropping, scene.database)))


@pytest.mark.long
def test_a_purge_waits_for_a_move_that_is_copied():
    """Otherwise the target would report its purge first, and install the points afterwards."""
    scene = DropScene().begin(2)
    source, target = (region.group for region in scene.table.regions_of(scene.database))
    with held(MoveController, "check_data_group", lambda member: is_copied(scene)):
        scene.sql(f"ALTER DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=1")
        scene.until(lambda: is_copied(scene))
        (record,) = scene.dropping.node.cluster.state.moves.records
        assert {source, target} == {record.move.source, record.move.target}
    with held_purges(record.move.source):
        with held(MoveController, "check_data_group", lambda member: member.group == record.move.target):
            over = begin(scene.dropping, delete(scene.dropping, scene.database))
            scene.run_ms(scene.short_ms)
        scene.until(lambda: not scene.dropping.node.cluster.state.moves.records)
    is_empty_after_the_moves(scene, over)


@pytest.mark.long
def test_a_move_waits_for_a_purge():
    scene = DropScene().begin(2)
    with held(MoveController, "check_data_group", lambda member: True):
        scene.sql(f"ALTER DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=1")
        scene.until(lambda: bool(scene.dropping.node.cluster.state.moves.records))
    (record,) = scene.dropping.node.cluster.state.moves.records
    with held_purges(record.move.source):
        with held(MoveController, "check_data_group", lambda member: True):
            over = begin(scene.dropping, delete(scene.dropping, scene.database))
            scene.run_ms(scene.short_ms)
        scene.run_ms(3 * scene.short_ms)
    is_empty_after_the_moves(scene, over)


def is_copied(scene):
    return any(record.copied for record in scene.dropping.node.cluster.state.moves.records)


@pytest.mark.long
def test_a_group_does_not_end_before_it_has_purged():
    scene = DropScene(4).begin()
    group = scene.owner(scene.database)
    with held_purges(group):
        assert isinstance(scene.drop(), OutcomeUnknown)
        scene.remove(scene.home)
        scene.run_ms(5 * scene.short_ms)
        assert NodeId(group) in scene.table.identifiers
    scene.until(lambda: NodeId(group) not in scene.table.identifiers)
    scene.balanced()
    assert ([], {}) == (scene.holders(), scene.dropping.node.cluster.state.incarnations.purges)


# -- backups -----------------------------------------------------------------------------------------------------------


def test_a_backup_has_no_half_of_a_database_whose_drop_was_cut_short(tmp_path):
    scene = DropScene().begin(3)
    scene.settle()
    holders = len(scene.holders())
    begin(scene.dropping, delete(scene.dropping, scene.database))
    scene.until(lambda: len(scene.holders()) < holders)
    scene.crash(scene.dropping)
    scene.dropping.start()
    scene.settle()
    assert rows_in(BackupCalls(scene).back_up(tmp_path), scene.database) in (0, DEVICES)


def test_a_backup_leaves_out_a_database_that_was_dropped_and_created_between_its_parts(tmp_path):
    scene = DropScene().begin(3)
    source, offers = RunningCluster(BackupCalls(scene), {}), []
    new_offer = source._new_offer

    def after_a_drop(*arguments):
        if len(offers) == 1:
            assert None is scene.drop()
            scene.write_all(NEW)
        offers.append(new_offer(*arguments))
        return offers[-1]

    with patch.object(source, "_new_offer", after_a_drop):
        backup = BackupCalls(scene).back_up(tmp_path, source)
    assert scene.database not in {*backup.databases, *backup.state.databases}


# -- planted bugs ------------------------------------------------------------------------------------------------------

_after_drop = MetaState._after_drop


def drops_whatever_lives(state, dropped):
    return _after_drop(state, Dropped(dropped.database, state.incarnation_of(dropped.database) or dropped.incarnation))


async def answers_at_once(databases, dropped, deadline):
    """A DROP does not wait for its purge."""


late_write = partial(
    test_a_late_change_has_no_effect_on_the_next_database, "INSERT INTO {}.line.d0(time, v) VALUES (2, 1.5)"
)

BUGS = {
    "plans_name_no_incarnation": (entries, "check_incarnations", lambda *_: None, late_write),
    "drops_whatever_lives": (
        MetaState,
        "_after_drop",
        drops_whatever_lives,
        test_a_late_drop_leaves_the_next_database_alone,
    ),
    "answers_at_once": (
        Databases,
        "_wait_for_purges",
        answers_at_once,
        test_no_node_reads_a_database_once_its_drop_has_succeeded,
    ),
    "name_is_free_at_once": (
        MetaState,
        "purge_error",
        lambda *_: None,
        test_a_drop_waits_for_a_group_that_is_down_and_keeps_the_name_until_then,
    ),
    "purges_ignore_moves": (
        Incarnations,
        "due_purges",
        lambda self, *_: sorted(self.purges),
        test_a_purge_waits_for_a_move_that_is_copied,
    ),
    "moves_ignore_purges": (Incarnations, "holds_up", lambda *_: False, test_a_move_waits_for_a_purge),
}


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_still_applies(name):
    owner, attribute, replacement, _ = BUGS[name]
    FitCheck().setattr(owner, attribute, replacement)


@pytest.mark.long
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found(name):
    owner, attribute, replacement, story = BUGS[name]
    with patch.object(owner, attribute, replacement), pytest.raises((AssertionError, Violated)):
        story()

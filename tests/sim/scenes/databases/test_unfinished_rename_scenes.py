"""Deletions, pipes and lagging continuous queries beside a rename that is running or was interrupted."""

from contextlib import contextmanager
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from iotdb_cluster.apps.rename.renaming import Renaming
from iotdb_cluster.cluster.metagroup.renames import HOLD_MS
from iotdb_cluster.errors import NoLeader, OutcomeUnknown
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.guarded_deletions import GuardedDeletion
from iotdb_cluster.server.requests.statements.executor import Statements
from iotdb_cluster.server.requests.watches import DatabaseWatch
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.server.services.peers.raft import RaftService
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan
from iotdb_cluster.types.precision import GREATEST_TIME
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.query_scene import COARSE, COARSE_MS, FINE, FINE_MS
from tests.sim.cluster.rename_scene import KILLED, RenameScene, at_call, kill, run_rename
from tests.sim.cluster.two_sites import TwoSites

OLD, NEW = "root.raw.old", "root.raw.new"
BAD = -9999


def plant(*queries, nodes=1, **settings):
    """The good values lie in the first minute, and the bad ones in the third."""
    scene = RenameScene(nodes, **settings)
    scene.good = dict.fromkeys(range(scene.start, scene.start + COARSE_MS, FINE_MS), 1)
    scene.write("old", list(scene.good))
    scene.write("old", [scene.start + 2 * COARSE_MS, scene.start + 2 * COARSE_MS + FINE_MS], BAD)
    if queries:
        scene.run(*queries)
        scene.come_to_rest()
    return scene


def interrupt(scene, old=OLD, new=NEW, call="DELETE", occurrence=1):
    assert KILLED == run_rename(scene, old, new, before_call=at_call(call, kill, occurrence)).status


def unfinished(scene):
    return [(rename.old, rename.new) for rename in scene.newest_state().renames.unfinished]


def statement_for_both(scene, statement):
    """Run a statement that must be refused and change nothing, and return the one that the refusal proposes."""
    before = scene.points_below("root")
    outcome = start(scene, statement)
    scene.until(lambda: bool(outcome))
    assert before == scene.points_below("root")
    return outcome[0].message.partition("Name both paths: ")[2]


def start(scene, statement):
    """Begin a statement, and return the list in which its error or None arrives."""
    node, session, outcome = scene.nodes[0], new_session(), []
    parts = node.node.parts()
    statements = Statements(parts.node, parts.writes, Mock())
    change = statements.change(session, statement).carry_out(statements.parsed(statement, session))
    node.run(change, lambda _, error: outcome.append(error))
    return outcome


@contextmanager
def held_up(owner, method, is_meant=lambda *_: True):
    """The first call of a method that is meant waits until the yielded function is called."""
    original, resumed, calls = getattr(owner, method), Pending(), []

    async def waiting(*arguments, **options):
        if not calls and is_meant(*arguments):
            calls.append(arguments)
            await resumed
        return await original(*arguments, **options)

    with patch.object(owner, method, waiting):
        yield lambda: resumed.resolve(None)
    assert calls


@contextmanager
def lagging(scene, duration_ms):
    compute, resumes_at = ContinuousQueryRun.compute, scene.now + duration_ms

    async def late(run, pending):
        if scene.now < resumes_at:
            raise NoLeader("held up")
        return await compute(run, pending)

    with patch.object(ContinuousQueryRun, "compute", late):
        yield


# -- DELETE


@pytest.mark.parametrize(
    ("pattern", "added"),
    [
        (f"{OLD}.s", f"{NEW}.s"),
        (f"{NEW}.s", f"{OLD}.s"),
        (f"{OLD}.*", f"{NEW}.*"),
        (f"{OLD}.**", f"{NEW}.*"),
        ("root.*.new.s*", f"{OLD}.s*"),
        (f"{OLD}.level", f"{NEW}.s"),
    ],
)
@pytest.mark.parametrize("condition", [f"s = {BAD}", "time >= CUT"])
def test_a_delete_of_one_side_is_refused_with_the_statement_for_both(pattern, added, condition):
    scene = plant()
    scene.run(f"CREATE TIMESERIES {OLD}.t FLOAT", f"ALTER TIMESERIES {OLD}.s UPSERT ALIAS=level")
    interrupt(scene)
    condition = condition.replace("CUT", str(scene.start + COARSE_MS))
    for_both = statement_for_both(scene, f"DELETE FROM {pattern} WHERE {condition}")
    assert f"DELETE FROM {added}, {pattern} WHERE {condition}" == for_both
    scene.sql(for_both)
    scene.rename(OLD, NEW)
    assert (scene.good, []) == (scene.points(NEW), unfinished(scene))


@pytest.mark.parametrize("plan", [DeletePlan(GREATEST_TIME, OLD), DeleteTimeseriesPlan(f"{NEW}.s")])
def test_a_plan_on_the_cluster_port_cannot_delete_one_side_either(plan):
    scene = plant()
    scene.sql(f"CREATE TIMESERIES {OLD}.t FLOAT")
    interrupt(scene)
    node, before, errors = scene.nodes[0], scene.points_below("root"), []
    request, caller = structs.ExecutNonQueryReq(planBytes=encode_plan(plan)), SimpleNamespace(name="127.0.0.1:1")
    node.run(
        RaftService(node.node.parts(), Port.DATA).execute_non_query_plan(request, caller),
        lambda _, error: errors.append(error),
    )
    scene.until(lambda: bool(errors))
    assert before == scene.points_below("root")
    assert f"{OLD} is being renamed to {NEW}" in errors[0].message


def test_a_delete_of_a_series_without_a_counterpart_is_ordinary_work():
    scene = plant()
    scene.run(f"INSERT INTO {NEW}(time, own) VALUES (1, 1)", f"INSERT INTO {OLD}2(time, s) VALUES (1, 1)")
    interrupt(scene, call="mergeSchema")
    for path in (f"{NEW}.own", f"{OLD}2.s", f"{OLD}.s"):
        assert None is scene.attempt(f"DELETE FROM {path}", scene.nodes[0])


@pytest.mark.parametrize("call", ["WATCH", "WRITE", "DELETE"])
@pytest.mark.parametrize(("old", "new"), [(OLD, NEW), (f"{OLD}.s", f"{OLD}.t"), (OLD, "root.other.new")])
def test_a_point_that_the_command_has_read_before_a_delete_is_not_copied(call, old, new):
    scene = plant()
    new_series = new if new.endswith(".t") else f"{new}.s"
    delete = at_call(call, lambda: scene.sql(f"DELETE FROM {OLD}.s, {new_series} WHERE s = {BAD}"))
    scene.rename(old, new, before_call=delete)
    assert {(new_series[5:], time): 1 for time in scene.good} == scene.points_below("root")


def test_a_copy_that_a_node_has_accepted_before_a_delete_is_refused_after_it():
    scene = plant()
    with held_up(DatabaseWatch, "send_all", lambda _, plans, *rest: plans[0].device == NEW) as resume:

        def delete_soon():
            scene.scheduler.after(50_000, lambda: start(scene, f"DELETE FROM root.raw.*.s WHERE s = {BAD}"))
            scene.scheduler.after(500_000, resume)

        scene.rename(OLD, NEW, before_call=at_call("WRITE", delete_soon))
    assert scene.good == scene.points(NEW)


def test_a_delete_that_a_rename_overtakes_is_not_acknowledged():
    scene = plant(write_deadline_ms=60_000)
    with held_up(Writes, "delete_points") as resume:
        outcome = start(scene, f"DELETE FROM {OLD}.s WHERE time >= {scene.start + COARSE_MS}")
        scene.run_ms(100)
        interrupt(scene)
        resume()
        scene.until(lambda: bool(outcome))
    assert isinstance(outcome[0], OutcomeUnknown)
    assert f"was being renamed to {NEW}" in outcome[0].message


def test_a_delete_is_not_acknowledged_if_the_overtaking_rename_has_just_deleted_its_series():
    scene = plant(write_deadline_ms=60_000)
    with held_up(Writes, "delete_points") as delete, held_up(GuardedDeletion, "_check_not_overtaken") as confirm:
        outcome = start(scene, f"DELETE FROM {OLD}.s WHERE time >= {scene.start + COARSE_MS}")
        scene.run_ms(100)

        def before_call(name):
            if name == "DELETE":
                delete()
                scene.run_ms(100)
            elif name == "FINISH":
                kill()

        assert KILLED == run_rename(scene, OLD, NEW, before_call=before_call).status
        confirm()
        scene.until(lambda: bool(outcome))
    assert BAD in scene.points(NEW).values()
    assert isinstance(outcome[0], OutcomeUnknown)


def test_the_command_outlasts_the_hold_of_a_delete_that_hangs_and_that_delete_fails():
    scene = plant(write_deadline_ms=2 * HOLD_MS)
    interrupt(scene)
    with held_up(Writes, "delete_points") as resume:
        outcome = start(scene, f"DELETE FROM root.raw.*.s WHERE time >= {scene.start + COARSE_MS}")
        began_ms = scene.now
        scene.run_ms(100)
        scene.rename(OLD, NEW)
        assert scene.now - began_ms >= HOLD_MS - 1_000
        resume()
        scene.until(lambda: bool(outcome))
    assert isinstance(outcome[0], OutcomeUnknown)


def test_a_row_that_matches_under_only_one_of_its_paths_is_refused():
    scene = plant()
    scene.sql(f"INSERT INTO {OLD}(time, ok) VALUES ({scene.start}, 0)")
    interrupt(scene, f"{OLD}.s", f"{NEW}.s")
    before = scene.points_below("root")
    refusal = scene.attempt(f"DELETE FROM {OLD}.s, {NEW}.s WHERE ok = 0", scene.nodes[0])
    assert "Finish the rename first" in refusal.message
    assert before == scene.points_below("root")


def test_a_value_that_matches_only_before_its_copy_is_widened_is_refused():
    scene = RenameScene(1)
    scene.run(f"CREATE TIMESERIES {OLD}.s FLOAT", f"CREATE TIMESERIES {NEW}.s DOUBLE")
    scene.write("old", [scene.start], -999.9)
    interrupt(scene)
    refusal = scene.attempt(f"DELETE FROM {OLD}.s, {NEW}.s WHERE s = -999.9", scene.nodes[0])
    assert "Finish the rename first" in refusal.message


def test_the_remedy_for_values_that_have_come_to_differ_works():
    scene = plant()
    interrupt(scene)
    scene.write("old", [scene.start], 5)
    scene.sql("DELETE FROM" + scene.refusal(OLD, NEW).split("DELETE FROM")[1].splitlines()[0])
    scene.rename(OLD, NEW)
    assert scene.start not in scene.points(NEW)


# -- the end of a rename


@pytest.mark.parametrize(
    ("statement", "kept"),
    [
        (f"DELETE TIMESERIES {OLD}.**", "root.moved.new"),
        ("DROP DATABASE root.raw", "root.moved.new"),
        ("DELETE TIMESERIES root.moved.new.**", OLD),
        ("DROP DATABASE root.moved", OLD),
    ],
)
def test_deleting_one_side_ends_the_rename_and_keeps_the_other(statement, kept):
    scene = plant()
    interrupt(scene, new="root.moved.new")
    assert ["rename_unfinished"] == scene.problems("rename ")
    scene.sql(statement)
    assert ([], []) == (unfinished(scene), scene.problems("rename "))
    scene.sql(f"DELETE FROM {kept}.s WHERE s = {BAD}")
    assert scene.good == scene.points(kept)


def test_giving_up_a_rename_of_several_parts_keeps_all_old_series():
    scene = plant()
    scene.sql(f"INSERT INTO root.`raw@week`.old(time, s) VALUES ({scene.start}, 1)")
    before = scene.points_below("root")
    interrupt(scene, "root.raw", "root.moved")
    refusal = scene.attempt("DELETE TIMESERIES root.moved.**", scene.nodes[0])
    scene.sql(refusal.message.partition("To give the rename up, name all of its new series: ")[2])
    assert ([], before) == (unfinished(scene), scene.points_below("root"))


def test_a_series_that_a_partial_wildcard_leaves_out_is_no_side_of_the_rename():
    scene = plant()
    for device in ("older", "valve"):
        scene.write(device, [scene.start])
    scene.sql(f"INSERT INTO root.raw.valve(time, t) VALUES ({scene.start}, 1)")
    before = scene.points_below("root")
    interrupt(scene, "root.raw.old*.s", "root.raw.old*.t")
    scene.sql("DELETE TIMESERIES root.raw.old*.t")
    assert ([], before) == (unfinished(scene), scene.points_below("root"))


def test_a_running_command_stops_when_its_old_series_are_deleted():
    scene = plant()
    delete = at_call("WRITE", lambda: scene.sql(f"DELETE TIMESERIES {OLD}.**"))
    status, output = run_rename(scene, OLD, NEW, before_call=delete)
    assert (1, True, []) == (status, "the rename has ended" in output, unfinished(scene)), output


def test_a_deleted_new_series_does_not_come_back():
    scene = plant()
    scene.sql(f"CREATE TIMESERIES {OLD}.junk FLOAT")
    interrupt(scene)
    scene.sql(statement_for_both(scene, f"DELETE TIMESERIES {NEW}.junk"))
    assert [(OLD, NEW)] == unfinished(scene)
    scene.rename(OLD, NEW)
    assert [f"{NEW}.s"] == list(scene.schema())


@pytest.mark.parametrize(("old", "new"), [(NEW, OLD), (OLD, "root.raw.third")])
def test_another_rename_of_one_side_ends_the_rename(old, new):
    scene = plant()
    interrupt(scene)
    scene.rename(old, new)
    assert [] == unfinished(scene)


def test_a_rename_stays_unfinished_through_a_restart():
    scene = plant(nodes=3, log_keep_entries=1)
    interrupt(scene)
    scene.restart_all()
    scene.settle()
    assert statement_for_both(scene, f"DELETE FROM {NEW}.s")


# -- continuous queries and pipes


def check_results(scene):
    scene.come_to_rest()
    assert scene.good == scene.points(NEW) == scene.points("root.fine.new")
    assert {scene.start: len(scene.good)} == scene.points("root.coarse.new")
    assert [] == [path for path in scene.schema() if ".old." in path]


def test_a_rename_waits_for_queries_that_have_yet_to_follow_a_delete():
    scene = plant(FINE, COARSE)
    with lagging(scene, 30_000):
        scene.sql(f"DELETE FROM {OLD}.s WHERE s = {BAD}")
        scene.rename(OLD, NEW)
        check_results(scene)


def test_a_rename_does_not_wait_for_a_query_of_other_series():
    scene = plant(FINE.replace("root.raw.**", "root.raw.other"))
    with lagging(scene, 10**9):
        scene.sql(f"DELETE FROM {OLD}.s WHERE s = {BAD}")
        scene.rename(OLD, NEW)
    assert scene.good == scene.points(NEW)


@pytest.mark.parametrize(("call", "occurrence"), [("WRITE", 2), ("WRITE", 3), ("DELETE", 1), ("DELETE", 2)])
def test_a_delete_in_an_unfinished_rename_also_removes_the_copied_results(call, occurrence):
    """The command has copied the second tier, both tiers or everything, or has also deleted the old raw series."""
    scene = plant(FINE, COARSE)
    interrupt(scene, call=call, occurrence=occurrence)
    with lagging(scene, 10_000):
        scene.sql(f"DELETE FROM root.raw.*.s WHERE s = {BAD}")
        scene.rename(OLD, NEW)
        check_results(scene)


def test_a_result_that_only_the_old_path_has_got_does_not_outlast_a_delete():
    scene = plant(FINE, COARSE)
    scene.sql(f"DELETE FROM {OLD}.s WHERE s = {BAD}")
    delete_raw = Renaming._delete_raw

    def with_a_late_point(renaming, stage):
        scene.write("old", [scene.start + 5 * COARSE_MS], BAD)
        scene.come_to_rest()
        with lagging(scene, 10_000):
            delete_raw(renaming, stage)
            scene.sql(f"DELETE FROM {NEW}.s WHERE s = {BAD}")

    with patch.object(Renaming, "_delete_raw", with_a_late_point):
        scene.rename(OLD, NEW)
    check_results(scene)


def test_a_rename_waits_for_a_pipe_that_has_yet_to_send_a_delete():
    scene = plant()
    scene.database = "root.raw"
    sites = TwoSites(scene)
    sites.once(deletes=True)
    scene.sql(f"DELETE FROM {OLD}.s WHERE s = {BAD}")
    assert "the pipe ulm has yet to follow a DELETE" in scene.refusal(OLD, NEW)
    assert [] == unfinished(scene)
    sites.once(deletes=True)
    scene.rename(OLD, NEW)
    sites.once(deletes=True)
    assert 0 == run_rename(sites.centre, "root.ulm.old", "root.ulm.new").status
    assert scene.points_below("root.raw") == sites.centre.content()


def test_a_rename_waits_for_a_pipe_that_owes_a_delete_which_the_rename_has_overtaken():
    scene = plant(write_deadline_ms=60_000)
    scene.database = "root.raw"
    sites = TwoSites(scene)
    sites.once(deletes=True)
    with held_up(Writes, "delete_points") as resume:
        start(scene, f"DELETE FROM {OLD}.s WHERE time >= {scene.start + COARSE_MS}")
        scene.run_ms(100)

        def delete():
            resume()
            scene.run_ms(100)

        _, output = run_rename(scene, OLD, NEW, before_call=at_call("mergeSchema", delete))
    assert "the pipe ulm has yet to follow a DELETE" in output
    sites.once(deletes=True)
    scene.rename(OLD, NEW)
    sites.once(deletes=True)
    assert 0 == run_rename(sites.centre, "root.ulm.old", "root.ulm.new").status
    assert scene.points_below("root.raw") == sites.centre.content()


def test_a_pipe_waits_with_a_removal_until_the_rename_at_its_centre_has_ended():
    scene = plant()
    scene.database = "root.raw"
    sites = TwoSites(scene)
    sites.once(deletes=True)
    scene.rename(OLD, NEW)
    sites.once(deletes=True)
    interrupt(sites.centre, "root.ulm.old", "root.ulm.new")
    scene.sql(f"DELETE FROM {NEW}.s WHERE s = {BAD}")
    before = sites.centre.content()
    sites.play(iter([10]), deletes=True)
    assert before == sites.centre.content()
    assert 0 == run_rename(sites.centre, "root.ulm.old", "root.ulm.new").status
    sites.once(deletes=True)
    assert scene.points_below("root.raw") == sites.centre.content()

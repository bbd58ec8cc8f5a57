"""A write of results that arrives late does not bring back the result of a window that a DELETE has emptied."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import ChangeRunning, OutcomeUnknown
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.into.select_into import SelectInto
from iotdb_cluster.server.requests.regions import to_database
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import PlanKind, RefuseEarlierRunsPlan
from tests.sim.cluster.query_scene import FINE, FINE_MS, QueryScene

pytestmark = pytest.mark.slow

CATCH_UP_MS = 8_000


def with_results(nodes):
    scene = QueryScene(nodes)
    scene.write("d", [scene.start, scene.start + FINE_MS])
    scene.sql(FINE)
    scene.run_ms(CATCH_UP_MS)
    assert {scene.start: 1, scene.start + FINE_MS: 1} == scene.points("root.fine.d")
    return scene


def empty_window(scene, start):
    scene.sql(f"DELETE FROM root.raw.** WHERE time >= {start} AND time < {start + FINE_MS}")
    scene.run_ms(CATCH_UP_MS)


def outcome_of(scene, work):
    """Run a coroutine on the meta leader, and return its result or its error."""
    outcomes = []
    scene.leader().run(work, lambda value, error: outcomes.append(error or value))
    scene.until(lambda: bool(outcomes))
    return outcomes[0]


@contextmanager
def stalled_write(scene):
    """A run has passed its last check when the block begins, and sends its results when the block ends."""
    propose, held, go_on = GroupClient._propose, [], Pending()

    async def stalled(client, target, group, plans, deadline, **options):
        if client._guard is not None and group != META_GROUP and not held:
            held.append(plans)
            await go_on
            deadline = client._context.write_deadline()  # The clock of a paused machine stands still.
        return await propose(client, target, group, plans, deadline, **options)

    with patch.object(GroupClient, "_propose", stalled):
        scene.until(lambda: bool(held))
        yield
        go_on.resolve(None)
        scene.run_ms(CATCH_UP_MS)


@contextmanager
def delayed_write(scene):
    """A write of results has timed out when the block begins. It arrives when the block ends, and must be refused."""
    propose, held = GroupClient._propose, []

    async def delayed(client, target, group, plans, deadline, **options):
        if client._guard is not None and group != META_GROUP and not held:
            held.append((group, plans))
            raise OutcomeUnknown("no response in time")
        return await propose(client, target, group, plans, deadline, **options)

    with patch.object(GroupClient, "_propose", delayed):
        scene.until(lambda: bool(held))
    yield
    node = scene.leader().node.parts().node
    (refusal,) = outcome_of(scene, node.group_client.leader(*held[0], node.context.write_deadline()))
    assert isinstance(refusal, ChangeRunning)
    assert "come too late" in refusal.message


@pytest.mark.parametrize("window", [0, 5], ids=["a changed result", "a first result"])
def test_a_former_leader_does_not_bring_back_a_deleted_result(window):
    scene = with_results(nodes=3)
    start = scene.start + window * FINE_MS
    scene.write("d", [start + 1])
    with stalled_write(scene):
        former = scene.leader()
        former.pause()
        scene.run_ms(6_000)
        empty_window(scene, start)
        expected = scene.points("root.fine.d")
        assert start not in expected
        former.resume()
        scene.run_ms(2_000)
    assert expected == scene.points("root.fine.d")


@pytest.mark.parametrize("restarts", [False, True])
def test_a_delayed_write_of_the_same_leader_is_refused(restarts):
    scene = with_results(nodes=1)
    scene.write("d", [scene.start + 1])
    with delayed_write(scene):
        empty_window(scene, scene.start)
        if restarts:
            scene.sql("FLUSH")
            scene.restart_all()
            scene.run_ms(CATCH_UP_MS)
    assert {scene.start + FINE_MS: 1} == scene.points("root.fine.d")


def test_a_delayed_write_does_not_become_the_first_row_of_its_database():
    scene = QueryScene()
    scene.write("d", [scene.start])
    scene.sql(FINE)
    with delayed_write(scene):
        empty_window(scene, scene.start)
    assert {} == scene.points_below("root.fine")


@pytest.mark.parametrize("held_write", [stalled_write, delayed_write])
@pytest.mark.parametrize("is_first", [False, True])
def test_no_result_lands_after_the_query_is_dropped(held_write, is_first):
    scene = QueryScene() if is_first else with_results(nodes=1)
    scene.write("d", [scene.start + 1])
    if is_first:
        scene.sql(FINE)
    with held_write(scene):
        scene.sql("DROP CQ fine")
        before = scene.points_below("root.fine")
    assert before == scene.points_below("root.fine")


def test_a_run_that_has_written_a_row_cannot_write_a_late_one_of_the_same_form():
    scene = with_results(nodes=1)
    write, writes = SelectInto.write, []

    async def noted(into, pieces, columns):
        if any(piece.points for piece in pieces):
            writes.append((into, pieces, columns))
        return await write(into, pieces, columns)

    with patch.object(GroupClient, "guarded", lambda client, guard: client), patch.object(SelectInto, "write", noted):
        scene.write("d", [scene.start + 1])
        scene.run_ms(CATCH_UP_MS)
    empty_window(scene, scene.start)
    (refused,) = outcome_of(scene, write(*writes[0]))
    assert "come too late" in refused.error.message
    assert {scene.start + FINE_MS: 1} == scene.points("root.fine.d")


def test_only_a_run_with_a_delete_sends_an_additional_plan():
    scene = with_results(nodes=1)
    empty_window(scene, scene.start)
    with patch.object(ContinuousQueryRun, "_refuse_earlier_runs") as refuse:
        scene.write("d", [scene.start, scene.now])
        scene.run_ms(3 * FINE_MS)
    assert scene.sums("d", FINE_MS).keys() == scene.points("root.fine.d").keys()
    refuse.assert_not_called()


def test_a_query_goes_on_if_the_meta_log_has_gone_back_behind_its_target():
    scene = with_results(nodes=1)
    node = scene.leader().node.parts().node
    state = node.cluster.state
    plan = RefuseEarlierRunsPlan("root.fine", state.applied + 30)
    sending = to_database(node.cluster, node.group_client, state, "root.fine", plan, node.context.write_deadline())
    assert outcome_of(scene, sending) is True
    scene.write("d", [scene.start + 1])
    scene.run_ms(CATCH_UP_MS)
    assert "come too late" in scene.queries.queries[0].error
    scene.run_ms(30_000)
    assert scene.sums("d", FINE_MS) == scene.points("root.fine.d")
    assert ("", ()) == (scene.queries.queries[0].error, scene.queries.losses)


def test_no_caller_can_make_a_database_refuse_results():
    scene = QueryScene()
    scene.write("d", [scene.start])
    parts = scene.leader().node.parts()
    plan = encode_plan(RefuseEarlierRunsPlan("root.raw", 1 << 62))
    sending = parts.writes.execute(PlanKind.REFUSE_EARLIER_RUNS, "root.raw", plan, parts.node.context.write_deadline())
    assert "only a continuous query" in outcome_of(scene, sending).message

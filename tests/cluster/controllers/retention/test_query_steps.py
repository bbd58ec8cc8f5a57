"""Which step the controller lets a continuous query take."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers.continuous.controller import ROOM_RETRY_MS, ROOM_RETRY_SHARE, RunResult
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import Unsupported
from tests.apps.pipe.samples import OPTIONS
from tests.cluster.controllers.retention.rig import MINUTE_MS, SUMS, ControllerRig

RETRY_S = ROOM_RETRY_MS // 1_000
PUMP = WaitingResults(("root.plant.pump",), 3 * MINUTE_MS, "no room")


def test_a_node_that_leads_nothing_keeps_the_agreed_time_fresh_only_while_it_has_a_lag_to_report():
    with_pipe = MetaState(pipes=Pipes((Pipe(OPTIONS, "sender", 0),)))
    rigs = [ControllerRig(state, query=query, is_leader=False) for state, query in ((None, SUMS), (with_pipe, None))]
    rigs.append(ControllerRig(is_leader=False))
    for rig in rigs:
        rig.run()
    assert [1, 1, 0] == [rig.agreed_clock.refresh_if_old.await_count for rig in rigs]
    assert [] == rigs[0].runs


def test_a_window_is_computed_two_seconds_after_its_end():
    rig = ControllerRig(query=SUMS)
    rig.now_ms = 11 * MINUTE_MS
    rig.run(2)
    assert [] == rig.runs
    rig.run(3)
    assert ([range(10, 11)], 11 * MINUTE_MS) == (rig.runs, rig.query.first_pending)


def test_a_failed_run_leaves_its_windows_pending_and_its_error():
    rig = ControllerRig(query=SUMS)
    rig.now_ms += MINUTE_MS
    rig.outcome = fail
    rig.run()
    assert (str(Unsupported("not now")), 10 * MINUTE_MS) == (rig.query.error, rig.query.first_pending)


def fail(windows):
    raise Unsupported("not now")


def test_refused_results_leave_the_backlog_and_join_those_that_wait():
    rig = ControllerRig(query=SUMS._replace(waiting=PUMP))
    rig.now_ms += MINUTE_MS
    rig.outcome = lambda windows: RunResult(windows.stop, refused=WaitingResults(("root.plant.fan",), 10 * MINUTE_MS))
    rig.run()
    assert 11 * MINUTE_MS == rig.query.first_pending
    assert WaitingResults(("root.plant.fan", "root.plant.pump"), PUMP.first) == rig.query.waiting


@pytest.mark.parametrize("outcome", [fail, lambda windows: RunResult(windows.stop, refused=PUMP)])
def test_waiting_results_are_tried_again_after_a_pause_and_stay_while_they_are_not_stored(outcome):
    rig = ControllerRig(query=SUMS._replace(waiting=PUMP))
    rig.outcome = outcome
    rig.run(3 * RETRY_S)
    assert ([range(3, 10)] * 2, PUMP, 10 * MINUTE_MS) == (rig.runs, rig.query.waiting, rig.query.first_pending)


def test_a_long_attempt_lengthens_the_pause():
    rig = ControllerRig(query=SUMS._replace(waiting=PUMP))

    def slow_refusal(windows):
        rig.now_ms += 1_000
        return RunResult(windows.stop, refused=PUMP)

    rig.outcome = slow_refusal
    rig.run(RETRY_S + ROOM_RETRY_SHARE)
    assert 1 == len(rig.runs)
    rig.run(2)
    assert 2 == len(rig.runs)


def test_the_wait_begins_at_the_first_result_that_is_still_refused():
    rig = ControllerRig(query=SUMS._replace(waiting=PUMP))
    later = replace(PUMP, first=7 * MINUTE_MS)
    rig.outcome = lambda windows: RunResult(windows.stop, refused=later)
    rig.run(RETRY_S + 1)
    assert later == rig.query.waiting


def test_the_wait_ends_only_when_all_its_windows_were_computed_without_a_refusal():
    rig = ControllerRig(query=SUMS._replace(waiting=PUMP))
    rig.outcome = lambda windows: RunResult(min(windows.stop, windows.start + 4))
    rig.run(RETRY_S + 1)
    assert 7 * MINUTE_MS == rig.query.waiting_from
    rig.run()
    assert ([range(3, 10), range(7, 10)], None) == (rig.runs, rig.query.waiting)


def test_a_target_that_has_found_room_gets_its_earlier_results_although_others_still_wait():
    rig = ControllerRig(query=SUMS._replace(waiting=PUMP))
    rig.now_ms += MINUTE_MS
    fan = WaitingResults(("root.plant.fan",), 10 * MINUTE_MS)
    rig.outcome = lambda windows: RunResult(windows.stop, refused=fan, has_found_room=True)
    rig.run()
    assert (PUMP.first, fan) == (rig.query.first_pending, rig.query.waiting)

"""Refusals that only a rare race or mistake meets, and without which a pipe would lose points silently."""

from itertools import product
from unittest.mock import AsyncMock, Mock

import pytest

from iotdb_cluster.apps.pipe.resync import resync_of
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.metagroup.continuous.query import GuardedExpiry
from iotdb_cluster.cluster.metagroup.continuous.state import PlanOutdated
from iotdb_cluster.cluster.metagroup.continuous.steps import ExpiryAllowed, PointsChanged
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe, PipeView
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeAccepted, PipeAdvanced, PipeLinked, Resync, StepId
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.expired_rows import count_expired_points
from iotdb_cluster.errors import ChangeRunning, DiskNearlyFull, OutOfTtl
from iotdb_cluster.pending import drive
from iotdb_cluster.server.requests.pipes.centre import _fenced_state
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.pipes import Database, PipeRefused, Sender
from iotdb_cluster.types.series_ranges import RANGES_MAX, SeriesRanges
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, within
from tests.apps.pipe.samples import INCOMING, NOTES, OPTIONS, OUTGOING, ROWS, SOURCE, TARGET

NEXT_STEP = StepId(OUTGOING.name, OUTGOING.lease_id, OUTGOING.changes.round)


def test_an_expiry_is_refused_if_a_late_point_came_after_it_was_planned():
    caught_up = Pipes((Pipe(OPTIONS, "sender", 0, checks=Backlog()),))
    up_to_100 = ExpiryAllowed(GuardedExpiry(SOURCE.path, ((f"{SOURCE.path}.**", 100),)), b"basis")

    with_new_point = caught_up.after_changes(PointsChanged(SOURCE.path, (MarkedSpan(101, 101),)))
    assert with_new_point == with_new_point.after_expiry(up_to_100, ())

    with_late_point = caught_up.after_changes(PointsChanged(SOURCE.path, (MarkedSpan(100, 100),)))
    with pytest.raises(PlanOutdated, match="the pipe ulm has new work"):
        with_late_point.after_expiry(up_to_100, ())


def test_an_expiry_is_refused_if_a_series_was_left_out_after_it_was_planned():
    pipes = Pipes((Pipe(OPTIONS, "sender", 0, checks=Backlog(), notes=NOTES),))
    with pytest.raises(PlanOutdated, match="the pipe ulm has new work"):
        pipes.after_expiry(ExpiryAllowed(GuardedExpiry(SOURCE.path, ((f"{SOURCE.path}.**", 100),)), b"basis"), ())


@pytest.mark.parametrize(("devices", "names", "times"), [(1, 40, 40), (40, 40, 1), (RANGES_MAX + 1, 1, 1)])
def test_very_many_protected_ranges_are_joined_and_none_is_forgotten(devices, names, times):
    added = [
        ((f".d{device}", f"s{name}"), MarkedSpan(device + 2 * time, device + 2 * time))
        for device, name, time in product(range(devices), range(names), range(times))
    ]
    ranges = SeriesRanges().with_ranges(added)
    assert len(ranges) <= RANGES_MAX
    assert all(within(ranges.of(key), span) for key, span in added)
    assert (devices > RANGES_MAX) == bool(ranges.of((".other", "s0")))


def test_only_rows_that_have_expired_may_be_left_out():
    assert 6 + 3 == count_expired_points(ROWS, {0: OutOfTtl("too old"), 1: OutOfTtl("too old")})
    with pytest.raises(DiskNearlyFull):
        count_expired_points(ROWS, {0: OutOfTtl("too old"), 1: DiskNearlyFull("no room")})


def test_two_stations_cannot_share_a_name_at_the_centre():
    """Otherwise DROP PIPE for one station would stop the other, too."""
    centre = Pipes().after(PipeAccepted(INCOMING))
    namesake = INCOMING._replace(target=Database("root.other", b"target-2"))

    with pytest.raises(PipeRefused, match="has a pipe bonn with another target"):
        centre.after(PipeAccepted(namesake))


@pytest.mark.parametrize("outdated", [{"lease_id": b"former"}, {"round": 8}], ids=["former sender", "late step"])
def test_an_outdated_step_cannot_mark_times_as_sent(outdated):
    pipes = Pipes((OUTGOING,))
    all_sent = PipeAdvanced(NEXT_STEP, sent=OUTGOING.changes.taken)
    assert () == pipes.after(all_sent).named("ulm").changes.taken

    with pytest.raises(ChangeRunning, match="has made another step meanwhile, or has another sender"):
        pipes.after(all_sent._replace(id=NEXT_STEP._replace(**outdated)))


def test_no_delete_is_carried_to_a_replaced_target_until_it_has_been_compared():
    pipes = Pipes((OUTGOING,))

    same = pipes.after(PipeLinked(NEXT_STEP, Resync.ALL, TARGET.id, 18))
    assert OUTGOING.link.protected_ranges == same.named("ulm").link.protected_ranges

    replaced = pipes.after(PipeLinked(NEXT_STEP, Resync.ALL, b"target-2", 1))
    assert (ALL_TIMES,) == replaced.named("ulm").link.protected_ranges


def test_the_history_is_compared_again_when_a_series_is_no_longer_left_out():
    pipes = Pipes((OUTGOING,))

    still_left_out = pipes.after(PipeAdvanced(NEXT_STEP, left_out=OUTGOING.left_out))
    assert OUTGOING.checks.taken == still_left_out.named("ulm").checks.taken

    accepted = pipes.after(PipeAdvanced(NEXT_STEP, left_out=""))
    assert (ALL_TIMES,) == accepted.named("ulm").checks.taken


def test_an_old_copy_of_the_edge_may_not_overwrite_the_centre():
    """The centre is one checkpoint ahead if a sender has ended between the two sides. More means a later edge."""

    def resync_if_ahead_by(count):
        checkpoint = OUTGOING.link.checkpoint + count
        record = INCOMING._replace(name="ulm", source_created_ms=OUTGOING.created_ms, checkpoint=checkpoint)
        return resync_of(OUTGOING, SOURCE, PipeView(TARGET, 0, None, record), may_adopt=False)

    assert Resync.SINCE_CHECKPOINT is resync_if_ahead_by(1)
    with pytest.raises(PipeRefused, match="this edge is a copy or has gone back in time"):
        resync_if_ahead_by(2)


def test_the_centre_takes_changes_only_with_the_latest_fencing_token():
    state = MetaState(pipes=Pipes(incoming=(INCOMING,)))
    call = Mock(state_with=AsyncMock(return_value=state))

    def state_for(token):
        return drive(_fenced_state(call, Sender(TARGET, token)), MonotonicClock())

    assert state is state_for(INCOMING.fencing_token)
    with pytest.raises(ChangeRunning, match="has another sender"):
        state_for(b"former")

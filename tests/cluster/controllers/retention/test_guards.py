"""Rules without which expiry would delete points that are still wanted."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.expired_times import expired_until
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.spans import MarkedSpan
from tests.apps.pipe.samples import OPTIONS
from tests.cluster.controllers.retention.rig import SUMS

PLANT = OPTIONS.database
NOW_MS = 600_000
NOW_NS = NOW_MS * 1_000_000
TTL_MS = 60_000
LAST_EXPIRED = NOW_MS - TTL_MS - 1
STATE = MetaState(databases=(PLANT,), ttls=Ttls(((PLANT, TTL_MS),)), format=NEWEST_FORMAT)


def last_deleted(state, *, knows_changes):
    """The latest time up to which the next round of expiry deletes points of any device."""
    step = ExpiryHolds(state, PLANT, NOW_NS).step(knows_changes=knows_changes, max_wait_s=3_600, interval_ms=1_000)
    return max(time for _, time in step.expiry.allowed)


def test_a_point_that_is_exactly_as_old_as_the_time_to_live_stays():
    assert 899 == expired_until(wall_ns=1_000_000_000, ttl_ms=100, precision=Precision.MS)


def test_a_restored_time_to_live_does_not_replace_that_of_the_cluster():
    restored = STATE.ttls.with_missing([(PLANT, 5), ("root.other", 5)])
    assert {PLANT: TTL_MS, "root.other": 5} == dict(restored.entries)


def test_nothing_that_a_query_reads_expires_while_changes_are_unreported():
    caught_up = ContinuousQuery(
        name="sums",
        statement=f"CREATE CQ sums BEGIN SELECT sum(bar) INTO root.sums.press(bar) FROM {PLANT}.press GROUP BY(1m) END",
        user="root",
        identity=b"id",
        time_zone="UTC",
        created=0,
        look_back=0,
        reads=(f"{PLANT}.**",),
        writes=("root.sums.press.bar",),
        backlog=Backlog(taken=(MarkedSpan(NOW_MS, GREATEST_TIME),)),
    )
    state = replace(STATE, continuous_queries=ContinuousQueries((caught_up,)))
    assert LAST_EXPIRED == last_deleted(state, knows_changes=True)
    assert LEAST_TIME == last_deleted(state, knows_changes=False)


def test_nothing_that_a_pipe_reads_expires_while_changes_are_unreported():
    caught_up = Pipe(OPTIONS, "sender", 0, checks=Backlog())
    state = replace(STATE, pipes=Pipes((caught_up,)))
    assert LAST_EXPIRED == last_deleted(state, knows_changes=True)
    assert LEAST_TIME == last_deleted(state, knows_changes=False)


def step_with_waiting(devices, **options):
    """The query has caught up, but the results of these devices wait from the third minute on."""
    query = SUMS._replace(waiting=WaitingResults.of(devices, 180_000, ""))
    state = replace(STATE, continuous_queries=ContinuousQueries((query,)))
    options = {"knows_changes": True, "max_wait_s": 3_600, "interval_ms": 1_000, **options}
    return ExpiryHolds(state, PLANT, NOW_NS).step(**options)


def test_only_the_devices_whose_results_wait_for_room_are_held():
    step = step_with_waiting([f"{PLANT}.pump", "root.other.fan"])
    assert {PLANT: LAST_EXPIRED, f"{PLANT}.**": LAST_EXPIRED, f"{PLANT}.pump": 179_999} == dict(step.expiry.allowed)
    assert (("sums",), ()) == (step.expiry.waits_for, step.losses)


def test_thousands_of_waiting_devices_are_held_by_their_pattern_and_spare_their_neighbours():
    devices = [f"{PLANT}.pump", *(f"{PLANT}.part.n{number}.gauge" for number in range(3_000))]
    allowed = dict(step_with_waiting(devices).expiry.allowed)
    assert {f"{PLANT}.pump", f"{PLANT}.part.**"} == {rule for rule in allowed if allowed[rule] != LAST_EXPIRED}


def test_waiting_devices_of_very_many_databases_hold_all_of_them():
    step = step_with_waiting([PLANT, *(f"root.other{number}" for number in range(300))])
    assert {PLANT: 179_999, f"{PLANT}.**": 179_999} == dict(step.expiry.allowed)


@pytest.mark.parametrize("limit", [{"max_wait_s": 0}, {"is_disk_low": True}])
def test_a_wait_for_room_has_the_limits_of_any_wait_and_its_loss_names_the_device(limit):
    step = step_with_waiting([f"{PLANT}.pump"], **limit)
    assert {LAST_EXPIRED} == {time for _, time in step.expiry.allowed}
    assert (Loss("sums", LossCause.EXPIRED_UNREAD, f"{PLANT}.pump", 180_000, LAST_EXPIRED),) == step.losses

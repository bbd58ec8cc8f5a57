"""Rules without which expiry would delete points that are still wanted."""

from dataclasses import replace

from iotdb_cluster.cluster.controllers.retention.expiry import expired_until
from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.derived.continuous_queries import ContinuousQueries
from iotdb_cluster.cluster.metagroup.derived.continuous_query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.derived.pipe import Pipe
from iotdb_cluster.cluster.metagroup.derived.pipes import Pipes
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.backlog import Backlog, Span
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from tests.apps.pipe.samples import OPTIONS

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
        backlog=Backlog(taken=(Span(NOW_MS, GREATEST_TIME),)),
    )
    state = replace(STATE, continuous_queries=ContinuousQueries((caught_up,)))
    assert LAST_EXPIRED == last_deleted(state, knows_changes=True)
    assert LEAST_TIME == last_deleted(state, knows_changes=False)


def test_nothing_that_a_pipe_reads_expires_while_changes_are_unreported():
    caught_up = Pipe(OPTIONS, "sender", 0, checks=Backlog())
    state = replace(STATE, pipes=Pipes((caught_up,)))
    assert LAST_EXPIRED == last_deleted(state, knows_changes=True)
    assert LEAST_TIME == last_deleted(state, knows_changes=False)

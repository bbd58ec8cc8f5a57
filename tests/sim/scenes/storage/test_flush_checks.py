"""A group does not check for jobs after each single row. That delays no flush."""

import pytest

from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from tests.sim.cluster.oracle import Fate
from tests.sim.cluster.scene import Scene

pytestmark = pytest.mark.slow


@pytest.fixture
def checks(monkeypatch):
    """The bytes in memory at each check. Heartbeats are so rare that they cause none."""
    found, wants_flush = [], StoreJobs.wants_flush

    def watched(jobs, **options):
        found.append(jobs._state.active_bytes + jobs._state.frozen_bytes)
        return wants_flush(jobs, **options)

    monkeypatch.setattr(StoreJobs, "wants_flush", watched)
    return found


def quiet_node(**knobs):
    timers = {"heartbeat_interval_ms": 2_000, "election_timeout_min_ms": 6_000, "election_timeout_max_ms": 8_000}
    scene = Scene(1, databases=1, **timers, **knobs).boot()
    scene.write()
    (member,) = scene.nodes[0].node.groups
    return scene, member


def write_rows(scene, count):
    """Each row is sent as soon as the one before it is acknowledged."""

    async def write(client):
        for _ in range(count):
            assert Fate.ACKED is (await client.insert_row()).fate

    scene.do(write)


def test_few_rows_cause_few_checks_and_the_next_heartbeat_causes_one(checks):
    scene, member = quiet_node()
    checks.clear()
    write_rows(scene, 20)
    assert len(checks) <= 5
    scene.run_ms(2_500)
    assert member.store.memory_bytes == checks[-1]


@pytest.mark.parametrize("limit", [{"memtable_limit_bytes": 8_000}, {"log_keep_entries": 40}])
def test_single_rows_exceed_a_limit_by_a_few_rows_at_most(checks, limit):
    scene, member = quiet_node(**limit)
    row_bytes = member.store.memory_bytes
    write_rows(scene, 60)
    scene.run_ms(100)
    assert 0 < member.store.covered.index
    assert max(checks) <= 45 * row_bytes

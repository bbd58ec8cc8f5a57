"""Merges, ordering and summaries give way when memory is short, and wait if the node keeps dying during them."""

import pytest

from iotdb_cluster.server.node import ordering_keeper, summary_keeper
from iotdb_cluster.server.query.scan.summaries import upkeep
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.ordering.jobs import OrderingJob
from iotdb_cluster.system.machine_memory import PLENTY, Memory
from tests.sim.disk import SimulatedCrash
from tests.sim.scenes.membership.test_health_scenes import Operator, kinds
from tests.sim.scenes.storage.test_ordering_scenes import HISTORY, LIMITS, ROUND_MS, step_of
from tests.sim.stories.background import Flush, Spread
from tests.sim.stories.questions import Points
from tests.sim.stories.run import check
from tests.sim.stories.setup import Setup
from tests.sim.stories.writes import Write

pytestmark = pytest.mark.slow

SHORT = Memory(total_mb=2_048, available_mb=500)
DEVICES = tuple(f"d{number}" for number in range(8))
FOUR_FLUSHES = [step for time in range(4) for step in (Write("root.a", DEVICES, ("s INT32",), (time,)), Flush())]
CASES = {
    "compaction": (Setup(), FOUR_FLUSHES, CompactionJob, "_write_all"),
    "ordering": (Setup(limits=LIMITS), HISTORY, OrderingJob, "_write_all"),
    "summaries": (Setup(limits={"partition_cells": 24, "summary_files": 3}), HISTORY, upkeep, "build_summary"),
}


class WatchedWork:
    """Counts the completed jobs of one kind. While `is_deadly`, each of them kills its node."""

    def __init__(self, monkeypatch, work):
        self.setup, self.history, owner, name = CASES[work]
        self.is_deadly = False
        self.completed = 0
        function = getattr(owner, name)

        def watched(*arguments):
            if self.is_deadly:
                raise SimulatedCrash("out of memory")
            result = function(*arguments)
            self.completed += 1
            return result

        monkeypatch.setattr(owner, name, watched)


@pytest.fixture(autouse=True)
def short_rounds(monkeypatch):
    monkeypatch.setattr(ordering_keeper, "ROUND_MS", ROUND_MS)
    monkeypatch.setattr(ordering_keeper, "IDLE_MS", ROUND_MS)
    monkeypatch.setattr(summary_keeper, "IDLE_MS", ROUND_MS)


def set_memory(cluster, memory):
    for node in cluster.serving:
        node.node.context.large_queries.read_memory = lambda: memory


TAKE_MEMORY = step_of(lambda cluster: set_memory(cluster, SHORT))


def pauses_s(node, work):
    return [round(job.retry_in_ms / 1000) for job in node.node.report().failed_compactions if job.work == work]


def has_record(node, work):
    return node.disk.exists(f"unfinished-{work}")


@pytest.mark.parametrize("work", CASES)
def test_a_job_gives_way_at_the_reserve_and_runs_once_memory_is_back(monkeypatch, work):
    jobs = WatchedWork(monkeypatch, work)

    @step_of
    def free_memory(cluster):
        operator = Operator(cluster)
        found = operator.watch_until(lambda _: f"has paused background work ({work})" in operator.messages)
        assert {"compaction_failing"} == kinds(found)
        assert "had only the reserve of memory left" in operator.messages
        cluster.wait_until(lambda: pauses_s(cluster.node(0), work) > [10], "the pause does not grow")
        assert 0 == jobs.completed

        set_memory(cluster, PLENTY)
        cluster.wait_until(lambda: jobs.completed, "the job is not repeated")
        operator.watch_until_healthy()

    check(jobs.setup, TAKE_MEMORY, *jobs.history, Points("root.a"), free_memory, Points("root.a"))


def test_a_split_takes_the_files_of_a_merge_that_has_given_way():
    @step_of
    def wait_for_a_long_pause(cluster):
        cluster.run_ms(160_000)
        assert max(pauses_s(node, "compaction") for node in cluster.serving) > [120]

    @step_of
    def check_that_the_move_has_not_waited(cluster):
        assert not cluster.newest_state().moves.records
        assert 2 == sum(bool(list(member.store.files.data_files())) for member in cluster.replicas())
        assert cluster.scheduler.now_us < 250_000_000

    check(
        Setup(nodes=2),
        TAKE_MEMORY,
        *FOUR_FLUSHES,
        wait_for_a_long_pause,
        Spread(database="root.a", groups=2),
        check_that_the_move_has_not_waited,
        Points("root.a"),
    )


@pytest.mark.parametrize("work", CASES)
def test_a_job_waits_longer_after_each_death_from_the_second_on(monkeypatch, work):
    jobs = WatchedWork(monkeypatch, work)

    @step_of
    def die_three_times(cluster):
        node = cluster.node(0)
        jobs.is_deadly = True
        set_memory(cluster, PLENTY)
        for expected_s in ([], [20], [40]):
            cluster.wait_until(lambda: not node.is_alive, "the job does not begin")
            node.start()
            assert expected_s == pauses_s(node, work)

        operator = Operator(cluster)
        assert {"compaction_failing"} == kinds(operator.watch(35_000))
        assert "has died repeatedly during the same job" in operator.messages
        assert node.is_alive

        jobs.is_deadly = False
        cluster.wait_until(lambda: jobs.completed, "the job is not repeated")
        operator.watch_until_healthy()
        assert not has_record(node, work)

    check(jobs.setup, TAKE_MEMORY, *jobs.history, die_three_times, Points("root.a"))

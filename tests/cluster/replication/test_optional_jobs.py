"""Which ends of a job count as deaths, and what a node needs of its record of them."""

from contextlib import suppress
from random import Random
from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.replication.optional_jobs import MEMORY_CHECK_MS, OptionalJobs
from iotdb_cluster.errors import JobFailed
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.system.machine_memory import PLENTY, Memory
from tests.sim.disk import SimDisk, SimulatedCrash

GROUP = 7
RECORD = "unfinished-compaction"
SHORT = Memory(total_mb=2_048, available_mb=511)


class Node:
    def __init__(self):
        self.disk = SimDisk(Random(1))
        self.time_ms = 0
        self.memory = PLENTY
        self.deleted = ""
        self.start()

    def now_ms(self):
        return self.time_ms

    def start(self):
        self.jobs = OptionalJobs(Work.FOLDS, self.disk, self, lambda: self.memory)
        self.jobs.open(lambda group, path: path not in self.deleted)

    def merge(self, paths, group=GROUP):
        return self.jobs.attempt(group, [SimpleNamespace(directory_path=path) for path in paths])

    def die_in_merge(self, paths, group=GROUP):
        with suppress(SimulatedCrash), self.merge(paths, group):
            raise SimulatedCrash
        self.start()

    @property
    def paused(self):
        return "".join(sorted(self.jobs.paused(GROUP)))


@pytest.fixture
def node():
    return Node()


def test_deaths_in_different_jobs_pause_nothing(node):
    node.die_in_merge("ab")
    node.die_in_merge("cd")
    node.die_in_merge("ab", group=GROUP + 1)
    assert "" == node.paused


def test_a_job_with_one_more_input_is_the_same_job_even_after_others(node):
    node.die_in_merge("ab")
    with node.merge("xy"):
        assert not node.jobs.must_stop()
    node.die_in_merge("abc")
    assert "abc" == node.paused
    assert not node.jobs.must_wait()


def test_a_restart_during_the_pause_neither_ends_nor_doubles_it(node):
    node.die_in_merge("ab")
    node.die_in_merge("ab")
    node.start()
    node.time_ms += 19_999
    assert "ab" == node.paused
    node.time_ms += 1
    assert "" == node.paused


def test_a_start_forgets_a_job_once_all_its_inputs_are_gone(node):
    node.die_in_merge("ab")
    node.deleted = "a"
    node.die_in_merge("ab")
    assert "ab" == node.paused
    node.deleted = "ab"
    node.start()
    assert "" == node.paused
    assert [] == node.disk.files()


def test_a_failed_proof_is_no_death(node):
    with pytest.raises(JobFailed), node.merge("ab"):
        raise JobFailed("a point differs")
    assert [] == node.disk.files()


def test_a_planned_stop_neither_counts_as_a_death_nor_forgets_one(node):
    node.die_in_merge("ab")
    with node.merge("ab"):
        node.jobs.stop()
        assert node.jobs.must_stop()
    assert node.jobs.must_wait()
    node.start()
    assert "" == node.paused
    node.die_in_merge("ab")
    assert "ab" == node.paused


def test_other_jobs_wait_only_while_memory_is_still_short(node):
    node.memory = SHORT
    assert not node.jobs.must_wait()
    with node.merge("ab"):
        assert node.jobs.must_stop()
    assert node.jobs.must_wait()
    assert not node.jobs.must_stop(), "a split runs without an attempt"

    node.memory = PLENTY
    node.time_ms += MEMORY_CHECK_MS
    assert not node.jobs.must_wait()
    assert "ab" == node.paused


def test_any_damage_of_the_record_only_begins_the_count_again(node):
    node.die_in_merge("ab")
    node.die_in_merge("ab")
    record = node.disk.read(RECORD)
    for offset in range(len(record)):
        for damaged in (record[:offset], record[:offset] + bytes([record[offset] ^ 1]) + record[offset + 1 :]):
            node.disk.put(RECORD, damaged)
            node.start()
            assert "" == node.paused


def test_a_job_runs_although_its_record_does_not_fit_on_the_disk(node):
    node.disk.capacity_bytes = 0
    with node.merge("ab"):
        assert not node.jobs.must_stop()
        assert not node.disk.exists(RECORD)

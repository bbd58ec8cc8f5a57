"""Two replicas of a random log flush and merge at moments of their own, and copy from each other.

After each copy the receiver must have every point of the model, now and after all that follows.
"""

from collections import Counter
from random import Random

import pytest

from iotdb_cluster.storage.timeseries.history.periods import deletions_of, periods_of
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.periods import sum_of
from tests.storage.timeseries.replicas import Source, copy, replay
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.world import SETTINGS, World


class TwoReplicas(World):
    """`other` follows the log with a lag. After a copy the two swap their roles, so the model judges the receiver."""

    def __init__(self, random):
        super().__init__(random)
        self.other_disk = MemoryDisk()
        self.other = GroupStore.open(self.other_disk, "data/7", SETTINGS, lambda action: action())

    def install_elsewhere(self):
        """A copy takes the place of this step."""

    def filtered(self):
        """Other tests cover the readers."""

    def check(self):
        """The model is compared after each copy only, because that takes most of the time."""

    def let_other_follow(self, end):
        while self.other.applied.index < end:
            replay(self.other, self.log, min(end, self.other.applied.index + self.random.randint(1, 12)))
            self.flush(self.other)
            if self.random.random() < 0.5:
                finish(self.other.begin_compaction(may_fold=self.random.random() < 0.5))

    @staticmethod
    def flush(store):
        finish(store.begin_flush(EntryId(1, store.applied.index), b"context %d" % store.applied.index))

    def finish_job(self):
        while self.job is not None:
            self.go_on()

    def compare_checksums(self):
        self.finish_job()
        self.flush(self.store)
        self.let_other_follow(len(self.log))
        # It may have had all entries already, but the last ones only in memory.
        if self.other.covered != self.other.applied:
            self.flush(self.other)
        assert checksums(self.store) == checksums(self.other)

    def copy_to_other(self):
        self.finish_job()
        self.let_other_follow(len(self.log) - self.random.choice((0, 1, 2, 5, 20)))
        if self.random.random() < 0.7:
            self.flush(self.store)
        files = list(self.other._catalog.files)
        if files and self.random.random() < 0.3:
            path = self.random.choice(files).directory_path
            self.other_disk.write_durably(f"data/7/{path}", b"damaged")
            self.other.note_damage(path, "a test")
        fetched = copy(Source(self.store, self.disk), self.other, self.other_disk)
        self.happened["fetched bytes"] += fetched
        self.happened["kept bytes"] += self.other.space.file_bytes - fetched
        assert self.other.damage is None
        assert checksums(self.store) == checksums(self.other)
        replay(self.other, self.log)
        self.store, self.other = self.other, self.store
        self.disk, self.other_disk = self.other_disk, self.disk
        super().check()


def finish(job):
    if job is not None:
        job.run()
        job.finish()


def checksums(store):
    snapshot = store.snapshot()
    found = {}
    for database in snapshot.manifest.databases:
        periods = periods_of(database.files, deletions_of(database.path, snapshot.manifest.deletions))
        found[database.path] = sum_of(
            map(store.history.checksums_of(database.path, database.widened).computed, periods)
        )
    store.release(snapshot)
    return found


def play(seed, rounds):
    world = TwoReplicas(Random(seed))
    for _ in range(rounds):
        world.run(world.random.randint(3, 25))
        world.random.choice((world.copy_to_other, world.copy_to_other, world.compare_checksums))()
    return world.happened


@pytest.mark.slow
def test_a_copy_gives_all_points_of_the_source_and_keeps_files():
    happened = sum((play(seed, 6) for seed in range(2)), Counter())
    assert happened["kept bytes"] > 0 and happened["fetched bytes"] > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2, 22))
def test_many_random_histories(seed):
    play(seed, 12)

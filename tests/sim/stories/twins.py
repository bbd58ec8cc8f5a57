"""Copies between replicas without Raft. They need only one node, so a story can afford many."""

from dataclasses import dataclass, replace
from math import inf
from random import Random

from iotdb_cluster.storage.timeseries.history.periods import deletions_of, periods_of
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.periods import sum_of
from tests.sim.disk import SimDisk
from tests.sim.stories.background import Flush
from tests.sim.stories.cluster import Unhealthy
from tests.sim.stories.questions import compare
from tests.sim.stories.step import Step, needed
from tests.storage.timeseries.replicas import Source, copy


@dataclass(frozen=True)
class SwapWithTwin(Step):
    """A *twin* has the files that a store had some flushes ago. It copies what differs, and replaces the store."""

    lag: int = 1
    """The number of flushes that the twin has missed."""
    compacts: bool = False
    """If true, the twin first compacts its files. They then differ from those of the store, even for equal points."""
    is_damaged: bool = False

    @classmethod
    def draw(cls, dice):
        return cls(dice.choice((1, 1, 2, 3, 6)), dice.chance(0.3), dice.chance(0.3))

    @classmethod
    def suits(cls, setup):
        return setup.replicas == 1

    def play(self, run):
        cluster = run.cluster
        needed(cluster.setup.replicas == 1)
        cluster.heal()
        Flush().play(run)
        settings = replace(cluster.setup.store_settings, format=cluster.newest_state().format)
        for node in cluster.serving:
            directories = [f"data/{member.group}" for member in node.node.groups]
            cluster.kill(node)
            for directory in directories:
                earlier = run.earlier_files[node][-self.lag :][0]
                self._swap(run, node, directory, earlier, settings)
        cluster.heal()

    def _swap(self, run, node, directory, earlier_files, settings):
        disk = SimDisk(Random(0))
        for path, data in earlier_files.items():
            disk.put(path, data)
        twin = GroupStore.open(disk, directory, settings, _at_once)
        if self.compacts:
            _sweep(twin)
        if self.is_damaged and (files := list(twin.files.catalog.files)):
            file = node.draws.choice(files)
            run.meetings.note_files("repair", [file])
            path = file.directory_path
            disk.flip_somewhere(f"{directory}/{path}")
            twin.health.note_damage(path, "a story has flipped a bit")
        source = Source(GroupStore.open(node.disk, directory, settings, _at_once), node.disk)
        copy(source, twin, disk, directory=f"{directory}/staged")
        _compare_checksums(source.store, twin)
        twin.history.cache.save(spare_bytes=inf)
        node.disk.remove_directory(directory)
        for path in disk.files():
            if path.startswith(f"{directory}/"):
                node.disk.write_durably(path, disk.read(path))


def _at_once(work):
    work()


def _sweep(store):
    store.jobs.begin_sweep()
    while (job := store.jobs.begin_compaction(may_fold=True)) is not None:
        job.run()
        job.finish()
    if store.health.failed_jobs:
        raise Unhealthy(f"a job of a twin has failed: {store.health.failed_jobs}")


def _compare_checksums(source, twin):
    """Replicas with equal points must have equal checksums, or `status` would report a difference."""
    compare("the checksums after a copy", _checksums_of(source), _checksums_of(twin))


def _checksums_of(store):
    snapshot = store.snapshots.take()
    sums = {}
    for database in snapshot.manifest.databases:
        periods = periods_of(database.files, deletions_of(database.path, snapshot.manifest.deletions))
        checksums = store.history.checksums_of(database.path, database.widened)
        sums[database.path] = sum_of(map(checksums.computed, periods))
    store.snapshots.release(snapshot)
    return sums

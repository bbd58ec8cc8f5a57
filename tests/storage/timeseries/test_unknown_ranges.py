"""A copy takes the unknown ranges of its offer from other replicas, but only if they have the points of the offer."""

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.transfer.range_sources import RangeUnavailable, at_hand
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import PathNotFound
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.history.undecided import count_undecided
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, ExpirePlan, WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import GROUP, STAGED, STAGING, Source, context_of
from tests.storage.timeseries.test_copies import DAYS, DEVICES, day, files_of, replica
from tests.storage.timeseries.test_kept_aside import give_up_day
from tests.storage.timeseries.timeseries_disk import MemoryDisk


def lose_day(bench, number):
    """The checksums are lost, too, because nothing has saved them before this start."""
    (file,) = [file for file in files_of(bench) if file.min_time <= 100 * number <= file.max_time]
    bench.disk.remove(f"{DIRECTORY}/{file.directory_path}")
    bench.reopen()


def go_on(bench, *plans):
    bench.write(*plans)
    bench.flush()


class Group:
    """The leader has a file for each day, and the helper one for every two days."""

    def __init__(self):
        self.leader = replica(days_per_flush=1)
        self.helper = replica(days_per_flush=2)
        self.receiver = Bench(MemoryDisk(), StoreSettings())

    def copy(self, *, has_helper=True, outvoted=None, change_helper=lambda offer: offer):
        """Return the hash of the receiver's points after a start."""
        nodes = {2: Source(self.leader.store, self.leader.disk, 2), 3: Source(self.helper.store, self.helper.disk, 3)}
        peers = SimpleNamespace(read_file=lambda node, *rest: nodes[node.identifier].read_file(node, *rest))
        context, store = context_of(self.receiver.disk, peers), self.receiver.store

        async def run(offer, helpers):
            async with CopyAttempt(context, GROUP, store, offer, STAGED, [].append, helpers=helpers).staged() as result:
                store.jobs.install(result.manifest, result.staged)

        with nodes[2].offer() as of_leader, nodes[3].offer() as of_helper:
            offer = RemoteHistory.of(of_leader, nodes[2].list_periods)
            if outvoted is not None:
                offer = replace(offer, unknown=(UnknownRange("root.sg", *outvoted, UnknownCause.OUTVOTED),))
            helpers = [at_hand(change_helper(RemoteHistory.of(of_helper, nodes[3].list_periods)))] if has_helper else []
            drive(run(offer, helpers), MonotonicClock())
        self.receiver.reopen()
        return content_hash(self.receiver.store)


@pytest.mark.parametrize("later", ["leader", "helper"])
def test_a_helper_at_another_index_serves_a_range_that_has_not_changed(later):
    group = Group()
    for bench in (group.leader, group.helper):
        go_on(bench, DeletePlan(10**6, DEVICES[1]), day(DAYS))
    go_on(getattr(group, later), day(DAYS + 1), DeletePlan(105, DEVICES[0]), ExpirePlan("root.sg", 5))
    expected = content_hash(group.leader.store)
    lose_day(group.leader, 2)
    lose_day(group.helper, 4)
    assert expected == group.copy()


CHANGES = {
    "a write": day(2, value=7),
    "a write to another day of the helper's file": day(3, value=7),
    "a deletion": DeletePlan(205, DEVICES[0], 205),
    "a deleted series": DeleteTimeseriesPlan(f"{DEVICES[0]}.s"),
    "an expiry": ExpirePlan("root.sg", 203),
}


@pytest.mark.parametrize("later", ["leader", "helper"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_range_that_has_changed_between_both_indexes_is_not_taken(change, later):
    group = Group()
    lose_day(group.leader, 2)
    go_on(getattr(group, later), CHANGES[change])
    with pytest.raises(PathNotFound):
        group.copy()


def test_a_later_helper_does_not_serve_after_a_widening():
    """Its files may have values of a type that the series of the offer cannot hold."""
    group = Group()
    lose_day(group.leader, 2)
    go_on(group.helper, WidenPlan(f"{DEVICES[0]}.s", DataType.INT64, WidenStep.FINISH, ""))
    with pytest.raises(PathNotFound):
        group.copy()


def test_a_helper_with_another_incarnation_of_the_database_does_not_serve():
    """The database was dropped and created again. Its epochs say nothing about the one before it."""

    def with_next_incarnation(offer):
        databases = tuple(replace(each, incarnation=each.incarnation + 1) for each in offer.manifest.databases)
        return replace(offer, manifest=replace(offer.manifest, databases=databases))

    group = Group()
    expected = content_hash(group.leader.store)
    lose_day(group.leader, 2)
    with pytest.raises(PathNotFound):
        group.copy(change_helper=with_next_incarnation)
    assert expected == group.copy()


@pytest.mark.parametrize("value", [1, 7], ids=["equal", "other"])
def test_a_saved_checksum_decides_about_a_range_that_was_written_again(value):
    group = Group()
    expected = content_hash(group.leader.store)
    group.leader.store.history.cache.save(1 << 30)
    lose_day(group.leader, 2)
    go_on(group.helper, day(2, value))
    if value == 1:
        assert expected == group.copy()
    else:
        with pytest.raises(PathNotFound):
            group.copy()


def test_the_receiver_serves_itself():
    group = Group()
    group.receiver = replica(days_per_flush=3)
    go_on(group.leader, day(DAYS))
    expected = content_hash(group.leader.store)
    lose_day(group.leader, 1)
    lose_day(group.receiver, 4)
    assert expected == group.copy(has_helper=False)


def test_intact_rows_that_a_helper_has_given_up_are_replaced_only_with_a_note():
    """The receiver's intact file of day 3 lies in one range with its damaged file of day 2."""
    group = Group()
    group.receiver = replica(days_per_flush=1, disk=SimDisk(Random(1)))
    group.leader = replica(days_per_flush=2)
    for bench in (group.leader, group.receiver):
        lose_day(bench, 2)
    give_up_day(group.helper, 2)
    assert content_hash(group.helper.store) == group.copy()
    assert 1 == count_undecided(group.receiver.disk)


def test_a_range_that_nobody_has_installs_nothing_but_all_others_are_fetched():
    group = Group()
    lose_day(group.leader, 0)
    lose_day(group.helper, 0)
    with pytest.raises(PathNotFound):
        group.copy()
    staged = [path for path in group.receiver.disk.files if path.startswith(STAGING) and path.endswith(".parquet")]
    assert ((), DAYS - 1) == (files_of(group.receiver), len(staged))


def test_an_outvoted_range_without_files_is_not_empty():
    group = Group()
    go_on(group.helper, day(DAYS))
    go_on(group.leader, day(0))
    times = (100 * DAYS, 100 * DAYS)
    with pytest.raises(RangeUnavailable):
        group.copy(has_helper=False, outvoted=times)
    assert content_hash(group.helper.store) == group.copy(outvoted=times)


def test_the_checksum_of_an_outvoted_range_confirms_no_earlier_replica():
    """The leader has lost a write, so it has the points of a helper that has not got the write yet."""
    group = Group()
    go_on(group.leader, DeletePlan(250, DEVICES[0], 250))
    with pytest.raises(RangeUnavailable):
        group.copy(outvoted=(250, 250))

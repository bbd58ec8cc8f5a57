"""A file that may be the only copy of its points goes to the directory `damaged`, and replaces nothing there."""

from random import Random
from unittest.mock import Mock

import pytest

from iotdb_cluster.cluster.transfer.pull import PART_SUFFIX, ArrivedDamaged
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.storage.timeseries.history.periods import periods_of
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.types.backlog import Span
from iotdb_cluster.types.plans import SetStorageGroupPlan
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.test_copies import DAYS, Absence, day, files_of, replica


def dispute(*, has_links=True):
    """Two replicas that are known to differ on day 3, and the path of the follower's file of that day."""
    disk = SimDisk(Random(1))
    disk.has_links = has_links
    absence = Absence(disk)
    absence.miss(day(3, value=2))
    absence.follower.store.history.disputes.add("root.sg", [Span(300, 309)])
    return absence, f"{DIRECTORY}/{files_of(absence.follower)[1].directory_path}"


def kept_aside(disk):
    return {path: disk.read(path) for path in disk.files() if path.startswith("damaged/")}


def test_files_on_which_replicas_disagree_are_kept_aside():
    absence = Absence(disk=SimDisk(Random(1)))
    follower = absence.follower
    follower.write(day(3, value=2))
    follower.flush()
    disputed = list(periods_of(files_of(follower), ()))[1]
    follower.store.history.disputes.add("root.sg", [Span(300, 309)])
    follower.reopen()
    assert [2, 3] == absence.catch_up()
    assert sorted(file.name for file in disputed.files) == follower.disk.list_directory(f"damaged/{DIRECTORY}/root.sg")


def test_a_disputed_file_is_kept_once_beside_the_namesake_of_an_earlier_replica():
    absence, path = dispute()
    follower, disk = absence.follower, absence.follower.disk
    content = disk.read(path)
    disk.write_durably(f"damaged/{path}", b"of an earlier replica")
    source = Source(absence.leader.store, absence.leader.disk)
    with pytest.raises(OutcomeUnknown):
        copy(source, follower.store, disk, before_install=Mock(side_effect=OutcomeUnknown("no install")))
    copy(source, follower.store, disk)
    assert {f"damaged/{path}": b"of an earlier replica", f"damaged/2/{path}": content} == kept_aside(disk)


def test_other_databases_change_neither_what_is_fetched_nor_what_is_kept_aside():
    absence, path = dispute()
    follower = absence.follower
    follower.write(SetStorageGroupPlan("root.dropped"), SetStorageGroupPlan("root.equal"))
    follower.flush()
    absence.miss(SetStorageGroupPlan("root.equal"))
    assert [2, 3] == absence.catch_up()
    assert [f"damaged/{path}"] == list(kept_aside(follower.disk))


def test_a_disputed_file_that_somebody_has_removed_does_not_stop_the_copy():
    absence, path = dispute()
    follower = absence.follower
    source = Source(absence.leader.store, absence.leader.disk)
    read_file = source.read_file

    async def read_after_removal(*arguments):
        follower.disk.remove(path)
        return await read_file(*arguments)

    source.read_file = read_after_removal
    copy(source, follower.store, follower.disk)
    assert content_hash(absence.leader.store) == content_hash(follower.store)


def test_a_damaged_file_does_not_replace_a_namesake_that_was_kept_aside():
    bench = replica(days_per_flush=DAYS, disk=SimDisk(Random(1)))
    disk = bench.disk
    path = f"{DIRECTORY}/{files_of(bench)[0].directory_path}"
    disk.write_durably(f"damaged/{path}", b"of an earlier replica")
    disk.write_durably(path, b"damaged now")
    set_aside(disk, DIRECTORY)
    assert {f"damaged/{path}": b"of an earlier replica", f"damaged/2/{path}": b"damaged now"} == kept_aside(disk)


def test_a_dispute_that_is_named_while_files_are_pulled_counts():
    absence = Absence(disk=SimDisk(Random(1)))
    follower = absence.follower
    absence.miss(day(3, value=2))
    disputed = files_of(follower)[1]
    source = Source(absence.leader.store, absence.leader.disk)
    read_file = source.read_file

    async def read_after_dispute(*arguments):
        follower.store.history.disputes.add("root.sg", [Span(300, 309)])
        return await read_file(*arguments)

    source.read_file = read_after_dispute
    copy(source, follower.store, follower.disk)
    assert [disputed.name] == follower.disk.list_directory(f"damaged/{DIRECTORY}/root.sg")


@pytest.mark.parametrize("left", [b"", b"PAR1", bytes(100), bytes(100_000)], ids=["empty", "begun", "torn", "too long"])
def test_without_hard_links_a_disputed_file_is_copied_whatever_a_power_cut_has_left(left):
    absence, path = dispute(has_links=False)
    disk = absence.follower.disk
    content = disk.read(path)
    disk.write_durably(f"damaged/{path}{PART_SUFFIX}", left)
    absence.catch_up()
    assert {f"damaged/{path}": content} == kept_aside(disk)


def test_without_hard_links_a_disputed_file_that_has_decayed_stops_only_one_attempt():
    absence, path = dispute(has_links=False)
    follower, disk = absence.follower, absence.follower.disk
    source = Source(absence.leader.store, absence.leader.disk)
    read_file = source.read_file

    async def read_after_decay(*arguments):
        disk.put(path, bytes(disk.size(path)))
        return await read_file(*arguments)

    source.read_file = read_after_decay
    with pytest.raises(ArrivedDamaged):
        copy(source, follower.store, disk)
    assert path == follower.store.damage.path
    assert [2, 3] == absence.catch_up()

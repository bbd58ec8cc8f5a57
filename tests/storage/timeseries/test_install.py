"""After the install of a copy, a store goes on as if it had written the kept and the fetched files itself."""

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import STAGING, Source, copy
from tests.storage.timeseries.test_copies import DAYS, DEVICES, Absence, day, files_of, rewrite_all
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create


def apply_on_both(absence, *plans):
    absence.follower.index = absence.leader.index
    for bench in (absence.leader, absence.follower):
        bench.write(*plans)
        bench.flush()


def test_the_next_deletion_reaches_kept_and_fetched_files():
    """An install numbers the deletions anew, after those that the store has used."""
    absence = Absence()
    apply_on_both(absence, DeletePlan(5, DEVICES[0]), DeletePlan(10_000, DEVICES[1], 3))
    absence.miss(day(DAYS), DeletePlan(10_000, DEVICES[2]))
    assert [DAYS] == absence.catch_up()
    apply_on_both(absence, DeletePlan(10_000, DEVICES[3]))
    assert content_hash(absence.leader.store) == content_hash(absence.follower.store)


def test_the_next_deletion_reaches_a_fetched_file_that_an_earlier_one_has_spared():
    """The source has not surveyed its files since that deletion. So the install finds that it removes nothing."""
    absence = Absence()
    absence.miss(create("root.sg.idle.s", DataType.INT32), DeletePlan(10_000, "root.sg.idle"))
    leader, source, new = absence.leader, absence.follower, Bench(MemoryDisk(), StoreSettings())
    copy(Source(leader.store, leader.disk), source.store, source.disk)
    copy(Source(source.store, source.disk), new.store, new.disk)
    new.index = leader.index
    for bench in (leader, new):
        bench.write(DeletePlan(10_000, DEVICES[3]))
    assert content_hash(leader.store) == content_hash(new.store)


def test_a_missed_deletion_gives_back_the_room_of_kept_files():
    absence = Absence()
    absence.miss(DeletePlan(10_000, DEVICES[1]))
    assert [] == absence.catch_up()
    rewrite_all(absence.follower)
    assert 10 * DAYS * (len(DEVICES) - 1) == sum(file.rows for file in files_of(absence.follower))


def test_only_the_kept_files_with_a_new_deletion_need_another_survey():
    """Otherwise each return would open all files of the history."""
    absence = Absence()
    absence.miss(DeletePlan(305, DEVICES[1], 300))
    leader, follower = absence.leader, absence.follower
    assert 0 == copy(Source(leader.store, leader.disk), follower.store, follower.disk)
    assert [200] == [file.min_time for file in follower.store.files.data_files() if not file.is_surveyed]


def test_a_kept_file_that_turns_out_damaged_meanwhile_waits_for_the_next_copy():
    absence = Absence()
    absence.miss(day(DAYS))
    leader, follower = absence.leader, absence.follower
    kept = files_of(follower)[0].directory_path
    source = Source(leader.store, leader.disk)
    copy(
        source, follower.store, follower.disk, before_install=lambda: follower.store.health.note_damage(kept, "a test")
    )
    assert (leader.store.covered, {kept}) == (follower.store.covered, follower.store.health.damaged_paths)
    assert [0, 1] == absence.catch_up()


def test_a_staged_file_that_has_decayed_is_fetched_again():
    absence = Absence()
    absence.miss(day(DAYS))
    disk = absence.follower.disk

    def cut_staged_file():
        (name,) = disk.list_directory(f"{STAGING}/root.sg")
        del disk.files[f"{STAGING}/root.sg/{name}"][-1:]

    with pytest.raises(MalformedInput, match="damaged"):
        absence.catch_up(before_install=cut_staged_file)
    assert [DAYS] == absence.catch_up()


def test_a_fetched_file_that_decays_later_can_be_fetched_once_more():
    absence = Absence()
    absence.miss(day(DAYS))
    absence.catch_up()
    follower = absence.follower
    fetched = files_of(follower)[-1]
    follower.disk.write_durably(follower.data_paths[-1], b"decayed")
    follower.store.health.note_damage(fetched.directory_path, "a test")
    absence.catch_up()
    assert fetched.digest == files_of(follower)[-1].digest
    assert fetched.name != files_of(follower)[-1].name

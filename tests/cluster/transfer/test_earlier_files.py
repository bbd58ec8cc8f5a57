"""A new node links those files of the earlier one that have the source's points, and changes none of them."""

from random import Random

import pytest

from iotdb_cluster.errors import Busy
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.test_copies import DAYS, DEVICES, Absence, day, files_of, replica

EARLIER = "left-5/data/9"


class Rejoin(Absence):
    def __init__(self, *own_plans, days_per_flush=2):
        self.leader = replica(days_per_flush=1)
        earlier = replica(days_per_flush)
        for plan in own_plans:
            earlier.write(plan)
            earlier.flush()
        self.earlier_files = files_of(earlier)
        self.disk = SimDisk(Random(1))
        for path, data in earlier.disk.durable.items():
            self.disk.write_durably(path.replace(DIRECTORY, EARLIER), data)
        self.follower = Bench(self.disk, StoreSettings())

    def fetched_days(self):
        before = {path: self.disk.read(path) for path in self.disk.files() if path.startswith(EARLIER)}
        self.catch_up()
        assert before == {path: self.disk.read(path) for path in before}
        files = files_of(self.follower)
        new = [file for file in files if self.disk.read(f"{DIRECTORY}/{file.directory_path}") not in before.values()]
        return sorted({file.min_time // 100 for file in new})


def test_only_what_differs_is_fetched_and_an_only_copy_stays_where_it_is():
    rejoin = Rejoin(day(2, value=7), day(20))
    rejoin.miss(day(DAYS), DeletePlan(10_000, DEVICES[1]))
    assert [2, 3, DAYS] == rejoin.fetched_days()


def test_a_damaged_file_is_fetched_even_if_the_source_has_its_digest():
    rejoin = Rejoin(days_per_flush=1)
    rejoin.disk.flip(f"{EARLIER}/{rejoin.earlier_files[0].directory_path}", 20)
    with pytest.raises(Busy, match="damaged or missing"):
        rejoin.catch_up()
    assert [0] == rejoin.fetched_days()


def test_without_hard_links_the_second_attempt_fetches_everything():
    rejoin = Rejoin()
    rejoin.disk.has_links = False
    with pytest.raises(Busy, match="cannot link"):
        rejoin.catch_up()
    assert list(range(DAYS)) == rejoin.fetched_days()


def test_a_damaged_catalog_and_foreign_files_do_not_stop_the_copy():
    rejoin = Rejoin()
    rejoin.disk.flip(f"{EARLIER}/manifest", 200)
    rejoin.disk.write_durably("left-5.tar", b"archive")
    rejoin.disk.write_durably("left-5/data/notes", b"notes")
    assert list(range(DAYS)) == rejoin.fetched_days()

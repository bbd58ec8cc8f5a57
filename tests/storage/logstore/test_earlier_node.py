"""A directory passes to a new node, and keeps every file of the earlier one."""

from contextlib import closing, suppress
from itertools import count
from random import Random

from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.earlier_node import set_node_aside
from iotdb_cluster.storage.logstore.identity import Identity, IdentityStore, LocalAddress, encode_identity
from tests.sim.disk import SimDisk, SimulatedCrash

ADDRESS = LocalAddress("10.0.0.1", 9003, 40010, 55560)
EARLIER = Identity(7, ADDRESS, cluster_id=bytes(16))
SUCCESSOR = Identity(8, ADDRESS, joins=True)
FILES = {"identity": encode_identity(EARLIER), "raft/1.log": b"entries", "data/7/a/1.parquet": b"points"}


def fill(disk):
    for path, data in FILES.items():
        disk.write_durably(path, data)
    return disk


def kept_in(disk, aside):
    return {path: disk.read(f"{aside}/{path}") for path in FILES}


def test_the_files_of_each_earlier_node_get_a_directory_of_their_own(tmp_path):
    with closing(RealDisk(tmp_path)) as disk:
        names = [set_node_aside(fill(disk), earlier, SUCCESSOR) for earlier in (7, 7, None)]
        assert ["left-7", "left-7-1", "left-unknown"] == names
        assert [FILES] * 3 == [kept_in(disk, name) for name in names]
        assert (SUCCESSOR, False, False) == (IdentityStore(disk).load(), disk.exists("raft"), disk.exists("data"))


def test_another_identity_never_replaces_the_one_that_was_kept():
    disk = fill(SimDisk(Random(0)))
    set_node_aside(disk, 7, SUCCESSOR)
    disk.write_durably("identity", encode_identity(Identity(7, ADDRESS)))
    assert "left-7-1" == set_node_aside(disk, 7, SUCCESSOR)
    assert FILES == kept_in(disk, "left-7")


def test_a_power_cut_at_any_step_loses_no_file_and_never_leaves_a_directory_that_looks_new():
    for step in count(1):
        disk = fill(SimDisk(Random(step)))
        disk.crash_at(step)
        with suppress(SimulatedCrash):
            set_node_aside(disk, 7, SUCCESSOR)
            break
        disk.crash(power_loss=True)
        identity = IdentityStore(disk).load()
        assert identity in (EARLIER, SUCCESSOR)
        assert disk.exists("data") or not disk.exists("raft")
        if identity == EARLIER:
            assert "left-7" == set_node_aside(disk, 7, SUCCESSOR)
        assert FILES == kept_in(disk, "left-7")
    assert step > 10

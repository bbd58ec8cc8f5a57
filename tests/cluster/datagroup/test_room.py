"""Work that can wait never makes a disk low while that would end the wait of an expiry."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.datagroup.flushing.room import DiskRoom
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.helpers.sizes import MIB


def room_with(free_mb, may_expiry_wait):
    context = SimpleNamespace(
        settings=Settings(disk_reserve_mb=100),
        disk=SimpleNamespace(free_bytes=lambda: free_mb * MIB),
        clock=SimpleNamespace(now_ms=lambda: 0),
        may_expiry_wait=may_expiry_wait,
    )
    return DiskRoom(context, 1, is_flush_stuck=lambda: False)


@pytest.mark.parametrize(
    ("may_expiry_wait", "free_mb", "room_mb"),
    [(False, 1_000, 950), (False, 40, 0), (True, 1_000, 750), (True, 240, 0), (True, 200, 0), (True, 199, 149)],
)
def test_the_room_of_a_copy_with_a_reserve_of_100_mb(may_expiry_wait, free_mb, room_mb):
    assert room_mb * MIB == room_with(free_mb, may_expiry_wait).copy_room_bytes()


@pytest.mark.parametrize(
    ("may_expiry_wait", "free_mb", "room_mb"), [(False, 400, 300), (True, 400, 150), (True, 200, 0), (True, 40, 30)]
)
def test_the_room_of_a_snapshot_that_is_smaller_than_the_own_files(may_expiry_wait, free_mb, room_mb):
    assert room_mb * MIB == room_with(free_mb, may_expiry_wait).bytes_for_smaller_snapshot()

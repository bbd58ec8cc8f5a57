"""The ballast keeps space, and gives a write on a full disk what it needs."""

import errno
import os

import pytest

from iotdb_cluster.system.ballast import BALLAST_DIRECTORY, BALLAST_FILE, SLACK_BYTES, Ballast, free_bytes_of_node
from iotdb_cluster.types.helpers.sizes import MIB
from tests.thread_patches import patch_for_this_thread


def write_file(path, size):
    """These bytes take space even on a file system that compresses, or ignores `fallocate`."""
    with open(path, "wb") as file:
        file.write(os.urandom(size))
        os.fsync(file.fileno())


@pytest.fixture
def ballast(tmp_path):
    (tmp_path / BALLAST_DIRECTORY).mkdir()
    for number in range(4):
        write_file(tmp_path / BALLAST_DIRECTORY / str(number), MIB)
    return Ballast(tmp_path)


def failing(*numbers):
    errors = list(numbers)

    def write():
        if errors:
            raise OSError(errors.pop(0), "refused")
        return "written"

    return write


def test_a_write_takes_only_what_it_needs(ballast):
    assert "written" == ballast.with_room(failing(errno.ENOSPC), MIB)
    assert 3 * MIB - SLACK_BYTES == ballast.size()


def test_a_write_that_exceeds_a_quota_gets_room_too(ballast):
    assert "written" == ballast.with_room(failing(errno.EDQUOT))
    assert 4 * MIB - SLACK_BYTES == ballast.size()


def test_a_write_fails_once_the_ballast_is_used_up(ballast):
    with pytest.raises(OSError, match="refused"):
        ballast.with_room(failing(*[errno.ENOSPC] * 9))
    assert 0 == ballast.size()


def test_a_write_is_not_repeated_after_another_error(ballast):
    with pytest.raises(OSError, match="refused"):
        ballast.with_room(failing(errno.EIO))
    assert 4 * MIB == ballast.size()


def test_a_sparse_copy_does_not_count_as_free_space(tmp_path):
    with open(tmp_path / BALLAST_FILE, "wb") as file:
        file.truncate(64 * MIB)
    assert Ballast(tmp_path).size() < MIB


def test_it_never_takes_the_last_free_space(ballast, monkeypatch):
    monkeypatch.setattr(ballast.beside, "reported_bytes", lambda: SLACK_BYTES)
    assert ballast.grow_to(64 * MIB)
    assert 4 * MIB == ballast.size()


@pytest.fixture
def quota(monkeypatch):
    """Grants allocations of `quota["bytes"]` in all, while `statvfs` reports the whole disk."""
    limit = {"bytes": 0}
    allocate = os.posix_fallocate

    def limited(descriptor, offset, count):
        if count > limit["bytes"]:
            raise OSError(errno.EDQUOT, "refused")
        limit["bytes"] -= count
        allocate(descriptor, offset, count)

    patch_for_this_thread(monkeypatch, os, "posix_fallocate", limited)
    return limit


def test_after_a_refusal_only_the_ballast_counts_as_free(ballast):
    assert ballast.free_bytes() > 100 * MIB
    ballast.with_room(failing(errno.EDQUOT), MIB)
    assert ballast.beside.is_overstated
    assert 3 * MIB == ballast.free_bytes()


def test_a_refusal_that_statvfs_has_foretold_leaves_it_trusted(ballast, monkeypatch):
    monkeypatch.setattr(ballast.beside, "reported_bytes", lambda: 0)
    ballast.with_room(failing(errno.ENOSPC))
    assert not ballast.beside.is_overstated


def test_a_probe_finds_the_room_under_a_quota_and_then_its_end(ballast, quota, tmp_path):
    quota["bytes"] = 11 * MIB
    ballast.probe(32 * MIB)
    assert 11 * MIB == ballast.beside.free_bytes()
    assert [BALLAST_DIRECTORY] == os.listdir(tmp_path)

    quota["bytes"] = 32 * MIB
    ballast.probe(32 * MIB)
    assert not ballast.beside.is_overstated


def test_a_write_that_our_own_probe_has_displaced_takes_no_ballast(ballast):
    write = failing(errno.EDQUOT)
    probes = [MIB]

    def write_beside_a_probe():
        if probes:
            ballast.probe(probes.pop())
        return write()

    assert "written" == ballast.with_room(write_beside_a_probe)
    assert (4 * MIB, False) == (ballast.size(), ballast.beside.is_overstated)


def test_without_granted_space_a_write_gets_its_room_before_its_sync_can_fail(ballast, quota):
    ballast.probe(32 * MIB)
    assert 2 * MIB == ballast.with_room(ballast.size, MIB)


def test_a_ballast_that_cannot_grow_has_met_the_quota_and_leaves_some_room(ballast, quota):
    quota["bytes"] = 2 * MIB
    assert ballast.grow_to(64 * MIB)
    assert (5 * MIB, 6 * MIB) == (ballast.size(), ballast.free_bytes())


def refuse_syncs(monkeypatch):
    def refuse(*_, **__):
        raise OSError(errno.EDQUOT, "refused")

    patch_for_this_thread(monkeypatch, os, "fsync", refuse)


def test_a_fast_writer_under_the_same_quota_gets_only_what_the_node_has_given_up(ballast, quota, monkeypatch):
    """No allocation is granted, because the writer takes all free space at once."""
    refuse_syncs(monkeypatch)
    assert ballast.give_up(MIB)
    assert 3 * MIB == ballast.size()


@pytest.mark.parametrize("can_shorten", [True, False])
def test_the_file_of_an_earlier_release_counts_and_goes_first(ballast, tmp_path, monkeypatch, can_shorten):
    write_file(tmp_path / BALLAST_FILE, 3 * MIB)
    if not can_shorten:
        refuse_syncs(monkeypatch)
    assert ballast.give_up(MIB)
    assert (6 * MIB, 4 if can_shorten else 6) == (ballast.size(), len(os.listdir(tmp_path / BALLAST_DIRECTORY)))


def test_a_piece_that_somebody_has_deleted_is_allocated_again(ballast, tmp_path):
    (tmp_path / BALLAST_DIRECTORY / "1").unlink()
    assert 3 * MIB == ballast.size()
    assert ballast.grow_to(5 * MIB)
    assert list("01234") == sorted(os.listdir(tmp_path / BALLAST_DIRECTORY))


def test_a_file_system_that_cannot_allocate_gets_no_ballast_and_is_trusted_again(ballast, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EOPNOTSUPP, "not supported")

    patch_for_this_thread(monkeypatch, os, "posix_fallocate", refuse)
    assert not ballast.grow_to(64 * MIB)
    ballast.with_room(failing(errno.ENOSPC))
    ballast.probe(32 * MIB)
    assert not ballast.beside.is_overstated


def test_a_confined_process_counts_the_ballast_without_listing_it(tmp_path, monkeypatch):
    def refuse(path):
        raise PermissionError(path)

    assert Ballast(tmp_path).grow_to(3 << 20)
    monkeypatch.setattr("iotdb_cluster.system.free_space.FreeSpace.free_bytes", lambda self: 7)
    with monkeypatch.context() as confined:
        confined.setattr("os.listdir", refuse)
        assert 7 + (3 << 20) == free_bytes_of_node(tmp_path)

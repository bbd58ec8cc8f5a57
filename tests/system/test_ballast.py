"""The ballast keeps space, and gives a write on a full disk what it needs."""

import errno
import os

import pytest

from iotdb_cluster.system.ballast import BALLAST_FILE, SLACK_BYTES, Ballast
from iotdb_cluster.types.sizes import MIB


@pytest.fixture
def ballast(tmp_path):
    # These bytes take space even on a file system that compresses, or ignores `fallocate`.
    with open(tmp_path / BALLAST_FILE, "wb") as file:
        file.write(os.urandom(4 * MIB))
        os.fsync(file.fileno())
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
    monkeypatch.setattr(ballast, "free_beside", lambda: SLACK_BYTES)
    assert ballast.grow_to(64 * MIB)
    assert 4 * MIB == ballast.size()

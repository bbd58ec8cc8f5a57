"""The test of whether a node uses a directory."""

import errno
import fcntl
import os
from contextlib import closing

from iotdb_cluster.storage.logstore.disk import LOCK_FILE, RealDisk, is_in_use


def test_the_lock_can_be_tested_on_nfs(tmp_path, monkeypatch):
    real_lock = fcntl.flock

    def lock_as_on_nfs(file, operation):
        if operation & fcntl.LOCK_EX and fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            raise OSError(errno.EBADF, "Bad file descriptor")
        real_lock(file, operation)

    monkeypatch.setattr(fcntl, "flock", lock_as_on_nfs)
    with closing(RealDisk(tmp_path)):
        assert is_in_use(tmp_path / LOCK_FILE)
    assert not is_in_use(tmp_path / LOCK_FILE)

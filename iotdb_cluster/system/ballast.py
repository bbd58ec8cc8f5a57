"""A file that keeps a part of `disk_reserve_mb` for the node, so that no other program can take it.

A node must write before it can free space: a DELETE goes into the log, and a flush replaces the manifest. So a write
that finds the disk full shortens the ballast, and is repeated. It takes only what it needs, because the program that
has filled the disk may still run. The file has no content, and may be missing or have any size.
"""

import errno
import os
from collections.abc import Callable
from pathlib import Path
from threading import Lock
from typing import TypeVar

BALLAST_FILE = "ballast"
NO_SPACE = (errno.ENOSPC, errno.EDQUOT)

SLACK_BYTES = 1 << 20
"""The ballast leaves so much free, for the records of the file system, and for small files such as the process id."""

_STAT_BLOCK_BYTES = 512
_T = TypeVar("_T")


class Ballast:
    """The ballast of a node's directory. For any thread; only the process that has locked the directory changes it."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._path = root / BALLAST_FILE
        self._lock = Lock()

    def size(self) -> int:
        """The space that it holds. A sparse copy of the file holds none, whatever its length."""
        try:
            status = self._path.stat()
        except FileNotFoundError:
            return 0
        return min(status.st_size, status.st_blocks * _STAT_BLOCK_BYTES)

    def free_beside(self) -> int:
        """The bytes that an ordinary user may still write to this file system, as `df` shows them."""
        status = os.statvfs(self._root)
        return status.f_bavail * status.f_frsize

    def free_bytes(self) -> int:
        """The bytes that the node may still write."""
        return self.free_beside() + self.size()

    def is_needed_for(self, count: int) -> bool:
        return self.free_beside() < count + SLACK_BYTES

    def with_room(self, action: Callable[[], _T], count: int = 0) -> _T:
        """Run an action that writes about `count` bytes. Repeat it while it lacks space, and some ballast is left."""
        while True:
            try:
                return action()
            except OSError as error:
                if error.errno not in NO_SPACE or not self.give_up(count + SLACK_BYTES):
                    raise

    def give_up(self, count: int) -> bool:
        """Free up to so many bytes. False if none were left."""
        with self._lock:
            size = self.size()
            if not size:
                return False
            with self._path.open("r+b", buffering=0) as file:
                file.truncate(max(0, size - count))
                # ext4 gives freed blocks to other files only after it has committed its journal.
                os.fsync(file.fileno())
            return True

    def grow_to(self, wanted: int) -> bool:
        """Take free space until it has this size, or only the slack is left. False if the file system cannot."""
        with self._lock:
            size = min(wanted, self.free_bytes() - SLACK_BYTES)
            if size <= self.size():
                return True
            try:
                self._allocate(size)
            except OSError as error:
                if error.errno in (errno.EOPNOTSUPP, errno.EINVAL):
                    return False
                # Another program may have taken the space meanwhile. The next call tries again.
                if error.errno not in NO_SPACE:
                    raise
                return True
            # Some file systems, such as ZFS, report success and keep nothing.
            return self.size() >= size

    def _allocate(self, size: int) -> None:
        descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            os.posix_fallocate(descriptor, 0, size)
        finally:
            os.close(descriptor)

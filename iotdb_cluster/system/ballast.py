"""A file that keeps a part of `disk_reserve_mb` for the node, so that no other program can take it.

A node must write before it can free space: a DELETE goes into the log, and a flush replaces the manifest. So a write
that finds the disk full shortens the ballast, and is repeated. It takes only what it needs, because the program that
has filled the disk may still run. The file has no content, and may be missing or have any size.
"""

import os
from collections.abc import Callable
from pathlib import Path
from threading import RLock
from typing import TypeVar

from iotdb_cluster.system.free_space import CANNOT_ALLOCATE, NO_SPACE, FreeSpace

BALLAST_FILE = "ballast"

SLACK_BYTES = 1 << 20
"""The ballast leaves so much free, for the records of the file system, and for small files such as the process id."""

_PIECE_BYTES = 1 << 20
"""The ballast is allocated in such pieces, because btrfs frees an extent only when all of it is cut off."""

_STAT_BLOCK_BYTES = 512
_T = TypeVar("_T")


class Ballast:
    """The ballast of a node's directory. For any thread; only the process that has locked the directory changes it."""

    def __init__(self, root: Path) -> None:
        self.beside = FreeSpace(root)
        """The free space without the ballast."""
        self._path = root / BALLAST_FILE
        self._lock = RLock()
        self._probe_count = 0

    def size(self) -> int:
        """The space that it holds. A sparse copy of the file holds none, whatever its length."""
        try:
            status = self._path.stat()
        except FileNotFoundError:
            return 0
        return min(status.st_size, status.st_blocks * _STAT_BLOCK_BYTES)

    def free_bytes(self) -> int:
        """The bytes that the node may still write."""
        return self.beside.free_bytes() + self.size()

    def is_needed_for(self, count: int) -> bool:
        return self.beside.free_bytes() < count + SLACK_BYTES

    def with_room(
        self, action: Callable[[], _T], count: int = 0, before_repeat: Callable[[], None] = lambda: None
    ) -> _T:
        """Run an action that writes about `count` bytes. Repeat it while it lacks space, and some ballast is left.

        `before_repeat` raises if the action must not be repeated.
        """
        if self.beside.is_overstated:
            self._take_in_advance(count)
        while True:
            probe_count = self._probe_count
            try:
                return action()
            except OSError as error:
                if error.errno not in NO_SPACE or not self._make_room(count, probe_count):
                    raise
            before_repeat()

    def _take_in_advance(self, count: int) -> None:
        """A file server may accept a write without room, and refuse its sync. Then it is too late to make room."""
        if self.is_needed_for(count):
            self.give_up(count + SLACK_BYTES)
        self.beside.note_change(-count)

    def _make_room(self, count: int, probe_count: int) -> bool:
        """An action was refused. True if it may succeed now."""
        with self._lock:
            if probe_count != self._probe_count:
                return True  # Our own probe may have held the space.
            self.beside.note_refusal(count + SLACK_BYTES)
            has_room = self.give_up(count + SLACK_BYTES)
            self.beside.note_change(-count)
            return has_room

    def probe(self, most_bytes: int) -> None:
        """Run `FreeSpace.probe`. A write that is refused meanwhile waits for its end, and is repeated."""
        with self._lock:
            self.beside.probe(most_bytes)
            self._probe_count += 1

    def give_up(self, count: int) -> bool:
        """Free up to so many bytes. False if none were left."""
        with self._lock:
            size = self.size()
            if not size:
                return False
            self._shorten_to(max(0, size - count) // _PIECE_BYTES * _PIECE_BYTES)
            self.beside.note_change(size - self.size())
            return True

    def _shorten_to(self, size: int) -> None:
        try:
            with self._path.open("r+b", buffering=0) as file:
                file.truncate(size)
                # ext4 gives freed blocks to other files only after it has committed its journal.
                os.fsync(file.fileno())
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            # At its quota, btrfs refuses to shorten a file, but still deletes it.
            self._path.unlink()
            self._allocate(size)

    def grow_to(self, wanted: int) -> bool:
        """Take free space until it has this size, or only the slack is left. False if the file system cannot."""
        with self._lock:
            before = self.size()
            size = min(wanted, self.free_bytes() - SLACK_BYTES)
            if size <= before:
                return True
            try:
                is_granted = self._allocate(size)
            except OSError as error:
                if error.errno in CANNOT_ALLOCATE:
                    return False
                raise
            if not is_granted:
                self.beside.note_refusal(SLACK_BYTES)
                self.give_up(SLACK_BYTES)
                return True
            self.beside.note_change(before - size)
            # Some file systems, such as ZFS, report success and keep nothing.
            return self.size() >= size

    def _allocate(self, size: int) -> bool:
        """Let the file grow to this size. False if the file system has refused some of it."""
        try:
            with open(os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644), "r+b", buffering=0) as file:
                length = file.seek(0, os.SEEK_END)
                # The holes of a sparse copy may be anywhere.
                start = length if length == self.size() else 0
                for offset in range(start, size, _PIECE_BYTES):
                    os.posix_fallocate(file.fileno(), offset, min(_PIECE_BYTES, size - offset))
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            return False
        return True

"""The ballast: placeholder files that keep a part of `disk_reserve_mb` for the node, so that no other program can take
it.

A node must write before it can free space: a DELETE goes into the log, and a flush replaces the manifest. So a write
that finds the disk full deletes pieces of the ballast, and is repeated. It takes only what it needs, because the
program that has filled the disk may still run. That is why the ballast is not one file: at its quota, btrfs refuses to
shorten a file, but still deletes one. The pieces have no content, and may be missing or have any size.
"""

import itertools
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from threading import RLock

from iotdb_cluster.system.free_space import CANNOT_ALLOCATE, NO_SPACE, FreeSpace

BALLAST_DIRECTORY = "ballast-pieces"

BALLAST_FILE = "ballast"
"""The single placeholder file of releases before 0.8.0. It counts as ballast, and is used up first."""

SLACK_BYTES = 1 << 20
"""The space that the ballast (the files that reserve disk space) leaves free, for the file system's records, and for
small files such as the process id.
"""

_PIECE_BYTES = 1 << 20
_PIECES_OF_ONE_SIZE = 128
"""The number of ballast files after which their size doubles.

So even a large reserve has few files, and each is a small part of it.
"""

_STAT_BLOCK_BYTES = 512


class Ballast:
    """The files that reserve disk space in a node's directory.

    Any thread may use this object, but only the process that has locked the directory changes the files.
    """

    def __init__(self, root: Path) -> None:
        self.beside = FreeSpace(root)
        """The free space without the ballast."""
        self._directory = root / BALLAST_DIRECTORY
        self._old_file = root / BALLAST_FILE
        self._listing: tuple[int, Mapping[int, int]] | None = None
        """The time of the directory's last change, and the size of each ballast file at that time, by number."""
        self._lock = RLock()
        self._probe_count = 0

    def size(self) -> int:
        """Return the disk space that the ballast holds. A sparse copy of a file holds none, whatever its length."""
        return _held_bytes(self._old_file) + sum(self._pieces().values())

    def free_bytes(self) -> int:
        """Return the bytes that the node may still write, including those that the ballast holds."""
        return self.beside.free_bytes() + self.size()

    def is_needed_for(self, count: int) -> bool:
        return self.beside.free_bytes() < count + SLACK_BYTES

    def with_room[T](
        self, action: Callable[[], T], count: int = 0, before_repeat: Callable[[], None] = lambda: None
    ) -> T:
        """Run an action that writes about `count` bytes, and repeat it while it fails for lack of disk space.

        Before each repetition, some of the reserved space (the ballast) is freed, unless a probe of the free space may
        have caused the failure. When no ballast is left to free, the error is raised. `before_repeat` raises if the
        action must not be repeated.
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
        """Free ballast before a write that needs it.

        A file server may accept a write without having the space, and refuse its sync. Then it is too late to free any.
        """
        if self.is_needed_for(count):
            self.give_up(count + SLACK_BYTES)
        self.beside.note_change(-count)

    def _make_room(self, count: int, probe_count: int) -> bool:
        """Free ballast after an action was refused for lack of space. Return True if the action may succeed now."""
        with self._lock:
            if probe_count != self._probe_count:
                return True  # Our own probe may have held the space.
            self.beside.note_refusal(count + SLACK_BYTES)
            has_room = self.give_up(count + SLACK_BYTES)
            self.beside.note_change(-count)
            return has_room

    def probe(self, most_bytes: int) -> None:
        """Test how much space the file system really grants (`FreeSpace.probe`).

        A write that is refused meanwhile waits for the end of the test, and is repeated.
        """
        with self._lock:
            self.beside.probe(most_bytes)
            self._probe_count += 1

    def give_up(self, count: int) -> bool:
        """Free about `count` bytes of the ballast. Return False if no ballast was left."""
        with self._lock:
            before = self.size()
            if not before:
                return False
            wanted = max(0, before - count)
            self._shorten_old_file(before - wanted)
            surplus = self.size() - wanted
            for number, held in sorted(self._pieces().items(), reverse=True):
                if surplus > 0:
                    (self._directory / str(number)).unlink(missing_ok=True)
                    surplus -= held
            self._listing = None
            self._commit_deletions()
            self.beside.note_change(before - self.size())
            return True

    def _pieces(self) -> Mapping[int, int]:
        """Return the space that each ballast file holds, by its number.

        The result is cached until the directory changes.
        """
        try:
            changed_ns = self._directory.stat().st_mtime_ns
            listing = self._listing
            if listing is None or listing[0] != changed_ns:
                with self._lock:
                    names = [name for name in os.listdir(self._directory) if name.isdecimal()]
                    listing = changed_ns, {int(name): _held_bytes(self._directory / name) for name in names}
                    self._listing = listing
        except FileNotFoundError:
            return {}
        return listing[1]

    def _commit_deletions(self) -> None:
        """Sync the ballast's directory, because ext4 reuses freed blocks only after it has committed its journal."""
        if not self._directory.exists():
            return
        descriptor = os.open(self._directory, os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.fsync(descriptor)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
        finally:
            os.close(descriptor)

    def _shorten_old_file(self, count: int) -> None:
        held = _held_bytes(self._old_file)
        if not held:
            return
        # btrfs frees an extent only when all of it is cut off.
        size = max(0, held - count) // _PIECE_BYTES * _PIECE_BYTES
        try:
            with self._old_file.open("r+b", buffering=0) as file:
                file.truncate(size)
                os.fsync(file.fileno())
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self._old_file.unlink()
            self._allocate(self.size() + size)

    def grow_to(self, wanted: int) -> bool:
        """Grow the ballast to this size, or until only `SLACK_BYTES` are free.

        Return False if the file system does not support reserving space. If it only lacks the space, return True.
        """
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
        """Add files until the ballast has this size. False if the file system has refused some of it."""
        pieces = self._pieces()
        missing = size - self.size()
        try:
            self._directory.mkdir(exist_ok=True)
            number = 0
            while missing > 0:
                held = pieces.get(number, 0)
                length = min(_PIECE_BYTES << (number // _PIECES_OF_ONE_SIZE), held + missing)
                if held < length:
                    _allocate_file(self._directory / str(number), length)
                    missing -= length - held
                number += 1
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            return False
        finally:
            self._listing = None
        return True


def _allocate_file(path: Path, length: int) -> None:
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    try:
        os.posix_fallocate(descriptor, 0, length)
    finally:
        os.close(descriptor)


def free_bytes_of_node(root: Path) -> int:
    """Return the free disk space of a node, including the space that its ballast files reserve.

    Unlike `Ballast.free_bytes`, this works in a confined process, which may look a file up but not list a directory.

    The files are numbered, and only the highest numbers are added and deleted. Files after a missing number do not
    count.
    """
    pieces = itertools.takewhile(Path.exists, (root / BALLAST_DIRECTORY / str(number) for number in itertools.count()))
    return FreeSpace(root).free_bytes() + _held_bytes(root / BALLAST_FILE) + sum(map(_held_bytes, pieces))


def _held_bytes(path: Path) -> int:
    try:
        status = path.stat()
    except FileNotFoundError:
        return 0
    return min(status.st_size, status.st_blocks * _STAT_BLOCK_BYTES)

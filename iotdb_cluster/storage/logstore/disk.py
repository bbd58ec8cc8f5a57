"""Access to the files of one directory, such as that of a node or a backup. One process at a time may write to it."""

import ctypes
import errno
import fcntl
import mmap
import os
import re
import shutil
import stat
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, cast

from iotdb_cluster.errors import StartRefused, StorageFailure
from iotdb_cluster.storage.logstore.paths import TEMPORARY_SUFFIX, checked_path
from iotdb_cluster.system.ballast import SLACK_BYTES, Ballast
from iotdb_cluster.system.free_space import NO_SPACE
from iotdb_cluster.system.lookups import status_of
from iotdb_cluster.system.new_files import sync_directory
from iotdb_cluster.types.disk import Bytes, DirectorySize

LOCK_FILE = "lock"
PRIVATE_DIRECTORY = "raft"
"""The directory of the log, which only its owner may read because it holds password hashes.

Everybody may read the data files.
"""
MANY_FILES = 1_000
"""The number of files in a directory above which a start syncs the whole file system instead of each file.

Years of data would otherwise need very many syncs.
"""
_NEW_FILE = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
_GROWING_FILE = os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC
_NO_LINKS = frozenset({errno.EPERM, errno.EACCES, errno.EXDEV, errno.EMLINK, errno.EOPNOTSUPP, errno.ENOSYS})
_LEAST_PROBE_BYTES = 4 * SLACK_BYTES


@contextmanager
def _as_storage_failure(operation: str, path: str) -> Iterator[None]:
    """Turn errors of the system into `StorageFailure`, except for a missing file."""
    try:
        yield
    except FileNotFoundError:
        raise
    except OSError as error:
        raise StorageFailure(operation, path, error) from error


def _write_all(descriptor: int, data: Bytes, at: int) -> None:
    """Write all of `data` at a position. One call may write less than it is given."""
    written = os.pwrite(descriptor, data, at)
    if written == len(data):
        return
    rest = memoryview(data)
    while written < len(rest):
        written += os.pwrite(descriptor, rest[written:], at + written)


def _sync_path(path: Path | str, flags: int) -> None:
    descriptor = os.open(path, flags | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _sync_file_system(directory: str) -> bool:
    """Sync the whole file system of a directory. False if that has failed, or if the system has no such call."""
    sync = getattr(ctypes.CDLL(None), "syncfs", None)
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        return sync is not None and sync(descriptor) == 0
    finally:
        os.close(descriptor)


class RealAppendFile:
    """A file opened for appending. After a failure only `close` works.

    Otherwise a second sync could succeed although the first one lost the pages (Rebello et al., USENIX ATC 2020).
    """

    def __init__(self, path: str, descriptor: int, witness: int, size: int, ballast: Ballast) -> None:
        """Wrap an open file. `witness` is a second descriptor of the same file, opened before the first write."""
        self._path = path
        self._ballast = ballast
        self._descriptor = descriptor
        self._witness = witness
        self._size = size
        self._filled_to = os.fstat(descriptor).st_size
        self._failed = False

    def write(self, data: Bytes) -> None:
        self._guarded("write", lambda: self._write_at(data, self._size))
        self._size += len(data)

    def _write_at(self, data: Bytes, position: int) -> None:
        write = partial(_write_all, self._descriptor, data, position)
        self._ballast.with_room(write, len(data), before_repeat=self._check_earlier_writes)

    def _check_earlier_writes(self) -> None:
        """Sync the file through its second descriptor, and so raise if an earlier write has failed.

        A network file system may report the failure of an earlier write as the result of a later write. Repeating the
        later write would hide that failure, and so would a sync of the same descriptor. But Linux reports such a
        failure once to each opening of a file, and the second descriptor (the witness) has not been told yet.
        """
        os.fdatasync(self._witness)

    def write_durably(self, data: Bytes) -> None:
        """Append all of `data` and sync it, by one system call where the system supports that.

        Between two system calls this thread would wait for the interpreter lock.
        """
        self._guarded("write", lambda: self._ballast.with_room(partial(self._write_synced, data), len(data)))
        self._size += len(data)

    def _write_synced(self, data: Bytes) -> None:
        written = 0
        flag = getattr(os, "RWF_DSYNC", None)
        if flag is not None:  # a Python that was built for old systems has none, for example that of conda-forge
            try:
                written = os.pwritev(self._descriptor, (data,), self._size, flag)
            except OSError as error:
                if error.errno != errno.EOPNOTSUPP:
                    raise
        if written < len(data):
            _write_all(self._descriptor, memoryview(data)[written:], self._size + written)
            os.fdatasync(self._descriptor)

    def sync(self) -> None:
        self._guarded("sync", lambda: os.fdatasync(self._descriptor))

    def size(self) -> int:
        return self._size

    def bytes_ahead(self) -> int:
        return max(0, self._filled_to - self._size)

    def fill_ahead(self, count: int) -> None:
        """Write `count` more zeros beyond the end of the data, so that later appends need not grow the file.

        Space from `fallocate` would not do: the file system must record the first write to each block of it.
        """
        start = self._size + self.bytes_ahead()
        self._guarded("write", lambda: self._write_at(bytes(count), start))
        self._filled_to = start + count

    def cut(self) -> None:
        self._guarded("cut", self._cut)
        self._filled_to = self._size

    def _cut(self) -> None:
        if os.fstat(self._descriptor).st_size > self._size:
            self._ballast.with_room(partial(os.ftruncate, self._descriptor, self._size))
            os.fsync(self._descriptor)

    def close(self) -> None:
        """Close without a sync. Repeated calls do nothing."""
        if self._descriptor >= 0:
            descriptor, self._descriptor = self._descriptor, -1
            with _as_storage_failure("close", self._path):
                try:
                    os.close(descriptor)
                finally:
                    os.close(self._witness)

    def _guarded(self, operation: str, action: Callable[[], None]) -> None:
        if self._failed or self._descriptor < 0:
            raise StorageFailure(operation, self._path, "the file failed before or is closed")
        try:
            action()
        except OSError as error:
            self._failed = True
            raise StorageFailure(operation, self._path, error) from error


def is_in_use(lock: Path) -> bool:
    """True while a process holds the lock of a node's directory.

    The test takes a shared lock, because NFS grants an exclusive one only for a file that is open for writing.
    """
    if status_of(lock) is None:
        return False
    with lock.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


class RealDisk:
    """Implements `types.disk.Disk` for a directory, locked for this process until `close`.

    Opening syncs all files, because an earlier process may have died between a write and its sync. So everything that
    can be read is durable. With `read_only`, nothing is created, locked, synced or written. `foreign` matches the
    names that other programs own, such as the snapshots of a file server. They are not synced.
    """

    def __init__(self, root: Path, *, read_only: bool = False, foreign: re.Pattern[str] | None = None) -> None:
        self.root = root
        self.ballast = Ballast(root)
        self._read_only = read_only
        self._lock: int | None = None
        self._opened_bytes = 0
        """The size of all files when the directory was opened."""
        if not read_only:
            try:
                for level in reversed([root, *root.parents]):
                    if not level.is_dir():
                        level.mkdir(exist_ok=True)
                        self._sync_directory(level.parent)
                self._lock = self._locked()
                self._sync_all(foreign)
            except OSError as error:
                raise StorageFailure("opening the directory", str(root), error) from error

    def close(self) -> None:
        """Unlock the directory. Open files stay usable."""
        if self._lock is not None:
            lock, self._lock = self._lock, None
            os.close(lock)

    def list_directory(self, path: str) -> list[str]:
        """Names in a directory, sorted; empty if it does not exist. `""` is the node's directory."""
        with _as_storage_failure("list", path):
            try:
                return sorted(os.listdir(self._at(path) if path else self.root))
            except FileNotFoundError:
                return []

    def exists(self, path: str) -> bool:
        with _as_storage_failure("look for", path):
            return status_of(self._at(path)) is not None

    def size(self, path: str) -> int:
        with _as_storage_failure("size", path):
            return os.stat(self._at(path)).st_size

    def is_linked(self, path: str) -> bool:
        with _as_storage_failure("look for", path):
            status = status_of(self._at(path))
        return status is not None and status.st_nlink > 1

    def directory_size(self, path: str) -> DirectorySize:
        files: dict[int, os.stat_result] = {}
        name_counts = Counter[int]()
        for directory, _, names in os.walk(self._at(path)):
            for name in names:
                # A person may be deleting the directory.
                with suppress(OSError):
                    file = os.lstat(os.path.join(directory, name))
                    files[file.st_ino] = file
                    name_counts[file.st_ino] += 1
        linked_bytes = sum(file.st_size for inode, file in files.items() if file.st_nlink > name_counts[inode])
        return DirectorySize(sum(file.st_size for file in files.values()) - linked_bytes, linked_bytes)

    def read(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        """At most `length` bytes from `offset`; fewer at the end of the file."""
        with _as_storage_failure("read", path), open(self._at(path), "rb", buffering=0) as file:
            file.seek(offset)
            if length is None:
                return file.readall()
            parts: list[bytes] = []
            while length > 0 and (part := file.read(length)):
                parts.append(part)
                length -= len(part)
            return b"".join(parts)

    def uncache(self, path: str) -> None:
        with _as_storage_failure("read", path), open(self._at(path), "rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def view(self, path: str) -> memoryview:
        """The whole file, memory-mapped as long as the result is referenced."""
        with _as_storage_failure("map", path), open(self._at(path), "rb", buffering=0) as file:
            if os.fstat(file.fileno()).st_size == 0:
                return memoryview(b"")
            return memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))

    def reader(self, path: str) -> BinaryIO:
        with _as_storage_failure("read", path):
            return cast(BinaryIO, open(self._at(path), "rb", buffering=0))

    def append(self, path: str, *, truncate_to: int | None = None) -> RealAppendFile:
        """Open for appending. A new file is durable in its directory when this returns."""
        full = self._writable("append", path)
        with _as_storage_failure("open", path):
            is_new = status_of(full) is None
            if is_new:
                self._make_directory(full.parent)
            descriptor = self.ballast.with_room(lambda: os.open(full, _GROWING_FILE, 0o644))
            try:
                if is_new:
                    self._sync_directory(full.parent)
                size = os.fstat(descriptor).st_size
                if truncate_to is not None:
                    if truncate_to > size:
                        raise OSError(f"has {size} bytes and cannot be cut to {truncate_to}")
                    self.ballast.with_room(partial(os.ftruncate, descriptor, truncate_to))
                    os.fsync(descriptor)
                    size = truncate_to
                return self._append_file(path, descriptor, size)
            except BaseException:
                os.close(descriptor)
                raise

    def _append_file(self, path: str, descriptor: int, size: int) -> RealAppendFile:
        witness = os.open(self._at(path), os.O_RDONLY | os.O_CLOEXEC)
        return RealAppendFile(path, descriptor, witness, size, self.ballast)

    def reuse(self, old: str, new: str, data: Bytes) -> RealAppendFile:
        """Durably replace the beginning of a file by `data`, and rename the file if `new` differs from `old`.

        Either nobody needs the file any more, or `data` is its own content, which is written again in place.
        """
        with _as_storage_failure("reuse", old):
            descriptor = os.open(self._writable("reuse", old), os.O_WRONLY | os.O_CLOEXEC)
            try:
                self.ballast.with_room(lambda: _write_all(descriptor, data, 0), len(data))
                os.fsync(descriptor)
                if new != old:
                    self.rename(old, new)
                return self._append_file(new, descriptor, len(data))
            except BaseException:
                os.close(descriptor)
                raise

    def write_durably(self, path: str, data: Bytes) -> None:
        """Replace a file atomically: write a temporary file, sync, rename, sync the directory."""
        full = self._writable("write", path)
        beside = full.with_name(full.name + TEMPORARY_SUFFIX)
        with _as_storage_failure("write", path):
            self._make_directory(full.parent)
            descriptor = self.ballast.with_room(lambda: os.open(beside, _NEW_FILE, 0o644))
            try:
                self.ballast.with_room(lambda: _write_all(descriptor, data, 0), len(data))
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
            self.ballast.with_room(lambda: os.rename(beside, full))
            self._sync_directory(full.parent)

    def rename(self, old: str, new: str) -> None:
        """Rename a synced file or directory, and sync both parent directories. An existing file `new` is replaced."""
        source, target = self._writable("rename", old), self._writable("rename", new)
        with _as_storage_failure("rename", old):
            self._make_directory(target.parent)
            self.ballast.with_room(lambda: os.rename(source, target))
            self._sync_directory(target.parent)
            if source.parent != target.parent:
                self._sync_directory(source.parent)

    def link(self, old: str, new: str) -> bool:
        """Make a hard link. Return False if that is impossible: on FAT, some network file systems, or across mounts."""
        source, target = self._at(old), self._writable("link", new)
        with _as_storage_failure("link", old):
            self._make_directory(target.parent)
            try:
                self.ballast.with_room(lambda: os.link(source, target))
            except OSError as error:
                if error.errno not in _NO_LINKS:
                    raise
                return False
            self._sync_directory(target.parent)
        return True

    def remove(self, path: str) -> None:
        full = self._writable("remove", path)
        with _as_storage_failure("remove", path):
            if status_of(full) is not None or full.is_symlink():
                self.ballast.with_room(full.unlink)
                self._sync_directory(full.parent)

    def make_directory(self, path: str) -> None:
        with _as_storage_failure("make directory", path):
            self._make_directory(self._writable("make directory", path))

    def remove_directory(self, path: str) -> None:
        full = self._writable("remove directory", path)
        with _as_storage_failure("remove directory", path):
            if status_of(full) is not None:
                self.ballast.with_room(partial(shutil.rmtree, full))
                self._sync_directory(full.parent)

    def free_bytes(self) -> int:
        """Return the bytes that an ordinary user may still write to this file system, plus the ballast.

        The ballast is the disk space that the node has set aside for emergencies.
        """
        with _as_storage_failure("free bytes", str(self.root)):
            return self.ballast.free_bytes()

    def probe_free_space(self, most_bytes: int) -> None:
        """Test, before a node starts, whether the disk grants enough space to rewrite its files, up to `most_bytes`.

        The previous process may have exited because the disk refused space. The new process must not begin the same
        work and fail again.
        """
        with _as_storage_failure("free bytes", str(self.root)):
            self.ballast.probe(min(most_bytes, self._opened_bytes + _LEAST_PROBE_BYTES))

    def _at(self, path: str) -> Path:
        return self.root / checked_path(path)

    def _writable(self, operation: str, path: str) -> Path:
        if self._read_only:
            raise StorageFailure(operation, path, "the directory was opened for reading only")
        return self._at(path)

    def _make_directory(self, directory: Path) -> None:
        """Create a directory and its missing parents, each synced into its own parent."""
        missing = [directory, *directory.parents]
        for level in reversed(missing[: missing.index(self.root)]):
            if not level.is_dir():
                mode = 0o700 if level == self.root / PRIVATE_DIRECTORY else 0o777
                self.ballast.with_room(partial(level.mkdir, mode, exist_ok=True))
                self._sync_directory(level.parent)

    def _sync_all(self, foreign: re.Pattern[str] | None) -> None:
        def own(names: list[str]) -> list[str]:
            return [name for name in names if foreign is None or not foreign.fullmatch(name)]

        found: list[tuple[str, list[str]]] = []
        for directory, subdirectories, files in os.walk(self.root):
            subdirectories[:] = own(subdirectories)
            found.append((directory, own(files)))
        for directory, files in reversed(found):
            is_synced = len(files) > MANY_FILES and _sync_file_system(directory)
            for path in (os.path.join(directory, name) for name in files):
                status = os.lstat(path)
                # Opening a pipe or socket could block for ever.
                if stat.S_ISREG(status.st_mode):
                    self._opened_bytes += status.st_size
                    if not is_synced:
                        _sync_path(path, os.O_RDONLY)
            self._sync_directory(Path(directory))

    def _sync_directory(self, directory: Path) -> None:
        _sync_path(directory, os.O_RDONLY | os.O_DIRECTORY)

    def _locked(self) -> int:
        """Open and lock the lock file, and write our process id into it if the disk has space for that."""
        descriptor = os.open(self.root / LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            owner = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
            os.close(descriptor)
            raise StartRefused(f"the directory {self.root} is in use by process {owner}") from error
        self._note_owner(descriptor)
        return descriptor

    def _note_owner(self, lock: int) -> None:
        """Write this process's id into the lock file, if the disk has space for that.

        The id only serves the message that refuses a second process, so a start goes on without it.
        """
        if self.ballast.is_needed_for(0):
            self.ballast.give_up(SLACK_BYTES)
        try:
            self.ballast.with_room(partial(os.ftruncate, lock, 0))
            self.ballast.with_room(lambda: os.pwrite(lock, f"{os.getpid()}\n".encode(), 0))
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise


class ShareDisk(RealDisk):
    """A directory for backups and copies, which may lie on a network share that cannot sync a directory.

    A node must not use it for its own data, because it acknowledges a write only if the names of its files are durable.
    """

    def _sync_directory(self, directory: Path) -> None:
        sync_directory(directory)

"""A disk in memory that loses, tears and damages what a real one may lose, tear and damage; everything from a seed.

What was written and not synced is visible to the running process and lost, wholly or in part, in a power cut. The same
holds for a rename or a removal before its directory is synced. The power can fail at each durable `step`: `write`,
`sync`, `rename`, `remove`, `truncate` and `sync_directory`, each `before_` and `after_`.
"""

import copy
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from io import BytesIO
from random import Random
from typing import BinaryIO

from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.storage.logstore.paths import TEMPORARY_SUFFIX, checked_path
from iotdb_cluster.types.disk import Bytes, DirectorySize


class SimulatedCrash(BaseException):
    """The process ends at a durable step. No `except Exception` of the code under test may hold it up."""


_SECTOR_BYTES = 512


@dataclass
class _File:
    """`content` is what reads see; what is behind `durable_to` is not synced.

    `old` is the content of the earlier file whose space this one reuses; it shows behind `content`. `uncut` is the same
    after a cut that is not synced. `holes` were hit by a failed sync: they read well from the page cache, but the disk
    may still have the bytes given here, or zeros behind them.
    """

    content: bytearray = field(default_factory=bytearray)
    durable_to: int = 0
    holes: list[tuple[int, int, bytes]] = field(default_factory=list)
    skipped: list[tuple[int, int, bytes]] = field(default_factory=list)
    """Writes before `durable_to` that no sync has covered. They are lost like holes, but a full sync saves them."""
    old: bytes = b""
    uncut: bytes = b""
    unsynced_zeros: int = 0
    """So many bytes at the end of `old` are filled ahead, and not synced."""

    @property
    def whole(self) -> bytes:
        """What a read of the file finds."""
        return bytes(self.content) + self.old[len(self.content) :]

    @property
    def before(self) -> bytes:
        """What was on the disk behind `durable_to` before the writes that are not synced."""
        return (self.old or self.uncut)[self.durable_to :]

    def skip_unsynced(self) -> None:
        """Leave the writes so far out of a sync of the next one."""
        if self.durable_to < len(self.content):
            self.skipped.append((self.durable_to, len(self.content), self.before))
            self.durable_to = len(self.content)

    def cut_power(self, random: Random) -> None:
        """Each sector that is not synced has its new or its old content, whatever the others have."""
        if self.unsynced_zeros:
            grown = random.choice((bytes, random.randbytes))(random.randint(0, self.unsynced_zeros))
            self.old = self.old[: -self.unsynced_zeros] + grown
        self.holes += [*self.skipped, (self.durable_to, len(self.content), self.before)]
        if self.uncut and random.random() < 0.5:
            self.old = self.uncut
        self.settle()
        for start, stop, before in self.holes:
            if stop == len(self.content) and start + len(before) < stop:
                # The file grew by some of the writes.
                stop = random.randint(start + len(before), stop)
                del self.content[stop:]
            _mix(self.content, start, min(stop, len(self.content)), before, random)
        self.holes = []
        self.settle()

    def settle(self) -> None:
        """Everything is synced; that does not bring back what a failed sync lost."""
        self.content, self.old, self.uncut = bytearray(self.whole), b"", b""
        self.skipped = []
        self.durable_to = len(self.content)
        self.unsynced_zeros = 0


def _mix(content: bytearray, start: int, stop: int, before: bytes, random: Random) -> None:
    """Bring back what some sectors had before. If the file was shorter, that is zeros or garbage.

    Half of the time, a beginning stays new.
    """
    first = random.randint(start, max(start, stop)) if random.random() < 0.5 else start
    share = random.choice((0, 0.1, 0.5, 1))
    behind = random.choice((bytes, random.randbytes))
    # In a small write, the border of two sectors may be anywhere.
    size = _SECTOR_BYTES if stop - first > _SECTOR_BYTES else 1
    for sector in range(first // size, stop // size + 1):
        begin, end = max(first, sector * size), min(stop, (sector + 1) * size)
        if begin < end and random.random() < share:
            there = before[begin - start : end - start]
            content[begin:end] = there + behind(end - begin - len(there))


class SimAppendFile:
    """An open file of a `SimDisk`; of no use after the disk went through a crash."""

    def __init__(self, disk: SimDisk, path: str, file: _File) -> None:
        self._disk = disk
        self._path = path
        self._file = file
        self._life = disk.life
        self._failed = False
        disk.open_files[self] = path

    def write(self, data: Bytes) -> None:
        """Append all of `data`; on a full disk a part of it."""
        self._check("write")
        self._failed = True
        self._disk.step("before_write", self._path)
        self._disk.write_into(self._path, self._file, data)
        self._disk.step("after_write", self._path)
        self._failed = False

    def write_durably(self, data: Bytes) -> None:
        """Append all of `data` and sync only that, as `RWF_DSYNC` does. A crash may come in between."""
        self._check("write")
        self._file.skip_unsynced()
        self.write(data)
        self._sync(self._disk.sync_last_write)

    def sync(self) -> None:
        """Make everything written durable."""
        self._sync(self._disk.sync_file)

    def _sync(self, sync: Callable[[str, _File], None]) -> None:
        self._check("sync")
        self._failed = True
        self._disk.step("before_sync", self._path)
        sync(self._path, self._file)
        self._disk.step("after_sync", self._path)
        self._failed = False

    def size(self) -> int:
        """Bytes in the file, without those of the one whose space it reuses."""
        return len(self._file.content)

    def bytes_ahead(self) -> int:
        return max(0, len(self._file.old) - len(self._file.content))

    def fill_ahead(self, count: int) -> None:
        """Add zeros after the end. Until they are synced, a power cut may leave fewer, or garbage."""
        self._check("write")
        self._failed = True
        self._disk.step("before_write", self._path)
        self._disk.fill(self._path, self._file, count)
        self._disk.step("after_write", self._path)
        self._failed = False

    def cut(self) -> None:
        """Remove what the earlier file left behind the end."""
        self._check("cut")
        if len(self._file.old) > len(self._file.content):
            self._failed = True
            self._disk.step("before_truncate", self._path)
            self._file.uncut, self._file.old = self._file.old, b""
            self._disk.step("after_truncate", self._path)
            self._disk.sync_file(self._path, self._file)
            self._disk.step("after_sync", self._path)
            self._failed = False

    def close(self) -> None:
        """Nothing more goes through this object."""
        self._failed = True
        self._disk.open_files.pop(self, None)

    def _check(self, operation: str) -> None:
        if self._failed or self._life != self._disk.life:
            raise StorageFailure(operation, self._path, "the file failed before, is closed, or its process is gone")


class SimDisk:
    """`types.disk.Disk` in memory.

    `on_step(step, path)` is called at every durable step and may raise `SimulatedCrash`; `on_sync(path, bytes)` is told
    how much a sync has to write, so that it can take virtual time. A directory is there as long as a file is in it.
    """

    def __init__(self, random: Random, *, capacity_bytes: int = 1 << 40) -> None:
        self.capacity_bytes = capacity_bytes
        self.has_links = True
        self.counts: Counter[str] = Counter()
        self.steps = 0
        self.life = 0
        self.open_files: dict[SimAppendFile, str] = {}
        """The paths of the files that this process has open for writing."""
        self.on_step: Callable[[str, str], None] | None = None
        self.on_sync: Callable[[str, int], None] | None = None
        self._random = random
        self._files: dict[str, _File] = {}
        # What each name stood for before changes whose directory is not synced yet, oldest first.
        self._unsynced_names: list[dict[str, _File | None]] = []
        self._crash_at: int | None = None
        self._refusals: list[tuple[str, str]] = []
        self._misread: dict[str, tuple[_File, int]] = {}

    # -- the disk's own troubles ---------------------------------------------------------------------------------------

    def crash(self, *, power_loss: bool = True) -> None:
        """The process ends. With `power_loss` the machine does, and takes along what was not synced.

        Without, everything written is there, and durable, since opening a directory syncs it (`RealDisk`); only what a
        failed sync was for still waits to be lost.
        """
        self.life += 1
        self._misread.clear()
        self.open_files.clear()
        self._crash_at = None
        self._refusals.clear()
        if power_loss:
            kept = self._random.randint(0, len(self._unsynced_names))
            for change in reversed(self._unsynced_names[kept:]):
                self._restore(change)
        self._unsynced_names.clear()
        for path in sorted(self._files):
            file = self._files[path]
            if power_loss:
                file.cut_power(self._random)
            else:
                file.settle()

    def crash_at(self, steps_from_now: int) -> None:
        """Raise `SimulatedCrash` at a durable step: 1 is the next one."""
        self._crash_at = self.steps + steps_from_now

    def refuse_next(self, operation: str, path_part: str = "") -> None:
        """Let the next `write`, `sync`, `rename` or `remove` on such a path fail; a sync loses what it was for."""
        self._refusals.append((operation, path_part))

    def forget_troubles(self) -> None:
        """Take back crashes and refusals that were ordered and have not happened."""
        self._crash_at = None
        self._refusals.clear()

    def flip(self, path: str, offset: int, mask: int = 1) -> None:
        """Damage a byte."""
        self._file(path).content[offset] ^= mask

    def flip_somewhere(self, path: str) -> int:
        """Flip a random bit of a file, but not in the zeros at its end, which hold nothing; returns the offset."""
        content = self._file(path).content
        offset = self._random.randrange(len(content.rstrip(b"\0") or content))
        self.flip(path, offset, 1 << self._random.randrange(8))
        return offset

    def misread(self, path: str, offset: int) -> None:
        """Let reads find a flipped bit, until the file is replaced or the process ends.

        A node that crashed before its repair would otherwise need an operator. `tests/damage` covers that case.
        """
        self._misread[path] = self._file(path), offset

    @property
    def misread_files(self) -> list[str]:
        return sorted(path for path, (file, _) in self._misread.items() if self._files.get(path) is file)

    def put(self, path: str, data: bytes) -> None:
        """Set the durable content of a file, as if it had always been so."""
        self._files[checked_path(path)] = _File(bytearray(data), len(data))

    def copy(self, random: Random | None = None) -> SimDisk:
        """The disk as it is, in the hands of no process: an old copy, or one to try a crash on."""
        other = SimDisk(random or self._random, capacity_bytes=self.capacity_bytes)
        other._files, other._unsynced_names = copy.deepcopy((self._files, self._unsynced_names))
        return other

    def files(self) -> list[str]:
        """Paths of all files, sorted."""
        return sorted(self._files)

    def step(self, name: str, path: str) -> None:
        """A durable step is reached: a place to crash."""
        self.steps += 1
        self.counts[name] += 1
        if self.on_step is not None:
            self.on_step(name, path)
        if self.steps == self._crash_at:
            raise SimulatedCrash(f"{name} {path}")

    @property
    def used_bytes(self) -> int:
        """Bytes of all files. One with several names counts once."""
        return sum({id(file): max(len(file.content), len(file.old)) for file in self._files.values()}.values())

    # -- the protocol --------------------------------------------------------------------------------------------------

    def list_directory(self, path: str) -> list[str]:
        """Names in a directory, sorted; empty when there is no such directory. `""` is the node's directory itself."""
        prefix = checked_path(path) + "/" if path else ""
        return sorted({name[len(prefix) :].split("/")[0] for name in self._files if name.startswith(prefix)})

    def exists(self, path: str) -> bool:
        """True for a file or directory."""
        return checked_path(path) in self._files or any(name.startswith(path + "/") for name in self._files)

    def size(self, path: str) -> int:
        """Bytes of a file."""
        file = self._file(path)
        return max(len(file.content), len(file.old))

    def is_linked(self, path: str) -> bool:
        own = self._files.get(path)
        return sum(file is own for file in self._files.values()) > 1

    def directory_size(self, path: str) -> DirectorySize:
        inside = {id(file): self.size(name) for name, file in self._files.items() if name.startswith(f"{path}/")}
        outside = {id(file) for name, file in self._files.items() if not name.startswith(f"{path}/")}
        linked_bytes = sum(inside[file] for file in inside.keys() & outside)
        return DirectorySize(sum(inside.values()) - linked_bytes, linked_bytes)

    def read(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        """Bytes of a file from `offset`, at most `length`; fewer at its end."""
        self.counts["read"] += 1
        content = self._file(path).whole
        if path in self.misread_files:
            _, at = self._misread[path]
            content = content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]
        return content[offset:] if length is None else content[offset : offset + length]

    def uncache(self, path: str) -> None:
        """No cache hides the damage of this disk."""

    def view(self, path: str) -> memoryview:
        """The whole file."""
        return memoryview(self.read(path))

    def reader(self, path: str) -> BinaryIO:
        """The file as it is now."""
        return BytesIO(self.read(path))

    def append(self, path: str, *, truncate_to: int | None = None) -> SimAppendFile:
        """Open for appending; a new file is durably in its directory when this returns."""
        file = self._files.get(checked_path(path))
        if file is None:
            file = _File()
            self._rename({path: file}, path)
        if truncate_to is not None:
            if truncate_to > len(file.content):
                raise StorageFailure("open", path, f"has {len(file.content)} bytes and cannot be cut to {truncate_to}")
            self.step("before_truncate", path)
            # Cut and synced in one: a crash between the two shows one of the states before and after.
            del file.content[truncate_to:]
            file.holes = [
                (start, min(stop, truncate_to), before) for start, stop, before in file.holes if start < truncate_to
            ]
            file.settle()
            self.step("after_truncate", path)
        return SimAppendFile(self, path, file)

    def reuse(self, old: str, new: str, data: Bytes) -> SimAppendFile:
        """Overwrite the beginning of a file, and rename it."""
        file = self._file(old)
        self.step("before_write", old)
        file.old, file.content, file.durable_to = file.whole, bytearray(), 0
        self.write_into(old, file, data)
        self.step("after_write", old)
        self.step("before_sync", old)
        self.sync_file(old, file)
        # The pages of an earlier failed sync were dirty again, so this one has written them.
        file.holes = [hole for hole in file.holes if hole[1] > len(data)]
        self.step("after_sync", old)
        if new != old:
            self._rename({checked_path(new): file, old: None}, new)
        return SimAppendFile(self, new, file)

    def write_durably(self, path: str, data: Bytes) -> None:
        """Replace a file at once."""
        beside = checked_path(path) + TEMPORARY_SUFFIX
        file = _File()
        self._remember({beside: file})
        self.step("before_write", beside)
        self.write_into(beside, file, data)
        self.step("after_write", beside)
        self.step("before_sync", beside)
        self.sync_file(beside, file)
        self.step("after_sync", beside)
        self._rename({path: file, beside: None}, path)

    def rename(self, old: str, new: str) -> None:
        """Rename a file that is synced, or a directory with all that is in it."""
        inside = [name for name in sorted(self._files) if name.startswith(f"{old}/")] or [old]
        moved = {checked_path(new) + name.removeprefix(old): self._file(name) for name in inside}
        self._rename(moved | dict.fromkeys(inside), new)

    def link(self, old: str, new: str) -> bool:
        """Both names share the content, and so its damage."""
        if self.has_links:
            self._rename({checked_path(new): self._file(old)}, new)
        return self.has_links

    def remove(self, path: str) -> None:
        """Remove a file if it is there."""
        if checked_path(path) in self._files:
            self._remove([path])

    def remove_directory(self, path: str) -> None:
        """Remove a directory with everything in it; a crash half way leaves some of it."""
        inside = [name for name in sorted(self._files) if name.startswith(checked_path(path) + "/")]
        if inside:
            self._remove(inside)

    def free_bytes(self) -> int:
        """What may still be written."""
        return max(0, self.capacity_bytes - self.used_bytes)

    # -- within --------------------------------------------------------------------------------------------------------

    def write_into(self, path: str, file: _File, data: Bytes) -> None:
        """Add a write that is not synced yet."""
        self._refuse("write", path)
        # The sum over all files is only worth its time where the disk can be full.
        ahead = max(0, len(file.old) - len(file.content))
        if self.capacity_bytes < 1 << 40 and len(data) > (free := self.free_bytes() + ahead):
            file.content += bytes(data[: self._random.randint(0, free)])
            raise StorageFailure("write", path, "no space left on device")
        file.content += data

    def fill(self, path: str, file: _File, count: int) -> None:
        """Add zeros after the end of a file."""
        self._refuse("write", path)
        file.old = file.old.ljust(len(file.content), b"\0") + bytes(count)
        file.unsynced_zeros += count

    def sync_file(self, path: str, file: _File) -> None:
        """Make what was written durable, or lose it and say so."""
        self._sync_writes(path, file, file.skipped)
        file.uncut, file.unsynced_zeros = b"", 0

    def sync_last_write(self, path: str, file: _File) -> None:
        """Like `sync_file`, but skipped writes and zeros that were filled ahead stay unsynced."""
        self._sync_writes(path, file, [])

    def _sync_writes(self, path: str, file: _File, skipped: list[tuple[int, int, bytes]]) -> None:
        """Sync the bytes after `durable_to`, and these skipped writes, which are removed from their list."""
        if self.on_sync is not None:
            self.on_sync(path, len(file.content) - file.durable_to + sum(stop - start for start, stop, _ in skipped))
        try:
            self._refuse("sync", path)
        except StorageFailure:
            # The pages are marked clean all the same: no later sync writes them (Rebello et al., ATC 2020).
            file.holes += [*skipped, (file.durable_to, len(file.content), file.before)]
            raise
        finally:
            file.durable_to = len(file.content)
            skipped.clear()

    def _file(self, path: str) -> _File:
        file = self._files.get(checked_path(path))
        if file is None:
            raise FileNotFoundError(path)
        return file

    def _refuse(self, operation: str, path: str) -> None:
        for refusal in self._refusals:
            if refusal[0] == operation and refusal[1] in path:
                self._refusals.remove(refusal)
                raise StorageFailure(operation, path, "input/output error")

    def _rename(self, change: dict[str, _File | None], path: str) -> None:
        self._refuse("rename", path)
        self.step("before_rename", path)
        self._remember(change)
        self.step("after_rename", path)
        self._sync_names(path)

    def _remove(self, paths: list[str]) -> None:
        for path in paths:
            self._refuse("remove", path)
            self.step("before_remove", path)
            self._remember({path: None})
            self.step("after_remove", path)
        self._sync_names(paths[0])

    def _sync_names(self, path: str) -> None:
        self.step("before_sync_directory", path)
        self._unsynced_names.clear()
        self.step("after_sync_directory", path)

    def _remember(self, change: dict[str, _File | None]) -> None:
        """Change what names stand for, for now."""
        self._unsynced_names.append({path: self._files.get(path) for path in change})
        self._restore(change)

    def _restore(self, change: dict[str, _File | None]) -> None:
        for path, file in change.items():
            if file is None:
                self._files.pop(path, None)
            else:
                self._files[path] = file

"""The *archive* of a group: committed entries that its log has dropped, in files, for a follower that lacks them.

The archive is never the only copy of anything, because the data files cover all of its entries. A start does not
replay it, and no other node reads it. So a file that is missing, damaged or of another version only costs that follower
a snapshot.

Layout of a file, big-endian: `"CLUSTARC" | u32 version | i64 term of the entry before it | u32 CRC-32 | record`. The
record is an `EntriesRecord` of the log. The checksum covers all other bytes. The name has the first and the last index.
"""

import re
import struct
from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from zlib_ng.zlib_ng import crc32

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.logstore.records import EntriesRecord, decode_records, encode_record, stored_size
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId, GroupId, LogIndex

FORMAT_VERSION = 1
_MAGIC = b"CLUSTARC"
_FIELDS = struct.Struct(">8sIq")
_CHECKSUM = struct.Struct(">I")
_HEADER_BYTES = _FIELDS.size + _CHECKSUM.size
_NAME = re.compile(r"([0-9]{16})-([0-9]{16})\.entries")


def archive_directory(group: GroupId) -> str:
    return f"raft/archive/{group}"


@dataclass(frozen=True, slots=True)
class EntryRun:
    """Consecutive entries, at least one, and the id of the entry before them."""

    prev: EntryId
    entries: Sequence[Entry]

    def starting_at(self, index: LogIndex) -> EntryRun:
        skipped = index - self.prev.index - 1
        return self if skipped == 0 else EntryRun(self.entries[skipped - 1].id, self.entries[skipped:])


@dataclass(slots=True)
class ArchiveFile:
    path: str
    first: LogIndex
    last: LogIndex
    size: int
    offset: int
    """The total size of all files that were added before this one, including removed files."""
    unwritten: EntryRun | None = None
    """The file's entries, which are kept in memory until the background has written them."""


class LogArchive:
    """Manages the files of one group's log archive, which keeps dropped entries for followers that lag.

    Use it only in the turns (event-loop iterations) of the node's runtime. Any thread may use `read` and `size_bytes`.

    Invariant: the files follow each other without a gap. `submit` writes and removes them in the order of the calls.
    """

    def __init__(self, disk: Disk, group: GroupId, submit: Callable[[Callable[[], None]], None]) -> None:
        self._disk = disk
        self._group = group
        self._directory = archive_directory(group)
        self._submit = submit
        self._files: list[ArchiveFile] = []
        self._load()

    def __bool__(self) -> bool:
        return bool(self._files)

    @property
    def first_index(self) -> LogIndex:
        return self._files[0].first

    @property
    def last_index(self) -> LogIndex:
        return self._files[-1].last

    @property
    def size_bytes(self) -> int:
        return sum([file.size for file in self._files.copy()])

    def bytes_after(self, index: LogIndex) -> int:
        """The size of the files that have entries after `index`."""
        position = self._position_of(index + 1)
        return 0 if position == len(self._files) else self._end_offset - self._files[position].offset

    def file_with(self, index: LogIndex) -> ArchiveFile | None:
        if not self._files or not self.first_index <= index <= self.last_index:
            return None
        return self._files[self._position_of(index)]

    def add(self, run: EntryRun) -> None:
        """Add entries as one file. If they do not directly follow the last file, all older files are dropped first."""
        if self._files and self.last_index != run.prev.index:
            self.clear()
        first, last = run.entries[0].index, run.entries[-1].index
        path = f"{self._directory}/{first:016d}-{last:016d}.entries"
        file = ArchiveFile(path, first, last, stored_size(run.entries), self._end_offset, run)
        self._files.append(file)
        self._submit(partial(self._write, file, run))

    def drop_up_to(self, index: LogIndex) -> None:
        """Remove the files that have no entries after `index`."""
        count = self._position_of(index + 1)
        self._remove([file.path for file in self._files[:count]])
        del self._files[:count]

    def clear(self) -> None:
        if self._files:
            self._files = []
            self._submit(partial(self._disk.remove_directory, self._directory))

    def read(self, file: ArchiveFile) -> EntryRun:
        """The content of a file. Raise `Corruption` if it is damaged, or has been removed since."""
        if (unwritten := file.unwritten) is not None:
            return unwritten
        try:
            run = _decode(read_stored(self._disk, file.path), self._group)
        except MalformedInput as error:
            raise Corruption(file.path, 0, error.message) from error
        if [entry.index for entry in run.entries] != list(range(file.first, file.last + 1)):
            raise Corruption(file.path, 0, "it has other entries than its name says")
        return run

    @property
    def _end_offset(self) -> int:
        return self._files[-1].offset + self._files[-1].size if self._files else 0

    def _position_of(self, index: LogIndex) -> int:
        """The position of the first file that ends at `index` or later."""
        return bisect_left(self._files, index, key=lambda file: file.last)

    def _load(self) -> None:
        """Find the archive's files. Keep those after the last gap in the entry indexes, and remove all others."""
        names = self._disk.list_directory(self._directory)
        for found in filter(None, map(_NAME.fullmatch, names)):
            path, first, last = f"{self._directory}/{found[0]}", int(found[1]), int(found[2])
            if self._files and self.last_index != first - 1:
                self._files = []
            try:
                self._files.append(ArchiveFile(path, first, last, self._disk.size(path), self._end_offset))
            except FileNotFoundError:
                self._files = []  # The background is removing the archive of a replica that was closed a moment ago.
        kept = {file.path for file in self._files}
        self._remove([path for name in names if (path := f"{self._directory}/{name}") not in kept])

    def _write(self, file: ArchiveFile, run: EntryRun) -> None:
        self._disk.write_durably(file.path, _encode(run, self._group))
        file.unwritten = None

    def _remove(self, paths: Sequence[str]) -> None:
        def remove() -> None:
            for path in paths:
                self._disk.remove(path)

        if paths:
            self._submit(remove)


def _encode(run: EntryRun, group: GroupId) -> bytes:
    parts: list[bytes] = []
    encode_record(EntriesRecord(group, run.entries), parts)
    record = b"".join(parts)
    fields = _FIELDS.pack(_MAGIC, FORMAT_VERSION, run.prev.term)
    return fields + _CHECKSUM.pack(crc32(record, crc32(fields))) + record


def _decode(data: bytes, group: GroupId) -> EntryRun:
    if len(data) < _HEADER_BYTES:
        raise MalformedInput("its header is cut off")
    magic, version, prev_term = _FIELDS.unpack_from(data)
    (checksum,) = _CHECKSUM.unpack_from(data, _FIELDS.size)
    if checksum != crc32(memoryview(data)[_HEADER_BYTES:], crc32(data[: _FIELDS.size])):
        raise MalformedInput("its checksum is wrong")
    if (magic, version) != (_MAGIC, FORMAT_VERSION):
        raise MalformedInput(f"it is no file of an archive of version {FORMAT_VERSION}")
    match list(decode_records(data, _HEADER_BYTES, len(data))):
        case [EntriesRecord() as record] if record.group == group and record.entries:
            return EntryRun(EntryId(prev_term, record.entries[0].index - 1), record.entries)
        case _:
            raise MalformedInput(f"it has no entries of group {group}")

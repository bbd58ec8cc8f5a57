"""Keeps the files that the target of a slot move has pulled so far, also across restarts.

A file is stored in the directory of its database. Its name contains the number of the move and its digest. A start
removes the files unless the *record* of the move, `moves/{number}`, exists. The record lists the files to be pulled.

The *seal*, `moves/{number}.sealed`, names a complete set of files from after the *fence*, the log entry that stops
writes at the source. An install entry that names no files takes these. The seal has only the changes since the record
(`move_seal.py`), so the record never changes while a seal depends on it.
"""

from dataclasses import dataclass, field
from threading import Lock

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent, check_narrow, move_prefix, staged_name
from iotdb_cluster.storage.timeseries.jobs.move_seal import decode_seal, encode_seal
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.disk import Disk

MOVES_DIRECTORY = "moves"
SEALED_SUFFIX = ".sealed"


@dataclass(frozen=True, slots=True)
class MoveStaging:
    """The files of one move in the target's directory. Only one thread at a time may change them."""

    disk: Disk
    directory: str
    move: int
    directories_lock: Lock = field(default_factory=Lock)
    """The lock of `EmptyDirectories`, which must not remove a directory that this move is about to fill."""

    @property
    def _record(self) -> str:
        return f"{self.directory}/{MOVES_DIRECTORY}/{self.move}"

    @property
    def sealed_path(self) -> str:
        return self._record + SEALED_SUFFIX

    def begin(self, content: MoveContent, *, is_urgent: bool = False) -> None:
        """Record durably which files the move needs. Call it again if the source offers newer files.

        Any record of the move keeps all its files through a restart, whichever files it lists. So with `is_urgent`, an
        existing record is not written again. Nor is it once the move has an intact seal, which depends on the record.
        """
        check_narrow(content)
        # After a start, a member may copy the bulk again until it has applied the meta log.
        if self.disk.exists(self._record) and (is_urgent or self.sealed() is not None):
            return
        record = content.encode()
        with self.directories_lock:
            if record != self._read(self._record):
                self.disk.write_durably(self._record, record)

    def seal(self, content: MoveContent) -> None:
        """Record durably the final files of the move, which its install entry may take.

        All of them must be here, and they must be from after the source has stopped taking writes.

        Any such set is as good as any other, so a later one may replace it at any time.
        """
        self.disk.write_durably(self.sealed_path, encode_seal(content, self._read(self._record) or b""))

    def sealed(self) -> MoveContent | None:
        """Return the content that `seal` has last recorded. None if there is none, or if its stored form is damaged."""
        data = self._read(self.sealed_path)
        try:
            return None if data is None else decode_seal(data, self._read(self._record) or b"")
        except MalformedInput:
            return None

    def content(self) -> MoveContent | None:
        """Return the content that `begin` has recorded, also before a restart.

        Return None if there is no record, and raise `MalformedInput` if it is damaged.
        """
        data = self._read(self._record)
        return None if data is None else MoveContent.decode(data)

    def _read(self, path: str) -> bytes | None:
        try:
            return self.disk.read(path)
        except FileNotFoundError:
            # `remove` runs in the background after a flush that covers the end of the move.
            return None

    def path_of(self, file: DataFile) -> str:
        """The path of a complete file here. Other members of the target may pull it from there."""
        return f"{self.directory}/{file.database}/{staged_name(self.move, file)}"

    def missing(self, content: MoveContent) -> tuple[DataFile, ...]:
        """Return the files that have not been pulled yet.

        It lists each directory once instead of testing each file, because writers may be waiting.
        """
        names = {path: set(self.disk.list_directory(f"{self.directory}/{path}")) for path in content.paths}
        return tuple(file for file in content.files if staged_name(self.move, file) not in names[file.database])

    def is_complete(self, content: MoveContent) -> bool:
        """True if all files are durable here. Only then may this member save the install entry in its log."""
        return not self.missing(content)

    def remove(self, kept: frozenset[str]) -> None:
        """Remove the move's files except those in `kept` (paths in the group's directory), then its record."""
        prefix = move_prefix(self.move)
        for database in self.disk.list_directory(self.directory):
            if database.startswith("root."):
                for name in self.disk.list_directory(f"{self.directory}/{database}"):
                    if name.startswith(prefix) and f"{database}/{name}" not in kept:
                        self.disk.remove(f"{self.directory}/{database}/{name}")
        self.disk.remove(self.sealed_path)
        self.disk.remove(self._record)


def recorded_moves(disk: Disk, directory: str) -> list[int]:
    """Return the numbers of the moves into a group's directory that `MoveStaging.begin` has recorded, ascending."""
    return sorted(int(name) for name in disk.list_directory(f"{directory}/{MOVES_DIRECTORY}") if name.isdigit())

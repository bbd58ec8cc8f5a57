"""The file operations that the model of a disk knows. Paths are relative to the root of that disk."""

from dataclasses import dataclass
from pathlib import PurePath


class NotUnderstood(Exception):
    """The model cannot say what a power cut leaves of an operation. To ignore it could hide a loss."""


@dataclass(frozen=True, slots=True)
class Create:
    """Creates a file unless it exists."""

    path: PurePath


@dataclass(frozen=True, slots=True)
class MakeDirectory:
    path: PurePath


@dataclass(frozen=True, slots=True)
class Write:
    path: PurePath
    offset: int
    data: bytes
    is_synced: bool = False
    """True if these bytes are durable when the call returns. Earlier writes to the file need not be."""

    def __repr__(self) -> str:
        return f"Write({self.path}, {len(self.data)} bytes at {self.offset}, is_synced={self.is_synced})"


@dataclass(frozen=True, slots=True)
class Resize:
    path: PurePath
    size: int


@dataclass(frozen=True, slots=True)
class Rename:
    path: PurePath
    target: PurePath


@dataclass(frozen=True, slots=True)
class Link:
    """Gives a file a second name."""

    path: PurePath
    target: PurePath


@dataclass(frozen=True, slots=True)
class Remove:
    """Removes a file or an empty directory."""

    path: PurePath


@dataclass(frozen=True, slots=True)
class Sync:
    """Syncs the bytes of a file, but not its name; or the names in a directory, but not their content."""

    path: PurePath


Operation = Create | MakeDirectory | Write | Resize | Rename | Link | Remove | Sync


@dataclass(frozen=True, slots=True)
class Call:
    """An operation with the times of day at which its system call began and returned."""

    begin_ns: int
    end_ns: int
    operation: Operation

"""The interface of a disk. The simulator has its own implementation."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import BinaryIO, Protocol

Bytes = bytes | bytearray | memoryview
"""Data to write. A disk keeps no reference to it."""


class Wait(StrEnum):
    """Why deleted points still take space."""

    TURN = "turn"
    """A flush or a compaction will free the space soon."""
    ROOM = "room"
    """The flush or compaction that would free the space does not fit on the disk."""
    SCATTERED = "scattered"
    """The deleted points are too small a share of their file."""
    READERS = "readers"
    """A query, a backup or another node still reads the files of the deleted points."""
    DAMAGE = "damage"
    """Compaction leaves the files of the deleted points alone, because the files are damaged, or their last compaction
    has failed.
    """
    LOG = "log"
    """The replica refuses inserts from its leader, so the deletions after them have not arrived."""


@dataclass(frozen=True, slots=True)
class WaitingSpace:
    """The estimated disk space that deleted points still take, and why it is not free yet.

    The size may be 0 for deletions that no flush has counted yet.
    """

    wait: str
    """A value of `Wait`. A later release may report others."""
    size_bytes: int = 0
    missing_bytes: int = 0
    """With `Wait.ROOM`, the additional free space that the first flush or compaction needs in order to run."""


def summed_by_wait(spaces: Iterable[WaitingSpace]) -> tuple[WaitingSpace, ...]:
    sums: dict[str, WaitingSpace] = {}
    for space in spaces:
        known = sums.get(space.wait, WaitingSpace(space.wait, 0, space.missing_bytes))
        missing = min(known.missing_bytes, space.missing_bytes)
        sums[space.wait] = WaitingSpace(space.wait, known.size_bytes + space.size_bytes, missing)
    return tuple(sums[wait] for wait in Wait if wait in sums)


@dataclass(frozen=True, slots=True)
class DirectorySize:
    own_bytes: int = 0
    """The space that deleting the directory frees."""
    linked_bytes: int = 0
    """The size of its files that have a hard link elsewhere. Deleting either name frees nothing."""


class AppendFile(Protocol):
    """A file that grows at its end. Data is durable only after `sync` has returned."""

    def write(self, data: Bytes) -> None:
        """Append all of `data`."""

    def write_durably(self, data: Bytes) -> None:
        """Append all of `data` and make it durable. This does not sync earlier writes, so those must be durable."""

    def sync(self) -> None:
        """Make everything written durable. Do not use the file again after a failure."""

    def size(self) -> int:
        """Return the length of the file, without the space after its end."""

    def bytes_ahead(self) -> int:
        """Return the preallocated space after the end, which comes from `reuse` or `fill_ahead`.

        Writes into it do not grow the file.
        """

    def fill_ahead(self, count: int) -> None:
        """Preallocate `count` more zero bytes after the end. The next `sync` makes them durable."""

    def cut(self) -> None:
        """Durably remove the preallocated space after the end of the data."""

    def close(self) -> None:
        """Close without a sync."""


class Disk(Protocol):
    """A directory tree. Paths are relative to the node's directory and separated by `/`.

    Unless their docstrings say otherwise, methods raise `StorageFailure` if the disk fails, `FileNotFoundError` if a
    file that they need is missing, and `MalformedInput` for a path that could leave the directory.
    """

    def list_directory(self, path: str) -> list[str]:
        """Return the sorted names in a directory, or an empty list if the directory does not exist."""

    def exists(self, path: str) -> bool:
        """Tell whether a file or a directory exists at this path. A failed look-up raises `StorageFailure`."""

    def size(self, path: str) -> int:
        """Return the length of a file."""

    def is_linked(self, path: str) -> bool:
        """Tell whether a file has another hard link, so that deleting it frees nothing. False if it is missing."""

    def directory_size(self, path: str) -> DirectorySize:
        """Add up the files below a directory. It leaves out what it cannot read, because the sum is only advice."""

    def read(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        """Read at most `length` bytes from `offset`; fewer at the end of the file."""

    def uncache(self, path: str) -> None:
        """Let the next read of a file come from the device, whose damage the page cache would hide."""

    def view(self, path: str) -> memoryview:
        """Return the whole file, memory-mapped if possible. Only for data files, because they never change.

        A bad sector under a mapping kills the process, so map only files that were read without an error.
        """

    def reader(self, path: str) -> BinaryIO:
        """Open a file for reading. A bad sector raises `OSError`."""

    def append(self, path: str, *, truncate_to: int | None = None) -> AppendFile:
        """Open for appending; create the file and its directories durably.

        `truncate_to` first cuts the file and syncs what is left.
        """

    def reuse(self, old: str, new: str, data: Bytes) -> AppendFile:
        """Durably replace the beginning of a file that nobody needs any more by `data`, and give it a new name.

        The rest of the old content stays as preallocated space until appends overwrite it. Overwriting takes about half
        as long as to let a file grow, because the file system need not record new space with each sync.

        Both names may be the same, to write a file's own content again when there is no disk space for a copy.
        """

    def write_durably(self, path: str, data: Bytes) -> None:
        """Replace a file atomically: write a temporary file, sync, rename, sync the directory."""

    def rename(self, old: str, new: str) -> None:
        """Rename a synced file and sync both directories."""

    def link(self, old: str, new: str) -> bool:
        """Durably create a hard link to a data file, which takes no disk space.

        Return False if the file system cannot do that.
        """

    def remove(self, path: str) -> None:
        """Remove a file if it is there, and sync its directory."""

    def remove_directory(self, path: str) -> None:
        """Remove a directory with everything in it, if it is there."""

    def free_bytes(self) -> int:
        """Return the number of bytes that may still be written."""

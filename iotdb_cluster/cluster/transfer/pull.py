"""Pulls a data file: for snapshots, repairs, moves and backups.

Until a file is complete, verified and durable, its name ends in `.part`. A pull that was cut off continues there.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.errors import Corruption, DiskNearlyFull, FileDamaged, MalformedInput, RequestError
from iotdb_cluster.pending import pause
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.helpers.sizes import MIB

PULL_BYTES = MIB
"""The size of one read. It is small, so that a heartbeat never waits long for it."""

PART_SUFFIX = ".part"

Read = Callable[[int], Awaitable[bytes]]
"""Returns the bytes of the source from an offset on, or some of them."""


class ArrivedDamaged(MalformedInput):
    """The error for a file that differs from its offered size or checksums, although it was pulled from its start.

    The local copy has been deleted.
    """


def is_damage(error: RequestError) -> bool:
    """True if a pull has failed because of a damaged file. Either this node or the source has noticed it."""
    return isinstance(error, ArrivedDamaged) or error.code == FileDamaged.code


@dataclass(frozen=True, slots=True)
class RateLimit:
    clock: Clock
    mb_per_second: int

    def applied_to(self, read: Read) -> Read:
        """Let each read take at least as long as the rate demands."""

        async def limited(offset: int) -> bytes:
            begun_ms = self.clock.now_ms()
            chunk = await read(offset)
            ends_at_ms = begun_ms + 1_000 * len(chunk) // (self.mb_per_second * MIB)
            if ends_at_ms > self.clock.now_ms():
                await pause(Deadline(ends_at_ms))
            return chunk

        return limited


@dataclass(frozen=True, slots=True)
class SpaceLimit:
    """Ends a pull that seemed to fit, if other writes take its disk space or a quota refuses it."""

    disk: Disk
    least_free_bytes: int

    def check(self) -> None:
        free_bytes = self.disk.free_bytes()
        if free_bytes < self.least_free_bytes:
            raise DiskNearlyFull(f"a copy has stopped, because only {free_bytes // MIB} MB are free: make room")

    def applied_to(self, read: Read) -> Read:
        async def limited(offset: int) -> bytes:
            self.check()
            return await read(offset)

        return limited


def pulled_bytes(disk: Disk, path: str) -> int:
    return next((disk.size(each) for each in (path, path + PART_SUFFIX) if disk.exists(each)), 0)


async def pull_file(
    disk: Disk, file: DataFile, path: str, read: Read, after_chunk: Callable[[], Awaitable[None]] | None = None
) -> None:
    """Make `path` a durable copy of a file, unless `path` exists. Raises `ArrivedDamaged` if the copy is damaged.

    `after_chunk` may raise to end the pull. The whole copy is read for its checksums, so this must not run in a turn.
    """
    if disk.exists(path):
        return
    part = path + PART_SUFFIX
    while True:
        offset = pulled_bytes(disk, path)
        await _append_rest(disk, file, part, offset, read, after_chunk)
        if not discard_if_damaged(disk, file, part):
            disk.rename(part, path)
            return
        # A power cut may have torn the bytes of an earlier attempt. Only a pull from the start can blame the source.
        if offset == 0:
            raise ArrivedDamaged(
                f"{file.directory_path} arrived damaged: its size or checksums differ from the offered ones"
            )


async def _append_rest(
    disk: Disk, file: DataFile, part: str, offset: int, read: Read, after_chunk: Callable[[], Awaitable[None]] | None
) -> None:
    target = disk.append(part)
    try:
        while offset < file.size and (chunk := await read(offset)):
            target.write(chunk)
            offset += len(chunk)
            if after_chunk is not None:
                await after_chunk()
        target.sync()
    finally:
        target.close()


def discard_if_damaged(disk: Disk, file: DataFile, path: str) -> bool:
    """Remove the local copy at `path` if its size or checksums differ from those of `file`. Return True if it was
    removed.
    """
    try:
        verify_file(disk, path, file)
    except Corruption:
        disk.remove(path)
        return True
    return False

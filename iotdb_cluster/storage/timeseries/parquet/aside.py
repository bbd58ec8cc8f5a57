"""Keeps damaged and disputed files in the directory `damaged` of a node.

Each of them may be the only copy of its rows, so none ever replaces another one. A path alone does not identify a file,
because a replica that was dropped and created again uses the same names.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import count, takewhile, zip_longest

from iotdb_cluster.errors import Corruption, FileDamaged
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk

ASIDE_DIRECTORY = "damaged"

UNFINISHED_SUFFIX = ".part"


def move_aside(disk: Disk, path: str) -> None:
    """Move a file into the directory `damaged`. Do nothing if the file is missing."""
    if disk.exists(path):
        disk.rename(path, _free_aside_path(disk, path))


def keep_aside(disk: Disk, path: str, check_room: Callable[[], None]) -> str | None:
    """Link or copy a file that stays in use, and return the new path. None if it is missing, or was kept before.

    The file is kept as it is, whatever its checksums say: the rest of a damaged file may still be an only copy.
    `check_room` may raise to end a copy.
    """
    if not disk.exists(path):
        return None
    if any(_are_equal(disk, path, earlier) for earlier in takewhile(disk.exists, _aside_paths(path))):
        return None
    aside = _free_aside_path(disk, path)
    if not disk.link(path, aside):
        _copy(disk, path, aside, check_room)
    return aside


def _copy(disk: Disk, path: str, aside: str, check_room: Callable[[], None]) -> None:
    unfinished = aside + UNFINISHED_SUFFIX
    # A power cut may have torn the bytes of an earlier attempt, so each attempt begins with an empty file.
    with closing(disk.append(unfinished, truncate_to=0)) as target:
        for block in _blocks(disk, path):
            check_room()
            target.write(block)
        target.sync()
    if not _are_equal(disk, path, unfinished):
        raise FileDamaged(f"{unfinished} differs from {path}, of which it is a copy: check the disk and the memory")
    disk.rename(unfinished, aside)


def _are_equal(disk: Disk, path: str, other: str) -> bool:
    pairs = zip_longest(_blocks(disk, path), _blocks(disk, other))
    return all(block == other_block for block, other_block in pairs)


def _blocks(disk: Disk, path: str) -> Iterator[bytes]:
    """Yield the bytes of a file block by block.

    A block with a bad sector becomes zeros, so that the later blocks keep their offsets.
    """
    size = disk.size(path)
    for offset in range(0, size, CHECK_BLOCK_BYTES):
        length = min(CHECK_BLOCK_BYTES, size - offset)
        try:
            yield read_stored(disk, path, offset, length)
        except Corruption:
            yield bytes(length)


def _free_aside_path(disk: Disk, path: str) -> str:
    return next(aside for aside in _aside_paths(path) if not disk.exists(aside))


def _aside_paths(path: str) -> Iterator[str]:
    """Yield the possible places for a file in `damaged`.

    The first is its own path, and the others are that path in numbered directories.
    """
    yield f"{ASIDE_DIRECTORY}/{path}"
    for number in count(2):
        yield f"{ASIDE_DIRECTORY}/{number}/{path}"

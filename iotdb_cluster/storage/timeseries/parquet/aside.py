"""Keeps damaged and disputed files in the directory `damaged` of a node.

Each of them may be the only copy of its rows, so none ever replaces another one. A path alone does not identify a file,
because a replica that was dropped and created again uses the same names.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import count, takewhile

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.types.disk import Disk

ASIDE_DIRECTORY = "damaged"


def free_aside_path(disk: Disk, path: str) -> str:
    return next(aside for aside in _aside_paths(path) if not disk.exists(aside))


def move_aside(disk: Disk, path: str) -> None:
    """Do nothing if the file is missing."""
    if disk.exists(path):
        disk.rename(path, free_aside_path(disk, path))


def is_kept_aside(disk: Disk, path: str, file: DataFile) -> bool:
    """True if there is an intact copy of the data file at `path`."""
    for aside in takewhile(disk.exists, _aside_paths(path)):
        with suppress(Corruption):
            verify_file(disk, aside, file)
            return True
    return False


def _aside_paths(path: str) -> Iterator[str]:
    """The first file of a path keeps that path. Later ones lie in numbered directories."""
    yield f"{ASIDE_DIRECTORY}/{path}"
    for number in count(2):
        yield f"{ASIDE_DIRECTORY}/{number}/{path}"

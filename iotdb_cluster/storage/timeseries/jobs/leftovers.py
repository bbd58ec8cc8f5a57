"""Removes what a crash or a dropped database has left in a group's directory."""

from collections.abc import Iterable
from threading import Lock

from iotdb_cluster.storage.timeseries.jobs.move_content import move_of
from iotdb_cluster.storage.timeseries.jobs.move_staging import MOVES_DIRECTORY, SEALED_SUFFIX, recorded_moves
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE, Manifest
from iotdb_cluster.storage.timeseries.summaries.directory import SUMMARIES_DIRECTORY
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.paths import nodes_of

STAGED_DIRECTORY = "staged"
"""The directory for files of other members until they are installed. No database has this name."""

CHECKSUMS_FILE = "checksums"
"""The name of the file that caches the checksums of a store's history; see `history/checksum_cache.py`."""

DISPUTES_FILE = "disputes"
"""The name of the file with the time ranges in which replicas differ; see `history/disputes.py`."""

SEEN_LOSSES_FILE = "seen_losses"
"""The name of the file with the ids of other replicas' lost files that a store has dealt with, in hex, one per line."""

_FIXED_NAMES = (
    MANIFEST_FILE,
    CHECKSUMS_FILE,
    DISPUTES_FILE,
    SEEN_LOSSES_FILE,
    STAGED_DIRECTORY,
    MOVES_DIRECTORY,
    SUMMARIES_DIRECTORY,
)


def remove_leftovers(disk: Disk, directory: str, manifest: Manifest, more: Iterable[str] = ()) -> None:
    """Remove all files and directories that neither the manifest nor a running move needs.

    The entries in `_FIXED_NAMES`, such as the cached checksums and the staged snapshots, stay as well. If `manifest` is
    the root of a catalog, `more` must have all other paths of that catalog.
    """
    named = {*manifest.paths, *more}
    kept_directories = {database.path for database in manifest.databases}
    kept_names = {*_FIXED_NAMES, *named}
    moves = set(recorded_moves(disk, directory)) - set(manifest.ended_moves)
    for name in disk.list_directory(directory):
        if name in kept_names:
            continue
        if nodes_of(name)[0] != "root":
            disk.remove(f"{directory}/{name}")
            continue
        inside = disk.list_directory(f"{directory}/{name}")
        kept = [file for file in inside if f"{name}/{file}" in named or move_of(file) in moves]
        if not kept and name not in kept_directories:
            disk.remove_directory(f"{directory}/{name}")
            continue
        for file in sorted(set(inside) - set(kept)):
            disk.remove(f"{directory}/{name}/{file}")
    for name in disk.list_directory(f"{directory}/{MOVES_DIRECTORY}"):
        number = name.removesuffix(SEALED_SUFFIX)
        if not number.isdigit() or int(number) not in moves:
            disk.remove(f"{directory}/{MOVES_DIRECTORY}/{name}")


class EmptyDirectories:
    """Removes the directories of dropped databases while the store is open.

    Only jobs and moves put files into these directories. So a flush removes them, because only an `OrderingJob` can
    run meanwhile, and the inputs of that job keep its directory from being empty.
    """

    def __init__(self) -> None:
        self.lock = Lock()
        """The lock that is held while this object removes a file or a directory, or while a move is recorded."""
        self._candidates: set[str] = set()
        self._is_closed = False

    def close(self) -> None:
        """Stop removing files. A reader may outlive its store, and the next store uses the same file names."""
        with self.lock:
            self._is_closed = True

    def remove_file(self, disk: Disk, directory: str, path: str) -> None:
        """Remove a file, and remember that the directory of its database may now be empty. Do nothing once closed."""
        with self.lock:
            if self._is_closed:
                return
            disk.remove(f"{directory}/{path}")
            if database := path.rpartition("/")[0]:
                self._candidates.add(database)

    def remove(self, disk: Disk, directory: str, manifest: Manifest) -> None:
        """Remove the empty directories of databases that the manifest no longer lists.

        Nothing is removed while a move into this store is recorded, because it may be about to fill a directory.
        """
        with self.lock:
            dropped = self._candidates - {database.path for database in manifest.databases}
            if not dropped or recorded_moves(disk, directory):
                return
            self._candidates -= dropped
            for database in sorted(dropped):
                if not disk.list_directory(f"{directory}/{database}"):
                    disk.remove_directory(f"{directory}/{database}")

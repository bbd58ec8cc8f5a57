"""Finds damage in a group's directory, and sets damaged data files aside."""

from collections.abc import Callable, Container, Iterator
from dataclasses import replace

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet.aside import move_aside
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, load_stored
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    MANIFEST_FILE,
    MANIFEST_VERSION,
    DatabaseContent,
    DataFile,
    Manifest,
    save_manifest,
)
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.storage.timeseries.parquet.usable import check_whole, costs_rows
from iotdb_cluster.storage.timeseries.schema.file import load_schema
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.damage import DATA_FILE_SUFFIX
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.spans import MarkedSpan, joined

OnProgress = Callable[[int, int], None]
"""A callback that gets the bytes of the data files that were tested so far, and the total bytes to be tested."""


def current_manifest(disk: Disk, directory: str, at_least: LogIndex = 0) -> Manifest:
    """Load the content of a store like `current_list`, but always return it as a plain manifest."""
    stored = current_list(disk, directory, StoreSettings(), at_least)
    return stored.plain() if isinstance(stored, Catalog) else stored


def current_list(disk: Disk, directory: str, settings: StoreSettings, at_least: LogIndex) -> Catalog | Manifest:
    """Load the catalog or manifest of a store whose log has dropped the entries up to `at_least`.

    Before the first flush, the result is an empty manifest.

    Raise `Corruption` if the catalog is damaged, or is known to be missing or outdated. With such a catalog, a start
    would delete the data files that it does not list.
    """
    path = f"{directory}/{MANIFEST_FILE}"
    stored = load_stored(disk, directory, settings) or Manifest()
    root = stored.root if isinstance(stored, Catalog) else stored
    if root.covered.index < at_least:
        what = f"it ends at entry {root.covered.index}" if disk.exists(path) else "the file is missing"
        raise Corruption(path, 0, f"{what}, but the log begins after entry {at_least}")
    present = set(data_files_in(disk, directory))
    lacks_files = any(file.directory_path not in present for file in stored.files)
    if lacks_files and any(file_number(each) >= root.next_file for each in present):
        raise Corruption(path, 0, "it is outdated: some of its data files are missing, and newer ones are there")
    return stored


def data_files_in(disk: Disk, directory: str) -> list[str]:
    """The paths of all complete data files in a group's directory, whether its manifest names them or not."""
    databases = [name for name in disk.list_directory(directory) if name.startswith(f"{ROOT}.")]
    paths = [f"{database}/{name}" for database in databases for name in disk.list_directory(f"{directory}/{database}")]
    return [path for path in paths if path.endswith(DATA_FILE_SUFFIX)]


def file_number(path: str) -> int:
    """Return the number in the name of a data file, or 0 for a file that a move has brought."""
    digits = path.rpartition("/")[2].removesuffix(DATA_FILE_SUFFIX)
    return int(digits) if digits.isdecimal() else 0


def damage_in(
    disk: Disk,
    directory: str,
    at_least: LogIndex = 0,
    only: Container[str] | None = None,
    on_progress: OnProgress | None = None,
) -> Iterator[Corruption]:
    """Yield all damage in the manifest, the schema and the data files of a store. See `damaged_files` for `only`.

    If the manifest is damaged, nothing else is tested.
    """
    try:
        manifest = current_manifest(disk, directory, at_least)
    except Corruption as error:
        yield error
        return
    try:
        load_schema(disk, directory, manifest.schema)
    except Corruption as error:
        yield error
    for _, damage in damaged_files(disk, directory, manifest, only, on_progress):
        yield damage


def damaged_files(
    disk: Disk,
    directory: str,
    manifest: Manifest,
    only: Container[str] | None = None,
    on_progress: OnProgress | None = None,
) -> Iterator[tuple[DataFile, Corruption]]:
    """Decode the data files of a manifest, and yield each damaged file with its damage.

    Files of format 1 are not decoded, but only compared with their checksums.

    `only` restricts the test to the files with these paths within the node's directory.
    """
    files = [file for file in manifest.files if only is None or f"{directory}/{file.directory_path}" in only]
    total_bytes = sum(file.size for file in files)
    tested_bytes = 0
    for file in files:
        try:
            if manifest.version == MANIFEST_VERSION:
                check_whole(disk, directory, file)
            else:
                # Only the conversion can decode a file of format 1.
                verify_file(disk, f"{directory}/{file.directory_path}", file)
        except Corruption as error:
            yield file, error
        tested_bytes += file.size
        if on_progress is not None:
            on_progress(tested_bytes, total_bytes)


def set_aside(disk: Disk, directory: str, only: Container[str] | None = None) -> list[DataFile]:
    """Move the damaged files of a group to another directory, remove them from the manifest, and return them.

    `only` restricts this to the files with these paths within the node's directory. It is needed in a group with other
    members, which may still have the points of any other damaged file. A damaged file stays if all its rows can be
    read, because a backup can save them.
    """
    manifest = current_manifest(disk, directory)
    damaged = [file for file, damage in damaged_files(disk, directory, manifest, only) if costs_rows(damage)]
    for file in damaged:
        move_aside(disk, f"{directory}/{file.directory_path}")
    if damaged:
        save_manifest(disk, directory, without_files(manifest, damaged))
    return damaged


def without_files(manifest: Manifest, gone: Container[DataFile]) -> Manifest:
    """Return the manifest without some lost files.

    The manifest records the loss, so that no command replaces the last copy of their points.
    """
    return replace(manifest, databases=tuple(_after_loss(database, gone) for database in manifest.databases))


def _after_loss(database: DatabaseContent, gone: Container[DataFile]) -> DatabaseContent:
    lost = [file for file in database.files if file in gone]
    if not lost:
        return database
    loss = FileLoss(lost[0].digest, joined(MarkedSpan(file.min_time, file.max_time) for file in lost))
    kept = tuple(file for file in database.files if file not in gone)
    return replace(database, files=kept, losses=(*database.losses, loss))

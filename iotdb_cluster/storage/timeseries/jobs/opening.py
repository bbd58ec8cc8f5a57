"""Opens the files of a store when a node starts: the catalog, the directory listing and the latest footers."""

from collections.abc import Callable
from dataclasses import replace
from itertools import islice

import structlog

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.jobs.check import current_list, data_files_in, file_number
from iotdb_cluster.storage.timeseries.jobs.format_1 import migrate
from iotdb_cluster.storage.timeseries.jobs.found_files import FoundFile, describe_file, manifest_of
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.leftovers import remove_leftovers
from iotdb_cluster.storage.timeseries.jobs.move_content import move_of
from iotdb_cluster.storage.timeseries.jobs.move_staging import recorded_moves
from iotdb_cluster.storage.timeseries.parquet.aside import move_aside
from iotdb_cluster.storage.timeseries.parquet.catalog import PAGE_PREFIX, Catalog
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE, MANIFEST_VERSION, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.reader import WAY_OUT, FileAccess
from iotdb_cluster.storage.timeseries.parquet.usable import (
    check_content,
    check_footer,
)
from iotdb_cluster.storage.timeseries.read.deleted_rows import DatabaseDeletions, surveyed
from iotdb_cluster.storage.timeseries.schema.file import SCHEMA_PREFIX
from iotdb_cluster.types.damage import may_exist
from iotdb_cluster.types.identity import BEFORE_FIRST, LogIndex
from iotdb_cluster.types.paths import ROOT

log = structlog.get_logger()


def open_catalog(place: StoreDirectory, at_least: LogIndex) -> Catalog:
    """Load the catalog of a directory, after converting a store of format 1. Raise `Corruption`."""
    disk, directory = place.disk, place.directory
    stored = current_list(disk, directory, place.settings, at_least)
    if isinstance(stored, Manifest) and stored.version != MANIFEST_VERSION:
        remove_leftovers(disk, directory, stored)
        stored = migrate(place, stored)
    return Catalog.of(stored, place.settings) if isinstance(stored, Manifest) else stored


def with_latest_indexes(catalog: Catalog, access: FileAccess, count: int) -> Catalog:
    """Load the indexes of the `count` latest files, which most queries and merges need, and complete their `FileFacts`.

    Damage in one of their footers is noted. The other files are verified when they are first read.
    """
    incomplete: dict[str, list[tuple[DataFile, DataFile]]] = {}
    root = catalog.root
    for file in _latest_files(catalog, count):
        try:
            index = check_footer(access.opened.disk, access.opened.directory, file)
        except Corruption as damage:
            # The other replicas may be damaged, too. If all refused to open, none could serve or repair another.
            access.opened.note_damage(file.directory_path, damage)
            continue
        access.keep_index(file, index)
        if not file.is_surveyed:
            complete = surveyed(file, index, DatabaseDeletions.of(root, file.database))
            incomplete.setdefault(file.database, []).append((file, complete))
    for database, pairs in incomplete.items():
        old, new = zip(*pairs, strict=True)
        catalog = catalog.with_files(database, catalog.file_sets[database].replaced(old, new, None))
    return catalog


def _latest_files(catalog: Catalog, count: int) -> list[DataFile]:
    latest = [
        file
        for files in catalog.file_sets.values()
        for file in islice((file for page in reversed(files.pages) for file in reversed(page.files)), count)
    ]
    latest.sort(key=lambda file: file.max_time, reverse=True)
    return latest[:count]


def surviving_catalog(place: StoreDirectory, at_least: LogIndex) -> Catalog | None:
    """Load the catalog of a damaged store. Return None if it is damaged, missing or known to be outdated.

    A store of format 1 gets an empty catalog. A catalog that is returned may still be outdated, so it must not decide
    which files are removed.
    """
    if not may_exist(place.disk, f"{place.directory}/{MANIFEST_FILE}"):
        return None
    try:
        stored = current_list(place.disk, place.directory, place.settings, at_least)
    except Corruption:
        return None
    if isinstance(stored, Manifest):
        stored = Catalog.of(stored if stored.version == MANIFEST_VERSION else Manifest(), place.settings)
    return _with_unused_names(place, stored)


def catalog_from_footers(place: StoreDirectory, on_read: Callable[[int], None]) -> Catalog:
    """Build a catalog from the intact data files of the directory.

    It reads every data file except those of recorded moves, and passes the size of each intact one to `on_read`.

    The catalog has no deletions, and may list files that interrupted jobs have left. So only a comparison of checksums
    with another replica can tell which of its time ranges are right.
    """
    disk, directory = place.disk, place.directory
    # An install may still add the files of a recorded move, and no catalog may name a file twice.
    moves = set(recorded_moves(disk, directory))
    paths = [path for path in data_files_in(disk, directory) if move_of(path.rpartition("/")[2]) not in moves]
    intact: list[FoundFile] = []
    for path in paths:
        try:
            found = describe_file(disk, directory, path)
            # The checksums of points do not cover the index and the statistics. A new catalog would hide their damage.
            check_content(disk, directory, found.file)
        except Corruption as damage:
            log.warning("data_file_not_kept", damage=str(damage))
            continue
        intact.append(found)
        on_read(found.file.size)
    return _with_unused_names(place, Catalog.of(manifest_of(intact, BEFORE_FIRST), place.settings))


def _with_unused_names(place: StoreDirectory, catalog: Catalog) -> Catalog:
    """Return the catalog with a next file number above that of every file in the directory.

    The install of a snapshot must overwrite no data file, catalog page or schema file, because a rescue may need them
    until the install is durable.
    """
    disk, directory = place.disk, place.directory
    others = [name.removeprefix(PAGE_PREFIX).removeprefix(SCHEMA_PREFIX) for name in disk.list_directory(directory)]
    last_file = max(map(file_number, [*data_files_in(disk, directory), *others]), default=0)
    return replace(catalog, root=replace(catalog.root, next_file=max(catalog.root.next_file, last_file + 1)))


def missing_files(place: StoreDirectory, catalog: Catalog) -> dict[str, Corruption]:
    """Find the data files that a catalog lists but the disk lacks.

    Return the damage by their paths in the directory.
    """
    present = set(data_files_in(place.disk, place.directory))
    missing = [file.directory_path for file in catalog.files if file.directory_path not in present]
    return {path: Corruption(f"{place.directory}/{path}", 0, "the file is missing", WAY_OUT) for path in missing}


def keep_unnamed_files(place: StoreDirectory, catalog: Catalog) -> None:
    """Move the files that the catalog does not list from the databases' directories into the directory `damaged`.

    In a damaged store, they must not be deleted. A missing file may only have been renamed, and the inputs of a merge
    may have the rows of its damaged result. The files of recorded moves stay where they are.
    """
    disk, directory = place.disk, place.directory
    named = {file.directory_path for file in catalog.files}
    moves = set(recorded_moves(disk, directory))
    for database in (name for name in disk.list_directory(directory) if name.startswith(f"{ROOT}.")):
        for name in disk.list_directory(f"{directory}/{database}"):
            if f"{database}/{name}" not in named and move_of(name) not in moves:
                move_aside(disk, f"{directory}/{database}/{name}")

"""Rebuilds the list of a damaged store's data files from the intact parts of its catalog and from file footers.

The catalog consists of a *root*, the file `manifest`, and of *pages* that list the data files. Any of these may be
damaged or missing, and the root may be older than the files if the directory was copied while its node ran. Each intact
part is kept, and the footers of the data files replace the rest.

A footer does not say which deletions affect its file. The catalog says that in the file's `clean` number: only
deletions with higher numbers affect the file. In case of doubt, the rescue keeps the points, and tells the user that
deleted values may return.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from iotdb_cluster.apps.backup.rescue.findings import RescueFindings, rows_of_file, timestamp_text
from iotdb_cluster.apps.backup.rescue.lost_pages import LostPages
from iotdb_cluster.cluster.controllers.startup.group_maker import last_dropped
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.check import damaged_files, data_files_in, file_number, without_files
from iotdb_cluster.storage.timeseries.jobs.found_files import FoundFile, describe_file, manifest_of
from iotdb_cluster.storage.timeseries.jobs.move_content import move_of
from iotdb_cluster.storage.timeseries.parquet.catalog import LostPage, salvage_manifest
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    MANIFEST_FILE,
    MANIFEST_VERSION,
    OLDEST_FIRST,
    DatabaseContent,
    DataFile,
    Manifest,
)
from iotdb_cluster.storage.timeseries.parquet.usable import costs_rows
from iotdb_cluster.storage.timeseries.schema.file import load_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId
from iotdb_cluster.types.precision import Precision


class RootState(Enum):
    """The condition of a store's file `manifest`, which is the root of its catalog."""

    INTACT = auto()
    """The manifest describes the data files. There may still be a gap between it and the beginning of the log."""
    OUTDATED = auto()
    """Data files were written after the manifest."""
    LOST = auto()


class MendedCatalog(NamedTuple):
    """The rebuilt catalog of a damaged store.

    `manifest` lists all usable files, and its `covered` is the last log entry whose effects the old manifest or these
    files are known to include.
    """

    manifest: Manifest
    root: RootState
    schema: SchemaTree | None = None
    """The schema that an intact manifest names. None if the manifest is not intact, or the schema file is damaged."""


class CatalogRescue:
    """Rebuilds the catalog of a damaged store in memory. It changes nothing in the store's directory."""

    def __init__(self, disk: RealDisk, directory: str, precision: Precision, findings: RescueFindings) -> None:
        self._disk = disk
        self._directory = directory
        self._precision = precision
        self._findings = findings
        self._present = set(data_files_in(disk, directory))

    def run(self, dropped: EntryId, installs: Mapping[int, EntryId]) -> MendedCatalog:
        """Rebuild the catalog, and report the damage that is found.

        The log has dropped the entries up to `dropped`. `installs` has the log entries that add files which have moved
        here from another data group, by the number of the move.
        """
        try:
            manifest, lost_pages = self._salvaged(dropped)
        except Corruption as damage:
            self._note_damage(damage)
            return self._from_footers()
        schema = self._schema_of(manifest)
        for page in lost_pages:
            self._note_damage(page.damage)
        if lost_pages and schema is None:
            # Then only the order of all files tells which type of a series is the present one.
            return self._from_footers()
        named = {file.directory_path for file in manifest.files}
        unnamed = self._present - named
        newer = {path for path in unnamed if file_number(path) >= manifest.next_file}
        moved = {path for path in unnamed if _move_of(path) is not None}
        # A crash leaves newer files, too. But then the log has their points, and all that the root names is there.
        has_gap = manifest.covered.index < last_dropped(dropped)
        lacks_parts = bool(lost_pages) or not named <= self._present
        is_outdated = bool(newer | moved) if has_gap else bool(newer) and lacks_parts
        if not is_outdated:
            coming = {move for move, entry in installs.items() if entry > manifest.covered}
            unnamed = {path for path in unnamed if _move_of(path) not in coming}
            return MendedCatalog(self._completed(manifest, schema, lost_pages, unnamed), RootState.INTACT, schema)
        if manifest.version != MANIFEST_VERSION:
            return self._from_footers()
        newer_files = self._described(newer | moved)
        manifest = self._without_merged(manifest, [found.file for found in newer_files])
        manifest = self._completed(manifest, schema, lost_pages, unnamed - newer - moved)
        return MendedCatalog(_with_newer(manifest, newer_files), RootState.OUTDATED)

    def _salvaged(self, dropped: EntryId) -> tuple[Manifest, list[LostPage]]:
        """Return what can be read of the manifest, and its lost pages (unreadable lists of data files).

        Raises `Corruption` if the manifest is unreadable, or is missing although it must have existed. It must have
        existed if the log has dropped entries or the store has data files. A damaged log alone may no longer show
        that.
        """
        salvaged = salvage_manifest(self._disk, self._directory)
        if salvaged is None and (self._present or last_dropped(dropped)):
            raise Corruption(f"{self._directory}/{MANIFEST_FILE}", 0, "the file is missing")
        return salvaged or (Manifest(), [])

    def _from_footers(self) -> MendedCatalog:
        found = self._described(self._present)
        return MendedCatalog(manifest_of(found, _last_covered(found)), RootState.LOST)

    def _without_merged(self, manifest: Manifest, newer: Sequence[DataFile]) -> Manifest:
        """Remove from the manifest each missing file that a newer file overlaps in time.

        Such a file may have been compacted into the newer one, so its absence proves no loss.
        """

        def is_merged(file: DataFile) -> bool:
            return file.directory_path not in self._present and any(_overlap(file, other) for other in newer)

        return _with_files(manifest, [file for file in manifest.files if not is_merged(file)])

    def _completed(
        self, manifest: Manifest, schema: SchemaTree | None, lost_pages: Sequence[LostPage], unnamed: set[str]
    ) -> Manifest:
        """Return the manifest without its unusable data files, plus the files that lost catalog pages may have listed.

        The candidates are `unnamed`: the files on disk that the manifest does not list. Without a `schema`, none is
        added.
        """
        manifest = without_files(manifest, set(self._lost_files(manifest)))
        if schema is None:
            return manifest
        pages = LostPages(self._disk, self._directory, manifest, schema)
        added: list[FoundFile] = []
        for database in sorted({page.database for page in lost_pages}):
            candidates = self._described(path for path in unnamed if path.rpartition("/")[0] == database)
            listed = [found for found in candidates if any(page.may_name(found.file) for page in lost_pages)]
            self._report_page(database, [found.file for found in listed])
            added += self._with_cleans(pages, listed)
        return _with_found(manifest, added)

    def _with_cleans(self, pages: LostPages, listed: Iterable[FoundFile]) -> Iterator[FoundFile]:
        for found in listed:
            if (file := pages.entry_of(found)) is not None:
                yield found._replace(file=file)
            else:
                self._findings.note_uncertain(
                    f"{found.file.directory_path} is left out as the leftover of a job, because it has unknown series. "
                    f"It has {rows_of_file(found.file, self._precision)}"
                )

    def _report_page(self, database: str, files: Sequence[DataFile]) -> None:
        if not files:
            self._findings.note_lost(f"the rows of {database} whose files a damaged page of the catalog had listed")
            return
        first = timestamp_text(min(file.min_time for file in files), self._precision)
        last = timestamp_text(max(file.max_time for file in files), self._precision)
        self._findings.note_uncertain(
            f"deleted, expired or overwritten values may return in {database} from {first} to {last}, "
            "because a damaged page of the catalog listed the files of that time range"
        )

    def _schema_of(self, manifest: Manifest) -> SchemaTree | None:
        try:
            return load_schema(self._disk, self._directory, manifest.schema)
        except Corruption as damage:
            self._note_damage(damage)
            return None

    def _lost_files(self, manifest: Manifest) -> Iterator[DataFile]:
        for file, damage in damaged_files(self._disk, self._directory, manifest):
            self._note_damage(damage)
            if costs_rows(damage):
                self._findings.note_lost(rows_of_file(file, self._precision))
                yield file

    def _described(self, paths: Iterable[str]) -> list[FoundFile]:
        readable: list[FoundFile] = []
        for path in sorted(paths):
            try:
                readable.append(describe_file(self._disk, self._directory, path))
            except Corruption as damage:
                self._note_damage(damage)
                self._findings.note_lost(f"the rows of {path}. Values that they had overwritten may return")
        return readable

    def _note_damage(self, damage: Corruption) -> None:
        self._findings.note_damage(self._disk.root, damage)


def _move_of(path: str) -> int | None:
    return move_of(path.rpartition("/")[2])


def _overlap(file: DataFile, other: DataFile) -> bool:
    return file.database == other.database and file.min_time <= other.max_time and other.min_time <= file.max_time


def _last_covered(files: Iterable[FoundFile]) -> EntryId:
    return max((found.origin.covered for found in files if found.is_own), default=BEFORE_FIRST)


def _with_newer(manifest: Manifest, newer: Sequence[FoundFile]) -> Manifest:
    """Add files that were written after the manifest and all its deletions.

    The manifest's slots, database incarnations and expiry times are discarded, because they are out of date.

    As in `manifest_of`, the files get ascending `clean` numbers (the last deletion that does not affect a file). So a
    deletion that is added later can affect just the files up to a chosen one.
    """
    ordered = enumerate(sorted(newer, key=lambda found: found.order), manifest.next_deletion)
    manifest = _with_found(manifest, [found._replace(file=found.file.with_clean(clean)) for clean, found in ordered])
    return replace(
        manifest,
        covered=max(manifest.covered, _last_covered(newer)),
        context=b"",
        databases=tuple(
            DatabaseContent(each.path, files=each.files, losses=each.losses) for each in manifest.databases
        ),
        next_deletion=manifest.next_deletion + len(newer) + 1,
    )


def _with_found(manifest: Manifest, added: Sequence[FoundFile]) -> Manifest:
    """Add data files that were found on disk to a manifest, with the versions that their footers name.

    Files that have moved here from another data group get versions below all others, so they count as the oldest.
    """
    files = [*manifest.files, *(found.file for found in added if found.is_own)]
    oldest = min([1, *(file.version for file in files)])
    moved = sorted((found for found in added if not found.is_own), key=lambda found: found.order)
    files += [replace(found.file, version=version) for version, found in enumerate(moved, oldest - len(moved))]
    return replace(
        _with_files(manifest, files),
        next_file=max([manifest.next_file, *(file_number(file.name) + 1 for file in files)]),
        next_version=max([manifest.next_version, *(file.version + 1 for file in files)]),
    )


def _with_files(manifest: Manifest, files: Iterable[DataFile]) -> Manifest:
    """Return the manifest with these files instead of its own."""
    known = {database.path: database for database in manifest.databases}
    by_database: dict[str, list[DataFile]] = {path: [] for path in known}
    for file in sorted(files, key=OLDEST_FIRST):
        by_database.setdefault(file.database, []).append(file)
    databases = [
        replace(known.get(path, DatabaseContent(path)), files=tuple(by_database[path])) for path in sorted(by_database)
    ]
    return replace(manifest, databases=tuple(databases))

"""Saves and loads the *catalog*, the durable list of a store's content (docs/internals/storage.md, "The manifest").

Every job must replace this list atomically, but years of history have too many files to write all of it each time. So
the files of each database are divided by time into *pages*. The *root* is the file `manifest`. It contains the latest
page of each database, and names a separate file for each earlier page, with its size and checksum.

The file of a page never changes. A job writes the pages that it has changed under new names, and then replaces the
root. So a crash leaves either the whole old catalog or the whole new one.

A root from before format 9 is a plain `Manifest` with all files. The first job replaces it by a catalog.
"""

import base64
import json
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Any, NamedTuple

from iotdb_cluster.errors import Corruption, MalformedInput, UnknownVersion
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, concerns
from iotdb_cluster.storage.timeseries.parquet.file_facts import (
    NO_DELETED_ROWS,
    BucketShares,
    DeletedRows,
    FileFacts,
    bucket_shares,
)
from iotdb_cluster.storage.timeseries.parquet.file_set import CatalogPage, FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    CATALOG_VERSION,
    MANIFEST_FILE,
    MANIFEST_VERSION,
    DataFile,
    Manifest,
    body_offset,
    decoding_json,
    file_from_json,
    file_json,
    framed,
    manifest_from_json,
    unframed,
    whole_number,
)
from iotdb_cluster.storage.timeseries.parquet.partitions import Partition, PartitionState
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import MINIMUM_FORMAT, release_too_old
from iotdb_cluster.types.precision import LEAST_TIME

PAGE_PREFIX = "files-"


class PageFile(NamedTuple):
    """The name, size and checksum of the file that holds one page of the catalog, which lists some data files."""

    name: str
    size: int
    crc32: int


class LostPage(NamedTuple):
    """A damaged page of the catalog, whose list of data files is therefore unknown.

    The first times of these data files lie from `first` to `last`, between those of the intact pages.
    """

    database: str
    first: int
    last: int
    damage: Corruption

    def may_name(self, file: DataFile) -> bool:
        return file.database == self.database and self.first <= file.min_time <= self.last


@dataclass(frozen=True, slots=True)
class Catalog:
    """The state of a store up to the log entry `root.covered`.

    The databases of `root` list no files: `file_sets` has the data files of each database. These lists are divided into
    pages, and `page_files` has the pages that are durable in files of their own.
    """

    root: Manifest
    file_sets: Mapping[str, FileSet]
    page_files: Mapping[CatalogPage, PageFile] = field(default_factory=dict)

    @classmethod
    def of(cls, manifest: Manifest, settings: StoreSettings) -> Catalog:
        """Convert a plain manifest to a catalog, by dividing its files into partitions."""
        file_sets = {database.path: FileSet.of(database.files, settings) for database in manifest.databases}
        databases = tuple(replace(database, files=()) for database in manifest.databases)
        return cls(replace(manifest, databases=databases), file_sets)

    @property
    def files(self) -> Iterator[DataFile]:
        return (file for files in self.file_sets.values() for file in files)

    @property
    def other_paths(self) -> set[str]:
        """The paths of the catalog's other files besides data files: the schema file and the files of its pages."""
        return {*self.root.paths, *(file.name for file in self.page_files.values())}

    def plain(self) -> Manifest:
        """Convert the catalog to a manifest that lists all files itself.

        That takes time for each file, so it must not run in the node's event loop.
        """
        databases = [replace(each, files=tuple(self.file_sets[each.path].between())) for each in self.root.databases]
        return replace(self.root, databases=tuple(databases))

    def with_files(self, database: str, files: FileSet) -> Catalog:
        return replace(self, file_sets={**self.file_sets, database: files})

    def needed_deletions(self) -> tuple[Deletion, ...]:
        """The deletions that may still affect one of the files."""
        return tuple(
            deletion
            for deletion in self.root.deletions
            if any(
                files.may_hide_points(deletion) and concerns(deletion, path) for path, files in self.file_sets.items()
            )
        )


def save_catalog(disk: Disk, directory: str, catalog: Catalog) -> Catalog:
    """Make a catalog durable, without the deletions that it no longer needs. Return it as it was saved.

    The changed pages of the file lists are written first, under new names, and the root last. So a crash leaves the old
    catalog whole.
    """
    root = replace(catalog.root, deletions=catalog.needed_deletions(), format=max(catalog.root.format, MINIMUM_FORMAT))
    next_file = root.next_file
    page_files: dict[CatalogPage, PageFile] = {}
    for path in sorted(catalog.file_sets):
        for page in catalog.file_sets[path].pages[:-1]:
            if page in catalog.page_files:
                page_files[page] = catalog.page_files[page]
            else:
                page_files[page] = _write_page(disk, directory, f"{PAGE_PREFIX}{next_file:010d}", page)
                next_file += 1
    saved = Catalog(replace(root, next_file=next_file), catalog.file_sets, page_files)
    disk.write_durably(f"{directory}/{MANIFEST_FILE}", framed(CATALOG_VERSION, _root_text(saved)))
    return saved


def _write_page(disk: Disk, directory: str, name: str, page: CatalogPage) -> PageFile:
    data = json.dumps(_page_json(page), separators=(",", ":")).encode("ascii")
    disk.write_durably(f"{directory}/{name}", data)
    return PageFile(name, len(data), zlib.crc32(data))


def _root_text(catalog: Catalog) -> Iterator[str]:
    """Yield the JSON of the file `manifest`, one piece per database, so that none blocks other threads for long."""
    yield f'{{"format": {catalog.root.format}, "root": '
    yield from catalog.root.json_pieces()
    yield ', "pages": ['
    for number, database in enumerate(catalog.root.databases):
        pages = catalog.file_sets[database.path].pages
        listed = [*(catalog.page_files[page] for page in pages[:-1]), *map(_page_json, pages[-1:])]
        yield (",\n" if number else "\n") + json.dumps(listed, separators=(",", ":"))
    yield "]}\n"


def _page_json(page: CatalogPage) -> dict[str, Any]:
    """Convert a page of the catalog, with its partitions and their data files, to JSON.

    Most files have the same `BucketShares`. So the page lists each value once, and a file refers to it by position.
    """
    places: dict[BucketShares, int] = {}

    def facts_json(facts: FileFacts | None) -> list[Any] | None:
        if facts is None:
            return None
        place = places.setdefault(facts.shares, len(places))
        deleted: tuple[float, ...] | None = () if facts.deleted == NO_DELETED_ROWS else facts.deleted
        return [facts.cells, facts.kind, place, int(facts.has_statistics), deleted]

    partitions = [
        [each.first, each.last, each.state, [[*file_json(file), facts_json(file.facts)] for file in each.files]]
        for each in page.partitions
    ]
    shares = [[base64.b64encode(part).decode("ascii") for part in (each.buckets, each.weights)] for each in places]
    return {"partitions": partitions, "shares": shares}


def load_root(disk: Disk, directory: str) -> Manifest | None:
    """Load only the file `manifest` of a group's directory, or return None if it is missing.

    If that file is the root of a catalog, the result lists no data files.

    Raise `Corruption` or `ReleaseTooOld`.
    """
    found = _read_root(disk, directory)
    return None if found is None else found[0]


def load_stored(disk: Disk, directory: str, settings: StoreSettings) -> Catalog | Manifest | None:
    """Load the catalog or the plain manifest of a group's directory, whichever was saved, or return None.

    Raise `Corruption` or `ReleaseTooOld`.
    """
    stored, lost_pages = _load_intact(disk, directory, settings)
    if lost_pages:
        raise lost_pages[0].damage
    return stored


def salvage_manifest(disk: Disk, directory: str) -> tuple[Manifest, list[LostPage]] | None:
    """Load the manifest of a group's directory without the damaged pages of its catalog, and return these as well.

    The result lacks the data files that these pages list.
    """
    stored, lost_pages = _load_intact(disk, directory, StoreSettings())
    if stored is None:
        return None
    return stored.plain() if isinstance(stored, Catalog) else stored, lost_pages


def _load_intact(
    disk: Disk, directory: str, settings: StoreSettings
) -> tuple[Catalog | Manifest | None, list[LostPage]]:
    root, listed = _read_root(disk, directory) or (None, None)
    if root is None or listed is None:
        return root, []
    file_sets: dict[str, FileSet] = {}
    page_files: dict[CatalogPage, PageFile] = {}
    lost_pages: list[LostPage] = []
    try:
        with decoding_json():
            for database, entries in zip(root.databases, listed, strict=True):
                files = list(map(_page_file, entries[:-1]))
                pages = [_load_page(disk, directory, database.path, file) for file in files]
                page_files |= {
                    page: file for page, file in zip(pages, files, strict=True) if isinstance(page, CatalogPage)
                }
                pages += [_page(database.path, entry) for entry in entries[-1:]]
                lost_pages += _lost_among(database.path, pages)
                file_sets[database.path] = FileSet(settings, [page for page in pages if isinstance(page, CatalogPage)])
                _check_order(file_sets[database.path].partitions())
    except MalformedInput as error:
        raise Corruption(f"{directory}/{MANIFEST_FILE}", 0, error.message) from error
    return Catalog(root, file_sets, page_files), lost_pages


def _load_page(disk: Disk, directory: str, database: str, file: PageFile) -> CatalogPage | Corruption:
    try:
        return _page(database, json.loads(read_page(disk, directory, file)))
    except Corruption as damage:
        return damage


def _lost_among(database: str, pages: Iterable[CatalogPage | Corruption]) -> Iterator[LostPage]:
    """Yield each damaged page with the time range between its intact neighbours.

    The last page of a database is in the root, so an intact page follows each damaged one.
    """
    first = LEAST_TIME
    damaged: list[Corruption] = []
    for page in pages:
        if isinstance(page, Corruption):
            damaged.append(page)
            continue
        yield from (LostPage(database, first, page.first - 1, damage) for damage in damaged)
        damaged.clear()
        first = page.partitions[-1].last + 1


def read_page(disk: Disk, directory: str, file: PageFile, *, uncached: bool = False) -> bytes:
    """Read the bytes of a page of the catalog. Raise `Corruption` if its file is missing or damaged."""
    path = f"{directory}/{file.name}"
    data = read_stored(disk, path, uncached=uncached)
    if (len(data), zlib.crc32(data)) != (file.size, file.crc32):
        raise Corruption(path, 0, "the checksum or length is wrong")
    return data


def verify_root(disk: Disk, directory: str) -> None:
    """Raise `Corruption` if a manifest that this process has loaded or saved is damaged now."""
    path = f"{directory}/{MANIFEST_FILE}"
    try:
        _decode_root(read_stored(disk, path, uncached=True))
    except MalformedInput as error:
        raise Corruption(path, 0, error.message) from error


def _read_root(disk: Disk, directory: str) -> tuple[Manifest, Any] | None:
    path = f"{directory}/{MANIFEST_FILE}"
    if not may_exist(disk, path):
        return None
    try:
        return _decode_root(read_stored(disk, path))
    except UnknownVersion as error:
        raise release_too_old(f"{path} is {error.message}") from error
    except MalformedInput as error:
        raise Corruption(path, 0, error.message) from error


def _decode_root(data: bytes) -> tuple[Manifest, Any]:
    """Decode the file `manifest`. Return the manifest, and the JSON of the catalog pages of its databases.

    A plain manifest lists its files itself, and has None in place of the pages.
    """
    version, body = unframed(data)
    with decoding_json(body_offset(data)):
        found = json.loads(body)
        if version != CATALOG_VERSION:
            return manifest_from_json(found, version), None
        return manifest_from_json(found["root"], MANIFEST_VERSION), list(found["pages"])


def _page_file(entry: list[Any]) -> PageFile:
    name, size, crc32 = entry
    if not isinstance(name, str) or "/" in name or not name.startswith(PAGE_PREFIX):
        raise ValueError(f"{name!r} is not the name of a page")
    return PageFile(name, whole_number(size), whole_number(crc32))


def _page(database: str, found: dict[str, Any]) -> CatalogPage:
    shares = [bucket_shares(*map(base64.b64decode, each)) for each in found["shares"]]
    partitions: list[Partition] = []
    for first, last, state, entries in found["partitions"]:
        files = tuple([file_from_json(database, entry[:-1], _facts(entry[-1], shares)) for entry in entries])
        if not files or not all(first <= file.min_time <= last for file in files):
            raise ValueError(f"a partition of {database} that does not suit its files")
        partitions.append(Partition(whole_number(first), whole_number(last), files, PartitionState(state)))
    return CatalogPage(partitions)


def _facts(entry: list[Any] | None, shares: list[BucketShares]) -> FileFacts | None:
    if entry is None:
        return None
    cells, kind, place, has_statistics, counts = entry
    deleted = None if counts is None else _deleted_rows(counts)
    return FileFacts(whole_number(cells), whole_number(kind), shares[place], bool(has_statistics), deleted)


def _deleted_rows(counts: list[Any]) -> DeletedRows:
    if not counts:
        return NO_DELETED_ROWS
    rows, expired, final, greatest, deletions, released = counts
    return DeletedRows(
        float(rows), float(expired), float(final), float(greatest), whole_number(deletions), float(released)
    )


def _check_order(partitions: Iterable[Partition]) -> None:
    if any(earlier.last >= later.first for earlier, later in pairwise(partitions)):
        raise ValueError("partitions that are not in ascending order")

"""Makes a manifest or a schema anew from the footers of data files, which name devices, measurements and types."""

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.check import file_number
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, DeletionList, spans_left
from iotdb_cluster.storage.timeseries.parquet.file_layout import shares_of_file
from iotdb_cluster.storage.timeseries.parquet.format import ORIGIN_KEY, FileIndex, read_index
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums
from iotdb_cluster.storage.timeseries.schema.file import frozen_schema, write_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.precision import GREATEST_TIME, Precision
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.widening import can_widen, former_types, widened_to
from iotdb_cluster.types.write_rules import CURRENT_WRITES


class FoundFile(NamedTuple):
    """A data file as it describes itself. At equal times, the point of the file with the greater `order` counts."""

    file: DataFile
    order: tuple[bool, int, int]
    precision: Precision


def describe_file(disk: Disk, directory: str, path: str) -> FoundFile:
    """Read a whole file of a group's directory. Raise `Corruption` if the checksums of its pages show damage."""
    full_path = f"{directory}/{path}"
    checksums = Checksums()
    digest = hashlib.md5(usedforsecurity=False)
    while block := read_stored(disk, full_path, checksums.size, CHECK_BLOCK_BYTES):
        checksums.add(block)
        digest.update(block)
    try:
        parquet = OpenedFile(pa.BufferReader(pa.py_buffer(disk.view(full_path))))
        index = read_index(parquet.metadata, checksums.size)
        parquet.scan_contents()
        origin = json.loads(parquet.metadata.metadata[ORIGIN_KEY.encode()])
        # The first releases wrote no version. Their files are older than all others, and in the order of their names.
        version = int(origin.get("version", 0))
        # Versions count within one group. What has moved here is older than what the group has flushed itself.
        is_own = origin["group"] == directory.rpartition("/")[2] and file_number(path) > 0
        precision = Precision(parquet.schema_arrow.field("time").type.unit)
    except (pa.ArrowException, OSError, MalformedInput, KeyError, ValueError) as error:
        raise Corruption(full_path, 0, str(error)) from error
    database, _, name = path.rpartition("/")
    file = DataFile(
        name=name,
        database=database,
        version=version,
        clean=0,
        rows=sum(index.row_groups),
        min_time=int(index.parts.min_time[:].min()),
        max_time=int(index.parts.max_time[:].max()),
        size=checksums.size,
        digest=digest.digest(),
        block_checks=checksums.blocks,
    )
    return FoundFile(file, (is_own, version, file_number(path)), precision)


def manifest_of(found: Iterable[FoundFile], databases: Iterable[str], covered: EntryId) -> Manifest:
    """A manifest with these files, without deletions or a schema. `databases` need not have files.

    A crash may have left the sources of a compaction beside its result. So each file gets a version of its own. It is
    also the file's `clean`, so that a deletion can affect all files up to any one.
    """
    distinct = {each.file.digest: each.file for each in sorted(found, key=lambda each: each.order)}
    files: dict[str, list[DataFile]] = {path: [] for path in databases}
    for version, file in enumerate(distinct.values(), 1):
        files.setdefault(file.database, []).append(replace(file, version=version, clean=version))
    return Manifest(
        covered=covered,
        databases=tuple(DatabaseContent(path, files=tuple(files[path])) for path in sorted(files)),
        next_file=1 + max((file_number(file.name) for file in distinct.values()), default=0),
        next_version=len(distinct) + 1,
        next_deletion=len(distinct) + 2,
    )


def with_series_of_files(disk: Disk, directory: str, manifest: Manifest, tree: SchemaTree) -> Manifest:
    """Add the series that have points in the files to `tree`, and write it as the manifest's new schema file.

    A series has one type, so the newest one counts. Points of another type were deleted with an earlier series,
    unless the series was widened. If `tree` does not say that, two types of which one is wider count as a widening.
    """
    known_deletions = DeletionList(manifest.deletions)
    of_other_types: dict[str, Deletion] = {}
    added: set[str] = set()
    for database in manifest.databases:
        if database.path not in tree.databases:
            tree.add_database(database.path)
        for file in reversed(database.files):
            for device, name, data_type in _series_in(load_index(disk, directory, file)):
                path = series_path(device, name)
                series = tree.measurement(device, name)
                if series is not None and data_type in (
                    series.data_type,
                    *former_types(series.data_type, series.props),
                ):
                    continue
                if not spans_left(known_deletions.for_series(path), file.clean):
                    continue
                if series is None:
                    tree.add_series(database.path, device, (CURRENT_WRITES.new_series(name, data_type),))
                    added.add(path)
                elif path in added and (widened := _with_both_types(series, data_type)) is not None:
                    tree.replace_series(device, widened)
                elif path not in of_other_types:
                    buckets = frozenset({bucket_of(device)})
                    of_other_types[path] = Deletion(file.clean + 1, path, GREATEST_TIME, buckets=buckets)
    return replace(
        manifest,
        deletions=tuple(sorted([*manifest.deletions, *of_other_types.values()], key=lambda each: each.number)),
        schema=write_schema(disk, directory, manifest.next_file, frozen_schema(tree)),
        next_file=manifest.next_file + 1,
        next_created=tree.next_created,
    )


def _with_both_types(series: Measurement, older: DataType) -> Measurement | None:
    """A widened series, if one can have both types. A compaction may have converted only its older files."""
    if can_widen(older, series.data_type):
        return widened_to(replace(series, data_type=older), series.data_type)
    return widened_to(series, older) if can_widen(series.data_type, older) else None


def _series_in(index: FileIndex) -> Iterator[tuple[str, str, DataType]]:
    for share in shares_of_file(index):
        columns = sorted(share.columns)
        for device in sorted(share.devices):
            yield from ((device, name, data_type) for name, data_type in columns)

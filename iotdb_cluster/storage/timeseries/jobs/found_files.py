"""Makes a manifest anew from the data files of a directory, for a repair or a rescue that has lost the catalog."""

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.check import file_number
from iotdb_cluster.storage.timeseries.parquet.format import ORIGIN_KEY
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile
from iotdb_cluster.storage.timeseries.parquet.reader import index_in
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.precision import Precision


class FoundFile(NamedTuple):
    """A data file as it describes itself. At equal times, the point of the file with the greater `order` counts."""

    file: DataFile
    order: tuple[bool, int, int]
    precision: Precision


def describe_file(disk: Disk, directory: str, path: str) -> FoundFile:
    """Read a whole file of a group's directory. Raise `Corruption` if the checksums of its pages show damage."""
    full_path = f"{directory}/{path}"
    checksums = Checksums()
    while block := read_stored(disk, full_path, checksums.size, CHECK_BLOCK_BYTES):
        checksums.add(block)
    try:
        parquet = OpenedFile(pa.BufferReader(pa.py_buffer(disk.view(full_path))))
        index = index_in(disk, full_path, checksums.size)
        parquet.scan_contents()
        origin = json.loads(parquet.metadata.metadata[ORIGIN_KEY.encode()])
        # The first releases wrote no version. Their files are older than all others, and in the order of their names.
        version = int(origin.get("version", 0))
        # Versions count within one group. What has moved here is older than what the group has flushed itself.
        is_own = origin["group"] == directory.rpartition("/")[2] and file_number(path) > 0
        precision = Precision(parquet.schema_arrow.field("time").type.unit)
    except (pa.ArrowException, OSError, MalformedInput, KeyError, ValueError, AttributeError) as error:
        raise Corruption(full_path, 0, str(error)) from error
    database, _, name = path.rpartition("/")
    rows = sum(index.row_groups)
    min_time, max_time = int(index.parts.min_time[:].min()), int(index.parts.max_time[:].max())
    file = DataFile(
        name=name,
        database=database,
        version=version,
        clean=0,
        rows=rows,
        min_time=min_time,
        max_time=max_time,
        size=checksums.size,
        digest=checksums.digest(rows, min_time, max_time),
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

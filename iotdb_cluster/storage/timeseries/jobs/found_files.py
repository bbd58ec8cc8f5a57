"""Builds a new manifest from the data files of a directory, for a repair or a rescue after the catalog was lost."""

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.check import file_number
from iotdb_cluster.storage.timeseries.parquet.format import ORIGIN_KEY
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile
from iotdb_cluster.storage.timeseries.parquet.reader import index_in
from iotdb_cluster.storage.timeseries.parquet.series_range import series_range_of
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.precision import Precision

_FOOTER_ERRORS = (pa.ArrowException, OSError, MalformedInput, KeyError, ValueError, TypeError, AttributeError)


class FileOrigin(NamedTuple):
    """Where a file was written: the group, the last log entry that the group had flushed, and the file's version.

    A file that was converted from format 1 names none of them.
    """

    group: str
    covered: EntryId
    version: int
    is_tile: bool | None = None
    """True if the file is part of history that was sorted by series. None for a file from before format 10."""


class FoundFile(NamedTuple):
    """A data file as it describes itself.

    `is_own` is false if it has moved here from another group, or was converted from format 1.
    """

    file: DataFile
    origin: FileOrigin
    is_own: bool
    precision: Precision

    @property
    def order(self) -> tuple[bool, int, int]:
        """The key that sorts files from oldest to newest. Of two points with one timestamp, the newer file's counts.

        Versions count within one group. What has moved here is older than what the group has flushed itself.
        """
        return self.is_own, self.origin.version, file_number(self.file.name)


def read_origin(disk: Disk, path: str) -> FileOrigin:
    """Read the origin of a data file from its footer. Raise `Corruption` if the footer is invalid or has none."""
    try:
        texts = pq.read_metadata(pa.BufferReader(pa.py_buffer(disk.view(path)))).metadata
        origin = json.loads(texts[ORIGIN_KEY.encode()])
        covered = EntryId(int(origin.get("covered_term", 0)), int(origin.get("covered_index", 0)))
        # The first releases wrote no version. Their files are older than all others, and in the order of their names.
        return FileOrigin(origin.get("group", ""), covered, int(origin.get("version", 0)), origin.get("is_tile"))
    except _FOOTER_ERRORS as error:
        raise Corruption(path, 0, str(error)) from error


def describe_file(disk: Disk, directory: str, path: str) -> FoundFile:
    """Read a whole data file, and reconstruct its catalog entry.

    Raise `Corruption` if it cannot be read or decoded, or if the checksums of its pages show damage.
    """
    full_path = f"{directory}/{path}"
    checksums = Checksums()
    while block := read_stored(disk, full_path, checksums.size, CHECK_BLOCK_BYTES):
        checksums.add(block)
    try:
        parquet = OpenedFile(pa.BufferReader(pa.py_buffer(disk.view(full_path))))
        index = index_in(disk, full_path, checksums.size)
        parquet.scan_contents()
        if index.time_units is None:
            precision = Precision(parquet.schema_arrow.field("time").type.unit)
        else:
            precision = index.time_units.precision
    except _FOOTER_ERRORS as error:
        raise Corruption(full_path, 0, str(error)) from error
    origin = read_origin(disk, full_path)
    is_own = origin.group == directory.rpartition("/")[2] and file_number(path) > 0
    database, _, name = path.rpartition("/")
    rows = sum(index.row_groups)
    min_time, max_time = int(index.parts.min_time[:].min()), int(index.parts.max_time[:].max())
    file = DataFile(
        name=name,
        database=database,
        version=origin.version,
        clean=0,
        rows=rows,
        min_time=min_time,
        max_time=max_time,
        size=checksums.size,
        digest=checksums.digest(rows, min_time, max_time),
        block_checks=checksums.blocks,
        series=None if origin.is_tile is None else series_range_of(index),
        is_tile=bool(origin.is_tile),
    )
    return FoundFile(file, origin, is_own, precision)


def manifest_of(found: Iterable[FoundFile], covered: EntryId) -> Manifest:
    """Build a manifest that lists these files, without deletions or a schema.

    Of several files with the same digest, only the newest is listed.

    A crash may have left the inputs of a compaction beside its result. So each file gets a version of its own. That
    number is also the file's `clean`, the last deletion that counts as applied to it, so that a deletion can be made to
    affect all files up to any chosen one.
    """
    distinct = {each.file.digest: each.file for each in sorted(found, key=lambda each: each.order)}
    files: dict[str, list[DataFile]] = {}
    for version, file in enumerate(distinct.values(), 1):
        files.setdefault(file.database, []).append(replace(file, version=version, clean=version))
    return Manifest(
        covered=covered,
        databases=tuple(DatabaseContent(path, files=tuple(files[path])) for path in sorted(files)),
        next_file=1 + max((file_number(file.name) for file in distinct.values()), default=0),
        next_version=len(distinct) + 1,
        next_deletion=len(distinct) + 2,
    )

"""Compares the footer of a data file with its rows, if the catalog with the checksums of the file is lost.

A checksum of points does not cover the rest of the footer, by which queries skip parts and compute aggregates. A new
catalog would give damage there valid checksums, and no later check would find it.
"""

from itertools import pairwise

import numpy as np
import pyarrow as pa

from iotdb_cluster.errors import Corruption, FileDamaged, MalformedInput
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.fills import fill_patterns, points_of
from iotdb_cluster.storage.timeseries.parquet.format import Fill, Signature
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader, ReadCache, load_index
from iotdb_cluster.types.disk import Disk

_CACHE_BYTES = 1 << 20
"""The hours of a segment stay in memory while its measurements are read."""

_DECODING_ERRORS = (pa.ArrowException, OSError, MalformedInput, FileDamaged, ValueError, TypeError, LookupError)
"""The readers trust a footer, because they have verified it. A wrong one can make them fail in any of these ways."""


def check_footer(disk: Disk, directory: str, file: DataFile) -> None:
    """Read all rows and statistics of a file. Raise `Corruption` if they do not agree with its footer."""
    index = load_index(disk, directory, file)
    opened = OpenedFiles(disk, directory, 0, FileHealth(unchecked={file.directory_path}))
    reader = FileReader(FileAccess(opened, ReadCache(_CACHE_BYTES), ReadCache(0)), file, index)
    signature = index.keys
    try:
        if any(earlier >= later for earlier, later in pairwise(index.devices)):
            raise MalformedInput("its devices are not in ascending order")
        for row_group in range(len(index.row_groups)):
            _check_parts(reader, row_group, signature)
        _read_statistics(reader, signature)
    except _DECODING_ERRORS as error:
        raise Corruption(f"{directory}/{file.directory_path}", 0, f"its footer is wrong: {error}") from error
    finally:
        opened.forget(file.directory_path)


def _check_parts(reader: FileReader, row_group: int, signature: Signature) -> None:
    index = reader.index
    rows = reader.rows(row_group)
    low, high = index.extents[row_group, :2].tolist()
    has_first_times = np.array_equal(index.parts.min_time[low:high], rows.times[rows.ends - rows.counts])
    has_last_times = np.array_equal(index.parts.max_time[low:high], rows.times[rows.ends - 1])
    if not (has_first_times and has_last_times):
        raise MalformedInput(f"the parts of row group {row_group} have other times than their rows")
    points = points_of(rows, signature, is_sparse_file=index.is_sparse)
    patterns = [Fill.ALL * len(signature)] * (high - low) if points is None else fill_patterns(rows, points)
    if patterns != [index.fills[fill] for fill in index.parts.fill[low:high].tolist()]:
        raise MalformedInput(f"the parts of row group {row_group} have other fill patterns than their rows")


def _read_statistics(reader: FileReader, signature: Signature) -> None:
    """Each table has a checksum of its own. All are read, because a lost separator shifts them to other columns."""
    index = reader.index
    described = np.flatnonzero(reader.has_statistics(index.parts.rows[:]))
    if len(described):
        for column in signature:
            reader.statistics(described, column, ())
    for segment in range(0 if index.hours is None else len(index.hours.segments)):
        for column in signature:
            reader.hour_statistics(segment, column, (), keep=False)

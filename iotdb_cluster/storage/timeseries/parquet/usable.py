"""Tests whether a data file is usable, in two depths (docs/internals/storage.md, "Usable files").

`check_footer` reads the end of a file, and `check_whole` all of it. Both compare the bytes with their checksums first,
and then decode them as a query would. So they tell two kinds of damage apart:

- Bytes that differ from their checksums have decayed. Another copy of the file may be right.
- A file whose checksums are right was `Miswritten`. All its copies are wrong alike, and the other replicas may have
  made the same mistake. It may be the only trace of its points, so a repair does not delete it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise

import numpy as np
import pyarrow as pa

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.errors import Corruption, FileDamaged, MalformedInput
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.fills import fill_patterns, points_of
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex, Fill
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import (
    WAY_OUT,
    FileAccess,
    FileReader,
    load_index,
    verify_file,
    verify_footer,
)
from iotdb_cluster.storage.timeseries.parquet.series_range import series_range_of
from iotdb_cluster.types.disk import Disk

_CACHE_BYTES = 1 << 20
"""The size of the cache for checking a file, which keeps a segment's hours while its measurements are read."""

_STEP_CELLS = 1 << 19
"""The approximate number of cells that are decoded at a time. It bounds the memory, and the time of one step."""

DECODING_ERRORS = (
    pa.ArrowException,
    OSError,
    Corruption,
    MalformedInput,
    FileDamaged,
    ValueError,
    TypeError,
    LookupError,
    AttributeError,
    OverflowError,
    RecursionError,
)
"""The errors that a file with right checksums but wrong content can cause, because the readers trust such a file."""


class Miswritten(Corruption):
    """A data file has right checksums over wrong content.

    With `has_rows`, all its rows can be decoded, and only their order, index or statistics are wrong. Queries may then
    give wrong results, but a restore can still save the rows.
    """

    def __init__(self, path: str, what: str, way_out: str = WAY_OUT, *, has_rows: bool = False) -> None:
        super().__init__(path, 0, what, way_out)
        self.has_rows = has_rows


def costs_rows(damage: Corruption) -> bool:
    """Tell whether some rows of a damaged file may be unreadable.

    Only a `Miswritten` file with `has_rows` is known to have all its rows. Such a file must not be given up.
    """
    return not (isinstance(damage, Miswritten) and damage.has_rows)


def check_footer(disk: Disk, directory: str, file: DataFile) -> FileIndex:
    """Read the footer of a file, and return its index. Raise `Corruption`."""
    verify_footer(disk, f"{directory}/{file.directory_path}", file)
    with _blaming_writer(disk, directory, file):
        return load_index(disk, directory, file)


def check_whole(disk: Disk, directory: str, file: DataFile) -> None:
    """Read and check all bytes, rows and statistics of a file. Raise `Corruption`.

    This takes too long for the node's event loop.
    """
    verify_file(disk, f"{directory}/{file.directory_path}", file)
    check_content(disk, directory, file)


def check_content(disk: Disk, directory: str, file: DataFile) -> None:
    """Decode and check all rows and statistics of a file.

    The caller must just have compared its bytes with their checksums.
    """
    for _ in content_steps(disk, directory, file):
        pass


def content_steps(disk: Disk, directory: str, file: DataFile) -> Iterator[None]:
    """Check a file like `check_content`, in steps between which the caller can pause or stop."""
    index = check_footer(disk, directory, file)
    cells = 0
    for rows in checked_rows(disk, directory, file, index):
        cells += rows.points if index.is_sparse else len(rows) * len(rows.columns)
        if cells >= _STEP_CELLS:
            cells = 0
            yield


def checked_rows(disk: Disk, directory: str, file: DataFile, index: FileIndex) -> Iterator[DeviceRows]:
    """Yield all rows of a file whose bytes are verified, and compare them with its index.

    A wide row group comes in several pieces, each with some of the columns.

    Raise `Corruption`. The file is usable only if the iteration ends without one.
    """
    # An unchecked file is not mapped, so a bad sector cannot kill the process.
    opened = OpenedFiles(disk, directory, 0, FileHealth(unchecked={file.directory_path}))
    reader = FileReader(FileAccess(opened, ReadCache(_CACHE_BYTES), ReadCache(0)), file, index)
    mismatch = _mismatch_in_index(file, index)
    try:
        with _blaming_writer(disk, directory, file):
            for row_group, columns in _bands(index):
                rows = reader.rows(row_group, frozenset(index.keys[columns]))
                mismatch = mismatch or _mismatch_in_rows(index, row_group, columns, rows)
                yield rows
        with _blaming_writer(disk, directory, file, has_rows=True):
            if mismatch is not None:
                raise MalformedInput(mismatch)
            _read_statistics(reader)
    finally:
        opened.forget(file.directory_path)


@contextmanager
def _blaming_writer(disk: Disk, directory: str, file: DataFile, *, has_rows: bool = False) -> Iterator[None]:
    """Turn a decoding error into `Miswritten`, which says that the file was written wrongly.

    If the file no longer matches its checksums, or has vanished, a plain `Corruption` is raised instead.
    """
    path = f"{directory}/{file.directory_path}"
    try:
        yield
    except MemoryError:
        # That of pyarrow is an `ArrowException`, too. It says nothing about the file.
        raise
    except DECODING_ERRORS as error:
        verify_file(disk, path, file)
        raise Miswritten(path, invalid_content_text(error), has_rows=has_rows) from error


def invalid_content_text(error: Exception) -> str:
    """What is wrong with a file that has caused one of the `DECODING_ERRORS`, without a path or advice."""
    cause = error.__cause__ if isinstance(error, FileDamaged) else error
    reason = cause.what if isinstance(cause, Corruption) else str(error)
    return f"it is not a valid data file ({reason.strip()})"


def _bands(index: FileIndex) -> Iterator[tuple[int, slice]]:
    """Yield each row group with ranges of its columns that are small enough to decode at once.

    A sparse file stores its columns together, so it gets one range.
    """
    count = max(1, len(index.keys))
    for row_group, rows in enumerate(index.row_groups):
        width = count if index.is_sparse else max(1, _STEP_CELLS // rows)
        for first in range(0, count, width):
            yield row_group, slice(first, first + width)


def _mismatch_in_index(file: DataFile, index: FileIndex) -> str | None:
    first_times = index.parts.min_time[:]
    last_times = index.parts.max_time[:]
    if any(earlier >= later for earlier, later in pairwise(index.devices)):
        return "its devices are not in ascending order"
    if not np.isin(np.flatnonzero(first_times[1:] <= last_times[:-1]) + 1, index.part_starts[:]).all():
        return "the parts of a device are not in ascending order"
    if (int(first_times.min()), int(last_times.max())) != (file.min_time, file.max_time):
        return "it has another time range than its catalog says"
    if file.series not in (None, series_range_of(index)):
        return "it has another range of series than its catalog says"
    return None


def _mismatch_in_rows(index: FileIndex, row_group: int, columns: slice, rows: DeviceRows) -> str | None:
    """Describe how the rows of a row group contradict the index, or return None if they agree with it.

    Queries rely on the index to skip rows by their times and by their empty columns, and they search rows by time.
    """
    low, high = index.extents[row_group, :2].tolist()
    has_first_times = np.array_equal(index.parts.min_time[low:high], rows.times[rows.ends - rows.counts])
    has_last_times = np.array_equal(index.parts.max_time[low:high], rows.times[rows.ends - 1])
    if not (has_first_times and has_last_times):
        return f"the parts of row group {row_group} have other times than their rows"
    is_in_order = rows.times[1:] > rows.times[:-1]
    is_in_order[rows.ends[:-1] - 1] = True
    if not is_in_order.all():
        return f"the rows of row group {row_group} are not in ascending order"
    keys = index.keys[columns]
    points = points_of(rows, keys, is_sparse_file=index.is_sparse)
    patterns = [Fill.ALL * len(keys)] * (high - low) if points is None else fill_patterns(rows, points)
    if patterns != [index.fills[fill][columns] for fill in index.parts.fill[low:high].tolist()]:
        return f"the parts of row group {row_group} have other fill patterns than their rows"
    return None


def _read_statistics(reader: FileReader) -> None:
    """Read all statistics of a file, which raises an error if they are damaged.

    The statistics of each column have a checksum of their own. All are read, because a lost separator in the footer
    would shift them to other columns.
    """
    index = reader.index
    described = np.flatnonzero(reader.has_statistics(index.parts.rows[:]))
    if len(described):
        for column in index.keys:
            reader.statistics(described, column, ())
    for segment in range(0 if index.hours is None else len(index.hours.segments)):
        for column in index.keys:
            reader.hour_statistics(segment, column, (), keep=False)

"""The layout of a summary file: the statistics of each series in a span of time, as a whole and for each hour.

A file has a head, its index, the list of its series, and blocks. A *run* is one record of statistics: that of one
series for the whole time range, or for one hour. A block has the runs of consecutive series, so a reader of one series
needs a few kilobytes. Each of these pieces has a checksum of its own. docs/internals/formats.md, "Summaries", lists the
fields.
"""

import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from itertools import pairwise
from typing import NamedTuple

import numpy as np
from zlib_ng.zlib_ng import crc32

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions, RunStatistics
from iotdb_cluster.columns.values import Values
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.hours import HOUR_PARTIALS
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.storage.timeseries.summaries.stored_series import StoredSeries

SUMMARY_FORMAT = b"iotdb-cluster summary 2\n"
SUMMARY_FORMAT_1 = b"iotdb-cluster summary 1\n"
"""Version 1 has the same layout, but a signalling NaN may have hidden its minima (`SummaryIndex.has_sure_minima`)."""

BLOCK_RUNS = 2_048
"""The approximate number of runs (records of statistics for one series) in a block.

Unpacking that many takes as long as a block's fixed cost.
"""
RUNS_MAX = 1 << 26
HOURS_MAX = 1 << 20
"""The maximum number of hours with statistics in a summary. `RUNS_MAX` limits its series, and the records in one block.

No writer exceeds these limits. They bound the memory that a file with false counts can claim.
"""

_HEAD = struct.Struct(f"<{len(SUMMARY_FORMAT)}sII")
"""The layout of a summary's head: the format string, then the size and the CRC-32 of the index."""
HEAD_BYTES = _HEAD.size
_FACTS = struct.Struct("<qqq?I16sIII")
"""The layout of the fields at the beginning of a summary's index.

They are the first and last timestamp, the length of an hour, whether the rows are counted, the number and the digest of
the series, and the numbers of data files, of blocks of totals, and of blocks of hours.
"""
_SOURCE = struct.Struct("<16sqq")
_NUMBER = np.dtype("<i8")
_BLOCK_FIELDS = 3
_FIXED_ARRAYS = 4
"""The number of arrays in a block before the partial aggregates.

They hold the series, the count, the first timestamp and the duration of each record of statistics.
"""


class SourceFile(NamedTuple):
    """Identifies a data file in a summary by its digest and time range.

    The file's name would not do, because a copy from another node gets a new name.
    """

    digest: bytes
    min_time: int
    max_time: int

    @classmethod
    def of(cls, file: DataFile) -> SourceFile:
        return cls(file.digest, file.min_time, file.max_time)


@dataclass(frozen=True, slots=True)
class SummaryContent:
    """The content of a summary: statistics of all points in data files from `first` to `last`, ignoring deletions.

    In `totals` and `hours`, `runs` has the number of a series, and the order is by series and time. The partial
    aggregates are 64-bit integers: the bits of a double for a sum or a decimal, and otherwise the value.
    """

    first: int
    last: int
    sources: Sequence[SourceFile]
    series: StoredSeries
    totals: RunStatistics
    hour_length: int
    hours: RunStatistics | None
    counts_rows: bool
    """True if the summary's counts of rows are exact.

    It is False if the cells of a row may lie in several files. The counts of `ROW` are then too high.
    """


class Blocks(NamedTuple):
    """The directory of a summary's blocks: each one's first series, number of records, and range of bytes."""

    first_series: Positions
    run_counts: Positions
    begins: Positions
    ends: Positions


@dataclass(frozen=True, slots=True, eq=False)
class SummaryIndex:
    """What a node keeps in memory of a summary: some bytes for each data file and block."""

    first: int
    last: int
    min_time: int
    max_time: int
    """The latest timestamp that a point in the summary may have. All points lie between `min_time` and this."""
    hour_length: int
    counts_rows: bool
    has_sure_minima: bool
    """True if the minimum of a run is right even where its maximum is NaN."""
    series_count: int
    series_digest: bytes
    series_bytes: tuple[int, int]
    packed_sources: bytes
    totals: Blocks
    hours: Blocks | None

    @property
    def series_key(self) -> tuple[bytes, int]:
        """The cache key of this summary's list of series.

        Most summaries of a database have the same series, and share one list of them in memory.

        The digest alone does not identify a list, because the encoded list does not store the number of its series.
        """
        return self.series_digest, self.series_count

    @property
    def source_count(self) -> int:
        return len(self.packed_sources) // _SOURCE.size

    @property
    def sources(self) -> list[SourceFile]:
        return list(map(SourceFile._make, _SOURCE.iter_unpack(self.packed_sources)))


def as_integers(values: Values) -> Positions:
    """Convert values to the 64-bit integers that a summary stores. Floats keep their bits as doubles."""
    return values.astype(np.float64).view(np.int64) if values.dtype.kind == "f" else values.astype(np.int64)


def as_values(integers: Positions, dtype: np.dtype[np.generic]) -> Values:
    return (integers.view(np.float64) if dtype.kind == "f" else integers).astype(dtype, copy=False)


def digest_of(data: bytes) -> bytes:
    return blake2b(data, digest_size=16).digest()


def encode_summary(content: SummaryContent) -> bytes:
    series = content.series.encode()
    totals = list(_packed_blocks(content.totals))
    hours = [] if content.hours is None else list(_packed_blocks(content.hours))
    blocks = [*totals, *hours]
    facts = _FACTS.pack(
        content.first,
        content.last,
        content.hour_length,
        content.counts_rows,
        len(content.series),
        digest_of(series),
        len(content.sources),
        len(totals),
        len(hours),
    )
    sources = [_SOURCE.pack(*each) for each in content.sources]
    sizes = [len(series), *(field for first, count, data in blocks for field in (first, count, len(data)))]
    index = b"".join([facts, *sources, np.array(sizes, _NUMBER).tobytes()])
    head = _HEAD.pack(SUMMARY_FORMAT, len(index), crc32(index))
    return b"".join([head, index, series, *(data for _, _, data in blocks)])


def _packed_blocks(runs: RunStatistics) -> Iterator[tuple[int, int, bytes]]:
    """Pack records of statistics into blocks, and yield each block's first series, number of records, and bytes.

    All records of a series are in the same block.
    """
    begins = sorted(set(runs.runs.searchsorted(runs.runs[::BLOCK_RUNS]).tolist()))
    arrays = [
        runs.runs,
        runs.counts,
        runs.first,
        runs.last - runs.first,
        *map(runs.partials.__getitem__, HOUR_PARTIALS),
    ]
    for begin, end in pairwise([*begins, len(runs.runs)]):
        yield int(runs.runs[begin]), end - begin, pack([each[begin:end] for each in arrays])


def index_bytes_in(head: bytes) -> int:
    """The size of the index that follows a head. Raise `MalformedInput` if it is not the head of a summary."""
    if len(head) != HEAD_BYTES or not head.startswith((SUMMARY_FORMAT, SUMMARY_FORMAT_1)):
        raise MalformedInput("it does not begin like a summary of this release")
    size: int = _HEAD.unpack(head)[1]
    return size


def read_summary_index(head: bytes, index: bytes, file_bytes: int) -> SummaryIndex:
    """Decode the index of a summary. Raises `MalformedInput` if it is damaged, or does not match the file's size."""
    if len(index) < _FACTS.size or _HEAD.unpack(head)[1:] != (len(index), crc32(index)):
        raise MalformedInput("the index of a summary has a wrong checksum")
    first, last, hour_length, counts_rows, series_count, digest, *counts = _FACTS.unpack_from(index)
    source_count, total_count, hour_count = counts
    sources_end = _FACTS.size + source_count * _SOURCE.size
    table_bytes = _NUMBER.itemsize * (1 + _BLOCK_FIELDS * (total_count + hour_count))
    if not source_count or len(index) != sources_end + table_bytes:
        raise MalformedInput("the index of a summary has a wrong size")
    packed_sources = index[_FACTS.size : sources_end]
    _, min_times, max_times = zip(*_SOURCE.iter_unpack(packed_sources), strict=True)
    min_time, max_time = max(first, min(min_times)), min(last, max(max_times))
    table = np.frombuffer(index[sources_end:], _NUMBER)
    first_series, run_counts, sizes = table[1:].reshape(-1, _BLOCK_FIELDS).T
    offsets = np.cumsum([HEAD_BYTES + len(index), table[0], *sizes.tolist()])
    has_sizes = (table >= 0).all() and table.max() <= max(file_bytes, RUNS_MAX) and offsets[-1] == file_bytes
    has_runs = max(series_count, run_counts.max(initial=0)) <= RUNS_MAX
    has_hours = hour_length > 0 and (not hour_count or (max_time - min_time) // hour_length <= HOURS_MAX)
    if not (has_sizes and has_runs and has_hours and min_time <= max_time):
        raise MalformedInput("the index of a summary has impossible sizes or times")
    blocks = first_series, run_counts, offsets[1:-1], offsets[2:]
    return SummaryIndex(
        first=first,
        last=last,
        min_time=min_time,
        max_time=max_time,
        hour_length=hour_length,
        counts_rows=counts_rows,
        has_sure_minima=not head.startswith(SUMMARY_FORMAT_1),
        series_count=series_count,
        series_digest=digest,
        series_bytes=(int(offsets[0]), int(offsets[1])),
        packed_sources=packed_sources,
        totals=Blocks(*[each[:total_count] for each in blocks]),
        hours=Blocks(*[each[total_count:] for each in blocks]) if hour_count else None,
    )


def read_runs(block: bytes, count: int, is_wanted: Mask, names: Collection[str]) -> RunStatistics:
    """Decode the statistics of the wanted series from a block with `count` records.

    `is_wanted` has a flag for each series of the summary.

    Raise `MalformedInput` if the block is damaged.
    """
    arrays = PackedArrays(block, _FIXED_ARRAYS + len(HOUR_PARTIALS))
    series = arrays.unpack(0, count)
    if not count or series.min() < 0 or series.max() >= len(is_wanted):
        raise MalformedInput("a block of a summary names unknown series")
    (kept,) = is_wanted[series].nonzero()
    counts, first, durations = (arrays.unpack(at, count)[kept] for at in range(1, _FIXED_ARRAYS))
    partials: Mapping[str, Values] = {
        name: arrays.unpack(_FIXED_ARRAYS + HOUR_PARTIALS.index(name), count)[kept] for name in names
    }
    return RunStatistics(series[kept], counts, first, first + durations, partials)

"""Writes and reads hourly statistics: count, first and last time, sum, minimum and maximum of each series.

The statistics lie between the row groups, where other readers of Parquet skip them. A *part* is the rows of one device
in one row group. A *segment* has the hours of consecutive parts: one block of packed arrays for the rows, then one for
each measurement. The footer says where the blocks are.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions, Runs, RunStatistics, joined_runs
from iotdb_cluster.columns.values import NATIVE, Times, Values
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.decimals import (
    DECIMAL_TYPES,
    DIGITS_MAX,
    Integers,
    bits_of,
    estimate_digits,
    scale,
    unscale,
)
from iotdb_cluster.storage.timeseries.parquet.format import HourSegment, Parts, Signature
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.types.schema import DataType

HOUR_PARTIALS = ("sum", "least", "greatest")
"""The aggregates that are stored for each hour of a series, besides its count and times. TEXT has none."""

SEGMENT_HOURS, SEGMENT_CELLS = 8_192, 131_072
"""The size at which a segment of hourly statistics ends after a row group: in hours, and in hours times columns.

A reader of one series unpacks whole segments, and the writer keeps one in memory.
"""

_MISSING, _LATER, _EARLIER, _DIGITS, _VALUES = range(5)
"""The arrays in the block of a measurement.

`_MISSING` has the rows without a value in each hour. The others leave out the hours without any value. They say how
much later than the rows the points begin, and how much earlier they end. `_DIGITS` has one number, for scaling. From
`_VALUES` on, each partial aggregate has two arrays: scaled integers, and what their bits lack when they are unscaled.
"""


class Hours(NamedTuple):
    """The hours in one segment of hourly statistics, as arrays sorted by part and time.

    A part is the rows of one device in one row group. Each hour has the position of its part, its number of rows, and
    their first and last time.
    """

    parts: Positions
    rows: Positions
    first: Times
    last: Times


class HoursWriter:
    """Collects the hourly statistics of a file that is being written, one segment at a time.

    A device gets them only in the row groups where it has enough points per hour to be worth the bytes.
    """

    def __init__(self, signature: Signature, length: int, least_points: int) -> None:
        self.length = length
        self._signature = signature
        self._least_points = least_points
        self._hours: list[Hours] = []
        self._columns: list[list[RunStatistics]] = [[] for _ in signature]
        self._count = 0
        self.rows = 0
        """The rows that the collected hours describe."""
        self.has_nan = False

    @property
    def is_full(self) -> bool:
        return self._count >= SEGMENT_HOURS or self._count * len(self._signature) >= SEGMENT_CELLS

    def add(self, rows: DeviceRows, first_part: int, points_per_series: Positions) -> None:
        """Collect the hourly statistics of a row group, for the devices with several hours and enough points per hour.

        `first_part` is the position of its first device among the file's parts (rows of one device in one row group).
        `points_per_series` has the average for each device, over the series that have points here.
        """
        part_begins = rows.ends - rows.counts
        # A part within one hour needs no hours: its own statistics say the same.
        is_wanted: Mask = rows.times[part_begins] // self.length < rows.times[rows.ends - 1] // self.length
        is_wanted &= points_per_series >= 2 * self._least_points
        if not is_wanted.any():
            return
        numbers = rows.times // self.length
        is_new = np.append(True, numbers[1:] != numbers[:-1])
        is_new[part_begins] = True
        begins = np.flatnonzero(is_new)
        ends = np.append(begins[1:], len(rows))
        parts = rows.ends.searchsorted(begins, "right")
        is_wanted &= points_per_series >= self._least_points * np.bincount(parts)
        if is_wanted.any():
            kept = is_wanted[parts]
            self._add_hours(rows, first_part + parts[kept], begins[kept], ends[kept])

    def _add_hours(self, rows: DeviceRows, parts: Positions, begins: Positions, ends: Positions) -> None:
        hours = Hours(parts, ends - begins, rows.times[begins], rows.times[ends - 1])
        runs = Runs(begins, ends)
        for key, collected in zip(self._signature, self._columns, strict=True):
            column = rows.columns.get(key)
            if column is not None and (column.valid is None or column.valid.any()):
                found = runs.statistics(rows.times, column, _partials_of(key[1]))
                self.has_nan |= len(found.with_nan()) > 0
                if len(found.runs):
                    collected.append(found._replace(runs=found.runs + self._count))
        self._hours.append(hours)
        self._count += len(parts)
        self.rows += int(hours.rows.sum())

    def take_segment(self, offset: int) -> tuple[HourSegment, bytes]:
        """Encode the collected hours as a segment, and begin a new one. There must be at least one hour.

        The caller writes the returned bytes at `offset` in the file.
        """
        hours = Hours(*map(np.concatenate, zip(*self._hours, strict=True)))
        blocks = [pack((hours.parts, hours.rows, hours.first, hours.last - hours.first))]
        for (_, data_type), collected in zip(self._signature, self._columns, strict=True):
            blocks.append(pack(_arrays_of(hours, joined_runs(collected), data_type)) if collected else b"")
            collected.clear()
        self._hours.clear()
        self._count = self.rows = 0
        offsets = np.cumsum([offset, *map(len, blocks)])
        return HourSegment(int(hours.parts[0]), int(hours.parts[-1]) + 1, len(hours.parts), offsets), b"".join(blocks)


def _partials_of(data_type: DataType) -> Sequence[str]:
    return () if data_type is DataType.TEXT else HOUR_PARTIALS


def _arrays_of(hours: Hours, found: RunStatistics, data_type: DataType) -> Iterator[Integers]:
    missing = hours.rows.copy()
    missing[found.runs] -= found.counts
    digits = estimate_digits(found.partials["least"]).digits if data_type in DECIMAL_TYPES else 0
    yield missing
    yield found.first - hours.first[found.runs]
    yield hours.last[found.runs] - found.last
    yield np.array([digits])
    for values in found.partials.values():
        if values.dtype.kind == "f":
            integers = scale(values, digits)
            yield integers
            yield (bits_of(values) - bits_of(unscale(integers, digits, values.dtype))).astype(np.int64)
        else:
            yield values.astype(np.int64)
            yield np.zeros(len(values), np.int64)


def read_hours(block: bytes, segment: HourSegment, parts: Parts, length: int) -> Hours:
    """Decode the rows and times of each hour from the first block of a segment of hourly statistics.

    Raise `MalformedInput` unless the hours add up to the rows and times that the file's index has in `parts`.
    """
    arrays = PackedArrays(block, len(Hours._fields))
    numbers, rows, first, spans = (arrays.unpack(at, segment.hours) for at in range(len(Hours._fields)))
    last = first + spans
    if numbers[0] != segment.first_part or numbers[-1] != segment.end_part - 1 or (numbers[1:] < numbers[:-1]).any():
        raise MalformedInput("hourly statistics name the wrong parts")
    is_same_part = numbers[1:] == numbers[:-1]
    begins = np.flatnonzero(np.append(True, ~is_same_part))
    ends, own = np.append(begins[1:], len(numbers)), numbers[begins]
    are_hours = (first <= last).all() and (first // length == last // length).all()
    are_in_order = (~is_same_part | (last[:-1] < first[1:])).all()
    have_times = (first[begins] == parts.min_time[own]).all() and (last[ends - 1] == parts.max_time[own]).all()
    have_rows = rows.min() > 0 and (np.add.reduceat(rows, begins, dtype=np.float64) == parts.rows[own]).all()
    if not (are_hours and are_in_order and have_times and have_rows):
        raise MalformedInput("hourly statistics do not have the rows and times of their parts")
    return Hours(numbers, rows, first, last)


def read_hour_statistics(block: bytes, hours: Hours, data_type: DataType, names: Sequence[str]) -> RunStatistics:
    """Decode the hourly statistics of one measurement from its block, for the hours in which it has points.

    `names` are the aggregates to include. Raise `MalformedInput` if the block is damaged.
    """
    arrays = PackedArrays(block, _VALUES + 2 * len(_partials_of(data_type)))
    filled, counts, first, last = np.arange(len(hours.rows)), hours.rows, hours.first, hours.last
    if not arrays.is_zero(_MISSING):
        missing = arrays.unpack(_MISSING, len(hours.rows))
        (filled,) = (missing < hours.rows).nonzero()
        counts = (hours.rows - missing)[filled]
        begin, end = hours.first[filled], hours.last[filled]
        first, last = begin + arrays.unpack(_LATER, len(filled)), end - arrays.unpack(_EARLIER, len(filled))
        are_counts = ((missing >= 0) & (missing <= hours.rows)).all()
        if not (are_counts and ((begin <= first) & (first <= last) & (last <= end)).all()):
            raise MalformedInput("hourly statistics have points outside of the rows of an hour")
    digits = int(arrays.unpack(_DIGITS, 1)[0])
    if not 0 <= digits <= DIGITS_MAX:
        raise MalformedInput(f"hourly statistics have {digits} decimal digits")
    partials = {name: _partial(arrays, name, len(filled), data_type, digits) for name in names}
    return RunStatistics(filled, counts, first, last, partials)


def _partial(arrays: PackedArrays, name: str, length: int, data_type: DataType, digits: int) -> Values:
    position = _VALUES + 2 * HOUR_PARTIALS.index(name)
    dtype = NATIVE[DataType.DOUBLE if name == "sum" else data_type]
    integers = arrays.unpack(position, length)
    if dtype.kind != "f":
        return integers.astype(dtype, copy=False)
    values = unscale(integers, digits, dtype)
    if not arrays.is_zero(position + 1):
        bits = bits_of(values)
        bits += arrays.unpack(position + 1, length).astype(bits.dtype, copy=False)
    return values

"""Requests for the rows of many devices (scans), and the kinds of devices.

The *kind* of a device is its set of measurements, types and tag keys. A *partial* is an aggregate over some of the
points, which the caller combines with others. A *page* is one response to a scan.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum

from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType, LogicalType

SCAN_MAX_DEVICES = 8_192
"""The most devices in one request."""

SCAN_MAX_TESTS = 1_024
"""The most tests in the condition of a scan."""

SCAN_MAX_PARTIALS = 16_384
"""The most partial aggregates in one request."""

SCAN_MAX_LIMIT = 1 << 20
"""The largest row limit that has an effect, because the search keeps a timestamp in memory for each of its rows."""

LOW_BITS = 32
"""The width of the low part of an exact sum of integers, which is `(SUM_HIGH << LOW_BITS) + SUM_LOW`."""

STRONG_READS = "strong_reads"
"""The key in the configuration of `openSession` that asks for strong reads, whatever `read_consistency` says."""


class RowChoice(IntEnum):
    """Which rows a scan returns. The numbers are on the wire."""

    WITH_VALUES = 0
    """The rows in which one of the chosen measurements has a value."""
    ALL = 1
    """The rows in which any readable measurement has a value."""
    NEWEST = 2
    """Only the newest row of each device, where a row is a time at which any readable measurement has a value."""


@dataclass(frozen=True, slots=True)
class MeasurementTest:
    """A test of one measurement in a row.

    It holds if the measurement has a value there, and `value op constant` is true.

    Numbers are compared exactly, whatever their types. NaN equals itself and is greater than every number. Strings are
    compared by their bytes. The test never holds for a series whose values cannot be compared with the constant.
    """

    measurement: str
    op: CompareOp | None = None
    """The comparison. With None, any value passes."""
    constant: bool | int | float | bytes = 0
    """The right side of the comparison. An integer has at most 64 bits."""


Condition = tuple[tuple[MeasurementTest, ...], ...]
"""A row filter in the form of an AND of ORs. A row passes if at least one test of each inner tuple holds."""


@dataclass(frozen=True, slots=True)
class RowLimit:
    """A hint that only the newest or the oldest `count` rows of all devices together are needed.

    The scan returns at least these rows, and all other rows with the same time as one of them. The limit does not
    change the order of the rows.
    """

    count: int
    is_newest: bool = field(kw_only=True)


class PartialFunction(IntEnum):
    """What a scan can compute of the points in a window. The numbers are on the wire."""

    COUNT = 0
    MIN_TIME = 1
    MAX_TIME = 2
    SUM = 3
    """The sum as a DOUBLE, so it may round integers."""
    SUM_HIGH = 4
    SUM_LOW = 5
    """The two parts of the exact sum of integers: see `LOW_BITS`."""
    LEAST = 6
    """The minimum, which is NaN only if there is no number."""
    GREATEST = 7
    """The maximum, which is NaN if any value is."""
    FIRST = 8
    LAST = 9
    """The values at `MIN_TIME` and at `MAX_TIME`. If several devices have one there, any of them."""


@value
class Partial:
    """Names one aggregate that a scan is asked to compute, such as the sum of a measurement. It holds no result.

    The scan returns a column of partial results for it, which the caller combines. A result is null where the series
    have no point, even if it is a count.
    """

    function: PartialFunction
    series: tuple[str, DataType] | None = None
    """The measurement and the stored type. None aggregates the rows themselves, with `COUNT`, `MIN_TIME` or `MAX_TIME`.
    """
    column: tuple[str, DataType] = field(init=False, repr=False, compare=False)
    """The name and type of the column that holds this aggregate in the response to a scan."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "column", self._column())

    def _column(self) -> tuple[str, DataType]:
        if self.series is None:
            return self.function.name, DataType.INT64
        measurement, data_type = self.series
        name = f"{self.function.name} {data_type.name} {measurement}"
        if self.function >= PartialFunction.LEAST:
            return name, data_type
        return name, DataType.DOUBLE if self.function is PartialFunction.SUM else DataType.INT64


@dataclass(frozen=True, slots=True)
class Aggregation:
    """A clause that replaces the rows of each group of devices and each window by one row of partial aggregates.

    That row belongs to some device of the group. Its time lies in the window and in the range of the scan. A window
    without rows gives none. A group may have a row for the same window on several pages, and the caller combines them.
    """

    groups: Sequence[int]
    """The number of the group of each device, from 0 on. Within one request, the numbers ascend."""
    partials: tuple[Partial, ...]
    width: int = 0
    """The length of the windows. With 0, one window has all times."""
    origin: int = 0
    """A time at which a window begins."""


@dataclass(frozen=True, slots=True)
class DeviceScan:
    """A request for the rows of distinct devices from the time `first` to `last`, both included."""

    devices: Sequence[str]
    measurements: frozenset[str] | None
    """The measurements to return, or None for all."""
    first: int
    last: int
    rows: RowChoice
    resume: int | None = None
    """The time at which the first device continues. An earlier page had its rows before this time."""
    readable: frozenset[str] | None = None
    """The measurements that the user may read, or None for all. The scan treats the others as if they did not exist."""
    condition: Condition = ()
    """The row filter. Rows that fail it do not count as the newest ones, for the limit, or in aggregates."""
    limit: RowLimit | None = None
    aggregation: Aggregation | None = None
    """The aggregates to compute in place of rows.

    Aggregates need `RowChoice.ALL`, and exclude `limit` and `resume`. `measurements` then has no effect.

    Aggregates of series may choose `WITH_VALUES`. A window without points of these series may then
    be missing.
    """
    takes_sparse_pages: bool = False
    """True if a page whose cells would be mostly empty may list only its points, and then hold many more rows."""

    def of_devices(self, positions: Sequence[int]) -> DeviceScan:
        """Return the same scan for only the devices at these ascending positions in `devices`.

        With `resume`, the first position must be 0.
        """
        if len(positions) == len(self.devices):
            return self
        aggregation = self.aggregation
        if aggregation is not None:
            aggregation = replace(aggregation, groups=list(map(aggregation.groups.__getitem__, positions)))
        return replace(self, devices=tuple(map(self.devices.__getitem__, positions)), aggregation=aggregation)


@dataclass(frozen=True, slots=True)
class DeviceKind:
    """The measurements and tag keys that similar devices have in common."""

    measurements: tuple[tuple[str, DataType | LogicalType], ...]
    """Names and types, sorted by name."""
    tag_keys: tuple[str, ...] = ()
    """The keys of the tags whose values are the last nodes of a device's path."""

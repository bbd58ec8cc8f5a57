"""Requests for the rows of many devices, and the kinds of devices."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum

from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType, LogicalType

SCAN_MAX_DEVICES = 8_192
"""The most devices in one request."""

SCAN_MAX_TESTS = 1_024
"""The most tests in the condition of a scan."""

SCAN_MAX_PARTIALS = 16_384
"""The most partial aggregates in one request."""

SCAN_MAX_LIMIT = 1 << 20
"""A greater limit has no effect, because the search keeps a time in memory for each of its rows."""

LOW_BITS = 32
"""The exact sum of integers is `(SUM_HIGH << LOW_BITS) + SUM_LOW`."""

STRONG_READS = "strong_reads"
"""With this key in the configuration of `openSession`, each login reads strongly, whatever `read_consistency` says."""


class RowChoice(IntEnum):
    """Which rows a scan returns. The numbers are on the wire."""

    WITH_VALUES = 0
    """The rows in which one of the chosen measurements has a value."""
    ALL = 1
    """The rows in which any readable measurement has a value."""
    NEWEST = 2
    """The last of all rows of each device."""


@dataclass(frozen=True, slots=True)
class MeasurementTest:
    """Holds in a row if the measurement has a value there, and `value op constant` is true.

    Numbers are compared exactly, whatever their types. NaN equals itself and is greater than every number. Strings are
    compared by their bytes. The test never holds for a series whose values cannot be compared with the constant.
    """

    measurement: str
    op: CompareOp | None = None
    """With None, any value passes."""
    constant: bool | int | float | bytes = 0
    """An integer has at most 64 bits."""


Condition = tuple[tuple[MeasurementTest, ...], ...]
"""A row passes if at least one test of each inner tuple holds. So this is an AND of ORs."""


@dataclass(frozen=True, slots=True)
class RowLimit:
    """Only the newest or the oldest `count` rows of all devices together are needed.

    The scan returns at least these, and all others with the time of one of them. Their order is that of any scan.
    """

    count: int
    is_newest: bool = field(kw_only=True)


class PartialFunction(IntEnum):
    """What a scan can compute of the points in a window. The numbers are on the wire."""

    COUNT = 0
    MIN_TIME = 1
    MAX_TIME = 2
    SUM = 3
    """A DOUBLE, so it may round integers."""
    SUM_HIGH = 4
    SUM_LOW = 5
    """The two parts of the exact sum of integers: see `LOW_BITS`."""
    LEAST = 6
    """NaN only if there is no number."""
    GREATEST = 7
    """NaN if any value is."""
    FIRST = 8
    LAST = 9
    """The values at `MIN_TIME` and at `MAX_TIME`. If several devices have one there, any of them."""


@dataclass(frozen=True, slots=True)
class Partial:
    """A partial aggregate. It is null where the series have no point, even if it is a count."""

    function: PartialFunction
    series: tuple[str, DataType] | None = None
    """The measurement and the stored type. None stands for the rows, which have only a count and the two times."""

    @property
    def column(self) -> tuple[str, DataType]:
        """The key of its column in a page."""
        if self.series is None:
            return self.function.name, DataType.INT64
        measurement, data_type = self.series
        name = f"{self.function.name} {data_type.name} {measurement}"
        if self.function >= PartialFunction.LEAST:
            return name, data_type
        return name, DataType.DOUBLE if self.function is PartialFunction.SUM else DataType.INT64


@dataclass(frozen=True, slots=True)
class Aggregation:
    """Replaces the rows of each group of devices and each window by one row of partial aggregates.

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
    """Asks for the rows of distinct devices from the time `first` to `last`, both included."""

    devices: Sequence[str]
    measurements: frozenset[str] | None
    """None stands for all."""
    first: int
    last: int
    rows: RowChoice
    resume: int | None = None
    """An earlier page had the rows of the first device before this time."""
    readable: frozenset[str] | None = None
    """The scan treats all other measurements as if they did not exist. None stands for all."""
    condition: Condition = ()
    """Rows that fail it count for nothing: not as the newest ones, not for the limit, and not in aggregates."""
    limit: RowLimit | None = None
    aggregation: Aggregation | None = None
    """It goes with neither `limit` nor `resume`, and `measurements` has no effect. It needs `RowChoice.ALL`.

    From format 10 on, aggregates of series may choose `WITH_VALUES`. A window without their points may then be missing.
    """

    def of_devices(self, positions: Sequence[int]) -> "DeviceScan":
        """The scan of the devices at some ascending positions. With `resume`, the first position must be 0."""
        if len(positions) == len(self.devices):
            return self
        aggregation = self.aggregation
        if aggregation is not None:
            aggregation = replace(aggregation, groups=list(map(aggregation.groups.__getitem__, positions)))
        return replace(self, devices=tuple(map(self.devices.__getitem__, positions)), aggregation=aggregation)

    @property
    def has_clauses(self) -> bool:
        """True if nodes before format 7 cannot answer the scan."""
        return bool(self.condition) or self.limit is not None or self.aggregation is not None


@dataclass(frozen=True, slots=True)
class DeviceKind:
    """What similar devices have in common."""

    measurements: tuple[tuple[str, DataType | LogicalType], ...]
    """Names and types, sorted by name."""
    tag_keys: tuple[str, ...] = ()
    """The last nodes of the path of a device are the values of these tags."""

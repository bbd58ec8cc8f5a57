"""Converts between the times of a cluster and those of PostgreSQL, which count microseconds."""

from dataclasses import dataclass

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

TIMESTAMPTZ = pa.timestamp("us", "UTC")

SECOND_US = 1_000_000
HOUR_US = 3600 * SECOND_US
DAY_US = 24 * HOUR_US


@dataclass(frozen=True, slots=True)
class TimeRange:
    """Times in the unit of the cluster. Both ends are included."""

    first: int = LEAST_TIME
    last: int = GREATEST_TIME

    @classmethod
    def of_micros(cls, micros: "TimeRange", precision: Precision) -> "TimeRange":
        """Exactly those times that `to_timestamps` puts into a range of microseconds."""
        first = first_time_from(micros.first, precision) if micros.has_first else LEAST_TIME
        last = first_time_from(micros.last + 1, precision) - 1 if micros.has_last else GREATEST_TIME
        return cls(first, last) & cls()

    def __and__(self, other: "TimeRange") -> "TimeRange":
        return TimeRange(max(self.first, other.first), min(self.last, other.last))

    @property
    def has_first(self) -> bool:
        return self.first > LEAST_TIME

    @property
    def has_last(self) -> bool:
        return self.last < GREATEST_TIME

    @property
    def is_empty(self) -> bool:
        return self.first > self.last

    def describe(self) -> str:
        """The range for EXPLAIN."""
        if self.is_empty:
            return "none"
        ends = []
        if self.has_first:
            ends.append(f"from {self.first}")
        if self.has_last:
            ends.append(f"to {self.last}")
        return " ".join(ends) or "all"


def first_time_from(micros: int, precision: Precision) -> int:
    """The first time of the cluster that is not before a microsecond."""
    return -(-micros * precision.per_second // SECOND_US)


def to_timestamps(times: pa.Array, precision: Precision) -> pa.Array:
    """Convert 64-bit times of the cluster. Nanoseconds are rounded down, also before 1970."""
    if precision is Precision.NS:
        micros = pc.divide(times, 1000)
        was_rounded_up = pc.greater(pc.multiply(micros, 1000), times)
        return pc.subtract(micros, was_rounded_up.cast(pa.int64())).view(TIMESTAMPTZ)
    try:
        return pc.multiply_checked(times, SECOND_US // precision.per_second).view(TIMESTAMPTZ)
    except pa.ArrowInvalid:
        farthest = max(pc.min_max(times).as_py().values(), key=abs)
        raise PgError(
            SqlState.DATETIME_FIELD_OVERFLOW,
            f"the stored time {farthest} {precision} is out of range for a timestamp: exclude its row by a condition "
            "on time, or delete it",
        ) from None

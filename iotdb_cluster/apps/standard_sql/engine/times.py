"""Converts between the times of a cluster and those of PostgreSQL, which count microseconds."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

TIMESTAMPTZ = pa.timestamp("us", "UTC")

SECOND_US = 1_000_000
HOUR_US = 3600 * SECOND_US
DAY_US = 24 * HOUR_US

RANGES_MAX_COUNT = 16
"""Each range of a scan costs a request. So more ranges are joined across their shortest gaps."""
_GAP_MIN_US = HOUR_US // 6
"""A shorter gap is not worth a request."""


@dataclass(frozen=True, slots=True)
class TimeBounds:
    """What a condition demands of the time, in the unit of the cluster. Each bound is included, or is missing."""

    first: int = LEAST_TIME
    last: int = GREATEST_TIME

    @classmethod
    def of_micros(cls, micros: "TimeBounds", precision: Precision) -> "TimeBounds":
        """Exactly those times that `to_timestamps` puts into a range of microseconds."""
        first = first_time_from(micros.first, precision) if micros.has_first else LEAST_TIME
        last = first_time_from(micros.last + 1, precision) - 1 if micros.has_last else GREATEST_TIME
        return cls(first, last) & cls()

    def __and__(self, other: "TimeBounds") -> "TimeBounds":
        return TimeBounds(max(self.first, other.first), min(self.last, other.last))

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


BoundsUnion = Sequence[TimeBounds]
"""They ascend, and do not overlap. With none, no time is left."""


def union_of(ranges: Sequence[TimeBounds]) -> BoundsUnion:
    """Few ranges that include all of these."""
    kept = [times for times in ranges if not times.is_empty]
    if len(kept) < 2:
        return kept
    firsts = np.array([times.first for times in kept])
    lasts = np.array([times.last for times in kept])
    return [times for times, _ in joined_ranges(firsts, lasts, gap_min=1)]


def joined_ranges(
    firsts: NDArray[np.int64], lasts: NDArray[np.int64], *, gap_min: int = _GAP_MIN_US
) -> Iterator[tuple[TimeBounds, NDArray[np.int64]]]:
    """Few ranges that include all given ones, each with the positions of its members. Empty ones are left out."""
    order = np.flatnonzero(firsts <= lasts)
    order = order[np.argsort(firsts[order], kind="stable")]
    if not len(order):
        return
    reached = np.maximum.accumulate(lasts[order])
    # The difference of two times may exceed 64 bits.
    gaps = np.where(firsts[order[1:]] > reached[:-1], firsts[order[1:]].astype(np.float64) - reached[:-1], 0)
    widest = np.argsort(gaps, kind="stable")[::-1][: RANGES_MAX_COUNT - 1]
    for members in np.split(order, np.sort(widest[gaps[widest] > gap_min]) + 1):
        yield TimeBounds(int(firsts[members[0]]), int(lasts[members].max())), members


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

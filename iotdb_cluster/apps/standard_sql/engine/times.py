"""Time ranges, and conversions between the cluster's timestamps and PostgreSQL's, which count microseconds."""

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
"""The most time ranges that one condition or join gives a scan. Intersecting several such sets can give more.

Each range costs a request, so additional ranges are merged across their shortest gaps.
"""
_GAP_MIN_US = HOUR_US // 6
"""The gap up to which `joined_ranges` merges two ranges by default, because skipping it is not worth another
request."""


@dataclass(frozen=True, slots=True)
class TimeBounds:
    """The time range that a condition allows. Each bound is inclusive, or missing.

    The bounds are in the cluster's time unit, except where a caller says that they are microseconds, as for
    `of_micros`."""

    first: int = LEAST_TIME
    last: int = GREATEST_TIME

    @classmethod
    def of_micros(cls, micros: TimeBounds, precision: Precision) -> TimeBounds:
        """Return the range of exactly those cluster timestamps that `to_timestamps` maps into `micros`."""
        first = first_time_from(micros.first, precision) if micros.has_first else LEAST_TIME
        last = first_time_from(micros.last + 1, precision) - 1 if micros.has_last else GREATEST_TIME
        return cls(first, last) & cls()

    def __and__(self, other: TimeBounds) -> TimeBounds:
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
        """Return the range as text for EXPLAIN."""
        if self.is_empty:
            return "none"
        ends = []
        if self.has_first:
            ends.append(f"from {self.first}")
        if self.has_last:
            ends.append(f"to {self.last}")
        return " ".join(ends) or "all"


BoundsUnion = Sequence[TimeBounds]
"""Time ranges that ascend and do not overlap. An empty sequence allows no timestamp at all."""


def union_of(ranges: Sequence[TimeBounds]) -> BoundsUnion:
    """Return at most `RANGES_MAX_COUNT` ranges that together cover all the given ones."""
    kept = [times for times in ranges if not times.is_empty]
    if len(kept) < 2:
        return kept
    firsts = np.array([times.first for times in kept])
    lasts = np.array([times.last for times in kept])
    return [times for times, _ in joined_ranges(firsts, lasts, gap_min=1)]


def joined_ranges(
    firsts: NDArray[np.int64], lasts: NDArray[np.int64], *, gap_min: int = _GAP_MIN_US
) -> Iterator[tuple[TimeBounds, NDArray[np.int64]]]:
    """Merge ranges into at most `RANGES_MAX_COUNT` that cover them all, leaving out empty ranges.

    Each merged range is yielded with the positions of the ranges that it covers.
    """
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
    """Return the first timestamp in the cluster's unit that is not before the given microsecond."""
    return -(-micros * precision.per_second // SECOND_US)


def to_timestamps(times: pa.Array, precision: Precision) -> pa.Array:
    """Convert the cluster's 64-bit timestamps to `timestamptz`. Nanoseconds are rounded down, also before 1970."""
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

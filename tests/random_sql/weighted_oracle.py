"""The right results of the time-weighted aggregates, one step at a time, as docs/sql.md says it. Times are in ms."""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

FUNCTIONS = ("time_weighted_avg", "time_weighted_sum", "time_in_state", "increase")
DAY = 86_400_000


class Stretch(NamedTuple):
    """A window within the range of a query: its time, and the times of its first and its last possible point."""

    start: int
    end: int
    first: int
    last: int

    @classmethod
    def half_open(cls, start: int, end: int) -> Stretch:
        return cls(start, end, start, end - 1)

    def within(self, other: Stretch) -> Stretch:
        start, first = max(self.start, other.start), max(self.first, other.first)
        return Stretch(start, min(self.end, other.end), first, min(self.last, other.last))


@dataclass(frozen=True)
class WeightedCall:
    """`state` is for `time_in_state`. Default options are not written. The argument is null at `bad_value`."""

    function: str
    measurement: str
    max_gap: int | None = None
    is_linear: bool = False
    unit: int = 1_000
    state: Any = None
    may_restart: bool = True
    bad_value: int | None = None
    accepts_restarts: bool = False

    @property
    def hold(self) -> int:
        return self.max_gap or DAY

    @property
    def _is_decided(self) -> bool:
        return self.accepts_restarts or not self.may_restart

    def __str__(self) -> str:
        options = {
            "value": None if self.state is None else str(self.state).replace("'", "''"),
            "max_gap": None if self.max_gap is None else f"{self.max_gap}ms",
            "method": "linear" if self.is_linear else None,
            "unit": None if self.unit == 1_000 else f"{self.unit}ms",
            "restarts": str(self.may_restart).lower() if self._is_decided else None,
        }
        name = self.measurement
        argument = name if self.bad_value is None else f"CASE WHEN {name} != {self.bad_value} THEN {name} END"
        written = [f"'{name}'='{text}'" for name, text in options.items() if text is not None]
        return f"{self.function}({', '.join([argument, *written])})"

    def result(self, points: Sequence[tuple[int, Any]], window: Stretch) -> float | None:
        """The points are sorted by time."""
        if self.function == "increase":
            points = [point for point in points if point[1] != self.bad_value]
        left_out = doubtful_steps(points) if self.function == "increase" and not self._is_decided else set()
        low = max(0, bisect_left(points, window.start, key=lambda point: point[0]) - 1)
        high = bisect_right(points, window.end, key=lambda point: point[0])
        amount, held, has_point = 0.0, 0, False
        for at in range(low, high):
            time, value = points[at]
            following = points[at + 1] if at + 1 < len(points) and points[at + 1][0] - time <= self.hold else None
            start, end = max(time, window.start), min(following[0] if following else time + self.hold, window.end)
            if start < end and value != self.bad_value:
                held += end - start
                amount += (end - start) * self._mean(points[at], following, start, end)
            if self.function == "increase" and window.first <= time <= window.last:
                has_point = True
                if at and at not in left_out and time - points[at - 1][0] <= (self.max_gap or math.inf):
                    amount += self._rise(points[at - 1][1], value)
        if not (held or has_point):
            return None
        return amount / {"time_weighted_avg": held, "increase": 1}.get(self.function, self.unit)

    def _rise(self, old: float, new: float) -> float:
        if not self.may_restart:
            return new - old
        if _is_restart(old, new):
            return new
        for negative, other in ((old, new), (new, old)):
            if negative < 0 and (other > -5 * negative or (other - negative > 100 and other > negative / 100)):
                return 0
        is_towards_zero = old < 0 and new - old > -old / 10
        return 0 if is_towards_zero and not self._is_decided else new - old

    def _mean(self, point: tuple[int, Any], following: tuple[int, Any] | None, start: int, end: int) -> float:
        time, value = point
        if self.function == "increase":
            return 0
        if self.function == "time_in_state":
            return float(value == self.state)
        if not self.is_linear or following is None or following[1] == self.bad_value:
            return float(value)
        share = (start + end - 2 * time) / 2 / (following[0] - time)
        return float(value * (1 - share) + following[1] * share)


def _is_restart(old: float, new: float) -> bool:
    return 0 <= new < old and old - new > old / 10


def doubtful_steps(points: Sequence[tuple[int, Any]]) -> set[int]:
    """The positions of the later readings of the steps that `increase` takes for bad readings."""
    places = [at for at in range(len(points)) if not at or points[at][1] != points[at - 1][1]]
    values = [float(points[at][1]) for at in places]

    def is_large(at: int) -> bool:
        return 20 * abs(values[at] - values[at - 1]) > abs(values[at])

    def is_back(former: int, at: int) -> bool:
        level = values[former]
        return at < len(values) and level > 0 and level - values[at] <= level / 10 and values[at] <= 2 * level

    doubtful = set()
    for at in range(1, len(values)):
        if not _is_restart(values[at - 1], values[at]):
            continue
        climbs_on = at + 1 < len(values) and values[at + 1] - values[at] >= values[at] / 2
        if values[at] >= (values[at - 1] - values[at]) / 2 and not climbs_on:
            doubtful.add(at)
        if at > 1 and is_back(at - 2, at) and is_large(at - 1):
            doubtful |= {at - 1, at}
        back = next((later for later in (at + 1, at + 2) if is_back(at - 1, later)), None)
        if back is not None and is_large(back):
            doubtful.update(filter(is_large, range(at, back + 1)))
    return {places[at] for at in doubtful}


def agree(expected: float | None, found: float | None, error: float = 1e-9) -> bool:
    """The last digits depend on the order of the steps."""
    if expected is None or found is None:
        return expected is found
    return math.isclose(expected, found, rel_tol=1e-9, abs_tol=error) or (math.isnan(expected) and math.isnan(found))

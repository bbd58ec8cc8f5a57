"""The assumptions that the time-weighted aggregates of a query had to make about the data.

A SELECT reports them as warnings, and a continuous query lists them.
"""

from datetime import tzinfo
from enum import Enum, auto

from iotdb_cluster.sql.expressions import Expression
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.precision import Precision


class Assumption(Enum):
    RESTART = auto()
    """A counter has fallen so far that it counts from zero again."""
    LEAP = auto()
    """A counter has leapt across zero, so its step is unknown."""
    NO_RESTART = auto()
    """A negative total has moved far towards zero. That counts as a rise, but it may be a restart."""
    LONG_GAP = auto()
    """A counter has changed across a gap that is too long, so its step is left out."""
    OPEN_END = auto()
    """The time range has no end, and the time after the last point weighs heavily in the result."""


_WARNINGS = {
    Assumption.RESTART: (
        "increase has assumed a restart from zero, first of {series} at {time}{others}. If the meter never restarts, "
        "leave out its bad readings, as in increase(CASE WHEN s > 0 THEN s END). If it may run backwards, "
        "add 'restarts'='false'"
    ),
    Assumption.LEAP: (
        "increase has not counted a leap across zero, first of {series} at {time}{others}. If that is an error code, "
        "leave it out, as in increase(CASE WHEN s >= 0 THEN s END). If the meter may run backwards, "
        "add 'restarts'='false'"
    ),
    Assumption.NO_RESTART: (
        "increase has counted a large step of a negative total towards zero as a rise, first of {series} at "
        "{time}{others}. If the meter counts downwards and has restarted, use -increase(-s). If it never restarts, "
        "add 'restarts'='false'"
    ),
    Assumption.LONG_GAP: (
        "increase has left out the rise across a gap longer than 'max_gap', first of {series} at {time}{others}. "
        "Without that option, each rise counts"
    ),
    Assumption.OPEN_END: (
        "the time range has no end, so the last value counts until now, or for all of 'max_gap' (by default a day). "
        "That affects {series}{others}. To stop at its last point, end the range: WHERE ... AND time <= {time}"
    ),
}


class Assumptions:
    """The assumptions that one query has made, with the series and the time range that each one affects.

    Nothing is counted here, because windows may overlap and a read may be repeated.
    """

    def __init__(self) -> None:
        self.times: dict[Assumption, dict[str, tuple[int, int]]] = {}
        """The times of the first and the last point that an assumption concerns, by assumption and series path."""
        self.base_times: dict[tuple[str, Expression], int] = {}
        """The time of the earliest counter reading that `increase` has used from before the windows it computed.

        The keys are the path of the series and the argument of the call.
        """

    def add(self, assumption: Assumption, path: str, first: int, last: int) -> None:
        by_series = self.times.setdefault(assumption, {})
        known_first, known_last = by_series.get(path, (first, last))
        by_series[path] = min(first, known_first), max(last, known_last)

    def add_base(self, path: str, argument: Expression, time: int) -> None:
        self.base_times[path, argument] = min(time, self.base_times.get((path, argument), time))

    def warnings(self, rules: Rules, zone: tzinfo, precision: Precision) -> list[str]:
        warnings = []
        for assumption, template in _WARNINGS.items():
            if by_series := self.times.get(assumption):
                time, path = min((first, path) for path, (first, _) in by_series.items())
                others = f" (and {len(by_series) - 1:,} more series)" if len(by_series) > 1 else ""
                time_text = exact_time_text(time, zone, precision) or time
                warnings.append(template.format(series=rules.path_text(path)[:200], time=time_text, others=others))
        return warnings

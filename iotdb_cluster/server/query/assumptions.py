"""The assumptions that the time-weighted aggregates of a query had to make about the data.

A SELECT reports them as warnings, and a continuous query lists them. Unless a call of `increase` has the option
'restarts', the assumptions about implausible steps are doubts (see `doubts.py`).
"""

from collections.abc import Callable, Mapping
from datetime import tzinfo
from enum import Enum, auto
from typing import NamedTuple

from iotdb_cluster.sql.expressions import Expression
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.precision import Precision

IMPLAUSIBLE_SHARE = 0.5
"""The share of a counter's deepest fall that a single step must add to make its restarts implausible.

After a real restart, a counter climbs back in many small steps. After a bad reading, it is back in one or two.
"""


class Assumption(Enum):
    RESTART = auto()
    """A counter has fallen so far that it counts from zero again."""
    LEAP = auto()
    """A counter has leapt across zero, so its step is unknown."""
    NO_RESTART = auto()
    """A negative total has moved far towards zero. That counts as a rise, but it may be a restart."""
    LONG_GAP = auto()
    """A counter has changed across a gap that is too long, so its step is left out."""


class LargestSteps(NamedTuple):
    """The most that a single step of a counter has added, and its deepest fall that has counted as a restart."""

    rise: float = 0
    fall: float = 0

    @property
    def are_implausible(self) -> bool:
        return self.rise >= IMPLAUSIBLE_SHARE * self.fall > 0


_WARNINGS = {
    Assumption.RESTART: (
        "increase has assumed a restart from zero, first of {series} at {time}{others}. If the meter never restarts, "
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
}
_DOUBTS = {
    Assumption.RESTART: (
        "increase takes a fall of {series} at {time}{others} for a restart from zero, but a single step then adds "
        "much of the fall again, so these are probably bad readings. If the meter never restarts, write "
        "increase(CASE WHEN s > 0 THEN s END, 'restarts'='false'), which skips zeros, and in which the steps to "
        "another bad reading and back cancel out. If it really restarts, add 'restarts'='true'"
    ),
    **{
        assumption: f"{_WARNINGS[assumption]}. To accept this step as it is counted, add 'restarts'='true'"
        for assumption in (Assumption.LEAP, Assumption.NO_RESTART)
    },
}

_Times = dict[Assumption, dict[str, tuple[int, int]]]


class Assumptions:
    """The assumptions that one query has made, with the series and the time range that each one affects.

    Nothing is counted here, because windows may overlap and a read may be repeated.
    """

    def __init__(self) -> None:
        self.times: _Times = {}
        """The times of the first and the last point that an assumption concerns, by assumption and series path."""
        self.base_times: dict[tuple[str, Expression], int] = {}
        """The time of the earliest counter reading that `increase` has used from before the windows it computed.

        The keys are the path of the series and the argument of the call.
        """
        self.check: Callable[[], object] = lambda: None
        """Called whenever results have been computed, before they are returned or written. It may refuse the query."""
        self._undecided: _Times = {}
        """The part of `times` that comes from calls without the option 'restarts'."""
        self._implausible: set[str] = set()
        """The paths of the counters whose restarts are implausible."""
        self._largest: dict[tuple[str, Expression], LargestSteps] = {}

    def add(self, assumption: Assumption, path: str, first: int, last: int, *, is_decided: bool) -> None:
        """Record an assumption. It `is_decided` if its call has the option 'restarts'."""
        for times in [self.times] if is_decided else [self.times, self._undecided]:
            by_series = times.setdefault(assumption, {})
            known_first, known_last = by_series.get(path, (first, last))
            by_series[path] = min(first, known_first), max(last, known_last)

    def add_steps(self, path: str, argument: Expression, steps: LargestSteps) -> None:
        """Record the largest steps of a counter in some windows. The fall and the rise may be in different ones."""
        known = self._largest.get((path, argument), LargestSteps())
        largest = self._largest[path, argument] = LargestSteps(*map(max, known, steps, strict=True))
        if largest.are_implausible:
            self._implausible.add(path)

    def add_base(self, path: str, argument: Expression, time: int) -> None:
        self.base_times[path, argument] = min(time, self.base_times.get((path, argument), time))

    def doubts(self, rules: Rules, zone: tzinfo, precision: Precision) -> list[str]:
        """Return a message for each kind of assumption that probably makes a result wrong."""
        return _messages(_DOUBTS, self._doubted(), rules, zone, precision)

    def warnings(self, rules: Rules, zone: tzinfo, precision: Precision) -> list[str]:
        """Return a message for each kind of assumption, which is its doubt if it has one."""
        doubted = self._doubted()
        templates = {each: (_DOUBTS if each in doubted else _WARNINGS)[each] for each in _WARNINGS}
        return _messages(templates, self.times | doubted, rules, zone, precision)

    def _doubted(self) -> _Times:
        found = {each: self._undecided[each] for each in _DOUBTS if each in self._undecided}
        restarts = found.pop(Assumption.RESTART, {})
        if self._implausible:
            found[Assumption.RESTART] = {path: restarts[path] for path in self._implausible}
        return found


def _messages(
    templates: Mapping[Assumption, str], times: _Times, rules: Rules, zone: tzinfo, precision: Precision
) -> list[str]:
    messages = []
    for assumption, template in templates.items():
        if by_series := times.get(assumption):
            time, path = min((first, path) for path, (first, _) in by_series.items())
            others = f" (and {len(by_series) - 1:,} more series)" if len(by_series) > 1 else ""
            time_text = exact_time_text(time, zone, precision) or time
            messages.append(template.format(series=rules.path_text(path)[:200], time=time_text, others=others))
    return messages

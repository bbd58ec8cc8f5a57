"""The assumptions that the time-weighted aggregates of a query had to make about the data.

A SELECT reports them as warnings, and a continuous query lists them. Unless a call of `increase` has the option
'restarts', it leaves out the implausible steps, and these are doubts (see `doubts.py`).
"""

from collections.abc import Callable, Mapping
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
    BAD_READING = auto()
    """A counter has fallen or jumped in a way that no restart explains, so these steps are left out."""
    OPEN_FALL = auto()
    """The last change of a counter is such a fall, but the next one may still show that it was a restart."""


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
        "{time}{others}. If the meter counts downwards and has restarted, use -increase(-s, 'restarts'='true'). "
        "If it never restarts, add 'restarts'='false'"
    ),
    Assumption.LONG_GAP: (
        "increase has left out the rise across a gap longer than 'max_gap', first of {series} at {time}{others}. "
        "Without that option, each rise counts"
    ),
}
_BAD_READING = (
    "increase cannot count the fall or the jump of {series} at {time}{others}, which looks like a bad reading "
    "instead of a restart from zero. If the meter never restarts, write "
    "increase(CASE WHEN s > 0 THEN s END, 'restarts'='false'), which skips zeros, and in which the steps to "
    "another bad reading and back cancel out. If it really restarts, add 'restarts'='true'"
)
_DOUBTS = {
    Assumption.BAD_READING: _BAD_READING,
    Assumption.OPEN_FALL: _BAD_READING,
    Assumption.LEAP: f"{_WARNINGS[Assumption.LEAP]}. To accept that it counts as 0, add 'restarts'='true'",
    Assumption.NO_RESTART: (
        "increase cannot count a large step of a negative total towards zero, first of {series} at {time}{others}. "
        "If the meter counts downwards and has restarted, use -increase(-s, 'restarts'='true'). If it never restarts, "
        "add 'restarts'='false'"
    ),
}

_Times = dict[Assumption, dict[str, tuple[int, int]]]


class Assumptions:
    """The assumptions that one query has made, with the series and the time range that each one affects.

    Nothing is counted here, because windows may overlap and a read may be repeated.
    """

    def __init__(self) -> None:
        self.times: _Times = {}
        """The times of the first and the last point that an assumption concerns, by assumption and series path."""
        self.doubted: _Times = {}
        """The same for the steps that a call without the option 'restarts' has left out. They are not in `times`."""
        self.earlier_doubts: list[int] = []
        """The timestamps of the steps just before the computed windows that these have doubted or excused."""
        self.base_times: dict[tuple[str, Expression], int] = {}
        """The time of the earliest counter reading that `increase` has used from before the windows it computed.

        The keys are the path of the series and the argument of the call.
        """
        self.check: Callable[[], object] = lambda: None
        """Called whenever results have been computed, before they are returned or written. It may refuse the query."""

    def add(self, assumption: Assumption, path: str, first: int, last: int, *, is_decided: bool) -> None:
        """Record an assumption. It `is_decided` if its call has the option 'restarts'."""
        times = self.doubted if assumption in _DOUBTS and not is_decided else self.times
        by_series = times.setdefault(assumption, {})
        known_first, known_last = by_series.get(path, (first, last))
        by_series[path] = min(first, known_first), max(last, known_last)

    def add_base(self, path: str, argument: Expression, time: int) -> None:
        self.base_times[path, argument] = min(time, self.base_times.get((path, argument), time))

    def doubts(self, rules: Rules, zone: tzinfo, precision: Precision) -> list[str]:
        """Return a message for each kind of step that was left out as doubtful."""
        return _messages(_DOUBTS, self.doubted, rules, zone, precision)

    def warnings(self, rules: Rules, zone: tzinfo, precision: Precision) -> list[str]:
        """Return the doubts, and a message for each other kind of assumption."""
        return [*self.doubts(rules, zone, precision), *_messages(_WARNINGS, self.times, rules, zone, precision)]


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

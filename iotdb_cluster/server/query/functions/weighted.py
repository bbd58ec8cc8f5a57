"""Checks the arguments and options of time-weighted aggregates (docs/sql.md, "Time-weighted aggregates")."""

import re
from collections.abc import Mapping
from dataclasses import replace
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from iotdb_cluster.columns.values import CONVERTERS, Value
from iotdb_cluster.server.query.functions.constants import date_number
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.functions.options import ExpressionRefused, check_options, choice, flag, option
from iotdb_cluster.server.query.functions.sql_types import NUMBERS, SqlType, kind_of, stored_as
from iotdb_cluster.sql.expressions import Call, Expression, MergedSeries, Path, merged_in, parts_of, paths_in, text_of
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.times import UNITS_NS, duration_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType


class Weighted(StrEnum):
    """The aggregates in which a value holds until the next point."""

    AVG = "time_weighted_avg"
    SUM = "time_weighted_sum"
    TIME_IN_STATE = "time_in_state"
    INCREASE = "increase"


WEIGHTED = frozenset(Weighted)

TOTALLED = frozenset({Weighted.SUM, Weighted.INCREASE})
"""The functions for which GROUP BY LEVEL and TAGS add up the results of the single series."""

SERIES = Path("root.the.series")
"""A placeholder for the series in the argument of a `Formula`."""

DEFAULT_GAP_NS = UNITS_NS["d"]
"""How long a value is held if the call has no 'max_gap'."""

_OPTIONS = {
    Weighted.AVG: ("max_gap", "method"),
    Weighted.SUM: ("max_gap", "method", "unit"),
    Weighted.TIME_IN_STATE: ("value", "max_gap", "unit"),
    Weighted.INCREASE: ("max_gap", "restarts"),
}
_DURATION = re.compile(f"([0-9]+({'|'.join(UNITS_NS)}))+", re.IGNORECASE | re.ASCII)


class Holding(NamedTuple):
    """The options that say how the value of a series continues after a point."""

    max_gap_ns: int | None
    """The longest time for which a value is held, or None if the call has no 'max_gap'."""
    is_linear: bool
    may_restart: bool
    """Whether a counter may restart from zero. If False, falls and leaps count as they are."""
    names_restarts: bool
    """Whether the call has the option 'restarts', so that its user has decided how to count implausible steps."""

    def max_gap(self, precision: Precision) -> int:
        """Return the maximum gap in timestamp units.

        Raises an SQL error (401) if it is not a whole number of these units.
        """
        gap, rest = divmod(self.max_gap_ns or DEFAULT_GAP_NS, UNITS_NS[precision])
        if rest:
            raise ExpressionRefused(
                f"'max_gap' is {self.max_gap_ns}ns, but times count in {precision}: give whole {precision}"
            )
        return gap


class Formula(NamedTuple):
    """A time-weighted call without the path of its series. All series with the same formula are computed together."""

    function: Weighted
    argument: Expression
    series_kind: SqlType
    argument_kind: SqlType
    holding: Holding
    unit_ns: int
    state: Value | None
    """The value whose time `time_in_state` measures."""
    rules: Rules

    @property
    def may_round(self) -> bool:
        """Tell whether DOUBLE is allowed to round an integer beyond 2^53, by the same rules as in `avg` and `sum`."""
        return self.rules.rounds_integers or (self.function is Weighted.AVG and self.rules.rounds_means)


def weighted_calls(*expressions: Expression | None) -> list[Call]:
    """Return the calls of time-weighted aggregates in some expressions."""
    parts = (part for each in expressions if each for part in parts_of(each))
    return [part for part in parts if isinstance(part, Call) and part.name in WEIGHTED]


def holding_of(call: Call) -> Holding:
    """Parse the options of a call that say how values are held. Raises an SQL error (401) for invalid options."""
    check_options(call, _OPTIONS[Weighted(call.name)])
    is_linear = choice(call, "method", ("previous", "linear"), "previous") == "linear"
    names_restarts = any(name.lower() == "restarts" for name, _ in call.options)
    max_gap_ns = _duration_ns(call, "max_gap", 0) or None
    return Holding(max_gap_ns, is_linear, flag(call, "restarts", default=True), names_restarts)


def calls_by_series(call: Call) -> list[Call]:
    """Return a call for each series that GROUP BY LEVEL or TAGS merges in this call, or else only the call itself."""
    merged = merged_in(call)
    if len(merged) > 1:
        raise _needs_one_series(call, len(merged))
    return [with_series(call, Path(path)) for path in merged[0].paths] if merged else [call]


def with_series(call: Call, series: Expression) -> Call:
    """Return a copy of a call in which every series is replaced by `series`."""
    return replace(call, arguments=tuple([with_path(argument, series) for argument in call.arguments]))


def _needs_one_series(call: Call, count: int) -> ExpressionRefused:
    return ExpressionRefused(
        f"{text_of(call)[:200]} has {count} series, but needs one, because each series holds its values "
        "between points of its own. Store the expression with SELECT INTO, and aggregate that series"
    )


def formula_of(call: Call, kinds: Mapping[Expression, SqlType], rules: Rules) -> Formula:
    """Build the `Formula` of a call.

    The call must not merge series (see `calls_by_series`). Raises an SQL error (401) for an argument or an option that
    the function does not accept.
    """
    (argument,) = call.arguments
    paths = [argument.path] if isinstance(argument, Path) else paths_in(argument)
    if len(paths) != 1:
        raise _needs_one_series(call, len(paths))
    if needs_all_rows(argument):
        raise ExpressionRefused(
            f"{text_of(call)[:200]}: the argument depends on other points, also on those before the range of the "
            "query. Store it with SELECT INTO, and aggregate that series"
        )
    anonymous = with_series(call, SERIES)
    kind = kind_of(argument, kinds)
    try:
        return _formula(anonymous, kinds[Path(paths[0])], DataType.DOUBLE if kind is None else kind, rules)
    except ExpressionRefused as refusal:
        raise ExpressionRefused(f"{refusal.message}, in {text_of(call)[:200]}") from None


@lru_cache(256)
def _formula(call: Call, series_kind: SqlType, kind: SqlType, rules: Rules) -> Formula:
    function, holding, state = Weighted(call.name), holding_of(call), None
    if function is Weighted.TIME_IN_STATE:
        state = option(call, "value", lambda text: _state(text, kind), f"a value of the type {kind.name}")
    elif (stored_as(kind) if rules.orders_all_types else kind) not in NUMBERS:
        raise ExpressionRefused(f"{call.written} needs numbers, not {kind.name} values (time_in_state takes all types)")
    unit_ns = _duration_ns(call, "unit", UNITS_NS["s"])
    return Formula(function, call.arguments[0], series_kind, kind, holding, unit_ns, state, rules)


def with_path(expression: Expression, path: Expression) -> Expression:
    """Return a copy of an expression in which every series is replaced by `path`."""
    if isinstance(expression, Call):
        return with_series(expression, path)
    return path if isinstance(expression, Path | MergedSeries) else expression


def _duration_ns(call: Call, name: str, default: int) -> int:
    def read(text: str) -> int:
        if not _DURATION.fullmatch(text):
            raise ValueError
        return duration_of(text, Precision.NS)

    return option(call, name, read, "a duration of up to 292 years, such as '90s' or '1h30m',", default)


def _state(text: str, kind: SqlType) -> Value:
    if kind is LogicalType.DATE:
        return date_number(text)
    if stored_as(kind) is DataType.TEXT:
        return text.encode("utf-8", "surrogateescape")
    return CONVERTERS[stored_as(kind)](text)

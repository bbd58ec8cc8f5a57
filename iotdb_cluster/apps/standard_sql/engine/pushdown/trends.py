"""Recognizes the expressions that rise or fall with the time, such as `extract(epoch FROM time) * 1000`."""

import re
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in, field_of, is_constant, zone_in
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import DAY_US, HOUR_US
from iotdb_cluster.apps.standard_sql.engine.zones import zone_step_us

QUARTER_US = HOUR_US // 4

_ZONE_SLACK_US = 2 * DAY_US
"""How far apart two timestamps must be to keep their order through a time zone conversion.

No zone has ever set its clocks back by more than a day, but a comparison may convert the local time back to an instant,
which adds another day."""
_MONTH_SLACK_US = 4 * DAY_US
"""How far apart two timestamps must be to keep their order when months are added to both.

For example, a month after 31 January and a month after 28 January can be the same day."""

_FIXED_INTERVAL = re.compile(r"-?\d+:\d\d:\d\d(\.\d+)?")
_TIME_TYPES = (exp.DType.DATE, exp.DType.TIMESTAMP, exp.DType.TIMESTAMPNTZ, exp.DType.TIMESTAMPTZ)
_NUMBER_TYPES = (exp.DType.INT, exp.DType.BIGINT, exp.DType.FLOAT, exp.DType.DOUBLE, exp.DType.DECIMAL)


class Trend(NamedTuple):
    """The way in which an expression is monotonic in the time.

    A time that is later by at least `slack_us` never gives a smaller value or, with `is_falling`, never a greater one.
    """

    is_falling: bool = False
    slack_us: int = 0
    """The distance that two times must have for the trend to hold between them, because clocks can go back."""
    is_aligned: bool = True
    """Whether the trend also holds within each quarter of an hour, in the years since `REGULAR_SINCE_US`."""
    is_number: bool = False

    def reversed(self) -> Trend:
        return self._replace(is_falling=not self.is_falling)


def trend_of(node: exp.Expr, table: Table, statement: Statement) -> Trend | None:
    """Return whether an expression of the `time` column rises or falls with the time, as a `Trend`. Returns None if it
    has other columns, or is not known to be monotonic."""
    node = without_parentheses(node)
    if isinstance(node, exp.Column):
        return Trend() if column_in(node, table) == TIME else None
    operands = [part for part in node.iter_expressions() if not is_constant(part)]
    inner = trend_of(operands[0], table, statement) if len(operands) == 1 else None
    if inner is None:
        return None
    if isinstance(node, exp.Add | exp.Sub):
        return _of_sum(node, operands[0], inner, statement)
    if inner.is_number:
        return _of_number(node, operands[0], inner, statement)
    return _of_time(node, operands[0], inner, statement)


def fixed_length_us(interval: exp.Expr, statement: Statement) -> int | None:
    """Return the length of a constant interval without days and months, or None for any other constant.

    Only such an interval has the same length in every zone and at every time.
    """
    text = _interval_text(interval, statement)
    if text is None or not _FIXED_INTERVAL.fullmatch(text):
        return None
    rows = statement.evaluate_once(exp.Select(expressions=[call("epoch_us", interval.copy())]))
    return None if rows is None else int(rows[0][0])


def has_months(interval: exp.Expr, statement: Statement) -> bool:
    """Tell whether a constant interval has months or years.

    Also true if the constant is not known to be an interval.
    """
    text = _interval_text(interval, statement)
    return text is None or "mon" in text or "year" in text


def _of_sum(node: exp.Add | exp.Sub, operand: exp.Expr, inner: Trend, statement: Statement) -> Trend:
    constant = node.expression if operand is node.this else node.this
    trend = inner._replace(is_aligned=False)
    if isinstance(node, exp.Sub) and operand is node.expression:
        trend = trend.reversed()
    if inner.is_number:
        return trend
    kind, text = type_and_text(constant, statement)
    if kind not in ("INTERVAL", "VARCHAR", "") or _FIXED_INTERVAL.fullmatch(text):
        return trend
    months_us = _MONTH_SLACK_US if has_months(constant, statement) else 0
    return _in_zone(trend._replace(slack_us=trend.slack_us + months_us), statement.zone, statement)


def _of_number(node: exp.Expr, operand: exp.Expr, inner: Trend, statement: Statement) -> Trend | None:
    trend = inner._replace(is_aligned=False)
    if isinstance(node, exp.Neg):
        return trend.reversed()
    if isinstance(node, exp.Floor | exp.Ceil | exp.Round) and operand is node.this:
        return trend
    if isinstance(node, exp.Cast) and node.to.is_type(*_NUMBER_TYPES):
        return trend
    if function_name(node) == "to_timestamp" and len(node.expressions) == 1:
        return trend._replace(is_number=False)
    if isinstance(node, exp.Mul) or (isinstance(node, exp.Div) and operand is node.this):
        constant = node.expression if operand is node.this else node.this
        match statement.evaluate_once(exp.Select(expressions=[cast(constant.copy(), "DOUBLE")])):
            case [(float(factor),)] if 1e-100 < abs(factor) < 1e100:
                return trend if factor > 0 else trend.reversed()
    return None


def _of_time(node: exp.Expr, operand: exp.Expr, inner: Trend, statement: Statement) -> Trend | None:
    name = function_name(node)
    arguments = node.expressions if isinstance(node, exp.Anonymous) else []
    is_second_argument = len(arguments) > 1 and arguments[1] is operand
    if field_of(node) == "epoch":
        return inner._replace(is_number=True)
    if field_of(node) in ("year", "isoyear"):
        return _in_zone(inner._replace(is_number=True), statement.zone, statement)
    if isinstance(node, exp.Cast) and node.to.is_type(*_TIME_TYPES):
        if isinstance(operand, exp.Column) and node.to.is_type(exp.DType.TIMESTAMPTZ) and not node.to.expressions:
            return inner
        is_aligned = inner.is_aligned and not node.to.expressions
        return _in_zone(inner._replace(is_aligned=is_aligned), statement.zone, statement)
    if isinstance(node, exp.Date) and len(list(node.iter_expressions())) == 1:
        return _in_zone(inner, statement.zone, statement)
    if isinstance(node, exp.AtTimeZone) and operand is node.this:
        return _in_zone(inner, zone_in(node.args["zone"]), statement)
    if name == "timezone" and is_second_argument:
        return _in_zone(inner, zone_in(arguments[0]), statement)
    if name == "date_trunc" and is_second_argument:
        return _in_zone(inner, zone_in(arguments[2]) if arguments[2:] else statement.zone, statement)
    if name in ("date_bin", "time_bucket") and is_second_argument:
        trend = inner._replace(is_aligned=False)
        # The further arguments of `time_bucket` may be a zone, or an offset with months.
        has_options = name == "time_bucket" and len(arguments) > 2
        return trend._replace(slack_us=trend.slack_us + _ZONE_SLACK_US + _MONTH_SLACK_US) if has_options else trend
    return None


def _in_zone(trend: Trend, zone: str | None, statement: Statement) -> Trend:
    """Return the trend of an expression after it is converted between an instant and a zone's local time. A `zone` of
    None is an unknown zone."""
    if zone == statement.zone == "UTC":
        return trend
    is_regular = (
        zone is not None and not zone_step_us(zone) % QUARTER_US and not zone_step_us(statement.zone) % QUARTER_US
    )
    return trend._replace(slack_us=trend.slack_us + _ZONE_SLACK_US, is_aligned=trend.is_aligned and is_regular)


def _interval_text(constant: exp.Expr, statement: Statement) -> str | None:
    kind, text = type_and_text(constant, statement)
    return text if kind == "INTERVAL" else None


def type_and_text(constant: exp.Expr, statement: Statement) -> tuple[str, str]:
    """Return a constant's DuckDB type and its text. Both are empty if the constant is null or fails."""
    query = exp.Select(expressions=[call("typeof", constant.copy()), cast(constant.copy(), "TEXT")])
    match statement.evaluate_once(query):
        case [(str(kind), str(text))]:
            return kind, text
    return "", ""

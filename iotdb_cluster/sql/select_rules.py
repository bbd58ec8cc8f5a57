"""Converts SELECT, conditions and constants from the rules of `grammar.lark` to statements.

Lark calls the method that has the name of a rule. The arguments are the parts of the rule in order. A missing optional
part is None. Keywords and signs are left out unless the grammar keeps them. The methods also check everything that
needs no schema.
"""

import re
from typing import NamedTuple

from lark import Token, Transformer, v_args

from iotdb_cluster.sql.conditions import (
    TIME,
    Comparison,
    Condition,
    Literal,
    LiteralKind,
    Not,
    TimeComparison,
    all_of,
    any_of,
    time_span,
)
from iotdb_cluster.sql.limits import MAX_PATHS
from iotdb_cluster.sql.names import quotes_hint
from iotdb_cluster.sql.parse_error import ParseError, shown
from iotdb_cluster.sql.statements import (
    Explain,
    Fill,
    FillMethod,
    FillRule,
    Function,
    GapFill,
    Select,
    SelectItem,
    Statement,
    Windows,
)
from iotdb_cluster.sql.times import GREATEST_TIME, LEAST_TIME, BadTime, duration_of, is_in_days
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.paths import node_of, nodes_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

GREATEST_INT32 = 2**31 - 1
TIME_SPAN_ONLY = "can only bound the time, as in time >= 2024-03-05 AND time < 2024-03-06"
_GREATEST_DIGITS = 19
_PATH_OF_INTEGERS = re.compile(r"[0-9]+\.[0-9]+")

OPERATORS = {
    "=": CompareOp.EQ,
    "==": CompareOp.EQ,
    "!=": CompareOp.NEQ,
    "<>": CompareOp.NEQ,
    "<": CompareOp.LT,
    "<=": CompareOp.LTEQ,
    ">": CompareOp.GT,
    ">=": CompareOp.GTEQ,
}


class Constant(NamedTuple):
    """A literal, with a token for error messages. `time` is set if the literal is written as a time."""

    literal: Literal
    token: Token
    time: int | None = None


class SelectedItem(NamedTuple):
    """A selected path or function, with a token for error messages."""

    item: SelectItem
    token: Token


class Where(NamedTuple):
    """The condition of a statement, with its keyword for error messages."""

    condition: Condition
    token: Token


class Limit(NamedTuple):
    """LIMIT and OFFSET."""

    most: int
    skipped: int


class SeriesLimit(NamedTuple):
    """SLIMIT and SOFFSET."""

    most: int
    skipped: int


class ByDevice(NamedTuple):
    """GROUP BY DEVICE."""


class DisableAlign(NamedTuple):
    """DISABLE ALIGN."""

    token: Token


class FillRules(NamedTuple):
    """FILL with types. `select` adds the time, which is in WHERE."""

    token: Token
    rules: tuple[FillRule, ...]


class GapFillClause(NamedTuple):
    """FILL after GROUP BY."""

    fill: GapFill
    token: Token


Clause = Where | Windows | GapFillClause | Limit | SeriesLimit | ByDevice | DisableAlign | FillRules


def integer(token: Token, what: str, least: int, greatest: int) -> int:
    """The number of an INT token; raises `ParseError` (401) if it is out of range."""
    digits = token.lstrip("0") or "0"
    number = int(digits) if len(digits) <= _GREATEST_DIGITS else greatest + 1
    if not least <= number <= greatest:
        raise ParseError.at(token, f"{what} {shown(token)} is not between {least} and {greatest}")
    return number


def timestamp(token: Token) -> int:
    """The time of an INT or TIME token."""
    if token.type == "TIME":
        return int(token.value)
    return integer(token, "the time", 0, GREATEST_TIME)


def name_node(token: Token) -> str | None:
    """The node of a token that is a name in quotes; None for any other token."""
    match token.type:
        case "QUOTED":
            return node_of(str(token))
        case "STRING":
            return node_of(token[1:-1])
    return None


def texts_of(tokens: tuple[Token, ...]) -> tuple[str, ...]:
    """The texts of a list; raises `ParseError` if it has more than `MAX_PATHS` items."""
    if len(tokens) > MAX_PATHS:
        extra = tokens[MAX_PATHS]
        raise ParseError.at(extra, f"the list has more than {MAX_PATHS} items")
    return tuple([str(token) for token in tokens])


@v_args(inline=True)
class SelectRules(Transformer[Token, Statement]):
    """The methods change nothing, so threads can share them."""

    def __init__(self, precision: Precision) -> None:
        super().__init__()
        self._precision = precision

    # ---- constants

    def number(self, sign: Token | None, digits: Token) -> Constant:
        kind = LiteralKind.INTEGER if digits.type == "INT" else LiteralKind.DECIMAL
        return Constant(Literal(kind, f"{sign or ''}{digits}"), sign or digits)

    def name_literal(self, name: Token) -> Constant:
        return Constant(Literal(LiteralKind.NAME, str(name)), name)

    def string_literal(self, text: Token) -> Constant:
        return Constant(Literal(LiteralKind.STRING, str(text)), text)

    def time_expression(self, start: Token, *steps: Token) -> Constant:
        time = int(start.value)
        for sign, duration in zip(steps[::2], steps[1::2], strict=True):
            length = self._duration(duration, is_semantic=True)
            time += length if sign == "+" else -length
        if not LEAST_TIME <= time <= GREATEST_TIME:
            raise ParseError.at(start, "the time does not fit in 64 bits", is_semantic=True)
        return Constant(Literal(LiteralKind.INTEGER, str(time)), start, time)

    # ---- conditions

    def any_of(self, *terms: Condition) -> Condition:
        return any_of(terms)

    def all_of(self, *terms: Condition) -> Condition:
        return all_of(terms)

    def not_(self, term: Condition) -> Condition:
        return Not(term)

    def comparison(self, path: Token, operator: Token, constant: Constant) -> Condition:
        return self._comparison_with(path, OPERATORS[operator], constant)

    def between(self, path: Token, least: Constant, greatest: Constant) -> Condition:
        bounds = (CompareOp.GTEQ, least), (CompareOp.LTEQ, greatest)
        return all_of([self._comparison_with(path, op, constant) for op, constant in bounds])

    def _comparison_with(self, path: Token, op: CompareOp, constant: Constant) -> Condition:
        if path == TIME and path.type == "NAME":
            return TimeComparison(op, self._time_of(constant))
        if constant.time is not None:
            raise ParseError.at(constant.token, "a time can be compared with 'time' only", is_semantic=True)
        return Comparison(self._suffix(path), op, constant.literal)

    def where(self, keyword: Token, condition: Condition) -> Where:
        return Where(condition, keyword)

    # ---- SELECT

    def select_item(self, path: Token) -> SelectedItem:
        return SelectedItem(SelectItem(self._suffix(path)), path)

    def function_item(self, name: Token, path: Token) -> SelectedItem:
        try:
            function = Function(name.lower())
        except ValueError:
            problem = f"unknown function {shown(name)}, expected one of {', '.join(Function)}"
            if (path.start_pos or 0) - (name.end_pos or 0) > 1:
                problem += f"; {quotes_hint(f'{name} ({path})')}"
            raise ParseError.at(name, problem) from None
        return SelectedItem(SelectItem(self._suffix(path), function, str(name)), name)

    def select_list(self, *items: SelectedItem) -> tuple[SelectedItem, ...]:
        texts_of(tuple([token for _, token in items]))
        has_functions = items[0].item.function is not None
        for item, token in items:
            if (item.function is not None) != has_functions:
                raise ParseError.at(token, "plain paths and functions cannot be selected together")
        return items

    def patterns(self, *tokens: Token) -> tuple[str, ...]:
        return texts_of(tokens)

    def limit(self, count: Token, offset: Token | None) -> Limit:
        return Limit(
            integer(count, "LIMIT", 1, GREATEST_INT32),
            integer(offset, "OFFSET", 1, GREATEST_INT32) if offset else 0,
        )

    def series_limit(self, count: Token, offset: Token | None) -> SeriesLimit:
        return SeriesLimit(
            integer(count, "SLIMIT", 1, GREATEST_INT32),
            integer(offset, "SOFFSET", 1, GREATEST_INT32) if offset else 0,
        )

    def by_device(self) -> ByDevice:
        return ByDevice()

    def disable_align(self, token: Token) -> DisableAlign:
        return DisableAlign(token)

    def windows(self, start: Token, end: Token, bracket: Token, unit: Token, step: Token | None) -> Windows:
        length = self._duration(unit)
        distance = self._duration(step) if step else length
        if step and distance < length:
            raise ParseError.at(step, f"the step {step} is shorter than the window {unit}")
        last = timestamp(end) - (bracket.type == "RPAR")
        return Windows(timestamp(start), last, length, distance, is_in_days(unit), is_in_days(step or unit))

    def gap_fill(self, token: Token, method: Token | Constant, within: Token | None) -> GapFillClause:
        if isinstance(method, Constant):
            fill = GapFill(FillMethod.CONSTANT, method.literal.constant)
        else:
            fill = GapFill(FillMethod[method.type], None, self._duration(within) if within else None)
        if within and fill.method is not FillMethod.PREVIOUS:
            raise ParseError.at(within, "only FILL(previous, ...) takes a duration")
        return GapFillClause(fill, token)

    def previous_rule(self, data_type: Token, before: Token | None) -> FillRule:
        return FillRule(DataType[data_type.type], FillMethod.PREVIOUS, self._duration(before) if before else None)

    def linear_rule(self, data_type: Token, before: Token | None, after: Token | None) -> FillRule:
        if data_type.type in ("TEXT", "BOOLEAN"):
            raise ParseError.at(data_type, f"{data_type.type} cannot be filled by linear")
        if before is None or after is None:
            return FillRule(DataType[data_type.type], FillMethod.LINEAR)
        return FillRule(DataType[data_type.type], FillMethod.LINEAR, self._duration(before), self._duration(after))

    def fill(self, token: Token, *rules: FillRule) -> FillRules:
        # If a type has two rules, the last one is used, as in the original.
        return FillRules(token, tuple({rule.data_type: rule for rule in rules}.values()))

    def select(
        self, last: Token | None, items: tuple[SelectedItem, ...], prefixes: tuple[str, ...], *clauses: Clause | None
    ) -> Select:
        where: Where | None = None
        windows: Windows | None = None
        gap_fill: GapFillClause | None = None
        fill: Fill | None = None
        limit, series_limit = Limit(0, 0), SeriesLimit(0, 0)
        by_device = False
        aligned = True
        for clause in clauses:
            match clause:
                case Where():
                    where = clause
                case Windows():
                    windows = clause
                case GapFillClause():
                    gap_fill = clause
                case FillRules():
                    fill, where = self._fill_at(clause, where), None
                case Limit():
                    limit = clause
                case SeriesLimit():
                    series_limit = clause
                case ByDevice():
                    by_device = True
                case DisableAlign():
                    aligned = False
                    self._check_not_aligned(clause, items, is_plain=windows is None and fill is None)
        if windows and items[0].item.function is None:
            token = items[0].token
            raise ParseError.at(token, "GROUP BY needs functions, such as count(...)")
        if gap_fill and windows is None:
            raise ParseError.at(
                gap_fill.token, "FILL needs GROUP BY, or WHERE time = ... and a type, as in FILL(double[linear])"
            )
        if by_device:
            self._check_single_nodes(items)
        if last:
            is_plain = aligned and not (by_device or windows or fill or items[0].item.function)
            self._check_last(last, where, is_plain=is_plain)
        return Select(
            tuple([item for item, _ in items]),
            prefixes,
            where.condition if where else None,
            windows,
            fill,
            limit.most or None,
            limit.skipped,
            series_limit.most or None,
            series_limit.skipped,
            by_device,
            aligned,
            last is not None,
            gap_fill.fill if gap_fill else None,
        )

    def explain(self, select: Select) -> Explain:
        return Explain(select)

    # ---- checks

    def _fill_at(self, clause: FillRules, where: Where | None) -> Fill:
        match where:
            case Where(TimeComparison(CompareOp.EQ, time)):
                return Fill(time, clause.rules)
        token = where.token if where else clause.token
        raise ParseError.at(token, "FILL with types needs the condition WHERE time = ... and no other")

    def _check_not_aligned(self, clause: DisableAlign, items: tuple[SelectedItem, ...], *, is_plain: bool) -> None:
        if not is_plain or items[0].item.function is not None:
            raise ParseError.at(clause.token, "DISABLE ALIGN does not go with functions, GROUP BY or FILL")

    def _check_last(self, last: Token, where: Where | None, *, is_plain: bool) -> None:
        if not is_plain:
            raise ParseError.at(last, "SELECT LAST does not go with functions, GROUP BY, FILL or DISABLE ALIGN")
        if where and time_span(where.condition) is None:
            raise ParseError.at(where.token, f"the condition of SELECT LAST {TIME_SPAN_ONLY}")

    def _check_single_nodes(self, items: tuple[SelectedItem, ...]) -> None:
        for item, token in items:
            if len(nodes_of(item.path)) != 1:
                raise ParseError.at(token, "with GROUP BY DEVICE, select measurements: a name without dots")

    def _time_of(self, constant: Constant) -> int:
        if constant.time is not None:
            return constant.time
        literal, token, _ = constant
        if literal.kind is LiteralKind.INTEGER:
            digits = literal.text.lstrip("-").lstrip("0") or "0"
            if len(digits) <= _GREATEST_DIGITS:
                time = -int(digits) if literal.text[0] == "-" else int(digits)
                if LEAST_TIME <= time <= GREATEST_TIME:
                    return time
            raise ParseError.at(token, f"the time {shown(literal.text)} does not fit in 64 bits", is_semantic=True)
        raise ParseError.at(token, f"{shown(literal.text)} is not a time", is_semantic=True)

    def _duration(self, token: Token, precision: Precision | None = None, *, is_semantic: bool = False) -> int:
        try:
            return duration_of(token, precision or self._precision)
        except BadTime as error:
            raise ParseError.at(token, f"{shown(token)}: {error}", is_semantic=is_semantic) from None

    def _suffix(self, token: Token) -> str:
        """A path relative to FROM, in its stored form."""
        if token.type == "REAL" and not _PATH_OF_INTEGERS.fullmatch(token):
            raise ParseError.at(token, f"unexpected {shown(token)}, expected a path")
        return name_node(token) or str(token)

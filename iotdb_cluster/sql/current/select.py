"""Parses SELECT."""

import re

from iotdb_cluster.sql.current.expressions import parse_constant, parse_expression, parse_keep
from iotdb_cluster.sql.current.tokens import Tokens, raise_semantic_error
from iotdb_cluster.sql.expressions import Expression
from iotdb_cluster.sql.statements import FillMethod, GapFill
from iotdb_cluster.sql.times import CalendarDuration, window_length
from iotdb_cluster.sql.tree import (
    REST,
    ConditionGroups,
    CountGroups,
    Grouping,
    IntoDevice,
    Item,
    Query,
    SessionGroups,
    SortBy,
    SortKey,
    TimeGroups,
    VariationGroups,
)


def query(tokens: Tokens) -> Query:
    """Parse the part after the word SELECT."""
    after = tokens.peek(1)
    is_last = tokens.next.upper == "LAST" and after.text not in (",", ".") and after.upper not in ("FROM", "AS")
    if is_last:
        tokens.take()
    items = [_item(tokens)]
    while tokens.accept(","):
        items.append(_item(tokens))
    into = _into(tokens) if tokens.accept("INTO") else ()
    tokens.expect("FROM")
    prefixes = tokens.patterns()
    where = parse_expression(tokens) if tokens.accept("WHERE") else None
    clauses = _Clauses()
    if tokens.accept("GROUP", "BY"):
        clauses.group_by(tokens)
    clauses.rest(tokens)
    if into and (is_last or clauses.levels or clauses.tags):
        raise_semantic_error("select into: LAST, GROUP BY LEVEL and GROUP BY TAGS are not supported.")
    return Query(
        tuple(items),
        prefixes,
        where,
        clauses.grouping,
        clauses.levels,
        clauses.tags,
        clauses.having,
        tuple(clauses.order),
        clauses.fill,
        clauses.numbers.get("LIMIT"),
        clauses.numbers.get("OFFSET", 0),
        clauses.numbers.get("SLIMIT"),
        clauses.numbers.get("SOFFSET", 0),
        clauses.by_device,
        is_last,
        into,
    )


def _into(tokens: Tokens) -> tuple[IntoDevice, ...]:
    """Parse the devices after INTO, such as `root.copy.d(a, b), ALIGNED root.${1}.::(::)`."""
    found: list[IntoDevice] = []
    while not found or tokens.accept(","):
        aligned = tokens.accept("ALIGNED")
        nodes = [_into_node(tokens)] if tokens.next.text == REST else [tokens.expect_one_of("ROOT").lower()]
        while tokens.accept("."):
            nodes.append(_into_node(tokens))
        if REST in nodes[:-1]:
            raise_semantic_error("select into: placeholder `::` can only be used at the end of the path.")
        tokens.expect("(")
        measurements = [_into_node(tokens)]
        while tokens.accept(","):
            measurements.append(_into_node(tokens))
        tokens.expect(")")
        found.append(IntoDevice(tuple(nodes), tuple(measurements), aligned))
    return tuple(found)


def _into_node(tokens: Tokens) -> str:
    return tokens.take().text if tokens.next.kind == "placeholder" else tokens.node(in_pattern=False)


def _item(tokens: Tokens) -> Item:
    found = parse_expression(tokens)
    return Item(found, tokens.text_or_name() if tokens.accept("AS") else None)


class _Clauses:
    """The clauses after WHERE."""

    def __init__(self) -> None:
        self.grouping: Grouping | None = None
        self.levels: tuple[int, ...] = ()
        self.tags: tuple[str, ...] = ()
        self.having: Expression | None = None
        self.order: list[SortKey] = []
        self.fill: GapFill | None = None
        self.numbers: dict[str, int] = {}
        self.by_device = False

    def rest(self, tokens: Tokens) -> None:
        if tokens.accept("HAVING"):
            self.having = parse_expression(tokens)
        while tokens.next.upper in ("ORDER", "FILL"):
            if tokens.accept("ORDER", "BY"):
                self.order.append(_sort_key(tokens))
                while tokens.accept(","):
                    self.order.append(_sort_key(tokens))
            else:
                tokens.expect("FILL", "(")
                self.fill = _fill(tokens)
        while (word := tokens.next.upper) in ("LIMIT", "OFFSET", "SLIMIT", "SOFFSET") and word not in self.numbers:
            tokens.take()
            number = tokens.integer(word)
            if not number and word in ("LIMIT", "SLIMIT"):
                symbol = "SN" if word == "SLIMIT" else "N"
                raise_semantic_error(f"{word} <{symbol}>: {symbol} should be greater than 0.")
            self.numbers[word] = number
        if tokens.accept("ALIGN"):
            tokens.expect("BY")
            self.by_device = tokens.expect_one_of("DEVICE", "TIME") == "DEVICE"

    # ---- GROUP BY

    def group_by(self, tokens: Tokens) -> None:
        while True:
            self._group(tokens)
            if not tokens.accept(","):
                return

    def _group(self, tokens: Tokens) -> None:
        if tokens.accept("LEVEL"):
            tokens.expect_one_of("=", "==")
            levels = [tokens.integer("LEVEL")]
            while tokens.next.text == "," and tokens.peek(1).text.isdecimal():
                tokens.take()
                levels.append(tokens.integer("LEVEL"))
            self.levels = tuple(levels)
            return
        if tokens.accept("TAGS", "("):
            names = [tokens.name()]
            while tokens.accept(","):
                names.append(tokens.name())
            tokens.expect(")")
            self.tags = tuple(names)
            return
        if self.grouping is not None:
            raise_semantic_error(
                "only one of GROUP BY time, SESSION, VARIATION, CONDITION and COUNT can be used at a time"
            )
        self.grouping = _grouping(tokens)


def _grouping(tokens: Tokens) -> Grouping:
    found: Grouping
    match tokens.expect_one_of("TIME", "SESSION", "VARIATION", "CONDITION", "COUNT", "("):
        case "SESSION":
            tokens.expect("(")
            found = SessionGroups(tokens.duration())
        case "VARIATION":
            tokens.expect("(")
            control = parse_expression(tokens)
            delta = 0.0
            if tokens.next.text == "," and (tokens.peek(1).kind == "real" or tokens.peek(1).text.isdecimal()):
                tokens.take()
                delta = float(str(parse_constant(tokens).value))
            found = VariationGroups(control, delta, _ignores_null(tokens))
        case "CONDITION":
            tokens.expect("(")
            control = parse_expression(tokens)
            if tokens.next.text != "," or tokens.peek(1).upper == "IGNORENULL":
                raise_semantic_error("Keep threshold in group by condition should be set, such as keep >= 2")
            tokens.take()
            keep = str(parse_keep(tokens).value)
            found = ConditionGroups(control, keep, _ignores_null(tokens))
        case "COUNT":
            tokens.expect("(")
            control = parse_expression(tokens)
            tokens.expect(",")
            size = tokens.integer("the number of rows")
            if not size:
                raise_semantic_error("GROUP BY COUNT: the number of rows must be greater than 0")
            found = CountGroups(control, size, _ignores_null(tokens))
        case "TIME":
            tokens.expect("(")
            found = _time_groups(tokens)
        case _:
            found = _time_groups(tokens)
    tokens.expect(")")
    return found


def _ignores_null(tokens: Tokens) -> bool:
    if not tokens.accept(","):
        return True
    if tokens.text_or_name().lower() != "ignorenull":
        tokens.refuse("ignoreNull")
    tokens.expect_one_of("=", "==")
    return tokens.text_or_name().lower() != "false"


def _time_groups(tokens: Tokens) -> TimeGroups:
    if tokens.next.kind == "duration":
        raise_semantic_error("The query time range should be specified in the GROUP BY TIME clause.")
    left_open = tokens.expect_one_of("[", "(") == "("
    start = tokens.timestamp()
    tokens.expect(",")
    end = tokens.timestamp()
    tokens.expect("]" if left_open else ")")
    tokens.expect(",")
    unit = _length(tokens, "second parameter time interval")
    step = _length(tokens, "third parameter time slidingStep") if tokens.accept(",") else unit
    if start >= end:
        raise_semantic_error("Start time should be smaller than endTime in GroupBy")
    return TimeGroups(start, end, unit, step, left_open)


def _length(tokens: Tokens, parameter: str) -> CalendarDuration:
    if tokens.next.kind != "duration":
        tokens.refuse("a duration such as 1d2h")
    if not re.search("[1-9]", tokens.next.text):
        raise_semantic_error(f"The {parameter} should be a positive integer.")
    text = tokens.next.text
    tokens.duration()
    return window_length(text, tokens.precision, calendar_months=True)


# ---- ORDER BY and FILL


def _sort_key(tokens: Tokens) -> SortKey:
    after = tokens.peek(1)
    by: SortBy | Expression
    if after.text in (",", "") or after.upper in (
        "ASC", "DESC", "FILL", "LIMIT", "OFFSET", "SLIMIT", "SOFFSET", "ALIGN", "NULLS"
    ):  # fmt: skip
        word = "TIME" if tokens.next.upper == "TIMESTAMP" else tokens.next.upper
        by = SortBy[word] if word in SortBy.__members__ else parse_expression(tokens)
        if isinstance(by, SortBy):
            tokens.take()
    else:
        by = parse_expression(tokens)
    descending = tokens.accept("DESC")
    if not descending:
        tokens.accept("ASC")
    nulls_first = False
    if tokens.accept("NULLS"):
        nulls_first = tokens.expect_one_of("FIRST", "LAST") == "FIRST"
    return SortKey(by, descending, nulls_first)


def _fill(tokens: Tokens) -> GapFill:
    method, constant = FillMethod.CONSTANT, None
    if tokens.accept("PREVIOUS"):
        method = FillMethod.PREVIOUS
    elif tokens.accept("LINEAR"):
        method = FillMethod.LINEAR
    else:
        constant = parse_constant(tokens)
        if constant.value is None or isinstance(constant.value, bytes):
            raise_semantic_error(f"Unsupported constant value in FILL: {constant.text}")
    within = tokens.duration() if tokens.accept(",") else None
    if within is not None and method is not FillMethod.PREVIOUS:
        raise_semantic_error("Only FILL(PREVIOUS) support specifying the time duration threshold.")
    tokens.expect(")")
    return GapFill(method, constant, within)

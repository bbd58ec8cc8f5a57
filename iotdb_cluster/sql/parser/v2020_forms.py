"""Parses the forms that have a special meaning in the 2020 dialect: items, comparisons, values, and FILL with types.

In the 2020 dialect, a name that is selected or is on the left of a comparison is a path, even `1` or `"a"`, except for
`time` in a comparison. On the right of a comparison stands a value, even a word without quotes. All other forms are
parsed as expressions of the current grammar, unless the session is strict, which means that it belongs to a client of
IoTDB 0.10.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from iotdb_cluster.sql import v2020
from iotdb_cluster.sql.expressions import COMPARISONS, Call, Constant, Expression, Path, Time, paths_in
from iotdb_cluster.sql.limits import MAX_PATHS
from iotdb_cluster.sql.names import NOT_ALONE, quotes_hint
from iotdb_cluster.sql.parse_error import shown
from iotdb_cluster.sql.parser.expressions import AND_PRIORITY, joined, parse_expression
from iotdb_cluster.sql.parser.reader import NO_QUOTES, Reader
from iotdb_cluster.sql.time_spans import TIME_SPAN_ONLY, time_span
from iotdb_cluster.sql.times import is_timestamp
from iotdb_cluster.sql.tokens import Token
from iotdb_cluster.sql.tree import Fill, FillMethod, FillRule, Item, Query
from iotdb_cluster.types.paths import ROOT, node_of, nodes_of
from iotdb_cluster.types.patterns import ANY_NODES, WILDCARDS
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

_PATH_OF_INTEGERS = re.compile(r"[0-9]+\.[0-9]+")
_AFTER_ITEM = frozenset({",", "FROM", "AS", "INTO"})
_AFTER_COMPARISON = frozenset({
    ")", "AND", "OR", "GROUP", "HAVING", "ORDER", "FILL", "LIMIT", "OFFSET", "SLIMIT", "SOFFSET", "ALIGN", "DISABLE",
})  # fmt: skip
_MOST_DIGITS = 100


def measurement(token: Token) -> str | None:
    """Return the stored form of the measurement that a token names, or None if it cannot name one."""
    if token.kind == "integer" or (token.kind == "word" and (token.key not in NOT_ALONE or token.key == "TIME")):
        return token.text
    if token.kind in ("string", "quoted"):
        return node_of(token.text[1:-1] if token.kind == "string" else token.content) or token.text
    return None


def _suffix(token: Token) -> str | None:
    """Return the stored form of the path that a token names, relative to the paths of FROM, or None if the token cannot
    be a relative path."""
    if token.kind == "path":
        return None if token.text.startswith(f"{ROOT}.") else token.text
    is_path = token.key in WILDCARDS or (token.kind == "real" and _PATH_OF_INTEGERS.fullmatch(token.text))
    return token.text if is_path else measurement(token)


def item(reader: Reader) -> Expression:
    """Parse one item of SELECT."""
    name = reader.next
    is_call = name.kind in ("word", "quoted") and reader.peek(1).key == "("
    is_known = name.content.lower() in v2020.FUNCTIONS
    path = _suffix(reader.peek(2) if is_call else name)
    has_form = (is_known and reader.peek(3).key == ")") if is_call else True
    if not reader.is_strict and (
        path is None or not has_form or reader.peek(4 if is_call else 1).key not in _AFTER_ITEM
    ):
        return parse_expression(reader)
    reader.position += 2 * is_call
    if path is None:
        reader.refuse(*(["a path"] if is_call else ["a function", "a path"]))
    reader.take()
    if not is_call:
        return Path(path)
    reader.expect(")")
    if not is_known:
        problem = f"unknown function {shown(name.text)}, expected one of {', '.join(v2020.FUNCTIONS)}"
        has_gap = reader.peek(-3).start_pos > name.end_pos
        raise name.error(problem + (f"; {quotes_hint(f'{name.text} ({path})')}" if has_gap else ""))
    return Call(name.content.lower(), (Path(path),), written=name.content)


def value(reader: Reader) -> Constant | None:
    """Parse a value of the 2020 dialect, or return None if none comes next.

    The constant's `text` keeps the quotes of a string, because the text is later converted to the type of a series."""
    time = reader.time_expression()
    if time is not None:
        return Constant(time, str(time), is_date=True)
    token = reader.next
    if token.kind == "string":
        return Constant(reader.string(), token.text)
    if token.kind == "quoted" or (token.kind == "word" and token.key not in v2020.RESERVED):
        word = reader.name()
        return Constant({"true": True, "false": False}.get(word.lower(), word), word)
    digits = reader.peek(token.key == "-")
    if digits.kind not in ("integer", "real"):
        return None
    text = reader.text_or_name()
    return Constant(int(text) if digits.kind == "integer" and len(text) < _MOST_DIGITS else float(text), text)


def required_value(reader: Reader) -> Constant:
    return value(reader) or reader.refuse("a number", "a string in quotes", "a time", "a name")


# ---- WHERE


def condition(reader: Reader, word: str = "OR") -> Expression:
    """Parse a WHERE condition of the 2020 dialect: terms with OR between them, each of which consists of predicates
    with AND between them. With `word` set to AND, parse only one such term."""
    terms: list[Expression] = []
    while not terms or reader.accept(word):
        terms.append(condition(reader, "AND") if word == "OR" else _predicate(reader))
    return terms[0] if len(terms) == 1 else joined(word.lower(), *terms)


def _predicate(reader: Reader) -> Expression:
    is_negated = reader.accept("NOT", "(")
    if is_negated or reader.accept("("):
        with reader.nested():
            inner = condition(reader)
        reader.expect(")")
        inner = Call("not", (inner,)) if is_negated else inner
        return inner if reader.is_strict else parse_expression(reader, AND_PRIORITY, inner)
    start = reader.position
    found = _comparison(reader)
    if found is None:
        reader.position = start
        return parse_expression(reader, AND_PRIORITY)
    return found


def _comparison(reader: Reader) -> Expression | None:
    """Parse `path < value` or `path BETWEEN value AND value`.

    For any other predicate, return None, or raise an error in a strict session.
    """
    left = reader.next
    path = left.text if reader.has_pattern else _suffix(left)
    if path is None:
        return reader.refuse("a path") if reader.is_strict else None
    reader.take()
    if reader.next.key not in (*COMPARISONS, "BETWEEN"):
        return reader.refuse("a comparison") if reader.is_strict else None
    operator = reader.take().key
    bounds: list[tuple[str, Token, Constant]] = []
    comparisons = (">=", "<=") if operator == "BETWEEN" else (operator,)
    for each in comparisons:
        if bounds and not (reader.accept("AND") or (reader.is_strict and reader.refuse())):
            return None
        token = reader.next
        constant = required_value(reader) if reader.is_strict else value(reader)
        if constant is None:
            return None
        bounds.append((each, token, constant))
    is_whole = reader.next.kind == "end" or reader.next.key in _AFTER_COMPARISON
    is_mirrored = left.kind == "integer" and bounds[0][1].text == "time"
    if not reader.is_strict and (is_mirrored or not is_whole):
        return None
    # In the tree, `root` alone is a measurement. The keyword means all series.
    subject = Time() if left.text == "time" else Path(f"{ROOT}.*" if left.key == "ROOT" else path)
    terms = [Call(each, (subject, _checked(reader, subject, token, constant))) for each, token, constant in bounds]
    return terms[0] if len(terms) == 1 else Call("and", tuple(terms))


def _checked(reader: Reader, subject: Expression, token: Token, constant: Constant) -> Constant:
    if isinstance(subject, Path):
        if reader.is_strict and (token.kind == "timestamp" or token.key == "NOW"):
            reader.invalid(token, "a time can be compared with 'time' only", is_literal=True)
    elif type(constant.value) is not int:
        hint = f"; {NO_QUOTES}" if is_timestamp(token.content) else ""
        reader.invalid(token, f"{shown(token.content)} is not a time{hint}", is_literal=True)
    elif not LEAST_TIME <= constant.value <= GREATEST_TIME:
        reader.invalid(token, f"the time {shown(constant.text)} does not fit in 64 bits", is_literal=True)
    return constant


# ---- FILL with types


def fill_rule(reader: Reader) -> FillRule:
    """Parse `type[previous, 5m]` or `type[linear, 5m, 5m]`. The durations are optional."""
    token, data_type = reader.next, DataType[reader.expect_one_of(*DataType.__members__)]
    reader.expect("[")
    method = FillMethod[reader.expect_one_of("PREVIOUS", "LINEAR")]
    before = after = None
    if reader.accept(","):
        before = reader.duration()
        if method is FillMethod.LINEAR:
            reader.expect(",")
            after = reader.duration()
    reader.expect("]")
    if method is FillMethod.LINEAR and data_type in (DataType.TEXT, DataType.BOOLEAN):
        raise token.error(f"{data_type.name} cannot be filled by linear")
    return FillRule(data_type, method, before, after)


def filled_at(query: Query, rules: tuple[FillRule, ...], token: Token) -> Query:
    """Return the 2020 dialect's query `... WHERE time = t FILL(type[...])` with the time and the `rules` moved into
    `fill_at`.

    As in IoTDB 0.10, aggregate functions in the SELECT list are dropped, which leaves their paths. Raises `ParseError`
    at `token` for any other condition, or for clauses that this FILL does not allow."""
    items = [each.arguments[0] if isinstance(each, Call) else each for each in (it.expression for it in query.items)]
    has_paths = all(isinstance(each, Path) for each in items) and all(
        each.name in v2020.FUNCTIONS for it in query.items if isinstance(each := it.expression, Call)
    )
    others = query.grouping or query.levels or query.tags or query.having or query.order or query.fill
    if others or query.limit or query.offset or query.last or query.into or not query.aligned or not has_paths:
        raise token.error("FILL with types only goes with paths, SLIMIT and GROUP BY DEVICE")
    match query.where:
        case Call("=", (Time(), Constant(int(time)))):
            # If a type has two rules, the last one counts.
            fill = Fill(time, tuple({rule.data_type: rule for rule in rules}.values()))
            named = tuple([Item(path, it.alias) for path, it in zip(items, query.items, strict=True)])
            return replace(query, items=named, where=None, fill_at=fill)
    raise token.error("FILL with types needs the condition WHERE time = ... and no other")


# ---- what strict sessions may not send


def check_items(items: Sequence[Item], starts: Sequence[Token]) -> None:
    """Raise `ParseError` for a SELECT list that IoTDB 0.10 does not allow. `starts` are the items' first tokens."""
    if len(items) > MAX_PATHS:
        raise starts[MAX_PATHS].error(f"the list has more than {MAX_PATHS} items")
    for item, token in zip(items, starts, strict=True):
        if type(item.expression) is not type(items[0].expression):
            raise token.error("plain paths and functions cannot be selected together")


def check_query(query: Query, items: Sequence[Token], clauses: Mapping[str, Token]) -> None:
    """Raise `ParseError` for clauses that IoTDB 0.10 does not allow together.

    `items` and `clauses` have the first token of each item and clause.
    """
    has_functions = isinstance(query.items[0].expression, Call)
    for item, token in zip(query.items, items, strict=True):
        if query.by_device and len(nodes_of(paths_in(item.expression)[0])) != 1:
            raise token.error("with GROUP BY DEVICE, select measurements: a name without dots")
    if query.grouping and not has_functions:
        raise items[0].error("GROUP BY needs functions, such as count(...)")
    if query.fill and not query.grouping:
        problem = "FILL needs GROUP BY, or WHERE time = ... and a type, as in FILL(double[linear])"
        raise clauses["FILL"].error(problem)
    if query.last and (has_functions or query.by_device):
        raise clauses["LAST"].error("SELECT LAST does not go with functions or GROUP BY")
    if query.last and query.where and time_span(query.where) is None:
        raise clauses["WHERE"].error(f"the condition of SELECT LAST {TIME_SPAN_ONLY}")
    expressions: list[Expression | None] = [query.where, *[item.expression for item in query.items]]
    check_patterns([*query.prefixes, *paths_in(*expressions)], items[0])


def check_patterns(patterns: Sequence[str], token: Token) -> None:
    """Raise `ParseError` at `token` if a pattern has the wildcard `**`, which IoTDB 0.10 does not know."""
    for pattern in patterns:
        if ANY_NODES in nodes_of(pattern):
            raise token.error(f"{shown(pattern)}: leave out '**'; a path also matches all series below it")

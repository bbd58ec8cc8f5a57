"""Parses expressions by precedence climbing. The first token of an operand decides how to parse it."""

from iotdb_cluster.sql.expressions import COMPARISONS, MAX_DEPTH, NULL, Call, Constant, Expression, Path, Time, depth_of
from iotdb_cluster.sql.parser.reader import NO_QUOTES, Reader, raise_semantic_error
from iotdb_cluster.sql.slips import WrittenDate
from iotdb_cluster.sql.times import BadTime, is_timestamp, timestamp_of
from iotdb_cluster.sql.tokens import Token
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

AND_PRIORITY = 2
_BINARY_OPERATORS = {
    "OR": 1, "AND": AND_PRIORITY, **dict.fromkeys(COMPARISONS, 7), "+": 8, "-": 8, "*": 9, "/": 9, "%": 9,
}  # fmt: skip
_PREDICATES = {"IN": 3, "CONTAINS": 3, "IS": 4, "BETWEEN": 5, "LIKE": 6, "REGEXP": 6}
"""The precedence of each predicate. Its keyword follows the operand, and may have the word NOT in front, as in
`a NOT IN (1, 2)`."""
_UNARY_PRIORITY = 10

_CONSTANTS = {"TRUE": True, "FALSE": False}
_ALIASES = {"min": "min_value", "max": "max_value", "mean": "avg", "first": "first_value", "last": "last_value"}
_NUMBERS = ("integer", "real")
_DURATION_OPTIONS = ("max_gap", "unit")
"""The options of functions whose values are durations."""


def parse_expression(reader: Reader, outer_priority: int = 0, left: Expression | None = None) -> Expression:
    """Parse an expression. If its first operand `left` is already parsed, continue with the operators after it."""
    found = _parse_operators(reader, outer_priority, left)
    return found if found is left else checked_depth(found)


def checked_depth(expression: Expression) -> Expression:
    """Return the expression; raises an error if its calls are nested too deeply."""
    if depth_of(expression) > MAX_DEPTH:
        raise_semantic_error(f"the expression has more than {MAX_DEPTH} nested operations")
    return expression


def joined(name: str, *operands: Expression) -> Call:
    """Join operands in one flat call of AND or OR. Nested calls would make a long condition exceed `MAX_DEPTH`."""
    arguments: tuple[Expression, ...] = ()
    for each in operands:
        arguments += each.arguments if isinstance(each, Call) and each.name == name else (each,)
    return Call(name, arguments)


def _parse_operators(reader: Reader, outer_priority: int, left: Expression | None = None) -> Expression:
    """Parse operands and operators, as long as the operators have a higher priority than the outer one."""
    left = left or _operand(reader)
    while True:
        key = reader.next.key
        if _BINARY_OPERATORS.get(key, 0) > outer_priority:
            reader.take()
            right = _parse_operators(reader, _BINARY_OPERATORS[key])
            left = joined(key.lower(), left, right) if key in ("AND", "OR") else _operation(reader, key, left, right)
            continue
        is_not = key == "NOT"
        test = reader.peek(1).key if is_not else key
        if _PREDICATES.get(test, 0) <= outer_priority:
            return left
        reader.position += 1 + is_not
        left = _predicate(reader, test, left, "not " if is_not else "")


def _operation(reader: Reader, name: str, *operands: Expression) -> Call:
    if Time() in operands:
        operands = tuple(with_quoted_time(reader, each) if isinstance(each, Constant) else each for each in operands)
    return Call(name, operands)


def with_quoted_time(reader: Reader, constant: Constant) -> Constant:
    """Return a date in quotes as a time, where only a time makes sense. Other constants stay as they are."""
    if not (isinstance(constant.value, str) and is_timestamp(constant.value)):
        return constant
    if reader.is_2020:
        raise_semantic_error(f"the string {constant.text[:60]} is not a time: {NO_QUOTES}")
    try:
        time = timestamp_of(constant.value, reader.source.zone, reader.source.precision)
    except BadTime as error:
        raise_semantic_error(f"{constant.text[:60]}: {error}")
    if not LEAST_TIME <= time <= GREATEST_TIME:
        raise_semantic_error(f"{constant.text[:60]}: the time does not fit in 64 bits")
    reader.dates[time] = WrittenDate(time, literal=constant.value)
    reader.date_texts.append(constant.value)
    return Constant(time, constant.text, is_date=True)


def _predicate(reader: Reader, test: str, left: Expression, negation: str) -> Expression:
    match test:
        case "IN" | "CONTAINS":
            reader.expect("(")
            values = reader.list_of(parse_constant)
            reader.expect(")")
            return _operation(reader, f"{negation}in", left, *values)
        case "IS":
            name = "is not null" if reader.accept("NOT") else "is null"
            reader.expect("NULL")
            return Call(name, (left,))
        case "BETWEEN":
            low = _parse_operators(reader, _PREDICATES[test])
            reader.expect("AND")
            high = _parse_operators(reader, _PREDICATES[test])
            return _operation(reader, f"{negation}between", left, low, high)
    pattern = _string(reader)
    if test == "LIKE" and reader.accept("ESCAPE"):
        if len(escape := reader.string()) > 1:
            raise_semantic_error(f"ESCAPE takes one character, not {escape[:40]!r}")
        return Call(f"{negation}like", (left, pattern), (("escape", escape),))
    return Call(f"{negation}{test.lower()}", (left, pattern))


def _operand(reader: Reader) -> Expression:
    token = reader.next
    match token.kind:
        case "string" | "integer" | "real" | "binary" | "timestamp":
            return parse_constant(reader)
        case "sign" if token.key == "(":
            with reader.nested():
                reader.take()
                inner = _parse_operators(reader, 0)
            reader.expect(")")
            return inner
        case "sign" if token.key in ("-", "+", "NOT"):
            return _signed(reader)
        case "sign" if token.key in ("*", "**"):
            return _path(reader)
        case "quoted" | "path":
            return _function(reader) if token.kind == "quoted" and reader.peek(1).key == "(" else _path(reader)
        case "word" | "duration":
            return _word(reader, token)
    reader.refuse("an expression")


def _signed(reader: Reader) -> Expression:
    sign = reader.take().key
    if sign == "-" and reader.next.kind in _NUMBERS:
        return _number(reader, "-")
    with reader.nested():
        inner = _parse_operators(reader, _UNARY_PRIORITY)
    return inner if sign == "+" else Call("negative" if sign == "-" else "not", (inner,))


def _word(reader: Reader, token: Token) -> Expression:
    after = reader.peek(1)
    is_alone = after.key != "."
    if is_alone:
        match token.key:
            case "TRUE" | "FALSE" | "NULL" | "NAN":
                return parse_constant(reader)
            case "TIME" | "TIMESTAMP":
                reader.take()
                return Time()
            case "NOT":
                return _signed(reader)
            case "NOW" if after.key == "(":
                return parse_constant(reader)
            case "CASE" if after.key not in (",", ")") and after.key != "FROM" and after.kind != "end":
                with reader.nested():
                    return _case(reader)
    if after.key == "(" and token.kind == "word":
        return _function(reader)
    if token.key == "FROM" and is_alone:
        reader.refuse("an expression")
    return _path(reader)


def _path(reader: Reader) -> Path:
    return Path(reader.rest_of_path(reader.node(in_pattern=False), in_pattern=False))


def _case(reader: Reader) -> Expression:
    reader.take()
    subject = None if reader.next.key == "WHEN" else _parse_operators(reader, 0)
    parts: list[Expression] = []
    while reader.accept("WHEN"):
        when = _parse_operators(reader, 0)
        reader.expect("THEN")
        parts += [when if subject is None else Call("=", (subject, when)), _parse_operators(reader, 0)]
    if not parts:
        reader.refuse("WHEN")
    if reader.accept("ELSE"):
        parts.append(_parse_operators(reader, 0))
    reader.expect("END")
    return Call("case", tuple(parts))


# ---- functions


def _function(reader: Reader) -> Expression:
    written = reader.name()
    reader.expect("(")
    with reader.nested():
        return _call(reader, written)


def _call(reader: Reader, written: str) -> Call:
    name = written.lower()
    arguments = [_parse_operators(reader, 0)]
    options: list[tuple[str, str]] = []
    match name:
        case "cast" if reader.accept("AS"):
            options.append(("type", reader.text_or_name().upper()))
            written = "CAST"
        case "substring" if reader.accept("FROM"):
            options.append(("words", "yes"))
            arguments.append(_parse_operators(reader, 0))
            if reader.accept("FOR"):
                arguments.append(_parse_operators(reader, 0))
    while reader.accept(","):
        if reader.peek(1).key == "=" and reader.next.kind in ("string", "word") and _is_option(reader, name):
            key = reader.text_or_name()
            reader.take()
            options.append((key, reader.text_or_name()))
            if key.lower() in _DURATION_OPTIONS:
                reader.judge_duration(reader.peek(-1))
        elif name == "count_if" and len(arguments) == 1:
            arguments.append(parse_keep(reader))
        else:
            arguments.append(_parse_operators(reader, 0))
    reader.expect(")")
    return Call(_ALIASES.get(name, name), tuple(arguments), tuple(options), name if name == "count_time" else written)


def _is_option(reader: Reader, name: str) -> bool:
    """Tell whether a function's next argument is an option, such as `'key'='value'`.

    The caller has already seen the `=`. With an unquoted key, the argument is a comparison instead. COUNT_IF is the
    exception: after its first argument, any key but KEEP begins an option."""
    return reader.next.kind == "string" or (name == "count_if" and reader.next.key != "KEEP")


def parse_keep(reader: Reader) -> Constant:
    """Parse the condition on a number of consecutive rows that COUNT_IF and GROUP BY CONDITION take, such as
    `keep >= 3`. A bare `3` means the same."""
    if reader.accept("KEEP"):
        sign = reader.expect_one_of(">=", "<=", ">", "<", "=", "!=")
        text = f"keep {sign} {reader.integer()}"
        return Constant(text, text)
    number = str(reader.integer())
    return Constant(f"keep >= {number}", number)


# ---- constants


def parse_constant(reader: Reader) -> Constant:
    """Parse a literal, a date, or `now()` with durations."""
    token = reader.next
    if token.kind == "string":
        return _string(reader)
    if token.kind == "binary":
        digits = reader.take().text[2:-1]
        try:
            return Constant(bytes.fromhex(digits), token.text)
        except ValueError:
            raise_semantic_error(f"{token.text[:40]} is not a BLOB: write pairs of hexadecimal digits, as in X'0aff'")
    if token.key in _CONSTANTS:
        return Constant(_CONSTANTS[reader.take().key], token.text.lower())
    if token.key in ("NULL", "NAN"):
        return NULL if reader.take().key == "NULL" else Constant(float("nan"), "NaN")
    sign = reader.take().text if token.key in ("-", "+") else ""
    if reader.next.kind in _NUMBERS:
        return _number(reader, sign.replace("+", ""))
    time = None if sign else reader.time_expression()
    if time is None:
        reader.refuse("a constant")
    # In 2020, the text of a constant is converted to the type of a series.
    text = str(time) if reader.is_2020 else reader.source.text[token.start_pos : reader.peek(-1).end_pos]
    return Constant(time, text, is_date=True)


def _number(reader: Reader, sign: str) -> Constant:
    token = reader.take()
    text = sign + token.text
    if token.kind == "real":
        return Constant(float(text), text)
    if not LEAST_TIME <= int(text) <= GREATEST_TIME:
        raise_semantic_error(f"the number {text[:40]} does not fit in 64 bits")
    return Constant(int(text), text)


def _string(reader: Reader) -> Constant:
    written = reader.next.text
    return Constant(reader.string(), written)

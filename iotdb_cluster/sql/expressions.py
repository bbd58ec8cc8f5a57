"""The syntax tree of expressions, with functions that walk it and write it as text.

Operators are calls, like those of functions: `a + 1` is a call of `+`. This keeps the number of node types small.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from itertools import product
from math import prod

from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.helpers.frozen import value

Value = bool | int | float | str | bytes | None


@value
class Constant:
    """A constant with its text, which is usually as written. In the 2020 dialect, the text of a date is its number.

    Timestamps are integers, and in the 2020 dialect a word without quotes is a string, except for `true`, `false` and
    keywords.
    """

    value: Value
    text: str
    is_date: bool = field(default=False, kw_only=True, repr=False, compare=False)
    """True for a timestamp that was written as a date, or with `now()`."""


@value
class Path:
    """The path of a series in an expression.

    The parser returns the path as written, relative to FROM. The query planner's binder later makes it a full path that
    begins with `root`. If the statement uses the alias of the series, `shown` is the path with that alias, for column
    names."""

    path: str
    shown: str = field(default="", compare=False)


@value
class MergedSeries:
    """The points of several series as if they were one series, for GROUP BY LEVEL or TAGS, and `count_time`."""

    paths: tuple[str, ...]
    name: str


@value
class Time:
    """The time of a row."""


@value
class Call:
    """A function or operator with its arguments.

    `name` is in lower case. `written` is the name of a function for column names, usually as typed. It is empty for
    operators.
    """

    name: str
    arguments: tuple[Expression, ...]
    options: tuple[tuple[str, str], ...] = ()
    written: str = ""

    def option(self, name: str, default: str = "") -> str:
        """Return the value of an option, ignoring the case of its name."""
        return next((value for key, value in self.options if key.lower() == name.lower()), default)


Expression = Constant | Path | MergedSeries | Time | Call

NULL = Constant(None, "null")
END_OF_GROUP = Path("__endTime")
"""The pseudo-path `__endTime`, which stands for the end time of a GROUP BY group rather than for a series."""

MIRRORED = {"=": "=", "!=": "!=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
OPPOSITE = {"=": "!=", "!=": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}
"""For each comparison, `MIRRORED` has the one with its operands swapped, and `OPPOSITE` has its negation."""
COMPARISONS = frozenset(OPPOSITE)

MAX_DEPTH = 200
"""The maximum nesting depth of an expression. Functions that walk an expression recurse this deep."""


def parts_of(expression: Expression) -> Iterator[Expression]:
    """Yield the expression and all its subexpressions."""
    pending = [expression]
    while pending:
        part = pending.pop()
        yield part
        if isinstance(part, Call):
            pending.extend(reversed(part.arguments))


def every_path(*expressions: Expression | None) -> list[str]:
    """Return the paths of the series in these expressions, including duplicates.

    The paths inside a `MergedSeries` are left out.
    """
    found = [part.path for each in expressions if each for part in parts_of(each) if isinstance(part, Path)]
    return [path for path in found if path != END_OF_GROUP.path]


def paths_in(*expressions: Expression | None) -> list[str]:
    """Return the paths of the series in these expressions, without duplicates or those inside a `MergedSeries`."""
    return list(dict.fromkeys(every_path(*expressions)))


def merged_in(expression: Expression) -> list[MergedSeries]:
    """Return each `MergedSeries` in an expression, without duplicates."""
    return list(dict.fromkeys(part for part in parts_of(expression) if isinstance(part, MergedSeries)))


def replaced(expression: Expression, parts: Mapping[MergedSeries, Expression]) -> Expression:
    """Return the expression with each `MergedSeries` replaced by its entry in `parts`."""
    if isinstance(expression, MergedSeries):
        return parts[expression]
    if not isinstance(expression, Call):
        return expression
    return replace(expression, arguments=tuple([replaced(argument, parts) for argument in expression.arguments]))


def with_paths(expression: Expression, new_path: Callable[[str], str]) -> Expression:
    """Return the expression with the path of each series replaced by the result of `new_path`."""
    if isinstance(expression, Call):
        return replace(expression, arguments=tuple([with_paths(part, new_path) for part in expression.arguments]))
    if isinstance(expression, MergedSeries):
        return replace(expression, paths=tuple(map(new_path, expression.paths)))
    if isinstance(expression, Path) and expression != END_OF_GROUP:
        return Path(new_path(expression.path))
    return expression


def combinations(
    expression: Expression, choices: Callable[[Path], Sequence[Expression]], max_count: int
) -> list[Expression]:
    """Return every expression that results from replacing each path by one of its `choices`.

    Raises `OverflowError` if a call would have more than `max_count` combinations. A path alone has no such limit.
    """
    if isinstance(expression, Path):
        return [expression] if expression == END_OF_GROUP else list(choices(expression))
    if not isinstance(expression, Call):
        return [expression]
    found = [combinations(argument, choices, max_count) for argument in expression.arguments]
    if prod(map(len, found)) > max_count:
        raise OverflowError
    name, options, written = expression.name, expression.options, expression.written
    return [Call(name, arguments, options, written) for arguments in product(*found)]


def depth_of(expression: Expression) -> int:
    """Return the nesting depth of an expression, computed without recursion."""
    deepest, level = 0, [expression]
    while level:
        deepest += 1
        level = [argument for part in level if isinstance(part, Call) for argument in part.arguments]
    return deepest


# ---- names of columns

_FUNCTION = 100
_PRIORITY = {
    "or": 1, "and": 2, "in": 3, "not in": 3, "is null": 4, "is not null": 4, "between": 5, "not between": 5,
    "like": 6, "not like": 6, "regexp": 6, "not regexp": 6, "=": 7, "!=": 7, "<": 7, "<=": 7, ">": 7, ">=": 7,
    "+": 8, "-": 8, "*": 9, "/": 9, "%": 9, "not": 10, "negative": 10,
}  # fmt: skip
"""The precedence of each operator. Operators that bind more tightly have a greater number."""

_SIGNS = {"or": "|", "and": "&", "not": "!", "negative": "-"}

PathText = Callable[[str], str]


def text_of(expression: Expression, path_text: PathText = current_path_text) -> str:
    """Return the expression as text, in the way that Apache IoTDB names the column of an expression."""
    match expression:
        case Constant(str(), text) if text[:1] not in ("'", '"'):
            return text
        case Constant(str(content)):
            return f'"{content}"'
        case Constant(_, text):
            return text
        case Path(path, shown):
            return path_text(shown or path)
        case MergedSeries(_, name):
            return name
        case Time():
            return "Time"
        case Call(name) if name in _PRIORITY:
            return _operation(expression, path_text)
        case Call():
            return _function(expression, path_text)


def _operation(call: Call, path_text: PathText) -> str:
    name, priority = call.name, _PRIORITY[call.name]
    first = _operand_text(call.arguments[0], priority, path_text)
    match name:
        case "not" | "negative":
            operand = call.arguments[0]
            is_operation = isinstance(operand, Call) and (operand.name in _PRIORITY or operand.name == "case")
            is_plain = not is_operation and first[:1] != "-"
            return _SIGNS[name] + (first if is_plain else f"({text_of(operand, path_text)})")
        case "is null" | "is not null":
            return f"{first} {name.upper()}"
        case "in" | "not in":
            values = [each.value if isinstance(each, Constant) else "" for each in call.arguments[1:]]
            texts = [str(each).lower() if isinstance(each, bool) else str(each) for each in values]
            return f"{first} {name.upper()} ({','.join(texts)})"
        case "like" | "not like":
            return f"{first} {name.upper()} pattern = '{_content(call.arguments[1])}'"
        case "regexp" | "not regexp":
            return f"{first} {name.upper()} '{_content(call.arguments[1])}'"
        case "between" | "not between":
            low, high = (_operand_text(each, priority, path_text) for each in call.arguments[1:])
            return f"{first} {name.upper()} {low} AND {high}"
    others = [_operand_text(each, priority, path_text) for each in call.arguments[1:]]
    return f" {_SIGNS.get(name, name)} ".join([first, *others])


def _operand_text(expression: Expression, priority: int, path_text: PathText) -> str:
    own = _PRIORITY.get(expression.name, _FUNCTION) if isinstance(expression, Call) else _FUNCTION
    text = text_of(expression, path_text)
    return f"({text})" if own < priority else text


def _function(call: Call, path_text: PathText) -> str:
    texts = [text_of(argument, path_text) for argument in call.arguments]
    match call.name:
        case "case":
            pairs = [f"WHEN {when} THEN {then}" for when, then in zip(texts[::2], texts[1::2], strict=False)]
            return " ".join(["CASE", *pairs, *([f"ELSE {texts[-1]}"] if len(texts) % 2 else []), "END"])
        case "cast":
            return f"{call.written}({texts[0]} AS {call.option('type')})"
        case "round":
            return f"ROUND({','.join(texts)})"
        case "replace":
            return f"REPLACE({texts[0]}, {', '.join(repr(_content(each)) for each in call.arguments[1:])})"
        case "substring" if call.option("words"):
            rest = "".join(f" {word} {text}" for word, text in zip(("FROM", "FOR"), texts[1:], strict=False))
            return f"SUBSTRING({texts[0]}{rest})"
        case "substring":
            return f"SUBSTRING({','.join(texts)})"
    texts += [f'"{key}"="{value}"' for key, value in call.options]
    return f"{call.written}({', '.join(texts)})"


def _content(expression: Expression) -> str:
    return str(expression.value) if isinstance(expression, Constant) else ""

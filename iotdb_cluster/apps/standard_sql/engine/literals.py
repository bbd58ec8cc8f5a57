"""Replaces the literals of a query with placeholders, which leaves the query's *form*.

A dashboard panel sends the same query with another time range, device or threshold at each refresh. Its form stays the
same, so it needs to be parsed and planned only once.
"""

import re

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import find_all

_STRING = r"'[^'\\`{/]*+'(?!')"
"""Matches the strings that only later steps interpret. It leaves out escapes, quoted paths, arrays and time zones."""
_NUMBER = r"\d++(?:\.\d++)?(?![\w.]|\s+(?:preceding|following))"
_LITERAL = rf"(?:{_STRING}|{_NUMBER})"
_INSTANT = r"'\d{4}-\d\d-\d\d[T ][\d:.]{8,18}(?:Z|[-+][\d:]{2,5})?'"
_OPERATOR = r"(?<![-+*/<>=~!@#%^&|:])(?:[<>!]=|<>|[=<>])"

_PLACES = re.compile(
    rf"""
      (?:{_OPERATOR}|\b(?:between|and|select|limit|offset)\b) \s*+ -?{_LITERAL}
    | \bin \s*+ \( (?:\s*+ -?{_LITERAL} \s*+ [,)])++
    | {_INSTANT}
    | (?P<skipped> '[^']*+' | "[^"]*+" | --.*+ )
    """,
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)
"""Matches a literal after a comparison operator or certain keywords, a list after IN, and a timestamp anywhere."""
_LITERALS = re.compile(_LITERAL, re.ASCII)

_PLACEHOLDER = "\0"
"""The first character of a placeholder, which is a string and ends with a number. No client can send this character."""

_COMPARISONS = (exp.Between, exp.In, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.EQ, exp.NEQ)
_ARITHMETIC = (exp.Neg, exp.Add, exp.Sub, exp.Mul, exp.Div)
_PLAIN_PARENTS = (*_COMPARISONS, *_ARITHMETIC, exp.Cast, exp.Alias, exp.Limit, exp.Offset)
"""The nodes under which the parser does not interpret a literal. After INTERVAL, for example, it does."""


def without_literals(text: str) -> tuple[str, tuple[str, ...]]:
    """Return the form of a query, and the text of the literal for each of its placeholders.

    This only guesses where literals are. So the parsed form must pass `has_plain_placeholders`.
    """
    literals: list[str] = []

    def placeholder_for(literal: re.Match[str]) -> str:
        literals.append(literal[0])
        return f"'{_PLACEHOLDER}{len(literals) - 1}'"

    form = _PLACES.sub(lambda place: place["skipped"] or _LITERALS.sub(placeholder_for, place[0]), text)
    return form, tuple(literals)


def has_plain_placeholders(tree: exp.Expr, count: int) -> bool:
    """Tell whether each of `count` placeholders occurs once in a parsed form, as a whole literal in a plain place.

    Anywhere else, such as inside a name or a longer string, a placeholder does not stand for its literal.
    """
    nodes = placeholders_in(tree)
    has_each_once = sorted(node.name for node in nodes) == sorted(f"{_PLACEHOLDER}{number}" for number in range(count))
    return has_each_once and all(isinstance(node.parent, _PLAIN_PARENTS) for node in nodes)


def placeholders_in(tree: exp.Expr) -> list[exp.Literal]:
    return [node for node in find_all(tree, exp.Literal) if node.name.startswith(_PLACEHOLDER)]


def number_of(placeholder: exp.Literal) -> int:
    """Return the position of a placeholder's literal among those of its query."""
    return int(placeholder.name.removeprefix(_PLACEHOLDER))


def literal_of(text: str) -> exp.Literal:
    """Return the node that the parser would make for a literal of `without_literals`."""
    is_string = text.startswith("'")
    return exp.Literal(this=text[1:-1] if is_string else text, is_string=is_string)

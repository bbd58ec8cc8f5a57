"""Reads PostgreSQL's text form of an array, such as `{a,"b c",NULL}`."""

import re

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_ELEMENT = re.compile(r'\s*+(?:"(?P<quoted>(?:[^"\\]|\\.)*+)"\s*+|(?P<plain>[^,"{}\\]++))(?:,(?!\Z)|\Z)', re.DOTALL)


def array_of(text: str) -> exp.Expr:
    """Parse an array literal into an array of string constants.

    Raises `PgError` if it is malformed, or has more than one dimension.
    """
    malformed = PgError(SqlState.INVALID_TEXT_REPRESENTATION, f'malformed array literal: "{text[:100]}"')
    text = text.strip()
    if not (text.startswith("{") and text.endswith("}")):
        raise malformed
    inside = text[1:-1].strip()
    elements: list[exp.Expr] = []
    at = 0
    while at < len(inside):
        found = _ELEMENT.match(inside, at)
        if found is None:
            raise malformed
        if found["quoted"] is not None:
            elements.append(exp.Literal.string(re.sub(r"(?s)\\(.)", r"\1", found["quoted"])))
        elif found["plain"].strip().upper() == "NULL":
            elements.append(exp.Null())
        else:
            elements.append(exp.Literal.string(found["plain"].strip()))
        at = found.end()
    return exp.Array(expressions=elements)

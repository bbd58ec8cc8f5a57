"""Tells the user if a query that does not parse is valid in the other dialect, and how to choose that one."""

import re
from collections.abc import Callable

from iotdb_cluster.errors import RequestError
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.rules import CURRENT, V2020, Rules
from iotdb_cluster.sql.statements import Statement
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.sql.tree import ExplainQuery, Query
from iotdb_cluster.types.dialect import DIALECT_VARIABLE, SQL, SqlDialect
from iotdb_cluster.types.paths import WILDCARD

_DIFFERING_TOKENS = {"duration": re.compile("mo|y", re.IGNORECASE), "string": re.compile(r'^"|\\')}
"""What makes a token mean different things: months and years, double quotes, and backslashes."""


def advice_on_dialect(text: str, parse_with: Callable[[Rules], Statement], rules: Rules, *, is_guarded: bool) -> str:
    """Return a sentence to append to the error of a statement that `rules` refuse, or "" if no other dialect helps.

    Only a guarded session, which is one of this project's own, is told of the 2020 dialect. The current clients of
    IoTDB cannot choose it.
    """
    if not (rules.has_2020_syntax or is_guarded):
        return ""
    other = CURRENT if rules.has_2020_syntax else V2020
    try:
        if not _means_the_same(parse_with(other), text, other):
            return ""
    except RequestError:
        return ""
    name = SqlDialect.CURRENT if rules.has_2020_syntax else SqlDialect.V2020
    if is_guarded:
        remedy = f"choose it with --dialect {name}, dialect='{name}' or {DIALECT_VARIABLE}={name}"
    else:
        remedy = f"a Thrift client chooses it with {SQL}={name} in the configuration of openSession"
    return f". Only the {name} dialect accepts this statement: {remedy}"


def _means_the_same(statement: Statement, text: str, rules: Rules) -> bool:
    """Tell whether a statement does in both dialects what its author expects from either.

    Only a SELECT that writes nothing can. In the 2020 dialect, a path includes all levels below it, so a DELETE or a
    GRANT would reach other series, and so would a selected `*`.
    """
    query = statement.query if isinstance(statement, ExplainQuery) else statement
    if not isinstance(query, Query) or query.into:
        return False
    if any(path.endswith(WILDCARD) for path in paths_in(*[item.expression for item in query.items], query.where)):
        return False
    tokens = [(kind, text[start:end]) for kind, start, end in pieces(text, rules) if kind in _DIFFERING_TOKENS]
    return not any(_DIFFERING_TOKENS[kind].search(token) for kind, token in tokens)

"""The form of a rule, and what several rules need."""

import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.templates import without_parentheses
from iotdb_cluster.standard_sql.errors import PgError, SqlState

NUMBER = re.compile(r"-?\d+(\.\d+)?")


class Rules(NamedTuple):
    """A rule returns the replacement of an expression, whose parts are rewritten already."""

    nodes: Mapping[type[exp.Expr], Callable[[Any], exp.Expr]]
    """By the class of a node. The rule gets the node, and may return it."""
    functions: Mapping[tuple[str, int], Callable[..., exp.Expr]] = {}
    """For functions that sqlglot does not parse, by name and number of arguments. The rule gets the arguments."""
    macros: str = ""
    """Definitions for DuckDB. The tree has no types, so a rule that depends on a type calls a macro."""


def unsupported(message: str) -> PgError:
    return PgError(SqlState.FEATURE_NOT_SUPPORTED, message)


def string_in(node: exp.Expr) -> str | None:
    """The text of a string constant, which may be cast to text."""
    node = without_parentheses(node)
    if isinstance(node, exp.Cast) and node.to.is_type(*exp.DataType.TEXT_TYPES):
        return string_in(node.this)
    return node.name if node.is_string else None

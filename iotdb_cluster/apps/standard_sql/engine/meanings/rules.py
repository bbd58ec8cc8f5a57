"""The structure in which a module declares its rewrite rules, and helpers that several rules share."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.templates import function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

NUMBER = re.compile(r"-?\d+(\.\d+)?")

_WRAPPERS = (exp.Window, exp.Filter, exp.WithinGroup, exp.IgnoreNulls, exp.RespectNulls)


class Rules(NamedTuple):
    """The rewrite rules of one module.

    A rule returns the replacement for an expression whose parts are already rewritten.
    """

    nodes: Mapping[type[exp.Expr], Callable[[Any], exp.Expr]]
    """The rules by node class. A rule receives the node, and may return it unchanged."""
    functions: Mapping[tuple[str, int], Callable[..., exp.Expr]] = {}
    """The rules for functions that sqlglot does not parse, by name and argument count.

    A rule receives the arguments.
    """
    typed: Mapping[type[exp.Expr] | str, Callable[[Any, Types], exp.Expr]] = {}
    """The rules that need the types of expressions, by node class or function name.

    They run first. If such a rule returns the node that it received, the rules in `nodes` or `functions` apply next."""
    macros: str = ""
    """The SQL that defines the DuckDB macros which the rules call."""


def unsupported(message: str) -> PgError:
    return PgError(SqlState.FEATURE_NOT_SUPPORTED, message)


def named_arguments(node: exp.Anonymous, names: Sequence[str]) -> dict[str, exp.Expr]:
    """Return the arguments of a call by name, whether it passes them by position, with `=>` or with `:=`."""
    given: dict[str, exp.Expr] = {}
    for at, argument in enumerate(node.expressions):
        is_named = isinstance(argument, exp.Kwarg | exp.PropertyEQ)
        name = argument.name.lower() if is_named else names[at] if at < len(names) else None
        if name is None or name not in names or name in given:
            raise PgError(SqlState.UNDEFINED_FUNCTION, f"{function_name(node)} takes the arguments {', '.join(names)}")
        given[name] = argument.expression if is_named else argument
    return given


def is_wrapped(node: exp.Expr) -> bool:
    """Tell whether a call is followed by OVER, FILTER or a similar clause. Nothing may be inserted between the two."""
    return isinstance(node.parent, _WRAPPERS) and node.arg_key == "this"


def function_in(node: exp.Expr) -> exp.Expr:
    """Return the bare call inside OVER, FILTER and similar clauses."""
    while isinstance(node, _WRAPPERS) and isinstance(node.this, exp.Expr):
        node = node.this
    return node


def aggregated_value(function: exp.Expr) -> exp.Expr:
    """Return the first argument of a call, without DISTINCT and ORDER BY."""
    value: exp.Expr = function.this or exp.Null()
    while isinstance(value, exp.Order | exp.Distinct | exp.IgnoreNulls | exp.RespectNulls):
        value = value.expressions[0] if isinstance(value, exp.Distinct) else value.this
    return value


def string_in(node: exp.Expr) -> str | None:
    """Return the value of a string constant, which may have any kind of quotes or a cast to text, or else None."""
    node = without_parentheses(node)
    if isinstance(node, exp.Cast) and node.to.is_type(*exp.DataType.TEXT_TYPES):
        return string_in(node.this)
    return node.name if node.is_string or isinstance(node, exp.RawString | exp.ByteString) else None

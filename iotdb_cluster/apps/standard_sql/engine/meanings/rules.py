"""The form of a rule, and what several rules need."""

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
    """A rule returns the replacement of an expression, whose parts are rewritten already."""

    nodes: Mapping[type[exp.Expr], Callable[[Any], exp.Expr]]
    """By the class of a node. The rule gets the node, and may return it."""
    functions: Mapping[tuple[str, int], Callable[..., exp.Expr]] = {}
    """For functions that sqlglot does not parse, by name and number of arguments. The rule gets the arguments."""
    typed: Mapping[type[exp.Expr] | str, Callable[[Any, Types], exp.Expr]] = {}
    """Rules that need types, by class or by the name of a function. If one returns its node, the others follow."""
    macros: str = ""
    """Definitions for DuckDB."""


def unsupported(message: str) -> PgError:
    return PgError(SqlState.FEATURE_NOT_SUPPORTED, message)


def named_arguments(node: exp.Anonymous, names: Sequence[str]) -> dict[str, exp.Expr]:
    """The arguments of a call by their names, whether it passes them in order, with `=>` or with `:=`."""
    given: dict[str, exp.Expr] = {}
    for at, argument in enumerate(node.expressions):
        is_named = isinstance(argument, exp.Kwarg | exp.PropertyEQ)
        name = argument.name.lower() if is_named else names[at] if at < len(names) else None
        if name is None or name not in names or name in given:
            raise PgError(SqlState.UNDEFINED_FUNCTION, f"{function_name(node)} takes the arguments {', '.join(names)}")
        given[name] = argument.expression if is_named else argument
    return given


def is_wrapped(node: exp.Expr) -> bool:
    """True for a call that OVER, FILTER or the like follows. Nothing may come between the two."""
    return isinstance(node.parent, _WRAPPERS) and node.arg_key == "this"


def function_in(node: exp.Expr) -> exp.Expr:
    """A call without its OVER, FILTER and the like."""
    while isinstance(node, _WRAPPERS) and isinstance(node.this, exp.Expr):
        node = node.this
    return node


def aggregated_value(function: exp.Expr) -> exp.Expr:
    """The first argument of a call, without DISTINCT and ORDER BY."""
    value: exp.Expr = function.this or exp.Null()
    while isinstance(value, exp.Order | exp.Distinct | exp.IgnoreNulls | exp.RespectNulls):
        value = value.expressions[0] if isinstance(value, exp.Distinct) else value.this
    return value


def string_in(node: exp.Expr) -> str | None:
    """The text of a string constant in any kind of quotes, which may be cast to text."""
    node = without_parentheses(node)
    if isinstance(node, exp.Cast) and node.to.is_type(*exp.DataType.TEXT_TYPES):
        return string_in(node.this)
    return node.name if node.is_string or isinstance(node, exp.RawString | exp.ByteString) else None

"""Classifies the function of a call as pure, random or aggregate.

sqlglot has classes for the functions that it knows. The others are looked up in DuckDB's list of functions.
"""

from contextlib import closing
from functools import cache
from typing import NamedTuple

import duckdb
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import function_name

_TRANSLATED_FUNCTIONS = frozenset(
    {"date_bin", "date_part", "date_trunc", "time_bucket", "to_char", "to_date", "to_timestamp", "timezone"}
    | {"make_date", "make_timestamptz", "epoch_ms", "btrim", "make_interval", "substr", "unhex", "age"}
)
"""Functions that count as pure without a lookup in DuckDB's list.

Either DuckDB lacks them, or they are so common that a query should not wait for the list. DuckDB 2.0.1 does not list
`age` as pure, because its form with one argument depends on the current date. `with_fixed_now` replaces that form."""

_FUNCTIONS_OF_DUCKDB = (
    "SELECT DISTINCT function_name, len(parameters), function_type, stability FROM duckdb_functions()"
)


class _DuckFunctions(NamedTuple):
    pure: frozenset[tuple[str, int]]
    """The pure functions, each with its number of arguments. Macros are left out, because one may hide an aggregate."""
    volatile: frozenset[str]
    aggregates: frozenset[str]


def is_pure(function: exp.Anonymous) -> bool:
    """Tell whether a function unknown to sqlglot is scalar, and always gives the same result for the same arguments.

    The answer is False in case of doubt, such as for a macro of DuckDB.
    """
    name = function_name(function)
    return name in _TRANSLATED_FUNCTIONS or (name, len(function.expressions)) in _duck_functions().pure


def has_random_part(expression: exp.Expr) -> bool:
    """Tell whether two copies of an expression may have different values in the same row."""
    for part in expression.find_all(exp.Rand, exp.Uuid, exp.Anonymous):
        if not isinstance(part, exp.Anonymous):
            return True
        if not is_pure(part) and function_name(part) in _duck_functions().volatile:
            return True
    return False


def is_aggregate(node: exp.Expr) -> bool:
    """Tell whether a node is an aggregate call, or its FILTER or WITHIN GROUP.

    With OVER, the call is a window function and does not count.
    """
    if isinstance(node, exp.Anonymous):
        is_call = not is_pure(node) and function_name(node) in _duck_functions().aggregates
    else:
        is_call = isinstance(node, exp.AggFunc | exp.List | exp.Filter | exp.WithinGroup)
    while isinstance(node.parent, exp.Filter | exp.IgnoreNulls | exp.RespectNulls) and node.arg_key == "this":
        node = node.parent
    return is_call and not (isinstance(node.parent, exp.Window) and node.arg_key == "this")


@cache
def _duck_functions() -> _DuckFunctions:
    with closing(duckdb.connect(config={"threads": 1, "enable_external_access": False})) as connection:
        rows = connection.execute(_FUNCTIONS_OF_DUCKDB).fetchall()
    volatile = frozenset(name for name, _, _, stability in rows if stability == "VOLATILE")
    not_scalar = {name for name, _, kind, _ in rows if kind != "scalar"}
    changing = {(name, count) for name, count, _, stability in rows if stability != "CONSISTENT"}
    scalar = {(name, count) for name, count, _, _ in rows if name not in volatile and name not in not_scalar}
    aggregates = frozenset(name for name, _, kind, _ in rows if kind == "aggregate")
    return _DuckFunctions(frozenset(scalar - changing), volatile, aggregates)

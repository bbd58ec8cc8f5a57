"""Gives a type to a constant in quotes, or to a parameter. Its string is read as PostgreSQL reads that type."""

import re

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.array_literals import array_of
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import PARAMETER, Types
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import NUMBER, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.time_literals import duckdb_interval_string, duckdb_time_string
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_WHOLE_NUMBER = re.compile(r"\s*[-+]?\d+\s*", re.ASCII)


def typed_constant(node: exp.Expr, type_name: str | None, types: Types) -> exp.Expr:
    """Return an untyped constant or parameter as a value of the given type.

    The node stays as it is if that type is text, or has no counterpart in `postgres_type`. If the type is unknown
    (None), it stays too, but a number with a decimal point raises `PgError`.
    """
    constant = without_parentheses(node)
    if type_name is None and NUMBER.fullmatch(constant.name) and "." in constant.name:
        # DuckDB would round it if the other side turned out to be an integer.
        raise unsupported(f"the type of '{constant.name[:100]}' is unknown: check the names beside it, or add a cast")
    target = None if type_name is None else type_names.postgres_type(type_name)
    if target is not None and PARAMETER in constant.meta:
        types.of_parameters.setdefault(constant.meta[PARAMETER], target)
    if target is None or target == type_names.TEXT:
        return node
    if isinstance(constant, exp.Null):
        return null_of(target, types)
    value = _read(constant.name, target)
    if target == type_names.NUMERIC and types.of(value) == type_names.DOUBLE:
        return types.noted(value, type_names.inexact())
    return value


def null_of(type_name: str, types: Types) -> exp.Expr:
    """Return a null of the given type, which must be a result of `postgres_type`."""
    null = cast(exp.Null(), _castable(type_name))
    return types.noted(null, type_names.inexact(0)) if type_name == type_names.NUMERIC else null


def _castable(type_name: str) -> str:
    """Return the type name with doubles in place of decimals, for use in a cast.

    A DuckDB decimal needs a fixed number of digits, whereas the values of PostgreSQL's `numeric` may have any
    number."""
    return type_name.replace(type_names.NUMERIC, type_names.DOUBLE)


def _read(text: str, type_name: str) -> exp.Expr:
    if type_name.endswith("[]"):
        element = type_name.removesuffix("[]")
        items = [_read(each.name, element) if each.is_string else each for each in array_of(text).expressions]
        return cast(exp.Array(expressions=items), _castable(type_name))
    if type_name in type_names.INTEGERS and not _WHOLE_NUMBER.fullmatch(text):
        message = f'invalid input syntax for an integer: "{text[:100]}": for a decimal, add the cast ::numeric'
        raise PgError(SqlState.INVALID_TEXT_REPRESENTATION, message)
    if type_name == type_names.NUMERIC and NUMBER.fullmatch(text):
        number = exp.Literal.number(text)
        return exp.paren(number, copy=False) if "." in text else cast(number, "DECIMAL(38, 0)")
    if type_name == type_names.BLOB:
        return _bytes_of(text)
    if type_name in (type_names.DATE, *type_names.TIMESTAMPS):
        text = duckdb_time_string(text, type_name)
    elif type_name == type_names.INTERVAL:
        text = duckdb_interval_string(text)
    elif type_name == type_names.BOOLEAN:
        text = {"on": "true", "off": "false"}.get(text.strip().lower(), text.strip())
    return cast(exp.Literal.string(text), _castable(type_name))


def _bytes_of(text: str) -> exp.Expr:
    is_hex = re.fullmatch(r"\\x([0-9a-fA-F]{2})*", text) is not None
    if "\\" in text and not is_hex:
        message = f"the bytea \"{text[:100]}\" is not supported: write two hex digits for each byte, as in '\\x00ff'"
        raise PgError(SqlState.INVALID_TEXT_REPRESENTATION, message)
    return call("unhex", exp.Literal.string(text[2:] if is_hex else text.encode().hex()))

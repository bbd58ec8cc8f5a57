"""The parameters of a prepared statement: their types before they have values, and their values as constants."""

import re
from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.casts import INEXACT_TYPE
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import PARAMETER, Types
from iotdb_cluster.apps.standard_sql.engine.meanings.places import COMPARISONS
from iotdb_cluster.apps.standard_sql.engine.meanings.translation import with_postgres_meanings
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, find_all, function_name, put
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_VALUE_TYPES = {
    bool: pa.bool_(),
    int: pa.int64(),
    float: pa.float64(),
    Decimal: type_names.arrow_type_of(type_names.NUMERIC),
    bytes: pa.binary(),
    date: pa.date32(),
    time: pa.time64("us"),
    timedelta: pa.month_day_nano_interval(),
    pa.MonthDayNano: pa.month_day_nano_interval(),
}

_SHORT_DECIMAL = re.compile(r"-?(\d{1,30}|(?=.{3,16}\Z)\d+\.\d+)")
"""Matches the decimal numbers that DuckDB converts to a double without rounding twice."""


class Parameter(NamedTuple):
    """A parameter of a prepared statement. `value` is None, a string in PostgreSQL's text format, or a Python value."""

    value: object
    type: pa.DataType | None = None

    @property
    def known_type(self) -> pa.DataType | None:
        """The declared type, or else the type of the Python value. An undeclared string, list or null has none."""
        if self.type is None and isinstance(self.value, datetime):
            return TIMESTAMPTZ if self.value.tzinfo else pa.timestamp("us")
        return _VALUE_TYPES.get(type(self.value)) if self.type is None else self.type

    @property
    def is_untyped(self) -> bool:
        return self.type is None and isinstance(self.value, str | None)


def parameters_in(tree: exp.Expr, value_count: int) -> list[tuple[exp.Expr, int]]:
    """Return the parameters of a tree, each with the position of its value. Raises `PgError` if one has no value."""
    found: list[tuple[exp.Expr, int]] = []
    for node in find_all(tree, exp.Parameter, exp.Placeholder):
        if int(node.name) > value_count:
            raise PgError(SqlState.UNDEFINED_PARAMETER, f"there is no parameter ${int(node.name)}")
        found.append((node, int(node.name) - 1))
    return found


def constant_for(parameter: Parameter, position: int, parent: exp.Expr | None) -> exp.Expr:
    """Return the constant that stands for a parameter below the node `parent`."""
    constant = _constant(parameter, is_compared=isinstance(parent, (*COMPARISONS, exp.Between, exp.In)))
    if parameter.is_untyped:
        constant.meta[PARAMETER] = position + 1
    return constant


def stand_ins(tree: exp.Expr, types: Sequence[pa.DataType | None]) -> list[Parameter]:
    """Return dummy parameter values with which a statement can be described.

    They are nulls, except for function arguments that must be constants.
    """
    values = [Parameter(None, kind) for kind in types]
    for node in find_all(tree, exp.Parameter, exp.Placeholder):
        function = function_name(node.parent) if node.parent else ""
        if function in ("date_part", "date_trunc") and node.index == 0:
            values[int(node.name) - 1] = Parameter("day")
        elif function in ("to_char", "to_date", "to_timestamp") and node.index == 1:
            values[int(node.name) - 1] = Parameter("YYYY")
        elif function in ("percentile_cont", "percentile_disc"):
            values[int(node.name) - 1] = Parameter(0.5, pa.float64())
    return values


def parameter_types(
    tree: exp.Expr, count: int, declared: Sequence[pa.DataType | None], types_in: Callable[[exp.Expr], Types]
) -> tuple[pa.DataType, ...]:
    """Return the type of each parameter. The tree is changed in place.

    An undeclared parameter gets the type that its first use in the query implies, or else text.
    """
    known = [*declared, *[None] * (count - len(declared))]
    found = {}
    if None in known:
        values = stand_ins(tree, known)
        for node, position in parameters_in(tree, len(values)):
            assert node.parent is not None and node.arg_key is not None
            put(node.parent, node.arg_key, node.index, constant_for(values[position], position, node.parent))
        types = types_in(tree)
        with_postgres_meanings(tree, types)
        found = {number: type_names.arrow_type_of(name) for number, name in types.of_parameters.items()}
        known = [each.type if kind is None else kind for kind, each in zip(known, values, strict=True)]
    return tuple(found.get(number, pa.string()) if kind is None else kind for number, kind in enumerate(known, 1))


def _constant(parameter: Parameter, *, is_compared: bool = False) -> exp.Expr:
    value, kind = parameter.value, parameter.known_type
    if isinstance(value, bytes):
        return call("unhex", exp.Literal.string(value.hex()))
    if isinstance(value, str) and kind in (None, pa.string()):
        # Like a constant in quotes, the string takes the type of what it is compared with.
        return exp.Literal.string(value)
    if isinstance(value, list):
        element = kind.value_type if kind is not None and pa.types.is_list(kind) else None
        constant: exp.Expr = exp.Array(expressions=[_constant(Parameter(each, element)) for each in value])
    elif value is None:
        constant = exp.Null()
    else:
        constant = exp.Literal.string(_text_of(value))
    if is_compared and kind is not None and pa.types.is_decimal(kind) and _SHORT_DECIMAL.fullmatch(constant.name):
        # As a double, a large integer would also equal its neighbours.
        return exp.paren(exp.Literal.number(constant.name), copy=False)
    if kind is not None and pa.types.is_decimal(kind) and not is_compared:
        return exp.Cast(this=constant, to=exp.DataType(this=INEXACT_TYPE))
    return constant if kind is None else cast(constant, _type_name(kind))


def _text_of(value: object) -> str:
    if isinstance(value, timedelta):
        return f"{value.days} days {value.seconds} seconds {value.microseconds} microseconds"
    if isinstance(value, pa.MonthDayNano):
        return f"{value.months} months {value.days} days {value.nanoseconds // 1000} microseconds"
    return str(value)


def _type_name(kind: pa.DataType) -> str:
    """Return DuckDB's name for the type of a parameter.

    Decimals become doubles, because a DuckDB decimal has a fixed number of digits, which is not yet known when the
    statement is described.
    """
    return re.sub(r"DECIMAL\(.*\)", type_names.DOUBLE, type_names.name_of(kind))

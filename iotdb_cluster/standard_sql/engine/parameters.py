"""The parameters of a prepared statement: their types before they have values, and their values as constants."""

from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.templates import call, cast, function_name, without_parentheses
from iotdb_cluster.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.standard_sql.errors import PgError, SqlState

_TYPE_NAMES = {
    pa.bool_(): "BOOLEAN",
    pa.int16(): "SMALLINT",
    pa.int32(): "INT",
    pa.int64(): "BIGINT",
    pa.float32(): "FLOAT",
    pa.float64(): "DOUBLE",
    pa.string(): "TEXT",
    pa.binary(): "BLOB",
    pa.date32(): "DATE",
    pa.time64("us"): "TIME",
    pa.timestamp("us"): "TIMESTAMP",
    TIMESTAMPTZ: "TIMESTAMPTZ",
    pa.month_day_nano_interval(): "INTERVAL",
}

_CAST_TYPES = {exp.DataType.build(name, dialect="duckdb").this: kind for kind, name in _TYPE_NAMES.items()}

_VALUE_TYPES = {
    bool: pa.bool_(),
    int: pa.int64(),
    float: pa.float64(),
    Decimal: pa.float64(),
    date: pa.date32(),
    time: pa.time64("us"),
    timedelta: pa.month_day_nano_interval(),
    pa.MonthDayNano: pa.month_day_nano_interval(),
}

_ARGUMENT_TYPES = {
    "date_bin": (pa.month_day_nano_interval(), TIMESTAMPTZ, TIMESTAMPTZ),
    "time_bucket": (pa.month_day_nano_interval(), TIMESTAMPTZ),
    "date_trunc": (pa.string(), TIMESTAMPTZ),
}

ColumnTypes = Callable[[str], pa.DataType | None]
"""Gives the type of a column of the statement's tables by its name."""


class Parameter(NamedTuple):
    """`value` is None, a string in PostgreSQL's text form of the type, or a Python value."""

    value: object
    type: pa.DataType | None = None


def with_values(tree: exp.Expr, parameters: Sequence[Parameter]) -> exp.Expr:
    """A copy of the tree with constants in place of the parameters. Pushdown can then use their values."""
    tree = tree.copy()
    for node in list(tree.find_all(exp.Parameter, exp.Placeholder)):
        number = int(node.name)
        if number > len(parameters):
            raise PgError(SqlState.UNDEFINED_PARAMETER, f"there is no parameter ${number}")
        node.replace(_constant(*parameters[number - 1]))
    return tree


def stand_ins(tree: exp.Expr, types: Sequence[pa.DataType]) -> list[Parameter]:
    """Values with which a statement can be described. Null suits all but the arguments that must be constants."""
    values = [Parameter(None, kind) for kind in types]
    for node in tree.find_all(exp.Parameter, exp.Placeholder):
        function = function_name(node.parent) if node.parent else ""
        if function in ("date_part", "date_trunc") and node.index == 0:
            values[int(node.name) - 1] = Parameter("day")
        elif function in ("to_char", "to_date", "to_timestamp") and node.index == 1:
            values[int(node.name) - 1] = Parameter("YYYY")
        elif function in ("percentile_cont", "percentile_disc"):
            values[int(node.name) - 1] = Parameter(0.5)
    return values


def parameter_types(
    tree: exp.Expr, count: int, declared: Sequence[pa.DataType | None], column_types: ColumnTypes
) -> tuple[pa.DataType, ...]:
    """The declared types, and for other parameters the type that their place in the query suggests, or text."""
    types = [*declared, *[None] * (count - len(declared))]
    # A comparison tells more than arithmetic: in `time - $1`, the parameter may be an interval or a time.
    places = sorted(tree.find_all(exp.Parameter, exp.Placeholder), key=lambda node: isinstance(node.parent, exp.Sub))
    for node in places:
        at = int(node.name) - 1
        if types[at] is None:
            types[at] = _expected_type(node, column_types)
    return tuple(pa.string() if kind is None else kind for kind in types)


def _expected_type(node: exp.Expr, column_types: ColumnTypes) -> pa.DataType | None:
    parent = node.parent
    if isinstance(parent, exp.Paren | exp.Neg):
        return _expected_type(parent, column_types)
    if isinstance(parent, exp.Cast):
        return _type_of_cast(parent.to)
    if isinstance(parent, exp.Limit | exp.Offset | exp.Fetch):
        return pa.int64()
    if isinstance(parent, exp.Where | exp.Having | exp.Connector | exp.Not):
        return pa.bool_()
    if isinstance(parent, exp.Any | exp.All):
        element = _expected_type(parent, column_types)
        return pa.list_(pa.string() if element is None else element)
    if isinstance(parent, exp.PercentileCont | exp.PercentileDisc):
        return pa.float64()
    if isinstance(parent, exp.Round) and node.arg_key == "decimals":
        return pa.int32()
    if isinstance(parent, exp.Anonymous):
        if function_name(parent) == "to_timestamp" and len(parent.expressions) == 1:
            return pa.float64()
        return dict(enumerate(_ARGUMENT_TYPES.get(function_name(parent), ()))).get(node.index or 0)
    if not isinstance(parent, exp.Binary | exp.Between | exp.In | exp.Coalesce | exp.GenerateSeries):
        return None

    others = [_type_of(other, column_types) for other in parent.iter_expressions() if other is not node]
    other = next((kind for kind in others if kind is not None), None)
    if other is not None and pa.types.is_timestamp(other) and isinstance(parent, exp.Add | exp.Sub):
        return pa.month_day_nano_interval()
    if other == pa.month_day_nano_interval() and not isinstance(parent, exp.Predicate):
        return pa.float64() if isinstance(parent, exp.Mul | exp.Div) else TIMESTAMPTZ
    return other


def _type_of(node: exp.Expr, column_types: ColumnTypes) -> pa.DataType | None:
    """The likely type of an expression. A wrong guess makes a client's driver reject its argument."""
    node = without_parentheses(node)
    if isinstance(node, exp.Column):
        return column_types(node.name)
    if isinstance(node, exp.Cast):
        return _type_of_cast(node.to)
    if isinstance(node, exp.Literal):
        return None if node.is_string else pa.int32() if node.is_int else pa.float64()
    if isinstance(node, exp.Interval):
        return pa.month_day_nano_interval()
    if isinstance(node, exp.Count | exp.Length):
        return pa.int64()
    if isinstance(node, exp.Avg | exp.Extract) or function_name(node) == "date_part":
        return pa.float64()
    if function_name(node) in ("current_timestamp", "to_timestamp", *_ARGUMENT_TYPES):
        return TIMESTAMPTZ
    inner = (_type_of(child, column_types) for child in node.iter_expressions())
    return next((kind for kind in inner if kind is not None), None)


def _type_of_cast(target: exp.Expr) -> pa.DataType | None:
    if target.this is exp.DType.ARRAY:
        element = _type_of_cast(target.expressions[0])
        return pa.list_(pa.string() if element is None else element)
    if target.this is exp.DType.DECIMAL:
        return pa.float64()
    return _CAST_TYPES.get(target.this)


def _constant(value: object, kind: pa.DataType | None) -> exp.Expr:
    if isinstance(value, bytes):
        return call("unhex", exp.Literal.string(value.hex()))
    if isinstance(value, str) and kind in (None, pa.string()):
        # Like a constant in quotes, the string takes the type of what it is compared with.
        return exp.Literal.string(value)
    if isinstance(value, list):
        element = kind.value_type if kind is not None and pa.types.is_list(kind) else None
        constant: exp.Expr = exp.Array(expressions=[_constant(each, element) for each in value])
    elif value is None:
        constant = exp.Null()
    else:
        constant = exp.Literal.string(_text_of(value))
    if kind is None and isinstance(value, datetime):
        kind = TIMESTAMPTZ if value.tzinfo else pa.timestamp("us")
    kind = _VALUE_TYPES.get(type(value)) if kind is None else kind
    return constant if kind is None else cast(constant, _type_name(kind))


def _text_of(value: object) -> str:
    if isinstance(value, timedelta):
        return f"{value.days} days {value.seconds} seconds {value.microseconds} microseconds"
    if isinstance(value, pa.MonthDayNano):
        return f"{value.months} months {value.days} days {value.nanoseconds // 1000} microseconds"
    return str(value)


def _type_name(kind: pa.DataType) -> str:
    if pa.types.is_list(kind):
        return _type_name(kind.value_type) + "[]"
    if pa.types.is_timestamp(kind):
        return "TIMESTAMPTZ" if kind.tz else "TIMESTAMP"
    # A decimal of DuckDB has a fixed number of digits, which a description could not know.
    return "DOUBLE" if pa.types.is_decimal(kind) else _TYPE_NAMES.get(kind, "TEXT")

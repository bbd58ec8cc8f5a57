"""The names that DuckDB gives to the types of expressions, and their Arrow types."""

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine import times

BOOLEAN, TEXT, BLOB = "BOOLEAN", "VARCHAR", "BLOB"
SMALLINT, INTEGER, BIGINT, HUGEINT = "SMALLINT", "INTEGER", "BIGINT", "HUGEINT"
REAL, DOUBLE = "FLOAT", "DOUBLE"
NUMERIC = "DECIMAL"
"""Stands for the decimals of all precisions. The type of an expression has one, as in `DECIMAL(4,2)`."""
DATE, TIME, INTERVAL = "DATE", "TIME", "INTERVAL"
TIMESTAMP, TIMESTAMPTZ = "TIMESTAMP", "TIMESTAMP WITH TIME ZONE"

INTEGERS = frozenset({"TINYINT", SMALLINT, INTEGER, BIGINT, HUGEINT, "UTINYINT", "USMALLINT", "UINTEGER", "UBIGINT"})
TIMESTAMPS = frozenset({TIMESTAMP, TIMESTAMPTZ})

_ARROW_TYPES = {
    BOOLEAN: pa.bool_(),
    SMALLINT: pa.int16(),
    INTEGER: pa.int32(),
    BIGINT: pa.int64(),
    REAL: pa.float32(),
    DOUBLE: pa.float64(),
    NUMERIC: pa.decimal128(38, 9),
    TEXT: pa.string(),
    BLOB: pa.binary(),
    DATE: pa.date32(),
    TIME: pa.time64("us"),
    TIMESTAMP: pa.timestamp("us"),
    TIMESTAMPTZ: times.TIMESTAMPTZ,
    INTERVAL: pa.month_day_nano_interval(),
}
_NAMES = {kind: name for name, kind in _ARROW_TYPES.items()}


def name_of(kind: pa.DataType) -> str:
    if pa.types.is_list(kind):
        return name_of(kind.value_type) + "[]"
    if pa.types.is_timestamp(kind):
        return TIMESTAMPTZ if kind.tz else TIMESTAMP
    if pa.types.is_decimal(kind):
        return f"{NUMERIC}({kind.precision},{kind.scale})"
    return _NAMES.get(kind, TEXT)


def postgres_type(name: str) -> str | None:
    """The nearest type that a constant or a parameter can have in PostgreSQL, if there is one."""
    if name.endswith("[]"):
        element = postgres_type(name.removesuffix("[]"))
        return None if element is None else f"{element}[]"
    if is_numeric(name):
        return NUMERIC
    if name in _ARROW_TYPES:
        return name
    return BIGINT if name in INTEGERS else None


def arrow_type_of(name: str) -> pa.DataType:
    """`name` is a result of `postgres_type`."""
    return pa.list_(arrow_type_of(name.removesuffix("[]"))) if name.endswith("[]") else _ARROW_TYPES[name]


def is_numeric(name: str | None) -> bool:
    return name is not None and name.startswith(NUMERIC) and not name.endswith("[]")


def decimals_of(name: str | None) -> float | None:
    """How many digits a number of this type has after its point. None for other types."""
    if name in INTEGERS:
        return 0
    if name is not None and is_numeric(name):
        return int(name.rpartition(",")[2].removesuffix(")"))
    return float("inf") if name in (REAL, DOUBLE) else None

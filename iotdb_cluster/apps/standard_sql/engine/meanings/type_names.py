"""The names that DuckDB gives to the types of expressions, and their Arrow types."""

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine import times

BOOLEAN, TEXT, BLOB = "BOOLEAN", "VARCHAR", "BLOB"
SMALLINT, INTEGER, BIGINT, HUGEINT = "SMALLINT", "INTEGER", "BIGINT", "HUGEINT"
REAL, DOUBLE = "FLOAT", "DOUBLE"
NUMERIC = "DECIMAL"
"""The name that stands for decimals of any precision. An expression's type has a precision, as in `DECIMAL(4,2)`."""
INEXACT = "INEXACT"
"""Our own name for a double that stands in for a numeric. `INEXACT(2)` is one that has two decimals."""
NULL, BIT = '"NULL"', "BIT"
DATE, TIME, INTERVAL = "DATE", "TIME", "INTERVAL"
TIMESTAMP, TIMESTAMPTZ = "TIMESTAMP", "TIMESTAMP WITH TIME ZONE"

INTEGERS = frozenset({"TINYINT", SMALLINT, INTEGER, BIGINT, HUGEINT, "UTINYINT", "USMALLINT", "UINTEGER", "UBIGINT"})
TIMESTAMPS = frozenset({TIMESTAMP, TIMESTAMPTZ})
FLOATS = frozenset({REAL, DOUBLE})

DIGITS_MAX = 38
"""The precision of DuckDB's largest decimal."""
_INTEGER_DIGITS = {"TINYINT": 3, SMALLINT: 5, INTEGER: 10, BIGINT: 19, HUGEINT: DIGITS_MAX}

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
    """Return the name of the type closest to the DuckDB type `name` that we can give to a constant or a
    parameter, or None if there is none, as for JSON."""
    if name.endswith("[]"):
        element = postgres_type(name.removesuffix("[]"))
        return None if element is None else f"{element}[]"
    if is_any_numeric(name):
        return NUMERIC
    if name in _ARROW_TYPES:
        return name
    return BIGINT if name in INTEGERS else None


def arrow_type_of(name: str) -> pa.DataType:
    """Return the Arrow type for a type name, which must be a result of `postgres_type`."""
    return pa.list_(arrow_type_of(name.removesuffix("[]"))) if name.endswith("[]") else _ARROW_TYPES[name]


def is_numeric(name: str | None) -> bool:
    return name is not None and name.startswith(NUMERIC) and not name.endswith("]")


def is_inexact(name: str | None) -> bool:
    return name is not None and name.startswith(INEXACT)


def is_any_numeric(name: str | None) -> bool:
    """Tell whether the type is `numeric` in PostgreSQL: either a DuckDB decimal, or a double that stands in for a
    numeric (`INEXACT`)."""
    return is_numeric(name) or is_inexact(name)


def is_number(name: str | None) -> bool:
    return name in INTEGERS or name in FLOATS or is_any_numeric(name)


def inexact(scale: int | None = None) -> str:
    return INEXACT if scale is None else f"{INEXACT}({scale})"


def decimal(scale: int) -> str:
    return f"{NUMERIC}({DIGITS_MAX},{scale})"


def duckdb_name(name: str) -> str:
    return DOUBLE if is_inexact(name) else name


def scale_of(name: str | None) -> int | None:
    """Return the number of decimal places of an integer or numeric type, or None if it is not fixed."""
    if name in INTEGERS:
        return 0
    if name is None or name == INEXACT or not is_any_numeric(name):
        return None
    return int(name.replace("(", ",").rpartition(",")[2].removesuffix(")"))


def whole_digits_of(name: str | None) -> int:
    """Return how many digits an integer or a decimal may have before its point."""
    if name is not None and is_numeric(name):
        return int(name.partition("(")[2].partition(",")[0]) - (scale_of(name) or 0)
    return _INTEGER_DIGITS.get(name or "", 20)


def decimals_of(name: str | None) -> float | None:
    """Return how many digits a number of this type can hold after its point: infinity for floats and doubles, and None
    if the type is not a number."""
    return float("inf") if name in FLOATS or is_inexact(name) else scale_of(name)

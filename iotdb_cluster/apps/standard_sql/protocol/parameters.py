"""Decodes the parameters of a Bind message. The engine reads those in text format itself."""

import struct
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine import Parameter
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.rows import NUMERIC_BASE_DIGITS, NUMERIC_NEGATIVE
from iotdb_cluster.protocol.postgres import pg_types
from iotdb_cluster.protocol.postgres.messages import Body, decoded_text
from iotdb_cluster.protocol.postgres.pg_types import PgType

_NUMBER_LAYOUTS = {
    pg_types.BOOL: "!?",
    pg_types.INT2: "!h",
    pg_types.INT4: "!i",
    pg_types.INT8: "!q",
    pg_types.OID: "!I",
    pg_types.FLOAT4: "!f",
    pg_types.FLOAT8: "!d",
}
_SPECIAL_NUMERICS = {0xC000: "NaN", 0xD000: "Infinity", 0xF000: "-Infinity"}
_YEAR_2000 = datetime(2000, 1, 1, tzinfo=UTC)


def parameter_of(number: int, data: bytes | None, kind: PgType | None, *, is_binary: bool) -> Parameter:
    """Decode the value of the parameter `number` of a Bind message, counted from 1.

    `kind` is the parameter's type. Without one, the engine treats a text value like a literal in quotes, and a binary
    value is refused."""
    arrow = None if kind is None else kind.arrow
    if data is None:
        return Parameter(None, arrow)
    if not is_binary:
        return Parameter(decoded_text(data), arrow)
    if kind is None:
        text = f"parameter ${number} has a type whose binary format is not supported: send it as text"
        raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
    try:
        return Parameter(_value(data, kind), arrow)
    except (struct.error, OverflowError, ValueError) as error:
        text = f"parameter ${number} is no valid {kind.sql_name} in binary format: {error}"
        raise PgError(SqlState.INVALID_BINARY_REPRESENTATION, text) from None


def _value(data: bytes, kind: PgType) -> object:
    if kind.element is not None:
        return _array(Body(data), kind.element)
    if kind in _NUMBER_LAYOUTS:
        return struct.unpack(_NUMBER_LAYOUTS[kind], data)[0]
    match kind:
        case pg_types.BYTEA:
            return data
        case pg_types.NUMERIC:
            return _numeric(data)
        case pg_types.DATE:
            (days,) = struct.unpack("!i", data)
            return _infinity(days, bits=32) or date(2000, 1, 1) + timedelta(days)
        case pg_types.TIME:
            (microseconds,) = struct.unpack("!q", data)
            return (_YEAR_2000 + timedelta(microseconds=microseconds)).time()
        case pg_types.TIMESTAMP | pg_types.TIMESTAMPTZ:
            (microseconds,) = struct.unpack("!q", data)
            start = _YEAR_2000 if kind == pg_types.TIMESTAMPTZ else _YEAR_2000.replace(tzinfo=None)
            return _infinity(microseconds, bits=64) or start + timedelta(microseconds=microseconds)
        case pg_types.INTERVAL:
            microseconds, days, months = struct.unpack("!qii", data)
            return pa.MonthDayNano((months, days, microseconds * 1000))
        case _:
            return decoded_text(data)


def _infinity(number: int, *, bits: int) -> str | None:
    """Return `infinity` or `-infinity` for the largest or smallest number, which encode infinite times, or else None.

    Python has no such values, so they become text.
    """
    return {2 ** (bits - 1) - 1: "infinity", -(2 ** (bits - 1)): "-infinity"}.get(number)


def _numeric(data: bytes) -> Decimal:
    count, weight, sign, _scale = struct.unpack_from("!HhHh", data)
    if sign in _SPECIAL_NUMERICS:
        return Decimal(_SPECIAL_NUMERICS[sign])
    groups = struct.unpack(f"!{count}H", data[8:])
    if any(group >= 10**NUMERIC_BASE_DIGITS for group in groups):
        raise ValueError("a digit is too large")
    digits = "".join(f"{group:0{NUMERIC_BASE_DIGITS}}" for group in groups) or "0"
    return Decimal(f"{'-' if sign == NUMERIC_NEGATIVE else ''}{digits}e{NUMERIC_BASE_DIGITS * (weight + 1 - count)}")


def _array(body: Body, element: PgType) -> list[object]:
    dimensions, _has_nulls, _element_oid = body.int32(), body.int32(), body.int32()
    if dimensions == 0:
        return []
    if dimensions != 1:
        raise ValueError(f"it has {dimensions} dimensions, and only one is supported")
    length, _first_index = body.int32(), body.int32()
    cells = [body.value() for _ in range(length)]
    return [None if cell is None else _value(cell, element) for cell in cells]

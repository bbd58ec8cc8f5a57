"""Rewrite rules for casts to types that DuckDB lacks, and for values that it converts differently from PostgreSQL."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.constants import null_of, typed_constant
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types, is_untyped, plain_type
from iotdb_cluster.apps.standard_sql.engine.meanings.numbers import as_numeric, decimal_text
from iotdb_cluster.apps.standard_sql.engine.meanings.numerics import SCALE_MAX, integer_in
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.time_literals import checked_time_texts
from iotdb_cluster.apps.standard_sql.engine.meanings.value_texts import text_of
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, evaluated_once, filled

_TIMESTAMPS = (exp.DType.TIMESTAMP, exp.DType.TIMESTAMPNTZ, exp.DType.TIMESTAMPTZ)

INEXACT_TYPE = exp.DType.DECFLOAT
"""Our marker type for a cast to `numeric` whose result DuckDB holds as a double. PostgreSQL has no such type."""

_BITS_MAX = 64

_WITHOUT_DECIMALS = r"regexp_replace({}, '^(.*[.eE].*)$', '\1 (no integer)')"
"""An SQL template that appends words to a string with decimals, so that its cast to an integer fails.

DuckDB would round the number instead.
"""


def _cast(node: exp.Cast, types: Types) -> exp.Expr:
    if node.to.is_type(INEXACT_TYPE):
        return types.noted(cast(node.this, "DOUBLE"), type_names.inexact())
    target = _target_of(node.to)
    if is_untyped(node.this) and target is not None:
        typed = typed_constant(node.this, target, types)
        if typed is not node.this:
            return typed
    if node.to.is_type(exp.DType.CHAR) or (node.to.is_type(exp.DType.VARCHAR) and node.to.expressions):
        text = cast(text_of(node.this, types.of(node.this)), "TEXT")
        return call("left", text, exp.Literal.number(_length_of(node.to)))
    if node.to.is_type(exp.DType.DECIMAL) and _length_of(node.to) > type_names.DIGITS_MAX:
        return _to_long_numeric(node, types)
    if node.to.is_type(exp.DType.BIT):
        return _to_bits(node.this, _length_of(node.to), types)
    if node.to.is_type(*_TIMESTAMPS, exp.DType.TIME) and node.to.expressions:
        return _with_fewer_decimals(node, types)
    if node.to.is_type(exp.DType.JSONB):
        return cast(node.this, "JSON")
    if target == type_names.NUMERIC:
        return _to_numeric(node.this, types)
    source = types.of(node.this)
    node.set("this", text_of(node.this, source) if target == type_names.TEXT else _convertible(node, target, source))
    return node


def _length_of(to: exp.Expr) -> int:
    length = integer_in(to.expressions[0].this) if to.expressions else 1
    if length is None:
        raise unsupported(f"the length of the type {to.sql('postgres')[:100]} must be a number")
    return length


def _to_bits(value: exp.Expr, length: int, types: Types) -> exp.Expr:
    """Translate a cast to `bit(length)`, whose length DuckDB would ignore.

    An integer keeps its last bits, and a string its first ones.
    """
    if types.of(value) not in type_names.INTEGERS:
        return filled(f"CAST(rpad(CAST(_0 AS TEXT), {length}, '0') AS BIT)", value)
    if length > _BITS_MAX:
        raise unsupported(f"an integer has at most {_BITS_MAX} bits: cast it to bit({_BITS_MAX})")
    return filled(f"CAST(right(CAST(CAST(CAST(_0 AS BIGINT) AS BIT) AS TEXT), {length}) AS BIT)", value)


def _bit_constant(node: exp.HexString | exp.BitString) -> exp.Expr:
    """Translate a bit string such as `x'0F'` or `b'1111'`.

    The parser has already turned `0x0F` into an integer, and `0b1111` too.
    """
    bits = node.name if isinstance(node, exp.BitString) else f"{int(node.name or '0', 16):0{4 * len(node.name)}b}"
    return cast(exp.Literal.string(bits), type_names.BIT)


def _with_fewer_decimals(node: exp.Cast, types: Types) -> exp.Expr:
    """Translate a cast to a time type with a precision, such as `timestamptz(0)`, which rounds the fraction of a
    second.

    As in PostgreSQL, a value that is exactly halfway is rounded away from the start of the year 2000, or away from
    midnight for a time of day."""
    unit_us = 10 ** (6 - min(6, _length_of(node.to)))
    origin_us = 0 if node.to.is_type(exp.DType.TIME) else 946_684_800_000_000
    node.to.set("expressions", None)
    distance = f"(epoch_us(t) - {origin_us})"
    rest = f"({distance} + sign({distance}) * {unit_us // 2}) // {unit_us} * {unit_us} - {distance}"
    return evaluated_once(f"t + to_microseconds(coalesce({rest}, 0))", t=_cast(node, types))


def _target_of(to: exp.Expr) -> str | None:
    if to.this is exp.DType.ARRAY and to.expressions:
        element = _target_of(to.expressions[0])
        return element and f"{element}[]"
    if to.this is exp.DType.DECIMAL:
        return None if to.expressions else type_names.NUMERIC
    return plain_type(to)


def _to_numeric(value: exp.Expr, types: Types) -> exp.Expr:
    """Translate a cast to `numeric` without a precision. DuckDB's own cast would keep only three decimal places."""
    if isinstance(value, exp.IntDiv):
        # This is how sqlglot reads `div(a, b)`.
        quotient = filled("round((_0 - _0 % _1) / _1)", as_numeric(value.this), value.expression)
        return types.noted(quotient, type_names.inexact(0))
    source = types.of(value)
    if source == type_names.NULL:
        return null_of(type_names.NUMERIC, types)
    if source == type_names.REAL:
        double = cast(decimal_text(value, source), "DOUBLE")
    elif source == type_names.DOUBLE:
        double = call("numeric_of_double", value)
    elif source == type_names.TEXT:
        double = cast(value, "DOUBLE")
    else:
        return exp.paren(value, copy=False) if type_names.is_any_numeric(source) else as_numeric(value)
    return types.noted(double, type_names.inexact())


def _to_long_numeric(node: exp.Cast, types: Types) -> exp.Expr:
    """Translate a cast to a numeric that is too long for a DuckDB decimal, such as Django's `numeric(1000, 15)`."""
    scale = (integer_in(node.to.expressions[1].this) or 0) if len(node.to.expressions) > 1 else 0
    numeric = _to_numeric(node.this, types)
    if type_names.is_numeric(types.of(numeric)):
        return cast(numeric, type_names.decimal(min(max(0, scale), SCALE_MAX)))
    rounded = numeric if scale >= SCALE_MAX else call("round", numeric, exp.Literal.number(scale))
    return types.noted(rounded, type_names.inexact(max(0, scale) if scale < SCALE_MAX else None))


def _convertible(node: exp.Cast, target: str | None, source: str | None) -> exp.Expr:
    """Return a cast's operand in a form that DuckDB either converts as PostgreSQL would, or refuses."""
    value: exp.Expr = node.this
    if isinstance(value, exp.Literal) and type_names.is_numeric(source) and target in type_names.FLOATS:
        # DuckDB would round a long decimal twice.
        return exp.Literal.string(value.name)
    if type_names.is_inexact(source) and target in type_names.INTEGERS:
        # A numeric rounds a half away from zero, and a double to the even number.
        return call("round", value)
    if type_names.is_inexact(source) and node.to.is_type(exp.DType.DECIMAL):
        return cast(value, "TEXT")
    if node.to.is_type(exp.DType.DECIMAL) and source in (type_names.REAL, type_names.DOUBLE):
        return decimal_text(value, source)
    if target == type_names.TIME and source == type_names.TIMESTAMPTZ:
        return cast(value, "TIMESTAMP")
    if source == type_names.TEXT and target in type_names.INTEGERS:
        return filled(_WITHOUT_DECIMALS.format("_0"), value)
    if source == f"{type_names.TEXT}[]" and (target or "").removesuffix("[]") in type_names.INTEGERS:
        return filled(f"list_transform(_0, lambda s: {_WITHOUT_DECIMALS.format('s')})", value)
    if source == type_names.TEXT and (target == type_names.DATE or node.to.is_type(*_TIMESTAMPS)):
        return checked_time_texts(value)
    return value


RULES = Rules(nodes={exp.HexString: _bit_constant, exp.BitString: _bit_constant}, typed={exp.Cast: _cast})

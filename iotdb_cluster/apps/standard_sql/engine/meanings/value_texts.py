"""Rewrite rules that convert values to strings as PostgreSQL does in casts, `||`, `concat` and `format`."""

import re
from collections.abc import Iterator
from itertools import count

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.constants import typed_constant
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types, is_untyped
from iotdb_cluster.apps.standard_sql.engine.meanings.numerics import SCALE_MAX
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, string_in, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import BLOB, BOOLEAN, FLOATS, INTERVAL, TEXT
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, evaluated_once, filled
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_MACROS = r"""
    CREATE MACRO text_of_float(digits) AS
        replace(regexp_replace(digits, '^-?nan$', 'NaN'), 'inf', 'Infinity');
    CREATE MACRO text_of_interval(value) AS regexp_replace(
        regexp_replace(replace(value::TEXT, 'month', 'mon'), '-1 (year|mon|day)\b', '-1 \1s', 'g'),
        '(-\d+ [a-z]+ )(\d)', '\1+\2', 'g'
    );
    CREATE MACRO text_of_array(strings) AS '{' || array_to_string(
        list_transform(strings, lambda s: CASE
            WHEN s IS NULL THEN 'NULL'
            WHEN regexp_matches(s, '(?i)^(null)?$|[{},"\\\s]')
            THEN '"' || regexp_replace(s, '["\\]', '\\\0', 'g') || '"'
            ELSE s END),
        ','
    ) || '}';
    CREATE MACRO text_as_constant(string) AS invoke(
        lambda s: CASE WHEN s IS NULL THEN 'NULL' ELSE
            if(contains(s, '\'), 'E', '') || '''' || replace(replace(s, '\', '\\'), '''', '''''') || '''' END,
        string
    );
"""

_SPECIFIER = re.compile(
    r"%(?:(?P<position>[1-9]\d{0,3})\$)?(?P<left>-)?(?P<width>[1-9]\d{0,3})?(?P<kind>.?)", re.DOTALL
)
_ELEMENT = "<element>"


def text_of(value: exp.Expr, kind: str | None) -> exp.Expr:
    """Return an expression that gives a value's text as a cast in PostgreSQL would.

    The value is returned unchanged if DuckDB's own conversion gives the same text, and also if its type is unknown or a
    nested array.
    """
    scale = type_names.scale_of(kind)
    if type_names.is_inexact(kind) and scale is not None and scale <= SCALE_MAX:
        return call("text_of_float", filled(f"printf('%.{scale}f', _0 + CAST(0 AS DOUBLE))", value))
    if type_names.is_inexact(kind):
        value = filled("_0 + CAST(0 AS DOUBLE)", value)
    if kind in FLOATS or type_names.is_inexact(kind):
        return call("text_of_float", filled(r"regexp_replace(CAST(_0 AS TEXT), '\.0$', '')", value))
    if kind == INTERVAL:
        return call("text_of_interval", value)
    if kind == BLOB:
        return filled(r"'\x' || lower(hex(_0))", value)
    if kind is not None and kind.endswith("[]") and not kind.endswith("[][]"):
        return call("text_of_array", _element_texts(value, kind))
    return value


def _shown(value: exp.Expr, kind: str | None) -> exp.Expr:
    """Return an expression that gives a value's text as a client sees it. Unlike a cast, this gives `t` and `f` for
    booleans."""
    return filled("left(CAST(_0 AS TEXT), 1)", value) if kind == BOOLEAN else text_of(value, kind)


def _element_texts(array: exp.Expr, kind: str) -> exp.Expr:
    element = exp.to_identifier(_ELEMENT, quoted=True)
    text = cast(_shown(element.copy(), kind.removesuffix("[]")), TEXT)
    return call("list_transform", array, exp.Lambda(this=text, expressions=[element], colon=True))


def _concatenation(node: exp.DPipe, types: Types) -> exp.Expr:
    operands = {"this": node.this, "expression": node.expression}
    kinds = {key: types.of(operand) for key, operand in operands.items()}
    arrays = [kind for kind in kinds.values() if kind is not None and kind.endswith("[]")]
    if arrays:
        lists = [_as_array(operands[key], kinds[key], arrays[0], types) for key in kinds]
        return evaluated_once(
            "CASE WHEN a IS NULL THEN b WHEN b IS NULL THEN a ELSE a || b END", a=lists[0], b=lists[1]
        )
    is_binary = BLOB in kinds.values() and all(kinds[key] == BLOB or is_untyped(operands[key]) for key in kinds)
    for key, operand in operands.items():
        if not is_binary:
            node.set(key, text_of(operand, kinds[key]))
        elif is_untyped(operand):
            node.set(key, typed_constant(operand, BLOB, types))
    return node


def _as_array(operand: exp.Expr, kind: str | None, array_kind: str, types: Types) -> exp.Expr:
    """Return an operand of `||` as an array. Next to an array, an operand may be another array or a single element."""
    if is_untyped(operand):
        return typed_constant(operand, array_kind, types)
    is_array = kind is None or kind == type_names.NULL or kind.endswith("[]")
    return operand if is_array else exp.Array(expressions=[operand])


def _concat(node: exp.Concat | exp.ConcatWs, types: Types) -> exp.Expr:
    node.set("expressions", [_shown(value, types.of(value)) for value in node.expressions])
    return node


def _joined_array(node: exp.ArrayToString, types: Types) -> exp.Expr:
    """Translate `array_to_string`.

    DuckDB gives null for an array that has only nulls, and uses a comma if the separator is null.
    """
    kind = types.of(node.this)
    if kind is None or not kind.endswith("[]") or node.args.get("null") is not None:
        return node
    strings = _element_texts(node.this, kind)
    joined = "CASE WHEN _1 IS NOT NULL THEN array_to_string(list_filter(_0, lambda s: s IS NOT NULL), _1) END"
    return filled(joined, strings, node.expression)


def _format(node: exp.Format, types: Types) -> exp.Expr:
    template = string_in(node.this)
    if template is None:
        if isinstance(node.this, exp.Null):
            return cast(node.this, TEXT)
        raise unsupported("the first argument of format must be a constant: use || or concat")
    values = [cast(_shown(value, types.of(value)), TEXT) for value in node.expressions]
    return call("concat", *_formatted_parts(template, values))


def _formatted_parts(template: str, values: list[exp.Expr]) -> Iterator[exp.Expr]:
    positions = count()
    end = 0
    for specifier in _SPECIFIER.finditer(template):
        yield exp.Literal.string(template[end : specifier.start()])
        end = specifier.end()
        if specifier[0] == "%%":
            yield exp.Literal.string("%")
            continue
        if specifier["kind"] not in ("s", "L"):
            raise unsupported(f'format does not support "{specifier[0]}": use %s or %L, and round for decimals')
        if specifier["position"]:
            positions = count(int(specifier["position"]) - 1)
        if (position := next(positions)) >= len(values):
            raise PgError(SqlState.INVALID_PARAMETER_VALUE, "too few arguments for format()")
        value = values[position].copy()
        if specifier["kind"] == "L":
            value = call("text_as_constant", value)
        if specifier["width"]:
            padding = f"%{specifier['left'] or ''}{specifier['width']}s"
            value = call("printf", exp.Literal.string(padding), call("coalesce", value, exp.Literal.string("")))
        yield value
    yield exp.Literal.string(template[end:])


RULES = Rules(
    nodes={},
    typed={
        exp.DPipe: _concatenation,
        exp.Concat: _concat,
        exp.ConcatWs: _concat,
        exp.ArrayToString: _joined_array,
        exp.Format: _format,
    },
    macros=_MACROS,
)

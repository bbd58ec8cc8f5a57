"""Casts the sides of a comparison to their common type, where DuckDB would choose a different type than PostgreSQL.

IN, ANY and ALL compare a value with each member of a list, an array, VALUES or a subquery. The same rule holds for all.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.common_types import convert, widest_decimal
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.places import COMPARISONS
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import (
    DATE,
    DOUBLE,
    INTEGERS,
    REAL,
    TIMESTAMP,
    TIMESTAMPTZ,
    is_numeric,
)
from iotdb_cluster.apps.standard_sql.engine.templates import cast, column, identifier, without_parentheses


class _Side(NamedTuple):
    """One side of a comparison: an operand, or the members of an array or a subquery."""

    type: str | None
    is_constant: bool


def give_compared_types(node: exp.Expr, types: Types) -> None:
    """Cast the operands of a comparison, BETWEEN, IN or `CASE x WHEN` to their common type, where DuckDB would choose a
    wrong one."""
    members = _members_of(node)
    if members is None:
        for operands in _compared_operands(node):
            _convert_operands(operands, types)
    elif isinstance(members, exp.Query):
        _convert_with_subquery(node.this, members, types)
    else:
        _convert_with_array(node.this, members, types)


def _common_type(sides: Sequence[_Side]) -> str | None:
    """Return the type to which the sides must be cast, or None if DuckDB finds the right type by itself."""
    kinds = [side.type for side in sides]
    if TIMESTAMPTZ in kinds and (DATE in kinds or TIMESTAMP in kinds):
        # Beside an array or a subquery, DuckDB would take a date or a clock for UTC, whatever the zone.
        return TIMESTAMPTZ
    variables = [side.type for side in sides if not side.is_constant]
    if REAL in variables and any(kind in INTEGERS or is_numeric(kind) for kind in variables):
        # DuckDB would round an integer to a real. Beside a constant, that is wanted: `f = 0.1` finds the stored 0.1.
        return DOUBLE
    return widest_decimal(kinds)


def _members_of(node: exp.Expr) -> exp.Expr | None:
    """Return the subquery or array with which IN, ANY or ALL compares its value, or None for other nodes."""
    if isinstance(node, exp.In):
        query: exp.Expr | None = node.args.get("query")
        return query
    if isinstance(node, COMPARISONS) and isinstance(node.expression, exp.Any | exp.All):
        return without_parentheses(node.expression.this)
    return None


def _compared_operands(node: exp.Expr) -> Iterator[Sequence[exp.Expr]]:
    """Yield each group of operands that a node compares with each other. Rows give one group per position."""
    if isinstance(node, exp.Case) and node.this is not None:
        yield [node.this, *(branch.this for branch in node.args["ifs"])]
    elif isinstance(node, (*COMPARISONS, exp.Between, exp.In)):
        operands = list(node.iter_expressions())
        rows = [operand for operand in operands if isinstance(operand, exp.Tuple)]
        if not rows:
            yield operands
        elif len(rows) == len(operands):
            yield from zip(*[row.expressions for row in rows], strict=False)


def _convert_operands(operands: Sequence[exp.Expr], types: Types) -> None:
    sides = [_Side(types.of(operand), _is_constant(operand)) for operand in operands]
    common = _common_type(sides)
    for operand, side in zip(operands, sides, strict=True):
        if common not in (None, side.type):
            convert(operand, common)


def _convert_with_array(value: exp.Expr, array: exp.Expr, types: Types) -> None:
    member_type = (types.of(array) or "").removesuffix("[]")
    common = _convert_value(value, _Side(member_type, _is_constant(array)), types)
    if common is not None:
        convert(array, f"{common}[]")


def _convert_with_subquery(left: exp.Expr, query: exp.Expr, types: Types) -> None:
    row = without_parentheses(left)
    values = list(row.expressions) if isinstance(row, exp.Tuple) else [left]
    outputs = types.outputs(query)
    if len(values) != len(outputs):
        return
    names = [f"<member {number}>" for number in range(len(values))]
    members = []
    for name, value, output in zip(names, values, outputs, strict=True):
        common = _convert_value(value, _Side(types.of_output(output), _is_constant(query)), types)
        members.append(column(name) if common is None else cast(column(name), common))
    if any(isinstance(member, exp.Cast) for member in members):
        alias = exp.TableAlias(this=identifier("<members>"), columns=list(map(identifier, names)))
        source = exp.From(this=exp.Subquery(this=query.this, alias=alias))
        query.set("this", exp.Select(expressions=members, from_=source))


def _convert_value(value: exp.Expr, members: _Side, types: Types) -> str | None:
    """Cast a value to the type that it has in common with the members of an array or subquery.

    Returns that type if the members need a cast too, or else None.
    """
    own = _Side(types.of(value), _is_constant(value))
    common = _common_type([own, members])
    if common not in (None, own.type):
        convert(value, common)
    return None if common == members.type else common


def _is_constant(node: exp.Expr) -> bool:
    return node.find(exp.Column, exp.AggFunc) is None


def _with_null_array(node: exp.Expr, types: Types) -> exp.Expr:
    """Make ANY and ALL return null for a null array. DuckDB would treat the array as empty."""
    array = _members_of(node)
    written = array
    while isinstance(written, exp.Cast | exp.Paren):
        written = written.this
    if array is None or isinstance(array, exp.Query) or isinstance(written, exp.Array | exp.Literal):
        return node
    is_present = exp.Is(this=exp.paren(array), expression=exp.Null(), negate=True)
    return exp.Paren(this=exp.Case(ifs=[exp.If(this=is_present, true=node)]))


RULES = Rules(nodes={}, typed=dict.fromkeys(COMPARISONS, _with_null_array))

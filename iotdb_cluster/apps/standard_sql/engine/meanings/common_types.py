"""Expressions that must have one type, such as the results of a CASE, or the two sides of a comparison."""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.places import COMPARISONS
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.scopes import is_recursion, parts_of
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import (
    DATE,
    DOUBLE,
    REAL,
    TIMESTAMP,
    TIMESTAMPTZ,
    is_numeric,
    scale_of,
)
from iotdb_cluster.apps.standard_sql.engine.templates import cast, column, put, without_parentheses


def alternatives_of(node: exp.Expr) -> list[exp.Expr]:
    """The operands of which an expression returns one. Empty for other expressions."""
    if isinstance(node, exp.Coalesce | exp.Greatest | exp.Least):
        return list(node.iter_expressions())
    if isinstance(node, exp.Case):
        return list(filter(None, [*(branch.args["true"] for branch in node.args["ifs"]), node.args.get("default")]))
    if isinstance(node, exp.Lag | exp.Lead):
        return list(filter(None, [node.this, node.args.get("default")]))
    return []


def give_common_types(node: exp.Expr, types: Types) -> None:
    """Convert the operands of a node where DuckDB would choose a common type that rounds one of them."""
    for values in _merged_values(node, types):
        _keep_decimals(values, types)
    if operands := _compared_operands(node):
        _widen_reals(operands, types)
        _keep_decimals(operands, types)
    elif isinstance(node, exp.In) and node.args.get("query"):
        _widen_beside_set(node.this, node.args["query"], types)
        _convert_clocks(node.this, node.args["query"], types)
    elif isinstance(node, COMPARISONS) and isinstance(node.expression, exp.Any | exp.All):
        _widen_beside_set(node.this, node.expression.this, types)
        _convert_clocks(node.this, node.expression.this, types)


def convert(operand: exp.Expr, type_name: str) -> None:
    """Put a cast around an operand."""
    parent, key, index = operand.parent, operand.arg_key, operand.index
    assert parent is not None and key is not None
    put(parent, key, index, cast(operand, type_name))


def _merged_values(node: exp.Expr, types: Types) -> Iterator[Sequence[exp.Expr]]:
    if isinstance(node, exp.Array):
        yield [element for element in node.expressions if not isinstance(element, exp.Select)]
    elif isinstance(node, exp.Values):
        yield from zip(*[row.expressions for row in node.expressions], strict=False)
    elif isinstance(node, exp.SetOperation) and not isinstance(node.parent, exp.SetOperation):
        if not is_recursion(node):
            yield from _united_values(node, types)
    else:
        yield alternatives_of(node)


def _united_values(node: exp.SetOperation, types: Types) -> Iterator[Sequence[exp.Expr]]:
    parts = parts_of(node)
    for at, outputs in enumerate(zip(*map(types.scopes.outputs, parts), strict=False)):
        if not _would_round([types.of_output(output) for output in outputs]):
            continue
        selects = [part.unnest() for part in parts]
        if not all(isinstance(select, exp.Select) and not select.is_star for select in selects):
            raise unsupported(f'the column "{outputs[0].name}" has numerics of several scales: cast them to one type')
        items = [select.expressions[at] for select in selects]
        yield [_with_alias(item).this for item in items]


def _with_alias(item: exp.Expr) -> exp.Expr:
    if isinstance(item, exp.Alias):
        return item
    return item.replace(exp.Alias(this=item.copy(), alias=item.this.copy()))


def _compared_operands(node: exp.Expr) -> list[exp.Expr]:
    if isinstance(node, exp.Case) and node.this is not None:
        return [node.this, *(branch.this for branch in node.args["ifs"])]
    if not isinstance(node, (*COMPARISONS, exp.Between, exp.In)) or node.args.get("query"):
        return []
    operands: list[exp.Expr] = list(node.iter_expressions())
    return [] if any(isinstance(operand, exp.Any | exp.All | exp.Tuple) for operand in operands) else operands


def _keep_decimals(values: Sequence[exp.Expr], types: Types) -> None:
    """If a decimal has no room for both, DuckDB keeps the digits before the point: `coalesce(sum(n), 0.5)` is 1."""
    kinds = [types.of(value) for value in values] if len(values) > 1 else []
    if _would_round(kinds):
        widest = type_names.decimal(max(scale_of(kind) or 0 for kind in kinds))
        for value in values:
            convert(value, widest)


def _would_round(kinds: Sequence[str | None]) -> bool:
    known = [kind for kind in kinds if kind != type_names.NULL]
    if not all(kind in type_names.INTEGERS or is_numeric(kind) for kind in known):
        return False
    scale = max((scale_of(kind) or 0 for kind in known), default=0)
    return scale > 0 and any(type_names.whole_digits_of(kind) + scale > type_names.DIGITS_MAX for kind in known)


def _widen_beside_set(value: exp.Expr, values: exp.Expr, types: Types) -> None:
    """As `_widen_reals`, for a subquery or an array. A double on one side converts the other side, too."""
    if value.find(exp.Column, exp.AggFunc) and values.find(exp.Column):
        kinds = [types.of(value), (types.of(values) or "").removesuffix("[]")]
        if REAL in kinds and any(kind in type_names.INTEGERS or is_numeric(kind) for kind in kinds):
            convert(value, DOUBLE)


def _convert_clocks(left: exp.Expr, query: exp.Expr, types: Types) -> None:
    """Where DuckDB compares with the rows of a subquery, it takes a date or a clock for UTC, whatever the zone."""
    if not isinstance(query, exp.Query):
        return
    row = without_parentheses(left)
    values = list(row.expressions) if isinstance(row, exp.Tuple) else [left]
    outputs = types.scopes.outputs(query)
    if len(values) != len(outputs):
        return
    names = [f"<member {number}>" for number in range(len(values))]
    members: list[exp.Expr] = [column(name) for name in names]
    for at, (value, output) in enumerate(zip(values, outputs, strict=True)):
        kinds = types.of(value), types.of_output(output)
        if kinds in ((DATE, TIMESTAMPTZ), (TIMESTAMP, TIMESTAMPTZ)):
            convert(value, TIMESTAMPTZ)
        elif kinds in ((TIMESTAMPTZ, DATE), (TIMESTAMPTZ, TIMESTAMP)):
            members[at] = cast(members[at], TIMESTAMPTZ)
    if any(isinstance(member, exp.Cast) for member in members):
        columns = [exp.to_identifier(name, quoted=True) for name in names]
        alias = exp.TableAlias(this=exp.to_identifier("<members>", quoted=True), columns=columns)
        source = exp.From(this=exp.Subquery(this=query.copy(), alias=alias))
        query.replace(exp.Subquery(this=exp.Select(expressions=members, from_=source)))


def _widen_reals(operands: Sequence[exp.Expr], types: Types) -> None:
    """DuckDB would round an integer to a real. Beside constants that is wanted: `f = 0.1` finds the stored 0.1."""
    variables = [operand for operand in operands if without_parentheses(operand).find(exp.Column, exp.AggFunc)]
    kinds = [types.of(operand) for operand in variables] if len(variables) > 1 else []
    if REAL in kinds and any(kind in type_names.INTEGERS or is_numeric(kind) for kind in kinds):
        for operand, kind in zip(variables, kinds, strict=True):
            if kind == REAL:
                convert(operand, DOUBLE)

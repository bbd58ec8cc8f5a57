"""Unifies the types of expressions that must share one, such as the results of a CASE or the rows of VALUES."""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import (
    is_numeric,
    scale_of,
)
from iotdb_cluster.apps.standard_sql.engine.relations import is_recursion, parts_of
from iotdb_cluster.apps.standard_sql.engine.templates import cast, put


def alternatives_of(node: exp.Expr) -> list[exp.Expr]:
    """Return the operands among which an expression such as COALESCE or CASE chooses, or else an empty list."""
    if isinstance(node, exp.Coalesce | exp.Greatest | exp.Least):
        return list(node.iter_expressions())
    if isinstance(node, exp.Case):
        return list(filter(None, [*(branch.args["true"] for branch in node.args["ifs"]), node.args.get("default")]))
    if isinstance(node, exp.Lag | exp.Lead):
        return list(filter(None, [node.this, node.args.get("default")]))
    return []


def give_common_types(node: exp.Expr, types: Types) -> None:
    """Cast the values that must share one type, such as the results of a CASE, if the decimal type that DuckDB would
    choose rounds one of them."""
    for values in _merged_values(node, types):
        _keep_decimals(values, types)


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
    for at, outputs in enumerate(zip(*map(types.outputs, parts), strict=False)):
        if widest_decimal([types.of_output(output) for output in outputs]) is None:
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


def _keep_decimals(values: Sequence[exp.Expr], types: Types) -> None:
    if len(values) > 1 and (widest := widest_decimal([types.of(value) for value in values])) is not None:
        for value in values:
            convert(value, widest)


def widest_decimal(kinds: Sequence[str | None]) -> str | None:
    """Return the decimal type that keeps the decimal places of all these types, or None if DuckDB would not round.

    If a decimal cannot hold all digits on both sides of the point, DuckDB keeps those before the point. For example,
    `coalesce(sum(n), 0.5)` would be 1.
    """
    known = [kind for kind in kinds if kind != type_names.NULL]
    if not all(kind in type_names.INTEGERS or is_numeric(kind) for kind in known):
        return None
    scale = max((scale_of(kind) or 0 for kind in known), default=0)
    would_round = scale > 0 and any(type_names.whole_digits_of(kind) + scale > type_names.DIGITS_MAX for kind in known)
    return type_names.decimal(scale) if would_round else None

"""Turns USING and NATURAL into conditions after ON, and gives each merged column the common type of both sides."""

from collections import defaultdict
from collections.abc import Callable

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.translation import with_postgres_meanings
from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import Spelling
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import (
    DECIDING_COUNT,
    Joined,
    Namespace,
    UnknownJoin,
    Value,
    only_value,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution, written_name
from iotdb_cluster.apps.standard_sql.engine.templates import find_all
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_WIDEST_TYPES = (TIMESTAMPTZ, pa.string(), pa.float64(), pa.bool_())
"""The types that never widen: each is its own common type with whatever it can be compared with."""


def join_by_names(join: exp.Join, left: Namespace, right: Namespace, resolution: Resolution) -> Namespace:
    """Rewrite a join with USING or NATURAL as one with ON, and return the names that it offers. If the columns of a
    side are unknown, the join is left as it is for DuckDB."""
    if not (left.is_known and right.is_known):
        resolution.is_complete = False
        return UnknownJoin([*left.relations, *right.relations])
    if join.method == "NATURAL":
        pairs = _pairs_with_one_name(left, right)
        join.set("method", None)
    else:
        names = [written_name(each.this if isinstance(each, exp.Column) else each) for each in join.args["using"]]
        pairs = [(_named(left, name, "left"), _named(right, name, "right")) for name in dict.fromkeys(names)]
        join.set("using", None)
    comparisons: list[type[exp.Expr]] = [exp.EQ] * len(pairs)
    if join.method == "ASOF":
        comparisons[-1] = exp.GTE
    conditions = [
        comparison(this=one.expression(), expression=other.expression())
        for comparison, (one, other) in zip(comparisons, pairs, strict=True)
    ]
    join.set("on", exp.and_(*conditions, copy=False) if conditions else exp.true())
    merged = [_merged(one, other, join.side) for one, other in pairs]
    return Joined([left, right], merged, hidden=[value for pair in pairs for value in pair])


def drop_needless_widening(tree: exp.Expr, types_in: Callable[[exp.Expr], Types]) -> None:
    """Simplify `coalesce(a.x, b.x)`, which stands for a column merged by USING, to `a.x` wherever both have the same
    type.

    The `coalesce` was added only to widen the type, which is rarely needed. The pushdown and GROUP BY then see a plain
    column. Types are known only after the translation for DuckDB, so a copy of the tree is translated."""
    merges = _widened_columns(tree)
    if not merges:
        return
    trial = tree.copy()
    types = types_in(trial)
    operands = [[each.copy() for each in merge.iter_expressions()] for merge in _widened_columns(trial)]
    with_postgres_meanings(trial, types)
    for merge, columns in zip(merges, operands, strict=True):
        count = merge.meta[DECIDING_COUNT]
        own_type = types.common(columns[:count])
        if own_type is None or own_type != types.common(columns):
            continue
        merge.set("expressions", merge.expressions[: count - 1])
        if count == 1:
            merge.replace(merge.this)


def _widened_columns(tree: exp.Expr) -> list[exp.Coalesce]:
    return [node for node in find_all(tree, exp.Coalesce) if node.meta_get(DECIDING_COUNT)]


def _pairs_with_one_name(left: Namespace, right: Namespace) -> list[tuple[Value, Value]]:
    """Return the column pairs that a NATURAL join compares. Case is ignored only between columns of users' tables."""
    partners = defaultdict(list)
    for value in right.values():
        partners[value.column.name.lower()].append(value.column)
    pairs = []
    for own in [value.column for value in left.values()]:
        for other in partners[own.name.lower()]:
            if own.name == other.name or (own.needs_no_quotes and other.needs_no_quotes):
                one = _named(left, Written(own.name, is_quoted=True), "left")
                pairs.append((one, _named(right, Written(other.name, is_quoted=True), "right")))
    return pairs


def _named(side: Namespace, name: Written, which: str) -> Value:
    for spelling in Spelling:
        if values := side.find(name, spelling):
            return only_value(values, name)
    text = f'column "{name.text}" specified in USING clause does not exist in {which} table'
    raise PgError(SqlState.UNDEFINED_COLUMN, text)


def _merged(left: Value, right: Value, side: str) -> Value:
    """Return the column into which USING merges two columns. It has the left column's name. Its value comes from the
    right side in a RIGHT JOIN, from the first non-null side in a FULL JOIN, and otherwise from the left side."""
    kept, other = (right, left) if side == "RIGHT" else (left, right)
    kind = kept.column.type
    keeps_type = kind is not None and (kind == other.column.type or kind in _WIDEST_TYPES)
    column = left.column._replace(type=kind if keeps_type else None)
    if side == "FULL":
        return Value(column, kept.origins + other.origins, kept.wider_origins + other.wider_origins)
    if keeps_type:
        return Value(column, kept.origins, kept.wider_origins)
    return Value(column, kept.origins, kept.wider_origins + other.origins + other.wider_origins)

"""Leaves out the devices that find no partner in a join by tags, or in an outer query.

In `pump p JOIN site s ON p.site = s.site WHERE s.country = 'at'`, only the pumps of some sites count. The lists of
devices tell which, before any row is read.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import is_known_join, only_use_of, origin_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    conjuncts,
    has_independent_rows,
    has_only,
    is_plain_relation,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection

Selections = Mapping[int, Selection]
"""By the `id` of a table's node."""


class _Equality(NamedTuple):
    """A row counts only if its column `name` equals a column of the relation `partner`."""

    name: str
    partner: exp.Expr
    partner_name: str


def with_partners(node: exp.Table, selections: Selections) -> Selection:
    """The selection of a table, without the devices whose tags no selected device of a joined table has."""
    selection = selections[id(node)]
    if len(selections) == 1:
        return selection
    for name, partner, partner_name in _equalities(node):
        keys = _keys_of(selection, name)
        partner_keys = _possible_values(partner, partner_name, selections)
        if keys is not None and partner_keys is not None:
            has_partner = pc.is_in(keys, partner_keys).to_numpy(zero_copy_only=False)
            selection = replace(selection, devices=selection.devices[has_partner])
    return selection


def _keys_of(selection: Selection, name: str) -> pa.Array | None:
    keys = selection.table.keys.get(selection.table.column_named(name) or "")
    return None if keys is None else keys.take(selection.devices)


def _possible_values(relation: exp.Expr, name: str, selections: Selections) -> pa.Array | None:
    """All values that a column can have, if it is a tag of a table, which subqueries may have passed on."""
    if not is_plain_relation(relation):
        return None
    if id(relation) in selections:
        return _keys_of(selections[id(relation)], name)
    holder = cte_of(relation) if isinstance(relation, exp.Table) else relation
    if holder is None or holder.alias_column_names or (isinstance(holder.parent, exp.With) and holder.parent.recursive):
        return None
    select = holder.this
    if not isinstance(select, exp.Select) or not select.args.get("from_") or select.args.get("joins"):
        return None
    origin = origin_of(name, select)
    return None if origin is None else _possible_values(select.args["from_"].this, origin, selections)


def _equalities(relation: exp.Expr) -> Iterator[_Equality]:
    """Those of a table or a subquery in FROM."""
    if isinstance(relation.parent, exp.Lateral) and has_only(relation, "this"):
        relation = relation.parent
    clause = relation.parent
    select = clause.parent if isinstance(clause, exp.From | exp.Join) else None
    if not isinstance(select, exp.Select) or not is_plain_relation(relation):
        return
    joins: list[exp.Join] = select.args.get("joins") or []
    if not all(is_known_join(join) and join.side in ("", "LEFT") for join in joins):
        return
    binding = [join for join in joins if join is clause or not join.side]
    conditions = where_of(select)
    if isinstance(clause, exp.Join) and clause.method == "ASOF":
        # The join chooses the nearest row by its own condition. Without that row, it would choose another one.
        binding = [clause]
        conditions = []
    conditions += [each for join in binding for each in conjuncts(join.args.get("on"))]
    for condition in conditions:
        yield from _equality_in(condition, relation, allows_bare=not joins)
    # After further joins, a name of USING could belong to several relations. In ASOF, the last name is no equality.
    if len(joins) == 1 and binding and not joins[0].method:
        partner = select.args["from_"].this if joins[0] is clause else joins[0].this
        yield from (_Equality(each.name, partner, each.name) for each in joins[0].args.get("using") or ())
    if not joins:
        yield from _inherited(select)


def _equality_in(condition: exp.Expr, relation: exp.Expr, *, allows_bare: bool) -> Iterator[_Equality]:
    sides = [condition.this, condition.expression]
    if not isinstance(condition, exp.EQ) or not all(isinstance(side, exp.Column) for side in sides):
        return
    for own, other in (sides, sides[::-1]):
        is_own = own.table.lower() == relation.alias_or_name.lower() if own.table else allows_bare
        if is_own and other.table and (partner := _relation_of(other)) is not None:
            yield _Equality(own.name, partner, other.name)


def _relation_of(column: exp.Column) -> exp.Expr | None:
    """The relation that a qualifier names, if the queries around the column have only one of that name."""
    found = []
    select = column.parent_select
    while select is not None:
        for clause in filter(None, [select.args.get("from_"), *(select.args.get("joins") or ())]):
            name = clause.this.alias_or_name.lower()
            if not name or clause.this.args.get("joins"):
                # A join in parentheses has further names.
                return None
            if name == column.table.lower():
                found.append(clause.this)
        select = select.parent_select
    return found[0] if len(found) == 1 else None


def _inherited(select: exp.Select) -> Iterator[_Equality]:
    """The equalities of the outer query. If a SELECT returns a tag, each of its groups has only one value of it."""
    if not has_only(select, "expressions", "from_", "where", "group", "having", "order"):
        return
    use = only_use_of(select)
    if use is not None and has_independent_rows(select):
        for equality in _equalities(use):
            if (origin := origin_of(equality.name, select)) is not None:
                yield equality._replace(name=origin)

"""Leaves out the devices that find no partner in a join by tags.

In `pump p JOIN site s ON p.site = s.site WHERE s.country = 'at'`, only the pumps of some sites count. The lists of
devices tell which, before any row is read.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pyarrow.compute as pc
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.pushdown.conditions import is_known_join
from iotdb_cluster.standard_sql.engine.pushdown.expressions import conjuncts, is_plain_relation, where_of
from iotdb_cluster.standard_sql.engine.scans.selection import Selection


def with_partners(node: exp.Table, selection: Selection, others: Sequence[tuple[exp.Table, Selection]]) -> Selection:
    """The selection of a table, without the devices whose tags no selected device of a joined table has."""
    select = _joining_select(node)
    if select is None:
        return selection
    partners = {each.alias_or_name.lower(): found for each, found in others if _joining_select(each) is select}
    for name, qualifier, partner_name in _equalities(node, select):
        partner = partners.get(qualifier)
        if partner is None:
            continue
        keys = selection.table.keys.get(selection.table.column_named(name) or "")
        partner_keys = partner.table.keys.get(partner.table.column_named(partner_name) or "")
        if keys is not None and partner_keys is not None:
            has_partner = pc.is_in(keys.take(selection.devices), partner_keys.take(partner.devices))
            selection = replace(selection, devices=selection.devices[has_partner.to_numpy(zero_copy_only=False)])
    return selection


def _joining_select(node: exp.Table) -> exp.Select | None:
    select = node.parent.parent if isinstance(node.parent, exp.From | exp.Join) else None
    return select if isinstance(select, exp.Select) and select.args.get("joins") and is_plain_relation(node) else None


def _equalities(node: exp.Table, select: exp.Select) -> Iterator[tuple[str, str, str]]:
    """A row of the table counts only if its column equals that of another relation. These are the three names."""
    joins: list[exp.Join] = select.args["joins"]
    if not all(is_known_join(join) and join.side in ("", "LEFT") for join in joins):
        return
    binding = [join for join in joins if join.this is node or not join.side]
    conditions = where_of(select)
    if isinstance(node.parent, exp.Join) and node.parent.method == "ASOF":
        # The join chooses the nearest row by its own condition. Without that row, it would choose another one.
        binding = [node.parent]
        conditions = []
    conditions += [each for join in binding for each in conjuncts(join.args.get("on"))]
    for condition in conditions:
        sides = [condition.this, condition.expression]
        if isinstance(condition, exp.EQ) and all(isinstance(side, exp.Column) for side in sides):
            for own, other in (sides, sides[::-1]):
                if own.table.lower() == node.alias_or_name.lower():
                    yield own.name, other.table.lower(), other.name
    # After further joins, a name of USING could belong to several relations. In ASOF, the last name is no equality.
    if len(joins) == 1 and binding and not joins[0].method:
        partner = select.args["from_"].this if joins[0].this is node else joins[0].this
        for name in joins[0].args.get("using") or ():
            yield name.name, partner.alias_or_name.lower(), name.name

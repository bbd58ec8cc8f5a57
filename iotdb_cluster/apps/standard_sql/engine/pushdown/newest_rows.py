"""Recognizes queries that need only the newest row of each device."""

from collections.abc import Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    has_only,
    is_about_keys,
    is_scalar,
    own_columns,
    sort_key,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.limits import row_count_of
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import without_parentheses
from iotdb_cluster.types.precision import Precision


def needs_only_newest(select: exp.Select, table: Table) -> bool:
    """True if an older row of a device cannot be in the result."""
    if not _has_only_conditions_on_devices(select, table):
        return False
    if not has_only(select, "expressions", "from_", "where", "with_", "distinct", "order", "limit", "offset"):
        return False
    if not all(map(is_scalar, clauses_of(select))):
        return _keeps_first_row_numbers(select, table)
    order = select.args.get("order")
    if order is None or not _puts_newest_first(order.expressions, table, select):
        return False

    distinct = select.args.get("distinct")
    if distinct is not None:
        groups = distinct.args.get("on")
        return groups is not None and all(_is_key(sort_key(each, select), table) for each in groups.expressions)
    return row_count_of(select) == 1


def _has_only_conditions_on_devices(select: exp.Select, table: Table) -> bool:
    """True if WHERE keeps all rows of a device or none. It may compare tags with the columns of an outer query."""
    conditions = where_of(select)
    names = [table.column_named(each.name) for condition in conditions for each in own_columns(condition, select)]
    return all(map(is_scalar, conditions)) and all(name in table.keys for name in names)


def _keeps_first_row_numbers(select: exp.Select, table: Table) -> bool:
    """`SELECT ... FROM (SELECT *, row_number() OVER (PARTITION BY tag ORDER BY time DESC) AS n ...) WHERE n = 1`."""
    numbered = [item for item in select.expressions if not is_scalar(item)]
    if len(numbered) != 1 or not has_only(select, "expressions", "from_", "where"):
        return False
    name, window = numbered[0].alias.lower(), numbered[0].unalias()
    if not isinstance(window, exp.Window) or not isinstance(window.this, exp.RowNumber):
        return False
    if not has_only(window, "this", "partition_by", "order", "over") or not window.args.get("order"):
        return False
    if not all(is_about_keys(each, table) for each in window.args.get("partition_by") or ()):
        return False
    if not _puts_newest_first(window.args["order"].expressions, table, None):
        return False

    subquery = select.parent
    outer = subquery.parent.parent if isinstance(subquery, exp.Subquery) and subquery.parent else None
    if not isinstance(outer, exp.Select) or outer.args.get("joins") or outer.args["from_"].this is not subquery:
        return False
    assert subquery is not None
    is_unique = table.column_named(name) is None and select.named_selects.count(name) == 1
    if not is_unique or not has_only(subquery, "this", "alias") or subquery.alias_column_names:
        return False
    return any(
        isinstance(each, exp.EQ)
        and isinstance(each.this, exp.Column)
        and each.this.name.lower() == name
        and each.this.table.lower() in ("", subquery.alias.lower())
        and _is_one(each.expression)
        for each in where_of(outer)
    )


def _puts_newest_first(order: Sequence[exp.Ordered], table: Table, select: exp.Select | None) -> bool:
    """True if the order has only keys before the descending time. With `select`, it may name selected columns."""
    for number, ordered in enumerate(order, 1):
        value = sort_key(ordered.this, select) if select else without_parentheses(ordered.this)
        name = table.column_named(value.name) if isinstance(value, exp.Column) else None
        if table.is_time(name):
            # Rows of one microsecond have the same `time`, so further columns would choose among them.
            has_ties = name == TIME and table.precision is Precision.NS and number < len(order)
            return bool(ordered.args.get("desc")) and not has_ties
        if not _is_key(value, table):
            return False
    return False


def _is_key(node: exp.Expr | None, table: Table) -> bool:
    return node is not None and is_about_keys(node, table)


def _is_one(node: exp.Expr) -> bool:
    node = node.this if isinstance(node, exp.Cast) else node
    return isinstance(node, exp.Literal) and node.name == "1"

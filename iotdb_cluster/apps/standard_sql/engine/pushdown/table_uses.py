"""How a SELECT uses one of its tables. The rules that shrink a scan decide by that, whatever else it joins."""

from dataclasses import dataclass
from functools import cached_property

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    is_plain_relation,
    is_repeatable,
    joins_of,
    sorts_by_selected,
    using_names,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import is_nearest_partner, select_around
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import without_parentheses


@dataclass(frozen=True)
class TableUse:
    """One node of the tree that names a table."""

    node: exp.Table
    table: Table
    bindings: Bindings
    statement: Statement

    @cached_property
    def select(self) -> exp.Select:
        """Only for a use that `is_plain`."""
        select = select_around(self.node)
        assert select is not None
        return select

    @property
    def is_plain(self) -> bool:
        """True if the table keeps the names of its columns, and the joins treat each of its rows by itself."""
        if not is_plain_relation(self.node) or select_around(self.node) is None or is_nearest_partner(self.node):
            return False
        return not any(join.method == "NATURAL" for join in joins_of(self.select))

    @property
    def is_alone(self) -> bool:
        return not joins_of(self.select)

    def column_in(self, node: exp.Expr | None) -> str | None:
        """The listed name, if an expression is just a column of this table."""
        node = None if node is None else without_parentheses(node)
        is_own = isinstance(node, exp.Column) and self.bindings.relation_of(node) is self.node
        return self.table.column_named(node.name) if node is not None and is_own else None

    def owns(self, expression: exp.Expr) -> bool:
        """True if all columns of an expression belong to this table."""
        return all(self.bindings.relation_of(each) is self.node for each in expression.find_all(exp.Column))

    def columns_in(self, part: exp.Expr) -> list[tuple[exp.Column, str]] | None:
        """The columns in a part of the SELECT that may belong to this table, each with its listed name.

        None if the part can reach them without their names, or may treat two equal rows differently.
        """
        if _reaches_whole_rows(part, self.node, self.table) or not is_repeatable(part):
            return None
        columns = []
        for each in part.find_all(exp.Column):
            relation = self.bindings.relation_of(each)
            if relation is None and each.table and not each.is_star:
                return None
            name = self.table.column_named(each.name)
            # ORDER BY prefers a selected column, whose own expression counts where it is selected.
            is_selected = relation is None and sorts_by_selected(each)
            if name is not None and (relation is None or relation is self.node) and not is_selected:
                columns.append((each, name))
        return columns

    def depends_only_on_device(self, part: exp.Expr) -> bool:
        """True if a part of the SELECT has the same value for all rows of a device."""
        items = self._items_named_in(part)
        return all(map(self._names_only_keys, [part, *items])) and not any(map(self._items_named_in, items))

    def _names_only_keys(self, part: exp.Expr) -> bool:
        columns = self.columns_in(part)
        return columns is not None and all(name in self.table.keys for _, name in columns)

    def _items_named_in(self, part: exp.Expr) -> list[exp.Expr]:
        """The selected expressions whose aliases a part may use. DuckDB allows that in WHERE and in any expression."""
        columns = [each for each in part.find_all(exp.Column) if self.bindings.relation_of(each) is None]
        names = {each.name.lower() for each in columns}
        return [item.unalias() for item in self.select.expressions if item.alias.lower() in names]

    def joined_by_name(self) -> list[str]:
        """The columns that USING may compare."""
        names = [self.table.column_named(name) for join in joins_of(self.select) for name in using_names(join)]
        return [name for name in names if name is not None]


def needed_columns(node: exp.Table, table: Table) -> list[str]:
    """The columns whose names occur anywhere in the statement, or all if it can reach them without a name."""
    select = node.parent_select
    if select is None or not is_plain_relation(node) or _reaches_whole_rows(select, node, table):
        return list(table.schema.names)
    names = {identifier.name.lower() for identifier in node.root().find_all(exp.Identifier)}
    return [name for name in table.schema.names if name.lower() in names] or [TIME]


def _reaches_whole_rows(part: exp.Expr, node: exp.Table, table: Table) -> bool:
    name = node.alias_or_name.lower()
    select = node.parent_select
    is_in_parentheses = not isinstance(node.parent, exp.From | exp.Join) or node.parent.parent is not select
    for each in part.walk():
        if isinstance(each, exp.Columns | exp.PositionalColumn | exp.Pivot):
            return True
        if isinstance(each, exp.Join) and each.method == "NATURAL":
            return True
        is_bare = isinstance(each, exp.Column) and not each.table
        if is_bare and each.name.lower() == name and not table.column_named(name):
            return True
        if isinstance(each, exp.Star) and not isinstance(each.parent, exp.Count):
            qualifier = each.parent.table.lower() if isinstance(each.parent, exp.Column) else ""
            if qualifier == name or is_in_parentheses or (not qualifier and each.parent_select is select):
                return True
    return False

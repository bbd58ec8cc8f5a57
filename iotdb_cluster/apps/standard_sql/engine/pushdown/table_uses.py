"""Describes how a SELECT uses one of its tables.

The rules that shrink a scan decide on this basis, whatever else the SELECT joins.
"""

from dataclasses import dataclass
from functools import cached_property

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    is_plain_relation,
    is_repeatable,
    joins_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import is_nearest_partner, select_around
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, without_parentheses


@dataclass(frozen=True)
class TableUse:
    """One occurrence of a table in a query's tree."""

    node: exp.Table
    table: Table
    bindings: Bindings
    statement: Statement

    @cached_property
    def select(self) -> exp.Select:
        """The SELECT that reads the table. It may be accessed only if `is_plain` is true."""
        select = select_around(self.node)
        assert select is not None
        return select

    @property
    def is_plain(self) -> bool:
        """True if the table keeps its column names, has no clause such as TABLESAMPLE, and the joins are known to treat
        each of its rows independently."""
        node = self.node
        return is_plain_relation(node) and select_around(node) is not None and not is_nearest_partner(node)

    @property
    def is_alone(self) -> bool:
        return not joins_of(self.select)

    def column_in(self, node: exp.Expr | None) -> str | None:
        """Return the column's name as the table spells it if an expression is just a column of this occurrence of the
        table, or else None."""
        node = None if node is None else without_parentheses(node)
        is_own = isinstance(node, exp.Column) and self.bindings.relation_of(node) is self.node
        return self.table.column_named(node.name) if node is not None and is_own else None

    def owns(self, expression: exp.Expr) -> bool:
        """Tell whether all columns of an expression belong to this table."""
        return all(self.bindings.relation_of(each) is self.node for each in expression.find_all(exp.Column))

    def columns_in(self, part: exp.Expr) -> list[tuple[exp.Column, str]] | None:
        """Return this table's columns in a part of the SELECT, each with its name. A part is a clause or an expression.

        Returns None if the part reads all columns with a star, or may treat two equal rows differently.
        """
        columns = [each for each in find_all(part, exp.Column) if each.table == self.node.alias]
        if any(each.is_star for each in columns) or not is_repeatable(part):
            return None
        return [(each, each.name) for each in columns]

    def depends_only_on_device(self, part: exp.Expr) -> bool:
        """Tell whether a part of the SELECT has the same value for all rows of a device."""
        columns = self.columns_in(part)
        return columns is not None and all(name in self.table.keys for _, name in columns)


def needed_columns(node: exp.Table, table: Table) -> list[str]:
    """Return the table's columns that the statement reads, or all of them if the table has renamed columns or a clause
    such as TABLESAMPLE. A scan needs at least one column, to count its rows."""
    select = node.parent_select
    assert select is not None
    columns = [each for each in find_all(select, exp.Column) if each.table == node.alias]
    if not is_plain_relation(node) or any(each.is_star for each in columns):
        return list(table.schema.names)
    names = {each.name for each in columns}
    return [name for name in table.schema.names if name in names] or [TIME]

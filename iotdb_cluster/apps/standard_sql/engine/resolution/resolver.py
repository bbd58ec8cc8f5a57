"""The single pass that resolves a statement's names. It visits each query, and the clauses of each in order."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.relations import parts_of
from iotdb_cluster.apps.standard_sql.engine.resolution.from_clause import FromClause, renamed
from iotdb_cluster.apps.standard_sql.engine.resolution.keys import (
    SelectKeys,
    number_repeated_items,
    resolve_order_of_union,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumn, NamedColumns
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import NO_NAMES
from iotdb_cluster.apps.standard_sql.engine.resolution.references import resolve_expression
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import FindTable, Resolution, Scope
from iotdb_cluster.apps.standard_sql.engine.resolution.select_list import SelectList
from iotdb_cluster.apps.standard_sql.engine.resolution.unused_columns import drop_unused_columns
from iotdb_cluster.apps.standard_sql.engine.resolution.with_names import resolve_with_names

_WITH_OWN_RULES = ("with_", "from_", "joins", "expressions", "group", "distinct", "order", "having", "qualify")
"""The clauses of a SELECT that have their own resolution rules. The other clauses are plain expressions."""


def resolve_names(tree: exp.Expr, find_table: FindTable) -> bool:
    """Resolve a tree in place. Returns False if a name is left to DuckDB. Raises `PgError` for mistakes such as
    an ambiguous name, or a column of USING that does not exist."""
    resolve_with_names(tree, find_table)
    resolver = _Resolver(find_table)
    resolver.query(tree, None, is_result=True)
    if resolver.resolution.is_complete and resolver.resolution.has_inner_star:
        drop_unused_columns(tree)
    return resolver.resolution.is_complete


class _Resolver:
    def __init__(self, find_table: FindTable) -> None:
        self.resolution = Resolution(find_table, self.query)

    def query(self, node: exp.Expr, outer: Scope | None, *, is_result: bool = False) -> NamedColumns | None:
        """Resolve a query and return its columns, or None if they are unknown.

        `is_result` means that these columns name the result of the whole statement.
        """
        for cte in node.ctes if isinstance(node, exp.Query) else ():
            self._note_columns(cte, self.query(cte.this, outer))
        if isinstance(node, exp.Select):
            return self._select(node, outer, is_result=is_result)
        for clause in filter(None, map(node.args.get, ("limit", "offset"))):
            resolve_expression(clause, Scope(NO_NAMES, outer), self.resolution)
        if isinstance(node, exp.SetOperation):
            return self._set_operation(node, outer, is_result=is_result)
        if isinstance(node, exp.Subquery):
            return self._in_parentheses(node, outer, is_result=is_result)
        if isinstance(node, exp.Values):
            return self._values(node, outer)
        self.resolution.is_complete = False
        return None

    def _note_columns(self, cte: exp.Expr, columns: NamedColumns | None) -> None:
        if id(cte) not in self.resolution.with_columns:
            self.resolution.with_columns[id(cte)] = renamed(columns, cte.args["alias"])

    def _select(self, select: exp.Select, outer: Scope | None, *, is_result: bool) -> NamedColumns | None:
        names = FromClause(self.resolution, outer).resolve(select)
        items = SelectList(select, Scope(names, outer), self.resolution)
        columns = items.resolve(is_result=is_result)
        scope = Scope(names, outer, selected=items.selected)
        for clause in list(select.iter_expressions()):
            if clause.arg_key not in _WITH_OWN_RULES:
                resolve_expression(clause, scope, self.resolution)
        SelectKeys(select, scope, columns, self.resolution).resolve()
        return columns

    def _set_operation(self, node: exp.SetOperation, outer: Scope | None, *, is_result: bool) -> NamedColumns | None:
        first, *others = parts_of(node)
        order = node.args.get("order")
        is_by_name = any(part.parent is not None and part.parent.args.get("by_name") for part in others)
        if order is not None and not is_by_name:
            number_repeated_items(order, [first, *others])
        first_columns = self.query(first, outer, is_result=is_result)
        columns = None
        if first_columns is not None and not is_by_name:
            # Another part may widen a type.
            columns = NamedColumns([column._replace(type=None) for column in first_columns.all])
        owner = node.parent
        while isinstance(owner, exp.Subquery):
            owner = owner.parent
        if isinstance(owner, exp.CTE):
            # The other parts of a recursive query read these columns.
            self._note_columns(owner, columns)
        other_columns = [self.query(part, outer) for part in others]
        if order is not None:
            resolve_order_of_union(order, [columns, *other_columns], self.resolution)
        self.resolution.is_complete &= columns is not None
        return columns

    def _in_parentheses(self, node: exp.Subquery, outer: Scope | None, *, is_result: bool) -> NamedColumns | None:
        """Resolve a query in parentheses. As in PostgreSQL, an ORDER BY after them belongs to the query inside,
        unless that query has its own."""
        order = node.args.get("order")
        if order is not None and isinstance(node.this, exp.Query) and not node.this.args.get("order"):
            node.set("order", None)
            node.this.set("order", order)
        columns = self.query(node.this, outer, is_result=is_result)
        if node.args.get("order"):
            resolve_order_of_union(node.args["order"], [columns], self.resolution)
        return columns

    def _values(self, node: exp.Values, outer: Scope | None) -> NamedColumns:
        for row in node.expressions:
            resolve_expression(row, Scope(NO_NAMES, outer), self.resolution)
        names = [f"column{number}" for number, _ in enumerate(node.expressions[0].expressions, 1)]
        return NamedColumns([NamedColumn(name, name) for name in names])

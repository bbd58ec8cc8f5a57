"""Resolves the items of a SELECT, writes out its stars, and names its columns."""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.column_names import NO_NAME
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import (
    NamedColumn,
    NamedColumns,
    Spelling,
    with_unique_keys,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import Namespace, Relation, Value
from iotdb_cluster.apps.standard_sql.engine.resolution.references import (
    relation_before,
    resolve_column,
    resolve_expression,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution, Scope, Selected, written_name
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import has_only, identifier, without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState


class SelectList:
    """Resolves the select list of one SELECT. An item sees the aliases of the items before it."""

    def __init__(self, select: exp.Select, scope: Scope, resolution: Resolution) -> None:
        self.selected: list[Selected] = []
        self.is_known = True
        """False if a selected item stands for columns that only DuckDB knows. The positions of the selected columns are
        then unknown, too."""
        self._select = select
        self._scope = scope._replace(selected=self.selected)
        self._resolution = resolution
        self._unknown: set[int] = set()

    def resolve(self, *, is_result: bool) -> NamedColumns | None:
        """Resolve the items and return the columns, or None if they are unknown.

        Columns with equal names are given unique ones, unless they are the columns of the statement's result
        (`is_result`). If the result is a star that `_keeps_star` leaves unexpanded, no columns are listed."""
        if is_result and self._keeps_star():
            return NamedColumns([])
        for item in list(self._select.expressions):
            value = without_parentheses(item.unalias())
            if _is_star(value):
                self._add_star(value)
                self._resolution.has_inner_star |= not is_result
            else:
                self._add_item(item)
        named = [item.column for item in self.selected]
        columns = NamedColumns(named) if is_result else with_unique_keys(named)
        items = []
        for item, column in zip(self.selected, columns.all, strict=True):
            is_unknown = item.position in self._unknown
            items.append(item.value if is_unknown else _with_name(item.value, column.name if is_result else column.key))
        self._select.set("expressions", items)
        self._resolution.is_complete &= self.is_known
        return columns if self.is_known else None

    def _keeps_star(self) -> bool:
        """Rewrite an outermost `SELECT *` of a single table as `table.*`, and return True if that was possible.

        The star is not expanded, because a table may have thousands of columns, and this query needs none of their
        names.
        """
        select = self._select
        table = self._scope.names
        if not isinstance(table, Relation) or not isinstance(table.table, Table):
            return False
        if select.parent is not None or select.args.get("group") or select.expressions != [exp.Star()]:
            return False
        select.set("expressions", [exp.Column(this=exp.Star(), table=identifier(table.alias))])
        return True

    def _add(self, column: NamedColumn, value: exp.Expr, *, has_alias: bool = False) -> None:
        self.selected.append(Selected(column, value, len(self.selected) + 1, has_alias))

    def _add_unknown(self, item: exp.Expr) -> None:
        self._add(NamedColumn(NO_NAME, NO_NAME), item)
        self._unknown.add(len(self.selected))
        self.is_known = False

    def _add_item(self, item: exp.Expr) -> None:
        # The holder keeps the SELECT as its parent, but is not in its list. So a replacement costs no search.
        holder = exp.Paren(this=item.unalias())
        holder.parent = self._select
        original = holder.this
        value = None
        if isinstance(original, exp.Column):
            value = resolve_column(original, self._scope, self._resolution)
        else:
            resolve_expression(original, self._scope, self._resolution)
        kind = None if value is None else value.column.type
        if not self._resolution.is_complete and _stands_for_several(holder.this):
            self._add_unknown(exp.Alias(this=holder.this, alias=item.args["alias"]) if item.alias else holder.this)
        elif isinstance(item, exp.Alias):
            self._add(NamedColumn(item.alias, item.alias, kind), holder.this, has_alias=True)
        elif value is not None:
            self._add(_selected_by_name(value.column, original.name), holder.this)
        else:
            name = original.name if isinstance(original, exp.Column) else NO_NAME
            self._add(NamedColumn(name, name), holder.this)

    def _add_star(self, item: exp.Expr) -> None:
        names: Namespace | None = self._scope.names
        star = item
        if isinstance(item, exp.Column):
            star = item.this
            names = relation_before(item, self._scope, self._resolution)
            if names is not None:
                item = exp.Column(this=star, table=identifier(names.alias))
        if names is None or not names.is_known or not names.relations:
            self._add_unknown(item)
        elif has_only(star):
            for value in names.values():
                self._add(value.column, value.expression())
        elif has_only(star, "except_", "replace", "rename"):
            self._add_changed_star(star, names)
        else:
            self._add_unknown(item)

    def _add_changed_star(self, star: exp.Expr, names: Namespace) -> None:
        """Expand a star with DuckDB's modifiers: `* EXCLUDE (a) REPLACE (b + 1 AS b) RENAME (c AS d)`."""
        excluded = {value for name in star.args.get("except_") or () for value in self._values_named(name, names)}
        replaced = dict(self._changes(star.args.get("replace") or (), names, by="alias"))
        renamed = dict(self._changes(star.args.get("rename") or (), names, by="this"))
        for value in names.values():
            if value in replaced:
                self._add_item(replaced[value].copy())
            elif value in renamed:
                name = renamed[value].alias
                self._add(NamedColumn(name, name, value.column.type), value.expression(), has_alias=True)
            elif value not in excluded:
                self._add(value.column, value.expression())

    def _changes(self, changes: Sequence[exp.Expr], names: Namespace, *, by: str) -> Iterator[tuple[Value, exp.Expr]]:
        for change in changes:
            for value in self._values_named(change.args.get(by) or change, names):
                yield value, change

    def _values_named(self, name: exp.Expr, names: Namespace) -> list[Value]:
        if isinstance(name, exp.Column) and name.table:
            names = relation_before(name, self._scope, self._resolution) or names
        written = written_name(name.this if isinstance(name, exp.Column) else name)
        for spelling in Spelling:
            if values := names.find(written, spelling):
                return values
        raise PgError(SqlState.UNDEFINED_COLUMN, f'column "{written.text}" does not exist')


def _is_star(item: exp.Expr) -> bool:
    return isinstance(item, exp.Star | exp.Column) and item.is_star


def _stands_for_several(value: exp.Expr) -> bool:
    """Tell whether a selected item stands for several columns, because it contains DuckDB's `COLUMNS(...)`."""
    return not isinstance(value, exp.Column) and value.find(exp.Columns) is not None


def _selected_by_name(column: NamedColumn, written: str) -> NamedColumn:
    """Return the result column for a column that is selected by name.

    The result column has the name that the catalog shows for the table's column. But if the query uses a second name,
    such as `temp__number` where names of series collide or `col0` for VALUES, the result column has that name."""
    if written.lower() == column.duckdb_name:
        return NamedColumn(column.duckdb_name, column.duckdb_name)
    if column.table_names is None or written.lower() not in column.table_names.contested:
        return column._replace(table_names=None)
    name = column.name if column.name.lower() == written.lower() else written
    return NamedColumn(name, name, column.type)


def _with_name(value: exp.Expr, name: str) -> exp.Expr:
    if isinstance(value, exp.Column) and value.name == name:
        return value
    return exp.Alias(this=value, alias=identifier(name))

"""Resolves ORDER BY, GROUP BY and DISTINCT ON, where a name may also mean a selected column.

That holds only for a name that is a whole key. ORDER BY and DISTINCT ON prefer the selected column, and GROUP BY the
column of a table. Inside an expression, and in HAVING, the column of a table comes first, unless grouping or DISTINCT
has made that column unavailable.
"""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import is_aggregate
from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.resolution.computed_keys import add_equal_keys, give_columns_to_keys
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumns, Spelling
from iotdb_cluster.apps.standard_sql.engine.resolution.references import (
    put_selected,
    resolve_as_column,
    resolve_expression,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution, Scope, Selected, written_name
from iotdb_cluster.apps.standard_sql.engine.resolution.whole_rows import structure_behind
from iotdb_cluster.apps.standard_sql.engine.templates import without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_LISTS_OF_KEYS = (exp.Group, exp.Tuple, exp.Rollup, exp.Cube, exp.GroupingSets)


class SelectKeys:
    """Resolves the sort and group keys of one SELECT, whose select list is already resolved.

    `columns` are the columns of its result, if they are known.
    """

    def __init__(self, select: exp.Select, scope: Scope, columns: NamedColumns | None, resolution: Resolution) -> None:
        self._select = select
        self._scope = scope
        self._columns = columns
        self._resolution = resolution

    def resolve(self) -> None:
        """Resolve GROUP BY, ORDER BY and DISTINCT ON, as well as HAVING and QUALIFY."""
        for key in list(_group_keys(self._select.args.get("group"))):
            self._resolve_key(key, self._scope, prefers_selected=False)
        shadowed: list[tuple[exp.Expr, Selected]] = []
        scope = self._scope._replace(shadowed=shadowed)
        for key in sort_keys(self._select):
            self._resolve_key(key, scope, prefers_selected=True)
        for clause in filter(None, map(self._select.args.get, ("having", "qualify"))):
            resolve_expression(clause, scope, self._resolution)
        refused = [(use, item) for use, item in shadowed if self._is_gone(use)]
        for use, item in refused:
            if any(key is use for key in sort_keys(self._select)) and self._columns is not None:
                use.replace(exp.Literal.number(item.position))
            else:
                put_selected(use, item, self._resolution, is_in_subquery=use.parent_select is not self._select)
        self._sort_rows_by_members()
        if self._columns is not None and self._select.args.get("from_"):
            items = [item.value for item in self._scope.selected]
            add_equal_keys(self._select, self._keys_of_groups(items))
            give_columns_to_keys(self._select, self._keys_of_groups(items), self._resolution)

    def _keys_of_groups(self, items: Sequence[exp.Expr]) -> list[exp.Expr]:
        return list(map(without_parentheses, self._grouped_values(items)))

    def _sort_rows_by_members(self) -> None:
        items = self._scope.selected if self._columns is not None else ()
        for key in sort_keys(self._select):
            is_position = key.is_int and 1 <= int(key.to_py()) <= len(items)
            if is_position and (row := structure_behind(items[int(key.to_py()) - 1].value)) is not None:
                key.replace(exp.AnyValue(this=row) if self._has_groups() else row)

    def _resolve_key(self, key: exp.Expr, scope: Scope, *, prefers_selected: bool) -> None:
        if not isinstance(key, exp.Column) or key.table:
            resolve_expression(key, scope, self._resolution)
            return
        written = written_name(key.this)
        if self._columns is None:
            if scope.aliased(written) is None:
                resolve_expression(key, scope, self._resolution)
            return
        for spelling in Spelling:
            is_own_column = not prefers_selected and scope.names.find(written, spelling)
            if not is_own_column and (position := self._position_of(written, spelling)) is not None:
                key.replace(exp.Literal.number(position))
                return
            if resolve_as_column(key, scope, spelling) is not None:
                return
        resolve_expression(key, scope, self._resolution)

    def _position_of(self, written: Written, spelling: Spelling) -> int | None:
        """Return the position of the selected column with this name, or None.

        Positions count from 1. In `SELECT *, x + 1 AS x`, the alias wins over the column of the same name, although
        PostgreSQL would refuse the name as ambiguous."""
        assert self._columns is not None
        items = [self._scope.selected[at] for at in self._columns.find(written, spelling)]
        items = [item for item in items if item.has_alias] or items
        if any(item.value != items[0].value for item in items[1:]):
            text = f'"{written.text}" is ambiguous, because several selected columns have this name: use AS'
            raise PgError(SqlState.AMBIGUOUS_COLUMN, text)
        return items[0].position if items else None

    def _is_gone(self, use: exp.Expr) -> bool:
        """Tell whether grouping or DISTINCT has merged the rows, so that PostgreSQL would refuse this use of a column.

        The name then means the alias, as in `SELECT avg(t) AS t ... HAVING t > 5`.
        """
        select = self._select
        around = [use]
        while (parent := around[-1].parent) is not select and parent is not None:
            around.append(parent)
        parts = [_plain(part) for part in around[:-1]]
        items = [item.value for item in self._scope.selected]
        distinct = select.args.get("distinct")
        is_distinct_order = distinct is not None and not distinct.args.get("on") and around[-1].arg_key == "order"
        if is_distinct_order and not any(_plain(item) in parts for item in items):
            return True
        if any(map(is_aggregate, around)) or not self._has_groups():
            return False
        return not any(_plain(key) in parts for key in self._grouped_values(items))

    def _has_groups(self) -> bool:
        select = self._select
        if select.args.get("group") or select.args.get("having"):
            return True
        parts = [part for item in select.expressions for part in item.walk()]
        return any(is_aggregate(part) and part.parent_select is select for part in parts)

    def _grouped_values(self, items: Sequence[exp.Expr]) -> Iterator[exp.Expr]:
        group = self._select.args.get("group")
        if group is not None and group.args.get("all"):
            yield from items
        for key in _group_keys(group):
            is_position = key.is_int and 1 <= int(key.to_py()) <= len(items)
            yield items[int(key.to_py()) - 1] if is_position else key


def sort_keys(select: exp.Expr) -> list[exp.Expr]:
    """Return the keys of ORDER BY and DISTINCT ON."""
    order = select.args.get("order")
    distinct = select.args.get("distinct")
    keys = [ordered.this for ordered in order.expressions] if order else []
    if distinct is not None and (groups := distinct.args.get("on")) is not None:
        keys += groups.expressions
    return list(map(without_parentheses, keys))


def resolve_order_of_union(order: exp.Expr, parts: Sequence[NamedColumns | None], resolution: Resolution) -> None:
    """Replace the keys in the ORDER BY of a UNION that name a result column with positions. Other names are left to
    DuckDB.

    `parts` has the columns of each query that the UNION combines. PostgreSQL knows only the names in the first query,
    but as in DuckDB, those of the other queries are found too."""
    for key in [without_parentheses(ordered.this) for ordered in order.expressions]:
        if isinstance(key, exp.Column) and (positions := _positions_in(parts, written_name(key.this))):
            key.replace(exp.Literal.number(positions[0] + 1))
        elif key.find(exp.Column, exp.Query) is not None:
            resolution.is_complete = False


def number_repeated_items(order: exp.Expr, queries: Sequence[exp.Expr]) -> None:
    """Replace each sort key of a UNION that repeats a selected expression, as DuckDB allows, with its position.

    Constants and the plain names of result columns stay, and operands with a star are not searched. Call this before
    the names in `queries`, the operands of the UNION, are resolved."""
    selects = [query.unnest() for query in queries]
    lists = [select.expressions for select in selects if isinstance(select, exp.Select) and not select.is_star]
    names = {item.alias_or_name.lower() for items in lists for item in items}
    for key in [without_parentheses(ordered.this) for ordered in order.expressions]:
        is_name = isinstance(key, exp.Column) and not key.table and key.name.lower() in names
        if is_name or isinstance(key, exp.Literal):
            continue
        positions = [at for items in lists for at, item in enumerate(items, 1) if item.unalias() == key]
        if positions:
            key.replace(exp.Literal.number(positions[0]))


def _positions_in(parts: Sequence[NamedColumns | None], written: Written) -> list[int]:
    for columns in parts:
        if columns is None:
            return []
        for spelling in Spelling:
            if positions := columns.find(written, spelling):
                return positions
    return []


def _group_keys(node: exp.Expr | None) -> Iterator[exp.Expr]:
    for part in node.iter_expressions() if node is not None else ():
        key = without_parentheses(part)
        yield from _group_keys(key) if isinstance(key, _LISTS_OF_KEYS) else [key]


def _plain(node: exp.Expr) -> exp.Expr:
    """Return a copy of an expression without parentheses, for comparing it with others."""
    holder = exp.Paren(this=node.copy())
    for paren in list(holder.this.find_all(exp.Paren)):
        paren.replace(paren.this)
    plain: exp.Expr = holder.this
    return plain

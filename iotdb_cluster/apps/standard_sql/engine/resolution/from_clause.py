"""Resolves the FROM of a SELECT: gives each relation its alias, and finds the names that the rest can use."""

from collections.abc import Sequence

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.relations import (
    cte_of,
    holds_relations,
    is_comma,
    table_function_name,
    table_function_of,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import (
    NamedColumn,
    NamedColumns,
    columns_of_schema,
    with_unique_keys,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import (
    NO_NAMES,
    VIEW_SCHEMA,
    Namespace,
    Relation,
    side_by_side,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.references import resolve_expression
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution, Scope
from iotdb_cluster.apps.standard_sql.engine.resolution.using import join_by_names
from iotdb_cluster.apps.standard_sql.engine.schemas import UserTable
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import identifier
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState


class FromClause:
    """Resolves the FROM of one SELECT.

    In its methods, `earlier` holds the relations to the left, which LATERAL makes visible.
    """

    def __init__(self, resolution: Resolution, outer: Scope | None) -> None:
        self._resolution = resolution
        self._outer = outer

    def resolve(self, select: exp.Select) -> Namespace:
        clause = select.args.get("from_")
        if clause is None:
            return NO_NAMES
        first = self._with_own_joins(clause.this, NO_NAMES)
        return self._joined(first, select.args.get("joins") or [], NO_NAMES)

    def _with_own_joins(self, node: exp.Expr, earlier: Namespace) -> Namespace:
        """Resolve a relation with the joins attached to it.

        Inside parentheses, sqlglot attaches the joins to the first relation.
        """
        joins = list(node.args.get("joins") or [])
        return self._joined(self._one(node, earlier), joins, earlier)

    def _joined(self, first: Namespace, joins: Sequence[exp.Join], earlier: Namespace) -> Namespace:
        """Resolve a sequence of joins, and return the names that they offer.

        A comma binds less tightly than JOIN, so the left side of a join begins after the last comma.
        """
        before_comma: Namespace = NO_NAMES
        left = first
        for join in joins:
            right = self._with_own_joins(join.this, side_by_side(earlier, before_comma, left))
            if is_comma(join):
                before_comma = side_by_side(before_comma, left)
                left = right
                continue
            both = side_by_side(left, right)
            if (condition := join.args.get("on")) is not None:
                scope = Scope(both, self._outer, neighbours=side_by_side(earlier, before_comma))
                resolve_expression(condition, scope, self._resolution)
            if join.args.get("using") or join.method == "NATURAL":
                both = join_by_names(join, left, right, self._resolution)
            if join.kind not in ("SEMI", "ANTI"):
                left = both
        return side_by_side(before_comma, left)

    def _one(self, node: exp.Expr, earlier: Namespace) -> Namespace:
        if holds_relations(node) and not node.alias:
            return self._with_own_joins(node.this, earlier)
        name = node.alias or _own_name(node)
        table = self._table_of(node)
        columns = self._columns_of(node, name, table, earlier)
        if node.args.get("pivots"):
            # The alias of such a relation does not name its result.
            self._resolution.is_complete = False
            return Relation(name, name, node, None)
        alias = node.args.get("alias") or exp.TableAlias()
        relation = Relation(name, self._resolution.new_alias(name), node, renamed(columns, alias), table)
        alias.set("this", identifier(relation.alias))
        node.set("alias", alias)
        if isinstance(table, Table) and relation.columns is not None:
            relation.presence_key = relation.columns.all[0].key
        self._resolution.is_complete &= relation.is_known
        return relation

    def _table_of(self, node: exp.Expr) -> UserTable | pa.Table | None:
        if not isinstance(node, exp.Table) or not isinstance(node.this, exp.Identifier) or cte_of(node) is not None:
            return None
        return self._resolution.find_table(node)

    def _columns_of(
        self, node: exp.Expr, name: str, table: UserTable | pa.Table | None, earlier: Namespace
    ) -> NamedColumns | None:
        """Resolve the contents of a relation, and return its columns as they are before its alias renames them."""
        if table is not None:
            return table.named_columns if isinstance(table, UserTable) else columns_of_schema(table.schema)
        if isinstance(node, exp.Table) and isinstance(node.this, exp.Identifier):
            return self._resolution.with_columns.get(id(cte_of(node)))
        function = table_function_of(node)
        if function is not None:
            for argument in list(function.iter_expressions()):
                if argument.arg_key not in ("alias", "offset", "joins"):
                    resolve_expression(argument, Scope(earlier, self._outer), self._resolution)
            return _columns_of_function(node, function, name)
        if node.meta_get(VIEW_SCHEMA):
            scope = Scope(NO_NAMES, None)
        elif isinstance(node, exp.Lateral):
            scope = Scope(earlier, self._outer)
        else:
            scope = Scope(NO_NAMES, self._outer, neighbours=earlier)
        if holds_relations(node):
            _select_all_of_join(node)
        query = node if isinstance(node, exp.Values) else node.this
        columns = self._resolution.resolve_query(query, scope)
        if isinstance(query.unnest(), exp.Values) and columns is not None:
            return _columns_of_values(node, columns)
        return columns


def renamed(columns: NamedColumns | None, alias: exp.Expr) -> NamedColumns | None:
    """Return the columns under the names that an alias such as `t(a, b)` lists.

    If the alias lists any names, it is changed in place to list a unique name for every column."""
    names = [name.name for name in alias.args.get("columns") or ()]
    if columns is None or not names:
        return columns
    if len(names) > len(columns.all) and not isinstance(alias.parent, exp.CTE):
        text = f'table "{alias.name}" has {len(columns.all)} columns available but {len(names)} columns specified'
        raise PgError(SqlState.SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION, text)
    first = [
        NamedColumn(name, name, column.type, duckdb_name=column.duckdb_name if name == column.name else "")
        for name, column in zip(names, columns.all, strict=False)
    ]
    keyed = with_unique_keys([*first, *columns.all[len(names) :]])
    alias.set("columns", [identifier(column.key) for column in keyed.all])
    return keyed


def _own_name(node: exp.Expr) -> str:
    if (function := table_function_of(node)) is not None:
        return table_function_name(function) or "function"
    return node.name if isinstance(node, exp.Table) and isinstance(node.this, exp.Identifier) else "unnamed_subquery"


def _columns_of_values(node: exp.Expr, columns: NamedColumns) -> NamedColumns:
    """Return the columns of VALUES. Those that the alias does not name can be called both by PostgreSQL's name
    (`column1`) and by DuckDB's (`col0`)."""
    listed_count = len(node.alias_column_names)
    if not listed_count:
        _set_column_names(node, [column.key for column in columns.all])
    with_both = [column._replace(duckdb_name=f"col{at}") for at, column in enumerate(columns.all)]
    return NamedColumns([*columns.all[:listed_count], *with_both[listed_count:]])


def _columns_of_function(node: exp.Expr, function: exp.Expr, name: str) -> NamedColumns | None:
    """Return the columns of a function in FROM, or None for a function that will be refused.

    The column with the function's values gets `name`, the name of the relation."""
    if table_function_name(function) is None:
        return None
    position = function.args.get("offset")
    listed = node.alias_column_names
    if isinstance(position, exp.Expr):
        # sqlglot has taken the last name of the alias for this column.
        listed = [*listed, position.name]
        function.set("offset", True)
    defaults = [name, "ordinality"] if position or node.args.get("ordinality") else [name]
    _set_column_names(node, [*listed, *defaults[len(listed) :]])
    return NamedColumns([NamedColumn(each, each) for each in defaults])


def _set_column_names(node: exp.Expr, names: Sequence[str]) -> None:
    alias = node.args.get("alias") or exp.TableAlias()
    alias.set("columns", [identifier(name) for name in names])
    node.set("alias", alias)


def _select_all_of_join(subquery: exp.Expr) -> None:
    """Rewrite `(a JOIN b) AS j` as `(SELECT * FROM a JOIN b) AS j`, which hides both tables in the same way."""
    first = subquery.this
    joins = first.args.get("joins")
    first.set("joins", None)
    subquery.set("this", exp.Select(expressions=[exp.Star()], from_=exp.From(this=first), joins=joins))

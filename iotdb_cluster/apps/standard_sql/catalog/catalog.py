"""Adds the catalog's tables and functions to the engine of a connection."""

from collections.abc import Callable, Mapping

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.backends import Backend, Backends
from iotdb_cluster.apps.standard_sql.catalog import information_schema, pg_catalog
from iotdb_cluster.apps.standard_sql.catalog.activity import SIGNALS, Signals
from iotdb_cluster.apps.standard_sql.catalog.casts import rewritten_cast
from iotdb_cluster.apps.standard_sql.catalog.context import Context
from iotdb_cluster.apps.standard_sql.catalog.functions import rewritten_call
from iotdb_cluster.apps.standard_sql.catalog.names import INFORMATION_SCHEMA, PG_CATALOG
from iotdb_cluster.apps.standard_sql.catalog.relation import Relation
from iotdb_cluster.apps.standard_sql.engine import Engine
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.templates import cast, filled, function_name, rewritten
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_BYTE_ORDER_COLLATIONS = ("default", "c", "posix")


class Catalog:
    """The engine `Extension` that emulates PostgreSQL's catalog. `variables` returns the session's variables."""

    def __init__(
        self, engine: Engine, backend: Backend, backends: Backends, variables: Callable[[], Mapping[str, str]]
    ) -> None:
        self._context = Context(engine, backend, backends, variables)
        self._signals = Signals(self._context)

    def rewrite(self, tree: exp.Expr) -> exp.Expr:
        # Queries for indexes, keys and policies use many rare functions. They need none if they can find no row.
        for query in list(tree.find_all(exp.Select)):
            if _finds_no_row(query):
                _make_empty(query)
        _adapt_type_lookup(tree)
        return rewritten(tree, self._rewritten_node)

    def has_table(self, schema: str | None, name: str) -> bool:
        return _relation_named(schema, name) is not None

    def table(self, schema: str | None, name: str) -> pa.Table | None:
        relation = _relation_named(schema, name)
        return None if relation is None else relation.table(self._context)

    def _rewritten_node(self, node: exp.Expr) -> exp.Expr:
        if isinstance(node, exp.Cast):
            return rewritten_cast(node, self._context)
        if _is_function_as_oid(node):
            return filled("(SELECT pg_oid FROM pg_proc AS functions(pg_oid, pg_name) WHERE pg_name = _0)", node)
        if isinstance(node, exp.Collate) and node.expression.name.lower() in _BYTE_ORDER_COLLATIONS:
            return exp.paren(node.this, copy=False)
        if function_name(node) == "pg_get_keywords" and isinstance(node.parent, exp.Table):
            return exp.to_identifier(pg_catalog.KEYWORD_TABLE)
        if function_name(node) in SIGNALS:
            # The engine may run parts of a query on data in advance, even for EXPLAIN.
            if not reads_only_catalog(node.root()):
                text = f"a query with {function_name(node)} can only read the catalog, such as pg_stat_activity"
                raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
            return self._signals.rewritten_call(node)
        return rewritten_call(node, self._context)


def reads_only_catalog(tree: exp.Expr) -> bool:
    """Tell whether a query reads only the catalog, and uses no `generate_series`, recursion or `pg_sleep`.

    Such a query reads no stored data, and is usually quick.
    """
    for node in tree.walk():
        if isinstance(node, exp.Table) and _relation_named(node.db or None, node.name) is None and not cte_of(node):
            return False
        if isinstance(node, exp.GenerateSeries) or node.args.get("recursive") or function_name(node) == "pg_sleep":
            return False
    return True


def _is_function_as_oid(node: exp.Expr) -> bool:
    """Tell whether a node is a column of function names that the query compares as an oid.

    Examples are `typreceive` in `typreceive != 0` and in `pg_proc.oid = typreceive`.
    """
    if not isinstance(node, exp.Column) or node.name not in pg_catalog.FUNCTION_COLUMNS:
        return False
    sides = node.parent.iter_expressions() if isinstance(node.parent, exp.EQ | exp.NEQ) else ()
    return any(each.is_number or each.name == "oid" for each in sides)


def _relation_named(schema: str | None, name: str) -> Relation | None:
    """Return the catalog table with this name, if any. As in PostgreSQL, `pg_catalog` comes before the search path."""
    if schema in (None, PG_CATALOG):
        return pg_catalog.RELATIONS.get(name)
    return information_schema.RELATIONS.get(name) if schema == INFORMATION_SCHEMA else None


def _finds_no_row(node: exp.Expr) -> bool:
    """Tell whether a query or table is sure to return no rows, because it requires a row from a catalog table that is
    always empty here, such as `pg_index`.

    The answer is wrongly True for a grouping with a grand total, such as ROLLUP, which gives a row even without input.
    """
    if isinstance(node, exp.Subquery):
        return _finds_no_row(node.this)
    if isinstance(node, exp.Table):
        relation = _relation_named(node.db or None, node.name)
        return relation is not None and relation.is_always_empty and cte_of(node) is None
    if not isinstance(node, exp.Select) or not node.args.get("from_"):
        return False
    joins = node.args.get("joins") or []
    has_aggregate = any(each.parent_select is node for each in node.find_all(exp.AggFunc))
    if (has_aggregate and not node.args.get("group")) or any(join.side in ("RIGHT", "FULL") for join in joins):
        return False
    required = [node.args["from_"].this, *(join.this for join in joins if not join.side)]
    return any(map(_finds_no_row, required))


def _make_empty(query: exp.Select) -> None:
    """Rewrite a query in place so that it selects nulls under the same column names, and returns no rows.

    A subquery stays unchanged, because the columns would lose their types. So does `SELECT *`."""
    outer = query.parent
    while isinstance(outer, exp.SetOperation):
        outer = outer.parent
    if outer is not None or query.is_star:
        return
    # In a union, a plain null leaves the type to the other queries.
    null = exp.Null() if query.parent else cast(exp.Null(), "TEXT")
    columns = [exp.alias_(null, name, quoted=True) for name in query.named_selects]
    for clause in list(query.args):
        query.set(clause, None)
    query.set("expressions", columns)
    query.set("where", exp.Where(this=exp.false()))


def _adapt_type_lookup(tree: exp.Expr) -> None:
    """Adapt the query with which asyncpg looks up types, so that its `oid[]` column becomes `text[]`.

    asyncpg runs this query for each array type except `text[]` and `oid[]`. Our oids are integers, so the result would
    make it look up `integer[]` endlessly. The column is always null here.
    """
    if isinstance(tree, exp.Select) and [cte.alias for cte in tree.ctes] == ["typeinfo_tree"]:
        as_texts = exp.alias_(cast(exp.column("attrtypoids"), "TEXT[]"), "attrtypoids")
        for star in (item for item in tree.expressions if isinstance(item, exp.Star)):
            star.set("replace", [as_texts.copy()])

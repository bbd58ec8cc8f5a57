"""Puts the query of each view in the place of its name, and prepares the text of a new view for storing.

The rest of the engine then sees the query as if it was written out, so it has the same pushdown, and reads with the
rights of whoever runs it. A stored text names the tables of the view's own schema without that schema, so that it
still works after its database was renamed. It names all other tables with theirs.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.parsing import tree_as_written
from iotdb_cluster.apps.standard_sql.engine.relations import visible_ctes
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import VIEW_SCHEMA
from iotdb_cluster.apps.standard_sql.engine.resolution.with_names import meant_cte
from iotdb_cluster.apps.standard_sql.engine.schemas import Listed
from iotdb_cluster.apps.standard_sql.engine.stored_tables import View
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, identifier
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.helpers.sizes import KIB

EXPANDED_MAX_CHARACTERS = 128 * KIB
"""The limit on the texts of all views in one query. A few views that each read the next one twice would fill memory."""

_CATALOG = "pg_catalog"
_FAULTS_OF_QUERIES = ("0A", "22", "42", "54")
"""The classes of SQLSTATE that a query's text causes. Others, such as a timeout, say nothing about a view."""

FindListed = Callable[[exp.Table], Listed | None]
"""A function that returns the user's table or view for a name, or None if there is none."""
IsInCatalog = Callable[[exp.Table], bool]


class ViewFailed(PgError):
    """An error whose message names the view that has caused it."""


@contextmanager
def blaming(view: View) -> Iterator[None]:
    """Add the name of a view to an error in its query, unless the error names a view within it already."""
    try:
        yield
    except PgError as error:
        if isinstance(error, ViewFailed) or not error.state.startswith(_FAULTS_OF_QUERIES):
            raise
        text = f'view "{view.full_name}" does not work: {error.message}'
        raise ViewFailed(error.state, text) from None


class ViewExpansion:
    """Expands the views of one query."""

    def __init__(self, find: FindListed, is_in_catalog: IsInCatalog) -> None:
        self.views: list[View] = []
        """The views that were expanded. Each comes after those that it reads."""
        self._find = find
        self._is_in_catalog = is_in_catalog
        self._open: list[View] = []
        self._character_count = 0
        self._lifted: list[exp.CTE] | None = None

    def expand(self, tree: exp.Expr) -> None:
        """Replace the names of views in a tree whose names are not resolved yet. Raises `PgError`."""
        # The pushdown runs parts in advance only if the WITH queries that they read are those of the outermost query.
        self._lifted = [] if isinstance(tree, exp.Select | exp.SetOperation) else None
        for node in _named(tree):
            if not self._is_in_catalog(node) and meant_cte(node, self._find) is None:
                self._replace_if_view(node, self._find(node))
        if self._lifted:
            clause = tree.args.get("with_") or exp.With()
            clause.set("expressions", [*self._lifted, *clause.expressions])
            tree.set("with_", clause)

    def _replace_if_view(self, node: exp.Table, found: Listed | None) -> None:
        if not isinstance(found, View):
            return
        alias = node.args.get("alias") or exp.TableAlias(this=node.this)
        subquery = exp.Subquery(this=self._query_of(found), alias=alias)
        subquery.meta[VIEW_SCHEMA] = found.schema_name
        for key, clause in list(node.args.items()):
            if clause and key in ("joins", "pivots", "sample", "laterals"):
                subquery.set(key, clause)
        node.replace(subquery)

    def _query_of(self, view: View) -> exp.Expr:
        self._check_limits(view)
        self._open.append(view)
        with blaming(view):
            tree = tree_as_written(view.relation.query)
            if tree.find(exp.Parameter, exp.Placeholder) is not None:
                raise PgError(SqlState.UNDEFINED_PARAMETER, "a view cannot have parameters")
            for node in self._with_lasting_names(tree, view):
                self._replace_if_view(node, self._source(node, view))
        self._open.pop()
        self.views.append(view)
        clause = tree.args.get("with_")
        if self._lifted is not None and clause is not None and not clause.recursive:
            self._lifted += clause.pop().expressions
        return exp.Select(expressions=[exp.Star()], from_=exp.From(this=tree)) if isinstance(tree, exp.Values) else tree

    def _check_limits(self, view: View) -> None:
        if view in self._open:
            names = " reads ".join(f'"{each.full_name}"' for each in [*self._open[self._open.index(view) :], view])
            raise ViewFailed(SqlState.INVALID_OBJECT_DEFINITION, f"a view cannot read itself, but {names}")
        self._character_count += len(view.relation.query)
        if self._character_count > EXPANDED_MAX_CHARACTERS:
            raise PgError(
                SqlState.STATEMENT_TOO_COMPLEX,
                f"the views of this query would have more than {EXPANDED_MAX_CHARACTERS:,} characters if they were "
                "written out: name a view once in a WITH query, instead of reading it several times",
            )

    def _with_lasting_names(self, tree: exp.Expr, view: View) -> list[exp.Table]:
        """Change the names in a view's FROM clauses so that no WITH query around the view can take their place.

        Returns the names of the user's tables and views.
        """

        def find(node: exp.Table) -> Listed | None:
            return self._find(exp.Table(this=node.this.copy(), db=identifier(view.schema_name)))

        meanings = [(node, meant_cte(node, find)) for node in _named(tree)]
        for number, cte in enumerate(find_all(tree, exp.CTE)):
            # The count of characters differs for each use of a view.
            cte.args["alias"].set("this", identifier(f"{cte.alias} <{self._character_count}.{number}>"))
        sources = []
        for node, meant in meanings:
            if meant is not None:
                node.set("alias", node.args.get("alias") or exp.TableAlias(this=node.this))
                node.set("this", identifier(meant.alias))
            elif self._is_in_catalog(node):
                node.set("db", node.args.get("db") or identifier(_CATALOG))
            else:
                node.set("db", node.args.get("db") or identifier(view.schema_name))
                sources.append(node)
        return sources

    def _source(self, node: exp.Table, view: View) -> Listed:
        if (found := self._find(node)) is None:
            raise ViewFailed(
                SqlState.UNDEFINED_TABLE,
                f'view "{view.full_name}" reads "{node.db}.{node.name}", which does not exist, or which you may not '
                "read: bring it back, or change the view with CREATE OR REPLACE VIEW",
            )
        return found


def text_to_store(
    query: str,
    columns: Sequence[str],
    schema: str,
    find: Callable[[exp.Table], Listed],
    is_in_catalog: IsInCatalog,
) -> str:
    """Return the text of a view in `schema`, given its query as the user has written it, and names for its columns.

    The text is the user's own, except that it names a schema exactly where that is not the view's. `find` looks a name
    up in the user's search path, and raises `PgError` if it finds nothing.
    """
    tree = tree_as_written(query)

    def find_or_none(node: exp.Table) -> Listed | None:
        try:
            return find(node)
        except PgError:
            return None  # The name is that of a WITH query.

    edits: list[tuple[int, int, str]] = []
    foreign: set[str] = set()
    for node in _named(tree):
        if is_in_catalog(node) or meant_cte(node, find_or_none) is not None:
            continue
        found_in = find(node).schema_name
        name_at = node.this.meta["start"]
        if found_in != schema and not node.alias:
            foreign.add(node.name.lower())
        if not node.db and found_in != schema:
            edits.append((name_at, name_at, f"{_quoted(found_in)}."))
        elif node.db and found_in == schema and not _needs_schema(node, is_in_catalog):
            edits.append((_start_of(node), name_at, ""))
    # A column keeps its schema if another relation has the name of its table.
    taken = {alias.name.lower() for alias in find_all(tree, exp.TableAlias)} | foreign
    for column in find_all(tree, exp.Column):
        if column.db.lower() == schema.lower() and column.table.lower() not in taken:
            edits.append((_start_of(column), column.args["table"].meta["start"], ""))
    for start, end, text in sorted(set(edits), reverse=True):
        query = query[:start] + text + query[end:]
    if columns:
        return f"SELECT * FROM (\n{query}\n) AS view_query ({', '.join(map(_quoted, columns))})"
    return query


def _named(tree: exp.Expr) -> list[exp.Table]:
    return [node for node in find_all(tree, exp.Table) if isinstance(node.this, exp.Identifier)]


def _needs_schema(node: exp.Table, is_in_catalog: IsInCatalog) -> bool:
    """Tell whether a table's name would mean something else without its schema."""
    schema = node.args["db"]
    node.set("db", None)
    try:
        return is_in_catalog(node) or any(cte.alias.lower() == node.name.lower() for cte in visible_ctes(node))
    finally:
        node.set("db", schema)


def _start_of(node: exp.Table | exp.Column) -> int:
    return int((node.args.get("catalog") or node.args["db"]).meta["start"])


def _quoted(name: str) -> str:
    return identifier(name).sql("postgres")

"""Gives each column of a query its listed name, before DuckDB takes the first column that matches in any case.

An outer column also gets the name of its table where DuckDB would take something nearer for it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.scopes import Scopes
from iotdb_cluster.apps.standard_sql.engine.names import Written, ambiguous
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of, named_tables
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState


def written_name(identifier: exp.Expr) -> Written:
    return Written(identifier.name, is_quoted=bool(identifier.args.get("quoted")))


def with_listed_names(tree: exp.Expr, find: Callable[[exp.Table], Table | pa.Table | None]) -> exp.Expr:
    """The tree itself if DuckDB reads all its names as they are meant, or else a changed copy. Raises `PgError`."""
    return _with_outer_qualifiers(_without_collisions(tree, find), find)


def _with_outer_qualifiers(tree: exp.Expr, find: Callable[[exp.Table], Table | pa.Table | None]) -> exp.Expr:
    """Name the table of each outer column that an alias or a table of a subquery would hide."""
    if len(list(tree.find_all(exp.Select))) < 2:
        return tree
    copy = tree.copy()
    scopes = Scopes(copy, lambda node: None if (found := find(node)) is None else found.schema)
    columns = [column for column in copy.find_all(exp.Column) if not column.table and not column.is_star]
    hidden = [(column, relations) for column in columns if (relations := scopes.hidden_outer_relations(column))]
    for number, (column, relations) in enumerate(hidden):
        if not all(_is_merged_into_first(relation, column.name) for relation in relations[1:]):
            text = f'column reference "{column.name}" is ambiguous in a subquery: write it with the name of its table'
            raise PgError(SqlState.AMBIGUOUS_COLUMN, text)
        if not relations[0].alias_or_name:
            relations[0].set("alias", exp.TableAlias(this=exp.to_identifier(f"<relation {number}>", quoted=True)))
        column.set("table", exp.to_identifier(relations[0].alias_or_name, quoted=True))
    return copy if hidden else tree


def _is_merged_into_first(relation: exp.Expr, name: str) -> bool:
    """True if USING has given a joined relation's column the value of the column before it."""
    join = relation.parent
    if not isinstance(join, exp.Join) or join.side in ("RIGHT", "FULL"):
        return False
    return join.method == "NATURAL" or any(name.lower() == used.name.lower() for used in join.args.get("using") or ())


def _without_collisions(tree: exp.Expr, find: Callable[[exp.Table], Table | pa.Table | None]) -> exp.Expr:
    tables = [found for found in map(find, named_tables(tree)) if isinstance(found, Table)]
    contested = {name for table in tables for name in table.names.contested}
    if not contested:
        return tree
    tree = tree.copy()

    def claims_in(node: exp.Table) -> dict[str, list[str]]:
        claims = defaultdict(list)
        if isinstance(table := find(node), Table):
            for name, positions in table.names.contested.items():
                for at in positions:
                    claims[table.names.listed[at]].append(name)
        return claims

    scopes = Scopes(tree, lambda node: None if (found := find(node)) is None else found.schema, claims_in)
    changes = []
    for column in tree.find_all(exp.Column):
        if column.name.lower() not in contested or _sorts_by_alias(column):
            continue
        outputs = next(scopes.candidates(column), [])
        for source in {id(output.table): output.table for output in outputs}.values():
            if source is not None and isinstance(table := find(source), Table):
                listed = _listed_name(written_name(column.this), table)
                # DuckDB refuses a name that several relations have, unless USING has joined them.
                if all(output.table is source for output in outputs):
                    changes.append((column, listed, source))
    for column, listed, source in changes:
        _rename(column, listed, source)
    _check_joins(tree, tables)
    return tree


def check_qualified_columns(tree: exp.Expr, find: Callable[[exp.Table], Table | pa.Table | None]) -> None:
    """Refuse `north.press.power` inside a subquery of `south.press`. DuckDB would take the nearest `press`."""
    for column in tree.find_all(exp.Column):
        namesakes = list(_relations_named_by(column)) if column.db else []
        if len(namesakes) < 2:
            continue
        meant = find(exp.Table(this=column.args["table"].copy(), db=column.args["db"].copy()))
        nearest = namesakes[0]
        is_meant = isinstance(nearest, exp.Table) and not (nearest.alias or cte_of(nearest)) and find(nearest) is meant
        if isinstance(meant, Table) and not is_meant:
            text = f'"{column.db}.{column.table}" is hidden by another table of that name: give them aliases with AS'
            raise PgError(SqlState.AMBIGUOUS_ALIAS, text)


def _relations_named_by(column: exp.Column) -> Iterator[exp.Expr]:
    """The tables and subqueries around a column that have the name of its table. The nearest comes first."""
    select = column.parent_select
    while select is not None:
        for relation in select.find_all(exp.Table, exp.Subquery, exp.Lateral):
            if relation.parent_select is select and relation.alias_or_name.lower() == column.table.lower():
                yield relation
        select = select.parent_select


def _listed_name(written: Written, table: Table) -> str:
    found = table.names.meanings(written)
    if len(found) > 1:
        raise ambiguous("column reference", written, list(map(table.names.choice, found)), SqlState.AMBIGUOUS_COLUMN)
    return table.names.listed[found[0]]


def _rename(column: exp.Column, listed: str, source: exp.Table) -> None:
    select, written = column.parent_select, column.this
    if listed.lower() != column.name.lower():
        column.set("this", exp.to_identifier(listed, quoted=True))
        if column.parent is select and column.arg_key == "expressions":
            column.replace(exp.Alias(this=column.copy(), alias=written))
    # DuckDB would sort by a column of the result whose name differs only in case.
    others = [name for name in select.named_selects if name != written.name] if select else []
    if _is_sort_key(column) and listed.lower() in map(str.lower, others):
        if source.parent_select is not select:
            text = f'ORDER BY "{written.name}" is ambiguous: give the selected columns other names with AS'
            raise PgError(SqlState.AMBIGUOUS_COLUMN, text)
        column.set("table", exp.to_identifier(source.alias_or_name, quoted=True))


def _is_sort_key(column: exp.Column) -> bool:
    """True for a whole item of ORDER BY or DISTINCT ON. Those prefer the columns of the result."""
    clause = column.parent and column.parent.parent
    return not column.table and isinstance(clause, exp.Order | exp.Distinct) and isinstance(clause.parent, exp.Select)


def _sorts_by_alias(column: exp.Column) -> bool:
    select = column.parent_select
    return _is_sort_key(column) and select is not None and column.name in {item.alias for item in select.expressions}


def _check_joins(tree: exp.Expr, tables: list[Table]) -> None:
    """USING has one name for the columns of two tables, so that name cannot be replaced."""
    for written in _names_after_using(tree):
        for table in tables:
            if written.text.lower() in table.names.contested:
                listed = _listed_name(written, table)
                if listed.lower() != written.text.lower():
                    text = f'USING ("{written.text}") is ambiguous in {table.name}: join with ON'
                    raise PgError(SqlState.AMBIGUOUS_COLUMN, text)


def _names_after_using(tree: exp.Expr) -> Iterator[Written]:
    for join in tree.find_all(exp.Join):
        for each in join.args.get("using") or ():
            yield written_name(each.this if isinstance(each, exp.Column) else each)

"""Resolves the names in an expression.

A name means the first of these that exists. Each is looked for from the innermost SELECT outwards.

1. A column with the exact spelling, which is PostgreSQL's rule.
2. A column in another case, or by the name that DuckDB gives it in VALUES.
3. As in DuckDB: a column of an earlier relation without LATERAL, or the alias of a selected expression.
4. A whole row. It comes before an alias where it is counted, aggregated or tested for null.

Any other name stays as it is. DuckDB refuses it unless it knows the name itself, as with a column of PIVOT.
"""

from collections.abc import Iterator

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import has_random_part, is_aggregate
from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import Spelling
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import VIEW_SCHEMA, Relation, Value, only_value
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution, Scope, Selected, written_name
from iotdb_cluster.apps.standard_sql.engine.resolution.whole_rows import expects_row, replace_whole_row
from iotdb_cluster.apps.standard_sql.engine.schemas import UserTable
from iotdb_cluster.apps.standard_sql.engine.templates import identifier, put
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_COPIED_NODES_MAX_COUNT = 20_000
"""The most nodes that may be copied to replace aliases.

Each alias that uses the previous one twice doubles the copies. Beyond the limit, DuckDB gets the aliases as they are.
"""

_WITH_OWN_NAMES = (exp.Columns, exp.Comprehension)
"""The DuckDB constructs that look up or define names by themselves."""


def resolve_expression(root: exp.Expr, scope: Scope, resolution: Resolution) -> None:
    """Resolve the names of an expression or a clause in place. It must have a parent, because it may be replaced."""
    pending = [root]
    while pending:
        node = pending.pop()
        if isinstance(node, exp.Column):
            resolve_column(node, scope, resolution)
        elif isinstance(node, exp.Query | exp.Values):
            resolution.resolve_query(node, scope)
        elif isinstance(node, _WITH_OWN_NAMES):
            resolution.is_complete = False
        elif isinstance(node, exp.Star):
            resolution.is_complete &= isinstance(node.parent, exp.Count)
        else:
            _mark_column_before_call(node)
            pending += reversed(list(node.iter_expressions()))


def resolve_column(column: exp.Column, scope: Scope, resolution: Resolution) -> Value | None:
    """Resolve one name in place. Returns what the name stands for if that is a column, or else None."""
    if column.table:
        return _resolve_qualified(column, scope, resolution)
    written = written_name(column.this)
    for spelling in Spelling:
        if (value := resolve_as_column(column, scope, spelling)) is not None:
            return value
    if not all(each.names.is_known for each in scope.outwards()):
        resolution.is_complete = False
        return None
    relation = next(_relations_named(written, scope), None)
    if relation is None or not expects_row(column):
        for each in scope.outwards():
            for spelling in Spelling:
                if values := each.neighbours.find(written, spelling):
                    value = only_value(values, written)
                    _put_value(column, value)
                    return value
            if (item := each.aliased(written)) is not None:
                put_selected(column, item, resolution, is_in_subquery=each is not scope)
                return None
    if relation is None or not relation.is_known:
        resolution.is_complete = False
    else:
        replace_whole_row(column, relation, resolution)
    return None


def resolve_as_column(column: exp.Column, scope: Scope, spelling: Spelling) -> Value | None:
    """Resolve an unqualified name if a column of this SELECT, or of an enclosing one, has this spelling."""
    written = written_name(column.this)
    for each in scope.outwards():
        if values := each.names.find(written, spelling):
            value = only_value(values, written)
            expression = _put_value(column, value)
            if each.shadowed is not None and (item := each.aliased(written)) is not None:
                each.shadowed.append((expression, item))
            return value
    return None


def put_selected(node: exp.Expr, item: Selected, resolution: Resolution, *, is_in_subquery: bool) -> None:
    """Replace a use of a SELECT list alias by a copy of the aliased expression.

    The alias is left for DuckDB to resolve if the copy could have a different value, or if too many nodes have been
    copied."""
    parts = list(item.value.walk())
    resolution.copied_count += len(parts)
    would_move = is_in_subquery and any(isinstance(part, exp.Window) or is_aggregate(part) for part in parts)
    if would_move or has_random_part(item.value) or resolution.copied_count > _COPIED_NODES_MAX_COUNT:
        resolution.is_complete = False
        node.replace(exp.Column(this=identifier(item.column.name)))
    else:
        node.replace(item.value.copy() if isinstance(item.value, exp.Column) else exp.paren(item.value))


def relation_before(column: exp.Column, scope: Scope, resolution: Resolution) -> Relation | None:
    """Return the relation that qualifies a column, as in `press.power` or `works.press.*`."""
    written = written_name(column.args["table"])
    named = _relations_named(written, scope)
    if column.db:
        table = resolution.find_table(exp.Table(this=column.args["table"].copy(), db=column.args["db"].copy()))
        if isinstance(table, UserTable):
            return _first_of((each for each in named if each.table is table), column)
        visible = list(named)
        if table is None and any(isinstance(each.table, UserTable) or _view_schema(each) for each in visible):
            return _first_of((each for each in visible if _view_schema(each) == column.db.lower()), column)
        named = iter(visible)
    nearest = next(named, None)
    if nearest is None:
        return None
    namesakes = [each for each in named if each.name == nearest.name and _are_neighbours(each, nearest)]
    if not namesakes:
        return nearest
    name = written_name(column.this)
    holders = [each for each in (nearest, *namesakes) if column.is_star or each.find(name, Spelling.ANY_CASE)]
    if len(holders) > 1:
        text = f'table reference "{written.text}" is ambiguous: give the tables different aliases with AS'
        raise PgError(SqlState.AMBIGUOUS_ALIAS, text)
    return next(iter(holders), nearest)


def _resolve_qualified(column: exp.Column, scope: Scope, resolution: Resolution) -> Value | None:
    relation = relation_before(column, scope, resolution)
    if relation is None:
        _resolve_member(column, scope, resolution)
        return None
    if column.is_star and relation.is_known:
        replace_whole_row(column, relation, resolution)
        return None
    for spelling in Spelling:
        if values := relation.find(written_name(column.this), spelling):
            _put_value(column, values[0])
            return values[0]
    resolution.is_complete = False
    column.replace(exp.Column(this=column.this, table=identifier(relation.alias)))
    return None


def _resolve_member(column: exp.Column, scope: Scope, resolution: Resolution) -> None:
    """Resolve `point.x` as a member of the struct in the column `point`, which DuckDB allows."""
    holder = exp.Paren(this=exp.Column(this=column.args["table"].copy()))
    is_member = not column.db and not column.is_star
    if is_member and any(resolve_as_column(holder.this, scope, spelling) for spelling in Spelling):
        column.replace(exp.Dot(this=holder, expression=column.this))
    else:
        resolution.is_complete = False


def _put_value(column: exp.Column, value: Value) -> exp.Expr:
    assert column.parent is not None and column.arg_key is not None
    expression = value.expression()
    put(column.parent, column.arg_key, column.index, expression)
    return expression


def _relations_named(written: Written, scope: Scope) -> Iterator[Relation]:
    """Yield the visible relations with this name, nearest first. Exact spellings come before all others.

    For each kind of spelling, the earlier relations that no LATERAL makes visible (`Scope.neighbours`) come last."""
    scopes = []
    around: Scope | None = scope
    while around is not None:
        scopes.append(around)
        around = around.outer
    visible = [relation for each in scopes for relation in each.names.relations]
    visible += [relation for each in scopes for relation in each.neighbours.relations]
    yield from (relation for relation in visible if relation.name == written.text)
    others = (relation for relation in visible if relation.name != written.text)
    yield from (relation for relation in others if Spelling.ANY_CASE.matches(relation.name, written))


def _are_neighbours(one: Relation, other: Relation) -> bool:
    return one.node.parent_select is other.node.parent_select


def _view_schema(relation: Relation) -> str:
    """Return the schema of a view in lower case, and "" for any other relation."""
    return str(relation.node.meta_get(VIEW_SCHEMA) or "").lower()


def _first_of(relations: Iterator[Relation], column: exp.Column) -> Relation:
    """Return the first of the relations that a column with a schema may mean. Raises `PgError` if there is none."""
    if (relation := next(relations, None)) is not None:
        return relation
    text = f'missing FROM-clause entry for table "{column.db}.{column.table}": if it has an alias, write that'
    raise PgError(SqlState.UNDEFINED_TABLE, text)


def _mark_column_before_call(node: exp.Expr) -> None:
    """Turn `flow` in DuckDB's method syntax `flow.round(1)` into a column, except inside a lambda. sqlglot takes it for
    a schema."""
    if not isinstance(node, exp.Dot) or not isinstance(node.expression, exp.Func):
        return
    names = list(node.this.flatten()) if isinstance(node.this, exp.Dot) else [node.this]
    is_name = len(names) <= 2 and all(isinstance(name, exp.Identifier) for name in names)
    if is_name and node.find_ancestor(exp.Lambda) is None:
        column = exp.Column(this=names[-1], table=names[0] if len(names) == 2 else None)
        node.set("this", exp.Paren(this=column))

"""Expands a reference to a whole row, as in `count(alarm)` or `to_json(a.*)`.

Where an outer join has found no row, the whole row is null. DuckDB would instead make a struct of nulls, which `count`
would count.
"""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rows import ROW_TEXT
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import Relation
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, find_all, function_name, identifier, qualified

_PRESENCE = "<is present>"

_STRUCTURE = "structure"
"""The `meta` key under which the expression that formats a whole row as text stores that row as a struct, for
sorting."""


def expects_row(column: exp.Expr) -> bool:
    """Tell whether a name stands where a whole row is likely: in an aggregate, after DISTINCT, or before IS."""
    return isinstance(_user_of(column), exp.AggFunc | exp.Distinct | exp.Is)


def replace_whole_row(column: exp.Column, relation: Relation, resolution: Resolution) -> None:
    """Replace a whole-row reference, `name` or `name.*`, inside an expression. The relation's columns must be known."""
    user = _user_of(column)
    is_null_test = isinstance(user, exp.Is) and isinstance(user.expression, exp.Null)
    if isinstance(user, exp.Count):
        column.replace(_presence_of(relation, resolution))
    elif is_null_test and isinstance(relation.table, Table) and not user.args.get("negate"):
        # A row is null if all its columns are, and each row of a user's table has a time.
        column.replace(_presence_of(relation, resolution))
    elif is_null_test:
        column.replace(exp.Tuple(expressions=_columns_of(relation)))
    elif column.is_star and column.parent is user and (isinstance(user, exp.Tuple) or function_name(user) == "row"):
        members = [_columns_of(relation) if each is column else [each] for each in user.expressions]
        user.set("expressions", [member for some in members for member in some])
    elif not _becomes_text(user):
        column.replace(_if_present(_structure_of(relation), relation, resolution))
    else:
        text = _if_present(call(ROW_TEXT, *_columns_of(relation)), relation, resolution)
        if isinstance(user, exp.Select):
            text.meta[_STRUCTURE] = _if_present(_structure_of(relation), relation, resolution)
        column.replace(text)


def structure_behind(item: exp.Expr) -> exp.Expr | None:
    """If a selected item is a whole row that is formatted as text, return that row as a struct, or else None.

    Rows are sorted by their members, not by their text.
    """
    while isinstance(item, exp.Paren):
        structure: exp.Expr | None = item.meta_get(_STRUCTURE)
        if structure is not None:
            return structure.copy()
        item = item.this
    return None


def _if_present(row: exp.Expr, relation: Relation, resolution: Resolution) -> exp.Expr:
    """Wrap a row so that it is null where an outer join has found none.

    Without an outer join, the test is left out, because GROUP BY might not include the tested column.
    """
    select = relation.node.parent_select
    if select is not None and not any(join.side or join.method for join in find_all(select, exp.Join)):
        return exp.Paren(this=row)
    is_present = exp.Is(this=_presence_of(relation, resolution), expression=exp.Null(), negate=True)
    return exp.Paren(this=exp.Case(ifs=[exp.If(this=is_present, true=row)]))


def _user_of(column: exp.Expr) -> exp.Expr:
    """Return the expression or the SELECT that receives a column's value."""
    user = column.parent
    while isinstance(user, exp.Paren | exp.Alias) and user.parent is not None:
        user = user.parent
    assert user is not None
    return user


def _becomes_text(user: exp.Expr) -> bool:
    """Tell whether `user`, the expression or SELECT that receives a whole row, turns the row into text. A cast to text,
    a concatenation and the outermost SELECT do.

    DuckDB's text for a struct differs from PostgreSQL's text for a row.
    """
    if isinstance(user, exp.Select):
        return user.parent is None
    is_cast = isinstance(user, exp.Cast) and user.to.is_type(*exp.DataType.TEXT_TYPES)
    return is_cast or isinstance(user, exp.DPipe | exp.Concat)


def _structure_of(relation: Relation) -> exp.Expr:
    members = [exp.PropertyEQ(this=each.this.copy(), expression=each) for each in _columns_of(relation)]
    return exp.Struct(expressions=members)


def _columns_of(relation: Relation) -> list[exp.Expr]:
    return [value.expression() for value in relation.values()]


def _presence_of(relation: Relation, resolution: Resolution) -> exp.Expr:
    """Return a column that is null only where the relation's row is missing.

    If the relation has no such column, it is wrapped in a subquery that adds one.
    """
    if relation.presence_key is None:
        inner = relation.node
        joins = inner.args.get("joins")
        outer = inner.replace(exp.Subquery(alias=exp.TableAlias(this=identifier(relation.alias))))
        inner_alias = resolution.new_alias(relation.name)
        inner.args["alias"].set("this", identifier(inner_alias))
        inner.set("joins", None)
        items: list[exp.Expr] = [qualified(inner_alias, value.column.key) for value in relation.values()]
        items.append(exp.Alias(this=exp.true(), alias=identifier(_PRESENCE)))
        outer.set("this", exp.Select(expressions=items, from_=exp.From(this=inner)))
        outer.set("joins", joins)
        relation.node = outer
        relation.presence_key = _PRESENCE
    return qualified(relation.alias, relation.presence_key)

"""Finds what a column of a query stands for: a column of a table, or expressions of a subquery."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import BIGINT, name_of
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.templates import function_name

_SCOPE = "scope"
"""The key under which a column notes the number of its SELECT. Unlike its parents, that survives a copy."""

Schemas = Callable[[exp.Table], pa.Schema | None]
"""Gives the columns of a table that the query does not define itself."""
OtherNames = Callable[[exp.Table], Mapping[str, Sequence[str]]]
"""Gives further names, in lower case, that could mean some columns of such a table."""


class Output(NamedTuple):
    """A column of a table or a query."""

    name: str
    origin: str | Callable[[], Sequence[exp.Expr]]
    """Its type, or the expressions that give its values. Rules replace those, so they are looked up late."""
    table: exp.Table | None = None
    """The table that has the column under this name, if only stars have passed it on."""
    other_names: Sequence[str] = ()


class _Scope(NamedTuple):
    select: exp.Select
    outer: int | None


class Scopes:
    """Names match in any case, as they do in DuckDB."""

    def __init__(self, tree: exp.Expr, schemas: Schemas, other_names: OtherNames = lambda node: {}) -> None:
        self._schemas = schemas
        self._other_names = other_names
        self._scopes: list[_Scope] = []
        self._visible: dict[int, dict[tuple[str, str], list[Output]]] = {}
        self._names: dict[int, set[str]] = {}
        self._outputs: dict[int, tuple[exp.Expr, list[Output]]] = {}
        """By the `id` of a query. The entry keeps the query alive, so that no other node gets this `id`."""
        pending: list[tuple[exp.Expr, int | None]] = [(tree, None)]
        while pending:
            node, number = pending.pop()
            if isinstance(node, exp.Select):
                self._scopes.append(_Scope(node, number))
                number = len(self._scopes) - 1
            elif isinstance(node, exp.Column):
                node.meta[_SCOPE] = number
            pending += [(child, number) for child in node.iter_expressions()]

    def candidates(self, column: exp.Expr) -> Iterator[list[Output]]:
        """All that the name of a column could mean in each SELECT around it, from the innermost one."""
        number = column.meta.get(_SCOPE)
        while number is not None:
            if found := self._visible_in(number).get((column.text("table").lower(), column.name.lower())):
                yield found
            number = self._scopes[number].outer

    def hidden_outer_relations(self, column: exp.Column) -> list[exp.Expr]:
        """The relations of an outer query that have a column, if a nearer alias or table has the same name.

        DuckDB prefers those. In PostgreSQL, an alias counts only as a whole item of ORDER BY, GROUP BY or DISTINCT ON.
        """
        name = column.name.lower()
        is_hidden = False
        for select, relations in _selects_around(column):
            owners = [relation for relation in relations if name in self._names_in(relation)]
            if owners or not all(map(self.outputs, relations)):
                return owners if is_hidden else []
            is_alias = any(name == item.alias.lower() for item in select.expressions)
            if is_alias and _is_key_of(select, column):
                return []
            # DuckDB also lets a subquery in FROM see its neighbours without LATERAL.
            neighbours = _relations_of(select)
            is_hidden |= is_alias or any(name == _name_of(one) or name in self._names_in(one) for one in neighbours)
        return []

    def outputs(self, query: exp.Expr) -> list[Output]:
        """The columns of a query, or of anything in FROM before its alias renames them."""
        if id(query) not in self._outputs:
            # A query that reads itself must not be followed without end.
            self._outputs[id(query)] = query, []
            self._outputs[id(query)] = query, self._find_outputs(query)
        return self._outputs[id(query)][1]

    def _names_in(self, relation: exp.Expr) -> set[str]:
        if id(relation) not in self._names:
            self._names[id(relation)] = {output.name.lower() for output in self._renamed(relation)}
        return self._names[id(relation)]

    def _visible_in(self, number: int) -> dict[tuple[str, str], list[Output]]:
        """By the names of the table and the column. An alias of the SELECT counts only if no column has its name."""
        if number not in self._visible:
            select, visible = self._scopes[number].select, defaultdict(list)
            for relation in _relations_of(select):
                for output in self._renamed(relation):
                    for table in {"", _name_of(relation)}:
                        for name in {output.name.lower(), *output.other_names}:
                            visible[table, name].append(output)
            aliases = [item for item in select.expressions if isinstance(item, exp.Alias)]
            for item in [item for item in aliases if ("", item.alias.lower()) not in visible]:
                visible["", item.alias.lower()].append(_selected(item))
            self._visible[number] = visible
        return self._visible[number]

    def _renamed(self, relation: exp.Expr) -> list[Output]:
        outputs, names = self.outputs(relation), relation.alias_column_names
        if _is_function(relation):
            names = names or [_name_of(relation)]
        renamed = [Output(name, output.origin) for name, output in zip(names, outputs, strict=False)]
        position = relation.args.get("offset") if isinstance(relation, exp.Unnest) else None
        return (
            renamed
            + outputs[len(names) :]
            + ([Output(position.name, BIGINT)] if isinstance(position, exp.Expr) else [])
        )

    def _find_outputs(self, node: exp.Expr) -> list[Output]:
        if isinstance(node, exp.Select):
            return [output for item in node.expressions for output in self._of_item(item, node)]
        if isinstance(node, exp.SetOperation):
            return self._of_set_operation(node)
        if isinstance(node, exp.Values):
            return [_of_values(node, at) for at in range(len(node.expressions[0].expressions))]
        if _is_function(node):
            return [Output(_name_of(node), lambda: _values_of_function(node))]
        if isinstance(node, exp.Subquery | exp.Lateral | exp.CTE):
            return [output for relation in _with_joined(node.this) for output in self._renamed(relation)]
        if not isinstance(node, exp.Table):
            return []
        if (cte := cte_of(node)) is not None:
            return self._renamed(cte)
        others = self._other_names(node)
        fields = self._schemas(node) or ()
        return [Output(field.name, name_of(field.type), node, others.get(field.name, ())) for field in fields]

    def _of_item(self, item: exp.Expr, select: exp.Select) -> list[Output]:
        if not isinstance(item, exp.Star | exp.Column) or not item.is_star:
            return [_selected(item)]
        outputs: list[Output] = []
        for relation in _relations_of(select):
            join = relation.parent if isinstance(item, exp.Star) else None
            shared = {each.name.lower() for each in (join.args.get("using") if join else None) or ()}
            if item.text("table").lower() in ("", _name_of(relation)):
                outputs += [output for output in self._renamed(relation) if output.name.lower() not in shared]
        return outputs

    def _of_set_operation(self, node: exp.SetOperation) -> list[Output]:
        if is_recursion(node):
            return self.outputs(node.this)
        parts = [self.outputs(part) for part in parts_of(node)]
        return [each[0]._replace(origin=_merged(each)) for each in zip(*parts, strict=False)]


def is_recursion(node: exp.Expr) -> bool:
    """True for the UNION of a WITH query that reads itself. Its first part decides the types."""
    cte = node.parent
    is_recursive = isinstance(cte, exp.CTE) and isinstance(cte.parent, exp.With) and cte.parent.recursive
    return is_recursive and any(cte_of(table) is cte for table in node.expression.find_all(exp.Table))


def parts_of(node: exp.Expr) -> list[exp.Expr]:
    """The queries that a chain of UNION, INTERSECT and EXCEPT combines."""
    parts = []
    while isinstance(node, exp.SetOperation):
        parts.append(node.expression)
        node = node.this
    return [node, *reversed(parts)]


def _selects_around(column: exp.Expr) -> Iterator[tuple[exp.Select, list[exp.Expr]]]:
    """From the innermost one, each with those of its relations that the column may name."""
    path = [column]
    while (parent := path[-1].parent) is not None:
        if isinstance(parent, exp.SetOperation) and path[-1].arg_key == "order":
            return
        if isinstance(parent, exp.Select):
            relations = list(_relations_of(parent))
            inside = {id(node) for node in path}
            at = next((at for at, relation in enumerate(relations) if id(relation) in inside), None)
            if isinstance(path[-1], exp.With):
                relations = []
            elif at is not None:
                relations = [] if isinstance(relations[at], exp.Subquery | exp.Values) else relations[:at]
            yield parent, relations
        path.append(parent)


def _is_key_of(select: exp.Select, column: exp.Expr) -> bool:
    clause = column.parent
    while isinstance(clause, exp.Ordered | exp.Tuple | exp.Paren | exp.Rollup | exp.Cube | exp.GroupingSets):
        clause = clause.parent
    return isinstance(clause, exp.Order | exp.Group | exp.Distinct) and clause.parent is select


def _selected(item: exp.Expr) -> Output:
    return Output(item.alias_or_name, lambda: [item.unalias()])


def _of_values(node: exp.Values, at: int) -> Output:
    return Output(
        f"column{at + 1}", lambda: [cell for row in node.expressions for cell in row.expressions[at : at + 1]]
    )


def _merged(outputs: Sequence[Output]) -> Callable[[], list[exp.Expr]]:
    return lambda: [value for output in outputs for value in values_of(output)]


def values_of(output: Output) -> Sequence[exp.Expr]:
    """Expressions with the type of a column."""
    if isinstance(output.origin, str):
        return [exp.Cast(this=exp.Null(), to=exp.DataType.build(output.origin, dialect="duckdb"))]
    return output.origin()


def _is_function(node: exp.Expr) -> bool:
    return isinstance(node, exp.Unnest) or (
        isinstance(node, exp.Table | exp.Lateral) and isinstance(node.this, exp.Func)
    )


def _values_of_function(node: exp.Expr) -> list[exp.Expr]:
    function = node if isinstance(node, exp.Unnest) else node.this
    if isinstance(function, exp.GenerateSeries):
        return [function.args["start"], function.args["end"]]
    if isinstance(function, exp.Unnest | exp.Explode):
        return [exp.Anonymous(this="unnest", expressions=[next(function.iter_expressions()).copy()])]
    return [function]


def _name_of(relation: exp.Expr) -> str:
    if relation.alias or not _is_function(relation):
        return (relation.alias or (relation.name if isinstance(relation, exp.Table) else "")).lower()
    function = relation if isinstance(relation, exp.Unnest) else relation.this
    return "generate_series" if isinstance(function, exp.GenerateSeries) else function_name(function)


def _relations_of(select: exp.Select) -> Iterator[exp.Expr]:
    for clause in filter(None, [select.args.get("from_"), *(select.args.get("joins") or ())]):
        yield from _with_joined(clause.this)


def _with_joined(relation: exp.Expr) -> Iterator[exp.Expr]:
    """A relation, or those of a join in parentheses."""
    if (
        isinstance(relation, exp.Subquery)
        and not relation.alias
        and isinstance(relation.this, exp.Table | exp.Subquery)
    ):
        yield from _with_joined(relation.this)
    else:
        yield relation
    if not isinstance(relation, exp.Select):
        for join in relation.args.get("joins") or ():
            yield from _with_joined(join.this)

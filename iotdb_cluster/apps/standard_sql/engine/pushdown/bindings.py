"""Says to which relation a column belongs, and which columns a relation has.

A *relation* is anything in FROM or after JOIN. Unlike `meanings/scopes`, which looks for a likely type, this module
answers only if it is certain, and it follows the tree while rules change it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import Any, NamedTuple, TypeVar

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    has_only,
    is_plain_star,
    is_sort_key,
    joins_of,
    left_side_of,
    relations_of,
    using_names,
)
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.tables import Table

Node = TypeVar("Node", bound=exp.Expr)
Answer = TypeVar("Answer")

_OUTPUTS_MAX_COUNT = 20_000
"""Each WITH query that joins the one before it with itself doubles the columns."""

_ALIASES_MAY_WIN = ("having", "qualify", "order", "distinct")
"""In these clauses, DuckDB may take a name for an alias of the SELECT, although a relation has such a column."""


class Output(NamedTuple):
    """A column of a relation. That of a SELECT has either an `item` or a `relation`."""

    name: str
    item: exp.Expr | None = None
    """The selected expression, without its alias."""
    relation: exp.Expr | None = None
    """The relation whose column `origin` a star passes on."""
    origin: str = ""
    has_known_position: bool = True


class Bindings:
    """The names of one statement. They match in any case, as they do in DuckDB."""

    def __init__(self, find: Callable[[exp.Table], Table | pa.Table]) -> None:
        self._find = find
        self._numbers = count(1)
        self._answers: dict[tuple[object, int], tuple[exp.Expr, Any]] | None = None
        """By the question and the `id` of its node. The node is kept, too, so that no other one gets its `id`."""

    @contextmanager
    def remembering(self) -> Iterator[None]:
        """Meanwhile, each answer is found only once, so the tree must not change. Large queries repeat questions."""
        before = self._answers
        self._answers = {}
        try:
            yield
        finally:
            self._answers = before

    def _answer(self, question: Callable[[Node], Answer], node: Node) -> Answer:
        if self._answers is None:
            return question(node)
        key = question, id(node)
        if key not in self._answers:
            self._answers[key] = node, question(node)
        answer: Answer = self._answers[key][1]
        return answer

    def new_name(self, stem: str) -> str:
        """A name that no other part of the statement has. It is the same in each run of the statement."""
        return f"{stem} <{next(self._numbers)}>"

    def source_of(self, relation: exp.Expr) -> Table | pa.Table | None:
        """The user's table, or the rows in memory, that a relation names."""
        is_name = isinstance(relation, exp.Table) and isinstance(relation.this, exp.Identifier)
        if not is_name:
            return None
        assert isinstance(relation, exp.Table)
        return self._find(relation) if cte_of(relation) is None else None

    def table_of(self, relation: exp.Expr) -> Table | None:
        """The user's table that a relation names, unless an alias renames its columns."""
        source = self.source_of(relation)
        is_plain = has_only(relation, "this", "db", "catalog", "alias") and not relation.alias_column_names
        return source if isinstance(source, Table) and is_plain else None

    def relation_of(self, column: exp.Column) -> exp.Expr | None:
        """None for the name of a selected column or of a whole row, and for any name that is in doubt."""
        return self._answer(self._relation_of, column)

    def _relation_of(self, column: exp.Column) -> exp.Expr | None:
        if column.is_star or column.find_ancestor(exp.Lambda, exp.Comprehension) is not None:
            return None
        name = column.name.lower()
        for scope in _scopes_around(column):
            if scope is None:
                return None
            if column.table:
                named = [relation for relation in scope.relations if name_of(relation) == column.table.lower()]
                if named:
                    return named[0] if len(named) == 1 and self.has_column(named[0], name) is not False else None
                continue
            if _may_be_selected(column, scope):
                return None
            answers = [self.has_column(relation, name) for relation in scope.relations]
            if any(answer is not False for answer in answers):
                return _holder(name, scope, answers)
            aliases = [item.alias.lower() for item in scope.select.expressions]
            if name in aliases or name in map(name_of, scope.relations):
                return None
        return None

    def type_of(self, column: exp.Column) -> pa.DataType | None:
        """None unless the column belongs to one of the user's tables."""
        relation = self.relation_of(column)
        table = None if relation is None else self.table_of(relation)
        return None if table is None else table.schema.field(table.column_named(column.name)).type

    def only_relation_of(self, expression: exp.Expr) -> exp.Expr | None:
        """The relation to which all columns of an expression belong, if it has columns."""
        relations = [self.relation_of(column) for column in expression.find_all(exp.Column)]
        return relations[0] if relations and all(relation is relations[0] for relation in relations) else None

    def is_self_contained(self, part: exp.Expr) -> bool:
        """False if a column is known to belong to a relation outside of this part of the statement."""
        inside = {id(node) for node in part.walk()}
        relations = (self.relation_of(column) for column in part.find_all(exp.Column))
        return all(relation is None or id(relation) in inside for relation in relations)

    def has_column(self, relation: exp.Expr, name: str) -> bool | None:
        """None if the columns of the relation are unknown."""
        if (table := self.table_of(relation)) is not None:
            return table.column_named(name) is not None
        names = self._answer(self._names_in_lower_case, relation)
        return None if names is None else name.lower() in names

    def _names_in_lower_case(self, relation: exp.Expr) -> set[str] | None:
        outputs = self.outputs(relation)
        return None if outputs is None else {output.name.lower() for output in outputs}

    def output(self, relation: exp.Expr, name: str) -> Output | None:
        """The only column of a relation with this name."""
        named = [output for output in self.outputs(relation) or () if output.name.lower() == name.lower()]
        return named[0] if len(named) == 1 else None

    def outputs(self, relation: exp.Expr) -> list[Output] | None:
        """The columns of a relation or a query, under the names that its alias gives them. None if they are unknown."""
        outputs = self._before_alias(relation)
        names = relation.alias_column_names
        if outputs is None or not names:
            return outputs
        if len(names) > len(outputs) or not all(output.has_known_position for output in outputs):
            return None
        return [output._replace(name=name) for output, name in zip(outputs, names, strict=False)] + outputs[
            len(names) :
        ]

    def _before_alias(self, node: exp.Expr) -> list[Output] | None:
        if isinstance(node, exp.Select):
            return self._of_select(node)
        if isinstance(node, exp.SetOperation):
            return None if node.args.get("by_name") else _names_only(self.outputs(node.this))
        if isinstance(node, exp.Values):
            return [Output(f"column{number}") for number, _ in enumerate(node.expressions[0].expressions, 1)]
        if isinstance(node, exp.Unnest):
            is_plain = has_only(node, "expressions", "alias") and len(node.expressions) == 1
            return [Output(node.alias or "unnest")] if is_plain else None
        if not has_only(node, "this", "db", "catalog", "alias"):
            return None
        if isinstance(node, exp.Subquery | exp.Lateral) and isinstance(node.this, exp.Query | exp.Values):
            return self.outputs(node.this)
        if isinstance(node.this, exp.GenerateSeries):
            return [Output(node.alias or "generate_series")]
        if isinstance(node, exp.Table) and (cte := cte_of(node)) is not None:
            assert isinstance(cte.parent, exp.With)
            return None if cte.parent.recursive else _names_only(self._of_cte(cte))
        source = self.source_of(node)
        return None if source is None else [Output(name) for name in source.schema.names]

    def _of_cte(self, cte: exp.CTE) -> list[Output] | None:
        outputs = self.outputs(cte.this)
        names = cte.alias_column_names
        if outputs is None or len(names) > len(outputs):
            return None
        if names and not all(output.has_known_position for output in outputs):
            return None
        return [*map(Output, names), *outputs[len(names) :]]

    def _of_select(self, select: exp.Select) -> list[Output] | None:
        outputs: list[Output] = []
        for item in select.expressions:
            if not item.is_star or isinstance(item, exp.Alias):
                outputs.append(Output(item.alias_or_name, item.unalias()))
                continue
            passed = self._of_star(item, select)
            if passed is None or len(outputs) + len(passed) > _OUTPUTS_MAX_COUNT:
                return None
            outputs += passed
        return outputs

    def _of_star(self, star: exp.Expr, select: exp.Select) -> list[Output] | None:
        if not is_plain_star(star) or _merges_both_sides(select):
            return None
        qualifier = star.text("table").lower()
        relations = [relation for relation in relations_of(select) if qualifier in ("", name_of(relation))]
        is_reordered = not qualifier and any(map(using_names, joins_of(select)))
        outputs = []
        for relation in relations:
            columns = self.outputs(relation)
            if columns is None:
                return None
            assert relation.parent is not None
            merged = [] if qualifier else using_names(relation.parent)
            for column in columns:
                if column.name.lower() not in merged:
                    has_known_position = column.has_known_position and not is_reordered
                    outputs.append(Output(column.name, None, relation, column.name, has_known_position))
        return outputs or None


def name_of(relation: exp.Expr) -> str:
    """The qualifier of a relation in lower case, to compare it."""
    return qualifier_of(relation).lower()


def qualifier_of(relation: exp.Expr) -> str:
    """The name by which columns name a relation. It is empty if a subquery has no alias."""
    is_name = isinstance(relation, exp.Table) and isinstance(relation.this, exp.Identifier)
    return relation.alias or (relation.name if is_name else "")


def star_of(relation: exp.Expr) -> exp.Expr:
    return exp.Column(this=exp.Star(), table=exp.to_identifier(qualifier_of(relation), quoted=True))


def have_own_stars(relations: list[exp.Expr]) -> bool:
    """True if `star_of` reaches each of them. DuckDB gives its alias to two relations for WITH ORDINALITY."""
    names = [name_of(relation) for relation in relations]
    is_numbered = any(relation.args.get(key) for relation in relations for key in ("offset", "ordinality"))
    return all(names) and len(set(names)) == len(names) and not is_numbered


def has_confusable_aliases(tree: exp.Expr) -> bool:
    """True for an alias "Ä" beside a name "ä". We match them, but DuckDB ignores only the case of ASCII."""
    identifiers = [each for each in tree.find_all(exp.Identifier) if not each.name.isascii()]
    spellings = defaultdict(set)
    for each in identifiers:
        spellings[each.name.lower()].add(each.name.encode().lower())
    aliases = (each for each in identifiers if isinstance(each.parent, exp.Alias | exp.TableAlias))
    return any(len(spellings[alias.name.lower()]) > 1 for alias in aliases)


def has_chained_calls(tree: exp.Expr) -> bool:
    """True for DuckDB's `flow.round(1)`. sqlglot takes `flow` for a schema, so no rule would see that column."""
    return any(isinstance(dot.expression, exp.Func) for dot in tree.find_all(exp.Dot))


class _Scope(NamedTuple):
    select: exp.Select
    clause: exp.Expr
    """The part of the SELECT in which a column stands."""
    relations: list[exp.Expr]
    """Those that it can see from there."""


def _scopes_around(column: exp.Column) -> Iterator[_Scope | None]:
    """The innermost scope comes first. None stands for one whose names are unknown."""
    below: exp.Expr = column
    clause: exp.Expr = column
    while (parent := clause.parent) is not None:
        if isinstance(parent, exp.Select):
            yield from _scopes_in(parent, clause, below)
        elif isinstance(parent, exp.Query) and clause.arg_key not in ("this", "expression", "with_"):
            # This is ORDER BY after a UNION, or a join in parentheses.
            yield None
        elif isinstance(parent, exp.Table) and clause.arg_key != "this":
            yield None
        below = clause
        clause = parent


def _scopes_in(select: exp.Select, clause: exp.Expr, below: exp.Expr) -> Iterator[_Scope | None]:
    """A relation sees those before it. ON sees the two sides of its join, and only then those before a comma."""
    relations = relations_of(select)
    if any(_is_join_in_parentheses(relation) for relation in relations):
        yield None
    elif isinstance(clause, exp.With | exp.From):
        yield _Scope(select, clause, [])
    elif isinstance(clause, exp.Join):
        earlier = relations[: (clause.index or 0) + 1]
        if below is not clause.this:
            left_side = left_side_of(clause, select)
            yield _Scope(select, clause, [*left_side, clause.this])
            earlier = earlier[: -len(left_side)]
        yield _Scope(select, clause, earlier)
    else:
        yield _Scope(select, clause, relations)


def _is_join_in_parentheses(relation: exp.Expr) -> bool:
    while isinstance(relation, exp.Subquery) and not relation.args.get("joins"):
        if isinstance(relation.this, exp.Table):
            return True
        relation = relation.this
    return not isinstance(relation, exp.Select) and bool(relation.args.get("joins"))


def _may_be_selected(column: exp.Column, scope: _Scope) -> bool:
    """True if a bare name may stand for a column of the result instead of one of a relation."""
    if scope.clause.arg_key not in _ALIASES_MAY_WIN:
        return False
    name = column.name.lower()
    items = [item for item in scope.select.expressions if item.alias_or_name.lower() == name]
    if is_sort_key(column):
        return bool(items)
    is_aggregated = isinstance(column.find_ancestor(exp.AggFunc, exp.Filter, exp.Select), exp.AggFunc | exp.Filter)
    return not is_aggregated and any(isinstance(item, exp.Alias) for item in items)


def _holder(name: str, scope: _Scope, answers: list[bool | None]) -> exp.Expr | None:
    """The relation of a bare name. If a relation with unknown columns had it too, DuckDB would refuse the query."""
    holders = [relation for relation, answer in zip(scope.relations, answers, strict=True) if answer]
    joins = joins_of(scope.select)
    if not any(join.method == "NATURAL" or name in using_names(join) for join in joins):
        return holders[0] if len(holders) == 1 else None
    # After USING, the name stands for the column on the left, unless the join also keeps the rows on the right.
    return None if None in answers or _merges_both_sides(scope.select) else holders[0]


def _merges_both_sides(select: exp.Select) -> bool:
    joins = joins_of(select)
    return any(join.method == "NATURAL" or (using_names(join) and join.side in ("RIGHT", "FULL")) for join in joins)


def _names_only(outputs: list[Output] | None) -> list[Output] | None:
    """These columns have several origins, or several readers. So no rule may follow them to their expressions."""
    return outputs and [Output(output.name, has_known_position=output.has_known_position) for output in outputs]

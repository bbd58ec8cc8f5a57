"""Merges a subquery that only joins, filters and computes columns into the SELECT that reads it.

BI tools wrap each table in this way, and people keep their parameters in a SELECT without FROM.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.places import COMPARISONS
from iotdb_cluster.apps.standard_sql.engine.meanings.rows import is_row
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import INTEGERS, REAL, is_numeric
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import (
    Bindings,
    Output,
    have_own_stars,
    name_of,
    qualifier_of,
    star_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import has_cast_to_real
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    conjuncts,
    has_only,
    has_plain_groups,
    is_comma,
    is_constant,
    is_plain_star,
    is_repeatable,
    is_scalar,
    joins_of,
    qualified,
    relations_of,
    set_on,
    set_where,
    sorts_by_selected,
    using_names,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import is_optional, keeps_right_rows, select_around
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import type_and_text
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.templates import cast, without_parentheses

_COPIED_NODES_MAX_COUNT = 60
"""Each further use of a computed column gets a copy of its expression. Nested subqueries would multiply them."""

_WITHOUT_NAMES = (exp.Columns, exp.PositionalColumn, exp.Pivot, exp.Lambda, exp.Comprehension)
_AGGREGATES = (exp.AggFunc, exp.Filter, exp.WithinGroup, exp.List)


class _Use(NamedTuple):
    """A column in the tree, and the relation that it belongs to."""

    column: exp.Column
    relation: exp.Expr


def merge_subqueries(tree: exp.Expr, bindings: Bindings, statement: Statement) -> None:
    """Inner subqueries come first, so a chain of them ends as one SELECT."""
    for subquery in reversed(list(tree.find_all(exp.Subquery))):
        outer = select_around(subquery)
        if outer is not None and has_only(subquery, "this", "alias") and isinstance(subquery.this, exp.Select):
            _Merge(subquery, outer, bindings, statement).run_if_safe()


class _Merge:
    def __init__(self, subquery: exp.Subquery, outer: exp.Select, bindings: Bindings, statement: Statement) -> None:
        self._subquery = subquery
        self._inner: exp.Select = subquery.this
        self._outer = outer
        self._bindings = bindings
        self._statement = statement
        self._relations = relations_of(self._inner)

    def run_if_safe(self) -> None:
        if not (self._is_plain_query() and self._fits_its_place()):
            return
        outputs = self._bindings.outputs(self._subquery)
        if outputs is None or len({output.name.lower() for output in outputs}) < len(outputs):
            return
        by_name = {output.name.lower(): output for output in outputs}
        with self._bindings.remembering():
            inner_uses = self._inner_uses()
            outer_uses = self._outer_uses()
        if inner_uses is None or outer_uses is None or not self._can_substitute(by_name, outer_uses):
            return

        # Nothing has changed so far. The moved relations get new names, which no other column can mean.
        for relation in self._relations:
            _rename(relation, self._bindings.new_name(name_of(relation)))
        for column, relation in [*inner_uses, *outer_uses]:
            if relation is self._subquery:
                _replace(column, by_name[column.name.lower()])
            else:
                column.set("table", exp.to_identifier(qualifier_of(relation), quoted=True))
                column.set("db", None)
                column.set("catalog", None)
        self._outer.set(
            "expressions", [part for item in self._outer.expressions for part in self._expanded(item, outputs)]
        )
        self._move_relations()

    # -- whether the merge is safe

    def _is_plain_query(self) -> bool:
        inner = self._inner
        if not has_only(inner, "expressions", "from_", "joins", "where") or not all(map(is_scalar, inner.expressions)):
            return False
        if not is_repeatable(inner) or keeps_right_rows(inner) or _joins_by_name(inner):
            return False
        return all(select_around(relation) is inner and _can_rename(relation) for relation in self._relations)

    def _fits_its_place(self) -> bool:
        outer = self._outer
        joins = joins_of(outer)
        if _joins_by_name(outer) or keeps_right_rows(outer) or not has_plain_groups(outer):
            return False
        if outer.find(*_WITHOUT_NAMES) is not None or not all(map(self._can_expand, outer.find_all(exp.Star))):
            return False
        clause = self._subquery.parent
        assert clause is not None
        is_first = isinstance(clause, exp.From)
        if not self._relations:
            # Without its comma, the joins after it would also see the relations before it.
            if is_comma(clause) and any(own is clause and not is_comma(after) for own, after in pairwise(joins)):
                return False
            # The next relation takes its place, so that one must not be optional. With WHERE, it may have no row.
            neighbour = joins[0].this if is_first and joins else self._subquery
            return bool(joins) and not is_optional(neighbour) and not isinstance(neighbour, exp.Lateral)
        if is_optional(self._subquery):
            # For a row without a partner, a computed column is null, whatever its expression would give.
            has_only_columns = all(
                isinstance(item.unalias(), exp.Column | exp.Star) for item in self._inner.expressions
            )
            return len(self._relations) == 1 and has_only_columns
        return is_first or len(self._relations) == 1

    def _can_expand(self, star: exp.Expr) -> bool:
        item = star.parent if isinstance(star.parent, exp.Column) else star
        assert item is not None
        if item is not star and item.text("table").lower() != name_of(self._subquery):
            return True
        if item.parent is not self._outer:
            return item is star
        others = [relation for relation in relations_of(self._outer) if relation is not self._subquery]
        return is_plain_star(item) and have_own_stars(others)

    def _inner_uses(self) -> list[_Use] | None:
        """The columns of the subquery's own relations. None if it names anything outside of it."""
        inside = {id(node) for node in self._inner.walk()}
        uses = []
        for column in self._inner.find_all(exp.Column):
            if column.is_star and column.parent is self._inner:
                continue
            relation = self._bindings.relation_of(column)
            if relation is None or id(relation) not in inside:
                return None
            if any(relation is own for own in self._relations):
                uses.append(_Use(column, relation))
        return uses

    def _outer_uses(self) -> list[_Use] | None:
        """The uses of the subquery's columns, and the bare names that its hidden columns would capture."""
        uses = []
        for column in self._outer_columns():
            relation = self._bindings.relation_of(column)
            if relation is self._subquery:
                uses.append(_Use(column, relation))
            elif relation is None:
                if self._may_change_meaning(column):
                    return None
            elif not column.table and self._is_hidden(column.name):
                if not self._can_qualify(column, relation):
                    return None
                uses.append(_Use(column, relation))
        return uses

    def _outer_columns(self) -> Iterator[exp.Column]:
        for node in self._outer.walk(prune=lambda part: part is self._subquery):
            if isinstance(node, exp.Column) and not node.is_star:
                yield node

    def _may_change_meaning(self, column: exp.Column) -> bool:
        """For a name that belongs to no relation for certain."""
        if sorts_by_selected(column):
            return False
        names = [part.name for part in column.parts]
        is_own_name = name_of(self._subquery) in map(str.lower, names)
        return is_own_name or any(
            self._is_hidden(name) or self._bindings.has_column(self._subquery, name) for name in names
        )

    def _is_hidden(self, name: str) -> bool:
        return any(self._bindings.has_column(relation, name) is not False for relation in self._relations)

    def _can_qualify(self, column: exp.Column, relation: exp.Expr) -> bool:
        """A nearer relation may have the same name."""
        trial = qualified(qualifier_of(relation), column.name)
        trial.parent, trial.arg_key = column.parent, column.arg_key
        return bool(name_of(relation)) and self._bindings.relation_of(trial) is relation

    def _can_substitute(self, outputs: dict[str, Output], uses: list[_Use]) -> bool:
        if any(output.item is not None and _with_own_type(output.item) is None for output in outputs.values()):
            return False
        if self._subquery.alias_column_names and any(item.is_star for item in self._inner.expressions):
            return False
        copied_count = 0
        used: set[int] = set()
        for column, relation in uses:
            item = outputs[column.name.lower()].item if relation is self._subquery else None
            if item is None or isinstance(without_parentheses(item), exp.Column):
                continue
            # DuckDB finds a grouped column in a subquery, but no grouped expression. And an aggregate belongs to the
            # query of its columns.
            is_nested = column.parent_select is not self._outer
            if is_nested and (self._outer.args.get("group") or _aggregate_around(column) is not None):
                return False
            if item.find(exp.Column) is None and self._is_aggregated_with_outer_columns(column):
                return False
            if is_constant(item) and self._may_meet_a_real(column, outputs) and self._is_narrower_than_double(item):
                return False
            if id(item) in used:
                copied_count += sum(1 for _ in item.walk())
            used.add(id(item))
        return copied_count <= _COPIED_NODES_MAX_COUNT

    def _is_aggregated_with_outer_columns(self, column: exp.Column) -> bool:
        """With a constant in place of the column, that aggregate would pass to a query around this one."""
        aggregate = _aggregate_around(column)
        if aggregate is None or aggregate.parent_select is not column.parent_select:
            return False
        whole = aggregate.parent if isinstance(aggregate.parent, exp.Filter) else aggregate
        relations = [self._bindings.relation_of(each) for each in whole.find_all(exp.Column)]
        return any(relation is None or relation.parent_select is not self._outer for relation in relations)

    def _may_meet_a_real(self, column: exp.Column, outputs: dict[str, Output]) -> bool:
        """A real is compared with a column of integers or numerics as a double, but with a constant as a real."""
        for comparison in _comparisons_around(column):
            columns = comparison.find_all(exp.Column)
            if has_cast_to_real(comparison) or any(self._may_be_real(each, outputs) for each in columns):
                return True
        return False

    def _may_be_real(self, column: exp.Column, outputs: dict[str, Output]) -> bool:
        is_own = self._bindings.relation_of(column) is self._subquery
        item = outputs[column.name.lower()].item if is_own else None
        if item is not None and is_constant(item):
            return has_cast_to_real(item)
        kind = self._bindings.type_of(column)
        return kind is None or kind == pa.float32()

    def _is_narrower_than_double(self, constant: exp.Expr) -> bool:
        kind = type_and_text(constant, self._statement)[0].removesuffix("[]")
        return kind == REAL or kind in INTEGERS or is_numeric(kind)

    # -- the changes

    def _expanded(self, item: exp.Expr, outputs: list[Output]) -> Iterator[exp.Expr]:
        """A star over the subquery becomes the subquery's own items."""
        qualifier = item.text("table").lower()
        if not is_plain_star(item) or qualifier not in ("", name_of(self._subquery)):
            yield item
            return
        for relation in [self._subquery] if qualifier else relations_of(self._outer):
            if relation is not self._subquery:
                yield star_of(relation)
                continue
            passed: exp.Expr | None = None
            for output in outputs:
                if output.relation is None:
                    yield _named_value(output)
                elif output.relation is not passed:
                    yield star_of(output.relation)
                passed = output.relation

    def _move_relations(self) -> None:
        outer = self._outer
        clause = self._subquery.parent
        assert clause is not None
        conditions = where_of(self._inner)
        if not self._relations:
            conditions += _drop_relation(clause, outer)
        elif is_optional(self._subquery):
            set_on(clause, [*conjuncts(clause.args.get("on")), *conditions])
            conditions = []
        if self._relations:
            clause.set("this", self._relations[0])
            outer.set("joins", [*map(_without_comma, joins_of(self._inner)), *joins_of(outer)] or None)
        set_where(outer, [*conditions, *where_of(outer)])


def _joins_by_name(select: exp.Select) -> bool:
    """USING and NATURAL depend on the names of the columns, and ASOF on which rows it gets."""
    return any(join.method or using_names(join) for join in joins_of(select))


def _aggregate_around(column: exp.Column) -> exp.Expr | None:
    """The nearest one, also in an outer query. A function that sqlglot does not know may be an aggregate."""
    node = column.parent
    while node is not None:
        if isinstance(node, _AGGREGATES) or (isinstance(node, exp.Anonymous) and not is_repeatable(node)):
            return node
        node = node.parent
    return None


def _comparisons_around(column: exp.Column) -> Iterator[exp.Expr]:
    node = column.parent
    while node is not None:
        is_case_of_value = isinstance(node, exp.Case) and node.this is not None
        if is_case_of_value or isinstance(node, (*COMPARISONS, exp.Between, exp.In)):
            yield node
        node = node.parent


def _can_rename(relation: exp.Expr) -> bool:
    """The alias of a function also names its column."""
    is_name = isinstance(relation, exp.Table) and isinstance(relation.this, exp.Identifier)
    is_query = isinstance(relation, exp.Subquery) and isinstance(relation.this, exp.Query)
    return ((is_name or is_query) and not relation.args.get("joins")) or bool(relation.alias_column_names)


def _rename(relation: exp.Expr, name: str) -> None:
    alias = relation.args.get("alias") or exp.TableAlias()
    alias.set("this", exp.to_identifier(name, quoted=True))
    relation.set("alias", alias)


def _with_own_type(item: exp.Expr) -> exp.Expr | None:
    """A copy that keeps its type in any place. A plain constant would take another one, or stand for a position."""
    value = without_parentheses(item)
    if is_row(value):
        return None
    if value.is_string:
        return cast(value.copy(), "TEXT")
    if isinstance(value, exp.Literal) and value.is_int and len(value.name) < 10:
        return cast(value.copy(), "INTEGER")
    number = without_parentheses(value.this) if isinstance(value, exp.Neg) else value
    if isinstance(number, exp.Literal | exp.Null | exp.Boolean | exp.RawString | exp.ByteString):
        return None
    return value.copy() if isinstance(value, exp.Column) else exp.Paren(this=value.copy())


def _value_of(output: Output) -> exp.Expr:
    if output.relation is not None:
        return qualified(qualifier_of(output.relation), output.origin)
    assert output.item is not None
    value = _with_own_type(output.item)
    assert value is not None
    return value


def _named_value(output: Output) -> exp.Expr:
    """A plain column needs no alias. Without one, its result has the name as its table lists it."""
    value = _value_of(output)
    has_alias = output.item is not None and isinstance(output.item.parent, exp.Alias)
    if isinstance(value, exp.Column) and value.name == output.name and not has_alias:
        return value
    return exp.Alias(this=value, alias=exp.to_identifier(output.name, quoted=True))


def _replace(column: exp.Column, output: Output) -> None:
    is_item = isinstance(column.parent, exp.Select) and column.arg_key == "expressions"
    column.replace(_named_value(output) if is_item else _value_of(output))


def _without_comma(join: exp.Join) -> exp.Join:
    """A comma binds less than the joins that will follow it."""
    if is_comma(join):
        join.set("kind", "CROSS")
    return join


def _drop_relation(clause: exp.Expr, select: exp.Select) -> list[exp.Expr]:
    """Take a relation out of an inner join, and return the conditions of that join."""
    join = joins_of(select)[0] if isinstance(clause, exp.From) else clause
    join.pop()
    if join is not clause:
        clause.set("this", join.this)
    if not joins_of(select):
        select.set("joins", None)
    return conjuncts(join.args.get("on"))

"""Merges a subquery that only joins, filters and computes columns into the SELECT that reads it.

BI tools wrap each table in this way, and people keep their parameters in a SELECT without FROM.
"""

from collections.abc import Iterator
from itertools import pairwise

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.places import COMPARISONS
from iotdb_cluster.apps.standard_sql.engine.meanings.rows import is_row
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import INTEGERS, REAL, is_numeric
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import has_cast_to_real
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    conjuncts,
    has_plain_groups,
    is_constant,
    is_repeatable,
    is_scalar,
    joins_of,
    relations_of,
    set_on,
    set_where,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import is_optional, keeps_right_rows, select_around
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import type_and_text
from iotdb_cluster.apps.standard_sql.engine.relations import holds_relations, is_comma
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.templates import (
    cast,
    find_all,
    has_only,
    identifier,
    put,
    qualified,
    without_parentheses,
)

_COPIED_NODES_MAX_COUNT = 60
"""The most syntax nodes that may be copied when a subquery is merged into its outer SELECT.

Each additional use of a computed column gets a copy of its expression, and nested subqueries would multiply the copies.
"""

_AGGREGATES = (exp.AggFunc, exp.Filter, exp.WithinGroup, exp.List)


def merge_subqueries(tree: exp.Expr, bindings: Bindings, statement: Statement) -> None:
    """Merge each simple subquery in FROM into its outer SELECT, where that is safe.

    Inner subqueries come first, so a chain of them ends up as one SELECT.
    """
    for subquery in reversed(find_all(tree, exp.Subquery)):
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
        items = {output.name: output.item for output in self._bindings.outputs(self._subquery) if output.item}
        uses = [column for column in find_all(self._outer, exp.Column) if column.table == self._subquery.alias]
        if not self._can_substitute(items, uses):
            return

        # Nothing has changed so far. The moved relations get new names, because a WITH query may have several copies.
        names = {}
        for relation in self._relations:
            old_name = relation.alias
            names[old_name] = self._bindings.rename(relation)
        for column in find_all(self._inner, exp.Column):
            if column.table in names:
                column.set("table", identifier(names[column.table]))
        for column in uses:
            _replace(column, items[column.name])
        self._move_relations()

    # -- whether the merge is safe

    def _is_plain_query(self) -> bool:
        inner = self._inner
        if not has_only(inner, "expressions", "from_", "joins", "where") or not all(map(is_scalar, inner.expressions)):
            return False
        if not is_repeatable(inner) or keeps_right_rows(inner) or _has_asof_join(inner):
            return False
        if any(select_around(relation) is not inner or _is_nested_join(relation) for relation in self._relations):
            return False
        return self._bindings.is_self_contained(inner)

    def _fits_its_place(self) -> bool:
        outer = self._outer
        joins = joins_of(outer)
        if _has_asof_join(outer) or keeps_right_rows(outer) or not has_plain_groups(outer):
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
            has_only_columns = all(isinstance(item.unalias(), exp.Column) for item in self._inner.expressions)
            return len(self._relations) == 1 and has_only_columns
        return is_first or len(self._relations) == 1

    def _can_substitute(self, items: dict[str, exp.Expr], uses: list[exp.Column]) -> bool:
        if any(not isinstance(item, exp.Column) and _with_own_type(item) is None for item in items.values()):
            return False
        copied_count = 0
        used: set[int] = set()
        for column in uses:
            item = items[column.name]
            if isinstance(without_parentheses(item), exp.Column):
                continue
            # DuckDB finds a grouped column in a subquery, but no grouped expression. And an aggregate belongs to the
            # query of its columns.
            is_nested = column.parent_select is not self._outer
            if is_nested and (self._outer.args.get("group") or _aggregate_around(column) is not None):
                return False
            if item.find(exp.Column) is None and self._is_aggregated_with_outer_columns(column):
                return False
            if is_constant(item) and self._may_meet_a_real(column, items) and self._is_narrower_than_double(item):
                return False
            if id(item) in used:
                copied_count += sum(1 for _ in item.walk())
            used.add(id(item))
        return copied_count <= _COPIED_NODES_MAX_COUNT

    def _is_aggregated_with_outer_columns(self, column: exp.Column) -> bool:
        """Tell whether a column of the subquery is used in an aggregate that also has columns of an enclosing query.

        If merging the subquery put a constant in place of the column, the aggregate would belong to that enclosing
        query."""
        aggregate = _aggregate_around(column)
        if aggregate is None or aggregate.parent_select is not column.parent_select:
            return False
        whole = aggregate.parent if isinstance(aggregate.parent, exp.Filter) else aggregate
        relations = [self._bindings.relation_of(each) for each in whole.find_all(exp.Column)]
        return any(relation is None or relation.parent_select is not self._outer for relation in relations)

    def _may_meet_a_real(self, column: exp.Column, items: dict[str, exp.Expr]) -> bool:
        """Tell whether a column of the subquery may be compared with a `real`.

        Replacing the column by a constant could then change the result. A real and a column of integers or numerics are
        compared as doubles, but a real and a constant are compared as reals."""
        for comparison in _comparisons_around(column):
            columns = comparison.find_all(exp.Column)
            if has_cast_to_real(comparison) or any(self._may_be_real(each, items) for each in columns):
                return True
        return False

    def _may_be_real(self, column: exp.Column, items: dict[str, exp.Expr]) -> bool:
        item = items[column.name] if column.table == self._subquery.alias else None
        if item is not None and is_constant(item):
            return has_cast_to_real(item)
        kind = self._bindings.type_of(column)
        return kind is None or kind == pa.float32()

    def _is_narrower_than_double(self, constant: exp.Expr) -> bool:
        kind = type_and_text(constant, self._statement)[0].removesuffix("[]")
        return kind == REAL or kind in INTEGERS or is_numeric(kind)

    # -- the changes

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


def _is_nested_join(relation: exp.Expr) -> bool:
    return holds_relations(relation) or bool(relation.args.get("joins"))


def _has_asof_join(select: exp.Select) -> bool:
    """Tell whether a SELECT has an ASOF join, whose matches depend on which rows it gets."""
    return any(join.method for join in joins_of(select))


def _aggregate_around(column: exp.Column) -> exp.Expr | None:
    """Return the nearest aggregate around a column, even in an outer query.

    A function that sqlglot does not know may be an aggregate, and so counts as one unless the call is known to be
    repeatable.
    """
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


def _with_own_type(item: exp.Expr) -> exp.Expr | None:
    """Return a copy of a selected expression that keeps its type in any context, or None if there is no such form.

    A plain constant could take another type, or be read as a column position.
    """
    value = without_parentheses(item)
    if isinstance(value, exp.Column):
        # A star may have thousands of columns, and sqlglot's `copy` takes several times as long.
        return qualified(value.table, value.name)
    if is_row(value):
        return None
    if value.is_string:
        return cast(value.copy(), "TEXT")
    if isinstance(value, exp.Literal) and value.is_int and len(value.name) < 10:
        return cast(value.copy(), "INTEGER")
    number = without_parentheses(value.this) if isinstance(value, exp.Neg) else value
    if isinstance(number, exp.Literal | exp.Null | exp.Boolean | exp.RawString | exp.ByteString):
        return None
    return exp.Paren(this=value.copy())


def _replace(column: exp.Column, item: exp.Expr) -> None:
    value = _with_own_type(item)
    assert value is not None and column.parent is not None and column.arg_key is not None
    is_selected = isinstance(column.parent, exp.Select) and column.arg_key == "expressions"
    keeps_name = isinstance(value, exp.Column) and value.name == column.name
    if is_selected and not keeps_name:
        value = exp.Alias(this=value, alias=identifier(column.name))
    put(column.parent, column.arg_key, column.index, value)


def _without_comma(join: exp.Join) -> exp.Join:
    """Turn a comma join into a CROSS JOIN, because a comma binds less tightly than the joins that will follow it."""
    if is_comma(join):
        join.set("kind", "CROSS")
    return join


def _drop_relation(clause: exp.Expr, select: exp.Select) -> list[exp.Expr]:
    """Take a relation out of a SELECT's inner joins, and return the ON conditions of the join that disappears with it.
    `clause` is the FROM or JOIN that holds the relation."""
    join = joins_of(select)[0] if isinstance(clause, exp.From) else clause
    join.pop()
    if join is not clause:
        clause.set("this", join.this)
    if not joins_of(select):
        select.set("joins", None)
    return conjuncts(join.args.get("on"))

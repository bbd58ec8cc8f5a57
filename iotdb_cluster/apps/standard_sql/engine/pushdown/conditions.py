"""Finds the conditions that a row of a relation must meet to affect the query's result.

They come from WHERE and ON of the SELECT that reads the relation. They also come from the enclosing queries, as far as
this SELECT passes the columns on to them.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rows import is_row
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import is_null_with_column, rejects_null, sides_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    has_plain_groups,
    is_constant,
    is_plain_relation,
    is_scalar,
    is_transparent,
    sort_key,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import (
    Filter,
    filters_in,
    is_nearest_partner,
    is_optional,
    select_around,
)
from iotdb_cluster.apps.standard_sql.engine.tables import TIME
from iotdb_cluster.apps.standard_sql.engine.templates import column, find_all, has_only, without_parentheses
from iotdb_cluster.types.filters import CompareOp

_PASSING_CLAUSES = ("expressions", "from_", "joins", "where", "with_", "group", "having", "distinct", "order")
"""The clauses that a SELECT may have, if conditions of the enclosing query are to be applied to the tables of that
SELECT.

LIMIT is not among them, because it also counts the rows that the outer condition drops later."""

_COLUMNS_MAX_COUNT = 16
"""The most column references to which an outer query's condition may grow when it is rewritten in terms of a subquery's
tables. Each subquery with `x + x AS x` doubles the references."""


class Link(NamedTuple):
    """A join condition, as seen from one relation: a row of that relation matters only if `own operator other` holds
    for some row of `partner`.

    `partner` is the table or subquery on the other side of the join. The columns of `own` belong to the row's relation,
    and those of `other` to the partner. The table qualifiers of the columns are ignored."""

    own: exp.Expr
    operator: CompareOp
    other: exp.Expr
    partner: exp.Expr


@dataclass
class Requirements:
    """The conditions on its own columns, and the join conditions (`links`), that a row of a relation must meet to
    affect the query's result.

    All columns in the conditions belong to that relation, and their table qualifiers are ignored.
    """

    conditions: list[exp.Expr] = field(default_factory=list)
    removable: list[exp.Expr] = field(default_factory=list)
    """Those `conditions` that can be removed from the query if the scan applies them exactly. They are the tree's own
    nodes, not copies."""
    links: list[Link] = field(default_factory=list)


def requirements_of(relation: exp.Expr, bindings: Bindings) -> Requirements:
    requirements = Requirements()
    select = select_around(relation)
    if select is None or not _keeps_its_rows(relation, bindings):
        return requirements
    for candidate in filters_in(select, relation):
        _add_filter(requirements, candidate, relation, bindings)
    if is_nearest_partner(relation):
        # A condition in the join may also stand for the equality without which DuckDB would refuse it.
        requirements.removable.clear()
        return requirements

    implied = _inherited(relation, select, bindings)
    implied.conditions += _of_filtered_aggregates(relation, select, bindings)
    may_be_null = is_optional(relation)
    requirements.conditions += [each for each in implied.conditions if not may_be_null or rejects_null(each)]
    requirements.links += [link for link in implied.links if not may_be_null or is_null_with_column(link.own)]
    return requirements


def use_of(query: exp.Expr) -> exp.Expr | None:
    """Return the item in an outer query's FROM that has this query as its subquery. Returns None if there is none, if
    the item has a clause such as TABLESAMPLE, or if the outer query has a join that the pushdown does not know."""
    node = query
    while isinstance(node.parent, exp.Subquery | exp.Lateral) and has_only(node.parent, "this", "alias"):
        node = node.parent
    return node if node is not query and select_around(node) is not None else None


def _keeps_its_rows(relation: exp.Expr, bindings: Bindings) -> bool:
    """Tell whether conditions can be pushed into a relation in FROM, which requires that no clause such as TABLESAMPLE
    changes its rows.

    Conditions on a table use the table's own column names, so its alias must not rename the columns."""
    if bindings.source_of(relation) is not None:
        return is_plain_relation(relation)
    return isinstance(relation, exp.Values | exp.Unnest) or has_only(relation, "this", "alias")


def _add_filter(requirements: Requirements, candidate: Filter, relation: exp.Expr, bindings: Bindings) -> None:
    condition, must_reject_null = candidate
    if is_constant(condition) or (is_scalar(condition) and bindings.only_relation_of(condition) is relation):
        if not must_reject_null:
            requirements.conditions.append(condition)
            requirements.removable += [] if is_constant(condition) else [condition]
        elif rejects_null(condition):
            requirements.conditions.append(condition)
        return
    for link in _links_in(condition, relation, bindings):
        if not must_reject_null or is_null_with_column(link.own):
            requirements.links.append(link)


def _links_in(condition: exp.Expr, relation: exp.Expr, bindings: Bindings) -> Iterator[Link]:
    if isinstance(condition, exp.In) and condition.args.get("query") is not None:
        yield from _links_to_subquery(condition, relation, bindings)
        return
    if isinstance(condition, exp.Exists) and _has_only_joined_rows(condition.this):
        for part in where_of(condition.this):
            yield from _links_in(part, relation, bindings)
        return
    for own, operator, other in sides_of(condition):
        if not (is_scalar(own) and is_scalar(other)) or bindings.only_relation_of(own) is not relation:
            continue
        partner = bindings.only_relation_of(other)
        if partner is None or partner is relation:
            continue
        # The nulls of an outer join or of ROLLUP are no row of the partner.
        is_always_a_row = partner.parent_select is relation.parent_select and not is_optional(partner)
        if is_always_a_row or is_null_with_column(other):
            yield Link(own, operator, other, partner)


def _has_only_joined_rows(query: exp.Expr) -> bool:
    """Tell whether a query is empty unless a row passes its WHERE. With an aggregate, it would have a row anyway."""
    is_plain = isinstance(query, exp.Select) and has_only(query, "expressions", "from_", "joins", "where", "limit")
    return is_plain and all(map(is_scalar, query.expressions))


def _links_to_subquery(condition: exp.In, relation: exp.Expr, bindings: Bindings) -> Iterator[Link]:
    """Yield the join conditions (`Link`) that a condition such as `(id, time) IN (SELECT ...)` implies. As in a join, a
    row needs a matching row on the other side."""
    subquery = condition.args["query"]
    values = condition.this.expressions if isinstance(condition.this, exp.Tuple) else [condition.this]
    outputs = bindings.outputs(subquery)
    if len(values) == len(outputs):
        for value, output in zip(values, outputs, strict=True):
            if is_scalar(value) and bindings.only_relation_of(value) is relation:
                yield Link(without_parentheses(value), CompareOp.EQ, column(output.name), subquery)


def _of_filtered_aggregates(relation: exp.Expr, select: exp.Select, bindings: Bindings) -> list[exp.Expr]:
    """For a SELECT without GROUP BY whose aggregates all have a FILTER on the columns of `relation`, return a list with
    the OR of these filters.

    Such a SELECT needs only the rows that pass one of the filters. For any other SELECT, the list is empty. It is also
    empty if the SELECT has, for example, ORDER BY, LIMIT, DISTINCT or a window function."""
    clauses = [*select.expressions, *filter(None, [select.args.get("having")])]
    functions = [function for clause in clauses for function in find_all(clause, exp.AggFunc)]
    if not functions or not has_only(select, "expressions", "from_", "joins", "where", "with_", "having"):
        return []
    if not all(is_transparent(clause) and clause.find(exp.Window) is None for clause in clauses):
        return []
    conditions = []
    for function in functions:
        condition = function.parent.expression.this if isinstance(function.parent, exp.Filter) else None
        if condition is None or bindings.only_relation_of(condition) is not relation:
            return []
        conditions.append(condition)
    return [exp.or_(*conditions)]


def _inherited(relation: exp.Expr, select: exp.Select, bindings: Bindings) -> Requirements:
    """Return the conditions that the enclosing query puts on the rows of a SELECT, rewritten in terms of the columns of
    one relation in that SELECT. Conditions that cannot safely be applied to that relation are left out."""
    inherited = Requirements()
    query = _whole_query(select)
    use = use_of(query)
    if use is None or not has_only(select, *_PASSING_CLAUSES) or not has_plain_groups(select):
        return inherited
    values = _passed_values(relation, select, use, bindings, is_part=query is not select)
    outer = requirements_of(use, bindings)
    for condition in outer.conditions:
        if (own := _substituted(condition, values)) is not None:
            inherited.conditions.append(own)
    for link in outer.links:
        if (own := _substituted(link.own, values)) is not None:
            inherited.links.append(link._replace(own=own))
    return inherited


def _whole_query(select: exp.Select) -> exp.Expr:
    """Return the outermost UNION, INTERSECT or EXCEPT of which a SELECT is an operand, or else the SELECT itself.

    A condition on the result of such an operation can be applied to each operand. The search stops at a clause that
    prevents this, such as LIMIT."""
    query: exp.Expr = select
    node: exp.Expr = select
    while (parent := node.parent) is not None:
        if isinstance(parent, exp.SetOperation) and has_only(parent, "this", "expression", "distinct", "order"):
            query = parent
        elif not isinstance(parent, exp.Subquery) or not has_only(parent, "this"):
            break
        node = parent
    return query


def _passed_values(
    relation: exp.Expr, select: exp.Select, use: exp.Expr, bindings: Bindings, *, is_part: bool
) -> Callable[[str], exp.Expr | None]:
    """Return a function that maps a column name of `use` to the expression that the SELECT computes for that column.
    `use` is the subquery in the outer FROM that contains the SELECT.

    The function returns None unless that expression depends only on one row of `relation`.
    """
    outer = bindings.outputs(use)
    inner = bindings.outputs(select)
    if len(outer) != len(inner):
        return lambda name: None
    if is_part and use.find(exp.Collate) is not None:
        # The collation of one part applies to the rows of all parts.
        return lambda name: None
    groups = [[_value_in(relation, key, bindings) for key in keys] for keys in _groups_of_rows(select)]
    items = {output.name: own.item for output, own in zip(outer, inner, strict=True)}

    def value_of(name: str) -> exp.Expr | None:
        value = _value_in(relation, items[name], bindings)
        if value is None or not all(value in keys for keys in groups):
            return None
        return value if not is_part or _has_widest_type(value, relation, bindings) else None

    return value_of


def _groups_of_rows(select: exp.Select) -> Iterator[list[exp.Expr | None]]:
    """Yield the partition keys of each window function and of DISTINCT ON.

    The rows of a partition affect each other, so only whole partitions may be dropped.
    """
    for clause in clauses_of(select):
        for window in find_all(clause, exp.Window):
            yield list(window.args.get("partition_by") or ())
    distinct = select.args.get("distinct")
    if distinct is not None and distinct.args.get("on") is not None:
        yield [sort_key(key, select) for key in distinct.args["on"].expressions]


def _value_in(relation: exp.Expr, item: exp.Expr | None, bindings: Bindings) -> exp.Expr | None:
    if item is None or not is_scalar(item) or bindings.only_relation_of(item) is not relation:
        return None
    value = without_parentheses(item)
    return None if is_row(value) else value.copy()


def _has_widest_type(value: exp.Expr, relation: exp.Expr, bindings: Bindings) -> bool:
    """Tell whether a value is the time, a tag or `device`. No other operand of a UNION can widen the types of these
    columns.

    The type of a measurement column may be widened, which would change what a comparison means."""
    table = bindings.table_of(relation)
    name = table.column_named(value.name) if table is not None and isinstance(value, exp.Column) else None
    return table is not None and (name == TIME or name in table.keys)


def _substituted(expression: exp.Expr, value_of: Callable[[str], exp.Expr | None]) -> exp.Expr | None:
    holder = exp.Paren(this=expression.copy())
    columns = list(holder.find_all(exp.Column))
    for each in columns:
        value = value_of(each.name)
        if value is None:
            return None
        each.replace(value if isinstance(value, exp.Column) else exp.Paren(this=value))
    has_grown = len(list(holder.find_all(exp.Column))) > max(len(columns), _COLUMNS_MAX_COUNT)
    return without_parentheses(holder) if columns and not has_grown else None

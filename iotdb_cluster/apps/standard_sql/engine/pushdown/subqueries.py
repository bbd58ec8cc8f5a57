"""Replaces a subquery such as `(SELECT max(time) FROM pump)` by its value, so that a scan can apply its condition.

The subquery runs only once. If it ran again with the query, it could find a newer row that the scan has left out.
For the same reason, a WITH query that summarizes rows must have one result for all its readers.
"""

from collections.abc import Callable

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import name_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import has_only, is_repeatable, is_scalar
from iotdb_cluster.apps.standard_sql.engine.pushdown.limits import row_count_of
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of, named_tables
from iotdb_cluster.apps.standard_sql.engine.templates import cast

RunSubquery = Callable[[exp.Expr, int], pa.Table | None]
"""Gives the rows of a query, which it may change. None if there are more than so many, or it fails."""

_LIST_MAX_LENGTH = 1_000
_STRING_MAX_LENGTH = 1_000

_COMPARISONS = (exp.EQ, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.Between)
_OF_ONE_VALUE = (exp.Paren, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Cast, exp.Coalesce, exp.Anonymous)


def replace_subqueries(tree: exp.Expr, run: RunSubquery) -> None:
    """Inner subqueries come first, so an outer one already has their values."""
    for node in reversed(list(tree.find_all(exp.Subquery))):
        if not has_only(node, "this") or node.root() is not tree:
            continue
        if isinstance(node.parent, exp.In) and node.arg_key == "query":
            _replace_list(node.parent, run)
        elif _is_compared(node) and (query := _by_itself(node, run)) is not None:
            constants = _constants(run(query, 1))
            if constants is not None:
                node.replace(constants[0])


def _replace_list(condition: exp.In, run: RunSubquery) -> None:
    """`id IN (SELECT ...)`. In WHERE, a list with only null has the effect of an empty one."""
    if isinstance(condition.this, exp.Column) and _is_required(condition):
        query = _by_itself(condition.args["query"], run)
        constants = None if query is None else _constants(run(query, _LIST_MAX_LENGTH))
        if constants is not None:
            condition.set("query", None)
            condition.set("expressions", constants)


def can_be_constant(kind: pa.DataType) -> bool:
    """True if the string of each value reads back as that value."""
    is_number = pa.types.is_integer(kind) or pa.types.is_floating(kind)
    return is_number or pa.types.is_timestamp(kind) or kind in (pa.date32(), pa.string())


def _is_compared(node: exp.Subquery) -> bool:
    """True if a condition of WHERE compares an expression of columns with one of the subquery."""
    operand: exp.Expr = node
    while isinstance(operand.parent, _OF_ONE_VALUE):
        operand = operand.parent
    if not isinstance(operand.parent, _COMPARISONS) or not _is_required(operand.parent):
        return False
    return any(each.find(exp.Column) for each in operand.parent.iter_expressions() if each is not operand)


def _is_required(condition: exp.Expr) -> bool:
    clause = condition.parent
    while isinstance(clause, exp.And | exp.Paren):
        clause = clause.parent
    return isinstance(clause, exp.Where)


def _by_itself(node: exp.Subquery | exp.CTE, run: RunSubquery) -> exp.Expr | None:
    """A copy of the node's query, with the WITH queries of the statement that it reads."""
    needed = _needed_ctes(node)
    if needed is None:
        return None
    for cte in needed:
        if _summarizes_tables(cte) and _is_read_outside(cte, [node, *needed]):
            return _by_itself(node, run) if _replace_by_its_row(cte, run) else None
    query: exp.Expr = node.this.copy()
    if needed:
        if query.args.get("with_") or not isinstance(query, exp.Select):
            return None
        query.set("with_", exp.With(expressions=[cte.copy() for cte in needed]))
    return query


def _needed_ctes(node: exp.Expr) -> list[exp.CTE] | None:
    """The WITH queries of the statement that a part of it reads, in their order. None if they cannot run first."""
    outermost = node.root().args.get("with_")
    is_recursive = outermost is not None and outermost.recursive
    needed: dict[int, exp.CTE] = {}
    pending: list[exp.Expr] = [node]
    while pending:
        part = pending.pop()
        # The part runs again if it gives no constants, or if the rest of the statement reads it, too.
        # A constant would lose a collation.
        if not is_repeatable(part) or part.find(exp.Collate) is not None:
            return None
        own = {id(cte) for cte in part.find_all(exp.CTE)}
        for cte in filter(None, map(cte_of, part.find_all(exp.Table))):
            if id(cte) in own:
                continue
            if cte.parent is not outermost or is_recursive:
                return None
            if (position := cte.index or 0) not in needed:
                needed[position] = cte
                pending.append(cte)
    return [needed[position] for position in sorted(needed)]


def _summarizes_tables(cte: exp.CTE) -> bool:
    """True if a new row of a table may change the other rows of a WITH query, as it does with a sum or a LIMIT."""
    queries = [each.this for each in (cte, *(_needed_ctes(cte) or ()))]
    return any(map(named_tables, queries)) and not all(map(_only_filters, queries))


def _only_filters(query: exp.Expr) -> bool:
    if not isinstance(query, exp.Select) or not has_only(query, "expressions", "from_", "where"):
        return False
    return all(map(is_scalar, query.iter_expressions()))


def _is_read_outside(cte: exp.CTE, parts: list[exp.Expr]) -> bool:
    inside = {id(table) for part in parts for table in part.find_all(exp.Table)}
    return any(id(table) not in inside and cte_of(table) is cte for table in cte.root().find_all(exp.Table))


def _replace_by_its_row(cte: exp.CTE, run: RunSubquery) -> bool:
    """Run a WITH query such as `SELECT min(time), max(time) FROM pump`, and put its result in its place."""
    query = _by_itself(cte, run) if _may_be_one_row(cte.this) else None
    rows = None if query is None else run(query, 1)
    if rows is None:
        return False
    items = []
    for position, name in enumerate(rows.column_names):
        constants = _constants(rows.select([position]))
        if constants is None:
            return False
        items.append(exp.alias_(constants[0], name, quoted=True))
    cte.set("this", exp.Select(expressions=items).limit(len(rows)))
    return True


def _may_be_one_row(query: exp.Expr) -> bool:
    """Other forms nearly always have several rows, so a run would be wasted."""
    if not isinstance(query, exp.Select):
        return False
    is_total = has_only(query, "expressions", "from_", "joins", "where") and query.find(exp.Window) is None
    return is_total or row_count_of(query) == 1


def _constants(rows: pa.Table | None) -> list[exp.Expr] | None:
    """The distinct values of a query of one column. A query without rows gives one null."""
    if rows is None or rows.num_columns != 1:
        return None
    values = rows.column(0)
    try:
        texts = [str(each) for each in values.drop_null().unique().to_pylist()]
    except (OverflowError, ValueError):
        # Python has no infinite times, and only years of four digits.
        return None
    if any("\0" in text or len(text) > _STRING_MAX_LENGTH for text in texts):
        return None
    literals: list[exp.Expr] = [exp.Literal.string(text) for text in texts]
    return [cast(each, name_of(values.type)) for each in literals or [exp.Null()]]

"""Finds the comparisons of continuous queries that would mean something else if a FLOAT became a DOUBLE.

A constant that is compared with a FLOAT is rounded to FLOAT, but one that is compared with a DOUBLE is not. Widening
keeps the exact values of the stored points, so a stored -999.9 becomes -999.9000244. If a sensor uses that number as an
error code, `f != -999.9` would then no longer filter it out, and the query would replace right results by wrong ones.
"""

from collections.abc import Container, Iterator, Mapping
from math import isnan
from typing import NamedTuple, cast

from iotdb_cluster.cluster.controllers.retention.dependants import Dependants
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES, kind_of_aggregate
from iotdb_cluster.server.query.functions.constants import COMPARING, with_typed_constants
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import SqlType
from iotdb_cluster.server.query.plan.scope_binder import patterns_below
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, parts_of, paths_in
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.patterns import overlap
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType


class ChangedComparison(NamedTuple):
    query: str
    series: str
    path: str
    """The series as the query names it."""
    constant: str


async def find_changed_comparison(
    dependants: Dependants, widened: Container[str], finder: CatalogReader, precision: Precision
) -> ChangedComparison | None:
    """Find a comparison in a continuous query that would change if the FLOAT series in `widened` became DOUBLE.

    Comparisons with FLOAT series that continuous queries write count, too, because a query widens its output series
    when their sources are widened.
    """
    results = [pattern for query in dependants.followers for pattern in query.writes]
    for query in dependants.followers:
        select = statement_of(query, precision).query
        for path, constant in _rounded_constants(select):
            catalog = await finder.named(patterns_below(path, select.prefixes))
            floats = (each.path for found in catalog.values() for each in found if each.data_type is DataType.FLOAT)
            for series in floats:
                if series in widened or overlap(results, [series]):
                    return ChangedComparison(query.name, series, path, constant)
    return None


def _rounded_constants(select: Query) -> Iterator[tuple[str, str]]:
    """Yield each path and constant of a comparison in which the constant's value depends on the path being FLOAT or
    DOUBLE.
    """
    clauses = [each for each in (select.where, select.having, select.control) if each is not None]
    expressions = [*[item.expression for item in select.items], *clauses]
    comparisons = [call for each in expressions for call in _calls_in(each, COMPARING)]
    for call in dict.fromkeys(comparisons):
        for path in dict.fromkeys(paths_in(call)):
            before, after = (_constants_of(call, path, kind) for kind in (DataType.FLOAT, DataType.DOUBLE))
            yield from ((path, old.text) for old, new in zip(before, after, strict=True) if _differ(old, new))


def _differ(old: Constant, new: Constant) -> bool:
    """Return True if two constants have different values.

    NaN counts as unchanged, although it does not equal itself.
    """
    is_nan = isinstance(old.value, float) and isnan(old.value)
    return old.value != new.value and not is_nan


def _calls_in(expression: Expression, names: Container[str]) -> list[Call]:
    return [part for part in parts_of(expression) if isinstance(part, Call) and part.name in names]


def _constants_of(call: Call, path: str, data_type: DataType) -> list[Constant]:
    """Return the constants of a comparison as the binder converts them if `path` has this type.

    All other paths in the comparison are treated as null, which has no type.
    """
    known: dict[Expression, SqlType | None] = {
        part: data_type if part.path == path else None for part in parts_of(call) if isinstance(part, Path)
    }
    kinds = cast(Mapping[Expression, SqlType], known)
    try:
        for aggregate in _calls_in(call, AGGREGATES):
            known[aggregate] = kind_of_aggregate(aggregate, kinds, CURRENT) if path in paths_in(aggregate) else None
        typed = with_typed_constants(call, kinds, CURRENT)
    except ExpressionRefused:
        return []  # The path cannot be a number here, so the query compares no FLOAT by it.
    return [argument for argument in typed.arguments if isinstance(argument, Constant)]

"""Lets a query name a device as IoTDB's SQL prints it, with backticks that the column `device` does not have."""

from collections.abc import Callable
from contextlib import suppress

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.resolution.outputs import outputs_of, relation_named_by
from iotdb_cluster.apps.standard_sql.engine.schemas import UserTable
from iotdb_cluster.apps.standard_sql.engine.series_table import SeriesTable
from iotdb_cluster.apps.standard_sql.engine.tables import DEVICE, Table
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, without_parentheses
from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.paths import ROOT, stored_path

_AROUND_CONSTANTS = (exp.Paren, exp.Cast, exp.Array, exp.Any, exp.All)
_COMPARISONS = (exp.EQ, exp.NEQ, exp.NullSafeEQ, exp.NullSafeNEQ, exp.In, exp.Like, exp.ILike)

FindTable = Callable[[exp.Table], UserTable | pa.Table]


def respell_device_paths(tree: exp.Expr, find: FindTable) -> None:
    """Remove the needless backticks from each string that a resolved query compares with the path of a device."""
    for literal in find_all(tree, exp.Literal):
        if literal.name.startswith(f"{ROOT}.") and "`" in literal.name and _is_path(_compared_with(literal), find):
            with suppress(PathIllegal):  # Such a string is no path, so it equals none.
                literal.set("this", stored_path(literal.name))


def _compared_with(constant: exp.Expr) -> exp.Expr | None:
    while isinstance(constant.parent, _AROUND_CONSTANTS):
        constant = constant.parent
    parent = constant.parent
    if isinstance(parent, exp.If) and constant.arg_key == "this" and isinstance(parent.parent, exp.Case):
        return parent.parent.args.get("this")
    if isinstance(parent, _COMPARISONS):
        return parent.args.get("expression" if constant.arg_key == "this" else "this")
    return None


def _is_path(value: exp.Expr | None, find: FindTable) -> bool:
    """Tell whether a value is the column of a table that has the paths, also if subqueries pass it on."""
    pending, seen = [] if value is None else [value], set()
    while pending:
        column = without_parentheses(pending.pop())
        if not isinstance(column, exp.Column) or id(column) in seen or (relation := relation_named_by(column)) is None:
            continue
        seen.add(id(column))
        if isinstance(relation, exp.Table) and isinstance(relation.this, exp.Identifier) and cte_of(relation) is None:
            if _has_paths(find(relation), column.name):
                return True
            continue
        for output in outputs_of(relation, lambda node: find(node).schema):
            if output.name == column.name and not isinstance(output.origin, str):
                pending += output.origin()
    return False


def _has_paths(table: UserTable | pa.Table, name: str) -> bool:
    if isinstance(table, Table):
        return table.keys.get(name) is table.devices.paths
    return isinstance(table, SeriesTable) and name == DEVICE

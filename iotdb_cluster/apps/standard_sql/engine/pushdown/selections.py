"""Turns conditions into the devices, time ranges and value tests of a scan."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import plain_type
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import TEXT
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import Comparison, comparison_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in, is_about_keys, moved_to
from iotdb_cluster.apps.standard_sql.engine.pushdown.time_bounds import exact_times, possible_times
from iotdb_cluster.apps.standard_sql.engine.pushdown.value_tests import count_tests, tests_for
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Positions, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import GIVEN, Statement
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import qualified
from iotdb_cluster.types.devices import SCAN_MAX_TESTS
from iotdb_cluster.types.filters import CompareOp


def selection_of(
    table: Table, conditions: Sequence[exp.Expr], statement: Statement
) -> tuple[Selection, list[exp.Expr]]:
    """Return the selection of rows that may meet the conditions, and the conditions that all selected rows do meet."""
    selection = Selection.of_all(table)
    applied = []
    on_keys = []
    for condition in conditions:
        comparison = comparison_in(condition)
        if comparison and (times := exact_times(comparison, table, statement)) is not None:
            selection = selection.within(times)
            applied.append(condition)
        elif comparison and (devices := _named_devices(comparison, table)) is not None:
            selection = _of_devices(selection, devices)
            applied.append(condition)
        elif is_about_keys(condition, table):
            on_keys.append(condition)
        elif (tests := tests_for(condition, table, statement)) is not None:
            if count_tests(selection.condition + tests) <= SCAN_MAX_TESTS:
                selection = replace(selection, condition=selection.condition + tests)
                applied.append(condition)
        else:
            selection = selection.within_any(possible_times(condition, table, statement))
    if on_keys and (devices := _devices_with(on_keys, table, statement)) is not None:
        selection = _of_devices(selection, devices)
        applied += on_keys
    return selection, applied


def _of_devices(selection: Selection, devices: Positions) -> Selection:
    if len(selection.devices) < len(selection.table.devices):
        devices = np.intersect1d(selection.devices, devices, assume_unique=True)
    return replace(selection, devices=devices)


def _named_devices(comparison: Comparison, table: Table) -> Positions | None:
    """Return the devices that match `tag = 'a'` or `tag IN ('a', 'b')`, or None for other comparisons.

    These common forms need no statement in DuckDB.
    """
    keys = table.keys.get(column_in(comparison.subject, table) or "")
    if keys is None or comparison.operators[0] is not CompareOp.EQ:
        return None
    strings = [each.this if _is_cast_to_text(each) else each for each in comparison.constants]
    if not all(each.is_string for each in strings):
        return None
    is_named = pc.is_in(keys, pa.array([each.name for each in strings], pa.string()))
    return np.flatnonzero(is_named.to_numpy(zero_copy_only=False))


def _is_cast_to_text(node: exp.Expr) -> bool:
    return isinstance(node, exp.Cast) and plain_type(node.to) == TEXT


def _devices_with(conditions: Sequence[exp.Expr], table: Table, statement: Statement) -> Positions | None:
    position = "position"
    while table.column_named(position):
        position += "_"

    def keys() -> pa.Table:
        return pa.table({position: np.arange(len(table.devices)), **table.keys})

    query = exp.Select(
        expressions=[qualified(GIVEN, position)],
        from_=exp.From(this=exp.table_(GIVEN)),
        where=exp.Where(this=exp.and_(*[moved_to(GIVEN, each) for each in conditions], copy=False)),
    )
    rows = statement.evaluate_once(query, keys, table.version)
    return None if rows is None else np.array(sorted(row[0] for row in rows), np.int64)

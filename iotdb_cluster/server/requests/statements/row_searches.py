"""Plans the scans that find the rows of a DELETE by value, and tests the part of its condition that no scan can test.

Only the tested series get a cell in each row. So the cost follows from the points, however many series a device has.
"""

from collections.abc import Hashable, Iterator, Mapping
from contextlib import closing
from dataclasses import replace

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, counts_of
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.widening import check_no_wider
from iotdb_cluster.server.query.context import BatchTooLarge, Guard
from iotdb_cluster.server.query.functions.evaluation import Layout
from iotdb_cluster.server.query.functions.evaluator import Evaluator
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.predicates import Predicate, all_of, holds, with_positions
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.whole_devices import BATCH_CELLS, rows_in
from iotdb_cluster.sql.expressions import Path, paths_in, with_paths
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import split_series


def searches_for(bound: BoundQuery, targets: frozenset[str]) -> Iterator[RowSearch]:
    """Yield the searches that together read all devices of a query with ALIGN BY DEVICE. `targets` are measurements."""
    alike: dict[Hashable, dict[str, Scope]] = {}
    for scope in bound.scopes:
        types = [(scope.columns[at], scope.series[at].schema.logical_type) for at in _tested_positions(scope)]
        condition = scope.where and with_paths(scope.where, lambda path: split_series(path)[1])
        alike.setdefault((condition, *types), {})[split_series(scope.series[0].path)[0]] = scope
    return (RowSearch(scopes, bound.times, targets) for scopes in alike.values())


class RowSearch:
    """Searches devices whose tested series have the same names and types. `scopes` has the scope of each device."""

    def __init__(self, scopes: Mapping[str, Scope], times: Predicate | None, targets: frozenset[str]) -> None:
        self._scopes = scopes
        self._targets = targets
        self._sample = sample = next(iter(scopes.values()))
        positions = _tested_positions(sample)
        self._keys = [sample.columns[position] for position in positions]
        predicate = all_of(times, sample.pushed[0])
        scanned = scan_condition(predicate, sample.series)
        self._untested = None if scanned.is_whole and len(scanned.spans) <= 1 else with_positions(predicate, positions)
        self.scan = DeviceScan(
            sorted(scopes),
            targets.union([name for name, _ in self._keys]),
            *scanned.bounds,
            RowChoice.ALL if scanned.values else RowChoice.WITH_VALUES,
            condition=scanned.values,
            takes_sparse_pages=True,
        )

    def matching(self, rows: DeviceRows, guard: Guard) -> DeviceRows:
        """Return the rows of a page that fulfil the condition and have a point of a target, with only these points.

        Raises `TypeChanged` if a tested series was widened, because the constants were chosen for its old type.
        """
        for key in self._keys:
            check_no_wider(rows.columns, key)
        matching = replace(rows, columns=_only(rows.columns, self._targets))
        if self._untested is not None or self._sample.pushed[1] is not None:
            count = max(1, BATCH_CELLS // (1 + len(self._keys)))
            parts = (rows.slice(low, min(len(rows), low + count)) for low in range(0, len(rows), count))
            matching = matching.where(np.concatenate([self._passing(part, guard) for part in parts]))
        return matching.with_values()

    def _passing(self, rows: DeviceRows, guard: Guard) -> Mask:
        """Return a mask of the rows that fulfil the part of the condition that the scan has not tested."""
        guard.check()
        page = DevicePage(counts_of(rows.ends), rows.times, rows.columns)
        cells = rows_in(page, np.arange(len(rows.devices)), self._keys)
        passes = np.ones(len(rows), np.bool_) if self._untested is None else holds(self._untested, cells)
        scope = self._scopes[rows.devices[0]]
        if (residual := scope.pushed[1]) is None or not passes.any():
            return passes
        paths = [Path(scope.series[position].path) for position in _tested_positions(scope)]
        layout = Layout(paths, scope.kinds, scope.rules.nan_is_greatest)
        is_alone = len(rows.devices) == 1
        tested, budget = (replace(cells, ends=None), None) if is_alone else (cells, ValueBudget(guard))
        try:
            with closing(Evaluator(tested.where(passes), layout, guard, budget)) as evaluator:
                passes[passes] = evaluator.joined(lambda batch: Column(batch.mask(residual))).values
        except ExpressionRefused, BatchTooLarge:
            if is_alone:
                raise
            # As in ALIGN BY DEVICE, an overflow must not affect other devices, and a refusal must name its own.
            of_devices = (rows.of_devices(place, place + 1) for place in range(len(rows.devices)))
            return np.concatenate([self._passing(own, guard) for own in of_devices])
        return passes


def _tested_positions(scope: Scope) -> list[int]:
    tested = set(paths_in(scope.where))
    return [position for position, series in enumerate(scope.series) if series.path in tested]


def _only(columns: Mapping[ColumnKey, Column], names: frozenset[str]) -> Mapping[ColumnKey, Column]:
    keys = [key for key in columns if key[0] in names]
    return columns.only(keys) if isinstance(columns, SparseColumns) else {key: columns[key] for key in keys}

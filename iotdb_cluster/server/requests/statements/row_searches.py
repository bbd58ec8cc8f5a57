"""Plans the scans that find the rows of a DELETE by value, and tests the part of its condition that no scan can test.

Only the tested series get a cell in each row. So the cost follows from the points, however many series a device has.
"""

from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.widening import check_no_wider
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.evaluation import Layout
from iotdb_cluster.server.query.functions.evaluator import Evaluator
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.predicates import Predicate, all_of, holds, with_positions
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.whole_devices import BATCH_CELLS, rows_in
from iotdb_cluster.sql.expressions import Path, paths_in
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import split_series

_ONLY_DEVICE = np.zeros(1, np.int64)


class _DeviceTest:
    """Tests the rows of one device against the condition of its scope."""

    def __init__(self, scope: Scope, times: Predicate | None) -> None:
        tested = set(paths_in(scope.where))
        positions = [position for position, series in enumerate(scope.series) if series.path in tested]
        self.keys = [scope.columns[position] for position in positions]
        """The tested columns."""
        pushed, self._residual = scope.pushed
        predicate = all_of(times, pushed)
        self.scanned = scan_condition(predicate, scope.series)
        is_whole = self.scanned.is_whole and len(self.scanned.spans) <= 1
        self._untested = None if is_whole else with_positions(predicate, positions)
        self.is_left_to_scan = is_whole and self._residual is None
        paths = [Path(scope.series[position].path) for position in positions]
        self._layout = Layout(paths, scope.kinds, scope.rules.nan_is_greatest)

    def passing(self, rows: DeviceRows, guard: Guard) -> Iterator[Mask]:
        """Yield masks for consecutive slices of the rows that a scan has returned for the device."""
        count = max(1, BATCH_CELLS // (1 + len(self.keys)))
        for low in range(0, len(rows), count):
            guard.check()
            part = rows.slice(low, min(len(rows), low + count))
            cells = rows_in(DevicePage(part.ends, part.times, part.columns), _ONLY_DEVICE, self.keys)
            passes = np.ones(len(part), np.bool_) if self._untested is None else holds(self._untested, cells)
            if (residual := self._residual) is not None and passes.any():
                with closing(Evaluator(replace(cells, ends=None).where(passes), self._layout, guard)) as evaluator:
                    passes[passes] = evaluator.joined(lambda batch, test=residual: Column(batch.mask(test))).values
            yield passes


class RowSearch(NamedTuple):
    """A scan of devices whose conditions test the same columns in the same way. `targets` are measurements."""

    scan: DeviceScan
    targets: frozenset[str]
    tests: Mapping[str, _DeviceTest]

    def matching(self, rows: DeviceRows, guard: Guard) -> DeviceRows:
        """Return the rows of a page that fulfil the condition and have a point of a target, with only these points.

        Raises `TypeChanged` if a tested series was widened, because the constants were chosen for its old type.
        """
        tests = list(map(self.tests.__getitem__, rows.devices))
        for key in tests[0].keys:
            check_no_wider(rows.columns, key)
        matching = replace(rows, columns=_only(rows.columns, self.targets))
        if not tests[0].is_left_to_scan:
            of_devices = ((test, rows.slice(*rows.bounds(place))) for place, test in enumerate(tests))
            matching = matching.where(
                np.concatenate([mask for test, own in of_devices for mask in test.passing(own, guard)])
            )
        return matching.with_values()


def searches_for(bound: BoundQuery, targets: frozenset[str]) -> Iterator[RowSearch]:
    """Yield the searches that together read all devices of a query with ALIGN BY DEVICE."""
    alike: dict[str, dict[str, _DeviceTest]] = {}
    for scope in bound.scopes:
        test = _DeviceTest(scope, bound.times)
        # Python takes the constants 1 and true as equal, but a scan does not.
        form = repr((test.keys, test.scanned, test.is_left_to_scan))
        alike.setdefault(form, {})[split_series(scope.series[0].path)[0]] = test
    for tests in alike.values():
        sample = next(iter(tests.values()))
        names, values = targets.union([name for name, _ in sample.keys]), sample.scanned.values
        rows = RowChoice.ALL if values else RowChoice.WITH_VALUES
        scan = DeviceScan(sorted(tests), names, *sample.scanned.bounds, rows, condition=values, takes_sparse_pages=True)
        yield RowSearch(scan, targets, tests)


def _only(columns: Mapping[ColumnKey, Column], names: frozenset[str]) -> Mapping[ColumnKey, Column]:
    keys = [key for key in columns if key[0] in names]
    return columns.only(keys) if isinstance(columns, SparseColumns) else {key: columns[key] for key in keys}

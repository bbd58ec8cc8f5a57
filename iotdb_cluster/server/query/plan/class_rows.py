"""Reads the rows that meet WHERE for a batch of devices, whose classes each have a scope (`device_scopes.py`)."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.values import Values
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.operators.evaluate import filter_rows
from iotdb_cluster.server.query.operators.streams import RowStream, all_rows, in_memory
from iotdb_cluster.server.query.plan.scopes import Scope
from iotdb_cluster.server.query.predicates import Predicate, all_of, holds, time_range
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition, scan_condition
from iotdb_cluster.server.query.scan.whole_devices import read_whole_devices, rows_in
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.spans import Span


class ClassRows(NamedTuple):
    """The rows of some devices that share one scope, because the query treats them alike."""

    scope: Scope
    places: Positions
    """The ascending positions of the devices in their batch."""
    rows: Rows


class DeviceBatch(NamedTuple):
    device_count: int
    """How many of the requested devices were read. 0 if the first one has too much data for a batch."""
    parts: Sequence[ClassRows]
    share: float = 0.0
    """How full the batch was, as a fraction."""


class ClassReader:
    """Reads the raw rows of batches of devices, as `filtered_rows` does for one device.

    `scopes` has the scopes of each class, by its number. Several scopes of one class must have the same WHERE. Only
    rows that meet `times` count, and those outside of `span` may be left out.
    """

    def __init__(
        self, finder: RouteFinder, scopes: Mapping[int, Sequence[Scope]], times: Predicate | None, span: Span | None
    ) -> None:
        self._finder = finder
        self._scopes = scopes
        self._untested: dict[Scope, Predicate | None] = {}
        """The condition that remains to be tested for each scope. It is None if the scan tests the whole condition."""
        self.scans: list[DeviceScan] = []
        """The scans that read the rows. Classes of devices with the same condition share a scan."""
        self._scan_of_class = np.zeros(max(scopes, default=0) + 1, np.int64)
        self._plan_scans(times, span)

    async def read(self, devices: Values, class_of: Positions, budget: ValueBudget) -> DeviceBatch:
        """Read as many of the first `devices` as fit into one batch. The rows have the columns of `Scope.layout`."""
        whole = await read_whole_devices(self._finder, devices.tolist(), self.scans, self._scan_of_class[class_of])
        parts: list[ClassRows] = []
        for places, page in whole.pages:
            for number, in_page in equal_numbers(class_of[places]):
                for scope in self._scopes[number]:
                    self._finder.context.check()
                    rows = rows_in(page, in_page, scope.columns)
                    rows = await _passing(scope, rows, self._untested[scope], self._finder.context, budget)
                    parts.append(ClassRows(scope, places[in_page], rows))
        return DeviceBatch(whole.device_count, parts, whole.share)

    def _plan_scans(self, times: Predicate | None, span: Span | None) -> None:
        alike: dict[str, tuple[ScanCondition, list[int]]] = {}
        for number, scopes in self._scopes.items():
            # A function such as `diff` also needs the rows outside of the span.
            needs_all = any(needs_all_rows(scope.where, *scope.aggregates) for scope in scopes)
            within = times if span is None or needs_all else time_range(*span, times)
            for scope in scopes:
                condition = all_of(within, scope.pushed[0])
                scanned = scan_condition(condition, scope.series)
                self._untested[scope] = None if scanned.is_whole and len(scanned.spans) <= 1 else condition
            # Python takes the constants 1 and true as equal, but a scan does not.
            alike.setdefault(repr((scanned.bounds, scanned.values)), (scanned, []))[1].append(number)
        for scanned, numbers in alike.values():
            sharing = [scope for number in numbers for scope in self._scopes[number]]
            names = frozenset(name for scope in sharing for name, _ in scope.columns)
            choice = RowChoice.ALL if scanned.values else RowChoice.WITH_VALUES
            self._scan_of_class[numbers] = len(self.scans)
            self.scans.append(DeviceScan((), names, *scanned.bounds, choice, condition=scanned.values))


async def _passing(scope: Scope, rows: Rows, untested: Predicate | None, guard: Guard, budget: ValueBudget) -> Rows:
    """Keep only the rows that meet WHERE and have a value for the scope, as `filtered_rows` does for one device.

    A scan that several classes of devices share also returns rows that only the other classes need.
    """
    making_count = len(scope.series) if scope.aggregates or scope.scanned is None else scope.scanned
    is_kept = rows.select(range(making_count)).has_value()
    rows = rows.where(is_kept if untested is None else is_kept & holds(untested, rows))
    residual = scope.pushed[1]
    if residual is None:
        return rows
    stream = in_memory(rows, tuple([data_type for _, data_type in scope.columns]))
    return await only_batch(filter_rows(stream, scope.layout, residual, guard, budget), rows.device_ends)


async def only_batch(stream: RowStream, ends: Positions) -> Rows:
    """Return the rows of a stream that was made of one batch of devices with these `ends`, even if none is left."""
    rows = await all_rows(stream)
    return rows if len(rows) else replace(rows, ends=np.zeros_like(ends))

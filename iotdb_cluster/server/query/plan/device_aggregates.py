"""Computes aggregates with ALIGN BY DEVICE a batch of devices at a time. The scope of a sample serves its class."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise

import numpy as np

from iotdb_cluster.server.query.aggregate.class_aggregator import ClassAggregator
from iotdb_cluster.server.query.aggregate.operators import results_of
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.evaluation import Batch
from iotdb_cluster.server.query.functions.windows import BLOCK_CELLS, Grid
from iotdb_cluster.server.query.operators.evaluate import evaluated
from iotdb_cluster.server.query.operators.streams import Computed, RowStream, in_memory
from iotdb_cluster.server.query.plan.aggregate_planner import joined_scope
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.predicates import all_of
from iotdb_cluster.server.query.rows import DataTypes, Rows, concat_rows, empty_rows
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.sql.tree import SortBy, TimeGroups
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.runs import Positions, equal_numbers
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES
from iotdb_cluster.types.paths import split_series

BATCH_CELLS = BLOCK_CELLS


class DeviceAggregates:
    """The rows of all devices, after HAVING. `types` are those of the device, the outputs and the keys of ORDER BY."""

    def __init__(self, finder: RouteFinder, bound: BoundQuery, calendar: Calendar | None, types: DataTypes) -> None:
        assert bound.classes is not None, "the scopes are samples"
        self._finder = finder
        self._bound = bound
        self._classes = bound.classes
        self._types = types
        self._grids = [Grid(1)] if calendar is None else list(calendar.grids(range(calendar.count)))
        of_samples = {split_series(scope.series[0].path)[0]: scope for scope in bound.scopes}
        self._scopes = {at: of_samples[each] for at, each in enumerate(self._classes.samples) if each in of_samples}
        """By the number of the class. A class without a selected series has none."""

    def rows(self, needed_rows: int | None) -> RowStream:
        """The caller will probably take only so many rows. None stands for all."""

        async def of_batch(devices: Positions) -> Rows:
            rows, _ = await self._read(devices)
            return rows

        return Computed(self._types, (partial(of_batch, each) for each in self._batches(needed_rows)))

    def each_device(self, finish: Callable[[Scope, RowStream], RowStream]) -> Iterator[RowStream]:
        """The rows of each device by themselves, after `finish`. Read each stream to its end before taking the next."""
        ready: list[tuple[Scope, Rows]] = []

        async def prepare(devices: Positions) -> Rows:
            rows, places = await self._read(devices)
            borders = pairwise(places.searchsorted(np.arange(len(devices) + 1)).tolist())
            numbers = self._classes.class_of[devices].tolist()
            ready[:] = [(self._scopes[at], rows.slice(*own)) for at, own in zip(numbers, borders, strict=True)]
            return empty_rows(self._types)

        for devices in self._batches(None):
            yield Computed(self._types, [partial(prepare, devices)])
            yield from (finish(scope, in_memory(rows, self._types)) for scope, rows in ready)

    def _batches(self, needed_rows: int | None) -> Iterator[Positions]:
        """The positions of the devices, in the order of their rows."""
        classes, order = self._classes, self._bound.query.order
        has_scope = np.zeros(len(classes.samples), np.bool_)
        has_scope[list(self._scopes)] = True
        (devices,) = has_scope[classes.class_of].nonzero()
        if order and order[0].by is SortBy.DEVICE:
            devices = devices[np.argsort(classes.labels[devices], kind="stable")[:: -1 if order[0].descending else 1]]
        window_count = max(1, sum(grid.count for grid in self._grids))
        width = max(len(self._types), *[len(scope.aggregates) for scope in self._scopes.values()])
        most = max(1, min(SCAN_MAX_DEVICES, BATCH_CELLS // (window_count * width)))
        size = most if needed_rows is None else min(most, max(1, -(-needed_rows // window_count)))
        while len(devices) and self._grids:
            yield devices[:size]
            devices = devices[size:]
            size = min(most, 4 * size)

    async def _read(self, devices: Positions) -> tuple[Rows, Positions]:
        """The rows of a batch, and for each one the place of its device in the batch."""
        classes = self._classes
        places_of = dict(equal_numbers(classes.class_of[devices]))
        members = {
            classes.samples[number]: list(map(classes.devices.__getitem__, devices[places].tolist()))
            for number, places in places_of.items()
        }
        scopes = [self._scopes[number] for number in places_of]
        labels = classes.labels[devices]
        parts: list[tuple[Rows, Positions]] = []
        for grid in self._grids:
            results = await self._results(scopes, members, grid)
            for scope, places in zip(scopes, places_of.values(), strict=True):
                parts.append(self._outputs(scope, results[scope], grid, places))
        rows = concat_rows([rows for rows, _ in parts], self._types[1:])
        places = np.concatenate([places for _, places in parts])
        if len(parts) > 1:
            order = np.argsort(places, kind="stable")
            rows, places = rows.take(order), places[order]
        return Rows(rows.times, (Column(labels[places]), *rows.columns)), places

    async def _results(
        self, scopes: Sequence[Scope], members: Mapping[str, Sequence[str]], grid: Grid
    ) -> dict[Scope, Sequence[Column]]:
        """A column for each aggregate of each scope. Without a condition on values, one scan serves all of them."""
        aggregator_for = partial(ClassAggregator, self._finder, members, keeps_apart=True)
        has_conditions = any(scope.where is not None for scope in scopes)
        found: dict[Scope, Sequence[Column]] = {}
        for together in [(scope,) for scope in scopes] if has_conditions else [tuple(scopes)]:
            joined = together[0] if len(together) == 1 else joined_scope(together)
            plan = joined.standard_calls
            assert plan is not None, "the binder has checked the samples"
            condition = all_of(self._bound.times, joined.pushed[0])
            partials = await aggregator_for(plan, condition).aggregate(grid)
            columns = await results_of(aggregator_for, plan, condition, grid, joined.rules, partials, _measurement_of)
            for scope in together:
                found[scope], columns = columns[: len(scope.aggregates)], columns[len(scope.aggregates) :]
        return found

    def _outputs(
        self, scope: Scope, results: Sequence[Column], grid: Grid, places: Positions
    ) -> tuple[Rows, Positions]:
        """The rows of the devices of one class without their label, and the place of the device of each row."""
        grouping = self._bound.query.grouping
        lasts = np.tile(grid.lasts(), len(places))
        shows_last = isinstance(grouping, TimeGroups) and grouping.left_open
        rows = Rows(lasts if shows_last else np.tile(grid.starts(), len(places)), (*results, Column(lasts)))
        places = places.repeat(grid.count)
        if scope.having is not None:
            is_kept = Batch(rows, scope.result_layout).mask(scope.having)
            rows, places = rows.where(is_kept), places[is_kept]
        if not len(rows):
            return empty_rows(self._types[1:]), places
        rows = evaluated(rows, scope.result_layout, scope.projection[1:], self._types[1:])
        if grouping is None and not scope.rules.keeps_empty_rows:
            is_kept = rows.select(range(len(scope.outputs))).has_value()
            rows, places = rows.where(is_kept), places[is_kept]
        return rows, places


def _measurement_of(path: str) -> str:
    """A refusal must not name the sample, because any device of its class may be the cause."""
    return split_series(path)[1]

"""Computes ALIGN BY DEVICE a batch of devices at a time (docs/internals/reads.md, "Batches of devices")."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.columns.frames import Column, ranges
from iotdb_cluster.server.query.context import BatchTooLarge
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.functions.windows import BLOCK_CELLS
from iotdb_cluster.server.query.operators.streams import Computed, RowStream, in_memory
from iotdb_cluster.server.query.plan.aggregate_planner import AggregatePlanner
from iotdb_cluster.server.query.plan.class_rows import ClassRows, only_batch
from iotdb_cluster.server.query.plan.device_scopes import DeviceScopes
from iotdb_cluster.server.query.plan.device_sources import DeviceSource
from iotdb_cluster.server.query.plan.result_chain import ResultChain
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.rows import Rows, concat_rows, empty_rows
from iotdb_cluster.server.query.scan.devices import edge_times
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.whole_devices import SMALL_OFFER, Offers
from iotdb_cluster.types.devices import RowChoice, RowLimit


class DeviceBatches:
    """Computes the result rows of ALIGN BY DEVICE, for many devices at a time."""

    def __init__(
        self,
        finder: RouteFinder,
        bound: BoundQuery,
        scopes: DeviceScopes,
        aggregates: AggregatePlanner,
        chain: ResultChain,
    ) -> None:
        self._finder = finder
        self._bound = bound
        self._scopes = scopes
        self._chain = chain
        self._types = chain.types
        self._source = DeviceSource(finder, bound, scopes, aggregates.calendar, aggregates.weighted)
        width = max(len(chain.types), *[len(scope.aggregates) for scope in scopes.samples.values()])
        self._most = max(1, BLOCK_CELLS // (self._source.window_count * width))
        self._done = 0
        """The number of devices that were read."""
        self._offers = Offers()

    def streams(self, alone: Callable[[Scope], RowStream], needed_rows: int | None) -> Iterator[RowStream]:
        """Yield streams that together have the rows of all devices. Read each to its end before taking the next.

        The caller will probably stop after `needed_rows`. `alone` computes a device that no batch can handle.
        """
        device_count = len(self._scopes.devices)
        if needed_rows is not None and self._bound.scopes[0].aggregates:
            self._offers.count = min(SMALL_OFFER, -(-needed_rows // self._source.window_count))
        elif needed_rows is not None:
            # A batch reads whole devices, but the first rows of the first device are often enough.
            self._offers.count = 0
        while self._done < device_count:
            if self._offers.count:
                yield Computed(self._types, [self._next_batch])
                continue
            begin = self._done
            self._done = min(device_count, begin + self._offers.skip())
            yield from (alone(self._scopes.scope_of(position)) for position in range(begin, self._done))

    async def edge_time(self, limit: RowLimit) -> int | None:
        """Return the timestamp of the `limit.count`-th newest or oldest stored row among all devices.

        Only rows within the time range of the query's scans count. If there is only one scan, the rows must also meet
        its condition on values. Returns None if there are fewer rows.
        """
        scans = self._source.reader.scans
        scan = replace(
            scans[0],
            devices=self._scopes.devices.tolist(),
            measurements=frozenset(),
            rows=RowChoice.ALL,
            condition=scans[0].condition if len(scans) == 1 else (),
        )
        span = min(each.first for each in scans), max(each.last for each in scans)
        times = await edge_times(self._finder, [scan], span, limit)
        return None if len(times) < limit.count else int(times[0 if limit.is_newest else -1])

    async def _next_batch(self) -> Rows:
        offered = slice(self._done, min(len(self._scopes.devices), self._done + min(self._most, self._offers.count)))
        budget = ValueBudget(self._finder.context)
        try:
            with self._finder.context.batch(is_divisible=True):
                batch = await self._source.read(offered, budget)
            parts = [await self._answer(part, budget) for part in batch.parts]
        except ExpressionRefused, BatchTooLarge:
            # A device whose values are too large is also computed alone in the end, a few rows or windows at a time.
            self._offers.shrink(offered.stop - offered.start)
            return empty_rows(self._types)
        self._done += batch.device_count
        self._offers.note(batch.device_count, max(batch.share, budget.share))
        return self._joined(parts, offered.start)

    async def _answer(self, part: ClassRows, budget: ValueBudget) -> ClassRows:
        """Turn the rows of devices that share one scope into rows of the result, except for the column `Device`."""
        self._finder.context.check()
        stream = in_memory(part.rows, part.scope.result_types)
        result = self._chain.result(part.scope, stream, budget)
        return part._replace(rows=await only_batch(result, part.rows.device_ends))

    def _joined(self, parts: Sequence[ClassRows], first: int) -> Rows:
        """Join the rows of all device classes (sets of similar devices) in device order, and add the column `Device`.

        `first` is the position of the batch's first device.
        """
        if not parts:
            return empty_rows(self._types)
        unlabelled = range(1, len(self._types))
        rows = concat_rows([part.rows.select(unlabelled) for part in parts], self._types[1:])
        places = np.concatenate([part.places for part in parts])
        counts = np.concatenate([part.rows.device_counts for part in parts])
        if len(parts) > 1:
            order = np.argsort(places)
            rows = rows.take(ranges((counts.cumsum() - counts)[order], counts[order]))
            places, counts = places[order], counts[order]
        return Rows(rows.times, (Column(self._scopes.labels[first + places].repeat(counts)), *rows.columns))

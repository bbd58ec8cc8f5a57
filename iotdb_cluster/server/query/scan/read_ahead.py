"""Reads many devices by one scan, for a caller that takes the rows of one device after the other."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import accumulate, pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.server.query.operators.streams import Computed, Concat, RowStream, in_memory
from iotdb_cluster.server.query.rows import Rows, empty_rows
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.whole_devices import Offers, read_whole_devices, rows_between
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.spans import Span


class DeviceRead(NamedTuple):
    device: str
    columns: Sequence[ColumnKey]
    alone: Callable[[int, int], RowStream]
    """A function that opens the same rows between two timestamps, for a device that is too large for a batch."""


class ReadAhead:
    """Serves the reads of single devices from scans that fetch the rows of the following devices, too.

    Open the reads in their order, all for the same time range. Opening the first one begins a new round.
    """

    def __init__(self, finder: RouteFinder, reads: Sequence[DeviceRead], bounds: Span) -> None:
        self._finder = finder
        self._reads = reads
        self._bounds = bounds
        self._offers = Offers()
        self._ready: dict[int, Rows] = {}
        self._done = 0
        """The index of the first unhandled read. Earlier reads are ready, were taken, or will be done alone."""

    def open(self, number: int, first: int, last: int) -> RowStream:
        """Return the rows of the read with index `number`, from `first` to `last`."""
        types = tuple([data_type for _, data_type in self._reads[number].columns])
        if not number:
            # A round that was given up has left rows of other times.
            self._ready.clear()
            self._done = 0

        def streams() -> Iterator[RowStream]:
            if number >= self._done:
                yield Computed(types, [partial(self._read_from, number, first, last)])
            rows = self._ready.pop(number, None)
            yield self._reads[number].alone(first, last) if rows is None else in_memory(rows, types)

        return Concat(types, streams())

    async def _read_from(self, number: int, first: int, last: int) -> Rows:
        offered: dict[str, DeviceRead] = {}
        for read in self._reads[number : number + self._offers.count]:
            if offered.setdefault(read.device, read) is not read:
                break  # A scan names each device once.
        names = frozenset(name for read in offered.values() for name, _ in read.columns)
        scan = DeviceScan((), names, max(first, self._bounds[0]), min(last, self._bounds[1]), RowChoice.WITH_VALUES)
        whole = await read_whole_devices(self._finder, list(offered), [scan], np.zeros(len(offered), np.int64))
        for places, page in whole.pages:
            bounds = pairwise(accumulate(page.counts.tolist(), initial=0))
            for place, (begin, end) in zip((number + places).tolist(), bounds, strict=False):
                self._ready[place] = rows_between(page, begin, end, self._reads[place].columns)
        self._offers.note(whole.device_count, whole.share)
        self._done = number + (whole.device_count or self._offers.skip())
        return empty_rows(())

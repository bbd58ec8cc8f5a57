"""Reads all rows of the next devices of a list, as many devices as fit into a batch."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import text_bytes_of
from iotdb_cluster.columns.widening import check_no_wider
from iotdb_cluster.server.query.rows import Rows, empty_column
from iotdb_cluster.server.query.scan.devices import scan_devices
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES, DeviceScan
from iotdb_cluster.types.widening import wider_types

BATCH_CELLS = 1 << 18
"""The size of one page of a scan in cells (rows times columns). A batch of devices has at most twice as many."""

_FIRST_OFFER = 2_048
SMALL_OFFER = 16
"""The number of devices in the first batch after a device that was too large, or if LIMIT may need only a few."""
_GROWTH = 8
_PLANNED_SHARE = 0.9
"""How full a batch is planned to be. If it overflows, its last device is read twice."""


class Offers:
    """Chooses how many devices to request for the next batch, from how full the last batch was."""

    def __init__(self) -> None:
        self.count = _FIRST_OFFER
        """The number of devices to request for the next batch. 0 means that the next device must be read alone."""
        self._skipped_count = 1

    def note(self, device_count: int, share: float) -> None:
        """Adjust `count` for the next batch, given that `device_count` devices have filled `share` of the last one."""
        growth = _PLANNED_SHARE / max(share, _PLANNED_SHARE / _GROWTH)
        self.count = min(SCAN_MAX_DEVICES, max(1, int(growth * device_count))) if device_count else 0
        if device_count:
            self._skipped_count = 1

    def shrink(self, offered_count: int) -> None:
        """Request fewer devices after a batch of `offered_count` has failed, for example because of a refusal.

        A refusal names a sample. Smaller batches close in on the device, which then fails alone, under its own name.
        """
        self.count = offered_count // _GROWTH

    def skip(self) -> int:
        """Return how many devices to read alone after a device was too large for a batch.

        The next devices are probably large, too, so each failure doubles the number.
        """
        count = self._skipped_count
        self._skipped_count *= 2
        self.count = SMALL_OFFER
        return count


class WholeDevices(NamedTuple):
    device_count: int
    """How many of the first devices were read. 0 if the first one alone exceeds a page."""
    pages: Sequence[tuple[Positions, DevicePage]]
    """Pairs of device positions and a page that begins with all rows of these devices.

    Any later rows of the page must be ignored.
    """

    @property
    def share(self) -> float:
        """Return the fraction of a page that the rows of the devices would fill."""
        cells = [int(page.counts[: len(devices)].sum()) * (1 + len(page.columns)) for devices, page in self.pages]
        return sum(cells) / BATCH_CELLS


async def read_whole_devices(
    finder: RouteFinder, devices: Sequence[str], scans: Sequence[DeviceScan], scan_of: Positions
) -> WholeDevices:
    """Read all rows of as many of the first `devices` as fit into a batch.

    `scan_of` tells for each device which of the `scans` reads it. The device lists of the scans are ignored.

    All rows of a device come from one page, and so from one state of its store.
    """
    count = len(devices)
    waiting = np.arange(count)
    cells = text_bytes = 0
    pages: list[tuple[Positions, DevicePage]] = []
    while len(waiting) and cells < BATCH_CELLS and text_bytes < finder.node.result_page_bytes:
        number = scan_of[waiting[0]]
        (alike,) = (scan_of[waiting] == number).nonzero()
        scan = replace(scans[number], devices=list(map(devices.__getitem__, waiting[alike].tolist())))
        # A scan covers one region, so it may skip devices. They wait for the next scan.
        places, page, _ = await scan_devices(finder, scan, None, BATCH_CELLS)
        asked = waiting[alike[places]]
        whole_count = len(page.counts) - (page.resume is not None)
        if whole_count < len(asked):
            # Devices must stay in order, so the batch ends at the first one that did not fit.
            count = int(asked[whole_count])
        waiting = np.delete(waiting, alike[places])
        waiting = waiting[waiting < count]
        cells += len(page.times) * (1 + len(page.columns))
        if len(waiting):
            text_bytes += sum([text_bytes_of(column.values) for column in page.columns.values()])
        pages.append((asked, page))
    count = int(waiting[0]) if len(waiting) else count
    return WholeDevices(count, [(asked[asked < count], page) for asked, page in pages if asked[0] < count])


def rows_in(page: DevicePage, devices: Positions, keys: Sequence[ColumnKey]) -> Rows:
    """Return the rows of the devices at some positions of a page, with the columns named by `keys`."""
    counts = page.counts[devices].astype(np.int64)
    is_prefix = devices[-1] == len(devices) - 1
    chosen = slice(int(counts.sum())) if is_prefix else ranges(page.counts.cumsum()[devices] - counts, counts)
    times = page.times[chosen]
    is_chosen = np.zeros(len(page.times), np.bool_)
    is_chosen[chosen] = True
    columns: list[Column] = []
    for key in keys:
        check_no_wider(page.columns, key, is_chosen)
        column = page.columns.get(key)
        if column is None:
            columns.append(empty_column(len(times), key[1]))
        else:
            columns.append(Column(column.values[chosen], None if column.valid is None else column.valid[chosen]))
    return Rows(times, tuple(columns), counts.cumsum())


def rows_between(page: DevicePage, begin: int, end: int, keys: Sequence[ColumnKey]) -> Rows:
    """Return those rows of one device, from position `begin` up to `end` of a page, that have a value in `keys`."""
    columns: list[Column] = []
    for key in keys:
        for wider in wider_types(key[1]):
            if (other := page.columns.get((key[0], wider))) is not None:
                check_no_wider({(key[0], wider): other.slice(begin, end)}, key)
        column = page.columns.get(key)
        columns.append(empty_column(end - begin, key[1]) if column is None else column.slice(begin, end))
    rows = Rows(page.times[begin:end], tuple(columns))
    return rows if any(column.valid is None for column in columns) else rows.where(rows.has_value())

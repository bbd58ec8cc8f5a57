"""Reads all rows of the next devices of a list, as many devices as fit into a batch."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.server.query.scan.devices import scan_devices
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.storage.columns.device_pages import DevicePage
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.types.devices import DeviceScan

BATCH_CELLS = 1 << 18
"""The size of a page. A batch has at most twice as many cells."""


class WholeDevices(NamedTuple):
    device_count: int
    """So many of the first devices were read. 0 if the first one alone exceeds a page."""
    pages: Sequence[tuple[Positions, DevicePage]]
    """Each page begins with all rows of the devices at these positions. The rest of it does not count."""

    @property
    def share(self) -> float:
        """The part of a page that the rows of the devices would fill."""
        cells = [int(page.counts[: len(devices)].sum()) * (1 + len(page.columns)) for devices, page in self.pages]
        return sum(cells) / BATCH_CELLS


async def read_whole_devices(
    finder: RouteFinder, devices: Sequence[str], scans: Sequence[DeviceScan], scan_of: Positions
) -> WholeDevices:
    """`scan_of` tells for each device which of the `scans` reads it. Their own devices are ignored.

    All rows of a device come from one page, and so from one state of its store.
    """
    count = len(devices)
    waiting = np.arange(count)
    cells = 0
    pages: list[tuple[Positions, DevicePage]] = []
    while len(waiting) and cells < BATCH_CELLS:
        number = scan_of[waiting[0]]
        (alike,) = (scan_of[waiting] == number).nonzero()
        scan = replace(scans[number], devices=list(map(devices.__getitem__, waiting[alike].tolist())))
        # A scan covers one region, so it may skip devices. They wait for the next scan.
        places, page = await scan_devices(finder, scan, None, BATCH_CELLS)
        asked = waiting[alike[places]]
        whole_count = len(page.counts) - (page.resume is not None)
        if whole_count < len(asked):
            # Devices must stay in order, so the batch ends at the first one that did not fit.
            count = int(asked[whole_count])
        waiting = np.delete(waiting, alike[places])
        waiting = waiting[waiting < count]
        cells += len(page.times) * (1 + len(page.columns))
        pages.append((asked, page))
    count = int(waiting[0]) if len(waiting) else count
    return WholeDevices(count, [(asked[asked < count], page) for asked, page in pages if asked[0] < count])

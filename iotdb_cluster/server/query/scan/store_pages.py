"""Reads one page of a scan from a store, and spends almost no time on devices without rows in the scan's range."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import compress, count

import numpy as np

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.errors import TypeChanged
from iotdb_cluster.server.query.scan.aggregate_pages import aggregate_page
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, empty_page
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.devices import DeviceScan

MANY_DEVICES = 256
"""The number of devices from which it pays to look for devices without rows first."""


def page_of_store(
    store: GroupStore, database: str, scan: DeviceScan, limits: PageLimits, check: Callable[[], None]
) -> DevicePage:
    """Read the first page of a scan whose devices lie in one database. `check` may stop the read between chunks."""

    def page_of(own: DeviceScan) -> DevicePage:
        scanner = store.reads.scanner(own, check)
        read = scanner.page if own.aggregation is None else partial(aggregate_page, scanner, own.aggregation)
        # A scanner looks at the schema and at the points at two moments. A widening between them would hide points.
        while True:
            widened = store.schema.widened
            with suppress(TypeChanged):
                page = read(limits)
                if store.schema.widened is widened:
                    return page
            check()

    device_count = len(scan.devices)
    stored = (
        store.reads.devices_between(database, scan.first, scan.last, device_count)
        if device_count >= MANY_DEVICES
        else None
    )
    if stored is None:
        return page_of(scan)
    if stored.isdisjoint(scan.devices):
        return empty_page(device_count)
    # The first device stays, because `resume` applies to it.
    stored.add(scan.devices[0])
    positions = list(compress(count(), map(stored.__contains__, scan.devices)))
    page = page_of(scan.of_devices(positions))
    read = positions[: len(page.counts)]
    is_complete = len(read) == len(positions) and page.resume is None
    counts = np.zeros(device_count if is_complete else read[-1] + 1, ENDS)
    counts[read] = page.counts
    return replace(page, counts=counts)

"""Finds how much of a long range one page of rows can reach, so that the page need not look at all files at once."""

from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, DEVICE, END, FileSource
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageReader
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch

TESTED_PAGES = 16
"""The factor by which a page with a condition may test more cells than it can hold."""

INDEXES_MAX_BYTES = 32 << 20
"""The size of file indexes at which a page ends, even if it has few rows. A page holds all of them in memory."""


class PageExtent(NamedTuple):
    """How far one page (response) of a scan can reach: the number of leading devices, and the files with their rows.

    Only for a page with a single device may `batch` end earlier than the scan's time range.
    """

    device_count: int
    batch: FileBatch


def page_extent(pages: PageReader, limits: PageLimits, first: int, last: int) -> PageExtent:
    """Find the devices and files that one page (response) of a scan can cover.

    It walks through the time range, and drops the last devices whenever the rows so far exceed the page.

    A page has the devices in the order of the request, each with all its times. So once the first device alone fills
    the page, no later file matters.
    """
    scan, reader, columns = pages.scan, pages.reader, pages.columns
    most_cells = limits.cells * (1 if columns.filter is None else TESTED_PAGES)
    count = len(scan.devices)
    if scan.resume is not None:
        count = 1
        first = max(first, scan.resume)
    rows = np.zeros(len(scan.devices), np.int64)
    files: dict[str, _NeededFile] = {}

    def wanted() -> SeriesTable:
        return pages.wanted_series(count)

    index_bytes = 0
    # The first files often fill a small page.
    for batch in reader.walk(first, last, wanted, begins_small=True):
        pages.check()
        for source, parts in reader.stored_parts(batch, np.flatnonzero(pages.in_request < count)):
            devices = pages.in_request[parts[:, DEVICE]]
            np.add.at(rows, devices, parts[:, END] - parts[:, BEGIN])
            if isinstance(source, FileSource):
                needed = _NeededFile(source.file, int(devices.min()), source.reader.index.memory_bytes)
                known = files.setdefault(source.file.name, needed)
                files[source.file.name] = known._replace(first_device=min(known.first_device, needed.first_device))
                index_bytes += needed.index_bytes if known is needed else 0
        fitting = int((rows[:count].cumsum() * columns.widths[:count]).searchsorted(most_cells, "right"))
        if index_bytes > INDEXES_MAX_BYTES:
            fitting = min(fitting, count // 2)
        if max(1, fitting) < count:
            count = max(1, fitting)
            files = {name: each for name, each in files.items() if each.first_device < count}
            index_bytes = sum([each.index_bytes for each in files.values()])
        if not fitting:
            last = batch.last
            break
    return PageExtent(count, FileBatch.of(first, last, [each.file for each in files.values()]))


class _NeededFile(NamedTuple):
    file: DataFile
    first_device: int
    """The least position in the request of a device with rows in the file."""
    index_bytes: int

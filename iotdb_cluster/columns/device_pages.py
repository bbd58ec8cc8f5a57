"""The results of requests about many devices: their schemas, and pages of their rows.

A device's *kind* is its set of measurements and types, with its tag keys. A *page* is the part of a scan's rows that
fits into one response.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, joined_column
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.devices import DeviceKind
from iotdb_cluster.types.paths import name_of, nodes_of


@dataclass(frozen=True, slots=True, eq=False)
class Devices:
    """Device paths with the kind of each: its measurements, types and tag keys. Thousands often share one kind."""

    paths: tuple[str, ...]
    kinds: tuple[DeviceKind, ...]
    kind_of: NDArray[np.int32]
    """For each path, the position of its kind in `kinds`."""

    def tags(self, position: int) -> dict[str, str]:
        """Return the tags of the device at a position. Their values are the last nodes of the device's path."""
        keys = self.kinds[self.kind_of[position]].tag_keys
        nodes = nodes_of(self.paths[position])
        return dict(zip(keys, map(name_of, nodes[len(nodes) - len(keys) :]), strict=True))


@dataclass(frozen=True, slots=True, eq=False)
class DevicePage:
    """The rows of some devices, by device and then by time.

    In the response to a scan, the devices are in the order of the request. Other code uses the class for other lists,
    such as the devices in one chunk of a file, or series with the last point of each.
    """

    counts: NDArray[np.int32]
    """The number of rows of each device that was read, which may be 0. At least one device was read."""
    times: Times
    columns: Mapping[ColumnKey, Column]
    """`SparseColumns` only in the response to a scan that `takes_sparse_pages`."""
    resume: int | None = None
    """The timestamp from which the page's last device may have more rows, or None if that device is complete.

    With an aggregation, all devices of the page may have more rows from then on.
    """
    schema_version: int | None = None
    """The version of the data group's schema after the page was read, if the member has told it."""

    @property
    def size_bytes(self) -> int:
        return self.counts.nbytes + self.times.nbytes + sum(column.size_bytes for column in self.columns.values())

    @property
    def device_of_rows(self) -> NDArray[np.intp]:
        return np.arange(len(self.counts)).repeat(self.counts)

    def between(self, first: int, last: int) -> DevicePage:
        """Return the rows from one time to another, both included, as a page that has no further rows."""
        is_kept = (first <= self.times) & (self.times <= last)
        if is_kept.all():
            return replace(self, resume=None)
        counts = np.bincount(self.device_of_rows[is_kept], minlength=len(self.counts)).astype(ENDS)
        columns = {key: column.where(is_kept) for key, column in self.columns.items()}
        return DevicePage(counts, self.times[is_kept], columns)


def joined_pages(pages: Sequence[DevicePage], *, resume: int | None) -> DevicePage:
    """Join pages that have the same devices and consecutive time ranges into one page.

    All pages with rows must have the same columns.
    """
    filled = [page for page in pages if len(page.times)] or pages[:1]
    if len(filled) == 1:
        return replace(filled[0], resume=resume)
    device_of_rows = np.concatenate([page.device_of_rows for page in filled])
    order = device_of_rows.argsort(kind="stable")
    slices = [(page.columns, 0, len(page.times)) for page in filled]
    columns = {key: Column(*joined_column(slices, key)).where(order) for key in filled[0].columns}
    counts = np.bincount(device_of_rows, minlength=len(filled[0].counts)).astype(ENDS)
    return DevicePage(counts, np.concatenate([page.times for page in filled])[order], columns, resume)

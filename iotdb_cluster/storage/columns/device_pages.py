"""The results of requests about many devices: their kinds, and pages of their rows."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.blocks import ENDS, ColumnKey, joined_column
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.devices import DeviceKind
from iotdb_cluster.types.paths import name_of, nodes_of


@dataclass(frozen=True, slots=True, eq=False)
class Devices:
    """Some devices with their kinds. Thousands of devices often have the same one."""

    paths: tuple[str, ...]
    kinds: tuple[DeviceKind, ...]
    kind_of: NDArray[np.int32]
    """For each path, the position of its kind in `kinds`."""

    def tags(self, position: int) -> dict[str, str]:
        """The tags for which the levels of a device's path stand."""
        keys = self.kinds[self.kind_of[position]].tag_keys
        nodes = nodes_of(self.paths[position])
        return dict(zip(keys, map(name_of, nodes[len(nodes) - len(keys) :]), strict=True))


@dataclass(frozen=True, slots=True, eq=False)
class DevicePage:
    """The rows of the first devices of a scan: by device in the order of the request, and then by time."""

    counts: NDArray[np.int32]
    """The number of rows of each device that was read, which may be 0. At least one device was read."""
    times: Times
    columns: Mapping[ColumnKey, Column]
    resume: int | None = None
    """The last of the devices may have more rows, from this time on. With an aggregation, all devices may."""

    @property
    def size_bytes(self) -> int:
        return self.counts.nbytes + self.times.nbytes + sum(column.size_bytes for column in self.columns.values())

    @property
    def device_of_rows(self) -> NDArray[np.intp]:
        return np.arange(len(self.counts)).repeat(self.counts)

    def between(self, first: int, last: int) -> "DevicePage":
        """Return the rows from one time to another, both included, as a page that has no further rows."""
        is_kept = (first <= self.times) & (self.times <= last)
        if is_kept.all():
            return replace(self, resume=None)
        counts = np.bincount(self.device_of_rows[is_kept], minlength=len(self.counts)).astype(ENDS)
        columns = {key: column.where(is_kept) for key, column in self.columns.items()}
        return DevicePage(counts, self.times[is_kept], columns)


def joined_pages(pages: Sequence[DevicePage], *, resume: int | None) -> DevicePage:
    """Join pages of the same devices whose times follow each other. Those with rows must have the same columns."""
    filled = [page for page in pages if len(page.times)] or pages[:1]
    if len(filled) == 1:
        return replace(filled[0], resume=resume)
    device_of_rows = np.concatenate([page.device_of_rows for page in filled])
    order = device_of_rows.argsort(kind="stable")
    slices = [(page.columns, 0, len(page.times)) for page in filled]
    columns = {key: Column(*joined_column(slices, key)).where(order) for key in filled[0].columns}
    counts = np.bincount(device_of_rows, minlength=len(filled[0].counts)).astype(ENDS)
    return DevicePage(counts, np.concatenate([page.times for page in filled])[order], columns, resume)

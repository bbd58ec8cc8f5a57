"""The results of requests about many devices: their kinds, and pages of their rows."""

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.blocks import ColumnKey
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

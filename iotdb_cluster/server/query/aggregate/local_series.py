"""Local series to aggregate, arranged by column, as a `DatabaseReader` reads them."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.server.query.aggregate.aggregators import LAST_FUNCTIONS
from iotdb_cluster.server.query.functions.partial_aggregates import Function, partials_of
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.types.bounded_cache import BoundedCache
from iotdb_cluster.types.frozen import value
from iotdb_cluster.types.schema import DataType


@value
class WantedSeries:
    """A series at a position of a selection, and the functions to compute."""

    position: int
    device: str
    measurement: str
    data_type: DataType
    functions: frozenset[Function]


@dataclass(frozen=True, slots=True)
class ColumnOfDevices:
    """A measurement of some devices. `positions` are those of its series, in the order of its partial aggregates."""

    key: ColumnKey
    functions: frozenset[Function]
    positions: Sequence[int]
    place_of: Positions
    """For each device of the reader the number of its series, or -1."""
    is_everywhere: bool
    """True if all devices have a number."""
    partials: tuple[str, ...]
    """The partial aggregates that the functions need."""


class LocalSeries:
    """Queries in several threads may share it."""

    def __init__(self, series: Sequence[WantedSeries]) -> None:
        self.positions = [each.position for each in series]
        self.need_only_last = all(each.functions <= LAST_FUNCTIONS for each in series)
        """True if the last point of each series in a window is enough."""
        self._of_device: dict[str, list[WantedSeries]] = {}
        for each in series:
            self._of_device.setdefault(each.device, []).append(each)
        self._columns: BoundedCache[tuple[str, ...], list[ColumnOfDevices]] = BoundedCache(len(self._of_device))

    @property
    def devices(self) -> Collection[str]:
        return self._of_device.keys()

    def positions_except(self, devices: Collection[str]) -> list[int]:
        """The positions of the series of all but some of the devices."""
        if len(devices) == len(self._of_device):
            return []
        left_out = set(devices)
        return [each.position for device, own in self._of_device.items() if device not in left_out for each in own]

    def columns_of(self, devices: tuple[str, ...]) -> Sequence[ColumnOfDevices]:
        """The columns of the devices of a reader."""
        return self._columns.get(devices) or self._columns.put(devices, self._arranged(devices), len(devices))

    def _arranged(self, devices: tuple[str, ...]) -> list[ColumnOfDevices]:
        members: dict[ColumnKey, list[tuple[int, WantedSeries]]] = {}
        for place, device in enumerate(devices):
            for each in self._of_device[device]:
                members.setdefault((each.measurement, each.data_type), []).append((place, each))
        return [_column_of(key, found, len(devices)) for key, found in members.items()]


def _column_of(key: ColumnKey, series: Sequence[tuple[int, WantedSeries]], devices: int) -> ColumnOfDevices:
    place_of = np.full(devices, -1, np.int64)
    place_of[[place for place, _ in series]] = np.arange(len(series))
    functions = frozenset[Function]().union(*{each.functions for _, each in series})
    positions = [each.position for _, each in series]
    return ColumnOfDevices(key, functions, positions, place_of, len(series) == devices, partials_of(functions))

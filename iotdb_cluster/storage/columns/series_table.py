"""Many series as arrays, so that readers need no object for each."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.types.schema import DataType

ROW: ColumnKey = ("", DataType.BOOLEAN)
"""Stands for a column that has a value in each row that exists. No measurement has this name."""


@dataclass(frozen=True, slots=True, eq=False)
class SeriesTable:
    """Many series, each as the positions of its device and of its column. Devices and keys are distinct."""

    devices: Sequence[str]
    keys: Sequence[ColumnKey]
    device_of: Positions
    key_of: Positions

    @classmethod
    def of_column(cls, devices: Sequence[str], key: ColumnKey) -> "SeriesTable":
        """The same column of each device."""
        return cls(devices, [key], np.arange(len(devices)), np.zeros(len(devices), np.int64))

    def __len__(self) -> int:
        return len(self.key_of)

    def take(self, positions: Positions) -> "SeriesTable":
        """The series at some positions, with only their devices and keys."""
        devices, device_of = np.unique(self.device_of[positions], return_inverse=True)
        keys, key_of = np.unique(self.key_of[positions], return_inverse=True)
        names = [self.devices[at] for at in devices.tolist()]
        return SeriesTable(names, [self.keys[at] for at in keys.tolist()], device_of, key_of)

    def has_type(self, data_type: DataType) -> Mask:
        """True for each series of a type."""
        found: Mask = np.array([key[1] is data_type for key in self.keys], np.bool_)[self.key_of]
        return found

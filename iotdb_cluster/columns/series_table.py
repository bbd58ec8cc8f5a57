"""Many series as arrays, so that readers need no object for each."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.types.schema import DataType

ROW: ColumnKey = ("", DataType.BOOLEAN)
"""The key of an imaginary column that has a value in each row that exists. No measurement has this name."""


@dataclass(frozen=True, slots=True, eq=False)
class SeriesTable:
    """A list of series, in which series i is the column `keys[key_of[i]]` of the device `devices[device_of[i]]`.

    A key is a measurement with its type. `devices` and `keys` have no duplicates.
    """

    devices: Sequence[str]
    keys: Sequence[ColumnKey]
    device_of: Positions
    key_of: Positions

    @classmethod
    def of_column(cls, devices: Sequence[str], key: ColumnKey) -> SeriesTable:
        """Create a table with one series per device, all with the measurement and type `key`."""
        return cls(devices, [key], np.arange(len(devices)), np.zeros(len(devices), np.int64))

    def __len__(self) -> int:
        return len(self.key_of)

    def take(self, positions: Positions) -> SeriesTable:
        """Return a table of the series at some positions, without the devices and columns that they do not use."""
        devices, device_of = np.unique(self.device_of[positions], return_inverse=True)
        keys, key_of = np.unique(self.key_of[positions], return_inverse=True)
        names = [self.devices[at] for at in devices.tolist()]
        return SeriesTable(names, [self.keys[at] for at in keys.tolist()], device_of, key_of)

    def has_type(self, data_type: DataType) -> Mask:
        """True for each series of a type."""
        found: Mask = np.array([key[1] is data_type for key in self.keys], np.bool_)[self.key_of]
        return found

"""The list of the series that have points in a summary, and its encoding."""

import json
import sys
import zlib
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from operator import itemgetter

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.types.schema import DataType

_TEXT_MAX_BYTES = 1 << 30
_NAME_BYTES = 150
"""The approximate memory of a name, without its characters."""


@dataclass(frozen=True, eq=False)
class StoredSeries:
    """The series of a summary, sorted by device and column. The position in this order is the *number* of a series.

    The statistics of each device's rows count as one more series of that device, with the column key `ROW`.
    """

    devices: Sequence[str]
    keys: Sequence[ColumnKey]
    """The measurements with their types. Like `devices`, they are sorted."""
    codes: Positions
    """For each series: its device's position in `devices` times the length of `keys`, plus its position in `keys`."""

    def __len__(self) -> int:
        return len(self.codes)

    @cached_property
    def size_bytes(self) -> int:
        names = [*self.devices, *map(itemgetter(0), self.keys)]
        return sum(map(len, names)) + _NAME_BYTES * len(names) + self.codes.nbytes

    def device_positions(self, numbers: Positions) -> Positions:
        return self.codes[numbers] // len(self.keys)

    def key_positions(self, numbers: Positions) -> Positions:
        return self.codes[numbers] % len(self.keys)

    def namesakes(self, wanted: SeriesTable) -> tuple[Positions, Positions]:
        """Find the stored series that have the path of a wanted series, whatever their type.

        Returns two arrays: each match's position in `wanted`, and its number in this list.
        """
        devices = np.array([self._position_of(device) for device in wanted.devices], np.int64)[wanted.device_of]
        of_keys = [self._keys_by_name.get(name, (0, 0)) for name, _ in wanted.keys]
        bounds = np.array(of_keys, np.int64).reshape(-1, 2)[wanted.key_of]
        # An unknown device has negative codes, which lie before all stored ones.
        begins, ends = self.codes.searchsorted(devices * len(self.keys) + bounds.T)
        return np.arange(len(wanted)).repeat(ends - begins), ranges(begins, ends - begins)

    def _position_of(self, device: str) -> int:
        at = bisect_left(self.devices, device)
        return at if at < len(self.devices) and self.devices[at] == device else -1

    @cached_property
    def _keys_by_name(self) -> Mapping[str, tuple[int, int]]:
        """For each measurement, where its entries in `keys` begin and end. It has one entry for each of its types."""
        bounds: dict[str, tuple[int, int]] = {}
        for at, (name, _) in enumerate(self.keys):
            begin, _ = bounds.get(name, (at, at))
            bounds[name] = begin, at + 1
        return bounds

    def encode(self) -> bytes:
        """Encode the list: the devices and columns as compressed JSON, then `codes` as a packed array."""
        keys = [[name, int(data_type)] for name, data_type in self.keys]
        text = json.dumps({"devices": list(self.devices), "keys": keys})
        return zlib.compress(text.encode("ascii")) + pack([self.codes])

    @classmethod
    def decode(cls, data: bytes, count: int) -> StoredSeries:
        """Decode a list of `count` series. Raises `MalformedInput` if the bytes are damaged."""
        try:
            stream = zlib.decompressobj()
            names = json.loads(stream.decompress(data, _TEXT_MAX_BYTES))
            devices = tuple(map(sys.intern, names["devices"]))
            keys = tuple([(sys.intern(name), DataType(data_type)) for name, data_type in names["keys"]])
        except (zlib.error, ValueError, KeyError, TypeError, RecursionError) as error:
            raise MalformedInput(f"the series of a summary cannot be read: {error!r:.200}") from error
        codes = PackedArrays(stream.unused_data, 1).unpack(0, count)
        are_sorted = all(a < b for a, b in pairwise(devices)) and all(a < b for a, b in pairwise(keys))
        are_known = (np.diff(codes, prepend=-1, append=len(devices) * len(keys)) > 0).all()
        if not (are_sorted and are_known):
            raise MalformedInput("the series of a summary are not in order")
        return cls(devices, keys, codes)

"""The devices of a database or of a table, as columns. No Python object is made for a single device."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.engine.column_types import SeriesType
from iotdb_cluster.columns.device_pages import Devices
from iotdb_cluster.columns.numbering import numbered_rows
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.types.paths import name_of, nodes_of

_SEPARATOR = "\0"
"""A character that no name has."""


class TableKind(NamedTuple):
    """What similar devices of a table have in common."""

    series: Mapping[str, SeriesType]
    """The type of each measurement that the user may read."""
    tag_keys: tuple[str, ...]
    """The tag keys whose values are the last nodes of the path."""


@dataclass(frozen=True, slots=True, eq=False)
class DeviceList:
    """Devices with their series and tags, sorted by path."""

    paths: pa.Array
    names: pa.Array
    """For each device, the list of the names in its path, without their quotes."""
    kinds: Sequence[TableKind]
    kind_of: Positions
    """For each device, the position of its kind in `kinds`."""

    @classmethod
    def of(cls, devices: Devices) -> DeviceList:
        """Convert the list that a node has sent."""
        paths = pa.array(devices.paths, pa.string())
        order = pc.sort_indices(paths).to_numpy()
        paths = paths.take(order)
        kinds = [TableKind(dict(kind.measurements), kind.tag_keys) for kind in devices.kinds]
        return cls(paths, _names_in(paths), kinds, devices.kind_of[order].astype(np.int64))

    def __len__(self) -> int:
        return len(self.kind_of)

    def path(self, position: int) -> str:
        return str(self.paths[position].as_py())

    def kind(self, position: int) -> TableKind:
        return self.kinds[int(self.kind_of[position])]

    def tag(self, key: str) -> pa.Array:
        """Return the value of a tag for each device, or null if the device lacks the tag."""
        from_end = [len(keys) - keys.index(key) if key in keys else 0 for _, keys in self.kinds]
        distances = np.array(from_end, np.int64)[self.kind_of]
        return self.names.values.take(pa.array(self.names.offsets.to_numpy()[1:] - distances, mask=distances == 0))

    def similar_below(self, depth: int) -> tuple[Positions, Positions]:
        """Divide the devices into sets that agree in their kind, their depth, and the name after their first `depth`.

        Returns the position of one device of each set, and for each device the number of its set.
        """
        offsets = self.names.offsets.to_numpy()
        names = self.names.values.take(np.minimum(offsets[:-1] + depth, offsets[1:] - 1))
        return numbered_rows(codes_of(names), np.diff(offsets), self.kind_of)

    def take(self, positions: Positions, kinds: Sequence[TableKind], kind_of: Positions) -> DeviceList:
        """Return the devices at some ascending positions, with other kinds."""
        return DeviceList(self.paths.take(positions), self.names.take(positions), kinds, kind_of)

    def first_reduced(self, positions: Positions, later: DeviceList) -> str | None:
        """Return the first device at `positions` that lacks one of its series in a later list, or has another type."""
        later_positions = pc.index_in(self.paths.take(positions), later.paths).fill_null(len(later)).to_numpy()
        later_series = [*[kind.series for kind in later.kinds], {}]
        later_kinds = np.append(later.kind_of, len(later.kinds))[later_positions]
        samples, _ = numbered_rows(self.kind_of[positions], later_kinds)
        for position, later_kind in zip(positions[samples].tolist(), later_kinds[samples].tolist(), strict=True):
            if not self.kind(position).series.items() <= later_series[later_kind].items():
                return self.path(position)
        return None


def codes_of(strings: pa.Array) -> Positions:
    """Return a number for each string, which is the same for equal strings. Null counts as a string."""
    codes: Positions = pc.dictionary_encode(strings, null_encoding="encode").indices.to_numpy().astype(np.int64)
    return codes


def _names_in(paths: pa.Array) -> pa.Array:
    has_quotes = pc.match_substring(paths, "`")
    unquoted = [_SEPARATOR.join(map(name_of, nodes_of(path))) for path in paths.filter(has_quotes).to_pylist()]
    if not unquoted:
        return pc.split_pattern(paths, ".")
    separated = pc.replace_substring(paths, ".", _SEPARATOR)
    return pc.split_pattern(pc.replace_with_mask(separated, has_quotes, pa.array(unquoted, pa.string())), _SEPARATOR)

"""Decides which devices share a data file. Usually all devices of a database do."""

from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, MergedOrder, joined
from iotdb_cluster.columns.sparse import COLUMNS_MAX, SparseColumns
from iotdb_cluster.timeseries.parquet.format import Signature
from iotdb_cluster.types.buckets import BucketSplit, bucket_of

DeviceColumns = Mapping[str, Iterable[ColumnKey]]
"""The columns in which each device has values."""

Layout = Sequence[tuple[Signature, frozenset[str] | None]]
"""The columns and the devices of some files. None means all devices."""


def split_layout(files: Layout, sources: Sequence[Sequence[str]], split: BucketSplit | None) -> Layout:
    """Divide files so that buckets which are about to part share none. `sources` have all devices."""
    if split is None:
        return files
    found: dict[tuple[int, int], set[str]] = {}
    for number, (_, devices) in enumerate(files):
        for device in set[str]().union(*sources) if devices is None else devices:
            found.setdefault((number, split[bucket_of(device)]), set()).add(device)
    return [(files[key[0]][0], frozenset(found[key])) for key in sorted(found)]


def fits_one_file(columns: Iterable[ColumnKey]) -> bool:
    """True if no measurement has two types, and there are not too many columns."""
    names = [name for name, _ in columns]
    return len(names) <= COLUMNS_MAX and len(set(names)) == len(names)


def devices_by_file(devices: DeviceColumns) -> list[tuple[Signature, frozenset[str]]]:
    """Distribute devices over files. Return the columns and the devices of each file."""
    kinds: dict[frozenset[ColumnKey], list[str]] = {}
    for device in sorted(devices):
        kinds.setdefault(frozenset(devices[device]), []).append(device)
    files: list[tuple[set[ColumnKey], list[str]]] = []
    for columns, members in kinds.items():
        for file_columns, file_devices in files:
            if fits_one_file(file_columns | columns):
                file_columns |= columns
                file_devices += members
                break
        else:
            files.append((set(columns), list(members)))
    return [(tuple(sorted(columns)), frozenset(members)) for columns, members in files]


def joined_by_kind(parts: Sequence[DeviceRows]) -> Sequence[DeviceRows]:
    """The same points in few parts, if many parts have few different sets of columns.

    A collector sends a small block for each kind of device. Each column of each row group would visit all of them.
    """
    kinds: dict[frozenset[ColumnKey], list[DeviceRows]] = {}
    for part in parts:
        if isinstance(part.columns, SparseColumns):
            return parts
        kinds.setdefault(frozenset(part.columns), []).append(part)
    if not 1 < len(kinds) <= len(parts) // 2:
        return parts
    found = [joined(own) for own in kinds.values()]
    # If two kinds have a row of the same device and time, only the original order says which one counts.
    return found if len(MergedOrder(found)) == sum(map(len, found)) else parts


def columns_by_device(parts: Iterable[DeviceRows]) -> DeviceColumns:
    """The columns in which each device of these parts has values."""
    found: dict[str, set[ColumnKey]] = {}
    for part in parts:
        if isinstance(part.columns, SparseColumns):
            for data_type, cells in part.columns.cells.items():
                places = part.ends.searchsorted(cells.rows, "right")
                for at, column in set(zip(places.tolist(), cells.columns.tolist(), strict=True)):
                    found.setdefault(part.devices[at], set()).add((cells.names[column], data_type))
            continue
        begins = part.ends - part.counts
        for key, column in part.columns.items():
            devices: Iterable[str] = part.devices
            if column.valid is not None:
                present = np.logical_or.reduceat(column.valid, begins)
                devices = [part.devices[at] for at in np.flatnonzero(present).tolist()]
            for device in devices:
                found.setdefault(device, set()).add(key)
    return found


def select_devices(part: DeviceRows, devices: frozenset[str]) -> DeviceRows:
    """The rows of these devices."""
    wanted = np.fromiter((device in devices for device in part.devices), np.bool_, len(part.devices))
    return part.where(np.repeat(wanted, part.counts)) if not wanted.all() else part

"""Decides which devices share a data file. Usually all devices of a database do.

A *kind* of device is the set of columns in which it has values. A file has a cell for each row and column, and an
empty one costs nearly as much time as a value. So kinds that would leave a common file mostly empty get their own.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, compress, groupby
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, MergedOrder, NumberArrays, joined
from iotdb_cluster.columns.sparse import (
    CELLS_PER_POINT,
    COLUMNS_MAX,
    SparseColumns,
    cells_of,
    is_sparse,
    keys_of,
)
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex, Fill, Signature
from iotdb_cluster.types.buckets import BucketSplit, bucket_of

Kind = frozenset[ColumnKey]

MOSTLY_EMPTY = 0.5
"""The share of filled cells below which devices with different columns may get separate files."""
_SIMILAR = 0.75
"""The share of filled cells from which two sets of devices with different columns stay in one file.

An example is devices that differ only in an optional sensor.
"""
_VISITED_KINDS_MAX = 32
_JOINED_POINTS = 1 << 19
"""The approximate points in each sparse block that is made from the blocks of a device with very many column sets."""

_OWN_FILES_MAX = 128
"""The most separate files for devices with different columns. Each needs at least one in this many of all cells.

Each file costs memory, and time in each query.
"""

Layout = Sequence[tuple[Signature, frozenset[str] | None]]
"""The columns and the devices of each file that a job will write. None means all devices."""


class Share(NamedTuple):
    """Some devices that have values in the same columns of a block or file, and how many rows they have there."""

    columns: Kind
    devices: Collection[str]
    rows: int


@dataclass(slots=True)
class _Family:
    """Devices with the same or similar columns, which may share a file.

    `cells` counts only the columns that each device has.
    """

    columns: Kind
    devices: list[str]
    rows: float
    cells: float

    def is_similar(self, other: _Family) -> bool:
        if self.columns.isdisjoint(other.columns):
            return False
        columns = self.columns | other.columns
        is_used = self.cells + other.cells >= _SIMILAR * (self.rows + other.rows) * len(columns)
        return is_used and fits_one_file(columns)

    def add(self, other: _Family) -> None:
        self.columns |= other.columns
        self.devices += other.devices
        self.rows += other.rows
        self.cells += other.cells


def split_layout(files: Layout, sources: Sequence[Sequence[str]], split: BucketSplit | None) -> Layout:
    """Divide the planned files so that devices which will move to different groups share no file.

    `split` gives the destination of each bucket (hash partition of the devices). `sources` are the devices of each
    input.
    """
    if split is None:
        return files
    found: dict[tuple[int, int], set[str]] = {}
    for number, (_, devices) in enumerate(files):
        in_file = set[str]().union(*sources) if devices is None else devices
        for device in in_file:
            found.setdefault((number, split[bucket_of(device)]), set()).add(device)
    return [(files[key[0]][0], frozenset(found[key])) for key in sorted(found)]


def fits_one_file(columns: Iterable[ColumnKey]) -> bool:
    """True if no measurement has two types, and there are not too many columns."""
    names = [name for name, _ in columns]
    return len(names) <= COLUMNS_MAX and len(set(names)) == len(names)


def layout_of_blocks(parts: Sequence[DeviceRows], kind_cells: int) -> Layout:
    """Decide which devices and columns each file of a flush gets."""
    sparse = [part.columns for part in parts if isinstance(part.columns, SparseColumns)]
    keys = keys_of(sparse).union(*[part.columns for part in parts if not isinstance(part.columns, SparseColumns)])
    points, rows = sum([part.points for part in parts]), sum(map(len, parts))
    if suits_one_file(keys, rows, points, kind_cells):
        return [(tuple(sorted(keys)), None)]
    return layout_of_shares((share for part in parts for share in _shares_of_block(part)), kind_cells)


def suits_one_file(columns: Collection[ColumnKey], rows: int, used_cells: int, kind_cells: int) -> bool:
    """Tell whether rows belong in one file, judging only by how many of their cells have values.

    That saves finding the columns of each device.
    """
    cells = rows * len(columns)
    return fits_one_file(columns) and (used_cells >= MOSTLY_EMPTY * cells or cells - used_cells < kind_cells)


def layout_of_shares(shares: Iterable[Share], kind_cells: int) -> Layout:
    """Distribute devices over files by their columns.

    If a common file would be mostly empty, devices with similar columns get their own file. That file must save at
    least `kind_cells` empty cells, and hold at least one in `_OWN_FILES_MAX` of all filled cells.
    """
    kinds = _kinds_of(shares)
    width = min(COLUMNS_MAX, len(frozenset[ColumnKey]().union(*[kind.columns for kind in kinds])))
    rows, cells = sum([kind.rows for kind in kinds]), sum([kind.cells for kind in kinds])
    own: list[_Family] = []
    if cells < MOSTLY_EMPTY * rows * width:
        for family in _largest_families(kinds):
            # A file with still more empty cells would be sparse, and would not store them.
            saved = min(family.rows * (width - len(family.columns)), CELLS_PER_POINT * family.cells)
            if saved >= kind_cells and _OWN_FILES_MAX * family.cells >= cells:
                own.append(family)
    placed = {device for family in own for device in family.devices}
    files = [*own, *_packed([kind for kind in kinds if kind.devices[0] not in placed])]
    return [(tuple(sorted(file.columns)), frozenset(file.devices)) for file in files]


def _kinds_of(shares: Iterable[Share]) -> list[_Family]:
    """Group devices by the set of columns in which they have values. The groups are ordered by their first devices.

    The devices of a share are assumed to have equally many rows.
    """
    devices_with: dict[Kind, set[str]] = {}
    rows_with: dict[Kind, int] = {}
    for share in shares:
        if share.columns:
            devices_with.setdefault(share.columns, set()).update(share.devices)
            rows_with[share.columns] = rows_with.get(share.columns, 0) + share.rows
    kind_of: dict[str, Kind] = {}
    rows_of: dict[str, float] = {}
    for columns, devices in devices_with.items():
        rows = rows_with[columns] / len(devices)
        for device in devices:
            kind_of[device] = kind_of[device] | columns if device in kind_of else columns
            rows_of[device] = rows_of.get(device, 0) + rows
    members: dict[Kind, list[str]] = {}
    for device in sorted(kind_of):
        members.setdefault(kind_of[device], []).append(device)
    kinds: list[_Family] = []
    for columns, names in members.items():
        rows = sum(map(rows_of.__getitem__, names))
        kinds.append(_Family(columns, names, rows, rows * len(columns)))
    return kinds


def _largest_families(kinds: Sequence[_Family]) -> list[_Family]:
    """Join groups of devices that have similar columns, beginning with the group that has the most cells.

    There are at most `_OWN_FILES_MAX` results. Further groups that resemble none of them are left out.
    """
    families: list[_Family] = []
    for kind in sorted(kinds, key=lambda kind: kind.cells, reverse=True):
        similar = next((family for family in families if family.is_similar(kind)), None)
        if similar is not None:
            similar.add(kind)
        elif len(families) < _OWN_FILES_MAX:
            families.append(replace(kind, devices=list(kind.devices)))
    return families


def _packed(kinds: Sequence[_Family]) -> list[_Family]:
    """Pack groups of devices into few files, each group into the first file that can take its columns."""
    files: list[_Family] = []
    for kind in kinds:
        # Uniting the thousands of columns of each PLC with those of each other one would take quadratic time.
        narrow = (
            [file for file in files if len(file.columns) <= COLUMNS_MAX] if len(kind.columns) <= COLUMNS_MAX else []
        )
        roomy = (file for file in narrow if len(file.columns) + len(kind.columns - file.columns) <= COLUMNS_MAX)
        file = next((file for file in roomy if fits_one_file(file.columns | kind.columns)), None)
        if file is None:
            files.append(replace(kind, devices=list(kind.devices)))
        else:
            file.add(kind)
    return files


def joined_by_kind(parts: Sequence[DeviceRows]) -> Sequence[DeviceRows]:
    """Join the blocks of rows that have the same columns, if there are many blocks with few different sets of columns.

    The points stay the same. So blocks are left as they are if two of these sets have a row of one device and time.

    A collector sends a small block for each kind of device. Without joining, the flush would visit all these blocks for
    each column of each row group. When blocks are joined, all sparse ones become one. A device that gets one series
    after the other has too many different sets of columns, so its blocks may be converted to sparse ones.
    """
    kinds: dict[frozenset[ColumnKey], list[DeviceRows]] = {}
    sparse: list[DeviceRows] = []
    by_heads: dict[int, list[DeviceRows]] = {}
    for part in parts:
        columns = part.columns
        if type(columns) is NumberArrays:
            # Blocks of one kind usually share the object of their heads. Then their columns need not be hashed.
            if (heads := id(columns.source.heads)) not in by_heads:
                by_heads[heads] = kinds.setdefault(frozenset(columns), [])
            by_heads[heads].append(part)
        elif isinstance(columns, SparseColumns):
            sparse.append(part)
        else:
            kinds.setdefault(frozenset(columns), []).append(part)
    if len(kinds) > _VISITED_KINDS_MAX:
        scattered, others = _parts_with(_devices_of_many(kinds.values()), parts)
        keys = set[ColumnKey]().union(*[part.columns for part in scattered])
        if is_sparse(sum([part.points for part in scattered]), sum(map(len, scattered)), len(keys)):
            return [*_as_sparse(scattered, keys), *joined_by_kind(others)]
    if (len(kinds) < 2 and not sparse) or len(kinds) + bool(sparse) > len(parts) // 2:
        return parts
    found = [joined(own) for own in kinds.values()]
    if sparse:
        found.append(MergedOrder(sparse).sparse_rows())
    devices = [device for part in found for device in part.devices]
    if len(set(devices)) == len(devices):
        return found
    # If two kinds have a row of the same device and time, only the original order says which one counts.
    return found if len(MergedOrder(found)) == sum(map(len, found)) else parts


def _devices_of_many(kinds: Iterable[Sequence[DeviceRows]]) -> set[str]:
    counts = Counter(device for parts in kinds for device in _devices_in(parts))
    return {device for device, count in counts.items() if count > _VISITED_KINDS_MAX}


def _devices_in(parts: Sequence[DeviceRows]) -> set[str]:
    return set[str]().union(*[part.devices for part in parts])


def _parts_with(devices: set[str], parts: Sequence[DeviceRows]) -> tuple[Sequence[DeviceRows], Sequence[DeviceRows]]:
    """Divide blocks of rows into those that have any of `devices`, and the others.

    If the two lists would have a device in common, the first one gets all blocks, so that they keep their order.
    """
    own = [part for part in parts if not devices.isdisjoint(part.devices)]
    others = [part for part in parts if devices.isdisjoint(part.devices)]
    return (own, others) if _devices_in(own).isdisjoint(_devices_in(others)) else (parts, ())


def _as_sparse(parts: Sequence[DeviceRows], keys: Iterable[ColumnKey]) -> Iterator[DeviceRows]:
    """Join blocks of rows into fewer, sparse ones. Only neighbours are joined, so later values replace earlier ones.

    All results share one list of names. Otherwise each piece of the flush would sort thousands of them.
    """
    names = sorted({name for name, _ in keys})
    places = {name: place for place, name in enumerate(names)}
    numbers = [points // _JOINED_POINTS for points in accumulate([part.points for part in parts])]
    for _, neighbours in groupby(range(len(parts)), numbers.__getitem__):
        rows = MergedOrder([parts[at] for at in neighbours]).sparse_rows()
        cells = {
            data_type: replace(own, names=names, columns=own.columns_in(places))
            for data_type, own in cells_of(rows.columns, len(rows))
        }
        yield replace(rows, columns=SparseColumns(len(rows), cells))


def _shares_of_block(part: DeviceRows) -> Iterator[Share]:
    if isinstance(part.columns, SparseColumns):
        yield from _shares_of_sparse_block(part, part.columns)
        return
    if all(column.valid is None for column in part.columns.values()):
        yield Share(frozenset(part.columns), part.devices, len(part))
        return
    keys, counts = list(part.columns), part.counts
    has_values = np.ones((len(part.devices), len(keys)), np.bool_)
    for at, column in enumerate(part.columns.values()):
        if column.valid is not None:
            has_values[:, at] = np.logical_or.reduceat(column.valid, part.ends - counts)
    places_with: dict[bytes, list[int]] = {}
    for place, pattern in enumerate(has_values):
        places_with.setdefault(pattern.tobytes(), []).append(place)
    for places in places_with.values():
        columns = frozenset([keys[at] for at in np.flatnonzero(has_values[places[0]]).tolist()])
        yield Share(columns, [part.devices[place] for place in places], int(counts[places].sum()))


def _shares_of_sparse_block(part: DeviceRows, columns: SparseColumns) -> Iterator[Share]:
    if len(part.devices) == 1:
        yield Share(frozenset(keys_of([columns])), part.devices, len(part))
        return
    found: list[set[ColumnKey]] = [set() for _ in part.devices]
    for data_type, cells in columns.cells.items():
        pairs = np.unique(part.ends.searchsorted(cells.rows, "right") * len(cells.names) + cells.columns)
        for pair in pairs.tolist():
            place, column = divmod(pair, len(cells.names))
            found[place].add((cells.names[column], data_type))
    for device, keys, rows in zip(part.devices, found, part.counts.tolist(), strict=True):
        yield Share(frozenset(keys), (device,), rows)


def shares_of_file(index: FileIndex) -> Iterator[Share]:
    """Yield the devices of a file, grouped by the columns in which they have values, each group with its rows.

    A device may be in several groups, because its columns may differ between row groups.
    """
    fills = index.parts.fill[:]
    device_of = np.repeat(np.arange(len(index.devices)), np.diff(index.part_starts[:]))
    order = np.argsort(fills, kind="stable")
    for parts in np.split(order, np.flatnonzero(np.diff(fills[order])) + 1):
        pattern = index.fills[fills[parts[0]]].encode()
        columns = frozenset(compress(index.keys, pattern.replace(Fill.NONE.encode(), b"\0")))
        devices = {index.devices[at] for at in device_of[parts].tolist()}
        yield Share(columns, devices, int(index.parts.rows[parts].sum()))


def select_devices(part: DeviceRows, devices: frozenset[str]) -> DeviceRows:
    """The rows of these devices."""
    wanted = np.fromiter(map(devices.__contains__, part.devices), np.bool_, len(part.devices))
    return part.where(np.repeat(wanted, part.counts)) if not wanted.all() else part


def select_for_file(parts: Iterable[DeviceRows], signature: Signature, devices: frozenset[str]) -> list[DeviceRows]:
    """Return the rows of `devices` from these blocks, for a file with the columns `signature`.

    The devices have no values in the other columns of a block, so these columns are not copied.
    """
    found: list[DeviceRows] = []
    for part in parts:
        if devices.isdisjoint(part.devices):
            continue
        own = part.columns
        columns = own if isinstance(own, SparseColumns) else {key: own[key] for key in signature if key in own}
        found.append(select_devices(replace(part, columns=columns), devices))
    return found

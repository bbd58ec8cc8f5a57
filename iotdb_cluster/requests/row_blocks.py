"""Rows as clients send them, as blocks.

What follows from devices, measurements and types alone is a `RowLayout`. Whoever sends the same ones again needs no
second.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.timeseries.blocks import ENDS, chosen_rows, packed, rows_of_devices
from iotdb_cluster.timeseries.texts import joined_parts
from iotdb_cluster.timeseries.values import PACKED, TIME, Times, native
from iotdb_cluster.types.block import Block, BlockColumn, Packed
from iotdb_cluster.types.paths import check_device, stored_nodes, stored_path
from iotdb_cluster.types.plans import InsertPlan
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.values import value

Positions = NDArray[np.int64]
Refusals = list[tuple[RequestError, Sequence[int]]]
"""Why rows were not written, and their positions."""

_SPARSE_CELLS = 65_536
_SPARSE_FACTOR = 4
"""Devices with different measurements share a block while it has at most so many cells, or so many for each value."""
_SPLIT_CELLS = 4_096
"""The same for rows of similar devices, if most of their cells are empty."""

_NO_VALUE = -1


class RowColumn(NamedTuple):
    """A measurement of a row, as `BlockColumn` has it."""

    name: str
    data_type: DataType | None = None
    props: tuple[tuple[str, str], ...] = ()


Parts = Mapping[str, Sequence[int]]
"""Parts of a request by device, sorted by device. A part is a row or a tablet."""

_Cell = tuple[str, DataType | None]
"""Name and type of a column."""

RowKind = Sequence[RowColumn] | RequestError
"""The columns of rows in the order of their values, or what refuses them. Rows without columns are left out."""


@value
class PlacedBlock:
    """A block, and where in the request its rows stood."""

    block: Block
    rows: Positions

    def of_devices(self, places: Sequence[int]) -> "PlacedBlock":
        """The rows of the devices at some places."""
        if len(places) == len(self.block.devices):
            return self
        rows = rows_of_devices(self.block, places)
        return PlacedBlock(chosen_rows(self.block, rows), self.rows[rows])


@value
class RowBlocks:
    """The rows of a request: blocks, and those that can be none. A device's rows are in their order, block by block."""

    count: int
    blocks: Sequence[PlacedBlock]
    refusals: Refusals


@dataclass(frozen=True, slots=True)
class _ColumnLayout:
    """The columns of a block that have the same type."""

    data_type: DataType | None
    columns: Sequence[RowColumn]
    values: Positions
    """For each column and row the number of its value in the request; shape (columns, rows).

    Where there is none: `_NO_VALUE`, or for numbers any other one.
    """
    present: Sequence[bytes | None]
    """For each column the bits of `BlockColumn.present`."""


@dataclass(frozen=True, slots=True)
class _BlockLayout:
    devices: tuple[str, ...]
    row_ends: bytes
    rows: Positions
    columns: Sequence[_ColumnLayout]


@dataclass(frozen=True, slots=True)
class RowLayout:
    """Where each value of a request belongs."""

    counts: Positions
    """How many values each row must have."""
    blocks: Sequence[_BlockLayout]
    refusals: Refusals

    def filled(self, times: Times, data: NDArray[np.uint8], starts: Positions, lengths: Positions) -> RowBlocks:
        """The rows with these times and values: value i stands in `data` from `starts[i]` on."""
        blocks = [_filled(each, times, data, starts, lengths) for each in self.blocks]
        return RowBlocks(len(times), blocks, self.refusals)

    def filled_from(self, times: Sequence[int], values: Sequence[Sequence[str]]) -> RowBlocks:
        """The rows with these times and texts, of which each row has as many as it must."""
        texts = [text.encode() for row in values for text in row]
        lengths = np.fromiter(map(len, texts), np.int64, len(texts))
        data = np.frombuffer(b"".join(texts), np.uint8)
        return self.filled(np.array(times, TIME), data, np.cumsum(lengths) - lengths, lengths)


def layout_of_texts(devices: Sequence[str], measurements: Sequence[Sequence[str]]) -> RowLayout:
    """The layout of rows whose values are all texts."""
    counts = np.fromiter(map(len, measurements), np.int64, len(devices))
    kinds: dict[tuple[str, ...], int] = {}
    kind_of = [kinds.setdefault(stored_nodes(names), len(kinds)) for names in measurements]
    columns: list[RowKind] = [list(map(RowColumn, names)) or MalformedInput("a row without values") for names in kinds]
    return layout_of(devices, counts, kind_of, columns)


def layout_of(devices: Sequence[str], counts: Positions, kind_of: Sequence[int], kinds: Sequence[RowKind]) -> RowLayout:
    """The layout of rows of these devices; row i has `counts[i]` values for the columns of its kind."""
    refusals: Refusals = []
    by_device: dict[str, list[int]] = {}
    by_name: dict[str, list[int]] = {}
    for row, name in enumerate(devices):
        found = by_name.get(name)
        if found is None:
            try:
                device = stored_path(name)
                check_device(device)
            except RequestError as refusal:
                refusals.append((refusal, [row]))
                continue
            # A client may write one device in two ways.
            found = by_name[name] = by_device.setdefault(device, [])
        kind = kinds[kind_of[row]]
        if isinstance(kind, RequestError):
            refusals.append((kind, [row]))
        elif kind:
            found.append(row)
    columns = [() if isinstance(kind, RequestError) else kind for kind in kinds]
    first_values = np.cumsum(counts) - counts
    blocks = [
        _block_layout(parts, first_values, kind_of, columns)
        for parts in parts_by_block(by_device, [1] * len(devices), kind_of, columns)
    ]
    return RowLayout(counts, blocks, refusals)


def parts_by_block(
    by_device: Mapping[str, Sequence[int]],
    heights: Sequence[int],
    kind_of: Sequence[int],
    kinds: Sequence[Sequence[RowColumn]],
) -> list[Parts]:
    """Which parts of a request share a block: all, unless most of its cells would be empty.

    `by_device` has the parts of each device; part i has `heights[i]` rows of a kind. The parts of a device stay in
    their order, also from block to block.
    """
    columns_of = [frozenset(column[:2] for column in kind) for kind in kinds]

    def is_sparse(parts: Parts, most_cells: int) -> bool:
        members = [part for own in parts.values() for part in own]
        columns = frozenset[_Cell]().union(*{columns_of[kind_of[part]] for part in members})
        values = sum([heights[part] * len(columns_of[kind_of[part]]) for part in members])
        return len(columns) * sum([heights[part] for part in members]) > max(most_cells, _SPARSE_FACTOR * values)

    everything = {device: by_device[device] for device in sorted(by_device) if by_device[device]}
    if not everything:
        return []
    # Parts of the same kind have no empty cells.
    if len(kinds) == 1 or not is_sparse(everything, _SPARSE_CELLS):
        return [everything]
    alike: dict[frozenset[_Cell], dict[str, Sequence[int]]] = {}
    for device, parts in everything.items():
        columns = frozenset[_Cell]().union(*{columns_of[kind_of[part]] for part in parts})
        alike.setdefault(columns, {})[device] = parts
    blocks: list[Parts] = []
    for members in alike.values():
        if is_sparse(members, _SPLIT_CELLS):
            blocks += _split(members, heights, [columns_of[kind] for kind in kind_of])
        else:
            blocks.append(members)
    return blocks


def _split(parts: Parts, heights: Sequence[int], columns_of: Sequence[frozenset[_Cell]]) -> Iterator[Parts]:
    """Divide parts whose rows have few of their common columns, such as events with one value each."""
    block: dict[str, list[int]] = {}
    columns: frozenset[_Cell] = frozenset()
    rows = values = 0
    for device, members in parts.items():
        for part in members:
            height, own = heights[part], columns_of[part]
            wider = columns if own <= columns else columns | own
            rows, values = rows + height, values + height * len(own)
            if block and len(wider) * rows > max(_SPLIT_CELLS, _SPARSE_FACTOR * values):
                yield block
                block, wider, rows, values = {}, own, height, height * len(own)
            columns = wider
            block.setdefault(device, []).append(part)
    yield block


def _block_layout(
    parts: Parts,
    first_values: Positions,
    kind_of: Sequence[int],
    kinds: Sequence[Sequence[RowColumn]],
) -> _BlockLayout:
    rows = np.array([row for own in parts.values() for row in own])
    ends = np.cumsum([len(own) for own in parts.values()], dtype=ENDS)
    by_kind: dict[int, list[int]] = {}
    for place, row in enumerate(rows.tolist()):
        by_kind.setdefault(kind_of[row], []).append(place)
    by_type: dict[DataType | None, dict[str, RowColumn]] = {}
    for kind in by_kind:
        for column in kinds[kind]:
            by_type.setdefault(column.data_type, {}).setdefault(column.name, column)
    found: list[_ColumnLayout] = []
    for data_type, named in by_type.items():
        places = {name: place for place, name in enumerate(sorted(named))}
        values = np.full((len(places), len(rows)), _NO_VALUE)
        for kind, members in by_kind.items():
            # Of a measurement that a row names twice the last value counts.
            for offset, column in enumerate(kinds[kind]):
                if column.data_type is data_type:
                    values[places[column.name], members] = first_values[rows[members]] + offset
        has_value = values != _NO_VALUE
        present = [None if row.all() else np.packbits(row, bitorder="little").tobytes() for row in has_value]
        if data_type in WIDTH_BYTES:
            values = np.where(has_value, values, values.max(1, keepdims=True))
        found.append(_ColumnLayout(data_type, [named[name] for name in places], values, present))
    return _BlockLayout(tuple(parts), ends.tobytes(), rows, found)


def _filled(
    layout: _BlockLayout, times: Times, data: NDArray[np.uint8], starts: Positions, lengths: Positions
) -> PlacedBlock:
    columns: list[BlockColumn] = []
    for each in layout.columns:
        is_number = each.data_type in WIDTH_BYTES
        values = _numbers(each, data, starts) if is_number else _texts(each, data, starts, lengths)
        for column, own, present in zip(each.columns, values, each.present, strict=True):
            columns.append(BlockColumn(column.name, column.data_type, own, present, column.props))
    is_typed = layout.columns[0].data_type is not None
    packed_times = times[layout.rows].astype(TIME).tobytes()
    block = Block(layout.devices, layout.row_ends, packed_times, tuple(columns), is_current=is_typed)
    return PlacedBlock(block, layout.rows)


def _numbers(layout: _ColumnLayout, data: NDArray[np.uint8], starts: Positions) -> Sequence[Packed]:
    """The values of each column, which stand in `data` as on the wire."""
    data_type = layout.data_type
    assert data_type is not None
    # A number may begin at any byte: this array has one for each.
    anywhere = np.ndarray((len(data) - WIDTH_BYTES[data_type] + 1,), PACKED[data_type], data, 0, (1,))
    return [packed(column) for column in native(anywhere[starts[layout.values]], data_type)]


def _texts(layout: _ColumnLayout, data: NDArray[np.uint8], starts: Positions, lengths: Positions) -> Sequence[Packed]:
    """The texts of each column: their ends, then they themselves."""
    values = layout.values.reshape(-1)
    sizes = lengths[values]
    if any(bits is not None for bits in layout.present):
        sizes[values == _NO_VALUE] = 0
    ends, content = joined_parts(data, starts[values], sizes)
    count, low = layout.values.shape[1], 0
    found: list[Packed] = []
    for at in range(len(layout.columns)):
        column_ends = ends[at * count : (at + 1) * count]
        high = int(column_ends[-1])
        found.append((column_ends - low).tobytes() + content[low:high])
        low = high
    return found


def blocks_of_rows(
    devices: Sequence[str], times: Sequence[int], measurements: Sequence[Sequence[str]], values: Sequence[Sequence[str]]
) -> RowBlocks:
    """The rows of a request whose lists have the same length; a row with too many or too few values is refused."""
    odd = [row for row, (names, texts) in enumerate(zip(measurements, values, strict=True)) if len(names) != len(texts)]
    if odd:
        return _without_odd_rows(devices, times, measurements, values, odd)
    return layout_of_texts(devices, measurements).filled_from(times, values)


def _without_odd_rows(
    devices: Sequence[str],
    times: Sequence[int],
    measurements: Sequence[Sequence[str]],
    values: Sequence[Sequence[str]],
    odd: Sequence[int],
) -> RowBlocks:
    refusals: Refusals = [
        (MalformedInput(f"{len(measurements[row])} measurements and {len(values[row])} values"), [row]) for row in odd
    ]
    left = sorted(set(range(len(devices))) - set(odd))
    found = blocks_of_rows(
        [devices[row] for row in left],
        [times[row] for row in left],
        [measurements[row] for row in left],
        [values[row] for row in left],
    )
    places = np.array(left, np.int64)
    refusals += [(error, places[list(rows)].tolist()) for error, rows in found.refusals]
    blocks = [PlacedBlock(each.block, places[each.rows]) for each in found.blocks]
    return RowBlocks(len(devices), blocks, refusals)


def blocks_of_plans(rows: Sequence[InsertPlan]) -> RowBlocks:
    """The rows of some plans."""
    return blocks_of_rows(
        [str(row.device) for row in rows],
        [row.time for row in rows],
        [[str(name) for name in row.measurements] for row in rows],
        [[str(value) for value in row.values] for row in rows],
    )

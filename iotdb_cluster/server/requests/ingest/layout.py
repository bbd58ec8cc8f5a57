"""Arranges the rows of a request as blocks.

A request has many rows, but few lists of measurements. So the work is done once for each list, and by array
operations for the rows.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain, groupby
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.storage.columns.block_rows import divided_by_device
from iotdb_cluster.storage.columns.blocks import ENDS, KEY_OF_HEAD, Ends, counts_of, packed
from iotdb_cluster.storage.columns.frames import COLUMN_BYTES
from iotdb_cluster.storage.columns.texts import joined_parts
from iotdb_cluster.storage.columns.values import PACKED, TIME, Times, Values, native
from iotdb_cluster.types.block import WIDE_NUMBERS, Block, BlockColumn, NumberColumns, Packed
from iotdb_cluster.types.bounded_cache import BoundedCache
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.frozen import value
from iotdb_cluster.types.paths import check_device, stored_nodes, stored_path
from iotdb_cluster.types.plans import InsertPlan
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.write_rules import EXACT_TEXT_WRITES, V2020_WRITES, WriteRules

Positions = NDArray[np.int64]
Refusals = list[tuple[RequestError, Sequence[int]]]
"""Why rows were not written, and their positions."""
Refused = dict[int, RequestError]
"""Why rows were not written, by their position in the request."""

_SPARSE_CELLS = 65_536
_SPARSE_FACTOR = 4
"""Devices with different measurements share a block while it has at most so many cells, or so many for each value."""
_SPLIT_CELLS = 4_096
"""The same for rows of similar devices, if most of their cells are empty."""

_NO_VALUE = -1

_KIND_LAYOUTS_BYTES = 8 * 1024 * 1024
"""The memory of the cached layouts of lists of measurements. It holds about 2,500 lists of 10."""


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
    """A block, and the position of each of its rows in the request."""

    block: Block
    rows: Positions
    received: bytes | None = None
    """The block plan in which a client sent just this block. Copying it is faster than encoding the block again."""

    def rows_of_devices(self, low: int, high: int) -> tuple[Positions, Ends]:
        """The positions in the request of the rows of the devices `low` to `high`, and how many each device has."""
        ends = np.frombuffer(self.block.row_ends, ENDS)
        return self.rows[ends[low - 1] if low else 0 : ends[high - 1]], counts_of(ends[:high])[low:]

    def of_devices(self, places: Sequence[int]) -> "PlacedBlock":
        """The rows of the devices at some ascending places."""
        return self.divided([np.array(places, np.intp)])[0]

    def divided(self, shares: Sequence[Positions]) -> "list[PlacedBlock]":
        """A block for each share. A share has the ascending positions of some devices, and no two have the same."""
        if len(shares) == 1 and len(shares[0]) == len(self.block.devices):
            return [self]
        return [PlacedBlock(block, self.rows[rows]) for block, rows in divided_by_device(self.block, shares)]


@value
class RowBlocks:
    """The valid rows of a request as blocks, and the errors of rejected rows.

    The rows of a device are in their order, from block to block.
    """

    count: int
    blocks: Sequence[PlacedBlock]
    refusals: Refusals


def share_devices(blocks: Sequence[PlacedBlock]) -> bool:
    """True if a device has rows in several of these blocks. Only then does the order of the blocks matter."""
    if len(blocks) < 2:
        return False
    devices = list(chain.from_iterable([each.block.devices for each in blocks]))
    return len(set(devices)) < len(devices)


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

    def filled_columns(self, data: NDArray[np.uint8], starts: Positions, lengths: Positions) -> Sequence[BlockColumn]:
        """The columns with their values, as `RowLayout.filled` gets them."""
        if all(each.data_type in WIDE_NUMBERS and not any(each.present) for each in self.columns):
            heads = tuple(chain.from_iterable([each.columns for each in self.columns]))
            return NumberColumns(heads, b"".join([_numbers(each, data, starts).tobytes() for each in self.columns]))
        columns: list[BlockColumn] = []
        for each in self.columns:
            is_number = each.data_type in WIDTH_BYTES
            values = map(packed, _numbers(each, data, starts)) if is_number else _texts(each, data, starts, lengths)
            for column, own, present in zip(each.columns, values, each.present, strict=True):
                columns.append(BlockColumn(column.name, column.data_type, own, present, column.props))
        return tuple(columns)


@dataclass(frozen=True, slots=True)
class RowLayout:
    """Where each value of a request belongs."""

    blocks: Sequence[_BlockLayout]
    refusals: Refusals
    rules: WriteRules

    @property
    def size_bytes(self) -> int:
        parts = [each for block in self.blocks for each in block.columns]
        return sum([1_000 + 200 * len(each.columns) + each.values.nbytes for each in parts])

    def filled(self, times: Times, data: NDArray[np.uint8], starts: Positions, lengths: Positions) -> RowBlocks:
        """The rows with these times and values: value i stands in `data` from `starts[i]` on."""
        blocks: list[PlacedBlock] = []
        for layout in self.blocks:
            columns = layout.filled_columns(data, starts, lengths)
            packed_times = times[layout.rows].astype(TIME).tobytes()
            block = Block(layout.devices, layout.row_ends, packed_times, columns, self.rules)
            blocks.append(PlacedBlock(block, layout.rows))
        return RowBlocks(len(times), blocks, self.refusals)

    def filled_with(self, times: Sequence[int], values: Sequence[bytes]) -> RowBlocks:
        """The same for a list of the values of all rows."""
        lengths = np.fromiter(map(len, values), np.int64, len(values))
        data = np.frombuffer(b"".join(values), np.uint8)
        return self.filled(np.array(times, TIME), data, np.cumsum(lengths) - lengths, lengths)


@dataclass(frozen=True)
class RowNames:
    """The devices and measurements of rows, as the client wrote them."""

    devices: Sequence[str]
    lists: Sequence[tuple[str, ...]]
    """The different lists of measurements."""
    list_of: Positions
    """For each row, the position of its measurements in `lists`."""
    are_checked: bool = False
    """True if all devices are valid, and in stored form already."""

    @classmethod
    def of(cls, devices: Sequence[str], measurements: Sequence[Sequence[str]]) -> "RowNames":
        lists: dict[tuple[str, ...], int] = {}
        list_of = [lists.setdefault(tuple(names), len(lists)) for names in measurements]
        return cls(devices, list(lists), np.array(list_of, np.int64))

    @cached_property
    def counts(self) -> Positions:
        return np.array(list(map(len, self.lists)), np.int64)[self.list_of]


def layout_of_texts(names: RowNames) -> RowLayout:
    """The layout of rows whose values are all texts."""
    kinds = _kinds_of_texts(names)
    return layout_of(names.devices, names.counts, names.list_of, kinds, V2020_WRITES, are_checked=names.are_checked)


def _kinds_of_texts(names: RowNames) -> list[RowKind]:
    return [list(map(RowColumn, stored_nodes(each))) or MalformedInput("a row without values") for each in names.lists]


def stored_device(name: str) -> str:
    """The stored form of a device that a client named. Raises `PathIllegal`."""
    device = stored_path(name)
    check_device(device)
    return device


def layout_of(
    devices: Sequence[str],
    counts: Positions,
    kind_of: Sequence[int] | Positions,
    kinds: Sequence[RowKind],
    rules: WriteRules,
    *,
    are_checked: bool = False,
) -> RowLayout:
    """The layout of rows of these devices; row i has `counts[i]` values for the columns of its kind."""
    kind_of = np.asarray(kind_of, np.int64)
    columns = [() if isinstance(kind, RequestError) else kind for kind in kinds]
    rows: Sequence[int] = range(len(devices))
    refusals: Refusals = []
    if not (are_checked and all(columns)):
        devices, rows, refusals = _checked_rows(devices, [kinds[kind] for kind in kind_of.tolist()])
    rows = sorted(rows, key=devices.__getitem__)
    shares = [rows] if rows else []
    if len(kinds) > 1:
        width = len(set(map(KEY_OF_HEAD, chain.from_iterable(columns))))
        if width * len(rows) > max(_SPARSE_CELLS, _SPARSE_FACTOR * int(counts[rows].sum())):
            shares = _rows_by_block(devices, rows, kind_of.tolist(), columns)
    first_values = np.cumsum(counts) - counts
    found = [_block_layout(devices, each, first_values, kind_of, columns) for each in shares]
    return RowLayout(found, refusals, rules)


def _rows_by_block(
    devices: Sequence[str], rows: Sequence[int], kind_of: Sequence[int], kinds: Sequence[Sequence[RowColumn]]
) -> list[list[int]]:
    """Divide rows that are sorted by device, and would leave most cells of a common block empty."""
    has_one_kind_each = len(set(zip(devices, kind_of, strict=True))) == len(set(devices))
    if not has_one_kind_each:
        by_device = {device: list(own) for device, own in groupby(rows, devices.__getitem__)}
        blocks = parts_by_block(by_device, [1] * len(devices), kind_of, kinds)
        return [list(chain.from_iterable(parts.values())) for parts in blocks]
    # This is the usual case, and needs no loop over rows. Kinds with the same columns in another order share a block.
    blocks_by_cells: dict[frozenset[_Cell], int] = {}
    block_of_kind = [blocks_by_cells.setdefault(_cells_of(kind), len(blocks_by_cells)) for kind in kinds]
    block_of_row = list(map(block_of_kind.__getitem__, kind_of)).__getitem__
    return [list(own) for _, own in groupby(sorted(rows, key=block_of_row), block_of_row)]


def _cells_of(kind: Sequence[RowColumn]) -> frozenset[_Cell]:
    return frozenset(map(KEY_OF_HEAD, kind))


def _checked_rows(names: Sequence[str], kinds: Sequence[RowKind]) -> tuple[list[str], list[int], Refusals]:
    """The stored form of the device of each row, the rows that have something to write, and the refused ones."""
    devices, rows = list(names), list[int]()
    refusals: Refusals = []
    stored: dict[str, str] = {}
    for row, (name, kind) in enumerate(zip(names, kinds, strict=True)):
        try:
            devices[row] = stored.get(name) or stored.setdefault(name, stored_device(name))
        except RequestError as refusal:
            refusals.append((refusal, [row]))
            continue
        if isinstance(kind, RequestError):
            refusals.append((kind, [row]))
        elif kind:
            rows.append(row)
    return devices, rows, refusals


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
    columns_of = list(map(_cells_of, kinds))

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
        columns = columns_of[kind_of[parts[0]]]
        if len(parts) > 1:
            columns = columns.union(*{columns_of[kind_of[part]] for part in parts})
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
    devices: Sequence[str],
    members: Sequence[int],
    first_values: Positions,
    kind_of: Positions,
    kinds: Sequence[Sequence[RowColumn]],
) -> _BlockLayout:
    """The layout of some rows, which are sorted by device."""
    rows = np.fromiter(members, np.int64, len(members))
    names = list(map(devices.__getitem__, members))
    if len(set(names)) == len(names):
        ends = np.arange(1, len(names) + 1, dtype=ENDS)
    else:
        last = dict(zip(names, range(1, len(names) + 1), strict=True))
        names, ends = list(last), np.fromiter(last.values(), ENDS, len(last))
    own_kinds = kind_of[rows]
    used = list(dict.fromkeys(own_kinds.tolist())) if len(kinds) > 1 else [0]
    if len(used) == 1:
        columns = _columns_of_one_kind(kinds[used[0]], first_values[rows])
    else:
        numbers = np.zeros(len(kinds), np.intp)
        numbers[used] = range(len(used))
        columns = _columns_of_kinds([kinds[kind] for kind in used], numbers[own_kinds], first_values[rows])
    return _BlockLayout(tuple(names), ends.tobytes(), rows, columns)


class _TypeLayout(NamedTuple):
    """The columns of one type in rows of some kinds."""

    data_type: DataType | None
    columns: Sequence[RowColumn]
    """Sorted by name."""
    offsets: Positions
    """The position of each column among the values of each kind, or `_NO_VALUE`. The shape is (columns, kinds)."""


def _by_type(kinds: Sequence[Sequence[RowColumn]]) -> list[_TypeLayout]:
    by_type: dict[DataType | None, dict[str, RowColumn]] = {}
    for kind in kinds:
        for column in kind:
            by_type.setdefault(column.data_type, {}).setdefault(column.name, column)
    found: list[_TypeLayout] = []
    for data_type, named in by_type.items():
        places = {name: place for place, name in enumerate(sorted(named))}
        offsets = np.full((len(places), len(kinds)), _NO_VALUE)
        for number, kind in enumerate(kinds):
            # If a row names a measurement twice, the last value counts.
            own = {places[each.name]: at for at, each in enumerate(kind) if each.data_type is data_type}
            offsets[list(own), number] = list(own.values())
        found.append(_TypeLayout(data_type, [named[name] for name in places], offsets))
    return found


_KIND_LAYOUTS: BoundedCache[tuple[RowColumn, ...], list[_TypeLayout]] = BoundedCache(_KIND_LAYOUTS_BYTES)


def _columns_of_one_kind(kind: Sequence[RowColumn], first_values: Positions) -> list[_ColumnLayout]:
    """`first_values` has the number of the first value of each row."""
    key = tuple(kind)
    types = _KIND_LAYOUTS.get(key)
    if types is None:
        types = _by_type([kind])
        size = sum([COLUMN_BYTES + len(column.name) for column in kind])
        if size <= _KIND_LAYOUTS_BYTES:
            _KIND_LAYOUTS.put(key, types, size)
    return [
        _ColumnLayout(data_type, columns, offsets + first_values, [None] * len(columns))
        for data_type, columns, offsets in types
    ]


def _columns_of_kinds(
    kinds: Sequence[Sequence[RowColumn]], kind_of: Positions, first_values: Positions
) -> list[_ColumnLayout]:
    """Like `_columns_of_one_kind`, but the columns may have gaps."""
    found: list[_ColumnLayout] = []
    for data_type, columns, offsets in _by_type(kinds):
        values = offsets[:, kind_of]
        has_value = values != _NO_VALUE
        bits = np.packbits(has_value, axis=1, bitorder="little")
        present = [None if is_full else bits[at].tobytes() for at, is_full in enumerate(has_value.all(1).tolist())]
        values = np.where(has_value, values + first_values, _NO_VALUE)
        if data_type in WIDTH_BYTES:
            values = np.where(has_value, values, values.max(1, keepdims=True))
        found.append(_ColumnLayout(data_type, columns, values, present))
    return found


def _numbers(layout: _ColumnLayout, data: NDArray[np.uint8], starts: Positions) -> Values:
    """The values, which stand in `data` as on the wire. The shape is (columns, rows)."""
    data_type = layout.data_type
    assert data_type is not None
    # A number may begin at any byte: this array has one for each.
    anywhere = np.ndarray((len(data) - WIDTH_BYTES[data_type] + 1,), PACKED[data_type], data, 0, (1,))
    return native(anywhere[starts.take(layout.values)], data_type)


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


def check_lengths(**lists: Sequence[object]) -> None:
    """Raise `MalformedInput` unless parallel lists have the same length."""
    if len({len(each) for each in lists.values()}) > 1:
        given = ", ".join(f"{len(each)} {name}" for name, each in lists.items())
        raise MalformedInput(f"lists of different lengths: {given}")


def blocks_of_rows(
    devices: Sequence[str], times: Sequence[int], measurements: Sequence[Sequence[str]], values: Sequence[Sequence[str]]
) -> RowBlocks:
    """The rows of a request whose lists have the same length; a row with too many or too few values is refused."""
    names = RowNames.of(devices, measurements)
    kinds = _kinds_of_texts(names)
    counts, kind_of = np.fromiter(map(len, values), np.int64, len(values)), names.list_of.copy()
    for row in np.flatnonzero(counts != names.counts).tolist():
        kind_of[row] = len(kinds)
        kinds.append(MalformedInput(f"{len(measurements[row])} measurements and {len(values[row])} values"))
    layout = layout_of(devices, counts, kind_of, kinds, V2020_WRITES)
    return layout.filled_with(times, [text.encode() for row in values for text in row])


def blocks_of_plans(rows: Sequence[InsertPlan]) -> RowBlocks:
    return blocks_of_rows(
        [str(row.device) for row in rows],
        [row.time for row in rows],
        [[str(name) for name in row.measurements] for row in rows],
        [[str(value) for value in row.values] for row in rows],
    )


def with_exact_texts(rows: RowBlocks, rules: Rules, cluster_format: int) -> RowBlocks:
    """Let the leaders refuse texts that are large integers instead of rounding them, if the rules demand that."""
    if rules.rounds_integers or not supports(cluster_format, Feature.EXACT_INTEGERS):
        return rows
    blocks = [
        PlacedBlock(replace(each.block, rules=EXACT_TEXT_WRITES), each.rows)
        if all(column.data_type is None for column in each.block.columns)
        else each
        for each in rows.blocks
    ]
    return RowBlocks(rows.count, blocks, rows.refusals)

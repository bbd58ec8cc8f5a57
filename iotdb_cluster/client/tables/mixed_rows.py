"""Converts rows with different fields to blocks. For each series and time, the last row counts.

That holds because all values of a series are in one block of a call, in the order of their rows.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.tables.blocks import BLOCK_BYTES, TableBlock
from iotdb_cluster.storage.columns.blocks import ENDS, Positions, packed, packed_texts
from iotdb_cluster.storage.columns.frames import last_of_equal
from iotdb_cluster.storage.columns.values import NATIVE, TIME
from iotdb_cluster.types.block import WIDE_NUMBERS, Block, BlockColumn, NumberColumns, Packed
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType, Properties

_SPARSE_CELLS = 4_096
_SPARSE_FACTOR = 4
"""A block with gaps has at most so many cells, or so many for each value."""
_TYPES = {dtype: data_type for data_type, dtype in NATIVE.items()}
_TYPE_OF = attrgetter("data_type")


class Field(NamedTuple):
    """A measurement in stored form. A new series gets this type and these properties."""

    name: str
    data_type: DataType
    props: Properties = ()


Shape = tuple[Field | None, ...]
"""The fields of a row in the order of its values: at least one, and each name once. None skips a value."""


@dataclass(frozen=True, slots=True)
class MixedRows:
    """Rows of any devices. `devices`, `times`, `shape_of` and `starts` have an item for each row."""

    devices: Sequence[str]
    """Paths in stored form."""
    times: NDArray[np.int64]
    shapes: Sequence[Shape]
    shape_of: Positions
    starts: Positions
    """Where the values of each row begin in `numbers`."""
    numbers: NDArray[np.int64]
    """Integers and booleans as they are, FLOAT and DOUBLE as the bits of a float64, strings as positions in `texts`."""
    texts: Sequence[bytes]

    def __len__(self) -> int:
        return len(self.times)

    def take(self, rows: Positions) -> "MixedRows":
        devices = [self.devices[row] for row in rows.tolist()]
        return replace(
            self, devices=devices, times=self.times[rows], shape_of=self.shape_of[rows], starts=self.starts[rows]
        )

    def text_at(self, at: int, data_type: DataType) -> str:
        """The value at a position of `numbers`, for a preview. A long string is cut off."""
        number = self.numbers[at]
        if data_type is DataType.TEXT:
            return self.texts[int(number)].decode()[:200]
        return str(bool(number) if data_type is DataType.BOOLEAN else number.view(NATIVE[data_type])).lower()

    def single_values(self) -> "tuple[MixedRows, Positions]":
        """A row for each value, and the position of the row that it comes from."""
        fields, origins, field_of, starts = self.cells()
        shapes = [(each,) for each in fields]
        return replace(self.take(origins), shapes=shapes, shape_of=field_of, starts=starts), origins

    def cells(self) -> tuple[list[Field], Positions, Positions, Positions]:
        """The fields of all rows. Then for each value: its row, its field, and its position in `numbers`."""
        used, shape_of = np.unique(self.shape_of, return_inverse=True)
        shapes = [self.shapes[number] for number in used.tolist()]
        numbers: dict[Field, int] = {}
        listed = [numbers.setdefault(each, len(numbers)) if each else -1 for shape in shapes for each in shape]
        widths = np.array([len(shape) for shape in shapes])
        counts = widths[shape_of]
        rows = np.repeat(np.arange(len(self)), counts)
        offsets = np.arange(len(rows)) - (np.cumsum(counts) - counts)[rows]
        field_of = np.array(listed)[(np.cumsum(widths) - widths)[shape_of[rows]] + offsets]
        kept = field_of >= 0
        return list(numbers), rows[kept], field_of[kept], (self.starts[rows] + offsets)[kept]


@dataclass(frozen=True, slots=True)
class DeviceColumns:
    """Rows with the same measurements and without gaps. All columns have the same length."""

    devices: Sequence[str]
    """The device of each row, as a path in stored form."""
    times: NDArray[np.int64]
    columns: Mapping[str, NDArray[Any] | Sequence[str]]
    """By measurement, in stored form: booleans, integers, floats or texts. New series get these types."""


def _numbers_of(values: NDArray[Any] | Sequence[Any], texts: list[bytes]) -> NDArray[np.int64]:
    """A column as `MixedRows.numbers` has it. Strings are appended to `texts`."""
    if isinstance(values, np.ndarray):
        return values.astype(np.float64).view(np.int64) if values.dtype.kind == "f" else values.astype(np.int64)
    texts += [text.encode() for text in values]
    return np.arange(len(texts) - len(values), len(texts))


def rows_of_columns(groups: Sequence[DeviceColumns]) -> MixedRows:
    """The rows of all groups, one group after the other."""
    texts: list[bytes] = []
    shapes = [_shape_of(group.columns) for group in groups]
    tables = [np.column_stack([_numbers_of(values, texts) for values in group.columns.values()]) for group in groups]
    shape_of = np.repeat(np.arange(len(groups)), [len(table) for table in tables])
    counts = np.array([len(shape) for shape in shapes])[shape_of]
    devices = [device for group in groups for device in group.devices]
    times = np.concatenate([group.times for group in groups], dtype=TIME)
    numbers = np.concatenate([table.ravel() for table in tables])
    return MixedRows(devices, times, shapes, shape_of, np.cumsum(counts) - counts, numbers, texts)


def _shape_of(columns: Mapping[str, NDArray[Any] | Sequence[str]]) -> Shape:
    return tuple(
        Field(name, _TYPES[values.dtype] if isinstance(values, np.ndarray) else DataType.TEXT)
        for name, values in columns.items()
    )


def calls_of(rows: MixedRows, first: int = 0) -> Iterator[list[TableBlock]]:
    """Convert rows to blocks, with positions from `first` on. Each list of blocks is small enough for one call."""
    if not len(rows):
        return
    blocks = list(_BlockMaker(rows, first).blocks())
    size = sum([each.block.value_bytes for each in blocks])
    if size <= BLOCK_BYTES or len(rows) == 1:
        yield blocks
        return
    del blocks
    step = max(1, len(rows) // (size // BLOCK_BYTES + 1))
    for low in range(0, len(rows), step):
        yield from calls_of(rows.take(np.arange(low, min(low + step, len(rows)))), first + low)


class _BlockMaker:
    """Devices with rows of one shape share a block without gaps. The other devices share blocks with gaps."""

    def __init__(self, rows: MixedRows, first: int) -> None:
        self._rows, self._first = rows, first
        self._paths = sorted(set(rows.devices))
        places = {path: place for place, path in enumerate(self._paths)}
        self._places = np.fromiter(map(places.__getitem__, rows.devices), np.intp, len(rows))

    def blocks(self) -> Iterator[TableBlock]:
        rows, places = self._rows, self._places
        one_shape = np.empty(len(self._paths), np.intp)
        one_shape[places] = rows.shape_of
        one_shape[places[one_shape[places] != rows.shape_of]] = -1
        table_of = one_shape[places]
        order = np.lexsort((places, table_of))
        low = 0
        for high in _ends(table_of[order]).tolist():
            members, low = order[low:high], high
            shape = int(table_of[members[0]])
            yield from self._with_gaps(members) if shape < 0 else [self._full(members, rows.shapes[shape])]

    def _full(self, members: Positions, shape: Shape) -> TableBlock:
        table = self._rows.numbers[self._rows.starts[members] + np.arange(len(shape))[:, None]]
        columns: Sequence[BlockColumn]
        fields = tuple(filter(None, shape))
        if len(fields) == len(shape) and WIDE_NUMBERS.issuperset(map(_TYPE_OF, fields)):
            columns = NumberColumns(fields, table.tobytes())
        else:
            pairs = zip(shape, table, strict=True)
            columns = tuple([self._column(field, numbers, None) for field, numbers in pairs if field])
        return self._block(members, columns, len(members) * len(columns))

    def _with_gaps(self, members: Positions) -> Iterator[TableBlock]:
        fields, row_of, field_of, starts = self._rows.take(members).cells()
        numbers = self._rows.numbers[starts]
        # A block has one column for a name and a type, whatever the properties are.
        firsts: dict[tuple[str, DataType], int] = {}
        field_of = np.array([firsts.setdefault(each[:2], at) for at, each in enumerate(fields)])[field_of]
        names: dict[str, int] = {}
        name_of = np.array([names.setdefault(each.name, len(names)) for each in fields])[field_of]

        # The first value decides the type of a new series, and only DOUBLE takes both integers and decimals.
        double_of = np.array([firsts.get((each.name, DataType.DOUBLE), -1) for each in fields])[field_of]
        is_integer = np.array([each.data_type is DataType.INT64 for each in fields])[field_of]
        series_of = self._places[members[row_of]] * len(names) + name_of
        widened = is_integer & (numbers >= -EXACT_IN_DOUBLE) & (numbers <= EXACT_IN_DOUBLE) & (double_of >= 0)
        widened[widened] = np.isin(series_of[widened], series_of[field_of == double_of])
        numbers[widened] = numbers[widened].astype(np.float64).view(np.int64)
        field_of[widened] = double_of[widened]

        parts = [np.arange(len(numbers))]
        while parts:
            cells = parts.pop()
            rows, row_at = np.unique(row_of[cells], return_inverse=True)
            used, column_at = np.unique(field_of[cells], return_inverse=True)
            least, most = name_of[cells].min(), name_of[cells].max()
            if least < most and len(rows) * len(used) > max(_SPARSE_CELLS, _SPARSE_FACTOR * len(cells)):
                is_low = name_of[cells] <= (least + most) // 2
                parts += (cells[~is_low], cells[is_low])
                continue
            table, valid = np.zeros((len(used), len(rows)), np.int64), np.zeros((len(used), len(rows)), np.bool_)
            table[column_at, row_at], valid[column_at, row_at] = numbers[cells], True
            columns = [
                self._column(fields[number], table[at], None if valid[at].all() else valid[at])
                for at, number in enumerate(used.tolist())
            ]
            yield self._block(members[rows], tuple(columns), len(cells))

    def _column(self, field: Field, numbers: NDArray[np.int64], valid: NDArray[np.bool_] | None) -> BlockColumn:
        name, data_type, props = field
        values: Packed
        if data_type in WIDE_NUMBERS:
            values = numbers.tobytes()
        elif data_type is DataType.TEXT:
            texts = self._rows.texts
            places = numbers if valid is None else np.where(valid, numbers, -1)
            values = packed_texts([texts[place] if place >= 0 else b"" for place in places.tolist()])
        else:
            wide = numbers.view(np.float64) if data_type is DataType.FLOAT else numbers
            with np.errstate(over="ignore"):  # A FLOAT beyond the range is infinite, as in IoTDB.
                values = packed(wide.astype(NATIVE[data_type]))
        present = None if valid is None else np.packbits(valid, bitorder="little").tobytes()
        return BlockColumn(name, data_type, values, present, props)

    def _block(self, members: Positions, columns: Sequence[BlockColumn], points: int) -> TableBlock:
        """`members` are sorted by device."""
        places = self._places[members]
        if len(self._paths) == len(self._rows):
            ends = np.arange(1, len(members) + 1)  # Each device has one row.
        else:
            ends = _ends(places)
            places = places[ends - 1]
        devices = tuple(map(self._paths.__getitem__, places.tolist()))
        block = Block(devices, ends.astype(ENDS).tobytes(), self._rows.times[members].tobytes(), columns)
        return TableBlock(block, members + self._first, points)


def _ends(numbers: Positions) -> Positions:
    """The end of each run of equal numbers."""
    return last_of_equal(numbers).nonzero()[0] + 1

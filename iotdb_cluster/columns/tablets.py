"""Reads tablets: rows of one device, by column. On the wire they are big-endian, and each text follows its length."""

import struct
from array import array
from collections.abc import Iterator, Sequence
from itertools import repeat
from typing import NamedTuple, cast

import numpy as np

from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.types.block import WIDE_NUMBERS, Block, BlockColumn, ColumnHead, NumberColumns, Packed
from iotdb_cluster.types.plans import InsertPlan, TabletPlan
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.write_limits import check_field_count
from iotdb_cluster.types.write_rules import V2020_WRITES, WriteRules

_LENGTH = struct.Struct(">i")
_NUMBERS = {data_type: np.dtype(f"u{width}") for data_type, width in WIDTH_BYTES.items()}


class Tablet(NamedTuple):
    """A tablet (rows of one device, by column) as old and current clients send it. `types` are numeric type codes."""

    device: str
    measurements: Sequence[str]
    types: Sequence[int]
    rows: int
    times: bytes
    values: bytes

    def check_counts(self) -> None:
        check_field_count(len(self.measurements))
        if self.rows < 0 or len(self.times) != 8 * self.rows:
            raise MalformedInput(f"{self.device}: {len(self.times)} bytes of times for {self.rows} rows")
        if len(self.types) != len(self.measurements):
            raise MalformedInput(f"{self.device}: {len(self.measurements)} measurements and {len(self.types)} types")


def split_columns(
    data: bytes, at: int, names: Sequence[str | None], data_types: Sequence[DataType], rows: int
) -> tuple[tuple[Packed, ...], int]:
    """Split a tablet's bytes from the offset `at` into a view per column, and also return the offset after them.

    Raises `MalformedInput` if the bytes are too few or a text has a negative length.
    """
    view, columns = memoryview(data), list[Packed]()
    for name, data_type in zip(names, data_types, strict=True):
        width = WIDTH_BYTES.get(data_type)
        end = _end_of_texts(data, at, rows) if width is None else at + width * rows
        if end > len(data):
            raise MalformedInput(
                f"column {name} has {len(data) - at} bytes, too few for {rows} {data_type.name} values"
            )
        columns.append(view[at:end])
        at = end
    return tuple(columns), at


def _end_of_texts(data: bytes, at: int, count: int) -> int:
    for _ in range(count):
        if at + _LENGTH.size > len(data):
            return at + _LENGTH.size
        (length,) = _LENGTH.unpack_from(data, at)
        if length < 0:
            raise MalformedInput(f"a text of {length} bytes")
        at += _LENGTH.size + length
    return at


def block_values(column: Packed, data_type: DataType, rows: int) -> Packed:
    """Convert a column of `split_columns` from its big-endian wire format to the format of a block's column."""
    if data_type is DataType.TEXT:
        return _packed_texts(bytes(column), rows)
    numbers = bytearray(column)
    # `astype` would hand the interpreter lock to another thread.
    np.frombuffer(numbers, _NUMBERS[data_type]).byteswap(inplace=True)
    return memoryview(numbers)


def _packed_texts(data: bytes, count: int) -> bytes:
    """Convert texts like `packed_texts`, but keep no object for each. For short ones, that would take gigabytes."""
    ends, content, at = array("i"), bytearray(), 0
    for _ in range(count):
        begin = at + 4
        at = begin + _LENGTH.unpack_from(data, at)[0]
        content += data[begin:at]
        ends.append(len(content))
    return b"".join((ends, content))


def number_block(
    device: str, heads: tuple[ColumnHead, ...], times: Packed, columns: Sequence[Packed], rules: WriteRules
) -> Block:
    """Convert a tablet whose columns all hold `WIDE_NUMBERS` without gaps. All its bytes are swapped at once."""
    numbers = bytearray().join((times, *columns))
    np.frombuffer(numbers, np.uint64).byteswap(inplace=True)
    view, rows = memoryview(numbers), len(times) // 8
    values = NumberColumns(heads, view[len(times) :])
    return Block((device,), rows.to_bytes(4, "little"), view[: len(times)], values, rules)


def names_of(plan: InsertPlan | TabletPlan) -> tuple[str, tuple[str, ...]]:
    """Return the device and measurements of an insert from a client of IoTDB 0.10.

    That client may send null for any name. Raises `ValueRefused` if a name is missing, or there is no measurement.
    """
    if not plan.device:
        raise ValueRefused("the insert has no device")
    if not plan.measurements or None in plan.measurements:
        raise ValueRefused(f"{plan.device}: the insert has no measurements, or one without a name")
    return plan.device, cast(tuple[str, ...], plan.measurements)


def first_row_of(plan: TabletPlan, most_columns: int) -> Iterator[TabletPlan]:
    """Yield the first row of a tablet, which must have rows, as tablets with at most so many columns."""
    columns = [
        column[: WIDTH_BYTES.get(data_type) or _LENGTH.size + _LENGTH.unpack_from(column)[0]]
        for data_type, column in zip(plan.data_types, plan.columns, strict=True)
    ]
    for low in range(0, len(columns), most_columns):
        own = slice(low, low + most_columns)
        yield TabletPlan(
            plan.device, plan.measurements[own], plan.data_types[own], 1, plan.times[:8], tuple(columns[own])
        )


def block_of_tablet(plan: TabletPlan) -> Block:
    """Convert a tablet from a client of IoTDB 0.10 to a block. Raises `ValueRefused` for an invalid tablet.

    If a measurement comes twice, its last column counts. Two columns of it with different types are refused.
    """
    (device, names), rows = names_of(plan), plan.rows
    if WIDE_NUMBERS.issuperset(plan.data_types) and len(set(names)) == len(names):
        heads = tuple(zip(names, plan.data_types, repeat(())))
        return number_block(device, heads, plan.times, plan.columns, V2020_WRITES)
    columns: dict[str, BlockColumn] = {}
    for name, data_type, column in zip(names, plan.data_types, plan.columns, strict=True):
        if name in columns and columns[name].data_type is not data_type:
            raise ValueRefused(f"{device}: the tablet has values of two types for {name}")
        columns[name] = BlockColumn(name, data_type, block_values(column, data_type, rows))
    times = block_values(plan.times, DataType.INT64, rows)
    return Block((device,), rows.to_bytes(4, "little"), times, tuple(columns.values()))

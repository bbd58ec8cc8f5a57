"""Finds the parts of an encoded plan that inserts one row, without decoding it (docs/internals/wire/payloads.md).

Such a plan is an INSERT, whose values are strings, or a BLOCK with one row. Its *form* is all of it but the device, the
timestamp and the values: the slots and incarnations that it names, and its measurements.
"""

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache

from iotdb_cluster.protocol.payloads.cell_lists import ALIGNMENT
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.plans import PlanKind
from iotdb_cluster.types.schema import DataType

UNREADABLE = (ValueError, IndexError, struct.error)
"""The errors with which the functions of this module give up. `decode_plan` says what is wrong, if anything is."""

NUMBER_CODES: dict[DataType | None, str] = {
    DataType.BOOLEAN: "?",
    DataType.INT32: "i",
    DataType.INT64: "q",
    DataType.FLOAT: "f",
    DataType.DOUBLE: "d",
}
"""The format character of `struct` for each type whose values have a fixed size."""

_LENGTH = struct.Struct(">I").unpack_from
_TIME_AND_LENGTH = struct.Struct(">qI").unpack_from
_LAYOUT_BEGIN = struct.Struct(">I12sI").unpack_from
"""Reads the length of a block's layout, its counts of rows and devices with the first row end, and the next length."""
_ONE_ROW = struct.pack(">ii", 1, 1) + struct.pack("<i", 1)
_BLOCK_TIME = struct.Struct("<q").unpack_from
_IN_SLOTS, _OF_INCARNATIONS = int(PlanKind.IN_SLOTS), int(PlanKind.OF_INCARNATIONS)
_INSERTS = int(PlanKind.INSERT), int(PlanKind.INSERT_PREFERRING_DOUBLE)
_BLOCK = int(PlanKind.BLOCK)


def split_row(plan: bytes) -> tuple[bytes, str, int, int] | None:
    """Return the form, the device and the timestamp of a plan with one row, and the offset of its values.

    Return None for any other plan, or raise one of `UNREADABLE`. The form is not validated. But if it equals that of a
    valid plan, then this plan is valid up to its values.
    """
    begin = at = 5 + 8 * _LENGTH(plan, 1)[0] if plan[0] == _IN_SLOTS else 0
    if plan[at] == _OF_INCARNATIONS:
        at += 8 + 8 * _LENGTH(plan, at + 4)[0]
    if plan[at] in _INSERTS:
        time, length = _TIME_AND_LENGTH(plan, at + 1)
        names_at = at + 13 + length
        end = names_at + 4
        for _ in range(_LENGTH(plan, names_at)[0]):
            end += 4 + _LENGTH(plan, end)[0]
        return plan[: at + 1] + plan[names_at : end + 4], plan[at + 13 : names_at].decode(), time, end + 4
    if plan[at] != _BLOCK:
        return None
    at += 5 + _LENGTH(plan, at + 1)[0]
    layout_length, counts, length = _LAYOUT_BEGIN(plan, at)
    if counts != _ONE_ROW:
        return None
    heads_at, end = at + 20 + length, at + 4 + layout_length
    time_at = end + (begin - end) % ALIGNMENT
    return plan[:at] + plan[heads_at:end], plan[at + 20 : heads_at].decode(), _BLOCK_TIME(plan, time_at)[0], time_at + 8


def read_texts[V](plan: bytes, at: int, converters: Sequence[Callable[[str], V]]) -> tuple[V, ...]:
    """Read and convert the strings with which an INSERT ends, one for each converter. Raises one of `UNREADABLE`."""
    values = []
    for convert in converters:
        begin = at + 4
        at = begin + _LENGTH(plan, at)[0]
        values.append(convert(plan[begin:at].decode()))
    if at != len(plan):
        raise ValueError("the plan does not end with its last value")
    return tuple(values)


def number_codes(block: Block) -> str | None:
    """Return the format character of each value in a block of one row.

    Return None if the block has more rows, or is sparse, or has a column with strings or gaps.
    """
    if block.rows != 1 or block.is_sparse:
        return None
    if any(column.data_type not in NUMBER_CODES or column.present is not None for column in block.table):
        return None
    return "".join([NUMBER_CODES[column.data_type] for column in block.table])


@lru_cache(256)
def numbers_of_row(codes: str) -> struct.Struct:
    """Return the format of the numbers with which a block of one row ends, given their format characters."""
    padded = [f"{code}{ALIGNMENT - struct.calcsize(code)}x" for code in codes[:-1]]
    return struct.Struct("".join(["<", *padded, codes[-1]]))

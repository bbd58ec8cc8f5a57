"""The arrays of a sparse block, which follow its times (docs/internals/wire/payloads.md, "Sparse block")."""

from operator import lt

import numpy as np

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob
from iotdb_cluster.types.block import PLAIN_KINDS, CellKind, CellList, Packed
from iotdb_cluster.types.schema import DataType

ALIGNMENT = 8
"""Numbers are read in place. That is fastest if their offset is a multiple of their width."""

_WHAT = "sparse block"
_BETWEEN_NAMES = b"\xff"
"""UTF-8 never has this byte. A name is not checked before its series is created, so it may have any other."""


def arrays_of_cells(cells: CellList) -> list[Packed]:
    """The caller aligns each of them."""
    names = blob(_BETWEEN_NAMES.join(map(str.encode, cells.names)))
    return [cells.ends, cells.values, cells.name_of, cells.kind_of, names, cells.texts]


def read_cells(reader: PayloadReader, rows: int, special_kinds: tuple[CellKind, ...]) -> CellList:
    """Read the values of so many rows, at least one; raises `MalformedInput`."""
    packed_ends = _aligned(reader, 4 * rows)
    ends = np.frombuffer(packed_ends, "<i4")
    if ends[0] <= 0 or (ends[1:] <= ends[:-1]).any():
        raise MalformedInput(f"{_WHAT}: a row without values")
    count = int(ends[-1])
    values, name_of, kind_of = [_aligned(reader, width * count) for width in (8, 4, 1)]
    _aligned(reader, 0)
    names = _names_in(reader.blob(), count)
    _check_name_numbers(np.frombuffer(name_of, "<u4"), ends, len(names))
    texts = _aligned(reader, _text_bytes(values, kind_of, PLAIN_KINDS + special_kinds, reader.left))
    return CellList(names, special_kinds, packed_ends, name_of, kind_of, values, texts)


def _aligned(reader: PayloadReader, size: int) -> memoryview:
    reader.skip(-reader.at % ALIGNMENT)
    return reader.view(size)


def _names_in(data: bytes, value_count: int) -> tuple[str, ...]:
    """The names are counted first, because a short one takes 30 times its bytes when it is decoded."""
    if (count := data.count(_BETWEEN_NAMES) + 1) > value_count:
        raise MalformedInput(f"{_WHAT}: {count} measurements for {value_count} values")
    try:
        names = tuple(map(bytes.decode, data.split(_BETWEEN_NAMES)))
    except UnicodeDecodeError:
        raise MalformedInput(f"{_WHAT}: a measurement that is not UTF-8") from None
    if not all(map(lt, names, names[1:])):
        raise MalformedInput(f"{_WHAT}: the measurements are not sorted, or one comes twice")
    return names


def _check_name_numbers(name_of: np.ndarray, ends: np.ndarray, count: int) -> None:
    ascends = name_of[1:] > name_of[:-1]
    ascends[ends[:-1] - 1] = True
    if not ascends.all() or name_of.max() >= count:
        raise MalformedInput(f"{_WHAT}: the values of a row do not belong to ascending ones of {count} measurements")
    # Memory keeps all names of a block. Only those with a value belong to a series, and so count towards a limit.
    if not np.bincount(name_of, minlength=count).all():
        raise MalformedInput(f"{_WHAT}: a measurement without a value")


def _text_bytes(values: Packed, kind_of: Packed, kinds: tuple[CellKind, ...], max_bytes: int) -> int:
    """The size of all texts. This also checks the kinds of the values."""
    numbers = np.frombuffer(kind_of, np.uint8)
    if numbers.max() >= len(kinds):
        raise MalformedInput(f"{_WHAT}: a value of the kind {numbers.max()}, but there are only {len(kinds)}")
    is_text = np.array([data_type is DataType.TEXT for data_type, _ in kinds])
    sizes = np.frombuffer(values, "<u8")[is_text[numbers]]
    # Without this check, the sum could wrap around.
    if len(sizes) and sizes.max() > max_bytes:
        raise MalformedInput(f"{_WHAT}: a text of {sizes.max()} bytes")
    return int(sizes.sum())

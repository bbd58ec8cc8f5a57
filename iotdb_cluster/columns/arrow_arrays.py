"""Converts columns between numpy and Arrow, buffer by buffer.

pyarrow's own conversions load its compute functions, and pandas if it is installed. They cost half a second and tens
of megabytes, and a node needs neither to store and read points.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
from pyarrow.compute import call_function

from iotdb_cluster.columns.coded_texts import CodedTexts, PackedTexts, TextDictionary
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.sparse import Cells
from iotdb_cluster.columns.values import NATIVE, TIME, Times, Values
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

_OFFSET = np.dtype(np.int32)
_FEW_TEXTS = 256
"""The number of strings below which an object for each takes less time than finding the equal ones."""
_SHORT_TEXT_BYTES = 128
CELL_FIELDS = ("measurement", "value")
SCALED_FIELDS = ("scaled", "plain")
TICKS_FIELD = "ticks"
TICKS_TYPE = pa.struct([pa.field(TICKS_FIELD, pa.int64(), nullable=False)])
"""The type of timestamps that were divided by a unit. Other tools would turn a bare integer into a wrong date."""

ARROW: dict[DataType, Any] = {
    DataType.BOOLEAN: pa.bool_(),
    DataType.INT32: pa.int32(),
    DataType.INT64: pa.int64(),
    DataType.FLOAT: pa.float32(),
    DataType.DOUBLE: pa.float64(),
    DataType.TEXT: pa.string(),
}


def time_type(precision: Precision) -> Any:
    return pa.timestamp(precision.value, "UTC")


class NotUtf8(ValueError):
    """A TEXT column has a value that is not valid UTF-8."""


def column_to_arrow(column: Column, data_type: DataType, *, binary: bool = False) -> Any:
    """Convert a column. TEXT becomes a string array, or a binary one. Raise `NotUtf8` for an invalid string."""
    validity = None if column.valid is None else _bits(column.valid)
    if binary and isinstance(column, PackedTexts):
        return _binary_array(column.packed(), validity)
    if data_type is DataType.TEXT:
        texts = column.values if column.valid is None else np.where(column.valid, column.values, b"")
        return _text_array(texts, validity, binary=binary)
    data = _bits(column.values) if data_type is DataType.BOOLEAN else _buffer(column.values)
    return pa.Array.from_buffers(ARROW[data_type], len(column.values), [validity, data])


def gathered_texts(parts: Sequence[TextDictionary | Values], positions: Values) -> TextDictionary:
    """Copy some strings into one buffer. `positions` count through the strings of all `parts`."""
    arrays = [
        _binary_array(part, None) if isinstance(part, TextDictionary) else _text_array(part, None, binary=True)
        for part in parts
    ]
    strings = arrays[0] if len(arrays) == 1 else pa.concat_arrays(arrays)
    indices = column_to_arrow(Column(positions.astype(_OFFSET, copy=False)), DataType.INT32)
    return _dictionary_of(call_function("take", [strings, indices]))


def shared_texts(texts: TextDictionary) -> Values:
    """Convert strings to objects. Among many short ones, such as the states of a PLC, equal ones become one object."""
    if len(texts) < _FEW_TEXTS or len(texts.data) > _SHORT_TEXT_BYTES * len(texts):
        return texts.entries()
    return _coded_texts(call_function("dictionary_encode", [_binary_array(texts, None)])).values


def times_to_arrow(times: Times, precision: Precision) -> Any:
    return pa.Array.from_buffers(time_type(precision), len(times), [None, _buffer(times)])


def devices_to_arrow(names: Sequence[str], positions: Values) -> Any:
    """A dictionary array with a device name for each position."""
    texts = _text_array([name.encode() for name in names], None, binary=False)
    indices = pa.Array.from_buffers(pa.int32(), len(positions), [None, _buffer(positions.astype(np.int32))])
    return pa.DictionaryArray.from_arrays(indices, texts)


def column_from_arrow(chunked: Any, data_type: DataType | None) -> Column:
    """Convert a chunked Arrow array, such as a file's column, to a `Column`. `data_type` is None for timestamps.

    A dictionary-encoded column is not decoded, and becomes `CodedTexts`.
    """
    array = _whole(chunked)
    return _coded_texts(array) if pa.types.is_dictionary(array.type) else _column(array, data_type)


def scaled_to_arrow(scaled: Column, plain: Column, data_type: DataType) -> Any:
    """Combine the scaled integers and the plain values of a FLOAT or DOUBLE column into a struct with two fields.

    A struct is used so that other tools do not mistake the integers for the real values.
    """
    fields = [column_to_arrow(scaled, DataType.INT64), column_to_arrow(plain, data_type)]
    return pa.StructArray.from_arrays(fields, SCALED_FIELDS)


def field_to_arrow(name: str, values: Values, data_type: DataType) -> Any:
    """Convert numbers without gaps to a struct whose only field is `required`: scaled values, plain values or ticks."""
    field = pa.field(name, ARROW[data_type], nullable=False)
    return pa.StructArray.from_arrays([column_to_arrow(Column(values), data_type)], fields=[field])


def field_from_arrow(chunked: Any, data_type: DataType) -> Column:
    """Convert a struct column of which only one field was read: scaled values, plain values or ticks.

    Raise `MalformedInput` if the column has another type.
    """
    kind = chunked.type
    if not pa.types.is_struct(kind) or kind.field(0).type != ARROW[data_type]:
        raise MalformedInput(f"a column of scaled numbers has the type {kind}")
    return _column(_whole(chunked).field(0), data_type)


def cells_to_arrow(cells: Cells, rows: int, data_type: DataType, *, binary: bool) -> Any:
    """Convert cells to a list for each row, with the column number and the value of each cell. Raise `NotUtf8`."""
    starts = column_to_arrow(Column(cells.rows.searchsorted(np.arange(rows + 1)).astype(_OFFSET)), DataType.INT32)
    numbers = column_to_arrow(Column(cells.columns), DataType.INT32)
    values = column_to_arrow(Column(cells.values), data_type, binary=binary)
    return pa.ListArray.from_arrays(starts, pa.StructArray.from_arrays([numbers, values], CELL_FIELDS))


def cells_from_arrow(chunked: Any, names: Sequence[str], data_type: DataType) -> Cells:
    """Convert the lists of a sparse file back to cells. The column numbers are positions in `names`."""
    lists = _whole(chunked)
    rows = np.repeat(np.arange(len(lists)), np.diff(_column(lists.offsets, DataType.INT32).values))
    numbers, values = map(lists.values.field, CELL_FIELDS)
    return Cells(names, rows, _column(numbers, DataType.INT32).values, _column(values, data_type).values)


def _whole(chunked: Any) -> Any:
    return chunked.chunk(0) if chunked.num_chunks == 1 else pa.concat_arrays(chunked.chunks)


def _column(array: Any, data_type: DataType | None) -> Column:
    rows, offset = len(array), array.offset
    buffers = array.buffers()
    valid = None if array.null_count == 0 else _unpacked(buffers[0], rows, offset)
    if data_type is DataType.TEXT:
        return Column(shared_texts(_dictionary_of(array)), valid)
    if data_type is DataType.BOOLEAN:
        return Column(_unpacked(buffers[1], rows, offset), valid)
    dtype = TIME if data_type is None else NATIVE[data_type]
    return Column(np.frombuffer(buffers[1], dtype, count=rows, offset=offset * dtype.itemsize), valid)


def _text_array(values: Sequence[bytes] | Values, validity: Any, *, binary: bool) -> Any:
    offsets = np.zeros(len(values) + 1, dtype=_OFFSET)
    np.cumsum(np.fromiter(map(len, values), dtype=_OFFSET, count=len(values)), out=offsets[1:])
    buffers = [validity, _buffer(offsets), pa.py_buffer(b"".join(values))]
    array = pa.Array.from_buffers(pa.binary() if binary else pa.string(), len(values), buffers)
    if not binary:
        try:
            array.validate(full=True)
        except pa.ArrowInvalid as error:
            raise NotUtf8 from error
    return array


def _binary_array(texts: TextDictionary, validity: Any) -> Any:
    return pa.Array.from_buffers(pa.binary(), len(texts), [validity, _buffer(texts.offsets), pa.py_buffer(texts.data)])


def _dictionary_of(texts: Any) -> TextDictionary:
    """Copy the strings of an array. Arrow's own buffers may be twice as large as their content."""
    _, offsets, data = texts.buffers()
    if not len(texts):
        return TextDictionary(np.zeros(1, _OFFSET), b"")
    own = np.frombuffer(offsets, _OFFSET, count=len(texts) + 1, offset=texts.offset * _OFFSET.itemsize).copy()
    return TextDictionary(own, b"" if data is None else memoryview(data)[: own[-1]].tobytes())


def _coded_texts(array: Any) -> CodedTexts:
    """Convert an Arrow dictionary array to `CodedTexts`. Raise `MalformedInput` for a code without a string."""
    dictionary = _dictionary_of(array.dictionary)
    indices = _column(array.indices, DataType.INT32)
    codes = indices.values
    if indices.valid is not None:
        # Arrow leaves the code of a null undefined. Here it stands for an empty string, which is added at the end.
        codes = np.where(indices.valid, codes, len(dictionary))
        dictionary = TextDictionary(np.append(dictionary.offsets, dictionary.offsets[-1]), dictionary.data)
    if len(codes) and not 0 <= codes.min() <= codes.max() < len(dictionary):
        raise MalformedInput("a column of strings has a code that is not in its dictionary")
    return CodedTexts(dictionary, codes.astype(np.min_scalar_type(len(dictionary))), indices.valid)


def _buffer(values: Values) -> Any:
    return pa.py_buffer(np.ascontiguousarray(values))


def _bits(flags: Mask) -> Any:
    return pa.py_buffer(np.packbits(flags, bitorder="little"))


def _unpacked(buffer: Any, rows: int, offset: int) -> Mask:
    packed = np.frombuffer(buffer, np.uint8)
    return np.unpackbits(packed, count=offset + rows, bitorder="little")[offset:].view(np.bool_)

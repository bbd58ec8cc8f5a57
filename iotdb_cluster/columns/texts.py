"""Converts the strings that clients of IoTDB 0.10 send to values.

Arrow converts decimal numbers ten times faster than a loop. Some other texts are numbers only for Arrow, such as `0x10`
and `nan(1)`, or only for us. So columns with texts that are not decimal numbers are converted text by text.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
from pyarrow.compute import CastOptions, call_function

from iotdb_cluster.columns.arrow_arrays import ARROW, column_from_arrow
from iotdb_cluster.columns.blocks import ENDS, present_of, text_buffers
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.values import CONVERTERS, array_of, refused
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.block import BlockColumn
from iotdb_cluster.types.schema import DataType

_INTEGER_CHARACTERS = b"0123456789-"
_DECIMAL_CHARACTERS = b"0123456789+-.eE"
_ODD_LETTERS = {DataType.INT32: b"xX", DataType.INT64: b"xX", DataType.FLOAT: b"nN", DataType.DOUBLE: b"nN"}
"""For each type, letters that reveal a text which Arrow accepts as a number although it is not decimal.

Examples are `0x10` and `nan(1)`. Each such text contains one of the letters.
"""
_OPTIONS = {data_type: CastOptions(target_type=ARROW[data_type]) for data_type in _ODD_LETTERS}


class Texts:
    """The texts of a column that has no type yet."""

    def __init__(self, column: BlockColumn, rows: int) -> None:
        self.name = column.name
        self.present = present_of(column, rows)
        self.ends, data = text_buffers(column.values, rows)
        self.data = data.tobytes()

    def at(self, row: int) -> str:
        """One text. Bytes that are not valid UTF-8 become lone surrogates, which only TEXT accepts."""
        start = int(self.ends[row - 1]) if row else 0
        return self.data[start : int(self.ends[row])].decode("utf-8", "surrogateescape")

    def are_alike(self) -> bool:
        """Tell whether all texts are whole numbers, or all are numbers with a decimal point.

        The result is also False if only a check of each single text could tell.
        """
        if self.present is not None or self.data.translate(None, _DECIMAL_CHARACTERS):
            return False
        is_whole = not self.data.translate(None, _INTEGER_CHARACTERS)
        # A number has at most one point, so each of these has one.
        if not is_whole and self.data.count(b".") != len(self.ends):
            return False
        return numbers_of([self], DataType.INT64 if is_whole else DataType.DOUBLE) is not None

    def converted(self, data_type: DataType, wanted: Mask | None = None) -> tuple[Column, Mapping[int, ValueRefused]]:
        """Convert the texts to one type. Also return the errors by row. `wanted` restricts both to some rows."""
        numbers = numbers_of([self], data_type, wanted)
        if numbers is not None:
            return numbers[0], {}
        present = self.present_in(wanted)
        convert = CONVERTERS[data_type]
        values: list[Any] = [b"" if data_type is DataType.TEXT else 0] * len(self.ends)
        errors: dict[int, ValueRefused] = {}
        rows = range(len(values)) if present is None else np.flatnonzero(present).tolist()
        for row in rows:
            text = self.at(row)
            try:
                values[row] = convert(text)
            except ValueError:
                errors[row] = refused(text, data_type, self.name)
        if errors:
            present = np.ones(len(values), np.bool_) if present is None else present.copy()
            present[list(errors)] = False
        return Column(array_of(values, data_type), present), errors

    def present_in(self, wanted: Mask | None) -> Mask | None:
        """True for each wanted row with a text. None stands for all rows."""
        if wanted is None:
            return self.present
        return wanted if self.present is None else wanted & self.present


def numbers_of(columns: Sequence[Texts], data_type: DataType, wanted: Mask | None = None) -> Sequence[Column] | None:
    """Convert the texts of some columns to numbers of one type. `wanted` restricts this to some rows.

    None if Arrow cannot do it for all of them. One call for ten columns takes half the time of ten calls.
    """
    if data_type not in _ODD_LETTERS:
        return None
    data = b"".join([each.data for each in columns])
    if any(letter in data for letter in _ODD_LETTERS[data_type]):
        return None
    rows = len(columns[0].ends)
    masks = [each.present_in(wanted) for each in columns]
    validity = None
    if any(mask is not None for mask in masks):
        flags = np.concatenate([np.ones(rows, np.bool_) if mask is None else mask for mask in masks])
        validity = pa.py_buffer(np.packbits(flags, bitorder="little"))
    offsets = [np.zeros(1, ENDS)]
    start = 0
    for each in columns:
        offsets.append(each.ends + start)
        start += len(each.data)
    buffers = [validity, pa.py_buffer(np.concatenate(offsets)), pa.py_buffer(data)]
    texts = pa.Array.from_buffers(pa.string(), len(columns) * rows, buffers)
    try:
        numbers = call_function("cast", [texts], _OPTIONS[data_type])
    except pa.ArrowInvalid:
        return None
    values = column_from_arrow(pa.chunked_array([numbers]), data_type).values
    return [Column(own, mask) for own, mask in zip(values.reshape(len(columns), rows), masks, strict=True)]

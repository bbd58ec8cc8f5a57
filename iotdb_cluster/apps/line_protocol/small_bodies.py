"""Parses the fields of a small body value by value, because array operations would take longer to set up.

This module reports no errors. If any value cannot be written, it leaves the whole body to `values_of`, which gives the
reasons.
"""

import re
import struct
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain, count, pairwise
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.line_protocol.values import (
    DOUBLE,
    INTEGER,
    NO_VALUE,
    STRING,
    LineRefused,
    OutOfRange,
    Values,
    field_of,
    value_of,
)
from iotdb_cluster.client.tables.mixed_rows import Field
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.shapes import Shapes
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.precision import Precision

_FIELD = re.compile(rb"([^,=]*+)=?+(?:(-?[0-9]{1,18}+)i|(-?[0-9]{1,30}+(?:\.[0-9]*+)?)|([^,]*+)),")
"""Matches one field: a name, and then a plain integer, a plain decimal, or any other value.

The plain numbers have so few digits that they are never out of range.
"""
_NAME_OF = itemgetter(0)
_FORMATS = bytes(ord("d" if letter == DOUBLE else "q") for letter in range(256))
"""A translation table from the letter that stands for a value's type to its format character for `struct`."""

_Cell = tuple[bytes, int, float]
"""The name of a field, the letter that stands for its type, and its value. For a string, the value is its index."""


class _Layout(NamedTuple):
    """The arrangement of a body's values in rows, which follows from the names and types of its fields alone.

    It is cached, because a collector sends the same fields in every request.
    """

    shapes: Shapes[Field]
    shape_of: Positions
    starts: Positions
    numbers: struct.Struct


_LAYOUTS: BoundedCache[object, _Layout] = BoundedCache(4 << 20)
_LAYOUT_BYTES = 1_500
_VALUE_BYTES = 250


def values_of_small_body(lines: Sequence[str], cluster: Precision) -> Values | None:
    """Parse the fields of some lines, as `offsets_in` and `values_of` do.

    Returns None unless each line is a list of `name=value` with distinct names, all of whose values can be written.
    """
    strings = count()
    try:
        rows = [_cells_of(line, strings, cluster) for line in lines]
    except (LineRefused, OutOfRange):
        return None
    # Telegraf shuffles its fields, so only sorted ones repeat. But an order that all lines share is that of new series.
    if not _have_same_names(rows):
        for row in rows:
            row.sort(key=_NAME_OF)
    names, letters, numbers = zip(*chain.from_iterable(rows), strict=True)
    key = b",".join(names), bytes(letters), tuple(accumulate(map(len, rows), initial=0))
    layout = _LAYOUTS.get(key)
    if layout is None:
        has_repeats = any(len(set(map(_NAME_OF, row))) < len(row) for row in rows)
        if has_repeats or NO_VALUE in letters or not all(names):
            return None
        size_bytes = _LAYOUT_BYTES + _VALUE_BYTES * len(names) + 2 * len(key[0])
        layout = _LAYOUTS.put(key, _layout_of(names, *key[1:]), size_bytes)
    bits = np.frombuffer(layout.numbers.pack(*numbers), np.int64)
    return Values(layout.shapes, layout.shape_of, layout.starts, bits, {})


def _cells_of(line: str, strings: Iterator[int], cluster: Precision) -> list[_Cell]:
    cells: list[_Cell] = []
    for name, whole, decimal, other in _FIELD.findall(f"{line},".encode(errors="surrogateescape")):
        if whole:
            cells.append((name, INTEGER, int(whole)))
        elif decimal:
            cells.append((name, DOUBLE, float(decimal)))
        elif other == b'"':
            cells.append((name, STRING, next(strings)))
        else:
            letter, number = value_of(other, cluster)
            cells.append((name, letter, float(other) if letter == DOUBLE else number))
    return cells


def _have_same_names(rows: Sequence[list[_Cell]]) -> bool:
    return all(one == other for one, other in pairwise(list(map(_NAME_OF, row)) for row in rows))


def _layout_of(names: Sequence[bytes], letters: bytes, bounds: Sequence[int]) -> _Layout:
    """Work out how the values of a body are arranged in rows, from each field's name and type letter.

    `bounds` has the position of the first value of each line, and then the number of all values.
    """
    forms: dict[tuple[bytes, int], int] = {}
    form_of = tuple([forms.setdefault(form, len(forms)) for form in zip(names, letters, strict=True)])
    distinct: dict[tuple[int, ...], int] = {}
    shape_of = [distinct.setdefault(form_of[start:end], len(distinct)) for start, end in pairwise(bounds)]
    shapes = Shapes(
        fields=tuple([field_of(b"%b=%c" % form) for form in forms]),
        numbers=np.array(list(chain.from_iterable(distinct))),
        bounds=np.array(list(accumulate(map(len, distinct), initial=0))),
    )
    return _Layout(shapes, np.array(shape_of), np.array(bounds[:-1]), struct.Struct(letters.translate(_FORMATS)))

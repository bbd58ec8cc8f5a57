"""Collects the strings of a page's column from files and from memory, without converting them.

Files have their strings in buffers, and memory has Python objects. A response needs one buffer, whereas the operators
of IoTDB's SQL need objects. So each source's strings stay as they are until the consumer of the page asks for one form.
"""

from collections.abc import Sequence
from itertools import accumulate, pairwise

import numpy as np

from iotdb_cluster.columns.arrow_arrays import gathered_texts
from iotdb_cluster.columns.coded_texts import CodedTexts, PackedTexts, TextDictionary
from iotdb_cluster.columns.frames import Column, Mask, Rows
from iotdb_cluster.columns.values import Values, object_array

_Part = TextDictionary | Values
"""Some strings from one source. A row's *code* is the position of its string, counted through all parts."""


class TextCollector:
    """A column of strings while it is filled. It holds only the strings that were put into its rows."""

    def __init__(self, count: int) -> None:
        self._parts: list[_Part] = [object_array([b""])]
        self._string_count = 1
        self._codes = np.zeros(count, np.int32)

    def put(self, rows: Rows, column: Column) -> None:
        """Set the strings of some rows. Each cell of `column` must have a value."""
        part: _Part
        if isinstance(column, CodedTexts):
            used, codes = _renumbered(column.codes, len(column.dictionary))
            part = _some_of(column.dictionary, used)
        else:
            part = column.values
            codes = np.arange(len(part), dtype=np.int32)
        self._codes[rows] = codes + self._string_count
        self._parts.append(part)
        self._string_count += len(part)

    def keep_first(self, count: int) -> None:
        """Drop all rows but the first ones, and free their strings."""
        used, codes = _renumbered(np.append(np.int32(0), self._codes[:count]), self._string_count)
        starts = list(accumulate(map(len, self._parts), initial=0))
        bounds = pairwise(used.searchsorted(starts).tolist())
        self._parts = [
            _some_of(part, used[low:high] - start)
            for part, start, (low, high) in zip(self._parts, starts, bounds, strict=False)
            if low < high
        ]
        self._string_count = len(used)
        self._codes = codes[1:]

    def column(self, rows: Rows, valid: Mask | None) -> Column:
        """Return some rows as a column. A row without a value has an empty string."""
        return _CollectedTexts(self._parts, self._codes[rows], valid)


class _CollectedTexts(PackedTexts):
    __slots__ = ("_codes", "_parts")

    def __init__(self, parts: Sequence[_Part], codes: Values, valid: Mask | None) -> None:
        self._parts = parts
        self._codes = codes
        self._objects = None
        self.valid = valid

    def packed(self) -> TextDictionary:
        return gathered_texts(self._parts, self._codes)

    def _as_objects(self) -> Values:
        parts = [part.entries() if isinstance(part, TextDictionary) else part for part in self._parts]
        entries: Values = np.concatenate(parts)
        return entries.take(self._codes)


def _renumbered(codes: Values, count: int) -> tuple[Values, Values]:
    """Return those of `count` possible codes that occur, ascending, and the position of each given code among them."""
    codes = codes.astype(np.intp, copy=False)
    is_used = np.zeros(count, np.bool_)
    is_used[codes] = True
    (used,) = is_used.nonzero()
    if len(used) == count:
        return used, codes.astype(np.int32)
    positions = np.empty(count, np.int32)
    positions[used] = np.arange(len(used))
    return used, positions.take(codes)


def _some_of(part: _Part, used: Values) -> _Part:
    """Return the strings at some ascending positions."""
    if len(used) == len(part):
        return part
    return gathered_texts([part], used) if isinstance(part, TextDictionary) else part[used]

"""Strings as a dictionary and a code for each row. Only the rows that a reader chooses become Python objects."""

from dataclasses import dataclass
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import COLUMN_BYTES, Column, Mask, Points, Rows
from iotdb_cluster.columns.values import Times, Values, object_array


@dataclass(frozen=True, slots=True, eq=False)
class TextDictionary:
    """Strings in one buffer. The string with a given code lies from `offsets[code]` up to `offsets[code + 1]`."""

    offsets: NDArray[np.int32]
    data: bytes

    def __len__(self) -> int:
        return len(self.offsets) - 1

    def entries(self) -> Values:
        """The string of each code."""
        data = self.data
        return object_array([data[start:end] for start, end in pairwise(self.offsets.tolist())])

    def decode(self, codes: Values) -> Values:
        """Return the strings of some codes.

        It creates one `bytes` object per given code or one per dictionary entry, whichever makes fewer objects.
        """
        if len(codes) >= len(self):
            return self.entries().take(codes)
        data = self.data
        bounds = zip(self.offsets[codes].tolist(), self.offsets[1:][codes].tolist(), strict=True)
        return object_array([data[start:end] for start, end in bounds])


class CodedTexts(Column):
    """A TEXT column of a file. Each use of `values` decodes all its rows, so choose the rows first."""

    __slots__ = ("codes", "dictionary")

    def __init__(self, dictionary: TextDictionary, codes: Values, valid: Mask | None) -> None:
        self.dictionary = dictionary
        self.codes = codes
        self.valid = valid

    @property
    def values(self) -> Values:  # type: ignore[override]
        return self.dictionary.decode(self.codes)

    @property
    def size_bytes(self) -> int:
        of_dictionary = COLUMN_BYTES + self.dictionary.offsets.nbytes + len(self.dictionary.data)
        return of_dictionary + Column(self.codes, self.valid).size_bytes

    def present(self, times: Times) -> Points:
        coded = Column(self.codes, self.valid).present(times)
        return Points(coded.times, self.dictionary.decode(coded.values))

    def slice(self, low: int, high: int) -> Column:
        return self.where(slice(low, high))

    def where(self, keep: Rows) -> Column:
        return CodedTexts(self.dictionary, self.codes[keep], None if self.valid is None else self.valid[keep])

    def with_valid(self, valid: Mask | None) -> Column:
        return CodedTexts(self.dictionary, self.codes, valid)


class PackedTexts(Column):
    """A TEXT column of a page, whose strings become Python objects only at the first use of `values`.

    A row without a value has an empty string.
    """

    __slots__ = ("_objects", "_texts")

    def __init__(self, texts: TextDictionary, valid: Mask | None) -> None:
        self._texts = texts
        self._objects: Values | None = None
        self.valid = valid

    @property
    def values(self) -> Values:  # type: ignore[override]
        if self._objects is None:
            self._objects = self._as_objects()
        return self._objects

    def packed(self) -> TextDictionary:
        """Return the string of each row in one buffer, which is their layout on the wire and in Arrow."""
        return self._texts

    def _as_objects(self) -> Values:
        return self._texts.entries()


def text_lengths(column: Column) -> NDArray[np.int64]:
    """Return the bytes of the string in each row of a TEXT column. This decodes no string."""
    if not isinstance(column, CodedTexts):
        return np.fromiter(map(len, column.values.tolist()), np.int64)
    offsets = column.dictionary.offsets
    lengths: NDArray[np.int64] = np.subtract(offsets[1:][column.codes], offsets[column.codes], dtype=np.int64)
    return lengths

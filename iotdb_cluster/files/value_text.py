"""Reads columns of text as values of a type, and finds the type that a column of text has."""

from collections.abc import Iterable
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.client.result import ARROW_TYPES
from iotdb_cluster.types.schema import DataType

NO_VALUE = ("", "-", "--", "---", "?", "n/a", "#n/a", "na", "n.a.", "nan", "nil", "none", "null")
"""Texts that stand for a missing value, in lower case."""

_NUMBERS = {DataType.INT64, DataType.DOUBLE}

DOUBLE_EXACT_MAX = 1 << 53
"""A DOUBLE holds all whole numbers up to this one."""

_FIRST = 32

SAMPLE = 1_000
"""The number of values that decide whether a column is text, or numbers with a few exceptions."""


@dataclass(frozen=True, slots=True)
class NumberStyle:
    """How a file writes numbers and missing values."""

    no_value: pa.Array
    """Lower case."""
    comma: bool = False
    """`20,5` is a number, too."""

    @classmethod
    def of(cls, more: Iterable[str] = (), *, comma: bool = False) -> "NumberStyle":
        """The usual marks of a missing value, and `more` of them."""
        return cls(pa.array([*NO_VALUE, *(each.strip().lower() for each in more)]), comma)


def values_of(texts: pa.Array, kind: DataType, style: NumberStyle) -> tuple[pa.Array, NDArray[np.bool_] | None]:
    """The values with nulls for gaps, and a mask of the texts that are no values of this type; None if all are.

    In a column of TEXT only an empty cell is a gap: `-` and `none` are texts like others.
    """
    if kind is DataType.TEXT:
        return pc.if_else(pc.equal(texts, ""), None, texts), None
    arrow = ARROW_TYPES[kind]
    values, bad = cast_or_none(texts, arrow), None
    if values is None:
        plain = _plain(texts, style)
        values = cast_or_none(plain, arrow)
        if values is None:
            bad = _bad(plain, arrow)
            values = pc.if_else(pa.array(bad), None, plain).cast(arrow)
    if pa.types.is_floating(arrow):
        values = pc.if_else(pc.is_nan(values), None, values)
    return values, bad


@dataclass(slots=True)
class TypeDetector:
    """Detects the narrowest type that holds all values of a column: BOOLEAN, INT64, DOUBLE or TEXT."""

    kind: DataType | None = None
    """None while there are no values."""
    is_beyond_double: bool = False
    """True if a DOUBLE would round one of the whole numbers."""
    has_point: bool = False
    has_comma: bool = False

    def widen(self, texts: pa.Array, style: NumberStyle) -> int | None:
        """Widen the type for more values.

        If a column of numbers or booleans becomes TEXT, it returns the row of the first odd value.
        """
        if self.kind is DataType.TEXT:
            return None
        # This is enough for most columns, which have plain numbers without gaps.
        is_plain = self.kind is not None and cast_or_none(texts, ARROW_TYPES[self.kind]) is not None
        plain = texts if is_plain else _plain(texts, style)
        if not is_plain and (self.kind is None or cast_or_none(plain, ARROW_TYPES[self.kind]) is None):
            before, found = self.kind, _narrowest(plain)
            if before is None or found is None:
                self.kind = found
            else:
                self.kind = DataType.DOUBLE if {before, found} <= _NUMBERS else DataType.TEXT
            if self.kind is DataType.TEXT:
                return _odd_one(plain, before)
        if self.kind is DataType.INT64:
            self.is_beyond_double |= _is_beyond_double(plain)
        return self._mixed_marks(texts) if style.comma and self.kind is DataType.DOUBLE else None

    @property
    def fits_double(self) -> bool:
        """True for whole numbers that a DOUBLE holds as they are."""
        return self.kind is DataType.INT64 and not self.is_beyond_double

    def _mixed_marks(self, texts: pa.Array) -> int | None:
        """If a column has both 1,5 and 1.234, the meaning of the point is unclear, so the column becomes TEXT."""
        places = [pc.index(pc.match_substring(texts, mark), True).as_py() for mark in ".,"]
        self.has_point |= places[0] >= 0
        self.has_comma |= places[1] >= 0
        if not (self.has_point and self.has_comma):
            return None
        self.kind = DataType.TEXT
        return int(max(places))


def _is_beyond_double(whole: pa.Array) -> bool:
    if (pc.max(pc.utf8_length(whole)).as_py() or 0) < len(str(DOUBLE_EXACT_MAX)):
        return False
    bounds = pc.min_max(whole.cast(pa.int64())).as_py()
    return bool(max(-bounds["min"], bounds["max"]) > DOUBLE_EXACT_MAX)


def _odd_one(plain: pa.Array, before: DataType | None) -> int | None:
    """The first value that is not like the others; None for a column that is simply text."""
    wanted = pa.bool_() if before is DataType.BOOLEAN else pa.float64()
    if before is None:
        sample = plain.drop_null().slice(0, SAMPLE)
        if 2 * np.count_nonzero(_bad(sample, wanted)) >= len(sample):
            return None
    return _first_bad(plain, wanted)


def _plain(texts: pa.Array, style: NumberStyle) -> pa.Array:
    """Normalise numbers, and replace texts for missing values by nulls."""
    texts = pc.utf8_trim_whitespace(texts)
    texts = pc.if_else(pc.is_in(pc.utf8_lower(texts), value_set=style.no_value), None, texts)
    if style.comma:
        is_comma = pc.match_substring_regex(texts, r"^[+-]?\d*,\d+(?:[eE][+-]?\d+)?$")
        texts = pc.if_else(is_comma, pc.replace_substring(texts, ",", "."), texts)
    return pc.ascii_ltrim(texts, characters="+")


def _narrowest(plain: pa.Array) -> DataType | None:
    if plain.null_count == len(plain):
        return None
    # Arrow would read 0x1F as a number.
    if not pc.any(pc.match_substring(plain, "x", ignore_case=True)).as_py():
        for kind in (DataType.INT64, DataType.DOUBLE):
            if cast_or_none(plain, ARROW_TYPES[kind]) is not None:
                return kind
    return DataType.TEXT if cast_or_none(plain, pa.bool_()) is None else DataType.BOOLEAN


def cast_or_none(texts: pa.Array, kind: pa.DataType) -> pa.Array | None:
    """Convert texts to values; None if one of them can't be converted."""
    if len(texts) > _FIRST and cast_or_none(texts.slice(0, _FIRST), kind) is None:
        # Check a few texts first. Arrow writes an error message for each bad one, which is slow for a whole column.
        return None
    try:
        return texts.cast(kind)
    except pa.ArrowInvalid:
        return None


def _bad(texts: pa.Array, kind: pa.DataType) -> NDArray[np.bool_]:
    """A mask of the texts that are no values of a type.

    It divides the column in halves until each part is good, or is one bad text. Arrow converts good parts at once.
    """
    found = np.zeros(len(texts), np.bool_)
    parts = [(0, len(texts))]
    while parts:
        begin, end = parts.pop()
        if cast_or_none(texts.slice(begin, end - begin), kind) is not None:
            continue
        if end - begin == 1:
            found[begin] = True
        else:
            middle = (begin + end) // 2
            parts += [(begin, middle), (middle, end)]
    return found


def _first_bad(texts: pa.Array, kind: pa.DataType) -> int:
    """The first text that is not a value of a type; there must be one."""
    begin, end = 0, len(texts)
    while end - begin > 1:
        middle = (begin + end) // 2
        if cast_or_none(texts.slice(begin, middle - begin), kind) is None:
            end = middle
        else:
            begin = middle
    return begin

"""Tells what kind of value each string of a column is, and converts strings to values of a type.

A *kind* is a bit flag that describes a string, such as `WHOLE`, `BOOLEAN` or `COMMA` (it has a decimal comma). The
union of the flags of all strings of a series says which type holds all of its values.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.client.encoding.time_texts import cast_in_zone
from iotdb_cluster.client.tables.missing_values import nan_as_gaps
from iotdb_cluster.columns.frames import Mask

type Kinds = NDArray[np.uint64]

MARK = 1 << 0  # stands for no value: n/a, #DIV/0!
TEXT = 1 << 1
BOOLEAN = 1 << 2
BIT = 1 << 3  # 0 or 1
WHOLE = 1 << 4
HUNDREDS = 1 << 5  # 998, which has no use for a thousands separator
BEYOND_DOUBLE = 1 << 6
BEYOND_INT64 = 1 << 7
ZEROS = 1 << 8  # 007
REAL = 1 << 9  # 1e5, inf
POINT, COMMA = 1 << 10, 1 << 11  # 20.5 or 1,234.5; 20,5 or 1.234,5
MAYBE_POINT, MAYBE_COMMA = 1 << 12, 1 << 13  # 1.002; 1,002
BY_COMMAS, BY_POINTS = 1 << 14, 1 << 15  # 1,234,567; 1.234.567
DECORATED = 1 << 16  # has more than digits, a decimal mark and a usual sign
NO_UNIT = 1 << 17
"""The flag of a number without a unit. Each higher bit stands for one of the units found in the column."""

UNITS_MAX = 46
FRACTIONS = REAL | POINT | COMMA | MAYBE_POINT | MAYBE_COMMA
NUMBERS = BIT | WHOLE | FRACTIONS
SHOWS_MARK = {".": POINT | BY_COMMAS, ",": COMMA | BY_POINTS}
"""For each decimal mark, the flags of the numbers that prove that this mark is in use, such as 20.5 or 1,234,567."""

_NO_VALUE = re.compile(
    r"|[-?]|n/?a|n\.a\.|[-+]?nan|nil|none|null|unavailable|unknown"
    r"|(?=.{2,40}$)(?=.*(\S).*\1)[-–—_+*#?!.,:/\\~=<> ]+"
)
"""Matches the strings that stand for a missing value, in lower case. Among signs, one must repeat, unlike in `<=`."""
_ERROR_VALUE = re.compile(r"#(?:n/?[avd]|[\w/¡¿]+[!?]|#+)|err:\d+")

_READING = re.compile(r"-?[0-9]{1,4}(?:[.,][0-9]+)?")
_GROUPING = " '’\u00a0\u202f"
_MINUS = "-−–"
_UNIT = (
    r"\s(?:[°%‰$€£]|[^\W\d_])[^\s,;]{0,11}|[°%‰℃℉$€£µ][^\s,;]{0,5}"
    r"|[kmMGh]?(?:Wh|W|V|Hz|Pa|bar)|[kmc]m|kg|mA|ms|ppm|rpm|lx|dBm?"
    r"|\s?[(\[](?=[^)\]]*[^\d.)\]])[^\s,;()\[\]]{1,12}[)\]]"
)
"""Matches the unit after a number.

After a blank or in brackets, any word is a unit. Directly after the digits only well-known units are, because 12A and
3rd are names.
"""
_NUMBER = re.compile(
    rf"(?P<open>\()?(?:(?P<sign>[{_MINUS}+])(?P<blanks> *))?(?P<money>[$€£¥])?(?(money) ?-?)"
    rf"(?P<digits>[.,]?[0-9](?:[0-9.,{_GROUPING}]*[0-9])?\.?)"
    rf"(?P<exponent>[eE][-+]?[0-9]+)?(?(sign)|(?P<minus>-)?)(?(open)\))(?P<unit>{_UNIT})?"
)
_DIGITS = [
    (re.compile(pattern), kind)
    for pattern, kind in (
        (r"[01]", BIT),
        (r"[1-9]\d\d", WHOLE | HUNDREDS),
        (r"\d+", WHOLE),
        (r"[1-9]\d{0,2}\.\d{3}", MAYBE_POINT),
        (r"[1-9]\d{0,2},\d{3}", MAYBE_COMMA),
        (r"\d*\.\d*", POINT),
        (r"\d*,\d+", COMMA),
        (r"[1-9]\d{0,2}(,\d\d\d?)*,\d{3}\.\d*", POINT | DECORATED),
        (r"[1-9]\d{0,2}(\.\d{3})+,\d+", COMMA | DECORATED),
        (r"[1-9]\d{0,2}(,\d\d\d?)+,\d{3}", WHOLE | BY_COMMAS | DECORATED),
        (r"\d\d\d?(\.\d{3}){3}", TEXT),  # an IP address
        (r"[1-9]\d{0,2}(\.\d{3})+", WHOLE | BY_POINTS | DECORATED),
        (rf"[1-9]\d{{0,2}}([{_GROUPING}]\d{{3}})+", WHOLE | DECORATED),
        (rf"[1-9]\d{{0,2}}([{_GROUPING}]\d{{3}})+\.\d+", POINT | DECORATED),
        (rf"[1-9]\d{{0,2}}([{_GROUPING}]\d{{3}})+,\d+", COMMA | DECORATED),
    )
]
_LONGEST_NUMBER = 400
_FIRST = 32


@dataclass(frozen=True, slots=True)
class Reading:
    """How the cells of a series are converted to values: the type, the decimal mark, and whether a unit is dropped."""

    type_name: str
    decimal: str = "."
    """The decimal mark. Empty if the series has both marks."""
    has_unit: bool = False
    """True if all numbers of the series have the same unit, which is dropped."""


def kinds_of(texts: pa.Array, no_value: Sequence[str], units: list[str]) -> Kinds:
    """Return the bit flags, such as `WHOLE` or `TEXT`, that describe each string. Null gets 0.

    `units` has the units of the column so far, and new ones are appended to it, up to `UNITS_MAX` in all. A number with
    any other unit also gets the flag `TEXT`. A column has few shapes, such as 11.1 for both 20.5 and 19.7, so only
    those are looked at one by one.
    """
    shapes = _shapes(texts).dictionary_encode()
    found = []
    for shape in shapes.dictionary.to_pylist():
        kind, unit = _kind_of(shape.strip()) if len(shape) <= _LONGEST_NUMBER else (TEXT, "")
        if unit and unit not in units and len(units) < UNITS_MAX:
            units.append(unit)
        unit_bit = NO_UNIT << (units.index(unit) + 1) if unit in units else TEXT if unit else NO_UNIT
        found.append(kind | (unit_bit if kind & NUMBERS else 0))
    indices = shapes.indices.fill_null(len(found)) if shapes.null_count else shapes.indices
    kinds: Kinds = np.array([*found, 0], np.uint64)[indices.to_numpy()]
    if any(kind & BEYOND_DOUBLE for kind in found):
        rows = np.flatnonzero(has(kinds, BEYOND_DOUBLE))
        numbers = [int(text) for text in _plain(texts.take(rows), kinds[rows], ".").to_pylist()]
        kinds[rows[[abs(number) <= 2**53 for number in numbers]]] ^= np.uint64(BEYOND_DOUBLE)
        kinds[rows[[not -(2**63) <= number < 2**63 for number in numbers]]] |= np.uint64(BEYOND_INT64)
    if no_value:
        kinds[are_given_marks(texts, no_value)] = MARK
    return kinds


def begins_with_readings(column: pa.Array, *, needs_fraction: bool = False) -> bool:
    """Tell quickly whether a column is empty, or begins with numbers that are too small for timestamps.

    Nearly all columns of a wide table do, and need no closer look in the search for times and devices.
    """
    if column.type != pa.string():
        return False
    texts = (column.drop_null() if column.null_count else column).slice(0, 3).to_pylist()
    return all(map(_READING.fullmatch, texts)) and not (needs_fraction and any(map(str.isdecimal, texts)))


def is_placeholder(text: str) -> bool:
    """True for a string that stands for a missing value in any file, such as `n/a`, `***` or `--.-`."""
    return _NO_VALUE.fullmatch(text.lower()) is not None


def are_given_marks(texts: pa.Array, no_value: Sequence[str]) -> Mask:
    marks = "|".join(_pattern_of(mark.strip()) for mark in no_value)
    return mask_of(pc.match_substring_regex(texts, rf"^\s*(?:{marks})\s*$", ignore_case=True))


def _pattern_of(mark: str) -> str:
    """Make a regular expression for a string that marks a missing value.

    A whole number such as -999 also matches -999.0 and `- 999`.
    """
    number = re.fullmatch(r"(-?)(\d+)(?:[.,]0+)?", mark)
    if number is None:
        return re.escape(mark)
    sign = "- *" if number[1] else r"(?:\+ *)?"
    return rf"{sign}{number[2]}(?:[.,]0*)?"


def _shapes(texts: pa.Array) -> pa.Array:
    """Replace digits by 1, so that strings of the same form become equal.

    A 0 that begins a number stays, and so does a digit that is alone or follows a letter.
    """
    texts = pa.concat_arrays([texts])  # A slice shares the buffers of a longer column.
    valid, ends, content = texts.buffers()
    offsets = np.frombuffer(ends, np.int32, len(texts) + 1)
    data = np.frombuffer(content or b"", np.uint8)
    is_digit = data - 48 < 10
    before = np.concatenate([[np.uint8(0)], data])
    before[offsets] = 0
    changes = is_digit & (before[:-1] < 65) & ((data != 48) | (before[:-1] - 48 < 10))
    changes[offsets[:-1][np.diff(offsets) == 1]] = False
    shapes = data - (data - 49) * changes
    return pa.Array.from_buffers(pa.string(), len(texts), [valid, ends, pa.py_buffer(shapes)])


@lru_cache(maxsize=4096)
def _kind_of(text: str) -> tuple[int, str]:
    """Return the bit flags that describe a string, such as `WHOLE` or `TEXT`, and the unit of a number."""
    lower = text.lower()
    if is_placeholder(lower) or _ERROR_VALUE.fullmatch(lower):
        return MARK, ""
    if lower in ("true", "false"):
        return BOOLEAN, ""
    if re.fullmatch(r"[-+]?inf(inity)?", lower):
        return REAL, ""
    found = _NUMBER.fullmatch(text)
    digits = found["digits"] if found else ""
    kind = next((kind for pattern, kind in _DIGITS if pattern.fullmatch(digits)), TEXT)
    if found is None or kind == TEXT:
        return TEXT, ""
    unit = (found["money"] or "") + (found["unit"] or "").strip()
    if found["exponent"]:
        kind = {MAYBE_POINT: POINT, MAYBE_COMMA: COMMA}.get(kind, kind if kind & FRACTIONS else REAL)
    if unit or found["blanks"] or found["open"] or found["minus"] or found["sign"] not in (None, "+", "-"):
        kind |= DECORATED
    if re.match(r"0\d", digits) and (kind & COMMA or (kind & WHOLE and not found["sign"])):
        kind |= ZEROS
    if kind & BIT and text != digits:
        kind ^= BIT | WHOLE
    # `kinds_of` checks the value itself.
    return kind | (BEYOND_DOUBLE if digits.isdecimal() and kind & WHOLE and len(digits) > 15 else 0), unit


def has(kinds: Kinds, some: int) -> Mask:
    found: Mask = (kinds & np.uint64(some)) != 0
    return found


def values_of(texts: pa.Array, arrow: pa.DataType, reading: Reading, no_value: Sequence[str]) -> tuple[pa.Array, Mask]:
    """Convert strings to numbers or booleans, with nulls for gaps.

    Also returns a mask of the strings that do not fit the type.
    """
    values, bad = None, np.zeros(len(texts), np.bool_)
    if not no_value and reading.decimal == ".":
        values = cast_or_none(texts, arrow)
    if values is None:
        kinds = kinds_of(texts, no_value, [])
        wrong = TEXT | (0 if pa.types.is_boolean(arrow) else BOOLEAN)
        wrong |= SHOWS_MARK.get({".": ",", ",": "."}.get(reading.decimal, ""), MAYBE_POINT | MAYBE_COMMA)
        wrong |= 0 if pa.types.is_floating(arrow) else REAL | POINT | COMMA
        bad = has(kinds, wrong) | (has(kinds, NUMBERS) & ~has(kinds, NO_UNIT) & (not reading.has_unit))
        if (is_gap := bad | has(kinds, MARK)).any():
            texts = pc.if_else(pa.array(is_gap), None, texts)
        values, unfit = cast_each(_plain(texts, kinds, reading.decimal), arrow)
        bad |= unfit
    return nan_as_gaps(values), bad


def plain_numbers(texts: pa.Array, reading: Reading) -> pa.Array:
    """Rewrite strings that are all numbers to have a decimal point, and no units or thousands separators."""
    if reading.decimal == "." and cast_or_none(texts, pa.float64()) is not None:
        return texts
    return _plain(texts, kinds_of(texts, (), []), reading.decimal)


def _plain(texts: pa.Array, kinds: Kinds, decimal: str) -> pa.Array:
    """Rewrite numbers as Arrow parses them: with a decimal point, and without units or thousands separators."""
    found = int(np.bitwise_or.reduce(kinds))
    texts = pc.ascii_ltrim(pc.utf8_trim_whitespace(texts), characters="+")
    if found & DECORATED:
        is_negative = pc.match_substring_regex(texts, rf"^\D*[{_MINUS}(]|^[^\sA-Za-z]*\d-($|\D)")
        number = rf"(?P<number>[.,]?\d(?:[\d.,{_GROUPING}]*\d)?(?:[eE][-+]?\d+)?)"
        digits = pc.replace_substring_regex(pc.struct_field(pc.extract_regex(texts, number), 0), f"[{_GROUPING}]", "")
        signed = pc.binary_join_element_wise(pc.if_else(is_negative, "-", ""), digits, "")
        texts = pc.if_else(pa.array(has(kinds, DECORATED)), signed, texts)
    if decimal and found & (DECORATED | (MAYBE_COMMA if decimal == "." else MAYBE_POINT)):
        texts = pc.replace_substring(texts, "," if decimal == "." else ".", "")
    return texts if decimal == "." else pc.replace_substring(texts, ",", ".")


def mask_of(booleans: pa.Array) -> Mask:
    """Convert Arrow booleans to a numpy mask. Null becomes False."""
    found: Mask = (booleans.fill_null(False) if booleans.null_count else booleans).to_numpy(zero_copy_only=False)
    return found


def cell_text(cells: pa.Array, row: int) -> str:
    """Format a cell for a message. Arrow formats dates itself, because those of Python end with the year 9999."""
    cell = cells[row : row + 1]
    value = (cast_in_zone(cell, pa.string()) if pa.types.is_temporal(cell.type) else cell)[0].as_py()
    return "" if value is None else str(value)


def cast_or_none(column: pa.Array, kind: pa.DataType) -> pa.Array | None:
    """Convert values to another type; None if one of them can't be converted, or is too large for a FLOAT."""
    if len(column) > _FIRST and cast_or_none(column.slice(0, _FIRST), kind) is None:
        # Check a few values first. Arrow writes an error message for each bad one, which is slow for a whole column.
        return None
    try:
        values = cast_in_zone(column, kind)
    except pa.ArrowInvalid, pa.ArrowNotImplementedError:
        return None
    return None if kind == pa.float32() and _has_overflow(column, values) else values


def _has_overflow(column: pa.Array, floats: pa.Array) -> bool:
    """Tell whether Arrow has turned a finite number of `column` into an infinity in `floats`.

    A finite number is recognised by its digits, because a string such as 1e999 is infinite even as a DOUBLE.
    """
    originals = column.filter(pc.is_inf(floats))
    return len(originals) > 0 and bool(mask_of(pc.match_substring_regex(originals.cast(pa.string()), r"\d")).any())


def cast_each(column: pa.Array, kind: pa.DataType) -> tuple[pa.Array, Mask]:
    """Convert the values that can be converted. The others become null, and are marked in the mask.

    It divides the column in halves until each part is good, or is one bad value. Arrow converts good parts at once.
    """
    values = cast_or_none(column, kind)
    if values is not None or len(column) <= 1 or column.null_count == len(column):
        is_bad = mask_of(column.is_valid()) if values is None else np.zeros(len(column), np.bool_)
        return pa.nulls(len(column), kind) if values is None else values, is_bad
    halves = [cast_each(half, kind) for half in (column[: len(column) // 2], column[len(column) // 2 :])]
    return pa.concat_arrays([values for values, _ in halves]), np.concatenate([bad for _, bad in halves])

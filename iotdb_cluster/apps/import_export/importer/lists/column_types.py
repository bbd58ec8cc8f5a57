"""Chooses the type of each column of a list, and converts its cells.

A table is replaced as a whole, so all of its values are known. A column gets a type only if that loses nothing of any
cell. Otherwise it stays text, as the codes `007` and `1.2.10` do.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.binary_columns import from_digits
from iotdb_cluster.apps.import_export.guard import unguarded
from iotdb_cluster.apps.import_export.importer.cells import values as kind
from iotdb_cluster.apps.import_export.importer.cells.dates import (
    ORDERS,
    PERIODS,
    has_clock,
    local_times,
    moments_of,
    orders_of,
)
from iotdb_cluster.apps.import_export.importer.cells.times import TimeReader, is_pattern
from iotdb_cluster.apps.import_export.importer.cells.values import Reading, cell_text, has, kinds_of, mask_of, values_of
from iotdb_cluster.apps.import_export.importer.layout import Layout, shown, types_option
from iotdb_cluster.apps.import_export.importer.series.series_types import decimal_mark, type_for, unit_count
from iotdb_cluster.apps.import_export.importer.sources.containers import WORKBOOK
from iotdb_cluster.apps.import_export.importer.times.stated_orders import stated_order
from iotdb_cluster.apps.import_export.importer.times.stated_zones import zone_in
from iotdb_cluster.client.tables.local_times import utc_times
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.relations import DECIMAL_MAX_DIGITS
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE

_TIMESTAMP = pa.timestamp("us", "UTC")
_PLAIN_TYPES = {
    "BOOLEAN": pa.bool_(),
    "INT32": pa.int64(),
    "INT64": pa.int64(),
    "FLOAT": pa.float32(),
    "DOUBLE": pa.float64(),
}
_TIME_OF_DAY = r"^\s*(?P<hour>[01]?\d|2[0-3]):(?P<minute>[0-5]\d)(?::(?P<second>[0-5]\d(?:\.\d{1,9})?))?\s*$"
_YEAR = r"(?:^|\D)(?:1[89]\d\d|2\d\d\d|9999)(?:\D|$)"
"""Matches a year of four digits. Business software writes the year 9999 for "no end"."""
_YEAR_LAST = r"^\s*\d\d?[-/.]\d\d?[-/.]\d{4}\b"
_NO_NUMBER_CELL = r",|\.\d+0\s*$"
"""Matches what only a text cell of a workbook can have: a comma, or a needless last zero."""
_DATE_YEARS = range(1, 10_000)
_FIRST_CELLS = 1_000


class FileColumn(NamedTuple):
    """All cells of one column of a file."""

    name: str
    cells: pa.Array
    declared: pa.DataType | None
    """The type that the file gives to the column, or None if it has only strings."""
    given: str
    """The type that the user has chosen, or ""."""


class _Converted(NamedTuple):
    values: pa.Array
    is_bad: Mask


class ColumnConverter:
    """Converts the columns of one file. Doubts and notes go to its layout.

    `place_of` returns where a row stands in the file, such as `line 7`.
    """

    def __init__(self, layout: Layout, columns: Sequence[FileColumn], place_of: Callable[[int], str]) -> None:
        self._layout = layout
        self._place_of = place_of
        self._kinds = {
            column.name: kinds_of(column.cells, layout.no_value, [])
            for column in columns
            if column.cells.type == pa.string() and not self._is_plain_text(column.cells)
        }
        examined = [column.cells for column in columns if column.name in self._kinds]
        self._has_years_last = layout.time_format in ORDERS and any(_any_matches(each, _YEAR_LAST) for each in examined)
        unions = [union for union in map(_union, self._kinds.values()) if self._number_type(union) == "DOUBLE"]
        self._decimal_marks = {mark for mark, shows in kind.SHOWS_MARK.items() if any(one & shows for one in unions)}

    def _is_plain_text(self, cells: pa.Array) -> bool:
        """Tell whether most of the first cells of a long column are neither numbers nor times.

        That spares the others a closer look, which is slow for names and ids, because no two have the same shape.
        """
        first = cells.drop_null()[:_FIRST_CELLS]
        if len(first) < _FIRST_CELLS or is_pattern(self._layout.time_format):
            return False
        is_text = has(kinds_of(first, self._layout.no_value, []), kind.TEXT)
        is_moment = _matches(first, _TIME_OF_DAY) | mask_of(moments_of(first).is_valid())
        return bool(2 * (is_text & ~is_moment).sum() > _FIRST_CELLS)

    def convert(self, column: FileColumn) -> pa.Array:
        """Return the values of a column. Raises `ValueRefused` if a cell does not fit the type that the user chose."""
        if column.given:
            values, is_bad = self._as_given(column)
        elif column.declared is not None:
            values, is_bad = self._as_declared(column, column.declared)
        else:
            return self._detected(column)
        for row in np.flatnonzero(is_bad)[:1].tolist():
            raise ValueRefused(
                f"{self._layout.file}, {self._place_of(row)}, column '{shown(column.name)}': "
                f"'{shown(cell_text(column.cells, row))}' does not fit the type {column.given or column.declared}. "
                f"Correct it, name it with --null, or pass {types_option(column.name, 'TEXT')}"
            )
        return values

    def _as_declared(self, column: FileColumn, declared: pa.DataType) -> _Converted:
        cells = column.cells
        if pa.types.is_timestamp(declared):
            return self._timestamps(column.name, cells, "")
        if pa.types.is_time(declared):
            return _times_of_day(cells)
        if pa.types.is_decimal(declared) and 0 <= declared.scale <= declared.precision <= DECIMAL_MAX_DIGITS:
            return _all_good(cells.cast(pa.decimal128(declared.precision, declared.scale)))
        if cells.type == pa.string():
            return _all_good(self._detected(column) if pa.types.is_uint64(declared) else self._texts(cells))
        if pa.types.is_date(declared):
            return _all_good(cells.cast(pa.date32(), safe=False))
        if pa.types.is_integer(declared):
            cells = cells.cast(pa.int64())
        elif pa.types.is_float16(declared):
            cells = cells.cast(pa.float32())
        if self._layout.no_value and cells.type != pa.binary():
            cells = _without(cells, kind.are_given_marks(cells.cast(pa.string()), self._layout.no_value))
        return _all_good(cells)

    def _as_given(self, column: FileColumn) -> _Converted:
        name = column.given
        if name == "BLOB" and column.cells.type == pa.binary():
            return _all_good(column.cells)
        texts, is_no_text = kind.cast_each(column.cells, pa.string())
        if is_no_text.any() or name in ("TEXT", "STRING"):
            return _Converted(self._texts(texts), is_no_text)
        kinds = kinds_of(texts, self._layout.no_value, [])
        if name in _PLAIN_TYPES:
            return self._numbers(column._replace(cells=texts), kinds, name)
        texts = _without(texts, has(kinds, kind.MARK))
        if name == "BLOB":
            return _Converted(*from_digits(texts))
        form = self._layout.time_format or self._order_of(column, texts)
        return self._dates(texts, form) if name == "DATE" else self._timestamps(column.name, texts, form)

    def _detected(self, column: FileColumn) -> pa.Array:
        if (kinds := self._kinds.get(column.name)) is None:
            return self._texts(column.cells)
        union = _union(kinds)
        name = self._number_type(union)
        # A unit, the plus of a phone number, and the letter of a code such as 12E3 would be lost.
        has_unit = bool(union & kind.NUMBERS) and (unit_count(union) > 1 or not union & kind.NO_UNIT)
        has_plus = name == "INT64" and _any_matches(column.cells, r"^\s*\+\d{6}")
        is_code = union & kind.FRACTIONS == kind.REAL and _any_matches(column.cells, r"\d[eE]\d")
        converted = None
        if name == "DOUBLE" and not has_unit and (spellings := _spellings_of_one_number(column.cells)):
            self._layout.notes.append(
                f"the column '{shown(column.name)}' is text because '{shown(spellings[0])}' and "
                f"'{shown(spellings[1])}' would be the same number. If they are, "
                f"pass {types_option(column.name, 'DOUBLE')}"
            )
            return self._texts(column.cells)
        is_in_workbook = self._layout.format.startswith(WORKBOOK)
        if name == "DOUBLE" and not has_unit and is_in_workbook and _any_matches(column.cells, _NO_NUMBER_CELL):
            self._layout.notes.append(
                f"the column '{shown(column.name)}' is text, as it is in the workbook. To store numbers, "
                f"pass {types_option(column.name, 'DOUBLE')}"
            )
            return self._texts(column.cells)
        if name in _PLAIN_TYPES and not (has_unit or has_plus or is_code):
            converted = self._numbers(column, kinds, name)
            converted = converted._replace(is_bad=converted.is_bad | _are_rounded(converted.values, column.cells))
        elif name == "TEXT":
            converted = self._moments(column, _without(column.cells, has(kinds, kind.MARK)))
        if converted is not None and not converted.is_bad.any():
            return converted.values
        if name in _PLAIN_TYPES and has_unit:
            self._layout.notes.append(
                f"the column '{shown(column.name)}' is text because its numbers have a unit. To store only the "
                f"numbers, pass {types_option(column.name, 'DOUBLE')}"
            )
        is_bad = has(kinds, kind.TEXT) if converted is None else converted.is_bad
        if 0 < 2 * is_bad.sum() < np.count_nonzero(kinds & ~np.uint64(kind.MARK)):
            row = int(is_bad.argmax())
            self._layout.notes.append(
                f"the column '{shown(column.name)}' is text because of '{shown(cell_text(column.cells, row))}' in "
                f"{self._place_of(row)}. If that stands for no value, pass it with --null"
            )
        return self._texts(column.cells)

    def _number_type(self, union: int) -> str:
        return type_for(union, self._layout.separator, self._layout.decimal, "INT64")

    def _texts(self, cells: pa.Array) -> pa.Array:
        if self._layout.no_value:
            cells = _without(cells, kind.are_given_marks(cells, self._layout.no_value))
        return unguarded(cells) if self._layout.guard else cells

    def _numbers(self, column: FileColumn, kinds: kind.Kinds, name: str) -> _Converted:
        layout, union = self._layout, _union(kinds)
        if not layout.form:
            union &= ~kind.MAYBE_POINT  # The point in a number of a workbook, JSON or Parquet is a decimal point.
        unclear = column.cells.filter(has(kinds, kind.MAYBE_POINT | kind.MAYBE_COMMA))
        example = cell_text(unclear, 0) if len(unclear) else ""
        mark, doubt = decimal_mark(layout, column.name, example, union, self._decimal_marks)
        if doubt:
            layout.doubts.append(doubt.removeprefix(f"{layout.file}, "))
        has_fraction = union & (
            kind.REAL | {".": kind.POINT | kind.MAYBE_POINT}.get(mark, kind.COMMA | kind.MAYBE_COMMA)
        )
        if name == "DOUBLE" and not (column.given or has_fraction or has(kinds, kind.FRACTIONS & ~union).any()):
            name = "INT64"  # All marks separate thousands.
        reading = Reading(name, mark, has_unit=unit_count(union) == 1)
        return _Converted(*values_of(column.cells, _PLAIN_TYPES[name], reading, layout.no_value))

    def _moments(self, column: FileColumn, texts: pa.Array) -> _Converted | None:
        """Read strings as times of day, dates or timestamps. Return None unless most of them look like that."""
        count, form = len(texts) - texts.null_count, self._layout.time_format
        if is_pattern(form) and 2 * (by_pattern := self._timestamps(column.name, texts, form)).is_bad.sum() < count:
            return by_pattern if any(code in form for code in ("%H", "%I")) else self._dates(texts, form)
        # Without an hour of two digits, 1:20 may just as well be a ratio.
        if 2 * _matches(texts, _TIME_OF_DAY).sum() > count and _any_matches(texts, r"\d\d:"):
            return _times_of_day(texts)
        # If other dates need the order, it does not say that `1.2.10` is a date, too.
        has_year = _matches(texts, _YEAR) | (form in ORDERS and not self._has_years_last)
        if 2 * has_year.sum() <= count:
            return None
        parts = moments_of(texts)
        is_moment = mask_of(parts.is_valid()) & has_year & ~_matches(texts, "|".join(PERIODS))
        if 2 * is_moment.sum() <= count:
            return None
        if (is_other := mask_of(texts.is_valid()) & ~is_moment).any():
            return _Converted(texts, is_other)
        order = form if form in ORDERS else self._order_of(column, texts)
        return self._timestamps(column.name, texts, order) if has_clock(parts).any() else self._dates(texts, order)

    def _order_of(self, column: FileColumn, texts: pa.Array) -> str:
        if stated := stated_order(column.name, texts):
            return stated
        orders = orders_of([texts.fill_null("")])
        if len(orders.possible) > 1:
            options = " or ".join(f"--time-format {order}" for order in orders.possible)
            self._layout.doubts.append(
                f"'{shown(orders.example)}' in the column '{shown(column.name)}' does not show the order of day, month "
                f"and year: pass {options}, or {types_option(column.name, 'TEXT')}"
            )
        return orders.possible[0]

    def _dates(self, texts: pa.Array, form: str) -> _Converted:
        filled = texts.fill_null("")
        if form in ORDERS:
            times, is_date = local_times(moments_of(filled), form, Precision.US, _DATE_YEARS)
            is_bad = ~is_date
        else:
            times, is_bad, _ = TimeReader(zone_of("UTC"), form, Precision.US).read_local([filled])
        days, rest = np.divmod(times, Precision.US.per_day)
        return _with_gaps(np.where(is_bad, 0, days).astype(np.int32), pa.date32(), texts, is_bad | (rest != 0))

    def _timestamps(self, heading: str, cells: pa.Array, form: str) -> _Converted:
        """Read timestamps. A local time that the clocks repeat or skip is read as PostgreSQL does: the later one."""
        if cells.null_count == len(cells):
            return _all_good(pa.nulls(len(cells), _TIMESTAMP))
        if pa.types.is_timestamp(cells.type) and cells.type.unit == "ns":
            exact, cells = cells, cells.cast(pa.timestamp("us", cells.type.tz), safe=False)
            if not cells.cast(exact.type).equals(exact):
                self._layout.notes.append("timestamps are cut to microseconds")
        stated = "" if "time_zone" in self._layout.given else zone_in(heading)
        zone = zone_of(stated or self._layout.time_zone)
        times, is_bad, is_local = TimeReader(zone, form, Precision.US).read_local([cells])
        if is_local.any():
            self._layout.has_local_times |= not stated
            times = times.copy()
            times[is_local] = np.maximum(*utc_times(times[is_local], zone, Precision.US))
        return _with_gaps(times, _TIMESTAMP, cells, is_bad)


def _are_rounded(numbers: pa.Array, cells: pa.Array) -> Mask:
    """Mark the cells that are written with all their digits, and are too large for a DOUBLE to keep these."""
    if not pa.types.is_floating(numbers.type):
        return np.zeros(len(cells), np.bool_)
    is_large = mask_of(pc.greater_equal(pc.abs(numbers), float(EXACT_IN_DOUBLE)))
    return is_large & ~_matches(cells, "[a-zA-Z]") if is_large.any() else is_large


def _spellings_of_one_number(cells: pa.Array) -> list[str]:
    """Return two cells that differ only by their last zeros, as the versions `1.1` and `1.10` do, or else none.

    `1`, `1.0` and `1.00` do not count, because they are equal as versions, too.
    """
    spellings = pc.utf8_trim_whitespace(cells.filter(_matches(cells, r"^\s*\d+\.\d*[1-9]0*\s*$"))).unique()
    numbers = pc.utf8_rtrim(spellings, "0")
    counts = numbers.value_counts()
    for number in counts.field("values").filter(pc.greater(counts.field("counts"), 1))[:1]:
        return sorted(spellings.filter(pc.equal(numbers, number)).to_pylist())[:2]
    return []


def _times_of_day(texts: pa.Array) -> _Converted:
    parts = pc.extract_regex(texts, _TIME_OF_DAY)
    hour, minute, second = (
        pc.ascii_lpad(pc.struct_field(parts, name).fill_null(""), 1, "0").cast(pa.float64()).to_numpy()
        for name in ("hour", "minute", "second")
    )
    times = np.round(((hour * 60 + minute) * 60 + second) * Precision.US.per_second).astype(np.int64)
    return _with_gaps(np.minimum(times, Precision.US.per_day - 1), pa.time64("us"), texts, mask_of(parts.is_null()))


def _with_gaps(numbers: np.ndarray, arrow_type: pa.DataType, cells: pa.Array, is_bad: Mask) -> _Converted:
    is_gap = mask_of(cells.is_null())
    return _Converted(pa.array(numbers, mask=is_gap | is_bad).view(arrow_type), is_bad & ~is_gap)


def _all_good(values: pa.Array) -> _Converted:
    return _Converted(values, np.zeros(len(values), np.bool_))


def _without(cells: pa.Array, is_gap: Mask) -> pa.Array:
    return pc.if_else(pa.array(is_gap), None, cells)


def _union(kinds: kind.Kinds) -> int:
    return int(np.bitwise_or.reduce(kinds))


def _matches(texts: pa.Array, pattern: str) -> Mask:
    return mask_of(pc.match_substring_regex(texts, pattern))


def _any_matches(texts: pa.Array, pattern: str) -> bool:
    return bool(_matches(texts, pattern).any())

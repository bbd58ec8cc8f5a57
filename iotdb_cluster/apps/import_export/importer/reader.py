"""Reads the rows of a table as its layout says: their times, their devices, and their values.

A row's *key* is the device and the measurement that its cells name (`columns.Key`). The reader numbers the distinct
keys.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.binary_columns import from_digits
from iotdb_cluster.apps.import_export.guard import unguarded
from iotdb_cluster.apps.import_export.importer.cells.times import Parts, TimeReader, as_texts, not_a_time
from iotdb_cluster.apps.import_export.importer.cells.values import (
    MARK,
    Reading,
    are_given_marks,
    cast_each,
    cell_text,
    kinds_of,
    mask_of,
    values_of,
)
from iotdb_cluster.apps.import_export.importer.columns import Columns, Key, ValueColumn
from iotdb_cluster.apps.import_export.importer.devices.influx_tags import InfluxTags
from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.layout import INFLUX, STORED_AS, TOOL, Layout, shown
from iotdb_cluster.apps.import_export.importer.sources.later_parts import LaterParts
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Batch, Positions, Table, UnreadableRow
from iotdb_cluster.apps.import_export.importer.sources.unread_lines import UnreadLine, UnreadLines
from iotdb_cluster.apps.import_export.importer.times.part_columns import part_cells
from iotdb_cluster.apps.import_export.importer.times.time_formats import time_cells, time_reader
from iotdb_cluster.apps.import_export.tool_form import unquoted
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.columns.arrow_arrays import ARROW
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import DECIMALS, Times
from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

_BETWEEN_NAMES = "\x1f"
_LONE_SETTING = "it begins like a setting above the header, but no header follows it"
_GAPS_AMONG_STRINGS = frozenset(["\\N", " "])
"""The strings that SQL dumps and HOBO loggers write into empty cells.

Unlike other values of --null, they also mark gaps in series of strings.
"""


@dataclass(frozen=True, slots=True)
class Values:
    """The converted values of one type in a column. The rows of series with another type are null."""

    column: ValueColumn
    reading: Reading
    array: pa.Array
    at: Positions
    """The rows that `array` has."""

    @property
    def type_name(self) -> str:
        return self.reading.type_name


@dataclass(frozen=True, slots=True)
class Rows:
    """The readable rows of a batch, with their timestamps, keys (device and measurement) and converted values."""

    batch: Batch
    places: NDArray[np.intp]
    """The position of each row in the batch."""
    times: Times
    keys: NDArray[np.intp]
    """For each row, a position in `Reader.keys`."""
    values: Sequence[Values]

    def cells(self, column: ValueColumn) -> tuple[Positions, pa.Array]:
        """Return the cells of a column as the file has them, with their rows. These rows must be in file order."""
        at, cells = self.batch.filled(column.place)
        if len(self.places) == len(self.batch.columns[0]):
            return at, cells
        if isinstance(at, slice):
            return at, cells.take(self.places)
        own = self.places.searchsorted(at).clip(max=len(self.places) - 1)
        is_kept = self.places[own] == at
        return own[is_kept], cells.filter(is_kept)

    def take(self, rows: NDArray[np.intp]) -> Rows:
        moved = np.full(len(self.places), -1)
        moved[rows] = np.arange(len(rows))
        indices, values = pa.array(rows), []
        for each in self.values:
            if isinstance(each.at, slice):
                values.append(Values(each.column, each.reading, each.array.take(indices), each.at))
            elif (is_kept := moved[each.at] >= 0).any():
                values.append(Values(each.column, each.reading, each.array.filter(is_kept), moved[each.at][is_kept]))
        return Rows(self.batch, self.places[rows], self.times[rows], self.keys[rows], values)


@dataclass(frozen=True, slots=True)
class Readings:
    """How the cells of one column are converted, for each key (the device and measurement that a row names)."""

    distinct: Sequence[Reading | None]
    """The distinct conversions. None is for series without values."""
    keys: NDArray[np.intp]
    """The keys that have cells in the column, in ascending order."""
    choices: NDArray[np.intp]
    """For each of `keys`, a position in `distinct`."""
    remedies: dict[int, str]
    """By the position of a key in `Reader.keys`: the advice for a value that does not fit the type of its series."""
    unasked_floats: Sequence[int]
    """The keys whose series are FLOAT although no option or heading says so. Only their rounding is a doubt."""

    def by_key(self) -> dict[int, Reading | None]:
        return {key: self.distinct[at] for key, at in zip(self.keys.tolist(), self.choices.tolist(), strict=True)}

    def choices_of(self, keys: NDArray[np.intp]) -> NDArray[np.intp]:
        """Return a position in `distinct` for each key. Any conversion does for a key without cells."""
        return self.choices.take(self.keys.searchsorted(keys), mode="clip")


class Reader:
    """Reads the rows of a table any number of times.

    Values are converted only once `readings` says which types they get.
    """

    def __init__(
        self, table: Table, layout: Layout, precision: Precision, tags: InfluxTags | None, *, is_descending: bool
    ) -> None:
        """Prepare to read a table.

        `tags` is given if the device columns have the measurement and the tags of InfluxDB.
        """
        self.tags = tags
        self.table = table
        self.layout = layout
        self.precision = precision
        self.columns = Columns.of(layout, table)
        self.keys: list[Key] = [] if self.columns.devices or self.columns.series else [Key()]
        self.readings: dict[ValueColumn, Readings] = {}
        self.times = time_reader(layout, zone_of(layout.time_zone), precision, is_descending=is_descending)
        self.fates: Fates = Counter()
        """The number of lines that the last whole pass has accepted, refused or skipped, by `Fate`."""
        self.later_parts: LaterParts | None = None
        """The later sections of a concatenated file that the latest pass has found so far.

        None unless this is a text file that is not from InfluxDB.
        """
        self._key_places: dict[Key, int] = {}
        self._named: dict[str, int] = {}
        """The position in `keys` for each combination of cells in the device and series columns."""

    def named_keys(self) -> Iterator[tuple[list[str], int]]:
        """Yield each valid combination of cells that was seen in the device and series columns.

        Each comes with the position in `keys` of the device and measurement that it names.
        """
        return ((name.split(_BETWEEN_NAMES), key) for name, key in self._named.items())

    def format_time(self, time: int) -> str:
        return format_timestamp(time, self.times.zone, self.precision)

    def rows(self, on_bad: BadRow | None) -> Iterator[Rows]:
        """Yield the readable rows in batches, in file order.

        A row that cannot be read goes to `on_bad`, or else raises `UnreadableRow`. Lines that are recognised as no
        rows, such as comments and repeated headers, are skipped.
        """
        self.times.rewind()
        lines = UnreadLines(self.table, self.layout, on_bad or self._refuse)
        self.later_parts, fates = lines.parts, lines.fates
        unread: list[tuple[int, Sequence[str], str]] = []

        def judge_unread(good_rows_above: Callable[[int], int]) -> None:
            # In file order, another header is noticed before the rows that it makes unreadable.
            for number, cells, reason in sorted(unread, key=lambda record: record[0]):
                lines.take(UnreadLine(number, cells, reason, fates[Fate.STORED] + good_rows_above(number)))
            unread.clear()

        for batch in self.table.batches(lambda *record: unread.append(record)):
            faults: dict[int, str] = {}
            keys = self._keys(batch, faults)
            times = self._times(batch, keys, faults)
            for place in self.columns.unnamed:
                cells = batch.columns[place]
                filled = (
                    pc.not_equal(pc.utf8_trim_whitespace(cells), "") if cells.type == pa.string() else cells.is_valid()
                )
                advice = f"column {place + 1} has a value but no name; pass --names or {self.layout.skipping(place)}"
                faults = dict.fromkeys(np.flatnonzero(mask_of(filled)).tolist(), advice) | faults
            if labels := lines.setting_labels:
                are_settings = mask_of(pc.is_in(batch.columns[0], value_set=pa.array(labels)))
                faults = dict.fromkeys(np.flatnonzero(are_settings).tolist(), _LONE_SETTING) | faults
            values = [each for column in self.readings for each in self._values(column, batch, keys, faults)]
            unread.extend((*batch.record(row), reason) for row, reason in faults.items())
            judge_unread(partial(_good_rows_above, batch, sorted(faults)))
            fates.update(batch.fates)
            fates[Fate.STORED] += len(times) - len(faults)
            lines.pass_rows(fates[Fate.STORED])
            rows = Rows(batch, np.arange(len(times)), times, keys, values)
            if len(faults) < len(times):
                yield rows.take(np.delete(rows.places, list(faults))) if faults else rows
        judge_unread(lambda line: 0)
        lines.finish()
        self.fates = fates

    def _refuse(self, number: int, cells: Sequence[str], reason: str) -> None:
        where = f"{self.layout.file}, {self.table.unit} {number}{',' if reason.startswith('column') else ':'}"
        # This row ends the check. An open order of the dates must not wait for the next run, and may be the cause.
        doubts = dict.fromkeys(self.layout.doubts if self.layout.is_order_open else ())
        raise UnreadableRow(". Also, ".join([f"{where} {reason}", *doubts]))

    def _keys(self, batch: Batch, faults: dict[int, str]) -> NDArray[np.intp]:
        """Return for each row the position in `keys` of the device and measurement that it names.

        A row without valid names gets -1, and an entry in `faults`.
        """
        places = (*self.columns.devices, *self.columns.series)
        if not places:
            return np.zeros(len(batch.columns[0]), np.intp)
        cells = [
            pc.utf8_trim_whitespace(cast_each(batch.columns[place], pa.string())[0]).fill_null("") for place in places
        ]
        names = pc.binary_join_element_wise(
            *map(unguarded, cells) if self.layout.guard else cells, _BETWEEN_NAMES
        ).dictionary_encode()
        found = [self._key_named(name) for name in names.dictionary.to_pylist()]
        codes = names.indices.to_numpy()
        keys: NDArray[np.intp] = np.array([-1 if isinstance(each, str) else each for each in found], np.intp)[codes]
        faults.update({row: str(found[codes[row]]) for row in np.flatnonzero(keys < 0).tolist()})
        return keys

    def _key_named(self, name: str) -> int | str:
        if name not in self._named:
            try:
                key = self.columns.key_of(name.split(_BETWEEN_NAMES))
            except PathIllegal as error:
                return error.message
            if self.readings:
                raise ValueRefused(f"{self.layout.file}: has changed during the import")
            if self.tags and self.layout.form == INFLUX:
                key = key._replace(device=self.tags.device_of(self.layout, self.columns, name.split(_BETWEEN_NAMES)))
            if key not in self._key_places:
                self._key_places[key] = len(self.keys)
                self.keys.append(key)
            self._named[name] = self._key_places[key]
        return self._named[name]

    def _times(self, batch: Batch, keys: NDArray[np.intp], faults: dict[int, str]) -> Times:
        columns = time_cells(self.layout, batch.columns)
        parts = part_cells(self.layout, batch.columns)
        times, bad = self.times.read_columns(columns, pa.array(keys), parts)
        if len(columns) > 1:
            # A date alone would be midnight.
            bad |= mask_of(columns[1].is_null())
        rows = np.flatnonzero(bad)
        heading = shown(" ".join(self.layout.time_columns))
        for row, text in zip(rows.tolist(), as_texts([each.take(rows) for each in columns]).to_pylist(), strict=True):
            fault = f"column '{heading}': '{shown(text.strip())}' {self._problem_of_time(parts, row)}"
            if zone := self.times.unknown_zones.get(row):
                fault = (
                    f"the zone '{shown(zone)}' of '{shown(text.strip())}' is unknown, or has several meanings; pass "
                    "the zone that it stands for as --time-zone, such as America/Chicago for CST"
                )
            faults[row] = fault if text.strip() and all(each[row].is_valid for each in columns) else "it has no time"
        return times

    def _problem_of_time(self, parts: Parts, row: int) -> str:
        if self.times.needs_half:
            half = shown(cell_text(parts.halves, row))
            return f"is not a time with AM or PM in '{shown(self.layout.half_column)}', which has '{half}'"
        if self.layout.has_only_clock:
            return "is not a time of day"
        if self.layout.start_time:
            return f"is not a number of {self.layout.time_format} (see --time-format)"
        return f"{not_a_time(self.precision)} (see --time-format)"

    def _values(
        self, column: ValueColumn, batch: Batch, keys: NDArray[np.intp], faults: dict[int, str]
    ) -> Iterator[Values]:
        readings = self.readings[column]
        at, all_cells = batch.filled(column.place)
        choices = readings.choices_of(keys[at]) if len(readings.distinct) > 1 else None
        for place, reading in enumerate(readings.distinct if len(all_cells) else ()):
            if reading is None:
                continue
            cells = all_cells
            if choices is not None:
                cells = pc.if_else(pa.array(choices == place), cells, None)
            array, bad = self._converted(cells, reading, self._zones_of(batch, at, reading))
            for cell in bad.nonzero()[0].tolist():
                row = cell if isinstance(at, slice) else int(at[cell])
                if row not in faults:
                    problem = f"'{shown(cell_text(cells, cell))}' is not of type {reading.type_name}"
                    faults[row] = f"column '{shown(column.heading)}': {problem}{readings.remedies.get(keys[row], '')}"
            if array.null_count < len(array):
                yield Values(column, reading, array, at)

    def _zones_of(self, batch: Batch, at: Positions, reading: Reading) -> pa.Array | None:
        """Return the zones of some rows, if the file has a column of zones, and the values are timestamps."""
        zones = part_cells(self.layout, batch.columns).zones if reading.type_name == "TIMESTAMP" else None
        return zones if zones is None or isinstance(at, slice) else zones.take(at)

    def _converted(self, cells: pa.Array, reading: Reading, zones: pa.Array | None) -> tuple[pa.Array, Mask]:
        stored, no_value = STORED_AS[reading.type_name], self.layout.no_value
        if pa.types.is_binary(cells.type) and stored is DataType.TEXT:
            # Bytes need not be UTF-8, so they are not converted to strings.
            return cast_each(cells, cells.type)
        if stored is DataType.INT64 and (
            pa.types.is_timestamp(cells.type) or (reading.type_name == "TIMESTAMP" and cells.type == pa.string())
        ):
            reader = TimeReader(self.times.zone, self.precision.value, self.precision)
            times, bad = reader.read_columns([cells], parts=Parts(zones))
            is_gap = kinds_of(cells, no_value, []) <= MARK if cells.type == pa.string() else bad
            return pa.array(times, mask=bad | is_gap), bad & ~is_gap
        if stored is DataType.INT32 and (reading.type_name == "DATE" or pa.types.is_date(cells.type)):
            cells = pc.replace_substring_regex(cast_each(cells, pa.string())[0], r"^(\d{4})-(\d\d)-(\d\d)$", r"\1\2\3")
        if reading.type_name == "DATE":
            numbers, bad = values_of(cells, ARROW[stored], reading, no_value)
            return numbers, bad | are_no_dates(numbers)
        if cells.type != pa.string():
            if no_value and (pa.types.is_integer(cells.type) or pa.types.is_floating(cells.type)):
                is_gap = are_given_marks(cells.cast(pa.string()), no_value)
                cells = pc.if_else(pa.array(is_gap), None, cells)
            return cast_each(cells, ARROW[stored])
        for mark in _GAPS_AMONG_STRINGS.intersection(no_value):
            cells = pc.if_else(pc.equal(cells, mark), None, cells)
        if stored is DataType.BOOLEAN:
            cells = pc.utf8_trim_whitespace(cells)
            # PostgreSQL writes only the first letter.
            cells = pc.if_else(pc.equal(cells, "t"), "true", pc.if_else(pc.equal(cells, "f"), "false", cells))
        if stored is not DataType.TEXT:
            values, bad = values_of(cells, ARROW[stored], reading, no_value)
            if stored in DECIMALS and (nan := self.layout.stored_nan):
                values = pc.if_else(pc.equal(cells, nan), pa.scalar(np.nan, values.type), values)
            return values, bad
        if reading.type_name == "BLOB":
            return from_digits(cells)
        cells = unquoted(cells) if self.layout.form == TOOL else unguarded(cells) if self.layout.guard else cells
        return cells, np.zeros(len(cells), np.bool_)


def _good_rows_above(batch: Batch, bad_rows: Sequence[int], line: int) -> int:
    """Count the rows of a batch that stand above a line, without the sorted `bad_rows`."""
    rows = bisect_left(range(len(batch.columns[0])), line, key=lambda row: batch.record(row)[0])
    return rows - bisect_left(bad_rows, rows)


def are_no_dates(numbers: pa.Array) -> Mask:
    """True for each number that is not a valid DATE such as 20240229, for example 20240230 or a spreadsheet's 45351."""
    years, rest = np.divmod(numbers.fill_null(19700101).to_numpy().astype(np.int64), 10_000)
    months, days = np.divmod(rest, 100)
    month = ((years - 1970) * 12 + months - 1).astype("datetime64[M]")
    length = ((month + np.timedelta64(1, "M")).astype("datetime64[D]") - month.astype("datetime64[D]")).astype(np.int64)
    wrong: Mask = (years < 1) | (years > 9999) | (months < 1) | (months > 12) | (days < 1) | (days > length)
    return wrong


def all_rows(readers: Sequence[Reader], on_bad: BadRow | None) -> Iterator[tuple[Reader, Rows, int, int]]:
    """Yield the rows of several files, each batch with its reader, the amount read so far and the total amount."""
    total, before = sum(each.table.size for each in readers), 0
    for reader in readers:
        for rows in reader.rows(on_bad):
            yield reader, rows, before + rows.batch.done, total
        before += reader.table.size

"""One pass over a file that collects what the import must know before it writes.

A *key* is the number of the device and measurement that a row names (a position in `Reader.keys`), so a column has
one series for each key whose rows fill it. *Kinds* are the bit flags of `cells.values` that describe a string.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells import values as kind
from iotdb_cluster.apps.import_export.importer.cells.values import Kinds, cast_or_none, has, kinds_of, mask_of
from iotdb_cluster.apps.import_export.importer.columns import ValueColumn
from iotdb_cluster.apps.import_export.importer.devices.id_columns import IdColumn
from iotdb_cluster.apps.import_export.importer.layout import shown
from iotdb_cluster.apps.import_export.importer.reader import Reader, Rows
from iotdb_cluster.apps.import_export.importer.series.rounding import are_rounded_cells
from iotdb_cluster.apps.import_export.importer.sources.table import Positions
from iotdb_cluster.columns.frames import Mask

_USUAL = kind.NUMBERS | kind.BOOLEAN

WORDS_MAX = 20
_WORD_CHARACTERS_MAX = 40
"""A series with a longer string, or more than `WORDS_MAX` different ones, has real text, not marks for gaps."""


@dataclass(slots=True)
class ColumnSurvey:
    """What one pass has found about the cells of a column, mostly for each of the column's series.

    The arrays are in the order of `keys`. They leave out most keys without a cell in this column, so that a file in
    which each device has its own columns does not cost devices times columns.
    """

    keys: NDArray[np.intp] = field(default_factory=lambda: np.zeros(0, np.intp))
    """The key of each series, in ascending order."""
    kinds: Kinds = field(default_factory=lambda: np.zeros(0, np.uint64))
    """For each series of the column, the union of the bit flags that describe its cells.

    In a column with a declared type other than TEXT, any value counts as `TEXT`.
    """
    units: list[str] = field(default_factory=list)
    odd: tuple[int, str] | None = None
    """The line and the first string of a series that otherwise has mostly numbers or booleans."""
    words: dict[int, list[str]] = field(default_factory=dict)
    """By key: the strings that are neither numbers, booleans nor marks for missing values.

    The list is incomplete if the series `has_prose`.
    """
    has_prose: Mask = field(default_factory=lambda: np.zeros(0, np.bool_))
    """For each series of the column, whether it has too many or too long strings to list them in `words`."""
    counts: NDArray[np.int64] = field(default_factory=lambda: np.zeros((0, 2), np.int64))
    """For each series of the column, two counts: its numbers and booleans, and its other strings."""
    unclear: str = ""
    """The first number that could have either decimal mark."""
    escaped: str = ""
    """The first string that looks as if a SQL dump had escaped it, in a file that has the nulls of such a dump."""

    def add_keys(self, keys: NDArray[np.intp]) -> None:
        """Make sure that there is a series for each of these keys, which must be distinct and ascending."""
        if not len(self.keys):
            self.keys, self.kinds = keys, np.zeros(len(keys), np.uint64)
            self.has_prose, self.counts = np.zeros(len(keys), np.bool_), np.zeros((len(keys), 2), np.int64)
            return
        places = self.keys.searchsorted(keys)
        if (is_new := self.keys.take(places, mode="clip") != keys).any():
            places = places[is_new]
            self.keys = np.insert(self.keys, places, keys[is_new])
            self.kinds = np.insert(self.kinds, places, 0)
            self.has_prose = np.insert(self.has_prose, places, False)
            self.counts = np.insert(self.counts, places, 0, axis=0)


@dataclass(slots=True)
class ImportProfile:
    """What one pass has found about a table: its rows, time range, order, and the kinds of values in each column."""

    reader: Reader
    id_columns: Sequence[IdColumn]
    columns: dict[ValueColumn, ColumnSurvey] = field(init=False)
    rows: int = 0
    first: int = 2**63 - 1
    """The earliest time."""
    last: int = -(2**63)
    used_keys: set[int] = field(default_factory=set)
    key_changes: int = 0
    """How often a row names another device or measurement than the row before."""
    steps: NDArray[np.int64] = field(default_factory=lambda: np.zeros(2, np.int64))
    """How often the time goes forward, and how often back, between adjacent rows of one device and measurement."""
    part_ranges: dict[int, tuple[int, int]] = field(default_factory=dict)
    """The earliest and the latest time of each part of a concatenated file, by the first line of the part."""
    results: set[tuple[int, str]] = field(default_factory=set)
    """The pairs of a position in `Reader.keys` and the name of a Flux result that occur together in a row."""
    rounded: Counter[str] = field(default_factory=Counter)
    """The number of values that each FLOAT series rounds, unless the user has asked for that type.

    They are counted only in a pass that converts the values.
    """
    elapsed_kinds: int = 0
    """The union of the bit flags that describe the strings in a column of elapsed times."""
    unclear_elapsed: str = ""
    """The first elapsed time that could have either decimal mark."""
    _before: tuple[int, int] | None = None

    def __post_init__(self) -> None:
        self.columns = {column: ColumnSurvey() for column in self.reader.columns.measured}

    @property
    def turns(self) -> int:
        """How often the time steps against the prevailing order of the file, between adjacent rows of one device."""
        return int(self.steps.min())

    def take(self, rows: Rows) -> None:
        self._take_parts(rows)
        self._take_results(rows)
        self._take_rounded(rows)
        self._take_elapsed(rows)
        self.rows += len(rows.times)
        self.first, self.last = min(self.first, int(rows.times.min())), max(self.last, int(rows.times.max()))
        time, key = self._before or (rows.times[0], rows.keys[0])
        self._before = rows.times[-1], rows.keys[-1]
        is_same = np.diff(rows.keys, prepend=key) == 0
        steps = np.diff(rows.times, prepend=time)[is_same]
        self.key_changes += len(is_same) - len(steps)
        self.steps += [np.count_nonzero(steps > 0), np.count_nonzero(steps < 0)]
        for id_column in self.id_columns:
            id_column.take(rows)
        self._take_columns(rows)

    def kinds(self, column: ValueColumn) -> dict[int, int]:
        """Return for each key with cells in a column the union of the bit flags that describe these cells."""
        found = self.columns[column]
        return {key: kinds for key, kinds in zip(found.keys.tolist(), found.kinds.tolist(), strict=True) if kinds}

    def _take_columns(self, rows: Rows) -> None:
        row_counts = np.bincount(rows.keys, minlength=len(self.reader.keys))
        used = np.flatnonzero(row_counts)
        self.used_keys.update(used.tolist())
        for column, found in self.columns.items():
            at, cells = rows.cells(column)
            if cells.null_count == len(cells):
                continue
            if isinstance(at, slice) and len(cells) - cells.null_count < len(used) // 2:
                # Most keys have no cell here.
                at, cells = np.flatnonzero(mask_of(cells.is_valid())), cells.drop_null()
            series = rows.keys[at]
            if len(found.keys) < len(row_counts):
                found.add_keys(used if isinstance(at, slice) else np.unique(series))
            has_all_keys = len(found.keys) == len(row_counts)
            if not has_all_keys:
                series = found.keys.searchsorted(series)
            is_whole = has_all_keys and isinstance(at, slice)
            counts = row_counts if is_whole else np.bincount(series, minlength=len(found.keys))
            self._take_cells(rows, at, cells, series, counts, column)

    def _take_parts(self, rows: Rows) -> None:
        parts = self.reader.later_parts
        if parts is None:
            return
        first = bisect_right(parts.first_rows, self.rows)
        end = bisect_left(parts.first_rows, self.rows + len(rows.times))
        lines = [parts.first_lines[first - 1] if first else self.reader.layout.data_line, *parts.first_lines[first:end]]
        pieces = np.split(rows.times, [row - self.rows for row in parts.first_rows[first:end]])
        for line, times in zip(lines, pieces, strict=True):
            earliest, latest = self.part_ranges.get(line, (times[0], times[0]))
            self.part_ranges[line] = int(times.min(initial=earliest)), int(times.max(initial=latest))

    def _take_results(self, rows: Rows) -> None:
        layout = self.reader.layout
        if layout.result_column:
            cells = rows.batch.columns[layout.headings.index(layout.result_column)].take(rows.places)
            names = cells.cast(pa.string()).fill_null("").dictionary_encode()
            count = len(names.dictionary)
            keys, codes = np.divmod(np.unique(rows.keys * count + names.indices.to_numpy()), count)
            self.results.update(zip(keys.tolist(), names.dictionary.take(codes).to_pylist(), strict=True))

    def _take_rounded(self, rows: Rows) -> None:
        for values in rows.values:
            unasked_floats = self.reader.readings[values.column].unasked_floats
            if values.type_name != "FLOAT" or not unasked_floats:
                continue
            keys = rows.keys[values.at][mask_of(values.array.is_valid())]
            is_rounded = are_rounded_cells(self.reader, rows, values) & np.isin(keys, unasked_floats)
            for key, count in zip(*np.unique(keys[is_rounded], return_counts=True), strict=True):
                self.rounded[values.column.series_of(self.reader.keys[key])] += int(count)

    def _take_elapsed(self, rows: Rows) -> None:
        cells = rows.batch.columns[self.reader.columns.times[0]]
        if self.reader.times.start is not None and cells.type == pa.string():
            cells = cells.take(rows.places)
            kinds = kinds_of(cells, (), [])
            self.elapsed_kinds |= int(np.bitwise_or.reduce(kinds))
            self.unclear_elapsed = self.unclear_elapsed or _first_unclear(cells, kinds)

    def _take_cells(
        self,
        rows: Rows,
        at: Positions,
        cells: pa.Array,
        series: NDArray[np.intp],
        row_counts: NDArray[np.intp],
        column: ValueColumn,
    ) -> None:
        """Note what the `cells` of a column in the rows `at` are.

        `series` has a position in the column's `keys` for each cell, and `row_counts` the number of cells at each.
        """
        found, used = self.columns[column], row_counts.nonzero()[0]
        before = found.kinds.copy()
        if "\\N" in self.reader.layout.no_value and cells.type == pa.string() and not found.escaped:
            escaped = cells.filter(pc.match_substring_regex(cells, r"\\[\\bfnrtv]"))
            found.escaped = shown(escaped[0].as_py()) if len(escaped) else ""
        if column.declared and not (cells.type == pa.string() and column.declared == "TEXT"):
            found.kinds[series[mask_of(cells.is_valid())]] = kind.TEXT
            return
        # Most columns show all that they are in their first batch.
        is_text_so_far = has(before[used], kind.TEXT).all() and not has(before[used], _USUAL).any()
        if is_text_so_far and not column.given and _has_no_new_words(cells, used, found):
            found.counts[:, 1] += _filled_counts(cells, series, row_counts)
            return
        is_decimal = has(before[used], kind.POINT).all() and has(before[used], kind.NO_UNIT).all()
        if is_decimal and cast_or_none(cells, pa.float64()) is not None:
            found.counts[:, 0] += _filled_counts(cells, series, row_counts)
            return
        kinds = kinds_of(cells, self.reader.layout.no_value, found.units)
        if self.reader.layout.is_own_export and (nan := self.reader.layout.stored_nan):
            # This is no mark for a gap. It is no proof of numbers either, because a string may be "nan", too.
            kinds[mask_of(pc.equal(cells, nan))] = kind.NO_UNIT
        if len(used) == 1:
            found.kinds[used] |= np.bitwise_or.reduce(kinds)
        else:
            np.bitwise_or.at(found.kinds, series, kinds)
        found.unclear = found.unclear or _first_unclear(cells, kinds)
        usual = np.bincount(series[has(kinds, _USUAL)], minlength=len(before))
        found.counts[:, 0] += usual
        if not (is_text := has(kinds, kind.TEXT)).any():
            return
        _take_words(cells, series, is_text, found)
        texts = np.bincount(series[is_text], minlength=len(before))
        found.counts[:, 1] += texts
        if found.odd is None:
            is_mostly_usual = ((usual >= texts) | has(before, _USUAL)) & ~has(before, kind.TEXT)
            if len(odd := np.flatnonzero(is_text & is_mostly_usual[series])):
                found.odd = rows.batch.record(rows.places[at][odd[0]])[0], shown(str(cells[odd[0]]))


def show_summer_time(surveys: Sequence[ImportProfile]) -> bool:
    """Tell whether the local times of any of these files follow a change of the clocks."""
    return any(survey.reader.times.hours.summer_time.is_found for survey in surveys)


def _first_unclear(cells: pa.Array, kinds: Kinds) -> str:
    """Return the first number that could have either decimal mark, for a message, or "" if there is none."""
    rows = np.flatnonzero(has(kinds, kind.MAYBE_POINT | kind.MAYBE_COMMA))
    return shown(str(cells[rows[0]]).strip()) if len(rows) else ""


def _filled_counts(cells: pa.Array, series: NDArray[np.intp], row_counts: NDArray[np.intp]) -> NDArray[np.intp]:
    """Count the cells that are not empty for each series of a column. `series` has the number of each cell's series."""
    if not cells.null_count or len(row_counts) == 1:
        return row_counts - int(cells.null_count)
    return np.bincount(series[mask_of(cells.is_valid())], minlength=len(row_counts))


def _has_no_new_words(cells: pa.Array, used: NDArray[np.intp], found: ColumnSurvey) -> bool:
    """Tell whether a batch of cells certainly adds no new string to `found.words`.

    Returns False also if that is costly to tell.
    """
    if found.has_prose[used].all():
        return True
    if len(used) > 1:
        return False
    known = pa.array(found.words.get(int(found.keys[used[0]]), []), pa.string())
    return bool(pc.all(pc.is_in(cells.drop_null().unique(), value_set=known), min_count=0).as_py())


def _take_words(cells: pa.Array, series: NDArray[np.intp], is_text: Mask, found: ColumnSurvey) -> None:
    """Add the strings of a batch to the lists of words in `found`. `series` has the number of each cell's series.

    A series with a long string or with too many different words is marked in `found.has_prose`, and gets no more words.
    """
    rows = np.flatnonzero(is_text & ~found.has_prose[series])
    if not len(rows):
        return
    texts = pc.utf8_trim_whitespace(cells.take(rows)).dictionary_encode()
    pairs = np.unique(series[rows] * len(texts.dictionary) + texts.indices.to_numpy())
    owners, codes = np.divmod(pairs, len(texts.dictionary))
    is_long = pc.utf8_length(texts.dictionary).to_numpy() > _WORD_CHARACTERS_MAX
    found.has_prose[owners[is_long[codes]]] = True
    found.has_prose |= np.bincount(owners, minlength=len(found.has_prose)) > WORDS_MAX
    is_word = ~found.has_prose[owners]
    for owner, word in zip(owners[is_word].tolist(), texts.dictionary.take(codes[is_word]).to_pylist(), strict=True):
        words = found.words.setdefault(int(found.keys[owner]), [])
        if word not in words:
            words.append(word)
            found.has_prose[owner] = len(words) > WORDS_MAX

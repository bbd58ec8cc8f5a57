"""A CSV file of time series. A first pass detects how to read it, a second pass returns typed tables."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.files.binary_columns import from_digits
from iotdb_cluster.files.columns import TIME, Columns, ImportOptions
from iotdb_cluster.files.csv_text import Cells, CsvText, Dialect
from iotdb_cluster.files.input_file import BadRow, Part, Place, Survey, UnreadableRow
from iotdb_cluster.files.time_text import (
    DAY_OR_MONTH,
    TimeReader,
    day_comes_first,
    may_begin_with_month,
    not_a_time,
    unit_of,
)
from iotdb_cluster.files.tool_form import unquoted
from iotdb_cluster.files.value_text import NumberStyle, TypeDetector, values_of
from iotdb_cluster.types.paths import check_device
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

NO_TIME = "it has no time"
TAB = "\t"


@dataclass(slots=True)
class Rows:
    """The records of a piece with their times."""

    cells: Cells
    times: NDArray[np.int64]
    devices: pa.Array | None
    bad: dict[int, str]
    """The records that cannot be read, by position, with the reason."""
    unreadable: dict[int, str] = field(default_factory=dict)
    """Those of them with a value of the wrong type, with the heading of the column."""

    def good(self) -> pa.Array:
        """A filter for the records that can be read."""
        mask = np.ones(len(self.cells), np.bool_)
        mask[list(self.bad)] = False
        return pa.array(mask)


@dataclass(slots=True)
class CsvFile:
    """An `InputFile`."""

    path: Path
    options: ImportOptions
    zone: tzinfo
    precision: Precision = Precision.MS
    columns: Columns = field(init=False)
    types: dict[str, DataType] = field(default_factory=dict)
    _text: CsvText = field(init=False)
    _style: NumberStyle = field(init=False)
    _times: TimeReader = field(init=False)

    def __post_init__(self) -> None:
        self._text = CsvText(self.path, Dialect.of(self.path, tool=self.options.tool, encoding=self.options.encoding))
        self.columns = Columns.of(self.path, self._text.header, self.options)
        self._style = NumberStyle.of(self.options.no_value, comma=self._text.dialect.decimal_comma)
        self._times = TimeReader(self.zone, self.options.time_format, precision=self.precision)

    @property
    def size(self) -> int:
        return self.path.stat().st_size

    @property
    def form(self) -> str:
        separator = self._text.dialect.separator
        words = [] if separator == "," else [f"separated by {'tabs' if separator == TAB else repr(separator)}"]
        return ", ".join([*words, *([f"times in {self.zone}"] if self._times.is_local else [])])

    # -- the survey ----------------------------------------------------------------------------------------------------

    def survey(self, told: Callable[[int], None], *, skip_bad: bool) -> Survey:
        on_bad = _ignore_row if skip_bad else None
        self._learn_times()
        found = Survey()
        detected = {each: TypeDetector() for each in self.columns.measured}
        for piece in self._text.pieces(self._text.begin, self._text.begin_line, on_bad):
            rows = self._rows(self._text.cells(piece, on_bad))
            self._sort_out(rows, on_bad)
            good = rows.good()
            devices = None if rows.devices is None else rows.devices.filter(good)
            found.take(rows.times[good.to_numpy(zero_copy_only=False)], devices)
            for each, kind in detected.items():
                texts = rows.cells.columns[each.place]
                odd = kind.widen(texts, self._style)
                if odd is not None:
                    found.odd[each.heading] = rows.cells.record(odd)[0], str(texts[odd])
            told(piece.end)
        self._times.ascending = found.ascending
        found.types = {each.heading: kind.kind for each, kind in detected.items()}
        # The original's CSV tool writes a DOUBLE as 20.0.
        if not self.options.tool:
            found.fits_double = {each.heading for each, kind in detected.items() if kind.fits_double}
        return found

    def _learn_times(self) -> None:
        """Detect the form of times.

        The first one shows the unit of numbers. For dates such as 3/4/2024, later ones show whether the day comes
        first.
        """
        for piece in self._text.pieces(self._text.begin, self._text.begin_line, _ignore_row):
            texts = self._time_texts(self._text.cells(piece, _ignore_row))
            first = next((str(text).strip() for text in texts if str(text).strip()), None)
            if first is None:
                continue
            self._times.form = self._times.form or unit_of(first)
            if self._times.form or not may_begin_with_month(first):
                return
            self._times.day_first = day_comes_first(texts)
            if self._times.day_first is not None:
                return

    def memory(self) -> dict[str, Any]:
        return {"form": self._times.form, "day_first": self._times.day_first, "ascending": self._times.ascending}

    def remember(self, memory: Mapping[str, Any]) -> None:
        self._times = TimeReader(self.zone, precision=self.precision, **memory)

    # -- reading -------------------------------------------------------------------------------------------------------

    def parts(self, begin: Place | None, on_bad: BadRow | None) -> Iterator[Part]:
        offset, line = begin or (self._text.begin, self._text.begin_line)
        for piece in self._text.pieces(offset, line, on_bad):
            rows = self._rows(self._text.cells(piece, on_bad))
            yield Part(self._table(rows, on_bad), (piece.end, piece.next_line), piece.end)

    def _table(self, rows: Rows, on_bad: BadRow | None) -> pa.Table:
        columns: dict[str, pa.Array] = {TIME: pa.array(rows.times)}
        if self.columns.device is not None:
            columns[self._text.header[self.columns.device]] = rows.devices
        for each in self.columns.measured:
            kind, texts = self.types[each.heading], rows.cells.columns[each.place]
            if each.is_blob:
                columns[each.name], wrong = from_digits(texts)
                for row in np.flatnonzero(wrong).tolist():
                    text = str(texts[row])[:60]
                    rows.bad.setdefault(row, f"column '{each.heading}': '{text}' is not of type BLOB, such as 0x0aff")
                continue
            if self.options.tool and kind is DataType.TEXT:
                columns[each.name] = pc.if_else(pc.equal(texts, ""), None, unquoted(texts))
                continue
            columns[each.name], bad = values_of(texts, kind, self._style)
            for row in () if bad is None else np.flatnonzero(bad).tolist():
                if row not in rows.bad:
                    rows.bad[row] = f"column '{each.heading}': '{str(texts[row])[:60]}' is not of type {kind.name}"
                    rows.unreadable[row] = each.heading
        self._sort_out(rows, on_bad)
        table = pa.table(columns)
        return table.filter(rows.good()) if rows.bad else table

    def _rows(self, cells: Cells) -> Rows:
        texts = self._time_texts(cells)
        devices = None if self.columns.device is None else pc.utf8_trim_whitespace(cells.columns[self.columns.device])
        times, is_bad = self._times.read(texts, devices)
        bad = {row: self._time_fault(str(texts[row]).strip()) for row in np.flatnonzero(is_bad).tolist()}
        if devices is not None:
            faults = {name: fault for name in devices.unique().to_pylist() if (fault := self._device_fault(name))}
            if faults:
                found = pc.is_in(devices, value_set=pa.array(list(faults))).to_numpy(zero_copy_only=False)
                bad.update({row: faults[str(devices[row])] for row in np.flatnonzero(found).tolist()})
        return Rows(cells, times, devices, bad)

    def _time_texts(self, cells: Cells) -> pa.Array:
        columns = [cells.columns[place] for place in self.columns.times]
        return columns[0] if len(columns) == 1 else pc.binary_join_element_wise(*columns, " ")

    def _time_fault(self, text: str) -> str:
        if not text:
            return NO_TIME
        heading = " ".join(self._text.header[place] for place in self.columns.times)
        is_undecided = self._times.day_first is None and not self._times.form and may_begin_with_month(text)
        return f"column '{heading}': '{text[:60]}' {DAY_OR_MONTH if is_undecided else not_a_time(self.precision)}"

    def _device_fault(self, name: str) -> str | None:
        if not name:
            return "it has no device"
        try:
            check_device(self.columns.device_path(name))
        except PathIllegal as error:
            return f"'{name[:60]}' cannot be the name of a device: {error.message}"
        return None

    def _sort_out(self, rows: Rows, on_bad: BadRow | None) -> None:
        """Pass the bad rows to `on_bad`, or raise `ValueRefused` for the first one."""
        for row in sorted(rows.bad):
            line, cells = rows.cells.record(row)
            if on_bad is None:
                message = f"{self.path}, line {line}, {rows.bad[row]}"
                raise UnreadableRow(message, rows.unreadable.get(row, ""))
            on_bad(line, cells, rows.bad[row])


def _ignore_row(line: int, cells: Sequence[str], reason: str) -> None:
    """Used in the first pass, because the second pass reports the bad rows."""

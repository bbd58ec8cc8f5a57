"""Cuts a CSV file in UTF-8 into pieces of whole records, and reads the cells of a piece as columns of strings."""

import codecs
import csv
import io
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from copy import copy
from dataclasses import replace
from functools import cache
from itertools import islice
from pathlib import Path
from typing import IO, TYPE_CHECKING, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv

from iotdb_cluster.apps.import_export.importer.cells.values import is_placeholder
from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.layout import IOTDB, Layout, shown
from iotdb_cluster.apps.import_export.importer.sources.containers import chunks_of
from iotdb_cluster.apps.import_export.importer.sources.header import Header
from iotdb_cluster.apps.import_export.importer.sources.line_cells import (
    COMMENT,
    IN_SINGLE_QUOTES,
    has_single_quote,
    joined_in_quotes,
)
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Batch, ignore_row
from iotdb_cluster.apps.import_export.importer.sources.text_file import is_utf_8, line_count
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.messages.wording import counted

if TYPE_CHECKING:
    from _csv import Reader

PIECE_BYTES = 2 * 1024 * 1024
RECORD_MAX_BYTES = 16 * 1024 * 1024
"""The maximum size of a record. A longer one probably has a quote that is never closed."""

csv.field_size_limit(2 * RECORD_MAX_BYTES)

TOO_LONG = f"has more than {RECORD_MAX_BYTES // 2**20} MB, which is the limit for a row; shorten or remove it"
NO_END = f"a text in quotes begins here and does not end (a row may have {RECORD_MAX_BYTES // 2**20} MB)"
_IN_SINGLE_QUOTES = f"^{IN_SINGLE_QUOTES.pattern}$"
_MARKED_EMPTY = 'x""'
_BARE_CELLS_MAX = 50
"""The most cells without quotes that are looked at in a piece of a column."""
_COLUMNS_AT_ONCE = 10_000
"""The most columns that Arrow converts in one call. Meanwhile, it needs 5 kB for each, however few rows there are."""

_QUOTE = ord('"')


class Section(NamedTuple):
    """A range of bytes in a file that holds whole records, with the number of its first line."""

    start: int
    end: int
    first_line: int


class CsvTable:
    """The records of a CSV file below its header, which are read in batches of string columns.

    It implements `Table`.
    """

    def __init__(
        self,
        path: Path,
        header: Header,
        layout: Layout,
        declared: Mapping[int, str],
        unit: str,
        sections: Sequence[Section] = (),
    ) -> None:
        """Prepare to read the given `sections`, or else everything from the first data line to the end of the file."""
        self._sections = sections or [
            Section(start_of_line(path, header.data_line), path.stat().st_size, layout.data_line)
        ]
        self.size = sum(section.end - section.start for section in self._sections)
        self.unit = unit
        self.declared = declared
        self._path = path
        self.header = header
        self._headings = layout.headings
        self._layout = layout
        self._joins_cells = False
        self._quoted_places: list[int] = []
        self.stray_quotes = _StrayQuotes(header.separator, has_quotes=layout.has_quotes, is_padded=header.is_padded)

    def find_single_quotes(self) -> None:
        """Find the columns whose cells all stand in single quotes, and read them without these from now on."""
        with self._path.open("rb") as file:
            if not any(has_single_quote(each.decode("latin-1"), self.header.separator) for each in chunks_of(file)):
                return
        self._joins_cells = True
        quoted, bare = Counter[int](), Counter[int]()
        for batch in self.batches(ignore_row):
            for place, cells in enumerate(batch.columns):
                is_quoted = pc.match_substring_regex(cells, _IN_SINGLE_QUOTES)
                others = cells.filter(pc.invert(is_quoted)).unique()[:_BARE_CELLS_MAX].to_pylist()
                quoted[place] += pc.sum(is_quoted, min_count=0).as_py()
                bare[place] += sum(not (is_placeholder(cell.strip()) or self._is_above(cell)) for cell in others)
        self._quoted_places = [place for place in quoted if quoted[place] and not bare[place]]

    def _is_above(self, cell: str) -> bool:
        """True for a cell of a comment or a repeated header."""
        return COMMENT.match(cell) is not None or any(cell.strip() in line for line in self.header.above)

    def divided(self, lines: Sequence[int]) -> list[CsvTable]:
        """Split the table into several tables, one beginning at each of these line numbers.

        All of them have the same columns. The table must have only one range of bytes.
        """
        (whole,) = self._sections
        starts = [whole.start]
        with self._path.open("rb") as file:
            file.seek(whole.start)
            sizes = map(len, iter(lambda: file.readline(RECORD_MAX_BYTES), b""))
            for before, line in zip([whole.first_line, *lines], lines, strict=False):
                starts.append(starts[-1] + sum(islice(sizes, line - before)))
        tables: list[CsvTable] = []
        for section in map(Section, starts, [*starts[1:], whole.end], [whole.first_line, *lines], strict=False):
            table = copy(self)
            table._sections, table.size = [section], section.end - section.start
            # Only the first table counts the lines above the first row.
            table.header = replace(self.header, fates=Counter()) if tables else self.header
            tables.append(table)
        return tables

    def batches(self, on_bad: BadRow) -> Iterator[Batch]:
        before_bytes = 0
        with self._path.open("rb") as file:
            for section in self._sections:
                yield from self._batches_of(file, section, before_bytes, on_bad)
                before_bytes += section.end - section.start

    def _batches_of(self, file: IO[bytes], section: Section, before_bytes: int, on_bad: BadRow) -> Iterator[Batch]:
        file.seek(section.start)
        # Each column of each piece has a fixed cost, so a wide table needs larger pieces.
        piece_bytes = PIECE_BYTES * min(1 + len(self._headings) // 2_000, RECORD_MAX_BYTES // 2**21)
        data, line, is_last = b"", section.first_line, False
        while data or not is_last:
            # A logger may append to the file. All passes must see the same rows.
            before = len(data)
            data += file.read(max(0, min(piece_bytes, section.end - file.tell())))
            is_last = len(data) == before or file.tell() >= section.end
            end = self._end_of_records(data, is_last=is_last)
            is_unclosed = end == 0 and bool(data) and (is_last or len(data) > RECORD_MAX_BYTES)
            # Skip only the line with the opening quote.
            end = (data.find(b"\n") + 1 or len(data)) if is_unclosed else end
            piece, data = data[:end], data[end:]
            if is_unclosed and len(piece) > RECORD_MAX_BYTES:
                # The rest of the line must not pass for a row.
                raise MalformedInput(f"{self._layout.file}, {self.unit} {line}: {TOO_LONG}")
            if is_unclosed:
                on_bad(line, [piece.decode(errors="replace").rstrip("\r\n")], NO_END)
            elif piece:
                yield self._batch(piece, line, before_bytes + file.tell() - section.start - len(data), on_bad)
            line += line_count(piece)

    def _batch(self, piece: bytes, line: int, done: int, on_bad: BadRow) -> Batch:
        columns = self._regular_columns(piece)
        good: list[tuple[int, list[str]]] = []
        records = cache(lambda: good or list(self._records(piece, line, ignore_row)))
        bad: list[Sequence[str]] = []

        def report(number: int, cells: Sequence[str], reason: str) -> None:
            bad.append(cells)
            on_bad(number, cells, reason)

        if columns is None:
            good += self._records(piece, line, report)
            columns = [pa.array([row[at] or None for _, row in good], pa.string()) for at in range(len(self._headings))]
        fates = _lines_without_record(piece, columns, bad)
        if self.unit != "line":
            del fates[Fate.CONTINUED]
        if self.header.is_padded:
            columns = [pc.if_else(pc.equal(each, ""), None, each) for each in map(pc.utf8_trim_whitespace, columns)]
        for place in self._quoted_places:
            cells = pc.replace_substring_regex(columns[place], rf"{_IN_SINGLE_QUOTES}|^\s*(?:NULL|null)\s*$", r"\1")
            columns[place] = pc.if_else(pc.equal(cells, ""), None, pc.replace_substring(cells, "''", "'"))
        for place, default in self.header.defaults.items():
            columns[place] = columns[place].fill_null(default)
        marked = self._marked_columns(piece, line, [number for number, _ in good])
        with_empty_strings = marked and [
            pc.coalesce(cells, pc.if_else(pc.equal(marks, _MARKED_EMPTY), "", None))
            for cells, marks in zip(columns, marked, strict=True)
        ]
        return Batch(columns, done, lambda row: records()[row], fates, with_empty_strings)

    def _marked_columns(self, piece: bytes, line: int, irregular_rows: Sequence[int]) -> list[pa.Array] | None:
        """Read a piece again, with `_MARKED_EMPTY` for each empty string. Returns None if it has no such string.

        The `csv` module cannot tell `""` from an empty cell. A letter before the quotes fills such a cell, and changes
        no other cell's borders. `irregular_rows` has the lines of the rows, if the slower reader has found them.
        """
        if not self._layout.has_empty_strings:
            return None
        borders = re.escape(f"{self.header.separator}\r\n").encode()
        marked, count = re.subn(rb'""(?<![^%b]"")(?![^%b])' % (borders, borders), _MARKED_EMPTY.encode(), piece)
        if not count or not irregular_rows:
            return self._regular_columns(marked) if count else None
        found, gaps = dict(self._records(marked, line, ignore_row)), [""] * len(self._headings)
        return [pa.array(cells) for cells in zip(*(found.get(number, gaps) for number in irregular_rows), strict=True)]

    def _regular_columns(self, piece: bytes) -> list[pa.Array] | None:
        """Read a piece of the file quickly with Arrow.

        Returns None if a record needs the slower reader, for example because of a stray quote or a wrong number of
        cells.
        """
        if (self.header.is_padded and b' "' in piece) or self.stray_quotes.are_in(piece):
            return None
        names = [str(number) for number in range(len(self._headings))]
        try:
            return [
                column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
                for start in range(0, len(names), _COLUMNS_AT_ONCE)
                for column in self._parse(piece, names, names[start : start + _COLUMNS_AT_ONCE]).columns
            ]
        except pa.ArrowInvalid:
            return None

    def _parse(self, piece: bytes, names: list[str], wanted: list[str]) -> pa.Table:
        return pa.csv.read_csv(
            pa.py_buffer(piece),
            pa.csv.ReadOptions(use_threads=False, block_size=len(piece) + 1, column_names=names),
            pa.csv.ParseOptions(
                delimiter=self.header.separator,
                quote_char='"' if self._layout.has_quotes else False,
                newlines_in_values=self._layout.has_quotes,
            ),
            pa.csv.ConvertOptions(
                column_types=dict.fromkeys(wanted, pa.string()),
                include_columns=wanted,
                null_values=[""],
                strings_can_be_null=True,
            ),
        )

    def _records(self, piece: bytes, first_line: int, on_bad: BadRow) -> Iterator[tuple[int, list[str]]]:
        """Yield each good record with its first line, and pass the others to `on_bad`.

        Separators may be added or missing after the last named column.
        """
        lines = list(io.StringIO(piece.decode("utf-8", "surrogateescape"), newline=""))
        reader = self._reader_of(lines)
        has_stray_quotes = self.stray_quotes.are_in(piece)
        width, line = len(self._headings), first_line
        for found in reader:
            cells = (
                joined_in_quotes(found, self.header.separator) if self._joins_cells and len(found) > width else found
            )
            text = "".join(lines[line - first_line : reader.line_num]).rstrip("\r\n") if has_stray_quotes else ""
            if text and (fault := self._fault_of_quotes(text)):
                # The reader has dropped some of the quotes, so the row is given as the file has it.
                on_bad(line, text.split(self.header.separator), fault)
            elif any(cell.strip() for cell in cells[width:]) or (cells and any(self._headings[len(cells) :])):
                on_bad(line, cells, f"{counted(len(cells), 'cell')}, but {counted(width, 'column')}")
            elif not is_utf_8("".join(cells)):
                heading, cell = next(each for each in zip(self._headings, cells, strict=False) if not is_utf_8(each[1]))
                on_bad(line, cells, f"column '{heading}': '{shown(cell)}' is not UTF-8; --encoding names another one")
            elif cells:
                yield line, cells if len(cells) == width else [*cells, *[""] * width][:width]
            line = first_line + reader.line_num

    def _reader_of(self, lines: Sequence[str]) -> Reader:
        return csv.reader(
            lines,
            delimiter=self.header.separator,
            quotechar='"' if self._layout.has_quotes else None,
            skipinitialspace=self.header.is_padded,
        )

    def _fault_of_quotes(self, record: str) -> str:
        """Describe the first stray quote of a record, or return "" if there is none.

        A stray quote in a skipped column is harmless, unless it has swallowed a line.
        """
        for cell in self.stray_quotes.cells_in(record):
            place = len(next(self._reader_of([record[: cell.start()] + "x"]))) - 1
            skipped = [self._layout.place_of(name, "--skip-column") for name in self._layout.skip_columns]
            if place in skipped and "\n" not in cell[0]:
                continue
            heading = self._headings[place] if place < len(self._headings) else ""
            fault = f"column '{shown(heading) or place + 1}': {shown(cell[0])} does not end with its closing quote"
            if not self._layout.has_quotes:
                return fault
            return f"{fault}. Double each quote inside a string, or pass --form {IOTDB} for an export of IoTDB"
        return ""

    def _end_of_records(self, data: bytes, *, is_last: bool) -> int:
        """Find the position at which the last whole record ends, or 0 if there is none."""
        end = len(data) if is_last else data.rfind(b"\n") + 1
        if not self._layout.has_quotes or data.count(b'"', 0, end) % 2 == 0:
            return end
        # Either the last line ends inside a quoted text, or a text contains a single quote as a plain character.
        lines = io.TextIOWrapper(io.BytesIO(data[:end]), encoding="latin-1", newline="")
        taken = whole = 0
        is_exhausted = False

        def counted_lines() -> Iterator[str]:
            nonlocal taken, is_exhausted
            for line in lines:
                taken += len(line)
                yield line
            is_exhausted = True

        for _ in csv.reader(counted_lines(), delimiter=self.header.separator):
            # The reader asks for a line beyond the last one only if a record is still open.
            if not is_exhausted:
                whole = taken
        return whole


def start_of_line(path: Path, number: int) -> int:
    with path.open("rb") as file:
        if file.read(len(codecs.BOM_UTF8)) != codecs.BOM_UTF8:
            file.seek(0)
        for _ in range(number - 1):
            file.readline(RECORD_MAX_BYTES)
        return file.tell()


def _lines_without_record(piece: bytes, columns: Sequence[pa.Array], bad: Sequence[Sequence[str]]) -> Fates:
    """Count the lines in a piece of the file that begin no record: blank ones, and those inside a quoted string."""
    others = line_count(piece) - len(columns[0]) - len(bad)
    if others <= 0:
        return Counter()
    continued = 0
    if b'"' in piece:
        continued += sum(pc.sum(pc.count_substring(column, "\n"), min_count=0).as_py() for column in columns)
        continued += sum(cell.count("\n") for cells in bad for cell in cells)
    return Counter({Fate.CONTINUED: continued, Fate.BLANK: others - continued})


class _StrayQuotes:
    """Finds the cells with stray quotes in the records of one file.

    With `has_quotes`, a string in quotes may contain separators and line breaks, and doubles its own quotes.

    Such a cell begins with a quote, but does not end with its closing quote. Readers of CSV accept `"3/4" pipe"`, and
    silently drop some of its quotes. After a stray quote they may also take the following rows for a part of the cell.
    """

    def __init__(self, separator: str, *, has_quotes: bool, is_padded: bool) -> None:
        self._has_quotes = has_quotes
        self._is_border = np.zeros(256, np.bool_)
        self._is_border[list(f'{separator}\r\n"'.encode())] = True
        ends = rf"{re.escape(separator)}\r\n"
        blanks = "[ ]*+" if separator == "\t" else r"[ \t]*+"
        opening = rf'(?<![^{ends}]) *+"' if is_padded else rf'"(?<![^{ends}]")'
        if has_quotes:
            self._cell = re.compile(rf'{opening}(?>(?:[^"]++|"")*)"(?P<stray>{blanks}[^{ends}]++)?')
        else:
            self._cell = re.compile(rf'{opening}(?![^{ends}]*"{blanks}(?![^{ends}]))(?P<stray>[^{ends}]*+)')

    def cells_in(self, text: str) -> list[re.Match[str]]:
        return [cell for cell in self._cell.finditer(text) if cell["stray"] is not None]

    def are_in(self, records: bytes) -> bool:
        if b'"' not in records or (self._has_quotes and self._are_all_at_borders(records)):
            return False
        return bool(self.cells_in(records.decode("latin-1")))

    def _are_all_at_borders(self, records: bytes) -> bool:
        """True if every quote opens or closes a cell, or is doubled. This is the fast check for ordinary files."""
        data = np.frombuffer(b"\n" + records + b"\n", np.uint8)
        quotes = np.flatnonzero(data == _QUOTE)
        return bool(self._is_border[data[quotes[::2] - 1]].all() and self._is_border[data[quotes[1::2] + 1]].all())

"""Converts a sheet of an Excel workbook to CSV.

A workbook is a zip archive of XML parts (ECMA-376). openpyxl builds trees of them and makes up each missing row, so a
small file could take gigabytes. Only its rules for dates are used here.
"""

import posixpath
import zipfile
from collections.abc import Iterable, Iterator
from datetime import datetime, time, timedelta
from itertools import islice, repeat
from pathlib import Path
from typing import NamedTuple
from xml.parsers.expat import ExpatError

from iotdb_cluster.apps.import_export.importer.layout import listed, printable
from iotdb_cluster.apps.import_export.importer.sources.as_csv import csv_chunks
from iotdb_cluster.apps.import_export.importer.sources.containers import DAMAGE, WORKBOOK_PART, Input, Spool
from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES
from iotdb_cluster.apps.import_export.importer.sources.xml_elements import Element, XmlLimitExceeded, elements_of
from iotdb_cluster.errors import MalformedInput, ValueRefused

ROWS_MAX_COUNT = 1_048_576
COLUMNS_MAX_COUNT = 16_384
"""The most rows and columns that a sheet of Excel can have."""
WIDTH_ROWS = 1_000
"""The number of rows at the top of a sheet whose widest one gives the number of columns."""

TABLES_BASE_BYTES = 32 * 1024 * 1024
TABLES_BYTES_PER_FILE_BYTE = 100
"""The shared strings, styles and sheet names stay in memory.

They may take `TABLES_BASE_BYTES` plus this multiple of the file's size.
"""
_ENTRY_BYTES = 64
"""The memory that Python needs for a shared string, a style or a sheet name, besides its characters."""
_FORMAT_MAX_CHARACTERS = 255
"""Excel allows no longer number format."""
_RELATIONS_PART = "xl/_rels/workbook.xml.rels"


class Row(NamedTuple):
    """A row that has a value."""

    number: int
    cells: dict[int, str]
    """The text of each cell by its column, counted from 0. Empty cells are left out."""


def sheet_as_csv(file: Input, sheet: str, spool: Spool) -> tuple[Path, str]:
    """Convert the given sheet, or the only one with several columns. Returns the new file and the name of the sheet."""
    try:
        with zipfile.ZipFile(file.path) as archive:
            book = _Workbook(archive, file.path.stat().st_size)
            sheet = _chosen_sheet(book, sheet, file.name)
            width = max(max(row.cells) + 1 for row in islice(book.rows(sheet), WIDTH_ROWS))
            return spool.write(csv_chunks(_csv_rows(book.rows(sheet), width), spool, file.name)), sheet
    except XmlLimitExceeded as error:
        raise ValueRefused(f"{file.name}: is a workbook that {error}; save the sheet as CSV") from error
    except (*DAMAGE, ExpatError, LookupError) as error:
        raise MalformedInput(f"{file.name}: is a damaged workbook: {printable(str(error)[:200])}") from error


def _chosen_sheet(book: "_Workbook", sheet: str, file_name: str) -> str:
    if sheet in book.sheets and book.has_table(sheet):
        return sheet
    with_table = [each for each in book.sheets if book.has_table(each)]
    if not sheet and len(with_table) == 1:
        return with_table[0]
    found = f"one of {listed(with_table)}" if with_table else "but none has a table"
    raise ValueRefused(f"{file_name}: pass the sheet to import with --sheet, {found}")


def _csv_rows(rows: Iterable[Row], width: int) -> Iterator[list[str]]:
    """Yield the cells of each row.

    An empty row before the last value becomes an empty line, so that messages have the row numbers of Excel.
    """
    last_number = 0
    for row in rows:
        yield from repeat([], row.number - last_number - 1)
        cells = [""] * max(width, max(row.cells) + 1)
        for column, text in row.cells.items():
            cells[column] = text
        yield cells
        last_number = row.number


class _Workbook:
    """Reads the sheets of a workbook row by row, with the strings and styles that all sheets share."""

    def __init__(self, archive: zipfile.ZipFile, file_bytes: int) -> None:
        self._archive = archive
        self._tables_max_bytes = TABLES_BASE_BYTES + TABLES_BYTES_PER_FILE_BYTE * file_bytes
        self._tables_bytes = 0
        self._counts_from_1904 = False
        self._strings: list[str] = []
        self._cell_types: dict[int, type[datetime | timedelta]] = {}
        """The type that a number stands for, by the number of the cell's style.

        It has only the styles that show times.
        """
        self.sheets: dict[str, str] = {}
        """The path of each worksheet's XML file in the zip archive, by the name of the sheet."""

        worksheets: dict[str, str] = {}
        for key, (kind, part) in self._relations().items():
            if kind == "worksheet":
                worksheets[key] = part
            elif kind == "sharedStrings" and not self._strings:
                self._read_strings(part)
            elif kind == "styles" and not self._cell_types:
                self._read_styles(part)
        self._read_sheet_names(worksheets)

    def has_table(self, sheet: str) -> bool:
        return any(len(row.cells) > 1 for row in self.rows(sheet))

    def rows(self, sheet: str) -> Iterator[Row]:
        number, column, characters = 0, -1, 0
        cells: dict[int, str] = {}
        content = ""
        for element in self._elements(self.sheets[sheet]):
            if element.name == "v" or _is_text_run(element):
                content += element.text
                characters += len(element.text)
            elif element.name == "c":
                column = _column_of(element, column)
                if text := content and self._cell_text(element, content):
                    cells[column] = text
                    characters += len(text) - len(content)
                content = ""
            elif element.name == "row":
                number = _row_number_of(element, number)
                if cells:
                    yield Row(number, cells)
                column, characters, cells = -1, 0, {}
            if characters > RECORD_MAX_BYTES:
                raise XmlLimitExceeded(f"has a row of more than {RECORD_MAX_BYTES >> 20} MB")

    def _cell_text(self, cell: Element, content: str) -> str:
        kind = cell.attributes.get("t", "n")
        if kind == "n":
            is_whole = not ("." in content or "E" in content or "e" in content)
            number = int(content) if is_whole else float(content)
            shown_as = self._cell_types.get(int(cell.attributes.get("s") or 0))
            return str(number) if shown_as is None else self._serial_text(number, shown_as)
        if kind == "s":
            if not 0 <= int(content) < len(self._strings):
                raise ValueError(f"a cell has the shared string {content}, but there are {len(self._strings)}")
            return self._strings[int(content)]
        if kind == "b":
            return str(bool(int(content)))
        if kind == "d":
            from openpyxl.utils.datetime import from_ISO8601

            return _time_text(from_ISO8601(content))
        return content

    def _serial_text(self, days: float, shown_as: type[datetime | timedelta]) -> str:
        from openpyxl.utils.datetime import MAC_EPOCH, WINDOWS_EPOCH, from_excel

        epoch = MAC_EPOCH if self._counts_from_1904 else WINDOWS_EPOCH
        try:
            return _time_text(from_excel(days, epoch, timedelta=shown_as is timedelta))
        except (OverflowError, ValueError):
            return "#VALUE!"

    def _relations(self) -> dict[str, tuple[str, str]]:
        """Return the type and path of each file in the zip archive that the workbook refers to, by relationship id.

        A part counts only once, because reading it again would not count against the limit on unpacked bytes.
        """
        found: dict[str, tuple[str, str]] = {}
        unused_parts = set(self._archive.namelist())
        for element in self._elements(_RELATIONS_PART):
            target = posixpath.join("xl", element.attributes.get("Target", ""))
            part = posixpath.normpath(target).lstrip("/")
            if element.name == "Relationship" and part in unused_parts:
                unused_parts.remove(part)
                kind = element.attributes["Type"].rpartition("/")[2]
                found[self._kept(element.attributes["Id"])] = self._kept(kind), part
        return found

    def _read_sheet_names(self, worksheets: dict[str, str]) -> None:
        for element in self._elements(WORKBOOK_PART):
            if element.name == "workbookPr" and element.parent == "workbook":
                self._counts_from_1904 = element.attributes.get("date1904") in ("1", "true")
            elif element.name == "sheet":
                key = next((value for name, value in element.attributes.items() if name.endswith(":id")), "")
                if key in worksheets:
                    self.sheets[self._kept(element.attributes["name"])] = worksheets.pop(key)

    def _read_strings(self, part: str) -> None:
        runs: list[str] = []
        for element in self._elements(part):
            if _is_text_run(element):
                runs.append(self._kept(element.text))
            elif element.name == "si":
                # Excel writes `_x005F_` for an underscore that could be mistaken for the start of an escape.
                self._strings.append(("".join(runs) if runs else self._kept("")).replace("_x005F_", "_"))
                runs.clear()

    def _read_styles(self, part: str) -> None:
        from openpyxl.styles.numbers import BUILTIN_FORMATS  # The import takes a quarter of a second.

        types_by_format = {str(number): _type_shown_by(code) for number, code in BUILTIN_FORMATS.items()}
        formats: list[str] = []
        for element in self._elements(part):
            format_key = element.attributes.get("numFmtId", "0")
            if element.name == "numFmt" and element.parent == "numFmts":
                types_by_format[self._kept(format_key)] = _type_shown_by(element.attributes.get("formatCode", ""))
            elif element.name == "xf" and element.parent == "cellXfs":
                formats.append(self._kept(format_key))
        self._cell_types = {style: kind for style, key in enumerate(formats) if (kind := types_by_format.get(key))}

    def _kept(self, text: str) -> str:
        """Count a string that stays in memory against the limit, and return it."""
        self._tables_bytes += _ENTRY_BYTES + len(text)
        if self._tables_bytes > self._tables_max_bytes:
            raise XmlLimitExceeded(
                f"has more than {self._tables_max_bytes >> 20} MB of strings and styles, the limit for its size"
            )
        return text

    def _elements(self, part: str) -> Iterator[Element]:
        # The standard allows no other methods, and `zipfile` unpacks the others without a bound.
        if self._archive.getinfo(part).compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
            raise ValueError(f"{part} is compressed by another method than Deflate")
        with self._archive.open(part) as stream:
            yield from elements_of(stream)


def _is_text_run(element: Element) -> bool:
    """True for a piece of a string. Strings may also have a guide to their pronunciation, which is left out."""
    return element.name == "t" and element.parent != "rPh"


def _row_number_of(row: Element, previous: int) -> int:
    """Return the number of a row. A row without a number, or with one out of order, follows the previous row."""
    number = max(float(row.attributes.get("r", 0)), previous + 1)
    if number > ROWS_MAX_COUNT:
        raise XmlLimitExceeded(f"has more than the {ROWS_MAX_COUNT:,} rows of Excel")
    return int(number)


def _column_of(cell: Element, previous: int) -> int:
    """Return the column of a cell with a reference such as `AB12`. A cell without one follows the previous cell."""
    column = previous + 1
    if letters := cell.attributes.get("r", "").rstrip("0123456789"):
        column = -1
        for letter in letters.upper().replace("$", "")[:4]:
            if not "A" <= letter <= "Z":
                raise ValueError(f"{cell.attributes['r']} is not the name of a cell")
            column = 26 * (column + 1) + ord(letter) - ord("A")
    if not 0 <= column < COLUMNS_MAX_COUNT:
        raise XmlLimitExceeded(f"has a cell outside the {COLUMNS_MAX_COUNT:,} columns of Excel")
    return column


def _type_shown_by(number_format: str) -> type[datetime | timedelta] | None:
    from openpyxl.styles.numbers import is_date_format, is_timedelta_format

    code = number_format[:_FORMAT_MAX_CHARACTERS]
    if not is_date_format(code):
        return None
    return timedelta if is_timedelta_format(code) else datetime


def _time_text(value: object) -> str:
    if isinstance(value, timedelta) and timedelta() <= value <= timedelta(days=1):
        return "24:00:00" if value.days else str(value)
    if isinstance(value, datetime):
        return value.isoformat(" ") if value.time() != time() else value.date().isoformat()
    return str(value)

"""Converts a sheet of an Excel workbook to CSV, so that its layout is found like that of a CSV file."""

import csv
import io
import warnings
from collections.abc import Iterator
from datetime import datetime, time, timedelta
from itertools import chain, islice
from pathlib import Path
from typing import Any
from xml.sax import SAXException

from iotdb_cluster.apps.import_export.importer.layout import listed, printable
from iotdb_cluster.apps.import_export.importer.sources.containers import CHUNK_BYTES, DAMAGE, Input, Spool
from iotdb_cluster.apps.import_export.importer.sources.line_cells import trimmed
from iotdb_cluster.apps.import_export.importer.sources.memory_limit import limited_memory
from iotdb_cluster.apps.import_export.importer.sources.strict_workbook import is_strict, write_ordinary_copy
from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.types.relations import check_table_size

ROWS_MAX_COUNT = 1_048_576
"""The most rows that a sheet of Excel can have. openpyxl makes up each missing row, however far the next one is."""
WIDTH_ROWS = 1_000
"""The number of rows at the top of a sheet whose widest one gives the number of columns."""


def sheet_as_csv(file: Input, sheet: str, spool: Spool, *, is_list: bool = False) -> tuple[Path, str]:
    """Convert the given sheet, or the only one with several columns. Returns the new file and the name of the sheet.

    A list, which becomes a table without time, may have a single column. It is refused early if it is far too long.
    """
    import openpyxl  # The import takes a quarter of a second.

    with limited_memory(file.name, "save the sheet as CSV"), warnings.catch_warnings():
        # openpyxl warns of the styles and extensions that it would lose if it saved the workbook.
        warnings.simplefilter("ignore", UserWarning)
        try:
            path = file.path
            if is_strict(path):
                path = spool.new_path()
                write_ordinary_copy(file.path, path, _text_of)
            with path.open("rb") as stream:
                book = openpyxl.load_workbook(stream, read_only=True, data_only=True, keep_links=False)
                sheet = _chosen_sheet({each.title: each for each in book.worksheets}, sheet, file.name, is_list)
                return spool.unpack(file.name, _csv_chunks(book[sheet], is_list)), sheet
        except (*DAMAGE, SyntaxError, SAXException, LookupError, TypeError, AttributeError, OSError) as error:
            if isinstance(error, OSError) and error.errno is not None:
                raise
            # openpyxl wraps some errors in one that only refers to its cause.
            cause = printable(str(error.__cause__ or error)[:200])
            raise MalformedInput(f"{file.name}: is a damaged workbook: {cause}. Save it again, or as CSV") from error


def _chosen_sheet(sheets: dict[str, Any], name: str, file_name: str, is_list: bool) -> str:
    def has_table(title: str) -> bool:
        return any(sum(map(bool, row)) >= (1 if is_list else 2) for row in _rows_of(sheets[title]))

    if name in sheets and has_table(name):
        return name
    with_table = list(filter(has_table, sheets))
    if not name and len(with_table) == 1:
        return with_table[0]
    if not with_table and is_list:
        raise ValueRefused(f"{file_name}: all sheets are empty")
    if not with_table:
        raise ValueRefused(f"{file_name}: no sheet has a row with two cells, for the time and at least one series")
    raise ValueRefused(f"{file_name}: pass the sheet to import with --sheet, one of {listed(with_table)}")


def _rows_of(sheet: Any) -> Iterator[tuple[str, ...]]:
    """Yield the cells of each row as strings, up to its last value."""
    sheet.reset_dimensions()  # Some programs declare a size that is too small, which would cut the table.
    for number, row in enumerate(sheet.iter_rows(values_only=True), 1):
        if number > ROWS_MAX_COUNT:
            raise ValueError(f"it has more than the {ROWS_MAX_COUNT:,} rows of Excel")
        yield trimmed(list(map(_text_of, row))) if row else ()


def _csv_chunks(sheet: Any, is_list: bool) -> Iterator[bytes]:
    """Yield a sheet as CSV. An empty row before the last value is an empty line, so that lines have Excel's numbers."""
    rows = ((number, row) for number, row in enumerate(_rows_of(sheet), 1) if row)
    top = list(islice(rows, WIDTH_ROWS))
    width = max(len(row) for _, row in top)
    out = io.StringIO()
    writer, last_number = csv.writer(out), 0
    for below_top, (number, row) in enumerate(chain(top, rows), -WIDTH_ROWS):
        if is_list:
            check_table_size(below_top, 0)
        out.write("\n" * (number - last_number - 1))
        writer.writerow([*row, *[""] * (width - len(row))])
        last_number = number
        if out.tell() > CHUNK_BYTES:
            yield out.getvalue().encode()
            out.seek(0)
            out.truncate()
    yield out.getvalue().encode()


def _text_of(value: object) -> str:
    if isinstance(value, timedelta) and value == timedelta(days=1):
        return "24:00:00"
    if isinstance(value, datetime):
        return value.isoformat(" ") if value.time() != time() else value.date().isoformat()
    return "" if value is None else str(value)

"""Finds rows of data among the lines above a table.

Such a line must never be silently skipped as preamble, however few values it has.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

from iotdb_cluster.apps.import_export.importer.sources.line_cells import (
    COMMENT,
    DATE,
    NUMBER,
    SEPARATORS,
    Line,
    TooWide,
    data_count,
    lines_of,
    trimmed,
)
from iotdb_cluster.apps.import_export.importer.times.time_columns import is_time_name

_TIMESTAMP_DIGITS_MIN = 8


def first_row_above(
    above: Sequence[str], separator: str, headings: Sequence[str], row: Sequence[str], anchor: int, *, quotes: bool
) -> int:
    """Find the number of the first line that reads as a row; 0 for none.

    `row` has the cells of a row of the table, and `anchor` is the position of its date, or else of a number.
    """
    if not row:
        return 0
    lines = lines_of(above, separator, quotes=quotes)
    numbers = [line.number for line in lines if _has_form_of(line.cells, row, anchor)]
    for other in {separator, *SEPARATORS}:
        # A line that is too wide for a table has another separator.
        with suppress(TooWide):
            numbers += _rows_below_names(list(lines_of(above, other, quotes=quotes)), headings)
    return min(numbers, default=0)


def _has_form_of(cells: Sequence[str], row: Sequence[str], anchor: int) -> bool:
    """Tell whether a line looks like `row`: it has a value, and a timestamp of the same form in column `anchor`.

    If `row` has a small number there instead of a timestamp, all cells of the line must have the form of those in
    `row`, and not all may be whole numbers.
    """
    if len(cells) <= anchor or COMMENT.match(cells[0]) or _form_of(cells[anchor]) != _form_of(row[anchor]):
        return False
    if not data_count([cells[anchor]]):
        return False
    if not _is_timestamp(row[anchor]):
        # Any setting may be a small number, so all cells must agree. Whole numbers may count the channels.
        is_alike = list(map(_form_of, cells)) == list(map(_form_of, row))
        return is_alike and data_count(cells) == data_count(row) and not all(map(str.isdecimal, cells))
    # A setting such as `Start,2024-03-14` has only a label beside its time.
    has_label = cells[0] != "" and not data_count(cells[:1])
    if has_label and data_count(row[:1]):
        return False
    return _is_timestamp(cells[anchor]) and any(cell and not _is_timestamp(cell) for cell in cells[has_label:])


def _rows_below_names(lines: Sequence[Line], headings: Sequence[str]) -> Iterator[int]:
    """Yield the numbers of the lines that are rows of an earlier table.

    Such a row has a timestamp below the heading of a time, or follows a copy of `headings`.
    """
    time_places: list[int] = []
    has_same_names = False
    for line in lines:
        if len(line.cells) < 2:
            continue
        if not data_count(line.cells):
            if places := [place for place, cell in enumerate(line.cells) if is_time_name(cell.lstrip("# "))]:
                time_places = places
            has_same_names |= trimmed(line.cells) == trimmed(headings)
        elif not COMMENT.match(line.cells[0]):
            has_time = any(_is_timestamp(line.cells[place]) for place in time_places if place < len(line.cells))
            if has_time or (has_same_names and NUMBER.fullmatch(line.cells[0])):
                yield line.number


def _is_timestamp(cell: str) -> bool:
    whole = cell.partition(".")[0]
    return DATE.fullmatch(cell) is not None or (whole.isdecimal() and len(whole) >= _TIMESTAMP_DIGITS_MIN)


def _form_of(cell: str) -> str:
    """Reduce a cell to its punctuation. Many programs leave out a fraction of a second that is zero."""
    return re.sub(r"\w+", "0", re.sub(r"(?<=:\d\d)[.,]\d+", "", cell))

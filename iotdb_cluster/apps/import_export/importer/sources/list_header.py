"""Finds the separator and the headings of a list, which is a file that is stored as a table without time.

The rows of a list need not have a date or a number, by which `header.py` tells rows from other lines. So the rule here
is plain: the first line has the headings, unless it is a title or a comment, and each line below them is a row.
"""

from collections import Counter
from collections.abc import Sequence

from iotdb_cluster.apps.import_export.importer.layout import Layout, listed
from iotdb_cluster.apps.import_export.importer.sources.header import Header
from iotdb_cluster.apps.import_export.importer.sources.line_cells import (
    COMMENT,
    DATE,
    NUMBER,
    SEPARATORS,
    Line,
    TooWide,
    lines_of,
)
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.relations import COLUMNS_MAX_COUNT


def find_list_header(head: Sequence[str], layout: Layout) -> Header:
    """Find the header in the first lines of a file. Raises `ValueRefused` if there are no headings, and no --names."""
    try:
        by_separator = {mark: list(lines_of(head, mark, quotes=True)) for mark in layout.separator or SEPARATORS}
    except TooWide:
        raise ValueRefused(f"{layout.file}: has more than the {COLUMNS_MAX_COUNT:,} columns of a table") from None
    separator = max(by_separator, key=lambda mark: _regularity(by_separator[mark]))
    lines = by_separator[separator]
    width = _usual_width(lines)
    if layout.header_line:
        table = [line for line in lines if line.number >= layout.header_line]
    else:
        table = lines[next((at for at, line in enumerate(lines) if not _is_title(line, width)), 0) :]
    if not table or layout.header_line not in (0, table[0].number):
        where = f"line {layout.header_line}" if layout.header_line else "the file"
        raise ValueRefused(f"{layout.file}: {where} is empty, but should have the names of the columns")
    first = table[0]
    if above := len(lines) - len(table):
        layout.notes.append(f"{counted(above, 'line')} above line {first.number} left out")
    if layout.header_line or _has_headings(table, layout):
        return Header(separator, first.number, first.cells, first.last_number + 1, is_padded=first.is_padded)
    return Header(separator, 0, [""] * len(first.cells), first.number, is_padded=first.is_padded)


def _usual_width(lines: Sequence[Line]) -> int:
    counts = Counter(len(line.cells) for line in lines)
    return max(counts, key=lambda width: (counts[width], width), default=0)


def _regularity(lines: Sequence[Line]) -> tuple[int, int]:
    """Return how many lines a separator divides into the same number of cells, and that number."""
    width = _usual_width(lines)
    return sum(len(line.cells) == width > 1 for line in lines), width


def _is_title(line: Line, width: int) -> bool:
    has_one_cell = sum(map(bool, line.cells)) == 1
    if len(line.cells) != width:
        return has_one_cell or COMMENT.match(line.cells[0]) is not None
    # One of two headings may be missing, as above the row numbers of pandas.
    return has_one_cell and (width > 2 or line.cells[0] == "sep=")


def _has_headings(table: Sequence[Line], layout: Layout) -> bool:
    """Tell whether the first line has headings. With --names, it counts as a row unless its content rules that out."""
    first = table[0].cells
    second = table[1].cells if table[1:] else ()
    if any(name and not _is_data(name) and _is_data(cell) for name, cell in zip(first, second, strict=False)):
        return True
    if layout.names:
        return first == list(layout.names)
    if any(map(_is_data, first)):
        raise ValueRefused(
            f"{layout.file}, line {table[0].number}: looks like a row ({listed(first)}). Pass the --names of the "
            f"columns, or --header-line {table[0].number} if these are their names"
        )
    return True


def _is_data(cell: str) -> bool:
    return bool(NUMBER.fullmatch(cell) or DATE.fullmatch(cell))

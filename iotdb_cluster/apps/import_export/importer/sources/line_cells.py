"""Splits single lines into cells, and tells what a cell looks like before the layout of its file is known."""

import csv
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.times.time_columns import TIME_WORD

SEPARATORS = ",;\t|"
COLUMNS_MAX = 100_000

DATE = re.compile(
    r"(?:\d{1,4}[-./_](?:\d\d?|[A-Za-z]{3})[-./_]|\d\d? \d\d? (?=\d{4})|\d{1,4}\. \d\d?\. )\d{1,4}(?![.\d])[^;|\t]*"
    r"|(?:[^;|\t]{5,20}[ T])?\d\d?:\d\d(?:,?[^,;|\t]++)*+"
)
"""Matches a cell that looks like a date or a time.

It is loose on purpose: a row with a wrong date is a row of data, too.
"""
NUMBER = re.compile(r"(?:[-+] *)?[.,]?\d[\d.,]*(?:[eE][-+]?\d+)?")
DATA = re.compile(r"^[-+]?[.,]?\d|^[-+] +[.,]?\d\S*$|[ T]\d\d?:\d\d")
COMMENT = re.compile(r"//|#(?!N/?[AV]$|\S*[!?]$|#{3,}$)")
"""Matches the start of a comment, but not the error values of spreadsheets, which begin with `#`, too."""
TIMESTAMP = re.compile(
    r"(?<![\d.])(?:\d{1,4}[-./](?:\d\d?|[A-Za-z]{3})[-./]\d{1,4}[ T_]\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?"
    r"|[12]\d{9}(?:\d{3}){0,3}(?!\d))"
)
"""A date with a time of day, or a number since 1970, anywhere in a text."""
IN_SINGLE_QUOTES = re.compile(r" *'((?:[^']|'')*)' *")
SEPARATED_NUMBER = re.compile(r"\d[,;|\t]|[,;|\t]\s*-?\d")
_HEADING_CHARACTERS_MAX = 40
"""The length from which a cell that mentions the time is taken for a sentence rather than a heading."""


class TooWide(Exception):
    """A line has more than `COLUMNS_MAX` cells."""


class Line(NamedTuple):
    """A record that is not empty."""

    number: int
    cells: list[str]
    """The cells, without surrounding blanks."""
    last_number: int
    is_padded: bool


def lines_of(head: Sequence[str], separator: str, *, quotes: bool) -> Iterator[Line]:
    texts = [" ".join(line.split()) for line in head] if separator == " " else head
    reader = csv.reader(texts, delimiter=separator, quotechar='"' if quotes else None, skipinitialspace=True)
    number = 1
    for cells in reader:
        if len(cells) > COLUMNS_MAX:
            raise TooWide
        if any(cell.strip() for cell in cells):
            is_padded = texts[number - 1].count(f"{separator} ") >= len(cells) - 1 > 0
            has_single_quotes = quotes and has_single_quote(texts[number - 1], separator)
            bare = map(_bare, joined_in_quotes(cells, separator)) if has_single_quotes else map(str.strip, cells)
            yield Line(number, list(bare), reader.line_num, is_padded)
        number = reader.line_num + 1


def has_single_quote(text: str, separator: str) -> bool:
    """Tell whether a cell of these lines begins with a single quote, and not with a double quote before it."""
    return "'" in text and re.search(rf"(?:^|[\n{re.escape(separator)}]) *'", text) is not None


def joined_in_quotes(cells: list[str], separator: str) -> list[str]:
    """Join the cells that a separator inside single quotes has divided."""
    if "'" not in "".join(cells):
        return cells
    joined: list[str] = []
    start = None
    for cell in cells:
        joined.append(cell)
        if start is not None and "'" in cell and IN_SINGLE_QUOTES.fullmatch(whole := separator.join(joined[start:])):
            joined[start:], start = [whole], None
        elif cell.count("'") % 2:
            start = len(joined) - 1 if cell.lstrip().startswith("'") else None
    return joined


def _bare(cell: str) -> str:
    found = IN_SINGLE_QUOTES.fullmatch(cell)
    return found[1].replace("''", "'") if found else cell.strip()


def mentions_time(cell: str) -> bool:
    return len(cell) < _HEADING_CHARACTERS_MAX and TIME_WORD.search(cell) is not None


def data_count(cells: Sequence[str]) -> int:
    return sum(DATA.search(cell) is not None for cell in cells)


def trimmed(cells: Sequence[str]) -> tuple[str, ...]:
    """Remove the empty cells at the end of a line."""
    return tuple(cells[: max((place + 1 for place, cell in enumerate(cells) if cell), default=0)])

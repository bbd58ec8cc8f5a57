"""Finds the separator and the line of headings of a text file, by the content of its first lines."""

import csv
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.import_export.importer.layout import TOOL, Layout, shown
from iotdb_cluster.import_export.importer.time_columns import TIME_WORD

SEPARATORS = ",;\t|"

_DATE = re.compile(
    r"\d{1,4}[-./](?:\d\d?|[A-Za-z]{3})[-./]\d{1,4}(?![.\d])[^;|\t]*|(?:[^;|\t]{5,20}[ T])?\d\d?:\d\d(?:[.,]?[^,;|\t])*"
)
"""Loose on purpose: a row with a wrong date is a row of data, too."""
_NUMBER = re.compile(r"[-+]?[.,]?\d[\d.,]*(?:[eE][-+]?\d+)?")
_DATA = re.compile(r"^[-+]?[.,]?\d|[ T]\d\d?:\d\d")
_UNIT = re.compile(r"\[.*\]|\(.*\)|°.?|%.{0,3}|\w{1,3}/\w{1,2}")
_COMMENT = re.compile(r"//|#(?!N/?[AV]$|\S*[!?]$|#{3,}$)")
"""Error values of spreadsheets begin with `#`, too."""
_SEPARATED_NUMBER = re.compile(r"\d[,;|\t]|[,;|\t]\s*-?\d")
_UNIT_LINES_MAX = 5
_DATES_ABOVE_MAX = 4


class Line(NamedTuple):
    """A record that is not empty."""

    number: int
    cells: list[str]
    """Without surrounding blanks."""
    last_number: int
    is_padded: bool


@dataclass(frozen=True, slots=True)
class Header:
    separator: str
    line: int = 0
    """The line of the headings; 0 if there is none."""
    headings: Sequence[str] = ()
    data_line: int = 1
    is_padded: bool = False
    """Blanks follow the separators, so they are no part of the cells."""
    has_comments: bool = True
    above: frozenset[tuple[str, ...]] = field(default_factory=frozenset)
    """The lines above the data. Loggers write them again after a restart."""

    def is_filler(self, cells: Sequence[str]) -> bool:
        """True for an empty line, a comment, a title, or a line of the header."""
        found = _trimmed([cell.strip(' \t\ufeff\x1a\0"') for cell in cells])
        if not found or found in self.above or (self.has_comments and _COMMENT.match(found[0])):
            return True
        return len(found) == 1 and not _DATA.match(found[0]) and not _SEPARATED_NUMBER.search(found[0])


def find_header(head: Sequence[str], layout: Layout) -> Header:
    """Find the header among the first lines; raises `ValueRefused` if the columns have no names."""
    declared = re.fullmatch(r'"?sep=(.)"?\s*', head[0]) if head else None
    given = layout.separator or (declared[1] if declared and declared[1] in SEPARATORS else "")
    guesses = [_guess(head, separator, layout) for separator in given or ("," if layout.form == TOOL else SEPARATORS)]
    if not given and all(len(header.headings) < 2 for _, header in guesses):
        guesses.append(_guess(head, " ", layout))
    _, header = max(guesses, key=lambda guess: guess[0])
    if len(header.headings) < 2:
        found = f"'{shown(next(line.strip() for line in head if line.strip()))}'" if "".join(head).strip() else ""
        raise ValueRefused(
            f"{layout.file}: a line must name the time and at least one series: {found or 'it is empty'}. "
            "--separator and --header-line say how to read it"
        )
    if not header.line and not layout.names:
        raise ValueRefused(
            f"{layout.file}: the names of its {len(header.headings)} columns are missing above line "
            f"{header.data_line}. Pass them as --names time,temperature,... or pass --header-line"
        )
    return header


def _guess(head: Sequence[str], separator: str, layout: Layout) -> tuple[tuple[int, ...], Header]:
    """The header if this is the separator, and a score for that."""
    lines = list(_lines(head, separator, quotes=layout.form != TOOL))
    anchor, rows = _data_rows([line for line in lines if line.number > layout.header_line])
    width = Counter(len(row.cells) for row in rows).most_common(1)[0][0] if rows else 0
    rows = [row for row in rows if len(row.cells) == width]
    used = max((len(_trimmed(row.cells)) for row in rows), default=0)
    if layout.header_line:
        names = next((line for line in lines if line.number == layout.header_line), None)
    elif rows:
        # A line about the file may have a date, too, but it has fewer numbers than the rows.
        fewest = min(_data_count(row.cells) for row in rows[len(rows) // 2 :])
        firsts = [row for row in rows if _data_count(row.cells) >= fewest][:_DATES_ABOVE_MAX]
        found = (
            _names_among([line for line in lines if line.number < row.number], anchor, used, width) for row in firsts
        )
        names = next(filter(None, found), None)
        rows = [row for row in rows if not names or row.number > names.number]
    else:
        names = next((line for line in lines if len(line.cells) > 1), None)
    data_line = names.last_number + 1 if names else rows[0].number if rows else 1
    for line in [line for line in lines if line.number >= data_line][:_UNIT_LINES_MAX] if rows else ():
        if line.number >= rows[0].number or not _has_units(line.cells, anchor):
            break
        data_line = line.last_number + 1
    headings = [re.sub(r"^#\s+", "", names.cells[0]), *names.cells[1:]] if names else [""] * width
    fits = names is not None and len(_trimmed(headings)) <= (width or len(headings)) and len(headings) >= used
    if fits and width:
        headings = [*headings, *[""] * width][:width]
    header = Header(
        separator,
        names.number if names else 0,
        headings,
        data_line,
        is_padded=names is not None and names.is_padded,
        has_comments=not any(_COMMENT.match(row.cells[0]) for row in rows[:1] if anchor),
        above=frozenset(_trimmed(line.cells) for line in lines if line.number < data_line),
    )
    clean = sum(bool(_NUMBER.fullmatch(cell) or _DATE.fullmatch(cell)) for row in rows[:20] for cell in row.cells)
    return (len(headings) > 1, bool(fits and clean), clean, fits, len(headings)), header


def _lines(head: Sequence[str], separator: str, *, quotes: bool) -> Iterator[Line]:
    texts = [" ".join(line.split()) for line in head] if separator == " " else head
    reader = csv.reader(texts, delimiter=separator, quotechar='"' if quotes else None, skipinitialspace=True)
    number = 1
    for cells in reader:
        if any(cell.strip() for cell in cells):
            is_padded = texts[number - 1].count(f"{separator} ") >= len(cells) - 1 > 0
            yield Line(number, [cell.strip() for cell in cells], reader.line_num, is_padded)
        number = reader.line_num + 1


def _data_rows(lines: Sequence[Line]) -> tuple[int, list[Line]]:
    """The column that most often has a date, or else a number, and the lines that have one there."""
    best: tuple[int, list[Line]] = (0, [])
    for pattern, weight in ((_DATE, 1), (_NUMBER, 2)):
        found: dict[int, list[Line]] = {}
        for line in lines:
            for place, cell in enumerate(line.cells):
                if pattern.fullmatch(cell):
                    found.setdefault(place, []).append(line)
        column = max(found.items(), key=lambda each: (len(each[1]), each[1][-1].number, -each[0]), default=best)
        if len(column[1]) > weight * len(best[1]):
            best = column
    return best


def _names_among(above: Sequence[Line], anchor: int, used: int, width: int) -> Line | None:
    """The line that is most like headings for rows of `width` cells, of which the first `used` have values."""

    def score(line: Line) -> tuple[int, ...]:
        words = {cell for cell in line.cells if cell and not _DATA.search(cell)}
        fits = len(_trimmed(line.cells)) <= width and len(line.cells) >= used
        has_time = any(TIME_WORD.search(cell) and len(cell) < 40 for cell in line.cells[anchor : anchor + 1])
        is_full = 2 * sum(map(bool, line.cells)) >= used and len(_trimmed(line.cells)) > 1
        is_varied = 4 * len(set(line.cells) - {""}) >= 3 * sum(map(bool, line.cells))
        return fits, is_full, is_varied, has_time, not any(map(_UNIT.fullmatch, line.cells)), len(words), line.number

    named = [line for line in above if len(line.cells) > 1 and not _data_count(line.cells[anchor : anchor + 1])]
    return max(named, key=score, default=None)


def _has_units(cells: Sequence[str], anchor: int) -> bool:
    """True for a line below the headings that describes the columns."""
    return not _data_count(cells[anchor : anchor + 1]) and 2 * _data_count(cells) < sum(map(bool, cells))


def _data_count(cells: Sequence[str]) -> int:
    return sum(_DATA.search(cell) is not None for cell in cells)


def _trimmed(cells: Sequence[str]) -> tuple[str, ...]:
    """The cells without the empty ones at the end."""
    return tuple(cells[: max((place + 1 for place, cell in enumerate(cells) if cell), default=0)])

"""Finds the separator and the line of headings of a text file, by the content of its first lines."""

import csv
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.layout import TOOL, Layout, shown
from iotdb_cluster.apps.import_export.importer.time_columns import TIME_WORD
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import counted

SEPARATORS = ",;\t|"
COLUMNS_MAX = 100_000

_DATE = re.compile(
    r"\d{1,4}[-./](?:\d\d?|[A-Za-z]{3})[-./]\d{1,4}(?![.\d])[^;|\t]*|(?:[^;|\t]{5,20}[ T])?\d\d?:\d\d(?:,?[^,;|\t]++)*+"
)
"""Loose on purpose: a row with a wrong date is a row of data, too."""
_NUMBER = re.compile(r"[-+]?[.,]?\d[\d.,]*(?:[eE][-+]?\d+)?")
_DATA = re.compile(r"^[-+]?[.,]?\d|[ T]\d\d?:\d\d")
_UNIT = re.compile(r"\[.*\]|\(.*\)|°.?|%.{0,3}|\w{1,3}/\w{1,2}")
_COMMENT = re.compile(r"//|#(?!N/?[AV]$|\S*[!?]$|#{3,}$)")
"""Error values of spreadsheets begin with `#`, too."""
_SEPARATED_NUMBER = re.compile(r"\d[,;|\t]|[,;|\t]\s*-?\d")
_FULL_DATE = re.compile(r"(?<![\d.])(?:\d{4}[-./]\d\d?[-./]\d\d?|\d\d?[-./]\d\d?[-./]\d{4})(?!\d)")
_TIME_OF_DAY = re.compile(r"(?<![\d:+-])\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AP]M)?(?: ?(?:Z|UTC|[-+]\d\d:?\d\d))?")
_ZONE_LABEL = re.compile(r"[#/* ]*(?:time[ _-]?zone|zeitzone|tz)\b[ :=]*(?P<value>.*)", re.IGNORECASE)
_SECTION_TITLE = re.compile(r"\[[^\[\]]*\]|([-=*#])\1.*\1\1")
"""Such as `[Channel 1]` or `*** Data ***`."""
_SHORT_TIME_NAME = re.compile(
    r"[#/ ]*(?:t|ts|utc|yy+(?:\W?mm\W?dd\w*)?|yr|year|jahr|day|doy|(?:observation )?period|interval)(?:[\W_].*)?",
    re.IGNORECASE,
)
_HEADING_CHARACTERS_MAX = 40
"""A longer cell that mentions the time is a sentence."""
_UNIT_LINES_MAX = 20
_DATES_ABOVE_MAX = 4


class _TooWide(Exception):
    """A line has more than `COLUMNS_MAX` cells."""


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
    descriptions: Sequence[Sequence[str]] = ()
    """The lines between the headings and the data, which have units, types or serial numbers."""
    is_too_wide: bool = False
    """The separator gives a line more than `COLUMNS_MAX` cells, so nothing was looked for."""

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
    elif not given and _has_rows_with_blanks(head):
        guesses = [_guess(head, " ", layout)]
    _, header = max(guesses, key=lambda guess: guess[0])
    if len(header.headings) < 2 and any(each.is_too_wide for _, each in guesses):
        raise ValueRefused(f"{layout.file}: has more than {COLUMNS_MAX:,} columns; divide it into several files")
    if len(header.headings) < 2:
        found = f"'{shown(next(line.strip() for line in head if line.strip()))}'" if "".join(head).strip() else ""
        raise ValueRefused(
            f"{layout.file}: a line must name the time and at least one series: {found or 'it is empty'}. "
            "--separator and --header-line say how to read it"
        )
    if not header.line and not layout.names:
        raise ValueRefused(
            f"{layout.file}: the names of its {len(header.headings)} columns are missing above line "
            f"{header.data_line}{_other_width(head, header, layout)}. Pass them as --names time,temperature,... "
            "or pass --header-line"
        )
    return header


def _has_rows_with_blanks(head: Sequence[str]) -> bool:
    """True if only blanks separate the values of the rows, whatever separates the names above them."""
    rows = [line for line in head if _DATA.match(line.lstrip())]
    # A date and a time alone are two cells, too.
    return bool(rows) and all(len(row.split()) > 2 and not set(row) & set(SEPARATORS) for row in rows)


def _other_width(head: Sequence[str], header: Header, layout: Layout) -> str:
    """A remark for a file whose first line looks like names, but for another number of columns."""
    above = list(_lines(head[: header.data_line - 1], header.separator, quotes=layout.has_quotes))
    if len(above) != 1 or len(above[0].cells) == len(header.headings):
        return ""
    return f"; line {above[0].number} has {counted(len(above[0].cells), 'cell')}"


def time_above(lines: Sequence[str]) -> str:
    """The first date in the lines above a table, with the time of day in its line or the next; empty for none."""
    starts = [at for at, line in enumerate(lines) if "start" in line.lower()]
    for at in [*starts, *range(len(lines))]:
        date = _FULL_DATE.search(lines[at])
        if date:
            clock = _TIME_OF_DAY.search("".join([lines[at][date.end() :], *lines[at + 1 : at + 2]]))
            return shown(f"{date[0]} {clock[0]}") if clock else ""
    return ""


def zone_above(lines: Sequence[str]) -> str:
    """The value of a label such as `Timezone` in the lines above a table; empty for none.

    The value stands beside its label, or below it if the label is one of a row of labels.
    """
    rows = [[cell.strip(' "\n') for cell in re.split(r"[,;|\t]", line)] for line in lines]
    for cells, below in zip(rows, [*rows[1:], []], strict=False):
        for place, cell in enumerate(cells):
            if (label := _ZONE_LABEL.fullmatch(cell)) is None:
                continue
            is_in_row_of_labels = place > 0 and ":" not in cell and len(below) == len(cells)
            others = [below[place]] if is_in_row_of_labels else [*cells[place + 1 :], *reversed(cells[:place])]
            return shown(next(filter(None, [label["value"], *others]), ""))
    return ""


def _guess(head: Sequence[str], separator: str, layout: Layout) -> tuple[tuple[int, ...], Header]:
    """The header if this is the separator, and a score for that."""
    try:
        lines = list(_lines(head, separator, quotes=layout.has_quotes))
    except _TooWide:
        return (), Header(separator, is_too_wide=True)
    anchor, rows = _data_rows([line for line in lines if line.number > layout.header_line])
    width = _usual_width(rows)
    candidates = _possible_names(lines, rows, anchor, separator)
    rows = [row for row in rows if len(row.cells) == width]
    used = max((len(_trimmed(row.cells)) for row in rows), default=0)
    if layout.header_line:
        names = next((line for line in lines if line.number == layout.header_line), None)
    elif rows:
        # A line about the file may have a date, too, but it has fewer numbers than the rows.
        fewest = min(_data_count(row.cells) for row in rows[len(rows) // 2 :])
        firsts = [row for row in rows if _data_count(row.cells) >= fewest][:_DATES_ABOVE_MAX]
        found = (
            _names_among([line for line in candidates if line.number < row.number], anchor, used, width)
            for row in firsts
        )
        names = next(filter(None, found), None)
        rows = [row for row in rows if not names or row.number > names.number]
    else:
        names = next((line for line in lines if len(line.cells) > 1), None)
    data_line = names.last_number + 1 if names else rows[0].number if rows else 1
    after_names = [line for line in lines if line.number >= data_line] if rows else []
    descriptions = []
    for line in after_names[:_UNIT_LINES_MAX]:
        if line.number >= rows[0].number or not _describes_columns(line.cells, rows[0].cells, anchor):
            break
        descriptions.append(line.cells)
        data_line = line.last_number + 1
    headings = [re.sub(r"^#\s+", "", names.cells[0]), *names.cells[1:]] if names else [""] * width
    if separator == " ":
        headings = [heading.rstrip(SEPARATORS) for heading in headings]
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
        descriptions=descriptions,
    )
    clean = sum(bool(_NUMBER.fullmatch(cell) or _DATE.fullmatch(cell)) for row in rows[:20] for cell in row.cells)
    return (len(headings) > 1, bool(fits and clean), clean, fits, len(headings)), header


def _lines(head: Sequence[str], separator: str, *, quotes: bool) -> Iterator[Line]:
    texts = [" ".join(line.split()) for line in head] if separator == " " else head
    reader = csv.reader(texts, delimiter=separator, quotechar='"' if quotes else None, skipinitialspace=True)
    number = 1
    for cells in reader:
        if len(cells) > COLUMNS_MAX:
            raise _TooWide
        if any(cell.strip() for cell in cells):
            is_padded = texts[number - 1].count(f"{separator} ") >= len(cells) - 1 > 0
            yield Line(number, [cell.strip() for cell in cells], reader.line_num, is_padded)
        number = reader.line_num + 1


def _data_rows(lines: Sequence[Line]) -> tuple[int, list[Line]]:
    """The column that most often has a date, or else a number, and the lines that have one there."""
    date_column, dated = _fullest_column(lines, _DATE)
    number_column, numbered = _fullest_column(lines, _NUMBER)
    # A short table of numbers may follow settings such as `Date,2024-03-14`, which are narrower.
    is_below_settings = (
        len(numbered) >= len(dated) > 0
        and dated[-1].number < numbered[-len(dated)].number
        and len(dated[-1].cells) < len(numbered[-1].cells)
    )
    if len(numbered) > 2 * len(dated) or is_below_settings:
        return number_column, numbered
    return date_column, dated


def _fullest_column(lines: Sequence[Line], pattern: re.Pattern[str]) -> tuple[int, list[Line]]:
    """The column whose cells match most often, and the lines in which they do."""
    found: dict[int, list[Line]] = {}
    for line in lines:
        for place, cell in enumerate(line.cells):
            if pattern.fullmatch(cell):
                found.setdefault(place, []).append(line)
    return max(found.items(), key=lambda each: (len(each[1]), each[1][-1].number, -each[0]), default=(0, []))


def _usual_width(rows: Sequence[Line]) -> int:
    """The most common number of cells. Of two blocks with equally many lines, the later one is the table."""
    counts = Counter(len(row.cells) for row in rows)
    last_lines = {len(row.cells): row.number for row in rows}
    return max(counts, key=lambda width: (counts[width], last_lines[width] if counts[width] > 1 else 0), default=0)


def _possible_names(lines: Sequence[Line], rows: Sequence[Line], anchor: int, separator: str) -> list[Line]:
    """The lines that could be headings: some later row has a cell for each, and they are no remark about the file."""
    # For each shape of the rows, as the cells up to the last value and all cells: the last line that has it.
    last_lines = {(len(_trimmed(row.cells)), len(row.cells)): row.number for row in rows}
    # Rows of one cell are cut off or have another separator. Their own message says more than one about names.
    are_rows_undivided = all(len(row.cells) == 1 for row in rows)
    found = []
    for line in lines:
        if len(line.cells) < 2 or _data_count(line.cells[anchor : anchor + 1]):
            continue
        if separator == " " and line.cells[0] == "#" and len(line.cells) > 2:
            line = line._replace(cells=[f"# {line.cells[1]}", *line.cells[2:]])
        named = len(_trimmed(line.cells))
        fits = any(
            named <= width and used <= len(line.cells) and line.number < last
            for (used, width), last in last_lines.items()
        )
        if (fits or are_rows_undivided) and not _is_remark(line.cells, separator):
            found.append(line)
    return found


def _is_remark(cells: Sequence[str], separator: str) -> bool:
    """True for a section title, a setting such as `Range = 20 m` or `Created:,2024-03-14`, or a comment."""
    if any(map(_FULL_DATE.match, cells)) or _SECTION_TITLE.fullmatch(" ".join(cells).strip()):
        return True
    if separator == " " and any(cell.startswith("=") or cell == ":" for cell in cells[1:]):
        return True
    if cells[0].endswith(":") and not cells[1].endswith(":") and not _mentions_time(cells[0]):
        return True
    # Many programs write the names as a comment, and then one of them is that of the time. `#` alone heads row numbers.
    is_comment = cells[0] != "#" and _COMMENT.match(cells[0]) is not None
    return is_comment and not any(_mentions_time(cell) or _SHORT_TIME_NAME.fullmatch(cell) for cell in cells)


def _mentions_time(cell: str) -> bool:
    return len(cell) < _HEADING_CHARACTERS_MAX and TIME_WORD.search(cell) is not None


def _names_among(above: Sequence[Line], anchor: int, used: int, width: int) -> Line | None:
    """The line that is most like headings for rows of `width` cells, of which the first `used` have values."""

    def score(line: Line) -> tuple[int, ...]:
        words = {cell for cell in line.cells if cell and not _DATA.search(cell)}
        fits = len(_trimmed(line.cells)) <= width and len(line.cells) >= used
        has_time = any(map(_mentions_time, line.cells[anchor : anchor + 1]))
        is_full = 2 * sum(map(bool, line.cells)) >= used and len(_trimmed(line.cells)) > 1
        is_varied = 4 * len(set(line.cells) - {""}) >= 3 * sum(map(bool, line.cells))
        return fits, is_full, is_varied, has_time, not any(map(_UNIT.fullmatch, line.cells)), len(words), line.number

    return max(above, key=score, default=None)


def _describes_columns(cells: Sequence[str], first_row: Sequence[str], anchor: int) -> bool:
    """True for a line below the headings with units, types or serial numbers."""
    if _data_count(cells[anchor : anchor + 1]):
        return False
    # `S/N,,812345,812345` has mostly numbers, but no time, and a label where the rows have their number.
    has_label = cells[0] != "" and not _data_count(cells[:1]) and first_row[0].isdecimal()
    if has_label and not any(cells[anchor : anchor + 1]):
        return True
    return 2 * _data_count(cells) < sum(map(bool, cells))


def _data_count(cells: Sequence[str]) -> int:
    return sum(_DATA.search(cell) is not None for cell in cells)


def _trimmed(cells: Sequence[str]) -> tuple[str, ...]:
    """The cells without the empty ones at the end."""
    return tuple(cells[: max((place + 1 for place, cell in enumerate(cells) if cell), default=0)])

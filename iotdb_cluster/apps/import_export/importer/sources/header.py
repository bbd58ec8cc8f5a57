"""Finds the separator and the line of headings of a text file, by the content of its first lines.

*Names* means the line of headings. The *anchor* is the column in which the rows of data have a date, or else a number;
it tells rows from other lines.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.layout import TOOL, Layout, shown
from iotdb_cluster.apps.import_export.importer.series.unit_names import RDB_TYPE
from iotdb_cluster.apps.import_export.importer.sources.line_cells import (
    COLUMNS_MAX,
    COMMENT,
    DATA,
    DATE,
    NUMBER,
    SEPARATORS,
    Line,
    TooWide,
    data_count,
    lines_of,
    mentions_time,
    trimmed,
)
from iotdb_cluster.apps.import_export.importer.sources.rows_above import first_row_above
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import counted

_UNIT = re.compile(r"\[.*\]|\((?:[^()]|\([^()]*\))*\)|°.?|%.{0,3}|\w{1,3}/\w{1,2}")
_FULL_DATE = re.compile(r"(?<![\d.])(?:\d{4}[-./]\d\d?[-./]\d\d?|\d\d?[-./]\d\d?[-./]\d{4})(?!\d)")
_TIME_OF_DAY = re.compile(r"(?<![\d:+-])\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AP]M)?(?: ?(?:Z|UTC|[-+]\d\d:?\d\d))?")
_ZONE_LABEL = re.compile(r"[#/* ]*(?:time[ _-]?zone|zeitzone|tz)\b[ :=]*(?P<value>.*)", re.IGNORECASE)
_SECTION_TITLE = re.compile(r"\[[^\[\]]*\]|([-=*#])\1.*\1\1")
"""Matches the title of a section, such as `[Channel 1]` or `*** Data ***`."""
_SHORT_TIME_NAME = re.compile(
    r"[#/ ]*(?:t|ts|utc|yy+(?:\W?mm\W?dd\w*)?|yr|year|jahr|day|doy|(?:observation )?period|interval)(?:[\W_].*)?",
    re.IGNORECASE,
)
_DECIMAL_COMMA = re.compile(r"(?<!\S)[-+]?\d+,\d+(?:[eE][-+]?\d+)?(?!\S)")
"""Matches a number with a decimal comma that stands between blanks."""
_UNIT_LINES_MAX = 20
_DATES_ABOVE_MAX = 4


@dataclass(frozen=True, slots=True)
class Header:
    """What stands above the first row of a text table: its separator, its headings and the lines around them."""

    separator: str
    line: int = 0
    """The line of the headings; 0 if there is none."""
    headings: Sequence[str] = ()
    data_line: int = 1
    is_padded: bool = False
    """True if blanks follow the separators. These blanks do not belong to the cells."""
    has_comments: bool = True
    above: Mapping[tuple[str, ...], Fate] = field(default_factory=dict)
    """The lines above the data, each as its cells, with what it is (header, comment or preamble).

    Loggers write these lines again after a restart.
    """
    fates: Fates = field(default_factory=Counter)
    """The number of header, comment, preamble and blank lines above the data."""
    first_row: Sequence[str] = ()
    anchor: int = 0
    """The column in which the rows have a date, or else a number."""
    descriptions: Sequence[Sequence[str]] = ()
    """The lines between the headings and the data, which have units, types or serial numbers."""
    defaults: Mapping[int, str] = field(default_factory=dict)
    """The values that the file gives to the empty cells of some columns, by position."""
    is_too_wide: bool = False
    """True if the separator gives a line more than `COLUMNS_MAX` cells, so no header was looked for."""


def find_header(head: Sequence[str], layout: Layout) -> Header:
    """Find the header of the first table in a file's first lines.

    Raises `ValueRefused` if there are too few or too many columns, or if some rows have no headings above them and
    --names does not supply them. If --header-line leaves such rows out, the layout only gets a note.
    """
    header = _likeliest_header(head, layout)
    while row := _row_above(head, header, layout):
        if layout.header_line:
            layout.notes.append(f"line {row} looks like a row, but --header-line leaves it out")
            break
        header = _earlier_header(head, header, row, layout)
    return header


def _row_above(head: Sequence[str], header: Header, layout: Layout) -> int:
    """Find the first line that this header would leave out although it reads as a row. Returns 0 if there is none."""
    return first_row_above(
        head[: header.data_line - 1],
        header.separator,
        header.headings,
        header.first_row,
        header.anchor,
        quotes=layout.has_quotes,
    )


def _earlier_header(head: Sequence[str], later: Header, row: int, layout: Layout) -> Header:
    """Find the header for line `row`, which stands above the header `later`, as in a concatenated file.

    Raises `ValueRefused` if there is none.
    """
    if later.line > row and head[later.line - 1] in head[: row - 1]:
        first_names = head.index(head[later.line - 1]) + 1
        _, header = _guess(head, later.separator, replace(layout, header_line=first_names))
        if header.data_line <= row:
            return header
    end = (later.line if later.line > row else later.data_line) - 1
    refusal = ValueRefused(
        f"{layout.file}, line {row}: looks like a row, but stands above the table that begins in line {end + 1}. "
        f"If it has the same columns, pass their --names; to leave out all lines above the table, pass "
        f"--skip-lines {end}. Nothing was written"
    )
    try:
        header = _likeliest_header(head[:end], layout)
    except ValueRefused as error:
        raise refusal from error
    if header.data_line >= later.data_line:
        raise refusal
    return header


def _likeliest_header(head: Sequence[str], layout: Layout) -> Header:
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
    rows = [line for line in head if DATA.match(line.lstrip())]
    # In `14 Mar 2024,5`, the comma is a separator. The line of headings then has one, too.
    others = "".join(set(head).difference(rows)).strip()
    if others and "," not in others:
        rows = [_DECIMAL_COMMA.sub("0", row) for row in rows]
    # A date and a time alone are two cells, too.
    return bool(rows) and all(len(row.split()) > 2 and not set(row) & set(SEPARATORS) for row in rows)


def _other_width(head: Sequence[str], header: Header, layout: Layout) -> str:
    """Return a remark for a message if the only line above the data has another width than the rows, or else ""."""
    above = list(lines_of(head[: header.data_line - 1], header.separator, quotes=layout.has_quotes))
    if len(above) != 1 or len(above[0].cells) == len(header.headings):
        return ""
    return f"; line {above[0].number} has {counted(len(above[0].cells), 'cell')}"


def time_above(lines: Sequence[str]) -> str:
    """Find the first date in the lines above a table, with the time of day in its line or the next.

    Lines that mention a start come first. Returns "" if there is no date, or if it has no time of day.
    """
    starts = [at for at, line in enumerate(lines) if "start" in line.lower()]
    for at in [*starts, *range(len(lines))]:
        date = _FULL_DATE.search(lines[at])
        if date:
            clock = _TIME_OF_DAY.search("".join([lines[at][date.end() :], *lines[at + 1 : at + 2]]))
            return shown(f"{date[0]} {clock[0]}") if clock else ""
    return ""


def is_zone_label(cell: str) -> bool:
    """True for a cell such as `Timezone` or `# Time zone: UTC`."""
    return _ZONE_LABEL.fullmatch(cell) is not None


def zone_above(lines: Sequence[str]) -> str:
    """Find the value of a label such as `Timezone` in the lines above a table. Returns "" if there is none.

    The value stands beside its label, or below it if the label is one of a row of labels. A label counts as such only
    if it is not the first cell, has no colon, and the next line has as many cells.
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
    """Find the header that the file would have with this separator, and a score for comparing separators."""
    try:
        lines = list(lines_of(head, separator, quotes=layout.has_quotes))
    except TooWide:
        return (), Header(separator, is_too_wide=True)
    anchor, rows = _data_rows([line for line in lines if line.number > layout.header_line])
    width = _usual_width(rows)
    candidates = _possible_names(lines, rows, anchor, separator)
    rows = [row for row in rows if len(row.cells) == width]
    used = max((len(trimmed(row.cells)) for row in rows), default=0)
    if layout.header_line:
        names = next((line for line in lines if line.number == layout.header_line), None)
    elif rows:
        # A line about the file may have a date, too, but it has fewer numbers than the rows.
        fewest = min(data_count(row.cells) for row in rows[len(rows) // 2 :])
        firsts = [row for row in rows if data_count(row.cells) >= fewest][:_DATES_ABOVE_MAX]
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
    fits = names is not None and len(trimmed(headings)) <= (width or len(headings)) and len(headings) >= used
    if fits and width:
        headings = [*headings, *[""] * width][:width]
    above = [(line, _fate_above(line, names)) for line in lines if line.number < data_line]
    fates = Counter(fate for line, fate in above for _ in range(line.number, line.last_number + 1))
    fates[Fate.BLANK] = data_line - 1 - fates.total()
    header = Header(
        separator,
        names.number if names else 0,
        headings,
        data_line,
        is_padded=names is not None and names.is_padded,
        has_comments=not any(COMMENT.match(row.cells[0]) for row in rows[:1] if anchor),
        above={trimmed(line.cells): fate for line, fate in above},
        fates=fates,
        first_row=rows[0].cells if rows else (),
        anchor=anchor,
        descriptions=descriptions,
    )
    clean = sum(bool(NUMBER.fullmatch(cell) or DATE.fullmatch(cell)) for row in rows[:20] for cell in row.cells)
    return (len(headings) > 1, bool(fits and clean), clean, fits, len(headings)), header


def _fate_above(line: Line, names: Line | None) -> Fate:
    if names is not None and line.number >= names.number:
        return Fate.HEADER
    return Fate.COMMENT if COMMENT.match(line.cells[0]) else Fate.PREAMBLE


def _data_rows(lines: Sequence[Line]) -> tuple[int, list[Line]]:
    """Find the column that most often has a date, or else a number, and the lines that have one there.

    Numbers also win over dates if they are in more than twice as many lines, or in a wider table below the dates.
    """
    date_column, dated = _fullest_column(lines, DATE)
    number_column, numbered = _fullest_column(lines, NUMBER)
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
    """Find the column whose cells match a pattern most often, and the lines in which they do."""
    found: dict[int, list[Line]] = {}
    for line in lines:
        for place, cell in enumerate(line.cells):
            if pattern.fullmatch(cell):
                found.setdefault(place, []).append(line)
    return max(found.items(), key=lambda each: (len(each[1]), each[1][-1].number, -each[0]), default=(0, []))


def _usual_width(rows: Sequence[Line]) -> int:
    """Return the most common number of cells.

    Of two blocks with equally many lines, the later one is the table, unless each has only one line.
    """
    counts = Counter(len(row.cells) for row in rows)
    last_lines = {len(row.cells): row.number for row in rows}
    return max(counts, key=lambda width: (counts[width], last_lines[width] if counts[width] > 1 else 0), default=0)


def _possible_names(lines: Sequence[Line], rows: Sequence[Line], anchor: int, separator: str) -> list[Line]:
    """List the lines that could have the headings.

    A later row must have a cell for each heading, unless all rows have only one cell, and the line must not be a
    remark.
    """
    # For each shape of the rows, as the cells up to the last value and all cells: the last line that has it.
    last_lines = {(len(trimmed(row.cells)), len(row.cells)): row.number for row in rows}
    # Rows of one cell are cut off or have another separator. Their own message says more than one about names.
    are_rows_undivided = all(len(row.cells) == 1 for row in rows)
    found = []
    for line in lines:
        if len(line.cells) < 2 or data_count(line.cells[anchor : anchor + 1]):
            continue
        if separator == " " and line.cells[0] == "#" and len(line.cells) > 2:
            line = line._replace(cells=[f"# {line.cells[1]}", *line.cells[2:]])
        named = len(trimmed(line.cells))
        fits = any(
            named <= width and used <= len(line.cells) and line.number < last
            for (used, width), last in last_lines.items()
        )
        if (fits or are_rows_undivided) and not _is_remark(line.cells, separator):
            found.append(line)
    return found


def _is_remark(cells: Sequence[str], separator: str) -> bool:
    """True for a section title, a setting such as `Range = 20 m` or `Created:,2024-03-14`, or a comment.

    A comment that mentions the time does not count, because it may be the line of headings.
    """
    if any(map(_FULL_DATE.match, cells)) or _SECTION_TITLE.fullmatch(" ".join(cells).strip()):
        return True
    if separator == " " and any(cell.startswith("=") or cell == ":" for cell in cells[1:]):
        return True
    if cells[0].endswith(":") and not cells[1].endswith(":") and not mentions_time(cells[0]):
        return True
    # Many programs write the names as a comment, and then one of them is that of the time. `#` alone heads row numbers.
    is_comment = cells[0] != "#" and COMMENT.match(cells[0]) is not None
    return is_comment and not any(mentions_time(cell) or _SHORT_TIME_NAME.fullmatch(cell) for cell in cells)


def _names_among(above: Sequence[Line], anchor: int, used: int, width: int) -> Line | None:
    """Choose the line that is most like headings for rows of `width` cells, of which the first `used` have values."""

    def score(line: Line) -> tuple[int, ...]:
        words = {cell for cell in line.cells if cell and not DATA.search(cell)}
        fits = len(trimmed(line.cells)) <= width and len(line.cells) >= used
        has_time = any(map(mentions_time, line.cells[anchor : anchor + 1]))
        is_full = 2 * sum(map(bool, line.cells)) >= used and len(trimmed(line.cells)) > 1
        is_varied = 4 * len(set(line.cells) - {""}) >= 3 * sum(map(bool, line.cells))
        return fits, is_full, is_varied, has_time, not any(map(_UNIT.fullmatch, line.cells)), len(words), line.number

    return max(above, key=score, default=None)


def _describes_columns(cells: Sequence[str], first_row: Sequence[str], anchor: int) -> bool:
    """Tell whether a line below the headings describes the columns, with units, types or serial numbers."""
    if data_count(cells[anchor : anchor + 1]):
        return all(map(RDB_TYPE.fullmatch, cells))
    # `S/N,,812345,812345` has mostly numbers, but no time, and a label where the rows have their number.
    has_label = cells[0] != "" and not data_count(cells[:1]) and first_row[0].isdecimal()
    if has_label and not any(cells[anchor : anchor + 1]):
        return True
    return 2 * data_count(cells) < sum(map(bool, cells))

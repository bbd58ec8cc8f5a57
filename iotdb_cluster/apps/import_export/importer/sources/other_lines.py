"""Tells what the lines between the rows of a table are, and stops at the header of another table.

Such a header is never a bad row. If it were set aside, the rows below it would get the names of the first header.
"""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from iotdb_cluster.apps.import_export.importer.cells.values import is_placeholder
from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.layout import Layout, quoted, shown
from iotdb_cluster.apps.import_export.importer.sources.header import Header, is_zone_label
from iotdb_cluster.apps.import_export.importer.sources.line_cells import (
    COMMENT,
    DATA,
    DATE,
    SEPARATED_NUMBER,
    SEPARATORS,
    TIMESTAMP,
    data_count,
    mentions_time,
    trimmed,
)
from iotdb_cluster.apps.import_export.importer.sources.text_file import is_utf_8
from iotdb_cluster.errors import ValueRefused

_ONLY_WORDS = re.compile(r"(?:[^\d=]|=\s)*")
_END_OF_TIMESTAMP = re.compile(r"(?: ?[AP]M)?(?: ?(?:Z|[A-Z]{3,4}))?(?:[-+][\d:]+)?\W*")
_TITLE_MAX_CHARACTERS = 2_000


@runtime_checkable
class TextTable(Protocol):
    """A table from a text file, which may also have lines that are not rows, such as comments and repeated headers."""

    header: Header


class OtherLines:
    """Classifies the records of a text file that are no readable rows: as blank, header, comment, preamble or refused.

    It must see them in file order.
    """

    def __init__(self, header: Header, layout: Layout) -> None:
        self._header = header
        self._layout = layout
        names = list(map(_name_in, header.headings if header.line else layout.headings))
        self._names = trimmed(names)
        self._words = {name for name in names if name and not DATA.search(name)}
        self._time_places = [layout.place_of(name, "--time-column") for name in layout.time_columns]
        self._time_names = {names[place] for place in self._time_places} - {""}
        self._placeholders = {mark.strip().lower() for mark in layout.no_value}
        self._names_line = 0
        """The number of the line in which the headings were last repeated."""
        self._doubtful: tuple[int, Sequence[str]] | None = None
        """A repeated line of the preamble that looks like headings, with its number.

        The real headings must follow it.
        """
        self._first_title: tuple[int, str] | None = None
        """The first line below the header that was skipped although nothing marks it as a comment."""
        self._forms_above = Counter(_form_of(cells) for cells in header.above)
        settings = [cells for cells, fate in header.above.items() if fate is Fate.PREAMBLE]
        self._labels = {_label_of(cells) for cells in settings}
        self._rows_begin_with_data = data_count(header.first_row[:1]) > 0
        self._values = data_count(header.first_row[1:])
        """The number of cells with numbers or times that follow the first cell of a row."""
        may_read_as_rows = self._rows_begin_with_data and 0 not in self._time_places
        labels = [cells[0] for cells in settings if may_read_as_rows and _has_label(cells)]
        self.setting_labels = list(filter(is_utf_8, labels))  # A row with other bytes is a bad row anyway.
        """The first cells of the settings above the header, if a row with such a cell could be read by mistake."""
        self._zone_labels = {cells[0] for cells in header.above if is_zone_label(cells[0])}
        time = header.first_row[header.anchor] if header.anchor < len(header.first_row) else ""
        self._own_timestamp = _pattern_like(time) if DATE.fullmatch(time) else TIMESTAMP

    def is_header(self, record: Sequence[str]) -> bool:
        """True if a record repeats the headings."""
        names = tuple(map(_name_in, _cells_of(record)))
        # Between blanks, the sign of a comment is a cell of its own.
        return bool(names) and (names == self._names or (record[0].strip() == "#" and names[1:] == self._names))

    def may_be_setting(self, record: Sequence[str]) -> bool:
        """Tell whether a record is a setting, and not a damaged row, provided that the header follows it.

        It is one if it resembles a line of the first preamble, or if it begins with a word where the rows have a
        number or a time, and has fewer values than they have.
        """
        cells = _cells_of(record)
        if not cells or cells in self._header.above:
            return False
        if _label_of(cells) in self._labels:
            return True
        is_unlike_rows = self._rows_begin_with_data and _has_label(cells) and data_count(cells[1:]) < self._values
        return is_unlike_rows and not self._are_names(cells)

    def fate_of(self, number: int, record: Sequence[str], *, is_above_header: bool) -> Fate:
        """Classify a record that cannot be read as a row: as blank, header, comment, preamble or refused.

        `is_above_header` says that the headings are repeated before the next row. Raises `ValueRefused` for the header
        of another table.
        """
        cells = _cells_of(record)
        if not cells:
            return Fate.BLANK
        if self._doubtful and number - self._doubtful[0] >= self._header.line:
            raise self._other_header(*self._doubtful)
        if self.is_header(cells):
            self._names_line = number
            self._doubtful = None
            return Fate.HEADER
        is_below_names = 0 < self._names_line > number - (self._header.data_line - self._header.line)
        if (fate := self._header.above.get(cells)) is not None:
            if not is_below_names and self._are_names(cells):
                self._doubtful = self._doubtful or (number, cells)
            return fate
        if cells[0] in self._zone_labels:
            return Fate.PREAMBLE
        if is_above_header and self.may_be_setting(cells) and not self._is_comment(cells):
            return Fate.PREAMBLE
        if self._are_names(cells):
            raise self._other_header(number, cells)
        if self._is_comment(cells):
            if not COMMENT.match(cells[0]):
                self._first_title = self._first_title or (number, cells[0])
            return Fate.COMMENT
        if is_below_names and not data_count(cells[self._header.anchor :][:1]):
            raise self._other_header(number, cells, self._names_line)
        return Fate.REFUSED

    def finish(self, fates: Fates) -> None:
        """Raise `ValueRefused` if the last rows stood below other headings, or if a file with data gave no row."""
        if self._doubtful and self._doubtful[0] < fates.total():
            raise self._other_header(*self._doubtful)
        if not fates[Fate.STORED] and not fates[Fate.REFUSED] and (text := self._unread_text()):
            raise ValueRefused(
                f"{self._layout.file}: no line could be read as a row of a table, for example '{shown(text)}'. Pass "
                "--separator and --names if the file is a table, or else convert it to CSV. Nothing was written"
            )

    def _unread_text(self) -> str:
        """Find a line that shows that a file without rows is not just an empty table. Returns "" if there is none."""
        if self._first_title:
            return self._first_title[1]
        # Rows of an unknown form may have been taken for the header, or for titles that differ only in their digits.
        for cells, fate in self._header.above.items():
            is_suspect = fate is Fate.HEADER or (fate is Fate.PREAMBLE and self._forms_above[_form_of(cells)] > 1)
            if is_suspect and any(map(TIMESTAMP.search, cells)):
                return self._layout.separator.join(cells)
        return ""

    def _is_comment(self, cells: Sequence[str]) -> bool:
        if self._header.has_comments and COMMENT.match(cells[0]):
            # A tag may be called `#2 pump`. Its line has a timestamp where the other rows have theirs.
            return self._layout.separator == " " or not DATA.match(self._time_cell(cells))
        if len(cells) > 1 or DATA.match(cells[0]) or SEPARATED_NUMBER.search(cells[0]):
            return False
        return _form_of(cells) in self._forms_above or not self._is_dated_row(cells[0][:_TITLE_MAX_CHARACTERS])

    def _is_dated_row(self, text: str) -> bool:
        """True for a line with a timestamp, unless that only dates a message, as in `Restarted 2024-03-14 10:00`.

        If the time is the last column of the table, such a message counts as a row, too.
        """
        found = TIMESTAMP.search(text) or self._own_timestamp.search(text)
        if found is None:
            return False
        # If the rows end with their timestamp, a row of strings looks just like a message.
        is_time_last = max(self._time_places) == len(self._names) - 1
        is_message = _ONLY_WORDS.fullmatch(text, 0, found.start()) and _END_OF_TIMESTAMP.fullmatch(text, found.end())
        return is_time_last or not is_message

    def _are_names(self, cells: Sequence[str]) -> bool:
        """Tell whether a line looks like headings.

        It does if it has the heading of the time, or if it has only words and resembles the first header. A line with a
        date never does, and neither does a single cell that no other separator divides. A comment must have the heading
        of the time, and if blanks separate the cells, a second known heading.
        """
        if len(cells) == 1:
            cells = re.split(f"[{SEPARATORS}]", cells[0])
        if len(cells) < 2 or any(map(DATE.fullmatch, cells)):
            return False
        known = self._words.intersection(map(_name_in, cells))
        has_time = bool(known & self._time_names)
        if COMMENT.match(cells[0]):
            # Between blanks, each word of a sentence is a cell.
            return has_time and (len(known) > 1 or self._layout.separator != " ")
        is_similar = self._has_known_name(cells) or self._has_name_for_each_column(cells)
        return has_time or (is_similar and not data_count(cells))

    def _has_known_name(self, cells: Sequence[str]) -> bool:
        return any(_name_in(cell) in self._words or _is_time_heading(cell) for cell in cells)

    def _has_name_for_each_column(self, cells: Sequence[str]) -> bool:
        """Tell whether a line has a distinct cell for each column, as a header in an unknown language does.

        A placeholder such as `NULL` does not count as the heading of the time. If blanks separate the cells, the line
        must have exactly as many cells as the header, and at least three.
        """
        time = self._time_cell(cells).lower()
        if not all(cells) or len(set(cells)) < len(cells) or is_placeholder(time) or time in self._placeholders:
            return False
        if self._layout.separator == " ":
            # Any message of a logger has several words.
            return len(cells) == len(self._names) > 2
        return len(cells) >= len(self._names)

    def _time_cell(self, cells: Sequence[str]) -> str:
        place = self._time_places[0]
        return cells[place] if place < len(cells) else ""

    def _other_header(self, number: int, cells: Sequence[str], first_line: int = 0) -> ValueRefused:
        first_line = first_line or number
        text = shown(self._layout.separator.join(cells))
        remedy = f"--skip-lines '{number}-{number}'"
        if first_line == number and len(cells) > 1 and not self._has_known_name(cells):
            remedy += f"; if such lines are messages, pass --null {quoted(self._time_cell(cells))} --bad-rows FILE"
        return ValueRefused(
            f"{self._layout.file}, line {number}: '{text}' is another header than that of the rows above it. Import "
            f"the tables one by one: pass --skip-lines '{first_line}-', and then --skip-lines {first_line - 1}. If the "
            f"columns stay the same, pass {remedy}. Nothing was written"
        )


def _cells_of(record: Sequence[str]) -> tuple[str, ...]:
    return trimmed([cell.strip(' \t\ufeff\x1a\0"') for cell in record])


def _has_label(cells: Sequence[str]) -> bool:
    return cells[0] != "" and not DATA.match(cells[0])


def _label_of(cells: Sequence[str]) -> str:
    """Return what stays the same when a setting gets another value: its label, or else the form of the whole line."""
    return _form_of([re.split("[:=]", cells[0])[0]] if _has_label(cells) else cells)


def _form_of(cells: Sequence[str]) -> str:
    """Replace each number in a line by 0, so that titles that differ only in their numbers become equal."""
    return re.sub(r"\d+", "0", ",".join(cells)[:_TITLE_MAX_CHARACTERS])


def _pattern_like(timestamp: str) -> re.Pattern[str]:
    """Make a pattern for timestamps that have the same punctuation as this one."""
    pieces = re.findall(r"(\d+)|([^\W\d]+)|(.)", timestamp[:40])
    return re.compile(
        "".join(r"\d{1,9}" if digits else r"[^\W\d]{1,9}" if word else re.escape(sign) for digits, word, sign in pieces)
    )


def _name_in(cell: str) -> str:
    return cell.lstrip("#/").strip(' "').casefold()


def _is_time_heading(cell: str) -> bool:
    """Tell whether a cell mentions the time as a heading does.

    A logger's message such as `sensor timeout` or `update failed` does not count.
    """
    return mentions_time(re.sub("(?i)time[d ]*out|update", "", cell))

"""Finds the parts of a file that was joined from several, and what each part says about its timestamps.

A part begins wherever a title, a comment or a repeated header interrupts the rows. If the header is repeated, the lines
above it are read like those above the first header. Elsewhere, only a label such as `Timezone: UTC` counts, because a
logger's message may mention a zone for any reason. What a part does not state, it takes over from the part before.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.fates import Fate
from iotdb_cluster.apps.import_export.importer.sources.header import Header, time_above, zone_above
from iotdb_cluster.apps.import_export.importer.sources.line_cells import DATA, TIMESTAMP
from iotdb_cluster.apps.import_export.importer.times.stated_orders import date_form_in
from iotdb_cluster.apps.import_export.importer.times.zone_doubts import mentions_in

PARTS_MAX = 10_000
"""The most parts of a concatenated file whose time ranges are compared.

The remaining rows count for the last of these parts.
"""
CHANGES_MAX = 1_000
_LINES_MAX = 400
_LINE_MAX_CHARACTERS = 2_000


class TimeStatements(NamedTuple):
    """What the lines above some rows say about the time zone and the date format. The fields are those of `Layout`."""

    zone_above: str
    zone_mentions: Sequence[str]
    date_form_above: str

    @classmethod
    def of(cls, lines: Sequence[str]) -> TimeStatements:
        return cls(zone_above(lines), mentions_in(lines), date_form_in(lines))

    def after(self, earlier: TimeStatements) -> TimeStatements:
        """Fill in the zone or the date format from the `earlier` section of the file where this section states none."""
        zone = self if self.zone_above or self.zone_mentions else earlier
        return TimeStatements(zone.zone_above, zone.zone_mentions, self.date_form_above or earlier.date_form_above)

    def meaning(self) -> tuple[str, set[str], str]:
        """Return the stated zone and date format without timestamps, for comparisons.

        So `Start: 2024-03-14 10:00 UTC` equals the same line of the next day.
        """
        return self.zone_above, {TIMESTAMP.sub("", line) for line in self.zone_mentions}, self.date_form_above


class LaterParts:
    """Collects the later parts of a concatenated file during one pass.

    A part begins wherever a title, a comment or a repeated header interrupts the rows.
    """

    def __init__(self, header: Header, separator: str) -> None:
        self.first_rows: list[int] = []
        """For each part, the number of good rows above it."""
        self.first_lines: list[int] = []
        self.changes: dict[int, TimeStatements] = {}
        """The stated zone and date format of each part where they change, by the part's first line."""
        self.other_start: tuple[int, str] | None = None
        """The line and the text of the first time above a part that differs from the time above the first header."""
        self._separator = separator
        above = [separator.join(cells) for cells, fate in header.above.items() if fate is not Fate.HEADER]
        self._statements = TimeStatements.of(above)
        self._start = time_above(above)
        self._lines: list[str] = []
        """The lines since the last row, without the headers."""
        self._first_line = 0
        self._rows_above = -1
        self._has_header = False

    def take(self, number: int, cells: Sequence[str], fate: Fate, rows_above: int) -> None:
        """Note a line that is not stored. `rows_above` is the number of good rows above it."""
        if fate is Fate.BLANK or (fate is Fate.REFUSED and DATA.match(cells[0])):
            return
        if rows_above != self._rows_above:
            self.finish(rows_above)
            self._first_line, self._rows_above = number, rows_above
        is_new = not self.first_rows or self.first_rows[-1] != rows_above
        if fate is not Fate.REFUSED and is_new and len(self.first_rows) < PARTS_MAX:
            self.first_rows.append(rows_above)
            self.first_lines.append(number)
        if fate is Fate.HEADER:
            self._has_header = True
        elif len(self._lines) < _LINES_MAX:
            self._lines.append(re.sub(r"[,;|\s]+$", "", self._separator.join(cells)[:_LINE_MAX_CHARACTERS]))

    def finish(self, rows: int) -> None:
        """Evaluate what the lines since the last row state about zone and date format, if rows follow them.

        `rows` is the number of good rows so far.
        """
        lines, has_header = self._lines, self._has_header
        self._lines, self._has_header = [], False
        if not lines or rows == self._rows_above:
            return
        own = TimeStatements.of(lines) if has_header else TimeStatements(zone_above(lines), (), "")
        statements = own.after(self._statements)
        if statements.meaning() != self._statements.meaning() and len(self.changes) <= CHANGES_MAX:
            self.changes[self._first_line] = self._statements = statements
        if has_header and not self.other_start and (start := time_above(lines)) not in ("", self._start):
            self.other_start = self._first_line, start

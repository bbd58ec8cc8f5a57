"""Gives a fate to each line of a table that could not be read as a row, and reports those that are bad rows."""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.layout import Layout
from iotdb_cluster.apps.import_export.importer.sources.later_parts import LaterParts
from iotdb_cluster.apps.import_export.importer.sources.other_lines import OtherLines, TextTable
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Table

_HELD_MAX = 400
_HELD_LINE_MAX_CHARACTERS = 20_000


class UnreadLine(NamedTuple):
    """A record that is not a readable row."""

    number: int
    cells: Sequence[str]
    reason: str
    rows_above: int
    """The number of good rows above it."""


class UnreadLines:
    """Judges the unread lines of one pass over a table. It must get them in file order.

    A setting such as `Start,2024-03-15 10:00` belongs to a preamble if the header is repeated below it, and is a bad
    row otherwise. So lines that may be settings are held back until the next header or the next good row decides.
    """

    def __init__(self, table: Table, layout: Layout, on_bad: BadRow) -> None:
        header = table.header if isinstance(table, TextTable) else None
        self.fates: Fates = Counter(header.fates if header else ())
        """The number of lines with each fate. The caller adds the good rows."""
        self.parts = LaterParts(header, layout.separator) if header and not layout.is_of_influxdb else None
        self._other_lines = OtherLines(header, layout) if header else None
        self._on_bad = on_bad
        self._held: list[UnreadLine] = []

    @property
    def setting_labels(self) -> list[str]:
        """The first cells that mark a line as a setting, even if its other cells could be read as a row."""
        return self._other_lines.setting_labels if self._other_lines else []

    def take(self, line: UnreadLine) -> None:
        """Judge a line, now or later. Raises `ValueRefused` for the header of another table."""
        self.pass_rows(line.rows_above)
        if self._other_lines and self._other_lines.is_header(line.cells):
            self._release(is_above_header=True)
        elif self._held or (self._other_lines and self._other_lines.may_be_setting(line.cells)):
            self._held.append(line)
            if len(self._held) > _HELD_MAX or sum(map(len, line.cells)) > _HELD_LINE_MAX_CHARACTERS:
                self._release(is_above_header=False)
            return
        self._judge(line, is_above_header=False)

    def pass_rows(self, rows: int) -> None:
        """Judge the held lines if a good row has followed them. `rows` is the number of good rows so far."""
        if self._held and self._held[0].rows_above < rows:
            self._release(is_above_header=False)

    def finish(self) -> None:
        """Judge the remaining lines at the end of the file."""
        self._release(is_above_header=False)
        if self._other_lines:
            self._other_lines.finish(self.fates)
        if self.parts:
            self.parts.finish(self.fates[Fate.STORED])

    def _release(self, *, is_above_header: bool) -> None:
        for line in self._held:
            self._judge(line, is_above_header=is_above_header)
        self._held.clear()

    def _judge(self, line: UnreadLine, *, is_above_header: bool) -> None:
        if self._other_lines:
            fate = self._other_lines.fate_of(line.number, line.cells, is_above_header=is_above_header)
        else:
            fate = Fate.REFUSED if any(line.cells) else Fate.BLANK
        self.fates[fate] += 1
        if self.parts:
            self.parts.take(line.number, line.cells, fate, line.rows_above)
        if fate is Fate.REFUSED:
            self._on_bad(line.number, line.cells, line.reason)

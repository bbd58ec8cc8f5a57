"""Converts the timestamps of a file of line protocol to nanoseconds."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from time import time_ns

import numpy as np

from iotdb_cluster.apps.import_export.importer.lines.fields import LineFields
from iotdb_cluster.apps.import_export.importer.lines.parsed import Cells
from iotdb_cluster.apps.line_protocol.parser import PRECISIONS, guessed_units_ns
from iotdb_cluster.apps.line_protocol.recordings import Lines, Recordings
from iotdb_cluster.columns.mistaken_units import recent_in_coarser_units

AUTO = "auto"
_NS_MAX = 2**63 - 1


class LineTimes:
    """Converts the timestamps of a file of line protocol to nanoseconds.

    `read` yields all lines of the file, with their timestamps as they are written.
    """

    def __init__(self, unit: str, fields: LineFields, read: Callable[[], Iterable[Cells]], *, is_sure: bool) -> None:
        """Prepare to convert from `unit`.

        Unless the unit `is_sure`, lines are refused if their timestamps look like recent ones in a coarser unit, except
        for those that seem to count from the start of a recording. With the unit `AUTO`, no line is refused.
        """
        self.guessed_units_ns: set[int] = set()
        """The smallest and the largest unit that was guessed in each batch so far, as lengths in nanoseconds."""
        self._unit = unit
        self._fields = fields.all
        self._is_sure = is_sure
        self._now_ns = time_ns()
        # The whole file is judged, because a batch may lie within the times that look mistaken.
        self._recordings = Recordings(lambda: map(self._lines_of, read()), PRECISIONS[unit], self._now_ns)

    def in_nanoseconds(self, cells: Cells) -> Cells:
        """Convert the times, and refuse the lines whose times do not fit the unit."""
        if not len(cells.times):
            return cells
        if self._unit == AUTO:
            units_ns = guessed_units_ns(np.abs(cells.times.clip(min=-_NS_MAX)))
            self.guessed_units_ns |= {int(units_ns.min()), int(units_ns.max())}
            return replace(cells, times=cells.times * units_ns)
        if faults := self._faults(cells):
            cells = replace(cells, refused=cells.refused | faults).where(~np.isin(cells.lines, list(faults)))
        return replace(cells, times=cells.times * PRECISIONS[self._unit])

    def _faults(self, cells: Cells) -> dict[int, str]:
        unit_ns = PRECISIONS[self._unit]
        limit = _NS_MAX // unit_ns
        beyond = np.flatnonzero((cells.times > limit) | (cells.times < -limit)).tolist()
        faults = dict.fromkeys(beyond, f"lies outside the years 1677 to 2262 with --time-format {self._unit}")
        mistaken = {} if self._is_sure else recent_in_coarser_units(cells.times, unit_ns, self._now_ns)
        for place, unit in mistaken.items():
            if not self._recordings.is_elapsed(self._fields[cells.fields[place]].head, unit):
                faults[place] = f"is in January 1970 as a number of {self._unit}; pass --time-format {unit}"
        return {int(cells.lines[place]): f"the time {cells.times[place]} {fault}" for place, fault in faults.items()}

    def _lines_of(self, cells: Cells) -> Lines:
        return [self._fields[field].head for field in cells.fields.tolist()], cells.times

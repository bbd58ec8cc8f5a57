"""Parses a file of line protocol, once, and finds its databases and the unit of its timestamps."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from time import time_ns

import numpy as np

from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, quoted, shown
from iotdb_cluster.apps.import_export.importer.lines.fields import LineFields
from iotdb_cluster.apps.import_export.importer.lines.parsed import Cells, Origin, read_cells, write_cells
from iotdb_cluster.apps.import_export.importer.lines.pieces import LineChunk, Pieces, joined_lines
from iotdb_cluster.apps.import_export.importer.parts import Progress
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, UnreadableRow, ignore_row
from iotdb_cluster.apps.line_protocol.parser import PRECISIONS, Batch, guessed_units_ns, parse
from iotdb_cluster.apps.line_protocol.recordings import Lines, Recordings
from iotdb_cluster.columns.mistaken_units import recent_in_coarser_units
from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import check_device, stored_path
from iotdb_cluster.types.precision import Precision

_NO_TIME = -(2**63)
_ONLY_NANOSECONDS = 5 * 10**15
"""Timestamps from this number on must be nanoseconds. In any coarser unit, they would lie after the year 2128."""
_STATISTICS = "_internal"

AUTO = "auto"
_NS_MAX = 2**63 - 1


class LineFile:
    """A file of line protocol, which is parsed once and can then be read any number of times.

    A prefix takes the place of the database that the file names.
    """

    times: LineTimes

    def __init__(
        self, path: Path, parsed: Path, layout: Layout, fields: LineFields, paths: CollectorPaths, *, skip_bad: bool
    ) -> None:
        """Prepare to parse `path` into the temporary file `parsed`.

        Without `skip_bad`, a line that cannot be read raises `UnreadableRow`.
        """
        self.layout = layout
        self.size = path.stat().st_size
        self.fates: Fates = Counter()
        """The counts of the lines that begin no row: statements, comments, blank lines and continued strings."""
        self.row_count = 0
        self.databases: dict[tuple[str, str], str] = {}
        """The path of each database and retention policy that has rows."""
        self._path = path
        self._parsed = parsed
        self._fields = fields
        self._paths = paths
        self._skip_bad = skip_bad
        self._has_nanoseconds = False
        if layout.time_format and layout.time_format not in PRECISIONS:
            raise ValueRefused(f"{layout.file}: is line protocol, so --time-format is one of s, ms, us, ns, {AUTO}")

    def parse(self, on_progress: Callable[[Progress], None]) -> None:
        pieces = Pieces(self._path, self.layout.file, self.size)
        write_cells(self._parsed, self._all_cells(pieces, on_progress))
        self.fates = pieces.fates
        self.fates[Fate.CONTINUED] = pieces.line_count - self.row_count - self.fates.total()
        # Files that are written for `influx -import` name their database, too, but may have any unit.
        names_database = any(database for database, _ in self.databases)
        is_export = pieces.has_export_title or (names_database and self._has_nanoseconds)
        unit = self.layout.time_format or ("ns" if is_export else AUTO)
        self.layout.time_format = unit
        self.times = LineTimes(unit, self._fields, lambda: read_cells(self._parsed), is_sure=is_export)

    def batches(self) -> Iterator[Cells]:
        """Yield the parsed values in batches, with times in nanoseconds."""
        for cells in read_cells(self._parsed):
            yield self._checked(self.times.in_nanoseconds(cells))

    def report(self, origin: Origin, reasons: Mapping[int, str], on_bad: BadRow) -> None:
        """Pass refused lines to `on_bad` with their text, which is read from the file again.

        `reasons` is by line number.
        """
        if not reasons or on_bad is ignore_row:
            return
        with self._path.open("rb") as file:
            file.seek(origin.start)
            data = file.read(origin.end - origin.start)
        joined = joined_lines(data, may_continue=False) + b"\n"
        starts = np.append(0, np.flatnonzero(np.frombuffer(data, np.uint8) == ord("\n")) + 1).tolist()
        if max(reasons) - origin.lines_before > len(starts):
            raise ValueRefused(f"{self.layout.file}: has changed during the import")
        for line, reason in sorted(reasons.items()):
            start = starts[line - origin.lines_before - 1]
            on_bad(line, [data[start : joined.index(b"\n", start)].decode(errors="surrogateescape")], reason)

    def _all_cells(self, pieces: Pieces, on_progress: Callable[[Progress], None]) -> Iterator[Cells]:
        for piece in pieces:
            origin = Origin(piece.start, piece.start + len(piece.data), piece.lines_before, self._database_of(piece))
            is_cut_off = pieces.has_export_title and not piece.data.endswith(b"\n")
            # The unit is known only at the end of the file. These arguments keep each timestamp as it is written.
            for batch in parse(piece.data, "ns", _NO_TIME, Precision.NS):
                self.row_count += batch.line_count
                cells = self._cells_of(batch, origin)
                if is_cut_off:
                    cells = _without_cut_line(cells, piece)
                self._has_nanoseconds |= int(cells.times.max(initial=0)) >= _ONLY_NANOSECONDS
                yield self._checked(cells)
            on_progress(Progress(origin.end, self.size))

    def _cells_of(self, batch: Batch, origin: Origin) -> Cells:
        row_of, fields, numbers = self._fields.take(origin.database, batch.rows)
        own = batch.line_numbers
        line_numbers = np.arange(own.start, own.stop) if isinstance(own, range) else np.array(own, np.int64)
        lines = origin.lines_before + line_numbers[row_of]
        times = batch.rows.times[row_of]
        refused = dict.fromkeys(lines[times == _NO_TIME].tolist(), "has no time")
        refused |= {origin.lines_before + line: reason for line, reason in batch.refused.items()}
        return Cells(origin, lines, times, fields, numbers, batch.rows.texts, refused).where(times != _NO_TIME)

    def _checked(self, cells: Cells) -> Cells:
        if cells.refused and not self._skip_bad:
            line = min(cells.refused)
            raise UnreadableRow(f"{self.layout.file}, line {line}: {cells.refused[line]}")
        return cells

    def _database_of(self, piece: LineChunk) -> str:
        context = piece.database, piece.policy or "autogen"
        if context not in self.databases:
            path = self._path_of(*context)
            if path in self.databases.values():
                remedy = "omit --prefix, or export them one by one"
                raise ValueRefused(
                    f"{self.layout.file}: has several databases or policies, which {path_text(path)} would mix; "
                    f"{remedy if self.layout.prefix else 'export them one by one, and pass a --prefix for each'}"
                )
            self.databases[context] = path
        return self.databases[context]

    def _path_of(self, database: str, policy: str) -> str:
        if prefix := stored_path(self.layout.prefix):
            check_device(prefix)
            return prefix
        if not database:
            raise PathIllegal(f"{self.layout.file}: is line protocol; pass its database, as in --prefix root.plant")
        path, plain = (self._paths.database_path(database, name) for name in (policy, ""))
        if database == _STATISTICS:
            self.layout.notes.append(f"{path_text(path)} gets InfluxDB's statistics about itself")
        elif path != plain:
            self.layout.notes.append(
                f"the retention policy '{shown(policy)}' goes to {path_text(path)}, but a collector that names no "
                f"policy writes to {path_text(plain)}. If it is the default policy, export it alone, and pass "
                f"--prefix {quoted(path_text(plain))}"
            )
        return path


def note_joined_policies(files: Sequence[LineFile]) -> None:
    """Add a note for each path that gets different databases or retention policies from several files."""
    by_path: dict[str, set[str]] = {}
    for file in files:
        for (database, policy), path in file.databases.items():
            if database:
                by_path.setdefault(path, set()).add(f"{database}.{policy}")
    for path, names in by_path.items():
        if len(names) > 1:
            files[-1].layout.notes.append(
                f"{path_text(path)} mixes the databases or policies {listed(sorted(names))}. To keep them apart, "
                "import each with a --prefix of its own"
            )


def _without_cut_line(cells: Cells, piece: LineChunk) -> Cells:
    """Refuse the last line of a truncated export if it lacks digits of its timestamp.

    It would be stored in the 1970s.
    """
    line = piece.lines_before + piece.data.count(b"\n") + 1
    is_cut = (cells.lines == line) & (cells.times < 10**18)
    if not is_cut.any():
        return cells
    return replace(cells, refused=cells.refused | {line: "the export ends within this line"}).where(~is_cut)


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

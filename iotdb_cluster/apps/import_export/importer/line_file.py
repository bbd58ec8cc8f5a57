"""A file of InfluxDB's line protocol. The parser and the paths are those of the gateway."""

import codecs
import re
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from pathlib import Path
from time import time_ns
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.layout import Layout
from iotdb_cluster.apps.import_export.importer.overlaps import Overlaps, Points
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.apps.import_export.importer.sources.table import UnreadableRow
from iotdb_cluster.apps.import_export.importer.summary import PREVIEW_ROWS
from iotdb_cluster.apps.line_protocol.parser import PRECISIONS, Batch, head_of, parse, recordings_in
from iotdb_cluster.apps.line_protocol.paths import DevicePaths
from iotdb_cluster.apps.line_protocol.recordings import Recordings
from iotdb_cluster.apps.line_protocol.writer import LineWriter, Outcome
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.paths import ROOT, check_device, name_of, node_of, stored_path
from iotdb_cluster.types.precision import Precision

_STATEMENT = re.compile(rb"^(?:# CONTEXT-(DATABASE|RETENTION-POLICY):([^\n]*)|CREATE DATABASE [^=\n]*)\n", re.MULTILINE)
"""The lines that InfluxDB's export puts between the points."""
_TO_LAST_TIME = re.compile(rb".* -?\d+\r?\n", re.DOTALL)
"""A string may have line breaks, so a piece ends after a time."""
_NO_TIME_NS = -(2**62)


class Piece(NamedTuple):
    """Whole lines for one database."""

    data: bytes
    lines_before: int
    done: int
    database: str
    policy: str


class _ShownRow(NamedTuple):
    time: str
    head: str
    fields: dict[str, str]


class _BelowPrefix(DevicePaths):
    """Takes a path in place of the name of a database."""

    def database_path(self, session: Session, database: str, policy: str = "") -> str:
        return database


class LineFile:
    """Checks and writes a file. A prefix takes the place of the database that the file names."""

    def __init__(self, path: Path, layout: Layout, precision: Precision) -> None:
        self.layout = layout
        self.size = path.stat().st_size
        self._path = path
        self._precision = precision
        self._prefix = stored_path(layout.prefix)
        self._writer = LineWriter()
        if self._prefix:
            check_device(self._prefix)
            self._writer.paths = _BelowPrefix()
        layout.time_format = layout.time_format or "auto"
        if layout.time_format not in PRECISIONS:
            raise ValueRefused(f"{layout.file}: is line protocol, so --time-format is one of s, ms, us, ns")

    def survey(self, overlaps: Overlaps, told: Callable[[int, int], None], *, skip_bad: bool) -> None:
        """Check all lines, and complete the layout. `told` gets how much is read, and how much there is."""
        layout = self.layout
        all_devices: set[str] = set()
        bounds: list[int] = []
        first_rows: list[_ShownRow] = []
        for piece, batch in self._batches():
            rows, where = batch.rows, f"{layout.file}, line"
            if batch.refused and not skip_bad:
                raise UnreadableRow(
                    f"{where} {piece.lines_before + min(batch.refused)}: {batch.refused[min(batch.refused)]}"
                )
            if len(missing := np.flatnonzero(rows.times == self._precision.from_ns(_NO_TIME_NS))):
                raise ValueRefused(f"{where} {piece.lines_before + batch.line_numbers[missing[0]]}: has no time")
            if len(rows):
                devices, codes = self._devices(piece, rows)
                overlaps.take_times(
                    rows.times, codes, {at: [each] for at, each in enumerate(devices)}, len(rows.numbers)
                )
                all_devices.update(devices)
                layout.rows += len(rows)
                bounds = [min([*bounds, int(rows.times.min())]), max([*bounds, int(rows.times.max())])]
                for each in rows.cells()[0]:
                    types = layout.column_types.setdefault(name_of(each.name), [])
                    types[:] = sorted({*types, each.data_type.name})
                if wanted := min(PREVIEW_ROWS - len(first_rows), len(rows)):
                    first_rows += self._shown_rows(rows.take(np.arange(wanted)))
                    layout.preview = _preview(first_rows)
                layout.below = self._above(piece) if layout.below in ("", self._above(piece)) else ROOT
            told(piece.done, self.size)
        layout.devices, layout.headings = len(all_devices), list(layout.column_types)
        layout.first, layout.last = map(self._time_text, bounds) if bounds else ("", "")

    def points(self, overlaps: Overlaps) -> Iterator[Points]:
        """The points of each batch that may repeat. As in InfluxDB, the last value counts, so values are left out."""
        for piece, batch in self._batches():
            if len(rows := batch.rows.take(overlaps.marked(batch.rows.times))):
                devices, codes = self._devices(piece, rows)
                fields, origins, field_of, _ = rows.cells()
                measurements = [each.name for each in fields]
                yield overlaps.points((devices, codes[origins]), (measurements, field_of), rows.times[origins], 0)

    def pieces(self) -> Iterator[Piece]:
        """The lines in parts of a few megabytes."""
        context, contexts, line, rest = {b"DATABASE": "", b"RETENTION-POLICY": ""}, set(), 0, b""
        with self._path.open("rb") as file:
            while data := rest + (more := file.read(max(0, min(csv_table.PIECE_BYTES, self.size - file.tell())))):
                whole = _TO_LAST_TIME.match(data)
                end = len(data) if not more or len(data) > csv_table.RECORD_MAX_BYTES else whole.end() if whole else 0
                parts, rest = [*_STATEMENT.split(data[:end].removeprefix(codecs.BOM_UTF8)), None, None], data[end:]
                for lines, key, name in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
                    if lines and re.search(rb"^[ \t]*[^#\s]", lines, re.MULTILINE):
                        contexts.add(tuple(context.values()))
                        if self._prefix and len(contexts) > 1:
                            raise ValueRefused(f"{self.layout.file}: has several databases or policies; omit --prefix")
                        yield Piece(lines, line, file.tell(), *context.values())
                    line += (lines or b"").count(b"\n") + 1
                    if key:
                        context[key] = (name or b"").decode(errors="replace").strip()
                line -= 1

    def write(self, session: Session, piece: Piece) -> Outcome:
        """Write one piece. The line numbers of the outcome count within it."""
        database = self._prefix or piece.database
        return self._writer.write(
            session, database, piece.data, self.layout.time_format, piece.policy, recordings=self._recordings
        )

    @cached_property
    def _recordings(self) -> Recordings:
        """The whole file is judged, because a piece may lie within the times that look mistaken."""
        return recordings_in(lambda: (piece.data for piece in self.pieces()), self.layout.time_format, time_ns())

    def _batches(self) -> Iterator[tuple[Piece, Batch]]:
        for piece in self.pieces():
            for batch in parse(
                piece.data,
                self.layout.time_format,
                _NO_TIME_NS,
                self._precision,
                recent_ns=time_ns(),
                recordings=self._recordings,
            ):
                yield piece, batch

    def _above(self, piece: Piece) -> str:
        if not self._prefix and not piece.database:
            raise PathIllegal(f"{self.layout.file}: is line protocol; pass its database, as in --prefix root.plant")
        return self._prefix or f"{ROOT}.{node_of(piece.database)}"

    def _devices(self, piece: Piece, rows: MixedRows) -> tuple[Sequence[str], NDArray[np.intp]]:
        """Distinct names for the devices, and the position of each row's. The cluster chooses their paths later."""
        places: dict[str, int] = {}
        above = self._prefix or f"{piece.database} {piece.policy}"
        of_head = {head: places.setdefault(f"{above} {head_of(head)}", len(places)) for head in set(rows.devices)}
        return list(places), np.array([of_head[head] for head in rows.devices], np.intp)

    def _shown_rows(self, rows: MixedRows) -> list[_ShownRow]:
        fields, *cells = rows.cells()
        shown = [
            _ShownRow(self._time_text(at), head, {}) for at, head in zip(rows.times.tolist(), rows.devices, strict=True)
        ]
        for row, place, at in zip(*cells, strict=True):
            shown[row].fields[name_of(fields[place].name)] = rows.text_at(at, fields[place].data_type)
        return shown

    def _time_text(self, time: int) -> str:
        return format_timestamp(time, zone_of(self.layout.time_zone), self._precision)


def _preview(rows: Sequence[_ShownRow]) -> dict[str, list[Any]]:
    names = list(dict.fromkeys(name for row in rows for name in row.fields))
    cells = [[row.time, row.head, *[row.fields.get(name, "") for name in names]] for row in rows]
    return {"columns": ["Time", "Measurement and tags", *names], "rows": cells}

"""The second step of an import: write the rows of a job in file order. Only a part of them is in memory at a time."""

import csv
import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import IO, TypeAlias

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates, account_of
from iotdb_cluster.apps.import_export.importer.importer import ImportJob, Plan, Progress
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions, printable
from iotdb_cluster.apps.import_export.importer.line_file import LineFile, Piece
from iotdb_cluster.apps.import_export.importer.reader import Reader, Rows, Values, all_rows
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, ignore_row
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.arrow import TYPE_NAME
from iotdb_cluster.errors import CommandRefused, RowsRefused, StatusCode
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.types.messages.wording import counted

STATE_SUFFIX = ".import-state"
BAD_HEAD = ("line", "reason")
TIME, DEVICE = "\0time", "\0device"
"""Names of columns in a table for the cluster. No series can have them."""

Expired: TypeAlias = dict[str, tuple[int, int, int]]
"""The rows that a time to live has refused, by the reason: their number, the first and the last time."""


@dataclass(frozen=True, slots=True)
class State:
    size: int = 0
    modified_ns: int = 0
    options: str = ""
    rows: int = 0
    points: int = 0
    expired: Expired = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ImportResult:
    """The totals of an import, including the runs before it was interrupted."""

    points: int
    """A point that replaces another one of the same import does not count."""
    bad: int
    expired: Sequence[str]
    """For each time to live, what it has refused."""
    first_bad: str = ""
    """The number and the reason of the first bad row. The cluster may refuse lines of line protocol."""
    unit_note: str = ""
    """Why the units of the files were not stored. The points are written all the same."""
    lines: dict[Fate, int] = field(default_factory=dict)
    """The number of lines with each fate."""
    account: str = ""
    """The same in words."""


class StateFile:
    """The state file beside the first input. It exists from the first part to the end of an import that succeeds."""

    def __init__(
        self, sources: Sequence[Path], options: ImportOptions, warn: Callable[[str], None], *, resume: bool
    ) -> None:
        """Raises `CommandRefused` if `resume` is set, and the files or the options have changed."""
        self.path = state_path(sources[0])
        self._warn = warn
        self._can_keep = True
        about = [each.stat() for source in sources for each in (source.rglob("*") if source.is_dir() else [source])]
        new = State(
            sum(each.st_size for each in about), max((each.st_mtime_ns for each in about), default=0), repr(options)
        )
        self.state = new
        if not resume or not self.path.exists():
            return
        try:
            found = json.loads(self.path.read_text(encoding="utf-8"))
            self.state = State(**{key: found[key] for key in asdict(new) if key in found or key == "size"})
        except (ValueError, TypeError, KeyError) as error:
            raise CommandRefused(f"{self.path}: is not the state of an import ({error}); remove it") from error
        if (self.state.size, self.state.modified_ns) != (new.size, new.modified_ns):
            raise CommandRefused(f"{sources[0]}: has changed since the import began; run it without --resume")
        if self.state.options != new.options:
            raise CommandRefused("the import began with other options; repeat them, or run it without --resume")

    def keep(self, state: State) -> None:
        """Write the state to disk, atomically. On a read-only disk, the import continues without a state."""
        if not self._can_keep:
            return
        try:
            write_file(self.path, json.dumps(asdict(state)).encode(), is_durable=False)
        except OSError as error:
            self._can_keep = False
            self._warn(f"{self.path}: {error.strerror}; without this file --resume begins at the first row")

    def remove(self) -> None:
        if self._can_keep:
            self.path.unlink(missing_ok=True)


def state_path(source: Path) -> Path:
    return Path(f"{source if source.name not in ('', '..') else source.resolve()}{STATE_SUFFIX}")


def load(
    job: ImportJob,
    session: Session,
    *,
    on_progress: Callable[[Progress], None] = lambda at: None,
    bad_rows: Path | None = None,
    state_file: StateFile | None = None,
) -> ImportResult:
    """Write the files of a job, or raise its refusal.

    Rows that cannot be read go to the file `bad_rows`, with number and reason. With a `state_file`, the rows that an
    earlier run has written are read again but not sent. The last part may be sent twice, which changes nothing.
    """
    if job.refusal is not None or job.plan is None:
        raise job.refusal or CommandRefused("there is no file to import")
    state = state_file.state if state_file else State()
    if state.points and job.plan.surveys and not job.plan.types.existing:
        raise CommandRefused("this cluster has none of the series that the import has written; run it without --resume")
    with ExitStack() as opened:
        bad = BadRows(None if bad_rows is None else opened.enter_context(_created(bad_rows)))
        read = 0
        for count, done, total, write in _parts(job, job.plan, session, bad):
            read += count
            if read > state.rows:
                points, expired = write()
                state = replace(state, rows=read, points=state.points + points, expired=_added(state.expired, expired))
                if state_file:
                    state_file.keep(state)
            on_progress(Progress(done, total, read, state.points))
    unit_note = job.units.store()
    if state_file:
        state_file.remove()
    texts = []
    for reason, (count, *times) in state.expired.items():
        first, last = map(job.plan.surveys[0].reader.format_time, times)
        texts.append(
            f"not written: {counted(count, 'row')}, from {first} to {last}. {reason}; then import the file again"
        )
    replaced = _replaced(job.plan, state.expired, job.directory) + job.repeated_in_lines
    lines: Fates = sum((Counter(layout.lines) for layout in job.layouts), Counter())
    expired_rows = sum(count for count, _, _ in state.expired.values())
    lines.update({Fate.STORED: -expired_rows, Fate.REFUSED: expired_rows})
    unit = "row" if all(each.reader.table.unit == "row" for each in job.plan.surveys) else "line"
    account = "" if job.line_files else account_of(lines, unit, "stored")
    return ImportResult(max(0, state.points - replaced), bad.count, texts, bad.first, unit_note, dict(lines), account)


def _parts(
    job: ImportJob, plan: Plan, session: Session, on_bad: BadRow
) -> Iterator[tuple[int, int, int, Callable[[], tuple[int, Expired]]]]:
    """For each part of the files: its number of rows, how much is read, how much there is, and how to write it."""
    for reader, rows, done, total in all_rows([each.reader for each in plan.surveys], on_bad):
        yield len(rows.times), done, total, partial(send, session, reader, rows)
    for file in job.line_files:
        for piece in file.pieces():
            write = partial(_send_lines, session, file, piece, on_bad)
            yield piece.data.count(b"\n") or 1, piece.done, file.size, write


def _send_lines(session: Session, file: LineFile, piece: Piece, on_bad: BadRow) -> tuple[int, Expired]:
    outcome = file.write(session, piece)
    lines = piece.data.split(b"\n") if outcome.refused else []
    for number, reason in sorted(outcome.refused.items()):
        on_bad(piece.lines_before + number, [lines[number - 1].decode(errors="surrogateescape")], reason)
    return outcome.points, {}


def send(session: Session, reader: Reader, rows: Rows) -> tuple[int, Expired]:
    """Write rows. Returns the number of points, and the rows that a time to live has refused."""
    expired: dict[str, set[int]] = {}
    points = 0
    for part, table in _tables(reader, rows):
        try:
            points += session.insert_table(table, device=DEVICE, time=TIME)
        except RowsRefused as refused:
            for row, error in refused.errors.items():
                if error.code != StatusCode.OUT_OF_TTL_ERROR:
                    raise error from refused
                expired.setdefault(error.message, set()).add(int(part.places[row]))
            written = table.drop_columns([DEVICE, TIME]).take(np.delete(np.arange(len(table)), list(refused.errors)))
            points += sum(len(written) - column.null_count for column in written.columns)
    times = {reason: rows.times[np.isin(rows.places, list(places))] for reason, places in expired.items()}
    return points, {reason: (len(each), int(each.min()), int(each.max())) for reason, each in times.items()}


def _tables(reader: Reader, rows: Rows) -> Iterator[tuple[Rows, pa.Table]]:
    """Divide rows into tables in which each measurement has one column, and each row one device."""
    parts = [rows]
    if reader.columns.series:
        used, codes = np.unique(rows.keys, return_inverse=True)
        names = np.unique([reader.keys[key].measurement for key in used.tolist()], return_inverse=True)[1][codes]
        parts = list(map(rows.take, np.split(np.argsort(names, kind="stable"), np.cumsum(np.bincount(names))[:-1])))
    for part in parts:
        used, codes = np.unique(part.keys, return_inverse=True) if len(reader.keys) > 1 else (part.keys[:1], part.keys)
        keys = [reader.keys[key] for key in used.tolist()]
        seen: Counter[str] = Counter()
        tables: dict[tuple[str, int], list[Values]] = {}
        for each in part.values:
            seen[each.column.series_of(keys[0])] += 1
            tables.setdefault((each.column.device, seen[each.column.series_of(keys[0])]), []).append(each)
        for (device, _), values in tables.items():
            devices = pa.DictionaryArray.from_arrays(codes, [key.device or device for key in keys])
            headings = [keys[0].measurement or each.column.measurement for each in values]
            fields = [
                pa.field(name, each.array.type, metadata={TYPE_NAME: each.type_name})
                for name, each in zip(headings, values, strict=True)
            ]
            table = pa.table([each.array for each in values], schema=pa.schema(fields))
            yield part, table.append_column(TIME, pa.array(part.times)).append_column(DEVICE, devices)


def _replaced(plan: Plan, expired: Expired, directory: Path) -> int:
    """The number of written points that a later one has replaced."""
    if not expired or not plan.repeats.points:
        return plan.repeats.points
    oldest = max(last for _, _, last in expired.values())
    passes = all_rows([each.reader for each in plan.surveys], ignore_row)
    written = (
        plan.overlaps.points_of(reader, rows.take(np.flatnonzero(rows.times > oldest))) for reader, rows, _, _ in passes
    )
    return plan.overlaps.count(written, directory).points


def _added(before: Expired, more: Expired) -> Expired:
    found = dict(before)
    for reason, (count, first, last) in more.items():
        known = found.get(reason, (0, first, last))
        found[reason] = (known[0] + count, min(known[1], first), max(known[2], last))
    return found


def _created(path: Path) -> IO[str]:
    return path.open("w", newline="", encoding="utf-8", errors="surrogateescape")


class BadRows:
    """Counts the rows that are left out, and writes them to a CSV file if there is one."""

    def __init__(self, file: IO[str] | None) -> None:
        self.count = 0
        self.first = ""
        self._writer = None if file is None else csv.writer(file)
        if self._writer:
            self._writer.writerow(BAD_HEAD)

    def __call__(self, number: int, cells: Sequence[str], reason: str) -> None:
        self.count += 1
        self.first = self.first or printable(f"line {number}: {reason}")
        if self._writer:
            self._writer.writerow([number, reason, *cells])

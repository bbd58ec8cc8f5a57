"""Imports a file of any size. Only a part of it is in memory at a time."""

import csv
import json
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field, replace
from datetime import tzinfo
from pathlib import Path
from typing import IO, Any, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute

from iotdb_cluster.client.session import Session
from iotdb_cluster.client.time_texts import time_text
from iotdb_cluster.errors import CommandRefused, RowsRefused, StatusCode, ValueRefused
from iotdb_cluster.files.columns import TIME, Columns, ImportOptions, ValueColumn
from iotdb_cluster.files.csv_file import CsvFile
from iotdb_cluster.files.input_file import DEVICES_NAMED, InputFile, Survey, UnreadableRow
from iotdb_cluster.files.parquet_file import ParquetFile
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.report import counted
from iotdb_cluster.types.schema import DataType

STATE_SUFFIX = ".import-state"
BAD_HEAD = ("line", "reason")
DEVICE = "\0device"
"""The name of the column of devices in a table for the cluster. No series can have this name."""

Expired: TypeAlias = dict[str, tuple[int, int, int]]
"""The rows that a time to live has refused, by the reason: their number, the first and the last time."""

NUMBERS = (DataType.INT64, DataType.DOUBLE)
HOLDS = {
    DataType.TEXT: tuple(DataType),
    DataType.DOUBLE: NUMBERS,
    DataType.FLOAT: NUMBERS,
    DataType.INT64: (DataType.INT64,),
    DataType.BOOLEAN: (DataType.BOOLEAN,),
}
"""For each type, the detected types whose values always fit. Only reading shows whether other values fit."""


@dataclass(frozen=True, slots=True)
class Progress:
    """How far an import is. `done` and `total` have the same unit, whichever that is."""

    done: int
    total: int
    rows: int
    points: int


@dataclass(frozen=True, slots=True)
class State:
    """The state that a later run needs to continue an import."""

    size: int
    modified_ns: int
    options: str
    types: dict[str, str] = field(default_factory=dict)
    devices: Sequence[str] = ()
    """Names from the column of devices, at most `DEVICES_NAMED`."""
    memory: dict[str, Any] = field(default_factory=dict)
    end: tuple[int, int] | None = None
    rows: int = 0
    points: int = 0
    bad: int = 0
    bad_bytes: int = 0
    """The size of the file of bad rows."""
    expired: Expired = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ImportResult:
    """The totals of an import, including the runs before it was interrupted."""

    points: int
    bad: int
    expired: Sequence[str]
    """For each time to live, what it has refused."""


class StateFile:
    """The state file beside the input. It exists from the first part to the end of an import that succeeds."""

    def __init__(self, source: Path, options: ImportOptions, warn: Callable[[str], None]) -> None:
        self.path = source.with_name(source.name + STATE_SUFFIX)
        self._warn = warn
        self._can_keep = True
        self._source = source
        about = source.stat()
        self._new = State(about.st_size, about.st_mtime_ns, repr(options))

    def begin(self, *, resume: bool) -> State:
        """The state to continue from; raises `CommandRefused` if the file or the options have changed."""
        if not resume or not self.path.exists():
            return self._new
        try:
            state = State(**json.loads(self.path.read_text(encoding="utf-8")))
        except (ValueError, TypeError) as error:
            raise CommandRefused(f"{self.path}: is not the state of an import ({error}); remove it") from error
        if (state.size, state.modified_ns) != (self._new.size, self._new.modified_ns):
            raise CommandRefused(f"{self._source}: has changed since the import began; run it without --resume")
        if state.options != self._new.options:
            raise CommandRefused("the import began with other options; repeat them, or run it without --resume")
        return state

    def keep(self, state: State) -> None:
        """Write the state to disk, atomically. On a read-only disk, the import continues without a state."""
        if not self._can_keep:
            return
        new = self.path.with_name(self.path.name + ".new")
        try:
            new.write_text(json.dumps(asdict(state)), encoding="utf-8")
            os.replace(new, self.path)
        except OSError as error:
            self._can_keep = False
            self._warn(f"{self.path}: {error.strerror}; without this file --resume begins at the first row")

    def remove(self) -> None:
        """Delete the state file after a complete import."""
        if self._can_keep:
            self.path.unlink(missing_ok=True)


def import_file(
    source: Path,
    session: Session,
    options: ImportOptions,
    zone: tzinfo,
    *,
    on_progress: Callable[[Progress], None],
    say: Callable[[str], None],
    describe: Callable[[InputFile, Survey], Iterable[str]] = lambda file, survey: (),
    resume: bool = False,
    bad_rows: Path | None = None,
) -> ImportResult:
    """Write a CSV or Parquet file in file order.

    The whole file is checked first, so a row that cannot be read raises `ValueRefused` before anything is written. With
    `bad_rows`, such rows are written to that file, with number and reason. `say` gets a description of the file. If an
    import ends early, `resume` continues it. The last part may be written twice, which changes nothing.
    """
    state_file = StateFile(source, options, say)
    state = state_file.begin(resume=resume)
    file = _opened(source, options, zone, session.precision)
    size = file.size
    if state.points and not existing_types(session, file.columns, state.devices):
        raise CommandRefused("this cluster has none of the series that the import has written; run it without --resume")
    with ExitStack() as opened:
        bad = None if bad_rows is None else BadRows(bad_rows, opened, from_byte=state.bad_bytes)
        if state.types:
            file.types = {heading: DataType[kind] for heading, kind in state.types.items()}
            file.remember(state.memory)
        else:
            survey = _survey(file, session, on_progress, skip_bad=bad is not None)
            for line in describe(file, survey):
                say(line if line.startswith(" ") else f"{source}: {line}")
            types = {heading: kind.name for heading, kind in file.types.items()}
            state = replace(state, types=types, devices=list(survey.devices)[:DEVICES_NAMED], memory=file.memory())
        for part in file.parts(state.end, bad):
            points, expired = send(session, part.table, file.columns)
            more_bad, bad_bytes = (0, 0) if bad is None else bad.take()
            state = replace(
                state,
                end=part.end,
                rows=state.rows + len(part.table),
                points=state.points + points,
                bad=state.bad + more_bad,
                bad_bytes=bad_bytes,
                expired=_added(state.expired, expired),
            )
            state_file.keep(state)
            on_progress(Progress(part.done, size, state.rows, state.points))
        more_bad, _ = (0, 0) if bad is None else bad.take()
    state_file.remove()
    texts = [_expired_text(reason, *found, file) for reason, found in state.expired.items()]
    return ImportResult(state.points, state.bad + more_bad, texts)


def send(session: Session, table: pa.Table, columns: Columns) -> tuple[int, Expired]:
    """Write typed rows of one or many devices. All writes of an import come here.

    Returns the number of points, and the rows that a time to live has refused.
    """
    expired: dict[str, set[int]] = {}
    points = 0
    if columns.device is None:
        for device in dict.fromkeys(each.device for each in columns.measured):
            series = [each for each in columns.measured if each.device == device]
            devices = pa.DictionaryArray.from_arrays(pa.repeat(pa.scalar(0, pa.int8()), len(table)), [device])
            points += _write(session, table, series, devices, expired)
    else:
        heading = next(name for name in table.column_names if name != TIME)
        names = table.column(heading).combine_chunks().dictionary_encode()
        paths = [columns.device_path(name) for name in names.dictionary.to_pylist()]
        devices = pa.DictionaryArray.from_arrays(names.indices, pa.array(paths, pa.string()))
        points += _write(session, table, columns.measured, devices, expired)
    times = table.column(TIME).to_numpy()
    return points, {
        reason: (len(rows), int(times[list(rows)].min()), int(times[list(rows)].max()))
        for reason, rows in expired.items()
    }


def _write(
    session: Session, table: pa.Table, series: Sequence[ValueColumn], devices: pa.Array, expired: dict[str, set[int]]
) -> int:
    """Write some columns and return the number of points. Rows that have expired are added to `expired`, by reason."""
    values = table.select([each.name for each in series]).rename_columns([each.measurement for each in series])
    rows = values.append_column(TIME, table.column(TIME)).append_column(DEVICE, devices)
    try:
        return session.insert_table(rows, device=DEVICE, time=TIME)
    except RowsRefused as refused:
        for row, error in refused.errors.items():
            if error.code != StatusCode.OUT_OF_TTL_ERROR:
                raise error from refused
            expired.setdefault(error.message, set()).add(row)
        is_written = np.ones(len(values), np.bool_)
        is_written[list(refused.errors)] = False
        written = values.filter(pa.array(is_written))
        return sum(len(written) - column.null_count for column in written.columns)


def _added(before: Expired, more: Expired) -> Expired:
    """The rows of two parts of a file."""
    found = dict(before)
    for reason, (count, first, last) in more.items():
        known = found.get(reason, (0, first, last))
        found[reason] = (known[0] + count, min(known[1], first), max(known[2], last))
    return found


def _expired_text(reason: str, count: int, first: int, last: int, file: InputFile) -> str:
    begin, end = (time_text(at, file.zone, file.precision) for at in (first, last))
    return f"not written: {counted(count, 'row')}, from {begin} to {end}. {reason}; then import the file again"


def existing_types(session: Session, columns: Columns, devices: Sequence[str]) -> dict[str, tuple[DataType, str]]:
    """The type and the path of each series that exists already, by heading. Paths are written as in statements."""
    wanted = {
        path_text(series_path(device, each.measurement)): each.heading
        for each in columns.measured
        for device in ([each.device] if each.device else map(columns.device_path, devices))
    }
    found: dict[str, tuple[DataType, str]] = {}
    above = columns.path_above(devices)
    for prefix in dict.fromkeys(each.device or above for each in columns.measured):
        with session.query(f"SHOW TIMESERIES {path_text(prefix)}") as result:
            path, kind = result.columns.index("timeseries"), result.columns.index("dataType")
            known = {row[path]: DataType[row[kind]] for row in result if row[path] in wanted}
        for series, data_type in known.items():
            before = found.setdefault(wanted[series], (data_type, series))
            if before[0] is not data_type:
                raise ValueRefused(
                    f"column '{wanted[series]}': {before[1]} is {before[0].name} in the cluster and {series} is "
                    f"{data_type.name}, but a column has one type. {_removal_of(series)}"
                )
    return found


def _opened(source: Path, options: ImportOptions, zone: tzinfo, precision: Precision) -> InputFile:
    if source.suffix.lower() != ".parquet":
        return CsvFile(source, options, zone, precision)
    if options.tool:
        raise CommandRefused(f"{source}: the form of the original's CSV tool is CSV, not Parquet")
    return ParquetFile(source, options, zone, precision)


def _survey(file: InputFile, session: Session, on_progress: Callable[[Progress], None], *, skip_bad: bool) -> Survey:
    """Find out how to read the file, and set its types. Raises `ValueRefused` for a row that cannot be read."""
    size = file.size
    try:
        survey = file.survey(lambda done: on_progress(Progress(done, size, 0, 0)), skip_bad=skip_bad)
        existing = existing_types(session, file.columns, tuple(survey.devices))
        file.types = _chosen_types(file, survey, existing)
        if not skip_bad:
            _check_values(file, survey, existing)
    except UnreadableRow as error:
        raise ValueRefused(f"{error.message}. Nothing was written; --bad-rows FILE sets such rows aside") from error
    return survey


def _chosen_types(file: InputFile, survey: Survey, existing: Mapping[str, tuple[DataType, str]]) -> dict[str, DataType]:
    """The type of each column: the given one, or that of the existing series, or the detected one."""
    types = {}
    for each in file.columns.measured:
        there, series = existing.get(each.heading, (None, ""))
        if each.given is not None and there is not None and each.given is not there:
            raise ValueRefused(
                f"column '{each.heading}': {series} is {there.name} in the cluster, not {each.given.name}. "
                f"{_removal_of(series)}"
            )
        # BOOLEAN is 0, so `or` would skip it.
        new = DataType.DOUBLE if each.heading in survey.fits_double else survey.types[each.heading]
        known = (each.given, there, new, DataType.TEXT)
        types[each.heading] = next(kind for kind in known if kind is not None)
    return types


def _check_values(file: InputFile, survey: Survey, existing: Mapping[str, tuple[DataType, str]]) -> None:
    """Raise `UnreadableRow` for the first value that does not fit the type of its column, with a way to solve it."""
    fits = all(survey.types[heading] in (None, *HOLDS.get(kind, ())) for heading, kind in file.types.items())
    if fits and not any(each.is_blob for each in file.columns.measured):
        return
    try:
        for _ in file.parts(None, None):
            pass
    except UnreadableRow as error:
        wider = survey.types.get(error.heading)
        way_out = ""
        if error.heading in existing:
            series = existing[error.heading][1]
            way_out = f", the type of {series} in the cluster. {_removal_of(series)}"
        elif wider is not None and wider is not DataType.TEXT:
            way_out = f"; --types '{error.heading}={wider.name}' would hold all values"
        raise UnreadableRow(f"{error.message}{way_out}") from error


def _removal_of(series: str) -> str:
    return (
        f"To change the type, export the series, remove it with its data by 'DELETE TIMESERIES {series}', and import "
        "the export again with --types"
    )


class BadRows:
    """A CSV file of the rows that were left out."""

    def __init__(self, path: Path, opened: ExitStack, *, from_byte: int) -> None:
        mode = "r+" if from_byte else "w"
        self._file: IO[str] = opened.enter_context(
            path.open(mode, newline="", encoding="utf-8", errors="surrogateescape")
        )
        self._writer = csv.writer(self._file)
        self._count = 0
        if from_byte:
            # Later rows were written after the last saved state, and will be written again.
            self._file.truncate(from_byte)
            self._file.seek(0, os.SEEK_END)
        else:
            self._writer.writerow(BAD_HEAD)

    def __call__(self, line: int, cells: Sequence[str], reason: str) -> None:
        self._writer.writerow([line, reason, *cells])
        self._count += 1

    def take(self) -> tuple[int, int]:
        """The number of rows since the last call, and the size of the file."""
        self._file.flush()
        count, self._count = self._count, 0
        return count, os.fstat(self._file.fileno()).st_size

"""Exports series or a query to a file.

The fetched rows are first saved in *parts*, which are Parquet files in a directory beside the target, so that an export
can continue after an interruption. The last rows, which do not fill a part, stay in memory until the file is written.
"""

import json
import shutil
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import asdict, dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from typing import BinaryIO, NamedTuple

import pyarrow as pa
import pyarrow.parquet

from iotdb_cluster.apps.import_export.binary_columns import joined, with_binary
from iotdb_cluster.apps.import_export.exporter.formats import (
    CSV,
    FORMATS,
    JSON,
    LINES,
    PARQUET,
    WRITERS,
    Writer,
    is_part,
    with_types,
    write_parquet,
)
from iotdb_cluster.apps.import_export.exporter.iotdb_csv import write_iotdb_csv
from iotdb_cluster.apps.import_export.exporter.lines import LineExport
from iotdb_cluster.apps.import_export.exporter.mixed_types import split_by_types
from iotdb_cluster.apps.import_export.exporter.sparse_series import ListedRows, SparseSeries
from iotdb_cluster.apps.import_export.exporter.sparse_texts import SparseLines, write_sparse_csv
from iotdb_cluster.apps.import_export.exporter.target_file import TargetFile
from iotdb_cluster.apps.import_export.guard import guarded_tables
from iotdb_cluster.apps.import_export.importer.layout import IOTDB, PLAIN, TOOL
from iotdb_cluster.apps.import_export.tool_form import write_tool_csv
from iotdb_cluster.client.interactive.interrupts import cancelled_when_interrupted
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.result import TIME
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.columns.wide_arrays import most_wide_rows
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.names import name_text, path_text
from iotdb_cluster.sql.times import time_literal
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import make_directories, synced, write_file
from iotdb_cluster.types.dialect import STANDARD
from iotdb_cluster.types.parquet_pages import DATA_PAGE_VERSION
from iotdb_cluster.types.paths import ROOT, split_series, stored_path
from iotdb_cluster.types.precision import Precision

PARTS_SUFFIX = ".export"
STATE_FILE = "state.json"
_TEXT_CELLS = 1 << 20
"""The cells of sparse series that a writer of tables converts to text at a time."""


@dataclass(frozen=True, slots=True)
class State:
    """How far an export has come. It is saved beside the rows fetched so far, so that the export can be resumed."""

    source: str
    columns: str = ""
    rows: int = 0
    parts: int = 0
    last_time: int | None = None
    """The time of the last row; None if rows have no times."""


class Exported(NamedTuple):
    """The result of an export."""

    rows: int
    kept: Path | None
    """The new name of an earlier file, whose rows the export has not replaced because it has no values."""


class Parts:
    """Keeps the fetched rows as Parquet files in a directory beside the target. A small export does not need it."""

    def __init__(self, target: Path) -> None:
        self.directory = target.with_name(target.name + PARTS_SUFFIX)
        self.state = State("")

    def begin(self, source: str, *, resume: bool) -> State:
        """Return the state to continue from, which is a new one unless `resume` is set.

        Without `resume`, the saved rows of any earlier export are removed. With it, raises `CommandRefused` if the
        saved state is damaged or belongs to another export.
        """
        self.state = State(source)
        file = self.directory / STATE_FILE
        if not resume:
            self.remove()
        elif exists(file):
            try:
                self.state = State(**json.loads(file.read_text(encoding="utf-8")))
            except (ValueError, TypeError) as error:
                raise CommandRefused(
                    f"{file}: is not the state of an export ({error}); remove {self.directory}"
                ) from error
            if self.state.source != source:
                raise CommandRefused(f"{self.directory}: holds parts of another export ({self.state.source}); "
                                     "run without --resume to begin anew")  # fmt: skip
        return self.state

    def add(self, table: pa.Table) -> None:
        """Save more fetched rows as one Parquet file, and update the state.

        After a crash, they count either fully or not at all.
        """
        make_directories(self.directory)
        state = self.state
        with synced(self._path(state.parts).open("wb")) as out:
            pa.parquet.write_table(table, out, data_page_version=DATA_PAGE_VERSION)
        last = table.column(0)[-1].cast(pa.int64()).as_py() if table.schema.names[:1] == [TIME] else None
        self.state = State(state.source, columns_of(table.schema), state.rows + len(table), state.parts + 1, last)
        write_file(self.directory / STATE_FILE, json.dumps(asdict(self.state)).encode())

    def fill(self, schema: pa.Schema, tables: Iterable[pa.Table], on_progress: Callable[[int], None]) -> list[pa.Table]:
        """Save fetched tables in parts, and return the last ones, which do not fill a part."""
        rest: list[pa.Table] = []
        on_progress(self.state.rows)
        for table in tables:
            rest.append(table)
            if is_part(rest):
                self.add(joined(schema, rest))
                rest = []
            on_progress(self.state.rows + sum(map(len, rest)))
        return rest

    def tables(self, rest: Iterable[pa.Table]) -> Iterator[pa.Table]:
        """Yield all fetched rows: those of the saved parts, and then `rest`."""
        return chain(map(_read_part, self.paths()), rest)

    def paths(self) -> list[Path]:
        return [self._path(number) for number in range(self.state.parts)]

    def remove(self) -> None:
        if exists(self.directory / STATE_FILE):
            shutil.rmtree(self.directory)

    def _path(self, number: int) -> Path:
        return self.directory / f"{number:06}.parquet"


def export_query(
    session: InternalSession,
    source: str,
    target: Path,
    shape: str | None,
    on_progress: Callable[[int], None],
    *,
    resume: bool = False,
    form: str = PLAIN,
    typed_header: bool = False,
    guard: bool = True,
    may_replace: bool = True,
    on_note: Callable[[str], None] = lambda note: None,
) -> Exported:
    """Write a query, or the series of a path or pattern, into a new file.

    The file appears when it is complete. `on_progress` is called with the number of fetched rows. After an
    interruption, `resume` continues. Series are read from the last time on. A query runs again and skips the rows that
    were saved. `guard` keeps spreadsheets from running the strings of a CSV file as formulas, but only in the plain
    dialect. `form` is the dialect of CSV.
    """
    kind = shape or target.suffix.removeprefix(".").lower()
    if kind not in FORMATS or (form != PLAIN and kind != CSV):
        allowed = "csv, json, parquet or lp" if form == PLAIN else CSV
        raise CommandRefused(f"{target}: pass --format {allowed}, or end the name with it")
    if not target.parent.is_dir():
        raise CommandRefused(f"{target}: there is no directory {target.parent}; make it first")
    file = TargetFile(target, may_replace=may_replace)
    file.check_free()
    if session.dialect == STANDARD and source.partition(".")[0] != ROOT:
        if resume or typed_header or form != PLAIN or kind == LINES:
            raise CommandRefused(
                "a query in standard SQL has no order to resume from, and no series: leave out --resume, --form and "
                "--typed-header, and write CSV, JSON or Parquet"
            )
        return _export_standard(session, source, file, kind, on_progress, guard=guard)
    parts = Parts(target)
    state = parts.begin(source, resume=resume)
    is_query = source.lower().split(None, 1)[:1] == ["select"]
    begin = None if state.last_time is None else state.last_time + 1
    query = source if is_query else select_of(source, session.precision, begin)
    sparse = None
    if not is_query:
        # In this dialect, a path means all series below it.
        session.dialect = "2020"
        sparse = SparseSeries.find(session, select_of(source, session.precision, 1, 0))
    fetching = (
        _rows_of(session, query) if sparse is None else nullcontext((sparse.listed_schema, sparse.listed_tables(begin)))
    )
    with fetching as (schema, tables):
        _check_headings(_labelled(sparse.schema if sparse else schema, kind, form, typed_header=typed_header), kind)
        if state.parts and state.columns != columns_of(schema):
            raise CommandRefused(f"{source}: has other columns than when the export began; run it without --resume")
        tables = skip_rows(tables, state.rows, state.last_time) if is_query else tables
        rest = parts.fill(schema, tables, on_progress)
    # The tag keys are read after the rows, so that they cover a device that has appeared meanwhile.
    output = _Output(
        _tag_keys(session) if kind in (PARQUET, LINES) else TagKeys(), kind, form, typed_header, guard, on_note
    )
    with file.writing() as out:
        if sparse is None:
            schema = with_binary(
                schema, chain(map(pa.parquet.read_schema, parts.paths()), (each.schema for each in rest))
            )
            rows = output.write(schema, (file.noted(table.cast(schema)) for table in parts.tables(rest)), out)
        elif rows := output.write_sparse(sparse, lambda: map(sparse.rows_of, parts.tables(rest)), out):
            file.note_values()
    parts.remove()
    return Exported(rows, file.kept)


def _export_standard(
    session: InternalSession,
    query: str,
    file: TargetFile,
    kind: str,
    on_progress: Callable[[int], None],
    *,
    guard: bool,
) -> Exported:
    """Write the result of a query in standard SQL while it arrives."""
    with cancelled_when_interrupted(session):
        result = session.query(query)
    with result, cancelled_when_interrupted(session), file.writing() as out:
        result.has_texts = kind != PARQUET
        result.on_rows = on_progress
        _check_headings(result.schema, kind)
        rows: tuple[pa.Schema, Iterator[pa.Table]] = result.schema, map(file.noted, result.tables())
        count = WRITERS[kind](*(guarded_tables(*rows) if guard and kind == CSV else rows), out)
    return Exported(count, file.kept)


@dataclass(frozen=True, slots=True)
class _Output:
    """Writes the fetched rows in the format of an export. The fields are as in `export_query`."""

    tag_keys: TagKeys
    kind: str
    form: str
    typed_header: bool
    guard: bool
    on_note: Callable[[str], None]

    def write(self, schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO) -> int:
        """Write tables that have the columns of `schema`, and return the number of rows or lines."""
        labelled = _labelled(schema, self.kind, self.form, typed_header=self.typed_header)
        tables = (table.rename_columns(labelled.names) for table in tables)
        if self.guard and self.kind == CSV and self.form == PLAIN:
            labelled, tables = guarded_tables(labelled, tables)
        return self._writer()(labelled, tables, out)

    def write_sparse(self, series: SparseSeries, read: Callable[[], Iterator[ListedRows]], out: BinaryIO) -> int:
        """Write the rows of sparse series like `write`. Each call of `read` returns them from the start."""
        if self.kind == LINES:
            return SparseLines(LineExport(self.tag_keys, self.on_note), series).write(read(), out)
        schema = with_binary(series.with_binary(read()), ())
        if self.kind == CSV and self.form == PLAIN:
            labelled = _labelled(schema, self.kind, self.form, typed_header=self.typed_header)
            labelled = guarded_tables(labelled, iter(()))[0] if self.guard else labelled
            return write_sparse_csv(series, labelled, read(), out, guard=self.guard)
        # Only the writer of Parquet keeps the empty cells as small as they are.
        most_rows = most_wide_rows(len(schema)) if self.kind == PARQUET else max(1, _TEXT_CELLS // len(schema))
        return self.write(schema, series.wide_tables(schema, read(), most_rows), out)

    def _writer(self) -> Writer:
        if self.kind == PARQUET:
            return partial(write_parquet, tag_keys=self.tag_keys)
        if self.kind == LINES:
            return LineExport(self.tag_keys, self.on_note).write
        return {PLAIN: WRITERS[self.kind], TOOL: write_tool_csv, IOTDB: write_iotdb_csv}[self.form]


def _labelled(schema: pa.Schema, kind: str, form: str, *, typed_header: bool) -> pa.Schema:
    """Return the columns with the headings that the file gets."""
    return with_types(schema) if typed_header and kind in (CSV, JSON) and form != IOTDB else schema


def _check_headings(schema: pa.Schema, kind: str) -> None:
    """Raise `CommandRefused` if a reader of the file could not tell two columns apart.

    JSON and Parquet find a column by its name. CSV may repeat a heading, except that of the timestamps, and line
    protocol has no headings.
    """
    repeated = [name for name, count in Counter(schema.names).items() if count > 1 and (kind != CSV or name == TIME)]
    if repeated and kind != LINES:
        raise CommandRefused(
            f"the result has several columns called {repeated[0]}, so the file could not be read correctly. Select "
            "the columns by name, and give one of them another name with AS"
        )


def _read_part(path: Path) -> pa.Table:
    """Read one of the Parquet files that hold the fetched rows.

    Unlike `read_table`, this accepts columns with equal names.
    """
    with pa.parquet.ParquetFile(path) as file:
        return file.read()


def _tag_keys(session: InternalSession) -> TagKeys:
    return TagKeys().after_claims((path, keys) for path, sets in session.tag_keys(ROOT).items() for keys in sets)


@contextmanager
def _rows_of(session: InternalSession, query: str) -> Iterator[tuple[pa.Schema, Iterator[pa.Table]]]:
    if (split := split_by_types(session, query)) is not None:
        yield split
        return
    with session.query(query) as result:
        result.keeps_bytes = True
        yield result.schema, result.tables()


def select_of(path: str, precision: Precision, first: int | None = None, last: int | None = None) -> str:
    """Build the query for a series, or for all series below a prefix or pattern. `first` and `last` are inclusive."""
    device, name = split_series(stored_path(path))
    bounds = [
        f"time {sign} {time_literal(at, precision)}" for sign, at in ((">=", first), ("<=", last)) if at is not None
    ]
    where = f" WHERE {' AND '.join(bounds)}" if bounds else ""
    return f"SELECT {name_text(name)} FROM {path_text(device)}{where}" if device else f"SELECT * FROM {path}{where}"


def skip_rows(tables: Iterable[pa.Table], rows: int, last_time: int | None) -> Iterator[pa.Table]:
    """Skip the first `rows` rows, which an interrupted export has saved already.

    Raises `CommandRefused` if there are fewer, or if the last of them does not have `last_time`.
    """
    for table in tables:
        if rows > len(table):
            rows -= len(table)
            continue
        if rows and last_time is not None and table.column(0)[rows - 1].cast(pa.int64()).as_py() != last_time:
            raise CommandRefused("the rows of the query have changed since the export began; run it without --resume")
        if rows < len(table):
            yield table.slice(rows)
        rows = 0
    if rows:
        raise CommandRefused("the query has fewer rows than when the export began; run it without --resume")


def columns_of(schema: pa.Schema) -> str:
    """Describe the names and types of the columns in a text that can be compared.

    Binary counts as string, because some parts hold their strings as bytes.
    """
    types = [pa.string() if pa.types.is_binary(kind) else kind for kind in schema.types]
    return ", ".join(f"{name} {kind}" for name, kind in zip(schema.names, types, strict=True))

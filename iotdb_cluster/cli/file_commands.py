"""The commands `export`, which writes data to a file, and `read`, which prints a series as CSV."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import tzinfo
from pathlib import Path
from typing import Annotated

import typer

from iotdb_cluster.apps.import_export.importer.layout import FORMS, PLAIN
from iotdb_cluster.cli.options import (
    DialectOption,
    NodeOption,
    PasswordOption,
    UserOption,
    ZoneOption,
    complain,
    zone_named,
)
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.dialect import STANDARD, SqlDialect
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import ROOT, stored_path
from iotdb_cluster.types.precision import Precision


def export(
    source: Annotated[str, typer.Argument(help="A SELECT statement, or the path of a series, prefix or pattern.")],
    file: Annotated[Path, typer.Argument(help="Where to; its ending says the format.")],
    shape: Annotated[
        str | None, typer.Option("--format", metavar="csv|json|parquet|lp", help="Another format.")
    ] = None,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
    resume: Annotated[bool, typer.Option("--resume", help="Continue an export that was interrupted.")] = False,
    form: Annotated[
        str, typer.Option(metavar="plain|iotdb|tool", help="The CSV for the tool of IoTDB 2 (iotdb) or 0.10 (tool).")
    ] = PLAIN,
    typed_header: Annotated[bool, typer.Option("--typed-header", help="Write headings as name(TYPE).")] = False,
    guard: Annotated[bool, typer.Option(help="Write =1+1 as '=1+1 in CSV, so that spreadsheets keep it.")] = True,
    time_zone: ZoneOption = None,
    dialect: DialectOption = None,
    no_replace: Annotated[bool, typer.Option("--no-replace", help="Fail if the file exists.")] = False,
) -> None:
    """Write series as CSV, JSON, Parquet or line protocol.

    The file appears when it is complete. If a large export ends early, its rows so far stay beside the file, and
    --resume continues from there.

    An existing file is replaced. If the export has no values, that file is kept under a new name. Pass --no-replace if
    you delete the points afterwards, or let them expire.
    """
    from iotdb_cluster.apps.import_export.exporter.exporter import PARTS_SUFFIX, export_query
    from iotdb_cluster.cli.progress_bar import ProgressBar
    from iotdb_cluster.cli.target import logged_in
    from iotdb_cluster.client.interactive.schema_lookup import SchemaLookup

    if form not in FORMS:
        raise CommandRefused(f"--form {form}: one of {', '.join(FORMS)} is needed")
    zone = zone_named(time_zone)
    notes: list[str] = []
    with (
        resumable("export", Path(f"{file}{PARTS_SUFFIX}")),
        logged_in(
            node,
            user,
            password,
            timeout_ms=60_000,
            time_zone=zone,
            dialect=dialect,
            transfers=True,
        ) as session,
        ProgressBar() as bar,
    ):
        if source.startswith(f"{ROOT}."):
            if session.dialect == STANDARD:
                session.dialect = SqlDialect.CURRENT  # A path is no statement.
            # An export takes one path, so the others need an export each.
            left_out = SchemaLookup(session).left_out([stored_path(source)], matches_below=True)
            notes += [f"{sentence}: export each of them" for sentence in left_out]
        bar.begin("exporting", None)
        rows, kept = export_query(
            session,
            source,
            file,
            shape,
            lambda so_far: bar.update(so_far, None, f"{so_far:,} rows"),
            resume=resume,
            form=form,
            typed_header=typed_header,
            guard=guard,
            may_replace=not no_replace,
            on_note=notes.append,
        )
    for note in notes:
        print(note, file=sys.stderr)
    if session.warning:
        print(session.warning, file=sys.stderr)
    if kept is not None:
        print(f"the export has no values, so the earlier {file} was kept as {kept}", file=sys.stderr)
    print(counted(rows, "row"))


def read(
    series: Annotated[str, typer.Argument(help="Full path of the series.")],
    node: NodeOption = None,
    start: Annotated[str, typer.Option(help="First time, such as 2024-02-01T10:00, or a number since 1970.")] = "",
    end: Annotated[str, typer.Option(help="Last time, included.")] = "",
    guard: Annotated[bool, typer.Option("--guard", help="Write =1+1 as '=1+1, for spreadsheets.")] = False,
    time_zone: ZoneOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Print a series as CSV, which `import` takes again."""
    from iotdb_cluster.apps.import_export.csv_output import csv_of, with_few_quotes
    from iotdb_cluster.apps.import_export.exporter.exporter import select_of
    from iotdb_cluster.cli.target import logged_in
    from iotdb_cluster.client.tables.arrow import with_blob_texts

    zone = zone_named(time_zone)
    with logged_in(node, user, password, time_zone=zone) as session:
        first, last = (time_named(text, zone_of(zone), session.precision) for text in (start, end))
        with session.query(select_of(series, session.precision, first, last)) as result:
            if len(result.columns) != 1:
                raise CommandRefused(
                    f"{series} names {len(result.columns)} series, not one: 'iotdb-cluster export' takes them"
                )
            schema = result.schema.set(0, result.schema.field(0).with_name("time"))
            for chunk in csv_of(schema, map(with_blob_texts, result.tables()), time_places=[0], guard=guard):
                sys.stdout.write(with_few_quotes(chunk).decode())


@contextmanager
def resumable(name: str, state: Path) -> Iterator[None]:
    """Wrap an import or export, and say how to resume it if it fails after writing the state file `state`.

    After Ctrl-C, the exit status is 130.
    """
    before_ns = state.stat().st_mtime_ns if state.exists() else None
    try:
        yield
    except BaseException as error:
        if state.exists() and state.stat().st_mtime_ns != before_ns:
            complain(f"{name} --resume goes on where this one ended ({state})")
        if isinstance(error, KeyboardInterrupt):
            raise typer.Exit(130) from None
        raise


def time_named(text: str, zone: tzinfo, precision: Precision) -> int | None:
    """Parse a time from the command line into a timestamp, or return None for an empty string.

    Raises `CommandRefused`.
    """
    from iotdb_cluster.apps.import_export.importer.cells.times import parse_time

    if not text:
        return None
    try:
        return parse_time(text, zone, precision)
    except ValueError as error:
        raise CommandRefused(
            f"'{text}' is not a time: 2024-01-01T00:00:00+08:00 is one, or a number of {precision} since 1970 ({error})"
        ) from error

"""The commands that bring data in and out: `import`, `export` and `read`."""

import codecs
import csv
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import tzinfo
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.progress import Progress, TextColumn, TimeElapsedColumn

from iotdb_cluster.cli.import_report import ImportProgress, describe
from iotdb_cluster.cli.options import NodeOption, PasswordOption, UserOption, ZoneOption, complain, zone_named
from iotdb_cluster.cli.target import logged_in
from iotdb_cluster.cli.text import cell_texts
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.files.columns import ImportOptions, parse_types
from iotdb_cluster.files.exporter import PARTS_SUFFIX, export_query, select_of
from iotdb_cluster.files.importer import STATE_SUFFIX, import_file
from iotdb_cluster.files.time_text import parse_time
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.report import counted
from iotdb_cluster.types.time_zones import zone_of

FORMS = ("plain", "tool")
FormOption = Annotated[
    str, typer.Option(metavar="|".join(FORMS), help="tool: CSV as the original's CSV tool writes and reads it.")
]


def import_(
    file: Annotated[Path, typer.Argument(help="CSV or Parquet: a column of times, and columns of values.")],
    prefix: Annotated[str, typer.Option(metavar="PATH", help="Put in front of columns that are no paths.")] = "",
    device_column: Annotated[
        str, typer.Option(metavar="COLUMN", help="Names the device of each row: a whole path, or below --prefix.")
    ] = "",
    time_column: Annotated[
        list[str] | None, typer.Option(metavar="COLUMN", help="The time; twice for a date and a time of day.")
    ] = None,
    time_format: Annotated[
        str, typer.Option(metavar="FORMAT", help="Such as '%d/%m/%Y %H:%M'; s, ms, us or ns for numbers.")
    ] = "",
    time_zone: ZoneOption = None,
    types: Annotated[str, typer.Option(help="Type of columns: name=TYPE,...")] = "",
    null: Annotated[
        list[str] | None, typer.Option(metavar="TEXT", help="Stands for no value, besides n/a, null, - and the like.")
    ] = None,
    encoding: Annotated[str, typer.Option(help="Of a CSV file: cp1252 if Excel on Windows wrote it.")] = "utf-8",
    bad_rows: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Set rows aside that cannot be read, each with the reason.")
    ] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Go on where an import of this file ended early.")] = False,
    form: FormOption = "plain",
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Bring a CSV or Parquet file into the cluster.

    Columns are named by the paths of their series (root.plant.press.temperature). Or they have any names, and --prefix
    says the device that they belong to. Or a column names the device of each row: --device-column machine --prefix
    root.plant.

    The whole file is looked through first, for separators, types and times; how it is understood is printed. A row that
    cannot be read ends the import before anything is written, unless --bad-rows says where to put such rows: then the
    exit status is 1 if there were any.
    """
    options = ImportOptions(
        types=parse_types(types),
        prefix=prefix,
        device_column=device_column,
        time_columns=tuple(time_column or ()),
        time_format=time_format,
        time_zone=time_zone or "",
        no_value=tuple(null or ()),
        encoding=encoding_of(encoding),
        tool=is_tool(form),
    )
    zone = zone_named(time_zone)
    with (
        _resumable("import", file),
        logged_in(node, user, password, time_zone=zone) as session,
        ImportProgress() as progress,
    ):
        done = import_file(
            file,
            session,
            options,
            zone_of(zone),
            on_progress=progress.show,
            say=progress.say,
            describe=describe,
            resume=resume,
            bad_rows=bad_rows,
        )
    print(counted(done.points, "point"))
    for each in done.expired:
        complain(each)
    if done.bad:
        complain(f"{counted(done.bad, 'row')} could not be read; see {bad_rows}")
    if done.bad or done.expired:
        raise typer.Exit(1)


def export(
    source: Annotated[str, typer.Argument(help="A SELECT statement, or the path of a series, prefix or pattern.")],
    file: Annotated[Path, typer.Argument(help="Where to; its ending says the format.")],
    shape: Annotated[str | None, typer.Option("--format", metavar="csv|json|parquet", help="Another format.")] = None,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
    resume: Annotated[bool, typer.Option("--resume", help="Go on where this export ended early.")] = False,
    form: FormOption = "plain",
    time_zone: ZoneOption = None,
) -> None:
    """Write series into a CSV, JSON or Parquet file.

    The file appears when it is complete. If a large export ends early, its rows so far stay beside the file, and
    --resume continues from there.
    """
    with (
        _resumable("export", file),
        logged_in(node, user, password, timeout_ms=60_000, time_zone=zone_named(time_zone)) as session,
        _progress() as bar,
    ):
        task = bar.add_task("rows", total=None)
        rows = export_query(
            session,
            source,
            file,
            shape,
            lambda so_far: bar.update(task, completed=so_far),
            resume=resume,
            tool=is_tool(form),
        )
    print(counted(rows, "row"))


def read(
    series: Annotated[str, typer.Argument(help="Full path of the series.")],
    node: NodeOption = None,
    start: Annotated[str, typer.Option(help="First time, such as 2024-02-01T10:00, or a number since 1970.")] = "",
    end: Annotated[str, typer.Option(help="Last time, included.")] = "",
    time_zone: ZoneOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Print a series as CSV, which `import` takes again."""
    zone = zone_named(time_zone)
    with logged_in(node, user, password, time_zone=zone) as session:
        first, last = (_time_of(text, zone_of(zone), session.precision) for text in (start, end))
        with session.query(select_of(series, session.precision, first, last)) as result:
            if len(result.columns) != 1:
                raise CommandRefused(
                    f"{series} names {len(result.columns)} series, not one: 'iotdb-cluster export' takes them"
                )
            rows = csv.writer(sys.stdout, lineterminator="\n")
            rows.writerow(["time", *result.columns])
            for table in result.tables():
                rows.writerows(zip(*map(cell_texts, table.columns), strict=True))


def encoding_of(name: str) -> str:
    """Python's name for an encoding; raises `CommandRefused`."""
    try:
        return codecs.lookup(name).name
    except LookupError as error:
        raise CommandRefused(f"--encoding {name}: there is none of that name; utf-8 and cp1252 are some") from error


def is_tool(form: str) -> bool:
    """True for the form of the original's CSV tool; raises `CommandRefused` for an unknown form."""
    if form not in FORMS:
        raise CommandRefused(f"--form {form}: one of {', '.join(FORMS)} is needed")
    return form == "tool"


@contextmanager
def _resumable(name: str, file: Path) -> Iterator[None]:
    """Say how to continue if this run leaves a state behind. After Ctrl-C the exit status is 130."""
    state = file.with_name(file.name + (STATE_SUFFIX if name == "import" else PARTS_SUFFIX))
    before_ns = state.stat().st_mtime_ns if state.exists() else None
    try:
        yield
    except BaseException as error:
        if state.exists() and state.stat().st_mtime_ns != before_ns:
            complain(f"{name} --resume goes on where this one ended ({state})")
        if isinstance(error, KeyboardInterrupt):
            raise typer.Exit(130) from None
        raise


def _progress() -> Progress:
    columns = (TextColumn("{task.description} {task.completed:,}"), TimeElapsedColumn())
    console = Console(stderr=True)
    return Progress(*columns, console=console, disable=not console.is_terminal)


def _time_of(text: str, zone: tzinfo, precision: Precision) -> int | None:
    """The time, or None for an empty text; raises `CommandRefused`."""
    if not text:
        return None
    try:
        return parse_time(text, zone, precision)
    except ValueError as error:
        raise CommandRefused(
            f"'{text}' is not a time: 2024-01-01T00:00:00+08:00 is one, or a number of {precision} since 1970 ({error})"
        ) from error

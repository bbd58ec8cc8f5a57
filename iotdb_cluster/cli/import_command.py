"""The command `iotdb-cluster import`."""

import glob
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from iotdb_cluster.apps.import_export.importer.layout import IMPORT_FORMS, ImportOptions, parse_types
from iotdb_cluster.cli.file_commands import resumable
from iotdb_cluster.cli.options import NodeOption, PasswordOption, UserOption, ZoneOption, complain, zone_named
from iotdb_cluster.errors import ClusterError, CommandRefused, RequestError, Unreachable, ValueRefused
from iotdb_cluster.machine_zones import machine_zone
from iotdb_cluster.system.option_defaults import UNPACKED_MAX_BYTES
from iotdb_cluster.types.helpers.sizes import GIB
from iotdb_cluster.types.messages.wording import counted

if TYPE_CHECKING:
    from iotdb_cluster.apps.import_export.importer.comparing.verification import Verdict
    from iotdb_cluster.apps.import_export.importer.importer import ImportJob
    from iotdb_cluster.apps.import_export.importer.loader import ImportResult
    from iotdb_cluster.cli.progress_bar import ProgressBar
    from iotdb_cluster.client.internal_session import InternalSession

Texts = list[str] | None

NOT_COMPARED_STATUS = 2


@dataclass(frozen=True, slots=True)
class _Login:
    """The nodes, credentials and time zone with which the import connects to the cluster."""

    node: NodeOption
    user: str
    password: str = field(repr=False)
    zone: str

    def session(self, opened: ExitStack, *, is_needed: bool, without_it: str) -> InternalSession | None:
        """Log in. If no node responds and no session `is_needed`, say what is assumed `without_it`, and return None."""
        from iotdb_cluster.cli.target import logged_in

        try:
            # A part may be sent twice. So an import survives the death of a leader that it has just called.
            # The import judges the unit of a file's times itself, because only it sees their text and their heading.
            session = logged_in(
                self.node,
                self.user,
                self.password,
                time_zone=self.zone,
                direct=True,
                repeatable=True,
                transfers=True,
                elapsed_times=True,
            )
            return opened.enter_context(session)
        except CommandRefused as error:
            if is_needed or not isinstance(error.__cause__, Unreachable):
                raise
            complain(f"no node answers, so this assumes that {without_it}")
            return None

    def unit_session(self, opened: ExitStack) -> InternalSession:
        """Create the session for units and privileges. It logs in only for a dry run, or if a file states a unit."""
        from iotdb_cluster.cli.target import client_nodes
        from iotdb_cluster.client.internal_session import InternalSession

        session = InternalSession(
            client_nodes(self.node), self.user, self.password, dialect="current", time_zone=self.zone
        )
        return opened.enter_context(closing(session))


def _option(metavar: str, text: str, *names: str) -> Any:
    return typer.Option(*names, metavar=metavar, help=text, show_default=False)


def import_(
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", help="Files, directories of Parquet files, or -.")],
    prefix: Annotated[str, _option("PATH", "The device of the columns, or the path above the devices.")] = "",
    table: Annotated[str, _option("DATABASE.NAME", "Store the file as a table without time, not as points.")] = "",
    replace: Annotated[bool, typer.Option("--replace", help="Exchange the --table if it exists.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the layout and write nothing.")] = False,
    time_column: Annotated[Texts, _option("COLUMN", "The time; repeat it for a date and a time of day.")] = None,
    time_format: Annotated[
        str, _option("FORMAT", "dmy, mdy, ymd; s, ms, us, ns, excel; or as in '%d/%m/%Y %H:%M'.")
    ] = "",
    time_zone: ZoneOption = None,
    start_time: Annotated[str, _option("TIME", "The start of elapsed times, or the date of times of day.")] = "",
    year: Annotated[int, _option("YEAR", "The year of the first row, if --time-format has none.")] = 0,
    device_column: Annotated[Texts, _option("COLUMN", "Names the device of each row; repeatable; '' for none.")] = None,
    series_column: Annotated[str, _option("COLUMN", "Names the measurement of each row.")] = "",
    types: Annotated[str, _option("NAME=TYPE,...", "Types of columns or series.")] = "",
    null: Annotated[Texts, _option("TEXT", "Stands for no value, besides n/a, null, - and the like.")] = None,
    decimal: Annotated[str, _option(".|,", "The decimal mark.")] = "",
    separator: Annotated[str, _option("CHARACTER", "Separates the cells; also 'tab' or 'space'.")] = "",
    encoding: Annotated[str, _option("NAME", "For files that are not UTF-8, such as cp1252 or gbk.")] = "",
    header_line: Annotated[int, _option("NUMBER", "The line with the names of the columns.")] = 0,
    names: Annotated[str, _option("NAME,...", "Names for the columns, instead of those in the file.")] = "",
    skip_lines: Annotated[str, _option("LINES", "A number of lines at the top, or ranges as in 3-4,90-.")] = "",
    skip_column: Annotated[Texts, _option("COLUMN", "Leave a column out; repeatable.")] = None,
    member: Annotated[str, _option("NAME", "A sheet, files in a zip, or a list in JSON.", "--sheet", "--member")] = "",
    form: Annotated[
        str, _option("|".join(IMPORT_FORMS), "CSV of IoTDB 0.10 (tool), of later ones, or of InfluxDB.")
    ] = "",
    guard: Annotated[bool, typer.Option(help="Read '=1+1 as =1+1, the counterpart of export's guard.")] = True,
    keep_all: Annotated[
        bool, typer.Option("--keep-all", help="Move rows of the same time to the next free timestamps.")
    ] = False,
    keep_last: Annotated[
        bool, typer.Option("--keep-last", help="Let rows of the same time overwrite each other.")
    ] = False,
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace stored points by other values.")] = False,
    same_units: Annotated[
        bool, typer.Option("--same-units", help="Accept another spelling of the unit of a series.")
    ] = False,
    bad_rows: Annotated[Path | None, _option("FILE", "Set rows aside that cannot be read, with the reason.")] = None,
    max_unpacked: Annotated[
        float, typer.Option(metavar="GB", min=0, max=1e9, help="Limit for unpacked archives.")
    ] = UNPACKED_MAX_BYTES / GIB,
    resume: Annotated[bool, typer.Option("--resume", help="Continue an import that was interrupted.")] = False,
    verify: Annotated[
        bool, typer.Option("--verify", help="Only compare the files with the cluster; exit with 1 if they differ.")
    ] = False,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Import CSV, Excel, JSON, Parquet or line protocol files.

    It first reads everything and prints the layout that it has found. If something is in doubt, it names the option
    that decides, and writes nothing. A COLUMN is a heading or a number.

    \b
    iotdb-cluster import press.csv --prefix root.plant.press --dry-run
    iotdb-cluster import historian.zip --prefix root.plant --device-column Tag
    iotdb-cluster import machines.xlsx --table plant.machines --replace
    """
    if sys.platform == "win32":
        files = [file for pattern in files for file in _matching_files(pattern)]
    with _exit_if_not_compared() if verify else nullcontext():
        options = ImportOptions(
            prefix=prefix,
            member=member,
            encoding=encoding,
            form=form,
            separator=separator,
            decimal=decimal,
            skip_lines=skip_lines,
            header_line=header_line,
            names=[name.strip() for name in names.split(",")] if names else [],
            skip_columns=skip_column or [],
            time_columns=time_column or [],
            time_format=time_format,
            time_zone=time_zone or "",
            start_time=start_time,
            year=year,
            device_columns=[name for name in device_column if name] if device_column else None,
            series_column=series_column,
            types=parse_types(types),
            no_value=null or [],
            keep_last=keep_last,
            keep_all=keep_all,
            same_units=same_units,
            guard=guard,
            table=table,
            replace=replace,
        )
        login = _Login(node, user, password, zone_named(time_zone))
        if table:
            given = {"--bad-rows": bad_rows, "--resume": resume, "--verify": verify, "--overwrite": overwrite}
            flags = [flag for flag, value in given.items() if value]
            _import_table(files, options, login, flags, int(max_unpacked * GIB), dry_run=dry_run)
            return
        _import(
            files,
            options,
            login,
            bad_rows,
            int(max_unpacked * GIB),
            dry_run=dry_run,
            resume=resume,
            compares=verify,
            overwrite=overwrite,
        )


def _import_table(
    files: list[Path],
    options: ImportOptions,
    login: _Login,
    flags_for_points: list[str],
    unpacked_max_bytes: int,
    *,
    dry_run: bool,
) -> None:
    from iotdb_cluster.apps.import_export.importer.lists.list_import import not_for_tables, read_list
    from iotdb_cluster.apps.import_export.importer.sources.containers import STANDARD_INPUT
    from iotdb_cluster.cli.import_report import describe_list, show_progress
    from iotdb_cluster.cli.progress_bar import ProgressBar

    if flags_for_points:
        raise not_for_tables(flags_for_points[0])
    if len(files) > 1:
        raise CommandRefused(f"--table takes one file, not {len(files)}: import each into a table of its own")
    with ExitStack() as opened:
        session = login.session(opened, is_needed=not dry_run, without_it="no table exists")
        bar = opened.enter_context(ProgressBar())
        job = read_list(
            "standard input" if files[0] == STANDARD_INPUT else str(files[0]),
            files[0],
            options,
            login.zone,
            is_zone_known=bool(options.time_zone) or machine_zone().is_known,
            on_progress=partial(show_progress, bar, "reading"),
            unpacked_max_bytes=unpacked_max_bytes,
        )
        bar.stop()
        try:
            if job.refusal is not None:
                raise job.refusal
            if session is not None:
                job.check(session.relations)
        finally:
            for line in describe_list(job.layout):
                print(line, file=sys.stdout if dry_run else sys.stderr)
        if session is not None and not dry_run:
            print(counted(job.store(session.relations), "row"))


def _import(
    files: list[Path],
    options: ImportOptions,
    login: _Login,
    bad_rows: Path | None,
    unpacked_max_bytes: int,
    *,
    dry_run: bool,
    resume: bool,
    compares: bool,
    overwrite: bool,
) -> None:
    from iotdb_cluster.apps.import_export.importer.comparing.forecast import check_stored_points
    from iotdb_cluster.apps.import_export.importer.comparing.verification import verify
    from iotdb_cluster.apps.import_export.importer.importer import open_import
    from iotdb_cluster.apps.import_export.importer.loader import StateFile, load, state_path
    from iotdb_cluster.apps.import_export.importer.sources.containers import STANDARD_INPUT
    from iotdb_cluster.apps.import_export.importer.sources.table import UnreadableRow
    from iotdb_cluster.cli.import_report import show_progress
    from iotdb_cluster.cli.progress_bar import ProgressBar

    if compares and (dry_run or resume):
        raise CommandRefused("--verify only compares, so it takes neither --dry-run nor --resume")
    if bad_rows is not None:
        _check_bad_rows(bad_rows, files)
    can_resume = all(file != STANDARD_INPUT and (file.is_file() or file.is_dir()) for file in files)
    with resumable("import", state_path(files[0])), ExitStack() as opened:
        session = login.session(
            opened, is_needed=not dry_run, without_it="no series exists and that times are milliseconds"
        )
        unit_session = None if session is None else login.unit_session(opened)
        bar = opened.enter_context(ProgressBar())
        on_progress = partial(show_progress, bar, "comparing" if compares or dry_run else "writing")
        state_file = StateFile(files, options, bar.say, resume=resume) if can_resume else None
        if resume and not can_resume:
            bar.say("--resume does not apply to standard input or a pipe, so all rows are sent")
        job = opened.enter_context(
            open_import(
                {"standard input" if file == STANDARD_INPUT else str(file): file for file in files},
                options,
                login.zone,
                session,
                unit_session=unit_session,
                is_zone_known=bool(options.time_zone) or machine_zone().is_known,
                skip_bad=bad_rows is not None,
                on_progress=on_progress,
                unpacked_max_bytes=unpacked_max_bytes,
            )
        )
        if dry_run:
            _preview(job, login.user, session, unit_session, bar, may_overwrite=overwrite)
            return
        if not isinstance(job.refusal, UnreadableRow):
            _show_layouts(job, bar)
        if job.refusal is not None:
            raise job.refusal
        assert session is not None
        if compares:
            verdict = verify(job, session, on_progress)
            bar.stop()
            _report_verdict(verdict, bad_rows)
            return
        # An interrupted import has passed this check, and may have left values that its later rows replace.
        if not overwrite and not (state_file and state_file.state.rows):
            check_stored_points(job, session, partial(show_progress, bar, "comparing"))
        done = load(job, session, on_progress=on_progress, bad_rows=bad_rows, state_file=state_file)
        bar.say(done.account)
    _report(done, bad_rows)


def _preview(
    job: ImportJob,
    user: str,
    session: InternalSession | None,
    unit_session: InternalSession | None,
    bar: ProgressBar,
    *,
    may_overwrite: bool,
) -> None:
    """Print what an import would do, or raise the error that it would raise. It works without a cluster, too."""
    from iotdb_cluster.apps.import_export.importer.comparing.forecast import check_effects
    from iotdb_cluster.cli.import_report import describe, show_progress

    if job.refusal is not None:
        _show_layouts(job, bar)
        raise job.refusal
    if session is not None and unit_session is not None:
        on_progress = partial(show_progress, bar, "comparing")
        try:
            check_effects(job, user, session, unit_session, on_progress, may_overwrite=may_overwrite)
        except ValueRefused:
            _show_layouts(job, bar)
            raise
    bar.stop()
    print("\n".join(describe(job.layouts)))


def _show_layouts(job: ImportJob, bar: ProgressBar) -> None:
    from iotdb_cluster.cli.import_report import describe

    if lines := "\n".join(describe(job.layouts)):
        bar.say(lines)


def _matching_files(pattern: Path) -> list[Path]:
    """Expand a pattern such as `*.csv` into file paths, because Windows shells leave that to the program."""
    matches = [] if os.path.exists(pattern) else sorted(glob.glob(str(pattern)))
    return [Path(name) for name in matches] or [pattern]


def _check_bad_rows(bad_rows: Path, files: list[Path]) -> None:
    if bad_rows.exists() and any(file.exists() and bad_rows.samefile(file) for file in files):
        raise CommandRefused(f"--bad-rows {bad_rows}: is the file to import; name another one")
    if not bad_rows.parent.is_dir():
        raise CommandRefused(f"{bad_rows}: No such file or directory")


@contextmanager
def _exit_if_not_compared() -> Iterator[None]:
    """Turn an error during `--verify` into exit status 2.

    The usual status 1 would mean that the files and the cluster differ.
    """
    try:
        yield
    except (ClusterError, OSError) as error:
        complain(error.message if isinstance(error, RequestError) else str(error))
        raise typer.Exit(NOT_COMPARED_STATUS) from error


def _report_verdict(verdict: Verdict, bad_rows: Path | None) -> None:
    from iotdb_cluster.cli.import_report import describe_verdict

    print("\n".join(describe_verdict(verdict)))
    if verdict.bad.count:
        unchanged = f". --verify leaves {bad_rows} as it is" if bad_rows else ""
        complain(f"not compared: {counted(verdict.bad.count, 'refused row')}, such as {verdict.bad.first}{unchanged}")
    if verdict.missing or verdict.different:
        complain(
            "the cluster differs from the files. Check that the options are those of the import, and that this user "
            "may read the series. With --overwrite in place of --verify, the command writes the values of the files"
        )
    if verdict.rounded:
        complain(
            f"the cluster lacks digits of {counted(verdict.rounded, 'point')}, because the types of their series round "
            "them. For a FLOAT series, run ALTER TIMESERIES ... SET DATA TYPE DOUBLE, and import the files again "
            "with --overwrite"
        )
    if verdict.missing or verdict.different or verdict.rounded or verdict.bad.count:
        raise typer.Exit(1)


def _report(done: ImportResult, bad_rows: Path | None) -> None:
    print(counted(done.points, "point"))
    if done.unit_note:
        complain(f"note: {done.unit_note}")
    for each in done.expired:
        complain(each)
    if done.bad:
        where = f"; see {bad_rows}" if bad_rows else f", such as {done.first_bad}. --bad-rows FILE lists all"
        complain(f"{counted(done.bad, 'row')} could not be written{where}")
    if done.bad or done.expired:
        raise typer.Exit(1)

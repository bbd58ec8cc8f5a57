"""The first step of an import: read all files, find their layouts, and refuse what is in doubt. Nothing is written."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from iotdb_cluster.apps.import_export.importer.comparing.moved_rows import RowMover
from iotdb_cluster.apps.import_export.importer.comparing.points import Names, Points
from iotdb_cluster.apps.import_export.importer.comparing.repeats import Repeats, count_repeats
from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.devices.device_columns import Candidate, find_devices, names_repeat
from iotdb_cluster.apps.import_export.importer.devices.device_tags import DeviceTags
from iotdb_cluster.apps.import_export.importer.devices.id_columns import NARROW_COLUMNS_MAX, IdColumn, possible_ids
from iotdb_cluster.apps.import_export.importer.devices.influx_tags import InfluxTags
from iotdb_cluster.apps.import_export.importer.devices.mixed_sensors import (
    ROWS_OF_TURN_MAX,
    check_ids,
    check_results,
    check_tags,
    doubt_on_interleaved,
    series_of_several_results,
)
from iotdb_cluster.apps.import_export.importer.devices.restored_keys import check_tag_keys, propose_tag_keys
from iotdb_cluster.apps.import_export.importer.joined_files import tables_of_parts
from iotdb_cluster.apps.import_export.importer.layout import (
    INFLUX,
    ImportOptions,
    Layout,
    listed,
    printable,
    quoted,
    shown,
)
from iotdb_cluster.apps.import_export.importer.lines.fields import LineFields, Targets
from iotdb_cluster.apps.import_export.importer.lines.line_file import LineFile, note_joined_policies
from iotdb_cluster.apps.import_export.importer.lines.line_parts import LineSource
from iotdb_cluster.apps.import_export.importer.lines.line_survey import LineSurvey
from iotdb_cluster.apps.import_export.importer.parts import Progress, Source, all_parts
from iotdb_cluster.apps.import_export.importer.plausibility import (
    check_line_repeats,
    check_line_times,
    check_repeats,
    check_times,
)
from iotdb_cluster.apps.import_export.importer.reader import Reader, all_rows
from iotdb_cluster.apps.import_export.importer.refusals import Refusals
from iotdb_cluster.apps.import_export.importer.series.series_types import SeriesTypes, settle_thousands
from iotdb_cluster.apps.import_export.importer.series.series_units import SeriesUnits
from iotdb_cluster.apps.import_export.importer.series.stray_words import check_words
from iotdb_cluster.apps.import_export.importer.sources.containers import Input, Spool, inputs_of
from iotdb_cluster.apps.import_export.importer.sources.open_table import open_tables
from iotdb_cluster.apps.import_export.importer.sources.table import Table, UnreadableRow, ignore_row, sample_of
from iotdb_cluster.apps.import_export.importer.sources.text_file import UnknownEncoding, rewritten
from iotdb_cluster.apps.import_export.importer.summary import notes_on_repeats, summarise
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile, show_summer_time
from iotdb_cluster.apps.import_export.importer.table_parts import TablePart, TableSource
from iotdb_cluster.apps.import_export.importer.times.time_formats import find_times, is_descending
from iotdb_cluster.apps.import_export.importer.unused_options import check_options
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.collisions.suspect_times import SuspectTimes
from iotdb_cluster.errors import CommandRefused, MalformedInput, PathIllegal, RequestError, ValueRefused
from iotdb_cluster.system.option_defaults import UNPACKED_MAX_BYTES
from iotdb_cluster.system.temporary_files import temporary_directory
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.messages.overwrites import cannot_move
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision

_ASSUMED_ENCODING = "cp1252"
"""Stands in for an unknown encoding. It has the digits and separators of all the usual ones."""
_REPEATS_LEFT_MAX = 0.05
"""Additional device columns solve the collisions if at most this share of the overwritten rows remains."""
_MANY_REPEATS = 0.2
"""If at least this share of all rows would be overwritten, a file has several devices, not just corrections."""


@dataclass(frozen=True, slots=True)
class Plan:
    """One way to read all files of an import, with the types, counts and overwritten points that result from it."""

    surveys: Sequence[ImportProfile]
    line_surveys: Sequence[LineSurvey]
    sources: Sequence[Source]
    """The files to read: first the tables, and then the files of line protocol."""
    names: Names
    types: SeriesTypes
    suspects: SuspectTimes
    repeats: Repeats
    moved_rows: int | None = None
    """The number of rows that `--keep-all` moves, or None if no moves were computed."""

    def format_time(self, time: int) -> str:
        return (self.surveys[0].reader if self.surveys else self.line_surveys[0]).format_time(time)

    @property
    def rows(self) -> int:
        return sum(each.rows for each in self.surveys)

    @property
    def turns(self) -> int:
        """How often the time of a device steps against the order of its file."""
        return sum(each.turns for each in self.surveys)

    @property
    def key_count(self) -> int:
        """The number of different devices and measurements that the rows name."""
        return len({key for each in self.surveys for key in each.reader.keys})


@dataclass(frozen=True, slots=True)
class _File:
    """An opened table with its layout, and what its first rows have shown."""

    table: Table
    layout: Layout
    is_descending: bool
    """True if the newest row comes first."""
    has_tags: bool
    """True if the device columns are the measurement and the tags of InfluxDB."""
    possible_ids: Mapping[int, bool]


@dataclass(slots=True)
class ImportJob:
    """The checked files of an import. They are ready for `loader.load`, unless the job has a refusal."""

    directory: Path
    units: SeriesUnits
    tags: InfluxTags
    device_tags: DeviceTags
    layouts: list[Layout] = field(default_factory=list)
    """The layout of each file. After a refusal, the layouts have what was found until then."""
    plan: Plan | None = None
    refusal: RequestError | None = None
    """The error that stops the import, or None. Its message has the cause, and the option that solves it."""

    def accepted_plan(self) -> Plan:
        """Return the plan, or raise the refusal."""
        if self.refusal is not None or self.plan is None:
            raise self.refusal or CommandRefused("there is no file to import")
        return self.plan


@contextmanager
def open_import(
    sources: Mapping[str, Path],
    options: ImportOptions,
    zone: str,
    session: InternalSession | None,
    *,
    unit_session: InternalSession | None = None,
    is_zone_known: bool = True,
    skip_bad: bool = False,
    on_progress: Callable[[Progress], None] = lambda at: None,
    unpacked_max_bytes: int = UNPACKED_MAX_BYTES,
) -> Iterator[ImportJob]:
    """Read and check the files of an import, and yield the job that `loader.load` writes.

    `sources` has the files by the names that messages use. Temporary files last until the context ends. If the check
    refuses the files' content, the error is not raised, but stored in the job's `refusal`.

    `zone` is for local times, unless the options or the file name one. Without a `session`, no series exists and times
    are milliseconds. With `skip_bad`, rows that cannot be read are left out instead of refused.
    `unit_session` looks up aliases, and looks up and stores units of measure. Both are skipped without it. It is of the
    same user, but in the current dialect, because the 2020 dialect lists neither aliases nor attributes.
    Unless `is_zone_known`, `zone` is only the machine's present offset, and local times in it are refused.
    """
    with temporary_directory("iotdb-import-") as directory:
        paths = CollectorPaths(session)
        job = ImportJob(
            Path(directory), SeriesUnits(unit_session, paths), InfluxTags(paths, options.prefix), DeviceTags(paths)
        )
        spool = Spool(job.directory, unpacked_max_bytes, lambda done: on_progress(Progress(done, 0)))
        planner = _Planner(job, spool, paths, session, unit_session, on_progress, skip_bad=skip_bad)
        try:
            for name, path in sources.items():
                for source in inputs_of(name, path, spool, options.member):
                    layout = Layout.of(source.name, options)
                    job.layouts.append(layout)
                    for table, own in planner.open(source, layout):
                        if own is not layout:
                            job.layouts.append(own)
                        planner.add(table, own, zone)
            planner.finish(options, zone, is_zone_known=is_zone_known)
        except (ValueRefused, PathIllegal, MalformedInput) as error:
            job.refusal = error
        if planner.unknown_encoding:
            job.refusal = _after_encoding(planner.unknown_encoding, job.refusal)
        if job.refusal:
            job.refusal.message = printable(job.refusal.message)
        yield job


def _after_encoding(unknown_encoding: UnknownEncoding, other: RequestError | None) -> ValueRefused:
    """Join the refusal of an encoding with the one that was found when the file was read in spite of it."""
    refusals = Refusals()
    refusals.add(unknown_encoding.message)
    if other:
        refusals.assume(f"if it is read as {_ASSUMED_ENCODING}")
        refusals.add(other.message)
    return refusals.error()


class _Planner:
    """Reads all files to choose how they are imported.

    It tries other device columns if rows would overwrite each other.
    """

    def __init__(
        self,
        job: ImportJob,
        spool: Spool,
        paths: CollectorPaths,
        session: InternalSession | None,
        alias_session: InternalSession | None,
        on_progress: Callable[[Progress], None],
        *,
        skip_bad: bool,
    ) -> None:
        self._job = job
        self._session = session
        self._alias_session = alias_session
        self._precision = session.precision if session else Precision.MS
        self._on_progress = on_progress
        self._on_bad = ignore_row if skip_bad else None
        self._spool = spool
        self._paths = paths
        self._fields = LineFields()
        self._line_files: list[LineFile] = []
        self._files: list[_File] = []
        self._candidates: dict[tuple[str, ...], Candidate] = {}
        self.unknown_encoding: UnknownEncoding | None = None
        """The refusal of the first file whose encoding is unknown. The plan must not be used if there is one."""

    def open(self, source: Input, layout: Layout) -> list[tuple[Table | Path, Layout]]:
        """Open the tables of a file. One of an unknown encoding is opened, too, to find the other options it needs."""
        try:
            return open_tables(source, layout, self._spool)
        except UnknownEncoding as error:
            self.unknown_encoding = self.unknown_encoding or error
        path = rewritten(source.path, self._spool, lambda lines: lines.decode(_ASSUMED_ENCODING, "replace").encode())
        try:
            return open_tables(replace(source, path=path), layout, self._spool)
        finally:
            layout.encoding = ""  # That of the copy must not be shown as the file's.

    def add(self, table: Table | Path, layout: Layout, zone: str) -> None:
        """Add a file, and complete its layout from its first rows. A path in place of a table is line protocol."""
        if isinstance(table, Path):
            layout.time_zone = normalised(layout.time_zone or zone)
            parsed = self._spool.new_path()
            skip_bad = self._on_bad is not None
            self._line_files.append(LineFile(table, parsed, layout, self._fields, self._paths, skip_bad=skip_bad))
            return
        propose_tag_keys(table, self._paths)
        sample = sample_of(table)
        find_times(layout, table, sample, zone)
        has_choice = layout.device_columns is None and not layout.series_column
        candidates = find_devices(layout, sample, has_choice)
        has_measurement = bool(layout.device_columns) and not {"_measurement", "name"}.isdisjoint(layout.headings)
        has_tags = layout.is_of_influxdb and has_measurement and (has_choice or layout.form == INFLUX)
        for each in candidates if layout.form != INFLUX else ():
            self._candidates.setdefault(each.names, each)
        ids = possible_ids(layout, sample, table.declared) if has_choice else {}
        self._files.append(_File(table, layout, is_descending(layout, sample), has_tags, ids))

    def finish(self, options: ImportOptions, zone: str, *, is_zone_known: bool) -> None:
        """Set the plan of the job, and complete its layouts. Raises `ValueRefused` if the plan is in doubt."""
        if not self._job.layouts:
            return
        check_options(options, self._job.layouts)
        self._parse_lines(options)
        plan, suggestion = self._best_plan()
        has_choice = options.device_columns is None and not options.series_column
        if self._divide_joined_files(plan, options, zone) | (has_choice and self._keep_results_apart(plan)):
            plan, suggestion = self._best_plan()
        self._show(plan)
        if plan.types.needs_check and not plan.types.problems:
            # This pass converts the values. Rows that it sets aside no longer decide the types of other series.
            plan = self._plan([each.reader for each in plan.surveys])
            self._show(plan)
        refusals = Refusals()
        with refusals.collecting(assumption="if the times are read like this"):
            for survey in plan.surveys:
                check_times(survey, options)
            for line_survey in plan.line_surveys:
                check_line_times(line_survey, options)
        if options.keep_all and plan.repeats.loses_values and not plan.types.problems:
            with refusals.collecting():
                plan = self._with_moved_rows(plan)
        self._check(plan, options, suggestion, refusals, unknown_zone=None if is_zone_known else zone)
        self._job.device_tags.check(plan.surveys, self._job.layouts)
        self._job.layouts[-1].notes += notes_on_repeats(plan.repeats, plan.format_time)
        self._job.plan = plan

    def _check(
        self,
        plan: Plan,
        options: ImportOptions,
        suggestion: Sequence[str],
        refusals: Refusals,
        *,
        unknown_zone: str | None,
    ) -> None:
        """Raise one `ValueRefused` with all reasons why a plan is in doubt, after those that `refusals` has already.

        `unknown_zone` is the default zone, if that is only the machine's present offset.
        """
        layouts = self._job.layouts
        has_choice = options.device_columns is None and not options.series_column
        for problem in plan.types.problems[:1]:
            refusals.add(problem)
        for survey, layout in zip(plan.surveys, layouts, strict=False):
            if survey.rows and layout.has_local_times and layout.time_zone == unknown_zone:
                layout.doubts.append(
                    "has times without an offset, and the zone of this machine is unknown. Pass their zone as "
                    "--time-zone"
                )
        with refusals.collecting():
            self._job.units.check(plan.surveys, layouts, plan.types)
        with refusals.collecting():
            check_words(plan.surveys, plan.types.existing)
        # These all ask which rows share a series, so the remedy for the first one often settles the others.
        with refusals.collecting():
            check_tag_keys(plan.surveys, self._paths)
            check_results(plan.surveys)
            check_tags(plan.surveys, layouts, is_guessed=has_choice and not options.form)
            # If another reason has kept --keep-all from moving the rows, they still repeat, but need no other option.
            if not options.keep_last and not (options.keep_all and plan.moved_rows is None):
                check_repeats(plan.surveys, plan.repeats, suggestion)
            if not (options.keep_last or options.keep_all):
                check_line_repeats(plan.line_surveys, plan.repeats)
            check_ids(plan.surveys, layouts)
            if (
                has_choice
                and not (plan.repeats.points or plan.moved_rows)
                and (doubt := doubt_on_interleaved(plan.surveys))
            ):
                layouts[-1].doubts.append(doubt)
        refusals.raise_with_doubts(layouts)

    def _with_moved_rows(self, plan: Plan) -> Plan:
        """Return the plan in which repeated rows have free timestamps. Raises `ValueRefused` if one finds none."""
        mover = RowMover(plan.names, plan.types, self._session, self._precision)
        sources, count, farthest, stuck = mover.move(
            plan.sources, plan.suspects, self._job.directory, self._on_progress
        )
        if stuck:
            raise ValueRefused(cannot_move(stuck.text(plan.format_time), self._precision))
        if count:
            note = (
                f"--keep-all moves {counted(count, 'row')} to free timestamps, by up to {farthest:,} {self._precision}"
            )
            self._job.layouts[-1].notes.append(note)
        repeats = self._repeats(sources, plan.suspects, plan.names)
        return replace(plan, sources=sources, repeats=repeats, moved_rows=count)

    def _divide_joined_files(self, plan: Plan, options: ImportOptions, zone: str) -> bool:
        """Split concatenated files into tables where a later header states another time zone or date format.

        Returns whether any file was split.
        """
        files = []
        for file, survey in zip(self._files, plan.surveys, strict=True):
            parts = tables_of_parts(survey.reader, file.layout, options, zone)
            files += [replace(file, table=table, layout=layout) for table, layout in parts] or [file]
        self._files = files
        return len(files) > len(plan.surveys)

    def _keep_results_apart(self, plan: Plan) -> bool:
        """Make the name of the Flux result a device column in each file whose results would share a series.

        Returns whether any results would share a series.
        """
        shared = series_of_several_results(plan.surveys)
        for layout in (file.layout for file in self._files if file.layout.file in shared and file.layout.result_column):
            columns = [*(layout.device_columns or ()), layout.result_column]
            layout.device_columns = sorted(columns, key=lambda name: (name != "_measurement", name))
            layout.skip_columns = [name for name in layout.skip_columns if name != layout.result_column]
        return bool(shared)

    def _parse_lines(self, options: ImportOptions) -> None:
        for file in self._line_files:
            file.parse(self._on_progress)
        note_joined_policies(self._line_files)
        names = {name_of(field.name) for field in self._fields.all}
        if not self._files and (unknown := set(options.skip_columns) - names):
            raise ValueRefused(
                f"--skip-column: {self._job.layouts[0].file} has no field '{shown(min(unknown))}'; it has "
                f"{listed(sorted(names))}"
            )
        self._fields.find_devices(self._paths, options.skip_columns)

    def _best_plan(self) -> tuple[Plan, Sequence[str]]:
        """Choose the device columns, and return the resulting plan.

        Also returns the columns, if any, that would keep rows from overwriting each other, but are too uncertain to be
        taken without asking.
        """
        likely = next((each.names for each in self._candidates.values() if each.is_likely), ())
        plan = self._first_plan(likely)
        suggestion: Sequence[str] = ()
        for candidate in self._candidates.values():
            is_worth_trying = plan.repeats.rows > 0 or (plan.turns > 0 and candidate.is_safe)
            if candidate.names == likely or not is_worth_trying:
                continue
            try:
                other = self._plan(self._readers(candidate.names))
            except UnreadableRow:
                continue  # Some row has no name in these columns, so they are not the device.
            if not _keeps_rows_apart(other, plan):
                continue
            if candidate.is_safe and _is_clearly_better(other, plan):
                return other, ()
            if plan.repeats.rows and not suggestion and _has_real_devices(other, plan) and _interleave(other, plan):
                suggestion = other.surveys[0].reader.layout.device_columns or candidate.names
        return plan, suggestion

    def _first_plan(self, likely: Sequence[str]) -> Plan:
        """Make a plan with the columns whose headings suggest a device, unless they name only one device."""
        plan = self._plan(self._readers(likely))
        if not likely or plan.key_count > 1:
            return plan
        note = f"if '{likely[0]}' names the device, pass --device-column {quoted(likely[0])}"
        self._files[0].layout.notes.append(note)
        return self._plan(self._readers(()))

    def _readers(self, devices: Sequence[str]) -> list[Reader]:
        """Make a reader for each file, with those of `devices` that the file has as additional device columns.

        A time column never becomes a device column.
        """
        readers = []
        for file in self._files:
            layout = file.layout
            more = [name for name in devices if name in layout.headings and name not in layout.time_columns]
            tried = replace(layout, device_columns=[*(layout.device_columns or ()), *more])
            tags = self._job.tags if file.has_tags and not more else None
            readers.append(Reader(file.table, tried, self._precision, tags, is_descending=file.is_descending))
        return readers

    def _plan(self, readers: Sequence[Reader]) -> Plan:
        names = Names()
        suspects = SuspectTimes()
        surveys = {reader: _survey_of(reader, file) for reader, file in zip(readers, self._files, strict=True)}
        for reader, rows, done, total in all_rows(readers, self._on_bad):
            surveys[reader].take(rows)
            TablePart(reader, rows, names).mark(suspects)
            self._on_progress(Progress(done, total))
        # A repeated hour may reach over several batches. Only now is it certain which rows belong to its second half.
        corrected = [each for each in readers if each.times.hours.settle()]
        corrected += [each.reader for each in surveys.values() if settle_thousands(each)]
        if corrected:
            return self._plan(readers)
        fields = [field for field in self._fields.all if field.device]
        types = SeriesTypes(list(surveys.values()), fields, self._job.layouts[0], self._session, self._alias_session)
        line_surveys = self._survey_lines(types, names, suspects)
        sources: list[Source] = [TableSource(reader, names) for reader in readers]
        sources += [survey.source for survey in line_surveys]
        repeats = self._repeats(sources, suspects, names)
        return Plan(list(surveys.values()), line_surveys, sources, names, types, suspects, repeats)

    def _survey_lines(self, types: SeriesTypes, names: Names, suspects: SuspectTimes) -> list[LineSurvey]:
        targets = Targets(self._fields.all, types.of_fields, types.given_to_fields, names)
        writer = LineWriter()
        surveys = [LineSurvey(LineSource(file, targets, self._precision, writer)) for file in self._line_files]
        for survey in surveys:
            for part in survey.source.parts(ignore_row):
                survey.take(part)
                part.mark(suspects, by_device=bool(self._files))
                self._on_progress(Progress(part.done, survey.source.size))
        return surveys

    def _repeats(self, sources: Sequence[Source], suspects: SuspectTimes, names: Names) -> Repeats:
        return count_repeats(self._marked_points(sources, suspects), suspects, names, self._job.directory)

    def _marked_points(self, sources: Sequence[Source], suspects: SuspectTimes) -> Iterator[Points]:
        for part, done, total in all_parts(sources, ignore_row):
            yield part.points(suspects.are_marked)
            self._on_progress(Progress(done, total))

    def _show(self, plan: Plan) -> None:
        """Fill in the job's layouts with what a plan has found."""
        has_summer_time = show_summer_time(plan.surveys)
        tables = [summarise(survey, has_summer_time=has_summer_time) for survey in plan.surveys]
        self._job.layouts[:] = [*tables, *map(LineSurvey.summarise, plan.line_surveys)]


def _survey_of(reader: Reader, file: _File) -> ImportProfile:
    measured = {column.place for column in reader.columns.measured}
    ids = [IdColumn(at, may_be_measured=is_number) for at, is_number in file.possible_ids.items() if at in measured]
    return ImportProfile(reader, ids)


def _keeps_rows_apart(with_devices: Plan, plan: Plan) -> bool:
    """Tell whether a plan with more device columns loses no row, and saves nearly all that `plan` overwrites."""
    return with_devices.rows >= plan.rows and with_devices.repeats.rows <= _REPEATS_LEFT_MAX * plan.repeats.rows


def _has_real_devices(with_devices: Plan, plan: Plan) -> bool:
    """Tell whether more device columns may be advised, because they name devices and do not just number the rows.

    Any counter keeps rows apart. The name of a device repeats, and each additional one explains an overwritten row.
    """
    more = with_devices.key_count - plan.key_count
    return names_repeat(with_devices.key_count, with_devices.rows) and more <= plan.repeats.rows


def _interleave(with_devices: Plan, plan: Plan) -> bool:
    """Tell whether the rows of more devices would run side by side in time.

    They do if they alternate, or if the time turns back where the next name begins. The steps of a test program only
    follow each other, although they may keep rows apart, too.
    """
    changes = sum(each.key_changes for each in with_devices.surveys) - sum(each.key_changes for each in plan.surveys)
    alternate = changes >= with_devices.key_count - plan.key_count + 1 and ROWS_OF_TURN_MAX * changes >= plan.rows
    return alternate or 2 * plan.turns >= changes


def _is_clearly_better(with_devices: Plan, plan: Plan) -> bool:
    """Tell whether a plan with more device columns is so much better that it may be taken without asking."""
    if plan.repeats.rows >= _MANY_REPEATS * plan.rows:
        return True
    # In a file that is sorted by name, the time turns back only where the next name begins.
    surveys = with_devices.surveys
    is_sorted_by_name = plan.turns > 0 and all(not each.turns and each.key_changes <= plan.turns for each in surveys)
    return is_sorted_by_name and all(len(each.columns) <= NARROW_COLUMNS_MAX for each in surveys)

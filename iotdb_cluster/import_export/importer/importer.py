"""The first step of an import: read all files, find their layouts, and refuse what is in doubt. Nothing is written."""

import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import starmap
from pathlib import Path

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import MalformedInput, PathIllegal, RequestError, ValueRefused
from iotdb_cluster.import_export.importer.device_columns import Candidate, find_devices
from iotdb_cluster.import_export.importer.layout import ImportOptions, Layout, printable
from iotdb_cluster.import_export.importer.line_file import LineFile
from iotdb_cluster.import_export.importer.overlaps import Overlaps, Repeats
from iotdb_cluster.import_export.importer.plausibility import check_repeats, check_times
from iotdb_cluster.import_export.importer.reader import Reader, Rows, all_rows
from iotdb_cluster.import_export.importer.series_types import SeriesTypes
from iotdb_cluster.import_export.importer.sources.containers import UNPACKED_MAX_BYTES, Spool, inputs_of
from iotdb_cluster.import_export.importer.sources.open_table import open_table
from iotdb_cluster.import_export.importer.sources.table import BadRow, Table, UnreadableRow, ignore_row, sample_of
from iotdb_cluster.import_export.importer.summary import note_on_repeats, summarise
from iotdb_cluster.import_export.importer.survey import Survey
from iotdb_cluster.import_export.importer.time_columns import find_times, is_descending
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.time_zones import normalised


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a pass over the files is. `done` and `total` have the same unit; `total` is 0 if it is unknown.

    `rows` and `points` are 0 until the import writes.
    """

    done: int
    total: int
    rows: int = 0
    points: int = 0


@dataclass(frozen=True, slots=True)
class Plan:
    """One way to read all files, and what would come of it."""

    surveys: Sequence[Survey]
    types: SeriesTypes
    overlaps: Overlaps
    repeats: Repeats

    @property
    def rows(self) -> int:
        return sum(each.rows for each in self.surveys)


@dataclass(slots=True)
class ImportJob:
    """Files that are ready for `loader.load`, unless there is a refusal."""

    directory: Path
    layouts: list[Layout] = field(default_factory=list)
    """One for each file. After a refusal, they have what was found until then."""
    plan: Plan | None = None
    """For all files but those of line protocol."""
    line_files: list[LineFile] = field(default_factory=list)
    repeated_in_lines: int = 0
    """The number of their points that a later one replaces."""
    refusal: RequestError | None = None
    """Its message has the cause, and the option that solves it."""


@contextmanager
def open_import(
    sources: Mapping[str, Path],
    options: ImportOptions,
    zone: str,
    session: Session | None,
    *,
    skip_bad: bool = False,
    on_progress: Callable[[Progress], None] = lambda at: None,
    unpacked_max_bytes: int = UNPACKED_MAX_BYTES,
) -> Iterator[ImportJob]:
    """Check files, given by the names that messages use. Temporary files last until the context ends.

    `zone` is for local times, unless the options or the file name one. Without a `session`, no series exists and times
    are milliseconds. With `skip_bad`, rows that cannot be read are left out instead of refused.
    """
    with tempfile.TemporaryDirectory(prefix="iotdb-import-") as directory:
        job = ImportJob(Path(directory))
        spool = Spool(job.directory, unpacked_max_bytes, lambda done: on_progress(Progress(done, 0)))
        planner = _Planner(job, session, on_progress, skip_bad=skip_bad)
        try:
            for name, path in sources.items():
                for source in inputs_of(name, path, spool, options.member):
                    job.layouts.append(layout := Layout.of(source.name, options))
                    planner.add(open_table(source, layout, spool), layout, zone)
            planner.finish(options)
        except (ValueRefused, PathIllegal, MalformedInput) as error:
            error.message = printable(error.message)
            job.refusal = error
        yield job


class _Planner:
    """Surveys the files, with other columns of devices if their rows would overwrite each other."""

    def __init__(
        self, job: ImportJob, session: Session | None, on_progress: Callable[[Progress], None], *, skip_bad: bool
    ) -> None:
        self._job = job
        self._session = session
        self._precision = session.precision if session else Precision.MS
        self._on_progress = on_progress
        self._on_bad = ignore_row if skip_bad else None
        self._files: list[tuple[Table, Layout, bool]] = []
        self._candidates: dict[tuple[str, ...], Candidate] = {}

    def add(self, table: Table | Path, layout: Layout, zone: str) -> None:
        """Find what the first rows of a file show. A path is line protocol."""
        if isinstance(table, Path):
            layout.time_zone = normalised(layout.time_zone or zone)
            self._job.line_files.append(LineFile(table, layout, self._precision))
            return
        sample = sample_of(table)
        find_times(layout, table, sample, zone)
        for each in find_devices(layout, sample, layout.device_columns is None and not layout.series_column):
            self._candidates.setdefault(each.names, each)
        times = [sample[layout.place_of(name, "--time-column")] for name in layout.time_columns if sample]
        self._files.append((table, layout, bool(times) and is_descending(layout, times)))

    def finish(self, options: ImportOptions) -> None:
        """Set the plan of the job, and complete its layouts. Raises `ValueRefused` if the plan is in doubt."""
        self._check_lines()
        plan, suggestion = self._best_plan()
        self._show(plan)
        if plan.types.needs_check:
            # This pass converts the values. Rows that it sets aside no longer decide the types of other series.
            plan = self._plan([each.reader for each in plan.surveys])
            self._show(plan)
        for survey in plan.surveys:
            check_times(survey, options)
        if not options.keep_last:
            check_repeats(plan.surveys, plan.repeats, suggestion)
        if plan.repeats.points:
            self._job.layouts[len(plan.surveys) - 1].notes.append(note_on_repeats(plan.surveys[-1], plan.repeats))
        self._job.plan = plan

    def _check_lines(self) -> None:
        overlaps, files = Overlaps(), self._job.line_files
        for file in files:
            file.survey(overlaps, lambda *at: self._on_progress(Progress(*at)), skip_bad=self._on_bad is not None)
        points = (each for file in files for each in file.points(overlaps))
        self._job.repeated_in_lines = overlaps.count(points, self._job.directory).points

    def _best_plan(self) -> tuple[Plan, Sequence[str]]:
        """The plan, and columns that would keep its rows apart but are not certain enough to be taken."""
        devices = next((each.names for each in self._candidates.values() if each.is_likely), ())
        plan = self._plan(self._readers(devices))
        if devices and len({key for each in plan.surveys for key in each.reader.keys}) < 2:
            self._files[0][1].notes.append(f"if '{devices[0]}' names the device, pass --device-column '{devices[0]}'")
            plan = self._plan(self._readers(()))
        turns = sum(each.turns for each in plan.surveys)
        suggestion: Sequence[str] = ()
        for candidate in self._candidates.values():
            if candidate.names == devices or not (plan.repeats.rows or (turns and candidate.is_safe)):
                continue
            try:
                other = self._plan(self._readers(candidate.names))
            except UnreadableRow:
                continue
            if other.rows < plan.rows or 20 * other.repeats.rows > plan.repeats.rows:
                continue
            # A file that is sorted by name starts again with each name.
            is_sorted = turns and all(not each.turns and each.key_changes <= turns for each in other.surveys)
            is_narrow = all(len(each.columns) <= 3 for each in other.surveys)
            if candidate.is_safe and (5 * plan.repeats.rows >= plan.rows or (is_sorted and is_narrow)):
                return other, ()
            suggestion = suggestion or (candidate.names if plan.repeats.rows else ())
        return plan, suggestion

    def _readers(self, devices: Sequence[str]) -> list[Reader]:
        readers = []
        for table, layout, descends in self._files:
            more = [name for name in devices if name in layout.headings and name not in layout.time_columns]
            tried = replace(layout, device_columns=[*(layout.device_columns or ()), *more])
            readers.append(Reader(table, tried, self._precision, is_descending=descends))
        return readers

    def _plan(self, readers: Sequence[Reader]) -> Plan:
        overlaps = Overlaps()
        surveys = {each: Survey(each) for each in readers}
        for reader, rows in self._all_rows(readers, self._on_bad):
            surveys[reader].take(rows)
            overlaps.take(reader, rows)
        types = SeriesTypes(list(surveys.values()), self._session)
        repeats = overlaps.count(starmap(overlaps.points_of, self._all_rows(readers, ignore_row)), self._job.directory)
        return Plan(list(surveys.values()), types, overlaps, repeats)

    def _all_rows(self, readers: Sequence[Reader], on_bad: BadRow | None) -> Iterator[tuple[Reader, Rows]]:
        for reader, rows, done, total in all_rows(readers, on_bad):
            yield reader, rows
            self._on_progress(Progress(done, total))

    def _show(self, plan: Plan) -> None:
        """Complete the layouts. Raises `ValueRefused` if there is a problem with the types."""
        self._job.layouts[:] = [*map(summarise, plan.surveys), *(each.layout for each in self._job.line_files)]
        if plan.types.problems:
            raise ValueRefused(plan.types.problems[0])

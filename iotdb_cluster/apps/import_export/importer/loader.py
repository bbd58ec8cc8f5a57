"""The second step of an import: write the rows of a job in file order. Only a part of them is in memory at a time."""

import csv
import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import IO

from iotdb_cluster.apps.import_export.importer.comparing.points import Points, last_points
from iotdb_cluster.apps.import_export.importer.comparing.read_back import are_equal, read_back
from iotdb_cluster.apps.import_export.importer.devices.restored_keys import store_tag_keys
from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates, account_of
from iotdb_cluster.apps.import_export.importer.importer import ImportJob, Plan
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions, printable
from iotdb_cluster.apps.import_export.importer.parts import Expired, Progress, SourcePart, Written, all_parts
from iotdb_cluster.apps.import_export.importer.sources.containers import data_files_below
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.types.messages.wording import counted

STATE_SUFFIX = ".import-state"
BAD_HEAD = ("line", "reason")
_READ_BACK_FACTOR = 20
"""A resumed import stops comparing a batch with the cluster once it has read this many cells per point of the batch.

Sending the points again is then cheaper than finding them.
"""


@dataclass(frozen=True, slots=True)
class State:
    """The files and options of an import, and how many rows and points it has sent."""

    size: int = 0
    modified_ns: int = 0
    options: str = ""
    rows: int = 0
    points: int = 0


@dataclass(frozen=True, slots=True)
class ImportResult:
    """The totals of an import, including the runs before it was interrupted."""

    points: int
    """The number of points written. A point that replaces another one of the same import does not count."""
    bad: int
    expired: Sequence[str]
    """A message for each TTL that has refused rows, with their number and time range."""
    first_bad: str = ""
    """The number and the reason of the first bad row. The cluster may refuse lines of line protocol."""
    unit_note: str = ""
    """Why the units of the files were not stored. The points are written all the same."""
    lines: dict[Fate, int] = field(default_factory=dict)
    """The number of lines that were stored, refused or skipped, by `Fate`."""
    account: str = ""
    """The counts of `lines` in words, for the user."""


class StateFile:
    """Saves the progress of an import beside its first input, for `--resume`.

    The file exists from the first written batch until the import succeeds, unless it cannot be written.
    """

    def __init__(
        self, sources: Sequence[Path], options: ImportOptions, warn: Callable[[str], None], *, resume: bool
    ) -> None:
        """Load the saved state if `resume` is set.

        Raises `CommandRefused` if the state is damaged, or if the files or the options have changed.
        """
        self.path = state_path(sources[0])
        self._warn = warn
        self._can_keep = True
        about = [
            each.stat() for source in sources for each in (data_files_below(source) if source.is_dir() else [source])
        ]
        new = State(
            sum(each.st_size for each in about), max((each.st_mtime_ns for each in about), default=0), options.as_text()
        )
        self.state = new
        if not resume or not exists(self.path):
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
    session: InternalSession,
    *,
    on_progress: Callable[[Progress], None] = lambda at: None,
    bad_rows: Path | None = None,
    state_file: StateFile | None = None,
) -> ImportResult:
    """Write the files of a job, or raise its refusal.

    Refused rows go to the file `bad_rows`, with number and reason. The rows of a table that a TTL refuses do not: they
    are summarised in `expired` of the result. With a `state_file`, the batches that an earlier run has sent are
    compared with the cluster, and sent again only if it lacks one of their values, or if the comparison would read too
    many cells. So the result is that of an import without interruption: what was refused is refused again, and what was
    deleted meanwhile comes back. But resuming raises `CommandRefused` if the cluster has none of the series any more.
    """
    plan = job.accepted_plan()
    if state_file and state_file.state.points and not plan.types.existing:
        raise CommandRefused("this cluster has none of the series that the import has written; run it without --resume")
    store_tag_keys(plan.surveys, session)
    job.tags.store(session)
    job.device_tags.store(session)
    with ExitStack() as opened:
        bad = BadRows(None if bad_rows is None else opened.enter_context(_created(bad_rows)))
        loader = _Loader(plan, session, bad, state_file, on_progress)
        points = loader.run(job.directory)
    unit_note = job.units.store()
    if state_file:
        state_file.remove()
    expired = [
        f"not written: {counted(count, 'row')}, from {plan.format_time(first)} to {plan.format_time(last)}. {reason}; "
        "then import the file again"
        for reason, (count, first, last) in loader.expired.items()
    ]
    lines: Fates = sum((Counter(layout.lines) for layout in job.layouts), Counter())
    lines.update({Fate.STORED: -loader.refused_rows, Fate.REFUSED: loader.refused_rows})
    has_lines = plan.line_surveys or any(survey.reader.table.unit == "line" for survey in plan.surveys)
    account = account_of(lines, "line" if has_lines else "row", "stored")
    return ImportResult(points, bad.count, expired, bad.first, unit_note, dict(lines), account)


class _Loader:
    """Writes all rows of an import in one pass, batch by batch, and counts what the cluster stores and refuses."""

    def __init__(
        self,
        plan: Plan,
        session: InternalSession,
        on_bad: BadRow,
        state_file: StateFile | None,
        on_progress: Callable[[Progress], None],
    ) -> None:
        self.refused_rows = 0
        """The number of rows that only the cluster has refused."""
        self.expired: Expired = {}
        self._plan = plan
        self._session = session
        self._on_bad = on_bad
        self._state_file = state_file
        self._on_progress = on_progress
        self._points = 0
        self._refused_repeats = 0

    def run(self, directory: Path) -> int:
        """Write everything, and return the number of distinct points that the cluster has taken."""
        distinct = sum(map(len, last_points(self._write_parts(), self._plan.suspects.points_max, directory)))
        # A point that was refused has replaced nothing.
        replaced = self._plan.repeats.points - (self._refused_repeats - distinct)
        return max(0, self._points - replaced)

    def _write_parts(self) -> Iterator[Points]:
        """Write each batch of rows, and yield its refused points at timestamps that may occur twice in the import."""
        before = self._state_file.state if self._state_file else State()
        rows = 0
        for part, done, total in all_parts(self._plan.sources, self._on_bad):
            rows += part.row_count
            written = self._confirm(part) if rows <= before.rows else part.write(self._session, self._on_bad)
            self._points += written.points
            self.refused_rows += written.refused_rows
            self.expired = _added(self.expired, written.expired)
            if self._state_file and rows > before.rows:
                self._state_file.keep(replace(before, rows=rows, points=self._points))
            self._on_progress(Progress(done, total, rows, self._points))
            if self._plan.repeats.points:
                refused = written.refused_points
                refused = refused.compress(self._plan.suspects.are_marked(refused["time"]))
                self._refused_repeats += len(refused)
                yield refused

    def _confirm(self, part: SourcePart) -> Written:
        """Write a batch of an earlier run again, unless the cluster is found to have all of its values."""
        points = part.points()
        pairs = read_back(self._session, points, self._plan.names, _READ_BACK_FACTOR * len(points))
        return Written(len(points)) if are_equal(pairs).all() else part.write(self._session, self._on_bad)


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

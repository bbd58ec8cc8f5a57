"""Brings a published copy, the Parquet files for analysts, up to date (docs/analyse.md).

The copy has one file for each database and day, but the cluster's data files may span many days, and compaction
replaces them. The task is to write only the days that have changed. A day is made again if a data file or a deletion
that concerns it is new or gone, unless checksums show that its points are the same. It is also made again if one of its
devices has changed. Its file is replaced only if the new one differs.

Each database has a saved `Record` of what its days were made from. The invariant is that the record is true for all
days that it does not call *stale*. A run first marks the days that it will make as stale, and then saves its new record
again and again with fewer stale days. So the next run needs no special rule for an interrupted one.

The stale days are made in *windows*: groups of days whose data files are downloaded together. An *offer* is the set of
files that a replica keeps available for this download.
"""

import hashlib
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from iotdb_cluster.apps.backup.day_files import AFTER_CALENDAR, BEFORE_CALENDAR, OUTSIDE_CALENDAR, DayFormat, by_day
from iotdb_cluster.apps.backup.device_tags import DeviceTags
from iotdb_cluster.apps.backup.expired_points import (
    published_schema,
    readable_schema,
    rounded_measurements,
    with_expired_rows,
)
from iotdb_cluster.apps.backup.parts import BackupPart, OfferedPart, expired_times, losses_in, warn_of_disputes
from iotdb_cluster.apps.backup.published_copy import ALL_DAYS, DAY_FILE, PublishedCopy, Record
from iotdb_cluster.apps.backup.published_devices import PublishedDevices
from iotdb_cluster.apps.backup.published_periods import periods_in, times_that_may_differ
from iotdb_cluster.apps.backup.rows import final_rows, interleaved
from iotdb_cluster.apps.backup.saved_rows import runs_in
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.cluster.metagroup.continuous.state import latest_expiry
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.mixed_numbers import IntegerRounded
from iotdb_cluster.errors import CommandRefused, RequestError
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.memory.deletions import times_within
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span, intersection, meets, union

WINDOW_BYTES = 256 << 20
"""The approximate size of the data files that are in the temporary directory at one time."""
SAVE_FACTOR = 20
"""The interval between two saves of the record, as a multiple of the time that the last save took.

A record may have megabytes.
"""
RENEW_S = 30
"""The interval in seconds at which `publish` asks the nodes to keep the data files that they offer for download.

An offer ends if nobody uses it for some time, and writing the days of the downloaded files may take longer.
"""
_Input = tuple[OfferedPart, DataFile]
_Window = tuple[list[Span], list[_Input]]
"""Ascending ranges of days that are written together, and all data files that overlap them."""


@dataclass(slots=True)
class _Update:
    """The state of one attempt to publish a database."""

    path: str
    form: DayFormat
    expired: dict[str, int]
    """The last time whose expired points the copy keeps, by device or pattern.

    It is empty unless the copy keeps expired points.
    """
    days: set[int]
    """The days that have a file in the published copy, as day numbers since 1970."""
    devices: PublishedDevices
    changed: set[int] = field(default_factory=set)
    exact: set[str] = field(default_factory=set)
    """The measurements that were found to have an integer that a column of doubles would round."""
    unmade: set[int] = field(default_factory=set)
    """The days that have a published file which may be out of date, and that this run has not written again yet."""
    save_at_s: float = 0
    renew_at_s: float = field(default_factory=lambda: time.monotonic() + RENEW_S)

    def may_have_expired_rows(self, day: int) -> bool:
        return day in self.days and day <= _last_expired_day(self.expired, self.form)


@dataclass(frozen=True, slots=True)
class Publisher:
    source: RunningCluster
    copy: PublishedCopy
    scratch: RealDisk
    progress: Progress

    def publish(self, path: str) -> tuple[int, int]:
        """Bring the copy of one database up to date.

        Return how many of its days have changed, and how many days it has. Rows outside the years 1 to 9999 are
        not counted as days.
        """
        copy, directory = self.copy, self.copy.directory_of(path)
        if copy.records.get(path, Record()).cluster not in ("", self._cluster):
            raise CommandRefused(
                f"{copy.place.name}/{directory} is the copy of another cluster: choose a new directory"
            )
        changed: set[int] = set()
        self.source.use_together(path, partial(self._update, changed, path))
        if directory != path:
            self.progress.say(f"{path} is in {directory}, because the name of another copy differs only in case")
        days = set(copy.records[path].days)
        for day in sorted(days.intersection(OUTSIDE_CALENDAR)):
            self.progress.say(
                f"{path} has times outside the years 1 to 9999, probably in a wrong unit. These rows are set aside in "
                f"{copy.place.name}/{copy.path_of(path, day)}"
            )
        return len(changed.difference(OUTSIDE_CALENDAR)), len(days.difference(OUTSIDE_CALENDAR))

    def dropped(self) -> list[str]:
        """The databases in the copy that this cluster no longer has."""
        own = [path for path, record in self.copy.records.items() if record.cluster == self._cluster]
        return [path for path in own if path not in self.source.state.databases]

    @property
    def _cluster(self) -> str:
        return self.source.state.cluster_id.hex()

    def _update(self, changed: set[int], path: str, parts: Sequence[OfferedPart]) -> None:
        """Write the outdated day files of a database, and add the days whose content has changed to `changed`.

        Integers are checked while they are written. If a shared DOUBLE column would round one, writing starts again
        with a separate column for the INT64 series of that measurement.
        """
        update, new_form = self._prepare(path, parts, self.copy.records.get(path, Record()))
        update.changed = changed
        while True:
            try:
                self._make_days(update, parts)
                break
            except IntegerRounded as rounded:
                assert rounded.name not in update.exact, "such integers have a column of their own"
                update.exact.add(rounded.name)
                update.form = new_form(exact=update.exact)
        warn_of_disputes(path, parts, self.source.state.precision, self.progress)
        for name in sorted(update.exact):
            self.progress.say(
                f"{path}: {name_of(name)} has integers that a column of decimals would round. So its INT64 series and "
                "its other numbers have a column each"
            )

    def _make_days(self, update: _Update, parts: Sequence[OfferedPart]) -> None:
        path, form = update.path, update.form
        before = self.copy.records.get(path, Record())
        for loss in sorted(losses_in(parts)):
            if not self.copy.knows(loss):
                self._save_last_copy(update, loss)
        days_of = {(part, file): form.days_of(file) for part in parts for file in part.content.files}
        inputs = {_input_digest(*each): days for each, days in days_of.items()}
        spans = [
            *before.stale,
            *update.devices.outdated_days(),
            *((day, day) for day in update.days.symmetric_difference(before.days)),
        ]
        periods = periods_in(parts)
        all_inputs = inputs | before.inputs
        with_other_files = [all_inputs[key] for key in inputs.keys() ^ before.inputs.keys()]
        doubtful = times_that_may_differ(before.periods, periods)
        spans += intersection(with_other_files, [(form.day_at(first), form.day_at(last)) for first, last in doubtful])
        if not self._has_same_columns(before, path, form, parts):
            spans = [ALL_DAYS]
        elif before.devices is None:
            update.devices.assume_all_in((min(update.days, default=0), max(update.days, default=0)))
        stale = union(spans)
        self.copy.save(path, replace(before, cluster=self._cluster, stale=stale, expired=update.expired))

        record = Record(
            cluster=self._cluster,
            nodes=sorted(self.source.preferred.items()),
            inputs=inputs,
            columns=self._columns_digest(form),
            expired=update.expired,
            periods=periods,
        )
        update.unmade = {day for day in update.days if meets((day, day), stale)}
        for day, tables in self._days_with_rows(update, parts, _windows(stale, days_of)):
            self._make_day(update, day, tables)
            self._save_if_due(update, record, intersection(stale, [(day + 1, GREATEST_TIME)]))
        # These come last, because an integer of any other day could still change the columns of their expired rows.
        for day in sorted(update.unmade):
            self._make_day(update, day, ())
            self._save_if_due(update, record, [])
        self._save(update, record, [])

    def _save_if_due(self, update: _Update, record: Record, unread: list[Span]) -> None:
        if time.monotonic() >= update.save_at_s:
            self._save(update, record, unread)

    def _save(self, update: _Update, record: Record, unread: list[Span]) -> None:
        """Save the database's record with the progress so far, so that an interrupted run can be continued.

        `unread` has the outdated days after the last day that was written. An earlier day also stays outdated if it has
        a file but the cluster had no rows for it, because such days are handled last.
        """
        begun_at_s = time.monotonic()
        stale = union([*unread, *((day, day) for day in update.unmade)])
        devices = update.devices.to_record(keeps_deleted=self.copy.keeps_expired)
        self.copy.save(update.path, replace(record, days=sorted(update.days), stale=stale, devices=devices))
        update.save_at_s = begun_at_s + SAVE_FACTOR * (time.monotonic() - begun_at_s)

    def _days_with_rows(
        self, update: _Update, parts: Sequence[OfferedPart], windows: Sequence[_Window]
    ) -> Iterator[tuple[int, Iterator[Any]]]:
        """Yield the days on which the cluster has rows, in ascending order, each with its rows as Arrow tables.

        Only the days of `windows` are read. A window is a group of days whose data files are downloaded together.
        """
        path, form = update.path, update.form
        self.progress.begin(path, sum(file.rows for _, files in windows for _, file in files))
        self.scratch.remove_directory("files")  # another replica has other files under the same names
        for days, files in windows:
            times = list(map(form.times_of, days))
            streams = [self._rows(part, f"files/{number}", path, files, times) for number, part in enumerate(parts)]
            rows = streams[0] if len(streams) == 1 else interleaved(streams, form.rows_in_memory)
            for day, tables in by_day(_renewing(rows, update, parts), form, self.scratch.root / "spill"):
                yield day, _renewing(tables, update, parts)
            self.progress.advance(sum(file.rows for _, file in files))

    def _prepare(
        self, path: str, parts: Sequence[BackupPart], before: Record
    ) -> tuple[_Update, Callable[..., DayFormat]]:
        """Return the initial state for publishing a database, and a function that rebuilds its column format.

        The function takes `exact`: the measurements whose INT64 series need a column of their own.
        """
        copy, state = self.copy, self.source.state
        series = [one.schema for part in parts for database in part.content.databases for one in database.series]
        tags = DeviceTags(runs_in(parts), state.tag_keys)
        new_form = partial(DayFormat, series, tags, state.precision)
        expired = latest_expiry(before.expired, expired_times(state, path, parts)) if copy.keeps_expired else {}
        update = _Update(
            path, new_form(), expired, copy.days_of(path), PublishedDevices(before.devices or {}, tags, parts)
        )
        files = {day: copy.path_of(path, day) for day in sorted(update.days)}
        kept = [file for day, file in files.items() if update.may_have_expired_rows(day)]
        if not kept:
            # Usually the columns are those of the last run, and no file needs to be fetched to learn their names.
            is_same = self._has_same_columns(before, path, update.form, parts)
            published = update.form.schema if is_same else readable_schema(copy.place, files.values())
            new_form = partial(new_form, published=published)
        else:
            # All days have the same columns. After an interrupted run, the oldest day still has those of the kept rows.
            published = published_schema(copy.place, kept[0])
            outdated = update.form.outdated_columns(published)
            widened = {key for key in outdated if key[1] is not DataType.INT64}
            update.exact = rounded_measurements(copy.place, kept, new_form(published, outdated, published))
            widened.update(key for key in outdated if key[0] not in update.exact)
            new_form = partial(new_form, published, widened, published)
        update.form = new_form(exact=update.exact)
        return update, new_form

    def _save_last_copy(self, update: _Update, loss: FileLoss) -> None:
        lost_days = [(update.form.day_at(span.first), update.form.day_at(span.last)) for span in loss.spans]
        days = [day for day in sorted(update.days) if any(first <= day <= last for first, last in lost_days)]
        directory = self.copy.save_before_loss(update.path, days, loss)
        if days:
            self.progress.say(
                f"{update.path} has lost a data file. {self.copy.place.name}/{directory} keeps "
                f"{counted(len(days), 'day')} from before that, which may be the last copy of the lost points"
            )

    def _has_same_columns(self, before: Record, path: str, form: DayFormat, parts: Sequence[BackupPart]) -> bool:
        """Return True if the columns are the same as in the last run. If they are not, every day may differ."""
        if before.devices is None:
            return before.columns == self._digest_before_0_8(path, form, parts)
        return before.columns == self._columns_digest(form)

    def _columns_digest(self, form: DayFormat) -> str:
        return _digest(form.schema.names, form.schema.types, self.copy.keeps_expired)

    def _digest_before_0_8(self, path: str, form: DayFormat, parts: Sequence[BackupPart]) -> str:
        of_series = sorted((device, tags) for device, tags in form.tags.of_series.items() if tags)
        of_paths = self.source.state.tag_keys.below(path)
        widened = sorted(
            (device, sorted(keys)) for part in parts for device, keys in part.widened_series().of_device.items()
        )
        return _digest(form.schema.names, form.schema.types, of_series, of_paths, self.copy.keeps_expired, *widened)

    def _rows(
        self, part: OfferedPart, root: str, path: str, inputs: list[_Input], times: list[Span]
    ) -> Iterator[DeviceRows]:
        """Download the data files in `inputs` of one replica (`part`), and return their rows within `times`.

        Earlier downloads from this replica are removed if they are not among these files.
        """
        directory, files = f"{root}/{path}", [file for owner, file in inputs if owner is part]
        for name in set(self.scratch.list_directory(directory)) - {file.name for file in files}:
            self.scratch.remove(f"{directory}/{name}")
        for file in files:
            part.pull(file, self.scratch, f"{directory}/{file.name}")
        span = times[0][0], times[-1][1]
        deletions, widened = part.content.deletions, part.widened_series()
        rows = final_rows(self.scratch, root, files, deletions, widened, span, part.buckets, by_points=True)
        return _only_within(rows, times)

    def _make_day(self, update: _Update, day: int, tables: Iterable[Any]) -> None:
        """Write the file of a day from the cluster's rows and the expired rows that are kept.

        A day without rows is removed.
        """
        copy, path, new = self.copy, update.path, self.scratch.root / DAY_FILE
        if update.may_have_expired_rows(day):
            tables = with_expired_rows(tables, copy.place, copy.path_of(path, day), update.expired, update.form)
        with new.open("wb") as file:
            row_count = update.form.write(day, update.devices.noting(day, tables), file)
        if row_count:
            update.days.add(day)
            if copy.replace_day(path, day, new):
                update.changed.add(day)
        else:
            copy.remove_day(path, day)
            update.days.remove(day)
            update.changed.add(day)
        update.unmade.discard(day)


def _only_within(pieces: Iterable[DeviceRows], times: list[Span]) -> Iterator[DeviceRows]:
    """Yield only the rows within the time ranges `times`.

    The days between these ranges must not be written, because some of their data files may not have been downloaded.
    """
    for rows in pieces:
        is_wanted = times_within(rows.times, times)
        if is_wanted is None:
            yield rows
        elif is_wanted.any():
            yield rows.where(is_wanted)


def _renewing[T](items: Iterable[T], update: _Update, parts: Sequence[OfferedPart]) -> Iterator[T]:
    """Yield the items unchanged, and regularly ask the nodes to keep the files that they offer for download."""
    for item in items:
        if time.monotonic() >= update.renew_at_s:
            for part in parts:
                # The files of this window are here already. If a later one needs the offer, its pull gets the error.
                with suppress(RequestError):
                    part.renew()
            update.renew_at_s = time.monotonic() + RENEW_S
        yield item


def _last_expired_day(expired: dict[str, int], form: DayFormat) -> int:
    until = max(expired.values(), default=LEAST_TIME)
    return BEFORE_CALENDAR - 1 if until == LEAST_TIME else form.day_at(until)


def _digest(*values: object) -> str:
    return hashlib.sha256(repr(values).encode()).hexdigest()[:32]


def _input_digest(part: BackupPart, file: DataFile) -> str:
    """Return a digest of everything that decides which points a data file contributes to the published copy.

    It covers the file's content and version, the buckets (hash partitions) that are read from it, and the deletions
    that affect it. The version counts because a newer file may have the same bytes as an older one, and yet overwrite
    the points of the files between them.
    """
    hiding = [
        (each.path, each.since, each.until, sorted(each.buckets or ()), *sorted(each.exceptions))
        + ((each.listed.digest,) if each.listed else ())
        for each in part.content.deletions
        if each.hides_in(file.clean, file.min_time, file.max_time)
    ]
    return _digest(file.digest, file.version, sorted(part.buckets), hiding)


def _windows(stale: Sequence[Span], days_of: dict[_Input, Span]) -> list[_Window]:
    """Divide the outdated days into windows: groups of days whose data files total about `WINDOW_BYTES`.

    Each window comes with the files that it needs, and a window without files is left out. A gap between outdated days
    does not end a window, because one data file may span many days.
    """
    files = sorted((file for file, days in days_of.items() if meets(days, stale)), key=days_of.__getitem__)
    starts = [BEFORE_CALENDAR]
    size = 0
    previous_day = BEFORE_CALENDAR
    for file in files:
        day = days_of[file][0]
        if size > WINDOW_BYTES and day > previous_day:
            starts.append(day)
            size = 0
        size += file[1].size
        previous_day = day
    windows = []
    for start, end in zip(starts, [*starts[1:], AFTER_CALENDAR + 1], strict=True):
        spans = intersection(stale, [(start, end - 1)])
        near = [file for file in files if days_of[file][0] < end and start <= days_of[file][1]]
        if needed := [file for file in near if meets(days_of[file], spans)]:
            windows.append((spans, needed))
    return windows

"""Writes the points of a backup that a live database lacks (`restore --merge`).

Each batch of saved rows is compared with the database just before it is written. So a merge keeps no state, and a
repetition writes only what is still missing. A point that a client writes between the comparison and the write stays
(`apps/copying/watched_writes.py`).
"""

import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import numpy as np

from iotdb_cluster.apps.backup.archive import Archive, BackupGeneration, time_of
from iotdb_cluster.apps.backup.missing_points import MissingPoints
from iotdb_cluster.apps.backup.restores import group_limit_of
from iotdb_cluster.apps.backup.saved_rows import files_within, renamed_path, runs_in, saved_rows
from iotdb_cluster.apps.copying.live_database import LiveDatabase, SeriesTypes
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.cluster.metagroup.databases.tag_keys import key_conflicts
from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, rows_by_device
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.values import DECIMALS, NATIVE, NUMBERS, Values, blank
from iotdb_cluster.errors import CommandRefused, PathNotFound, RequestError
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import path_above, series_path
from iotdb_cluster.types.patterns import BELOW, Pattern
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import STRING_TYPES, DataType, LogicalType, Measurement
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.ttl_rules import expired_for
from iotdb_cluster.types.widening import widening_advice

_NOT_CHOSEN, _NO_PLACE = -1, -2
"""Codes in place of a live series' type: the merge leaves the series out, or no live series can take its values."""


SavedSeries = Mapping[str, Sequence[tuple[Measurement, ...]]]
"""The measurements of each device in the backup, as a few tuples. Similar devices share the same tuple objects."""


@dataclass(frozen=True, slots=True)
class MergeOptions:
    patterns: Sequence[Pattern] = ()
    """The patterns that choose series by their paths in the backup. If there are none, all series are chosen."""
    span: Span = (LEAST_TIME, GREATEST_TIME)
    overwrites: bool = False
    is_dry_run: bool = False


@dataclass(slots=True)
class MergeCounts:
    """Counts what `restore --merge` has done with the points that the user has chosen. Each point is counted once."""

    written: int = 0
    overwritten: int = 0
    equal: int = 0
    different: int = 0
    """The number of points for which the database has another value, and keeps it."""
    expired: int = 0
    unfit: Counter[str] = field(default_factory=Counter)
    """The number of points that their live series cannot take, keyed by a sentence with the series and reason."""
    new_series: int = 0


def chosen_series(generation: BackupGeneration, path: str, patterns: Sequence[Pattern]) -> SavedSeries:
    found: dict[str, list[tuple[Measurement, ...]]] = {}
    shared: dict[tuple[Measurement, ...], tuple[Measurement, ...]] = {}
    for run in runs_in(generation.databases[path]):
        for device in run.devices:
            own = run.measurements
            if patterns:
                own = tuple(
                    each for each in own if any(one.matches(series_path(device, each.name)) for one in patterns)
                )
                own = shared.setdefault(own, own)
            if own:
                found.setdefault(device, []).append(own)
    return found


def check_tag_keys(generation: BackupGeneration, path: str, devices: Iterable[str], live: LiveDatabase) -> None:
    """Raise `CommandRefused` if the backup and the live cluster have different tag keys for any of these devices.

    `path` names the database in the backup. A merge would give the points of such a device the wrong tags.
    """
    renamed = partial(renamed_path, path, live.path)
    tag_keys = generation.state.tag_keys
    saved = [(renamed(measurement), keys) for measurement, keys in tag_keys.below(path)]
    # A database may also lie below its measurement, as `root.plant.press.ulm` does.
    saved += [(measurement, keys) for measurement, keys in tag_keys.entries if path.startswith(f"{measurement}.")]
    conflicts = key_conflicts(saved, live.state().tag_keys.entries, map(renamed, devices))
    if not conflicts:
        return
    first = conflicts[0]
    raise CommandRefused(
        f"a merge would give the points of {counted(len(conflicts), 'measurement')} the wrong tags: "
        f"{current_path_text(first.path)} has the tag keys ({', '.join(first.source_keys)}) in the backup, "
        f"but ({', '.join(first.target_keys)}) in the cluster. Merge into a new database with "
        f"--database {shlex.quote(current_path_text(path))} --as root.NEW, or choose other series with --path"
    )


class Merger:
    """Merges the chosen series of one database of a backup into a live database.

    `path` names the database in the backup. `expiry` has the cluster's TTL cutoff time for each TTL rule.
    """

    def __init__(
        self,
        archive: Archive,
        generation: BackupGeneration,
        path: str,
        chosen: SavedSeries,
        live: LiveDatabase,
        expiry: Mapping[str, int],
        options: MergeOptions,
        progress: Progress,
    ) -> None:
        self._archive = archive
        self._generation = generation
        self._path = path
        self._live = live
        self._expiry = expiry
        self._options = options
        self._progress = progress
        self._saved_devices = chosen.keys()
        self._chosen = {self._renamed(device): own for device, own in chosen.items()}
        """The chosen measurements of each device, by the device's path in the live database, not in the backup."""
        self._live_types: dict[str, SeriesTypes] = {}
        self._counts = MergeCounts()
        self._has_refusals = False
        """True if the cluster has refused points as expired during the merge.

        It is unknown which points were refused. So the merge must not report that it has restored the points of any
        lost data file.
        """

    def run(self) -> MergeCounts:
        self._create_missing_series()
        parts, span = self._generation.databases[self._path], self._options.span
        names = {device: [each.name for each in self._measurements_of(device)] for device in self._chosen}
        files = [file for part in parts for file in files_within(part, span)]
        oldest = max(span[0], min((file.min_time for file in files), default=GREATEST_TIME))
        skipped = {rule: time if time >= oldest else LEAST_TIME for rule, time in self._expiry.items()}
        missing = MissingPoints(self._generation.state, self._path, parts, self._live, names, skipped)
        if not self._options.is_dry_run:
            missing.record_before_merge()
        self._progress.begin(self._live.path, sum(file.rows for file in files))
        for saved in saved_rows(self._archive, parts, span, self._saved_devices):
            rows = self._with_live_types(replace(saved, devices=tuple(map(self._renamed, saved.devices))))
            if len(rows):
                self._merge(rows)
            self._progress.advance(len(saved))
        if not (self._options.is_dry_run or self._counts.unfit or self._has_refusals):
            saved_at_s = int(time_of(self._generation.name).timestamp())
            missing.record_refill(span, saved_at_s * self._generation.state.precision.per_second)
        return self._counts

    def _renamed(self, path: str) -> str:
        return renamed_path(self._path, self._live.path, path)

    # -- series --------------------------------------------------------------------------------------------------------

    def _create_missing_series(self) -> None:
        above = path_above(device + BELOW for device in self._chosen) if self._chosen else self._live.path
        self._live_types = self._live.types_below(above)
        self._counts.new_series = sum(1 for _ in self._missing_series())
        if self._options.is_dry_run:
            return
        tag_keys = [(self._renamed(path), keys) for path, keys in self._generation.state.tag_keys.below(self._path)]
        self._live.create(group_limit_of(self._generation, self._path), tag_keys)
        # A collector may have claimed other keys since the command has compared them. From here on, they are fixed.
        check_tag_keys(self._generation, self._path, self._saved_devices, self._live)
        if self._counts.new_series:
            for series in self._live.create_series(self._missing_series()):
                self._progress.say(f"{series} is created without its alias, because that means another series now")
            self._live_types = self._live.types_below(above)
            self._counts.new_series -= sum(1 for _ in self._missing_series())

    def _missing_series(self) -> Iterator[tuple[str, Measurement]]:
        for device in self._chosen:
            live = self._live_types.get(device, {})
            yield from ((device, each) for each in self._measurements_of(device) if each.name not in live)

    def _measurements_of(self, device: str) -> Iterator[Measurement]:
        return (each for some in self._chosen[device] for each in some)

    def _stored_types(self, device: str) -> dict[str, int]:
        """Return the live database's storage type for each chosen measurement of a device.

        The type is `_NO_PLACE` if the live series is missing, or its type cannot take the saved values. In a dry run,
        a missing series counts as having its saved type.
        """
        live, found = self._live_types.get(device, {}), dict[str, int]()
        for each in self._measurements_of(device):
            saved = each.sql_type
            # A dry run has not created the missing series.
            now = live.get(each.name, saved if self._options.is_dry_run else None)
            if now is not None and (now is saved or {now, saved} <= NUMBERS or {now, saved} <= STRING_TYPES):
                found[each.name] = now.stored_as if isinstance(now, LogicalType) else now
            else:
                found[each.name] = _NO_PLACE
        return found

    # -- points --------------------------------------------------------------------------------------------------------

    def _with_live_types(self, rows: DeviceRows) -> DeviceRows:
        """Return the chosen, unexpired points, converted to the types of their series in the live database.

        The points that have expired, or that their live series cannot take, are counted in `_counts`.
        """
        types = self._types_by_device(rows.devices)
        expiry = np.array([expired_for(device, self._expiry) for device in rows.devices]).repeat(rows.counts)
        is_expired = (rows.times <= expiry) & (expiry != LEAST_TIME)
        columns: dict[ColumnKey, Column] = {}
        for (name, saved_type), column in rows.columns.items():
            live_types = np.array([each.get(name, _NOT_CHOSEN) for each in types], np.int8).repeat(rows.counts)
            left = _valid_of(column) & (live_types != _NOT_CHOSEN)
            self._counts.expired += _count(left & is_expired)
            left &= ~is_expired
            for live_type in map(DataType, np.unique(live_types[left & (live_types != _NO_PLACE)]).tolist()):
                values, is_exact = _converted(column.values, saved_type, live_type)
                taken = left & (live_types == live_type) & is_exact
                # Series of one name may have had several types in the backup, and have the same one now.
                both = columns.get((name, live_type)) or Column(blank(len(rows), live_type), np.zeros_like(taken))
                both.values[taken] = values[taken]
                columns[name, live_type] = Column(both.values, _valid_of(both) | taken)
                left &= ~taken
            for place, unfit in rows_by_device(rows.ends, np.flatnonzero(left)):
                self._counts.unfit[self._why_unfit(rows.devices[place], name)] += len(unfit)
        return replace(rows, columns=columns).with_values()

    def _types_by_device(self, devices: Sequence[str]) -> list[dict[str, int]]:
        """Return `_stored_types` for each device, computed once for all devices with the same saved and live series."""
        keys = [(id(self._live_types.get(device)), *map(id, self._chosen[device])) for device in devices]
        types = {key: self._stored_types(device) for key, device in dict(zip(keys, devices, strict=True)).items()}
        return [types[key] for key in keys]

    def _why_unfit(self, device: str, name: str) -> str:
        path, now = series_path(device, name), self._live_types.get(device, {}).get(name)
        if now is None:
            return f"{path} cannot be created, because other series lie above or below it now"
        saved = next(each.sql_type for each in self._measurements_of(device) if each.name == name)
        return f"{path} was {saved.name}, and is {now.name} now{widening_advice(now, saved)}"

    def _merge(self, rows: DeviceRows) -> None:
        counts, options = self._counts, self._options
        comparison = self._live.compare(rows)
        missing, differing = comparison.missing, comparison.different
        counts.equal += rows.points - missing.points - differing.points
        counts.written += missing.points if options.is_dry_run else self._write_missing(missing)
        if options.overwrites:
            counts.overwritten += self._write(differing)
        else:
            counts.different += differing.points

    def _write_missing(self, rows: DeviceRows) -> int:
        """Write points that the database has just lacked, unless a client writes them first. Return their number.

        Points that have expired during the merge are written as long as their deletion waits. Otherwise a continuous
        query would compute their windows without them.
        """
        different_before = self._counts.different

        def missing_of(some: DeviceRows) -> DeviceRows:
            comparison = self._live.compare(some)
            self._counts.different += comparison.different.points
            return comparison.missing

        try:
            with_expired_rows = self._live.watched_writer(missing_of).write(rows)
        except RequestError as error:
            if error.code != PathNotFound.code:
                raise
            raise CommandRefused(f"{error.message} during the merge: try again") from error
        expired = sum(self._live.compare(block).missing.points for block in with_expired_rows)
        self._note_expired(expired)
        return rows.points - expired - (self._counts.different - different_before)

    def _write(self, rows: DeviceRows) -> int:
        """Write points, and return their number, less those refused as expired. A dry run only counts them."""
        expired = self._live.write(rows) if len(rows) and not self._options.is_dry_run else 0
        self._note_expired(expired)
        return rows.points - expired

    def _note_expired(self, refused_points: int) -> None:
        self._counts.expired += refused_points
        self._has_refusals |= refused_points > 0


def _valid_of(column: Column) -> Mask:
    return np.ones(len(column.values), np.bool_) if column.valid is None else column.valid


def _count(flags: Mask) -> int:
    return int(np.count_nonzero(flags))


def _converted(values: Values, saved_type: DataType, live_type: DataType) -> tuple[Values, Mask | bool]:
    """Convert numbers to `live_type`, and return them with a mask of those that are exact.

    A restore must never round.
    """
    if saved_type is live_type:
        return values, True
    with np.errstate(invalid="ignore", over="ignore"):
        converted = values.astype(NATIVE[live_type])
        # A comparison of INT64 with a float rounds the integer, so the way back must agree, too.
        is_exact = (converted == values) & (converted.astype(values.dtype) == values)
    if saved_type in DECIMALS and live_type in DECIMALS:
        is_exact |= np.isnan(values)
    else:
        # ARM converts the float 2^63 and the greatest INT64 into each other.
        is_exact &= converted < 2.0**63
    return converted, is_exact

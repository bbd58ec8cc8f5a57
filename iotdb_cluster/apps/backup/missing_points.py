"""Tells the cluster which points a merge cannot supply, and which lost points it has brought back.

A backup may lack a time range, because its points had expired or were lost with a damaged file. After a merge, a
continuous query would take the remaining points of a window for the whole window, and replace its correct result. So
such ranges are recorded as *incomplete* before the merge writes any point. When a merge has written all chosen points,
it records their range as *refilled* (docs/internals/retention.md, "Incomplete ranges").
"""

from collections.abc import Mapping, Sequence
from hashlib import blake2b

from iotdb_cluster.apps.backup.live_database import LiveDatabase, SeriesTypes
from iotdb_cluster.apps.backup.parts import BackupPart, expired_times, incomplete_records
from iotdb_cluster.apps.backup.saved_rows import files_within, renamed_path
from iotdb_cluster.cluster.controllers.retention.expiry import expiry_in
from iotdb_cluster.cluster.metagroup.derived.continuous_queries import latest_expiry
from iotdb_cluster.cluster.metagroup.derived.incomplete_ranges import (
    MENDED_MAX,
    IncompleteRecord,
    RangesChanged,
    SeriesTimes,
)
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.sql.times import UNITS_NS
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import covering_rules, expired_for, rule_for

PATTERNS_MAX = 256
"""The most series for which incomplete ranges are recorded one by one, because the meta state keeps them for good.

More series are named by their devices, or by the paths above these.
"""


class MissingPoints:
    """Records in the cluster which time ranges stay incomplete after the merge of one database, and which are refilled.

    The backup of the database `path` has these `parts` and the meta state `saved`. `chosen` has the names of the merged
    series, by their devices in the live database. `skipped` has the times up to which the merge leaves points out, by
    TTL rule. The cluster may not have deleted its own points of that age yet.
    """

    def __init__(
        self,
        saved: MetaState,
        path: str,
        parts: Sequence[BackupPart],
        live: LiveDatabase,
        chosen: Mapping[str, Sequence[str]],
        skipped: Mapping[str, int],
    ) -> None:
        self._parts = parts
        self._live = live
        self._chosen = chosen
        self._day = saved.precision.from_ns(UNITS_NS["d"])
        expired = expired_times(saved, path, parts)
        renamed = {renamed_path(path, live.path, rule): time for rule, time in expired.items()}
        self._expired = latest_expiry(renamed, expiry_in(live.path, skipped))
        """For each device or pattern, the time up to which the merge supplies no points."""
        self._records = incomplete_records(saved, path, parts, live.path)
        self._state = live.state()
        self._has_ranges = supports(self._state.format, Feature.INCOMPLETE_RANGES)

    def record_before_merge(self) -> None:
        """Record the time ranges that the backup lacks. The cluster must know them before it gets any point."""
        if self._records and self._has_ranges:
            self._live.change_ranges(RangesChanged(self._live.path, added=self._records))
        if max(self._expired.values()) != LEAST_TIME:
            self._record_expiry()

    def record_refill(self, span: tuple[int, int], saved_at: int) -> None:
        """Record that the merge has refilled `span`, once all its chosen points are written.

        Only the time range that the backup covers counts, and it ends at `saved_at`, when the backup was made. A later
        point comes from a wrong clock, and proves nothing about other points.
        """
        files = [file for part in self._parts for file in files_within(part, span)]
        if not (files and self._has_ranges):
            return
        first = max(span[0], min(file.min_time for file in files), max(self._expired.values()) + 1)
        last = min(span[1], saved_at, max(file.max_time for file in files))
        patterns = self._chosen_patterns(self._live.types_below(self._live.path))
        refilled = tuple(SeriesTimes(pattern, first, last) for pattern in patterns if first <= last)
        if refilled:
            also_lost = tuple(record.id for record in self._records)
            self._live.change_ranges(RangesChanged(self._live.path, refilled=refilled, also_lost=also_lost))

    def _record_expiry(self) -> None:
        """Record in the cluster up to which time the backup's points had expired.

        If the live database has no older points at all, it takes over the expiry of the backup, as in a restore.
        Otherwise, the merged series get incomplete ranges, if the cluster's format has them.
        """
        live_types = self._live.types_below(self._live.path)
        recorded = dict(self._state.continuous_queries.expired)
        devices_by_rule: dict[str, list[str]] = {}
        for device in live_types:
            devices_by_rule.setdefault(rule_for(device, self._expired), []).append(device)
        times = dict.fromkeys(self._expired, LEAST_TIME)
        for rule, devices in devices_by_rule.items():
            time = self._expired[rule]
            merged = [device for device in devices if device in self._chosen and expired_for(device, recorded) < time]
            if not merged:
                continue
            if self._has_ranges and self._live.devices_with_points(devices, LEAST_TIME, time):
                self._record_ranges({device: live_types[device] for device in merged}, time)
            else:
                times[rule] = time
        if max(times.values()) != LEAST_TIME:
            self._live.record_expiry(times)

    def _record_ranges(self, types: Mapping[str, SeriesTypes], expired: int) -> None:
        """Record each merged series as incomplete up to `expired`, the expiry time of the backup.

        A series whose live points run across that time is incomplete only before its first point. Points run across a
        time if there is one within a day before it, and one within a day after it.
        """
        live = self._live
        before = live.first_times(types, max(LEAST_TIME, expired - self._day), expired)
        after = live.first_times(types, min(GREATEST_TIME, expired + 1), min(GREATEST_TIME, expired + self._day))
        continuous = before.keys() & after.keys()
        firsts = live.first_times(types, LEAST_TIME, expired) if continuous else {}
        series = [series_path(device, name) for device in types for name in self._chosen[device]]
        without_history = {path: expired for path in series if path not in continuous}
        with_history = {path: firsts[path] - 1 for path in series if path in continuous and firsts[path] != LEAST_TIME}
        ranges = (*_bounded(without_history, is_cut=True), *_bounded(with_history, is_cut=False))
        if ranges:
            record_id = blake2b(repr(ranges).encode(), digest_size=16).digest()
            record = IncompleteRecord(live.path, record_id, is_lost_file=False, ranges=ranges)
            live.change_ranges(RangesChanged(live.path, added=(record,)))

    def _chosen_patterns(self, live_types: Mapping[str, SeriesTypes]) -> list[str]:
        """Return the widest patterns that match only chosen series.

        If there are too many patterns, some series are left out.
        """
        # These paths have a series below them that the merge has not covered.
        mixed: set[str] = set()
        for device, types in live_types.items():
            if not types.keys() <= set(self._chosen.get(device, ())):
                mixed.update(_paths_down_to(device, self._live.path))
        patterns: dict[str, None] = {}
        for device in sorted(self._chosen.keys() & live_types.keys()):
            widest = next((path for path in _paths_down_to(device, self._live.path) if path not in mixed), None)
            own = [series_path(device, name) for name in self._chosen[device]] if widest is None else [widest + BELOW]
            patterns.update(dict.fromkeys(own))
        return sorted(patterns, key=lambda pattern: len(nodes_of(pattern)))[:MENDED_MAX]


def _paths_down_to(device: str, database: str) -> list[str]:
    nodes = nodes_of(device)
    return [".".join(nodes[:length]) for length in range(len(nodes_of(database)), len(nodes) + 1)]


def _bounded(lasts: Mapping[str, int], *, is_cut: bool) -> list[SeriesTimes]:
    """Return time ranges that cover each series from the beginning to its time in `lasts`.

    Many series share wider patterns.
    """
    if len(lasts) <= PATTERNS_MAX:
        return [SeriesTimes(path, LEAST_TIME, last, is_cut) for path, last in sorted(lasts.items())]
    by_rule = dict.fromkeys(covering_rules({split_series(path)[0] for path in lasts}, PATTERNS_MAX), LEAST_TIME)
    for path, last in lasts.items():
        rule = rule_for(split_series(path)[0], by_rule)
        by_rule[rule] = max(by_rule[rule], last)
    return [
        SeriesTimes(rule if rule.endswith(BELOW) else series_path(rule, WILDCARD), LEAST_TIME, last, is_cut)
        for rule, last in by_rule.items()
    ]

"""Tells the cluster which points a merge cannot supply, and which lost points it has brought back.

A backup may lack a time range, because its points had expired or were lost with a damaged file. After a merge, a
continuous query would take the remaining points of a window for the whole window, and replace its correct result. So
such ranges are recorded as *incomplete* before the merge writes any point. When a merge has written all chosen points,
it records their range as *refilled* (docs/internals/retention.md, "Incomplete ranges"). If the cluster's format does
not support incomplete ranges, only the time up to which the backup's points had expired is recorded.
"""

from collections.abc import Mapping, Sequence
from hashlib import blake2b

from iotdb_cluster.apps.backup.parts import BackupPart, expired_times, incomplete_records
from iotdb_cluster.apps.backup.saved_rows import files_within, renamed_path
from iotdb_cluster.apps.copying.live_database import LiveDatabase, SeriesTypes
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import (
    MENDED_MAX,
    IncompleteRecord,
    RangesChanged,
    SeriesTimes,
)
from iotdb_cluster.cluster.metagroup.continuous.state import latest_expiry
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.sql.times import UNITS_NS
from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import covering_rules, expired_for, rule_for

PATTERNS_MAX = 256
"""The most series for which incomplete time ranges are recorded one by one.

There is a limit because the cluster's metadata keeps the records forever. If there are more series, the records name
their devices, or the paths above the devices.
"""


class MissingPoints:
    """Records in the cluster which time ranges still lack points after a merge, and which are complete again.

    `parts` is the backup of the database `path`, one part for each data group, and `saved` is the backup's metadata.
    `chosen` has the names of the merged series, by their devices in the live database. `skipped` has the timestamps up
    to which the merge leaves points out, by TTL rule. The cluster may not have deleted its own points of that age
    yet.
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

    def record_before_merge(self) -> None:
        """Record the time ranges that the backup lacks. The cluster must know them before it gets any point."""
        if self._records:
            self._live.change_ranges(RangesChanged(self._live.path, added=self._records))
        if max(self._expired.values()) != LEAST_TIME:
            self._record_expiry()

    def record_refill(self, span: tuple[int, int], saved_at: int) -> None:
        """Record in the cluster that the merge has restored the points in the time range `span`.

        Call it once all chosen points are written. Only the time range that the backup covers counts. That range ends
        no later than `saved_at`, when the backup was made, because a later point comes from a wrong clock and proves
        nothing about other points.
        """
        files = [file for part in self._parts for file in files_within(part, span)]
        if not files:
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

        This is decided for each TTL rule. If the rule's devices have older points in the live database, the
        merged series are recorded as incomplete up to that time.
        Otherwise, the live database takes over the expiry of the backup, as in a restore. A rule is skipped if it has
        no merged device, or if the cluster has already recorded at least this expiry for all its merged devices.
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
            if self._live.devices_with_points(devices, LEAST_TIME, time):
                self._record_ranges({device: live_types[device] for device in merged}, time)
            else:
                times[rule] = time
        if max(times.values()) != LEAST_TIME:
            self._live.record_expiry(times)

    def _record_ranges(self, types: Mapping[str, SeriesTypes], expired: int) -> None:
        """Record that each merged series may lack points up to `expired`, the time up to which the backup had expired.

        If a live series has a point within a day before that time and another within a day after it, its history counts
        as unbroken. Such a series is recorded as incomplete only before its first point.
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
        """Return the widest path patterns that match only series which the merge has covered.

        At most `MENDED_MAX` patterns are returned, those with the fewest levels first. So some series may be left
        out.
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
    """Return time ranges that cover each series from the earliest possible time to its timestamp in `lasts`.

    With more than `PATTERNS_MAX` series, the ranges name path patterns instead, each with the latest timestamp of its
    series.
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

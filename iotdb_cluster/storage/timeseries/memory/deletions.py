"""Deletions, which are kept until a flush or compaction has dropped the deleted points."""

from collections.abc import Collection, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.time_lists import are_listed, gaps_of
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.storage.timeseries.memory.affected_devices import Target, affected_devices, fixed_nodes
from iotdb_cluster.types.buckets import Buckets, is_in
from iotdb_cluster.types.paths import WILDCARD, nodes_of, split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.span_lists import EVERY_TIME, SpanList
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.ttl_rules import rule_for

NOTHING_DELETED = LEAST_TIME - 1

DEVICES_BELOW = ".*.*"
"""A suffix for a path that matches all series of the devices below it, but not the path's own series."""


@dataclass(frozen=True, slots=True)
class Deletion:
    """The deletion of the points from `since` to `until`, both included, in all series that match `path`.

    Deletions are numbered in the order of the log. Each file and block records in `clean` the number of the last
    deletion that was applied to it. So a deletion affects only those whose `clean` is below its `number`.
    """

    number: int
    path: str
    until: int
    since: int = LEAST_TIME
    buckets: Buckets | None = None
    """The buckets whose devices the deletion affects, or None for all.

    Other shards of a database have deletions of their own.
    """
    exceptions: frozenset[str] = frozenset()
    """The devices, and the patterns with `**`, that the deletion spares because they have a longer TTL.

    Only a deletion whose path ends in `DEVICES_BELOW` has exceptions.
    """
    listed: SpanList | None = None
    """If this is set, only the points in these time ranges are deleted. All of them lie from `since` to `until`.

    The series of a device that lose the same rows have consecutive deletions, which share one list.
    """

    @property
    def spans(self) -> SpanList:
        """The deleted time ranges. Call this only for a deletion that `hides_in` some file or block."""
        return SpanList.of([(self.since, self.until)]) if self.listed is None else self.listed

    def has_times(self, times: Times) -> Mask:
        """Return a mask of the timestamps that lie in the deleted time ranges."""
        if self.listed is None:
            return (times >= self.since) & (times <= self.until)
        return are_listed(times, self.listed)

    @property
    def target(self) -> Target:
        return Target(self.path, self.buckets, self.exceptions)

    def spares(self, device: str) -> bool:
        """True if a device keeps its points even if it matches the path."""
        return not is_in(device, self.buckets) or bool(self.exceptions and rule_for(device, self.exceptions))

    def hides_in(self, clean: int, first: int, last: int) -> bool:
        """Return True if this deletion may hide points in a file with timestamps from `first` to `last`.

        `clean` is the number of the last deletion that was applied to the file.
        """
        is_near = clean < self.number and self.since <= last and first <= self.until
        return is_near and (self.listed is None or self.listed.meets(first, last))

    def is_expiry(self, expiry_times: Container[int]) -> bool:
        """Tell whether this deletion seems to come from a TTL, which will repeat it with a later end.

        `expiry_times` are the timestamps up to which the database's TTLs have deleted points
        (`DeviceExpiry.all_times`). Only the time range is compared, so a DELETE with the same range counts, too.
        """
        return self.since == LEAST_TIME and self.until in expiry_times and self.listed is None

    def covers(self, other: Deletion) -> bool:
        """Return True if this deletion includes every timestamp, bucket and device of `other`.

        Paths are not compared. Exceptions are compared as texts, so `other` must list each of this deletion's. A
        deletion of listed time ranges covers no other.
        """
        if self.listed is not None:
            return False
        has_buckets = self.buckets is None or (other.buckets is not None and other.buckets <= self.buckets)
        has_devices = self.exceptions <= other.exceptions
        return has_buckets and has_devices and self.since <= other.since and other.until <= self.until


class DeletionList:
    """The deletions of a group. Changed by one thread, under the store's lock."""

    def __init__(self, deletions: Iterable[Deletion] = ()) -> None:
        self._by_prefix: dict[tuple[str, ...], list[tuple[Pattern, Deletion]]] = {}
        """The deletions, keyed by the nodes before their first wildcard.

        So a series finds its deletions by the prefixes of its own path.
        """
        self._by_parent: dict[tuple[str, ...], set[tuple[str, ...]]] = {}
        """The keys of `_by_prefix`, by all their nodes but the last. So a device finds the deletions of its series."""
        self._count = 0
        self.last = 0
        for deletion in deletions:
            self.add(deletion)

    def add(self, deletion: Deletion, pattern: Pattern | None = None) -> None:
        """Add the newest deletion, and drop the older deletions of the same path that it includes.

        `pattern` is its path, if the caller has already parsed that.
        """
        self.last = max(self.last, deletion.number)
        pattern = pattern or Pattern.parse(deletion.path)
        prefix = fixed_nodes(pattern)
        self._by_parent.setdefault(prefix[:-1], set()).add(prefix)
        near = self._by_prefix.setdefault(prefix, [])
        self._count -= len(near)
        near[:] = [(own, each) for own, each in near if each.path != deletion.path or not deletion.covers(each)]
        near.append((pattern, deletion))
        self._count += len(near)

    def __len__(self) -> int:
        return self._count

    def for_series(self, path: str) -> tuple[Deletion, ...]:
        nodes, device = nodes_of(path), split_series(path)[0]
        near = (pair for level in range(len(nodes) + 1) for pair in self._by_prefix.get(nodes[:level], ()))
        return tuple([each for pattern, each in near if pattern.matches_nodes(nodes) and not each.spares(device)])

    def for_devices(self, database: str, devices: Collection[str]) -> tuple[Deletion, ...]:
        """Return the deletions that may affect these devices of a database, and perhaps others, sorted by number.

        One statement may leave a deletion for each device of a fleet. A read of a few devices does not visit them all.
        """
        prefixes: Collection[tuple[str, ...]] = self._by_prefix.keys()
        if len(devices) < len(prefixes):
            paths = list(map(nodes_of, devices))
            above = {nodes[:level] for nodes in paths for level in range(len(nodes) + 1)}
            prefixes = above.union(*(self._by_parent.get(nodes, ()) for nodes in paths))
        top = nodes_of(database)
        near = (pair for prefix in prefixes for pair in self._by_prefix.get(prefix, ()))
        found = [deletion for pattern, deletion in near if pattern.may_match_below(top)]
        return tuple(sorted(found, key=lambda deletion: deletion.number))

    def all(self) -> tuple[Deletion, ...]:
        """All deletions, sorted by number."""
        found = [deletion for near in self._by_prefix.values() for _, deletion in near]
        return tuple(sorted(found, key=lambda deletion: deletion.number))


def kept_times(deletions: Sequence[Deletion], clean: int, first: int, last: int) -> SpanList:
    """Return the time ranges that the deletions leave in a file or block. They are right only from `first` to `last`.

    `clean` is the number of the last deletion that was already applied to the file or block. Series with the same
    deleted times share the result.
    """
    gone = [each.spans for each in deletions if each.hides_in(clean, first, last)]
    return _gaps_of(*gone) if gone else EVERY_TIME


def leaves_times(deletions: Sequence[Deletion], clean: int, first: int, last: int) -> bool:
    """Tell whether the deletions after the number `clean` leave any time from `first` to `last`."""
    return kept_times(deletions, clean, first, last).meets(first, last)


_gaps_of = lru_cache(16)(gaps_of)


def times_within(times: Times, spans: Sequence[Span]) -> Mask | None:
    """Return a mask of the timestamps that lie in one of the spans, or None if all lie in the first span."""
    if not spans:
        return np.zeros(len(times), np.bool_)
    if not len(times) or (spans[0][0] <= times.min() and times.max() <= spans[0][1]):
        return None
    begins, ends = np.array(spans, TIME).T
    at = np.searchsorted(begins, times, "right") - 1
    found: Mask = (at >= 0) & (times <= ends[at])
    return found


def concerns(deletion: Deletion, database: str) -> bool:
    """True if a deletion may affect a database."""
    return Pattern.parse(deletion.path).may_match_below(nodes_of(database))


def without_deleted(rows: DeviceRows, clean: int, deletions: Iterable[Deletion]) -> DeviceRows:
    """Return the rows without the points that `deletions` remove, and without rows that lose all their values.

    Deletions up to the number `clean` were applied before, and are skipped.
    """
    later = [deletion for deletion in deletions if deletion.number > clean]
    if not later or not len(rows):
        return rows
    gone: list[tuple[str | None, int, Mask]] = []
    first, last = int(rows.times.min()), int(rows.times.max())
    names = {WILDCARD, *(name for name, _ in rows.columns)}
    masks: dict[tuple[SpanList, bytes], tuple[int, Mask] | None] = {}
    for deletion in later:
        if not deletion.hides_in(clean, first, last):
            continue
        for affected, measurement in affected_devices(rows.devices, deletion.target):
            if measurement not in names:
                continue
            if (key := (deletion.spans, affected.tobytes())) not in masks:
                masks[key] = _deleted_rows(rows, affected, deletion)
            if (mask := masks[key]) is not None:
                gone.append((None if measurement == WILDCARD else measurement, *mask))
    return without_cells(rows, gone).with_values() if gone else rows


def _deleted_rows(rows: DeviceRows, devices: Positions, deletion: Deletion) -> tuple[int, Mask] | None:
    """Find the rows of some devices at the times of a deletion, or return None if there are none.

    The result is a first row, and a mask over the rows from there on.
    """
    begin, end = int(devices[0]), int(devices[-1]) + 1
    low, high = rows.bounds(begin)[0], rows.bounds(end - 1)[1]
    is_gone = deletion.has_times(rows.times[low:high])
    if len(devices) < end - begin:
        is_gone &= np.isin(np.arange(begin, end), devices).repeat(rows.counts[begin:end])
    return (low, is_gone) if is_gone.any() else None


def without_cells(rows: DeviceRows, gone: Sequence[tuple[str | None, int, Mask]]) -> DeviceRows:
    """Return the rows without the values that `gone` marks. All rows stay, even those left without a value.

    Each item of `gone` has a measurement (None for all), a first row, and a mask over the rows from there on.
    """
    if isinstance(rows.columns, SparseColumns):
        return replace(rows, columns=rows.columns.without(gone))
    columns = dict(rows.columns)
    by_name: dict[str | None, list[tuple[int, Mask]]] = {}
    for name, low, is_gone in gone:
        by_name.setdefault(name, []).append((low, is_gone))
    for key, column in rows.columns.items():
        if own := [*by_name.get(None, ()), *by_name.get(key[0], ())]:
            valid = np.ones(len(rows), np.bool_) if column.valid is None else column.valid.copy()
            for low, is_gone in own:
                valid[low : low + len(is_gone)] &= ~is_gone
            columns[key] = Column(column.values, valid)
    return replace(rows, columns=columns)

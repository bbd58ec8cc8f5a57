"""Deletions, which are kept until a flush or compaction has dropped the deleted points."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import groupby

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.blocks import DeviceRows
from iotdb_cluster.storage.columns.frames import Column, Mask
from iotdb_cluster.storage.columns.sparse import SparseColumns
from iotdb_cluster.storage.columns.values import TIME, Times
from iotdb_cluster.types.buckets import BUCKETS, Buckets, bucket_of, is_in
from iotdb_cluster.types.paths import WILDCARD, nodes_of, split_series
from iotdb_cluster.types.patterns import BELOW, Pattern
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import rule_for

NOTHING_DELETED = LEAST_TIME - 1

DEVICES_BELOW = ".*.*"
"""After a path, it matches all series of the devices below that path, but not the path's own series."""

Span = tuple[int, int]
"""A first and a last time, both included."""


@dataclass(frozen=True, slots=True)
class Deletion:
    """Deletes the points from `since` to `until`, both included, of all series that match `path`.

    It affects only files whose `clean` is below `number`. Other files were written without the deleted points.
    """

    number: int
    path: str
    until: int
    since: int = LEAST_TIME
    buckets: Buckets | None = None
    """It affects only the devices of these buckets. Other parts of a spread database have deletions of their own."""
    exceptions: frozenset[str] = frozenset()
    """It spares these devices, and those below these patterns with `**`. They have a longer time to live.

    Only a path that ends in `DEVICES_BELOW` has any. They need `Feature.DELETION_EXCEPTIONS`.
    """

    def spares(self, device: str) -> bool:
        """True if a device keeps its points even if it matches the path."""
        return not is_in(device, self.buckets) or bool(self.exceptions and rule_for(device, self.exceptions))

    def hides_in(self, clean: int, first: int, last: int) -> bool:
        """True if a file with this `clean`, and with times from `first` to `last`, may contain deleted points."""
        return clean < self.number and self.since <= last and first <= self.until

    def covers(self, other: "Deletion") -> bool:
        """True if it deletes every time, bucket and device that the other one deletes."""
        has_buckets = self.buckets is None or (other.buckets is not None and other.buckets <= self.buckets)
        has_devices = self.exceptions <= other.exceptions
        return has_buckets and has_devices and self.since <= other.since and other.until <= self.until


class DeletionList:
    """The deletions of a group. Changed by one thread, under the store's lock."""

    def __init__(self, deletions: Iterable[Deletion] = ()) -> None:
        self._exact: dict[str, list[Deletion]] = {}
        self._patterns: list[tuple[Pattern, Deletion]] = []
        self.last = 0
        for deletion in deletions:
            self.add(deletion)

    def add(self, deletion: Deletion) -> None:
        """Add the newest deletion, and drop those that it makes redundant."""
        self.last = max(self.last, deletion.number)
        pattern = Pattern.parse(deletion.path)
        same = self._exact.setdefault(deletion.path, []) if not pattern.has_wildcard else None
        if same is None:
            self._patterns = [(p, d) for p, d in self._patterns if d.path != deletion.path or not deletion.covers(d)]
            self._patterns.append((pattern, deletion))
        else:
            same[:] = [d for d in same if not deletion.covers(d)]
            same.append(deletion)

    def __len__(self) -> int:
        return len(self._patterns) + sum(map(len, self._exact.values()))

    def for_series(self, path: str) -> tuple[Deletion, ...]:
        found = [deletion for pattern, deletion in self._patterns if pattern.matches(path)]
        if self._exact:
            nodes = nodes_of(path)
            for level in range(1, len(nodes) + 1):
                found.extend(self._exact.get(".".join(nodes[:level]), ()))
        return tuple([deletion for deletion in found if not deletion.spares(split_series(path)[0])])

    def all(self) -> tuple[Deletion, ...]:
        """All deletions, sorted by number."""
        found = [deletion for _, deletion in self._patterns]
        for deletions in self._exact.values():
            found.extend(deletions)
        return tuple(sorted(found, key=lambda deletion: deletion.number))


def spans_left(
    deletions: Sequence[Deletion], clean: int | None, first: int = LEAST_TIME, last: int = GREATEST_TIME
) -> list[Span]:
    """The times from `first` to `last` that no deletion removes from a source with this `clean`.

    `clean` is None for a source to which all deletions were applied.
    """
    gone = () if clean is None else ((d.since, d.until) for d in deletions if d.number > clean)
    return spans_without(gone, first, last)


def spans_without(gone: Iterable[Span], first: int = LEAST_TIME, last: int = GREATEST_TIME) -> list[Span]:
    """The times from `first` to `last` outside of all given spans, as ascending spans."""
    left: list[Span] = []
    for since, until in sorted(gone):
        if since > first and first <= last:
            left.append((first, min(since - 1, last)))
        first = max(first, until + 1)
    if first <= last:
        left.append((first, last))
    return left


def times_within(times: Times, spans: Sequence[Span]) -> Mask | None:
    """True for each time that is in one of the spans; None if all times are in the first one."""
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
    """Apply the deletions whose number is above `clean` to rows."""
    later = [deletion for deletion in deletions if deletion.number > clean]
    if not later or not len(rows):
        return rows
    gone: list[tuple[str | None, int, Mask]] = []
    first, last = int(rows.times.min()), int(rows.times.max())
    for deletion in later:
        if not deletion.hides_in(clean, first, last):
            continue
        for begin, end, measurement in matching_devices(rows.devices, Pattern.parse(deletion.path)):
            low, high = rows.bounds(begin)[0], rows.bounds(end - 1)[1]
            times = rows.times[low:high]
            is_gone = (times >= deletion.since) & (times <= deletion.until)
            if deletion.buckets is not None:
                is_gone &= are_in(rows.devices, deletion.buckets)[begin:end].repeat(rows.counts[begin:end])
            if deletion.exceptions:
                is_gone &= ~are_excepted(rows.devices, deletion.exceptions)[begin:end].repeat(rows.counts[begin:end])
            if is_gone.any():
                gone.append((None if measurement == WILDCARD else measurement, low, is_gone))
    return without_cells(rows, gone).with_values() if gone else rows


def without_cells(rows: DeviceRows, gone: Sequence[tuple[str | None, int, Mask]]) -> DeviceRows:
    """Remove values: of a measurement, or of all for None, in the rows that a mask marks from some row on.

    All rows stay, even those without a value.
    """
    if isinstance(rows.columns, SparseColumns):
        return replace(rows, columns=rows.columns.without(gone))
    columns = dict(rows.columns)
    for key, column in rows.columns.items():
        if own := [(low, is_gone) for name, low, is_gone in gone if name in (None, key[0])]:
            valid = np.ones(len(rows), np.bool_) if column.valid is None else column.valid.copy()
            for low, is_gone in own:
                valid[low : low + len(is_gone)] &= ~is_gone
            columns[key] = Column(column.values, valid)
    return replace(rows, columns=columns)


@lru_cache(64)
def buckets_of(devices: tuple[str, ...]) -> NDArray[np.uint8]:
    """The bucket of each device. Most files of a database have the same devices."""
    return np.array([bucket_of(device) for device in devices], np.uint8)


def are_in(devices: tuple[str, ...], buckets: Buckets) -> Mask:
    return np.array([bucket in buckets for bucket in range(BUCKETS)])[buckets_of(devices)]


def are_excepted(devices: Sequence[str], exceptions: frozenset[str]) -> Mask:
    """True for each of the sorted devices that is among the exceptions of a deletion."""
    if len(devices) < len(exceptions):
        return np.array([bool(rule_for(device, exceptions)) for device in devices], np.bool_)
    is_excepted = np.zeros(len(devices), np.bool_)
    for rule in exceptions:
        above = rule.removesuffix(BELOW)
        low, high = _range_at(devices, rule) if above == rule else _range_below(devices, above)
        is_excepted[low:high] = True
    return is_excepted


def allows_binary_search(pattern: Pattern) -> bool:
    """True if a binary search finds the devices that match a pattern, so that none has to be tested."""
    return not Pattern.parse(pattern.path.removesuffix(DEVICES_BELOW)).has_wildcard


def matching_devices(devices: Sequence[str], pattern: Pattern) -> Iterator[tuple[int, int, str]]:
    """Ranges of sorted devices that match a pattern, each with the matching measurement or `WILDCARD`."""
    if not allows_binary_search(pattern):
        found = ((at, pattern.measurement_of(nodes_of(device))) for at, device in enumerate(devices))
        for measurement, run in groupby(found, key=lambda pair: pair[1]):
            if measurement is not None:
                places = [at for at, _ in run]
                yield places[0], places[-1] + 1, measurement
        return
    path = pattern.path.removesuffix(DEVICES_BELOW)
    ranges = []
    if path == pattern.path:
        # The path may name a series, a device, or a node above devices.
        device, measurement = split_series(path)
        ranges.append((_range_at(devices, device), measurement))
        ranges.append((_range_at(devices, path), WILDCARD))
    ranges.append((_range_below(devices, path), WILDCARD))
    for (low, high), matched in ranges:
        if low < high:
            yield low, high, matched


def _range_at(devices: Sequence[str], path: str) -> tuple[int, int]:
    return bisect_left(devices, path), bisect_right(devices, path)


def _range_below(devices: Sequence[str], path: str) -> tuple[int, int]:
    # "/" is the character after ".".
    return bisect_left(devices, f"{path}."), bisect_left(devices, f"{path}/")

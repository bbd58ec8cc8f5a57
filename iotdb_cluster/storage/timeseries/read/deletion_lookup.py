"""Finds the deletions that overlap the row ranges (parts) of a source, without a loop over deletions or parts.

Deletions with the same devices share a *device set*. One table lists the sets of each device, and another one the
deletions of each set. So the size is a sum, not a product: few patterns match a device, however often they are deleted.
Likewise, a list of time ranges is stored once, however many series share it.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.time_lists import bounds_of
from iotdb_cluster.columns.values import Times
from iotdb_cluster.storage.timeseries.memory.affected_devices import Target, affected_devices
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FIRST, LAST, NO_PARTS, Source, searched
from iotdb_cluster.types.paths import WILDCARD
from iotdb_cluster.types.span_lists import EVERY_TIME, SpanList
from iotdb_cluster.types.spans import Span

ALL_MEASUREMENTS = 0
"""The position of `WILDCARD` in `DeletionLookup.measurements`."""

_NO_LIST = 0
"""The number of the list that has all times, and so stands for a deletion of everything from `since` to `until`."""

PAIRS_AT_ONCE = 1 << 18
"""The approximate number of pairs of a part and a deletion that are compared in one step, to limit the memory."""


class Hits(NamedTuple):
    """The pairs of a part (a device's run of rows) and a deletion that affects it, as parallel arrays."""

    places: Positions
    """For each pair, the position of its part in the table of parts."""
    since: Times
    until: Times
    measurements: Positions
    """The position of the deleted measurement in `DeletionLookup.measurements`."""
    numbers: Positions
    lists: Positions
    """The number of the list that says which of the times from `since` to `until` are deleted."""

    def where(self, kept: Mask | Positions) -> Hits:
        return Hits(*(column[kept] for column in self))

    def cover(self, first: int | Times, last: int | Times) -> Mask:
        """Return a mask of the pairs whose deletion has all times from `first` to `last`."""
        return (self.since <= first) & (self.until >= last) & (self.lists == _NO_LIST)

    @property
    def times_key(self) -> bytes:
        """Bytes that are equal for `Hits` of one lookup that delete the same times from the same parts."""
        return np.array([self.places, self.since, self.until, self.lists]).tobytes()


class _TimeLists:
    """Numbered lists of time ranges, laid end to end so that one step searches many of them."""

    def __init__(self, lists: Sequence[SpanList]) -> None:
        self._lists = lists
        self._firsts, self._lasts = map(np.copy, bounds_of(SpanList(b"".join([each.packed for each in lists]))))
        self._starts = np.append(0, np.cumsum(list(map(len, lists))))

    def digests(self, numbers: Positions) -> bytes:
        return b"".join([self._lists[number].digest for number in numbers.tolist()]) if numbers.any() else b""

    def narrowed(self, hits: Hits, first: Times, last: Times) -> Hits:
        """Narrow each pair to the listed ranges that overlap its times from `first` to `last`.

        A pair is dropped if there is no such range, and needs its list no longer if there is only one.
        """
        low, high = self._places(hits.lists, first, last)
        is_met = low < high
        hits, low, high = hits.where(is_met), low[is_met], high[is_met]
        return hits._replace(
            since=np.maximum(hits.since, self._firsts[low]),
            until=np.minimum(hits.until, self._lasts[high - 1]),
            lists=np.where(high - low == 1, _NO_LIST, hits.lists),
        )

    def expanded(self, hits: Hits) -> Hits:
        low, high = self._places(hits.lists, hits.since, hits.until)
        hits, own = hits.where(np.arange(len(low)).repeat(high - low)), ranges(low, high - low)
        return hits._replace(
            since=np.maximum(hits.since, self._firsts[own]),
            until=np.minimum(hits.until, self._lasts[own]),
            lists=np.full(len(own), _NO_LIST),
        )

    def _places(self, numbers: Positions, first: Times, last: Times) -> tuple[Positions, Positions]:
        """Return where the ranges of each list that overlap its times from `first` to `last` begin and end."""
        begins, ends = self._starts[numbers], self._starts[numbers + 1]
        return searched(self._lasts, begins, ends, first, "left"), searched(self._firsts, begins, ends, last, "right")


class DeletionLookup:
    """An index of the deletions that affect some sorted devices. It never changes, so readers share it."""

    def __init__(self, devices: tuple[str, ...], deletions: Sequence[Deletion]) -> None:
        places = {WILDCARD: ALL_MEASUREMENTS}
        numbers_of_sets: dict[bytes, int] = {}
        """The number of each device set, keyed by the positions of its devices."""
        numbers_of_lists = {EVERY_TIME: _NO_LIST}
        rows: list[tuple[int, int, int, int, int, int]] = []
        for target, alike in _by_target(deletions).items():
            for affected, measurement in affected_devices(devices, target):
                place = places.setdefault(measurement, len(places))
                device_set = numbers_of_sets.setdefault(affected.tobytes(), len(numbers_of_sets))
                for each in alike:
                    spans = EVERY_TIME if each.listed is None else each.listed
                    listed = numbers_of_lists.setdefault(spans, len(numbers_of_lists))
                    rows.append((device_set, each.number, each.since, each.until, place, listed))
        self.measurements = tuple(places)
        table = np.array(sorted(rows), np.int64).reshape(-1, 6)
        self._last_number = int(table[:, 1].max()) if len(table) else None
        self._sets, self._numbers, self._since, self._until, self._measurements, self._lists = table.T.copy()
        """Parallel arrays with an entry for each deletion and each set of its devices, sorted by set."""
        self._time_lists = _TimeLists(list(numbers_of_lists))
        self._set_count = len(numbers_of_sets)
        members = [np.frombuffer(positions, np.intp) for positions in numbers_of_sets]
        self._sets_of_devices, self._device_bounds = _sets_by_device(members, len(devices))

    def has_any_between(self, first: int, last: int) -> bool:
        return self._last_number is not None and bool(((self._since <= last) & (self._until >= first)).any())

    def hits(self, source: Source, parts: Positions) -> Iterator[Hits]:
        """Yield the deletions that affect these row ranges (`parts`) of a file or block, usually as a single `Hits`.

        Only each range's timestamps from `FIRST` to `LAST` count.
        """
        return self.hits_after(source.clean, source.min_time, source.max_time, parts)

    def hits_of_devices(self, clean: int, first: int, last: int, devices: Positions) -> Iterator[Hits]:
        """Yield the deletions after the number `clean` that affect these devices between `first` and `last`."""
        parts = np.zeros((len(devices), NO_PARTS.shape[1]), np.int64)
        parts[:, DEVICE] = devices
        parts[:, FIRST], parts[:, LAST] = first, last
        return self.hits_after(clean, first, last, parts)

    def single_measurements(self, batches: Iterable[Hits]) -> set[str]:
        """Return the measurements that these `Hits` delete by name. Deletions of all measurements do not count."""
        numbers = {number for hits in batches for number in np.unique(hits.measurements).tolist()}
        return {self.measurements[number] for number in numbers - {ALL_MEASUREMENTS}}

    def hits_after(self, clean: int, first: int, last: int, parts: Positions) -> Iterator[Hits]:
        """Yield the deletions with a number above `clean` that affect these row ranges (`parts`).

        All the ranges must lie within the timestamps from `first` to `last`.
        """
        if self._last_number is None or self._last_number <= clean or not len(parts):
            return
        is_in_span = (self._since <= last) & (self._until >= first)
        (entries,) = (is_in_span & (self._numbers > clean)).nonzero()
        if not len(entries):
            return
        of_set = np.bincount(self._sets[entries], minlength=self._set_count)
        part_of, sets = self._sets_of(parts[:, DEVICE])
        begins, counts = (of_set.cumsum() - of_set)[sets], of_set[sets]
        step = max(1, PAIRS_AT_ONCE // int(of_set.max()))
        for low, high in pairwise([*range(0, len(sets), step), len(sets)]):
            places = part_of[low:high].repeat(counts[low:high])
            own = entries[ranges(begins[low:high], counts[low:high])]
            is_met = (self._since[own] <= parts[places, LAST]) & (self._until[own] >= parts[places, FIRST])
            if is_met.any():
                own = own[is_met]
                columns = self._since, self._until, self._measurements, self._numbers, self._lists
                hits = Hits(places[is_met], *(column[own] for column in columns))
                if hits.lists.any():
                    hits = self._time_lists.narrowed(hits, parts[hits.places, FIRST], parts[hits.places, LAST])
                if len(hits.places):
                    yield hits

    def single_ranges(self, hits: Hits) -> Hits:
        """Return the same deletions with a pair for each deleted time range, so that no pair refers to a list.

        The result may be far longer. So call this once for all measurements whose `Hits` have the same `times_key`.
        """
        return self._time_lists.expanded(hits) if hits.lists.any() else hits

    def spans_of(self, hits: Hits) -> set[Span]:
        """Return the different time ranges that the pairs delete."""
        keys = zip(hits.since.tolist(), hits.until.tolist(), hits.lists.tolist(), strict=True)
        different = np.array(list({key: at for at, key in enumerate(keys)}.values()), np.intp)
        single = self.single_ranges(hits.where(different))
        return set(zip(single.since.tolist(), single.until.tolist(), strict=True))

    def effect_of(self, hits: Hits) -> bytes:
        """Return bytes that say which times and measurements the pairs delete, and mean the same in any lookup."""
        names = list(map(self.measurements.__getitem__, hits.measurements.tolist()))
        times = np.array([hits.places, hits.since, hits.until]).tobytes()
        return times + self._time_lists.digests(hits.lists) + repr(names).encode()

    def _sets_of(self, devices: Positions) -> tuple[Positions, Positions]:
        """Find the device sets to which each of `devices` belongs. A device set is the devices that a deletion affects.

        Returns two parallel arrays with an item for each membership: the position in `devices`, and the number of the
        set.
        """
        begins = self._device_bounds[devices]
        counts = self._device_bounds[devices + 1] - begins
        return np.arange(len(devices)).repeat(counts), self._sets_of_devices[ranges(begins, counts)]


def deletion_lookup(devices: tuple[str, ...], deletions: tuple[Deletion, ...]) -> DeletionLookup:
    """Return the `DeletionLookup` for these devices and deletions.

    Clients repeat their queries far more often than they delete, so the last results are cached.
    """
    return _cached_lookup(devices, deletions) if deletions else _NO_DELETIONS


def _by_target(deletions: Sequence[Deletion]) -> dict[Target, list[Deletion]]:
    groups: dict[Target, list[Deletion]] = {}
    for deletion in deletions:
        groups.setdefault(deletion.target, []).append(deletion)
    return groups


def _sets_by_device(members: Sequence[Positions], device_count: int) -> tuple[Positions, Positions]:
    """Invert `members`, which has the devices of each device set, and return the set numbers and their bounds.

    The numbers of the sets that contain device i lie from `bounds[i]` up to `bounds[i + 1]`.
    """
    devices = np.concatenate([np.empty(0, np.intp), *members])
    sets = np.arange(len(members)).repeat(np.array(list(map(len, members)), np.intp))
    bounds = np.append(0, np.bincount(devices, minlength=device_count).cumsum())
    return sets[np.argsort(devices, kind="stable")], bounds


_cached_lookup = lru_cache(16)(DeletionLookup)
_NO_DELETIONS = DeletionLookup((), ())

"""Finds the deletions that overlap the row ranges (parts) of a source, without a loop over deletions or parts.

Deletions with the same devices share a *device set*. One table lists the sets of each device, and another one the
deletions of each set. So the size is a sum, not a product: few patterns match a device, however often they are deleted.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.frames import Mask, ranges
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.storage.timeseries.memory.affected_devices import Target, affected_devices
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FIRST, LAST, NO_PARTS, Source
from iotdb_cluster.types.paths import WILDCARD

ALL_MEASUREMENTS = 0
"""The position of `WILDCARD` in `DeletionLookup.measurements`."""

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

    def where(self, is_kept: Mask) -> Hits:
        return Hits(*(column[is_kept] for column in self))


class DeletionLookup:
    """An index of the deletions that affect some sorted devices. It never changes, so readers share it."""

    def __init__(self, devices: tuple[str, ...], deletions: Sequence[Deletion]) -> None:
        places = {WILDCARD: ALL_MEASUREMENTS}
        numbers_of_sets: dict[bytes, int] = {}
        """The number of each device set, keyed by the positions of its devices."""
        rows: list[tuple[int, int, int, int, int]] = []
        listed: list[Positions] = []
        for target, alike in _by_target(deletions).items():
            for affected, measurement in affected_devices(devices, target):
                place = places.setdefault(measurement, len(places))
                device_set = numbers_of_sets.setdefault(affected.tobytes(), len(numbers_of_sets))
                for each in alike:
                    if each.listed is None:
                        rows.append((device_set, each.number, each.since, each.until, place))
                    else:
                        listed.append(np.stack(np.broadcast_arrays(device_set, each.number, *each.bounds(), place), 1))
        self.measurements = tuple(places)
        table = np.concatenate([np.array(rows, np.int64).reshape(-1, 5), *listed])
        table = table[np.lexsort(table.T[::-1])]
        self._last_number = int(table[:, 1].max()) if len(table) else None
        self._sets, self._numbers, self._since, self._until, self._measurements = table.T.copy()
        """Parallel arrays with an entry for each deleted time range and each set of its devices, sorted by set."""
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
                yield Hits(
                    places[is_met], self._since[own], self._until[own], self._measurements[own], self._numbers[own]
                )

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

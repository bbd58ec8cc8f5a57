"""Finds the deletions that meet the parts of a source, without a loop over deletions or parts.

Devices that the same deletions match form a *class*. Each class lists its deletions once, so the table stays small
whether a deletion names one device or all.
"""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.frames import Mask, ranges
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.memory.device_masks import Target, affected_devices
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FIRST, LAST, Source
from iotdb_cluster.types.paths import WILDCARD

ALL_MEASUREMENTS = 0
"""The position of `WILDCARD` in `DeletionLookup.measurements`."""

PAIRS_AT_ONCE = 1 << 18
"""About so many pairs of a part and a deletion are compared in one step. That limits the memory."""


class Hits(NamedTuple):
    """Pairs of a part and a deletion that has its device and some of its times."""

    places: Positions
    """The position of the part."""
    since: Times
    until: Times
    measurements: Positions
    """The position of the deleted measurement in `DeletionLookup.measurements`."""


class DeletionLookup:
    """The deletions of some sorted devices. It never changes, so readers share it."""

    def __init__(self, devices: tuple[str, ...], deletions: Sequence[Deletion]) -> None:
        places = {WILDCARD: ALL_MEASUREMENTS}
        division = _Division(len(devices))
        rows: list[tuple[int, int, int, int]] = []
        counts: list[int] = []
        for target, alike in _by_target(deletions).items():
            for is_affected, measurement in affected_devices(devices, target):
                place = places.setdefault(measurement, len(places))
                division.add(is_affected)
                rows += [(each.number, each.since, each.until, place) for each in alike]
                counts.append(len(alike))
        self.measurements = tuple(places)
        self._last_number = max([row[0] for row in rows], default=None)
        self._class_of, classes, targets = division.classes()
        self._class_count = int(self._class_of.max(initial=0)) + 1
        sizes = np.array(counts, np.int64)
        self._classes = classes.repeat(sizes[targets])
        """With the four arrays below, it has an entry for each class and each of its deletions, sorted by class."""
        table = np.array(rows, np.int64).reshape(-1, 4)[ranges((sizes.cumsum() - sizes)[targets], sizes[targets])]
        self._numbers, self._since, self._until, self._measurements = table.T.copy()

    def hits(self, source: Source, parts: Positions) -> Iterator[Hits]:
        """The deletions that meet some parts of a source between their `FIRST` and `LAST`, usually in one batch."""
        if self._last_number is None or self._last_number <= source.clean or not len(parts):
            return
        is_in_span = (self._since <= source.max_time) & (self._until >= source.min_time)
        (entries,) = (is_in_span & (self._numbers > source.clean)).nonzero()
        if not len(entries):
            return
        of_class = np.bincount(self._classes[entries], minlength=self._class_count)
        classes = self._class_of[parts[:, DEVICE]]
        begins, counts = (of_class.cumsum() - of_class)[classes], of_class[classes]
        step = max(1, PAIRS_AT_ONCE // int(of_class.max()))
        for low, high in pairwise([*range(0, len(parts), step), len(parts)]):
            places = np.arange(low, high).repeat(counts[low:high])
            own = entries[ranges(begins[low:high], counts[low:high])]
            is_met = (self._since[own] <= parts[places, LAST]) & (self._until[own] >= parts[places, FIRST])
            if is_met.any():
                own = own[is_met]
                yield Hits(places[is_met], self._since[own], self._until[own], self._measurements[own])


def deletion_lookup(devices: tuple[str, ...], deletions: tuple[Deletion, ...]) -> DeletionLookup:
    """Clients repeat their queries far more often than they delete, so the last results are kept."""
    return _cached_lookup(devices, deletions) if deletions else _NO_DELETIONS


def _by_target(deletions: Sequence[Deletion]) -> dict[Target, list[Deletion]]:
    groups: dict[Target, list[Deletion]] = {}
    for deletion in deletions:
        groups.setdefault(deletion.target, []).append(deletion)
    return groups


class _Division:
    """Divides devices into classes, one mask after the other.

    The devices of a mask move from their old classes to new ones, each of which remembers the old one and the mask.
    So no table has a cell for each device and mask, of which there may be tens of thousands each.
    """

    def __init__(self, device_count: int) -> None:
        self._class_of = np.zeros(device_count, np.int64)
        self._count = 1
        """Class 0 has the devices of no mask."""
        self._parents = [np.zeros(1, np.int64)]
        """The old class of each class: first for class 0, then for those of each mask."""

    def add(self, mask: Mask) -> None:
        (places,) = mask.nonzero()
        parents, own = np.unique(self._class_of[places], return_inverse=True)
        self._class_of[places] = self._count + own
        self._count += len(parents)
        self._parents.append(parents)

    def classes(self) -> tuple[Positions, Positions, Positions]:
        """The final class of each device. Then for each pair of a class and one of its masks: both numbers, sorted."""
        parent_of = np.concatenate(self._parents)
        mask_of = np.arange(-1, len(self._parents) - 1).repeat(list(map(len, self._parents)))
        ancestors, class_of = np.unique(self._class_of, return_inverse=True)
        classes = np.arange(len(ancestors))
        pairs = [np.empty((2, 0), np.int64)]
        while (has_mask := ancestors > 0).any():
            classes, ancestors = classes[has_mask], ancestors[has_mask]
            pairs.append(np.array([classes, mask_of[ancestors]]))
            ancestors = parent_of[ancestors]
        classes, masks = np.concatenate(pairs, axis=1)
        order = np.lexsort((masks, classes))
        return class_of, classes[order], masks[order]


_cached_lookup = lru_cache(16)(DeletionLookup)
_NO_DELETIONS = DeletionLookup((), ())

"""Finds the parts (row ranges of one device in one row group or memory block) that overlap in time.

Overlapping parts of a device may hold different cells of the same row, or two values for the same point. A *band* is a
group of a wide device's measurements that is stored in files of its own, called *tiles*.
"""

from collections.abc import Sequence

import numpy as np

from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FIRST, LAST, SOURCE, searched

_NO_TILE = 0


def by_device(parts: Positions) -> tuple[Positions, Mask]:
    """Return the order that sorts row ranges (`parts`) by device and first timestamp, and a mask in that order.

    The mask is True for each range that overlaps in time with the next range of the same device.
    """
    order = np.lexsort((parts[:, FIRST], parts[:, DEVICE]))
    device, first, last = parts[order][:, (DEVICE, FIRST, LAST)].T
    is_overlapped = np.zeros(len(parts), np.bool_)
    is_overlapped[:-1] = (device[1:] == device[:-1]) & (first[1:] <= last[:-1])
    return order, is_overlapped


def overlaps_any(parts: Positions, others: Positions) -> Mask:
    """Return a mask of the row ranges in `parts` that overlap in time with a range of the same device in `others`."""
    if not len(others):
        return np.zeros(len(parts), np.bool_)
    both = np.concatenate((others, parts))
    # With ranks in place of times, a device and a time fit into one number, which sorts by the device first.
    times, ranks = np.unique(both[:, (FIRST, LAST)].ravel(), return_inverse=True)
    firsts, lasts = (both[:, (DEVICE,)] * len(times) + ranks.reshape(-1, 2)).T
    count = len(others)
    # Each other part that ends before a part has also begun before the end of that part.
    begun = np.sort(firsts[:count]).searchsorted(lasts[count:], "right")
    ended = np.sort(lasts[:count]).searchsorted(firsts[count:], "left")
    overlaps: Mask = begun > ended
    return overlaps


class Overlaps:
    """Finds the row ranges (parts) of a table that overlap in time with another range of the same device.

    `order` and `is_overlapped` are the result of `by_device`. The table's lowest `SOURCE` numbers stand for `files`,
    and the higher ones for memory blocks.
    """

    def __init__(self, parts: Positions, order: Positions, is_overlapped: Mask, files: Sequence[DataFile]) -> None:
        self._parts = parts
        self._order = order
        self._files = files
        self.has_tiles = any(file.is_tile for file in files)
        device, first, last = parts[order][:, (DEVICE, FIRST, LAST)].T
        (self._at,) = is_overlapped.nonzero()
        device_ends = device.searchsorted(device[self._at], "right")
        self._ends = searched(first, self._at, device_ends, last[self._at], "right")
        """For each part of `_at`, the position in `order` up to which the following parts overlap it."""

    def all_parts(self) -> Positions:
        """Return the positions in the table of all row ranges that overlap with another range of their device."""
        reach = np.zeros(len(self._order), np.int64)
        reach[self._at] = self._ends
        found: Positions = self._order[np.arange(len(reach)) < np.maximum.accumulate(reach)]
        return found

    def pairs(self) -> tuple[Positions, Positions]:
        """Return the pairs of overlapping row ranges that may have a point in common, as two arrays of positions.

        The first array has the older range of each pair, and the second the newer one. The second ascends, so the newer
        ranges of one row group or block stay together.
        """
        if self.has_tiles:
            one, other = self._pairs_beside_tiles()
        else:
            one, other = self._pairs_among(np.arange(len(self._at)), np.arange(len(self._order)))
        is_older = self._parts[one, SOURCE] < self._parts[other, SOURCE]
        older, newer = np.where(is_older, one, other), np.where(is_older, other, one)
        by_newer = np.argsort(newer)
        return older[by_newer], newer[by_newer]

    def _pairs_among(self, places: Positions, candidates: Positions) -> tuple[Positions, Positions]:
        """Pair some row ranges with each later range among `candidates` that overlaps them.

        `places` selects the first ranges from `_at`. `candidates` are ascending positions in `_order`. The result is
        two arrays of positions in the table.
        """
        at = self._at[places]
        begins = candidates.searchsorted(at, "right")
        counts = candidates.searchsorted(self._ends[places]) - begins
        return self._order[at.repeat(counts)], self._order[candidates[ranges(begins, counts)]]

    def _pairs_beside_tiles(self) -> tuple[Positions, Positions]:
        """Return the overlapping pairs of row ranges that may have a point in common, when some files are tiles.

        A tile is a file with few series over a long time, and a wide device is divided among tiles by groups of
        measurements (bands). So each of a device's bands overlaps in time with all others. But tiles of one version
        have no point in common, and neither have files whose ranges of measurement names lie apart.
        """
        versions = sorted({file.version for file in self._files if file.is_tile})
        numbers = {version: number for number, version in enumerate(versions, 1)}
        layers = np.array([*(numbers[file.version] if file.is_tile else _NO_TILE for file in self._files), _NO_TILE])
        sources = self._parts[self._order, SOURCE]
        layer_of = layers.take(sources, mode="clip")
        found = [
            self._pairs_among(places, np.flatnonzero((layer_of != layer) | (layer == _NO_TILE)))
            for layer, places in equal_numbers(layer_of[self._at])
        ]
        one, other = map(np.concatenate, zip(*found, strict=True))
        first, last = self._measurement_bounds()[np.minimum(self._parts[:, SOURCE], len(self._files))].T
        are_near = (first[one] <= last[other]) & (first[other] <= last[one])
        return one[are_near], other[are_near]

    def _measurement_bounds(self) -> Positions:
        """For each file, and then for memory: the ranks of its least and its greatest measurement."""
        known = [file.series for file in self._files if file.series is not None]
        names = sorted({name for series in known for name in (series.first_measurement, series.last_measurement)})
        ranks = {name: rank for rank, name in enumerate(names)}
        bounds = np.tile([0, len(names)], (len(self._files) + 1, 1))
        for number, file in enumerate(self._files):
            if file.series is not None:
                bounds[number] = ranks[file.series.first_measurement], ranks[file.series.last_measurement]
        return bounds

"""Keeps the column groups (bands) that a condition does not test out of its search for passing rows.

See docs/internals/reads.md, "Bands".

Otherwise all rows of a device would be merged from all its bands, although only a few may pass.
"""

from collections.abc import Callable

import numpy as np

from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.values import Times
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, LAST, NO_PARTS, SOURCE, Chunk
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader, part_keys
from iotdb_cluster.storage.timeseries.read.overlaps import Overlaps, by_device
from iotdb_cluster.storage.timeseries.read.row_filter import RowFilter, runs_of


class UntestedBands:
    """Divides row ranges (parts) into the `tested` ones, which decide whether a row passes, and the others.

    The others lie in files that hold only untested measurements of a wide device (bands). They only add values to the
    rows that pass.
    """

    def __init__(self, reader: DatabaseReader, parts: Positions, row_filter: RowFilter) -> None:
        self._reader = reader
        self.tested = parts
        self._untested = NO_PARTS
        self._overlapping_keys: Positions | None = None
        names = {name for name, _ in row_filter.keys}
        sources = [
            own[0, SOURCE]
            for file, own in reader.files(parts[reader.may_share_rows(parts)])
            if file.file.is_tile and names.isdisjoint(file.reader.index.columns)
        ]
        if sources:
            is_untested = np.isin(parts[:, SOURCE], sources)
            self._untested = parts[is_untested]
            self.tested = parts[~is_untested]
            overlaps = Overlaps(self.tested, *by_device(self.tested), files=())
            self._overlapping_keys = part_keys(self.tested[overlaps.all_parts()])

    def must_be_merged(self, parts: Positions) -> Mask:
        """Return a mask of the row ranges (`parts`) whose rows can only be tested after a merge with other ranges."""
        if self._overlapping_keys is None:
            return self._reader.may_share_rows(parts)
        return np.isin(part_keys(parts), self._overlapping_keys) | self._reader.is_covered(parts)

    def parts_beside(self, runs: Positions, check: Callable[[], None]) -> Positions:
        """Return the row ranges of the untested measurements, narrowed to the devices and timestamps of `runs`.

        `runs` is a table of the row ranges that have passed the condition, or may still pass it. A range whose points
        newer rows may replace stays in one piece, so it may also have rows at other timestamps.
        """
        if not len(self._untested) or not len(runs):
            return NO_PARTS
        reader = self._reader
        wanted = self._times_by_device(runs)
        is_near = [
            device in wanted and wanted[device].searchsorted(first) < wanted[device].searchsorted(last, "right")
            for device, first, last in self._untested[:, (DEVICE, FIRST, LAST)].tolist()
        ]
        near = reader.with_exact_rows(self._untested[is_near], check)
        # The search for replaced points needs a covered part in one piece.
        is_covered = reader.is_covered(near)
        found = [near[is_covered]]
        for chunk in reader.chunks(near[~is_covered]):
            check()
            found.append(runs_of(chunk, _rows_at(chunk, wanted)))
        return np.concatenate(found)

    def _times_by_device(self, runs: Positions) -> dict[int, Times]:
        arrays: dict[int, list[Times]] = {}
        for chunk in self._reader.chunks(runs):
            times = chunk.source.times(chunk.number)
            for device, places in equal_numbers(chunk.parts[:, DEVICE]):
                begins, ends = chunk.parts[places, BEGIN], chunk.parts[places, END]
                arrays.setdefault(device, []).append(times[ranges(begins, ends - begins)])
        return {device: np.sort(np.concatenate(own)) for device, own in arrays.items()}


def _rows_at(chunk: Chunk, wanted: dict[int, Times]) -> Positions:
    """Return the ascending rows in a chunk's row ranges whose timestamp is among those `wanted` for their device."""
    times = chunk.source.times(chunk.number)
    rows = []
    for device, begin, end in chunk.parts[:, (DEVICE, BEGIN, END)].tolist():
        own = times[begin:end]
        nearest = wanted[device].take(wanted[device].searchsorted(own), mode="clip")
        rows.append(begin + np.flatnonzero(nearest == own))
    return np.concatenate(rows)

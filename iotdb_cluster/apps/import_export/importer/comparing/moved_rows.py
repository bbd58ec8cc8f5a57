"""Finds free timestamps for the rows of an import that would overwrite each other, for `--keep-all`.

The rows of a file may come in any order, and need not fit into memory. So one pass saves all points, which are then
resolved in the order of time, as a collector's requests would be. The result is how far each row moves.

Files may overlap, as two exports of one log do. A row that an earlier file also has is a *copy*, and moves with its
original instead of taking a timestamp of its own. If the two have different columns, they must share at least one
column, and agree in all that they share.
"""

import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, pairwise, starmap
from pathlib import Path
from typing import IO, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.comparing.points import POINT, Names, Points, series_numbers
from iotdb_cluster.apps.import_export.importer.comparing.repeats import Example
from iotdb_cluster.apps.import_export.importer.parts import Progress, Source, SourcePart, all_parts
from iotdb_cluster.apps.import_export.importer.series.series_types import SeriesTypes
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, ignore_row
from iotdb_cluster.client.calls.device_calls import rows_in
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.collisions.finding import NO_ROWS, Keys, find_replaced, value_keys
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import Rule, resolve_with
from iotdb_cluster.collisions.sent_values import RowsWrite, SentValues
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.collisions.suspect_times import SuspectTimes
from iotdb_cluster.columns.numbering import Coded, hashes_of
from iotdb_cluster.columns.point_groups import point_groups
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import DECIMALS
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.precision import GREATEST_TIME, Precision
from iotdb_cluster.types.schema import DataType

REQUEST_POINTS = 100_000
_SAMPLES_OF_REQUEST = 100
_MEMORY_MAX_BYTES = 128 * MIB
_ROW_POINT = np.dtype([*POINT.descr, ("row", "i8")])
"""A point with the number of its row among those of all files."""


class Moves(NamedTuple):
    sources: Sequence[Source]
    """The files, with the new timestamps."""
    rows: int
    farthest: int
    stuck: Example | None = None
    """A point that finds no free timestamp. If there is one, the other fields mean nothing."""


class RowMover:
    """Moves the rows of some files. `session` is None if there is no cluster to compare with."""

    def __init__(self, names: Names, types: SeriesTypes, session: InternalSession | None, precision: Precision) -> None:
        self._names = names
        self._types = types
        self._session = session
        self._precision = precision

    def move(
        self,
        sources: Sequence[Source],
        suspects: SuspectTimes,
        directory: Path,
        on_progress: Callable[[Progress], None],
    ) -> Moves:
        """Find the moves, and mark the new timestamps in `suspects`. They are kept in a file in `directory`."""
        memory, rule = LatestValues(_MEMORY_MAX_BYTES), Rule(self._precision, moves=True, replaces=False)
        count = farthest = 0
        with tempfile.TemporaryFile(dir=directory) as file:
            runs, first_rows, directions = _saved_points(sources, file, on_progress)
            shifts = np.memmap(directory / "shifts", np.int32, "w+", shape=first_rows[-1])
            for points in _in_order_of_time(runs):
                distinct, copies, originals = _without_copies(points, first_rows)
                write = _PointsWrite(distinct, self._names)
                resolution = resolve_with(write, rule, memory, partial(self._fill, write))
                for row, series, *_ in resolution.refused:
                    return Moves(sources, 0, 0, Example(series, write.times.item(row)))
                resolution.remember()
                if resolution.times is not None:
                    shifts[write.numbers] = own = resolution.times - write.times
                    shifts[copies] = shifts[originals]
                    suspects.mark(resolution.times[own != 0])
                    count += int(np.count_nonzero(own))
                    farthest = max(farthest, int(own.max()))
        spans = zip(sources, pairwise(first_rows), directions, strict=True)
        moved = [_MovedSource(source, shifts[first:end][::direction]) for source, (first, end), direction in spans]
        return Moves(moved, count, farthest)

    def _fill(self, write: _PointsWrite, stored: StoredPoints) -> None:
        """Add the stored points, except those at the files' own timestamps. Only `--overwrite` decides about these."""
        for _, paths, first, last in stored.scans():
            given = {self._types.real_path(path): path for path in paths if path in self._types.existing}
            if not given or self._session is None:
                continue
            devices, measurements = (sorted(set(own)) for own in zip(*map(split_series, given), strict=True))
            for page in self._session.scan_pages(devices, measurements, first, last):
                for group in point_groups(rows_in(page)):
                    real = starmap(series_path, group.series)
                    series, times = Coded([given.get(path, path) for path in real], group.series_of), group.times
                    others = (~np.isin(hashes_of(series) + times, write.point_keys())).nonzero()[0]
                    stored.add(_no_devices(len(others)), series.take(others), times[others], group.values[others])


class _PointsWrite(RowsWrite):
    """Some rows of an import. A row of a table may span devices, so each measurement is a whole path."""

    __slots__ = ("_values", "numbers")

    def __init__(self, points: Points, names: Names) -> None:
        points = points[points["row"].argsort(kind="stable")]
        self.numbers, firsts, row_of = np.unique(points["row"], return_index=True, return_inverse=True)
        """The number of each row among those of all files."""
        super().__init__(_no_devices(len(firsts)), points["time"][firsts], points["rest_ns"][firsts].clip(0), 0)
        _, examples, series_of = np.unique(series_numbers(points), return_index=True, return_inverse=True)
        is_integer = ~np.isin(points["type"], [*DECIMALS, DataType.TEXT])
        values = np.where(is_integer, value_keys(points["value"]), points["value"])
        self._values = SentValues(row_of, Coded(list(map(names.series_of, points[examples])), series_of), values)

    def values_in(self, rows: Positions) -> SentValues:
        row_of, names, keys = self._values
        chosen = np.isin(row_of, rows).nonzero()[0]
        return SentValues(row_of[chosen], names.take(chosen), keys[chosen])

    def point_keys(self) -> NDArray[np.int64]:
        return hashes_of(self._values.names) + self.times[self._values.rows]


def _without_copies(points: Points, first_rows: Sequence[int]) -> tuple[Points, Positions, Positions]:
    """Return the points with each copy joined to its original, the numbers of the copies, and those of the originals.

    Equal rows within one file are events of their own, as in `on`, `off`, `on`. So the second of them is a copy only if
    an earlier file has two, too. `first_rows` has the number of each file's first row.
    """
    if np.ptp(np.searchsorted(first_rows, points["row"], "right")) == 0:
        return points, NO_ROWS, NO_ROWS
    numbers, row_of = np.unique(points["row"], return_inverse=True)
    files = np.searchsorted(first_rows, numbers, "right")
    cells = _mixed(series_numbers(points))
    for part in (points["time"], points["rest_ns"].clip(0), points["value"]):
        cells = _mixed(cells + part)
    contents = np.zeros(len(numbers), np.int64)
    np.add.at(contents, row_of, cells)
    _, occurrences = _first_of_equal_rows(contents, files)
    equal_rows, _ = _first_of_equal_rows(contents, occurrences)

    is_kept = equal_rows[row_of] == row_of
    points, row_of = points[is_kept], row_of[is_kept]
    originals = _with_other_columns(equal_rows, files, row_of, series_numbers(points), cells[is_kept])
    points["row"] = numbers[originals[row_of]]
    is_copy = originals != np.arange(len(numbers))
    return points, numbers[is_copy], numbers[originals[is_copy]]


def _with_other_columns(
    equal_rows: Positions, files: Positions, row_of: Positions, series: Keys, cells: Keys
) -> Positions:
    """Return the original of each row, also if the two have different columns. A row that is no copy is its own.

    `equal_rows` has the originals with the same columns, and `files` the file of each row. The other arguments have an
    item for each point of these originals. A cell stands for the series, the time and the value of a point.
    """
    order, has_next = find_replaced(cells)
    is_shared = has_next & (np.diff(files[row_of[order]], append=0) != 0)
    if not is_shared.any():
        return equal_rows
    chosen = np.isin(row_of, row_of[np.isin(cells, cells[order[is_shared]])])
    cells_of: dict[int, dict[int, int]] = {}
    for row, number, cell in np.column_stack([row_of, series, cells])[chosen].tolist():
        cells_of.setdefault(row, {})[number] = cell

    originals, file_of = np.arange(len(files)), files.tolist()
    # A file has each original only once, itself or as a copy.
    taken = set(zip(file_of, equal_rows.tolist(), strict=True))
    rows_with: dict[int, list[int]] = {}
    for row, own in sorted(cells_of.items()):
        candidates = sorted([rows_with.get(cell, []) for cell in own.values()], key=len)
        for other in chain.from_iterable(candidates):
            if (file_of[row], other) not in taken and (own | cells_of[other]).items() >= own.items():
                originals[row] = other
                taken.add((file_of[row], other))
                cells_of[other] |= own
                break
        else:
            for cell in own.values():
                rows_with.setdefault(cell, []).append(row)
    joined: Positions = originals[equal_rows]
    return joined


def _first_of_equal_rows(contents: Keys, groups: Positions) -> tuple[Positions, Positions]:
    """Return for each row the first one with the same content and group, and the number of such rows before it."""
    order, has_next = find_replaced(contents, groups)
    places = np.arange(len(order))
    begins = np.maximum.accumulate(np.where(np.roll(has_next, 1), 0, places))
    place_of = order.argsort()
    return order[begins][place_of], (places - begins)[place_of]


def _mixed(keys: Keys) -> Keys:
    """Return the hash SplitMix64 of each key. Sums of these hashes tell sets of keys apart."""
    bits = keys.view(np.uint64)
    bits = (bits ^ bits >> 30) * np.uint64(0xBF58476D1CE4E5B9)
    bits = (bits ^ bits >> 27) * np.uint64(0x94D049BB133111EB)
    return (bits ^ bits >> 31).view(np.int64)


def _no_devices(count: int) -> Coded[str]:
    return Coded([""], np.zeros(count, np.intp))


def _saved_points(
    sources: Sequence[Source], file: IO[bytes], on_progress: Callable[[Progress], None]
) -> tuple[list[Points], list[int], list[int]]:
    """Save the points of each part of the files, sorted by time, and return views of these runs.

    Also return the number of each file's first row, followed by the number of all rows, and each file's direction. That
    is -1 if its newest rows come first. Its rows are then numbered backwards, so that the latest event moves last.
    """
    ends, first_rows, rows = [0], [0], 0
    first_points, directions = [0], []
    total, before = sum(source.size for source in sources), 0
    for source in sources:
        rises = falls = 0
        for part, done, _ in all_parts([source], ignore_row):
            given = part.points()
            points = np.empty(len(given), _ROW_POINT)
            points[list(POINT.names or ())], points["row"] = given, rows + part.rows_of_points()
            file.write(points[points["time"].argsort(kind="stable")].tobytes())
            ends.append(ends[-1] + len(points))
            times = points["time"][points["row"].argsort(kind="stable")]
            rises += int(np.count_nonzero(times[1:] > times[:-1]))
            falls += int(np.count_nonzero(times[1:] < times[:-1]))
            rows += part.row_count
            on_progress(Progress(before + done, total))
        first_rows.append(rows)
        first_points.append(ends[-1])
        directions.append(-1 if falls > 2 * rises + 1 else 1)
        before += source.size
    file.flush()
    saved = np.memmap(file, _ROW_POINT, "r+").view(np.ndarray)
    for (first, end), own_rows, direction in zip(pairwise(first_points), pairwise(first_rows), directions, strict=True):
        if direction < 0:
            numbers = saved["row"][first:end]
            np.subtract(sum(own_rows) - 1, numbers, out=numbers)
    return [saved[first:end] for first, end in pairwise(ends) if first < end], first_rows, directions


def _in_order_of_time(runs: Sequence[Points]) -> Iterator[Points]:
    """Merge sorted runs into ascending time ranges of about `REQUEST_POINTS` points."""
    step = max(1, REQUEST_POINTS // _SAMPLES_OF_REQUEST)
    samples = np.sort(np.concatenate([run["time"][::step] for run in runs]))
    lasts = np.append(np.unique(samples[_SAMPLES_OF_REQUEST::_SAMPLES_OF_REQUEST]), GREATEST_TIME)
    bounds = np.array([[0, *run["time"].searchsorted(lasts, "right")] for run in runs])
    for firsts, ends in pairwise(bounds.T):
        if parts := [runs[run][firsts[run] : ends[run]] for run in (firsts < ends).nonzero()[0].tolist()]:
            yield np.concatenate(parts)


@dataclass(frozen=True, slots=True)
class _MovedSource:
    """A `Source` whose rows have moved. `shifts` has the distance of each, in the cluster's unit."""

    source: Source
    shifts: NDArray[np.int32]

    @property
    def size(self) -> int:
        return self.source.size

    def parts(self, on_bad: BadRow) -> Iterator[SourcePart]:
        first = 0
        for part in self.source.parts(on_bad):
            yield part.shifted(np.array(self.shifts[first : first + part.row_count], np.int64))
            first += part.row_count

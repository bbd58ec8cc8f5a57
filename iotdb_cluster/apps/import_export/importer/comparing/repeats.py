"""Counts the points of an import that a later one replaces, for its messages. `collisions` decides which are lost."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.import_export.importer.comparing.points import (
    OF_TABLE,
    Names,
    Points,
    last_points,
    series_numbers,
)
from iotdb_cluster.collisions.finding import find_collisions
from iotdb_cluster.collisions.suspect_times import SuspectTimes
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.precision import Precision


class Example(NamedTuple):
    """A point that a message names as an example."""

    series: str
    time: int

    def text(self, format_time: Callable[[int], str]) -> str:
        return f"{path_text(self.series)} at {format_time(self.time)}"


_NO_EXAMPLE = Example("", 0)


@dataclass(slots=True)
class Repeats:
    """Counts the points that a later point of the same import replaces, by cause."""

    points: int = 0
    rows: int = 0
    """An estimate of the table rows that lose a value, because the point that replaces it has another one.

    In each batch, only the measurement that loses the most values is counted.
    """
    row_example: Example = _NO_EXAMPLE
    rounded: int = 0
    """The number of points of line protocol that collide only because the cluster's unit shortens their timestamps."""
    rounded_example: Example = _NO_EXAMPLE
    finer_unit: Precision = Precision.US
    """The unit that would keep the points counted in `rounded` apart."""
    corrected: int = 0
    """The number of points of line protocol to which a later line with the very same timestamp gives another value."""
    corrected_example: Example = _NO_EXAMPLE

    @property
    def loses_values(self) -> bool:
        return bool(self.rows or self.rounded or self.corrected)

    def take(self, points: Points, replaced: int, names: Names) -> None:
        """Count some points that share their series and timestamp with others, of which `replaced` do not remain."""
        self.points += replaced
        corrects = np.zeros(len(points), np.bool_)
        pairs = find_collisions(series_numbers(points), points["time"], points["rest_ns"], points["value"], corrects)
        earlier, later = map(points.take, pairs)
        of_lines = (earlier["rest_ns"] != OF_TABLE) & (later["rest_ns"] != OF_TABLE)
        is_rounded = of_lines & (earlier["rest_ns"] != later["rest_ns"])
        if len(lost := earlier[of_lines & ~is_rounded]):
            if not self.corrected:
                self.corrected_example = Example(names.series_of(lost[0]), int(lost["time"][0]))
            self.corrected += len(lost)
        if len(lost := earlier[~of_lines]):
            if not self.rows:
                self.row_example = Example(names.series_of(lost[0]), int(lost["time"][0]))
            # A row has a point in each column, so count the column that loses most.
            self.rows += int(np.unique(lost["measurement"], return_counts=True)[1].max())
        if len(lost := earlier[is_rounded]):
            if not self.rounded:
                self.rounded_example = Example(names.series_of(lost[0]), int(lost["time"][0]))
            self.rounded += len(lost)
            if (lost["rest_ns"] // 1_000 == later["rest_ns"][is_rounded] // 1_000).any():
                self.finer_unit = Precision.NS


def count_repeats(batches: Iterable[Points], suspects: SuspectTimes, names: Names, directory: Path) -> Repeats:
    """Count the replaced points. `batches` has all points at suspect timestamps, and is read only if there are any."""
    repeats = Repeats()
    if suspects.has_marks:
        for _ in last_points(batches, suspects.points_max, directory, partial(repeats.take, names=names)):
            pass
    return repeats

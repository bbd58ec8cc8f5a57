"""Tells how much must be read for a series, without reading it."""

from dataclasses import dataclass

from iotdb_cluster.timeseries.memory.deletions import spans_left
from iotdb_cluster.timeseries.read.storage_group import SeriesView


@dataclass(frozen=True, slots=True)
class Extent:
    """`rows_in_files` counts all rows of each part of a file that must be read."""

    files: frozenset[str] = frozenset()
    rows_in_files: int = 0
    rows_in_memory: int = 0

    def with_more(self, other: "Extent") -> "Extent":
        """The sum of both. A file in both counts once."""
        return Extent(
            self.files | other.files,
            self.rows_in_files + other.rows_in_files,
            self.rows_in_memory + other.rows_in_memory,
        )


def extent_of(view: SeriesView, first: int, last: int) -> Extent:
    """How much a reader of this series must read between two times, both included."""
    files: set[str] = set()
    rows = 0
    for file, index in view.files:
        found = index.columns.get(view.measurement)
        if found is None or found[1] is not view.data_type:
            continue
        spans = spans_left(view.deletions, file.clean, first, last)
        parts = [
            part
            for part in index.parts_of(view.device)
            if any(part.max_time >= low and part.min_time <= high for low, high in spans)
        ]
        if parts:
            files.add(file.folder_path)
            rows += sum(part.rows for part in parts)
    in_memory = sum(len(memory.points().between(first, last)) for memory in view.memory)
    return Extent(frozenset(files), rows, in_memory)

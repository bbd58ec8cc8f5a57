"""Tells how much must be read for a series, without reading it."""

from dataclasses import dataclass

from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.series_reader import parts_between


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


def extent_of(view: SeriesView, access: FileAccess, first: int, last: int) -> Extent:
    """How much a reader of this series must read between two times, both included."""
    parts = {(each.reader.file.directory_path, each.part) for _, each, _, _ in parts_between(view, access, first, last)}
    in_memory = sum(len(memory.points(first, last)) for memory in view.memory)
    return Extent(frozenset(path for path, _ in parts), sum(part.rows for _, part in parts), in_memory)

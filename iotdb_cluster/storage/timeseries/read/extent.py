"""Tells how much must be read for a series, without reading it."""

from dataclasses import dataclass

from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.pieces import WholePart
from iotdb_cluster.storage.timeseries.read.series_segments import file_batches_of, file_segments

_EXACT_FILES = 512


@dataclass(frozen=True, slots=True)
class Extent:
    """The amount of data that a read of a series must process.

    `rows_in_files` counts all the device's rows in each row group that must be read, even those outside the time range.
    """

    files: frozenset[str] = frozenset()
    rows_in_files: int = 0
    rows_in_memory: int = 0

    def with_more(self, other: Extent) -> Extent:
        """Return the sum of this extent and another one. A file that is in both counts once."""
        return Extent(
            self.files | other.files,
            self.rows_in_files + other.rows_in_files,
            self.rows_in_memory + other.rows_in_memory,
        )


def extent_of(view: SeriesView, access: FileAccess, first: int, last: int) -> Extent:
    """Estimate how much a reader of this series must read between two timestamps, both included.

    Loading the indexes of years would take minutes. So after the first `_EXACT_FILES` files, only samples are examined,
    and each stands for the following files with similar measurements (the same `facts.kind`).
    """
    files: set[str] = set()
    rows = 0
    share_of_kinds: dict[int | None, float] = {}
    batches = file_batches_of(view, first, last)
    overlapping = {file.name: file for batch in batches for file in batch.files}
    for number, file in enumerate(overlapping.values()):
        if number < _EXACT_FILES or number % _EXACT_FILES == 0:
            share_of_kinds.clear()
        kind = None if file.facts is None else file.facts.kind
        if kind not in share_of_kinds:
            sources = (each.source for each in file_segments(view, access, file, (first, last)))
            parts = {each.part for each in sources if isinstance(each, WholePart)}
            share_of_kinds[kind] = sum([part.rows for part in parts]) / file.rows
        if share_of_kinds[kind]:
            files.add(file.directory_path)
            rows += round(share_of_kinds[kind] * file.rows)
    in_memory = sum(len(memory.points(first, last)) for memory in view.memory)
    return Extent(frozenset(files), rows, in_memory)

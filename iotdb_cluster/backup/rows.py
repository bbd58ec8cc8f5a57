"""The points of a database, from its data files: each once, after overwrites and deletions."""

from collections.abc import Iterable, Iterator, Sequence

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.timeseries.jobs.compaction import pieces_of
from iotdb_cluster.timeseries.memory.deletions import GREATEST_TIME, LEAST_TIME, Deletion
from iotdb_cluster.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.timeseries.parquet.manifest import SealedFile
from iotdb_cluster.timeseries.parquet.merging import merged
from iotdb_cluster.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.timeseries.parquet.reader import load_index
from iotdb_cluster.timeseries.settings import StoreSettings
from iotdb_cluster.types.disk import Disk


def overlapping(files: Iterable[SealedFile]) -> list[list[SealedFile]]:
    """Divide files into runs, by time, so that no file overlaps one of another run."""
    runs: list[list[SealedFile]] = []
    end = LEAST_TIME - 1
    for file in sorted(files, key=lambda file: file.min_time):
        if file.min_time > end:
            runs.append([])
        runs[-1].append(file)
        end = max(end, file.max_time)
    return runs


def final_rows(
    disk: Disk,
    folder: str,
    files: Sequence[SealedFile],
    deletions: Sequence[Deletion],
    span: tuple[int, int] = (LEAST_TIME, GREATEST_TIME),
) -> Iterator[DeviceRows]:
    """The rows of verified files within a span of time, sorted by device and time. Every column has a value."""
    opened = OpenedFiles(disk, folder, 0, FileHealth())
    sources = [(file, load_index(disk, folder, file)) for file in sorted(files, key=lambda file: file.version)]
    widest = len({name for _, index in sources for name in index.columns})
    pieces = [pieces_of(opened, source, deletions, span) for source in sources]
    for rows in merged(pieces, StoreSettings().rows_per_row_group_with(widest)):
        if len(kept := rows.with_values()):
            yield kept

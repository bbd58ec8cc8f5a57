"""The points of a database, from its data files: each once, after overwrites and deletions."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.timeseries.memory.deletions import GREATEST_TIME, LEAST_TIME, Deletion, without_deleted
from iotdb_cluster.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.timeseries.parquet.manifest import SealedFile
from iotdb_cluster.timeseries.parquet.merging import Piece, merged
from iotdb_cluster.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.timeseries.parquet.reader import FileAccess, FileReader, ReadCache, load_index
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
    access = FileAccess(OpenedFiles(disk, folder, 0, FileHealth()), ReadCache(0), ReadCache(0))
    oldest_first = sorted(files, key=lambda file: (file.version, file.name))
    readers = [FileReader(access, file, load_index(disk, folder, file)) for file in oldest_first]
    widest = len({name for reader in readers for name in reader.index.columns})

    def read(reader: FileReader, row_group: int) -> DeviceRows:
        rows = reader.rows(row_group, [(name, data_type) for name, (_, data_type) in reader.index.columns.items()])
        # An open file is mapped, and what was read of it would count as memory of this process.
        access.opened.forget(reader.file.folder_path)
        return without_deleted(
            rows.where((rows.times >= span[0]) & (rows.times <= span[1])), reader.file.clean, deletions
        )

    def pieces(reader: FileReader) -> Iterator[Piece]:
        for row_group in range(len(reader.index.row_groups)):
            _, first, last = reader.index.extent_of(row_group)
            if first <= span[1] and span[0] <= last:
                yield Piece(reader.index.first_key_of(row_group), partial(read, reader, row_group))

    for rows in merged(map(pieces, readers), StoreSettings().rows_per_row_group_with(widest)):
        if len(kept := rows.with_values()):
            yield kept

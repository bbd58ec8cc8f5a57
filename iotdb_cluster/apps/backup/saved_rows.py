"""Reads the series and points of a backup for a restore."""

from collections.abc import Container, Iterator, Sequence

from iotdb_cluster.apps.backup.archive import Archive
from iotdb_cluster.apps.backup.parts import BackupPart
from iotdb_cluster.apps.backup.rows import files_by_period, final_rows
from iotdb_cluster.apps.backup.saved_files import FILES
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.schema.tree import SeriesRun
from iotdb_cluster.types.spans import Span


def renamed_path(database: str, target: str, path: str) -> str:
    """Return `path` with its prefix `database` replaced by `target`."""
    return target + path[len(database) :]


def runs_in(parts: Sequence[BackupPart]) -> Iterator[SeriesRun]:
    """Yield the saved series of a database, for each data group in the order of their creation.

    They come as runs: a run is the same measurements for several devices. So one small run can stand for millions of
    series.
    """
    for part in parts:
        runs = [run for database in part.content.databases for run in database.runs]
        yield from sorted(runs, key=lambda run: run.created)


def files_within(part: BackupPart, span: Span) -> list[DataFile]:
    return [file for file in part.content.files if file.min_time <= span[1] and span[0] <= file.max_time]


def saved_rows(
    archive: Archive, parts: Sequence[BackupPart], span: Span, devices: Container[str] | None = None
) -> Iterator[DeviceRows]:
    """Yield the saved rows of all or some devices in a time range, with overwrites and deletions applied.

    Raises `Corruption`.
    """
    place = archive.place
    for part in parts:
        deletions = part.content.deletions
        widened = part.widened_series()
        for files in files_by_period(files_within(part, span)):
            with archive.files.reading(files):
                yield from final_rows(place.disk, FILES, files, deletions, widened, span, part.buckets, devices)

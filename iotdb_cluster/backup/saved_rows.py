"""Reads the series and points of a backup for a restore, and divides them into requests."""

from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import groupby, islice
from operator import itemgetter

from iotdb_cluster.backup.archive import FILES, Archive, path_of
from iotdb_cluster.backup.parts import Part
from iotdb_cluster.backup.rows import final_rows, overlapping
from iotdb_cluster.columns.blocks import DeviceRows, block_of
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.timeseries.memory.deletions import Span
from iotdb_cluster.timeseries.parquet.manifest import DataFile
from iotdb_cluster.timeseries.schema.tree import SeriesRun
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import Measurement

CALL_BYTES = 768 * 1024
"""Fits the least `frame_max_mb`."""
SERIES_PER_CALL = 1_000


def renamed_path(database: str, target: str, path: str) -> str:
    """A path in `database`, moved to the database `target`."""
    return target + path[len(database) :]


def runs_in(parts: Sequence[Part]) -> Iterator[SeriesRun]:
    """The series of each part in the order of their creation. A short run can stand for millions of series."""
    for part in parts:
        runs = [run for database in part.content.databases for run in database.runs]
        yield from sorted(runs, key=lambda run: run.created)


def files_within(part: Part, span: Span) -> list[DataFile]:
    return [file for file in part.content.files if file.min_time <= span[1] and span[0] <= file.max_time]


def saved_rows(
    archive: Archive, parts: Sequence[Part], span: Span, devices: Container[str] | None = None
) -> Iterator[DeviceRows]:
    """The final rows of all or some devices within a span of time. Raises `Corruption`."""
    place = archive.place
    for part in parts:
        for files in overlapping(files_within(part, span)):
            for file in files:
                archive.fetch(file)
            yield from final_rows(place.disk, FILES, files, part.content.deletions, span, part.buckets, devices)
            for file in files:
                place.release(path_of(file))


def series_calls(database: str, series: Iterable[tuple[str, Measurement]]) -> Iterator[list[bytes]]:
    """The plans that create the measurements of devices, a request's worth at a time."""
    left = iter(series)
    while some := list(islice(left, SERIES_PER_CALL)):
        yield [
            encode_plan(CreateSeriesPlan(database, (device,), tuple(measurement for _, measurement in own)))
            for device, own in groupby(some, itemgetter(0))
        ]


def block_calls(database: str, rows: DeviceRows) -> Iterator[tuple[DeviceRows, bytes]]:
    """Divide rows into pieces that each fit into a request. Each comes with its plan."""
    plan = encode_plan(BlockPlan(database, block_of(rows)))
    if len(plan) <= CALL_BYTES or len(rows) == 1:
        yield rows, plan
        return
    # Rows differ in size, so aim at nine tenths of a request.
    step = max(1, len(rows) * CALL_BYTES * 9 // (10 * len(plan)))
    for low in range(0, len(rows), step):
        yield from block_calls(database, rows.slice(low, min(low + step, len(rows))).with_values())

"""Reads the series and points of a backup for a restore, and divides them into requests."""

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby, islice
from operator import itemgetter

from iotdb_cluster.apps.backup.archive import Archive
from iotdb_cluster.apps.backup.parts import BackupPart
from iotdb_cluster.apps.backup.rows import files_by_period, final_rows
from iotdb_cluster.apps.backup.saved_files import FILES
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.columns.blocks import DeviceRows
from iotdb_cluster.storage.columns.sparse import SparseColumns
from iotdb_cluster.storage.columns.sparse_rows import block_in_form_of
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.schema.tree import SeriesRun
from iotdb_cluster.types.helpers.sizes import CALL_BYTES
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.widening import as_copy
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX

SERIES_PER_CALL = 1_000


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


def series_calls(database: str, series: Iterable[tuple[str, Measurement]]) -> Iterator[list[bytes]]:
    """Yield the encoded plans that create the given series, with up to `SERIES_PER_CALL` series in each list."""
    left = ((device, as_copy(measurement)) for device, measurement in series)
    while some := list(islice(left, SERIES_PER_CALL)):
        yield [
            encode_plan(CreateSeriesPlan(database, (device,), tuple(measurement for _, measurement in own)))
            for device, own in groupby(some, itemgetter(0))
        ]


def block_calls(database: str, rows: DeviceRows) -> Iterator[tuple[DeviceRows, bytes]]:
    """Divide rows into pieces that each fit into a request, and yield each piece with its encoded plan.

    A single row is divided only if it has more fields than a node accepts, so its plan may exceed `CALL_BYTES`.
    """
    if len(own := rows.columns) > ROW_FIELDS_MAX:
        keys = list(own)
        for low in range(0, len(keys), ROW_FIELDS_MAX):
            some = keys[low : low + ROW_FIELDS_MAX]
            columns = own.only(some) if isinstance(own, SparseColumns) else {key: own[key] for key in some}
            if (part := replace(rows, columns=columns)).points:
                yield from block_calls(database, part.with_values())
        return
    plan = encode_plan(BlockPlan(database, block_in_form_of(rows)))
    if len(plan) <= CALL_BYTES or len(rows) == 1:
        yield rows, plan
        return
    # Rows differ in size, so aim at nine tenths of a request.
    step = max(1, len(rows) * CALL_BYTES * 9 // (10 * len(plan)))
    for low in range(0, len(rows), step):
        yield from block_calls(database, rows.slice(low, min(low + step, len(rows))).with_values())

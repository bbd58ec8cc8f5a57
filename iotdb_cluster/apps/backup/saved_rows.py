"""Reads the series and points of a backup for a restore, and divides them into requests."""

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby, islice
from operator import itemgetter

import pyarrow as pa

from iotdb_cluster.apps.backup.archive import FILES, Archive, path_of
from iotdb_cluster.apps.backup.decoded_size import USUAL_BYTES, decoded_bytes
from iotdb_cluster.apps.backup.parts import Part
from iotdb_cluster.apps.backup.rows import final_rows, overlapping
from iotdb_cluster.errors import CommandRefused, Corruption, RequestError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.columns.blocks import DeviceRows, block_of
from iotdb_cluster.storage.timeseries.memory.deletions import Span
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.schema.tree import SeriesRun
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.sizes import CALL_BYTES, MIB
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.widening import as_copy

SERIES_PER_CALL = 1_000

_ERRORS_OF_WRONG_CONTENT = (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError)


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
        deletions = part.content.deletions
        widened = part.widened_series()
        for files in overlapping(files_within(part, span)):
            for file in files:
                archive.fetch(file)
            with _decoding(archive, files):
                _check_size(archive, files)
                yield from final_rows(place.disk, FILES, files, deletions, widened, span, part.buckets, devices)
            for file in files:
                place.release(path_of(file))


def _check_size(archive: Archive, files: Sequence[DataFile]) -> None:
    """Raise `CommandRefused` if overlapping files need too much memory. A row group of each is decoded at once."""
    limit_bytes, size = archive.decoded_max_mb * MIB, USUAL_BYTES
    for file in files:
        size += max(0, decoded_bytes(archive.place.disk.root / path_of(file), limit_bytes) - USUAL_BYTES)
        if size > limit_bytes:
            raise CommandRefused(
                f"{archive.place.name}/{path_of(file)} needs at least {size // MIB} MB of memory for its rows, but the "
                f"limit is {archive.decoded_max_mb} MB. If you trust this backup, raise it with --decoded-max-mb"
            )


@contextmanager
def _decoding(archive: Archive, files: Sequence[DataFile]) -> Iterator[None]:
    """The checksums of these files are right. But a backup may come from anywhere, so their content can be wrong."""
    where = f"{archive.place.name}/{path_of(files[0])}" + (" or a file that overlaps it" if len(files) > 1 else "")
    try:
        yield
    except MemoryError as error:
        raise CommandRefused(f"{where} cannot be decoded in the memory that this process may use") from error
    except (Corruption, RequestError, pa.ArrowException, OSError, *_ERRORS_OF_WRONG_CONTENT) as error:
        what = error.what if isinstance(error, Corruption) else str(error)
        way_out = "restore another generation with --at, or other databases with --database"
        raise Corruption(where, 0, f"it is not a valid data file ({what.partition(';')[0]})", way_out) from error


def series_calls(
    database: str, series: Iterable[tuple[str, Measurement]], cluster_format: int
) -> Iterator[list[bytes]]:
    """The plans that create the measurements of devices, a request's worth at a time."""
    can_widen = supports(cluster_format, Feature.WIDENED_SERIES)
    left = ((device, as_copy(measurement, target_can_widen=can_widen)) for device, measurement in series)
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

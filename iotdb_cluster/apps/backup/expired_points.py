"""Keeps published points after their time to live has deleted them in the cluster (`publish --keep-expired`).

A day can have expired in part: up to some hour, or only for some devices. So its new file has the expired rows of its
old file, and all rows that the cluster has now.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.apps.backup.day_files import TEXT_BYTES_IN_MEMORY, DayFormat
from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.apps.backup.rows import interleaved
from iotdb_cluster.columns.arrow_arrays import column_from_arrow
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.series_footer import DamagedFooter, SeriesFooter
from iotdb_cluster.types.ttl_rules import expired_for


def published_schema(place: Place, path: str) -> Any:
    with _opened(place, path) as file:
        return file.schema_arrow


def readable_schema(place: Place, paths: Iterable[str]) -> Any:
    """Return the schema of the first readable Parquet file among `paths`, or None.

    Damaged files are skipped without an error, because `publish` replaces them.
    """
    for path in paths:
        place.fetch(path)
        try:
            return pq.read_schema(place.disk.root / path)
        except pa.ArrowException, OSError:
            continue
        finally:
            place.release(path)
    return None


def rounded_measurements(place: Place, paths: Sequence[str], form: DayFormat) -> set[str]:
    """Return the measurements for which the published files have an integer that the new columns (`form`) would round.

    The integers of expired rows exist only in these files, so the cluster has not checked them. All files are checked
    before any is replaced, because the oldest file tells the next run which columns exist.
    """
    unchecked = {node for node, _ in form.integers_among_doubles(published_schema(place, paths[0]))}
    rounded: set[str] = set()
    for path in paths:
        if unchecked <= rounded:
            break
        with _opened(place, path) as file:
            columns = form.integers_among_doubles(file.schema_arrow)
            rounded.update(node for (node, _), name in columns.items() if _has_rounded(file, name))
        place.release(path)
    return rounded


def _has_rounded(file: Any, name: str) -> bool:
    tables = (file.read_row_group(number, [name]) for number in range(file.num_row_groups))
    return any(are_rounded(column_from_arrow(table[name], DataType.INT64)).any() for table in tables)


def with_expired_rows(
    tables: Iterable[Any], place: Place, path: str, expired: Mapping[str, int], form: DayFormat
) -> Iterator[Any]:
    """Merge the expired rows of the published file at `path` into the cluster's current rows of that day (`tables`).

    `expired` has the last expired timestamp, by device or pattern. Where both have a value, the cluster's value
    wins.
    """
    new_rows = (form.rows_of(table) for table in tables if len(table))
    for rows in interleaved([_expired_rows(place, path, expired, form), new_rows], form.rows_in_memory):
        yield from form.tables_of(rows)


def _expired_rows(place: Place, path: str, expired: Mapping[str, int], form: DayFormat) -> Iterator[DeviceRows]:
    with _opened(place, path) as file:
        form.footers.remember(SeriesFooter.of(file.metadata))
        for batch in _batches(file, form.rows_in_memory):
            rows = form.rows_of(pa.Table.from_batches([batch]))
            until = np.array([expired_for(device, expired) for device in rows.devices]).repeat(rows.counts)
            if len(kept := rows.where(rows.times <= until)):
                yield kept


def _batches(file: Any, most_rows: int) -> Iterator[Any]:
    """Read a published file in batches of bounded size. Up to release 0.9.0, its row groups had no limit in bytes."""
    for number in range(file.num_row_groups):
        group = file.metadata.row_group(number)
        fitting = group.num_rows * TEXT_BYTES_IN_MEMORY // max(1, group.total_byte_size)
        yield from file.iter_batches(max(1, min(most_rows, fitting)), row_groups=[number])


@contextmanager
def _opened(place: Place, path: str) -> Iterator[Any]:
    place.fetch(path)
    try:
        with pq.ParquetFile(place.disk.root / path) as file:
            yield file
    except (pa.ArrowException, OSError, KeyError, DamagedFooter) as error:
        raise CommandRefused(
            f"{place.name}/{path} may have expired points, but cannot be read ({error}). Replace it by a good copy, "
            "or delete it to give them up"
        ) from error

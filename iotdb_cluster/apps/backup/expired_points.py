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

from iotdb_cluster.apps.backup.day_files import DayFormat
from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.apps.backup.rows import interleaved
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.storage.columns.arrow_arrays import column_from_arrow
from iotdb_cluster.storage.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.storage.columns.widening import are_rounded
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.ttl_rules import expired_for


def published_schema(place: Place, path: str) -> Any:
    with _opened(place, path) as file:
        return file.schema_arrow


def widened_columns(place: Place, paths: Sequence[str], form: DayFormat) -> set[ColumnKey]:
    """The columns of some published files that can follow their widened series. `form` has only the live series.

    The cluster has not checked the integers that had expired. A column with one that would be rounded stays.
    """
    widened = set(form.outdated_columns(published_schema(place, paths[0])))
    for path in paths:
        if all(data_type is not DataType.INT64 for _, data_type in widened):
            break
        with _opened(place, path) as file:
            for key, name in form.outdated_columns(file.schema_arrow).items():
                if key[1] is DataType.INT64 and _has_rounded(file, name):
                    widened.discard(key)
        place.release(path)
    return widened


def _has_rounded(file: Any, name: str) -> bool:
    tables = (file.read_row_group(number, [name]) for number in range(file.num_row_groups))
    return any(are_rounded(column_from_arrow(table[name], DataType.INT64)).any() for table in tables)


def with_expired_rows(
    tables: Iterable[Any], place: Place, path: str, expired: Mapping[str, int], form: DayFormat
) -> Iterator[Any]:
    """Add the expired rows of a published file to the tables of its day. Where both have a value, the tables count."""
    new_rows = (form.rows_of(table) for table in tables if len(table))
    for rows in interleaved([_expired_rows(place, path, expired, form), new_rows], form.rows_in_memory):
        yield from form.tables_of(rows)


def _expired_rows(place: Place, path: str, expired: Mapping[str, int], form: DayFormat) -> Iterator[DeviceRows]:
    with _opened(place, path) as file:
        for batch in file.iter_batches(form.rows_in_memory):
            rows = form.rows_of(pa.Table.from_batches([batch]))
            until = np.array([expired_for(device, expired) for device in rows.devices]).repeat(rows.counts)
            if len(kept := rows.where(rows.times <= until)):
                yield kept


@contextmanager
def _opened(place: Place, path: str) -> Iterator[Any]:
    place.fetch(path)
    try:
        with pq.ParquetFile(place.disk.root / path) as file:
            yield file
    except (pa.ArrowException, OSError, KeyError) as error:
        raise CommandRefused(
            f"{place.name}/{path} may have expired points, but cannot be read ({error}). Replace it by a good copy, "
            "or delete it to give them up"
        ) from error

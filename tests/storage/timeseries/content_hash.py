"""One number for the content of a store, so that tests can compare stores."""

import hashlib
from collections.abc import Iterable

import numpy as np

from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.storage.timeseries.memory.deletions import NOTHING_DELETED
from iotdb_cluster.storage.timeseries.read.series_scan import SeriesScan
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.schema import TimeseriesSchema

_READ_TOGETHER = 100_000


def expired_until(store: GroupStore, database: str) -> int | None:
    expired = store._state.databases[database].expired
    return None if expired == NOTHING_DELETED else expired


def content_hash(store: GroupStore, databases: Iterable[str] | None = None) -> str:
    """A hash of series and points without deleted ones. It does not depend on how the points are spread over files."""
    total = hashlib.sha256()
    for database in store.schema.databases() if databases is None else sorted(databases):
        total.update(f"group {database} {expired_until(store, database)}\n".encode())
        for schema in store.schema.series(database):
            total.update(_described(schema) + _points_digest(store.reads.open_series(schema.path)))
    return total.hexdigest()


def series_hash(store: GroupStore, series: Iterable[TimeseriesSchema]) -> str:
    """Like `content_hash`, of some series."""
    parts = (_described(schema) + _points_digest(store.reads.open_series(schema.path)) for schema in series)
    return hashlib.sha256(b"".join(parts)).hexdigest()


def _described(schema: TimeseriesSchema) -> bytes:
    kinds = (int(schema.data_type), int(schema.encoding), int(schema.compression))
    return f"series {schema.path} {kinds} {schema.props}\n".encode()


def _points_digest(reader: SeriesScan) -> bytes:
    # Times and values have hashes of their own, so that the borders of batches do not matter.
    all_times, all_values = hashlib.sha256(), hashlib.sha256()
    while True:
        try:
            times, values = reader.next_batch(_READ_TOGETHER)
        except FileDamaged:
            reader.close()  # Otherwise the store would keep its files for good.
            raise
        if not len(times):
            return all_times.digest() + all_values.digest()
        all_times.update(np.ascontiguousarray(times).data)
        if values.dtype == object:
            all_values.update(b"".join(len(value).to_bytes(4, "big") + value for value in values))
        else:
            all_values.update(np.ascontiguousarray(values).view(np.uint8).data)


def indexed_files(store):
    """The files of a store with their indexes, by database and version."""
    return [(file, store.files.access.index_of(file)) for file in store.files.catalog.plain().files]

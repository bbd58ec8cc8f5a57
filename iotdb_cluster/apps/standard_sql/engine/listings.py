"""Shares the tables of a database among the connections of a user, because listing its devices is slow and large."""

from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.tables import ListedDatabase, Tables, tables_of
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.sizes import MIB

_DEVICE_BYTES = 400
_SERIES_BYTES = 1_000
"""These estimate the memory of a device, and of a series that similar devices share, with its column."""


class _Listing(NamedTuple):
    version: int
    tables: Tables


class ListingCache:
    """Has the newest listing for each user and database. Any thread may use it."""

    def __init__(self, max_bytes: int = 256 * MIB) -> None:
        self._listings: BoundedCache[tuple[str, str, str], _Listing] = BoundedCache(max_bytes)

    def tables(self, user: str, schema: str, database: str, reader: NodeReader) -> Tables:
        """The present tables. The version covers the user's grants, and the node is asked for it each time."""
        key, version = (user, schema, database), reader.schema_version(database)
        known = self._listings.get(key)
        if known is not None and known.version == version:
            return known.tables
        devices = reader.devices(database)
        tables = tables_of(schema, ListedDatabase(database, version), devices, reader.precision)
        # A grant that is revoked and given again brings its version back. So a listing must be of exactly that version.
        if reader.schema_version(database) == version:
            series_count = sum(map(len, {id(device.series): device.series for device in devices}.values()))
            size = _DEVICE_BYTES * (1 + len(devices)) + _SERIES_BYTES * series_count
            self._listings.put(key, _Listing(version, tables), size)
        return tables

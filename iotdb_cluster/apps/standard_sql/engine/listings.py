"""Caches the list of a database's tables for all connections of a user.

The tables are derived from the list of the database's devices, which is large and slow to fetch."""

from threading import Lock
from typing import NamedTuple
from weakref import WeakValueDictionary

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.tables import ListedDatabase, Tables, tables_of
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.relations import Relation

_DEVICE_BYTES = 400
_SERIES_BYTES = 1_000
"""The estimated memory of one series and its column in a cached list of tables.

Devices with the same series share this memory. `_DEVICE_BYTES` is the additional memory per device."""


class _Key(NamedTuple):
    user: str
    schema: str
    database: str


class _Listing(NamedTuple):
    version: int
    tables: Tables


class ListingCache:
    """A cache of the newest list of tables for each user and database. Any thread may use it."""

    def __init__(self, max_bytes: int = 256 * MIB) -> None:
        self._listings: BoundedCache[_Key, _Listing] = BoundedCache(max_bytes)
        self._rows: BoundedCache[str, tuple[Relation, pa.Table]] = BoundedCache(max_bytes)
        """The last version that was read of each table without time. Users get only the tables of their listings."""
        self._turns: WeakValueDictionary[_Key, Lock] = WeakValueDictionary()
        self._turns_lock = Lock()

    def tables(self, user: str, schema: str, database: str, reader: NodeReader) -> Tables:
        """Return the current tables of a database, listing its devices only if the cache has no list for the current
        schema version.

        The version also covers the user's grants, and is fetched from the node on each call.
        """
        key = _Key(user, schema, database)
        version = reader.schema_version(database)
        if (tables := self._known(key, version)) is not None:
            return tables
        # All panels of a dashboard notice a new version at once. One of them lists the devices, and the others wait.
        with self._turns_lock:
            turn = self._turns.setdefault(key, Lock())
        with reader.interruption.holding(turn):
            version = reader.schema_version(database)
            return self._known(key, version) or self._list(key, version, reader)

    def cached_tables(self, user: str, schema: str, database: str) -> Tables | None:
        """Return the tables that were listed last, without asking the node whether they are still current."""
        listing = self._listings.get(_Key(user, schema, database))
        return None if listing is None else listing.tables

    def stored_rows(self, reader: NodeReader, table: Relation) -> pa.Table:
        """Return the rows of a listed table without time, or those of a table that has just replaced it."""
        known, rows = self._rows.get(table.path) or (None, None)
        if known != table:
            known, rows = reader.stored_rows(table)
            self._rows.put(table.path, (known, rows), rows.nbytes)
        return rows

    def _known(self, key: _Key, version: int) -> Tables | None:
        known = self._listings.get(key)
        return known.tables if known is not None and known.version == version else None

    def _list(self, key: _Key, version: int, reader: NodeReader) -> Tables:
        _, schema, database = key
        devices = reader.devices(database)
        relations = reader.relations(database)
        tables = tables_of(schema, ListedDatabase(database, version), devices, reader.precision, relations)
        # A grant that is revoked and given again brings its version back. So a listing must be of exactly that version.
        if reader.schema_version(database) == version:
            series_count = sum(len(kind.series) for kind in devices.kinds)
            size = _DEVICE_BYTES * (1 + len(devices)) + _SERIES_BYTES * series_count
            size += sum(len(each.query) + _DEVICE_BYTES * (1 + len(each.columns)) for each in relations)
            self._listings.put(key, _Listing(version, tables), size)
        return tables

"""The table `all_series`, which describes the series of a database, so that queries can join facts about devices."""

import json
from functools import cached_property

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.engine.names import Named, Names
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumns, columns_of_schema
from iotdb_cluster.apps.standard_sql.engine.tables import ALL_SERIES, DEVICE, Table
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.paths import name_of, split_series, stored_path

_OWN_COLUMNS = DEVICE, "name", "type", "alias"

CELLS_MAX_COUNT = 25_000_000
"""The limit on series times keys. Even an empty cell takes four bytes, which DuckDB's memory limit does not count."""


class SeriesTable:
    """A table with a row for each series that the user may read, and a column for each key of a tag or attribute.

    Schema versions do not cover tags, so an object serves only one statement. It asks the nodes on first use.
    """

    name = ALL_SERIES

    def __init__(self, all_devices: Table, reader: NodeReader) -> None:
        self.schema_name = all_devices.schema_name
        self._all_devices = all_devices
        self._reader = reader

    @cached_property
    def schema(self) -> pa.Schema:
        return pa.schema([(name, pa.string()) for name in self._names.listed])

    @cached_property
    def named_columns(self) -> NamedColumns:
        return columns_of_schema(self.schema, self._names)

    @cached_property
    def rows(self) -> pa.Table:
        """All rows. If a series has a tag and an attribute with the same key, the column has the tag."""
        series = self._series
        if len(series) * len(self._keys) > CELLS_MAX_COUNT:
            raise PgError(
                SqlState.PROGRAM_LIMIT_EXCEEDED,
                f"{ALL_SERIES} would have {len(series):,} rows with {len(self._keys):,} keys of tags and attributes, "
                f"but its limit is {CELLS_MAX_COUNT:,} cells: use SHOW TIMESERIES in IoTDB's SQL, or fewer keys",
            )
        labels = [pc.coalesce(self._tags.column(key), self._attributes.column(key)) for key in self._keys]
        return pa.table([*series.select(_OWN_COLUMNS).columns, *labels], schema=self.schema)

    @cached_property
    def _names(self) -> Names:
        own = [Named(name, "series", is_permanent=True) for name in _OWN_COLUMNS]
        return Names([*own, *(Named(key, "tag") for key in self._keys)], fold=str.lower)

    @cached_property
    def _keys(self) -> list[str]:
        return sorted(self._tags.keys | self._attributes.keys)

    @cached_property
    def _tags(self) -> "_Labels":
        return _Labels(self._series["Tags"])

    @cached_property
    def _attributes(self) -> "_Labels":
        return _Labels(self._series["Attributes"])

    @cached_property
    def _series(self) -> pa.Table:
        """The own columns, and the labels as JSON. SHOW TIMESERIES also lists series that the user may only write."""
        shown = self._reader.series(self._all_devices.database.path)
        kinds, kind_of = self._all_devices.devices.kinds, self._all_devices.devices.kind_of.tolist()
        readable = {path: kinds[kind].series for path, kind in zip(self._all_devices.paths, kind_of, strict=True)}
        parts = [split_series(stored_path(path)) for path in shown["Timeseries"].to_pylist()]
        aliases = [alias and name_of(stored_path(alias)) for alias in shown["Alias"].to_pylist()]
        columns = {
            DEVICE: pa.array([device for device, _ in parts], pa.string()),
            "name": pa.array([name_of(measurement) for _, measurement in parts], pa.string()),
            "type": shown["DataType"],
            "alias": pa.array(aliases, pa.string()),
            "Tags": shown["Tags"],
            "Attributes": shown["Attributes"],
        }
        is_readable = [measurement in readable.get(device, ()) for device, measurement in parts]
        return pa.table(columns).filter(pa.array(is_readable, pa.bool_()))


class _Labels:
    """The tags or the attributes of some series, from a JSON object for each. Equal objects are parsed only once."""

    def __init__(self, objects: pa.ChunkedArray) -> None:
        encoded = objects.combine_chunks().dictionary_encode()
        self._object_of = encoded.indices
        self._objects: list[dict[str, str]] = list(map(json.loads, encoded.dictionary.to_pylist()))
        self.keys = {key for labels in self._objects for key in labels}

    def column(self, key: str) -> pa.Array:
        """Return the value of a key for each series, or null where a series lacks it."""
        return pa.array([labels.get(key) for labels in self._objects], pa.string()).take(self._object_of)

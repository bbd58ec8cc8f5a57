"""The table `all_series`, which describes the series of a database, so that queries can join facts about devices."""

import json
from collections.abc import Callable
from functools import cached_property

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.engine.names import Named, Names
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumns, columns_of_schema
from iotdb_cluster.apps.standard_sql.engine.tables import ALL_SERIES, DEVICE, Table
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.paths import name_of, split_series, stored_path

_OWN_COLUMNS = DEVICE, "name", "type", "alias"
_SERIES_PATH = r"^(?P<device>(?:[^`]|`[^`]*`)*)\.(?P<name>[^.`]+|(?:`[^`]*`)+)$"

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
        devices, measurements = _split(series["Timeseries"])
        own = devices, _names_of(measurements), series["DataType"], _names_of(series["Alias"])
        return pa.table([*own, *labels], schema=self.schema)

    @cached_property
    def _names(self) -> Names:
        own = [Named(name, "series", is_permanent=True) for name in _OWN_COLUMNS]
        return Names([*own, *(Named(key, "tag") for key in self._keys)], fold=str.lower)

    @cached_property
    def _keys(self) -> list[str]:
        return sorted(self._tags.keys | self._attributes.keys)

    @cached_property
    def _tags(self) -> _Labels:
        return _Labels(self._series["Tags"])

    @cached_property
    def _attributes(self) -> _Labels:
        return _Labels(self._series["Attributes"])

    @cached_property
    def _series(self) -> pa.Table:
        """The rows of SHOW TIMESERIES, without the series that the user may list but not read."""
        shown = self._reader.series(self._all_devices.database.path)
        kinds, kind_of = self._all_devices.devices.kinds, self._all_devices.devices.kind_of
        if len(shown) == np.array([len(kind.series) for kind in kinds], np.int64)[kind_of].sum():
            return shown
        readable = dict(zip(self._all_devices.paths, [kinds[kind].series for kind in kind_of.tolist()], strict=True))
        parts = [split_series(stored_path(path)) for path in shown["Timeseries"].to_pylist()]
        return shown.filter(pa.array([name in readable.get(device, ()) for device, name in parts], pa.bool_()))


def _split(paths: pa.ChunkedArray) -> tuple[pa.Array, pa.ChunkedArray]:
    """Split paths as SQL writes them into their devices in stored form, and their last levels as they are written."""
    parts = pc.extract_regex(paths, _SERIES_PATH)
    return _converted(pc.struct_field(parts, "device"), stored_path), pc.struct_field(parts, "name")


def _names_of(levels: pa.ChunkedArray) -> pa.Array:
    return _converted(levels, lambda level: name_of(stored_path(level)))


def _converted(texts: pa.ChunkedArray, convert: Callable[[str], str]) -> pa.Array:
    """Convert each distinct string once. Nulls stay."""
    encoded = texts.combine_chunks().dictionary_encode()
    return pa.array(map(convert, encoded.dictionary.to_pylist()), pa.string()).take(encoded.indices)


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

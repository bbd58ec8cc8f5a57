"""Maps the devices of a database to tables: one for each name directly below the database, and `all_devices`."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.column_types import (
    FAMILY_NAMES,
    SeriesType,
    column_type,
    family_of,
    stored_type,
)
from iotdb_cluster.apps.standard_sql.engine.device_list import DeviceList, TableKind, codes_of
from iotdb_cluster.apps.standard_sql.engine.names import Named, Names
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumns, columns_of_schema
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.columns.numbering import numbered, numbered_rows
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.paths import name_of, nodes_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.relations import Relation, RelationKind
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.tag_paths import measurement_and_keys

TIME = "time"
TIME_NS = "time_ns"
DEVICE = "device"
ALL_DEVICES = "all_devices"
ALL_SERIES = "all_series"

_GROUPINGS_MAX_COUNT = 16
_KINDS_IN_NAMES = {RelationKind.TABLE: "imported", RelationKind.VIEW: "view"}
"""The endings that tell these from a table of points with the same name, as in `machines__imported`."""


@dataclass(frozen=True, slots=True)
class Field:
    """A column with the values of one measurement, from those devices in which it has one of `series_types`."""

    name: str
    measurement: str
    series_types: frozenset[SeriesType]
    type: pa.DataType

    @property
    def stored_types(self) -> list[DataType]:
        return sorted({stored_type(each) for each in self.series_types})

    @property
    def has_integers(self) -> bool:
        return DataType.INT32 in self.series_types or DataType.INT64 in self.series_types

    def is_in(self, series: Mapping[str, SeriesType]) -> bool:
        """Tell whether a device with these series has values for the column."""
        return series.get(self.measurement) in self.series_types


class ListedDatabase(NamedTuple):
    path: str
    schema_version: int
    """The database's schema version from just before its devices were listed. If the schema has changed since then, the
    current version differs from this one."""


class Table:
    """An SQL table over a set of devices, with one row per device and timestamp.

    The columns are the time, the `keys` (tags and `device`) and the `fields` (measurements). If the table
    `needs_device` because its tags do not tell all devices apart, `device` follows the tags. Otherwise it comes last,
    and is left out if a tag or field has that name."""

    def __init__(
        self,
        schema_name: str,
        database: ListedDatabase,
        name: str,
        devices: DeviceList,
        precision: Precision,
        *,
        has_tags: bool,
        needs_device: bool,
    ) -> None:
        self.schema_name = schema_name
        self.database = database
        self.name = name
        self.devices = devices
        self.precision = precision
        self.version = object()
        """A token that represents this listing of the table in cache keys, without keeping the table alive."""
        self._groupings: BoundedCache[tuple[str, ...], Positions] = BoundedCache(_GROUPINGS_MAX_COUNT)
        self._has_tags = has_tags
        self._needs_device = needs_device

    @cached_property
    def names(self) -> Names:
        """The names of the columns, in their order."""
        times = [Named(name, "time", is_permanent=True) for name in self._time_columns]
        tags = [Named(key, "tag") for key in self._tag_keys]
        device = Named(DEVICE, "path", is_permanent=not self._has_tags)
        fields = [Named(name_of(measurement), FAMILY_NAMES[family]) for measurement, family in self._series_types]
        if self._needs_device:
            return Names([*times, *tags, device, *fields], fold=str.lower)
        is_taken = any(entry.spelling.lower() == DEVICE for entry in (*tags, *fields))
        return Names([*times, *tags, *fields, *([] if is_taken else [device])], fold=str.lower)

    @cached_property
    def keys(self) -> dict[str, pa.Array]:
        """The columns that depend only on the device: tags and `device`. Each has a value for each of `devices`."""
        names = [name for name in self.names.listed[len(self._time_columns) :] if name not in self.fields]
        return dict(zip(names, [*map(self.devices.tag, self._tag_keys), self.devices.paths], strict=False))

    @cached_property
    def fields(self) -> dict[str, Field]:
        names = self.names.listed[len(self._time_columns) + len(self._tag_keys) + self._needs_device :]
        return {
            name: Field(name, measurement, frozenset(series_types), column_type(series_types))
            for name, ((measurement, _), series_types) in zip(names, self._series_types.items(), strict=False)
        }

    @cached_property
    def mixed_measurements(self) -> frozenset[str]:
        """The measurements whose type differs between devices."""
        types = Counter(field.measurement for field in self.fields.values() for _ in field.series_types)
        return frozenset(measurement for measurement, number in types.items() if number > 1)

    @cached_property
    def divided_measurements(self) -> frozenset[str]:
        """The measurements that are split into several columns, such as one for numbers and one for strings."""
        fields = Counter(field.measurement for field in self.fields.values())
        return frozenset(measurement for measurement, number in fields.items() if number > 1)

    @cached_property
    def paths(self) -> tuple[str, ...]:
        return tuple(self.devices.paths.to_pylist())

    def groups_by(self, keys: tuple[str, ...]) -> Positions:
        """Return a group number for each device.

        The devices of a group agree in these key columns, and in the types of their series.
        """
        groups = self._groupings.get(keys)
        if groups is None:
            mixed = sorted(self.mixed_measurements)
            _, types = numbered([tuple(map(kind.series.get, mixed)) for kind in self.devices.kinds])
            _, groups = numbered_rows(types[self.devices.kind_of], *[codes_of(self.keys[name]) for name in keys])
            self._groupings.put(keys, groups)
        return groups

    @cached_property
    def schema(self) -> pa.Schema:
        types = self._time_columns | dict.fromkeys(self.keys, pa.string())
        types |= {name: field.type for name, field in self.fields.items()}
        return pa.schema([(name, types[name]) for name in self.names.listed])

    @cached_property
    def named_columns(self) -> NamedColumns:
        return columns_of_schema(self.schema, self.names)

    def column_named(self, written: str) -> str | None:
        """Return the table's own spelling of the column name that matches `written` regardless of case, or None."""
        return self._names.get(written.lower())

    def is_time(self, name: str | None) -> bool:
        return name in self._time_columns

    @cached_property
    def _names(self) -> dict[str, str]:
        return {name.lower(): name for name in self.schema.names}

    @cached_property
    def _tag_keys(self) -> list[str]:
        return sorted({key for kind in self.devices.kinds for key in kind.tag_keys}) if self._has_tags else []

    @cached_property
    def _series_types(self) -> dict[tuple[str, int], set[SeriesType]]:
        """The series types of each measurement column, keyed by the measurement and the number of its type family
        (numbers, text and so on)."""
        types: dict[tuple[str, int], set[SeriesType]] = defaultdict(set)
        for series in {id(kind.series): kind.series for kind in self.devices.kinds}.values():
            for measurement, series_type in series.items():
                types[measurement, family_of(series_type)].add(series_type)
        return dict(sorted(types.items()))

    @property
    def _time_columns(self) -> dict[str, pa.DataType]:
        if self.precision is Precision.NS:
            return {TIME: TIMESTAMPTZ, TIME_NS: pa.int64()}
        return {TIME: TIMESTAMPTZ}


class Tables(NamedTuple):
    """The tables of a database."""

    names: Names
    by_name: Mapping[str, Table]
    """The tables of points by the names that the catalog shows for them. `names` also has `all_series`."""
    relations: Mapping[str, Relation]
    """The tables without time and the views, by such names."""


def tables_of(
    schema_name: str, database: ListedDatabase, devices: DeviceList, precision: Precision, relations: Sequence[Relation]
) -> Tables:
    depth = len(nodes_of(database.path))
    samples, sample_of = devices.similar_below(depth)
    # Similar devices belong to the same table, and have the same tag keys there. So one of each set is looked at.
    kinds_by_table: dict[str, list[TableKind]] = defaultdict(list)
    table_of_sample: list[str | None] = [None] * len(samples)
    kind_of_sample = np.zeros(len(samples), np.int64)
    needs_device: set[str] = set()
    for sample, position in enumerate(samples.tolist()):
        nodes, kind = nodes_of(devices.path(position))[depth:], devices.kind(position)
        if not nodes:
            continue
        name, tag_keys = measurement_and_keys(nodes, kind.tag_keys)
        table_of_sample[sample] = name
        kind_of_sample[sample] = len(kinds_by_table[name])
        kinds_by_table[name].append(TableKind(kind.series, tag_keys))
        if len(tag_keys) < len(nodes) - 1:
            needs_device.add(name)
    table_names, table_numbers = numbered(table_of_sample)
    members = {table_names[number]: positions for number, positions in equal_numbers(table_numbers[sample_of])}

    all_devices = Table(schema_name, database, ALL_DEVICES, devices, precision, has_tags=False, needs_device=True)
    tables = {ALL_DEVICES: all_devices}
    spellings = sorted(kinds_by_table)
    permanent = [Named(name, "all", is_permanent=True) for name in (ALL_DEVICES, ALL_SERIES)]
    relations = sorted(relations, key=lambda relation: relation.name)
    stored = [Named(relation.name, _KINDS_IN_NAMES[relation.kind]) for relation in relations]
    names = Names([*permanent, *(Named(each, "table") for each in spellings), *stored], fold=str)
    first_stored = len(permanent) + len(spellings)
    for name, spelling in zip(names.listed[len(permanent) : first_stored], spellings, strict=True):
        positions, is_needed = members[spelling], spelling in needs_device
        own = devices.take(positions, kinds_by_table[spelling], kind_of_sample[sample_of[positions]])
        tables[name] = Table(schema_name, database, name, own, precision, has_tags=True, needs_device=is_needed)
    return Tables(names, tables, dict(zip(names.listed[first_stored:], relations, strict=True)))

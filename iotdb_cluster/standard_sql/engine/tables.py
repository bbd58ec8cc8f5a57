"""Maps the devices of a database to tables: one for each name directly below the database, and `all_devices`."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import count

import pyarrow as pa

from iotdb_cluster.standard_sql.engine.column_types import SeriesType, column_type, family_of
from iotdb_cluster.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.types.paths import name_of, nodes_of, split_series
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.tag_paths import split_keyed_name

TIME = "time"
TIME_NS = "time_ns"
DEVICE = "device"
ALL_DEVICES = "all_devices"


@dataclass(frozen=True, slots=True)
class Device:
    path: str
    series: Mapping[str, SeriesType]
    """The type of each measurement that the user may read. Similar devices share this mapping."""
    tag_keys: tuple[str, ...] = ()
    """The keys for the last names of the path."""


@dataclass(frozen=True, slots=True)
class Field:
    """A column with the values of one measurement, from those devices in which it has one of `series_types`."""

    name: str
    measurement: str
    series_types: frozenset[SeriesType]
    type: pa.DataType

    def is_in(self, series: Mapping[str, SeriesType]) -> bool:
        """True if a device with these series has values for the column."""
        return series.get(self.measurement) in self.series_types


class FreeNames:
    """Hands out names that differ in more than their case, because DuckDB ignores the case."""

    def __init__(self, taken: Iterable[str] = ()) -> None:
        self._taken = set(taken)

    def take(self, wanted: str) -> str:
        name, numbers = wanted, count(2)
        while name.lower() in self._taken:
            name = f"{wanted}_{next(numbers)}"
        self._taken.add(name.lower())
        return name


class Table:
    """A row is one device at one time. The columns are the time, then the `keys`, then the `fields`."""

    def __init__(
        self,
        schema_name: str,
        name: str,
        devices: Sequence[Device],
        precision: Precision,
        *,
        has_tags: bool,
        has_device: bool,
    ) -> None:
        self.schema_name = schema_name
        self.name = name
        self.devices = devices
        self.precision = precision
        self._has_tags = has_tags
        self._has_device = has_device

    @cached_property
    def keys(self) -> dict[str, pa.Array]:
        """The columns that depend only on the device: tags and `device`. Each has a value for each of `devices`."""
        names = FreeNames(self._time_columns)
        keys = {}
        if self._has_tags:
            tags = [_tags_of(device) for device in self.devices]
            for key in sorted({key for each in tags for key in each}):
                keys[names.take(key)] = pa.array([each.get(key) for each in tags], pa.string())
        if self._has_device:
            keys[names.take(DEVICE)] = pa.array([device.path for device in self.devices], pa.string())
        return keys

    @cached_property
    def fields(self) -> dict[str, Field]:
        types: dict[tuple[str, int], set[SeriesType]] = defaultdict(set)
        for series in {id(device.series): device.series for device in self.devices}.values():
            for measurement, series_type in series.items():
                types[measurement, family_of(series_type)].add(series_type)

        names = FreeNames([*self._time_columns, *map(str.lower, self.keys)])
        fields = {}
        for (measurement, _), series_types in sorted(types.items()):
            name = names.take(name_of(measurement))
            fields[name] = Field(name, measurement, frozenset(series_types), column_type(series_types))
        return fields

    @cached_property
    def mixed_measurements(self) -> frozenset[str]:
        """The measurements whose type differs between devices."""
        types = Counter(field.measurement for field in self.fields.values() for _ in field.series_types)
        return frozenset(measurement for measurement, number in types.items() if number > 1)

    @cached_property
    def devices_below(self) -> Counter[str]:
        """The number of devices directly below each path."""
        return Counter(split_series(device.path)[0] for device in self.devices)

    @cached_property
    def schema(self) -> pa.Schema:
        keys = [(name, pa.string()) for name in self.keys]
        fields = [(field.name, field.type) for field in self.fields.values()]
        return pa.schema([*self._time_columns.items(), *keys, *fields])

    def column_named(self, written: str) -> str | None:
        """The proper name of the column that a query means, in whatever case it wrote the name."""
        return self._names.get(written.lower())

    def is_time(self, name: str | None) -> bool:
        return name in self._time_columns

    @cached_property
    def _names(self) -> dict[str, str]:
        return {name.lower(): name for name in self.schema.names}

    @property
    def _time_columns(self) -> dict[str, pa.DataType]:
        if self.precision is Precision.NS:
            return {TIME: TIMESTAMPTZ, TIME_NS: pa.int64()}
        return {TIME: TIMESTAMPTZ}


def tables_of(schema_name: str, database: str, devices: Iterable[Device], precision: Precision) -> dict[str, Table]:
    """The tables of a database, by name."""
    depth = len(nodes_of(database))
    everything = sorted(devices, key=lambda device: device.path)
    members: dict[str, list[Device]] = defaultdict(list)
    needs_device: set[str] = set()
    for device in everything:
        nodes = nodes_of(device.path)[depth:]
        if not nodes:
            continue
        name, tag_keys = _table_and_keys(nodes, device.tag_keys)
        members[name].append(Device(device.path, device.series, tag_keys))
        if len(tag_keys) < len(nodes) - 1:
            needs_device.add(name)

    tables = {ALL_DEVICES: Table(schema_name, ALL_DEVICES, everything, precision, has_tags=False, has_device=True)}
    for wanted, own in sorted(members.items()):
        name = FreeNames([ALL_DEVICES, *members]).take(wanted) if wanted == ALL_DEVICES else wanted
        tables[name] = Table(schema_name, name, own, precision, has_tags=True, has_device=wanted in needs_device)
    return tables


def _table_and_keys(nodes: Sequence[str], tag_keys: tuple[str, ...]) -> tuple[str, tuple[str, ...]]:
    """The table and the tag keys of a device with these nodes below its database.

    If its plain path is taken, line protocol adds the keys or a backslash to the name of a measurement.
    """
    name = name_of(nodes[0])
    keyed = split_keyed_name(name, len(nodes) - 1)
    if keyed is not None and tag_keys in ((), keyed[1]):
        name, tag_keys = keyed
    return name.rstrip("\\") or name, tag_keys


def _tags_of(device: Device) -> dict[str, str]:
    nodes = nodes_of(device.path)
    values = nodes[len(nodes) - len(device.tag_keys) :]
    return dict(zip(device.tag_keys, map(name_of, values), strict=True))

"""The schema of a data group: databases, devices and series. It decides what may be created.

Series are numbered in the order in which they were created, and a series' *creation number* is its position in that
order. A *template* is a set of measurements that devices share, and is also called the *kind* of these devices. A
series is *watched* while it is being widened from INT64 to DOUBLE, to notice new integers that would be rounded.
"""

from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from functools import partial
from itertools import compress, groupby, islice, takewhile
from operator import attrgetter, itemgetter, not_
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.widening import NONE_WIDENED, WideKeys, WidenedSeries, wide_keys
from iotdb_cluster.errors import (
    BelowSeries,
    MetadataRefused,
    PathExists,
    PathNotFound,
    RequestError,
    StorageGroupUnknown,
)
from iotdb_cluster.storage.timeseries.schema.branches import NO_BRANCH, Branch
from iotdb_cluster.storage.timeseries.schema.sizes import branch_bytes, device_bytes
from iotdb_cluster.storage.timeseries.schema.templates import NO_MEASUREMENTS, Template, TemplateChange, Templates
from iotdb_cluster.types.buckets import Buckets, is_in
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.paths import (
    ROOT,
    WILDCARD,
    check_database,
    check_series,
    is_prefix,
    nodes_of,
    series_path,
    split_series,
)
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import ChangePropertiesPlan, CreateTimeseriesPlan
from iotdb_cluster.types.schema import DataType, Measurement, Properties, TimeseriesSchema
from iotdb_cluster.types.widening import ROUNDING_WATCH, WIDENED_FROM, keeping_widening, watch_of

_LAYOUTS_MAX_BYTES, _SPARSE_LAYOUTS_MAX_BYTES = 16 << 20, 2 << 20
_SAMPLE_NODES = 1_000
"""The most nodes that `kinds_below` samples.

Each request with a new device may ask for a sample, so its cost must not grow with the number of devices.
"""

_POSITION_TYPE = "q"

_PATH_OF = attrgetter("path")
_TEMPLATE_OF = attrgetter("template")
_TYPES_OF = attrgetter("types")
_NAME_OF = itemgetter(0)


@dataclass(frozen=True, slots=True)
class Series:
    """A series and its position in the order of creation."""

    schema: TimeseriesSchema
    created: int


class SeriesRun(NamedTuple):
    """The series of several devices that got the same measurements one after the other.

    The series have consecutive creation numbers, device by device, from `created` on.
    """

    created: int
    measurements: tuple[Measurement, ...]
    devices: tuple[str, ...]

    @property
    def size(self) -> int:
        return len(self.measurements) * len(self.devices)


class Device:
    """A device and its series. Changed by one thread, under the store's lock."""

    __slots__ = ("created", "database", "path", "template")

    def __init__(self, path: str, database: str) -> None:
        self.path = path
        self.database = database
        self.template = NO_MEASUREMENTS
        self.created: Sequence[int] = ()
        """The creation number of each series, in the order of the template's measurements.

        It is a `range` if the series were created together and in that order. Like a template, it is never changed in
        place.
        """

    @property
    def nodes(self) -> tuple[str, ...]:
        return nodes_of(self.path)

    def series(self, name: str) -> Series:
        template = self.template
        return Series(schema_of(self.path, template.measurements[name]), self.created[template.positions[name]])

    def add(self, templates: Templates, measurements: tuple[Measurement, ...], created: range) -> None:
        """Add series. `created` holds their positions in the order of creation."""
        self._change(templates.with_more(self.template, measurements), _concatenated(self.created, created))

    def replace(self, templates: Templates, measurement: Measurement) -> None:
        """Replace the measurement of the same name. It keeps its place in the order of creation."""
        self._change(templates.with_more(self.template, (measurement,)), self.created)

    def remove(self, templates: Templates, names: AbstractSet[str]) -> None:
        are_left = map(not_, map(names.__contains__, self.template.measurements))
        left = array(_POSITION_TYPE, compress(self.created, are_left))
        self._change(templates.without(self.template, names), left)

    def _change(self, change: TemplateChange, created: Sequence[int]) -> None:
        self.template = change.template
        self.created = (
            created if change.order is None else array(_POSITION_TYPE, map(created.__getitem__, change.order))
        )

    def series_named(self, wanted: str, *, or_alias: bool) -> Iterable[Series]:
        """The series with this name, or all for a wildcard. With `or_alias`, an alias counts if no name matches.

        Later changes do not affect the result. So the caller can release the store's lock before it reads many series.
        """
        names = self.template.measurements
        if wanted == WILDCARD:
            return map(Series, map(partial(schema_of, self.path), names.values()), self.created, strict=False)
        if or_alias and wanted not in names:
            wanted = self.template.aliases.get(wanted, wanted)
        return (self.series(wanted),) if wanted in names else ()

    def matching(self, pattern: Pattern) -> list[str]:
        """The measurements that match, sorted."""
        wanted = pattern.measurement_of(self.nodes)
        if wanted is None:
            return []
        if wanted == WILDCARD:
            return sorted(self.template.measurements)
        return [wanted] if wanted in self.template.measurements else []


def _concatenated(positions: Sequence[int], new: range) -> Sequence[int]:
    if not positions:
        return new
    if isinstance(positions, range) and positions.stop == new.start:
        return range(positions.start, new.stop)
    together = array(_POSITION_TYPE, positions)
    together.extend(new)
    return together


def schema_of(device: str, measurement: Measurement) -> TimeseriesSchema:
    return TimeseriesSchema(
        series_path(device, measurement.name),
        measurement.data_type,
        measurement.encoding,
        measurement.compression,
        measurement.props,
    )


def measurement_of(schema: TimeseriesSchema) -> Measurement:
    """Return the measurement of a series: its name, type and properties without the device's path."""
    name = split_series(schema.path)[1]
    return Measurement(name, schema.data_type, schema.encoding, schema.compression, schema.props)


class DeviceKinds(NamedTuple):
    """The series of some devices, with each distinct set of series stored once. Thousands often share one set."""

    kinds: Sequence[Mapping[str, Measurement]]
    """The distinct sets of series, each as a mapping from name to measurement."""
    kind_of: NDArray[np.intp]
    """For each device, the position of its series in `kinds`."""


def device_kinds(known: Sequence[Mapping[str, Measurement]]) -> DeviceKinds:
    """Group devices by their series. Similar devices share one mapping."""
    kinds = dict(zip(map(id, known), known, strict=True))
    if len(kinds) == 1:
        return DeviceKinds(known[:1], np.zeros(len(known), np.intp))
    numbers = {key: number for number, key in enumerate(kinds)}
    return DeviceKinds(tuple(kinds.values()), np.array([numbers[id(each)] for each in known], np.intp))


ColumnKeys = tuple[tuple[str, DataType | None], ...]


class CheckedLayout(NamedTuple):
    """The result of checking the devices and columns of a block against the schema."""

    devices: tuple[str, ...]
    """The paths of the devices, as the schema's own string objects if all of them exist.

    Blocks in memory share them, because they may take more memory than the values.
    """
    missing: Mapping[int, NDArray[np.bool_]]
    """For each column that some devices have no series for, by its position: a mask that is True for these devices."""


def _have_all(devices: Iterable[Device], keys: ColumnKeys) -> bool:
    """Tell whether each device has a series of each name and type in `keys`.

    Each distinct set of measurements is checked once, however many devices share it.
    """
    all_types = list(map(_TYPES_OF, set(map(_TEMPLATE_OF, devices))))
    for known in dict(zip(map(id, all_types), all_types, strict=True)).values():
        for name, data_type in keys:
            if name not in known or known[name].data_type is not data_type:
                return False
    return True


def _watched_names(measurements: Iterable[Measurement]) -> set[str]:
    return {each.name for each in measurements if watch_of(each) is not None}


@dataclass(slots=True)
class _Removal:
    """The state of a removal of series while it walks the tree, with the sums of what it has removed so far."""

    nodes: tuple[str, ...]
    buckets: Buckets | None
    names: AbstractSet[str] = frozenset()
    """If `nodes` are those of one series: all the measurements that its device loses."""
    devices: int = 0
    series: int = 0
    size_bytes: int = 0


def _measurement_wanted(nodes: tuple[str, ...], depth: int) -> str | None:
    """Return the measurement, or `WILDCARD`, that a pattern's `nodes` select in a device, or None if there is none.

    The device's path has `depth` nodes, and is known to agree with the pattern. Compare `Pattern.measurement_of`.
    """
    if len(nodes) > depth + 1:
        return None
    return nodes[depth] if len(nodes) > depth else WILDCARD


def _children_wanted(nodes: tuple[str, ...], depth: int, path: str, branch: Branch) -> Iterable[str]:
    """Return the children of a branch that agree with a pattern's `nodes`.

    The branch's path has `depth` nodes, and is known to agree with the pattern.
    """
    if len(nodes) <= depth or nodes[depth] == WILDCARD:
        return branch.children
    child = series_path(path, nodes[depth])
    return (child,) if child in branch.children else ()


class SchemaTree:
    """The tree of a data group's databases, devices and series.

    Databases do not nest, and a request for a new device below a series is refused. Such a device may still exist if
    another group has created it, or a restore has copied it (see `is_series_and_node`).
    """

    def __init__(self) -> None:
        self.databases: dict[str, dict[str, Device]] = {}
        self.devices: dict[str, Device] = {}
        self.next_created = 1
        self.version = object()
        """A token that is replaced by a new object whenever a series changes."""
        self.checked_sparse_layouts: BoundedCache[object, CheckedLayout] = BoundedCache(_SPARSE_LAYOUTS_MAX_BYTES)
        """The same as `checked_layouts` for sparse blocks, which often do not repeat and would displace tables."""
        self.checked_layouts: BoundedCache[object, CheckedLayout] = BoundedCache(_LAYOUTS_MAX_BYTES)
        """The results of checks of blocks. Each change of a series replaces the cache.

        Take the cache before a check begins. Then the result of a check that overlaps with a change is not kept.
        """
        self._unchanged_since: dict[str, int] = {}
        """For some databases, a `change_count` after which none of their series was created, widened or deleted."""
        self.branches: dict[str, Branch] = {}
        self.watched: dict[str, frozenset[str]] = {}
        """By device, the measurements that are watched for integers that DOUBLE would round."""
        self.with_hidden_aliases: set[str] = set()
        """The devices in which a series has the alias of another one as its name."""
        self._wide_keys: dict[str, WideKeys] = {}
        self._widened: WidenedSeries | None = NONE_WIDENED
        """A copy of `_wide_keys` for other threads. None until it is needed after a change."""
        self._templates = Templates()

    @property
    def series_count(self) -> int:
        return self.branches.get(ROOT, NO_BRANCH).series

    @property
    def size_bytes(self) -> int:
        """The estimated memory of all series. For any thread, without a lock."""
        return self.branches.get(ROOT, NO_BRANCH).size_bytes

    @property
    def widened(self) -> WidenedSeries:
        """The series whose data type was widened, as an object that never changes.

        The caller must hold the store's lock, or be the thread that changes the schema.
        """
        if self._widened is None:
            self._widened = WidenedSeries(dict(self._wide_keys))
        return self._widened

    @property
    def has_widened_series(self) -> bool:
        """True if the data type of any series was widened. Any thread may read this, without a lock."""
        return bool(self._wide_keys)

    @property
    def change_count(self) -> int:
        """A count that grows with each series that is created, widened or deleted. It is the same after a restart."""
        created = self.next_created - 1
        deleted = created - self.series_count
        return created + deleted

    def unchanged_since(self, database: str) -> int:
        """Return a `change_count` at which a database had its present series. The caller holds the store's lock.

        The result stays the same while only other databases change. Another replica may return a different number.
        """
        if database not in self.databases:
            return self.change_count
        return self._unchanged_since.setdefault(database, self.change_count)

    def count_template_users(self, key: int) -> int:
        return self._templates.count_users(key)

    def kinds_of(self, devices: tuple[str, ...]) -> DeviceKinds:
        """Return the series of these devices, grouped by equal sets. Any thread may call this, without a lock.

        Only the names and types in the result are reliable (see `Template.types`).
        """
        here = map(self.devices.get, devices)
        return device_kinds([(NO_MEASUREMENTS if each is None else each.template).types for each in here])

    def kinds_below(self, path: str) -> Sequence[Mapping[str, Measurement]]:
        """Return the distinct sets of series of the devices at and below a path. Very many devices are only sampled.

        The result includes an empty set if a visited path is not a device.
        """
        found: list[str] = []
        unvisited = [path]
        while unvisited and len(found) < _SAMPLE_NODES:
            found.append(unvisited.pop())
            unvisited += islice(self.branches.get(found[-1], NO_BRANCH).children, _SAMPLE_NODES)
        return self.kinds_of(tuple(found)).kinds

    def checked(self, devices: tuple[str, ...], keys: ColumnKeys) -> CheckedLayout:
        """Check which of these devices lack a series for which of these columns.

        Devices with the same measurements and types are checked only once. Any thread may call this method, without a
        lock.
        """
        layouts = self.checked_layouts
        found = layouts.get((devices, keys))
        if found is not None:
            return found
        here = list(filter(None, map(self.devices.get, devices)))
        if len(here) < len(devices):
            # This is not kept, because the new devices are about to change the schema.
            return CheckedLayout(devices, self._missing_series(devices, keys))
        missing = {} if _have_all(here, keys) else self._missing_series(devices, keys)
        size = 500 + sum(map(len, devices)) + (70 + len(missing)) * len(devices)
        size += 250 * len(keys) + sum(map(len, map(_NAME_OF, keys)))
        return layouts.put((devices, keys), CheckedLayout(tuple(map(_PATH_OF, here)), missing), size)

    def _missing_series(self, devices: tuple[str, ...], keys: ColumnKeys) -> dict[int, NDArray[np.bool_]]:
        kinds, kind_of = self.kinds_of(devices)
        missing: dict[int, NDArray[np.bool_]] = {}
        for at, (name, data_type) in enumerate(keys):
            lacks = [name not in known or known[name].data_type is not data_type for known in kinds]
            if any(lacks):
                missing[at] = np.array(lacks)[kind_of]
        return missing

    def check_new_database(self, path: str) -> bool:
        """Return True if the database must be created, or False if it exists. Raises an error if it is not allowed."""
        check_database(path)
        if path in self.databases:
            return False
        below = path + "."
        for other in sorted([each for each in self.databases if each.startswith(below) or path.startswith(each)]):
            if is_prefix(other, path):
                raise MetadataRefused(f"database {path}: lies inside the database {other}")
            if is_prefix(path, other):
                raise PathExists(f"database {path}: above the database {other}")
        return True

    def add_database(self, path: str) -> None:
        """Add a database that `check_new_database` has allowed."""
        self.databases[path] = {}

    def database_of(self, path: str) -> str:
        """The database at or above a path. Raise `StorageGroupUnknown` if there is none."""
        at = path.find(".")
        while at >= 0:
            at = path.find(".", at + 1)
            prefix = path if at < 0 else path[:at]
            if prefix in self.databases:
                return prefix
        raise StorageGroupUnknown(f"{path}: no database holds this path")

    def check_new_series(self, plan: CreateTimeseriesPlan) -> str:
        """Check that a series may be created, and return its database. Raises an error if it is not allowed."""
        path = plan.path
        check_series(path)
        device, measurement = split_series(path)
        database = self.database_of(path)
        self._check_place(database, device)
        self._check_measurement(database, device, measurement)
        return database

    def _check_place(self, database: str, device: str) -> None:
        """Raise `PathExists` if a new device would lie below a series.

        An existing device passes, because another group may have created it there.
        """
        above = device
        while len(above) > len(database) and device not in self.devices:
            above, last = split_series(above)
            other = self.devices.get(above)
            if other is not None and last in other.template.measurements:
                raise BelowSeries.of(device, series_path(above, last))

    def _check_measurement(self, database: str, device: str, measurement: str) -> None:
        """Raise `PathExists` if the series exists, or if its path is `database` or has a device at or below it."""
        path = series_path(device, measurement)
        if path == database or self._has_node(path):
            raise PathExists(f"series {path}: the path has series below it or is a database")
        found = self.devices.get(device)
        if found is not None and measurement in found.template.measurements:
            raise PathExists(f"series {path}: exists")

    def refusal_of(self, device: str, measurement: str) -> RequestError:
        """The error for a missing series: it was not created, its path is in use, or no database holds its device."""
        try:
            self._check_place(self.database_of(device), device)
            self._check_measurement("", device, measurement)
        except RequestError as refusal:
            return refusal.detached()
        return PathNotFound(f"series {series_path(device, measurement)} does not exist")

    def missing(self, database: str, device: str, measurements: Sequence[Measurement]) -> tuple[Measurement, ...]:
        """Return those of `measurements` that a device lacks and may get. Their names must be checked already."""
        try:
            self._check_place(database, device)
        except PathExists:
            return ()
        new = self.lacking(device, measurements)
        if device not in self.branches:  # No other device lies below this one, so nothing lies below its series.
            return new
        return tuple(each for each in new if not self._has_node(series_path(device, each.name)))

    def lacking(self, device: str, measurements: Sequence[Measurement]) -> tuple[Measurement, ...]:
        if (here := self.devices.get(device)) is None:
            return tuple(measurements)
        return tuple(each for each in measurements if each.name not in here.template.measurements)

    def add_run(self, database: str, run: SeriesRun) -> None:
        for number, device in enumerate(run.devices):
            self.add_series(database, device, run.measurements, run.created + number * len(run.measurements))

    def add_series(
        self, database: str, device: str, measurements: tuple[Measurement, ...], first: int | None = None
    ) -> None:
        """Add series to a device, after the caller has checked that they may be created.

        `first` is the creation number of the first series, if they already have numbers, as when they come from a file
        or a move. Otherwise they get the next numbers.
        """
        here = self.devices.get(device)
        is_new = here is None
        if here is None:
            here = self.devices[device] = self.databases[database][device] = Device(device, database)
        first = self.next_created if first is None else first
        template, created = here.template, here.created
        here.add(self._templates, measurements, range(first, first + len(measurements)))
        grown_bytes = self._note_growth(here, template, created)
        if any(key in (WIDENED_FROM, ROUNDING_WATCH) for each in measurements for key, _ in each.props):
            self._note_widening(device, (), measurements)
        child = here.path
        while parent := split_series(child)[0]:
            branch = self.branches.get(parent)
            if branch is None:
                branch = self.branches[parent] = Branch()
                grown_bytes += branch_bytes(parent)
            branch.add(child, first)
            branch.devices += is_new
            branch.series += len(measurements)
            branch.size_bytes += grown_bytes
            child = parent
        self.next_created = max(self.next_created, first + len(measurements))
        self._unchanged_since.pop(database, None)
        self._end_change()

    def _note_growth(self, device: Device, template: Template, created: Sequence[int]) -> int:
        """Record a device's switch from `template` to its present one, and return the bytes that the tree has gained.

        `created` has the device's creation numbers from before the change.
        """
        if device.template.hidden_aliases:
            self.with_hidden_aliases.add(device.path)
        elif template.hidden_aliases:
            self.with_hidden_aliases.discard(device.path)
        grown_bytes = self._templates.add_user(device.template) - self._templates.remove_user(template)
        if device.created:
            grown_bytes += device_bytes(device.path, device.created)
        if created:
            grown_bytes -= device_bytes(device.path, created)
        return grown_bytes

    def check_change(self, plan: ChangePropertiesPlan) -> None:
        """Raise an error if the plan's series does not exist, or if somebody else has changed its properties.

        The present properties must be those from before or after the planned change.
        """
        found = self.find(plan.path)
        if found is None:
            raise PathNotFound(f"Path [{plan.path}] does not exist")
        present = found.schema.props
        if present not in (keeping_widening(plan.before, present), keeping_widening(plan.after, present)):
            raise MetadataRefused(f"{plan.path} was changed by somebody else at the same time, and keeps that change")

    def change_properties(self, path: str, props: Properties) -> None:
        """Replace the properties of a series that exists, except for those that record a widening of its type."""
        device, name = split_series(path)
        here = self.devices[device]
        series = here.template.measurements[name]
        self._replace(here, replace(series, props=keeping_widening(props, series.props)))
        self._end_change()

    def replace_series(self, device: str, series: Measurement) -> None:
        """Replace the measurement of an existing series, in a step of widening its type.

        The step has changed the type, or has begun or ended the watch for integers that DOUBLE would round.
        """
        here = self.devices[device]
        before = here.template.measurements[series.name]
        if before.data_type is not series.data_type:
            self.next_created += 1  # No series gets this number, but caches of types depend on `change_count`.
            self._unchanged_since.pop(here.database, None)
        self._replace(here, series)
        self._note_widening(device, [before], [series])
        self._end_change()

    def _replace(self, device: Device, series: Measurement) -> None:
        template, created = device.template, device.created
        device.replace(self._templates, series)
        grown_bytes = self._note_growth(device, template, created)
        above = device.path
        while above := split_series(above)[0]:
            self.branches[above].size_bytes += grown_bytes

    def _note_widening(self, device: str, gone: Sequence[Measurement], new: Sequence[Measurement] = ()) -> None:
        """Update the records of widened and watched series after a device's measurements `gone` became `new`.

        A widened series has been changed to a wider data type, and may still have points of the former type. A watched
        series is checked for integers that DOUBLE would round. Both records list such measurements by device.

        Only the changed series are visited, because thousands of one device may be widened one by one.
        """
        before = self._wide_keys.pop(device, frozenset())
        if keys := before - wide_keys(gone) | wide_keys(new):
            self._wide_keys[device] = keys
        if keys != before:
            self._widened = None
        if names := self.watched.pop(device, frozenset()) - _watched_names(gone) | _watched_names(new):
            self.watched[device] = names

    def _forget_widening(self, device: Device, names: Iterable[str]) -> None:
        if device.path in self._wide_keys or device.path in self.watched:
            self._note_widening(device.path, [device.template.measurements[name] for name in names])

    def remove_series(self, pattern: Pattern, buckets: Buckets | None = None) -> bool:
        """Remove the matching series, and the devices that lose all of them. Return False if none matched.

        With `buckets`, only the series of devices in these buckets match.

        The matches are not listed, because deleting must work when series have filled the memory.
        """
        return self._remove(_Removal(pattern.nodes, buckets))

    def remove_each(self, targets: Iterable[tuple[Pattern, Buckets | None]]) -> list[tuple[Pattern, Buckets | None]]:
        """Call `remove_series` for each pattern with its buckets, and return those that have matched.

        Consecutive series of one device are removed in one step, because each step copies the device's other series.
        """
        matched = []
        for device, own in groupby(targets, key=lambda target: self._device_of_series(*target)):
            if device is None:
                matched += [target for target in own if self.remove_series(*target)]
                continue
            by_name: dict[str, tuple[Pattern, Buckets | None]] = {}
            for pattern, buckets in own:
                by_name.setdefault(pattern.nodes[-1], (pattern, buckets))
            self._remove(_Removal(pattern.nodes, None, by_name.keys()))
            matched += by_name.values()
        return matched

    def _device_of_series(self, pattern: Pattern, buckets: Buckets | None) -> str | None:
        """Return the device of the series whose path is `pattern`, or None unless exactly that series matches."""
        device, name = split_series(pattern.path)
        is_series = not pattern.has_wildcard and self.measurement(device, name) is not None
        return device if is_series and not self._has_node(pattern.path) and is_in(device, buckets) else None

    def _remove(self, removal: _Removal) -> bool:
        self._remove_at(ROOT, 1, removal)
        if removal.series:
            self._end_change()
        return removal.series > 0

    def _remove_at(self, path: str, depth: int, removal: _Removal) -> None:
        """Remove the matches at and below a path of `depth` nodes that agrees with the pattern."""
        device = self.devices.get(path)
        if device is not None and is_in(path, removal.buckets):
            self._remove_of_device(device, _measurement_wanted(removal.nodes, depth), removal)
        branch = self.branches.get(path)
        if branch is None:
            return
        before = replace(removal)
        for child in list(_children_wanted(removal.nodes, depth, path, branch)):
            self._remove_at(child, depth + 1, removal)
            if not self._has_node(child):
                branch.remove(child)
        if not branch.children:
            del self.branches[path]
            removal.size_bytes += branch_bytes(path)
        if removal.series > before.series:
            branch.devices -= removal.devices - before.devices
            branch.series -= removal.series - before.series
            branch.size_bytes -= removal.size_bytes - before.size_bytes

    def _remove_of_device(self, device: Device, wanted: str | None, removal: _Removal) -> None:
        template, created = device.template, device.created
        if wanted is None or (wanted != WILDCARD and wanted not in template.measurements):
            return
        names = removal.names or {wanted}
        if wanted == WILDCARD or len(created) == len(names):
            self._forget_widening(device, template.measurements)
            del self.devices[device.path]
            del self.databases[device.database][device.path]
            device.template, device.created = NO_MEASUREMENTS, ()
            removal.devices += 1
        else:
            self._forget_widening(device, names)
            device.remove(self._templates, names)
        self._unchanged_since.pop(device.database, None)
        removal.series += len(created) - len(device.created)
        removal.size_bytes -= self._note_growth(device, template, created)

    def remove_database(self, path: str) -> None:
        """Remove a database with its devices."""
        self.remove_series(Pattern.parse(path))
        del self.databases[path]
        self._unchanged_since.pop(path, None)
        self._end_change()

    def has_match(self, pattern: Pattern) -> bool:
        """True if a series matches. It looks no further than to the first one."""
        return self._has_match_at(ROOT, 1, pattern.nodes)

    def _has_match_at(self, path: str, depth: int, nodes: tuple[str, ...]) -> bool:
        device = self.devices.get(path)
        wanted = _measurement_wanted(nodes, depth)
        if device is not None and (wanted == WILDCARD or wanted in device.template.measurements):
            return True
        children = _children_wanted(nodes, depth, path, self.branches.get(path, NO_BRANCH))
        if len(nodes) > depth + 2:
            # The series of the children themselves are not deep enough.
            children = filter(self.branches.__contains__, children)
        return any(self._has_match_at(child, depth + 1, nodes) for child in children)

    def has_alias(self, alias: str) -> bool:
        """True if any series has this alias."""
        return self._templates.has_alias(alias)

    def find(self, path: str) -> Series | None:
        device, measurement = split_series(path)
        found = self.devices.get(device)
        return found.series(measurement) if found and measurement in found.template.measurements else None

    def measurement(self, device: str, name: str) -> Measurement | None:
        here = self.devices.get(device)
        return None if here is None else here.template.measurements.get(name)

    def is_series_and_node(self, path: str) -> bool:
        """Return True if `path` is a series and also has devices at or below it.

        That happens only if different shards of a database have created the two, or a restore has copied them.
        """
        return self._has_node(path) and self.find(path) is not None

    def matching(self, pattern: Pattern) -> Iterator[tuple[Device, list[str]]]:
        """Devices with their matching series, sorted by database and device."""
        for device in self.candidate_devices(pattern):
            if found := device.matching(pattern):
                yield device, found

    def candidate_devices(self, pattern: Pattern) -> list[Device]:
        """All devices that may have matching series, sorted by database and device."""
        named = ".".join(takewhile(WILDCARD.__ne__, pattern.nodes))
        paths = [named]
        for path in paths:
            paths += self.branches.get(path, NO_BRANCH).children
        if not pattern.has_wildcard:
            paths.append(split_series(named)[0])  # The pattern may be the path of a series.
        return sorted(filter(None, map(self.devices.get, paths)), key=attrgetter("database", "path"))

    def _has_node(self, path: str) -> bool:
        """True if a device is at this path or below it."""
        return path in self.devices or path in self.branches

    def _end_change(self) -> None:
        self.version = object()
        self.checked_layouts = BoundedCache(_LAYOUTS_MAX_BYTES)
        self.checked_sparse_layouts = BoundedCache(_SPARSE_LAYOUTS_MAX_BYTES)

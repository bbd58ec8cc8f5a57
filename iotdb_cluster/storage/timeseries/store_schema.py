"""Looks up the databases and series of a store."""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from heapq import nsmallest
from operator import attrgetter

from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.memory.memtable import RowShape
from iotdb_cluster.storage.timeseries.schema.crowds import Crowd, crowds
from iotdb_cluster.storage.timeseries.schema.device_runs import DeviceRuns, matching_runs
from iotdb_cluster.storage.timeseries.schema.growth import SchemaGrowth
from iotdb_cluster.storage.timeseries.schema.listing import Listed, Listing, listed
from iotdb_cluster.storage.timeseries.schema.shapes import row_shape
from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.block import are_inside
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.incarnations import Incarnation
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan, InsertPlan
from iotdb_cluster.types.schema import Measurement, TimeseriesSchema

_PATH_OF, _SERIES_VERSION_OF = attrgetter("path"), attrgetter("template.version")
_MATCHED_MAX = 64
_MATCHED_SERIES_MAX = 10_000
"""The most series in a result that is cached. Results are cached because clients repeat their statements."""


class StoreSchema:
    """Looks up a store's databases and series as they are after the last applied entry.

    Any thread may call it while one thread applies plans.
    """

    def __init__(self, state: StoreState) -> None:
        self._state = state
        self._matched = BoundedCache[tuple[str, bool, bool], tuple[object, Sequence[TimeseriesSchema]]](_MATCHED_MAX)
        """The last results of `series`, each with the version of the schema."""

    def databases(self) -> list[str]:
        """The databases of this data group, sorted."""
        with self._state.lock:
            return sorted(self._state.databases)

    def has_database(self, path: str) -> bool:
        return path in self._state.databases

    def check_unsealed(self, database: str) -> None:
        """Raise `ChangeRunning` if a database takes no new series, because it is about to be dropped."""
        if (found := self._state.databases.get(database)) is not None:
            found.watches.check_unsealed(database)

    def incarnation_of(self, database: str) -> Incarnation | None:
        """Return the number that tells a database from earlier ones with its path. None if the database is not here."""
        found = self._state.databases.get(database)
        return None if found is None else found.incarnation

    @property
    def has_incarnations(self) -> bool:
        """True if a database with an incarnation number (from format 5 on) is here, or was here since the start."""
        return self._state.has_incarnations

    def target_of(self, paths: Sequence[str]) -> tuple[tuple[str, ...], Hashable] | None:
        """Return the store's own strings for the sorted paths of devices, and the version of their database and series.

        Two lists of devices with equal versions accept the same measurements and types. The result is None if a write
        needs more than that comparison: a device is missing or in another database, or a series is being widened.
        """
        schema = self._state.schema
        devices = list(filter(None, map(schema.devices.get, paths)))
        if len(devices) < len(paths) or (database := self._state.databases.get(devices[0].database)) is None:
            return None
        own_paths = tuple(map(_PATH_OF, devices))
        if len(paths) > 1 and not are_inside(own_paths, database.path):
            return None
        if schema.watched and any(map(schema.watched.__contains__, paths)):
            return None
        return own_paths, (database.path, database.incarnation, *map(_SERIES_VERSION_OF, devices))

    def row_shape(self, device: str, measurements: tuple[str | None, ...]) -> RowShape:
        """Return the columns of a row whose series exist. Call it only in the thread that applies plans."""
        return row_shape(self._state.schema, self._state.schema.devices[device], measurements)

    def series(
        self, pattern: str, *, in_creation_order: bool = False, by_alias: bool = False
    ) -> list[TimeseriesSchema]:
        """The series that match a path or pattern, sorted by path or by creation.

        With `by_alias`, a series may also match by its alias.
        """
        key = pattern, in_creation_order, by_alias
        version = self._state.schema.version
        known = self._matched.get(key)
        if known is not None and known[0] is version:
            return list(known[1])
        found = self._state.matching(Pattern.parse(pattern), by_alias=by_alias)
        if in_creation_order:
            found.sort(key=lambda series: series.created)
        else:
            found.sort(key=lambda series: series.schema.path)
        schemas = [series.schema for series in found]
        if len(schemas) <= _MATCHED_SERIES_MAX and version is self._state.schema.version:
            self._matched.put(key, (version, tuple(schemas)))
        return schemas

    def has_match(self, pattern: str) -> bool:
        """Return True if any series matches the pattern."""
        with self._state.lock:
            return self._state.schema.has_match(Pattern.parse(pattern))

    @property
    def series_count(self) -> int:
        return self._state.schema.series_count

    @property
    def series_bytes(self) -> int:
        """The estimated memory of the series, without their points."""
        return self._state.schema.size_bytes

    def growth(self) -> SchemaGrowth:
        """Begin a prediction of the memory that some changes would add to `series_bytes`."""
        return SchemaGrowth(self._state.schema)

    def series_bytes_of(self, database: str) -> int:
        """Return the estimated memory of one database's series.

        Measurements that several databases share count for only one of them.
        """
        branch = self._state.schema.branches.get(database)
        return 0 if branch is None else max(0, branch.size_bytes)

    def crowds(self) -> list[Crowd]:
        """Return paths whose series take a large share of the schema's memory."""
        with self._state.lock:
            return crowds(self._state.schema)

    def listed(self, database: str, listing: Listing) -> Iterator[Listed]:
        return listed(self._state.schema, self._state.lock, database, listing)

    def device_runs(self, database: str, pattern: Pattern, check: Callable[[], None]) -> DeviceRuns:
        return matching_runs(self._state.schema, self._state.lock, database, pattern, check)

    @property
    def version(self) -> int:
        """A number that changes when a series is created, widened or deleted.

        Replicas that have applied the same changes have the same number.
        """
        with self._state.lock:
            return self._state.schema.change_count

    def version_of(self, database: str) -> int:
        """Return a value of `version` at which a database had its present series.

        Changes to other databases do not change the result.
        """
        with self._state.lock:
            return self._state.schema.unchanged_since(database)

    @property
    def identity(self) -> object:
        """A token that is replaced by a new object whenever a series or its properties change."""
        return self._state.schema.version

    @property
    def widened(self) -> WidenedSeries:
        """The series whose data type was widened. The object is replaced after each widening."""
        with self._state.lock:
            return self._state.schema.widened

    def find(self, path: str) -> TimeseriesSchema | None:
        with self._state.lock:
            found = self._state.schema.find(path)
        return None if found is None else found.schema

    def known_series(self, devices: tuple[str, ...]) -> DeviceKinds:
        return self._state.schema.kinds_of(devices)

    def aliases_of(self, devices: Sequence[str]) -> dict[int, Mapping[str, str]]:
        """Return the names of series by their aliases, for the position of each device that has aliases."""
        known = enumerate(map(self._state.schema.devices.get, devices))
        return {place: each.template.effective_aliases for place, each in known if each and each.template.aliases}

    def hidden_aliases(self, count: int) -> list[tuple[str, str, str]]:
        """Return the device, the alias and the name of the first `count` series whose alias is another one's name."""
        schema = self._state.schema
        with self._state.lock:
            templates = {path: schema.devices[path].template for path in nsmallest(count, schema.with_hidden_aliases)}
        found = [(path, alias, own.aliases[alias]) for path, own in templates.items() for alias in own.hidden_aliases]
        return sorted(found)[:count]

    def has_widened_series(self) -> bool:
        return self._state.schema.has_widened_series

    def kinds_below(self, path: str) -> Sequence[Mapping[str, Measurement]]:
        with self._state.lock:
            return self._state.schema.kinds_below(path)

    def has_series(self, plan: InsertPlan | BlockPlan | BlockListPlan) -> bool:
        return self._state.has_series(plan)

"""Lists the matches of patterns as runs, so that very many series need few objects.

A run is a set of consecutive devices with the same measurements.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby, islice
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.slot_checks import owners_of
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.storage.timeseries.schema.tree import measurement_of, schema_of
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.identity import META_GROUP, GroupId
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.schema import Measurement

FEW_SERIES = 5_000
"""The number of matches up to which each series gets an object of its own, instead of being in a `SeriesRun`.

A repeated statement then finds them in the caches.
"""
BATCH_SERIES = 20_000
"""The approximate number of series that are read together."""
_CACHED_PATTERNS = 4_000
_ROWS_AT_ONCE = 256


class SeriesRun(NamedTuple):
    """The same measurements in several devices of one data group. Its series are ordered device by device."""

    devices: Sequence[str]
    measurements: tuple[Measurement, ...]
    """The measurements that each of the devices has. Similar devices mostly share this object."""
    group: GroupId

    @property
    def paths(self) -> Iterator[str]:
        return (series_path(device, each.name) for device in self.devices for each in self.measurements)

    @property
    def series(self) -> list[KnownSeries]:
        return [KnownSeries(schema_of(at, each), self.group) for at in self.devices for each in self.measurements]

    def of_each_device(self) -> Iterator[SeriesRun]:
        return (SeriesRun((device,), self.measurements, self.group) for device in self.devices)

    def where(self, keep: Iterable[bool]) -> SeriesRun:
        """Return the run with only the measurements for which `keep` is true."""
        kept = tuple([each for each, is_kept in zip(self.measurements, keep, strict=True) if is_kept])
        return self if len(kept) == len(self.measurements) else self._replace(measurements=kept)


class SmallPatterns(BoundedCache[tuple[tuple[str, ...], Rules], bool]):
    """A cache of whether patterns had few matches, so that the next query with them skips counting the matches.

    That saves a third of the query's time.
    """

    def __init__(self) -> None:
        super().__init__(_CACHED_PATTERNS)


class RunFinder:
    """Finds the matches of patterns as `SeriesRun`s (devices with the same measurements), if they are many."""

    def __init__(self, catalog: CatalogReader, patterns: Sequence[str], rules: Rules) -> None:
        self._catalog = catalog
        self._node = catalog.finder.node
        self._rules = rules
        self._patterns = tuple(patterns)
        self._small = self._node.caches.of(SmallPatterns)

    async def can_list(self) -> bool:
        """Tell whether a schema listing gives the right matches for the patterns.

        It does not for a series of a sharded database: that path means only itself, but a listing also looks below it.
        """
        return not (self._rules.matches_below and await self._catalog.spread_series(self._patterns))

    async def has_many(self) -> bool:
        """Tell whether the patterns match more than `FEW_SERIES` series, and can be listed.

        A series counts once for each pattern that matches it. If the patterns had few matches the last time, this
        returns False without counting.
        """
        if self._small.get((self._patterns, self._rules)):
            return False
        if not await self.can_list():
            return False
        count = 0
        for pattern in self._patterns:
            listing = Listing(pattern, self._rules.matches_below, Kind.SERIES, summed_level=0, limit=FEW_SERIES + 1)
            count += await self._catalog.listings.listed(listing, _count_beyond_few)
            if count > FEW_SERIES:
                return True
        return False

    def remember(self, matches: int) -> bool:
        """Record whether the number of matching series is at most `FEW_SERIES`, for the next query, and return that."""
        return self._small.put((self._patterns, self._rules), matches <= FEW_SERIES, len(self._patterns))

    async def runs(self, pattern: str, may_read: Callable[[str], bool] | None) -> Iterator[SeriesRun]:
        """Return the readable matches of a pattern.

        The schema of a local data group is searched lazily, while the caller iterates. The matches on other nodes are
        fetched before this returns.
        """
        rules = self._rules
        listing = Listing(
            pattern, rules.matches_below, Kind.SERIES, rules.in_creation_order, in_runs=True, joins_devices=True
        )
        rows = await self._catalog.listings.listed(listing, iter)
        return _readable_runs(rows, self._node.cluster.ready_state(), may_read)


def _count_beyond_few(rows: Iterable[Listed]) -> int:
    """Count the matches, but stop above `FEW_SERIES`. A full count would walk all devices once more."""
    count = 0
    for row in rows:
        count += row.matches
        if count > FEW_SERIES:
            break
    return count


def _readable_runs(
    rows: Iterable[Listed], state: MetaState, may_read: Callable[[str], bool] | None
) -> Iterator[SeriesRun]:
    left = iter(rows)
    while some := list(islice(left, _ROWS_AT_ONCE)):
        for row, group in zip(some, owners_of(state, [row.path for row in some]), strict=True):
            run = SeriesRun((row.path, *row.more_devices), row.run, group or META_GROUP)
            if may_read is None or all(map(may_read, run.paths)):
                yield run
            else:
                readable = (own.where(map(may_read, own.paths)) for own in run.of_each_device())
                yield from (own for own in readable if own.measurements)


def runs_of(series: Iterable[KnownSeries]) -> list[SeriesRun]:
    by_device = groupby(series, key=lambda each: (split_series(each.path)[0], each.group))
    return [
        SeriesRun((device,), tuple([measurement_of(each.schema) for each in own]), group)
        for (device, group), own in by_device
    ]


def without_repeats(runs: Iterable[SeriesRun]) -> Iterator[SeriesRun]:
    """Yield the runs (devices with the same measurements) without the series that an earlier run already had."""
    earlier: dict[str, list[tuple[Measurement, ...]]] = {}
    for run in runs:
        distinct = {id(own): own for device in run.devices for own in earlier.get(device, ())}
        seen = {each.name for measurements in distinct.values() for each in measurements}
        is_new = seen.isdisjoint([each.name for each in run.measurements])
        for new in [run] if is_new else [_without(own, earlier) for own in run.of_each_device()]:
            if new.measurements:
                for device in new.devices:
                    earlier.setdefault(device, []).append(new.measurements)
                yield new


def _without(run: SeriesRun, earlier: Mapping[str, Sequence[tuple[Measurement, ...]]]) -> SeriesRun:
    """Return the run of one device without the measurements that earlier runs had for that device."""
    (device,) = run.devices
    names = {each.name for measurements in earlier.get(device, ()) for each in measurements}
    return run.where(each.name not in names for each in run.measurements)


def in_batches(runs: Iterable[SeriesRun]) -> Iterator[list[SeriesRun]]:
    batch: list[SeriesRun] = []
    count = 0
    for run in runs:
        batch.append(run)
        count += len(run.devices) * len(run.measurements)
        if count >= BATCH_SERIES:
            yield batch
            batch, count = [], 0
    if batch:
        yield batch

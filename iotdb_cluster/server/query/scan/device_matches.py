"""Lists the matches of a pattern by device, without an object for each series, and finds the devices that have rows."""

from collections.abc import Container, Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import compress, count

import numpy as np

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.numbering import numbered
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.listings import ListingReader
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.slot_checks import owner_of
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.timeseries.schema.device_runs import Run
from iotdb_cluster.storage.timeseries.schema.tree import schema_of
from iotdb_cluster.types.devices import Aggregation, DeviceScan, RowChoice
from iotdb_cluster.types.hash_order import in_hash_order, tree_order
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.schema import ATTRIBUTE, TAG, Measurement


@dataclass(frozen=True, eq=False)
class DeviceMatches:
    """The series that a pattern matches, in order. Each entry is a device with a tuple (run) of its measurements.

    A device has several entries if other series come between its own.
    """

    devices: Sequence[str]
    run_of: Sequence[int]
    """For each entry, the position of its measurements in `runs`."""
    runs: Sequence[Run]

    @property
    def series_count(self) -> int:
        if len(self.runs) == 1:
            return len(self.devices) * len(self.runs[0])
        return sum(map([len(run) for run in self.runs].__getitem__, self.run_of))

    def kinds(self) -> Mapping[str, Hashable]:
        """Return a key for each device.

        Devices with equal keys have the same matching measurements, in the same order.
        """
        kinds = dict(zip(self.devices, self.run_of, strict=True))
        return kinds if len(kinds) == len(self.devices) else self._runs_by_device()

    def of_devices(self, devices: Container[str]) -> DeviceMatches:
        kept = list(compress(count(), map(devices.__contains__, self.devices)))
        return DeviceMatches([self.devices[at] for at in kept], [self.run_of[at] for at in kept], self.runs)

    def series(self, state: MetaState) -> tuple[KnownSeries, ...]:
        found: list[KnownSeries] = []
        for device, run in zip(self.devices, self.run_of, strict=True):
            group = owner_of(state, device) or META_GROUP
            found += [KnownSeries(schema_of(device, each), group) for each in self.runs[run]]
        return tuple(found)

    def in_tree_order(self, *, orders_devices: bool) -> DeviceMatches:
        """Return the matches sorted as by `tree_order`.

        Without `orders_devices`, that order is guaranteed only among the series of each device.
        """
        if not orders_devices and len({each.name for run in self.runs for each in run}) <= 1:
            return self
        hashed = self._with_hashed_runs()
        parents = _parents_among(hashed.devices)
        if not (orders_devices or parents):
            return hashed
        # The series of a parent are mixed with its children. All other devices stay whole.
        runs = {run: number for number, run in enumerate(hashed.runs)}
        entries: list[tuple[str, str, int]] = []
        for device, run in zip(hashed.devices, hashed.run_of, strict=True):
            if device not in parents:
                entries.append((device, device, run))
                continue
            for each in hashed.runs[run]:
                entries.append((series_path(device, each.name), device, runs.setdefault((each,), len(runs))))
        entries = [entries[at] for at in tree_order([path for path, _, _ in entries])]
        return DeviceMatches([device for _, device, _ in entries], [run for _, _, run in entries], list(runs))

    def _with_hashed_runs(self) -> DeviceMatches:
        """Return the matches with one entry for each device, and its measurements sorted as by `in_hash_order`."""
        runs: dict[Run, int] = {}

        @cache
        def number_of(own: tuple[int, ...]) -> int:
            named = {each.name: each for run in own for each in self.runs[run]}
            return runs.setdefault(tuple([named[name] for name in in_hash_order(named)]), len(runs))

        by_device = self._runs_by_device()
        return DeviceMatches(list(by_device), list(map(number_of, by_device.values())), list(runs))

    def _runs_by_device(self) -> dict[str, tuple[int, ...]]:
        alone = [(number,) for number in range(len(self.runs))]
        found: dict[str, tuple[int, ...]] = dict(zip(self.devices, map(alone.__getitem__, self.run_of), strict=True))
        if len(found) == len(self.devices):
            return found
        several: dict[str, list[int]] = {device: [] for device in found}
        for device, run in zip(self.devices, self.run_of, strict=True):
            several[device].append(run)
        return {device: tuple(own) for device, own in several.items()}


def _parents_among(devices: Sequence[str]) -> set[str]:
    """Return the devices that have another device below them.

    With a dot appended, such a path is sorted right before the paths below it.
    """
    dotted = sorted([f"{device}." for device in devices])
    return {each[:-1] for each in compress(dotted, map(str.startswith, dotted[1:], dotted, strict=False))}


async def find_matches(
    finder: RouteFinder, pattern: str, tags: Sequence[str] = (), *, matches_below: bool
) -> DeviceMatches:
    """Return the matches of a pattern, one database after the other, and within each in the order of creation.

    In a sharded database, the devices are sorted by path instead.

    Only the named `tags` are kept, so that more devices have equal measurements and can share them.
    """
    kept_tags = {TAG + name for name in tags}

    def bare(measurement: Measurement) -> Measurement:
        props = [each for each in measurement.props if each[0] in kept_tags or not each[0].startswith((TAG, ATTRIBUTE))]
        return Measurement(measurement.name, measurement.data_type, props=tuple(props))

    found = await ListingReader(finder).device_runs(pattern, matches_below=matches_below)
    runs, numbers = numbered([tuple(map(bare, run)) for run in found.runs])
    return DeviceMatches(found.devices, numbers[found.run_of].tolist(), runs)


async def devices_with_rows(finder: RouteFinder, devices: Sequence[str], first: int, last: int) -> set[str]:
    """Return those of the distinct `devices` that have a point from `first` to `last`."""
    each_alone = Aggregation(np.arange(len(devices)).data, partials=())
    cursor = DeviceCursor(finder, DeviceScan(devices, None, first, last, RowChoice.ALL, aggregation=each_alone))
    found: set[str] = set()
    while cursor.has_more:
        positions, page = await cursor.next_page()
        found.update(map(devices.__getitem__, positions[page.counts > 0].tolist()))
    return found

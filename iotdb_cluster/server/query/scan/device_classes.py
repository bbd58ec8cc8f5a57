"""Finds the devices that a statement treats alike (docs/internals/reads.md, "Classes of devices")."""

from collections.abc import Hashable, Mapping, Sequence
from functools import cached_property
from itertools import chain, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.columns.numbering import numbered
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.values import Values, object_array
from iotdb_cluster.server.query.scan.device_kinds import TABLE_LEVEL, local_schema_stamp, tag_keys_of
from iotdb_cluster.server.query.scan.device_matches import DeviceMatches, find_matches
from iotdb_cluster.server.query.scan.devices import ReadGrants
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.path_columns import depths_of, nodes_at
from iotdb_cluster.types.paths import nodes_of, path_above

_CACHED_ENTRIES = 1 << 20
"""The capacity of the cache of `DeviceClasses`, in devices times patterns.

Each entry takes only about 20 bytes, because the names belong to the schema.
"""
_CACHED_STATEMENTS = 64
_ENTRIES_PER_MEASUREMENT = 10


class ClassCriteria(NamedTuple):
    """The properties of a statement that determine which devices it treats alike, and so puts in one class."""

    patterns: tuple[str, ...]
    """The patterns of the statement. Those of the selected items come first, in the order of FROM."""
    rules: Rules
    levels: tuple[int, ...] = ()
    tags: tuple[str, ...] = ()
    is_descending: bool = False
    """True for ORDER BY DEVICE DESC, which also changes the order of the columns."""
    grants: frozenset[str] | None = None
    """The paths at and below which the user may read. None stands for all."""
    ignores_series: bool = False
    """True for SHOW DEVICES, which treats devices alike whatever series they have."""


class DeviceClasses:
    """The devices of a statement, divided into classes that the statement treats alike.

    The devices of a class have the same matching series, the same grants, and the same values at the merged levels or
    tags. So a statement that is bound to one *sample* device of each class has the same columns and errors that it
    would have with all devices. With `ClassCriteria.ignores_series`, the series may differ within a class. Queries in
    several threads may share this object.
    """

    def __init__(self, criteria: ClassCriteria, matches: Mapping[str, DeviceMatches], tag_keys: TagKeys) -> None:
        rules = criteria.rules
        devices = list(dict.fromkeys(chain.from_iterable(each.devices for each in matches.values())))
        if not rules.in_creation_order:
            devices.sort(reverse=criteria.is_descending)
        self.devices: Sequence[str] = tuple(devices)
        """All devices, in the order of ALIGN BY DEVICE."""
        self.series_count = sum(each.series_count for each in matches.values())
        self.identity = object()
        """A key for caches that must not keep this whole object alive."""
        self._rules = rules
        traits = _traits_of_paths(devices, criteria, tag_keys)
        self.is_all_readable = True
        if criteria.grants is not None:
            readable, readable_of = ReadGrants(criteria.grants).of_devices(devices)
            self.is_all_readable = readable.count(None) == len(readable)
            traits.append(readable_of.tolist())
        is_merged = bool(criteria.levels or criteria.tags)
        if not rules.in_creation_order:
            # Merged columns come in the order of their first series. That is all the same if the devices are.
            orders_devices = is_merged and bool(_numbered([*traits, *_kinds(matches, devices)], len(devices)).any())
            matches = {name: each.in_tree_order(orders_devices=orders_devices) for name, each in matches.items()}
        self.matches = matches
        kinds = [] if criteria.ignores_series else _kinds(matches, devices)
        self.class_of = _numbered([*traits, *kinds], len(devices))
        """The class of each device, as the position of the class's sample device in `samples`."""
        self.samples = [devices[at] for at in np.unique(self.class_of, return_index=True)[1].tolist()]
        are_all_alike = len(self.samples) == 1 and all(len(each.runs) <= 1 for each in matches.values())
        are_samples_first = are_all_alike or all(each.devices == devices for each in matches.values())
        if (is_merged or rules.in_creation_order) and not (are_samples_first or criteria.ignores_series):
            self._add_first_matches()

    def _add_first_matches(self) -> None:
        """Give some devices a class of their own, because they determine the order of the result's columns.

        These are the devices that are the first of their class to match a pattern with a given list of measurements.
        """
        positions = dict(zip(self.devices, range(len(self.devices)), strict=True))
        firsts: set[str] = set()
        for each in self.matches.values():
            classes = self.class_of[np.fromiter(map(positions.__getitem__, each.devices), np.int64, len(each.devices))]
            _, entries = np.unique(classes * len(each.runs) + np.array(each.run_of, np.int64), return_index=True)
            firsts.update(map(each.devices.__getitem__, entries.tolist()))
        for device in sorted(firsts.difference(self.samples)):
            self.class_of[positions[device]] = len(self.samples)
            self.samples.append(device)

    @cached_property
    def has_matches_below(self) -> bool:
        """Tell whether any match has a different number of nodes than its pattern, and so may lie below it."""
        depths = {pattern: set(_depths(matches.devices)) for pattern, matches in self.matches.items()}
        return any(found - {pattern.count(".") - 1} for pattern, found in depths.items())

    @cached_property
    def device_array(self) -> Values:
        """Return `devices` as an array."""
        return np.array(self.devices, object)

    @cached_property
    def labels(self) -> Values:
        """Return the names of the devices as they appear in the column `Device`."""
        return object_array([self._rules.path_text(each).encode("utf-8", "surrogateescape") for each in self.devices])

    @cached_property
    def members(self) -> Mapping[str, Sequence[str]]:
        """Return the devices of each class of similar devices, by the sample device that stands for the class."""
        if len(self.samples) == 1:
            return {self.samples[0]: self.devices}
        members: list[list[str]] = [[] for _ in self.samples]
        for device, number in zip(self.devices, self.class_of.tolist(), strict=True):
            members[number].append(device)
        return dict(zip(self.samples, members, strict=True))


def _kinds(matches: Mapping[str, DeviceMatches], devices: Sequence[str]) -> list[Sequence[Hashable]]:
    """Return, for each pattern whose matches differ between devices, a list with a key for each device.

    Two devices have equal keys if the pattern matches the same measurements in both.
    """
    differing = [each for each in matches.values() if len(each.runs) > 1 or len(each.devices) < len(devices)]
    return [each.run_of if each.devices == devices else list(map(each.kinds().get, devices)) for each in differing]


def _traits_of_paths(devices: Sequence[str], criteria: ClassCriteria, tag_keys: TagKeys) -> list[Sequence[Hashable]]:
    """Return the properties of the devices' paths that matter to the statement, each as a list of values by device.

    These are the depth of the path, its nodes at the levels of GROUP BY LEVEL, and the tags of GROUP BY TAGS.
    """
    if not (criteria.levels or criteria.tags):
        return []
    if devices and not criteria.tags and "`" not in "".join(devices):
        shared_levels = len(nodes_of(path_above([min(devices), max(devices)])))
        if max(criteria.levels) < shared_levels:
            return [_depths(devices)]
    traits: list[Sequence[Hashable]] = [depths_of(devices)]
    traits += [nodes_at(devices, level) for level in set(criteria.levels)]
    if criteria.tags:
        keys, keys_of = tag_keys_of(devices, tag_keys)
        traits += [_tag_values(devices, name, keys, keys_of) for name in criteria.tags]
    return traits


def _tag_values(devices: Sequence[str], name: str, keys: Sequence[tuple[str, ...]], keys_of: Positions) -> list[str]:
    """Return the node of each device that is the value of a tag, or an empty string if its path has no such tag."""
    level_of = np.array([TABLE_LEVEL + 1 + own.index(name) if name in own else 0 for own in keys], np.int64)[keys_of]
    values = np.full(len(devices), "", object)
    for level, positions in equal_numbers(level_of):
        if level:
            values[positions] = nodes_at(list(map(devices.__getitem__, positions.tolist())), level)
    found: list[str] = values.tolist()
    return found


def _depths(devices: Sequence[str]) -> list[int]:
    return list(map(str.count, devices, repeat(".")))


def _numbered(traits: Sequence[Sequence[Hashable]], count: int) -> Positions:
    """Number `count` devices from 0, so that devices share a number if they are equal in all `traits`.

    Each trait is a list with a value for each device. Empty lists are skipped.
    """
    differing = [each for each in traits if each and each.count(each[0]) < len(each)]
    if not differing:
        return np.zeros(count, np.int64)
    keys = differing[0] if len(differing) == 1 else list(zip(*differing, strict=True))
    return numbered(keys)[1]


class ClassCache(BoundedCache[ClassCriteria, tuple[object, DeviceClasses]]):
    """A cache of recently found `DeviceClasses`, each with the `local_schema_stamp` that shows if it is still valid."""

    def __init__(self) -> None:
        super().__init__(_CACHED_ENTRIES)


async def find_classes(finder: RouteFinder, criteria: ClassCriteria) -> DeviceClasses:
    cached = finder.node.caches.of(ClassCache)
    # The stamp is taken first. So if the schema changes during the listings, the next query lists it again.
    stamp = await local_schema_stamp(finder, criteria.patterns)
    known = cached.get(criteria)
    if known is not None and known[0] == stamp:
        return known[1]
    matches = {
        pattern: await find_matches(finder, pattern, criteria.tags, matches_below=criteria.rules.matches_below)
        for pattern in criteria.patterns
    }
    classes = DeviceClasses(criteria, matches, finder.node.cluster.state.tag_keys)
    size = sum(len(each.devices) + _ENTRIES_PER_MEASUREMENT * sum(map(len, each.runs)) for each in matches.values())
    if stamp is not None and size <= _CACHED_ENTRIES:
        cached.put(criteria, (stamp, classes), max(size, _CACHED_ENTRIES // _CACHED_STATEMENTS))
    return classes

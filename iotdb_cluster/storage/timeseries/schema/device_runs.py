"""Lists all series of a database that match a pattern, as columns with an entry for each device.

A *run* is several series of one device, between which no series of another device was created. Similar devices share
their runs. Unlike the lazy walk in `listing.py`, this search takes thousands of nodes of the tree in each step, so its
cost does not depend on how the devices are distributed among their parents.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from functools import lru_cache, reduce
from itertools import chain, compress, repeat
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.numbering import numbered
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.storage.timeseries.schema.template_matches import CACHED_TEMPLATES, TemplateMatches
from iotdb_cluster.storage.timeseries.schema.templates import Template
from iotdb_cluster.storage.timeseries.schema.tree import Device, SchemaTree
from iotdb_cluster.types.path_columns import sort_keys_of
from iotdb_cluster.types.paths import nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import Pattern, Places, is_wildcard
from iotdb_cluster.types.schema import Measurement

Run = tuple[Measurement, ...]

_NODES_AT_ONCE = 4_096
"""The number of tree nodes that are read under the store's lock at a time."""


class DeviceRuns(NamedTuple):
    """Series in some order. Each entry is a device with a tuple (run) of its measurements.

    A device has several entries if other series come between its own.
    """

    devices: Sequence[str]
    run_of: Positions
    """For each entry, the position of its measurements in `runs`."""
    runs: Sequence[Run]
    """The runs. Some may be equal, or have no entry."""

    def sorted_by(self, order: Positions) -> DeviceRuns:
        """Return the entries at these positions."""
        return DeviceRuns(list(map(self.devices.__getitem__, order.tolist())), self.run_of[order], self.runs)

    def by_path(self) -> DeviceRuns:
        """Sort the entries by the nodes of their devices. The entries of each device keep their order."""
        keys = sort_keys_of(self.devices)
        return self.sorted_by(np.array(sorted(range(len(keys)), key=keys.__getitem__), np.int64))

    def by_device(self) -> tuple[list[str], list[tuple[int, ...]], Positions]:
        """Join the entries of each device.

        Returns the devices in the order of their first entries, the different lists of runs that they have, and for
        each device the position of its list.
        """
        if len(set(self.devices)) == len(self.devices):
            return list(self.devices), [(run,) for run in range(len(self.runs))], self.run_of
        devices, device_of = numbered(self.devices)
        runs = tuple(self.run_of[device_of.argsort(kind="stable")].tolist())
        ends = np.bincount(device_of).cumsum().tolist()
        return devices, *numbered(list(map(runs.__getitem__, map(slice, [0, *ends], ends, strict=False))))


def joined_device_runs(parts: Sequence[DeviceRuns]) -> DeviceRuns:
    """Concatenate lists of series."""
    if len(parts) == 1:
        return parts[0]
    runs: list[Run] = []
    run_of = [np.empty(0, np.int64)]
    for part in parts:
        run_of.append(part.run_of + len(runs))
        runs += part.runs
    return DeviceRuns(list(chain.from_iterable(part.devices for part in parts)), np.concatenate(run_of), runs)


def matching_runs(
    tree: SchemaTree, lock: AbstractContextManager[object], database: str, pattern: Pattern, check: Callable[[], None]
) -> DeviceRuns:
    """Return the series of a database that match a pattern, in the order of creation.

    Any thread may call this function. A concurrent change of the schema may or may not be seen. `check` is called
    between two steps, and may stop the search.
    """
    entries = _Entries()
    waiting = [(reduce(Places.after, nodes_of(database), pattern.start()), [database])]
    while waiting:
        places, paths = waiting.pop()
        if not places.counts:
            continue
        names = places.only_names
        children: list[str] = []
        for begin in range(0, len(paths), _NODES_AT_ONCE):
            check()
            some = paths[begin : begin + _NODES_AT_ONCE]
            with lock:
                devices = list(filter(None, map(tree.devices.get, some)))
                templates = list(map(attrgetter("template"), devices))
                created = list(map(attrgetter("created"), devices))
                if names is None:
                    branches = filter(None, map(tree.branches.get, some))
                    children += chain.from_iterable(map(attrgetter("children"), branches))
                else:
                    children += [series_path(path, name) for name in names for path in some if path in tree.branches]
            if devices:
                entries.add(places, devices, templates, created)
        waiting += _by_state(places, children)
    return entries.in_creation_order()


def _by_state(places: Places, children: list[str]) -> Iterator[tuple[Places, list[str]]]:
    """Divide the children of some nodes, which have the matching state `places`, by their own matching state."""
    telling = places.telling_nodes
    endings = tuple(["" if is_wildcard(node) else f".{node}" for node in telling])
    is_special = list(map(str.endswith, children, repeat(endings))) if telling else []
    if any(is_special):
        after = lru_cache(_NODES_AT_ONCE)(places.after)
        special: dict[Places, list[str]] = {}
        for child in compress(children, is_special):
            special.setdefault(after(split_series(child)[1]), []).append(child)
        yield from special.items()
        children = [child for child, is_taken in zip(children, is_special, strict=True) if not is_taken]
    if children:
        yield places.after(split_series(children[0])[1]), children


class _Entries:
    """The runs of the devices that a search has found so far, each with a creation number by which it is sorted."""

    def __init__(self) -> None:
        self._matches = lru_cache(CACHED_TEMPLATES)(TemplateMatches)
        self._devices: list[str] = []
        self._created: list[int] = []
        self._run_of: list[int] = []
        self._runs: dict[int, tuple[int, Run]] = {}
        """Each different run with its number, by its id. An id is compared much faster than measurements."""

    def add(
        self, places: Places, devices: Sequence[Device], templates: Sequence[Template], created: Sequence[Sequence[int]]
    ) -> None:
        """Add the matching series of some devices that have the same matching state.

        `templates` and `created` are those of the devices, as they were under the store's lock.
        """
        matches = {template: self._matches(template, places) for template in dict.fromkeys(templates)}
        whole_runs = {
            template: self._number_of(own.in_template_order) for template, own in matches.items() if own.names
        }
        # Most devices have got all their series at once. Then their creation numbers are a range, and form one run.
        if len(whole_runs) < len(matches) or set(map(type, created)) != {range}:
            has_matches = np.fromiter(map(whole_runs.__contains__, templates), np.bool_)
            is_whole = np.fromiter(map(isinstance, created, repeat(range)), np.bool_)
            for position in np.flatnonzero(has_matches & ~is_whole).tolist():
                self._add_runs(devices[position].path, matches[templates[position]].runs(created[position]))
            is_left = (has_matches & is_whole).tolist()
            devices = list(compress(devices, is_left))
            templates = list(compress(templates, is_left))
            created = list(compress(created, is_left))
        self._devices += map(attrgetter("path"), devices)
        self._created += map(attrgetter("start"), created)
        self._run_of += map(whole_runs.__getitem__, templates)

    def in_creation_order(self) -> DeviceRuns:
        count = len(self._devices)
        created = np.fromiter(self._created, np.int64, count)
        runs = [run for _, run in self._runs.values()]
        found = DeviceRuns(self._devices, np.fromiter(self._run_of, np.int64, count), runs)
        return found.sorted_by(created.argsort(kind="stable")) if (created[1:] < created[:-1]).any() else found

    def _add_runs(self, device: str, runs: Iterable[tuple[int, Run]]) -> None:
        for first, run in runs:
            self._devices.append(device)
            self._created.append(first)
            self._run_of.append(self._number_of(run))

    def _number_of(self, run: Run) -> int:
        return self._runs.setdefault(id(run), (len(self._runs), run))[0]

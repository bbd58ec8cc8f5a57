"""Divides a group of GROUP BY TAGS or LEVEL into its devices.

Each device is then tested against the condition separately, and combines only its own series.

A path such as `inlet.t` names a device below a *machine*, which is the part of the full path that FROM and wildcards
have matched. The devices of one machine belong together. For a path such as `t` or `*.t`, each device is a machine.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from iotdb_cluster.server.query.plan.scope_binder import is_full
from iotdb_cluster.sql.expressions import Call, Expression, MergedSeries, Path, merged_in, paths_in, replaced
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import nodes_of, split_series
from iotdb_cluster.types.patterns import is_wildcard

_Nodes = tuple[str, ...]


class _DevicePart(NamedTuple):
    """The device part of a path in a query: the nodes before the measurement, as they were written."""

    matching: _Nodes
    """The nodes up to the last wildcard. A full path has at least `root` here."""
    named: _Nodes
    """The nodes after the last wildcard. They lead from the matched path (the *machine*) to the device below it."""

    @classmethod
    def of(cls, path: str) -> _DevicePart:
        nodes = tuple(nodes_of(path)[:-1])
        ends = [at for at, node in enumerate(nodes, 1) if is_wildcard(node)]
        end = max(ends, default=1 if is_full(path) else 0)
        return cls(nodes[:end], nodes[end:])

    def machine_of(self, device: str) -> _Nodes:
        nodes = nodes_of(device)
        return tuple(nodes[: len(nodes) - len(self.named)])

    def by_machine(self, paths: Iterable[str]) -> dict[_Nodes, list[str]]:
        found: dict[_Nodes, list[str]] = {}
        for path in paths:
            found.setdefault(self.machine_of(split_series(path)[0]), []).append(path)
        return found


def needs_devices_apart(query: Query) -> bool:
    """Tell whether devices must be read separately: for a condition on values, or an aggregate of several paths."""
    return bool(paths_in(query.where)) or any(len(paths_in(item.expression)) > 1 for item in query.items)


def calls_by_device(calls: Sequence[Call]) -> dict[str, dict[int, Call]]:
    """Return the aggregate calls of each device by their positions, restricted to the series of the device's machine.

    A machine is the prefix of a device's path that FROM and wildcards have matched. If a device lacks the series of
    one path of a call, that path has no series in the device's copy. A call such as `avg(outlet.t - inlet.t)` belongs
    to the devices of its first path. In `avg(*.t - hall.t)`, the paths do not match the same machines, so each of these
    devices gets all series of the second path.
    """
    merged = dict.fromkeys(series for call in calls for series in merged_in(call))
    parts = {series: _DevicePart.of(series.name) for series in merged}
    of_machines = {series: part.by_machine(series.paths) for series, part in parts.items()}

    def paths_for(device: str, series: MergedSeries, first: MergedSeries) -> Sequence[str]:
        if parts[series].matching != parts[first].matching:
            return series.paths
        paths = of_machines[series].get(parts[first].machine_of(device), [])
        if parts[series] == parts[first]:
            return [path for path in paths if split_series(path)[0] == device]
        return paths

    def of_device(call: Call, device: str) -> Call:
        every = merged_in(call)
        own = {series: replace(series, paths=tuple(paths_for(device, series, every[0]))) for series in every}
        return replace(call, arguments=tuple([replaced(argument, own) for argument in call.arguments]))

    by_device: dict[str, dict[int, Call]] = {}
    for number, call in enumerate(calls):
        for device in dict.fromkeys(split_series(path)[0] for series in merged_in(call)[:1] for path in series.paths):
            by_device.setdefault(device, {})[number] = of_device(call, device)
    return by_device


class ConditionSeries:
    """Finds, for each device of GROUP BY TAGS or LEVEL, the series that a path of WHERE stands for.

    These are the series of the nearest machine that the device belongs to, where a machine is the prefix of a path that
    FROM and wildcards have matched. A path with several nodes is shared by all devices if no device belongs to one of
    the path's machines.
    """

    def __init__(self, series: Callable[[Path], Sequence[Expression]], selected: Mapping[str, set[str]]) -> None:
        """Create the finder. `selected` has the devices of each selected path."""
        self._series = series
        self.devices = {device for devices in selected.values() for device in devices}
        self._matched_by_from = {
            device for path, devices in selected.items() if len(nodes_of(path)) == 1 for device in devices
        }
        self._part_of = cache(_DevicePart.of)
        self._own: dict[Path, Mapping[_Nodes, Sequence[str]] | None] = {}

    def of_device(self, device: str, path: Path) -> Sequence[Expression]:
        if path not in self._own:
            self._own[path] = self._divided(path)
        own = self._own[path]
        if own is None:
            return self._series(path)
        nearest = next((own[machine] for machine in self._machines_of(device, path) if machine in own), ())
        return [Path(each) for each in nearest]

    def _divided(self, path: Path) -> Mapping[_Nodes, Sequence[str]] | None:
        """Return the series of a path by machine (the prefix that FROM and wildcards have matched).

        Returns None if all devices share the path.
        """
        part = self._part_of(path.path)
        own = part.by_machine(each.path for each in self._series(path) if isinstance(each, Path))
        machines = (machine for device in self.devices for machine in self._machines_of(device, path))
        return own if len(nodes_of(path.path)) == 1 or any(machine in own for machine in machines) else None

    def _machines_of(self, device: str, path: Path) -> Iterator[_Nodes]:
        """Yield the paths that may be the machine of a device: the device itself, then its ancestors, nearest first.

        If the path could match the device itself, a parent cannot stand in for the device.
        """
        part = self._part_of(path.path)
        nodes = tuple(nodes_of(device))
        yield nodes
        if part.named or not (part.matching or device in self._matched_by_from):
            yield from (nodes[:length] for length in range(len(nodes) - 1, 0, -1))

"""Divides a group of GROUP BY TAGS into its devices, so that each is tested, and pairs its series, by itself."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from iotdb_cluster.server.query.plan.scope_binder import is_full
from iotdb_cluster.sql.expressions import Call, Expression, MergedSeries, Path, merged_in, paths_in, replaced
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import nodes_of, split_series
from iotdb_cluster.types.patterns import is_wildcard


def needs_devices_apart(query: Query) -> bool:
    """True if the query has a condition on values, or an aggregate of several paths."""
    return bool(paths_in(query.where)) or any(len(paths_in(item.expression)) > 1 for item in query.items)


def calls_by_device(calls: Sequence[Call]) -> dict[str, list[Call]]:
    """All calls for each device, with only its own series. A call has none where the device lacks one of them.

    A call such as `avg(outlet.t - inlet.t)` names different devices itself. It belongs to those of its first path.
    """
    merged = dict.fromkeys(series for call in calls for series in merged_in(call))
    paths = {series: _by_device(series.paths) for series in merged}
    devices = dict.fromkeys(device for call in calls for series in merged_in(call)[:1] for device in paths[series])

    def of_device(call: Call, device: str) -> Call:
        every = merged_in(call)
        own = {
            series: replace(series, paths=tuple(paths[series].get(device, ())))
            if _device_part(series) == _device_part(every[0])
            else series
            for series in every
        }
        return replace(call, arguments=tuple([replaced(argument, own) for argument in call.arguments]))

    return {device: [of_device(call, device) for call in calls] for device in devices}


class ConditionSeries:
    """The series that a path of WHERE stands for in each device.

    That is the device's own series, as with ALIGN BY DEVICE. But all devices share a path that names other series:
    one that begins with `root` and has no wildcard, or one with several nodes that matches no selected device.
    """

    def __init__(self, series: Callable[[Path], Sequence[Expression]], selected_devices: set[str]) -> None:
        self._series = series
        self._selected_devices = selected_devices
        self._own: dict[Path, Mapping[str, Sequence[str]] | None] = {}

    def of_device(self, device: str, path: Path) -> Sequence[Expression]:
        if path not in self._own:
            self._own[path] = self._divided(path)
        own = self._own[path]
        return self._series(path) if own is None else [Path(each) for each in own.get(device, ())]

    def _divided(self, path: Path) -> Mapping[str, Sequence[str]] | None:
        """None for a shared path."""
        nodes = nodes_of(path.path)
        if is_full(path.path) and not any(map(is_wildcard, nodes)):
            return None
        own = _by_device([each.path for each in self._series(path) if isinstance(each, Path)])
        return own if len(nodes) == 1 or not self._selected_devices.isdisjoint(own) else None


def _by_device(paths: Sequence[str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for path in paths:
        found.setdefault(split_series(path)[0], []).append(path)
    return found


def _device_part(series: MergedSeries) -> tuple[str, ...]:
    """The nodes before the measurement, as the query has them."""
    return tuple(nodes_of(series.name)[:-1])

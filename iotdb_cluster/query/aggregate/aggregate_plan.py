"""What an aggregation needs to know of its series and functions. Dashboards repeat both, so it is cached."""

from collections.abc import Mapping
from functools import cached_property
from typing import NamedTuple

from iotdb_cluster.query.aggregate.aggregators import Wanted
from iotdb_cluster.query.aggregate.local_series import LocalSeries, WantedSeries
from iotdb_cluster.query.functions.partial_aggregates import result_type
from iotdb_cluster.query.rows import DataTypes
from iotdb_cluster.query.selection import BOUND_MATCHES, KnownSeries, Selection, Target
from iotdb_cluster.sql.statements import Function
from iotdb_cluster.types.bounded_cache import BoundedCache
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series


class LocalPart(NamedTuple):
    """The wanted series of the data groups that a query reads on this node."""

    groups: tuple[GroupId, ...]
    series: LocalSeries
    devices: Mapping[GroupId, Mapping[str, KnownSeries]]
    """The devices of each data group, each with one of its series."""


class AggregatePlan:
    """Functions of series, whatever the windows and the condition are. Queries in several threads may share it."""

    def __init__(self, series: tuple[KnownSeries, ...], targets: tuple[Target, ...]) -> None:
        self._series = series
        self.columns = [(position, function) for position, function in targets if function is not None]
        """The position of the series and the function, for each column."""
        wanted: dict[int, frozenset[Function]] = {}
        for position, function in self.columns:
            wanted[position] = wanted.get(position, frozenset()) | {function}
        self.wanted: Wanted = wanted
        self.groups: dict[GroupId, list[int]] = {}
        """The positions of the wanted series in each data group."""
        for position in wanted:
            self.groups.setdefault(series[position].group, []).append(position)
        self._local: LocalPart | None = None

    @cached_property
    def data_types(self) -> DataTypes:
        """The type of each column."""
        return tuple([result_type(function, self._series[position].data_type) for position, function in self.columns])

    def local_part(self, groups: tuple[GroupId, ...]) -> LocalPart:
        """The part of the plan that concerns some data groups."""
        known = self._local
        if known is None or known.groups != groups:
            known = self._local = self._part_of(groups)
        return known

    def _part_of(self, groups: tuple[GroupId, ...]) -> LocalPart:
        series: list[WantedSeries] = []
        of_device: dict[str, KnownSeries] = {}
        for position in sorted([position for group in groups for position in self.groups[group]]):
            known = self._series[position]
            device, measurement = split_series(known.path)
            series.append(WantedSeries(position, device, measurement, known.data_type, self.wanted[position]))
            # If its slot has just moved, series of a device may name different groups. It is read in one of them.
            of_device[device] = known
        devices: dict[GroupId, dict[str, KnownSeries]] = {}
        for device, known in of_device.items():
            devices.setdefault(known.group, {})[device] = known
        return LocalPart(groups, LocalSeries(series), devices)


_PLANS: BoundedCache[tuple[int, tuple[Target, ...]], AggregatePlan] = BoundedCache(4 * BOUND_MATCHES)
"""By the identity of the series, and the targets. A plan keeps its series alive, so no others get their identity."""
_SERIES_PER_PLAN = 10
"""A plan itself takes as much memory as so many series."""


def aggregate_plan(selection: Selection) -> AggregatePlan:
    """The plan for the targets of a selection. A statement that is bound again has the same tuple of series."""
    key = id(selection.series), selection.targets
    plan = _PLANS.get(key)
    if plan is None:
        plan = AggregatePlan(selection.series, selection.targets)
        size = max(len(selection.series), len(selection.targets))
        if size <= BOUND_MATCHES:
            _PLANS.put(key, plan, _SERIES_PER_PLAN + size)
    return plan

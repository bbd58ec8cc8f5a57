"""What an aggregation needs to know of its series and functions. It is cached with the bound statement."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.server.query.aggregate.local_series import LocalSeries, WantedSeries
from iotdb_cluster.server.query.functions.aggregates import functions_for, prefers_nan
from iotdb_cluster.server.query.functions.partial_aggregates import Function, result_type
from iotdb_cluster.server.query.rows import DataTypes
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series


class StoredCall(NamedTuple):
    """A function, and the positions of the series whose points it takes together."""

    function: Function
    positions: tuple[int, ...]
    is_exact: bool = False
    """The result is refused if it may have rounded an integer."""


class LocalPart(NamedTuple):
    """The wanted series of the data groups that a query reads on this node."""

    groups: tuple[GroupId, ...]
    series: LocalSeries
    devices: Mapping[GroupId, Mapping[str, KnownSeries]]
    """The devices of each data group, each with one of its series."""


class AggregatePlan:
    """Functions of series, whatever the windows and the condition are. Queries in several threads may share it."""

    def __init__(self, series: Sequence[KnownSeries], calls: Sequence[StoredCall]) -> None:
        self.series = series
        self.calls = calls
        self.data_types: DataTypes = tuple(
            [result_type(function, series[at[0]].data_type) for function, at, _ in calls]
        )
        """The type of each call."""
        self.greatest_decimals = [
            number for number, (function, at, _) in enumerate(calls) if prefers_nan(function, series[at[0]].data_type)
        ]
        """The numbers of the calls whose result is NaN if one value is."""
        self.wanted: dict[int, frozenset[Function]] = {}
        """The functions to compute for each series, by its position."""
        for function, positions, is_exact in calls:
            functions = functions_for(function, series[positions[0]].data_type, is_exact=is_exact)
            for position in positions:
                self.wanted[position] = self.wanted.get(position, frozenset()) | functions
        self.groups: dict[GroupId, list[int]] = {}
        """The positions of the wanted series in each data group."""
        for position in self.wanted:
            self.groups.setdefault(series[position].group, []).append(position)
        self._local: LocalPart | None = None

    @classmethod
    def of_each(cls, series: Sequence[KnownSeries], function: Function) -> "AggregatePlan":
        """One function of each series."""
        return cls(series, [StoredCall(function, (position,)) for position in range(len(series))])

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
            known = self.series[position]
            device, measurement = split_series(known.path)
            series.append(WantedSeries(position, device, measurement, known.data_type, self.wanted[position]))
            # If its slot has just moved, series of a device may name different groups. It is read in one of them.
            of_device[device] = known
        devices: dict[GroupId, dict[str, KnownSeries]] = {}
        for device, known in of_device.items():
            devices.setdefault(known.group, {})[device] = known
        return LocalPart(groups, LocalSeries(series), devices)

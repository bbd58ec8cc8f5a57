"""The plan of an aggregation: which functions to compute for which series. It is cached with the bound statement."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from iotdb_cluster.server.query.aggregate.scan_plan import PlannedScan, WantedSeries, planned_scans
from iotdb_cluster.server.query.functions.aggregates import functions_for, prefers_nan
from iotdb_cluster.server.query.functions.partial_aggregates import Function, result_type
from iotdb_cluster.server.query.rows import DataTypes
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series


class StoredCall(NamedTuple):
    """An aggregate function applied to stored series, such as `avg(s)`.

    `positions` are the indexes, in the plan's list of series, of the series whose points the call combines.
    """

    function: Function
    positions: tuple[int, ...]
    is_exact: bool = False
    """Whether to refuse the result if it may have rounded an integer."""


class AggregatePlan:
    """The aggregate functions to compute for a list of series, independent of windows and condition.

    Queries in several threads may share a plan. `names` has the argument of each call as a refusal shows it. By
    default, that is the path of the call's first series.
    """

    def __init__(self, series: Sequence[KnownSeries], calls: Sequence[StoredCall], names: Sequence[str] = ()) -> None:
        self._names = names
        self.series = series
        self.calls = calls
        self.data_types: DataTypes = tuple(
            [result_type(function, series[at[0]].data_type) for function, at, _ in calls]
        )
        """The result type of each call."""
        self.greatest_decimals = [
            number for number, (function, at, _) in enumerate(calls) if prefers_nan(function, series[at[0]].data_type)
        ]
        """The indexes of the calls whose result is NaN if any of their values is NaN."""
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
        self._scans: dict[GroupId, Sequence[PlannedScan]] = {}

    @classmethod
    def of_each(cls, series: Sequence[KnownSeries], function: Function) -> AggregatePlan:
        """Build a plan that applies one function to each series separately."""
        return cls(series, [StoredCall(function, (position,)) for position in range(len(series))])

    def argument_text(self, call: int) -> str:
        """Return the argument of the call with this index, for a refusal."""
        return self._names[call] if self._names else self.series[self.calls[call].positions[0]].path

    def scans_of(self, group: GroupId) -> Sequence[PlannedScan]:
        """Return the device scans that compute the aggregates of the plan's series in one data group."""
        if group not in self._scans:
            self._scans[group] = planned_scans(self.wanted_at(self.groups[group]))
        return self._scans[group]

    def wanted_at(self, positions: Iterable[int]) -> Iterator[WantedSeries]:
        for position in positions:
            series = self.series[position]
            device, measurement = split_series(series.path)
            yield WantedSeries(position, device, (measurement, series.data_type), self.wanted[position])

"""What one query reads from: the replicas on this node, and the other members of their data groups."""

from collections.abc import Collection, Mapping
from contextlib import closing
from functools import partial

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote.calls import LastPointsRequest
from iotdb_cluster.server.query.scan.routes import GroupVersion, RouteFinder
from iotdb_cluster.server.query.scan.slot_checks import check_held, slots_here
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.summaries.planning import hour_length
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series


def open_held_devices(node: NodeParts, member: DataGroupMember, devices: Collection[str]) -> list[DatabaseReader]:
    """Open readers for devices of a local group. Raises `SlotMoving` if the slot of a device has left the group."""
    readers = member.store.reads.open_devices(devices)
    try:
        slot_map = member.slots.states.slot_map
        for reader in readers:
            check_held(member, slot_map.slots_of_devices(reader.database, reader.devices))
        for device in set(devices).difference(*[reader.devices for reader in readers]):
            check_held(member, slots_here(node, member, series_path(device, WILDCARD)))
    except SlotMoving:
        for reader in readers:
            reader.close()
        raise
    return readers


class Sources:
    """Opens the local devices of one query, and looks up last points."""

    def __init__(self, finder: RouteFinder) -> None:
        self.finder = finder
        self.node = finder.node
        self.context = finder.context
        self.members = finder.members
        self.stream_count = 1
        """The number of result streams that are read side by side. They share the memory for reading."""
        self.allotted_bytes: int | None = None
        """The memory that a node of format 13 has allotted to its reader. Delete when the minimum format is 14."""

    def is_local(self, group: GroupId) -> bool:
        """Tell whether the query reads the series of a data group on this node."""
        return self.members.find(group) is not None

    def open_devices(self, by_group: Mapping[GroupId, Collection[str]]) -> list[DatabaseReader]:
        """Open devices of local data groups. Devices whose series were deleted have no reader."""
        found: list[DatabaseReader] = []
        try:
            for group, devices in by_group.items():
                found += open_held_devices(self.node, self._member(group), devices)
        except BaseException:
            for reader in found:
                reader.close()
            raise
        return found

    async def check_opened(self, by_group: Mapping[GroupId, Collection[str]]) -> None:
        """Raise `TypeChanged` if devices that were read through `open_devices` lack a series of the query."""
        if self.finder.check_series is not None:
            for group, devices in by_group.items():
                await self.finder.check_series(GroupVersion(group, self._member(group).store.schema.version), devices)

    def summary_hour(self, series: KnownSeries, first: int, last: int) -> int | None:
        """Return the length of an hour in timestamp units, if summaries (precomputed aggregates) may cover a series.

        Returns None if this node knows that no summary covers the series from `first` to `last`.
        """
        if not self.is_local(series.group):
            return hour_length(StoreSettings(precision=self.context.precision))
        store = self._member(series.group).store
        device = split_series(series.path)[0]
        readers = store.reads.open_devices([device]) if store.reads.has_summaries(device, first, last) else []
        if not readers:
            return None
        with closing(readers[0]) as reader:
            return hour_length(reader.timeline.files.settings)

    async def find_last_points(
        self, group: GroupId, points: LastPoints, wanted: Positions, first: int, last: int
    ) -> None:
        """Find the last point from `first` to `last` of each `wanted` series, and store it in `points`.

        All these series must lie in `group`.
        """
        if self.is_local(group):
            open_devices = partial(open_held_devices, self.node, self._member(group))
            LastPointSearch(points, open_devices, first, last, self.context.check).run(wanted)
            return
        while len(wanted):
            request = LastPointsRequest(group, self.context.consistency, 0, points.series.take(wanted), first, last)
            _, found = await self.node.ask_remote_member(self.node.calls.last_points, request, self.context)
            points.put(wanted[: len(found.series)], found)
            wanted = wanted[len(found.series) :]

    def _member(self, group: GroupId) -> DataGroupMember:
        member = self.members.find(group)
        if member is None:
            raise SlotMoving(f"this node gave up its replica of the data group of header {group} during the query")
        return member

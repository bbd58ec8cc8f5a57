"""The state of the cluster, as far as this node has applied the meta log."""

from collections.abc import Sequence

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.cluster.metagroup.databases.time_base import KnownBase
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import NoLeader, NotReady, OutcomeUnknown, PathExists, SlotMoving
from iotdb_cluster.pending import ChangeSignal, pause
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types import paths
from iotdb_cluster.types.identity import META_GROUP, GroupId, Node, NodeId

_BLIND = MetaState()


class ClusterView:
    """This node's view of the cluster: the meta group's state as far as it is applied here. Any thread may use it.

    `member` is None until the seed nodes have found each other.
    """

    def __init__(self) -> None:
        self.member: MetaGroupMember | None = None
        self.news = ChangeSignal()
        """A signal that fires when `state` has changed."""

    @property
    def state(self) -> MetaState:
        """The applied state of the meta group. It is empty while the node knows no cluster."""
        return _BLIND if self.member is None else self.member.state

    @property
    def time_base(self) -> KnownBase | None:
        """The last record of the clock and of how far it is trusted, from which the time for expiry is computed."""
        return None if self.member is None else self.member.time_base

    def ready_state(self) -> MetaState:
        """Return the applied state of the meta group. Raises `NotReady` while the node knows no cluster."""
        state = self.state
        if state.table is None:
            raise NotReady("this node does not know the partition table yet; ask again, or ask another node")
        return state

    @property
    def set_up_obstacle(self) -> str | None:
        """Why the cluster that this node knows serves no clients yet, or None."""
        state = self.state
        if state.is_being_set_up:
            return "this cluster is new, and needs a majority of its nodes to finish its start"
        if self.member is None or not state.is_bootstrapped or state.has_minimum_format:
            return None
        if not self.member.is_up_to_date:
            return "this node has not caught up with its cluster since its start"
        return f"this cluster has format {state.format}, and this node serves once all running nodes are upgraded"

    async def wait_until_set_up(self, clock: Clock, deadline: Deadline) -> None:
        """Wait until the cluster has the minimum format and its first password. Raises `NotReady` on a timeout.

        The call returns at once while this node knows no cluster.
        """
        while True:
            news = self.news.upcoming()
            obstacle = self.set_up_obstacle
            if obstacle is None:
                return
            if deadline.has_passed(clock.now_ms()):
                raise NotReady(f"{obstacle}; ask again")
            await pause(deadline, news)

    def ready_table(self) -> PartitionTable:
        table = self.ready_state().table
        assert table is not None, "a ready state has a table"
        return table

    def group_of(self, device: str) -> GroupId | None:
        """The data group of a device; None if no database contains it."""
        database = self.ready_state().database_of(device)
        return None if database is None else self.ready_table().region_of(database, device).group

    def is_spread(self, path: str) -> bool:
        """Return True if a path lies in a database that is spread (sharded) over data groups."""
        state = self.state
        return state.slot_map.is_spread(state.database_of(path) or "")

    def group_of_database(self, database: str) -> GroupId:
        """Return the data group that owns the slot to which a database's name hashes.

        A spread (sharded) database does not use that slot: it has one slot for each bucket of devices.
        """
        return GroupId(self.ready_table().header_of(slot_of(database)))

    def members_of(self, group: GroupId) -> Sequence[Node]:
        """Return the nodes of a data group: its last reported members, then those that are about to join.

        For the meta group, the result is all nodes of the cluster, by identifier.

        Raises `SlotMoving` if the data group no longer exists.
        """
        state = self.ready_state()
        if group == META_GROUP:
            return state.nodes
        members = state.members_of(NodeId(group))
        if not members:
            raise SlotMoving(f"there is no data group of header {group} any more")
        return members

    def is_leaving(self, node: NodeId) -> bool:
        state = self.state
        return node in state.tombstones or (state.roster is not None and node in state.roster.leaving)

    def check_free(self, path: str) -> None:
        """Raise `PathExists` if a new series at `path` would collide with a database."""
        state = self.ready_state()
        if path == paths.ROOT or path in state.databases or state.databases_below(path):
            raise PathExists(f"{path} is there already, as a database or above one")

    async def catch_up(self, deadline: Deadline) -> None:
        """Wait until `state` has everything that was acknowledged before this call.

        The call returns at once if this node has no member of the meta group yet.

        Raises `NoLeader` on a timeout. It is a read, so it never has an effect.
        """
        if self.member is None:
            return
        try:
            await self.member.catch_up(deadline)
        except OutcomeUnknown as late:
            raise NoLeader(f"this node did not catch up with the meta group in time: {late.message}") from late

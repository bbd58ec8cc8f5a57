"""Delays a change that would overfill a node's memory (docs/internals/life-cycle.md, "Memory for a change").

Several groups and moves bring series to a node at once, and each one alone may fit. So all leaders add up the same
figures, which the nodes tell in their probes. A leader only puts off its next step: no member refuses an entry.
"""

from collections.abc import Iterable

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.topology.moves import Move
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.status.links import SeriesLoad

TOLERATED_SHARE = 1.1
"""The factor by which a change may exceed a node's memory limit for series.

Groups end up a little above their limit, and a node of the same size must still be able to replace a member.
"""

FEW_BYTES = 64 * 1024
"""The memory for series up to which a new replica or a move is added to a node without any check of its limit."""

UNKNOWN_WAIT_MS = 5_000
"""How long a new replica or a move waits for the memory figures of a node or group. Those of a dead node never come."""


class SeriesFit:
    """Decides whether a node has enough memory for the series that a new replica or a move would bring it.

    It knows the limit of each node, and the memory for the series of each group and move. Only `note` may be called
    outside a turn.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._limits: dict[NodeId, int] = {}
        self._group_bytes: dict[int, int] = {}
        self._move_bytes: dict[int, int] = {}
        self._unknown_since_ms: dict[NodeId, int] = {}
        self.own_needed_bytes = 0
        """The memory that this node's series would need after a change that waits for memory, or 0 if none waits.

        Any thread may read it.
        """

    def note(self, node: NodeId, load: SeriesLoad) -> None:
        self._limits[node] = load.limit_bytes
        self._group_bytes.update(load.group_bytes)
        self._move_bytes.update(load.move_bytes)

    def begin_round(self) -> SeriesLoad:
        """Return the memory figures that this node sends in its next probes.

        Only a leader reports the figures of a group, since other members may lag.
        """
        led = {member.group: member for member in self._groups if member.raft.has_committed_own_term}
        moves = self._undecided_moves()
        load = SeriesLoad(
            limit_bytes=self._context.settings.series_memory_limit_mb * MIB,
            group_bytes={group: member.store.schema.series_bytes for group, member in led.items()},
            move_bytes={move.number: _moved_bytes(led[move.source], move) for move in moves if move.source in led},
        )
        self.note(self._context.me.identifier, load)
        if (roster := self._cluster.state.roster) is not None:
            _keep_only(self._group_bytes, roster.table.identifiers)
            _keep_only(self._move_bytes, [move.number for move in moves])
            self.own_needed_bytes = self._own_needed_bytes(roster)
        return load

    def admits_replica(self, roster: Roster, member: DataGroupMember, node: NodeId) -> bool:
        """Return True if `node` has enough memory for the leader `member` to add it as a learner.

        Figures that are still unknown after `UNKNOWN_WAIT_MS` do not prevent that. Nothing is checked if the group's
        series take at most `FEW_BYTES`.
        """
        return member.store.schema.series_bytes <= FEW_BYTES or self._fits(roster, node)

    def admits_move(self, move: Move) -> bool:
        """Tell whether the memory for series on the receiving nodes allows the last phase of a move to begin.

        On each of these nodes, the series of its groups and of all undecided moves to it must fit into
        `TOLERATED_SHARE` times its limit. Figures that are still unknown after `UNKNOWN_WAIT_MS` do not hold the move
        back. Nothing is checked if the move's series take at most `FEW_BYTES`.
        """
        roster = self._cluster.state.roster
        assert roster is not None, "a cluster with moves has a roster"
        size_bytes = self._most_bytes_of(roster, move)
        if size_bytes is not None and size_bytes <= FEW_BYTES:
            return True
        return all(self._fits(roster, node) for node in sorted(_gaining_nodes(roster, move)))

    def _fits(self, roster: Roster, node: NodeId) -> bool:
        sizes = [self._bytes_of(roster, header) for header in _wanted_groups(roster, node)]
        sizes += [self._most_bytes_of(roster, move) for move in self._moves_to(roster, node)]
        if node in self._limits and self._total(sizes) > TOLERATED_SHARE * self._limits[node]:
            return False
        if node in self._limits and None not in sizes:
            self._unknown_since_ms.pop(node, None)
            return True
        now_ms = self._context.clock.now_ms()
        return now_ms - self._unknown_since_ms.setdefault(node, now_ms) >= UNKNOWN_WAIT_MS

    def _own_needed_bytes(self, roster: Roster) -> int:
        me = self._context.me.identifier
        present = {record.header.identifier for record in roster.groups if me in record.members}
        wanted = _wanted_groups(roster, me)
        kept = [self._bytes_of(roster, header) for header in wanted & present]
        coming = [self._bytes_of(roster, header) for header in wanted - present]
        coming += [self._move_bytes.get(move.number) for move in self._moves_to(roster, me)]
        needed_bytes = self._total([*kept, *coming])
        has_large_step = any(size_bytes > FEW_BYTES for size_bytes in filter(None, coming))
        return needed_bytes if has_large_step and needed_bytes > TOLERATED_SHARE * self._limits[me] else 0

    def _total(self, sizes: Iterable[int | None]) -> int:
        return sum(filter(None, sizes)) + self._cluster.state.memory_bytes

    def _bytes_of(self, roster: Roster, header: NodeId) -> int | None:
        """Return the memory that a group's series take, or None until its leader has reported it.

        A group without slots counts as 0 bytes, unless this node leads it.
        """
        member = self._groups.get(GroupId(header))
        if member is not None and member.raft.has_committed_own_term:
            return member.store.schema.series_bytes
        return self._group_bytes.get(header) if roster.table.slots_of(header) else 0

    def _most_bytes_of(self, roster: Roster, move: Move) -> int | None:
        """Return the memory that a move's series take, or that of its whole source group while that is unknown.

        If this upper bound fits, a new move need not wait for the next probes.
        """
        return self._move_bytes.get(move.number, self._bytes_of(roster, NodeId(move.source)))

    def _undecided_moves(self) -> list[Move]:
        return [record.move for record in self._cluster.state.moves.records if record.decision is None]

    def _moves_to(self, roster: Roster, node: NodeId) -> list[Move]:
        return [move for move in self._undecided_moves() if node in _gaining_nodes(roster, move)]


def _members_of(roster: Roster, header: int) -> frozenset[NodeId]:
    return roster.wanted_members(NodeId(header)) or frozenset()


def _wanted_groups(roster: Roster, node: NodeId) -> set[NodeId]:
    return {header for header in roster.table.headers if node in _members_of(roster, header)}


def _gaining_nodes(roster: Roster, move: Move) -> frozenset[NodeId]:
    """Return the nodes that are in the target group of a move, but not in its source group.

    A node in both groups has the series twice only until the source has dropped its copy.
    """
    return _members_of(roster, move.target) - _members_of(roster, move.source)


def _moved_bytes(source: DataGroupMember, move: Move) -> int:
    """Estimate the memory of the series that a move takes along, assuming buckets of equal size."""
    states = source.slots.states
    size_bytes = 0
    for database, buckets in source.slots.in_slots(move.slots).items():
        held_count = sum(states.state_of(slot).is_held for slot in states.slot_map.slots_of(database))
        moved_count = held_count if buckets is None else len(buckets)
        size_bytes += source.store.schema.series_bytes_of(database) * moved_count // max(1, held_count)
    return size_bytes


def _keep_only(sizes: dict[int, int], keys: Iterable[int]) -> None:
    for key in set(sizes).difference(keys):
        del sizes[key]

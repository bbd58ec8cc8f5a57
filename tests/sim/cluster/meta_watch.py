"""What all nodes hold of the meta log's state: the same bytes behind the same entry, every slot owned by one header."""

from collections import Counter
from collections.abc import Callable

from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.snapshot import encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import LogIndex, NodeId


class MetaWatch:
    """Invariants 18 to 20, 38 and 39, judged whenever a node has applied something.

    `fault` is told of each violation, `heard` of the moves that the node knows now.
    """

    def __init__(self, fault: Callable[[str], None], heard: Callable[[MoveBook], None]) -> None:
        self._fault = fault
        self._heard = heard
        self._states: dict[LogIndex, bytes] = {}
        self._tables: dict[LogIndex, PartitionTable] = {}
        self._seen_joining: set[NodeId] = set()
        self._started_without_order: set[NodeId] = set()
        self._replacing: set[NodeId] = set()
        """The nodes that have joined a cluster of format 11 with the order to remove their predecessors."""
        self._votes_to_swap: dict[NodeId, tuple[LogIndex, frozenset[NodeId]]] = {}
        """By successor, the last index at which it awaited its takeover, and the voters to replace."""

    def attach(self, member: MetaGroupMember, *, removes_replaced: bool) -> None:
        """Look at this member's state from now on. `removes_replaced` is the order with which its node was started."""
        is_new = not member.state.is_bootstrapped and not member.raft.log.last_index
        after_apply = member.after_apply
        if not removes_replaced:
            self._started_without_order.add(member.raft.me)

        def watched() -> None:
            if is_new and removes_replaced:
                self._note_successor(member.raft.me, member.state)
            self.look_at(member)
            after_apply()

        vars(member)["after_apply"] = watched

    def _note_successor(self, node: NodeId, state: MetaState) -> None:
        """Remember that a new node, which was started with the order to replace others, must obey invariant 38.

        Only the first state with the node counts. If an earlier start had no such order, the node may have
        joined as a plain addition, so the meta log decides.
        """
        if node in self._seen_joining or state.roster is None or not state.roster.is_joining(node):
            return
        self._seen_joining.add(node)
        is_plain_addition = node in self._started_without_order and node not in state.replacements.taking_over
        if not is_plain_addition:
            self._replacing.add(node)

    def look_at(self, member: MetaGroupMember) -> None:
        """Compare with whoever stood at the same entry before."""
        state, index, who = member.state, member.applied.index, member.raft.me
        self._heard(state.moves)
        snapshot = encode_state(state)
        if self._states.setdefault(index, snapshot) != snapshot:
            self._fault(f"19: {who} holds another meta state behind entry {index} than those before it")
        nodes = Counter(node.identifier for node in state.nodes)
        if nodes and nodes.most_common(1)[0][1] > 1:
            self._fault(f"18: an identifier stands for two members in {state.nodes}")
        returned = sorted(state.tombstones & nodes.keys())
        if returned:
            self._fault(f"18: {returned} were removed and are members again behind entry {index}")
        self._check_replacements(state)
        self._check_swaps(state, index)
        table = state.table
        if table is not None and index not in self._tables:
            self._tables[index] = table
            self._check_coverage(table)

    def _check_replacements(self, state: MetaState) -> None:
        """A successor never votes beside a predecessor, and no data group wants or starts with both (invariant 38).

        The exception is the only voter of a meta group in format 11, which cannot give up its vote first.
        """
        roster = state.roster
        for old, new in state.replacements.successors.items():
            if new not in self._replacing:
                continue
            if {old, new} < roster.membership.voters or {old, new} < roster.membership.outgoing:
                self._fault(f"38: {new} votes in the meta group beside {old}, which it replaces")
            if {old, new} <= set(roster.staying):
                self._fault(f"38: {new} and {old}, which it replaces, both stay on the ring")
            if (own_group := roster.group(new)) and old in own_group.initial_members:
                self._fault(f"38: the data group of {new} starts with {old}, which it replaces")

    def _check_swaps(self, state: MetaState, index: LogIndex) -> None:
        """A replacement never leaves the meta group short of a voter (invariant 39).

        So the group survives any one failure during a replacement, if it did before.
        """
        roster = state.roster
        if roster is None:
            return
        membership = roster.membership
        for new in state.replacements.taking_over:
            noted_at, voters = self._votes_to_swap.get(new, (0, frozenset()))
            if roster.is_joining(new):
                if index > noted_at:
                    staying = membership.voters.intersection(roster.staying)
                    self._votes_to_swap[new] = index, state.replacements.taken_over_by(new) & staying
            elif voters and membership.voters.isdisjoint({new, *voters}):
                self._fault(f"39: {sorted(voters)} have lost their votes, but their successor {new} has none")

    def _check_coverage(self, table: PartitionTable) -> None:
        """That each slot has one owner is in the form of the table; that all are there, and replicated, is not."""
        if table.slot_count != SLOT_COUNT:
            self._fault(f"20: a table of {table.slot_count} slots")
        wanted = min(table.replica_num, len(table.nodes))
        for header in table.headers:
            group = table.group_of(header)
            if len(set(group)) != wanted or group[0].identifier != header:
                self._fault(f"20: the group of {header} is {group}, {wanted} members from it on are wanted")
        if len(table.headers) == len(table.nodes):
            for node in table.nodes:
                groups = [header for header in table.headers if node in table.group_of(header)]
                if len(groups) != wanted:
                    self._fault(f"20: {node} is in the groups {groups}, not in {wanted}")

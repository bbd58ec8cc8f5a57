"""What the meta log knows about nodes that replace members (docs/internals/life-cycle.md, "Replacing a node").

A *successor* is a new node that has joined in the place of some members, which are its *predecessors*.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Annotated

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.types.identity import NodeId


@dataclass(frozen=True)
class Succession:
    """A successor that gets its place on the ring by a takeover, with its predecessors that are still present."""

    successor: Annotated[int, 1]
    predecessors: Annotated[tuple[int, ...], 2]
    is_ordered: Annotated[bool, 3] = False
    """True if a person has ordered the replacement. Entries of format 11 do not record that."""


@dataclass(frozen=True)
class AutomaticReplacement:
    """The record that a node with an empty directory has taken the place of a member, without a person's order."""

    address: Annotated[str, 1]
    """The address of the meta port that the old and the new node share."""
    replaced: Annotated[int, 2]
    """The identifier of the replaced member."""
    time_ms: Annotated[int, 3]
    """The time of the replacement, by the clock of the new node. It is only for display."""


class ConfirmationMissing(ChangeRunning):
    """An automatic replacement must wait until a person has confirmed an earlier one."""


@dataclass(frozen=True, slots=True)
class Replacements:
    """The replacements of nodes that are unfinished, or that nobody has confirmed yet.

    Meta snapshots store the three fields in three sections. `successors` and `successions` name only nodes of the
    roster, and no successor that is leaving.
    """

    successors: Mapping[NodeId, NodeId] = field(default_factory=dict, hash=False)
    """Each member that is being replaced, with its newest successor, whether that takes over or not."""
    successions: tuple[Succession, ...] = ()
    """The replacements by a takeover, oldest first. Several of them may name the same predecessor."""
    unconfirmed: tuple[AutomaticReplacement, ...] = ()
    """The last automatic replacement, until a person confirms it. The record outlasts the replaced node."""

    # -- successors and their predecessors

    def predecessors_of(self, successor: NodeId) -> frozenset[NodeId]:
        """Return the members in whose place a node has joined, with or without a takeover."""
        return self.taken_over_by(successor) | {old for old, new in self.successors.items() if new == successor}

    @property
    def taking_over(self) -> frozenset[NodeId]:
        """The successors that get their place on the ring by a takeover, and must not vote before it."""
        return frozenset(NodeId(record.successor) for record in self.successions)

    def taken_over_by(self, successor: NodeId) -> frozenset[NodeId]:
        """Return the members that a node's takeover makes leave. The set is empty for a node without a takeover."""
        own_records = (record for record in self.successions if record.successor == successor)
        return frozenset(NodeId(node) for record in own_records for node in record.predecessors)

    def is_ordered(self, successor: NodeId) -> bool:
        """Tell whether the record says that a person has ordered this node to replace its predecessors."""
        return any(record.is_ordered for record in self.successions if record.successor == successor)

    def with_inherited(self, replaced: frozenset[NodeId]) -> frozenset[NodeId]:
        """Return `replaced` plus all nodes that are in an unfinished takeover together with one of these nodes.

        If a new node dies while it replaces a member, the operator may name either of the two as the node to replace
        next. The next node must replace both, or it would vote beside the one that was not named.
        """
        for record in self.successions:
            involved = frozenset(map(NodeId, (record.successor, *record.predecessors)))
            if not involved.isdisjoint(replaced):
                replaced |= involved
        return replaced

    def after_arrival(
        self, successor: NodeId, replaced: frozenset[NodeId], *, takes_over: bool, is_ordered: bool = False
    ) -> Replacements:
        """Return the records after a new node has joined in the place of the `replaced` members."""
        added = (Succession(successor, tuple(sorted(replaced)), is_ordered),) if takes_over else ()
        successors = {**self.successors, **dict.fromkeys(replaced, successor)}
        return replace(self, successors=successors, successions=self.successions + added)

    def limited_to(self, present: frozenset[NodeId], leaving: frozenset[NodeId]) -> Replacements:
        """Return the records without the replacements that have ended, given the nodes of the roster.

        A replacement ends when its last predecessor is gone, or when its successor leaves.
        """
        staying = present - leaving
        remaining = (
            replace(record, predecessors=tuple(node for node in record.predecessors if node in present))
            for record in self.successions
            if record.successor in staying
        )
        return replace(
            self,
            successors={old: new for old, new in self.successors.items() if old in present and new in staying},
            successions=tuple(record for record in remaining if record.predecessors),
        )

    # -- automatic replacements

    def check_automatic(self, address: str) -> None:
        """Raise `ConfirmationMissing` if the member at this address must not be replaced automatically now.

        One empty directory is most likely a lost disk. A second one soon after more likely means that a wrong
        `data_dir` or a missing volume is being rolled out to all machines. If every node were replaced, all real
        directories would belong to removed nodes. So a replacement at a second address waits until a person has
        confirmed the first. A machine that loses its own directory again need not wait.
        """
        for earlier in self.unconfirmed:
            if earlier.address != address:
                raise ConfirmationMissing(
                    f"this data directory is empty, but the member at {earlier.address} was replaced for the same "
                    "reason, and nobody has confirmed that. Check data_dir on both machines, and that their volumes "
                    "are mounted. If both directories are lost for good, run the statement ACCEPT REPLACEMENT. See "
                    "'A volume that was not mounted' in docs/recovery.md"
                )

    def after_step(
        self, begun: Iterable[AutomaticReplacement], confirmed: tuple[AutomaticReplacement, ...]
    ) -> Replacements:
        """Return the records after a REPLACEMENT entry. Raises `ConfirmationMissing`."""
        after = replace(self, unconfirmed=tuple(one for one in self.unconfirmed if one not in confirmed))
        for new in begun:
            after.check_automatic(new.address)
            after = replace(after, unconfirmed=(new,))
        return after

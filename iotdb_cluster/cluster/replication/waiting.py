"""Callers that wait for the log: proposals until they are applied, reads until an index is reached."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.cluster.raft.events import Event
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, ReadOnly, RequestError
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.entries import Entry, Payload
from iotdb_cluster.types.identity import EntryId, GroupId, LogIndex, NodeId

Outcome = RequestError | None
"""The result of applying an entry: None, or the error that all replicas agree on."""


class NotLeader(NoLeader):
    """The call had no effect, because the asked node does not lead the group, or because no leader was reached.

    A leader raises it, too, if it cannot take the call now, for example while too many entries are uncommitted.

    `leader` is the presumed leader, if one is known.
    """

    def __init__(self, message: str, leader: NodeId | None) -> None:
        super().__init__(message)
        self.leader = leader


class EntryReplaced(NoLeader):
    """The error for a proposal that had no effect, because a later leader has put another entry at its index."""


@dataclass(slots=True)
class Proposal:
    """A caller's request to append payloads to the log, and the outcome of each once it is applied.

    `plans` holds the decoded form of each payload, or None. It saves decoding the entry again on this node.
    """

    payloads: tuple[Payload, ...]
    plans: tuple[object | None, ...]
    pending: Pending[list[Outcome]] = field(default_factory=Pending)
    outcomes: list[Outcome] = field(default_factory=list)
    left: int = 0

    def settle(self, position: int, outcome: Outcome) -> bool:
        """Record the outcome of the payload at `position`. Return True if all payloads are now applied."""
        self.outcomes[position] = outcome
        self.left -= 1
        return self.left == 0

    def answer(self) -> None:
        """Give the caller the outcomes, once all payloads have been applied."""
        self.pending.resolve(self.outcomes)


@dataclass(slots=True)
class ProposalBatch:
    """Proposals of one group that are appended together. It is the token of their `Propose` event."""

    proposals: list[Proposal] = field(default_factory=list)

    def payloads(self) -> tuple[Payload, ...]:
        if len(self.proposals) == 1:
            return self.proposals[0].payloads
        return tuple(payload for proposal in self.proposals for payload in proposal.payloads)

    def fail(self, error: RequestError) -> None:
        """Fail all proposals of the batch with `error`. None of them was appended."""
        for proposal in self.proposals:
            proposal.pending.fail(error)


def refuse(events: Iterable[Event], group: GroupId) -> None:
    """Fail the callers that wait for these events, because this node has left the group.

    The events had no effect, so the callers may ask another member.
    """
    for event in events:
        token = getattr(event, "token", None)
        if isinstance(token, Pending | ProposalBatch):
            token.fail(has_left(group))


def has_left(group: GroupId) -> NotLeader:
    """Return the error for a call to a group that this node has left meanwhile."""
    return NotLeader(f"this node has left group {group}", None)


def node_stops() -> ReadOnly:
    """Return the error for writes that a stopping node has neither appended to a log nor sent to a leader."""
    return ReadOnly("this node stops; the call had no effect: send it to another node")


class WaitingProposals:
    """The proposals that wait to be applied, by the log index of their entries. It is used only in turns."""

    def __init__(self) -> None:
        self._by_index: dict[LogIndex, tuple[int, Proposal, int]] = {}

    def __len__(self) -> int:
        return len(self._by_index)

    def accepted(self, batch: ProposalBatch, ids: Sequence[EntryId]) -> None:
        """Record that the payloads of `batch` were appended to the log as the entries `ids`."""
        position = 0
        for proposal in batch.proposals:
            count = len(proposal.payloads)
            proposal.outcomes = [None] * count
            proposal.left = count
            for offset in range(count):
                entry_id = ids[position + offset]
                self._by_index[entry_id.index] = (entry_id.term, proposal, offset)
            position += count

    def plan_of(self, entry: Entry) -> object | None:
        """Return the decoded plan of an entry that was proposed on this node, or None. That saves decoding it again."""
        waiting = self._by_index.get(entry.index)
        if waiting is None or waiting[0] != entry.term:
            return None
        return waiting[1].plans[waiting[2]]

    def applied(self, entry: Entry, outcome: Outcome) -> Proposal | None:
        """Record the outcome of an applied entry. Return its proposal if all entries of the proposal are now applied.

        If another leader's entry has this index, the payload that was appended there had no effect, and its outcome is
        `EntryReplaced`. Earlier payloads of the same proposal may have taken effect.
        """
        waiting = self._by_index.pop(entry.index, None)
        if waiting is None:
            return None
        term, proposal, position = waiting
        if term != entry.term:
            outcome = EntryReplaced("another leader's entry replaced this one; it had no effect")
        return proposal if proposal.settle(position, outcome) else None

    def skipped_to(self, index: LogIndex) -> None:
        """Fail the proposals up to `index` with `OutcomeUnknown`, because a snapshot has replaced the log up to there.

        The snapshot may or may not contain their entries.
        """
        for waiting_index in sorted(i for i in self._by_index if i <= index):
            _, proposal, _ = self._by_index.pop(waiting_index)
            proposal.pending.fail(OutcomeUnknown("a snapshot replaced the log; the call may have taken effect"))

    def fail_all(self, error: RequestError) -> None:
        waiting, self._by_index = self._by_index, {}
        for _, proposal, _ in waiting.values():
            proposal.pending.fail(error)


class WaitingReads:
    """Reads that wait until an index is applied. Used only in turns."""

    def __init__(self) -> None:
        self._waiting: list[tuple[LogIndex, Pending[LogIndex]]] = []

    def add(self, index: LogIndex, applied: LogIndex, pending: Pending[LogIndex]) -> None:
        if index <= applied:
            pending.resolve(applied)
        else:
            self._waiting.append((index, pending))

    def applied(self, applied: LogIndex) -> None:
        if not self._waiting:
            return
        ready = [pending for index, pending in self._waiting if index <= applied]
        self._waiting = [(index, pending) for index, pending in self._waiting if index > applied and not pending.done]
        for pending in ready:
            pending.resolve(applied)

    def fail_all(self, error: RequestError) -> None:
        waiting, self._waiting = self._waiting, []
        for _, pending in waiting:
            pending.fail(error)

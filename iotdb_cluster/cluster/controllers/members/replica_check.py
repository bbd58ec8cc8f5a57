"""Compares a replica with its group before it is dropped.

No leader calls a node that has left its group, so no leader compares their logs. But the group may have lost entries
while the node was away, and then this replica is the last one that has them.
"""

from collections.abc import Collection
from dataclasses import dataclass, field

from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.errors import EntriesContradicted
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.membership import majority_of


@dataclass(slots=True)
class _Round:
    """One round of asking `asked` nodes for their committed history.

    Any thread may add a response. None stands for a failed call.
    """

    asked: int
    begun_at_ms: int
    answers: list[CommittedHistory | None] = field(default_factory=list)


def _agrees(answer: CommittedHistory, own: CommittedHistory, opposing: list[CommittedHistory]) -> bool:
    """Return True if another node's history of committed entries (`answer`) supports this member's history (`own`).

    A history that is too short to tell `own` from the `opposing` histories does not count.
    """
    if own.contradicts(answer):
        return False
    return answer.commit_index >= own.commit_index or any(map(answer.contradicts, opposing))


def _group_size(member: RaftMember, witnesses: Collection[NodeId], *, has_ended: bool) -> int:
    """Return the number of voters from which the majority of a group is computed.

    That is the number of `witnesses`, the nodes that are asked for their history. For a group that has ended, all nodes
    are asked, so the voters of its last membership count instead.
    """
    membership = member.raft.membership
    return len(membership.voters if has_ended and membership is not None else witnesses)


class ReplicaCheck:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._rounds: dict[GroupId, _Round] = {}
        self.disputed: frozenset[GroupId] = frozenset()
        """The groups whose members have contradicting histories, with a majority for neither.

        Any thread may read it.
        """

    def forget(self, group: GroupId) -> None:
        """Discard the running check of a group, because its replica is dropped or is needed again."""
        self._rounds.pop(group, None)
        self.disputed -= {group}

    def allows(self, member: RaftMember, witnesses: Collection[NodeId], *, has_ended: bool) -> bool:
        """Return True if the replica may be dropped, because one of the nodes `witnesses` has committed all that it has
        committed.

        Call this method in every turn until it returns True.

        If the group has ended, nobody commits any more. Then it is enough that no witness contradicts this member.

        If a witness contradicts it, the majority of the group decides. Raises `EntriesContradicted` if that majority
        has another history. While neither side has a majority, the replica stays.
        """
        context, group = self._context, member.group
        current = self._rounds.get(group) or self._ask(group, witnesses)
        own, answers = member.raft.committed_history, list(current.answers)
        known = [answer for answer in answers if answer is not None]
        opposing = [answer for answer in known if own.contradicts(answer)]
        agreeing = [answer for answer in known if _agrees(answer, own, opposing)]
        majority = majority_of(_group_size(member, witnesses, has_ended=has_ended))
        if len(opposing) >= majority:
            raise EntriesContradicted(own.commit_index, group=group)
        is_over = len(answers) == current.asked
        # This node counts for its own history. It waits for all answers, because they may still outvote it.
        is_disputed = bool(opposing) and not (is_over and len(agreeing) + 1 >= majority)
        is_spare = (has_ended and is_over) or any(answer.commit_index >= own.commit_index for answer in agreeing)
        if is_spare and not is_disputed:
            self.forget(group)
            return True
        if is_over:
            self.disputed = self.disputed | {group} if is_disputed else self.disputed - {group}
        if is_over and context.clock.now_ms() >= current.begun_at_ms + context.settings.heartbeat_interval_ms:
            del self._rounds[group]
        return False

    def _ask(self, group: GroupId, witnesses: Collection[NodeId]) -> _Round:
        context = self._context
        others = sorted(set(witnesses) - {context.me.identifier})
        nodes = [node for node in map(context.address_book.find, others) if node is not None]
        current = self._rounds[group] = _Round(len(nodes), context.clock.now_ms())
        for node in nodes:
            context.peers.ask_history(node, group, current.answers.append)
        return current

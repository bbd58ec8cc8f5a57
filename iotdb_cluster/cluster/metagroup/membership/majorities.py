"""Decides whether a change of nodes or replicas leaves a live majority in every group that it affects.

The leader of the meta group asks this before it logs REMOVE_NODE, TAKEOVER or REPLICAS.
"""

from dataclasses import replace

from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.roster import read_removal, read_replicas, remove_node_payload
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.replacements import Replacements

Nodes = frozenset[NodeId]


class MajorityMissing(RequestError):
    """Raised if a group lacks a live majority before or after a change, or a successor is silent. Nothing changed."""


def checked_change(
    payload: Payload, roster: Roster, book: MoveBook, live: Nodes, stalled: Nodes = frozenset()
) -> Payload:
    """Check that a node's removal or a new number of replicas leaves live majorities, and return the entry to log.

    Raises `MajorityMissing` if an affected group lacks one before or after the change. The roster may refuse the
    change, too.

    `live` are the nodes that answer the leader, and `stalled` are those of them that cannot catch up.
    """
    if payload.kind == EntryKind.REPLICAS:
        count = read_all(read_replicas, "REPLICAS", payload.body)
        # Whether the format allows a change during a removal is decided when the entry is applied.
        after = roster.after_replicas(count, roster.table.meta_index, may_relieve=True)
        if after is not roster and (missing := _missing_majority(roster, after, book, live, frozenset())):
            remedy = "start or replace these nodes first"
            raise MajorityMissing(f"{count} replicas are not possible now: {missing}; {remedy}")
        return payload
    node, _ = read_all(read_removal, "REMOVE_NODE", payload.body)
    registered = roster.node(node.identifier)
    if registered is None or roster.is_joining(node.identifier) or node.identifier in roster.leaving:
        return payload
    # The removal of a dead node waits for nothing: its groups lack a replica, and other changes may wait for it.
    # The same holds for a stalled node. It still serves until it has left, so it counts for the majorities below.
    # The entry says so, because the nodes that apply it cannot know who is alive.
    is_urgent = node.identifier not in live - stalled
    after = roster.after_removing(registered, is_urgent=is_urgent)
    if missing := _missing_majority(roster, after, book, live, frozenset({node.identifier})):
        raise MajorityMissing(f"{registered} can't be removed now: {missing}")
    return remove_node_payload(registered, is_urgent=is_urgent)


def checked_takeover(
    takeover: Takeover,
    replacements: Replacements,
    roster: Roster,
    book: MoveBook,
    live: Nodes,
    stalled: Nodes = frozenset(),
) -> Takeover:
    """Check that each affected group keeps a live majority when a new node takes over from the nodes it replaces.

    Return the entry to log, which is marked as urgent if a replaced node is dead or cannot catch up. Raises
    `MajorityMissing`, also if the new node does not answer, or an error of `Takeover.roster_after`.
    """
    successor = NodeId(takeover.successor)
    removed = replacements.taken_over_by(successor) & roster.table.identifiers
    takeover = replace(takeover, is_urgent=not removed <= live - stalled)
    after = takeover.roster_after(roster, replacements, roster.table.meta_index)
    if after is roster:
        return takeover
    if successor not in live:
        raise MajorityMissing(f"{roster.node(successor)} can't replace a node now: it does not answer the meta leader")
    if missing := _missing_majority(roster, after, book, live, removed):
        raise MajorityMissing(
            f"{roster.node(successor)} can't replace a node now: {missing}; start the nodes that are off"
        )
    return takeover


def _missing_majority(before: Roster, after: Roster, book: MoveBook, live: Nodes, removed: Nodes) -> str | None:
    """Name a group that lacks a live majority before or after a change. Return None if there is no such group.

    The check covers the groups of the `removed` nodes, and any new group. If no node is removed, it covers all groups
    whose members change.

    A live majority has every committed entry, so new members can copy all of them. A group that is about to end
    gets no new members, but it needs a majority to finish its moves.
    """
    voters = before.membership.voters
    affected: dict[str, tuple[Nodes, Nodes]] = {}
    if voters & removed:
        # A successor does not count, so that a mistyped order waits while another node is dead.
        # The only voter has no others, and must be alive itself.
        affected["the meta group"] = (voters, voters - removed or voters)
    for record in after.groups:
        wanted = after.wanted_members(record.header.identifier)
        if wanted is None and GroupId(record.header.identifier) in book.groups:
            wanted = record.members
        is_new = before.group(record.header.identifier) is None
        is_changed = bool(removed & record.members) if removed else wanted != record.members
        if wanted is not None and (is_new or is_changed):
            affected[f"the data group of header {record.header.identifier}"] = (record.members, wanted)
    for name, memberships in affected.items():
        for members in memberships:
            if len(members & live) < majority_of(len(members)):
                silent = ", ".join(str(before.node(member) or member) for member in sorted(members - live))
                return f"of the {len(members)} members of {name} too many do not answer ({silent})"
    return None

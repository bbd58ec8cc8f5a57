"""Decides whether a cluster can do without a member (docs/internals/life-cycle.md, "Replacing a node").

A live majority of a group has every write that the group has acknowledged. Without one, the directory of the member may
have the only copy.
"""

from collections.abc import Collection, Iterable

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.status.report import GroupReport, Report, group_name


def group_that_needs(lost: Collection[NodeId], newest: Report, reports: Iterable[Report]) -> str | None:
    """Return the name of a group in which a `lost` node votes, and which has no live majority without these nodes.

    Return None if there is no such group. A group without slots whose header (its first node) is lost or leaving does
    not count. `newest` is the report with the newest meta log, and `reports` are those of the members that respond. A
    member counts only for the groups of which it shows an undamaged and complete replica.
    """
    others = [report for report in reports if report.node.identifier not in lost]
    for header in (None, *sorted(newest.slots)):
        is_ending = header is not None and not newest.slots[header] and _leaves(header, lost, newest)
        views = {report.node.identifier: view for report in others if (view := _replica_in(report, header))}
        for voters in _voter_sets(header, newest, views.values()):
            has_majority = len(voters & views.keys()) >= majority_of(len(voters))
            if not is_ending and not voters.isdisjoint(lost) and not has_majority:
                return group_name(header)
    return None


def _leaves(node: NodeId, lost: Collection[NodeId], newest: Report) -> bool:
    return node in lost or newest.states.get(node) == "leaving"


def _replica_in(report: Report, header: NodeId | None) -> GroupReport | None:
    if header in report.damaged_groups:
        return None
    complete = (view for view in report.groups if view.members and not view.is_incomplete)
    return next((view for view in complete if view.header == header), None)


def _voter_sets(header: NodeId | None, newest: Report, views: Collection[GroupReport]) -> list[set[NodeId]]:
    """Return the voters of a group, according to the member with the most advanced log, or else to the meta log.

    During a joint change, the outgoing voters are a second set.
    """
    if views:
        view = max(views, key=lambda view: (view.commit_index, view.last_index))
        return [set(view.members), set(view.outgoing)]
    if header is None:
        return [{node for node, state in newest.states.items() if state == "voter"}]
    return [set(newest.group_members.get(header, ()))]

"""Tells from a survey how far the nodes of a cluster have come with joining and leaving."""

from enum import IntEnum

from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.report import Report


class NodeState(IntEnum):
    """The state of a member as users see it, numbered as in `admin.thrift`."""

    JOINING = 0
    RUNNING = 1
    LEAVING = 2
    DOWN = 3


def node_state(survey: HealthSurvey, member: Node) -> NodeState:
    if member.identifier not in survey.reports:
        return NodeState.DOWN
    if survey.is_leaving(member):
        return NodeState.LEAVING
    is_joining = survey.awaits_bootstrap or member.identifier in survey.newest.joining
    return NodeState.JOINING if is_joining else NodeState.RUNNING


def are_changes_complete(survey: HealthSurvey) -> bool:
    """Tell whether no node joins, leaves or awaits its replacement, and no data moves.

    The survey may be out of date, unless a quorum has confirmed the meta log of one of its nodes before.
    """
    newest = survey.newest
    all_vote = all(state == "voter" for state in newest.states.values())
    return not newest.blind and all_vote and not newest.successors and newest.change is None


def bytes_to_move(survey: HealthSurvey, node: NodeId) -> int:
    """Estimate the bytes that a member has still to receive or, if it is leaving, to hand over.

    The meta log knows only which copies are complete, so the progress of the others comes from the nodes that receive
    them. A leaving node has come as far as all receivers together.
    """
    planned = survey.newest.bytes_to_move

    def left_for(receiver: NodeId) -> int:
        report = survey.reports.get(receiver)
        return max(0, planned.get(receiver, 0) - (0 if report is None else _copied_bytes(report)))

    if survey.state_of(node) != "leaving":
        return left_for(node)
    receivers = [receiver for receiver in planned if survey.state_of(receiver) != "leaving"]
    total_bytes = sum(planned[receiver] for receiver in receivers)
    held_bytes = planned.get(node, 0)
    return held_bytes * sum(map(left_for, receivers)) // total_bytes if total_bytes else held_bytes


def _copied_bytes(report: Report) -> int:
    """Return how much a node has received in the copies that are not complete yet."""
    in_moves = sum(move.copied_bytes for move in report.moves if move.state in ("copying", "fenced"))
    return in_moves + sum(snapshot.copied_bytes for snapshot in report.snapshots.values())

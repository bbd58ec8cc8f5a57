"""The checks of `/livez` and `/readyz`, which examine one node's report (docs/internals/life-cycle.md, "Readiness")."""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import GroupReport, Report, group_name

ELECTION_TIMEOUTS = 4
"""The number of election timeouts that an election with split votes may take.

During that time, requests wait, and the node stays ready.
"""


class Check(NamedTuple):
    """A health check. `fault` describes what is wrong in a report, or returns None."""

    name: str
    fault: Callable[[Report], str | None]


def _was_led_lately(report: Report, group: GroupReport) -> bool:
    return group.leaderless_ms is not None and group.leaderless_ms < ELECTION_TIMEOUTS * report.election_timeout_ms


def _needs_vote(report: Report, header: NodeId, node: NodeId) -> bool:
    """Tell whether `node` is a member of the data group named after `header`, and that group must keep working.

    A group does not count if its header is leaving the cluster and the group has no slots, because it will soon be
    dissolved.
    """
    is_ending = report.states.get(header) == "leaving" and not report.slots.get(header)
    return node in report.group_members.get(header, ()) and not is_ending


def _no_quorum(report: Report) -> str | None:
    """Return a fault if the node cannot reach a majority of the meta group, or else None.

    The majority's confirmation for this one check may be late because of load or an election. So it is enough that the
    group has had a leader recently, and that the node is not known to be cut off. A leader without a majority would
    have stepped down.
    """
    if report.quorum_ms is not None:
        return None
    if report.meta is not None and _was_led_lately(report, report.meta) and not report.cut_off_from:
        return None
    return "no majority of the meta group answers"


def _is_blind(report: Report) -> str | None:
    return (report.obstacle or "the node has not met its cluster yet") if report.blind else None


def _is_learner(report: Report) -> str | None:
    state = report.states.get(report.node.identifier, "not in the cluster")
    return None if state == "voter" else f"the node is {state}"


def _without_leader(report: Report) -> str | None:
    own = report.node.identifier
    needed = [group for group in report.groups if group.header is None or _needs_vote(report, group.header, own)]
    leaderless = [group for group in needed if group.leader is None and not _was_led_lately(report, group)]
    return f"no leader: {', '.join(group_name(group.header) for group in leaderless)}" if leaderless else None


def _predecessor_votes(report: Report) -> str | None:
    """Return a fault if a node that this node replaces still votes in some group, or else None.

    The replaced node is dead, but still counts when a majority is needed. So stopping one more node could block all
    writes. A data group that is about to be dissolved does not count (see `_needs_vote`).
    """
    own = report.node
    for member in report.members:
        old = member.identifier
        is_replaced = report.successors.get(old) == own.identifier or member.meta_address == own.meta_address
        if member == own or not is_replaced:
            continue
        votes_in_meta = report.meta is not None and old in report.meta.members
        if votes_in_meta or any(_needs_vote(report, header, old) for header in report.group_members):
            return ": ".join(filter(None, (f"this node replaces node {old}, which still votes", report.obstacle)))
    return None


def _is_full(report: Report) -> str | None:
    if not report.is_disk_full:
        return None
    return f"{report.disk_free_bytes} bytes are free, disk_reserve_mb keeps {report.disk_reserve_bytes}"


LIVE = (Check("serializable_read", lambda report: None),)
"""The checks of `/livez`. A node is live if it responds at all."""
READY = (
    *LIVE,
    Check("not_stopping", lambda report: "the node stops" if report.is_stopping else None),
    Check("cluster_known", _is_blind),
    Check("non_learner", _is_learner),
    Check("leaders", _without_leader),
    Check("caught_up", lambda report: report.start_backlog),
    Check("predecessor_gone", _predecessor_votes),
    Check("disk_reserve", _is_full),
    Check("linearizable_read", _no_quorum),
)

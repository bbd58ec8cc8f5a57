"""Follows a new node until it has joined its cluster."""

from collections.abc import Callable
from dataclasses import dataclass

from iotdb_cluster.client.admin.changes.reports import describe_copies, report_of, survey_from
from iotdb_cluster.client.admin.changes.start_progress import start_progress
from iotdb_cluster.client.admin.changes.watch import POLL_S, ChangeWatch
from iotdb_cluster.client.admin.replacement_refusals import check_purpose
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    CommandRefused,
)
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.status.report import Report


@dataclass
class JoinWatch(ChangeWatch):
    """A watcher that waits until a new node, whose process is already running, has joined its cluster.

    `address` is the node's meta port. `check_runs` raises `NodeEnded` if the process has exited. `on_wait` works as in
    `Removal`. `replaces` is the member that the user has told the node to replace, if any.
    """

    address: Address
    check_runs: Callable[[], None]
    say: Callable[[str], None]
    on_wait: Callable[[], None] = lambda: None
    replaces: NodeId | None = None

    def poll(self) -> Report | None:
        """Return the node's report, or None while it does not respond.

        Raises `CommandRefused` if the node has exited or was removed, or if the meta log gives it another purpose.
        """
        report = report_of(self.address)
        if report is None:
            self.check_runs()
        elif report.is_removed:
            raise CommandRefused(report.obstacle or f"{report.node} was removed from its cluster")
        else:
            check_purpose(report, report.node, self.replaces, survey_from)
        return report

    def wait(self, timeout_s: float) -> Report:
        """Wait until the node and all its replicas have joined, and return its report. Raises `CommandRefused`."""
        report = self._wait_until_joined(timeout_s)
        self._tell(f"node {report.node.identifier} is in: {_share(report)}")
        if report.node.identifier not in report.successors.values():  # Otherwise the removal follows, and says it.
            self._tell_forecast(ZonePlan.of_report(report))
        for advice in filter(None, (each.advice for each in report.databases.values())):
            self.say(advice)
        return report

    def wait_until_informed(self, timeout_s: float) -> None:
        """Wait until the node knows its cluster. Raises `CommandRefused`."""
        for _ in Timeout(timeout_s).polls(POLL_S):
            report = report_of(self.address)
            if report is not None and not report.blind:
                return
            self.check_runs()
            self._tell(start_progress(report).words)
        raise CommandRefused(f"the node knows no cluster after {timeout_s:.0f} s; it keeps running")

    def _wait_until_joined(self, timeout_s: float) -> Report:
        for _ in Timeout(timeout_s).polls(POLL_S):
            report = self.poll()
            if report is not None and describe_join(report) is None:
                return report
            self._tell(describe_join(report) or "")
            self._tell_reasons(report)
            self.on_wait()
        raise CommandRefused(f"not in after {timeout_s:.0f} s: {self._said}; the node keeps trying")


def is_arriving(report: Report) -> bool:
    """Tell whether a node's own report shows that it is new, and still lacks its vote, a replica or its first slots.

    A node that has its vote counts only if a removed member had its address.
    """
    if report.blind:
        return all(group.header is None for group in report.groups)
    me = report.node.identifier
    if report.states.get(me) != "voter":
        return report.states.get(me) != "leaving" and not report.is_removed
    # Any member may get replicas or slots from another change. So a voter counts only if it follows a removed node.
    if all(removed.meta_address != report.node.meta_address for removed in report.removed_members):
        return False
    is_copying = any(group.role == "learner" for group in report.groups) or me in {move.target for move in report.moves}
    return is_copying or (report.change is not None and not report.slots.get(me))


def describe_join(report: Report | None) -> str | None:
    """Describe what a joining node is waiting for, according to its own report. Return None once it has joined."""
    if report is None:
        return "the node starts"
    me = report.node.identifier
    state = report.states.get(me)
    if report.blind or state is None:
        answers = "; ".join(f"{address}: {answer}" for address, answer in report.waits_for.items())
        return f"{report.obstacle or 'it asks the seed nodes to be added'}{f' ({answers})' if answers else ''}"
    if me not in report.slots:
        part = "is known to the cluster" if state == "joining" else f"catches up with the meta log as a {state}"
        return f"it {part}; one node is taken in at a time"
    wanted = {header for header, members in report.group_members.items() if me in members}
    held = {group.header for group in report.groups if me in group.members}
    missing = len(wanted - held)
    if not missing and report.slots_to_move:
        copied = describe_copies(report, report.moves)
        return f"slots move: it has {report.slots[me]}, {report.slots_to_move} still to move{copied}"
    if missing or report.change is not None:
        behind = f"it catches up in {counted(missing, 'data group')}" if missing else "it has caught up"
        return f"it is on the ring; {behind} ({report.change or 'members change'})"
    return None


def _share(report: Report) -> str:
    me = report.node.identifier
    groups = sum(me in members for members in report.group_members.values())
    data = f", {report.share_of(me):.0%} of the data" if any(report.group_bytes.values()) else ""
    return f"{counted(report.slots.get(me, 0), 'slot')}, a replica of {counted(groups, 'data group')}{data}"

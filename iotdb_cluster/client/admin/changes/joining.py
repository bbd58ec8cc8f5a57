"""Follows a new node until it has joined its cluster."""

from collections.abc import Callable
from dataclasses import dataclass, field

from iotdb_cluster.client.admin.changes.reports import MovedShare, report_of, survey_from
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
    _share: MovedShare = field(default_factory=MovedShare, init=False)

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
        self._tell(f"node {report.node.identifier} is in: {_holdings(report)}")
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

    def describe(self, report: Report | None) -> str:
        """Describe how far the node has come with joining, according to its own report."""
        if report is None:
            return "the node starts"
        me = report.node.identifier
        if report.blind or me not in report.states:
            answers = "; ".join(f"{address}: {answer}" for address, answer in report.waits_for.items())
            return f"{report.obstacle or 'it asks the seed nodes to be added'}{f' ({answers})' if answers else ''}"
        if me not in report.slots:
            return "it copies the cluster's metadata; nodes join one at a time"
        return f"joining: {self._share.describe(report, me) or 'it takes over its part of the work'}"

    def _wait_until_joined(self, timeout_s: float) -> Report:
        for _ in Timeout(timeout_s).polls(POLL_S):
            report = self.poll()
            if report is not None and has_joined(report):
                return report
            self._tell(self.describe(report))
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


def has_joined(report: Report) -> bool:
    """Tell whether a node's own report shows that it has all its replicas, and that no more data moves."""
    me = report.node.identifier
    wanted = {header for header, members in report.group_members.items() if me in members}
    held = {group.header for group in report.groups if me in group.members}
    return me in report.slots and wanted <= held and not report.slots_to_move and report.change is None


def _holdings(report: Report) -> str:
    if not any(report.group_bytes.values()):
        return "it takes its part of all new data"
    return f"it holds {report.share_of(report.node.identifier):.0%} of the data"

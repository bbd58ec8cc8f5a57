"""Requests the removal of a node, also for a successor that replaces it, and waits until the node is gone."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from iotdb_cluster.client.admin.calls import MetaClient
from iotdb_cluster.client.admin.changes.joining import JoinWatch
from iotdb_cluster.client.admin.changes.reports import (
    MovedShare,
    describe_silent_members,
    first_report,
    survey_from,
)
from iotdb_cluster.client.admin.changes.watch import CALL_TIMEOUT_MS, POLL_S, ChangeWatch, how_to_watch
from iotdb_cluster.client.admin.removal_refusals import member_to_remove, silence_text, too_few_nodes_text
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    CommandRefused,
    NodeEnded,
    OutcomeUnknown,
    RequestError,
    StatusCode,
    Unreachable,
)
from iotdb_cluster.health.advice import cancellation
from iotdb_cluster.health.steps import removal_command
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.system.interruptions import NOTHING_CHANGED
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.status.report import Report

AGREE = -1
REJECT = -3
CLUSTER_TOO_SMALL = -9
ASK_AGAIN = -10

REFUSED_S = 5.0
"""How long a refusal must last to count as final. An election may cause shorter refusals."""

NODE_REFUSED_S = 10.0
"""How long the cluster must refuse a removal that a replacement node requests, before that counts as final.

It exceeds `REFUSED_S`, because a node retries more slowly.
"""


class RemovalResult(IntEnum):
    """The result of a removal, as the exit status of a command: 0 only when the node is gone."""

    GONE = 0
    REFUSED = 1
    LEAVING = 3
    """The node is still leaving by itself. The command has timed out, or was told not to wait."""


@dataclass
class Removal(ChangeWatch):
    """The removal of the node at `target` (IP address and meta port), from the request until the node is gone.

    `asked` lists the nodes to contact, at least one of which must know the cluster's members. `identifier` chooses
    between a dead node and a new one with the same address. `on_wait` is called between two polls, and may raise to end
    the wait.
    """

    target: Address
    asked: Sequence[Address]
    say: Callable[[str], None]
    identifier: NodeId | None = None
    on_wait: Callable[[], None] = lambda: None
    outlook: str = field(default=NOTHING_CHANGED, init=False)
    """The message that tells the user what happens to the removal if `run` is interrupted now."""
    _refusal: Timeout | None = field(default=None, init=False)
    """Runs while the cluster refuses. Once it has passed, the refusal counts as final."""
    _reason: str = field(default="", init=False)
    _successor: JoinWatch | None = field(default=None, init=False)

    def run(self, timeout_s: float, *, wait: bool) -> RemovalResult:
        """Request the removal until the cluster accepts or refuses it, and with `wait`, wait until the node is gone.

        It gives up after `timeout_s`. Running it again resumes watching.
        """
        timeout = Timeout(timeout_s)
        try:
            survey = self._survey()
            member = member_to_remove(survey, self.target, self.identifier)
            # Without the identifier, a run after the end of this removal would mean the other node at the address.
            command = f"'{removal_command(survey, member)}'" if survey.others_at(member) else "the same command"
            self.outlook = f"the removal may have begun, and then continues. {how_to_watch(command)}"
            self._ask(member, survey.newest, timeout)
        except CommandRefused as refusal:
            self._tell(f"not removed: {refusal}")
            return RemovalResult.REFUSED
        self.outlook = f"the removal continues, so do not switch the node off yet. {how_to_watch(command)}"
        self._tell_forecast(ZonePlan.of_report(survey.newest).without([member.identifier]))
        if not wait:
            self._tell("the node leaves by itself from here on; 'iotdb-cluster status' shows how far it is")
            return RemovalResult.LEAVING
        if (report := self._watch(frozenset({member.identifier}), survey.newest, timeout)) is None:
            return RemovalResult.LEAVING
        # Users switch the machine off when they read the plain "removed".
        if others := [str(node.identifier) for node in report.members if node.meta_address == self.target]:
            self._tell(
                f"node {member.identifier} is gone, but the cluster still needs this machine for node {others[0]}"
            )
        else:
            self._tell("removed")
        return RemovalResult.GONE

    def follow(self, successor: JoinWatch, timeout_s: float, *, must_ask: bool = False) -> RemovalResult:
        """Wait until a new node has taken the place of the node `identifier`. Raises `NodeEnded` or `CommandRefused`.

        The new node requests the removal itself, unless it was started without being told to replace a node. With
        `must_ask`, this method requests the removal once the new node has its place on the ring of nodes.

        The wait also ends if the cluster refuses the removal, or after `timeout_s`.
        """
        assert self.identifier is not None, "a successor replaces one known node"
        timeout = Timeout(timeout_s)
        self._successor = successor
        is_on_ring = False
        for _ in timeout.polls(POLL_S):
            report = successor.poll()
            if report is not None and report.node.identifier in report.slots:
                if not is_on_ring:
                    self._tell(f"node {report.node.identifier} has its place in the cluster")
                is_on_ring = True
                if must_ask or report.states.get(self.identifier, "leaving") == "leaving":
                    return self._finish_replacement(report, timeout)
            if report is not None and not report.blind and report.obstacle:
                if self._is_refused_for_long(report.obstacle):
                    cancel = cancellation(HealthSurvey([report]), report.node)
                    how_to_cancel = "" if cancel is None else f". To cancel the replacement, {cancel.words}"
                    self._tell(f"not removed: {report.obstacle}; the new node keeps asking{how_to_cancel}")
                    return RemovalResult.REFUSED
            else:
                self._refusal = None
                if not is_on_ring:
                    self._tell(successor.describe(report))
            self._after_poll(report)
        if not is_on_ring:
            raise CommandRefused(f"not in after {timeout_s:.0f} s: {self._said}; the node keeps trying")
        self._tell("timed out; the new node keeps asking for the removal")
        return RemovalResult.LEAVING

    def _finish_replacement(self, report: Report, timeout: Timeout) -> RemovalResult:
        """Request the removal of the replaced node, and wait until it is gone.

        `report` comes from its successor, which may replace other members, too.
        """
        named = [member for member in report.members if member.identifier == self.identifier]
        try:
            for member in named:
                self._ask(member, report, timeout)
        except NodeEnded:
            raise
        except CommandRefused as refusal:
            self._tell(f"not removed: {refusal}")
            return RemovalResult.REFUSED
        predecessors = {old.identifier for old in report.predecessors_of(report.node.identifier)}
        leaving = {old for old in predecessors if report.states.get(old) == "leaving"}
        awaited = frozenset(leaving | {member.identifier for member in named})
        self._tell_forecast(ZonePlan.of_report(report).without(awaited))
        if self._watch(awaited, report, timeout) is None:
            return RemovalResult.LEAVING
        self._tell("removed")
        return RemovalResult.GONE

    def _after_poll(self, report: Report | None) -> None:
        """Say what the removal waits for. Raises `NodeEnded` if a successor has died."""
        if self._successor is not None:
            self._successor.check_runs()
        self._tell_reasons(report)
        self.on_wait()

    def _is_refused_for_long(self, refusal: str) -> bool:
        self._refusal = self._refusal or Timeout(NODE_REFUSED_S)
        self._tell(refusal)
        return self._refusal.has_passed

    def _survey(self) -> HealthSurvey:
        """Survey all members, because the first one that responds may not have heard of the newest node yet."""
        report = first_report(self.asked, avoided=self.target)
        if report is None:
            raise CommandRefused(f"no node of a running cluster responds at {', '.join(map(address_text, self.asked))}")
        survey = survey_from(report)
        # The given nodes may be no members any more, or only the one that is about to exit.
        staying = [node.meta_address for node in survey.members if node.meta_address != self.target]
        self.asked = list(dict.fromkeys([*self.asked, *staying]))
        return survey

    def _ask(self, member: Node, report: Report, timeout: Timeout) -> None:
        """Repeat the removal request until the member is leaving or gone.

        `report` must list it as a member. Raises `CommandRefused`.
        """
        self._refusal = None
        if _is_leaving_or_gone(member, report):
            return
        for _ in timeout.polls(POLL_S):
            answer = self._ask_each(member, timeout)
            if answer == AGREE:
                return
            # An earlier request may have taken effect although its response was lost.
            report = first_report(self.asked, avoided=self.target, not_before=report) or report
            if _is_leaving_or_gone(member, report):
                return
            if answer == REJECT:
                raise CommandRefused(f"the node that was asked does not know {member}")
            if answer == CLUSTER_TOO_SMALL:
                raise CommandRefused(too_few_nodes_text(survey_from(report), member))
            if self._refusal is not None and self._refusal.has_passed:
                survey = survey_from(report)
                other = next((node for node in survey.silent if node != member), None)
                raise CommandRefused(self._reason + ("" if other is None else f". {silence_text(survey, other)}"))
            self._after_poll(report)
        raise CommandRefused("timed out before the cluster accepted the removal; 'iotdb-cluster status' says why")

    def _ask_each(self, member: Node, timeout: Timeout) -> int | None:
        """Send the removal request to each node in turn, and return the first response other than "ask again", or None.

        A refusal for lack of disk space raises `CommandRefused`. Other refusals are recorded, and the next node is
        asked.
        """
        for address in self.asked:
            timeout_ms = int(min(CALL_TIMEOUT_MS, max(1.0, timeout.left_s) * 1000))
            try:
                with MetaClient(address, timeout_ms=timeout_ms) as client:
                    answer = client.remove_node(*self.target, member.identifier)
            except (Unreachable, OutcomeUnknown) as error:
                self._tell(f"{address_text(address)}: {error.message}")
                continue
            except RequestError as refusal:
                if refusal.code == StatusCode.DISK_SPACE_INSUFFICIENT_ERROR:
                    raise CommandRefused(refusal.message) from refusal
                self._refusal = self._refusal or Timeout(REFUSED_S)
                self._reason = refusal.message
                self._tell(f"{address_text(address)}: {refusal.message}")
                continue
            self._refusal = None
            if answer != ASK_AGAIN:
                return answer
            self._tell("the cluster is busy with another change; this one waits")
        return None

    def _watch(self, awaited: frozenset[NodeId], known: Report, timeout: Timeout) -> Report | None:
        """Wait for a report that no longer lists the `awaited` nodes, and return it, or None after a timeout.

        `known` is an earlier report that lists them as members.
        """
        shares = {identifier: MovedShare() for identifier in awaited}
        for _ in timeout.polls(POLL_S):
            report = first_report(self.asked, avoided=self.target, not_before=known)
            if report is not None:
                left = awaited & {node.identifier for node in report.members}
                if not left:
                    return report
                leaving = [identifier for identifier in sorted(left) if report.states.get(identifier) == "leaving"]
                if leaving:
                    progress = shares[leaving[0]].describe(report, leaving[0]) or "it hands over its work"
                    self._tell(f"leaving: {progress}{describe_silent_members(report, awaited)}")
                else:
                    self._tell("leaving")
            self._after_poll(report)
        self._tell("timed out; the removal continues in the background")
        return None


def _is_leaving_or_gone(member: Node, report: Report) -> bool:
    return report.states.get(member.identifier) == "leaving" or member not in report.members

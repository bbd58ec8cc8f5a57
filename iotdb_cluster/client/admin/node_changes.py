"""Requests and follows changes to a cluster for the CLI: nodes that start, join or leave, and a new replica count."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from iotdb_cluster.client.admin.calls import MetaClient, ask_report
from iotdb_cluster.client.admin.health import cluster_checks, group_checks, learner_checks, move_checks, series_checks
from iotdb_cluster.client.admin.health.advice import cancellation
from iotdb_cluster.client.admin.health.steps import removal_command
from iotdb_cluster.client.admin.health.survey import HealthSurvey, take_survey
from iotdb_cluster.client.admin.health.zone_verdict import ZonePlan
from iotdb_cluster.client.admin.removal_refusals import member_to_remove, silence_text, too_few_nodes_text
from iotdb_cluster.client.admin.replacement_refusals import check_purpose
from iotdb_cluster.client.admin.status import describe_moves
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    CommandRefused,
    NodeEnded,
    NoLeader,
    NotAuthenticated,
    OutcomeUnknown,
    RequestError,
    StatusCode,
    Unreachable,
)
from iotdb_cluster.system.interruptions import NOTHING_CHANGED
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.status.report import NO_ANSWER_YET, MoveReport, Report

AGREE = -1
REJECT = -3
CLUSTER_TOO_SMALL = -9
ASK_AGAIN = -10

CALL_TIMEOUT_MS = 25_000
"""The timeout of a request for a change. It is longer than a node waits for another change before responding."""

POLL_S = 0.25
REPORT_TIMEOUT_MS = 2_000

SILENT_MS = 5_000
"""How long a member must have been silent towards the leader before the progress message names it.

Such members are named because new replicas may be waiting for them.
"""

REASONS_S = 5.0
"""How often a waiting command surveys all nodes to find out what it is waiting for."""

REFUSED_S = 5.0
"""How long a refusal must last to count as final. An election may cause shorter refusals."""

NODE_REFUSED_S = 10.0
"""How long the cluster must refuse a removal that a replacement node requests, before that counts as final.

It exceeds `REFUSED_S`, because a node retries more slowly.
"""

GONE_S = 30.0
"""How long a node on another machine must be silent before the command that watches it takes it for dead."""

PASSING = frozenset({StatusCode.STILL_EXECUTING_STATUS, NoLeader.code, OutcomeUnknown.code, Unreachable.code})
"""The status codes of transient errors, after which a request is repeated.

That is safe, because setting the same replica count twice changes nothing.
"""

_REASONS_TO_WAIT = (
    cluster_checks.no_quorum,
    group_checks.not_committing,
    learner_checks.stuck,
    learner_checks.waiting,
    move_checks.stuck,
    series_checks.change_waits,
)


class RemovalResult(IntEnum):
    """The result of a removal, as the exit status of a command: 0 only when the node is gone."""

    GONE = 0
    REFUSED = 1
    LEAVING = 3
    """The node is still leaving by itself. The command has timed out, or was told not to wait."""


class _Watch:
    """The base class for following a change. It reports progress through `say`, never a line twice in a row."""

    say: Callable[[str], None]
    _said = ""
    _reasons: Sequence[str] = ()
    _surveyed_at_s: float | None = None

    def _tell(self, what: str) -> None:
        if what != self._said:
            self._said = what
            self.say(what)

    def _tell_reasons(self, report: Report | None) -> None:
        """Say what the change is waiting for, in the same words as `status`.

        The first survey is made only after `REASONS_S`, so a quick change needs none.
        """
        if self._surveyed_at_s is None:
            self._surveyed_at_s = time.monotonic()
        if report is None or time.monotonic() - self._surveyed_at_s < REASONS_S:
            return
        survey = survey_from(report)
        reasons = [finding.message for check in _REASONS_TO_WAIT for finding in check(survey)]
        for reason in reasons:
            if reason not in self._reasons:
                self.say(reason)
        self._reasons = reasons
        self._surveyed_at_s = time.monotonic()

    def _tell_forecast(self, plan: ZonePlan) -> None:
        for line in plan.forecast():
            self._tell(line)


@dataclass
class Removal(_Watch):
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
    _refused_since_s: float | None = field(default=None, init=False)
    _reason: str = field(default="", init=False)
    _successor: "JoinWatch | None" = field(default=None, init=False)

    def run(self, timeout_s: float, *, wait: bool) -> RemovalResult:
        """Request the removal until the cluster accepts or refuses it, and with `wait`, wait until the node is gone.

        It gives up after `timeout_s`. Running it again resumes watching.
        """
        ends_at_s = time.monotonic() + timeout_s
        try:
            survey = self._survey()
            member = member_to_remove(survey, self.target, self.identifier)
            # Without the identifier, a run after the end of this removal would mean the other node at the address.
            command = f"'{removal_command(survey, member)}'" if survey.others_at(member) else "the same command"
            self.outlook = f"the removal may have begun, and then continues. {how_to_watch(command)}"
            self._ask(member, survey.newest, ends_at_s)
        except CommandRefused as refusal:
            self._tell(f"not removed: {refusal}")
            return RemovalResult.REFUSED
        self.outlook = f"the removal continues, so do not switch the node off yet. {how_to_watch(command)}"
        self._tell_forecast(ZonePlan.of_report(survey.newest).without([member.identifier]))
        if not wait:
            self._tell("the node leaves by itself from here on; 'iotdb-cluster status' shows how far it is")
            return RemovalResult.LEAVING
        if (report := self._watch(frozenset({member.identifier}), survey.newest, ends_at_s)) is None:
            return RemovalResult.LEAVING
        # Users switch the machine off when they read the plain "removed".
        if others := [str(node.identifier) for node in report.members if node.meta_address == self.target]:
            self._tell(
                f"node {member.identifier} is gone, but the cluster still needs this machine for node {others[0]}"
            )
        else:
            self._tell("removed")
        return RemovalResult.GONE

    def follow(self, successor: "JoinWatch", timeout_s: float, *, must_ask: bool = False) -> RemovalResult:
        """Wait until a new node has taken the place of the node `identifier`. Raises `NodeEnded` or `CommandRefused`.

        The new node requests the removal itself, unless it was started without being told to replace a node. With
        `must_ask`, this method requests the removal once the new node has its place on the ring of nodes.

        The wait also ends if the cluster refuses the removal, or after `timeout_s`.
        """
        assert self.identifier is not None, "a successor replaces one known node"
        ends_at_s = time.monotonic() + timeout_s
        self._successor = successor
        is_on_ring = False
        while time.monotonic() < ends_at_s:
            report = successor.poll()
            if report is not None and report.node.identifier in report.slots:
                if not is_on_ring:
                    self._tell(f"node {report.node.identifier} is on the ring")
                is_on_ring = True
                if must_ask or report.states.get(self.identifier, "leaving") == "leaving":
                    return self._finish_replacement(report, ends_at_s)
            if report is not None and not report.blind and report.obstacle:
                if self._is_refused_for_long(report.obstacle):
                    cancel = cancellation(HealthSurvey([report]), report.node)
                    how_to_cancel = "" if cancel is None else f". To cancel the replacement, {cancel.words}"
                    self._tell(f"not removed: {report.obstacle}; the new node keeps asking{how_to_cancel}")
                    return RemovalResult.REFUSED
            else:
                self._refused_since_s = None
                if not is_on_ring:
                    self._tell(describe_join(report) or "")
            self._pause(report)
        if not is_on_ring:
            raise CommandRefused(f"not in after {timeout_s:.0f} s: {self._said}; the node keeps trying")
        self._tell("timed out; the new node keeps asking for the removal")
        return RemovalResult.LEAVING

    def _finish_replacement(self, report: Report, ends_at_s: float) -> RemovalResult:
        """Request the removal of the replaced node, and wait until it is gone.

        `report` comes from its successor, which may replace other members, too.
        """
        named = [member for member in report.members if member.identifier == self.identifier]
        try:
            for member in named:
                self._ask(member, report, ends_at_s)
        except NodeEnded:
            raise
        except CommandRefused as refusal:
            self._tell(f"not removed: {refusal}")
            return RemovalResult.REFUSED
        predecessors = {old.identifier for old in report.predecessors_of(report.node.identifier)}
        leaving = {old for old in predecessors if report.states.get(old) == "leaving"}
        awaited = frozenset(leaving | {member.identifier for member in named})
        self._tell_forecast(ZonePlan.of_report(report).without(awaited))
        if self._watch(awaited, report, ends_at_s) is None:
            return RemovalResult.LEAVING
        self._tell("removed")
        return RemovalResult.GONE

    def _pause(self, report: Report | None) -> None:
        """Say what the removal waits for, and sleep until the next poll. Raises `NodeEnded` if a successor has died."""
        if self._successor is not None:
            self._successor.check_runs()
        self._tell_reasons(report)
        self.on_wait()
        time.sleep(POLL_S)

    def _is_refused_for_long(self, refusal: str) -> bool:
        if self._refused_since_s is None:
            self._refused_since_s = time.monotonic()
        self._tell(refusal)
        return time.monotonic() - self._refused_since_s >= NODE_REFUSED_S

    def _survey(self) -> HealthSurvey:
        """Survey all members, because the first one that responds may not have heard of the newest node yet."""
        report = _first_report(self.asked, avoided=self.target)
        if report is None:
            raise CommandRefused(f"no node of a running cluster responds at {', '.join(map(address_text, self.asked))}")
        survey = survey_from(report)
        # The given nodes may be no members any more, or only the one that is about to exit.
        staying = [node.meta_address for node in survey.members if node.meta_address != self.target]
        self.asked = list(dict.fromkeys([*self.asked, *staying]))
        return survey

    def _ask(self, member: Node, report: Report, ends_at_s: float) -> None:
        """Repeat the removal request until the member is leaving or gone.

        `report` must list it as a member. Raises `CommandRefused`.
        """
        self._refused_since_s = None
        while report.states.get(member.identifier) != "leaving" and member in report.members:
            answer = self._ask_each(member, ends_at_s)
            if answer == AGREE:
                return
            # An earlier request may have taken effect although its response was lost.
            report = _first_report(self.asked, avoided=self.target, not_before=report) or report
            if report.states.get(member.identifier) == "leaving" or member not in report.members:
                return
            if answer == REJECT:
                raise CommandRefused(f"the node that was asked does not know {member}")
            if answer == CLUSTER_TOO_SMALL:
                raise CommandRefused(too_few_nodes_text(survey_from(report), member))
            now_s = time.monotonic()
            if self._refused_since_s is not None and now_s - self._refused_since_s >= REFUSED_S:
                survey = survey_from(report)
                other = next((node for node in survey.silent if node != member), None)
                raise CommandRefused(self._reason + ("" if other is None else f". {silence_text(survey, other)}"))
            if now_s >= ends_at_s:
                raise CommandRefused(
                    "timed out before the cluster accepted the removal; 'iotdb-cluster status' says why"
                )
            self._pause(report)

    def _ask_each(self, member: Node, ends_at_s: float) -> int | None:
        """Send the removal request to each node in turn, and return the first response other than "ask again", or None.

        A refusal for lack of disk space raises `CommandRefused`. Other refusals are recorded, and the next node is
        asked.
        """
        for address in self.asked:
            timeout_ms = int(min(CALL_TIMEOUT_MS, max(1.0, ends_at_s - time.monotonic()) * 1000))
            try:
                with MetaClient(address, timeout_ms=timeout_ms) as client:
                    answer = client.remove_node(*self.target, member.identifier)
            except (Unreachable, OutcomeUnknown) as error:
                self._tell(f"{address_text(address)}: {error.message}")
                continue
            except RequestError as refusal:
                if refusal.code == StatusCode.DISK_SPACE_INSUFFICIENT_ERROR:
                    raise CommandRefused(refusal.message) from refusal
                if self._refused_since_s is None:
                    self._refused_since_s = time.monotonic()
                self._reason = refusal.message
                self._tell(f"{address_text(address)}: {refusal.message}")
                continue
            self._refused_since_s = None
            if answer != ASK_AGAIN:
                return answer
            self._tell("the cluster is busy with another change; this one waits")
        return None

    def _watch(self, awaited: frozenset[NodeId], known: Report, ends_at_s: float) -> Report | None:
        """Wait for a report that no longer lists the `awaited` nodes, and return it, or None after a timeout.

        `known` is an earlier report that lists them as members.
        """
        while time.monotonic() < ends_at_s:
            report = _first_report(self.asked, avoided=self.target, not_before=known)
            if report is not None:
                left = awaited & {node.identifier for node in report.members}
                if not left:
                    return report
                leaving = [identifier for identifier in sorted(left) if report.states.get(identifier) == "leaving"]
                self._tell(_progress(report, leaving[0]) + _waits_for(report, awaited) if leaving else "leaving")
            self._pause(report)
        self._tell("timed out; the removal continues in the background")
        return None


@dataclass
class ReplicaChange(_Watch):
    """A change of the replica count to `count`. The request goes to the nodes at `asked`, one after the other."""

    count: int
    asked: Sequence[Address]
    say: Callable[[str], None]
    outlook: str = field(default=NOTHING_CHANGED, init=False)
    """The message that tells the user what happens to the change if `run` is interrupted now."""

    def run(self, timeout_s: float) -> None:
        """Request the change, and wait until every data group has `count` members.

        Running it again resumes watching. Raises `CommandRefused`.
        """
        ends_at_s = time.monotonic() + timeout_s
        self.outlook = f"the change may have begun, and then continues. {how_to_watch()}"
        while not self._is_entered():
            self._pause(ends_at_s, "nothing was changed, as far as is known")
        self.outlook = f"the change to {counted(self.count, 'replica')} continues. {how_to_watch()}"
        while (left := self._left(report := _first_report(self.asked))) is not None:
            self._tell(left)
            self._tell_reasons(report)
            self._pause(ends_at_s, "the change continues in the background")
        self._tell(f"every data group has {counted(self.count, 'replica')}")
        if report is not None:
            self._tell_forecast(ZonePlan.of_report(report))

    def _is_entered(self) -> bool:
        """Send the new replica count to each node in turn, and tell whether one has accepted it.

        Return False if all nodes are busy or unreachable, and raise `CommandRefused` if the cluster refuses.
        """
        for address in self.asked:
            try:
                with MetaClient(address, timeout_ms=CALL_TIMEOUT_MS) as client:
                    client.set_replicas(self.count)
            except RequestError as error:
                if error.code not in PASSING:
                    raise CommandRefused(error.message) from error
                self._tell(f"{address_text(address)}: {error.message}")
            else:
                return True
        return False

    def _left(self, report: Report | None) -> str | None:
        """Describe what is left to do, or return None if every data group has the wanted number of members."""
        if report is None:
            return "no node responds"
        if report.replica_num != self.count:
            return "the nodes learn the new number"
        sizes = [len(members) for members in report.group_members.values()]
        done = sizes.count(self.count)
        if done == len(sizes):
            return None
        waits = _waits_for(report)
        return f"{done} of {counted(len(sizes), 'data group')} have {counted(self.count, 'replica')}{waits}"

    def _pause(self, ends_at_s: float, state: str) -> None:
        if time.monotonic() >= ends_at_s:
            raise CommandRefused(f"timed out; {state}")
        time.sleep(POLL_S)


def how_to_watch(command: str = "the same command") -> str:
    """Return the hint on how to keep watching a change, which ends the message that a command prints after Ctrl-C."""
    return f"'iotdb-cluster status' shows the progress, and {command} resumes watching"


def _first_report(
    asked: Sequence[Address], avoided: Address | None = None, not_before: Report | None = None
) -> Report | None:
    """Return the report of the first node in `asked` that knows its cluster, or None.

    `avoided` is asked last, because that node may stop at any moment.

    With `not_before`, reports of another cluster or of an earlier state are skipped. A node that lags, or replays its
    log after a start, does not list a new member yet, which would look like the end of that member's removal.
    """
    for address in sorted(asked, key=lambda address: address == avoided):
        report = ask_report(address, timeout_ms=REPORT_TIMEOUT_MS)
        if report is None or report.blind:
            continue
        if not_before is None or (report.cluster_id == not_before.cluster_id and report.age >= not_before.age):
            return report
    return None


def survey_from(report: Report) -> HealthSurvey:
    """Build a survey from this report and those of the other members. A member with another secret counts as silent."""

    def ask(address: Address) -> Report | None:
        try:
            return ask_report(address, timeout_ms=REPORT_TIMEOUT_MS)
        except NotAuthenticated:
            return None

    return take_survey(report, lambda survey: [member.meta_address for member in survey.silent], ask)


def _waits_for(report: Report, leaving: frozenset[NodeId] = frozenset()) -> str:
    """Return a phrase that names the members, apart from `leaving`, that do not respond to the meta group's leader.

    Only that leader knows which members these are, so its report is fetched.
    """
    silent_ms = report.silent_ms
    for node in report.members:
        if report.meta is not None and report.meta.leader == node.identifier != report.node.identifier:
            silent_ms = (ask_report(node.meta_address, timeout_ms=REPORT_TIMEOUT_MS) or report).silent_ms
    silent = {identifier for identifier, ms in silent_ms.items() if ms >= SILENT_MS} - leaving
    names = ", ".join(str(node) for node in report.members if node.identifier in silent)
    return f"; no response from {names}, for which groups may wait" if names else ""


def _progress(report: Report, identifier: NodeId) -> str:
    slots = counted(report.slots.get(identifier, 0), "slot")
    groups = sum(identifier in members for header, members in report.group_members.items() if header != identifier)
    copied = _copied(report, [move for move in report.moves if move.source == identifier])
    return f"leaving: it owns {slots} and is in {counted(groups, 'data group')} of others{copied}"


def _copied(report: Report, moves: Sequence[MoveReport]) -> str:
    """Describe how much data all groups still have to hand over, and how far the reporting node's copies are."""
    left = sum(each.moving_bytes for each in report.databases.values())
    texts = f"{left / MIB:.1f} MB still have to change groups" if left else "", describe_moves(moves)
    return "".join(f"; {text}" for text in texts if text)


@dataclass(frozen=True, slots=True)
class StartProgress:
    """The progress of the start of a seed node, or of a member that restarts."""

    words: str
    is_up: bool = False
    """True once the node knows its cluster or has opened its groups, even if it is still looking for leaders."""
    is_settled: bool = False
    """True if waiting longer is useless: the node serves, reports an obstacle, or waits for other seed nodes."""


def start_progress(report: Report | None) -> StartProgress:
    if report is None:
        return StartProgress("it starts")
    if report.blind:
        if report.obstacle:
            return StartProgress(report.obstacle, is_settled=True)
        if report.waits_for:
            faults = [f"{node}: {why}" for node, why in report.waits_for.items() if not why.startswith(NO_ANSWER_YET)]
            if faults:
                return StartProgress(f"it can't meet all seed nodes. {'; '.join(faults)}", is_settled=True)
            names = " and ".join(report.waits_for)
            return StartProgress(f"it waits for {names}, and serves as soon as all seed nodes run", is_settled=True)
        if not report.groups:
            return StartProgress("it meets the other seed nodes")
    if report.awaited_nodes and any(group.leader is None for group in report.groups):
        names = " and ".join(address_text(node.meta_address) for node in report.awaited_nodes)
        return StartProgress(f"it waits for {names}, for a few seconds or for start_wait_s", is_up=True)
    if any(group.leader is None for group in report.groups):
        return StartProgress("no majority of its cluster runs yet: start the other nodes, too", is_up=True)
    if report.blind or _lacks_all_its_data_groups(report):
        return StartProgress("it starts its data groups", is_up=True)
    return StartProgress(
        f"it serves clients at {address_text((report.node.ip, report.client_port))}", is_up=True, is_settled=True
    )


def _lacks_all_its_data_groups(report: Report) -> bool:
    """Tell whether a node votes in data groups, but runs none yet. A new cluster elects its meta leader first."""
    is_voter = any(report.node.identifier in members for members in report.group_members.values())
    return is_voter and all(group.header is None for group in report.groups)


@dataclass
class JoinWatch(_Watch):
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
        report = ask_report(self.address, timeout_ms=REPORT_TIMEOUT_MS)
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
        ends_at_s = time.monotonic() + timeout_s
        while (report := ask_report(self.address, timeout_ms=REPORT_TIMEOUT_MS)) is None or report.blind:
            self.check_runs()
            self._tell(start_progress(report).words)
            if time.monotonic() >= ends_at_s:
                raise CommandRefused(f"the node knows no cluster after {timeout_s:.0f} s; it keeps running")
            time.sleep(POLL_S)

    def _wait_until_joined(self, timeout_s: float) -> Report:
        ends_at_s = time.monotonic() + timeout_s
        while time.monotonic() < ends_at_s:
            report = self.poll()
            if report is not None and describe_join(report) is None:
                return report
            self._tell(describe_join(report) or "")
            self._tell_reasons(report)
            self.on_wait()
            time.sleep(POLL_S)
        raise CommandRefused(f"not in after {timeout_s:.0f} s: {self._said}; the node keeps trying")


@dataclass
class Readmission:
    """The procedure that lets the removed node at the meta port `address` join its cluster again as a new node."""

    address: Address
    say: Callable[[str], None]
    outlook: str = field(default=NOTHING_CHANGED, init=False)
    """The message that tells the user what happens to the node if `run` is interrupted now."""

    def run(self, timeout_s: float) -> Report:
        """Ask the node to rejoin, and wait until it has joined.

        Running it again resumes watching. Raises `CommandRefused`.
        """
        ends_at_s = time.monotonic() + timeout_s
        report = ask_report(self.address)
        if report is None:
            raise CommandRefused(
                f"no node responds at {address_text(self.address)}: start it with --auto, or run "
                "'iotdb-cluster rejoin' without an address on its machine"
            )
        if report.is_removed:
            self.outlook = f"the node may have begun to join, and then continues. {how_to_watch()}"
            self._restart_as_new(report, timeout_s)
        elif is_arriving(report):
            self.say(f"node {report.node.identifier} is joining already, so this command only watches it")
        else:
            raise CommandRefused(
                f"{report.node} was not removed, or has joined again already, so nothing was changed. To replace it, "
                "stop it, and run 'iotdb-cluster rejoin' without an address on its machine"
            )
        self.outlook = f"the node continues to join. {how_to_watch()}"
        return JoinWatch(self.address, self._check_runs, self.say).wait(ends_at_s - time.monotonic())

    def _check_runs(self) -> None:
        """Wait until the node responds again. Raises `NodeEnded` after `GONE_S`, which is enough for a restart."""
        ends_at_s = time.monotonic() + GONE_S
        while ask_report(self.address, timeout_ms=REPORT_TIMEOUT_MS) is None:
            if time.monotonic() >= ends_at_s:
                silence = f"{address_text(self.address)} has not responded for {GONE_S:.0f} s"
                raise NodeEnded(f"{silence}. See its log, and start it again", 1)
            time.sleep(POLL_S)

    def _restart_as_new(self, first_report: Report, timeout_s: float) -> None:
        ends_at_s = time.monotonic() + timeout_s
        removed = first_report.node
        report: Report | None = first_report
        # The node has agreed only once it runs as another one. It may crash before.
        while report is None or report.node == removed:
            if time.monotonic() >= ends_at_s:
                raise CommandRefused(f"{removed} has not started again within {timeout_s:.0f} s: see its log")
            if report is None:
                self._check_runs()
            else:
                self._ask_to_rejoin()
            time.sleep(POLL_S)
            report = ask_report(self.address, timeout_ms=REPORT_TIMEOUT_MS)
        self.say(f"the files of node {removed.identifier} are in left-{removed.identifier}, in its data directory")

    def _ask_to_rejoin(self) -> None:
        try:
            with MetaClient(self.address) as client:
                client.rejoin()
        except RequestError as error:
            # The node stops after the first request that reaches it.
            if error.code not in PASSING:
                raise CommandRefused(error.message) from error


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
        copied = _copied(report, report.moves)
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

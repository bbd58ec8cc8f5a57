"""Watches nodes from outside while they start, join a cluster, or leave it."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from iotdb_cluster.client.admin import MetaClient, ask_report
from iotdb_cluster.client.cluster_status import describe_moves
from iotdb_cluster.client.failover import Address
from iotdb_cluster.errors import CommandRefused, OutcomeUnknown, RequestError, Unreachable
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.report import NO_ANSWER_YET, Report, counted

AGREE = -1
REJECT = -3
CLUSTER_TOO_SMALL = -9
ASK_AGAIN = -10

CALL_TIMEOUT_MS = 25_000
"""Longer than a node waits for another change before it answers."""

POLL_S = 0.25
REPORT_TIMEOUT_MS = 2_000

SILENT_MS = 5_000
"""Members that have not answered the leader for this time are named, because new replicas may wait for them."""

REFUSED_S = 5.0
"""A refusal is final after this time. An election may cause shorter ones."""


class RemovalResult(IntEnum):
    """The result of a removal, as the exit status of a command: 0 only when the node is gone."""

    GONE = 0
    REFUSED = 1
    LEAVING = 3
    """The node is still leaving by itself, but the time to wait is over."""


@dataclass(slots=True)
class Removal:
    """The removal of the node at `target` (ip and meta port). The nodes at `asked` are called one after the other.

    `identifier` chooses between a dead node and a new one with the same address. `say` gets each new message about the
    progress.
    """

    target: Address
    asked: Sequence[Address]
    say: Callable[[str], None]
    identifier: NodeId | None = None
    now_s: Callable[[], float] = time.monotonic
    pause: Callable[[float], None] = time.sleep
    _said: str = field(default="", init=False)
    _refused_since_s: float | None = field(default=None, init=False)
    _reason: str = field(default="", init=False)

    def run(self, timeout_s: float, *, wait: bool) -> RemovalResult:
        """Ask until there is a final answer; with `wait` until the node is gone."""
        ends_at_s = self.now_s() + timeout_s
        report = self._report()
        if report is None:
            self._tell(
                f"not removed: no node of a running cluster responds at {', '.join(map(address_text, self.asked))}"
            )
            return RemovalResult.REFUSED
        members = report.members
        at_target = frozenset(node.identifier for node in members if node.meta_address == self.target)
        known = at_target if self.identifier is None else at_target & {self.identifier}
        refusal = self._ask(ends_at_s, members, is_known=bool(known))
        if refusal is not None:
            self._tell(f"not removed: {refusal}")
            return RemovalResult.REFUSED
        if not wait:
            self._tell("the node leaves by itself from here on; 'iotdb-cluster status' shows how far it is")
            return RemovalResult.LEAVING
        return self._watch(known, ends_at_s)

    def _ask(self, ends_at_s: float, members: Sequence[Node], *, is_known: bool) -> str | None:
        """Ask until the cluster agrees; returns the reason if it does not."""
        while True:
            answer = self._ask_each(ends_at_s)
            if answer == AGREE:
                return None
            # The interface checks the size of the cluster first, but an unknown address is the more useful reason.
            if answer == REJECT or (answer == CLUSTER_TOO_SMALL and not is_known):
                return f"the cluster has no node with this address; it has {', '.join(map(str, members))}"
            if answer == CLUSTER_TOO_SMALL:
                return "the cluster has no more nodes than it keeps replicas: add one, or lower their number, first"
            now_s = self.now_s()
            if self._refused_since_s is not None and now_s - self._refused_since_s >= REFUSED_S:
                return self._reason
            if now_s >= ends_at_s:
                return "timed out"
            self.pause(POLL_S)

    def _ask_each(self, ends_at_s: float) -> int | None:
        """The first answer that is more than "ask again"; None if there is none."""
        for address in self.asked:
            timeout_ms = min(CALL_TIMEOUT_MS, int(max(1.0, ends_at_s - self.now_s()) * 1000))
            try:
                with MetaClient(address, timeout_ms=timeout_ms) as client:
                    answer = client.remove_node(*self.target, self.identifier)
            except (Unreachable, OutcomeUnknown) as error:
                self._tell(f"{address[0]}:{address[1]}: {error.message}")
                continue
            except RequestError as refusal:
                self._refused_since_s = self.now_s() if self._refused_since_s is None else self._refused_since_s
                self._reason = refusal.message
                self._tell(f"{address[0]}:{address[1]}: {refusal.message}")
                continue
            self._refused_since_s = None
            if answer != ASK_AGAIN:
                return answer
            self._tell("the cluster is busy with another change; this one waits")
        return None

    # -- the way out ---------------------------------------------------------------------------------------------------

    def _watch(self, known: frozenset[NodeId], ends_at_s: float) -> RemovalResult:
        """Wait until one of the `known` nodes at the address is gone; there may be two, one of them dead."""
        while self.now_s() < ends_at_s:
            report = self._report()
            if report is not None:
                left = known & {node.identifier for node in report.members}
                if left != known or not known:
                    self._tell("removed")
                    return RemovalResult.GONE
                leaving = [identifier for identifier in sorted(left) if report.states.get(identifier) == "leaving"]
                self._tell(_progress(report, leaving[0]) + self._waiting(report, known) if leaving else "leaving")
            self.pause(POLL_S)
        self._tell("timed out; the removal continues in the background")
        return RemovalResult.LEAVING

    def _waiting(self, report: Report, known: frozenset[NodeId]) -> str:
        """Other members that do not answer the leader of the meta group."""
        names = ", ".join(str(node) for node in silent_members(report) if node.identifier not in known)
        return f"; no response from {names}, for which groups may wait" if names else ""

    def _report(self) -> Report | None:
        """A report, if possible of another node than the leaving one, which may stop at any moment."""
        for address in sorted(self.asked, key=lambda each: each == self.target):
            report = ask_report(address, timeout_ms=REPORT_TIMEOUT_MS)
            if report is not None and not report.blind:
                return report
        return None

    def _tell(self, what: str) -> None:
        if what != self._said:
            self._said = what
            self.say(what)


def silent_members(report: Report) -> list[Node]:
    """The members that do not answer the leader of the meta group."""
    leader = None if report.meta is None else report.meta.leader
    if leader is not None and leader != report.node.identifier:
        address = next((node.meta_address for node in report.members if node.identifier == leader), None)
        found = None if address is None else ask_report(address, timeout_ms=REPORT_TIMEOUT_MS)
        silent_ms = {} if found is None else found.silent_ms
    else:
        silent_ms = report.silent_ms
    return [node for node in report.members if silent_ms.get(node.identifier, 0) >= SILENT_MS]


def _progress(report: Report, identifier: NodeId) -> str:
    slots = report.slots.get(identifier, 0)
    groups = sum(identifier in members for header, members in report.group_members.items() if header != identifier)
    copied = describe_moves([move for move in report.moves if move.source == identifier])
    others = counted(groups, "data group")
    drained = f"leaving: it owns {counted(slots, 'slot')} and is in {others} of others"
    return f"{drained}; {copied}" if copied else drained


class NodeEnded(CommandRefused):
    """The process of a node has ended too early; `status` is its exit status."""

    def __init__(self, last_message: str, status: int) -> None:
        super().__init__(f"the node has exited: {last_message}")
        self.status = status if status > 0 else 1


@dataclass(frozen=True, slots=True)
class StartProgress:
    """The progress of a seed node, or of a member that returns."""

    words: str
    is_up: bool = False
    """It knows its cluster, and looks for leaders."""
    is_settled: bool = False
    """True if waiting longer is useless: the node serves, or other nodes have to be started."""


def start_progress(report: Report | None) -> StartProgress:
    """The state of a node that was started, by its own report."""
    if report is None:
        return StartProgress("it starts")
    if report.blind:
        if report.waits_for:
            faults = [f"{node}: {why}" for node, why in report.waits_for.items() if not why.startswith(NO_ANSWER_YET)]
            if faults:
                return StartProgress(f"it can't meet all seed nodes. {'; '.join(faults)}", is_settled=True)
            names = " and ".join(report.waits_for)
            return StartProgress(f"it waits for {names}, and serves as soon as all seed nodes run", is_settled=True)
        if not report.groups:
            return StartProgress("it meets the other seed nodes")
    if any(group.leader is None for group in report.groups):
        return StartProgress("no majority of its cluster runs yet: start the other nodes, too", is_up=True)
    return StartProgress(f"it serves clients at {report.node.ip}:{report.client_port}", is_up=True, is_settled=True)


@dataclass(slots=True)
class JoinWatch:
    """Waits until a new node has joined its cluster. `address` is its meta port; its process was started already.

    `check_runs` raises `NodeEnded` when the process has ended. `say` gets each new message about the progress.
    """

    address: Address
    check_runs: Callable[[], None]
    say: Callable[[str], None]
    now_s: Callable[[], float] = time.monotonic
    pause: Callable[[float], None] = time.sleep
    _said: str = field(default="", init=False)

    def wait(self, timeout_s: float) -> Report:
        """Return the report of the node once it and all of its replicas are in; raises `CommandRefused`."""
        ends_at_s = self.now_s() + timeout_s
        while self.now_s() < ends_at_s:
            report = ask_report(self.address, timeout_ms=2_000)
            if report is None:
                self.check_runs()
            left = describe_join(report)
            if report is not None and left is None:
                self._tell(f"node {report.node.identifier} is in: {_share(report)}")
                return report
            self._tell(left or "")
            self.pause(POLL_S)
        raise CommandRefused(f"not in after {timeout_s:.0f} s: {self._said}; the node keeps trying")

    def _tell(self, what: str) -> None:
        if what != self._said:
            self._said = what
            self.say(what)


def describe_join(report: Report | None) -> str | None:
    """Describe what a joining node waits for, by its own report. None once it has joined."""
    if report is None:
        return "the node starts"
    me = report.node.identifier
    state = report.states.get(me)
    if report.blind or state is None:
        answers = "; ".join(f"{address}: {answer}" for address, answer in report.waits_for.items())
        return f"it asks the seed nodes to be added{f' ({answers})' if answers else ''}"
    if me not in report.slots:
        part = "is known to the cluster" if state == "joining" else f"catches up with the meta log as a {state}"
        return f"it {part}; one node is taken in at a time"
    wanted = {header for header, members in report.group_members.items() if me in members}
    held = {group.header for group in report.groups if me in group.members}
    missing = len(wanted - held)
    if not missing and report.slots_to_move:
        copied = describe_moves(report.moves)
        moved = f"slots move: it has {report.slots[me]}, {report.slots_to_move} still to move"
        return f"{moved}; {copied}" if copied else moved
    if missing or report.change is not None:
        behind = f"it catches up in {counted(missing, 'data group')}" if missing else "it has caught up"
        return f"it is on the ring; {behind} ({report.change or 'members change'})"
    return None


def _share(report: Report) -> str:
    me = report.node.identifier
    groups = sum(me in members for members in report.group_members.values())
    return f"{counted(report.slots.get(me, 0), 'slot')}, a replica of {counted(groups, 'data group')}"

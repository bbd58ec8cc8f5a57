"""Carries out `add -d`, `replace` and `rejoin`: the orders that make the node of this machine join a cluster.

Each order can be repeated, and then continues what it has begun. The decisions are made here, and a `Machine` does
everything that needs a process or a disk. So the simulator runs this code, too.
"""

from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Protocol

from iotdb_cluster.client.admin.changes.joining import JoinWatch, is_arriving
from iotdb_cluster.client.admin.changes.readmission import Readmission
from iotdb_cluster.client.admin.changes.removal import Removal, RemovalResult
from iotdb_cluster.client.admin.changes.reports import survey_from
from iotdb_cluster.client.admin.replacement_refusals import check_purpose, check_replaceable, replacement_warnings
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import CommandRefused, NodeEnded
from iotdb_cluster.health.advice import advice_for
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.identity import Identity
from iotdb_cluster.system.interruptions import explain_interruption
from iotdb_cluster.types.damage import shell_word
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.status.needed_members import group_that_needs
from iotdb_cluster.types.status.report import Report

START_REFUSED = 2
"""Exit status of a node that cannot start until a person has done something."""


class Machine(Protocol):
    """The data directory and the process of one node. `BackgroundNode` documents the methods."""

    settings: Settings
    directory: Path
    address: Address

    @property
    def is_running(self) -> bool: ...

    def identity(self) -> Identity | None: ...

    def own_report(self) -> Report | None: ...

    def member_reports(self, *, listens: bool) -> Generator[Report]: ...

    def join(self, timeout_s: float, cluster: Report | None = None, replaces: NodeId | None = None) -> JoinWatch: ...

    def put_aside(self, identifier: NodeId | None) -> Path: ...


class NodeOrders:
    """The orders for the node of one machine. Each raises `CommandRefused`, or `NodeEnded` if the node exits."""

    def __init__(self, machine: Machine, say: Callable[[str], None]) -> None:
        self._machine = machine
        self._directory = machine.directory
        self._say = say

    # -- add -----------------------------------------------------------------------------------------------------------

    def add(self, timeout_s: float) -> Report:
        """Start the node unless it is running, and wait until it has joined."""
        self.check_addition()
        return self._machine.join(timeout_s).wait(timeout_s)

    def check_addition(self) -> None:
        """Raise `CommandRefused` if the directory's node is known to have joined for another purpose."""
        identity = self._machine.identity()
        if identity is not None and identity.joins and (report := self._first_member()) is not None:
            self._check_purpose(survey_from(report), None)

    # -- replace -------------------------------------------------------------------------------------------------------

    def replace(self, old: NodeId, timeout_s: float) -> RemovalResult:
        """Add this node, and wait until it has taken the place of `old`."""
        identity = self._machine.identity()
        if identity is not None and identity.identifier == old:
            raise CommandRefused(
                f"{self._directory} belongs to node {old} itself: run 'iotdb-cluster start', or, if it is damaged, "
                "'iotdb-cluster rejoin'"
            )
        has_joined = identity is not None and identity.joins and identity.cluster_id is not None
        if has_joined and not self._machine.is_running and not self._is_record_readable():
            self._say(
                "too few members respond, so the node first starts without an order, which may restore a majority"
            )
            self._machine.join(timeout_s).wait_until_informed(timeout_s)
        survey = survey_from(self._cluster(having=old))
        gone = next((node for node in survey.members if node.identifier == old), None)
        if gone is None:
            raise _removed_already(old)
        if not self._check_purpose(survey, old):
            self._prepare_successor(survey, gone)
        return self._take_place_of(gone, survey.newest, timeout_s)

    def _is_record_readable(self) -> bool:
        """Tell whether the running members can say why the directory's node has joined, or that it is gone."""
        if (report := self._first_member()) is None:
            return False
        survey = survey_from(report)
        return self._own_member(survey) is not None or not survey.lacks_quorum

    def _prepare_successor(self, survey: HealthSurvey, gone: Node) -> None:
        """Check that a node which is no member yet may replace `gone`, and make room for it in the directory."""
        replaced = [gone, *(node for node in self._at_own_address(survey.newest) if node != gone)]
        if not self._machine.is_running:
            check_replaceable(survey, replaced)
        identity = self._machine.identity()
        cluster_id = identity.cluster_id.hex() if identity and identity.cluster_id else None
        if identity is not None and cluster_id is not None and cluster_id != survey.newest.cluster_id:
            self._put_other_cluster_aside(identity.identifier, cluster_id, survey.newest)
        elif identity is not None and (identity.tombstone is not None or survey.was_removed(identity.identifier)):
            self._check_stopped(f"{self._directory} belongs to node {identity.identifier}, which was removed")
            self._put_aside(identity.identifier)
        for line in replacement_warnings(survey, replaced):
            self._say(line)

    def _put_other_cluster_aside(self, identifier: NodeId, cluster_id: str, report: Report) -> None:
        """Move the files of a second cluster into a subdirectory, if it was bootstrapped at a member's address."""
        belongs = f"{self._directory} belongs to another cluster ({cluster_id}, not {report.cluster_id})"
        if not self._at_own_address(report):
            raise CommandRefused(f"{belongs}: set data_dir to an empty directory, or correct seed_nodes")
        self._check_stopped(belongs)
        aside = self._machine.put_aside(identifier)
        self._say(
            f"the data of the second cluster is kept; "
            f"'iotdb-cluster backup DEST --from-dir {shell_word(str(aside))}' saves its points"
        )

    def _check_stopped(self, situation: str) -> None:
        if self._machine.is_running:
            raise CommandRefused(f"{situation}, and its node runs: run 'iotdb-cluster stop' first")

    # -- rejoin --------------------------------------------------------------------------------------------------------

    def rejoin(self, timeout_s: float) -> RemovalResult:
        """Move the content of the directory away, and replace the old node by a new one in this directory.

        A removed node that still runs is asked to do that itself. If the directory has the new node of an earlier call,
        and that node has not finished, this call continues with it. Raises `CommandRefused` before anything is changed
        if another member runs here, or if the cluster needs the data in this directory.
        """
        machine = self._machine
        identity = machine.identity()
        if machine.is_running and identity is not None and identity.tombstone is not None:
            readmission = Readmission(machine.address, self._say)
            with explain_interruption(lambda: readmission.outlook):
                readmission.run(timeout_s)
            return RemovalResult.GONE
        if identity is not None and identity.joins and identity.tombstone is None:
            result = self._continue_rejoin(identity, timeout_s)
            if result is not None:
                return result
        if machine.is_running:
            raise CommandRefused(f"{self._directory}: {self._why_not_while_running()}")
        survey = survey_from(self._cluster())
        report = survey.newest
        old = self._own_member(survey) or _first_to_replace(self._at_own_address(report), report)
        if old is not None:
            self._check_dispensable(old, survey)
        self._put_aside(None if identity is None else identity.identifier)
        if old is None:
            machine.join(timeout_s, report).wait(timeout_s)
            self._say("the cluster knows no earlier node of this directory, so there is none to remove")
            return RemovalResult.GONE
        return self._take_place_of(old, report, timeout_s)

    def _why_not_while_running(self) -> str:
        own = self._machine.own_report()
        if own is not None and own.states.get(own.node.identifier) == "leaving":
            return f"the node runs, and is being removed. {advice_for(survey_from(own), own.node).text}"
        return (
            "the node runs, and is not replacing another one. If you have interrupted an earlier 'rejoin', that has "
            "finished, and you need not do anything. To rebuild this node from the other replicas, run "
            "'iotdb-cluster stop' first"
        )

    def _continue_rejoin(self, identity: Identity, timeout_s: float) -> RemovalResult | None:
        """Continue an interrupted `rejoin` by starting the directory's new node, if needed, and watching it.

        Return None if there is nothing to continue, or if the new node refuses to start and must be replaced, too.
        """
        survey = survey_from(self._cluster())
        report, member = survey.newest, self._own_member(survey)
        has_met_cluster = identity.cluster_id is not None
        if survey.was_removed(identity.identifier) or (survey.is_leaving(member) if member else has_met_cluster):
            return None
        self._check_purpose(survey, None)
        old = _first_to_replace(_predecessors(identity.identifier, self._machine.address, report), report)
        was_running = self._machine.is_running
        own = self._machine.own_report() if was_running else None
        if old is None and has_met_cluster and not (own is not None and is_arriving(own)):
            return None
        self._say(
            "this directory has a new node that has not finished joining, so the command continues with that node"
        )
        try:
            if old is not None:
                return self._take_place_of(old, report, timeout_s)
            self._machine.join(timeout_s, report).wait(timeout_s)
        except NodeEnded as ended:
            if was_running or ended.status != START_REFUSED:
                raise
            # The message of a damaged directory advises this very command.
            self._say(f"{ended}; so that node is replaced, too")
            return None
        return RemovalResult.GONE

    def _check_dispensable(self, old: Node, survey: HealthSurvey) -> None:
        """Raise `CommandRefused` unless the other nodes have all data of `old`, and can replace it.

        This also raises if `old` still responds, because this directory is then a clone of it.
        """
        if old.identifier in survey.reports:
            raise CommandRefused(
                f"{self._directory} is a clone: node {old.identifier} runs at {address_text(old.meta_address)}. To add "
                "this machine as a further node, see 'Clones' in docs/recovery.md"
            )
        if group := group_that_needs([old.identifier], survey.newest, survey.reports.values()):
            raise CommandRefused(
                f"nothing was changed: the group '{group}' has no majority without this node, so this directory may "
                "have the only copy of some data. Start the nodes that are off, and this one if it can start. If that "
                f"does not help, {self._rescue_advice}"
            )

    # -- parts of several orders ---------------------------------------------------------------------------------------

    def _take_place_of(self, gone: Node, report: Report, timeout_s: float) -> RemovalResult:
        """Add this node, and remove `gone` from the cluster that `report` describes."""
        was_running = self._machine.is_running
        successor = self._machine.join(timeout_s, report, gone.identifier)
        others = [node.meta_address for node in report.members if node != gone]
        removal = Removal(gone.meta_address, [*others, self._machine.address], self._say, gone.identifier)
        try:
            # A node that ran already may have been started without the order to replace this one.
            return removal.follow(successor, timeout_s, must_ask=was_running)
        except NodeEnded:
            self._say("the replacement has not finished; 'iotdb-cluster status' says how to go on")
            raise

    def _check_purpose(self, survey: HealthSurvey, replaces: NodeId | None) -> bool:
        """Tell whether the directory's node is a member. Raises `CommandRefused` if it has another purpose."""
        member = self._own_member(survey)
        if member is not None:
            check_purpose(survey.newest, member, replaces, lambda _: survey)
        return member is not None

    def _own_member(self, survey: HealthSurvey) -> Node | None:
        identity = self._machine.identity()
        return next((node for node in survey.members if identity and node.identifier == identity.identifier), None)

    def _at_own_address(self, report: Report) -> list[Node]:
        return [node for node in report.members if node.meta_address == self._machine.address]

    def _put_aside(self, identifier: NodeId | None) -> None:
        self._say(
            f"the old content of the data directory is in {self._machine.put_aside(identifier)}; "
            "read 'The files of an earlier node' in docs/recovery.md before you delete it"
        )

    def _first_member(self) -> Report | None:
        with closing(self._machine.member_reports(listens=False)) as reports:
            return next(reports, None)

    def _cluster(self, *, having: NodeId | None = None) -> Report:
        """Find a running member of a cluster, and return its report. Raises `CommandRefused`.

        With `having`, only a cluster that contains that node counts.
        """
        found: list[Report] = []
        with closing(self._machine.member_reports(listens=True)) as reports:
            for report in reports:
                if having is None or having in (node.identifier for node in report.members):
                    return report
                found.append(report)
        if found and having is not None:
            if any(node.identifier == having for report in found for node in report.removed_members):
                raise _removed_already(having)
            known = ", ".join(map(str, found[0].members))
            advice = ". To look for another cluster, stop this node first" if self._machine.is_running else ""
            raise CommandRefused(f"the cluster has no node {having}; it has {known}{advice}")
        raise CommandRefused(
            f"no seed node responds as a member of a cluster ({self._machine.settings.seed_nodes}), and no member "
            "calls this address: start one of them, or name nodes that run in seed_nodes. If there is no other node, "
            f"{self._rescue_advice}"
        )

    @property
    def _rescue_advice(self) -> str:
        return f"keep {self._directory}, and see 'After the loss of a majority' in docs/recovery.md"


def _removed_already(node: NodeId) -> CommandRefused:
    return CommandRefused(
        f"node {node} has been removed already, so there is nothing left to replace. If this machine's node does not "
        "run yet, 'iotdb-cluster add -d' starts it and adds it to the cluster"
    )


def _predecessors(new: NodeId, address: Address, report: Report) -> list[Node]:
    """Return the members that a new node replaces.

    Until the meta log names them, these are the other members at the new node's address.
    """
    recorded = report.predecessors_of(new)
    if new in report.successors and not recorded:
        return []  # This node is the one that is being replaced.
    return [
        node for node in report.members if node.identifier != new and (node in recorded or node.meta_address == address)
    ]


def _first_to_replace(candidates: Sequence[Node], report: Report) -> Node | None:
    """Choose which member a new node is told to replace, preferring one that is not leaving.

    The new node ends up replacing all the candidates.
    """
    return min(candidates, key=lambda node: report.states.get(node.identifier) == "leaving", default=None)

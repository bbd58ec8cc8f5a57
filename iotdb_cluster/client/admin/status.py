"""Builds the status of a cluster, as `iotdb-cluster status` shows it, from the reports of its nodes."""

import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from iotdb_cluster.client.admin.calls import ask_health, ask_quorum, ask_report, refusal_at
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import CommandRefused, NotAuthenticated, RequestError
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.copy_texts import missing_bytes
from iotdb_cluster.health.problem import Problem
from iotdb_cluster.health.progress import SURVEY_PAUSE_S, ProgressWatch
from iotdb_cluster.health.survey import ANSWER_TIMEOUT_MS, GroupSurvey, HealthSurvey, take_survey
from iotdb_cluster.health.zone_checks import survives_zone_loss, verdict
from iotdb_cluster.health.zone_verdict import zones_in
from iotdb_cluster.types.identity import LogIndex, Node, NodeId, Term, address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.status.moved_values import NO_MOVES, MovedValues
from iotdb_cluster.types.status.report import ComparisonReport, DatabaseReport, MoveReport, Report, group_name

RECENT_REFUSAL_S = 3_600
"""How long `status` mentions a refused write.

This is long enough for a collector that writes only a few times per hour.
"""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status of one member. Values that only the node itself knows are None if it does not respond."""

    identifier: NodeId
    ip: str
    meta_port: int
    data_port: int
    client_port: int | None
    pid: int | None
    alive: bool
    table_version: LogIndex | None
    slots: int
    storage_groups: tuple[str, ...]
    """The databases with data in the data group that this node heads, sorted."""
    state: str = "voter"
    """The node's state in the meta group: joining, learner, voter or leaving."""
    silent_s: float | None = None
    """The time since the node last responded to another node, or None if that is unknown."""
    release: str | None = None
    newest_format: int | None = None
    """The newest format that the node's release can read."""
    certificate_expiry_days: float | None = None
    """The number of days until the node's TLS certificate expires, or None without TLS."""
    data_bytes: int = 0
    """The estimated size of all replicas on this node."""
    share: float = 0.0
    """The fraction of the cluster's data of which this node has a replica."""
    zone: str = ""
    """The node's `zone` setting, or its address if no zone is set."""
    disk_free_bytes: int | None = None
    unprepared_files: int | None = None
    """The number of data files that wait for a summary or for compaction.

    After an upgrade or a copy, this may be all of them.
    """
    kept_log_bytes: int | None = None
    """The size of the log that the node keeps on disk for members that are down or far behind."""
    pending_files: dict[str, int] | None = None
    """About how many data files wait for each kind of background work."""


@dataclass(frozen=True, slots=True)
class MemberStatus:
    node: NodeId
    role: str
    applied: LogIndex
    last_index: LogIndex


@dataclass(frozen=True, slots=True)
class GroupStatus:
    """The state of one group: its leader in the highest reported term, and the progress of each responding member."""

    group: str
    header: NodeId | None
    leader: NodeId | None
    term: Term
    commit: LogIndex
    members: tuple[MemberStatus, ...]


@dataclass(frozen=True, slots=True)
class CopyStatus:
    """The progress of one member of the target group of a move."""

    node: NodeId
    total_bytes: int
    copied_bytes: int
    left_bytes: int
    bytes_per_second: int
    missing_bytes: int = 0
    """The free disk space that the node lacks for this copy. It is 0 unless the copy is waiting for space."""


@dataclass(frozen=True, slots=True)
class ReplicaCopyStatus:
    """A node that copies files of a data group from another member: to catch up, to join it, or for a repair."""

    node: NodeId
    header: NodeId
    state: str
    """The state of the copy: `copying`, `waiting for room`, or `retrying` after any other failure."""
    total_bytes: int
    copied_bytes: int
    missing_bytes: int
    """The free disk space that the node lacks for this copy. It is 0 unless the copy is waiting for space."""


@dataclass(frozen=True, slots=True)
class MoveStatus:
    """The status of a move of slots from one data group to another.

    `source` and `target` are the headers of the two groups. Each member of the target group copies the data.
    """

    number: int
    source: NodeId
    target: NodeId
    slots: int
    state: str
    copies: tuple[CopyStatus, ...]


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The status of the whole cluster. `nodes` and `groups` are ordered by identifier, with the meta group first."""

    cluster_name: str
    cluster_id: str | None
    table_version: LogIndex | None
    nodes: tuple[NodeStatus, ...]
    groups: tuple[GroupStatus, ...]
    replica_num: int | None = None
    """How many members each data group should have."""
    timestamp_precision: str | None = None
    change: str | None = None
    """The current change of nodes or groups, if any."""
    moves: tuple[MoveStatus, ...] = ()
    slots_to_move: int = 0
    waits_for: dict[str, str] = field(default_factory=dict)
    """The seed nodes that the asked node has not reached before the bootstrap, by address, each with the reason."""
    quorum_ms: float | None = None
    """How long a majority took to agree.

    It is None if this was not measured, or if no majority agreed, in which case writes are not possible.
    """
    format: int | None = None
    upgrade_complete: bool = True
    """False while a node reads a newer format than the cluster uses, or cannot read the cluster's."""
    format_conflicts: dict[str, str] = field(default_factory=dict)
    """Nodes that others refuse because of their format, by address, each with the reason."""
    databases: dict[str, DatabaseReport] = field(default_factory=dict)
    problems: tuple[Problem, ...] = ()
    """The problems that the health checks have found: faults first, then warnings."""
    survives_zone_loss: bool | None = None
    """True if every group keeps a majority without any one zone, provided that all other nodes run."""
    zone_verdict: str | None = None
    """A sentence that states `survives_zone_loss` in words, and names the zones."""
    expiry_delay_s: int = 0
    """How far expiry is behind the clock, after a jump or a time without power."""
    backup_age_s: float | None = None
    """The time since the last backup. None before the first one."""
    refused_write_age_s: int | None = None
    """The time since a node last refused all or part of a write, or None if `RECENT_REFUSAL_S` has passed since.

    A refused write is not among the `problems`, because one bad line from a collector must not fail a health check.
    """
    moved_values: MovedValues = NO_MOVES
    """The values of collectors that have moved to free timestamps since the nodes started."""
    replica_copies: tuple[ReplicaCopyStatus, ...] = ()
    comparisons: dict[NodeId, ComparisonReport | None] = field(default_factory=dict)
    """The latest comparison of replicas in each data group with several voters, by the group's header (its first node).

    A value is None if no running member has made a comparison.
    """

    @property
    def can_write(self) -> bool:
        """Tell whether a majority agreed, every listed group has a leader, and no group with slots is missing."""
        led = {group.header for group in self.groups if group.leader is not None}
        owners = {node.identifier for node in self.nodes if node.slots}
        return self.quorum_ms is not None and len(led) == len(self.groups) and owners <= led

    @property
    def live_addresses(self) -> list[Address]:
        """Return the meta addresses of the nodes that respond."""
        return [(node.ip, node.meta_port) for node in self.nodes if node.alive]

    def as_json(self) -> dict[str, Any]:
        """Return the status as the dictionary that `status --json` prints."""
        return asdict(self)


def ask_cluster(address: Address) -> ClusterStatus:
    """Return the status of the cluster of the node at this address, based on a single survey.

    Raises `CommandRefused` if that node does not respond.
    """
    return status_of(_survey_through(address, {}))


def only_node_on(address: Address, host: str) -> Address:
    """Return the meta address of the only member on `host`, in the cluster of the node at `address`.

    If the host has no member, its removed nodes count. Raises `CommandRefused` unless there is exactly one address.
    """
    survey = _survey_through(address, {})
    members = {node.meta_address for node in survey.members}
    removed = {node.meta_address for report in survey.reports.values() for node in report.removed_members}
    found = [each for each in members if each[0] == host] or [each for each in removed if each[0] == host]
    if len(found) != 1:
        choices = ", ".join(map(address_text, sorted(found or members)))
        raise CommandRefused(f"{host} is the host of {counted(len(found), 'node')}: name one of {choices}")
    return found[0]


def is_removed(address: Address, target: Address, identifier: NodeId | None) -> bool:
    """Tell whether the cluster of the node at `address` once had the member `target`, and no longer has it.

    The result is False without a majority, because the reports could then be outdated. Raises `CommandRefused` like
    `ask_cluster`.
    """

    def is_among(nodes: Sequence[Node]) -> bool:
        return any(node.meta_address == target and identifier in (None, node.identifier) for node in nodes)

    has_majority = ask_quorum(address) is not None
    survey = _survey_through(address, {})
    was_member = any(is_among(report.removed_members) for report in survey.reports.values())
    return has_majority and was_member and not is_among(survey.members)


def examine_cluster(address: Address) -> ClusterStatus:
    """Return the status like `ask_cluster`, but also measure the quorum and find problems that show only over time.

    This takes a few seconds if a group elects a leader or commits nothing, or if a replica is behind.
    """
    quorum_ms = ask_quorum(address)
    watch, refusals = ProgressWatch(), dict[Address, str]()
    survey = watch.note(_survey_through(address, refusals), time.monotonic())
    while watch.has_doubts:
        time.sleep(SURVEY_PAUSE_S)
        survey = watch.note(_survey_through(address, refusals), time.monotonic())
    if quorum_ms is None and not survey.newest.blind and not survey.lacks_quorum:
        quorum_ms = ask_quorum(address)  # An election has ended meanwhile.
    return replace(status_of(survey), quorum_ms=quorum_ms)


def first_responding(addresses: Sequence[Address]) -> Address:
    """Return the first of these meta ports whose node knows its cluster, or else the first that responds at all.

    Raises `CommandRefused`.
    """
    blind, reasons = [], []
    for address in addresses:
        try:
            if not _required_report(address).blind:
                return address
            blind.append(address)
        except CommandRefused as refusal:
            reasons.append(str(refusal))
    if not blind:
        raise CommandRefused("; ".join(dict.fromkeys(reasons)))
    return blind[0]


def meta_port_behind(client_ports: Sequence[Address]) -> Address:
    """Find the meta port of a node at one of these client ports, preferring a node that knows its cluster.

    No port is guessed, because a host may run several clusters. Raises `CommandRefused`.
    """
    blind, reasons = [], []
    for client_port in client_ports:
        try:
            health = ask_health(client_port, confirm=False, timeout_ms=ANSWER_TIMEOUT_MS)
            address = _meta_port_of(health, client_port)
        except RequestError as error:
            reasons.append(f"{address_text(client_port)} of IOTDB_NODE does not name its meta port: {error.message}")
        except CommandRefused as refusal:
            reasons.append(str(refusal))
        else:
            if not health.blind:
                return address
            blind.append(address)
    if not blind:
        reason = "; ".join(dict.fromkeys(reasons))
        raise CommandRefused(reason if "IOTDB_META" in reason else f"{reason}; --meta or IOTDB_META names a meta port")
    return blind[0]


def _meta_port_of(health: Report, client_port: Address) -> Address:
    """Return the meta address of the node that sent `health`, after checking that this node really responds there.

    With port forwarding, the port number that a node reports may lead to a different node.
    """
    node, reasons = health.node, []
    for address in dict.fromkeys([(client_port[0], node.meta_port), node.meta_address]):
        try:
            report = _required_report(address)
        except CommandRefused as refusal:
            reasons.append(str(refusal))
            continue
        if report.node == node and health.cluster_id in (None, report.cluster_id):
            return address
        reasons.append(f"{address_text(address)} is another node than {address_text(client_port)} of IOTDB_NODE")
    raise CommandRefused(reasons[0])


def _required_report(address: Address) -> Report:
    try:
        report = ask_report(address, timeout_ms=ANSWER_TIMEOUT_MS)
    except NotAuthenticated as error:
        raise CommandRefused(f"{error.message}; set IOTDB_CLUSTER_SECRET to the cluster_secret of the nodes") from error
    if report is None:
        raise CommandRefused(
            refusal_at(address)
            or f"{address_text(address)} does not answer as the meta port of a node: is one running there, and is this "
            "its local_meta_port (9003 by default)? --meta or IOTDB_META names another"
        )
    return report


def _survey_through(address: Address, refusals: dict[Address, str]) -> HealthSurvey:
    """Build a survey by asking the node at `address`, and then the other members of its cluster.

    `refusals` collects the members that give no report, with their reason if they name one. They are not asked again,
    because each attempt may last until its timeout.
    """

    def unasked(survey: HealthSurvey) -> list[Address]:
        return [member.meta_address for member in survey.silent if member.meta_address not in refusals]

    def ask(member: Address) -> Report | None:
        try:
            report = ask_report(member, timeout_ms=ANSWER_TIMEOUT_MS)
        except NotAuthenticated as error:
            refusals[member] = error.message
            return None
        if report is None:
            refusals[member] = refusal_at(member) or ""
        return report

    return replace(take_survey(_required_report(address), unasked, ask), refusals=refusals)


def status_of(survey: HealthSurvey) -> ClusterStatus:
    newest, reports = survey.newest, list(survey.reports.values())
    return ClusterStatus(
        cluster_name=newest.cluster_name,
        cluster_id=newest.cluster_id,
        table_version=newest.table_version,
        nodes=tuple(_node_status(member, survey) for member in survey.members),
        groups=tuple(_group_status(group) for group in survey.groups.values() if group.views),
        replica_num=newest.replica_num,
        timestamp_precision=newest.timestamp_precision,
        change=newest.change,
        moves=tuple(_move_status(move, reports) for move in newest.moves),
        slots_to_move=newest.slots_to_move,
        waits_for=newest.waits_for,
        format=None if newest.blind else survey.format,
        upgrade_complete=not survey.format_conflicts and not survey.is_upgrading,
        format_conflicts=survey.format_conflicts,
        databases=newest.databases,
        problems=find_problems(survey),
        survives_zone_loss=survives_zone_loss(survey),
        zone_verdict=verdict(survey),
        expiry_delay_s=max(0, survey.newest.clock.ahead_ms) // 1_000,
        backup_age_s=_backup_age_s(reports),
        refused_write_age_s=_refused_write_age_s(reports),
        moved_values=sum([report.moved_values for report in reports], NO_MOVES),
        replica_copies=_replica_copies(reports),
        comparisons=_comparisons(survey),
    )


def _comparisons(survey: HealthSurvey) -> dict[NodeId, ComparisonReport | None]:
    comparisons: dict[NodeId, ComparisonReport | None] = {}
    for group in survey.needed_groups:
        if group.header is not None and len(group.voters) > 1:
            reported = filter(None, (report.comparisons.get(group.header) for report in survey.reports.values()))
            comparisons[group.header] = min(reported, key=lambda comparison: comparison.age_s, default=None)
    return comparisons


def _refused_write_age_s(reports: Sequence[Report]) -> int | None:
    ages_s = [report.refused_write_age_s for report in reports]
    return min((age_s for age_s in ages_s if age_s is not None and age_s < RECENT_REFUSAL_S), default=None)


def _backup_age_s(reports: Sequence[Report]) -> float | None:
    """Return the age of the newest backup that any node knows of. A node that lags may know only an earlier one."""
    ages_s = [sample.value for report in reports for sample in report.samples if sample.name == "backup_age_seconds"]
    return max(0, min(ages_s)) if ages_s else None


def _replica_copies(reports: Sequence[Report]) -> tuple[ReplicaCopyStatus, ...]:
    return tuple(
        ReplicaCopyStatus(
            node=report.node.identifier,
            header=header,
            state="waiting for room" if copy.lacks_room else "retrying" if copy.has_failed else "copying",
            total_bytes=copy.total_bytes,
            copied_bytes=copy.copied_bytes,
            missing_bytes=missing_bytes(report, copy.needed_bytes) if copy.lacks_room else 0,
        )
        for report in sorted(reports, key=lambda report: report.node.identifier)
        for header, copy in sorted(report.snapshots.items())
    )


def _move_status(move: MoveReport, reports: Sequence[Report]) -> MoveStatus:
    copies = [
        CopyStatus(
            node=report.node.identifier,
            total_bytes=each.total_bytes,
            copied_bytes=each.copied_bytes,
            left_bytes=max(0, each.total_bytes - each.copied_bytes),
            bytes_per_second=each.bytes_per_second,
            missing_bytes=missing_bytes(report, each.total_bytes - each.copied_bytes) if each.lacks_room else 0,
        )
        for report in sorted(reports, key=lambda report: report.node.identifier)
        for each in report.moves
        if each.number == move.number and each.total_bytes is not None
    ]
    return MoveStatus(move.number, move.source, move.target, move.slots, move.state, tuple(copies))


def _node_status(node: Node, survey: HealthSurvey) -> NodeStatus:
    newest, report, silent_ms = survey.newest, survey.reports.get(node.identifier), survey.silent_ms(node.identifier)
    owned = sorted(
        name for name, header in newest.storage_groups.items() if node.identifier in newest.buckets.get(name, [header])
    )
    return NodeStatus(
        identifier=node.identifier,
        ip=node.ip,
        meta_port=node.meta_port,
        data_port=node.data_port,
        client_port=None if report is None else report.client_port,
        pid=None if report is None else report.pid,
        alive=report is not None,
        table_version=None if report is None else report.table_version,
        slots=newest.slots.get(node.identifier, 0),
        storage_groups=tuple(owned),
        state=survey.state_of(node.identifier),
        silent_s=None if silent_ms is None else silent_ms / 1000,
        release=None if report is None else report.version,
        newest_format=None if report is None else report.newest_format,
        certificate_expiry_days=None if report is None else report.certificate_days,
        data_bytes=newest.bytes_on(node.identifier),
        share=round(newest.share_of(node.identifier), 3),
        zone=zones_in(survey)[node.identifier],
        disk_free_bytes=None if report is None else report.disk_free_bytes,
        unprepared_files=None if report is None else report.unprepared_files,
        kept_log_bytes=None if report is None else report.kept_log_bytes,
        pending_files=None if report is None else report.pending_files,
    )


def _group_status(group: GroupSurvey) -> GroupStatus:
    members = (MemberStatus(node, view.role, view.last_applied, view.last_index) for node, view in group.views.items())
    return GroupStatus(group_name(group.header), group.header, group.leader, group.term, group.commit, tuple(members))

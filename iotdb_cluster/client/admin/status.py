"""The state of a cluster, made from the reports of its nodes."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from typing import Any

from iotdb_cluster.client.admin.calls import ask_report, refusal_at
from iotdb_cluster.client.failover import Address
from iotdb_cluster.errors import CommandRefused, NotAuthenticated
from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.identity import LogIndex, Node, NodeId, Term, address_text
from iotdb_cluster.types.report import (
    CERTIFICATE_DAYS,
    DatabaseReport,
    GroupReport,
    MoveReport,
    Report,
    counted,
    group_name,
)

ANSWER_TIMEOUT_MS = 2_000
MB = 1_000_000


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """One member of the cluster. Values that only the node itself knows are None if it does not answer."""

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
    """The databases with a part in this node's own data group, sorted."""
    state: str = "voter"
    """Its part in the meta group: joining, learner, voter or leaving."""
    silent_s: float | None = None
    """Time since it last answered the leader of the meta group; None if that is not known."""
    release: str | None = None
    newest_format: int | None = None
    """The newest format that its release reads."""
    certificate_expiry_days: float | None = None
    """None without TLS."""
    data_bytes: int = 0
    """The estimated size of all of its replicas."""
    share: float = 0.0
    """The part of all data of which it has a replica."""


@dataclass(frozen=True, slots=True)
class MemberStatus:
    node: NodeId
    role: str
    applied: LogIndex
    last_index: LogIndex


@dataclass(frozen=True, slots=True)
class GroupStatus:
    """One group, as its members with the highest term report it."""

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


@dataclass(frozen=True, slots=True)
class MoveStatus:
    """Slots that move from the group of one header to that of another. Each member of the target copies them."""

    number: int
    source: NodeId
    target: NodeId
    slots: int
    state: str
    copies: tuple[CopyStatus, ...]


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The whole cluster; `nodes` and `groups` by identifier, the meta group first."""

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
    """Before the cluster is founded: the seed nodes that the asked node has not reached, by address, and why not."""
    quorum_ms: float | None = None
    """How long a majority took to agree. None if it did not, so writes are not possible, or if it was not asked."""
    format: int | None = None
    upgrade_complete: bool = True
    """False while a node reads a newer format than the cluster uses, or cannot read the cluster's."""
    format_conflicts: dict[str, str] = field(default_factory=dict)
    """Nodes that others refuse because of their format, by address, each with the reason."""
    databases: dict[str, DatabaseReport] = field(default_factory=dict)

    @property
    def can_write(self) -> bool:
        """True if a majority agreed, and every group with slots has a leader."""
        led = {group.header for group in self.groups if group.leader is not None}
        owners = {node.identifier for node in self.nodes if node.slots}
        return self.quorum_ms is not None and len(led) == len(self.groups) and owners <= led

    @property
    def live_addresses(self) -> list[Address]:
        """The meta ports of the nodes that answer."""
        return [(node.ip, node.meta_port) for node in self.nodes if node.alive]

    def as_json(self) -> dict[str, Any]:
        """For `status --json`."""
        return asdict(self)


def ask_cluster(address: Address) -> ClusterStatus:
    """The cluster of the node at this address; raises `CommandRefused` if that node does not answer."""
    try:
        first = ask_report(address, timeout_ms=ANSWER_TIMEOUT_MS)
    except NotAuthenticated as error:
        raise CommandRefused(f"{error.message}; set IOTDB_CLUSTER_SECRET to the cluster_secret of the nodes") from error
    if first is None:
        raise CommandRefused(
            refusal_at(address)
            or f"{address_text(address)} does not answer as the meta port of a node: is one running there, and is this "
            "its local_meta_port (9003 by default)? --meta or IOTDB_META names another"
        )
    members = first.members or (first.node,)
    others = [member for member in members if member.identifier != first.node.identifier]
    with ThreadPoolExecutor(max_workers=max(1, len(others))) as pool:
        answers = list(pool.map(lambda member: ask_report(member.meta_address, timeout_ms=ANSWER_TIMEOUT_MS), others))
    return merge_reports([first, *(answer for answer in answers if answer is not None)])


def merge_reports(reports: Sequence[Report]) -> ClusterStatus:
    """The node with the newest meta log decides who is a member."""
    newest = max(reports, key=lambda report: report.age)
    by_identifier = {report.node.identifier: report for report in reports}
    members = newest.members or (newest.node,)
    silent_ms = next((report.silent_ms for report in reports if report.silent_ms), {})
    used = max(report.cluster_format or min(FORMAT_2, report.newest_format) for report in reports)
    conflicts = {address: why for report in reports for address, why in report.format_conflicts.items()}
    return ClusterStatus(
        cluster_name=newest.cluster_name,
        cluster_id=newest.cluster_id,
        table_version=newest.table_version,
        nodes=tuple(
            _node_status(member, by_identifier.get(member.identifier), newest, silent_ms.get(member.identifier))
            for member in members
        ),
        groups=tuple(_group_statuses(reports)),
        replica_num=newest.replica_num,
        timestamp_precision=newest.timestamp_precision,
        change=newest.change,
        moves=tuple(_move_status(move, reports) for move in newest.moves),
        slots_to_move=newest.slots_to_move,
        waits_for=newest.waits_for,
        format=None if newest.blind else used,
        upgrade_complete=not conflicts and (newest.blind or all(each.newest_format == used for each in reports)),
        format_conflicts=conflicts,
        databases=newest.databases,
    )


def _move_status(move: MoveReport, reports: Sequence[Report]) -> MoveStatus:
    copies = [
        CopyStatus(
            node=report.node.identifier,
            total_bytes=each.total_bytes,
            copied_bytes=each.copied_bytes,
            left_bytes=max(0, each.total_bytes - each.copied_bytes),
            bytes_per_second=each.bytes_per_second,
        )
        for report in sorted(reports, key=lambda report: report.node.identifier)
        for each in report.moves
        if each.number == move.number and each.total_bytes is not None
    ]
    return MoveStatus(move.number, move.source, move.target, move.slots, move.state, tuple(copies))


def _node_status(node: Node, report: Report | None, newest: Report, silent_ms: int | None) -> NodeStatus:
    owned = sorted(
        name for name, header in newest.storage_groups.items() if node.identifier in newest.buckets.get(name, [header])
    )
    samples = () if report is None else report.samples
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
        state=newest.states.get(node.identifier, "voter"),
        silent_s=None if silent_ms is None else silent_ms / 1000,
        release=None if report is None else report.version,
        newest_format=None if report is None else report.newest_format,
        certificate_expiry_days=next((each.value for each in samples if each.name == CERTIFICATE_DAYS), None),
        data_bytes=newest.bytes_on(node.identifier),
        share=round(newest.share_of(node.identifier), 3),
    )


def _group_statuses(reports: Sequence[Report]) -> list[GroupStatus]:
    views: dict[NodeId | None, list[tuple[NodeId, GroupReport]]] = {}
    for report in reports:
        for group in report.groups:
            views.setdefault(group.header, []).append((report.node.identifier, group))
    statuses = []
    for header in sorted(views, key=lambda header: (header is not None, header or 0)):
        seen = views[header]
        term = max(group.term for _, group in seen)
        current = [group for _, group in seen if group.term == term]
        leader = next((group.leader for group in current if group.leader is not None), None)
        commit = max(group.commit_index for _, group in seen)
        members = [MemberStatus(node, group.role, group.last_applied, group.last_index) for node, group in seen]
        members.sort(key=lambda member: member.node)
        statuses.append(GroupStatus(group_name(header), header, leader, term, commit, tuple(members)))
    return statuses


def describe_moves(moves: Sequence[MoveReport]) -> str:
    """Describe the progress of moves: copied size, rate, and what is left. Empty if nothing is copied."""
    copying = [move for move in moves if move.total_bytes is not None and move.state in ("copying", "fenced")]
    total = sum(move.total_bytes or 0 for move in copying)
    copied = sum(move.copied_bytes for move in copying)
    if not total:
        return ""
    if copied >= total:
        return f"{total / MB:.1f} MB copied in {counted(len(copying), 'move')}"
    rate = sum(move.bytes_per_second for move in copying)
    return (
        f"{copied / MB:.1f} of {total / MB:.1f} MB copied at {rate / MB:.1f} MB/s, "
        f"{(total - copied) / MB:.1f} MB left in {counted(len(copying), 'move')}"
    )

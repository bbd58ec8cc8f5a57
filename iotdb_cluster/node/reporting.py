"""The report of a node for `iotdb-cluster status`."""

import os
import resource
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from iotdb_cluster.controllers.copies import CopyController
from iotdb_cluster.controllers.move_files import CopyProgress
from iotdb_cluster.controllers.rollups import lag_seconds
from iotdb_cluster.datagroup.groups import DataGroups
from iotdb_cluster.metagroup.introductions import Introductions
from iotdb_cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.partition.moves import Decision, MoveRecord
from iotdb_cluster.partition.rebalancing import slots_to_move
from iotdb_cluster.partition.roster import Roster
from iotdb_cluster.partition.slots import slot_of
from iotdb_cluster.replication.context import Context
from iotdb_cluster.replication.raft_member import RaftMember
from iotdb_cluster.settings import MIB
from iotdb_cluster.types.identity import META_GROUP, NodeId, address_text
from iotdb_cluster.types.report import GroupReport, MoveReport, Report, Sample, counted
from iotdb_cluster.version import VERSION


def node_report(
    context: Context,
    cluster: ClusterView,
    groups: DataGroups,
    copies: CopyController,
    waits_for: dict[str, str],
    introductions: Introductions,
    *,
    is_stopping: bool,
) -> Report:
    state, journal = cluster.state, context.runtime.journal
    roster, table = state.roster, state.table
    to_move = 0 if roster is None else slots_to_move(roster.table, roster.staying, state.moves, state.placement.wanted)
    now_ms = context.clock.now_ms()
    members: list[RaftMember] = ([cluster.member] if cluster.member else []) + list(groups)
    storage_groups: dict[str, NodeId] = {}
    if table is not None:
        storage_groups = {path: table.header_of(slot_of(path, table.slot_count)) for path in state.storage_groups}
    return Report(
        node=context.me,
        client_port=context.settings.local_client_port,
        rpc_port=introductions.rpc_port,
        pid=os.getpid(),
        blind=table is None,
        version=VERSION,
        newest_format=introductions.newest_format,
        cluster_format=None if table is None else state.format,
        format_conflicts=_of_members(introductions.format_conflicts, state),
        cluster_name=context.settings.cluster_name,
        cluster_id=None if table is None else state.cluster_id.hex(),
        table_version=None if table is None else table.meta_index,
        replica_num=None if table is None else table.replica_num,
        timestamp_precision=None if table is None else state.precision.value,
        members=state.nodes,
        groups=tuple(_group_report(member) for member in members),
        slots={} if table is None else {header: len(table.name_slots_of(header)) for header in table.headers},
        storage_groups=storage_groups,
        states={} if roster is None else {each.identifier: _state_of(roster, each.identifier) for each in roster.nodes},
        group_members=(
            {} if roster is None else {r.header.identifier: tuple(sorted(r.members)) for r in roster.groups}
        ),
        change=None if roster is None else roster.change_under_way or _moving(state, to_move),
        waits_for=waits_for if table is None else {},
        silent_ms={} if cluster.member is None else _silent_ms(cluster.member, now_ms),
        moves=tuple(_move_report(each, copies.progress.get(each.move.number), now_ms) for each in state.moves.records),
        slots_to_move=to_move,
        is_stopping=is_stopping,
        disk_free_bytes=context.disk.free_bytes(),
        disk_reserve_bytes=context.settings.disk_reserve_mb * MIB,
        samples=(
            *context.metrics.samples(),
            *_resources(),
            Sample("log_bytes", {}, journal.total_bytes),
            *_ages(context, state),
        ),
    )


def _ages(context: Context, state: MetaState) -> Iterator[Sample]:
    for rollup in state.rollups.queries:
        lag = lag_seconds(rollup, state.precision, state.precision.from_ns(context.clock.wall_ns()))
        yield Sample("continuous_query_lag_seconds", {"query": rollup.name}, lag)
    if state.backups.last_made_ms:
        yield Sample("backup_age_seconds", {}, context.clock.wall_ns() // 10**9 - state.backups.last_made_ms // 1_000)


def _resources() -> Iterator[Sample]:
    """The resources that the process uses, under the metric names of Prometheus' own clients."""
    yield Sample("process_cpu_seconds_total", {}, time.process_time())
    yield Sample("process_threads", {}, threading.active_count())
    if sys.platform.startswith("linux"):
        resident_pages = int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1])
        yield Sample("process_resident_memory_bytes", {}, resident_pages * resource.getpagesize())
        yield Sample("process_open_fds", {}, len(os.listdir("/proc/self/fd")))


def _moving(state: MetaState, to_move: int) -> str | None:
    """Describe what is left to move; None if there is nothing."""
    if state.placement.due:
        return "the next moves are being planned"
    if to_move:
        return f"{counted(to_move, 'slot')} still to move"
    return f"move {state.moves.records[0].move.number} of slots is being tidied up" if state.moves.records else None


def _move_report(record: MoveRecord, progress: CopyProgress | None, now_ms: int) -> MoveReport:
    undecided = "fenced" if record.copied else "copying"
    states = {None: undecided, Decision.FLIPPED: "moved", Decision.ABORTED: "given up"}
    progress = progress or CopyProgress()
    return MoveReport(
        number=record.move.number,
        source=NodeId(record.move.source),
        target=NodeId(record.move.target),
        slots=len(record.move.slots),
        state=states[record.decision],
        total_bytes=progress.total_bytes,
        copied_bytes=progress.pulled_bytes,
        bytes_per_second=progress.bytes_per_second(now_ms),
    )


def _state_of(roster: Roster, identifier: NodeId) -> str:
    if identifier in roster.leaving:
        return "leaving"
    if identifier in roster.membership.voters:
        return "voter"
    return "learner" if identifier in roster.membership.learners else "joining"


def _silent_ms(meta: MetaGroupMember, now_ms: int) -> dict[NodeId, int]:
    return {peer: max(0, now_ms - seen.last_contact_ms) for peer, seen in list(meta.raft.progress.items())}


def _group_report(member: RaftMember) -> GroupReport:
    raft = member.raft
    membership = raft.membership
    voters = tuple(sorted(membership.voters)) if membership else ()
    is_learner = membership is not None and raft.me not in membership.all_voters
    return GroupReport(
        header=None if member.group == META_GROUP else NodeId(member.group),
        role="learner" if is_learner else raft.role.value,
        leader=raft.leader,
        term=raft.term,
        commit_index=raft.commit_index,
        last_applied=member.applied.index,
        last_index=raft.last_id.index,
        members=voters,
        learners=tuple(sorted(membership.learners)) if membership else (),
    )


def _of_members(by_address: dict[str, str], state: MetaState) -> dict[str, str]:
    """Leave out the addresses of nodes that were removed."""
    members = {address_text(node.meta_address) for node in state.nodes}
    return {address: text for address, text in by_address.items() if address in members or not members}

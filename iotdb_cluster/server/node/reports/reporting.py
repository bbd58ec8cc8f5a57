"""The report of a node for `iotdb-cluster status`."""

import os
import resource
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from iotdb_cluster.cluster.controllers.continuous.reports import query_reports
from iotdb_cluster.cluster.controllers.drop_leftovers import kept_leftovers_in
from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyProgress
from iotdb_cluster.cluster.controllers.pipes.reports import pipe_reports
from iotdb_cluster.cluster.controllers.retention.expiry import has_points_at_stake
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.jobs import Job
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.server.node.reports.move_progress import MoveProgress, MoveTargets
from iotdb_cluster.server.node.reports.series_report import series_report, series_samples
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.topology.data_to_move import bytes_to_move
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.moves import Decision, MoveRecord
from iotdb_cluster.topology.placement import WEIGHED_BYTES
from iotdb_cluster.topology.rebalancing import slots_to_move
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.dates.recorded_zones import digests_in_use
from iotdb_cluster.types.disk import summed_by_wait
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex, NodeId, address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.jobs import JobTrouble
from iotdb_cluster.types.status.report import (
    ClockReport,
    DatabaseReport,
    FailedJobReport,
    GroupReport,
    JobReport,
    LinkReport,
    MoveReport,
    QueryReport,
    RenameReport,
    ReplacementReport,
    Report,
    Sample,
    SuccessionReport,
)
from iotdb_cluster.version import VERSION
from iotdb_cluster.zone_rules import rules_version

_UNEVEN = 0.7
"""The ratio of the smallest to the largest node's share of the data below which the nodes count as unbalanced."""

_STOP_MS = 3_000
"""The longest time for which a node that is told to stop still responds to probes."""

SLOW_APPEND_SHOWN_MS = 60_000


def node_report(
    context: Context,
    cluster: ClusterView,
    groups: DataGroups,
    copies: CopyController,
    waits_for: dict[str, str],
    introductions: Introductions,
    move_progress: MoveProgress,
    move_targets: MoveTargets,
    *,
    agreed_time_ns: int,
    reachability: Reachability,
    is_under_repair: Callable[[GroupId], bool],
) -> Report:
    """Build a node's report with the fields that must be computed. `ClusterNode.report` adds the others.

    Entries are applied while the report is built. Callers rely on the report to contain everything up to the
    `last_applied` that it states, so these indexes are read before any state.
    """
    meta = cluster.member
    members: list[RaftMember] = ([meta] if meta else []) + list(groups)
    applied = {member.group: member.applied.index for member in members}
    state = MetaState() if meta is None else meta.state
    now_ms = context.clock.now_ms()
    awaited = sorted({node for member in members for node in member.raft.awaited_nodes})
    report = replace(
        _process_report(context, introductions),
        groups=tuple(_group_report(member, applied[member.group], move_targets, reachability) for member in members),
        waits_for=waits_for,
        awaited_nodes=tuple(filter(None, map(context.address_book.find, awaited))),
        silent_ms=reachability.silent_ms(),
        moves=tuple(_move_report(each, copies, move_progress, now_ms) for each in state.moves.records),
        cut_off_from=reachability.cut_off_from,
        links=_link_reports(reachability, members, now_ms),
        disk=reachability.disk.report(now_ms),
        series=series_report(groups, context.settings, state),
        needed_series_bytes=reachability.series_fit.own_needed_bytes,
        kept_log_bytes=sum(member.log_keeper.archive.size_bytes for member in groups),
        failed_compactions=(*_failed_compactions(groups, now_ms), *_paused_jobs(context, groups, now_ms)),
        failed_flushes=tuple(_failed_flushes(groups, now_ms)),
    )
    report = _with_peers(report, state, introductions)
    report = _with_replicas(report, state, groups, is_under_repair)
    report = _with_meta_log(report, state, agreed_time_ns)
    ages = _ages(context, state, report.continuous_queries)
    report = replace(report, samples=(*report.samples, *series_samples(report.series), *ages))
    return report if state.roster is None else _with_advice(_with_cluster(report, state, state.roster))


def _link_reports(reachability: Reachability, members: list[RaftMember], now_ms: int) -> dict[NodeId, LinkReport]:
    reports = reachability.link_reports()
    for member in members:
        for peer, append in member.slow_appends.items():
            if peer in reports and now_ms - append.answered_at_ms <= SLOW_APPEND_SHOWN_MS:
                reports[peer] = replace(reports[peer], append_bytes=append.size_bytes, append_ms=append.took_ms)
    return reports


def _process_report(context: Context, introductions: Introductions) -> Report:
    """Build the part of the report that a node knows without a cluster: its settings, its disk and its load."""
    settings = context.settings
    disk = context.disk
    return Report(
        node=context.me,
        client_port=settings.local_client_port,
        rpc_port=introductions.rpc_port,
        pg_port=introductions.pg_port,
        pid=os.getpid(),
        blind=True,
        version=VERSION,
        newest_format=introductions.newest_format,
        cluster_name=settings.cluster_name,
        cluster_id=None,
        table_version=None,
        zone=settings.zone,
        time_zone_version=rules_version(),
        time_zone_digests=digests_in_use(),
        election_timeout_ms=settings.election_timeout_max_ms,
        avoids_leading=settings.avoid_leading,
        disk_free_bytes=disk.free_bytes(),
        disk_reserve_bytes=settings.disk_reserve_mb * MIB,
        copy_floor_bytes=copy_floor_bytes(context),
        ballast_bytes=context.ballast_bytes,
        unprepared_files=max(map(context.background.pending_files, (Work.SUMMARIES, Work.FOLDS))),
        pending_files={work.value: context.background.pending_files(work) for work in Work},
        is_disk_overstated=context.is_disk_overstated,
        overload_refusals=context.admission.recent_refusal_count,
        samples=(
            *context.metrics.samples(),
            *_resources(),
            Sample("log_bytes", {}, context.runtime.journal.total_bytes),
            Sample("requests_waiting", {}, context.admission.waiting_count),
        ),
    )


def _with_peers(report: Report, state: MetaState, introductions: Introductions) -> Report:
    ports = {node.identifier: introductions.client_port_of(node.identifier) for node in state.nodes}
    return replace(
        report,
        client_ports={node: port for node, port in ports.items() if port},
        format_conflicts=_of_members(introductions.format_conflicts, state),
        foreign_members={node: named for node, named in introductions.foreign_members.items() if state.node(node)},
        members_without_secret=tuple(
            node for node in introductions.without_common_secret if node in state.nodes or not state.is_bootstrapped
        ),
        refused_members=introductions.refusals.reasons,
        clones=introductions.refusals.clones,
        removed_members=tuple(node for node in introductions.seen_members() if node.identifier in state.tombstones),
    )


def _with_replicas(
    report: Report, state: MetaState, groups: DataGroups, is_under_repair: Callable[[GroupId], bool]
) -> Report:
    return replace(
        report,
        waiting_space=summed_by_wait(space for member in groups for space in member.flushing.waiting_space()),
        clock=_clock_report(state, groups),
        damaged_groups=_damaged_groups(state, groups, is_under_repair),
        leftover_groups=tuple(NodeId(member.group) for member in groups if kept_leftovers_in(member.store, state)),
        disagreeing_groups=tuple(NodeId(member.group) for member in groups if member.slots.disagreement is not None),
    )


def _with_meta_log(report: Report, state: MetaState, agreed_time_ns: int) -> Report:
    unknown = dict(sorted(state.unknown_databases.found))
    return replace(
        report,
        members=state.nodes,
        zones=dict(state.zones.names),
        successors=dict(state.replacements.successors),
        successions=tuple(
            SuccessionReport(NodeId(record.successor), tuple(map(NodeId, record.predecessors)))
            for record in state.replacements.successions
        ),
        unconfirmed_replacements=tuple(
            ReplacementReport(one.address, NodeId(one.replaced), one.time_ms) for one in state.replacements.unconfirmed
        ),
        unknown_databases=unknown,
        unknown_database_count=len(unknown),
        continuous_queries=query_reports(state, agreed_time_ns),
        jobs=_job_reports(state, agreed_time_ns),
        pipes=pipe_reports(state, agreed_time_ns),
        renames=tuple(
            RenameReport(rename.id, CURRENT.pattern_text(rename.old), CURRENT.pattern_text(rename.new))
            for rename in state.renames.unfinished
        ),
    )


def _clock_report(state: MetaState, groups: DataGroups) -> ClockReport:
    base = state.time_base
    if base is None:
        return ClockReport()
    return ClockReport(
        time_ms=base.clock_ms,
        ahead_ms=base.ahead_ms,
        has_unusual_jump=bool(base.unusual_jumps) and has_points_at_stake(state, groups, base),
        ignored_for_ms=min((jump.ignored_for_ms for jump in base.unusual_jumps), default=0),
        is_far_behind=base.is_far_behind,
    )


def _with_cluster(report: Report, state: MetaState, roster: Roster) -> Report:
    table, placement = roster.table, state.placement
    to_move = slots_to_move(table, roster.staying, state.moves, placement.wanted)
    change = roster.change_under_way or _moving(state, to_move)
    moving = {slot for slot, to in {**placement.wanted, **state.moves.targets}.items() if to != table.owners[slot]}
    databases, buckets, group_bytes = {}, {}, Counter[NodeId]()
    for path in state.databases:
        sizes = {NodeId(group): placement.bytes_in(path, slots) for group, slots in table.regions_of(path)}
        left = sum(size for slot, size in placement.sizes.get(path, {}).items() if slot in moving)
        databases[path] = DatabaseReport(placement.most_groups(path), sizes, left)
        group_bytes.update(sizes)
        if table.slot_map.is_spread(path):
            buckets[path] = tuple(map(table.header_of, table.slot_map.slots_of(path)))
    return replace(
        report,
        blind=False,
        waits_for={},
        cluster_format=state.format,
        cluster_id=state.cluster_id.hex(),
        table_version=table.meta_index,
        replica_num=table.replica_num,
        timestamp_precision=state.precision.value,
        slots={header: len(table.name_slots_of(header)) for header in table.headers},
        storage_groups={path: table.header_of(slot_of(path, table.slot_count)) for path in databases},
        databases=databases,
        buckets=buckets,
        group_bytes=dict(group_bytes),
        states={each.identifier: _state_of(roster, each.identifier) for each in roster.nodes},
        group_members={each.header.identifier: tuple(sorted(each.members)) for each in roster.groups},
        change=change,
        joining=tuple(sorted(state.joining)),
        bytes_to_move=bytes_to_move(roster, state.moves, placement) if change else {},
        slots_to_move=to_move,
    )


def _with_advice(report: Report) -> Report:
    """If the nodes are unbalanced, add the advice to spread each database that has too much data in one group.

    No advice is given while nodes change or slots move, nor for a database that may already use all groups.
    """
    shares, total = [report.share_of(node) for node in report.slots], sum(report.group_bytes.values())
    if report.change or min(shares) >= _UNEVEN * max(shares):
        return report
    for path, each in report.databases.items():
        can_spread = each.group_limit < len(shares)
        if can_spread and max(each.region_bytes.values()) > max(WEIGHED_BYTES, total / len(shares)):
            advice = (
                f"{path} keeps the nodes unbalanced: they hold between {min(shares):.0%} and {max(shares):.0%} of the "
                "data. This statement spreads it over all nodes, also over later ones: "
                f"ALTER DATABASE {current_path_text(path)} WITH DATA_REGION_GROUP_NUM=AUTO"
            )
            report.databases[path] = replace(each, advice=advice)
    return replace(report, unbalancing_databases=sum(each.advice is not None for each in report.databases.values()))


def _damaged_groups(
    state: MetaState, groups: DataGroups, is_under_repair: Callable[[GroupId], bool]
) -> tuple[NodeId, ...]:
    """The groups with a damaged file. Those that could not be opened are not among `groups` until they are repaired."""
    in_use = {NodeId(member.group) for member in groups if member.store.health.damage is not None}
    repairing = {node.identifier for node in state.nodes if is_under_repair(GroupId(node.identifier))}
    return tuple(sorted(in_use | repairing))


def _failed_compactions(groups: DataGroups, now_ms: int) -> Iterator[FailedJobReport]:
    for member in groups:
        if (job := member.store.health.failed_jobs.compaction) is not None:
            yield FailedJobReport(NodeId(member.group), job.attempts, job.retry_in_ms(now_ms))


def _paused_jobs(context: Context, groups: DataGroups, now_ms: int) -> Iterator[FailedJobReport]:
    """Yield a report for each group and kind of optional background job, such as summaries, that is paused.

    A job is paused if memory was short, or if the node repeatedly died during it. It is reported only during its pause,
    so that two power cuts that hit the same job by chance raise no lasting alarm.
    """
    for member in groups:
        for work, jobs in context.optional_jobs.items():
            paused = [job for path, job in jobs.paused(member.group).items() if member.store.files.has_file(path)]
            if paused:
                job = max(paused, key=lambda job: job.attempts)
                retry_in_ms = job.retry_in_ms(now_ms)
                yield FailedJobReport(
                    NodeId(member.group), job.attempts, retry_in_ms, cause=str(job.reason), work=str(work)
                )


def _failed_flushes(groups: DataGroups, now_ms: int) -> Iterator[FailedJobReport]:
    for member in groups:
        if (job := member.store.health.failed_jobs.flush) is not None:
            yield FailedJobReport(NodeId(member.group), job.attempts, job.retry_in_ms(now_ms), member.flushing.is_stuck)


def _ages(context: Context, state: MetaState, queries: Sequence[QueryReport]) -> Iterator[Sample]:
    for query in queries:
        if not query.is_dropped:
            yield Sample("continuous_query_lag_seconds", {"query": query.name}, query.lag_s)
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
    """Return a message that says which moves of slots remain or what they wait for, or None if there are none."""
    if path := min(filter(state.placement.awaits_sizes, state.placement.due), default=None):
        return f"all moves wait until data group {state.group_of_bucket(path, 0)} reports the size of {path}"
    if state.placement.due:
        return "the next moves are being planned"
    if to_move and (owed := state.moves.owed_discards):
        group, move = min(owed.items())
        return (
            f"{counted(to_move, 'slot')} still to move; "
            f"moves to data group {group} wait until it has discarded the aborted move {move}"
        )
    if to_move:
        return f"{counted(to_move, 'slot')} still to move"
    return f"move {state.moves.records[0].move.number} of slots is being tidied up" if state.moves.records else None


def _move_report(record: MoveRecord, copies: CopyController, move_progress: MoveProgress, now_ms: int) -> MoveReport:
    undecided = "fenced" if record.copied else "copying"
    states = {None: undecided, Decision.FLIPPED: "moved", Decision.ABORTED: "given up"}
    progress = copies.progress.get(record.move.number) or CopyProgress()
    seen = move_progress.moves.get(record.move.number)
    return MoveReport(
        number=record.move.number,
        source=NodeId(record.move.source),
        target=NodeId(record.move.target),
        slots=len(record.move.slots),
        state=states[record.decision],
        total_bytes=progress.total_bytes,
        copied_bytes=progress.pulled_bytes,
        bytes_per_second=progress.bytes_per_second(now_ms),
        idle_ms=0 if seen is None else max(0, now_ms - seen.advanced_at_ms),
        lacks_room=seen is not None and seen.lacks_room,
    )


def _state_of(roster: Roster, identifier: NodeId) -> str:
    if identifier in roster.leaving:
        return "leaving"
    if identifier in roster.membership.voters:
        return "voter"
    return "learner" if identifier in roster.membership.learners else "joining"


def _group_report(
    member: RaftMember, last_applied: LogIndex, move_targets: MoveTargets, reachability: Reachability
) -> GroupReport:
    raft = member.raft
    membership = raft.membership
    voters = tuple(sorted(membership.voters)) if membership else ()
    is_learner = membership is not None and raft.me not in membership.all_voters
    progress = dict(raft.progress)
    regressed = {peer for peer, seen in progress.items() if seen.has_regressed}
    diverged = {peer for peer, seen in progress.items() if seen.standing.has_diverged}
    return GroupReport(
        header=None if member.group == META_GROUP else NodeId(member.group),
        role="learner" if is_learner else raft.role.value,
        leader=raft.leader,
        term=raft.term,
        commit_index=raft.commit_index,
        last_applied=last_applied,
        last_index=raft.last_id.index,
        members=voters,
        learners=tuple(sorted(membership.learners)) if membership else (),
        outgoing=tuple(sorted(membership.outgoing)) if membership else (),
        regressed=tuple(sorted(regressed | _stopped_since(member.regressed_at_ms, reachability))),
        diverged=tuple(sorted(diverged | _stopped_since(member.diverged_at_ms, reachability))),
        may_lag_by_move=move_targets.may_lag(member.group),
        is_incomplete=isinstance(member, DataGroupMember) and member.store.awaited is not None,
    )


def _stopped_since(found_at_ms: Mapping[NodeId, int], reachability: Reachability) -> set[NodeId]:
    """Return the peers that have not responded since a leader found their logs faulty, and told them to stop.

    `found_at_ms` has the time of each finding. A response within `_STOP_MS` after it does not count, because a peer
    may need that long to stop.
    """
    return {peer for peer, at_ms in found_at_ms.items() if not reachability.has_heard(peer, at_ms + _STOP_MS)}


def _of_members(by_address: dict[str, str], state: MetaState) -> dict[str, str]:
    """Return the items of `by_address` whose key is a present member's address, or all if no member is known yet."""
    members = {address_text(node.meta_address) for node in state.nodes}
    return {address: text for address, text in by_address.items() if address in members or not members}


def _job_reports(state: MetaState, time_ns: int) -> tuple[JobReport, ...]:
    return tuple(_job_report(job, state.precision, time_ns) for job in state.jobs.jobs)


def _job_report(job: Job, precision: Precision, time_ns: int) -> JobReport:
    """Build the report of one job (an external program that reports to the cluster).

    Its texts (the reason for its state, and what data it last dropped) are included only if it has a problem. That
    keeps reports small, and clients ask for them often.
    """
    status, now_ms = job.status, time_ns // 1_000_000
    troubles = job.troubles(now_ms)
    drop = status.last_drop if JobTrouble.DROPPING in troubles else None

    def seconds_since(time_ms: int) -> int:
        return max(0, now_ms - time_ms) // 1_000

    lag = None if status.progress is None else max(0, precision.from_ns(time_ns) - status.progress)
    return JobReport(
        kind=status.kind,
        name=status.name,
        state=status.state.name.lower(),
        troubles=tuple(map(str, troubles)),
        report_age_s=seconds_since(job.reported_at_ms),
        state_age_s=seconds_since(job.state_since_ms),
        lag_s=None if lag is None else lag // precision.per_second,
        drop_age_s=None if drop is None else seconds_since(job.time_of(drop)),
        reason=status.reason if troubles else "",
        last_drop="" if drop is None else drop.text,
    )

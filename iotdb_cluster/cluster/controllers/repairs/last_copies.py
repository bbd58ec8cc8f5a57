"""Protects the files of times that another replica has given up (docs/internals/storage.md, "Lost files").

The record of a lost file is in no data group's log, so a replica that catches up by the log would never hear of it. It
may have the last copy of the rows, and a change of nodes would drop them. Therefore each loss is reported to the meta
group, where all nodes find it.
"""

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.copies.logged_rows import apply_own_log
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.pipes.steps import SourceDamaged, pipe_payload
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.transfer.pull import SpaceLimit
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.timeseries.parquet.aside import keep_aside
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import META_GROUP

log = structlog.get_logger()

_FLUSH_MS = 10_000


def unseen_losses(store: GroupStore, state: MetaState) -> list[IncompleteRecord]:
    """Return the lost files of other replicas in whose times this replica may have rows that it has not protected.

    A record that came with a restored backup does not count: no replica of this cluster has lost anything then.
    A store without the database may have all of it in its log, so the loss counts until that log has been applied.
    """
    return [
        record
        for record in state.continuous_queries.incomplete
        if (record.database, record.id) in state.pipes.known_losses
        and (store.schema.has_database(record.database) or record.id not in store.history.foreign_losses)
        and record.id not in store.history.seen_losses
        and all(loss.id != record.id for loss in store.reads.losses_of(record.database))
    ]


def may_release(store: GroupStore, state: MetaState, move: int) -> bool:
    """Tell whether a replica may drop the data that a move has taken to another group.

    A source reports its lost files before it offers the data of a move. So a node knows these losses once its meta log
    says that the move has copied its data. `tests/models/last_copy.py` searches this rule.
    """
    record = state.moves.record(move)
    is_level = move <= state.moves.newest if record is None else record.copied or record.decision is not None
    return is_level and not unseen_losses(store, state)


def unreported_losses(member: DataGroupMember, state: MetaState) -> list[SourceDamaged]:
    """Return the reports of a replica's lost files that the meta log lacks. A replica without peers needs none."""
    reports = [
        SourceDamaged(database.path, loss)
        for database in member.store.files.manifest.databases
        for loss in database.losses
        if database.incarnation == state.incarnation_of(database.path) and not state.knows_loss(database.path, loss)
    ]
    membership = member.raft.membership if reports else None
    return reports if membership is not None and len(membership.members) > 1 else []


class LastCopies:
    """Reports the lost files of this node's replicas, and protects what these replicas have of the others' losses.

    The repair thread calls `step`.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups, group_client: GroupClient) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._group_client = group_client
        self._uncompared: set[DataGroupMember] = set()
        """The replicas that must be compared with the others as soon as they have caught up."""

    async def step(self) -> None:
        for member in self._groups:
            try:
                for record in unseen_losses(member.store, self._cluster.state):
                    await apply_own_log(member)
                    if member.store.schema.has_database(record.database):
                        await self._protect(member, record)
                    else:
                        member.store.history.foreign_losses.add(record.id)
                for report in unreported_losses(member, self._cluster.state):
                    plan = plan_of(pipe_payload(report))
                    await self._group_client.one(META_GROUP, plan, self._context.write_deadline())
            except RequestError as error:
                log.info("lost_files_not_handled_yet", group=member.group, reason=str(error))
        for member in list(self._uncompared):
            if member.is_closed or _has_caught_up(member):
                member.store.history.disputes.request_comparison()
                self._uncompared.remove(member)

    async def _protect(self, member: DataGroupMember, record: IncompleteRecord) -> None:
        """Link the replica's files of the lost times into `damaged`, and dispute these times if the files are intact.

        A damaged replica is not in dispute with anybody: its repair brings the record of the loss, or the rows.
        """
        context, store, database = self._context, member.store, record.database
        history, spans = store.history, [each.span for each in record.ranges]
        if history.has_rows_in_memory(database, spans):
            await member.flushing.flush_up_to(member.applied.index, Deadline.after(context.clock, _FLUSH_MS))
        space_limit = SpaceLimit(context.disk, copy_floor_bytes(context))
        with history.pinned(database) as present:
            files = () if present is None else (present.files.between(span.first, span.last) for span in spans)
            paths = sorted({file.directory_path for of_span in files for file in of_span})
            for path in paths:
                for _ in store.health.check_file(path):
                    pass
                keep_aside(context.disk, f"{history.directory}/{path}", space_limit.check)
        if paths and store.health.damaged_paths.isdisjoint(paths):
            log.warning("files_of_lost_times_kept", group=member.group, database=database, files=len(paths))
            history.disputes.add(database, spans)
            self._uncompared.add(member)
        if not member.is_closed:
            history.note_seen_loss(record.id)


def _has_caught_up(member: DataGroupMember) -> bool:
    return member.raft.leader is not None and member.applied.index >= member.raft.known_commit_index

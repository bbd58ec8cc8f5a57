"""Handles the calls of `iotdb-cluster backup`, `restore`, `publish` and `resolve`.

The privilege BACKUP allows the calls that read. Only the main account may restore, or choose between replicas that
differ. The called node passes the calls on to the members of the data groups, so a command needs only one client port.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from typing import cast

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.backups import (
    AccountsRestored,
    BackupMade,
    BackupStep,
    Restore,
    RestoreBegun,
    decode_step,
    encode_step,
)
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    RANGES_CHANGED,
    RULES_ADDED,
    IncompleteRangesChanged,
    RulesAdded,
    read_continuous_query_step,
)
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan, plan_of
from iotdb_cluster.cluster.metagroup.snapshot import encode_state
from iotdb_cluster.cluster.replication.waiting import NotLeader
from iotdb_cluster.errors import (
    MalformedInput,
    MetadataRefused,
    NoLeader,
    RequestError,
)
from iotdb_cluster.protocol.payloads.disputes import Action, DisputeRequest, RelayedResponse
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.plans import target_of
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.lost_files import record_lost_files, report_changes
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.series_copies import send_by_region
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.continuous_queries import add_query
from iotdb_cluster.server.services.peers.raft import READ_FILE_MAX_BYTES, ClusterPorts
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex, Node, NodeId, address_text
from iotdb_cluster.types.plans import PlanKind

_Step = BackupStep | RulesAdded | IncompleteRangesChanged

_AUDITED_ACTIONS = {Action.VALUES: "ShowDispute", Action.TAKE: "ResolveDispute"}


class FilesUnavailable(NoLeader):
    """The replicas that were asked cannot serve their files now. A later attempt may find one that can."""


class BackupService:
    def __init__(self, parts: ClusterPorts) -> None:
        self._parts = parts
        self._node = parts.node
        self._context = parts.node.context

    def _admitted(self, session: Session, *, restores: bool = False) -> Deadline:
        """Check that the user may make backups, or with `restores` is the main account. Return the call's deadline."""
        permissions = Permissions(self._node, session)
        if restores:
            permissions.require_all()
        else:
            permissions.require_backup()
        return Deadline.after(self._context.clock, self._context.settings.connection_time_out_ms)

    async def catalog(self, session_id: int, with_rows: bool | None, session: Session) -> structs.CatalogAnswer:
        """Return the state of the meta group for a backup, with everything that was acknowledged before this call.

        The main account's password hash is left out, unless the caller is that account. The rows of tables without
        time are sent only `with_rows`, because commands ask for the state again and again.
        """
        cluster, deadline = self._node.cluster, self._admitted(session)
        await cluster.catch_up(deadline)
        state = cluster.ready_state()
        if not Permissions(self._node, session).is_unlimited:
            # With this hash, the user could guess the main account's password offline. No restore needs it.
            state = replace(state, accounts=replace(state.accounts, main_secret=""))
        state = replace(state, relations=state.relations.for_copies(with_rows=bool(with_rows)))
        ports = [(node.ip, self._context.address_book.client_port_of(node.identifier)) for node in state.nodes]
        nodes = [address_text((ip, port)) for ip, port in ports if port is not None]
        return structs.CatalogAnswer(state=encode_state(state), nodes=nodes)

    async def offer(
        self, session_id: int, database: str, preferred: int, bucket: int | None, session: Session
    ) -> structs.OfferAnswer:
        """Make one replica of a database flush all acknowledged writes, and return the list of its files for a backup.

        The replica *offers* these files: the caller can then download them with `read`. For a sharded database,
        `bucket` is a hash bucket, and selects the data group that owns it.

        Each replica has different files. The `preferred` node is asked first, because an earlier backup already has
        most of its files. A negated identifier names a node to ask last. The response leaves the list of files to
        `list_periods`.
        """
        with audited("CopyDatabase", database, session.user, session.login.address):
            deadline, me = self._admitted(session), self._context.me.identifier
            await self._node.cluster.catch_up(deadline)
            group = self._node.cluster.ready_state().group_of_bucket(database, bucket or 0)
            members = sorted(
                self._node.cluster.members_of(group),
                key=lambda node: (node.identifier == -preferred, node.identifier != preferred, node.identifier != me),
            )
            index = await self._read_index(group, deadline)
            refusal: RequestError | None = None
            for node in members:
                try:
                    snapshot = await self._offer(node, group, index, deadline)
                    return structs.OfferAnswer(node=node.identifier, snapshot=snapshot)
                except RequestError as error:
                    refusal = error
            raise FilesUnavailable(f"no replica of {database} offers its files: {refusal}")

    async def _read_index(self, group: GroupId, deadline: Deadline) -> LogIndex:
        member = self._node.groups.serving(group)
        if member is not None:
            return await member.read_index(deadline)

        async def ask(node: Node, timeout_ms: int) -> LogIndex:
            index = await self._context.peers.read_index(node, group, timeout_ms)
            if index is None:
                raise NotLeader(f"{node} does not lead the data group of header {group}", None)
            return index

        return await self._node.group_client.any_member(group, ask, deadline)

    async def _offer(self, node: Node, group: GroupId, index: LogIndex, deadline: Deadline) -> bytes:
        if node.identifier != self._context.me.identifier:
            return await self._context.peers.offer_store(node, group, index)
        member = self._node.groups.serving(group)
        if member is None:
            raise FilesUnavailable(f"the replica of {node} is still empty")
        return await member.offers.offer_store(index, deadline)

    async def list_periods(self, session_id: int, identifier: int, request: bytes, session: Session) -> bytes:
        """Return one page of the list of data files that the node with this identifier has offered for a backup.

        The files are grouped into periods, which are sets of files whose time ranges overlap.
        """
        self._admitted(session)
        if identifier == self._context.me.identifier:
            return self._parts.offered_files.list_periods(request)
        return await self._context.peers.list_periods(self._offering_node(identifier), request)

    async def read(self, session_id: int, identifier: int, path: str, offset: int, session: Session) -> bytes:
        """Return a chunk of a data file from `offset` on, from the node that has offered the file for a backup."""
        context, deadline = self._context, self._admitted(session)
        if identifier == context.me.identifier:
            return self._parts.offered_files.read(path, max(0, offset), READ_FILE_MAX_BYTES)
        node = self._offering_node(identifier)
        left_ms = deadline.left_ms(context.clock.now_ms())
        return await context.peers.read_file(node, META_GROUP, path, offset, READ_FILE_MAX_BYTES, left_ms)

    async def relay_dispute(self, session_id: int, identifier: int, request: bytes, session: Session) -> bytes:
        """Pass a request of `iotdb-cluster resolve`, which settles differences between replicas, on to a node.

        Requests that show values or choose a replica are audited.
        """
        asked = decode_message(DisputeRequest, request)
        deadline = self._admitted(session, restores=asked.action in (Action.COMPARE, Action.TAKE))
        action = _AUDITED_ACTIONS.get(asked.action)
        details = f"{asked} at node {identifier}"
        try:
            with nullcontext() if action is None else audited(action, details, session.user, session.login.address):
                if identifier == self._context.me.identifier:
                    body = encode_record(await self._parts.disputes.respond(asked, deadline))
                else:
                    body = await self._parts.peers.dispute(self._offering_node(identifier), request)
        except RequestError as error:
            return encode_record(RelayedResponse(failure=error.message or str(error)))
        return encode_record(RelayedResponse(body))

    def _offering_node(self, identifier: int) -> Node:
        node = self._context.address_book.find(NodeId(identifier))
        if node is None:
            raise FilesUnavailable(f"node {identifier} has left the cluster")
        return node

    async def log_step(self, session_id: int, body: bytes, limit: int | None, session: Session) -> None:
        """Write a step of a backup or restore to the meta log. Each step may be repeated.

        When a restore begins, `limit` is the most data groups over which the database is spread.
        """
        step: _Step
        if body.startswith((RULES_ADDED, RANGES_CHANGED)):
            step = cast(_Step, read_all(read_continuous_query_step, "CONTINUOUS_QUERY", body))
        else:
            step = decode_step(body)
        action, path = type(step).__name__, getattr(step, "path", "")
        with audited(action, path, session.user, session.login.address, _names_in(step)):
            deadline = self._admitted(session, restores=not isinstance(step, BackupMade))
            await self._node.cluster.catch_up(deadline)
            if isinstance(step, AccountsRestored):
                Permissions(self._node, session).require_current_password()
            await self._enter(step, limit, deadline)

    async def _report_before(self, step: IncompleteRangesChanged, deadline: Deadline) -> None:
        """Record lost files or earlier DELETEs in the meta log, before `step` changes which time ranges lack points.

        The meta log lists the time ranges in which a database is known to lack raw points. Merging a backup can add
        such ranges, or mark them as refilled with the backup's points. Only a recorded range can be marked, so lost
        files are recorded first. A DELETE also marks the ranges that it covers as complete. So earlier DELETEs are
        recorded before a range is added, or they would be taken to cover the new range.
        """
        database = step.change.database
        context = self._node.strong_reads()
        if step.change.refilled:
            await record_lost_files(self._node, context, [database])
        if step.change.added and database in self._node.cluster.ready_state().databases:
            report = partial(report_changes, self._node, context, database, deadline, starts_recording=False)
            await self._node.group_client.retry_while_moving(report, deadline)

    async def _enter(self, step: _Step, limit: int | None, deadline: Deadline) -> None:
        if isinstance(step, IncompleteRangesChanged):
            await self._report_before(step, deadline)
            await self._node.group_client.one(META_GROUP, continuous_query_plan(step), deadline)
            return
        if isinstance(step, RulesAdded):
            known = self._node.cluster.ready_state().continuous_queries
            for query in step.queries:
                if known.find(query.name) is None:
                    await add_query(self._node, query, deadline)
            await self._node.group_client.one(META_GROUP, continuous_query_plan(step._replace(queries=())), deadline)
            return
        if isinstance(step, BackupMade):
            # The age is measured by the clocks of the nodes.
            step = BackupMade(self._context.clock.wall_ns() // 1_000_000)
        if isinstance(step, RestoreBegun):
            paths.check_database(step.path)
            await self._parts.writes.databases.begin_restore(step, limit, deadline)
            return
        await self._node.group_client.one(META_GROUP, plan_of(Payload(EntryKind.BACKUP, encode_step(step))), deadline)

    async def restore(self, session_id: int, source: str, plans: Sequence[bytes], session: Session) -> None:
        """Write series and points to a database that is being restored from `source`. The call may be repeated."""
        deadline = self._admitted(session, restores=True)
        await self._node.cluster.catch_up(deadline)
        kinds, databases = zip(*map(target_of, plans), strict=True) if plans else ((), ())
        if len(set(databases)) != 1 or not set(kinds) <= {PlanKind.CREATE_SERIES, PlanKind.BLOCK}:
            raise MalformedInput("a restore writes series and blocks of one database")
        database = databases[0]

        async def attempt() -> None:
            state = self._node.cluster.ready_state()
            if state.backups.restore_of(database) != Restore(database, source, is_done=False):
                raise MetadataRefused(
                    f"{database} was dropped while it was restored, or another restore has taken over"
                )
            await send_by_region(self._node, database, plans, deadline, allows_twins=True)

        await self._node.group_client.retry_while_moving(attempt, deadline)


def _names_in(step: _Step) -> list[str]:
    """For the audit log: the users, roles, continuous queries and TTL rules that a step adds if they are missing."""
    if isinstance(step, AccountsRestored):
        return [account.name for account in (*step.accounts.users, *step.accounts.roles)]
    if isinstance(step, RulesAdded):
        return [*(query.name for query in step.queries), *(rule for rule, _ in step.ttls)]
    return []

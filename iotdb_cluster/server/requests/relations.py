"""Lists, reads, stores and drops tables without time and views for a user (docs/internals/relations.md)."""

from contextlib import nullcontext

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.privileges import DELETE_POINTS
from iotdb_cluster.cluster.metagroup.relations import PieceStored, RelationChange, relation_payload
from iotdb_cluster.cluster.metagroup.state import RELATION_COPIES, MetaState
from iotdb_cluster.errors import DiskNearlyFull, RequestError, TooManySeries
from iotdb_cluster.protocol.payloads.relations import DropRequest, FindRequest, FoundRelations, StoreRequest
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.listings import ListingReader
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.databases import Databases
from iotdb_cluster.server.requests.permissions import (
    CREATE_TIMESERIES,
    DELETE_TIMESERIES,
    INSERT_TIMESERIES,
    READ_TIMESERIES,
    Permissions,
)
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.helpers.sizes import MIB, size_text
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.incarnations import OLD_INCARNATION
from iotdb_cluster.types.paths import WILDCARD, nodes_of
from iotdb_cluster.types.relations import Relation, RelationExists, RelationKind, check_name, relation_path

ROOM_BYTES = 32 * MIB
"""The limit on all relations together. With their uploads, they must fit into the one message of a snapshot."""


class RelationRequests:
    """The requests of one session about relations. Each checks the user's privileges on the path of the relation."""

    def __init__(self, node: NodeParts, databases: Databases, session: Session) -> None:
        self._node = node
        self._databases = databases
        self._session = session
        self._permissions = Permissions(node, session)

    async def find(self, request: FindRequest) -> FoundRelations:
        """Return the relations of a database that the user may read, or one table with its rows."""
        context = self._node.context
        reads = QueryContext(0, context.clock, context.settings, self._session.consistency)
        state = await RouteFinder(self._node, reads).sync_meta()
        relations = state.visible_relations(request.database)
        if request.table:
            self._permissions.require(READ_TIMESERIES, [relation_path(request.database, request.table)])
            stored = relations.get(request.table, RelationKind.TABLE)
            return FoundRelations((stored.relation,), stored.rows)
        described = [stored.relation for stored in relations.stored]
        return FoundRelations(tuple([one for one in described if self._permissions.has(READ_TIMESERIES, one.path)]))

    async def drop(self, request: DropRequest) -> None:
        path = relation_path(request.database, request.name)
        with audited(f"Drop{request.kind.name.title()}", path, self._session.user, self._session.login.address):
            check_name(request.database, request.name)
            deadline = await self._begin_change()
            self._permissions.require(DELETE_TIMESERIES, [path])
            await self._log(request, deadline)

    async def store(self, request: StoreRequest) -> None:
        """Log one piece. Only the last one is audited, or one that is refused."""
        if request.is_trial:
            await self._store(request)
            return
        relation = request.relation
        action = f"Store{relation.kind.name.title()}"
        audit = audited(
            action, relation.path, self._session.user, self._session.login.address, statement=relation.query
        )
        try:
            with audit if request.is_last else nullcontext():
                await self._store(request)
        except RequestError:
            if request.is_last:
                raise
            with audit:
                raise

    async def _store(self, request: StoreRequest) -> None:
        request.check()
        relation = request.relation
        deadline = await self._begin_change()
        self._check_privileges(request)
        state = self._node.cluster.ready_state()
        if not request.offset and request.token not in state.relations.tokens:
            self._check_room(state, request)
            if not request.is_copy:
                await self._prepare_name(state, request, deadline)
        incarnation = self._node.cluster.ready_state().incarnation_of(relation.database) or OLD_INCARNATION
        room_bytes = min(ROOM_BYTES, self._node.page_max_bytes)
        now_ms = self._node.context.clock.wall_ns() // 1_000_000
        change = PieceStored(request, incarnation, now_ms, room_bytes)
        if request.is_trial:
            state.relations.check_fits(change)
        else:
            await self._log(change, deadline)

    def _check_privileges(self, request: StoreRequest) -> None:
        """Raise `NotPermitted` unless the user may store the relation.

        The rows of a table count as points, so a user who may only add points cannot replace them. A view counts as a
        part of the schema.
        """
        relation = request.relation
        if request.is_copy:
            self._permissions.require_all()
        is_table = relation.kind is RelationKind.TABLE
        self._permissions.require(INSERT_TIMESERIES if is_table else CREATE_TIMESERIES, [relation.path])
        if request.replaces and not (is_table and self._permissions.has(DELETE_POINTS, relation.path)):
            self._permissions.require(DELETE_TIMESERIES, [relation.path])

    def _check_room(self, state: MetaState, request: StoreRequest) -> None:
        context, relation = self._node.context, request.relation
        needed_bytes = RELATION_COPIES * state.relations.growth_bytes(request)
        left_bytes, fullest_node = context.room_on_all_nodes()
        if needed_bytes > max(0, left_bytes):
            raise TooManySeries(
                f"the {relation.kind.noun} {relation.full_name} needs {size_text(needed_bytes)} of memory, and would "
                f"exceed series_memory_limit_mb on {fullest_node}. Drop tables, delete series, or raise the limit"
            )
        free_bytes, reserve_mb = context.disk.free_bytes(), context.settings.disk_reserve_mb
        if free_bytes - RELATION_COPIES * request.size_bytes < reserve_mb * MIB:
            raise DiskNearlyFull(f"{free_bytes // MIB} MB are free, disk_reserve_mb is {reserve_mb}: make room")

    async def _prepare_name(self, state: MetaState, request: StoreRequest, deadline: Deadline) -> None:
        """Create the database of a new table, as a write would. Refuse a new name that a table of points has."""
        relation, database = request.relation, request.relation.database
        if database not in state.databases:
            self._check_new_database(state, relation)
            if not request.is_trial:
                await self._databases.create(database, deadline)
                await self._node.cluster.catch_up(deadline)
        elif state.relations.of(database).find(relation.name) is None and await self._has_series_below(relation.path):
            raise RelationExists(
                f"{relation.full_name} is a table of points, with the series below "
                f"{current_path_text(relation.path)}: choose another name"
            )

    def _check_new_database(self, state: MetaState, relation: Relation) -> None:
        database = relation.database
        missing = f"{current_path_text(database)} is not a database"
        if state.purge_error(database) is None and (obstacle := state.database_error(database)):
            raise RequestError(f"{missing}, and cannot become one: {obstacle.message}")
        is_automatic = self._node.context.settings.enable_auto_create_schema and len(nodes_of(database)) == 2
        if relation.kind is RelationKind.VIEW or not is_automatic:
            raise RequestError(f"{missing}: run CREATE DATABASE {current_path_text(database)} first")
        self._databases.check_count([database])

    async def _has_series_below(self, path: str) -> bool:
        listing = Listing(f"{path}.{WILDCARD}", matches_below=True, kind=Kind.SERIES, limit=1)
        return await ListingReader(RouteFinder(self._node, self._node.strong_reads())).listed(
            listing, lambda rows: next(rows, None) is not None
        )

    async def _begin_change(self) -> Deadline:
        deadline = self._node.context.write_deadline()
        await self._node.cluster.catch_up(deadline)
        self._node.cluster.ready_state().require(Feature.RELATIONS)
        return deadline

    async def _log(self, change: RelationChange, deadline: Deadline) -> None:
        """Log a change, and wait until this node has applied it, so that the session sees it at any consistency."""
        await self._node.group_client.one(META_GROUP, plan_of(relation_payload(change)), deadline)
        await self._node.cluster.catch_up(deadline)

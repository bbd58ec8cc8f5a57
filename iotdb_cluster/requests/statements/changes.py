"""Executes statements that change something."""

from collections.abc import Sequence

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import (
    MetadataRefused,
    PathNotFound,
    RequestError,
    StatusCode,
    Unsupported,
)
from iotdb_cluster.payloads.entries import encode_close_file
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.replication.waiting import Outcome
from iotdb_cluster.requests.permissions import Permissions
from iotdb_cluster.requests.row_blocks import blocks_of_plans
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.requests.statements.accounts import AccountStatements, check_privileges
from iotdb_cluster.requests.statements.running_queries import RunningQueries
from iotdb_cluster.requests.writes import Writes, row_plan
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import CloseFile
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.plans import CreateTimeseriesPlan, DeleteStorageGroupPlan, InsertPlan, PlanKind
from iotdb_cluster.types.time_zones import normalised


class DataStatements:
    """Executes one statement that is not a query. Returns when it is applied, or raises why not."""

    def __init__(
        self, node: NodeParts, writes: Writes, context: QueryContext, session: Session, running: RunningQueries
    ) -> None:
        self.id = context.id
        self._node = node
        self._writes = writes
        self._session = session
        self._running = running
        self._permissions = Permissions(node, session)
        self._finder = CatalogReader(node, context)
        self._deadline = Deadline.after(node.context.clock, node.context.settings.write_deadline_ms)

    def check(self, statement: sql.Statement) -> None:
        """Raise why the statement is refused before anything is done for it."""
        self._permissions.check(statement)
        if isinstance(statement, account_sql.GrantPrivileges | account_sql.RevokePrivileges):
            check_privileges(statement.privileges)

    async def insert(self, statements: Sequence[sql.Statement]) -> list[Outcome]:
        """Write the rows of permitted INSERT statements together; an outcome for each."""
        outcomes: list[Outcome] = [None] * len(statements)
        rows: dict[int, InsertPlan] = {}
        for number, statement in enumerate(statements):
            assert isinstance(statement, sql.Insert), "no other inserts rows in this dialect"
            try:
                rows[number] = insert_plan(statement)
            except RequestError as refusal:
                outcomes[number] = refusal
        numbers = list(rows)
        refused = await self._writes.insert_rows(blocks_of_plans(list(rows.values())), self._deadline)
        for row, error in refused.items():
            outcomes[numbers[row]] = error
        return outcomes

    async def carry_out(self, statement: sql.Statement) -> None:
        """Execute a statement. Raises `NotPermitted`, and `Unsupported` for an unknown one."""
        self.check(statement)
        match statement:
            case sql.Insert():
                plan = insert_plan(statement)
                await self._writes.execute(PlanKind.INSERT, statement.device, encode_plan(plan), self._deadline)
            case sql.DeleteData(patterns, first, last):
                if first <= last:
                    await self._writes.delete_points(patterns, last, self._deadline, first=first)
            case sql.SetStorageGroup(path):
                paths.check_storage_group(path)
                await self._writes.set_storage_group(path, self._deadline)
            case sql.SetTtl(path, ttl_ms):
                await self._set_ttl(path, ttl_ms)
            case sql.UnsetTtl(path):
                await self._set_ttl(path, None)
            case sql.DeleteStorageGroups(storage_groups):
                await self._delete_storage_groups(storage_groups)
            case sql.CreateTimeseries():
                await self._create(statement)
            case sql.DeleteTimeseries(patterns):
                await self._delete_timeseries(patterns)
            case sql.Flush(storage_groups):
                await self._flush(storage_groups)
            case sql.Merge():
                # Files are merged in the background whenever that is worth it.
                return
            case sql.SetTimeZone(time_zone):
                self._session.time_zone = normalised(time_zone)
            case sql.SetConsistencyLevel(level):
                self._session.consistency = level.value
            case sql.LabelCommand() | account_sql.SetWatermark():
                # Accepted without a visible effect, as in the original.
                return
            case sql.LoadConfiguration():
                raise Unsupported("LOAD CONFIGURATION is not supported: settings are read when a node starts")
            case sql.FileCommand():
                raise Unsupported("LOAD, REMOVE and MOVE are not supported: files come in by `iotdb-cluster import`")
            case _ if isinstance(statement, account_sql.AccountChange):
                await AccountStatements(self._node).carry_out(statement, self._deadline)
            case _:
                raise Unsupported(f"{type(statement).__name__} is not supported")

    async def _set_ttl(self, path: str, ttl_ms: int | None) -> None:
        paths.check_storage_group(path)
        await self._writes.set_ttl(path, ttl_ms, self._deadline)

    async def _delete_timeseries(self, patterns: Sequence[str]) -> None:
        """Delete series with their points. If one pattern has no match, nothing is deleted."""
        found = await self._finder.find(patterns)
        for pattern in patterns:
            if not found[pattern]:
                raise PathNotFound(f"{pattern} matches no time series; nothing was deleted")
        await self._writes.delete_series(patterns, self._deadline)

    async def _delete_storage_groups(self, storage_groups: Sequence[str]) -> None:
        """Delete storage groups with everything in them. If one of them does not exist, nothing is deleted."""
        state = await self._finder.level_with_meta()
        for path in storage_groups:
            if path not in state.storage_groups:
                raise MetadataRefused(f"{path} is not a storage group; nothing was deleted")
        for path in dict.fromkeys(storage_groups):
            plan = encode_plan(DeleteStorageGroupPlan(path))
            await self._writes.execute(PlanKind.DELETE_STORAGE_GROUP, path, plan, self._deadline)

    async def _flush(self, storage_groups: Sequence[str]) -> None:
        """Write the points in memory to files, for these storage groups or for all.

        Returns when the replicas of this node have done so. The others begin at the same entry of their log.
        """
        state = await self._finder.level_with_meta()
        for path in storage_groups:
            if path not in state.storage_groups:
                raise RequestError(f"{path} is not a storage group", code=StatusCode.NOT_STORAGE_GROUP_ERROR)
        by_group: dict[GroupId, list[bytes]] = {}
        for path in storage_groups or state.storage_groups:
            by_group.setdefault(self._node.cluster.group_of_storage_group(path), []).append(_close_file(path))
        for group, plans in sorted(by_group.items()):
            for outcome in await self._node.reach.leader(group, plans, self._deadline):
                # A data group learns of a storage group with its first series. Without series, there is nothing to
                # write.
                if outcome is not None and outcome.code != StatusCode.STORAGE_GROUP_ERROR:
                    raise outcome
        for group in by_group:
            member = self._node.groups.serving(group)
            if member is not None:
                await member.catch_up(self._deadline, CONSISTENCY_STRONG)
                await member.sealing.seal_up_to(member.applied.index, self._deadline)

    async def _create(self, statement: sql.CreateTimeseries) -> None:
        schema = statement.schema
        self._node.cluster.check_free(schema.path)
        paths.check_series(schema.path)
        plan = CreateTimeseriesPlan(schema.path, schema.data_type, schema.encoding, schema.compression)
        await self._writes.execute(PlanKind.CREATE_TIMESERIES, schema.path, encode_plan(plan), self._deadline)


def insert_plan(statement: sql.Insert) -> InsertPlan:
    """The row of an INSERT; raises `RequestError` for an invalid one."""
    values = [value.text for value in statement.values]
    return row_plan(statement.device, statement.time, statement.measurements, values)


def _close_file(storage_group: str) -> bytes:
    """The plan by which a data group's leader enters a CLOSE_FILE."""
    return bytes((PlanKind.CLOSE_FILE,)) + encode_close_file(CloseFile(storage_group, is_sequence=True))

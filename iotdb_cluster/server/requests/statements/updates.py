"""Checks the statements that change something, and passes each to the module that executes it.

The kinds of statement in `_AUDITED` are also written to the audit log.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial

from iotdb_cluster.cluster.metagroup.entries import HistoryOrder
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.membership.replacements import ReplacementStep
from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import RequestError, Unsupported
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.audit import audited_statement
from iotdb_cluster.server.requests.jobs import drop_job
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.pipes.statements import change_pipe
from iotdb_cluster.server.requests.refusals import record_refusals
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.accounts import AccountStatements, check_privileges
from iotdb_cluster.server.requests.statements.beside_renames import guarded
from iotdb_cluster.server.requests.statements.clock import accept_clock
from iotdb_cluster.server.requests.statements.continuous_queries import ContinuousQueryChanges, warning_of_dropped_user
from iotdb_cluster.server.requests.statements.data_types import DataTypeChange
from iotdb_cluster.server.requests.statements.databases import DatabaseStatements
from iotdb_cluster.server.requests.statements.deletes import DeleteStatements
from iotdb_cluster.server.requests.statements.inserts import InsertStatements
from iotdb_cluster.server.requests.statements.left_out_parts import LeftOutParts
from iotdb_cluster.server.requests.statements.running_queries import RunningQueries
from iotdb_cluster.server.requests.statements.series import SeriesStatements
from iotdb_cluster.server.requests.statements.series_like import upsert_like
from iotdb_cluster.server.requests.statements.unused_tag_keys import drop_unused_tag_keys
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.statements.value_deletes import ValueDelete
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.continuous import ContinuousQueryChange
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.identity import META_GROUP

_AUDITED = (
    account_sql.AccountChange
    | sql.DeleteData
    | sql.DeleteByValue
    | sql.DeleteTimeseries
    | sql.DropUnusedTagKeys
    | sql.SetDataType
    | sql.CreateDatabase
    | sql.AlterDatabase
    | sql.DropDatabases
    | sql.SetTtl
    | sql.UnsetTtl
    | sql.AcceptClock
    | sql.AcceptReplacement
    | sql.OrderHistory
    | sql.DropJob
    | sql.DropPipe
    | sql.ClearPipeLosses
    | ContinuousQueryChange
)


class UpdateExecutor:
    """Executes one statement that is not a query. Returns when it is applied, or raises why not."""

    def __init__(
        self,
        node: NodeParts,
        writes: Writes,
        new_context: Callable[[], QueryContext],
        session: Session,
        running: RunningQueries,
        text: str = "",
    ) -> None:
        context = new_context()
        self.id = context.id
        self._new_context = new_context
        self._node = node
        self._session = session
        self._running = running
        self._text = text
        """The statement as it was sent, for the audit log. It is empty for a request without SQL."""
        self._permissions = Permissions(node, session)
        self._update = UpdateContext(
            node, writes.of(session), session, CatalogReader(node, context), node.context.write_deadline(), new_context
        )
        self._databases = DatabaseStatements(self._update)
        """The executor of database statements.

        One object serves all statements of a `StatementSequence`, because it remembers the databases that it has
        created.
        """
        self.warnings = self._update.warnings
        self.has_begun = False
        """True once the statement has passed its checks.

        If it is refused before that, the response to a client of IoTDB 0.10 has no query id.
        """

    async def carry_out(self, statement: sql.Statement) -> None:
        """Execute a statement. Raises `NotPermitted`, and `Unsupported` for an unknown one."""
        await self._carry_out_one(statement)
        if not isinstance(statement, sql.InsertRows):
            await LeftOutParts(self._update).warn(statement)

    async def _carry_out_one(self, statement: sql.Statement) -> None:
        try:
            await self._check_and_execute(statement)
        except RequestError as error:
            if isinstance(statement, sql.InsertRows):
                record_refusals(self._node, self._session, [error])
            raise

    async def _check_and_execute(self, statement: sql.Statement) -> None:
        with self._audit(statement):
            await self._check(statement)
            self.has_begun = True
            if isinstance(statement, sql.DeleteData | sql.DeleteByValue | sql.DeleteTimeseries | sql.DropDatabases):
                self._session.note_deletion()
            await self._execute(statement)

    async def _check(self, statement: sql.Statement) -> None:
        if isinstance(statement, account_sql.AccountChange):
            # On a node that is behind, a dropped user could change the password of a new user of that name.
            await self._node.cluster.catch_up(self._update.deadline)
        if isinstance(statement, sql.InsertRows):
            await self._permissions.confirming_refusal(partial(self._permissions.check, statement))
        else:
            self._permissions.check(statement)
        if isinstance(statement, account_sql.GrantPrivileges | account_sql.RevokePrivileges):
            check_privileges(statement.privileges)

    async def _execute_sequence(self, parts: Sequence[sql.Statement]) -> None:
        """Execute a sequence of statements, after checking all of them.

        Each is its own log entry, and cannot be taken back.
        """
        if len(parts) > 1:
            for part in parts:
                await self._check_part(part)
        for part in parts:
            await self._carry_out_one(part)

    async def _check_part(self, part: sql.Statement) -> None:
        """Check one statement of a sequence before any of them runs, and raise the error that refuses it.

        The privileges are always checked. GRANT, REVOKE, CREATE TIMESERIES and TTLs are also checked for other errors.

        A statement of a kind in `_AUDITED` is written to the audit log here only if it is refused. Otherwise that
        happens when it runs.
        """
        try:
            await self._check(part)
            match part:
                case account_sql.GrantPrivileges() | account_sql.RevokePrivileges():
                    AccountStatements(self._node).check(part, self._update)
                case sql.CreateTimeseries(schema):
                    await SeriesStatements(self._update).check_creation(schema)
                case sql.SetTtl():
                    await self._databases.check_ttl(part)
        except RequestError:
            with self._audit(part):
                raise

    async def delete_up_to(self, patterns: tuple[str, ...], last: int) -> None:
        """Execute `deleteData` of the 2020 interface. Its patterns have their meaning in the session's dialect."""
        statement = sql.DeleteData(patterns, last=last)
        if not self._session.rules.matches_below:
            await self.carry_out(statement)
            return
        with self._audit(statement):
            self._permissions.check(statement)
            self._session.note_deletion()
            async with guarded(self._update, statement, "").of_points():
                await DeleteStatements(self._update).delete_up_to(patterns, last)

    async def insert(self, statements: Sequence[sql.InsertRows]) -> list[Outcome]:
        """Write the rows of INSERT statements together, and return an outcome for each.

        The caller has checked the privileges.
        """
        return await InsertStatements(self._update).insert(statements)

    def _audit(self, statement: sql.Statement) -> AbstractContextManager[None]:
        if not isinstance(statement, _AUDITED):
            return nullcontext()
        self._update.affected = []
        session = self._session
        return audited_statement(statement, self._text, session.user, session.login.address, self._update.affected)

    async def _execute(self, statement: sql.Statement) -> None:
        update = self._update
        match statement:
            case sql.InsertRows():
                await InsertStatements(update).insert_one(statement)
            case sql.DeleteData():
                async with update.warning_of_dependants(statement), guarded(update, statement, self._text).of_points():
                    await DeleteStatements(update).delete_points(statement)
            case sql.DeleteByValue():
                guard = guarded(update, statement, self._text)
                async with update.warning_of_dependants(statement), guard.of_points() as counterparts:
                    await ValueDelete(update, statement, self._new_context).carry_out(counterparts)
            case sql.DeleteTimeseries(patterns):
                async with update.warning_of_dependants(statement), guarded(update, statement, self._text).of_series():
                    await DeleteStatements(update).delete_series(patterns)
            case sql.DropUnusedTagKeys(patterns):
                await drop_unused_tag_keys(update, patterns)
            case sql.CreateDatabase():
                await self._databases.create(statement)
            case sql.AlterDatabase():
                await self._databases.alter(statement)
            case sql.DropDatabases(patterns):
                await self._databases.drop(patterns)
            case sql.SetTtl():
                await self._databases.set_ttl(statement)
            case sql.UnsetTtl(path):
                await self._databases.unset_ttl(path)
            case sql.AcceptClock():
                await accept_clock(update, statement)
            case sql.OrderHistory():
                await _order_history(update)
            case sql.AcceptReplacement():
                await _accept_replacement(update)
            case sql.CreateTimeseries():
                await SeriesStatements(update).create(statement)
            case sql.AlterTimeseries():
                await SeriesStatements(update).alter(statement)
            case sql.UpsertLike():
                await upsert_like(update, statement)
            case sql.SetDataType():
                async with update.warning_of_dependants(statement):
                    await DataTypeChange(update, statement).carry_out()
            case sql.StatementSequence(statements):
                await self._execute_sequence(statements)
            case _ if isinstance(statement, ContinuousQueryChange):
                changes = ContinuousQueryChanges(self._node, self._session, update.finder)
                for warning in await changes.carry_out(statement):
                    update.warn(warning)
            case account_sql.DropUser(user):
                warning = warning_of_dropped_user(self._node.cluster.ready_state(), user, update.permissions)
                await AccountStatements(self._node).carry_out(statement, update)
                update.warn(warning)
            case sql.DropJob():
                await drop_job(self._node, self._session, statement, update.deadline)
            case sql.DropPipe() | sql.ClearPipeLosses():
                update.warn(await change_pipe(self._node, self._session, statement, update.deadline))
            case sql.Flush(databases):
                await self._databases.flush(databases)
            case sql.KillQueries(query_id):
                await self._running.kill(self._session, query_id)
            case sql.SetTimeZone(time_zone):
                self._session.time_zone = normalised(time_zone)
            case sql.SetConsistencyLevel(level):
                self._session.consistency = level.value
            case sql.Maintenance() | sql.NoEffect():
                return
            case sql.NotSupported(message):
                raise Unsupported(message)
            case _:
                await AccountStatements(self._node).carry_out(statement, update)


async def _order_history(update: UpdateContext) -> None:
    """Execute ORDER HISTORY, which asks all nodes to sort their older data files by series.

    The request goes into the meta log, so that it outlasts restarts and reaches the nodes that are off. If it is
    there already, the statement only warns.
    """
    state = await update.finder.sync_meta()
    if state.orders_earlier_history:
        update.warn("ORDER HISTORY was run before. 'iotdb-cluster status' shows whether files still wait")
        return
    await update.node.group_client.one(META_GROUP, plan_of(HistoryOrder(is_wanted=True).payload()), update.deadline)


async def _accept_replacement(update: UpdateContext) -> None:
    """Confirm the automatic replacements of nodes. This ends their warning, and lets the next one go ahead."""
    unconfirmed = (await update.finder.sync_meta()).replacements.unconfirmed
    if not unconfirmed:
        update.warn("no automatic replacement is unconfirmed, so there is nothing to accept")
        return
    update.affected += [replacement.address for replacement in unconfirmed]
    entry = plan_of(ReplacementStep(confirmed=unconfirmed).payload())
    await update.node.group_client.one(META_GROUP, entry, update.deadline)

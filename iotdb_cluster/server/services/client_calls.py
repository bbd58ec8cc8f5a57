"""The handlers that the client interface of IoTDB 0.10 and the current one share. Only their status structs differ."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.rpc.dispatch import PartsRefused, UncountedRefusal
from iotdb_cluster.server.requests.account_checks import Freshness
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.refusals import record_refusals
from iotdb_cluster.server.requests.sessions import Caller, Session
from iotdb_cluster.server.requests.statements.updates import UpdateExecutor
from iotdb_cluster.server.services.prepared_calls import PreparedRequest
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types.messages.wording import warning_text
from iotdb_cluster.types.paths import stored_path
from iotdb_cluster.types.status.refused_writes import is_listed

RowHandler = Callable[[Any, Session], Awaitable[Any]]


def stored(given: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(stored_path, given))


class ClientCalls[Status]:
    def __init__(self, clients: Clients, success: Status, done: Status, saying: Callable[..., Status]) -> None:
        """Set up the handlers with the statuses of one interface.

        `done` is the status after a change, and `success` that of other calls. `saying` builds a success with a
        `message`.
        """
        self.sessions, self.account_checks = clients.sessions, clients.account_checks
        self._clients, self._node, self._statements = clients, clients.node, clients.statements
        self._success, self._done, self._saying = success, done, saying

    def writing(self, handler: RowHandler) -> RowHandler:
        """Wrap a handler that writes rows, so that it waits for recent accounts, and its errors are recorded.

        SHOW REFUSED WRITES lists these errors, except those that clients retry. Nothing is recorded for a session whose
        client reports its refusals itself.
        """

        async def write(request: Any, session: Session) -> Any:
            # A prepared request was permitted when it was recognized, and by recent accounts.
            if session.depends_on_accounts and type(request) is not PreparedRequest:
                await self.account_checks.before_request(session, Freshness.RECENT)
            try:
                return await handler(request, session)
            except RequestError as error:
                errors = error.errors if isinstance(error, PartsRefused) else [error]
                if not session.reports_refusals:
                    record_refusals(self._node, session, errors)
                elif all(map(is_listed, errors)):
                    # The client may store these values elsewhere. It reports those that stay refused.
                    raise UncountedRefusal(error) from error
                raise

        return write

    def close_session(self, request: object, session: Session) -> Status:
        self.sessions.close(session.id)
        return self._success

    def request_statement_id(self, session_id: int, connection: Caller) -> int:
        """Return a new statement id. As in IoTDB, the session is not checked."""
        return self.sessions.statement_id()

    def cancel_operation(self, request: Any, session: Session) -> Status:
        """End a query, even while a call waits for its rows."""
        self._statements.queries.end_query(session.id, request.queryId, "the query was cancelled")
        return self._success

    async def delete_timeseries(self, session_id: int, patterns: Sequence[str], session: Session) -> Status:
        return await self._carry_out(sql.DeleteTimeseries(stored(patterns)), session)

    async def delete_storage_groups(self, session_id: int, databases: Sequence[str], session: Session) -> Status:
        return await self._carry_out(sql.DropDatabases(stored(databases)), session)

    async def _carry_out(self, statement: sql.Statement, session: Session, text: str = "") -> Status:
        change = self._statements.change(session, text)
        await change.carry_out(statement)
        return self._status_after(change)

    def _status_after(self, change: UpdateExecutor) -> Status:
        return self._success_with(change.warnings)

    def _success_with(self, warnings: Sequence[str]) -> Status:
        return self._saying(message=warning_text(warnings)) if warnings else self._done

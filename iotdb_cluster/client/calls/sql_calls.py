"""Sends the SQL statements of a session to a node."""

from collections.abc import Sequence
from typing import Any

from iotdb_cluster.client.connections.logins import Login, Logins
from iotdb_cluster.client.connections.statuses import check, check_query, error_of, error_of_status
from iotdb_cluster.client.result import QueryHandle
from iotdb_cluster.errors import RequestError, RowsRefused
from iotdb_cluster.protocol.wire import structs

BATCH_FAILED = -3
STATEMENT_ID = 0
"""The statement id that the Thrift interface requires. It is a constant, because the query id identifies a query."""


class SqlCalls:
    """Sends single statements and batches. `timeout_ms` limits each later request for a page of a query."""

    def __init__(self, logins: Logins, timeout_ms: int) -> None:
        self._logins = logins
        self._timeout_ms = timeout_ms

    def batch(self, statements: Sequence[str]) -> str:
        """Run all statements in order, even if some fail, and return the node's message.

        Raises `RowsRefused` with the statements that failed.
        """

        def attempt(login: Login, timeout_ms: int) -> Any:
            request = structs.TSExecuteBatchStatementReq(sessionId=login.session_id, statements=statements)
            answer = login.client.call("executeBatchStatement", (request,), timeout_ms)
            if answer.result is None:
                check(answer.status)
            return answer

        answer = self._logins.failover_for().run(attempt, repeatable=False)
        error = error_of_status(answer.status)
        if error is not None:
            raise RowsRefused(_batch_errors(answer.result, error), len(statements))
        return str(answer.status.statusType.message)

    def start(self, sql: str, fetch_size: int, *, is_query: bool, repeatable: bool) -> QueryHandle:
        """Send a statement. Unless it is `repeatable`, it is only repeated if it certainly had no effect."""

        def attempt(login: Login, timeout_ms: int) -> QueryHandle:
            request = structs.TSExecuteStatementReq(
                sessionId=login.session_id, statement=sql, statementId=STATEMENT_ID, fetchSize=max(1, fetch_size)
            )
            found = self._ask(login, request, timeout_ms, is_query=is_query)
            check_query(found)
            return QueryHandle(login, found, self._timeout_ms)

        return self._logins.failover_for().run(attempt, repeatable=repeatable, patient=True)

    def start_standard(self, sql: str, settings: Sequence[str], *, repeatable: bool) -> QueryHandle:
        """Send a statement in standard SQL like `start`. `settings` are the SET statements that hold for it."""

        def attempt(login: Login, timeout_ms: int) -> QueryHandle:
            answer = login.client.call("standardSql", (login.session_id, sql, settings), timeout_ms)
            check(answer.status)
            return QueryHandle(login, answer, self._timeout_ms)

        return self._logins.failover_for().run(attempt, repeatable=repeatable, patient=True)

    def _ask(self, login: Login, request: Any, timeout_ms: int, *, is_query: bool) -> Any:
        if is_query:
            return login.client.call("query", (request, timeout_ms), timeout_ms)
        answer = login.client.call("executeStatement", (request,), timeout_ms)
        return structs.QueryAnswer(answer=answer, isAll=False)


def _batch_errors(results: Sequence[int], error: RequestError) -> dict[int, RequestError]:
    """Return the error of each failed statement by its position.

    The node's message has a line with a code and a text for each such statement.
    """
    failed = [number for number, result in enumerate(results) if result == BATCH_FAILED]
    lines = error.message.splitlines()
    if len(lines) != len(failed):
        return dict.fromkeys(failed, error)
    errors: dict[int, RequestError] = {}
    for number, line in zip(failed, lines, strict=True):
        code, _, what = line.partition(":")
        found = error_of(int(code), what.strip()) if code.strip().isdigit() else None
        errors[number] = found or error
    return errors

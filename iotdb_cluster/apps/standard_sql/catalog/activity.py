"""`pg_stat_activity`, and the functions that stop other connections.

Users see and stop their own connections. With the privilege MAINTAIN, they see and stop those of all users.
"""

from collections.abc import Callable, Iterator
from functools import partial

import structlog
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.backends import Backend
from iotdb_cluster.apps.standard_sql.catalog.context import Context
from iotdb_cluster.apps.standard_sql.catalog.names import oid_of
from iotdb_cluster.apps.standard_sql.catalog.relation import INTEGER, TEXT, Relation, Row
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, function_name
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

log = structlog.get_logger()

SIGNALS: dict[str, Callable[[Backend], None]] = {
    "pg_cancel_backend": Backend.cancel,
    "pg_terminate_backend": Backend.terminate,
}

_WAIT_MAX_MS = 1_500
"""The longest time that `pg_terminate_backend` waits for a connection to close.

Nothing can interrupt the wait, and closing takes only moments.
"""


def _connections(context: Context) -> Iterator[Row]:
    for backend in context.backends.of_user("" if context.engine.may_maintain() else context.user):
        activity = backend.activity
        yield {
            "datid": oid_of(backend.database),
            "datname": backend.database,
            "pid": backend.pid,
            "usename": backend.user,
            "application_name": backend.application_name(),
            "client_addr": backend.address,
            "backend_start": backend.logged_in_at,
            "xact_start": activity.transaction_started_at,
            "query_start": activity.started_at,
            "state_change": activity.changed_at,
            "state": activity.state,
            "query": activity.statement,
        }


PG_STAT_ACTIVITY = Relation(
    _connections,
    datid=INTEGER,
    datname=TEXT,
    pid=INTEGER,
    leader_pid=INTEGER,
    usesysid=INTEGER,
    usename=TEXT,
    application_name=TEXT,
    client_addr=TEXT,
    client_hostname=TEXT,
    client_port=INTEGER,
    backend_start=TIMESTAMPTZ,
    xact_start=TIMESTAMPTZ,
    query_start=TIMESTAMPTZ,
    state_change=TIMESTAMPTZ,
    wait_event_type=TEXT,
    wait_event=TEXT,
    state=TEXT,
    backend_xid=INTEGER,
    backend_xmin=INTEGER,
    query_id=INTEGER,
    query=TEXT,
    backend_type="client backend",
)


class Signals:
    """Implements `pg_cancel_backend` and `pg_terminate_backend` in the engine of one connection.

    The functions take effect when DuckDB evaluates them.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._defined: set[str] = set()
        self._may_maintain = False
        """Whether the user has the privilege MAINTAIN.

        It is fetched again for each statement that cancels or terminates a connection, so that a REVOKE takes
        effect."""
        self._wait_ms = 0

    def rewritten_call(self, node: exp.Expr) -> exp.Expr:
        name = function_name(node)
        self._wait_ms = _timeout_ms(node)
        # DuckDB chooses the order of conditions, so another condition would not protect a connection.
        if node.find_ancestor(exp.Where, exp.Having, exp.Join, exp.Order, exp.Group, exp.Filter):
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, f"{name} can only stand in the SELECT list: move it there")
        self._refuse_limit(node)
        _refuse_unused_result(node)
        self._may_maintain = self._context.engine.may_maintain()
        if name not in self._defined:
            self._context.engine.define_action(name, partial(self._send, name))
            self._defined.add(name)
        return call(name, cast(node.expressions[0], "INTEGER"))

    def _refuse_limit(self, node: exp.Expr) -> None:
        """Raise `PgError` if a LIMIT or OFFSET could drop rows of the query that calls `pg_cancel_backend` or
        `pg_terminate_backend`.

        DuckDB also computes the dropped rows, which would stop too many connections. A limit that covers all
        connections is accepted, because tools add large limits. A call in a SELECT without FROM is always accepted.
        """
        query = node.parent_select
        if query is None or not query.args.get("from_"):
            return
        connection_count = len(self._context.backends.of_user(""))
        while query is not None:
            limit = query.args.get("limit")
            rows = limit.expression if isinstance(limit, exp.Limit) else None
            keeps_all = limit is None or (rows is not None and rows.is_int and int(rows.to_py()) >= connection_count)
            if not keeps_all or query.args.get("offset"):
                text = f"{function_name(node)} cannot be combined with LIMIT or OFFSET: choose the pids in a subquery"
                raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
            query = query.parent_select

    def _send(self, name: str, pid: int) -> bool:
        """Cancel or terminate the connection `pid`, as the function `name` requires.

        Returns False if there is no such connection, or if another connection does not close within the requested
        timeout. Raises `PgError` for another user's connection, unless the caller has the privilege MAINTAIN.
        """
        own = self._context.backend
        with self._context.backends.holding(pid) as target:
            if target is None:
                return False
            if target.user != own.user and not self._may_maintain:
                text = f"{name} needs the privilege MAINTAIN, because the connection {pid} is that of another user"
                refusal = PgError(SqlState.INSUFFICIENT_PRIVILEGE, text)
                # DuckDB passes on only the text of an error. The reason of a stop replaces it.
                own.stop_statement(refusal)
                raise refusal
            SIGNALS[name](target)
        log.info("backend_stopped", function=name, user=own.user, address=own.address, pid=pid, owner=target.user)
        return not self._wait_ms or target is own or target.has_ended.wait(self._wait_ms / 1_000)


def _timeout_ms(node: exp.Expr) -> int:
    """Return how long a call of `pg_terminate_backend(pid, timeout)` waits for the connection to close."""
    name, arguments = function_name(node), node.expressions
    if len(arguments) == 1:
        return 0
    if len(arguments) != 2 or name != "pg_terminate_backend":
        raise PgError(
            SqlState.UNDEFINED_FUNCTION, f"the function {name} takes a pid, and pg_terminate_backend a timeout"
        )
    timeout = arguments[1].expression if isinstance(arguments[1], exp.Kwarg) else arguments[1]
    while isinstance(timeout, exp.Cast | exp.Paren):
        timeout = timeout.this
    if isinstance(timeout, exp.Null):
        # A parameter is null until it is bound.
        return 0
    if not (isinstance(timeout, exp.Literal) and timeout.name.isascii() and timeout.name.isdigit()):
        raise PgError(
            SqlState.FEATURE_NOT_SUPPORTED, f"the timeout of {name} must be a constant number of milliseconds"
        )
    return min(int(timeout.name[:18]), _WAIT_MAX_MS)


def _refuse_unused_result(node: exp.Expr) -> None:
    """Raise `PgError` if a call of `pg_cancel_backend` or `pg_terminate_backend` is in a subquery of FROM or WITH, and
    the outer query does not select the call's result.

    DuckDB does not compute an unused column of a subquery, so the call would have no effect. A star counts as a use,
    because tools wrap a query in `SELECT * FROM`.
    """
    carrier: exp.Expr = node
    while (query := carrier.parent_select) is not None and (outer := query.parent_select) is not None:
        while carrier.parent is not query and carrier.parent is not None:
            carrier = carrier.parent
        if not isinstance(query.find_ancestor(exp.From, exp.CTE, exp.Select), exp.From | exp.CTE):
            carrier = query
            continue
        name = carrier.alias_or_name
        users = (item for item in outer.expressions if isinstance(item, exp.Star) or _uses(item, name))
        if (user := next(users, None)) is None:
            text = f"nothing uses the result of {function_name(node)} in its subquery: call it in the outermost SELECT"
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
        carrier = user


def _uses(item: exp.Expr, name: str) -> bool:
    return any(column.is_star or column.name == name for column in item.find_all(exp.Column))

"""`pg_stat_activity`, and the functions that stop other connections.

Users see and stop their own connections. With the privilege MAINTAIN, they see and stop those of all users.
"""

from collections.abc import Callable, Iterator
from functools import partial

import structlog
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.backends import Backend
from iotdb_cluster.apps.standard_sql.catalog.context import Context
from iotdb_cluster.apps.standard_sql.catalog.relation import INTEGER, TEXT, Relation, Row
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, function_name
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

log = structlog.get_logger()

SIGNALS: dict[str, Callable[[Backend], None]] = {
    "pg_cancel_backend": Backend.cancel,
    "pg_terminate_backend": Backend.terminate,
}


def _connections(context: Context) -> Iterator[Row]:
    for backend in context.backends.of_user("" if context.engine.may_maintain() else context.user):
        activity = backend.activity
        yield {
            "datname": backend.database,
            "pid": backend.pid,
            "usename": backend.user,
            "application_name": backend.application_name(),
            "client_addr": backend.address,
            "backend_start": backend.logged_in_at,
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
    """The functions of `SIGNALS` in the engine of one connection. They act when DuckDB computes them."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._defined: set[str] = set()
        self._may_maintain = False
        """Asked anew for each statement that has such a call, so that a REVOKE takes effect."""

    def rewritten_call(self, node: exp.Expr) -> exp.Expr:
        name = function_name(node)
        if len(node.expressions) != 1:
            raise PgError(SqlState.UNDEFINED_FUNCTION, f"the function {name} takes one argument: the pid")
        # DuckDB chooses the order of conditions, so another condition would not protect a connection.
        if node.find_ancestor(exp.Where, exp.Having, exp.Join, exp.Order, exp.Group, exp.Filter):
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, f"{name} can only stand in the SELECT list: move it there")
        self._refuse_limit(node)
        self._may_maintain = self._context.engine.may_maintain()
        if name not in self._defined:
            self._context.engine.define_action(name, partial(self._send, name))
            self._defined.add(name)
        return call(name, cast(node.expressions[0], "INTEGER"))

    def _refuse_limit(self, node: exp.Expr) -> None:
        """DuckDB also computes the rows that a LIMIT drops, which would stop too many. Tools add large limits."""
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
        """False if no connection has this number."""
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
        return True

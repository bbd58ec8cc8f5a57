"""SHOW QUERIES and KILL QUERY: the open queries of clients, on all nodes."""

from collections.abc import Callable, Sequence
from datetime import UTC

from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.answer import Answer, table_answer
from iotdb_cluster.server.query.cursors import NoSuchQuery, OpenQueries
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote.calls import RunningQuery
from iotdb_cluster.server.query.show.server import ALIVE_TIMEOUT_MS
from iotdb_cluster.server.requests.permissions import MAINTAIN, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.processes.sql_process import STATEMENT_MAX_CHARACTERS, PortQuery
from iotdb_cluster.types.schema import DataType

_COLUMNS = (
    ("QueryId", DataType.TEXT),
    ("DataNodeId", DataType.INT32),
    ("ElapsedTime", DataType.FLOAT),
    ("Statement", DataType.TEXT),
    ("User", DataType.TEXT),
    ("Address", DataType.TEXT),
)
"""The columns of SHOW QUERIES. The first four are those of Apache IoTDB."""


def sees_all_queries(node: NodeParts, session: Session) -> bool:
    permissions = Permissions(node, session)
    return permissions.is_unlimited or permissions.on_paths(MAINTAIN)(ROOT)


def port_queries(
    node: NodeParts, ask_port: Callable[..., list[PortQuery]], user: str, listed_id: str, *, kill: bool
) -> list[RunningQuery]:
    """List the running queries of the PostgreSQL port, or with `kill` stop them, as `OpenQueries.running` does.

    Their ids end with the node's identifier, like those of all other queries.
    """
    suffix = f"_{node.context.me.identifier}"
    port_id = listed_id.removesuffix(suffix)
    if listed_id and (port_id in ("", listed_id) or len(port_id) > STATEMENT_MAX_CHARACTERS):
        return []
    queries = []
    for query in ask_port(user, port_id, kill=kill):
        started = node.now() - node.precision.from_ns(query.elapsed_ms * 10**6)
        queries.append(
            RunningQuery(query.id + suffix, started, query.elapsed_ms, query.statement, query.user, query.address)
        )
    return queries


class RunningQueries:
    """Lists and stops the queries on all nodes, for SHOW QUERIES and KILL QUERY.

    Users with the privilege MAINTAIN see and stop all queries, and others only their own. Nodes that do not respond
    soon are left out.
    """

    def __init__(self, node: NodeParts, queries: OpenQueries) -> None:
        self._node = node
        self._queries = queries

    def begun(self, query_id: int, statement: str, session: Session) -> RunningQuery:
        """Build the SHOW QUERIES entry for a query that begins now. Its id is unique across all nodes and restarts."""
        context = self._node.context
        second = datetime_at(context.clock.wall_ns() // 10**9, UTC)
        listed_id = f"{second:%Y%m%d_%H%M%S}_{query_id:05}_{context.me.identifier}"
        shown = statement[:STATEMENT_MAX_CHARACTERS]
        return RunningQuery(listed_id, self._node.now(), 0, shown, session.user, session.login.address)

    async def answer(self, session: Session) -> Answer:
        """The answer to SHOW QUERIES, oldest queries first."""
        found = await self._find(session)
        found.sort(key=lambda each: (each[1].started, each[1].id))
        rows = [
            (query.id, node.identifier, query.elapsed_ms / 1000, query.statement, query.user, query.address)
            for node, query in found
        ]
        return table_answer(_COLUMNS, rows, times=[query.started for _, query in found])

    async def kill(self, session: Session, query_id: str) -> None:
        """Stop a query, or all that the user may see if the id is empty.

        Raises `NoSuchQuery` if the id is unknown, the user may not see the query, or its node does not respond.
        """
        if not await self._find(session, query_id, kill=True) and query_id:
            whose = "" if sees_all_queries(self._node, session) else f" of the user {session.user}"
            raise NoSuchQuery(f"No such query{whose}: it has ended, or its node does not answer")

    async def _find(
        self, session: Session, query_id: str = "", *, kill: bool = False
    ) -> list[tuple[Node, RunningQuery]]:
        user = "" if sees_all_queries(self._node, session) else session.user

        async def ask(node: Node) -> Sequence[RunningQuery]:
            if node.identifier == self._node.context.me.identifier:
                return self._queries.running(user, query_id, kill=kill)
            try:
                return await self._node.calls.running_queries(node, user, query_id, ALIVE_TIMEOUT_MS, kill=kill)
            except RequestError:
                return ()

        nodes = self._node.cluster.ready_state().nodes
        found = await gather([ask(node) for node in nodes])
        return [(node, query) for node, queries in zip(nodes, found, strict=True) for query in queries]

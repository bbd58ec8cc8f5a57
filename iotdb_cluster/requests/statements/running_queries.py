"""SHOW QUERIES and KILL QUERY: the open queries of clients, on all nodes."""

from collections.abc import Sequence
from datetime import UTC, datetime

from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import gather
from iotdb_cluster.query.answer import Answer, table_answer
from iotdb_cluster.query.cursors import NoSuchQuery, OpenQueries
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.remote.calls import RunningQuery
from iotdb_cluster.query.show.server import ALIVE_TIMEOUT_MS
from iotdb_cluster.requests.permissions import MAINTAIN, Permissions
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType

_COLUMNS = (
    ("QueryId", DataType.TEXT),
    ("DataNodeId", DataType.INT32),
    ("ElapsedTime", DataType.FLOAT),
    ("Statement", DataType.TEXT),
)
"""Those of Apache IoTDB."""

STATEMENT_MAX_CHARACTERS = 2_000
"""The rest of a longer statement is not listed. This limits the memory for the statements of open queries."""


class RunningQueries:
    """Users with the privilege MAINTAIN see and stop all queries, others their own.

    Nodes that do not answer soon are left out.
    """

    def __init__(self, node: NodeParts, queries: OpenQueries) -> None:
        self._node = node
        self._queries = queries

    def begun(self, query_id: int, statement: str) -> RunningQuery:
        """A query of this node that begins now. No other query has its id, on any node and after any restart."""
        context = self._node.context
        second = datetime.fromtimestamp(context.clock.wall_ns() // 10**9, UTC)
        listed_id = f"{second:%Y%m%d_%H%M%S}_{query_id:05}_{context.me.identifier}"
        return RunningQuery(listed_id, self._node.now(), 0, statement[:STATEMENT_MAX_CHARACTERS])

    async def answer(self, session: Session) -> Answer:
        """The answer to SHOW QUERIES, oldest queries first."""
        found = await self._find(session)
        found.sort(key=lambda each: (each[1].started, each[1].id))
        rows = [(query.id, node.identifier, query.elapsed_ms / 1000, query.statement) for node, query in found]
        return table_answer(_COLUMNS, rows, times=[query.started for _, query in found])

    async def kill(self, session: Session, query_id: str) -> None:
        """Stop a query, or all if the id is empty. Raises `NoSuchQuery` for an unknown id."""
        if not await self._find(session, query_id, kill=True) and query_id:
            whose = "" if self._sees_all(session) else f" of the user {session.user}"
            raise NoSuchQuery(f"No such query{whose}: it has ended, or its node does not answer")

    def _sees_all(self, session: Session) -> bool:
        permissions = Permissions(self._node, session)
        return permissions.is_unlimited or permissions.on_paths(MAINTAIN)(ROOT)

    async def _find(
        self, session: Session, query_id: str = "", *, kill: bool = False
    ) -> list[tuple[Node, RunningQuery]]:
        user = "" if self._sees_all(session) else session.user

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

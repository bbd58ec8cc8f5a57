"""SHOW and COUNT of 2020 (interface page "Statements"). `query/current/show.py` adds the forms of today's SQL."""

from collections.abc import Collection, Sequence

from iotdb_cluster.errors import RequestError, StatusCode, Unsupported
from iotdb_cluster.pending import gather
from iotdb_cluster.query.answer import Answer, Cell, table_answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.selection import KnownSeries
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.paths import ROOT, WILDCARD, Pattern, nodes_of, split_series
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.version import INTERFACE_VERSION

TEXT, INT32, INT64 = DataType.TEXT, DataType.INT32, DataType.INT64

_VERSION_COLUMN = " " * 8 + "version"
_ITEM_COLUMN = " " * 29 + "item"
_PARAMETER_COLUMN = " " * 42 + "parameter"
"""The original pads these three names with spaces, and clients print them unchanged."""


_DATA_NODES = (
    ("NodeID", INT32),
    ("Status", TEXT),
    ("RpcAddress", TEXT),
    ("RpcPort", INT32),
    ("DataRegionNum", INT32),
    ("SchemaRegionNum", INT32),
)
"""Today's Java clients ask for these regularly. They use the addresses when their node fails."""

ALIVE_TIMEOUT_MS = 1_000


class SchemaQueries:
    """Answers SHOW and COUNT."""

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self._node = node
        self._catalog = CatalogReader(node, context)

    async def answer(self, statement: sql.Statement) -> Answer:
        """Answer a statement. Raises `Unsupported` for other statements."""
        match statement:
            case sql.ShowStorageGroups():
                state = await self._catalog.level_with_meta()
                return table_answer([("storage group", TEXT)], [(path_text(path),) for path in state.storage_groups])
            case sql.ShowDataNodes():
                return table_answer(_DATA_NODES, await self._data_nodes())
            case sql.ShowTtl(storage_groups):
                return await self._ttls(storage_groups)
            case sql.ShowTimeseries(pattern):
                return await self._timeseries(pattern or ROOT)
            case sql.ShowDevices(pattern):
                return await self._devices(pattern or ROOT)
            case sql.ShowChildPaths(path):
                return await self._child_paths(path or ROOT)
            case sql.CountTimeseries(pattern, None):
                found = await self._series(pattern)
                return table_answer([("count", INT32)], [(len(found),)])
            case sql.CountTimeseries(pattern, int(level)):
                return await self._count_by_level(pattern, level)
            case sql.CountNodes(pattern, level):
                return await self._count_nodes(pattern, level)
            case sql.ShowVersion():
                return table_answer([(_VERSION_COLUMN, TEXT)], [(INTERFACE_VERSION,)])
            case sql.ShowFlushTaskInfo():
                return self._flush_tasks()
            case sql.ShowDynamicParameter():
                return self._parameters()
        raise Unsupported(f"{type(statement).__name__} is not supported")

    async def _ttls(self, wanted: Sequence[str] | None) -> Answer:
        """The time to live of each storage group, or of the given ones. Null means that points never expire."""
        state = await self._catalog.level_with_meta()
        ttls = dict(state.ttls)
        shown = [path for path in state.storage_groups if wanted is None or path in wanted]
        rows = [(path_text(path), ttls.get(path)) for path in shown]
        return table_answer([("storage group", TEXT), ("ttl", INT64)], rows)

    # -- series ------------------------------------------------------------------------------------------------------

    async def _series(self, pattern: str) -> Sequence[KnownSeries]:
        return (await self._catalog.find([pattern]))[pattern]

    async def _timeseries(self, pattern: str) -> Answer:
        series = await self._series(pattern)
        state = self._node.cluster.ready_state()
        columns = ("timeseries", "storage group", "dataType", "encoding", "compression")
        rows = [
            (
                path_text(each.path),
                path_text(state.storage_group_of(each.path) or ""),
                each.schema.data_type.name,
                each.schema.encoding.name,
                each.schema.compression.name,
            )
            for each in series
        ]
        return table_answer([(column, TEXT) for column in columns], rows)

    async def _devices(self, pattern: str) -> Answer:
        series = await self._series(pattern)
        parsed = Pattern.parse(pattern)
        devices = dict.fromkeys(split_series(each.path)[0] for each in series)
        rows = [(path_text(device),) for device in devices if parsed.matches(device)]
        return table_answer([("devices", TEXT)], rows)

    # -- nodes of the tree -------------------------------------------------------------------------------------------

    async def _nodes_below(self, path: str) -> set[tuple[str, ...]]:
        """The series and storage groups at or below a node of the tree. Raises 401 if the node does not exist."""
        if WILDCARD in nodes_of(path):
            raise _no_such_path(path)
        series = await self._series(path)
        state = await self._catalog.level_with_meta()
        found = {nodes_of(each.path) for each in series}
        found |= {nodes_of(group) for group in state.storage_groups_below(path)}
        if path in state.storage_groups:
            found.add(nodes_of(path))
        if not found and path != ROOT:
            raise _no_such_path(path)
        return found

    async def _child_paths(self, path: str) -> Answer:
        below = await self._nodes_below(path)
        nodes = nodes_of(path)
        children = {found[: len(nodes) + 1] for found in below if len(found) > len(nodes)}
        is_series = nodes in below and path not in self._node.cluster.ready_state().storage_groups
        if is_series:
            raise _no_such_path(path)
        return table_answer([("child paths", TEXT)], [(path_text(".".join(child)),) for child in sorted(children)])

    async def _count_nodes(self, path: str, level: int) -> Answer:
        below = await self._nodes_below(path)
        is_above = level < len(nodes_of(path)) - 1
        count = 0 if is_above else len({nodes[: level + 1] for nodes in below if len(nodes) > level})
        return table_answer([("count", INT32)], [(count,)])

    async def _count_by_level(self, pattern: str, level: int) -> Answer:
        counts: dict[str, int] = {}
        for each in await self._series(pattern):
            nodes = nodes_of(each.path)
            if len(nodes) > level:
                name = ".".join(nodes[: level + 1])
                counts[name] = counts.get(name, 0) + 1
        rows = [(path_text(name), str(count)) for name, count in counts.items()]
        return table_answer([("column", TEXT), ("count", TEXT)], rows)

    # -- nodes of the cluster ----------------------------------------------------------------------------------------

    async def _data_nodes(self) -> list[tuple[Cell, ...]]:
        """For each node its state, its client address, and the number of its data groups."""
        state = self._node.cluster.ready_state()
        assert state.roster is not None, "a cluster with a table has a roster"
        found = await gather([self._status_of(node, state.roster.leaving) for node in state.nodes])
        rows: list[tuple[Cell, ...]] = []
        for node, (status, port) in zip(state.nodes, found, strict=True):
            groups = sum(node.identifier in record.members for record in state.roster.groups)
            rows.append((node.identifier, status, node.ip, port, groups, groups))
        return rows

    async def _status_of(self, node: Node, leaving: Collection[NodeId]) -> tuple[str, int | None]:
        context = self._node.context
        port = context.directory.client_port_of(node.identifier)
        if node.identifier == context.me.identifier:
            return "Removing" if node.identifier in leaving else "Running", port
        try:
            port = (await context.peers.introduce(node.ip, node.meta_port, ALIVE_TIMEOUT_MS)).client_port
        except RequestError:
            return "Unknown", port
        return "Removing" if node.identifier in leaving else "Running", port

    # -- this node ---------------------------------------------------------------------------------------------------

    def _flush_tasks(self) -> Answer:
        table = self._node.cluster.ready_state().table
        groups = [self._node.groups.serving(GroupId(header)) for header in table.identifiers] if table else []
        working = sum(member.store.is_busy for member in groups if member is not None)
        rows = [
            ("total number of flush tasks", str(working)),
            ("number of working flush tasks", str(working)),
            ("number of waiting flush tasks", "0"),
        ]
        return table_answer([(_ITEM_COLUMN, TEXT), ("value", TEXT)], rows)

    def _parameters(self) -> Answer:
        settings = self._node.context.settings
        names = ("memtable_limit_mb", "log_keep_mb", "query_memory_limit_mb", "query_timeout_ms", "fetch_size")
        rows = [(name, str(getattr(settings, name))) for name in names]
        return table_answer([(_PARAMETER_COLUMN, TEXT), ("value", TEXT)], rows)


def _no_such_path(path: str) -> RequestError:
    return RequestError(
        f"{path} is not a node above a series: name one without wildcards", code=StatusCode.SQL_PARSE_ERROR
    )

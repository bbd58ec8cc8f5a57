"""Implements the SHOW statements about the cluster and about this node."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES
from iotdb_cluster.server.query.functions.scalars import SCALARS
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.show.columns import INT32, INT64, TEXT, VERSIONS, answer_of
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.identity import GroupId, Node
from iotdb_cluster.version import CURRENT_INTERFACE_VERSION, INTERFACE_VERSION, VERSION

ALIVE_TIMEOUT_MS = 1_000

_ADDRESS = (("RpcAddress", TEXT), ("RpcPort", INT32))
"""The columns of a node's client address. Java clients ask for these regularly, and use them when their node fails."""
_DATA_NODES = (("NodeID", INT32), ("Status", TEXT), *_ADDRESS, ("DataRegionNum", INT32), ("SchemaRegionNum", INT32))
_CLUSTER = (("NodeID", INT32), ("NodeType", TEXT), ("Status", TEXT), ("InternalAddress", TEXT), ("InternalPort", INT32))
_REGIONS = (
    ("RegionId", INT32), ("Type", TEXT), ("Status", TEXT), ("Database", TEXT), ("SeriesSlotNum", INT32),
    ("DataNodeId", INT32), *_ADDRESS, ("SizeBytes", INT64),
)  # fmt: skip
_PARAMETERS = ("memtable_limit_mb", "log_keep_mb", "query_memory_limit_mb", "query_timeout_ms", "fetch_size")
_NEVER_EXIST = {
    "triggers": ("TriggerName", "Event", "Type", "State", "PathPattern", "ClassName", "NodeID"),
    "device templates": ("TemplateName",),
}  # fmt: skip
"""The columns for listing objects of Apache IoTDB that cannot be created here. Tools may still ask for a list."""


class _Member(NamedTuple):
    node: Node
    status: str
    client_port: int | None
    groups: list[int]


async def show_server(what: str, node: NodeParts, dialect: ClientProtocol, user: str) -> Answer:
    """Return the result of a `ShowInfo` statement, whose subject is `what`."""
    settings = node.context.settings
    match what:
        case "version":
            versions = {"version": CURRENT_INTERFACE_VERSION, "version_2020": INTERFACE_VERSION}
            return answer_of(VERSIONS[dialect], [{**versions, "build": f"iotdb-cluster {VERSION}"}])
        case "datanodes" | "cluster" | "available urls":
            return _members(what, await _all_members(node))
        case "functions":
            rows = [(name.upper(), "native", "", "AVAILABLE") for name in sorted(AGGREGATES)]
            rows += [(name.upper(), "built-in scalar", "", "AVAILABLE") for name in sorted(SCALARS)]
            return _texts(("FunctionName", "FunctionType", "ClassName(UDF)", "State"), rows)
        case "variables":
            replicas = node.cluster.ready_table().replica_num
            variables: dict[str, Cell] = {
                "ClusterName": "iotdb-cluster", "DataReplicationFactor": replicas,
                "SchemaReplicationFactor": replicas, "ReadConsistencyLevel": settings.read_consistency,
                "TimestampPrecision": node.precision,
            }  # fmt: skip
            return _texts(("Variable", "Value"), variables.items())
        case "flush task info":
            # Clients of 2020 print the padding of this column and the next one unchanged.
            return _texts((" " * 29 + "item", "value"), _flush_tasks(node))
        case "dynamic parameter":
            values = {name: getattr(settings, name) for name in _PARAMETERS} | {"log_keep_mb": settings.log_memory_mb}
            return _texts((" " * 42 + "parameter", "value"), values.items())
        case "current_timestamp":
            return table_answer((("CurrentTimestamp", INT64),), [(node.now(),)])
        case "current_user":
            return _texts(("CurrentUser",), [(user,)])
        case "current_sql_dialect":
            return _texts(("CurrentSqlDialect",), [("TREE",)])
    return _texts(_NEVER_EXIST[what], [])


async def show_regions(node: NodeParts, databases: Mapping[str, str]) -> Answer:
    """Return the result of SHOW REGIONS: a row for each replica of each shard of some databases.

    `databases` maps each path to the form that the client sees.
    """
    members = await _all_members(node)
    size_of, table = node.cluster.ready_state().placement.bytes_in, node.cluster.ready_table()
    rows = [
        (group, "DataRegion", status, text, len(slots), at.identifier, at.ip, port, size_of(path, slots))
        for path, text in databases.items()
        for group, slots in table.regions_of(path)
        for at, status, port, groups in members
        if group in groups
    ]
    return table_answer(_REGIONS, rows)


def _texts(labels: Sequence[str], rows: Iterable[Sequence[Cell]]) -> Answer:
    return table_answer([(label, TEXT) for label in labels], rows)


def _members(what: str, found: Sequence[_Member]) -> Answer:
    if what == "available urls":
        return table_answer(_ADDRESS, [(node.ip, port) for node, status, port, _ in found if status == "Running"])
    if what == "cluster":
        return table_answer(
            _CLUSTER, [(node.identifier, "DataNode", status, node.ip, node.meta_port) for node, status, _, _ in found]
        )
    rows = [(node.identifier, status, node.ip, port, len(groups), len(groups)) for node, status, port, groups in found]
    return table_answer(_DATA_NODES, rows)


async def _all_members(node: NodeParts) -> list[_Member]:
    return await gather([_member(node, each) for each in node.cluster.ready_state().nodes])


async def _member(parts: NodeParts, node: Node) -> _Member:
    context, state = parts.context, parts.cluster.ready_state()
    roster = state.roster
    assert roster is not None, "a cluster with a table has a roster"
    status = "Joining" if node.identifier in state.joining else "Running"
    if node.identifier in roster.leaving:
        status = "Removing"
    port = context.address_book.client_port_of(node.identifier)
    if node.identifier != context.me.identifier:
        try:
            peer = await context.peers.introduce(node.ip, node.meta_port, ALIVE_TIMEOUT_MS)
        except RequestError:
            status = "Unknown"
        else:
            # Clients send their writes to the running nodes, so a stranger at that address must not pass for one.
            if peer.node == node:
                port = peer.client_port
            else:
                status = "Unknown"
    groups: list[int] = [each.header.identifier for each in roster.groups if node.identifier in each.members]
    return _Member(node, status, port, groups)


def _flush_tasks(node: NodeParts) -> list[tuple[str, int]]:
    groups = [node.groups.serving(GroupId(header)) for header in node.cluster.ready_table().identifiers]
    working = sum(member.store.jobs.is_busy for member in groups if member is not None)
    return [
        ("total number of flush tasks", working),
        ("number of working flush tasks", working),
        ("number of waiting flush tasks", 0),
    ]

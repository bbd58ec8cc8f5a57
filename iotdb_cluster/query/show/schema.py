"""SHOW and COUNT in today's SQL. Columns differ from those of 2020, and patterns match exactly."""

import json
from collections import Counter
from collections.abc import Sequence
from typing import TypeVar

from iotdb_cluster.errors import RequestError, StatusCode, Unsupported
from iotdb_cluster.query.answer import Answer, Cell, table_answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.functions.aggregates import AGGREGATES
from iotdb_cluster.query.functions.scalars import SCALARS
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.plan.planner import QueryPlanner
from iotdb_cluster.query.selection import KnownSeries
from iotdb_cluster.query.show.server import INT32, INT64, TEXT, SchemaQueries
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.expressions import Call, Expression, Path
from iotdb_cluster.sql.names import current_path_text as path_text
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.times import LEAST_TIME
from iotdb_cluster.sql.tree import Item, Query, SchemaFilter, Show, ShowInfo, ShowTarget, TimeFilter
from iotdb_cluster.types.dialect import Dialect
from iotdb_cluster.types.hash_order import in_hash_order
from iotdb_cluster.types.node_patterns import NodePattern
from iotdb_cluster.types.paths import node_of, nodes_of, split_series
from iotdb_cluster.types.schema import ALIAS, ALIGNED, ATTRIBUTE, TAG, DataType, TimeseriesSchema
from iotdb_cluster.version import CURRENT_INTERFACE_VERSION, VERSION

T = TypeVar("T")

_ONE_ROW_BYTES = 1 << 30
"""A page limit that the only row of `last_times` never reaches."""

WEEK_MS = 604_800_000
"""The length of a time partition in Apache IoTDB. Clients expect this column, but here time is not partitioned."""

Columns = tuple[tuple[str, DataType], ...]


def _texts(*labels: str) -> Columns:
    return tuple([(label, TEXT) for label in labels])


DATABASES: dict[Dialect, Columns] = {
    Dialect.V0_13: _texts("storage group"),
    Dialect.V1: (
        ("Database", TEXT), ("SchemaReplicationFactor", INT32), ("DataReplicationFactor", INT32),
        ("TimePartitionOrigin", INT64), ("TimePartitionInterval", INT64),
    ),
}  # fmt: skip
TIMESERIES: dict[Dialect, Columns] = {
    Dialect.V0_13: _texts(
        "timeseries", "alias", "storage group", "dataType", "encoding", "compression", "tags", "attributes"
    ),
    Dialect.V1: _texts(
        "Timeseries", "Alias", "Database", "DataType", "Encoding", "Compression", "Tags", "Attributes", "Deadband",
        "DeadbandParameters", "ViewType",
    ),
}  # fmt: skip
DEVICES: dict[Dialect, Columns] = {
    Dialect.V0_13: _texts("devices", "isAligned"),
    Dialect.V1: _texts("Device", "IsAligned", "Template", "TTL(ms)"),
}
VERSIONS: dict[Dialect, Columns] = {Dialect.V0_13: _texts("version"), Dialect.V1: _texts("Version", "BuildInfo")}
"""The columns of the answers. Clients find some by name and some by position, so names and order must stay."""


_CLUSTER: Columns = (
    ("NodeID", INT32), ("NodeType", TEXT), ("Status", TEXT), ("InternalAddress", TEXT), ("InternalPort", INT32),
)  # fmt: skip

_NEVER_EXIST = {
    "triggers": _texts("TriggerName", "Event", "Type", "State", "PathPattern", "ClassName", "NodeID"),
    "pipes": _texts(
        "ID", "CreationTime", "State", "PipeSource", "PipeProcessor", "PipeSink", "ExceptionMessage",
        "RemainingEventCount", "EstimatedRemainingSeconds",
    ),
    "continuous queries": _texts("CQId", "Query", "State"),
    "device templates": _texts("TemplateName"),
}  # fmt: skip
"""Other objects of Apache IoTDB. Nobody can create them here, but tools may ask for a list."""


class CurrentSchemaQueries(SchemaQueries):
    """Answers SHOW and COUNT. Rows have all cells of version 1. For older clients, the last cells are cut off."""

    def __init__(self, node: NodeParts, context: QueryContext, dialect: Dialect) -> None:
        super().__init__(node, context)
        self._dialect = dialect
        self._planner = QueryPlanner(node, context, CURRENT)

    async def answer(self, statement: sql.Statement) -> Answer:
        match statement:
            case Show(counts=True):
                return await self._counts(statement)
            case Show(ShowTarget.DATABASES):
                copies = self._replicas
                found = await self._databases(statement.patterns)
                return self._table(DATABASES, [(path_text(path), copies, copies, 0, WEEK_MS) for path in found])
            case Show(ShowTarget.TIMESERIES):
                series = _cut(await self._matching_series(statement), statement)
                return self._table(TIMESERIES, [self._timeseries_row(each) for each in series])
            case Show(ShowTarget.DEVICES):
                return self._devices_answer(await self._device_rows(statement), statement)
            case Show(ShowTarget.CHILD_PATHS | ShowTarget.CHILD_NODES):
                return await self._children(statement)
            case Show(ShowTarget.TTL):
                return await self._ttl_rows(statement.patterns)
            case ShowInfo("cluster"):
                return await self._cluster()
            case ShowInfo("available urls"):
                rows = [(ip, port) for _, status, ip, port, *_ in await self._data_nodes() if status == "Running"]
                return table_answer((("RpcAddress", TEXT), ("RpcPort", INT32)), rows)
            case ShowInfo(what):
                return self._information(what)
            case sql.ShowVersion():
                return self._table(VERSIONS, [(CURRENT_INTERFACE_VERSION, f"iotdb-cluster {VERSION}")])
        return await super().answer(statement)

    def _table(self, columns: dict[Dialect, Columns], rows: Sequence[Sequence[Cell]]) -> Answer:
        wanted = columns[self._dialect]
        return table_answer(wanted, [row[: len(wanted)] for row in rows])

    async def _databases(self, patterns: Sequence[str]) -> list[str]:
        state = await self._catalog.level_with_meta()
        wanted = [NodePattern.parse(pattern) for pattern in patterns]
        return [path for path in state.storage_groups if any(each.matches(path) for each in wanted)]

    # ---- series and devices

    async def _matching_series(self, statement: Show) -> list[KnownSeries]:
        (pattern,) = statement.patterns
        found = list((await self._catalog.named([pattern]))[pattern])
        match statement.filter:
            case SchemaFilter() as wanted:
                found = [each for each in found if self._fits(each.schema, wanted)]
                if wanted.subject.startswith(TAG):
                    found.sort(key=lambda each: each.path)
            case TimeFilter(condition):
                active = await last_times(self._planner, pattern, condition)
                found = [each for each in found if each.path in active]
        if statement.latest_first:
            times = await last_times(self._planner, pattern)
            found.sort(key=lambda each: times.get(each.path, LEAST_TIME), reverse=True)
        return found

    def _fits(self, schema: TimeseriesSchema, wanted: SchemaFilter) -> bool:
        if wanted.subject.startswith(TAG):
            value = dict(schema.props).get(wanted.subject)
        elif wanted.subject == "datatype":
            return self._type_name(schema) == wanted.text.upper()
        elif wanted.subject == "timeseries":
            value = path_text(schema.path)
        else:
            raise RequestError(f"WHERE {wanted.subject} is not supported", code=StatusCode.SQL_PARSE_ERROR)
        return value is not None and (wanted.text in value if wanted.contains else wanted.text == value)

    def _type_name(self, schema: TimeseriesSchema) -> str:
        return schema.type_name if self._dialect is Dialect.V1 else schema.data_type.name

    def _timeseries_row(self, series: KnownSeries) -> tuple[Cell, ...]:
        schema = series.schema
        owner = self._node.cluster.ready_state().storage_group_of(series.path)
        alias = dict(schema.props).get(ALIAS)
        return (
            path_text(series.path), alias and path_text(node_of(alias)), path_text(owner or ""),
            self._type_name(schema), schema.encoding.name, schema.compression.name, _labels(schema, TAG),
            _labels(schema, ATTRIBUTE), None, None, "BASE",
        )  # fmt: skip

    async def _device_rows(self, statement: Show) -> list[tuple[Cell, ...]]:
        """The devices that match a pattern and have at least one series."""
        (pattern,) = statement.patterns
        parsed = NodePattern.parse(pattern)
        below = (await self._catalog.find([parsed.wide]))[parsed.wide]
        state = self._node.cluster.ready_state()
        ttls = dict(state.ttls)
        devices = dict.fromkeys((split_series(each.path)[0] for each in below), "false")
        devices |= {split_series(each.path)[0]: "true" for each in below if (ALIGNED, "true") in each.schema.props}
        contained = statement.filter.text if isinstance(statement.filter, SchemaFilter) else ""
        if isinstance(statement.filter, TimeFilter):
            active = await last_times(self._planner, f"{pattern}.*", statement.filter.condition)
            having_points = {split_series(path)[0] for path in active}
            devices = {device: aligned for device, aligned in devices.items() if device in having_points}
        rows: list[tuple[Cell, ...]] = []
        found = [device for device in devices if parsed.matches(device) and contained in path_text(device)]
        for device in _cut(found, statement):
            owner = state.storage_group_of(device) or ""
            rows.append((path_text(device), path_text(owner), devices[device], None, str(ttls.get(owner, "INF"))))
        return rows

    def _devices_answer(self, rows: Sequence[tuple[Cell, ...]], statement: Show) -> Answer:
        columns = DEVICES[self._dialect]
        if statement.with_database:
            columns = (columns[0], DATABASES[self._dialect][0], *columns[1:])
        else:
            rows = [row[:1] + row[2:] for row in rows]
        return table_answer(columns, [row[: len(columns)] for row in rows])

    # ---- the tree

    async def _tree(self, patterns: Sequence[str]) -> dict[tuple[str, ...], str]:
        """The type of each node on the paths to matching series, and of all databases and their parents."""
        wide = [NodePattern.parse(pattern).wide for pattern in patterns]
        catalog = await self._catalog.find(wide)
        state = await self._catalog.level_with_meta()
        kinds: dict[tuple[str, ...], str] = {}
        for series in dict.fromkeys(known.path for found in catalog.values() for known in found):
            nodes = nodes_of(series)
            kinds[nodes] = "TIMESERIES"
            kinds[nodes[:-1]] = "DEVICE"
            for length in range(1, len(nodes) - 1):
                kinds.setdefault(nodes[:length], "INTERNAL")
        for path in state.storage_groups:
            nodes = nodes_of(path)
            kinds[nodes] = "DATABASE"
            for length in range(1, len(nodes)):
                kinds[nodes[:length]] = "SG INTERNAL"
        return kinds

    async def _children(self, statement: Show) -> Answer:
        above = [NodePattern.parse(pattern) for pattern in statement.patterns]
        kinds = await self._tree(statement.patterns)
        found = sorted(
            nodes for nodes in kinds if len(nodes) > 1 and any(each.matches(".".join(nodes[:-1])) for each in above)
        )
        if statement.target is ShowTarget.CHILD_NODES:
            names = dict.fromkeys(path_text(nodes[-1]) for nodes in found)
            return table_answer(_texts("ChildNodes"), [(name,) for name in names])
        rows = [(path_text(".".join(nodes)), kinds[nodes]) for nodes in found]
        return table_answer(_texts("ChildPaths", "NodeTypes"), rows)

    async def _counts(self, statement: Show) -> Answer:
        kind, level = statement.target, statement.level
        if kind is ShowTarget.DATABASES:
            return table_answer((("count", INT32),), [(len(await self._databases(statement.patterns)),)])
        label = f"count({kind})" if self._dialect is Dialect.V1 else "count"
        if kind is ShowTarget.NODES:
            wanted = [NodePattern.parse(pattern) for pattern in statement.patterns]
            matched = [
                nodes
                for nodes in await self._tree(statement.patterns)
                if any(each.matches(".".join(nodes)) for each in wanted)
            ]
            assert level is not None, "COUNT NODES has a level"
            return table_answer(
                ((label, INT64),), [(len({each[: level + 1] for each in matched if len(each) > level}),)]
            )
        if kind is ShowTarget.DEVICES:
            return table_answer(((label, INT64),), [(len(await self._device_rows(statement)),)])
        series = await self._matching_series(statement)
        if level is None:
            return table_answer(((label, INT64),), [(len(series),)])
        groups = Counter(nodes_of(each.path)[: level + 1] for each in series if len(nodes_of(each.path)) > level)
        rows = [(path_text(".".join(nodes)), count) for nodes, count in groups.items()]
        return table_answer((("Column", TEXT), (label, INT64)), rows)

    # ---- times to live, and the server

    async def _ttl_rows(self, patterns: Sequence[str]) -> Answer:
        found = await self._databases(patterns)
        ttls = dict(self._node.cluster.ready_state().ttls)
        rows = [(path_text(path), str(ttls[path])) for path in found if ttls.get(path) is not None]
        return table_answer(_texts("Device", "TTL(ms)"), rows)

    @property
    def _replicas(self) -> int:
        table = self._node.cluster.ready_state().table
        assert table is not None, "a ready state has a table"
        return table.replica_num

    async def _cluster(self) -> Answer:
        ports: dict[Cell, int] = {node.identifier: node.meta_port for node in self._node.cluster.ready_state().nodes}
        found = await self._data_nodes()
        return table_answer(
            _CLUSTER, [(node, "DataNode", status, ip, ports.get(node)) for node, status, ip, *_ in found]
        )

    def _information(self, what: str) -> Answer:
        settings = self._node.context.settings
        match what:
            case "functions":
                rows = [(name.upper(), "native", "", "AVAILABLE") for name in sorted(AGGREGATES)]
                rows += [(name.upper(), "built-in scalar", "", "AVAILABLE") for name in sorted(SCALARS)]
                return table_answer(_texts("FunctionName", "FunctionType", "ClassName(UDF)", "State"), rows)
            case "variables":
                variables = {
                    "ClusterName": "iotdb-cluster", "DataReplicationFactor": self._replicas,
                    "SchemaReplicationFactor": self._replicas, "ReadConsistencyLevel": settings.read_consistency,
                    "TimestampPrecision": self._node.precision,
                }  # fmt: skip
                return table_answer(
                    _texts("Variable", "Value"), [(name, str(value)) for name, value in variables.items()]
                )
            case "current_timestamp":
                return table_answer((("CurrentTimestamp", INT64),), [(self._node.now(),)])
            case "current_sql_dialect":
                return table_answer(_texts("CurrentSqlDialect"), [("TREE",)])
            case _ if what in _NEVER_EXIST:
                return table_answer(_NEVER_EXIST[what], [])
        raise Unsupported(f"SHOW {what.upper()} is not supported")


def _cut(found: list[T], statement: Show) -> list[T]:
    """What LIMIT and OFFSET leave of the found series or devices."""
    return found[statement.offset :][: statement.limit]


def _labels(schema: TimeseriesSchema, kind: str) -> str | None:
    """The tags or attributes of a series as JSON. None if it has none."""
    found = {key.removeprefix(kind): value for key, value in schema.props if key.startswith(kind)}
    ordered = {key: found[key] for key in in_hash_order(found, size=1)}
    return json.dumps(ordered, ensure_ascii=False, separators=(",", ":")) if found else None


async def last_times(planner: QueryPlanner, pattern: str, condition: Expression | None = None) -> dict[str, int]:
    """The time of the last point of each matching series, or of the last one at the times of a condition."""
    root, _, below = pattern.partition(".")
    last = Call("max_time", (Path(below),), written="max_time")
    bound = await planner.bound(Query((Item(last),), (root,), where=condition))
    if not bound.scopes:
        return {}
    answer = planner.answer(bound)
    try:
        row = await answer.pages[0].page(1, _ONE_ROW_BYTES)
    finally:
        answer.close()
    (scope,) = bound.scopes
    return {
        series.path: int(column.values[0])
        for series, column in zip(scope.series, row.columns, strict=True)
        if column.valid is None or column.valid[0]
    }

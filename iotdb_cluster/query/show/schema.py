"""SHOW and COUNT of databases, devices and series."""

import json
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import TypeVar

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.query.answer import Answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.plan.planner import QueryPlanner
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.selection import KnownSeries
from iotdb_cluster.query.show import columns
from iotdb_cluster.query.show.columns import Columns, Row, answer_of
from iotdb_cluster.query.show.server import replicas
from iotdb_cluster.sql.expressions import Call, Expression, Path
from iotdb_cluster.sql.rules import CURRENT, Rules
from iotdb_cluster.sql.statements import SchemaFilter, Show, ShowTarget, TimeFilter
from iotdb_cluster.sql.times import LEAST_TIME
from iotdb_cluster.sql.tree import Item, Query
from iotdb_cluster.types.dialect import Dialect
from iotdb_cluster.types.hash_order import in_hash_order
from iotdb_cluster.types.node_patterns import ANY_NODES, NodePattern
from iotdb_cluster.types.paths import ROOT, node_of, nodes_of, split_series
from iotdb_cluster.types.schema import ALIAS, ALIGNED, ATTRIBUTE, TAG, TimeseriesSchema

T = TypeVar("T")

_ONE_ROW_BYTES = 1 << 30
"""A page limit that the only row of `_last_times` never reaches."""

_WEEK_MS = 604_800_000
"""The length of a time partition in Apache IoTDB. Clients expect this column, but here time is not partitioned."""

_SERIES = "TIMESERIES"
_CURRENT_BELOW = replace(CURRENT, matches_below=True)
"""For `_last_times`, which needs a row even if no series has a point."""


class SchemaListing:
    """Answers one `Show`. The rules say what a pattern matches, and the dialect which columns the client gets."""

    def __init__(self, statement: Show, node: NodeParts, context: QueryContext, rules: Rules, dialect: Dialect) -> None:
        self._statement = statement
        self._pattern = statement.patterns[0]
        self._node = node
        self._context = context
        self._rules = rules
        self._dialect = dialect
        self._text = rules.path_text
        self._catalog = CatalogReader(node, context)

    async def answer(self) -> Answer:
        statement = self._statement
        if statement.counts:
            return await self._count()
        match statement.target:
            case ShowTarget.DATABASES:
                facts = {"replicas": replicas(self._node), "partition_origin": 0, "partition_length": _WEEK_MS}
                found = await self._databases()
                return self._answer(columns.DATABASES, [{"database": self._text(path), **facts} for path in found])
            case ShowTarget.TIMESERIES:
                return self._answer(columns.TIMESERIES, map(self._series_row, self._cut(await self._series())))
            case ShowTarget.DEVICES:
                first, *others = columns.DEVICES[self._dialect]
                database = columns.DATABASES[self._dialect][:1] if statement.with_database else []
                devices = self._cut(list((await self._devices()).items()))
                return answer_of([first, *database, *others], [self._device_row(*each) for each in devices])
            case ShowTarget.TTL:
                return await self._ttls()
        return await self._children()

    def _answer(self, of_dialect: Columns, rows: Iterable[Row]) -> Answer:
        return answer_of(of_dialect[self._dialect], rows)

    def _cut(self, found: list[T]) -> list[T]:
        return found[self._statement.offset :][: self._statement.limit]

    async def _count(self) -> Answer:
        target, level = self._statement.target, self._statement.level
        by_level = level is not None and target is ShowTarget.TIMESERIES
        headings = columns.count_columns(target, by_level=by_level)
        match target:
            case ShowTarget.DATABASES:
                count = len(await self._databases())
            case ShowTarget.DEVICES:
                count = len(await self._devices())
            case ShowTarget.NODES:
                assert level is not None, "COUNT NODES has a level"
                count = await self._count_nodes(level)
            case _ if level is None:
                count = len(await self._series())
            case _:
                paths = [nodes_of(each.path) for each in await self._series()]
                counts = Counter(".".join(nodes[: level + 1]) for nodes in paths if len(nodes) > level)
                # Only a measurement that is called root needs quotes.
                named = {path if path == ROOT else self._text(path): count for path, count in counts.items()}
                return self._answer(headings, [{"path": path, "count": count} for path, count in named.items()])
        return self._answer(headings, [{"count": count}])

    # ---- databases

    async def _databases(self) -> list[str]:
        matches = self._rules.matcher(self._pattern)
        return list(filter(matches, (await self._catalog.level_with_meta()).storage_groups))

    async def _ttls(self) -> Answer:
        """In 2020 the statement names whole databases, and those without a time to live have a row, too."""
        state, named = await self._catalog.level_with_meta(), self._statement.patterns
        is_2020, ttls = self._dialect is Dialect.V2020, dict(state.ttls)
        wanted = [NodePattern.parse(each) for each in named if not is_2020 or ANY_NODES in each]
        found = [path for path in state.storage_groups if path in named or any(each.matches(path) for each in wanted)]
        shown = [path for path in found if is_2020 or ttls.get(path) is not None]
        return self._answer(columns.TTLS, [{"database": self._text(path), "ttl": ttls.get(path)} for path in shown])

    def _database_of(self, path: str) -> str:
        return self._node.cluster.ready_state().storage_group_of(path) or ""

    # ---- series and devices

    async def _series(self) -> list[KnownSeries]:
        found = list((await self._catalog.matching([self._pattern], self._rules))[self._pattern])
        match self._statement.filter:
            case SchemaFilter() as wanted:
                found = [each for each in found if self._fits(each.schema, wanted)]
                if wanted.subject.startswith(TAG):
                    found.sort(key=lambda each: each.path)
            case TimeFilter(condition):
                active = await self._last_times(self._pattern, condition)
                found = [each for each in found if each.path in active]
        if self._statement.latest_first:
            times = await self._last_times(self._pattern)
            found.sort(key=lambda each: times.get(each.path, LEAST_TIME), reverse=True)
        return found

    def _fits(self, schema: TimeseriesSchema, wanted: SchemaFilter) -> bool:
        if wanted.subject.startswith(TAG):
            value = dict(self._with_tags(schema).props).get(wanted.subject)
        elif wanted.subject == "datatype":
            return wanted.text.upper() == (schema.type_name if self._dialect is Dialect.V1 else schema.data_type.name)
        elif wanted.subject == "timeseries":
            value = self._text(schema.path)
        else:
            raise RequestError(f"WHERE {wanted.subject} is not supported", code=StatusCode.SQL_PARSE_ERROR)
        return value is not None and (wanted.text in value if wanted.contains else wanted.text == value)

    def _with_tags(self, schema: TimeseriesSchema) -> TimeseriesSchema:
        return self._node.cluster.state.tag_keys.with_tags(schema)

    def _series_row(self, series: KnownSeries) -> Row:
        schema = self._with_tags(series.schema)
        alias = dict(schema.props).get(ALIAS)
        return {
            "path": self._text(series.path), "alias": alias and self._text(node_of(alias)),
            "database": self._text(self._database_of(series.path)), "type": schema.type_name,
            "stored_type": schema.data_type.name, "encoding": schema.encoding.name,
            "compression": schema.compression.name, "tags": _labels(schema, TAG),
            "attributes": _labels(schema, ATTRIBUTE), "view_type": "BASE",
        }  # fmt: skip

    async def _devices(self) -> dict[str, bool]:
        """The matching devices that have at least one series, and whether each is aligned."""
        wanted, matches = self._statement.filter, self._rules.matcher(self._pattern)
        devices: dict[str, bool] = {}
        for each in await self._series_around():
            device = split_series(each.path)[0]
            devices[device] = devices.get(device, False) or (ALIGNED, "true") in each.schema.props
        found = list(filter(matches, devices))
        if isinstance(wanted, SchemaFilter):
            found = [device for device in found if wanted.text in self._text(device)]
        elif isinstance(wanted, TimeFilter):
            active = {split_series(path)[0] for path in await self._last_times(f"{self._pattern}.*", wanted.condition)}
            found = [device for device in found if device in active]
        return {device: devices[device] for device in found}

    def _device_row(self, device: str, aligned: bool) -> Row:
        database = self._database_of(device)
        ttl = next((ttl for path, ttl in self._node.cluster.ready_state().ttls if path == database), "INF")
        return {
            "path": self._text(device),
            "database": self._text(database),
            "aligned": str(aligned).lower(),
            "ttl": ttl,
        }

    async def _series_around(self) -> Iterable[KnownSeries]:
        """At least all series at and below the matches of the pattern."""
        wide = NodePattern.parse(self._pattern).wide
        return (await self._catalog.find([wide]))[wide]

    async def _last_times(self, pattern: str, condition: Expression | None = None) -> dict[str, int]:
        """The time of the last point of each matching series, or of the last one at the times of a condition."""
        planner = QueryPlanner(self._node, self._context, _CURRENT_BELOW if self._rules.matches_below else CURRENT)
        last = Call("max_time", (Path(pattern.partition(".")[2] or ANY_NODES),), written="max_time")
        bound = await planner.bound(Query((Item(last),), (ROOT,), where=condition))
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

    # ---- nodes of the tree

    async def _tree(self) -> dict[tuple[str, ...], str]:
        """The type of each node on the paths to matching series, and of all databases and their parents."""
        kinds: dict[tuple[str, ...], str] = {}
        for series in await self._series_around():
            nodes = nodes_of(series.path)
            kinds[nodes] = _SERIES
            kinds[nodes[:-1]] = "DEVICE"
            for length in range(1, len(nodes) - 1):
                kinds.setdefault(nodes[:length], "INTERNAL")
        for path in (await self._catalog.level_with_meta()).storage_groups:
            nodes = nodes_of(path)
            kinds[nodes] = "DATABASE"
            for length in range(1, len(nodes)):
                kinds[nodes[:length]] = "SG INTERNAL"
        return kinds

    async def _children(self) -> Answer:
        kinds, above = await self._tree(), NodePattern.parse(self._pattern)
        parents = {nodes for nodes, kind in kinds.items() if kind != _SERIES and above.matches(".".join(nodes))}
        self._check_found(parents)
        found = sorted(nodes for nodes in kinds if nodes[:-1] in parents)
        if self._statement.target is ShowTarget.CHILD_NODES:
            names = dict.fromkeys(self._text(nodes[-1]) for nodes in found)
            return self._answer(columns.CHILD_NODES, [{"name": name} for name in names])
        rows = [{"path": self._text(".".join(nodes)), "kind": kinds[nodes]} for nodes in found]
        return self._answer(columns.CHILD_PATHS, rows)

    async def _count_nodes(self, level: int) -> int:
        matches = self._rules.matcher(self._pattern)
        found = {nodes for nodes in await self._tree() if matches(".".join(nodes))}
        self._check_found(found)
        if self._rules.matches_below:
            return sum(len(nodes) == level + 1 for nodes in found)
        return len({nodes[: level + 1] for nodes in found if len(nodes) > level})

    def _check_found(self, found: set[tuple[str, ...]]) -> None:
        if self._rules.needs_match and not found and self._pattern != ROOT:
            raise RequestError(
                f"{self._text(self._pattern)} is not a node above a series", code=StatusCode.SQL_PARSE_ERROR
            )


def _labels(schema: TimeseriesSchema, kind: str) -> str | None:
    """The tags or attributes of a series as JSON. None if it has none."""
    found = {key.removeprefix(kind): value for key, value in schema.props if key.startswith(kind)}
    if not found:
        return None
    ordered = {key: found[key] for key in in_hash_order(found, size=1)}
    return json.dumps(ordered, ensure_ascii=False, separators=(",", ":"))

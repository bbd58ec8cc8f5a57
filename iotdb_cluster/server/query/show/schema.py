"""Implements SHOW and COUNT of databases, devices and series."""

import sys
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import islice

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.server.query.answer import Answer, rows_answer
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.plan.pushdown import push_down
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.device_classes import ClassCriteria, find_classes
from iotdb_cluster.server.query.scan.device_matches import devices_with_rows
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.show import columns
from iotdb_cluster.server.query.show.columns import Columns, Row, answer_of
from iotdb_cluster.server.query.show.series_rows import SeriesRows
from iotdb_cluster.server.query.show.server import show_regions
from iotdb_cluster.sql.expressions import Call, Expression, Path
from iotdb_cluster.sql.rules import CURRENT, Rules
from iotdb_cluster.sql.statements import SchemaFilter, Show, ShowTarget, TimeFilter
from iotdb_cluster.sql.tree import Item, Query
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing, total
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.paths import ROOT, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import ALIGNED, TAG, TimeseriesSchema
from iotdb_cluster.types.ttl_rules import rule_for

_PAGE_ROWS = 1 << 16
_PAGE_BYTES = 1 << 24

_WEEK_MS = 604_800_000
"""The length of a time partition in Apache IoTDB. SHOW DATABASES reports it only because clients expect this column."""

_TYPES = {Kind.INTERNAL: "INTERNAL", Kind.DEVICE: "DEVICE", Kind.ALIGNED_DEVICE: "DEVICE", Kind.SERIES: "TIMESERIES"}
_SEARCH_RULES = {
    below: replace(CURRENT, matches_below=below, in_creation_order=True, shows_aliases=False, path_text=str)
    for below in (False, True)
}
"""The rules for the internal queries with which SHOW looks for points, by the value of `matches_below`.

Such queries return paths in their stored form, and accept patterns that match no series.
"""


class SchemaListing:
    """Computes the result of one `Show` statement.

    The rules say what a pattern matches, and which columns the client gets.
    """

    def __init__(
        self,
        statement: Show,
        node: NodeParts,
        context: QueryContext,
        rules: Rules,
        sees: Callable[[str], bool] | None,
    ) -> None:
        """Create the listing. `sees` tells whether the user may see a path, and None means that all are visible."""
        self._sees = sees
        self._statement = statement
        self._pattern = statement.patterns[0]
        self._node = node
        self._context = context
        self._rules = rules
        self._protocol = rules.columns_of
        self._text = rules.path_text
        self._catalog = CatalogReader(node, context)
        self._end = None if statement.limit is None else min(statement.offset + statement.limit, sys.maxsize)

    async def answer(self) -> Answer:
        statement = self._statement
        if statement.counts:
            return await self._count()
        match statement.target:
            case ShowTarget.DATABASES:
                details = columns.DATABASE_DETAILS if statement.with_details else []
                rows = map(self._database_row, await self._databases())
                return answer_of(columns.DATABASES[self._protocol] + details, rows)
            case ShowTarget.REGIONS:
                return await show_regions(self._node, {path: self._text(path) for path in await self._databases()})
            case ShowTarget.TIMESERIES:
                return await self._show_series()
            case ShowTarget.DEVICES:
                first, *others = columns.DEVICES[self._protocol]
                database = columns.DATABASES[self._protocol][:1] if statement.with_database else []
                return answer_of([first, *database, *others], map(self._device_row, await self._devices(self._cut)))
            case ShowTarget.TTL:
                return await self._ttls()
        return await self._children()

    def _answer(self, by_protocol: Columns, rows: Iterable[Row]) -> Answer:
        return answer_of(by_protocol[self._protocol], rows)

    def _cut[T](self, found: Iterable[T]) -> list[T]:
        return list(islice(found, self._statement.offset, self._end))

    async def _listed[T](self, listing: Listing, take: Callable[[Iterable[Listed]], T]) -> T:
        if (sees := self._sees) is None:
            return await self._catalog.listings.listed(listing, take)
        return await self._catalog.listings.listed(listing, lambda rows: take(row for row in rows if sees(row.path)))

    def _listing(self, kind: Kind, summed_level: int | None) -> Listing:
        """Build the `Listing` that the data groups run.

        A data group stops at the limit and sums up what is counted, unless the statement has a condition or LATEST, or
        some paths may be hidden from the user.
        """
        statement, rules = self._statement, self._rules
        listing = Listing(self._pattern, rules.matches_below, kind, rules.in_creation_order or kind is Kind.DEVICE)
        if statement.filter or statement.latest_first or self._sees:
            return listing
        return replace(listing, summed_level=summed_level) if statement.counts else replace(listing, limit=self._end)

    async def _count(self) -> Answer:
        target, level = self._statement.target, self._statement.level
        by_level = level is not None and target is ShowTarget.TIMESERIES
        headings = columns.count_columns(target, by_level=by_level)
        match target:
            case ShowTarget.DATABASES:
                count = len(await self._databases())
            case ShowTarget.DEVICES:
                count = await self._devices(total)
            case ShowTarget.NODES:
                assert level is not None, "COUNT NODES has a level"
                count = await self._count_nodes(level)
            case _ if level is None:
                count = await self._series(total)
            case _:
                counts = await self._series(partial(_totals, level))
                # Only a measurement that is called root needs quotes.
                named = {path if path == ROOT else self._text(path): count for path, count in counts.items()}
                return self._answer(headings, [{"path": path, "count": count} for path, count in named.items()])
        return self._answer(headings, [{"count": count}])

    # ---- databases

    async def _databases(self) -> list[str]:
        matchers = [self._rules.matcher(pattern) for pattern in self._statement.patterns]
        seen = filter(self._sees, (await self._catalog.sync_meta()).databases)
        return [path for path in seen if any(matches(path) for matches in matchers)]

    def _database_row(self, path: str) -> Row:
        table, placement = self._node.cluster.ready_table(), self._node.cluster.ready_state().placement
        return {
            "database": self._text(path), "replicas": table.replica_num, "partition_origin": 0,
            "partition_length": _WEEK_MS, "groups": len(table.regions_of(path)), "least_groups": 1,
            "most_groups": placement.most_groups(path),
        }  # fmt: skip

    async def _ttls(self) -> Answer:
        """Return the result of SHOW TTL.

        In the 2020 dialect the statement names whole databases, and those without a time to live have a row, too.
        """
        state, named = await self._catalog.sync_meta(), self._statement.patterns
        is_2020, ttls = self._protocol is ClientProtocol.V2020, dict(state.ttls.entries)
        wanted = [Pattern.of_statement(each) for each in named if not is_2020 or ANY_NODES in each]
        named += tuple(path for path in state.databases if path + BELOW in named)
        known = sorted({*ttls, *(state.databases if is_2020 else ())})
        found = [path for path in known if path in named or any(each.matches(path) for each in wanted)]
        shown = [path for path in found if self._sees is None or self._sees(path.removesuffix(BELOW))]
        rows = [{"database": self._text(path), "ttl": self._ttl(path, None if is_2020 else "INF")} for path in shown]
        return self._answer(columns.TTLS, rows)

    def _ttl(self, path: str, for_ever: str | None) -> int | str | None:
        rules = self._node.cluster.ready_state().ttl_rules
        ttl_ms = rules.get(rule_for(path, rules), FOR_EVER)
        return for_ever if ttl_ms == FOR_EVER else ttl_ms

    def _database_of(self, path: str) -> str:
        return self._node.cluster.ready_state().database_of(path) or ""

    # ---- series and devices

    async def _show_series(self) -> Answer:
        statement, headings = self._statement, columns.TIMESERIES[self._protocol]
        is_whole = not (statement.filter or statement.latest_first or statement.offset) and statement.limit is None
        if not is_whole:
            found = await self._series(self._cut)
            describe = SeriesRows(self._node.cluster.ready_state(), self._rules)
            return answer_of(headings, [describe.row(each.schema) for each in found if each.schema is not None])
        listing = replace(self._listing(Kind.SERIES, None), in_runs=True)
        runs = await self._catalog.listings.listed(listing, self._seen_runs)
        rows = SeriesRows(self._node.cluster.ready_state(), self._rules).of_runs(headings, runs)
        return rows_answer([(heading.label, heading.data_type) for heading in headings], rows)

    def _seen_runs(self, runs: Iterable[Listed]) -> list[Listed]:
        if self._sees is None:
            return list(runs)
        found = []
        for row in runs:
            seen = tuple([each for each in row.run if self._sees(series_path(row.path, each.name))])
            found.append(row if len(seen) == row.matches else row._replace(matches=len(seen), run=seen))
        return found

    async def _series[T](self, take: Callable[[Iterable[Listed]], T]) -> T:
        wanted, pattern = self._statement.filter, self._pattern
        active = await self._last_times(pattern, wanted.condition) if isinstance(wanted, TimeFilter) else None
        times = await self._last_times(pattern) if self._statement.latest_first else None

        def chosen(rows: Iterable[Listed]) -> T:
            if isinstance(wanted, SchemaFilter):
                rows = (row for row in rows if row.schema and self._fits(row.schema, wanted))
                if wanted.subject.startswith(TAG) and (self._statement.level is not None or not self._statement.counts):
                    rows = sorted(rows, key=lambda row: row.path)
            elif active is not None:
                rows = (row for row in rows if row.path in active)
            if times is not None:
                rows = sorted(rows, key=lambda row: times.get(row.path, LEAST_TIME), reverse=True)
            return take(rows)

        return await self._listed(self._listing(Kind.SERIES, self._statement.level or 0), chosen)

    def _fits(self, schema: TimeseriesSchema, wanted: SchemaFilter) -> bool:
        if wanted.subject.startswith(TAG):
            value = dict(self._node.cluster.state.tag_keys.with_tags(schema).props).get(wanted.subject)
        elif wanted.subject == "datatype":
            name = schema.type_name if self._protocol is ClientProtocol.V1 else schema.data_type.name
            return wanted.text.upper() in name if wanted.contains else wanted.text.upper() == name
        elif wanted.subject == "timeseries":
            value = self._text(schema.path)
        else:
            raise RequestError(f"WHERE {wanted.subject} is not supported", code=StatusCode.SQL_PARSE_ERROR)
        return value is not None and _meets(value, wanted)

    async def _devices[T](self, take: Callable[[Iterable[Listed]], T]) -> T:
        wanted, active = self._statement.filter, None
        if isinstance(wanted, TimeFilter):
            times, is_whole = push_down(wanted.condition, {}, CURRENT)
            within = scan_condition(times, ())
            if is_whole and len(within.spans) <= 1:
                return take(await self._devices_between(*within.bounds))
            active = {split_series(path)[0] for path in await self._last_times(f"{self._pattern}.*", wanted.condition)}

        def fits(device: Listed) -> bool:
            if isinstance(wanted, SchemaFilter):
                # The only other subject is the template, and no device has one.
                return wanted.subject == "device" and _meets(self._text(device.path), wanted)
            return active is None or device.path in active

        return await self._listed(self._listing(Kind.DEVICE, 0), lambda rows: take(filter(fits, rows)))

    async def _devices_between(self, first: int, last: int) -> list[Listed]:
        """Return the matching devices that have a point from `first` to `last`, in the order of their listing.

        Devices that the user may not see are left out.
        """
        finder, pattern = self._catalog.finder, f"{self._pattern}.*"
        criteria = ClassCriteria((pattern,), _SEARCH_RULES[self._rules.matches_below], ignores_series=True)
        classes = await find_classes(finder, criteria)
        active = classes.matches[pattern].of_devices(await devices_with_rows(finder, classes.devices, first, last))
        is_aligned = [any((ALIGNED, "true") in each.props for each in run) for run in active.runs]
        aligned = {device for device, run in zip(active.devices, active.run_of, strict=True) if is_aligned[run]}
        seen = filter(self._sees, dict.fromkeys(active.devices))
        return [Listed(0, device, Kind.ALIGNED_DEVICE if device in aligned else Kind.DEVICE) for device in seen]

    def _device_row(self, found: Listed) -> Row:
        device, aligned = found.path, found.kind is Kind.ALIGNED_DEVICE
        database = self._database_of(device)
        return {
            "path": self._text(device),
            "database": self._text(database),
            "aligned": str(aligned).lower(),
            "ttl": self._ttl(device, "INF"),
        }

    async def _last_times(self, pattern: str, condition: Expression | None = None) -> dict[str, int]:
        """Return the timestamp of each matching series' last point, among the points that meet `condition`."""
        planner = QueryPlanner(self._node, self._context, _SEARCH_RULES[self._rules.matches_below])
        path = Path(pattern.partition(".")[2] or ANY_NODES)
        if condition is not None and not push_down(condition, {}, CURRENT)[1]:
            return await self._max_times(planner, path, condition)
        bound = await planner.bound(Query((Item(path),), (ROOT,), where=condition, last=True))
        times: dict[str, int] = {}
        with closing(planner.answer(bound)) as answer:
            while len(rows := await answer.pages[0].page(_PAGE_ROWS, _PAGE_BYTES)):
                paths = [each.decode("utf-8", "surrogateescape") for each in rows.columns[0].values]
                times.update(zip(paths, rows.times.tolist(), strict=True))
        return times

    async def _max_times(self, planner: QueryPlanner, path: Path, condition: Expression) -> dict[str, int]:
        """Compute `_last_times` from all points, for a condition that SELECT LAST refuses, such as `time % 2 = 0`."""
        last = Call("max_time", (path,), written="max_time")
        bound = await planner.bound(Query((Item(last),), (ROOT,), where=condition))
        if not bound.scopes:
            return {}
        with closing(planner.answer(bound)) as answer:
            row = await answer.pages[0].page(1, _PAGE_BYTES)
        (scope,) = bound.scopes
        return {
            series.path: int(column.values[0])
            for series, column in zip(scope.series, row.columns, strict=True)
            if column.valid is None or column.valid[0]
        }

    # ---- nodes of the tree

    async def _tree(self, listing: Listing) -> dict[tuple[str, ...], str]:
        """Return the node type of each listed node, and of all databases that the user may see and their parents.

        The nodes are those of the path tree, each given as a tuple of names. A type is a word such as DEVICE or
        DATABASE.
        """
        # A device of one data group may be an inner node in another one. The greater kind counts.
        rows = await self._listed(listing, lambda rows: sorted(rows, key=lambda row: row.kind))
        kinds = {nodes_of(row.path): _TYPES[row.kind] for row in rows}
        for path in filter(self._sees, (await self._catalog.sync_meta()).databases):
            nodes = nodes_of(path)
            kinds[nodes] = "DATABASE"
            for length in range(1, len(nodes)):
                kinds[nodes[:length]] = "SG INTERNAL"
        return kinds

    async def _children(self) -> Answer:
        children, above = Pattern.of_statement(f"{self._pattern}.*"), Pattern.of_statement(self._pattern)
        kinds = await self._tree(Listing(f"{self._pattern}.*", False, Kind.INTERNAL))
        found = sorted(nodes for nodes in kinds if children.matches(".".join(nodes)))
        self._check_found(found or [nodes for nodes in kinds if above.matches(".".join(nodes))])
        if self._statement.target is ShowTarget.CHILD_NODES:
            names = dict.fromkeys(self._text(nodes[-1]) for nodes in found)
            return self._answer(columns.CHILD_NODES, [{"name": name} for name in names])
        rows = [{"path": self._text(".".join(nodes)), "kind": kinds[nodes]} for nodes in found]
        return self._answer(columns.CHILD_PATHS, rows)

    async def _count_nodes(self, level: int) -> int:
        matches = self._rules.matcher(self._pattern)
        listing = Listing(self._pattern, self._rules.matches_below, Kind.INTERNAL, summed_level=level)
        found = {nodes for nodes in await self._tree(listing) if matches(".".join(nodes))}
        self._check_found(found)
        if self._rules.matches_below:
            return sum(len(nodes) == level + 1 for nodes in found)
        return len({nodes[: level + 1] for nodes in found if len(nodes) > level})

    def _check_found(self, found: Collection[tuple[str, ...]]) -> None:
        if self._rules.needs_match and not found and self._pattern != ROOT:
            raise RequestError(
                f"{self._text(self._pattern)} is not a node above a series", code=StatusCode.SQL_PARSE_ERROR
            )


def _meets(value: str, wanted: SchemaFilter) -> bool:
    return wanted.text in value if wanted.contains else wanted.text == value


def _totals(level: int, rows: Iterable[Listed]) -> Counter[str]:
    """Count the matches at and below each node of a level."""
    totals = Counter[str]()
    for row in rows:
        if len(nodes := nodes_of(row.path)) > level:
            totals[".".join(nodes[: level + 1])] += row.matches
    return totals

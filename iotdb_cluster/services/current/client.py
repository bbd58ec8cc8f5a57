"""The client port for current official clients: sessions, schema and queries. `writes.py` has the rows.

A session belongs to its connection. The session id in a request is ignored, because some clients send a wrong one.
`services/methods.py` says who may call each handler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from iotdb_cluster.errors import MalformedInput, RequestError, Unsupported
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.replication.waiting import Outcome
from iotdb_cluster.requests.clients import Clients
from iotdb_cluster.requests.sessions import Caller, Session
from iotdb_cluster.rpc.dispatch import PartsRefused
from iotdb_cluster.services.current.encoded_tablets import GORILLA
from iotdb_cluster.services.current.status import SqlDialectRefused, Statuses
from iotdb_cluster.services.current.values import first_reply, next_reply, nothing_found
from iotdb_cluster.services.ordinals import ordinal
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, Time
from iotdb_cluster.sql.times import CalendarDuration
from iotdb_cluster.sql.tree import Item, Query, TimeGroups
from iotdb_cluster.types.dialect import Dialect
from iotdb_cluster.types.paths import ROOT, series_path, stored_node, stored_path
from iotdb_cluster.types.schema import (
    ALIAS,
    ALIGNED,
    ATTRIBUTE,
    LOGICAL_TYPE,
    TAG,
    Compression,
    DataType,
    Encoding,
    LogicalType,
    TimeseriesSchema,
)
from iotdb_cluster.types.time_zones import normalised
from iotdb_cluster.version import CURRENT_INTERFACE_VERSION
from iotdb_cluster.wire import structs_v3 as structs

PROTOCOL_V3 = 2
TREE = "tree"
CAMEL = 14
"""Another encoding of decimals. Files have encodings of their own, so its series are shown as GORILLA."""

LOGICAL_TYPES = frozenset(LogicalType)

AGGREGATIONS = (
    "count", "avg", "sum", "first_value", "last_value", "max_time", "min_time", "max_value", "min_value", "extreme",
    "count_if", "time_duration", "mode", "count_time", "stddev", "stddev_pop", "stddev_samp", "variance", "var_pop",
    "var_samp", "max_by", "min_by",
)  # fmt: skip
"""By their ordinals in `executeAggregationQuery`."""


class CurrentClientService:
    """The handlers for one dialect."""

    def __init__(self, clients: Clients, dialect: Dialect) -> None:
        self.sessions = clients.sessions
        self.statuses = Statuses(dialect)
        self._clients = clients
        self._statements = clients.statements
        self._dialect = dialect

    # -- sessions ----------------------------------------------------------------------------------------------------

    async def open_session(self, request: structs.TSOpenSessionReq, connection: Caller) -> structs.TSOpenSessionResp:
        """Log in; ends the session that the connection had."""
        self.sessions.connection_closed(connection)
        configuration = request.configuration or {}
        wanted = configuration.get("sql_dialect", TREE)
        if wanted.lower() != TREE:
            raise SqlDialectRefused(
                f"sql_dialect={wanted} is not supported: this server has the tree model only. Open a session without "
                "sql_dialect, or with sql_dialect=tree"
            )
        time_zone = normalised(request.zoneId) if request.zoneId else None
        session = await self._clients.log_in(
            connection, request.username, request.password, configuration, self._dialect
        )
        session.time_zone = time_zone or session.time_zone
        # Clients that name no version never follow redirects, and Rust's takes their code for an error.
        session.follows_redirects = "version" in configuration
        return structs.TSOpenSessionResp(
            status=self.statuses.success,
            serverProtocolVersion=PROTOCOL_V3,
            sessionId=session.id,
            configuration={"timestamp_precision": self._clients.node.precision.value},
        )

    def close_session(self, request: structs.TSCloseSessionReq, session: Session) -> structs.TSStatus:
        """Log out."""
        self.sessions.close(session.id)
        return self.statuses.success

    def request_statement_id(self, session_id: int, connection: Caller) -> int:
        """A fresh number."""
        return self.sessions.statement_id()

    def get_time_zone(self, session_id: int, session: Session) -> structs.TSGetTimeZoneResp:
        """The session's zone."""
        return structs.TSGetTimeZoneResp(status=self.statuses.success, timeZone=session.time_zone)

    def set_time_zone(self, request: structs.TSSetTimeZoneReq, session: Session) -> structs.TSStatus:
        """Set the session's zone. An unknown zone is refused and changes nothing."""
        session.time_zone = normalised(request.timeZone)
        # Python's client sets a zone at each connection. It never recovers if a node dies that it was redirected to, so
        # it gets no redirects.
        session.follows_redirects = False
        return self.statuses.success

    def get_properties(self, connection: Caller) -> structs.ServerProperties:
        """Version, functions over time, and precision; needs no session."""
        return structs.ServerProperties(
            version=CURRENT_INTERFACE_VERSION,
            supportedTimeAggregationOperations=["max_time", "min_time"],
            timestampPrecision=self._clients.node.cluster.ready_state().precision.value,
            maxConcurrentClientNum=self._clients.node.context.settings.max_concurrent_client_num,
        )

    def test_connection(self, connection: Caller) -> structs.TSStatus:
        """Answer a test of the connection."""
        return self.statuses.success

    # -- schema ------------------------------------------------------------------------------------------------------

    async def set_storage_group(self, session_id: int, path: str, session: Session) -> structs.TSStatus:
        """Create a storage group, which these clients call a database."""
        return await self._carry_out(sql.SetStorageGroup(stored_path(path)), session)

    async def delete_storage_groups(
        self, session_id: int, storage_groups: Sequence[str], session: Session
    ) -> structs.TSStatus:
        """Delete storage groups with everything in them. Unknown names are ignored if others exist."""
        return await self._carry_out(sql.DeleteStorageGroups(_stored(storage_groups)), session)

    async def create_timeseries(self, request: structs.TSCreateTimeseriesReq, session: Session) -> structs.TSStatus:
        """Create a series."""
        labels = _labels(request.measurementAlias, request.tags, request.attributes)
        statement = _creation(request.path, request.dataType, request.encoding, request.compressor, labels)
        return await self._carry_out(statement, session)

    async def create_multi_timeseries(
        self, request: structs.TSCreateMultiTimeseriesReq, session: Session
    ) -> structs.TSStatus:
        """Create series. If some fail, the others are created all the same."""
        labels = _labels_of_each(request, len(request.paths))
        kinds = (request.dataTypes, request.encodings, request.compressors)
        return await self._create_each(request.paths, *kinds, labels, session)

    async def create_aligned_timeseries(
        self, request: structs.TSCreateAlignedTimeseriesReq, session: Session
    ) -> structs.TSStatus:
        """Create series of one device. If some fail, the others are created all the same."""
        device = stored_path(request.prefixPath)
        series = [series_path(device, stored_node(measurement)) for measurement in request.measurements]
        labels = [{**each, ALIGNED: "true"} for each in _labels_of_each(request, len(series))]
        kinds = (request.dataTypes, request.encodings, request.compressors)
        return await self._create_each(series, *kinds, labels, session)

    async def _create_each(
        self,
        series: Sequence[str],
        data_types: Sequence[int],
        encodings: Sequence[int],
        compressors: Sequence[int],
        labels: Sequence[Mapping[str, str]],
        session: Session,
    ) -> structs.TSStatus:
        if not len(series) == len(data_types) == len(encodings) == len(compressors) == len(labels):
            raise MalformedInput(
                f"{len(series)} series, {len(data_types)} types, {len(encodings)} encodings, {len(compressors)} "
                f"compressors, {len(labels)} labels: there must be one of each for each series"
            )
        outcomes: list[Outcome] = []
        for each in zip(series, data_types, encodings, compressors, labels, strict=True):
            try:
                await self._carry_out(_creation(*each), session)
                outcomes.append(None)
            except RequestError as error:
                outcomes.append(error)
        return self.statuses.of_parts(outcomes)

    async def delete_timeseries(self, session_id: int, patterns: Sequence[str], session: Session) -> structs.TSStatus:
        """Delete series with their points. Patterns without a match are ignored if others have one."""
        return await self._carry_out(sql.DeleteTimeseries(_stored(patterns)), session)

    def refuse_template(self, request: structs.TSTemplateReq, session: Session) -> structs.TSStatus:
        """Refuse a call about schema templates."""
        raise Unsupported("schema templates are not supported: create the series of each device")

    async def delete_data(self, request: structs.TSDeleteDataReq, session: Session) -> structs.TSStatus:
        """Delete points in a range of time, both ends included. Patterns without a match are ignored."""
        statement = sql.DeleteData(_stored(request.paths), request.startTime, request.endTime)
        return await self._carry_out(statement, session)

    async def _carry_out(self, statement: sql.Statement, session: Session) -> structs.TSStatus:
        await self._statements.change(session).carry_out(statement)
        return self.statuses.success

    # -- statements --------------------------------------------------------------------------------------------------

    async def execute(
        self, request: structs.TSExecuteStatementReq, session: Session, *, as_blocks: bool
    ) -> structs.TSExecuteStatementResp:
        """Any statement."""
        statement = self._statements.parsed(request.statement, session)
        if statement.is_query:
            return await self._query(statement, request.statement, request, session, as_blocks=as_blocks)
        return structs.TSExecuteStatementResp(status=await self._carry_out(statement, session))

    async def execute_batch(self, request: structs.TSExecuteBatchStatementReq, session: Session) -> structs.TSStatus:
        """Run all statements in order, even if some fail."""
        outcomes = await self._statements.batch(request.statements, session)
        if any(outcomes):
            raise PartsRefused(outcomes, self.statuses.of_parts(outcomes))
        return self.statuses.of_parts(outcomes)

    async def query_raw_data(
        self, request: structs.TSRawDataQueryReq, session: Session, *, as_blocks: bool
    ) -> structs.TSExecuteStatementResp:
        """The points of some series, from `startTime` up to `endTime`, which is excluded."""
        wanted = _SeriesQuery(request.paths, _between(request.startTime, request.endTime))
        return await self._query_series(wanted, request, session, as_blocks=as_blocks)

    async def query_last_data(
        self, request: structs.TSLastDataQueryReq, session: Session, *, as_blocks: bool
    ) -> structs.TSExecuteStatementResp:
        """The newest points of some series, unless they are older than `time`."""
        wanted = _SeriesQuery(request.paths, _between(request.time, None), last=True)
        return await self._query_series(wanted, request, session, as_blocks=as_blocks)

    async def query_last_data_of_device(
        self, request: structs.TSFastLastDataQueryForOneDeviceReq, session: Session
    ) -> structs.TSExecuteStatementResp:
        """The newest points of some measurements of a device."""
        series = [f"{request.deviceId}.{measurement}" for measurement in request.sensors]
        return await self._query_series(_SeriesQuery(series, last=True), request, session, as_blocks=True)

    async def query_last_data_below(
        self, request: structs.TSFastLastDataQueryForOnePrefixPathReq, session: Session
    ) -> structs.TSExecuteStatementResp:
        """The newest points of all series below a path, which is given as its nodes."""
        wanted = _SeriesQuery([".".join([*request.prefixes, "**"])], last=True)
        return await self._query_series(wanted, request, session, as_blocks=True)

    async def query_aggregations(
        self, request: structs.TSAggregationQueryReq, session: Session, *, as_blocks: bool
    ) -> structs.TSExecuteStatementResp:
        """Aggregate some series, over a range of time or over its windows."""
        return await self._query_series(_aggregations(request), request, session, as_blocks=as_blocks)

    async def _query_series(
        self, wanted: "_SeriesQuery", request: "_SeriesRequest", session: Session, *, as_blocks: bool
    ) -> structs.TSExecuteStatementResp:
        """Query series by their full paths. Series that do not exist have no column."""
        patterns = _stored(wanted.paths)
        context = self._statements.new_context(session)
        found = await CatalogReader(self._clients.node, context).named(patterns)
        functions: Sequence[str | None] = wanted.functions or [None] * len(patterns)
        items: list[Item] = []
        for pattern, function in zip(patterns, functions, strict=True):
            for series in found[pattern]:
                path = Path(series.path[len(ROOT) + 1 :])
                items.append(Item(Call(function, (path,), written=function.upper()) if function else path))
        if not items:
            return nothing_found(self.statuses.success, context.id, as_blocks=as_blocks)
        statement = Query(tuple(items), (ROOT,), wanted.where, wanted.windows, last=wanted.last)
        # SHOW QUERIES must not list matches that the user may not see.
        text = f"SELECT {', '.join([each.removeprefix(f'{ROOT}.') for each in patterns])}"
        return await self._query(statement, text, request, session, as_blocks=as_blocks)

    async def _query(
        self,
        statement: sql.Statement,
        text: str,
        request: "structs.TSExecuteStatementReq | _SeriesRequest",
        session: Session,
        *,
        as_blocks: bool,
    ) -> structs.TSExecuteStatementResp:
        # Python's DB-API sends its timeout, 0, as the fetch size.
        size = request.fetchSize
        rows = size if size and size > 0 else self._clients.node.context.settings.fetch_size
        query_id, answer, pages = await self._statements.query(
            statement, text, session, request.statementId, rows, request.timeout
        )
        # Clients that get blocks do not fetch again after the last one.
        is_all = as_blocks and self._statements.queries.end_finished(session.id, query_id)
        return first_reply(
            self.statuses.success,
            query_id,
            answer,
            pages[0],
            self._dialect,
            has_more=not is_all,
            as_blocks=as_blocks,
        )

    # -- open queries ------------------------------------------------------------------------------------------------

    async def fetch_results(
        self, request: structs.TSFetchResultsReq, session: Session, *, as_blocks: bool
    ) -> structs.TSFetchResultsResp:
        """The next page of a query. A page without rows ends the query."""
        rows = request.fetchSize if request.fetchSize > 0 else self._clients.node.context.settings.fetch_size
        answer, pages = await self._statements.next_page(session, request.queryId, rows)
        has_more = len(pages[0]) > 0
        if has_more and as_blocks:
            has_more = not self._statements.queries.end_finished(session.id, request.queryId)
        return next_reply(self.statuses.success, answer, pages[0], has_more=has_more, as_blocks=as_blocks)

    def close_operation(self, request: structs.TSCloseOperationReq, session: Session) -> structs.TSStatus:
        """End a query, or all queries of a statement if no query is named. Unknown ids are ignored."""
        queries = self._statements.queries
        if request.queryId is not None:
            queries.end_query(session.id, request.queryId, "the query was closed")
        elif request.statementId is not None:
            queries.end_statement(session.id, request.statementId)
        return self.statuses.success

    def cancel_operation(self, request: structs.TSCancelOperationReq, session: Session) -> structs.TSStatus:
        """End a query, even while a call waits for its rows."""
        self._statements.queries.end_query(session.id, request.queryId, "the query was cancelled")
        return self.statuses.success


def _stored(given: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(stored_path, given))


def _creation(
    path: str, data_type: int, encoding: int, compressor: int, labels: Mapping[str, str]
) -> sql.CreateTimeseries:
    properties = dict(labels)
    if data_type in LOGICAL_TYPES:
        logical_type = LogicalType(data_type)
        properties[LOGICAL_TYPE] = logical_type.name
        data_type = logical_type.stored_as
    schema = TimeseriesSchema(
        stored_path(path),
        ordinal(DataType, data_type, "data type"),
        Encoding.GORILLA if encoding in (GORILLA, CAMEL) else ordinal(Encoding, encoding, "encoding"),
        ordinal(Compression, compressor, "compressor"),
        tuple(sorted(properties.items())),
    )
    return sql.CreateTimeseries(schema)


def _labels(alias: str | None, tags: Mapping[str, str] | None, attributes: Mapping[str, str] | None) -> dict[str, str]:
    """Alias, tags and attributes as properties."""
    labels = {ALIAS: alias} if alias else {}
    labels |= {TAG + key: value for key, value in (tags or {}).items()}
    return labels | {ATTRIBUTE + key: value for key, value in (attributes or {}).items()}


def _labels_of_each(
    request: structs.TSCreateMultiTimeseriesReq | structs.TSCreateAlignedTimeseriesReq, count: int
) -> list[dict[str, str]]:
    """The labels of each series. Raises `MalformedInput` if only some series have them."""
    nothing = [None] * count
    aliases = request.measurementAliasList if isinstance(request, structs.TSCreateMultiTimeseriesReq) else None
    if isinstance(request, structs.TSCreateAlignedTimeseriesReq):
        aliases = request.measurementAlias
    lists = (aliases or nothing, request.tagsList or nothing, request.attributesList or nothing)
    if any(len(each) != count for each in lists):
        raise MalformedInput(f"{count} series need as many aliases, tags and attributes, or none")
    return [_labels(*each) for each in zip(*lists, strict=True)]


@dataclass(frozen=True, slots=True)
class _SeriesQuery:
    """A query of some series. `functions` is empty, or has one for each path."""

    paths: Sequence[str]
    where: Expression | None = None
    functions: Sequence[str] = ()
    windows: TimeGroups | None = None
    last: bool = False


_SeriesRequest = (
    structs.TSRawDataQueryReq
    | structs.TSLastDataQueryReq
    | structs.TSFastLastDataQueryForOneDeviceReq
    | structs.TSFastLastDataQueryForOnePrefixPathReq
    | structs.TSAggregationQueryReq
)


def _aggregations(request: structs.TSAggregationQueryReq) -> _SeriesQuery:
    if len(request.paths) != len(request.aggregations):
        raise MalformedInput(f"{len(request.paths)} paths and {len(request.aggregations)} aggregations")
    functions = [_function(number) for number in request.aggregations]
    start, end, interval = request.startTime, request.endTime, request.interval
    if interval and start is not None and end is not None:
        unit, step = CalendarDuration(0, interval), CalendarDuration(0, request.slidingStep or interval)
        return _SeriesQuery(request.paths, None, functions, TimeGroups(start, end, unit, step))
    return _SeriesQuery(request.paths, _between(start, end), functions)


def _between(start: int | None, end: int | None) -> Expression | None:
    """The condition for times from `start` up to `end`, which is excluded. None is no bound."""
    bounds = [
        Call(name, (Time(), Constant(time, str(time))))
        for name, time in ((">=", start), ("<", end))
        if time is not None
    ]
    return Call("and", tuple(bounds)) if len(bounds) > 1 else next(iter(bounds), None)


def _function(number: int) -> str:
    if not 0 <= number < len(AGGREGATIONS):
        raise Unsupported(f"aggregation {number} is not supported; there are 0 to {len(AGGREGATIONS) - 1}")
    return AGGREGATIONS[number]

"""The client port for current official clients: sessions, schema and queries. `writes.py` has the rows.

A session belongs to its connection. The session id in a request is ignored, because some clients send a wrong one.
`services/methods.py` says who may call each handler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest
from typing import Any

from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import MalformedInput, RequestError, Unsupported
from iotdb_cluster.protocol.rpc.dispatch import PartsRefused
from iotdb_cluster.protocol.wire import structs_v3 as structs
from iotdb_cluster.server.query.answer import Answer
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.sessions import Caller, Session
from iotdb_cluster.server.services.client_calls import ClientCalls, stored
from iotdb_cluster.server.services.convert import ordinal
from iotdb_cluster.server.services.current.encoded_tablets import GORILLA
from iotdb_cluster.server.services.current.status import SqlDialectRefused, Statuses
from iotdb_cluster.server.services.current.values import first_reply, next_reply, nothing_found
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, Time
from iotdb_cluster.sql.slips import slips_in
from iotdb_cluster.sql.times import CalendarDuration
from iotdb_cluster.sql.tree import Item, Query, TimeGroups
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.messages.remedies import INSTEAD_OF_TABLES, NO_TEMPLATES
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
from iotdb_cluster.version import CURRENT_INTERFACE_VERSION

PROTOCOL_V3 = 2
TREE = "tree"
CAMEL = 14
"""The number of IoTDB's CAMEL encoding for decimals. Our files have their own encodings, so it is shown as GORILLA."""

LOGICAL_TYPES = frozenset(LogicalType)
_LAST = Query((), (ROOT,), last=True)
_Executed = structs.TSExecuteStatementResp

AGGREGATIONS = (
    "count", "avg", "sum", "first_value", "last_value", "max_time", "min_time", "max_value", "min_value", "extreme",
    "count_if", "time_duration", "mode", "count_time", "stddev", "stddev_pop", "stddev_samp", "variance", "var_pop",
    "var_samp", "max_by", "min_by",
)  # fmt: skip
"""The names of the aggregate functions, in the order of their numbers in `executeAggregationQuery`."""


class CurrentClientService(ClientCalls[structs.TSStatus]):
    """Handles the sessions, schema changes and queries of current clients of one protocol version.

    With `as_blocks`, queries return their rows in IoTDB's columnar TsBlock format, and otherwise as `TSQueryDataSet`.
    """

    def __init__(self, clients: Clients, dialect: ClientProtocol, *, as_blocks: bool) -> None:
        self.statuses = Statuses(dialect)
        success = self.statuses.success
        super().__init__(clients, success, success, partial(structs.TSStatus, code=success.code))
        self._dialect, self._as_blocks = dialect, as_blocks

    # -- sessions ----------------------------------------------------------------------------------------------------

    async def open_session(self, request: structs.TSOpenSessionReq, connection: Caller) -> structs.TSOpenSessionResp:
        """Log in, after ending the session that the connection had before."""
        self.sessions.connection_closed(connection)
        configuration = request.configuration or {}
        wanted = configuration.get("sql_dialect", TREE)
        if wanted.lower() != TREE:
            raise SqlDialectRefused(
                f"sql_dialect={wanted} is not supported: this server has the tree model only. Open a session without "
                f"sql_dialect, or with sql_dialect=tree. For tables, {INSTEAD_OF_TABLES}"
            )
        time_zone = normalised(request.zoneId) if request.zoneId else None
        session = await self._clients.log_in(
            connection, request.username, request.password, configuration, self._dialect
        )
        session.time_zone = time_zone or session.time_zone
        # Clients that name no version never follow redirects, and Rust's takes their code for an error.
        session.follows_redirects = "version" in configuration
        return structs.TSOpenSessionResp(
            status=self._success,
            serverProtocolVersion=PROTOCOL_V3,
            sessionId=session.id,
            configuration={"timestamp_precision": self._node.precision.value},
        )

    def get_time_zone(self, session_id: int, session: Session) -> structs.TSGetTimeZoneResp:
        return structs.TSGetTimeZoneResp(status=self._success, timeZone=session.time_zone)

    def set_time_zone(self, request: structs.TSSetTimeZoneReq, session: Session) -> structs.TSStatus:
        """Set the session's zone. An unknown zone is refused and changes nothing."""
        session.time_zone = normalised(request.timeZone)
        # Python's client sets a zone at each connection. It never recovers if a node dies that it was redirected to, so
        # it gets no redirects.
        session.follows_redirects = False
        return self._success

    def get_properties(self, connection: Caller) -> structs.ServerProperties:
        """Return the server's version, time aggregates, timestamp precision and client limit. This needs no session."""
        return structs.ServerProperties(
            version=CURRENT_INTERFACE_VERSION,
            supportedTimeAggregationOperations=["max_time", "min_time"],
            timestampPrecision=self._node.cluster.ready_state().precision.value,
            maxConcurrentClientNum=self._node.context.settings.max_concurrent_client_num,
        )

    # -- schema ------------------------------------------------------------------------------------------------------

    async def set_storage_group(self, session_id: int, path: str, session: Session) -> structs.TSStatus:
        """Create a database. The method has its name from IoTDB's former term, storage group."""
        return await self._carry_out(sql.CreateDatabase(stored_path(path)), session)

    async def create_timeseries(self, request: structs.TSCreateTimeseriesReq, session: Session) -> structs.TSStatus:
        """Create a series."""
        labels = _labels(request.measurementAlias, request.tags, request.attributes)
        statement = _creation(
            request.path, request.dataType, request.encoding, request.compressor, labels, request.props
        )
        return await self._carry_out(statement, session)

    async def create_multi_timeseries(
        self, request: structs.TSCreateMultiTimeseriesReq, session: Session
    ) -> structs.TSStatus:
        """Create several series. If some fail, the others are still created."""
        return await self._create_each(request.paths, request.measurementAliasList, request.propsList, request, session)

    async def create_aligned_timeseries(
        self, request: structs.TSCreateAlignedTimeseriesReq, session: Session
    ) -> structs.TSStatus:
        """Create aligned series of one device. If some fail, the others are still created."""
        device = stored_path(request.prefixPath)
        series = [series_path(device, stored_node(measurement)) for measurement in request.measurements]
        return await self._create_each(series, request.measurementAlias, None, request, session, {ALIGNED: "true"})

    async def _create_each(
        self,
        series: Sequence[str],
        aliases: Sequence[str] | None,
        options: Sequence[Mapping[str, str]] | None,
        request: structs.TSCreateMultiTimeseriesReq | structs.TSCreateAlignedTimeseriesReq,
        session: Session,
        shared: dict[str, str] | None = None,
    ) -> structs.TSStatus:
        data_types, encodings, compressors = request.dataTypes, request.encodings, request.compressors
        nothing = [None] * len(series)
        lists = (aliases or nothing, request.tagsList or nothing, request.attributesList or nothing)
        if any(len(each) != len(series) for each in lists):
            raise MalformedInput(f"{len(series)} series need as many aliases, tags and attributes, or none")
        labels = [_labels(*each) | (shared or {}) for each in zip(*lists, strict=True)]
        if not len(series) == len(data_types) == len(encodings) == len(compressors) == len(labels):
            raise MalformedInput(
                f"{len(series)} series, {len(data_types)} types, {len(encodings)} encodings, {len(compressors)} "
                f"compressors, {len(labels)} labels: there must be one of each for each series"
            )
        outcomes: list[Outcome] = []
        warnings: list[str] = []
        # The options only cause warnings, so a list of another length is no reason to refuse the series.
        padded = [*(options or ()), *nothing][: len(series)]
        for each in zip(series, data_types, encodings, compressors, labels, padded, strict=True):
            change = self._statements.change(session)
            try:
                await change.carry_out(_creation(*each))
                outcomes.append(None)
            except RequestError as error:
                outcomes.append(error.detached())
            warnings += change.warnings
        return self.statuses.of_parts(outcomes) if any(outcomes) else self._success_with(warnings)

    def refuse_template(self, request: structs.TSTemplateReq, session: Session) -> structs.TSStatus:
        """Refuse a call about schema templates."""
        raise Unsupported(NO_TEMPLATES)

    async def delete_data(self, request: structs.TSDeleteDataReq, session: Session) -> structs.TSStatus:
        """Delete points in a range of time, both ends included. Patterns without a match are ignored."""
        statement = sql.DeleteData(stored(request.paths), request.startTime, request.endTime)
        return await self._carry_out(statement, session)

    # -- statements --------------------------------------------------------------------------------------------------

    async def execute(self, request: structs.TSExecuteStatementReq, session: Session) -> _Executed:
        """Execute any SQL statement. For a query, the response has the first page of rows."""
        statement = self._statements.parsed(request.statement, session)
        await self._statements.admit(statement, session)
        if statement.is_query:
            return await self._query(statement, request.statement, request, session)
        return structs.TSExecuteStatementResp(status=await self._carry_out(statement, session, request.statement))

    async def execute_batch(self, request: structs.TSExecuteBatchStatementReq, session: Session) -> structs.TSStatus:
        """Run all statements in order, even if some fail."""
        outcomes, warnings = await self._statements.batch(request.statements, session)
        if any(outcomes):
            raise PartsRefused(outcomes, self.statuses.of_parts(outcomes))
        return self._success_with(warnings)

    async def query_raw_data(self, request: structs.TSRawDataQueryReq, session: Session) -> _Executed:
        """The points of some series, from `startTime` up to `endTime`, which is excluded."""
        query = Query((), (ROOT,), _between(request.startTime, request.endTime))
        return await self._query_series(query, request.paths, request, session)

    async def query_last_data(self, request: structs.TSLastDataQueryReq, session: Session) -> _Executed:
        """The newest points of some series, unless they are older than `time`."""
        query = replace(_LAST, where=_between(request.time, None))
        return await self._query_series(query, request.paths, request, session)

    async def query_last_data_of_device(
        self, request: structs.TSFastLastDataQueryForOneDeviceReq, session: Session
    ) -> _Executed:
        """The newest points of some measurements of a device."""
        series = [f"{request.deviceId}.{measurement}" for measurement in request.sensors]
        return await self._query_series(_LAST, series, request, session)

    async def query_last_data_below(
        self, request: structs.TSFastLastDataQueryForOnePrefixPathReq, session: Session
    ) -> _Executed:
        """The newest points of all series below a path, which is given as its nodes."""
        return await self._query_series(_LAST, [".".join([*request.prefixes, "**"])], request, session)

    async def query_aggregations(self, request: structs.TSAggregationQueryReq, session: Session) -> _Executed:
        """Aggregate some series, over a range of time or over its windows."""
        if len(request.paths) != len(request.aggregations):
            raise MalformedInput(f"{len(request.paths)} paths and {len(request.aggregations)} aggregations")
        functions = [_function(number) for number in request.aggregations]
        start, end, interval = request.startTime, request.endTime, request.interval
        query = Query((), (ROOT,), _between(start, end))
        if interval and start is not None and end is not None:
            unit, step = CalendarDuration(0, interval), CalendarDuration(0, request.slidingStep or interval)
            query = Query((), (ROOT,), None, TimeGroups(start, end, unit, step))
        return await self._query_series(query, request.paths, request, session, functions)

    async def _query_series(
        self, query: Query, paths: Sequence[str], request: Any, session: Session, functions: Sequence[str] = ()
    ) -> _Executed:
        """Run `query` with the series at these paths as its SELECT items, each with its function if any.

        Missing series get no column, and neither do series that the user may not see.
        """
        patterns, context = stored(paths), self._statements.new_context(session)
        found = await CatalogReader(self._node, context).named(patterns)
        sees = Permissions(self._node, session).visible()
        items: list[Item] = []
        for pattern, function in zip_longest(patterns, functions):
            for series in filter(sees, [each.path for each in found[pattern]]):
                path = Path(series[len(ROOT) + 1 :])
                items.append(Item(Call(function, (path,), written=function.upper()) if function else path))
        if not items:
            return nothing_found(self._success, context.id, as_blocks=self._as_blocks)
        # SHOW QUERIES must not list matches that the user may not see.
        text = f"SELECT {', '.join([each.removeprefix(f'{ROOT}.') for each in patterns])}"
        return await self._query(
            replace(query, items=tuple(items), slips=slips_in({}, query.where)), text, request, session
        )

    async def _query(self, statement: sql.Statement, text: str, request: Any, session: Session) -> _Executed:
        query_id, answer, pages = await self._statements.query(
            statement, text, session, request.statementId, self._page_rows(request.fetchSize), request.timeout
        )
        has_more, as_blocks = not self._end_finished(session, query_id), self._as_blocks
        return first_reply(
            self._status_of(answer), query_id, answer, pages[0], self._dialect, has_more=has_more, as_blocks=as_blocks
        )

    def _status_of(self, answer: Answer) -> structs.TSStatus:
        return self._success_with(answer.warnings) if answer.warnings else self._success

    def _page_rows(self, fetch_size: int | None) -> int:
        # Python's DB-API sends its timeout, 0, as the fetch size.
        return fetch_size if fetch_size and fetch_size > 0 else self._node.context.settings.fetch_size

    def _end_finished(self, session: Session, query_id: int) -> bool:
        # Clients that get blocks do not fetch again after the last one.
        return self._as_blocks and self._statements.queries.end_finished(session.id, query_id)

    # -- open queries ------------------------------------------------------------------------------------------------

    async def fetch_results(self, request: structs.TSFetchResultsReq, session: Session) -> structs.TSFetchResultsResp:
        """The next page of a query. A page without rows ends the query."""
        answer, pages = await self._statements.next_page(session, request.queryId, self._page_rows(request.fetchSize))
        has_more = len(pages[0]) > 0 and not self._end_finished(session, request.queryId)
        return next_reply(self._status_of(answer), answer, pages[0], has_more=has_more, as_blocks=self._as_blocks)

    def close_operation(self, request: structs.TSCloseOperationReq, session: Session) -> structs.TSStatus:
        """End a query, or all queries of a statement if no query is named. Unknown ids are ignored."""
        queries = self._statements.queries
        if request.queryId is not None:
            queries.end_query(session.id, request.queryId, "the query was closed")
        elif request.statementId is not None:
            queries.end_statement(session.id, request.statementId)
        return self._success


def _creation(
    path: str,
    data_type: int,
    encoding: int,
    compressor: int,
    labels: Mapping[str, str],
    options: Mapping[str, str] | None,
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
    return sql.CreateTimeseries(schema, sql.names_dead_band(options or ()))


def _labels(alias: str | None, tags: Mapping[str, str] | None, attributes: Mapping[str, str] | None) -> dict[str, str]:
    """Combine the alias, tags and attributes of a series into one mapping, as the series' properties store them."""
    labels = {ALIAS: alias} if alias else {}
    labels |= {TAG + key: value for key, value in (tags or {}).items()}
    return labels | {ATTRIBUTE + key: value for key, value in (attributes or {}).items()}


def _between(start: int | None, end: int | None) -> Expression | None:
    """Build the condition `start <= time < end`. A bound that is None is left out."""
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

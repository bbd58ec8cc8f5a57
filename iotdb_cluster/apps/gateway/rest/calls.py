"""The REST interface of Apache IoTDB, versions 1 and 2.

An error from the cluster has the status 200 and a `code` in the body, as in Apache IoTDB. There are two exceptions: a
refused login has the status 401, and a temporary error has 503. Clients such as EMQX keep their data after a 503, and
send it again. That could run a statement twice, so `nonQuery` keeps the status 200 if the outcome is unknown.
"""

import json
import string
from collections.abc import Callable, Generator, Iterator, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.requests import Call, ErrorResponse, HttpRefused, StreamedResponse
from iotdb_cluster.apps.gateway.rest.bodies import field_of, json_of, list_of, query_of
from iotdb_cluster.apps.gateway.rest.rows import JsonRows, kind_of
from iotdb_cluster.apps.gateway.result_formats import ARROW, CSV, TooManyRows, arrow_parts, csv_parts, json_columns
from iotdb_cluster.client.base_session import first_words
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.result import Result
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.errors import (
    DefaultPasswordRefused,
    MalformedInput,
    OutcomeUnknown,
    RequestError,
    RowsRefused,
    StatusCode,
)
from iotdb_cluster.types.messages.remedies import NO_TABLE_MODEL
from iotdb_cluster.types.paths import stored_node
from iotdb_cluster.types.write_limits import check_field_count

ROW_LIMIT = 10_000
SUCCESS = {"code": 200, "message": "SUCCESS_STATUS"}
LISTING = frozenset({"SHOW", "COUNT", "LIST"})
"""The first words of the SQL statements whose result columns are not series."""

CODES = {
    StatusCode.SQL_PARSE_ERROR: 700,
    StatusCode.METADATA_ERROR: 701,
    StatusCode.WRONG_LOGIN_PASSWORD_ERROR: 801,
    StatusCode.NOT_LOGIN_ERROR: 802,
    StatusCode.NO_PERMISSION_ERROR: 803,
    StatusCode.PATH_NOT_EXIST_ERROR: 508,
    StatusCode.PATH_ALREADY_EXIST_ERROR: 503,
    StatusCode.STORAGE_GROUP_ERROR: 500,
    StatusCode.OUT_OF_TTL_ERROR: 607,
    StatusCode.READ_ONLY_SYSTEM_ERROR: 600,
    StatusCode.DISK_SPACE_INSUFFICIENT_ERROR: 606,
    StatusCode.INTERNAL_SERVER_ERROR: 305,
    StatusCode.EXECUTE_STATEMENT_ERROR: 301,
    StatusCode.UNSUPPORTED_OPERATION: 300,
    StatusCode.TIME_OUT: 720,
    StatusCode.PATH_ILLEGAL: 509,
    StatusCode.PARTITION_NOT_READY: 606,
    StatusCode.NO_LEADER: 606,
    StatusCode.NODE_READ_ONLY: 606,
}
"""For each status code of IoTDB 0.10, the number that IoTDB has used since 1.0."""
INIT_AUTH_ERROR = 800
TOO_MANY_ROWS = 708

_WARNING_MAX_BYTES = 2_000
"""The maximum length of the header `Sql-Warning`. A proxy may refuse a response whose headers exceed 4 kB."""
_PLAIN_IN_HEADER = string.punctuation.replace("%", " ")


def answer_error(error: HttpRefused | RequestError) -> Response:
    """Return an error response in the format of IoTDB's REST interface."""
    if isinstance(error, HttpRefused):
        code = INIT_AUTH_ERROR if error.status == HTTPStatus.UNAUTHORIZED else error.status
        return ErrorResponse({"code": code, "message": error.message}, error.status)
    code = TOO_MANY_ROWS if isinstance(error, TooManyRows) else CODES.get(error.code, int(error.code))
    status, message = HTTPStatus.OK, error.message
    if error.code == StatusCode.WRONG_LOGIN_PASSWORD_ERROR:
        # EMQX looks for IoTDB's name of this error.
        status, message = HTTPStatus.UNAUTHORIZED, f"WRONG_LOGIN_PASSWORD: {message}"
    elif is_transient(error):
        status = HTTPStatus.SERVICE_UNAVAILABLE
    return ErrorResponse({"code": code, "message": message}, status)


def answer_write_error(error: HttpRefused | RequestError) -> Response:
    """Like `answer_error`, but a writer with the default password gets the status 503, so that it keeps its rows."""
    if isinstance(error, DefaultPasswordRefused):
        return ErrorResponse({"code": CODES[error.code], "message": error.message}, HTTPStatus.SERVICE_UNAVAILABLE)
    return answer_error(error)


def refuse_table_model(call: Call) -> Response:
    """Refuse the routes below `/rest/table`, because IoTDB's table model is not supported.

    The status is not 200, so that no collector assumes that its rows were written.
    """
    raise HttpRefused(HTTPStatus.NOT_FOUND, NO_TABLE_MODEL)


class Rest:
    """The handlers for version 1 or 2 of the REST interface."""

    def __init__(self, version: int) -> None:
        self._version = version

    def _key(self, name: str) -> str:
        """Return the name of a JSON field in this version. For example, `row_limit` is `rowLimit` in version 1."""
        if self._version == 2:
            return name
        first, *others = name.split("_")
        return "deviceId" if name == "device" else first + "".join(map(str.capitalize, others))

    def query(self, call: Call) -> Response:
        """Handle POST `query`. The result is JSON, unless the header `Accept` asks for CSV or Arrow."""
        body = query_of(call)
        row_limit = field_of(body, self._key("row_limit"), int, ROW_LIMIT)
        return self._answer(call, field_of(body, "sql", str), row_limit if row_limit > 0 else ROW_LIMIT)

    def last(self, call: Call) -> Response:
        """Handle POST `fastLastQuery`, which returns the newest point of each series below a path."""
        names = list_of(query_of(call), self._key("prefix_paths"), str)
        return self._answer(call, f"SELECT LAST ** FROM {'.'.join(names)}", ROW_LIMIT)

    def change(self, call: Call) -> Response:
        """Handle POST `nonQuery`, which runs any statement and returns no rows."""
        sql = field_of(query_of(call), "sql", str)
        with call.session(for_user_sql=True) as session:
            try:
                result = session.execute(sql)
            except OutcomeUnknown as error:
                # Clients repeat a request after a 503. An INSERT without a time would then write a second row.
                return ErrorResponse({"code": CODES[error.code], "message": error.message})
            if result is not None:
                result.close()
            return JSONResponse({**SUCCESS, "message": session.warning} if session.warning else SUCCESS)

    def insert_tablet(self, call: Call) -> Response:
        """Handle POST `insertTablet`, which writes rows of one device, given by column.

        An invalid tablet is refused as a whole.
        """
        with call.session_for_rows() as session, call.converting():
            _insert(session, self._tablet_rows(session, json_of(call)))
        return JSONResponse(SUCCESS)

    def _tablet_rows(self, session: InternalSession, body: Mapping[str, Any]) -> MixedRows:
        device, names = field_of(body, self._key("device"), str), field_of(body, "measurements", list)
        check_field_count(len(names))
        names, kinds = list_of(body, "measurements", str), list_of(body, self._key("data_types"), str)
        times, columns = list_of(body, "timestamps", int), list_of(body, "values", list)
        if not len(names) == len(kinds) == len(columns):
            raise MalformedInput(f"{len(names)} measurements, {len(kinds)} types and {len(columns)} columns")
        if not names or len(set(map(stored_node, names))) < len(names):
            raise MalformedInput("a tablet has at least one measurement, and each of them once")
        for name, kind, column in zip(names, kinds, columns, strict=True):
            kind_of(name, kind)
            if len(column) != len(times):
                raise MalformedInput(f"{name} has {len(column)} values for {len(times)} timestamps")
        return self._no_rows(session, body).of_tablet(device, times, names, kinds, columns)

    def insert_records(self, call: Call) -> Response:
        """Handle POST `insertRecords`, which writes rows of many devices. A refused row does not stop the others.

        But if the lists of a row differ in length, or its names or types are not strings, nothing is written.

        Rows without a value are left out. EMQX sends them for messages that lack all fields of its template.
        """
        with call.session_for_rows() as session, call.converting():
            body = json_of(call)
            rows, refusals = self._no_rows(session, body), []
            for device, time, names, kinds, values in self._records(body):
                if not len(names) == len(kinds) == len(values):
                    counts = f"{len(names)} measurements, {len(kinds)} types, {len(values)} values"
                    raise MalformedInput(f"{device}: {counts}")
                if {*map(type, names), *map(type, kinds)} - {str}:
                    raise MalformedInput(f"{device}: the names and types of measurements are strings")
                try:
                    rows.add(device, time, names, kinds, values)
                except RequestError as error:
                    refusals.append(error.detached())
            if not rows and not refusals:
                raise MalformedInput("no record has a value")
            if rows:
                _insert(session, rows.rows())
            if refusals:
                text = f"{len(refusals)} records can't be written, all others were: {refusals[0].message}"
                raise RequestError(text, code=refusals[0].code)
        return JSONResponse(SUCCESS)

    def _no_rows(self, session: InternalSession, body: Mapping[str, Any]) -> JsonRows:
        precision = None if session.nodes_check_time_units else session.precision
        return JsonRows(precision, is_aligned=body.get(self._key("is_aligned")) in (True, "true"))

    def _records(self, body: Mapping[str, Any]) -> Iterator[tuple[Any, ...]]:
        lists = ("measurements_list", "data_types_list", "values_list")
        parts = [list_of(body, "devices", str), list_of(body, "timestamps", int)]
        parts += [list_of(body, self._key(name), list) for name in lists]
        if len({len(part) for part in parts}) > 1:
            lengths = ", ".join(map(str, map(len, parts)))
            raise MalformedInput(f"devices, timestamps and lists differ in length: {lengths}")
        return zip(*parts, strict=True)

    def _answer(self, call: Call, sql: str, row_limit: int) -> Response:
        accept = call.request.headers.get("accept", "")
        guard = call.parameter("guard").lower() in ("true", "1")
        for media_type, write in ((CSV, partial(csv_parts, guard=guard)), (ARROW, arrow_parts)):
            if media_type in accept:
                return _streamed(call, sql, write, media_type)
        with call.session(for_user_sql=True) as session, session.query(sql) as result:
            data_set = self.data_set(result, sql, row_limit)
            return Response(data_set, headers=_warning_header(session), media_type="application/json")

    def data_set(self, result: Result, sql: str, row_limit: int) -> str:
        """Return a query result as JSON in IoTDB's format.

        The names of the columns are in `column_names` for SHOW, COUNT and LIST, and otherwise in `expressions`.
        """
        times, values = json_columns(result, row_limit)
        is_listing = first_words(sql)[0] in LISTING
        names = json.dumps(result.columns, ensure_ascii=False)
        parts = {
            "expressions": "null" if is_listing else names,
            self._key("column_names"): names if is_listing else "null",
            "timestamps": times if result.has_time else "null",
            "values": values,
        }
        if self._version == 2:
            parts["data_types"] = "null" if is_listing else json.dumps(result.type_names)
        return "{" + ",".join(f'"{name}":{text}' for name, text in parts.items()) + "}"


def _insert(session: InternalSession, rows: MixedRows) -> None:
    try:
        session.insert_columns(rows)
    except RowsRefused as error:
        # If any row can be written later, answer with its error. Then the client sends all rows again.
        raise next(filter(is_transient, error.errors.values()), error) from error


def _streamed(call: Call, sql: str, write: Callable[[Result], Iterator[bytes]], media_type: str) -> Response:
    """Run a query, and return a response that streams its result.

    The headers are sent before the later pages are read, so they carry only the warning of the first page.
    """
    headers: dict[str, str] = {}

    def parts() -> Generator[bytes]:
        with call.session(for_user_sql=True) as session, session.query(sql) as result:
            headers.update(_warning_header(session))
            yield from write(result)

    response = StreamedResponse(call.gateway, parts(), media_type)
    response.headers.update(headers)
    return response


def _warning_header(session: InternalSession) -> dict[str, str]:
    """Return the header `Sql-Warning` with the session's warning, if there is one.

    The warning cannot go into the body, because clients that are generated from OpenAPI may refuse an unknown key.
    """
    if not session.warning:
        return {}
    encoded = quote(session.warning, _PLAIN_IN_HEADER, errors="replace")
    if len(encoded) > _WARNING_MAX_BYTES:
        encoded = encoded[:_WARNING_MAX_BYTES].rpartition(" ")[0] + " ..."
    return {"Sql-Warning": encoded.strip()}

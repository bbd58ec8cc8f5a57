"""Serves standard SQL over HTTP by forwarding each statement to the PostgreSQL port, with the request's login."""

import json
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from itertools import chain, islice
from typing import Any

import anyio.from_thread
import pyarrow as pa
import pyarrow.compute as pc
from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.console.downloads import spreadsheet_csv
from iotdb_cluster.apps.gateway.console.statements import exact_number
from iotdb_cluster.apps.gateway.requests import Call, ErrorResponse, HttpRefused, StreamedResponse
from iotdb_cluster.apps.gateway.rest.bodies import field_of, json_of
from iotdb_cluster.apps.gateway.result_formats import ARROW, CSV, JSON_MAX_BYTES, TooManyRows, json_items, json_list
from iotdb_cluster.apps.import_export.csv_output import csv_of, written_parts
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.rows import text_cells
from iotdb_cluster.client.connections.cluster_secrets import tls_for
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.encoding.pages import plain_floats
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.machine_zones import machine_zone
from iotdb_cluster.protocol.postgres.arrow_client import ArrowClient
from iotdb_cluster.protocol.postgres.pg_types import pg_type_of
from iotdb_cluster.types.dates.posix_zones import posix_name
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.dialect import REMOTE_CLIENT
from iotdb_cluster.types.processes.gateway_proof import forwarded_for
from iotdb_cluster.types.processes.sql_process import ALL_DATABASES, BROWSER_OPTION

ROW_LIMIT = 10_000
PARAMETERS_MAX_COUNT = 65_535
_PART_MAX_BYTES = 1 << 20
"""The bytes of a result, in Arrow's format, that are converted to JSON at once. The JSON may be much larger."""
_OR_STREAM = f"or send the header Accept with {CSV} or {ARROW}, which have no limit"

_COLUMNS = """
    SELECT table_schema, table_name, column_name, data_type FROM information_schema.columns
    ORDER BY table_schema, table_name, ordinal_position
"""

_STATUSES = {
    SqlState.INVALID_PASSWORD: HTTPStatus.UNAUTHORIZED,
    SqlState.INVALID_AUTHORIZATION_SPECIFICATION: HTTPStatus.FORBIDDEN,
    SqlState.INSUFFICIENT_PRIVILEGE: HTTPStatus.FORBIDDEN,
    SqlState.CONNECTION_FAILURE: HTTPStatus.SERVICE_UNAVAILABLE,
    SqlState.CANNOT_CONNECT_NOW: HTTPStatus.SERVICE_UNAVAILABLE,
    SqlState.INSUFFICIENT_RESOURCES: HTTPStatus.SERVICE_UNAVAILABLE,
    SqlState.TOO_MANY_CONNECTIONS: HTTPStatus.SERVICE_UNAVAILABLE,
    SqlState.INTERNAL_ERROR: HTTPStatus.INTERNAL_SERVER_ERROR,
}
"""The HTTP status for each SQLSTATE. All other errors count as faults of the request, and get the status 400."""

Batches = Iterator[pa.RecordBatch]
Writer = Callable[[pa.Schema, Batches], Iterator[bytes]]


class _PortError(RequestError):
    """An error from the PostgreSQL port, wrapped so that the gateway handles it like any other `RequestError`."""

    def __init__(self, error: PgError) -> None:
        super().__init__(error.message)
        self.state = error.state


def answer_error(error: HttpRefused | RequestError) -> Response:
    """Return an error response with `sqlstate` and `message`.

    `sqlstate` is null if the gateway itself has refused the request.
    """
    if isinstance(error, HttpRefused):
        return ErrorResponse({"sqlstate": None, "message": error.message}, error.status)
    if isinstance(error, _PortError):
        status = _STATUSES.get(error.state, HTTPStatus.BAD_REQUEST)
        return ErrorResponse({"sqlstate": error.state, "message": error.message}, status)
    status = HTTPStatus.SERVICE_UNAVAILABLE if is_transient(error) else HTTPStatus.BAD_REQUEST
    return ErrorResponse({"sqlstate": None, "message": error.message}, status)


def query(call: Call) -> Response:
    """Handle POST `/api/standard_sql`. The result is JSON, unless the header `Accept` asks for CSV or Arrow."""
    accept = call.request.headers.get("accept", "")
    if CSV in accept:
        write = partial(_csv_parts, time_zone=_time_zone(call), guard=call.parameter("guard").lower() in ("true", "1"))
        return StreamedResponse(call.gateway, _streamed(call, write), CSV)
    if ARROW in accept:
        return StreamedResponse(call.gateway, _streamed(call, _arrow_parts), ARROW)
    with _connected(call) as client:
        body = json_of(call)
        limit = field_of(body, "row_limit", int, 0)
        schema, batches = _started(client, body)
        return _json_result(schema, batches, limit if limit > 0 else None, _time_zone(call), client.warnings)


def download(call: Call) -> Response:
    """Handle POST `/api/standard_sql/download`, which returns the whole result as a download of the console."""
    return StreamedResponse(call.gateway, _streamed(call, partial(_download_parts, time_zone=_time_zone(call))), CSV)


def tables(call: Call) -> Response:
    """Handle GET `/api/standard_sql/tables`, which lists the tables that the user may see, with their columns."""
    columns: dict[tuple[str, str], list[dict[str, str]]] = {}
    with _connected(call) as client:
        _, batches = client.query(_COLUMNS)
        for batch in batches:
            for schema, table, name, kind in zip(*batch.to_pydict().values(), strict=True):
                columns.setdefault((schema, table), []).append({"name": name, "type": kind})
    listed = [{"schema": schema, "name": name, "columns": found} for (schema, name), found in columns.items()]
    return JSONResponse({"tables": listed})


def _time_zone(call: Call) -> str:
    """Return the request's time zone in the notation of PostgreSQL, which counts offsets to the west."""
    zone = call.account.time_zone or call.gateway.settings.time_zone or machine_zone().zone_id
    return posix_name(normalised(zone))


@contextmanager
def _connected(call: Call) -> Iterator[ArrowClient]:
    """Provide a logged-in client of the PostgreSQL port.

    The login comes before the body is decompressed, so a wrong password causes no other work.
    """
    settings, account = call.gateway.settings, call.account
    if settings.pg_address is None:
        text = "this gateway has no PostgreSQL port to ask: check pg_port of its node, or pass --pg-address"
        raise HttpRefused(HTTPStatus.NOT_IMPLEMENTED, text)
    options = {"database": call.parameter("database", ALL_DATABASES), "timezone": _time_zone(call)}
    if account.is_remote:
        options[REMOTE_CLIENT] = "true"
    if call.browser is not None:
        options[BROWSER_OPTION] = "true"
    tls = tls_for(settings.nodes[0])
    if settings.key:
        # The port is that of the gateway's own node. It may listen on loopback, which the certificate does not name.
        tls = tls and replace(tls, host=settings.nodes[0][0])
        options |= forwarded_for(call.client, settings.key)
    try:
        with ArrowClient(settings.pg_address, partial(anyio.from_thread.run, call.request.is_disconnected)) as client:
            client.log_in(account.user, account.password, options, tls)
            yield client
    except PgError as error:
        raise _PortError(error) from error


def _started(client: ArrowClient, body: Mapping[str, Any]) -> tuple[pa.Schema, Batches]:
    parameters = field_of(body, "parameters", list, [])
    if len(parameters) > PARAMETERS_MAX_COUNT or any(isinstance(value, list | dict) for value in parameters):
        raise MalformedInput(f"parameters are at most {PARAMETERS_MAX_COUNT} strings, numbers, booleans or nulls")
    return client.query(field_of(body, "sql", str), parameters)


def _streamed(call: Call, write: Writer) -> Generator[bytes]:
    with _connected(call) as client:
        schema, batches = _started(client, json_of(call))
        # Most errors occur before the first batch. The status can still tell them then.
        first = list(islice(batches, 1))
        yield from write(schema, chain(first, batches))


def _arrow_parts(schema: pa.Schema, batches: Batches) -> Iterator[bytes]:
    return written_parts(pa.ipc.new_stream, schema, (pa.Table.from_batches([batch]) for batch in batches))


def _csv_parts(schema: pa.Schema, batches: Batches, *, time_zone: str, guard: bool) -> Iterator[bytes]:
    return csv_of(*_shown_tables(schema, batches, time_zone), guard=guard)


def _download_parts(schema: pa.Schema, batches: Batches, *, time_zone: str) -> Iterator[bytes]:
    places = [place for place, kind in enumerate(schema.types) if pa.types.is_timestamp(kind) and kind.tz]
    return spreadsheet_csv(*_shown_tables(schema, batches, time_zone), places)


def _shown_tables(schema: pa.Schema, batches: Batches, time_zone: str) -> tuple[pa.Schema, Iterator[pa.Table]]:
    """Convert a result for CSV. Numbers and booleans stay as they are, and other values get PostgreSQL's text form."""
    shown = pa.schema([field if _is_plain(field.type) else field.with_type(pa.string()) for field in schema])

    def shown_table(batch: pa.RecordBatch) -> pa.Table:
        columns = [column if _is_plain(column.type) else _texts(column, time_zone) for column in batch.columns]
        return pa.table(columns, schema=shown)

    return shown, map(shown_table, batches)


def _json_result(
    schema: pa.Schema, batches: Batches, limit: int | None, time_zone: str, warnings: list[str]
) -> Response:
    """Return a JSON response with the result by column.

    Only the request's own `limit` cuts the result, and the key `is_cut` then tells whether it has more rows. Raises
    `TooManyRows` for more than `JSON_MAX_BYTES` of values, and without a `limit` for more than `ROW_LIMIT` rows.
    """
    columns: list[list[str]] = [[] for _ in schema]
    rows_left, bytes_left = limit or ROW_LIMIT, JSON_MAX_BYTES
    is_cut = False
    for batch in batches:
        taken_count = 0
        for row_count, texts, size in _json_parts(batch.slice(0, min(rows_left, len(batch))), time_zone, bytes_left):
            for parts, text in zip(columns, texts, strict=True):
                parts.append(text)
            taken_count += row_count
            bytes_left -= size
        if taken_count < min(rows_left, len(batch)):
            raise TooManyRows(f"the result has more than {JSON_MAX_BYTES} bytes of JSON: select less, {_OR_STREAM}")
        rows_left -= taken_count
        if is_cut := taken_count < len(batch):
            break
    if is_cut and limit is None:
        raise TooManyRows(f"the result has more than {ROW_LIMIT} rows: use LIMIT, GROUP BY or row_limit, {_OR_STREAM}")
    names, types = json_items(schema.names), json_items([pg_type_of(field.type).sql_name for field in schema])
    values = json_list(list(map(json_list, columns)))
    notes = f',"warnings":[{json_items(warnings)}]' if warnings else ""
    text = f'{{"names":[{names}],"types":[{types}],"columns":{values},"is_cut":{json.dumps(is_cut)}{notes}}}'
    return Response(text, media_type="application/json")


def _json_parts(batch: pa.RecordBatch, time_zone: str, max_bytes: int) -> Iterator[tuple[int, list[str], int]]:
    """Convert the first rows that fit into `max_bytes` to JSON, and yield them in parts.

    Each part is a tuple of its number of rows, its columns, and its size. The size is known only after the conversion:
    a boolean takes one bit in Arrow, but six bytes in JSON.
    """
    pending = [batch] if len(batch) else []
    while pending:
        part = pending.pop()
        if len(part) == 1 or part.nbytes <= _PART_MAX_BYTES:
            texts = [json_items(_json_values(column, time_zone)) for column in part.columns]
            if (size := sum(len(text.encode()) + len(",") for text in texts)) <= max_bytes:
                max_bytes -= size
                yield len(part), texts, size
                continue
        if len(part) == 1:
            return
        pending += [part.slice(len(part) // 2), part.slice(0, len(part) // 2)]


def _json_values(column: pa.Array, time_zone: str) -> list[Any]:
    if _is_plain(column.type):
        return [exact_number(value) for value in plain_floats(column).to_pylist()]
    values: list[Any] = _texts(column, time_zone).to_pylist()
    return values


def _is_plain(kind: pa.DataType) -> bool:
    return bool(pa.types.is_boolean(kind) or pa.types.is_integer(kind) or pa.types.is_floating(kind))


def _texts(column: pa.Array, time_zone: str) -> pa.Array:
    """Convert a column to strings. Timestamps are in ISO 8601, which JavaScript and `iotdb-cluster import` can read."""
    texts = text_cells(column, time_zone).cast(pa.string())
    if not pa.types.is_timestamp(column.type):
        return texts
    return pc.replace_substring_regex(pc.replace_substring(texts, " ", "T"), r"([+-]\d\d)$", r"\1:00")

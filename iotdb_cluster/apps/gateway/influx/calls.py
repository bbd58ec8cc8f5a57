"""The calls of InfluxDB's clients, and of collectors that send its line protocol.

A collector drops a batch after a 4xx answer, and sends it again after a 5xx answer. So the gateway answers 400 only for
lines that can never be written, and 503 for errors that may pass.
"""

import re
from http import HTTPStatus

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.influx.influxql import InfluxQL
from iotdb_cluster.apps.gateway.requests import Call, ErrorResponse, HttpRefused
from iotdb_cluster.apps.line_protocol.parser import PRECISIONS
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.errors import RequestError, StatusCode

VERSION_HEADERS = {"X-Influxdb-Version": "1.8.10", "X-Influxdb-Build": "OSS"}
"""Clients choose their calls by this version."""
NO_DATABASE = "metrics"
"""The database of lines whose request names none. Clients of QuestDB do not send a name."""
RETRY_AFTER_S = 2
SHOWN_LINES = 10
"""An error names at most so many refused lines with their reasons, and counts all."""
LINES_MAX_COUNT = 200_000
"""A body may have millions of short lines, which take gigabytes and minutes. Collectors send some thousands."""

_UNPRINTABLE = re.compile("[^ -~]")
_CODES = {
    400: "invalid", 401: "unauthorized", 403: "forbidden", 413: "request too large", 415: "unsupported media type",
    503: "unavailable",
}  # fmt: skip
"""How InfluxDB 2 names each status."""


def answer_error(error: HttpRefused | RequestError, lines: object = None) -> Response:
    """An error in a form that clients of InfluxDB 1, 2 and 3 read. Only the last want a list of refused `lines`."""
    headers = dict(VERSION_HEADERS)
    if isinstance(error, HttpRefused):
        status = error.status
    elif is_transient(error):
        status = HTTPStatus.SERVICE_UNAVAILABLE
        headers["Retry-After"] = str(RETRY_AFTER_S)
    elif error.code == StatusCode.WRONG_LOGIN_PASSWORD_ERROR:
        status = HTTPStatus.UNAUTHORIZED
    elif error.code == StatusCode.NO_PERMISSION_ERROR:
        status = HTTPStatus.FORBIDDEN
    else:
        status = HTTPStatus.BAD_REQUEST
    # A header has printable characters only. A line that ends with CR LF would break the answer.
    headers["X-Influxdb-Error"] = _UNPRINTABLE.sub("?", error.message[:500])
    body = {"error": error.message, "code": _CODES.get(status, "internal error"), "message": error.message}
    return ErrorResponse({**body, "data": lines} if lines else body, status, headers)


def ping(call: Call) -> Response:
    """GET or HEAD `/ping`. EMQX sends no User-Agent and needs the JSON of IoTDB. InfluxDB's clients need a 204.

    Its client for Arduino sends `verbose=true` and needs a 200.
    """
    if call.parameter("verbose") not in ("", "0", "false"):
        return JSONResponse({"version": VERSION_HEADERS["X-Influxdb-Version"]}, headers=VERSION_HEADERS)
    headers = call.request.headers
    if "user-agent" not in headers or "application/json" in headers.get("accept", ""):
        return JSONResponse({"code": 200, "message": "SUCCESS_STATUS"}, headers=VERSION_HEADERS)
    return Response(status_code=HTTPStatus.NO_CONTENT, headers=VERSION_HEADERS)


def settings(call: Call) -> Response:
    """GET `/settings`: the versions of line protocol that clients of QuestDB may send."""
    return JSONResponse({"config": {"line.proto.support.versions": [1]}})


def refuse_flux(call: Call) -> Response:
    """POST `/api/v2/query`."""
    raise HttpRefused(
        HTTPStatus.BAD_REQUEST,
        "this server takes InfluxDB's writes, but has no Flux: query it in SQL, with a client of PostgreSQL "
        "(docs/standard-sql.md) or with POST /rest/v2/query",
    )


class Collectors:
    """Writes by line protocol, and the InfluxQL statements that clients send before their first write."""

    def __init__(self) -> None:
        self._writer = LineWriter()

    def write_v1(self, call: Call) -> Response:
        """POST `/write?db=D&rp=POLICY&precision=ns`."""
        return self._write(call, call.parameter("db"), call.parameter("rp"))

    def write_v2(self, call: Call) -> Response:
        """POST `/api/v2/write?bucket=B&precision=ns`. A bucket is `D` or `D/POLICY`, as in InfluxDB 1.8."""
        return self._write(call, *call.parameter("bucket").partition("/")[::2])

    def write_v3(self, call: Call) -> Response:
        """POST `/api/v3/write_lp?db=D&precision=auto`. `no_sync` and `accept_partial` change nothing."""
        return self._write(call, *call.parameter("db").partition("/")[::2], default_precision="auto", lists_lines=True)

    def _write(
        self, call: Call, database: str, policy: str, *, default_precision: str = "ns", lists_lines: bool = False
    ) -> Response:
        precision = call.parameter("precision") or default_precision
        if precision not in PRECISIONS:
            raise HttpRefused(HTTPStatus.BAD_REQUEST, f"precision is one of {', '.join(PRECISIONS)}, not {precision!r}")
        with call.session_for_rows() as session:
            if call.body.count(b"\n") > LINES_MAX_COUNT:
                text = f"a request has at most {LINES_MAX_COUNT} lines: send smaller batches"
                raise HttpRefused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, text)
            outcome = self._writer.write(session, database or NO_DATABASE, call.body, precision, policy)
            refused = outcome.refused
            first = sorted(refused)[:SHOWN_LINES]
            if refused:
                session.report_refusal([f"line {number}: {refused[number]}" for number in first], outcome.code)
        if not refused:
            return Response(status_code=HTTPStatus.NO_CONTENT, headers=VERSION_HEADERS)
        # Collectors look for the words `partial write` and `dropped=`.
        shown = "; ".join(f"line {number}: {refused[number]}" for number in first)
        more = f"; and {len(refused) - SHOWN_LINES} more" if len(refused) > SHOWN_LINES else ""
        error = HttpRefused(HTTPStatus.BAD_REQUEST, f"partial write: {shown}{more} dropped={len(refused)}")
        lines = [{"line_number": number, "error_message": refused[number]} for number in first]
        return answer_error(error, lines if lists_lines else None)

    def query(self, call: Call) -> Response:
        """GET or POST `/query`: the statements in `q`, of the URL or of a form."""
        # InfluxDB's clients change things with GET. A browser may add the login that a proxy has asked its user for.
        call.refuse_unknown_sender("InfluxQL")
        with call.session() as session:
            text = call.parameter("q") or call.form.get("q", "")
            results = InfluxQL(session, call.parameter("db"), self._writer.paths).results(text)
        return JSONResponse({"results": results}, headers=VERSION_HEADERS)

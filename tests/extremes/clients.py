"""Plain clients for each entrance of a node, which send one request and tell how it has ended.

They read results as bytes and throw them away, so that a long result costs the client little.
"""

import base64
import http.client
import json
import re
import select
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from thriftpy2.rpc import make_client
from thriftpy2.thrift import TApplicationException, TException

from iotdb_cluster.apps.gateway.requests import INCOMPLETE
from iotdb_cluster.errors import OVERLOADED
from tests.nodes.current_client import IDL, CurrentSession, open_session
from tests.nodes.rig import PROTOCOLS, RPC, LoggedIn

LOOPBACK = "127.0.0.1"
TIMEOUT_S = 240
RESULT_MAX_BYTES = 200 << 20
"""A client closes a result once it has read this much. By then, the node has computed several batches."""
FETCH_ROWS = 100_000
_TAIL_BYTES = 1 << 16
_LOGIN = {"Authorization": "Basic " + base64.b64encode(b"root:root").decode()}
_BUG = re.compile(
    r"INTERNAL_SERVER_ERROR|unexpected \w+(Error|Exception)|Traceback|MemoryError|Thrift frame|node stops"
)
"""Matches the messages that tell a user nothing about the request."""
_POSTPONING_CODES = {701, 702}
"""The codes of IoTDB 0.10 for a timeout, and for a node that cannot serve the call now."""
_TIMEOUT_CODES = {712, 720}
"""The codes for a timeout in the current interface, and in REST."""


class Ending(Enum):
    FINISHED = "finished"
    REFUSED = "refused"
    POSTPONED = "postponed"
    """The node was busy or took too long, and has told the client to try again."""
    FAILED = "failed"
    """There was no response, or one that shows a bug."""


class Outcome(NamedTuple):
    ending: Ending
    message: str = ""


FINISHED = Outcome(Ending.FINISHED)


def run_program(arguments: Sequence[str], module: str = "iotdb_cluster.cli.main") -> tuple[int, str]:
    """Run `iotdb-cluster` or another module in a new process. Returns its exit status and its standard error."""
    command = [sys.executable, "-m", module, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    return done.returncode, done.stderr


@dataclass(frozen=True)
class Target:
    """The ports of a node on loopback, and a directory for the files that commands read."""

    client_port: int
    http_port: int
    pg_port: int
    directory: Path
    run_command: Callable[[Sequence[str]], tuple[int, str]] = run_program

    @property
    def address(self) -> str:
        return f"{LOOPBACK}:{self.client_port}"


Request = Callable[[Target], Outcome]


def outcome_of(request: Request, target: Target) -> Outcome:
    """Send a request. A connection that breaks or stays silent is a failure."""
    try:
        return request(target)
    except TApplicationException as error:
        # This is how Thrift refuses a message that is too large to be read or sent.
        return refusal(error.message)
    except (OSError, TException, http.client.HTTPException, subprocess.TimeoutExpired) as error:
        return Outcome(Ending.FAILED, repr(error))


def refusal(message: str | None, *, may_pass: bool = False) -> Outcome:
    if not message or _BUG.search(message):
        return Outcome(Ending.FAILED, message or "an error without a message")
    return Outcome(Ending.POSTPONED if may_pass or OVERLOADED in message else Ending.REFUSED, message)


# ---- Thrift


def _thrift_client(service: Any, target: Target) -> Any:
    protocol, transport = PROTOCOLS["compiled"]
    return make_client(
        service, LOOPBACK, target.client_port, proto_factory=protocol, trans_factory=transport, timeout=TIMEOUT_S * 1000
    )


@contextmanager
def current_session(target: Target) -> Iterator[CurrentSession]:
    with closing(_thrift_client(IDL.IClientRPCService, target)) as client:
        yield CurrentSession(client, open_session(client, zoneId="UTC").sessionId)


def _current_outcome(status: Any) -> Outcome:
    failed = next((each for each in [*(status.subStatus or ()), status] if each.code not in (200, 400)), None)
    if failed is None:
        return FINISHED
    return refusal(failed.message or status.message, may_pass=bool(status.needRetry) or failed.code in _TIMEOUT_CODES)


def thrift_call(method: str, request: Any) -> Request:
    """A call of the current interface. Of a result, it reads only the first page."""

    def send(target: Target) -> Outcome:
        with current_session(target) as session:
            response = getattr(session.client, method)(request)
            return _current_outcome(getattr(response, "status", response))

    return send


def thrift_2020_call(method: str, **fields: Any) -> Request:
    """A write of IoTDB 0.10's interface."""
    struct = {"insertBatch": RPC.TSBatchInsertionReq, "insertRowInBatch": RPC.TSInsertInBatchReq}[method]

    def send(target: Target) -> Outcome:
        with closing(_thrift_client(RPC.TSIService, target)) as client:
            response = getattr(client, method)(struct(sessionId=LoggedIn(client).id, **fields))
        for status in response.statusList if method == "insertRowInBatch" else [response.status]:
            if (code := status.statusType.code) != 200:
                return refusal(status.statusType.message, may_pass=code in _POSTPONING_CODES)
        return FINISHED

    return send


def thrift_statement(sql: str) -> Request:
    def send(target: Target) -> Outcome:
        with current_session(target) as session:
            page = opened = session.run(sql, fetch_size=FETCH_ROWS)
            size = 0
            while page.status.code == 200 and page.moreData and size < RESULT_MAX_BYTES:
                size += sum(map(len, page.queryResult))
                page = session.fetch(opened.queryId, fetch_size=FETCH_ROWS)
            return _current_outcome(page.status)

    return send


# ---- HTTP


class Response(NamedTuple):
    status: int
    tail: str
    """The last part of the body, or all of a short one."""
    is_cut_off: bool = False
    """If True, the body has ended with an error, which is the `tail`."""


def ask_gateway(
    target: Target, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] | None = None
) -> Response:
    with closing(http.client.HTTPConnection(LOOPBACK, target.http_port, timeout=TIMEOUT_S)) as connection:
        connection.request(method, path, body, {**_LOGIN, **(headers or {})})
        response, size, tail = connection.getresponse(), 0, b""
        try:
            while size < RESULT_MAX_BYTES and (piece := response.read1(_TAIL_BYTES)):
                size, tail = size + len(piece), tail[-_TAIL_BYTES:] + piece
        except http.client.IncompleteRead:
            if INCOMPLETE not in tail:
                raise
            return Response(response.status, tail.rpartition(INCOMPLETE)[2].decode(), is_cut_off=True)
        return Response(response.status, tail.decode(errors="replace"))


def _http_outcome(response: Response) -> Outcome:
    if response.is_cut_off:
        return refusal(response.tail)
    # REST reports most errors with the status 200.
    code = int(found[1]) if (found := re.match(r'\{"code": ?(\d+)', response.tail)) else 200
    if response.status in (200, 204) and code == 200:
        return FINISHED
    if response.status == 500:
        return Outcome(Ending.FAILED, response.tail)
    return refusal(response.tail, may_pass=response.status in (429, 503, 504) or code in _TIMEOUT_CODES)


def http_post(path: str, body: Any, headers: Mapping[str, str] | None = None) -> Request:
    """A POST with a body of bytes, or else of JSON."""
    encoded = body if isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
    return lambda target: _http_outcome(ask_gateway(target, "POST", path, encoded, headers))


def http_get(path: str) -> Request:
    return lambda target: _http_outcome(ask_gateway(target, "GET", path))


def console_import(name: str, content: bytes, options: Mapping[str, Any]) -> Request:
    """Upload a file and import it, as the console's page does."""

    def send(target: Target) -> Outcome:
        created = ask_gateway(target, "POST", f"/api/uploads?name={name}&size={len(content)}")
        if created.status != 200:
            return _http_outcome(created)
        upload = json.loads(created.tail)
        path, step = f"/api/uploads/{upload['id']}", upload["piece_bytes"]
        try:
            for at in range(0, len(content), step):
                stored = ask_gateway(target, "PUT", f"{path}?offset={at}", content[at : at + step])
                if stored.status != 200:
                    return _http_outcome(stored)
            with closing(http.client.HTTPConnection(LOOPBACK, target.http_port, timeout=TIMEOUT_S)) as connection:
                connection.request("POST", f"{path}/import", json.dumps(options), _LOGIN)
                response = connection.getresponse()
                last_event = response.read().decode().splitlines()[-1]
        finally:
            ask_gateway(target, "DELETE", path)
        if response.status != 200:
            return _http_outcome(Response(response.status, last_event))
        return refusal(error) if (error := json.loads(last_event).get("error")) else FINISHED

    return send


# ---- the PostgreSQL port, and commands


def postgres_statement(database: str, sql: str) -> Request:
    def send(target: Target) -> Outcome:
        login = {"user": "root", "password": "root", "dbname": database, "autocommit": True}
        try:
            with closing(psycopg.connect(host=LOOPBACK, port=target.pg_port, **login)) as connection:
                return _postgres_outcome(connection.pgconn, sql)
        except psycopg.OperationalError as error:
            return Outcome(Ending.FAILED, str(error))

    return send


def _postgres_outcome(connection: Any, sql: str) -> Outcome:
    """Use libpq itself, which can hand over each row of several statements without converting it."""
    connection.send_query(sql.encode())
    connection.set_single_row_mode()
    while connection.flush():
        select.select([], [connection.socket], [], TIMEOUT_S)
    size = 0
    while size < RESULT_MAX_BYTES and (result := _next_result(connection)) is not None:
        if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
            # The library makes up an error without a state if the server closes the connection in silence.
            has_state = result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) is not None
            return refusal(result.get_error_message()) if has_state else Outcome(Ending.FAILED, "closed in silence")
        if result.ntuples:
            size += result.nfields * (100 + len(result.get_value(0, result.nfields - 1) or b""))
    return FINISHED


def _next_result(connection: Any) -> Any:
    # A `get_result` that waits would keep all other threads of this process from running.
    while connection.is_busy():
        if not select.select([connection.socket], [], [], TIMEOUT_S)[0]:
            raise TimeoutError
        connection.consume_input()
    return connection.get_result()


def command_outcome(status: int, errors: str) -> Outcome:
    if status < 0:
        return Outcome(Ending.FAILED, f"ended by signal {-status}")
    if "Traceback" in errors:
        return Outcome(Ending.FAILED, f"a traceback: {errors.splitlines()[-1]}")
    return refusal(errors.strip().rpartition("\n")[2]) if status else FINISHED

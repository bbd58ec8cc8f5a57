"""Writes single lines from the event loop, once a request with the same URL and headers has logged in.

The URL and the headers decide the login, the database and the precision, and whether a browser has sent the request. So
the usual route works these out once. A later line needs no router and no thread. The node still checks the user's
rights for each line, and the pool of sessions still limits the age of the login.

This module refuses nothing. A request that does not fit, or whose line the node has refused, takes the usual route
(docs/internals/writes.md, "Prepared writes").
"""

import asyncio
import time
from collections.abc import Hashable, Sequence
from functools import partial
from typing import NamedTuple

from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from iotdb_cluster.apps.gateway.joining import Joiner
from iotdb_cluster.apps.gateway.requests import WAITED_S, AnswerError, Call, Gateway
from iotdb_cluster.apps.gateway.sessions import AGE_MAX_S, Account
from iotdb_cluster.apps.line_protocol.single_lines import DeviceLine, blocks_of_lines, single_line
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.client.calls.loop_calls import try_blocks
from iotdb_cluster.errors import OutcomeUnknown, RequestError
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache

SENT_AT_NS = "iotdb_cluster.sent_at_ns"
"""The key in a request's scope for the timestamp with which its line, which has no time, was sent and refused.

The node may have stored some of its fields. So the usual route must use that timestamp, or it would store them twice.
"""

TARGETS_MAX_BYTES = 16 * MIB
"""The memory for prepared requests. Devices share one, unless their URLs or headers differ."""
_TARGET_BYTES = 600
_HEADER_BYTES = 130
"""The estimated memory of a prepared request, and of each of its headers, without their characters."""

_Headers = tuple[tuple[bytes, bytes], ...]


_Result = Response | int | None
"""The response to a line. For one that must take the usual route, it is the value of `SENT_AT_NS`, or None."""


class _Target(NamedTuple):
    """What the usual route has found in the URL and the headers of a request."""

    account: Account
    database: str
    precision: str


def _key_of(scope: Scope) -> tuple[str, bytes, _Headers]:
    headers = tuple([header for header in scope["headers"] if header[0] != b"content-length"])
    return scope["path"], scope["query_string"], headers


class PreparedLines:
    """The prepared requests of a gateway. Any thread may call `prepare`, but only the event loop may call `serve`."""

    def __init__(self, gateway: Gateway, writer: LineWriter, written: Response, answer_error: AnswerError) -> None:
        """`writer` is that of the usual route, and `written` is the response to a line that was stored."""
        self._gateway = gateway
        self._paths = writer.paths
        self._latest = writer.latest
        self._written = written
        self._answer_error = answer_error
        self._targets: VersionedCache[Hashable, _Target] = VersionedCache(TARGETS_MAX_BYTES)
        self._period = object(), 0.0
        """The version of `_targets`, and when it ends. They contain passwords, so they must not outlast a session."""
        self._joiner: Joiner[DeviceLine, _Result] = Joiner()

    def prepare(self, calls: Sequence[Call], database: str, precision: str) -> None:
        """Prepare the URLs and headers of requests that have logged in, and write to the database at this path."""
        version = self._version()
        for call in calls:
            key = path, query, headers = _key_of(call.request.scope)
            if self._targets.get(version, key) or call.browser or "content-encoding" in call.request.headers:
                continue
            if self._targets.admits(version):
                characters = len(path) + len(query) + sum([len(name) + len(value) for name, value in headers])
                size_bytes = _TARGET_BYTES + _HEADER_BYTES * len(headers) + 2 * characters
                self._targets.put(version, key, _Target(call.account, database, precision), size_bytes)

    async def serve(self, usual: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request if it is a prepared one with a single line. Pass any other request on to `usual`."""
        if scope["method"] != "POST" or (target := self._targets.get(self._version(), _key_of(scope))) is None:
            return await usual(scope, receive, send)
        begun_at_s = time.perf_counter()
        try:
            async with asyncio.timeout(self._gateway.settings.body_timeout_s):
                first = await receive()
        except TimeoutError:
            return await usual(scope, _stalled, send)
        arrived_at_s = time.perf_counter()
        is_whole = first["type"] == "http.request" and not first.get("more_body")
        response = await self._write(scope, target, first.get("body", b"")) if is_whole else None
        if not isinstance(response, Response):
            if response is not None:
                scope[SENT_AT_NS] = response
            scope[WAITED_S] = time.perf_counter() - arrived_at_s
            return await usual(scope, partial(_replay, [first], receive), send)
        self._gateway.count(scope["path"], response, begun_at_s)
        return await response(scope, receive, send)

    async def _write(self, scope: Scope, target: _Target, body: bytes) -> _Result:
        line = single_line(body, target.precision, time.time_ns())
        if line is None or not self._gateway.admits_at_once(scope, target.account, len(body)):
            return None
        if (cached := self._paths.cached_devices(target.database, (line.head,))) is None:
            return None
        # The lines of other databases must not wait for a data group that this one needs.
        key = target.account, target.database, cached.tag_keys_version
        send_batch = partial(self._send_batch, target.account, cached.tag_keys_version)
        return await self._joiner.result(key, DeviceLine(cached.devices[0], line), send_batch)

    async def _send_batch(
        self, account: Account, tag_keys_version: int | None, lines: Sequence[DeviceLine]
    ) -> Sequence[_Result]:
        timeout_ms = self._gateway.settings.write_timeout_ms
        responses: list[_Result] = [None] * len(lines)
        with self._gateway.sessions.idle_login(account, timeout_ms) as login:
            if login is None:
                return responses
            admitted = self._latest.begin_lines(lines, account.user, login.precision)
            try:
                blocks, rows = blocks_of_lines([each.line for each in admitted], login.precision)
                try:
                    refused = await try_blocks(login, blocks, tag_keys_version, timeout_ms) if blocks else {}
                except RequestError as error:
                    refused = dict.fromkeys(range(len(rows)), error)
                for row, number in enumerate(rows):
                    position, (_, line), _ = admitted[number]
                    if row not in refused:
                        responses[position] = self._written
                    elif isinstance(refused[row], OutcomeUnknown):
                        # The usual route, too, never repeats a line that may be stored.
                        responses[position] = self._answer_error(refused[row])
                    elif not line.has_time:
                        responses[position] = line.time_ns - line.time_ns % login.precision.unit_ns
            finally:
                # The timestamp of a refused line stays taken, so that no other line gets it before the second attempt.
                is_taken = [each is self._written or isinstance(each, int) for each in responses]
                self._latest.end_lines(admitted, is_taken)
        return responses

    def _version(self) -> object:
        version, ends_at_s = self._period
        if (now_s := time.monotonic()) >= ends_at_s:
            self._period = version, _ = object(), now_s + AGE_MAX_S
        return version


async def _replay(unread: list[Message], receive: Receive) -> Message:
    return unread.pop() if unread else await receive()


async def _stalled() -> Message:
    raise TimeoutError

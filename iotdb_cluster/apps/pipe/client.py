"""The calls of a pipe's sender to the edge (source cluster) or to the centre (target cluster)."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import accumulate
from typing import Any, NamedTuple

import numpy as np

from iotdb_cluster.apps.pipe.pace import Pace
from iotdb_cluster.client.calls.device_calls import rows_in
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.client.connections.logins import Login
from iotdb_cluster.client.connections.statuses import check, node_too_old
from iotdb_cluster.client.internal_session import InternalSession, Route
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeStep
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.errors import Busy, OutcomeUnknown, RequestError
from iotdb_cluster.protocol.payloads import pipes as codec
from iotdb_cluster.protocol.payloads.reader import PayloadReader, read_all
from iotdb_cluster.types.formats import MINIMUM_FORMAT, Feature, supports
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.pipes import (
    SCOPES_MAX,
    Database,
    DigestRequest,
    DigestResponse,
    DigestTable,
    ExpiredTimes,
    PipeRefused,
    PipeSchema,
    RangeDigest,
    Scope,
    Sender,
    add_digests,
    times_of,
)
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.span_lists import DeletedTimes

TIMEOUT_MS = 30_000
LONGEST_TIMEOUT_MS = 960_000
_OVERHEAD_BYTES = 200
"""The approximate number of bytes that frames, names and TCP headers add to a call and its response."""
_CELL_BYTES = 9
_REPETITIONS = 4
_CA_FLAG = "--ca-file"
_DEVICES_OF_CALL = 20_000


class _Response(NamedTuple):
    body: bytes
    notes: bytes
    deletes: bytes


class PipeClient(InternalSession):
    """A pipe sender's session with one database, at either the edge (source) or the centre (target).

    Device paths are relative to the database. Error messages begin with `label`, such as "at the edge". Call `view` or
    `step` first. Except in `version` and `rows`, a call with an unknown outcome is not retried, because the sender
    starts anew instead. A caller that changes nothing may set `only_reads`, which turns such retries on.
    """

    def __init__(
        self, label: str, nodes: Sequence[Address], user: str, password: str, path: str, pace: Pace, **options: Any
    ) -> None:
        super().__init__(
            nodes, user, password, timeout_ms=TIMEOUT_MS, time_zone="UTC", dialect="current", direct=True, **options
        )
        self.set_login_options(has_strong_reads=True)
        self.label = label
        self.pace = pace
        self.database = Database(path, b"")
        self.deleted = ExpiredTimes()
        self.refused = ExpiredTimes()
        """The TTL cutoffs of the cluster, as of the last request for checksums.

        It has deleted the points up to `deleted`, and refuses new points up to `refused`.
        """
        self.ca_flag = _CA_FLAG
        """The flag that our error messages name instead of `--ca-file` when a node requires TLS."""
        self.only_reads = False
        self.login_count = 0
        self._last_logins: dict[Route, Login] = {}
        self._timeouts_ms: dict[str, int] = {}

    @property
    def is_connected(self) -> bool:
        return self.default_route.connection is not None

    @property
    def precision(self) -> Precision:
        with self._labelled():
            return super().precision

    def view(self, name: str, *, creates: bool = False) -> PipeView:
        return self._seen(self._ask("pipeView", self.database.path, name, creates))

    def step(self, step: PipeStep) -> PipeView:
        return self._seen(self._ask("pipeStep", step.encode()))

    # -- reading -------------------------------------------------------------------------------------------------------

    def version(self) -> int:
        """Return the version of the database's schema.

        It changes with the series, but not with their tags, attributes and aliases.
        """
        with self._labelled():
            return self.schema_version(self.database.path + BELOW)

    def schema(self, expected: PipeSchema) -> PipeSchema:
        """Fetch the schema of the database.

        If it equals `expected`, only a digest is transferred, and `expected` itself is returned.
        """
        body = self._ask("pipeSchema", codec.encode_database(self.database), codec.schema_digest(expected)).body
        return codec.read_schema(PayloadReader(body, "schema")) if body else expected

    def count(self, scope: Scope, max_points: int) -> tuple[tuple[RangeDigest, ...], bool]:
        """Return the point count and checksum of each device in `scope`, and whether the result is complete.

        The scope is a time range, and optionally some devices. The result may be incomplete if the scope has more than
        `max_points` points, or very many devices. It is always complete for a single timestamp.
        """
        response = self._count(DigestRequest(self.database, (scope,), max_points=max_points))
        return response.by_scope[0], response.is_complete

    def digests(self, scopes: Sequence[Scope], *, by_series: bool = False) -> list[DigestTable]:
        """Fetch the digests (point counts and checksums) of each scope, in as few calls as possible.

        A scope is a time range, and optionally some devices. There is a digest for each device, or with `by_series` for
        each series.
        """
        totals = [DigestTable() for _ in scopes]
        waiting = list(enumerate(scopes))
        while waiting := [(place, scope) for place, scope in waiting if scope.first <= scope.last]:
            asked = _first_scopes([scope for _, scope in waiting])
            response = self._count(DigestRequest(self.database, asked, by_series))
            if response.is_complete:
                for (place, _), digests in zip(waiting, response.by_scope, strict=False):
                    add_digests(totals[place], digests)
                del waiting[: len(response.by_scope)]
                continue
            place, (low, high, devices) = waiting[0]
            begin, end = times_of(response.by_scope[0])
            middle = min((begin + end) // 2, high - 1)
            parts = (low, begin - 1), (begin, middle), (middle + 1, high)
            waiting[:1] = [(place, Scope(first, last, devices)) for first, last in parts]
        return totals

    def confirm(self) -> None:
        """Raise an error if the database is gone, or the user may not read it.

        This call also refreshes the cluster's TTL cutoffs in `deleted` and `refused`.
        """
        self.count(Scope(0, -1), 1)

    def rows(
        self, devices: Sequence[str], first: int, last: int, names: Sequence[str] | None = None
    ) -> Iterator[DeviceRows]:
        """Yield the rows of the given devices, which must be sorted, from time `first` to `last`.

        The rows may be sparse, with more empty cells than fit into memory. A user without the read privilege just
        gets no rows, so `confirm` or a `step` must follow.
        """
        begin = len(self.database.path)
        begun_s = self.pace.timer.now_s()
        with self._labelled():
            for block in self.scan_pages([self.database.path + device for device in devices], names, first, last):
                rows = rows_in(block)
                self.pace.after_call(_OVERHEAD_BYTES + _CELL_BYTES * (len(rows) + rows.cell_count), begun_s)
                yield replace(rows, devices=tuple([device[begin:] for device in rows.devices]))
                begun_s = self.pace.timer.now_s()

    # -- writing -------------------------------------------------------------------------------------------------------

    def write_schema(self, fencing_token: bytes, schema: PipeSchema) -> None:
        self._ask("pipeSeries", self._sender(fencing_token), codec.encode_schema(schema))

    def by_leader(self, rows: DeviceRows) -> Iterator[tuple[Route, DeviceRows]]:
        """Divide rows by the node that leads their device's data group, if it is known, to save forwarding them."""
        routes = self.routes_of([self.database.path + device for device in rows.devices])
        for route in dict.fromkeys(routes):
            yield route, rows.where(np.array([of_device is route for of_device in routes]).repeat(rows.counts))

    def write_rows(self, fencing_token: bytes, packed: bytes, route: Route | None = None) -> int:
        """Write packed rows, and return how many of their points were refused as expired."""
        body = self._ask_once(route or self.default_route, "pipeRows", (self._sender(fencing_token), packed)).body
        return read_all(PayloadReader.i64, "expired points", body)

    @property
    def takes_lists(self) -> bool:
        """True if the node of the last call reads removals with lists. Delete when the minimum format is 14."""
        login = self._last_logins.get(self.default_route)
        return login is not None and supports(login.node_format or 0, Feature.SHARED_TIME_LISTS)

    def remove(self, fencing_token: bytes, removals: Sequence[DeletedTimes]) -> None:
        encode = codec.encode_removals if self.takes_lists else codec.encode_single_removals
        try:
            self._ask("pipeRemovals", self._sender(fencing_token), encode(removals))
        except RequestError as error:
            if encode is codec.encode_removals and not self.takes_lists:
                raise Busy(f"{self.label}: the call went to a node of an earlier release: try again") from error
            raise

    # -- inside --------------------------------------------------------------------------------------------------------

    def _count(self, request: DigestRequest) -> DigestResponse:
        response = read_all(
            codec.read_digests, "digests", self._ask("pipeTallies", codec.encode_digest_request(request)).body
        )
        self.deleted = response.deleted
        self.refused = response.refused
        return response

    def _sender(self, fencing_token: bytes) -> bytes:
        return codec.encode_sender(Sender(self.database, fencing_token))

    def _seen(self, response: _Response) -> PipeView:
        if not response.notes:
            with self._labelled():
                raise node_too_old("the cluster stores no notes for pipes")
        view = read_all(PipeView.read, "view of a pipe", response.body)
        view = read_all(view.with_notes, "the notes of a pipe", response.notes)
        if response.deletes:
            view = read_all(view.with_deletes, "the deletes of a pipe", response.deletes)
        self.database = view.database
        return view

    def _ask(self, method: str, *arguments: str | bytes | bool) -> _Response:
        """Call a Thrift method, and retry after an unknown outcome only if `only_reads` is set.

        The retries of `Failover` are not used, because they would give up a slow request for checksums after 5 s, and
        start the same work again while the first is still running.
        """
        failover = self.default_route
        for _ in range(_REPETITIONS if self.only_reads else 0):
            with suppress(OutcomeUnknown):  # The last attempt raises it.
                return self._ask_once(failover, method, arguments)
        return self._ask_once(failover, method, arguments)

    def _ask_once(self, failover: Route, method: str, arguments: Sequence[str | bytes | bool]) -> _Response:
        def attempt(login: Login, timeout_ms: int) -> _Response:
            if (login.node_format or 0) < MINIMUM_FORMAT:
                raise node_too_old(f"the node at {login.client.name} runs an earlier release")
            if login is not self._last_logins.get(failover):
                self._last_logins[failover] = login
                self.login_count += 1
            begun_s = self.pace.timer.now_s()
            answer = login.client.call(method, (login.session_id, *arguments), timeout_ms)
            body = bytes(answer.body or b"")
            sent_bytes = sum(len(argument) for argument in arguments if isinstance(argument, bytes))
            self.pace.after_call(_OVERHEAD_BYTES + sent_bytes + len(body), begun_s)
            if answer.isFinal:
                raise PipeRefused(answer.status.statusType.message)
            check(answer.status)
            return _Response(body, bytes(answer.notes or b""), bytes(answer.deletes or b""))

        timeout_ms = self._timeouts_ms.get(method, TIMEOUT_MS)
        begun_s = self.pace.timer.now_s()
        try:
            with self._labelled():
                response = failover.run(attempt, repeatable=False, timeout_ms=timeout_ms)
        except OutcomeUnknown:
            # A dead link should be noticed soon, but a large schema may need minutes on a slow one.
            if 1_000 * (self.pace.timer.now_s() - begun_s) > timeout_ms / 2:
                self._timeouts_ms[method] = min(LONGEST_TIMEOUT_MS, 2 * timeout_ms)
            raise
        self._timeouts_ms[method] = max(TIMEOUT_MS, round(4_000 * (self.pace.timer.now_s() - begun_s)))
        return response

    @contextmanager
    def _labelled(self) -> Iterator[None]:
        try:
            yield
        except RequestError as error:
            error.message = f"{self.label}: {error.message.replace(_CA_FLAG, self.ca_flag)}"
            error.reason = f"{self.label}: {error.reason}"
            raise


def check_precisions(edge: PipeClient, centre: PipeClient) -> None:
    if edge.precision is not centre.precision:
        raise PipeRefused(
            f"the edge counts time in {edge.precision.value}, and the centre in {centre.precision.value}. A pipe needs "
            "the same timestamp_precision on both sides: copy the points with export and import instead"
        )


def _first_scopes(scopes: Sequence[Scope]) -> tuple[Scope, ...]:
    """Return as many of the leading scopes (time ranges with devices) as fit into one request, but at least one."""
    named = accumulate(len(scope.devices or ()) for scope in scopes[:SCOPES_MAX])
    return tuple(scopes[: max(1, sum(count <= _DEVICES_OF_CALL for count in named))])

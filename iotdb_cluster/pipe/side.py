"""The calls of a pipe's sender to the edge or to the centre."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import numpy as np

from iotdb_cluster.client.failover import Address
from iotdb_cluster.client.logins import Login
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.statuses import check
from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.errors import OutcomeUnknown, RemoteError, RequestError, Unsupported
from iotdb_cluster.metagroup.pipe import PipeView
from iotdb_cluster.metagroup.pipe_steps import PipeStep
from iotdb_cluster.payloads import pipes as codec
from iotdb_cluster.payloads.reader import PayloadReader, read_all
from iotdb_cluster.pipe.pace import Pace
from iotdb_cluster.types.devices import STRONG_READS
from iotdb_cluster.types.formats import FIRST_RELEASES, Feature
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.pipes import (
    TALLY_MAX_POINTS,
    Database,
    ExpiredTimes,
    PipeRefused,
    PipeSchema,
    Removal,
    Sender,
    Tallies,
    Tally,
    TallyRequest,
)
from iotdb_cluster.wire.codec import ApplicationError

TIMEOUT_MS, LONGEST_TIMEOUT_MS = 30_000, 960_000
_CALL_BYTES = 200
"""About what the frames, the names and the headers of TCP add to a call and its answer."""
_CELL_BYTES = 9

TallyTable = dict[tuple[str, str], Tally]
"""By device and measurement."""


class Side(Session):
    """A session for one database. Paths are relative to it. Errors begin with `label`, such as "at the edge".

    `view` or `step` must come first. No call is repeated after an unknown outcome: the sender starts anew instead.
    """

    def __init__(
        self, label: str, nodes: Sequence[Address], user: str, password: str, path: str, pace: Pace, **options: Any
    ) -> None:
        super().__init__(nodes, user, password, timeout_ms=TIMEOUT_MS, time_zone="UTC", dialect="current", **options)
        self._account.configuration = {STRONG_READS: "true"}
        self.label = label
        self.pace = pace
        self.database = Database(path, b"")
        self.deleted = ExpiredTimes()
        self.refused = ExpiredTimes()
        """Both are those of the last `Tallies`."""
        self.login_count = 0
        self._login: Login | None = None
        self._timeouts_ms: dict[str, int] = {}

    @property
    def is_connected(self) -> bool:
        return self._logins.failover_for().connection is not None

    def view(self, name: str, *, creates: bool = False) -> PipeView:
        return self._seen(self._ask("pipeView", self.database.path, name, creates))

    def step(self, step: PipeStep) -> PipeView:
        return self._seen(self._ask("pipeStep", step.encode()))

    # -- reading -------------------------------------------------------------------------------------------------------

    def version(self) -> int:
        """It changes with the series, but not with their tags, attributes and aliases."""
        with self._labelled():
            return self.schema_version(self.database.path + BELOW)

    def schema(self, expected: PipeSchema) -> PipeSchema:
        """The schema of the database. If it equals the expected one, that is returned, and only a digest is sent."""
        body = self._ask("pipeSchema", codec.encode_database(self.database), codec.schema_digest(expected))
        return codec.read_schema(PayloadReader(body, "schema")) if body else expected

    def count(
        self,
        first: int,
        last: int,
        devices: Sequence[str] | None = None,
        *,
        by_series: bool = False,
        max_points: int = TALLY_MAX_POINTS,
    ) -> Tallies:
        """The tallies of some times, unless these have too many points."""
        chosen = None if devices is None else tuple(devices)
        request = codec.encode_tally_request(TallyRequest(self.database, first, last, chosen, by_series, max_points))
        found = read_all(codec.read_tallies, "tallies", self._ask("pipeTallies", request))
        self.deleted, self.refused = found.deleted, found.refused
        return found

    def tallies(
        self, first: int, last: int, devices: Sequence[str] | None = None, *, by_series: bool = False
    ) -> TallyTable:
        """The tallies of some times, in as many calls as that takes."""
        total, ranges = TallyTable(), [(first, last)]
        while ranges:
            low, high = ranges.pop()
            if low > high:
                continue
            found = self.count(low, high, devices, by_series=by_series)
            if found.is_complete:
                add_tallies(total, found.tallies)
                continue
            begin, end = times_of(found.tallies)
            middle = min((begin + end) // 2, high - 1)
            ranges += [(low, begin - 1), (begin, middle), (middle + 1, high)]
        return total

    def confirm(self) -> None:
        """Raise an error if the database is gone, or the user may not read it. Also renews the expired times."""
        self.count(0, -1)

    def rows(
        self, devices: Sequence[str], first: int, last: int, names: Sequence[str] | None = None
    ) -> Iterator[DeviceRows]:
        """The rows of sorted devices. Without the privilege there are none, so `confirm` or a `step` must follow."""
        begin, begun_s = len(self.database.path), self.pace.timer.now_s()
        with self._labelled():
            for block in self.scan([self.database.path + device for device in devices], names, first, last):
                self.pace.after_call(_CALL_BYTES + _CELL_BYTES * len(block) * (1 + len(block.columns)), begun_s)
                own = tuple([device[begin:] for device in block.devices])
                yield DeviceRows(own, np.cumsum(block.counts, dtype=ENDS), block.times, block.columns)
                begun_s = self.pace.timer.now_s()

    # -- writing -------------------------------------------------------------------------------------------------------

    def write_schema(self, holder: bytes, schema: PipeSchema) -> None:
        self._ask("pipeSeries", self._sender(holder), codec.encode_schema(schema))

    def write_rows(self, holder: bytes, packed: bytes) -> int:
        """Returns how many points were refused as expired."""
        return read_all(PayloadReader.i64, "expired points", self._ask("pipeRows", self._sender(holder), packed))

    def remove(self, holder: bytes, removals: Sequence[Removal]) -> None:
        self._ask("pipeRemovals", self._sender(holder), codec.encode_removals(removals))

    # -- inside --------------------------------------------------------------------------------------------------------

    def _sender(self, holder: bytes) -> bytes:
        return codec.encode_sender(Sender(self.database, holder))

    def _seen(self, body: bytes) -> PipeView:
        view = read_all(PipeView.read, "view of a pipe", body)
        self.database = view.database
        return view

    def _ask(self, method: str, *arguments: str | bytes | bool) -> bytes:
        def attempt(login: Login, timeout_ms: int) -> bytes:
            if login is not self._login:
                self._login, self.login_count = login, self.login_count + 1
            begun_s = self.pace.timer.now_s()
            answer = login.client.call(method, (login.session_id, *arguments), timeout_ms)
            body = bytes(answer.body or b"")
            sent_bytes = sum(len(each) for each in arguments if isinstance(each, bytes))
            self.pace.after_call(_CALL_BYTES + sent_bytes + len(body), begun_s)
            if answer.isFinal:
                raise PipeRefused(answer.status.statusType.message)
            check(answer.status)
            return body

        timeout_ms, begun_s = self._timeouts_ms.get(method, TIMEOUT_MS), self.pace.timer.now_s()
        try:
            with self._labelled():
                body = self._logins.failover_for().run(attempt, repeatable=False, timeout_ms=timeout_ms)
        except OutcomeUnknown:
            # A dead link should be noticed soon, but a large schema may need minutes on a slow one.
            if 1_000 * (self.pace.timer.now_s() - begun_s) > timeout_ms / 2:
                self._timeouts_ms[method] = min(LONGEST_TIMEOUT_MS, 2 * timeout_ms)
            raise
        self._timeouts_ms[method] = max(TIMEOUT_MS, round(4_000 * (self.pace.timer.now_s() - begun_s)))
        return body

    @contextmanager
    def _labelled(self) -> Iterator[None]:
        try:
            yield
        except RequestError as error:
            if isinstance(error, RemoteError) and error.type == ApplicationError.UNKNOWN_METHOD:
                release = FIRST_RELEASES[Feature.PIPES.first_format]
                raise Unsupported(f"{self.label}: pipes need release {release} or later: upgrade its nodes") from error
            error.message = f"{self.label}: {error.message}"
            raise


def check_precisions(edge: Side, centre: Side) -> None:
    if edge.precision is not centre.precision:
        raise PipeRefused(
            f"the edge counts time in {edge.precision.value}, and the centre in {centre.precision.value}. A pipe needs "
            "the same timestamp_precision on both sides: copy the points with export and import instead"
        )


def add_tallies(total: TallyTable, more: Sequence[Tally]) -> None:
    for tally in more:
        total[tally.key] = total[tally.key].with_more(tally) if tally.key in total else tally


def times_of(tallies: Sequence[Tally]) -> tuple[int, int]:
    """The first and the last time of at least one tally."""
    return min(tally.first for tally in tallies), max(tally.last for tally in tallies)

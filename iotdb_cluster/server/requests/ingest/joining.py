"""Joins concurrent write requests before they are routed, so that they share log entries and calls between nodes.

Each request was checked against the rights of its user before. A row is written or refused by itself, so each request
still gets its own result. No thread is needed: the first caller of a batch sends it, and answers the others.
"""

import threading
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import NamedTuple

from iotdb_cluster.clock import Clock, Deadline, RequestProgress
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.batching import ExpectedCallers
from iotdb_cluster.columns.block_rows import kind_of
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.pending import Pending, pause, while_advancing
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, Refusals, Refused, RowBlocks, merged, share_devices
from iotdb_cluster.server.requests.ingest.parts import common_database, groups_of
from iotdb_cluster.types.identity import GroupId

HOLD_MAX_MS = 250
"""The longest time that a batch waits for the one before it, which may be stuck in a request to a dead node."""

CALLERS_WAIT_MAX_MS = 100
"""The longest time that a batch waits for the callers of the previous batch to send their next requests.

Only an overloaded node waits that long: see `ExpectedCallers`.
"""

DEADLINES_APART_MS = HOLD_MAX_MS
"""The most by which the deadlines of the requests in a batch may differ.

A batch times out at the earliest of them, so this is also the most time that a request loses by being joined.
"""

BATCH_MAX_BYTES = 2 * 1024 * 1024
"""The size limit of a batch. Larger batches would save no more time."""

SMALL_BLOCK_BYTES = 16 * 1024
"""The largest average block size at which a request for a single data group is still joined with others.

Joining copies the values. For larger blocks, that costs more time than it saves.
"""

_IDLE_QUEUES_MAX = 1_024


class _Destination(NamedTuple):
    """The database and the data groups that a request writes to.

    Only requests with the same destination are joined, so none waits for a group that it does not need.
    """

    database: str
    groups: frozenset[GroupId]


@dataclass(slots=True, eq=False)
class _Batch:
    """Write requests that are sent together. The caller of the first request sends the batch."""

    requests: list[RowBlocks]
    size_bytes: int
    deadline: Deadline
    """The earliest deadline of the batch's requests.

    The rows of a request that has timed out must not be sent again, because its client may have dropped the database
    since.
    """
    latest_deadline: Deadline
    send_by_ms: int
    progress: RequestProgress = field(default_factory=RequestProgress.current)
    """When the request of the batch's sender last made progress. The other requests count that as their own."""
    answers: Pending[list[Refused]] = field(default_factory=Pending)
    changed: Pending[None] = field(default_factory=Pending)
    """Wakes up the caller that will send the batch, while that caller waits for more requests."""

    def has_room(self, size_bytes: int, deadline: Deadline, max_bytes: int) -> bool:
        apart_ms = max(self.latest_deadline, deadline).at_ms - min(self.deadline, deadline).at_ms
        return self.size_bytes + size_bytes <= max_bytes and apart_ms <= DEADLINES_APART_MS

    def add(self, rows: RowBlocks, size_bytes: int, deadline: Deadline) -> None:
        self.requests.append(rows)
        self.size_bytes += size_bytes
        self.deadline = min(self.deadline, deadline)
        self.latest_deadline = max(self.latest_deadline, deadline)


@dataclass(slots=True)
class _Queue:
    """The batches of write requests for one database and set of data groups: the open one, and the last one sent."""

    open: _Batch | None = None
    """The batch that takes new requests."""
    in_flight: _Batch | None = None
    """The batch that was sent last, until its response arrives. The next batch does not wait for earlier ones."""
    expected: ExpectedCallers = field(default_factory=ExpectedCallers)

    def wait_until_ms(self, batch: _Batch, now_ms: int) -> int | None:
        """Return the time until which a batch waits for more requests, or None if it is sent now."""
        if batch is not self.open or now_ms >= batch.send_by_ms:
            return None
        if self.in_flight is not None:
            return batch.send_by_ms
        if self.expected.missing(len(batch.requests), now_ms):
            return min(batch.send_by_ms, self.expected.until_ms)
        return None


class RequestJoiner:
    """Joins concurrent write requests for the same data groups into batches. Any thread may call it.

    A request waits only while another one is in flight, or just after several were answered.

    It keeps two invariants (docs/internals/writes.md, "Joined requests"):

    1. The rows of a device keep their order. So a request with a device in several blocks is not joined.
    2. No row is routed after its caller's deadline. So a batch ends at the earliest deadline of its requests.

    "Where a write waits" in docs/internals/writes.md lists the stages before and after this one.
    """

    def __init__(
        self,
        clock: Clock,
        cluster: ClusterView,
        insert: Callable[[RowBlocks, Deadline], Awaitable[Refused]],
        frame_max_bytes: int,
    ) -> None:
        self._clock = clock
        self._cluster = cluster
        self._insert = insert
        # Values grow when the leader converts them, and when blocks with and without gaps are merged.
        self._batch_max_bytes = min(BATCH_MAX_BYTES, frame_max_bytes // 4)
        self._guard = threading.Lock()
        self._queues: dict[_Destination, _Queue] = {}

    async def insert(self, rows: RowBlocks, deadline: Deadline) -> Refused:
        """Write the rows of a request, possibly together with others, and return their errors as `Router.insert` does.

        Do not use it inside `gather`, because other requests may depend on this caller.
        """
        destination = self._destination_of(rows)
        if destination is None:
            return await self._insert(rows, deadline)
        size_bytes = sum([each.block.size_bytes for each in rows.blocks])
        if 2 * size_bytes > self._batch_max_bytes:
            return await self._insert(rows, deadline)
        with self._guard:
            queue, now_ms = self._queue_of(destination), self._clock.now_ms()
            batch = queue.open
            if batch is not None and batch.has_room(size_bytes, deadline, self._batch_max_bytes):
                batch.add(rows, size_bytes, deadline)
                if queue.wait_until_ms(batch, now_ms) is None:
                    batch.changed.resolve(None)
            else:
                if batch is not None:
                    batch.changed.resolve(None)  # It is no longer open, so it is sent at once.
                # A short deadline leaves most of its time for the write itself.
                send_by_ms = now_ms + min(HOLD_MAX_MS, deadline.left_ms(now_ms) // 10)
                batch = queue.open = _Batch([rows], size_bytes, deadline, deadline, send_by_ms)
            position = len(batch.requests) - 1
        if position == 0:
            await self._send(queue, batch)
        answers = await while_advancing(batch.answers, lambda: batch.progress.at_ms, self._clock, None)
        return answers[position]

    async def _send(self, queue: _Queue, batch: _Batch) -> None:
        """Wait until the batch is due, send it, and answer all its requests."""
        sent_at_ms = self._clock.now_ms()
        try:
            await self._wait_until_due(queue, batch)
            sent_at_ms = self._clock.now_ms()
            refused = await self._insert(joined_requests(batch.requests), batch.deadline)
            answers = errors_by_request(refused, batch.requests)
        except BaseException:
            self._finish(queue, batch, sent_at_ms)
            batch.answers.fail(OutcomeUnknown("this request shared a batch with another one, which has failed"))
            raise
        # The queue must expect the callers before the first of them can return.
        self._finish(queue, batch, sent_at_ms)
        batch.answers.resolve(answers)

    async def _wait_until_due(self, queue: _Queue, batch: _Batch) -> None:
        """Wait until a batch should be sent. Afterwards, the batch accepts no more requests."""
        while True:
            with self._guard:
                until_ms = queue.wait_until_ms(batch, self._clock.now_ms())
                if until_ms is None:
                    if queue.open is batch:
                        queue.open = None
                    queue.in_flight = batch
                    return
                changed = batch.changed = Pending()
            await pause(Deadline(until_ms), changed)

    def _finish(self, queue: _Queue, batch: _Batch, sent_at_ms: int) -> None:
        with self._guard:
            if queue.in_flight is batch:
                queue.in_flight = None
            if queue.open is batch:
                queue.open = None
            waiting = [] if queue.open is None else queue.open.requests
            if len(batch.requests) > 1:
                now_ms = self._clock.now_ms()
                count = len(batch.requests) + len(waiting)
                queue.expected.expect(count, now_ms - sent_at_ms, now_ms, CALLERS_WAIT_MAX_MS)
            if queue.open is not None:
                queue.open.changed.resolve(None)

    def _queue_of(self, destination: _Destination) -> _Queue:
        queue = self._queues.get(destination)
        if queue is None:
            if len(self._queues) >= _IDLE_QUEUES_MAX:
                self._queues = {key: each for key, each in self._queues.items() if each.open or each.in_flight}
            queue = self._queues[destination] = _Queue()
        return queue

    def _destination_of(self, rows: RowBlocks) -> _Destination | None:
        """Return the database and data groups that a request writes to, or None if it is to be sent alone."""
        blocks = [each.block for each in rows.blocks]
        state = self._cluster.state
        if not blocks or state.table is None:
            return None
        database = common_database(state, blocks)
        if database is None:
            return None
        groups = groups_of(state.table, database, blocks)
        if len(groups) == 1 and sum([block.value_bytes for block in blocks]) > SMALL_BLOCK_BYTES * len(blocks):
            return None
        if share_devices(rows.blocks):
            return None  # Merging by kind would change the order of its blocks.
        return _Destination(database, groups)


def joined_requests(requests: Sequence[RowBlocks]) -> RowBlocks:
    """Combine several write requests into one, whose rows are numbered through all of them.

    Blocks with the same columns are merged, and so are sparse blocks, which list only the values that exist. Blocks
    stay apart if they differ in `kind_of`, for example in their write rules.
    """
    if len(requests) == 1:
        return requests[0]
    by_kind: dict[object, list[PlacedBlock]] = {}
    refusals: Refusals = []
    start = 0
    for request in requests:
        for each in request.blocks:
            by_kind.setdefault(kind_of(each.block), []).append(
                PlacedBlock(each.block, each.rows + start, each.received)
            )
        refusals += [(error, [start + row for row in positions]) for error, positions in request.refusals]
        start += request.count
    return RowBlocks(start, list(map(merged, by_kind.values())), refusals)


def errors_by_request(refused: Refused, requests: Sequence[RowBlocks]) -> list[Refused]:
    """Divide the row errors of a joined request among the original requests, by each row's position there."""
    if len(requests) == 1:
        return [refused]
    starts = list(accumulate([request.count for request in requests], initial=0))
    found: list[Refused] = [{} for _ in requests]
    for row, error in refused.items():
        number = bisect_right(starts, row) - 1
        found[number][row - starts[number]] = error
    return found

"""Sends calls to other nodes without a waiting caller, through *lanes*: queues with their own thread and connection."""

import os
import select
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import structlog

from iotdb_cluster.clock import OnProgress
from iotdb_cluster.errors import Busy, ClusterError, RemoteError, StatusCode, Unreachable
from iotdb_cluster.protocol.rpc.caller import BegunCall
from iotdb_cluster.protocol.rpc.listener import join_all
from iotdb_cluster.protocol.rpc.stream import AT_ONCE
from iotdb_cluster.protocol.rpc.transport import Invocation, Lane, Port
from iotdb_cluster.server.node.peers.peer_connection import Connector, PeerConnection
from iotdb_cluster.types.identity import Node

log = structlog.get_logger()

QUEUE_MAX_COUNT = 1_000
"""The most calls that may wait in one lane (a queue of calls to one node). Beyond that, a call fails at once."""

IDLE_S = 30.0
"""The time without calls after which a lane ends its thread and its connection."""

LOOK_MS = 1_000
"""The longest time for which a lane's thread sleeps, and so how late it may notice that a call has timed out."""

LaneKey = tuple[Node, Port, tuple[Lane, int]]


@dataclass(slots=True)
class QueuedCall:
    """A call to another node that waits in a lane (a queue with its own thread and connection).

    `build` creates the request when it is sent, and `on_done` gets the result or the error.
    """

    build: Callable[[], Invocation]
    timeout_ms: int
    ends_at_ms: int
    """The time at which the call's first timeout ends. Its time in the queue counts."""
    on_done: Callable[[Any], None]
    on_progress: OnProgress | None = None
    begun: BegunCall | None = None
    """The call in progress, or None until it was sent."""

    def done(self, result: Any) -> None:
        """Report the outcome. An error in the callback is logged, and does not end the lane."""
        try:
            self.on_done(result)
        except Exception as error:
            log.error("on_done_failed", exc_info=error)


class _LaneThread:
    """The thread of one lane (a queue of calls to one node), which owns the lane's connection.

    While the connection is open and no call is under way, the thread that submits a call tries to send it itself,
    because waking this thread would cost more. This thread sends the other calls, and reads all answers.

    `put` and `end` are called under the lock of `Lanes`, which guards `_queue`, `_sent`, `_is_waiting` and
    `_is_over`.
    """

    def __init__(self, lanes: Lanes, connector: Connector, key: LaneKey) -> None:
        self._lanes = lanes
        self._connector = connector
        self.key = key
        self._queue: deque[QueuedCall] = deque()
        self._is_waiting = False
        """True while this thread waits for a call."""
        self._sent: QueuedCall | None = None
        """A call that another thread has sent."""
        self._is_over = False
        self._connection: PeerConnection | None = None
        self._poll = select.poll()
        self._descriptor = self._wake_up = -1
        to, port, (kind, number) = key
        self._forwards = kind is Lane.FORWARD
        """If true, calls cannot be repeated. One that is sent into a closed connection would fail a client's write."""
        name = f"lane-{to.identifier}-{port.value}-{kind.value}-{number}"
        self.thread = threading.Thread(target=self._run, name=name, daemon=True)

    def put(self, call: QueuedCall) -> bool:
        """Send or queue a call; False if the queue is full."""
        if self._is_waiting and self._connection is not None and self._send_now(self._connection, call):
            return True
        if len(self._queue) >= QUEUE_MAX_COUNT:
            return False
        self._queue.append(call)
        self._wake()
        return True

    def end(self) -> None:
        """End the thread. Queued calls fail, and the current one loses its connection."""
        self._is_over = True
        self._wake()
        connection = self._connection
        if connection is not None:
            connection.interrupt()

    def is_empty(self) -> bool:
        return not self._queue and self._sent is None

    def _send_now(self, connection: PeerConnection, call: QueuedCall) -> bool:
        """Send a call from the submitting thread, without blocking.

        Return False if that fails. The lane's own thread then tries again, and reports any error.
        """
        if self._connector.is_outdated(connection):
            return False
        try:
            call.begun = connection.begin_call(*call.build())
        except Exception:  # noqa: BLE001 - see above
            return False
        if call.begun.unsent:
            self._wake()
        self._is_waiting = False
        self._sent = call
        return True

    def _wake(self) -> None:
        if self._is_waiting:
            os.eventfd_write(self._wake_up, 1)

    def _run(self) -> None:
        self._wake_up = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self._poll.register(self._wake_up, select.POLLIN)
        while (call := self._next()) is not None:
            call.done(self._outcome(call))
        self._drop()
        os.close(self._wake_up)
        for unsent in self._queue:
            unsent.done(Unreachable("this node stops"))

    def _next(self) -> QueuedCall | None:
        """Wait for a call. None if the lane ends."""
        idle_until_s = time.monotonic() + self._lanes.idle_s
        wait_ms = min(self._lanes.idle_s * 1000, LOOK_MS)
        while True:
            with self._lanes.guard:
                if self._is_over:
                    return None
                if self._queue:
                    return self._queue.popleft()
                self._is_waiting = True
            ready = [descriptor for descriptor, _ in self._poll.poll(wait_ms)]
            with self._lanes.guard:
                self._is_waiting = False
                call, self._sent = self._sent, None
            if self._wake_up in ready:
                os.eventfd_read(self._wake_up)
                ready.remove(self._wake_up)
            if call is not None:
                return call
            if ready:
                self._drop()  # the other side has closed the connection
            elif time.monotonic() >= idle_until_s and self._lanes.retire(self):
                return None

    def _outcome(self, call: QueuedCall) -> Any:
        try:
            if call.begun is None and self._connector.now_ms() >= call.ends_at_ms:
                raise Unreachable(f"the call was queued until its time was over; {self.key[0]} was not called")
            if call.begun is None and self._connection is not None and self._is_stale(self._connection):
                self._drop()
            connection = self._connection or self._connect(call.ends_at_ms)
            if call.begun is None:
                call.begun = connection.begin_call(*call.build())
            connection.on_progress = call.on_progress
            return self._connector.end_call(connection, call.begun, call.ends_at_ms, call.timeout_ms)
        except ClusterError as error:
            # A stopping node refuses one call with this code, and then closes the connection.
            is_last = self._forwards and isinstance(error, RemoteError) and error.code == StatusCode.NO_LEADER
            if self._connection is not None and (is_last or not self._connection.is_open):
                self._drop()
            return error
        except Exception as error:
            log.error("call_not_built", lane=self.thread.name, exc_info=error)
            return error
        finally:
            if self._connection is not None:
                self._connection.on_progress = None  # It may keep a large message alive.

    def _is_stale(self, connection: PeerConnection) -> bool:
        return self._connector.is_outdated(connection) or (self._forwards and not connection.is_usable)

    def _connect(self, ends_at_ms: int) -> PeerConnection:
        to, port, (kind, _) = self.key
        self._connection = connection = self._connector.connect(to, port, ends_at_ms)
        if kind is Lane.CONTROL:
            connection.allow_progress_until(AT_ONCE)
        self._descriptor = connection.descriptor
        self._poll.register(self._descriptor, select.POLLIN)
        if self._connector.now_ms() >= ends_at_ms:
            raise Unreachable(f"connecting took all the time of the call; {to} was not called")
        return connection

    def _drop(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            self._poll.unregister(self._descriptor)
            connection.close()


class Lanes:
    """A node's lanes: queues of calls to other nodes, each with its own thread and connection.

    A lane starts with its first call, and ends when it is idle.
    """

    def __init__(self, connector: Connector, idle_s: float = IDLE_S) -> None:
        self._connector = connector
        self.idle_s = idle_s
        self.guard = threading.Lock()
        self._lanes: dict[LaneKey, _LaneThread] = {}
        self._closed = False

    def __len__(self) -> int:
        return len(self._lanes)

    def put(self, key: LaneKey, call: QueuedCall) -> None:
        with self.guard:
            refusal = Unreachable("this node stops") if self._closed else self._put(key, call)
        if refusal is not None:
            call.done(refusal)

    def _put(self, key: LaneKey, call: QueuedCall) -> Busy | None:
        lane = self._lanes.get(key)
        if lane is None:
            lane = _LaneThread(self, self._connector, key)
            try:
                lane.thread.start()
            except RuntimeError as error:
                return Busy(f"no thread for {lane.thread.name}: {error}")
            self._lanes[key] = lane
        if lane.put(call):
            return None
        return Busy(f"{QUEUE_MAX_COUNT} calls wait in {lane.thread.name}")

    def retire(self, lane: _LaneThread) -> bool:
        """Remove an idle lane and return True, or return False if a new call was queued meanwhile."""
        with self.guard:
            if not lane.is_empty():
                return False
            if self._lanes.get(lane.key) is lane:
                del self._lanes[lane.key]
            return True

    def close(self, timeout_s: float) -> bool:
        """End all lanes; False if a thread still runs after `timeout_s`."""
        ends_at_s = time.monotonic() + timeout_s
        with self.guard:
            self._closed = True
            lanes = list(self._lanes.values())
            self._lanes.clear()
            for lane in lanes:
                lane.end()
        return join_all([lane.thread for lane in lanes], ends_at_s)

"""The simulated `Transport`: lanes that keep their order, each a connection that begins with `hello`."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from iotdb_cluster.clock import Clock, OnProgress, RequestProgress
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.errors import NotAuthenticated, Unreachable
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.rpc.handshake import Greeting
from iotdb_cluster.protocol.rpc.transport import Invocation, Lane, Port
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction
from tests.sim.cluster.calls import Caller, Connection, OnDone

SERVICES = {Port.META: "MetaExtension", Port.DATA: "DataExtension"}

_Build = Callable[[], Invocation]
_Job = tuple[_Build, int, OnDone, OnProgress | None]


class SimTransport:
    """Calls of one node to others."""

    def __init__(self, caller: Caller, clock: Clock, secret: bytes, introductions: Callable[[], Introductions]) -> None:
        self._clock = clock
        self._caller = caller
        self._secret = secret
        self._introductions = introductions
        self._lanes: dict[tuple[Node, Port, tuple[Lane, int]], _LaneQueue] = {}
        self._free: dict[tuple[Node, Port], list[Connection]] = {}
        self.refusals = 0

    def send(
        self,
        to: Node,
        port: Port,
        lane: tuple[Lane, int],
        build: _Build,
        timeout_ms: int,
        on_done: OnDone,
        on_progress: OnProgress | None = None,
    ) -> None:
        """Queue a call on its lane."""
        key = (to, port, lane)
        queue = self._lanes.get(key)
        if queue is None:
            queue = self._lanes[key] = _LaneQueue(self, to, port)
        has_fixed_time = lane[0] is Lane.CONTROL
        queue.add((build, timeout_ms, on_done, None if has_fixed_time else on_progress or _is_wanted))

    def call(self, to: Node, port: Port, method: str, arguments: tuple[Any, ...], timeout_ms: int) -> Pending[Any]:
        """Call over a connection of its own, kept for the next one when all went well."""
        pending: Pending[Any] = Pending()
        free = self._free.setdefault((to, port), [])
        while free and self.is_outdated(free[-1]):
            free.pop().close()
        connection = free.pop() if free else self.connect(to, port)

        def done(result: Any) -> None:
            if not connection.is_broken:
                free.append(connection)
            if isinstance(result, Exception):
                pending.fail(result)
            else:
                pending.resolve(result)

        request = RequestProgress.current()

        def note_progress(moved_bytes: int) -> bool:
            request.note(self._clock.now_ms())
            return True

        self.introduced(connection, to, lambda: (method, arguments), timeout_ms, done, note_progress)
        return pending

    def introduce(self, ip: str, meta_port: int, timeout_ms: int) -> Pending[Introduction]:
        """Say `hello` to whoever answers on a meta port."""
        pending: Pending[Introduction] = Pending()
        connection = self._caller.connect(ip, meta_port, SERVICES[Port.META])

        greeting = Greeting(self._secret, self._introductions().own())

        def done(answer: Any) -> None:
            connection.close()
            if isinstance(answer, Exception):
                pending.fail(Unreachable(f"{ip}:{meta_port} did not answer hello: {answer}"))
                return
            try:
                pending.resolve(greeting.accepted(answer)[0])
            except NotAuthenticated as error:
                pending.fail(error)

        connection.call("hello", (greeting.request(),), timeout_ms, done)
        return pending

    def call_as_tool(
        self, to: Node, method: str, arguments: tuple[Any, ...], timeout_ms: int, *, accepts_any_node: bool = False
    ) -> Pending[Any]:
        """Call a meta port over a new connection, on which nobody is introduced."""
        connection = self.connect(to, Port.META)

        def call(method: str, *arguments: Any) -> Pending[Any]:
            answered: Pending[Any] = Pending()

            def done(result: Any) -> None:
                (answered.fail if isinstance(result, Exception) else answered.resolve)(result)

            connection.call(method, arguments, timeout_ms, done)
            return answered

        async def work() -> Any:
            greeting = Greeting(self._secret, None, expected=None if accepts_any_node else to)
            await call("prove", greeting.accepted(await call("hello", greeting.request()))[1])
            return await call(method, *arguments)

        pending: Pending[Any] = Pending()

        def ended(result: Any, error: Exception | None) -> None:
            connection.close()
            if error is None:
                pending.resolve(result)
            else:
                pending.fail(error)

        self._caller.actor.run(work(), ended)
        return pending

    @property
    def backlog(self) -> int:
        """Calls that wait in some lane."""
        return sum(len(queue.waiting) for queue in self._lanes.values())

    def connect(self, to: Node, port: Port) -> Connection:
        """A fresh connection to a node's port."""
        number = to.meta_port if port is Port.META else to.data_port
        return self._caller.connect(to.ip, number, SERVICES[port])

    def is_outdated(self, connection: Connection) -> bool:
        """Like `Connector.is_outdated`."""
        return connection.peer is not None and self._introductions().has_started_again(connection.peer)

    def introduced(
        self,
        connection: Connection,
        to: Node,
        build: _Build,
        timeout_ms: int,
        on_done: OnDone,
        on_progress: OnProgress | None,
    ) -> None:
        """Call over a connection; `hello` first, where that was not said on it yet."""

        def go_on() -> None:
            method, arguments = build()
            connection.call(method, arguments, timeout_ms, on_done, on_progress)

        def greeted(answer: Any) -> None:
            if isinstance(answer, Exception):
                on_done(Unreachable(f"{to} did not answer hello: {answer}"))
                return
            try:
                peer, proof = greeting.accepted(answer)
            except NotAuthenticated as error:
                connection.close()
                on_done(Unreachable(error.message))
                return
            fault = self._introductions().fault_of_answer(to.identifier, peer)
            if fault is not None:
                self.refusals += 1
                connection.close()
                on_done(Unreachable(fault))
                return
            connection.call("prove", (proof,), timeout_ms, partial(proven, peer))

        def proven(peer: Introduction, answer: Any) -> None:
            if isinstance(answer, Exception):
                connection.close()
                on_done(Unreachable(f"{to} did not take the proof: {answer}"))
                return
            connection.peer = peer
            go_on()

        if connection.peer is not None:
            go_on()
        else:
            greeting = Greeting(self._secret, self._introductions().own())
            connection.call("hello", (greeting.request(),), timeout_ms, greeted)


def _is_wanted(moved_bytes: int) -> bool:
    return True


class _LaneQueue:
    """One call at a time; a connection that broke is replaced for the next one."""

    def __init__(self, transport: SimTransport, to: Node, port: Port) -> None:
        self._transport = transport
        self._to = to
        self._port = port
        self._connection: Connection | None = None
        self._is_busy = False
        self.waiting: deque[_Job] = deque()

    def add(self, job: _Job) -> None:
        self.waiting.append(job)
        self._next()

    def _next(self) -> None:
        if self._is_busy or not self.waiting:
            return
        self._is_busy = True
        build, timeout_ms, on_done, on_progress = self.waiting.popleft()
        if self._connection is not None and self._transport.is_outdated(self._connection):
            self._connection.close()
        if self._connection is None or self._connection.is_broken:
            self._connection = self._transport.connect(self._to, self._port)

        def done(result: Any) -> None:
            self._is_busy = False
            on_done(result)
            self._next()

        self._transport.introduced(self._connection, self._to, build, timeout_ms, done, on_progress)

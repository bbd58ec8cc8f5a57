"""Calls to other nodes: identity is proved first, lanes keep their order, and outcomes are never guessed."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any
from unittest.mock import Mock

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.errors import NoLeader, NotAuthenticated, OutcomeUnknown, RemoteError, RequestError, Unreachable
from iotdb_cluster.metrics import Metrics
from iotdb_cluster.pending import Pending, drive, gather
from iotdb_cluster.protocol.rpc.handshake import Handshake, Side, new_nonce
from iotdb_cluster.protocol.rpc.listener import ThriftServer
from iotdb_cluster.protocol.rpc.nodes import introduction_struct
from iotdb_cluster.protocol.rpc.transport import Lane, Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.server.node.peers import transport as peers
from iotdb_cluster.server.node.peers.backoff import LONGEST_PAUSE_MS, Backoff
from iotdb_cluster.server.node.peers.lanes import Lanes, QueuedCall
from iotdb_cluster.server.node.peers.peer_connection import Connector
from iotdb_cluster.server.node.peers.transport import PeerTransport
from iotdb_cluster.types.identity import Node, NodeId, Start
from iotdb_cluster.types.introduction import Introduction
from tests.nodes.rig import wait_for
from tests.protocol.rpc.rig import CODEC, serving

SERVICE = "MetaExtension"
CONTROL, FORWARD = (Lane.CONTROL, 0), (Lane.FORWARD, 0)
TIME_MS = 10_000
IDENTIFIER, OTHER_IDENTIFIER = 5, 6
OUR_LANES = (f"lane-{IDENTIFIER}-", f"lane-{OTHER_IDENTIFIER}-")
"""Threads to the peers of these tests; clusters that other tests keep for the whole run have lanes, too."""


SECRET = b"known to both sides"


def introduction_of(identifier: int) -> Introduction:
    """What a node with this identifier says of itself."""
    return Introduction(
        node=Node("127.0.0.1", 1, NodeId(identifier), 2),
        cluster_id=None,
        start=Start(1, 2),
        recent_starts=(),
        seed_list="",
        blind=False,
        replica_num=3,
        timestamp_precision="ms",
        slot_count=10_000,
        hash_seed=2333,
        cluster_name="",
        required_format=2,
    )


class Names:
    """Believes an identifier and nothing else."""

    def own(self) -> Introduction:
        return introduction_of(1)

    def fault_of_answer(self, expected: NodeId | None, peer: Introduction) -> str | None:
        found = peer.node.identifier
        return None if found == expected else f"{found} answers where {expected} was expected"

    def has_started_again(self, shown: Introduction) -> bool:
        return False

    def note_secret(self, node, *, is_common):
        pass


@dataclass
class Peer:
    """A node that answers; `seen` has the terms of all `timeoutNow` calls, by which calls are told apart."""

    identifier: int = IDENTIFIER
    seen: list[int] = field(default_factory=list)
    hellos: list[int] = field(default_factory=list)
    before_answer: Callable[[int], None] = lambda term: None
    knows_hello: bool = True
    secret: bytes = SECRET
    proofs: int = 0
    starts: int = 1
    connection: Any = None

    def table(self) -> dict[str, Callable[..., Any]]:
        table: dict[str, Callable[..., Any]] = {"timeoutNow": self.timeout_now, "requestCommitIndex": self.index}
        return table | {"hello": self.hello, "prove": self.prove} if self.knows_hello else table

    def hello(self, request: Any, connection: Any) -> Any:
        self.hellos.append(connection.id)
        own = replace(introduction_of(self.identifier), start=Start(self.starts, 2))
        connection.handshake = Handshake(self.secret, request.nonce, new_nonce()), introduction_of(1).node
        handshake, _ = connection.handshake
        return structs.HelloAnswer(
            nonce=handshake.listener_nonce,
            proof=handshake.proof(Side.LISTENER, own.node),
            introduction=introduction_struct(own),
        )

    def prove(self, proof: bytes, connection: Any) -> None:
        handshake, caller = connection.handshake
        assert handshake.is_proof(proof, Side.CALLER, caller)
        self.proofs += 1

    def timeout_now(self, term: int, leader: Any, header: Any, condition: Any, connection: Any) -> int:
        self.seen.append(term)
        self.connection = connection
        self.before_answer(term)
        if term < 0:
            raise NoLeader("a negative term")
        return term

    def index(self, header: Any, connection: Any) -> int:
        return 77


def node_at(server: ThriftServer, identifier: int = IDENTIFIER) -> Node:
    host, port = server.address
    return Node(host, port, NodeId(identifier), 1)


@contextmanager
def transport(**options: Any) -> Iterator[PeerTransport]:
    connector = Connector(CODEC, SECRET, Names, MonotonicClock().now_ms, lambda low, high: low, Metrics().round_trips)
    made = PeerTransport(connector, **options)
    try:
        yield made
    finally:
        assert made.close(10)
        assert [] == [t.name for t in threading.enumerate() if t.name.startswith(OUR_LANES)]


@contextmanager
def peer_and_transport(**options: Any) -> Iterator[tuple[Peer, Node, PeerTransport]]:
    peer = Peer()
    with serving(peer.table(), service=SERVICE) as server, transport(**options) as made:
        yield peer, node_at(server), made


def arguments(term: int) -> tuple[Any, ...]:
    return (term, STRUCTS["Node"].make(ip="x", metaPort=1, nodeIdentifier=1, dataPort=2), None, None)


class Outcomes:
    """Collects what sent calls come to."""

    def __init__(self) -> None:
        self.all: list[Any] = []
        self._come = threading.Semaphore(0)

    def __call__(self, result: Any) -> None:
        self.all.append(result)
        self._come.release()

    def wait(self, count: int) -> list[Any]:
        for _ in range(count):
            assert self._come.acquire(timeout=10)
        return self.all


def send(made: PeerTransport, to: Node, term: int, on_done: Callable[[Any], None], lane: Any = CONTROL) -> None:
    made.send(to, Port.META, lane, lambda: ("timeoutNow", arguments(term)), TIME_MS, on_done)


# -- lanes -------------------------------------------------------------------------------------------------------------


def test_calls_of_a_lane_keep_their_order_over_one_connection() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()
        for term in range(50):
            send(made, to, term, outcomes)
        assert list(range(50)) == outcomes.wait(50) == peer.seen
        assert 1 == len(peer.hellos)


def test_a_call_to_an_idle_lane_is_sent_by_the_thread_that_brings_it() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes, builders = Outcomes(), []

        def build() -> tuple[str, tuple[Any, ...]]:
            builders.append(threading.current_thread())
            return "timeoutNow", arguments(1)

        def is_built_here() -> bool:
            made.send(to, Port.META, CONTROL, build, TIME_MS, outcomes)
            outcomes.wait(1)
            return builders[-1] is threading.current_thread()

        assert not is_built_here()  # the thread of the lane has to connect first
        wait_for(is_built_here, "the lane is idle")
        assert len(builders) == len(peer.seen)
        assert 1 == len(peer.hellos)


def test_a_call_that_the_socket_does_not_take_at_once_arrives_whole() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()
        large = (2, STRUCTS["Node"].make(ip="x" * 900_000, metaPort=1, nodeIdentifier=1, dataPort=2), None, None)
        for _ in range(20):
            send(made, to, 1, outcomes)
            outcomes.wait(1)
            made.send(to, Port.META, CONTROL, lambda: ("timeoutNow", large), TIME_MS, outcomes)
            outcomes.wait(1)
        assert [1, 2] * 20 == outcomes.all == peer.seen


def test_a_lane_connects_again_after_the_peer_has_closed_its_connection() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()
        send(made, to, 1, outcomes)
        outcomes.wait(1)
        peer.connection.end(at_once=True)

        def is_answered() -> bool:
            send(made, to, 2, outcomes)
            return outcomes.wait(1)[-1] == 2

        wait_for(is_answered, "a call by a new connection")
        assert 2 == len(peer.hellos)


def test_a_forwarded_write_is_not_sent_into_a_connection_that_was_closed_after_the_call_before() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()

        def close_and_send(result: Any) -> None:
            peer.connection.end(at_once=True)
            send(made, to, 2, outcomes, FORWARD)

        send(made, to, 1, close_and_send, FORWARD)
        assert [2] == outcomes.wait(1)


def test_a_forwarded_write_does_not_follow_the_last_answer_of_a_stopping_node() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()
        send(made, to, -1, outcomes, FORWARD)
        send(made, to, 1, outcomes, FORWARD)
        assert 1 == outcomes.wait(2)[1]
        assert 2 == len(peer.hellos)


def test_a_stalled_lane_does_not_hold_up_another() -> None:
    with peer_and_transport() as (peer, to, made):
        release, slow, fast = threading.Event(), Outcomes(), Outcomes()
        peer.before_answer = lambda term: None if term < 100 else bool(release.wait(10)) or None
        send(made, to, 100, slow, (Lane.BULK, 0))
        send(made, to, 1, fast)
        assert [1] == fast.wait(1)
        assert [] == slow.all
        release.set()
        assert [100] == slow.wait(1)


def test_a_call_is_built_only_when_its_turn_has_come() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes, built_after = Outcomes(), []

        def build() -> tuple[str, tuple[Any, ...]]:
            built_after.append(list(peer.seen))
            return "timeoutNow", arguments(2)

        send(made, to, 1, outcomes)
        made.send(to, Port.META, CONTROL, build, TIME_MS, outcomes)
        assert [1, 2] == outcomes.wait(2)
        assert [[1]] == built_after


def test_a_call_that_cannot_be_built_fails_alone() -> None:
    with peer_and_transport() as (_, to, made):
        outcomes = Outcomes()
        made.send(to, Port.META, CONTROL, lambda: ("timeoutNow", 1 // 0), TIME_MS, outcomes)  # type: ignore[arg-type, return-value]
        send(made, to, 1, outcomes)
        first, second = outcomes.wait(2)
        assert isinstance(first, ZeroDivisionError)
        assert 1 == second


def test_an_error_in_a_callback_does_not_end_the_lane() -> None:
    with peer_and_transport() as (_, to, made):
        outcomes = Outcomes()
        send(made, to, 1, lambda result: 1 // 0)
        send(made, to, 2, outcomes)
        assert [2] == outcomes.wait(1)


def test_a_refusal_is_an_answer_and_keeps_the_connection() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()
        send(made, to, -1, outcomes)
        send(made, to, 1, outcomes)
        refusal, good = outcomes.wait(2)
        assert isinstance(refusal, RemoteError)
        assert 702 == refusal.code
        assert 1 == good
        assert 1 == len(peer.hellos)


def test_a_call_without_an_answer_in_time_is_unknown_and_the_next_goes_by_a_new_connection() -> None:
    with peer_and_transport() as (peer, to, made):
        release, outcomes = threading.Event(), Outcomes()
        peer.before_answer = lambda term: bool(release.wait(10)) or None if term == 1 else None
        made.send(to, Port.META, CONTROL, lambda: ("timeoutNow", arguments(1)), 1_000, outcomes)
        send(made, to, 2, outcomes)
        late, good = outcomes.wait(2)
        release.set()
        assert isinstance(late, OutcomeUnknown)
        assert 2 == good
        assert 2 == len(peer.hellos)


def test_a_call_whose_time_is_over_before_its_turn_is_not_sent() -> None:
    with peer_and_transport() as (peer, to, made):
        outcomes = Outcomes()
        peer.before_answer = lambda term: None
        made.send(to, Port.META, CONTROL, lambda: ("timeoutNow", arguments(1)), 0, outcomes)
        (outcome,) = outcomes.wait(1)
        assert isinstance(outcome, Unreachable)
        assert [] == peer.seen


def test_a_lane_that_idles_ends_its_thread_and_comes_back_when_needed() -> None:
    with peer_and_transport(lane_idle_s=0.01) as (_, to, made):
        outcomes = Outcomes()
        send(made, to, 1, outcomes)
        assert [1] == outcomes.wait(1)
        for thread in threading.enumerate():
            if thread.name.startswith(OUR_LANES):
                thread.join(10)
        assert 0 == len(made.lanes)
        send(made, to, 2, outcomes)
        assert [1, 2] == outcomes.wait(1)


def test_a_lane_that_is_full_refuses_and_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("iotdb_cluster.server.node.peers.lanes.QUEUE_MAX_COUNT", 2)
    with peer_and_transport() as (peer, to, made):
        asked, release, outcomes = threading.Event(), threading.Event(), Outcomes()

        def stall(term: int) -> None:
            asked.set()
            release.wait(10)

        peer.before_answer = stall
        send(made, to, 0, outcomes)
        assert asked.wait(10)
        for term in (1, 2, 3):
            send(made, to, term, outcomes)
        assert ["2 calls wait in lane-5-meta-control-0"] == [error.message for error in outcomes.wait(1)]
        release.set()
        assert [0, 1, 2] == outcomes.wait(3)[1:]


def test_a_close_settles_every_call() -> None:
    peer, outcomes, asked, release = Peer(), Outcomes(), threading.Event(), threading.Event()

    def stall(term: int) -> None:
        asked.set()
        release.wait(10)

    peer.before_answer = stall
    with serving(peer.table(), service=SERVICE) as server:
        with transport() as made:
            for term in range(3):
                send(made, node_at(server), term, outcomes)
            assert asked.wait(10)
        send(made, node_at(server), 4, outcomes)
        release.set()
        assert [OutcomeUnknown, Unreachable, Unreachable, Unreachable] == [type(x) for x in outcomes.wait(4)]
        assert [0] == peer.seen


class Unreachables:
    """Nodes whose machines are off: a connection to one of them takes for ever."""

    def __init__(self, count: int) -> None:
        self.all_asked = threading.Barrier(count + 1)
        self.given_up = threading.Event()

    def connect(self, to: Node, port: Port, ends_at_ms: int) -> Any:
        self.all_asked.wait(10)
        self.given_up.wait(10)
        raise Unreachable("its machine is off")

    def end_call(self, connection: Any, call: Any, ends_at_ms: int) -> Any:
        raise AssertionError("there is no connection")

    def now_ms(self) -> int:
        return 0


def test_the_time_of_a_close_is_for_all_lanes_together(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = Unreachables(20)
    lanes = Lanes(nodes)
    to = Node("10.0.0.9", 1, NodeId(IDENTIFIER), 2)
    for number in range(20):
        lanes.put(
            (to, Port.DATA, (Lane.APPEND, number)), QueuedCall(lambda: ("x", ()), TIME_MS, TIME_MS, lambda _: None)
        )
    nodes.all_asked.wait(10)
    waits_s = []
    join = threading.Thread.join
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "join", lambda thread, wait_s: (waits_s.append(wait_s), join(thread, wait_s)))
        assert not lanes.close(0.2)
    assert 20 == len(waits_s)
    assert sum(waits_s) <= 0.21
    nodes.given_up.set()
    assert lanes.close(10)


async def awaited(call: Pending[Any]) -> Any:
    return await call


# -- calls that a thread waits for -------------------------------------------------------------------------------------


def test_a_call_gives_its_result_and_its_connection_serves_the_next() -> None:
    with peer_and_transport() as (peer, to, made):
        assert [1, 2] == [made.call(to, Port.META, "timeoutNow", arguments(n), TIME_MS).wait() for n in (1, 2)]
        assert 1 == len(peer.hellos)


def test_calls_awaited_together_are_under_way_together() -> None:
    with peer_and_transport() as (peer, to, made):
        meet = threading.Barrier(3)
        peer.before_answer = lambda term: bool(meet.wait(10)) or None
        calls = [made.call(to, Port.META, "timeoutNow", arguments(n), TIME_MS) for n in range(3)]
        assert [0, 1, 2] == drive(gather([awaited(call) for call in calls]), MonotonicClock())
        assert 3 == len(peer.hellos)


def test_a_call_that_is_refused_raises_what_it_was_answered() -> None:
    with peer_and_transport() as (_, to, made):
        with pytest.raises(RemoteError, match="a negative term") as caught:
            made.call(to, Port.META, "timeoutNow", arguments(-1), TIME_MS).wait()
        assert 702 == caught.value.code


def test_a_call_without_an_answer_in_time_is_unknown() -> None:
    with peer_and_transport() as (peer, to, made):
        release = threading.Event()
        peer.before_answer = lambda term: bool(release.wait(10)) or None
        with pytest.raises(OutcomeUnknown, match="no answer within"):
            made.call(to, Port.META, "timeoutNow", arguments(1), 1_000).wait()
        with pytest.raises(OutcomeUnknown):
            made.call(to, Port.META, "timeoutNow", arguments(2), TIME_MS).wait(0.03)
        release.set()
        peer.before_answer = lambda term: None
        assert 3 == made.call(to, Port.META, "timeoutNow", arguments(3), TIME_MS).wait()


def test_a_node_that_restarted_is_called_over_a_new_connection_not_over_the_dead_one() -> None:
    with transport() as made:
        with serving(Peer().table(), service=SERVICE) as server:
            to = node_at(server)
            assert 1 == made.call(to, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()
        with pytest.raises(Unreachable):
            made.call(to, Port.META, "timeoutNow", arguments(2), TIME_MS).wait()


def test_no_call_uses_a_connection_to_an_earlier_start(monkeypatch):
    """After a machine's reset, its connections look open until a call is lost on them."""
    with peer_and_transport() as (peer, to, made):
        monkeypatch.setattr(Names, "has_started_again", lambda names, shown: shown.start.count < peer.starts)
        outcomes = Outcomes()
        for starts, connections in [(1, 2), (1, 2), (2, 4), (2, 4)]:
            peer.starts = starts
            made.call(to, Port.META, "timeoutNow", arguments(starts), TIME_MS).wait()
            send(made, to, starts, outcomes)
            outcomes.wait(1)
            assert connections == len(peer.hellos)
        assert [1] * 4 + [2] * 4 == peer.seen


def test_a_peer_that_dies_behind_a_call_leaves_its_outcome_unknown() -> None:
    with peer_and_transport() as (peer, to, made):
        peer.before_answer = lambda term: peer.connection.end(at_once=True)
        with pytest.raises(OutcomeUnknown, match="closed the connection"):
            made.call(to, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()
        assert [1] == peer.seen


# -- who answers -------------------------------------------------------------------------------------------------------


def test_another_node_at_the_address_is_not_called() -> None:
    with peer_and_transport() as (peer, to, made):
        meant = replace(to, identifier=NodeId(OTHER_IDENTIFIER))
        with pytest.raises(Unreachable, match="5 answers where 6 was expected"):
            made.call(meant, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()
        outcomes = Outcomes()
        send(made, meant, 1, outcomes)
        assert [Unreachable] == [type(x) for x in outcomes.wait(1)]
        assert [] == peer.seen


def test_an_introduction_gives_the_answer_whoever_it_is() -> None:
    with peer_and_transport() as (peer, to, made):
        peer.identifier = 99
        assert 99 == made.introduce(to.ip, to.meta_port, TIME_MS).wait().node.identifier


def test_a_call_as_a_tool_gives_its_proof_only_to_the_node_that_is_meant() -> None:
    with peer_and_transport() as (peer, to, made):
        peer.identifier = OTHER_IDENTIFIER
        with pytest.raises(NotAuthenticated, match="was expected"):
            made.call_as_tool(to, "requestCommitIndex", (None,), TIME_MS).wait()
        assert 0 == peer.proofs


def test_a_node_without_the_secret_is_not_called() -> None:
    with peer_and_transport() as (peer, to, made):
        peer.secret = b"another cluster's"
        with pytest.raises(Unreachable, match="different values of cluster_secret"):
            made.call(to, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()
        with pytest.raises(NotAuthenticated, match="different values of cluster_secret"):
            made.introduce(to.ip, to.meta_port, TIME_MS).wait()
        assert ([], 0) == (peer.seen, peer.proofs)


def test_a_server_that_knows_no_hello_is_not_called() -> None:
    peer = Peer(knows_hello=False)
    with serving(peer.table(), service=SERVICE) as server, transport() as made:
        to = node_at(server)
        with pytest.raises(Unreachable, match="no hello"):
            made.call(to, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()
        assert [] == peer.seen


def test_an_answer_to_another_call_is_never_taken_for_this_one(monkeypatch: pytest.MonkeyPatch) -> None:
    def answer_of_another(term: int, leader: Any, header: Any, condition: Any, connection: Any) -> int:
        return term

    def off_by_one(call: Any, result: Any) -> bytes:
        return CODEC.encode_reply(call._replace(seqid=call.seqid + 1), result)

    peer = Peer()
    with serving(peer.table() | {"timeoutNow": answer_of_another}, service=SERVICE) as server, transport() as made:
        to = node_at(server)
        assert 77 == made.call(to, Port.META, "requestCommitIndex", (None,), TIME_MS).wait()
        monkeypatch.setattr(server._dispatcher, "_codec", Mock(wraps=CODEC, encode_reply=off_by_one))
        with pytest.raises(OutcomeUnknown, match="this answers call 5, not 4"):
            made.call(to, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()


# -- a dead peer costs little ------------------------------------------------------------------------------------------


class HandClock:
    def __init__(self) -> None:
        self.at_ms = 1_000

    def now_ms(self) -> int:
        return self.at_ms

    def wall_ns(self) -> int:
        return 0


def test_attempts_at_a_dead_peer_get_rarer_and_start_afresh_after_a_success() -> None:
    clock = HandClock()
    backoff = Backoff(clock.now_ms, lambda low, high: high)
    backoff.check()
    assert backoff.failed("refused")
    pauses = []
    for _ in range(8):
        with pytest.raises(Unreachable, match="refused"):
            backoff.check()
        before_ms = clock.at_ms
        while True:
            clock.at_ms += 1
            try:
                backoff.check()
            except Unreachable:
                continue
            break
        pauses.append(clock.at_ms - before_ms)
        assert not backoff.failed("refused")
    assert [20, 40, 80, 160, 320, LONGEST_PAUSE_MS, LONGEST_PAUSE_MS, LONGEST_PAUSE_MS] == pauses
    assert backoff.succeeded()
    backoff.check()


def test_a_hanging_peer_is_logged_once() -> None:
    """Its attempts end after 1499 or 1500 ms: that was a line in the log every second for as long as it hung."""
    backoff = Backoff(HandClock().now_ms, lambda low, high: high)
    said = [
        backoff.failed(f"no hello: 127.0.0.1:9003 gave no answer within {time_ms} ms") for time_ms in (1500, 1499, 9)
    ]
    assert [True, False, False] == said
    assert backoff.failed("127.0.0.1:9003 cannot be reached: Connection refused")


def test_a_refused_connection_fails_at_once_and_the_next_call_does_not_even_try(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with serving(Peer().table(), service=SERVICE) as server:
        to = node_at(server)
    attempts = []
    with transport() as made:
        opened = made._connector._open
        monkeypatch.setattr(made._connector, "_open", lambda *args: attempts.append(1) or opened(*args))
        made._connector.now_ms = lambda: 5
        for _ in range(5):
            with pytest.raises(Unreachable, match="refused"):
                made.call(to, Port.META, "timeoutNow", arguments(1), TIME_MS).wait()
    assert [1] == attempts


def test_idle_connections_are_bounded_in_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peers, "IDLE_MAX_COUNT", 2)
    with peer_and_transport() as (_, to, made):
        calls = [made.call(to, Port.META, "timeoutNow", arguments(n), TIME_MS) for n in range(6)]
        drive(gather([awaited(call) for call in calls]), MonotonicClock())
        assert [2] == [len(idle) for idle in made._idle.values()]


@pytest.mark.parametrize(("is_late", "words"), [(False, "does not accept this node"), (True, "took too long")])
def test_a_late_greeting_is_not_called_a_refusal(is_late, words):
    is_over = threading.Event()

    def prove(proof, connection):
        if is_late:
            is_over.wait(10)
        raise NotAuthenticated("wrong proof")

    with serving(Peer().table() | {"prove": prove}, service=SERVICE) as server, transport() as made:
        outcomes = Outcomes()
        call = "timeoutNow", arguments(1)
        made.send(node_at(server), Port.META, CONTROL, lambda: call, 500 if is_late else TIME_MS, outcomes)
        (error,) = outcomes.wait(1)
        is_over.set()
    assert words in error.message


def test_calls_as_a_tool_wait_for_silent_nodes_at_the_same_time() -> None:
    with peer_and_transport() as (_, to, made), socket.create_server((to.ip, 0)) as silent:
        silent.settimeout(TIME_MS / 1000)
        frozen = Node(to.ip, silent.getsockname()[1], to.identifier, to.data_port)
        calls = [made.call_as_tool(frozen, "report", (), TIME_MS) for _ in range(2)]
        with silent.accept()[0], silent.accept()[0]:
            assert not any(call.done for call in calls)
        for call in calls:
            with pytest.raises(RequestError):
                call.wait()

"""Large requests share a budget of memory. They wait unread, or are refused without effect."""

import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from iotdb_cluster.errors import RemoteError
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.system.budgets import frame_budget
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.types.helpers.sizes import MIB
from tests.nodes.rig import wait_for
from tests.protocol.rpc.rig import CODEC, ECHO, SERVICE, RawCaller, echo, framed, metadata_call, serving

METHOD = "fetchMetadata"
REFUSAL = "702 NO_LEADER: the node is overloaded: .* had no effect"


def large(name, size=3 * MIB):
    return framed(metadata_call(name.ljust(size)))


@contextmanager
def budgeted(budget_bytes=MIB, timeout_ms=600_000):
    """A server whose handler keeps the request named "hold" until `go_on` is set."""
    admission = Admission(budget_bytes=budget_bytes, timeout_ms=timeout_ms)
    rig = SimpleNamespace(admission=admission, budget=admission.budget, handled=[], go_on=threading.Event())

    def handle(request, connection):
        name = request.columnPath.strip()
        rig.handled.append(name)
        connection.is_proven |= name == "prove"
        assert name != "hold" or rig.go_on.wait(60)
        return structs.TSFetchMetadataResp(status=status(), dataType=name)

    with serving({METHOD: handle, ECHO: echo}, admission=admission) as server, ExitStack() as callers:
        callers.callback(rig.go_on.set)
        rig.connect = lambda: callers.enter_context(RawCaller(server))
        yield rig


def ask(caller, frame):
    caller.send(frame)
    return caller.answer(method=METHOD).dataType


def hold(rig):
    rig.connect().send(large("hold"))
    wait_for(lambda: "hold" in rig.handled, "the first request runs")


def test_large_requests_wait_for_each_other_and_small_ones_do_not():
    names = [f"r{number}" for number in range(6)]
    with budgeted() as rig, ThreadPoolExecutor(len(names)) as pool:
        hold(rig)
        answers = [pool.submit(ask, rig.connect(), large(name)) for name in names]
        wait_for(lambda: len(names) == rig.admission.waiting_count, "all others wait")
        assert 5 == rig.connect().call(5)
        assert ["hold"] == rig.handled
        rig.go_on.set()
        assert names == [answer.result() for answer in answers]


def test_a_request_that_cannot_begin_in_time_is_refused_and_its_connection_goes_on():
    with budgeted(timeout_ms=30) as rig:
        hold(rig)
        caller = rig.connect()
        with pytest.raises(RemoteError, match=REFUSAL):
            ask(caller, large("late"))
        assert 5 == caller.call(5)
        assert (["hold"], 1) == (rig.handled, rig.admission.recent_refusal_count)


def test_a_message_without_a_frame_needs_the_budget_too():
    with budgeted(budget_bytes=1, timeout_ms=30) as rig:
        hold(rig)
        caller = rig.connect()
        caller.send(large("late", MIB)[4:])
        with pytest.raises(RemoteError, match=REFUSAL):
            CODEC.decode_reply(caller.socket.recv(MIB), SERVICE, METHOD, 7)


def test_another_node_never_waits():
    with budgeted() as rig:
        hold(rig)
        peer = rig.connect()
        ask(peer, large("prove", 0))
        assert "entries" == ask(peer, large("entries"))


def test_a_request_whose_client_has_left_while_it_waited_is_not_carried_out():
    with budgeted(budget_bytes=1) as rig:
        hold(rig)
        with rig.connect() as leaving:
            leaving.send(large("left", 270_000))
            wait_for(lambda: rig.admission.waiting_count, "it waits")
        rig.go_on.set()
        assert "next" == ask(rig.connect(), large("next"))
        assert ["hold", "next"] == rig.handled


def test_slow_senders_leave_their_memory_to_those_who_wait(monkeypatch):
    monkeypatch.setattr(frame_budget, "SLOW_STEP_S", 0.5)
    with budgeted() as rig:
        slow = rig.connect()
        slow.send(large("slow")[:-10])
        wait_for(lambda: rig.budget._overdraft, "the slow request has the memory")
        assert "quick" == ask(rig.connect(), large("quick"))
        with pytest.raises(RemoteError, match="arrived slowly"):
            ask(slow, large("slow")[-10:])


def test_a_slow_sender_that_holds_little_or_delays_nobody_goes_on():
    budget = frame_budget.FrameBudget(100)
    little, much, overdraft, waiting = (frame_budget.Share() for _ in range(4))
    for share, size in ((little, 10), (much, 80), (overdraft, 500)):
        assert budget.try_grow(share, size)
        share.receives_since_s = -10.0
    assert not any(map(budget.must_yield, (little, much, overdraft)))
    assert not budget.try_grow(waiting, 95)
    assert [False, True, True] == list(map(budget.must_yield, (little, much, overdraft)))
    budget.release(much)
    assert not budget.must_yield(little)


def test_a_large_request_is_delayed_while_a_flush_is_behind_but_not_refused():
    looks = []

    def is_behind():
        looks.append(list(rig.handled))
        return True

    with budgeted() as rig:
        rig.admission.is_flush_behind = is_behind
        assert ("small", []) == (ask(rig.connect(), large("small", 0)), looks)
        assert "large" == ask(rig.connect(), large("large"))
        assert [["small"]] * 2 == looks[:2]


def test_an_idle_connection_does_not_keep_its_last_request():
    frame = large("last")
    with budgeted() as rig:
        tracemalloc.start()
        try:
            ask(rig.connect(), frame)
            assert [] == [trace for trace in tracemalloc.take_snapshot().traces if trace.size >= len(frame) - 4]
        finally:
            tracemalloc.stop()

"""The main thread notices every signal, whichever thread receives it."""

import signal
import threading
from types import SimpleNamespace

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node import threads
from iotdb_cluster.server.node.threads import Shutdown


def test_a_signal_that_another_thread_takes_ends_the_node():
    end = Shutdown()
    before = signal.signal(signal.SIGUSR1, lambda *_: end.stop("told by a signal"))
    has_waited = threading.Timer(20, lambda: end.fault(RuntimeError("the signal was not heard of")))
    taken = threading.Event()

    def take():
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
        taken.wait()

    taker = threading.Timer(0.1, take)  # by then the main thread waits
    try:
        taker.start()
        has_waited.start()
        assert 0 == end.wait()
    finally:
        has_waited.cancel()
        taken.set()
        taker.join()
        signal.signal(signal.SIGUSR1, before)


def test_the_reason_is_shown_once_and_not_for_a_signal():
    shown = []
    told, removed, failed = (Shutdown(shown.append) for _ in range(3))
    told.stop("SIGTERM")
    removed.removed("the cluster has removed this node")
    failed.fault(RuntimeError("the disk fails"))
    for end in (told, removed, failed):
        end.fault(RuntimeError("a later reason"))
    assert [0, 0, 1] == [end.wait() for end in (told, removed, failed)]
    assert ["the cluster has removed this node", "the disk fails"] == shown


def test_a_second_signal_may_come_while_the_first_one_is_handled(monkeypatch):
    end = Shutdown()
    before = signal.signal(signal.SIGUSR1, lambda *_: end.stop("told again"))
    interrupted = SimpleNamespace(info=lambda *_, **__: signal.raise_signal(signal.SIGUSR1))
    monkeypatch.setattr(threads, "log", interrupted)
    try:
        end.stop("told")
        assert 0 == end.wait()
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_a_refusal_that_comes_while_the_node_runs_has_the_status_of_a_refused_start():
    end = Shutdown()
    end.fault(StartRefused("the cluster does not know this node"))
    assert 2 == end.wait()

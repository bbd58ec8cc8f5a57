"""Background work, in order, and urgent work beside it."""

import queue
import threading
from collections.abc import Iterator

import pytest

from iotdb_cluster.server.node.threads import Background

PATIENCE_S = 10.0


@pytest.fixture
def background() -> Iterator[Background]:
    faults: list[BaseException] = []
    background = Background(faults.append, lambda: None)
    background.start()
    yield background
    assert background.stop(PATIENCE_S)
    assert [] == faults


def test_urgent_work_does_not_wait_for_other_work(background: Background) -> None:
    """A flush behind a fence, for which writers wait, once waited for a second for another group's flush."""
    done, go_on = threading.Event(), threading.Event()
    background.submit(go_on.wait)
    background.submit(done.set, is_urgent=True)
    assert done.wait(PATIENCE_S)
    go_on.set()


def test_other_work_is_done_in_order(background: Background) -> None:
    order: list[int] = []
    over = threading.Event()
    for number in range(3):
        background.submit(lambda number=number: order.append(number))
    background.submit(over.set)
    assert over.wait(PATIENCE_S)
    assert [0, 1, 2] == order


def test_a_thread_without_work_tidies_up_once() -> None:
    faults: list[BaseException] = []
    tidied: queue.SimpleQueue[str] = queue.SimpleQueue()
    background = Background(faults.append, lambda: tidied.put(threading.current_thread().name), idle_s=0.01)
    background.start()
    for _ in range(2):
        background.submit(lambda: None)
        assert "background" == tidied.get(timeout=PATIENCE_S)
        with pytest.raises(queue.Empty):
            tidied.get(timeout=0.05)
    assert background.stop(PATIENCE_S)
    assert [] == faults


def test_a_thread_that_always_has_work_tidies_up_between_its_jobs() -> None:
    events: list[object] = []
    background = Background(events.append, lambda: events.append("tidied"), idle_s=PATIENCE_S, busy_s=0)
    for _ in range(2):
        background.submit(lambda: events.append("worked"))
    background.start()
    assert background.stop(PATIENCE_S)
    assert ["worked", "tidied", "worked", "tidied"] == events

"""Turns are taken by the thread that brings an event, or by the thread of the runtime."""

import threading
from collections.abc import Callable

import pytest

from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.server.node.threads import TURNS_MAX, Turns

HOUR_MS = 3_600_000
PATIENCE_S = 10.0


class Work:
    """What waits, and in which threads it was done."""

    def __init__(self, act: Callable[[], None] = lambda: None) -> None:
        self.waiting = 0
        self.done_by: list[str] = []
        self.all_done = threading.Event()
        self._act = act

    def turn(self) -> int:
        if self.waiting:
            self.done_by.append(threading.current_thread().name)
            self.waiting -= 1
            self._act()
        if not self.waiting:
            self.all_done.set()
        return HOUR_MS

    def bring(self, turns: Turns) -> None:
        self.all_done.clear()
        self.waiting += 1
        turns.wake()


def started(work: Work, faults: list[BaseException] | None = None) -> Turns:
    """Turns over `work`, asleep until something is brought."""
    seen = [] if faults is None else faults
    turns = Turns(work.turn, lambda: work.waiting, seen.append)
    turns.start()
    assert work.all_done.wait(PATIENCE_S)
    with turns.turn_lock:
        pass
    return turns


def test_a_thread_that_brings_an_event_takes_the_turn_itself() -> None:
    work = Work()
    turns = started(work)
    work.bring(turns)
    assert [threading.current_thread().name] == work.done_by
    assert turns.stop(PATIENCE_S)


def test_the_thread_that_runs_a_turn_takes_the_events_that_come_meanwhile() -> None:
    others = [lambda: work.bring(turns)]

    def bring_from_another_thread() -> None:
        if others:
            other = threading.Thread(target=others.pop())
            other.start()
            other.join(PATIENCE_S)

    work = Work(bring_from_another_thread)
    turns = started(work)
    work.bring(turns)
    assert 2 * [threading.current_thread().name] == work.done_by
    assert turns.stop(PATIENCE_S)


def test_a_thread_leaves_events_to_the_thread_of_the_runtime_if_there_is_no_end_of_them() -> None:
    more = TURNS_MAX * [True]
    work = Work(lambda: work.bring(turns) if more and more.pop() else None)
    turns = started(work)
    work.bring(turns)
    assert work.all_done.wait(PATIENCE_S)
    assert [*TURNS_MAX * [threading.current_thread().name], "runtime"] == work.done_by
    assert turns.stop(PATIENCE_S)


def test_events_that_come_while_the_runtime_runs_a_turn_do_not_wait_for_its_next_timer(monkeypatch) -> None:
    monkeypatch.setattr("iotdb_cluster.server.node.threads.SLEEP_MAX_MS", HOUR_MS)
    more = [True]
    work = Work(lambda: work.bring(turns) if more and more.pop() else None)
    turns = Turns(work.turn, lambda: work.waiting, lambda fault: None)
    work.waiting = 1
    turns.start()
    assert work.all_done.wait(PATIENCE_S)
    assert ["runtime", "runtime"] == work.done_by
    assert turns.stop(PATIENCE_S)


def test_a_fault_in_a_turn_is_reported_and_not_raised_in_the_calling_thread() -> None:
    def fail() -> None:
        raise StorageFailure("sync", "raft/1.log", "the disk is gone")

    faults: list[BaseException] = []
    work = Work(fail)
    turns = started(work, faults)
    work.bring(turns)
    work.bring(turns)
    assert ["the disk is gone" in str(fault) for fault in faults] == [True]
    assert 1 == len(work.done_by)
    assert turns.stop(PATIENCE_S)


@pytest.mark.parametrize("is_started", [True, False])
def test_nothing_is_done_before_the_start_and_after_the_stop(is_started: bool) -> None:
    work = Work()
    turns = started(work) if is_started else Turns(work.turn, lambda: work.waiting, lambda fault: None)
    if is_started:
        assert turns.stop(PATIENCE_S)
    work.bring(turns)
    assert [] == work.done_by

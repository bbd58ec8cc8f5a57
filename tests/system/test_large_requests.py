"""Large requests are decoded one after the other, small ones never wait for them, and nobody waits for a huge one."""

import threading

import pytest

from iotdb_cluster.system.budgets import large_requests
from iotdb_cluster.system.budgets.large_requests import LARGE_BYTES, turn_of


def test_large_requests_take_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_requests, "LONGEST_WAIT_S", 20)
    done: list[str] = []

    def work(name: str, size: int) -> None:
        with turn_of(bytes(size)):
            done.append(name)

    with turn_of(bytes(LARGE_BYTES)):
        large = threading.Thread(target=work, args=("large", LARGE_BYTES))
        large.start()
        work("small", LARGE_BYTES - 1)
        large.join(0.05)
        assert ["small"] == done
    large.join()
    assert ["small", "large"] == done


def test_a_request_that_takes_long_does_not_stop_the_others() -> None:
    done = threading.Event()

    def work() -> None:
        with turn_of(bytes(LARGE_BYTES)):
            done.set()

    with turn_of(bytes(LARGE_BYTES)):
        threading.Thread(target=work).start()
        assert done.wait(20)
    # The one that did not get the turn has not given it back, either.
    with turn_of(bytes(LARGE_BYTES)):
        assert large_requests._TURN.locked()
    assert not large_requests._TURN.locked()

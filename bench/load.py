"""The load generator: client processes whose threads each send one request after the other."""

import multiprocessing
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from multiprocessing.connection import Connection
from threading import Event
from typing import Self

import numpy as np
from numpy.typing import NDArray

Writer = Callable[[], Iterator[None]]
"""Connects. Each step of the iterator sends a request, and raises unless it succeeds. A writer can be pickled."""

PROCESSES_MAX = 4


@dataclass(slots=True)
class Burst:
    """The requests of a burst. Times are monotonic seconds, which all processes of a machine share."""

    begun_at_s: NDArray[np.float64]
    ended_at_s: NDArray[np.float64]

    @property
    def per_s(self) -> float:
        return len(self.ended_at_s) / float(self.ended_at_s.max() - self.begun_at_s.min())

    @property
    def waits_s(self) -> NDArray[np.float64]:
        return self.ended_at_s - self.begun_at_s


class Load:
    """Clients that stay connected between bursts, so each burst continues the times of the one before."""

    def __init__(self, writers: Sequence[Writer]) -> None:
        self._shares = [writers[number::PROCESSES_MAX] for number in range(min(PROCESSES_MAX, len(writers)))]
        self._pipes: list[Connection] = []
        self._running = ExitStack()

    def __enter__(self) -> Self:
        # A plain fork would copy the locks of Arrow's and DuckDB's threads.
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload(["bench.writers"])
        for share in self._shares:
            ours, theirs = context.Pipe()
            process = context.Process(target=_serve, args=(share, theirs), daemon=True)
            process.start()
            theirs.close()
            self._pipes.append(ours)
            self._running.callback(process.join)
            self._running.callback(process.kill)
        self._responses()
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    @contextmanager
    def burst(self) -> Iterator[Burst]:
        """The clients write while the block runs. The burst is filled in afterwards."""
        burst = Burst(np.empty(0), np.empty(0))
        self._signal()
        yield burst
        self._signal()
        burst.begun_at_s, burst.ended_at_s = np.concatenate(self._responses()).T

    def run(self, seconds: float) -> Burst:
        with self.burst() as burst:
            time.sleep(seconds)
        return burst

    def _signal(self) -> None:
        for pipe in self._pipes:
            pipe.send(None)

    def _responses(self) -> list[NDArray[np.float64]]:
        try:
            return [pipe.recv() for pipe in self._pipes]
        except EOFError:
            raise RuntimeError("a client failed; its error is above") from None


def _serve(writers: Sequence[Writer], pipe: Connection) -> None:
    """A client process. One signal starts a burst, and the next one stops it."""
    clients = [writer() for writer in writers]
    for client in clients:
        next(client)
    pipe.send(None)
    with ThreadPoolExecutor(len(clients)) as threads:
        while True:
            pipe.recv()
            stop = Event()
            bursts = [threads.submit(_write, client, stop) for client in clients]
            try:
                pipe.recv()
            finally:
                stop.set()
            pipe.send(np.array([request for burst in bursts for request in burst.result()]))


def _write(client: Iterator[None], stop: Event) -> list[tuple[float, float]]:
    requests: list[tuple[float, float]] = []
    while not (requests and stop.is_set()):
        begun_at_s = time.monotonic()
        next(client)
        requests.append((begun_at_s, time.monotonic()))
    return requests

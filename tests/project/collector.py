"""A writer that runs beside a recipe, and remembers what was acknowledged."""

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from threading import Event

from iotdb_cluster.client.session import Session
from tests.nodes.rig import RunningNode, wait_for

FIRST_TIME = 1_750_000_000_000


class Collector:
    """Writes the same values with rising timestamps. The values are SQL, by measurement."""

    def __init__(self, device: str, values: dict[str, str]) -> None:
        self._setting = (device, values)
        self._rows = 0
        self._work: Future[None] = Future()
        self.times: dict[str, list[int]] = {name: [] for name in values}

    def switch(self, device: str, values: dict[str, str]) -> None:
        self._setting = (device, values)
        self.wait_for_a_row()

    def wait_for_a_row(self) -> None:
        """Returns when a row has been written that began after this call."""
        wanted = self._rows + 2
        wait_for(lambda: self._rows >= wanted or self._work.done(), "the collector writes")

    @contextmanager
    def running(self, node: RunningNode) -> Iterator[None]:
        """Raises at its end if a write was refused."""
        stop = Event()
        with ThreadPoolExecutor(1) as pool:
            self._work = pool.submit(self._write, node, stop)
            try:
                self.wait_for_a_row()
                yield
            finally:
                stop.set()
            self._work.result()

    def _write(self, node: RunningNode, stop: Event) -> None:
        with Session([node.client_address], dialect="current") as session:
            for time in count(FIRST_TIME):
                if stop.is_set():
                    return
                device, values = self._setting
                row = ", ".join([str(time), *values.values()])
                session.execute(f"INSERT INTO {device}(time, {', '.join(values)}) VALUES ({row})")
                for name in values:
                    self.times[name].append(time)
                self._rows += 1

"""The threads that write while a scene runs: those that load the sites, and those that send small writes."""

import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import pairwise

from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.progress import STALL_S
from iotdb_cluster.demo.stations import Site

LOADERS = 4
BEAT_S = 0.1
PAUSE_FACTOR = 10
"""The length of the pause between two small writes of `SteadyWriters` on a slow machine, as a multiple of the duration
of a write.

The pause leaves the nodes time for their other work.
"""
LONGEST_PAUSE_S = 5.0


def connect(nodes: Sequence[LocalNode]) -> Session:
    """Create a session that repeats writes whose outcome is unknown.

    That is safe, because the demo writes only one value for each timestamp.
    """
    addresses = [(node.ip, node.client_port) for node in nodes]
    return Session(addresses, timeout_ms=STALL_S * 1000, repeatable=True, time_zone="UTC", dialect="current")


def create_databases(nodes: Sequence[LocalNode], sites: Sequence[Site]) -> None:
    with connect(nodes) as session:
        for site in sites:
            session.set_storage_group(site.path)


class Writers:
    """A set of writer threads that record the times of their writes, in monotonic seconds."""

    def __init__(self) -> None:
        self.acknowledged: list[tuple[float, float, str]] = []
        """The start time, the acknowledgement time and the site of each write."""
        self._threads: list[threading.Thread] = []
        self._error: Exception | None = None

    def join(self) -> None:
        """Wait for all threads to finish, and raise the error of a thread that has failed."""
        for thread in self._threads:
            thread.join()
        if self._error is not None:
            raise self._error

    def longest_wait_s(self, since: float, until: float = float("inf")) -> tuple[float, str]:
        """Return the duration and the site of the longest write that was under way between `since` and `until`."""
        waits = [(end - begin, site) for begin, end, site in self.acknowledged if end >= since and begin < until]
        return max(waits, default=(0.0, ""))

    def longest_silence_s(self, since: float) -> float:
        """Return the longest time without any acknowledgement, from `since` up to the last acknowledgement."""
        ends = sorted({since, *(end for _, end, _ in self.acknowledged if since < end)})
        return max((later - earlier for earlier, later in pairwise(ends)), default=0.0)

    def _start(self, write: Callable[..., None], *arguments: object) -> None:
        def run() -> None:
            try:
                write(*arguments)
            except Exception as error:  # noqa: BLE001 - `join` raises it
                self._error = error

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    @contextmanager
    def _timed(self, site: Site) -> Iterator[None]:
        begin = time.monotonic()
        yield
        self.acknowledged.append((begin, time.monotonic(), site.path))


class Loader(Writers):
    """The threads that write the tablets of each site in order.

    With `pause_s`, they pause between tablets, and hold each site's last tablet back until `hurry` is called. So the
    load lasts until then, however slow the machine is.
    """

    def __init__(self, sites: Sequence[Site], nodes: Sequence[LocalNode], pause_s: float = 0.0) -> None:
        super().__init__()
        self._pause_s = pause_s
        self._hurries = threading.Event()
        self.total = sum(len(site.station.tablets) for site in sites)
        self._sites = sites
        self._nodes = nodes

    def start(self) -> None:
        for number in range(LOADERS):
            self._start(self._load, self._sites[number::LOADERS])

    def hurry(self) -> None:
        self._hurries.set()

    def wait_for(self, share: float, on_progress: Callable[[int], None] = lambda done: None) -> None:
        """Wait until this share of the tablets is acknowledged. Raises the error of a thread that failed."""
        while len(self.acknowledged) < share * self.total:
            if self._error is not None:
                raise self._error
            time.sleep(0.02)
            on_progress(len(self.acknowledged))

    def _load(self, sites: Sequence[Site]) -> None:
        # The sites take turns, so that all of them soon have data.
        writes = [(number, site, tablet) for site in sites for number, tablet in enumerate(site.station.tablets)]
        with closing(connect(self._nodes)) as session:
            for number, site, tablet in sorted(writes, key=lambda write: write[0]):
                if self._pause_s:
                    is_last = number == len(site.station.tablets) - 1
                    self._hurries.wait(None if is_last else self._pause_s)
                with self._timed(site):
                    session.insert_tablet(site.device, tablet)


class SteadyWriters(Writers):
    """The threads that keep writing 1, 2, 3, ... to each site's series `beat.number`.

    Each number is also its own timestamp, in milliseconds.

    This shows what clients notice, and that no write is lost. The writers connect again when `nodes` changes.
    """

    def __init__(self, sites: Sequence[Site], nodes: Sequence[LocalNode]) -> None:
        super().__init__()
        self.written = {site.path: 0 for site in sites}
        self._nodes = nodes
        self._end = threading.Event()
        for site in sites:
            self._start(self._beat, site)

    def stop(self) -> None:
        self._end.set()
        self.join()

    def _beat(self, site: Site) -> None:
        # The fastest of some writes tells the speed of the machine. A single one may have waited for an election.
        durations_s = deque([0.0], maxlen=3)
        while not self._end.is_set():
            nodes = tuple(self._nodes)
            with connect(nodes) as session:
                while not self._end.is_set() and nodes == tuple(self._nodes):
                    number = self.written[site.path] + 1
                    begun_s = time.monotonic()
                    with self._timed(site):
                        session.insert_row(f"{site.path}.beat", number, ["number"], [float(number)])
                    self.written[site.path] = number
                    durations_s.append(time.monotonic() - begun_s)
                    pause_s = max(BEAT_S, PAUSE_FACTOR * min(durations_s))
                    self._end.wait(min(pause_s, LONGEST_PAUSE_S))

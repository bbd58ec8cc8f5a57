"""Counters and durations of one process. They begin at zero with each start."""

import threading
import time
from bisect import bisect_left
from collections.abc import Callable, Iterator

from iotdb_cluster.types.status.report import SECONDS, Sample


class Durations:
    """A histogram of durations, with the buckets of `SECONDS`. Any thread may use it."""

    __slots__ = ("_counts", "_guard", "_sum_s")

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._counts = [0] * (len(SECONDS) + 1)
        self._sum_s = 0.0

    def add(self, seconds: float) -> None:
        """Record one duration in the histogram."""
        place = bisect_left(SECONDS, seconds)
        # Without the lock two threads could make a count fall, which reads like a restart.
        with self._guard:
            self._counts[place] += 1
            self._sum_s += seconds

    def sample(self, name: str, **labels: str) -> Sample:
        """Return the current bucket counts and the sum of all durations as a metric sample."""
        with self._guard:
            return Sample(name, labels, self._sum_s, tuple(self._counts))


class Metrics:
    """All counters and histograms of one node. Any thread may use them."""

    def __init__(self, measure: Callable[[], list[Sample]] = list) -> None:
        self.log_syncs = Durations()
        self.points_applied = 0
        """The points that this node's replicas have applied.

        It changes only in an iteration of the event loop of the replication runtime.
        """
        self._measure = measure
        self._started_at_s = time.time()
        self._calls: dict[tuple[str, str], Durations] = {}
        self._round_trips: dict[str, Durations] = {}
        self._refusals: dict[tuple[str, str, int], int] = {}
        self._guard = threading.Lock()

    def calls(self, service: str, method: str) -> Durations:
        """Return the histogram of how long a method takes, from its decoded call to its response."""
        return self._calls.get((service, method)) or self._calls.setdefault((service, method), Durations())

    def round_trips(self, peer: str) -> Durations:
        """Return the histogram of how long another node takes to respond to a heartbeat."""
        return self._round_trips.get(peer) or self._round_trips.setdefault(peer, Durations())

    def refused(self, service: str, method: str, code: int) -> None:
        """Count a call that was answered with an error."""
        key = (service, method, code)
        with self._guard:
            self._refusals[key] = self._refusals.get(key, 0) + 1

    def samples(self) -> Iterator[Sample]:
        """Yield the metrics of the node, for its status report. Histograms of calls are left out while empty."""
        yield Sample("process_start_time_seconds", {}, self._started_at_s)
        yield self.log_syncs.sample("log_sync_seconds")
        yield Sample("points_applied_total", {}, self.points_applied)
        yield from self._measure()
        for (service, method), durations in sorted(self._calls.copy().items()):
            sample = durations.sample("call_seconds", service=service, method=method)
            if any(sample.counts):
                yield sample
        for peer, durations in sorted(self._round_trips.copy().items()):
            yield durations.sample("peer_round_trip_seconds", peer=peer)
        for (service, method, code), count in sorted(self._refusals.copy().items()):
            yield Sample("calls_refused_total", {"service": service, "method": method, "code": str(code)}, count)

"""A scene with raw points, their sums for ten seconds, and the sums of these for a minute."""

from collections import Counter
from dataclasses import replace
from typing import Any

from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.settings import Settings
from tests.random_sql.weighted_oracle import Stretch, WeightedCall
from tests.sim.cluster.moving_scene import MovingScene

FINE_MS, COARSE_MS = 10_000, 60_000
FINE = "CREATE CQ fine BEGIN SELECT sum(*) INTO root.fine.::(::) FROM root.raw.** GROUP BY(10s) ALIGN BY DEVICE END"
COARSE = "CREATE CQ coarse BEGIN SELECT sum(**) INTO root.coarse.::(::) FROM root.fine GROUP BY(1m) END"
TTL_CHECK_MS = 5_000


class QueryScene(MovingScene):
    """`start` is a full minute, half an hour ago."""

    def __init__(self, nodes: int = 1, seed: str = "queries", **settings: Any) -> None:
        timing = {"heartbeat_interval_ms": 250, "election_timeout_min_ms": 1_000, "election_timeout_max_ms": 2_000}
        self._more_settings = {"ttl_check_interval_ms": TTL_CHECK_MS, **settings}
        super().__init__(nodes, seed, **timing)
        self.boot()
        self.start = self.now - self.now % COARSE_MS - 30 * COARSE_MS
        self.written: dict[str, dict[int, float]] = {}
        """The points that were acknowledged and not deleted, by device."""

    def _settings(self, number: int) -> Settings:
        return replace(super()._settings(number), **self._more_settings)

    def points(self, device: str) -> dict[int, Any]:
        return dict(self.rows(f"SELECT s FROM {device}"))

    def write(self, device: str, times: range | list[int], value: float = 1) -> None:
        self.sql(f"INSERT INTO root.raw.{device}(time, s) VALUES {', '.join(f'({time}, {value})' for time in times)}")
        self.written.setdefault(device, {}).update(dict.fromkeys(times, value))

    def sums(self, device: str, window_ms: int) -> dict[int, float]:
        """A recomputation from all points written and not deleted."""
        found = Counter[int]()
        for time, value in self.written[device].items():
            found[time - time % window_ms] += value
        return dict(found)

    def weighted(self, device: str, window_ms: int, call: WeightedCall) -> dict[int, float]:
        """As `sums`, for a time-weighted aggregate. It has the windows that have ended."""
        points = sorted(self.written[device].items())
        first = points[0][0] if points else self.now
        starts = range(first - first % window_ms, self.now - window_ms + 1, window_ms)
        found = {start: call.result(points, Stretch.half_open(start, start + window_ms)) for start in starts}
        return {start: result for start, result in found.items() if result is not None}

    def expire_before(self, path: str, time: int) -> None:
        self.sql(f"SET TTL TO {path} {self.now - time}ms")

    @property
    def queries(self) -> Any:
        return self.leader().node.cluster.state.continuous_queries

    def problems(self, subject: str = "query ") -> list[str]:
        """The kinds of the problems of continuous queries, or of those whose subject begins otherwise."""
        found = find_problems(HealthSurvey([node.node.report() for node in self.nodes if node.is_alive]))
        return [problem.kind for problem in found if problem.subject.startswith(subject)]

    def come_to_rest(self) -> None:
        """Let the queries catch up, and the next expiry pass."""
        self.run_ms(4 * TTL_CHECK_MS)

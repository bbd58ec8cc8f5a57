"""A scene with a month of daily points, in which the clocks of all machines go wrong together."""

from typing import Any

from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from tests.sim.cluster.query_scene import TTL_CHECK_MS, QueryScene

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
YEAR_MS = 365 * DAY_MS
DAYS = 30


class ClockScene(QueryScene):
    """The oldest point is 29 days and 12 hours old."""

    def __init__(self, nodes: int = 1, *, has_ttl: bool = True, **options: Any) -> None:
        super().__init__(nodes, **options)
        self.error_ms = 0
        self.write("d", [self.now - DAY_MS // 2 - day * DAY_MS for day in range(DAYS)])
        if has_ttl:
            self.sql(f"SET TTL TO root.raw {DAYS}d")
        self.check_expiry()

    @property
    def true_ms(self) -> int:
        return self.now - self.error_ms

    @property
    def count(self) -> int:
        return len(self.points("root.raw.d"))

    def check_expiry(self) -> None:
        self.run_ms(2 * TTL_CHECK_MS)

    def set_error(self, error_ms: int, *, at_boot: bool = False) -> None:
        """From now on, all clocks are so far ahead of the true time."""
        for node in self.nodes:
            node.set_time_of_day(error_ms - self.error_ms)
        self.error_ms = error_ms
        if at_boot:
            self.restart_all()
        self.check_expiry()

    def run_hours(self, hours: int) -> None:
        """Advance both clocks of each machine at once, because hours of heartbeats would take too long."""
        for node in self.nodes:
            node.clock.offset_us += 1_000 * hours * HOUR_MS
            node.set_time_of_day(hours * HOUR_MS)
        self.check_expiry()

    def switch_off(self, hours: int) -> None:
        for node in self.nodes:
            node.set_time_of_day(hours * HOUR_MS)
        self.restart_all()
        self.check_expiry()

    def warnings(self) -> list[str]:
        found = find_problems(HealthSurvey([node.node.report() for node in self.nodes if node.is_alive]))
        return [problem.kind for problem in found if problem.kind.startswith("clock_")]

    def refusal_of(self, statement: str) -> str:
        error = self.attempt(statement, self.nodes[0])
        assert isinstance(error, Exception), f"{statement} was not refused"
        return str(error)

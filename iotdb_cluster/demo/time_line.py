"""The steps of a scene with their times, the slots that moved, and the longest wait of a writer."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from time import monotonic

from rich.console import Console
from rich.table import Table

from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.cli.text import number_columns, titled_table
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.demo.writers import Writers
from iotdb_cluster.types.report import Report

LOOK_S = 0.1


def first_report(nodes: Sequence[LocalNode], timeout_ms: int = 5_000) -> Report | None:
    """The report of the first node that answers and knows its cluster."""
    reports = (ask_report((node.ip, node.meta_port), timeout_ms=timeout_ms) for node in tuple(nodes))
    return next((report for report in reports if report is not None and not report.blind), None)


@dataclass(slots=True)
class Step:
    """Times are monotonic seconds."""

    what: str
    begin: float
    end: float = 0.0


class TimeLine:
    """Prints each step when it ends. The sites that `loaders` have written to hold data."""

    def __init__(self, console: Console, loaders: Sequence[Writers]) -> None:
        self.begun = monotonic()
        self.moves: list[tuple[float, int, int]] = []
        """Time, number of slots with a new owner, and how many of them held data."""
        self._console = console
        self._loaders = loaders
        self._steps: list[Step] = []
        self._silent_until = 0.0
        self._known: Report | None = None

    @contextmanager
    def step(self, what: str) -> Iterator[Step]:
        """The text of the step may be changed inside."""
        found = Step(what, monotonic())
        yield found
        found.end = monotonic()
        self._steps.append(found)
        self._console.print(
            f"{found.begin - self.begun:6.1f} s  {found.what} [dim]({found.end - found.begin:.1f} s)[/]"
        )

    def say(self, what: str) -> None:
        """Print progress inside a step, at most once a second."""
        if monotonic() >= self._silent_until:
            self._silent_until = monotonic() + 1
            self._console.print(f"          {what}", style="dim")

    @contextmanager
    def watching(self, nodes: Sequence[LocalNode]) -> Iterator[None]:
        """Count the slots that move meanwhile."""
        end = threading.Event()

        def watch() -> None:
            while not end.wait(LOOK_S):
                self.take(first_report(nodes, timeout_ms=500))

        thread = threading.Thread(target=watch, daemon=True)
        thread.start()
        try:
            yield
        finally:
            end.set()
            thread.join()
        self.take(first_report(nodes))

    def take(self, report: Report | None) -> None:
        """Compare a report with the one before. An older report is ignored."""
        before = self._known or report
        if report is None or before is None or (before.table_version or 0) > (report.table_version or 0):
            return
        self._known = report
        if got := sum(max(0, count - before.slots.get(header, 0)) for header, count in report.slots.items()):
            moved = {database for database, _ in before.storage_groups.items() - report.storage_groups.items()}
            with_data = moved & {database for each in self._loaders for _, _, database in each.acknowledged}
            self.moves.append((monotonic(), got, len(with_data)))

    def moved(self, since: float = 0.0, until: float = float("inf")) -> tuple[int, int]:
        """The number of slots that moved between two times, and of those with data."""
        moves = [move for move in self.moves if since <= move[0] < until]
        return sum(slots for _, slots, _ in moves), sum(with_data for _, _, with_data in moves)

    def table(self, others: Writers) -> Table:
        title = "time line; pause: the longest that any writer waited"
        figures = number_columns("took s", "slots moved", "with data", "pause s")
        table = titled_table(title, *number_columns("at s"), "what", *figures)
        for step in sorted(self._steps, key=lambda step: step.begin):
            pause = max(each.longest_wait_s(step.begin, step.end)[0] for each in (*self._loaders, others))
            table.add_row(
                f"{step.begin - self.begun:.1f}",
                step.what,
                f"{step.end - step.begin:.1f}",
                *(f"{count:,}" if count else "" for count in self.moved(step.begin, step.end)),
                f"{pause:.2f}" if pause else "",
            )
        return table

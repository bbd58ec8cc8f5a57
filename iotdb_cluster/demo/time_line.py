"""The steps of a scene with their times and the longest wait of a writer."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from time import monotonic

from rich.console import Console
from rich.table import Table

from iotdb_cluster.cli.tables import number_columns, titled_table
from iotdb_cluster.demo.writers import Writers


@dataclass(slots=True)
class Step:
    """Times are monotonic seconds."""

    what: str
    begin: float
    end: float = 0.0


class TimeLine:
    """Prints each step when it ends."""

    def __init__(self, console: Console) -> None:
        self.begun = monotonic()
        self._console = console
        self._steps: list[Step] = []
        self._silent_until = 0.0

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
            self.tell(what, "dim")

    def tell(self, what: str, style: str = "") -> None:
        self._console.print(f"          {what}", style=style, markup=False)

    def table(self, *writers: Writers) -> Table:
        title = "time line; pause: the longest that any writer waited"
        table = titled_table(title, *number_columns("at s"), "what", *number_columns("took s", "pause s"))
        for step in sorted(self._steps, key=lambda step: step.begin):
            pause = max(each.longest_wait_s(step.begin, step.end)[0] for each in writers)
            at, took = step.begin - self.begun, step.end - step.begin
            table.add_row(f"{at:.1f}", step.what, f"{took:.1f}", f"{pause:.2f}" if pause else "")
        return table

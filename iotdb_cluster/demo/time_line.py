"""The steps of a scene with their times and the longest wait of a writer."""

import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from time import monotonic

from rich.console import Console
from rich.table import Table

from iotdb_cluster.cli.tables import number_columns, titled_table
from iotdb_cluster.demo.writers import Writers

INDENT = " " * 10
"""The indentation of a step's details, which is as wide as the time that is printed before the step."""


@dataclass(slots=True)
class Step:
    """One step of a scene, with its start and end in monotonic seconds."""

    what: str
    begin: float
    end: float = 0.0


class TimeLine:
    """The log of a scene's steps. It prints each step when the step begins, and its details below it."""

    def __init__(self, console: Console) -> None:
        self.begun = monotonic()
        self._console = console
        self._steps: list[Step] = []
        self._silent_until = 0.0

    @contextmanager
    def step(self, what: str) -> Iterator[Step]:
        step = Step(what, monotonic())
        self._console.print(f"{step.begin - self.begun:6.1f} s  [bold]{what}[/]")
        yield step
        step.end = monotonic()
        self._steps.append(step)

    def say(self, what: str) -> None:
        """Print progress inside a step, at most once a second."""
        if monotonic() >= self._silent_until:
            self._silent_until = monotonic() + 1
            self.tell(what, "dim")

    def tell(self, what: str, style: str = "") -> None:
        """Print a detail of the current step. A long one keeps its indentation on each line."""
        text = textwrap.fill(what, self._console.width, initial_indent=INDENT, subsequent_indent=INDENT + "  ")
        self._console.print(text, style=style, markup=False)

    def table(self, *writers: Writers) -> Table:
        title = "time line; pause: the longest that any writer waited"
        table = titled_table(title, *number_columns("at s"), "what", *number_columns("took s", "pause s"))
        for step in sorted(self._steps, key=lambda step: step.begin):
            pause = max(each.longest_wait_s(step.begin, step.end)[0] for each in writers)
            at, took = step.begin - self.begun, step.end - step.begin
            table.add_row(f"{at:.1f}", step.what, f"{took:.1f}", f"{pause:.2f}" if pause else "")
        return table

"""A progress bar for work in named steps."""

from typing import Self

from rich.progress import BarColumn, Progress, Task, TaskProgressColumn, TextColumn, TimeRemainingColumn

from iotdb_cluster.cli.console import EscapingConsole


class ProgressBar:
    """A progress bar on standard error, shown only if rich takes that for a terminal.

    A variable such as FORCE_COLOR makes rich accept a pipe, too. Use the bar as a context manager.
    """

    def __init__(self) -> None:
        console = EscapingConsole(stderr=True, soft_wrap=True)
        step, note = TextColumn("{task.description}", markup=False), TextColumn("{task.fields[note]}", markup=False)
        columns = (step, BarColumn(20), TaskProgressColumn(), note, TimeRemainingColumn())
        self._bar = Progress(*columns, console=console, disable=not console.is_terminal, transient=True)
        self._task = self._bar.add_task("checking", total=None, note="")

    def __enter__(self) -> Self:
        self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def begin(self, what: str, total: int | None) -> None:
        """Start a new step. The timer restarts, because the estimate of the remaining time covers only this step."""
        self._bar.reset(self._task, description=what, total=total, note="")
        self._bar.start()

    def advance(self, count: int) -> None:
        self._bar.advance(self._task, count)

    def update(self, done: int, total: int | None, note: str) -> None:
        self._bar.update(self._task, completed=done, total=total, note=note)

    @property
    def step(self) -> Task:
        return self._bar.tasks[0]

    def stop(self) -> None:
        """Remove the bar until the next step."""
        self._bar.stop()

    def say(self, text: str) -> None:
        """Print a line above the bar."""
        self._bar.console.print(text, markup=False, highlight=False, soft_wrap=True)

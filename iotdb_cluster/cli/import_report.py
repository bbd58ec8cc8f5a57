"""Shows the progress of an import at a terminal."""

from collections.abc import Iterator
from typing import Self

from rich.console import Console
from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeRemainingColumn

from iotdb_cluster.cli.text import short_names
from iotdb_cluster.client.time_texts import time_text
from iotdb_cluster.files import importer
from iotdb_cluster.files.input_file import InputFile, Survey
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.report import counted, plural
from iotdb_cluster.types.schema import DataType

EXCEL_DAYS = range(20_000, 80_000)
"""How Excel counts the days from 1954 to 2119."""


class ImportProgress:
    """A bar on standard error, if that is a terminal; a context manager."""

    def __init__(self) -> None:
        console = Console(stderr=True, soft_wrap=True)
        columns = (
            TextColumn("{task.description}"),
            BarColumn(20),
            TaskProgressColumn(),
            TextColumn("{task.fields[rows]}"),
            TimeRemainingColumn(),
        )
        self._bar = Progress(*columns, console=console, disable=not console.is_terminal)
        self._task = self._bar.add_task("looking through", total=None, rows="")

    def __enter__(self) -> Self:
        self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._bar.stop()

    def say(self, line: str) -> None:
        """Print a line above the bar."""
        self._bar.console.print(line, markup=False, highlight=False, soft_wrap=True)

    def show(self, at: importer.Progress) -> None:
        """The state of the import."""
        if at.rows and self._bar.tasks[0].description != "writing":
            # Start the time again, because the remaining time depends on this pass alone.
            self._bar.reset(self._task, description="writing", total=at.total)
        seconds = self._bar.tasks[0].elapsed or 0.0
        rate = f", {at.rows / seconds:,.0f} a second" if at.rows and seconds > 1 else ""
        points = f"{at.points:,} {plural(at.points, 'point')}"
        rows = f"{at.rows:,} {plural(at.rows, 'row')}, {points}{rate}" if at.rows else ""
        self._bar.update(self._task, completed=at.done, total=at.total, rows=rows)


def describe(file: InputFile, survey: Survey) -> Iterator[str]:
    """Describe in lines how a file is read, and what looks wrong in it."""
    if survey.first is None or survey.last is None:
        yield "has no rows"
        return
    first, last = (time_text(at, file.zone, file.precision) for at in (survey.first, survey.last))
    span = f"{survey.rows:,} {plural(survey.rows, 'row')} from {first} to {last}"
    devices = (
        f"{counted(len(survey.devices), 'device')} below {path_text(file.columns.path_above(survey.devices))}"
        if survey.devices
        else ""
    )
    yield ", ".join(filter(None, (span, devices, file.form)))
    names = short_names([path_text(each.name) for each in file.columns.measured])
    by_type: dict[str, list[str]] = {}
    for each, name in zip(file.columns.measured, names.names, strict=True):
        kind = "no values" if survey.types[each.heading] is None else file.types[each.heading].name
        by_type.setdefault(kind, []).append(name)
    for kind, found in by_type.items():
        yield f"  {kind}: {', '.join(found)}"
    if names.prefix:
        yield f"  all below {names.prefix}"
    for heading, (line, text) in survey.odd.items():
        if file.types[heading] is DataType.TEXT:
            yield (
                f"  note: '{heading}' is TEXT because of '{text[:60]}' in line {line}. If that is not a value, "
                f"say --null '{text[:60]}'; to set such rows aside, say --types '{heading}=DOUBLE' --bad-rows FILE"
            )
    if survey.first < 365 * file.precision.per_day and survey.last >= 0:
        yield "  note: there are times in 1970. Numbers are milliseconds here; --time-format s, us or ns says otherwise"
        if all(time * 1_000 // file.precision.per_second in EXCEL_DAYS for time in (survey.first, survey.last)):
            yield "  note: Excel writes days as such numbers. Give that column a date format in Excel, and save again"
    if survey.repeated * 100 > survey.rows:
        yield (
            f"  note: {survey.repeated:,} rows have the time of the row before them, and only the last value of a time "
            "stays. If a column names the machine, say --device-column COLUMN --prefix root.plant"
        )

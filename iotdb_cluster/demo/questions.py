"""Runs SQL queries about the weather stations, and checks each result against one computed from the files."""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from rich.console import Console
from rich.table import Table

from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.cli.shell.chart import draw_in_terminal
from iotdb_cluster.cli.tables import number_columns, titled_table
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.stations import STATIONS, Site
from iotdb_cluster.demo.writers import connect

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
DAYS = 14
WARM = 25
CHART_HEIGHT = 12
RELATIVE_TOLERANCE = 1e-6
"""The tolerance for comparing results. It is needed because the cluster adds FLOAT values in another order."""

Row = tuple[float | int | None, ...]


@dataclass(frozen=True, slots=True)
class Question:
    """A query with the cluster's result and the expected result. With `has_time`, each row begins with the time."""

    text: str
    site: Site
    sql: str
    answer: Sequence[Row]
    expected: Sequence[Row]
    has_time: bool

    @property
    def is_right(self) -> bool:
        """Tell whether all rows are as expected, except for rounding."""
        return len(self.answer) == len(self.expected) and all(map(_same, self.answer, self.expected, strict=True))

    @property
    def verdict(self) -> str:
        return "[green]equal[/]" if self.is_right else "[red]different[/]"


def ask_in_sql(nodes: Sequence[LocalNode], sites: Sequence[Site], console: Console) -> bool:
    """Query one site of each station, print tables and charts, and return True if every result is right."""
    with connect(nodes) as session:
        asked = [question for site in sites[: len(STATIONS)] for question in ask_site(session, site)]
    series = [each for each in asked if len(each.answer) != 1]
    console.line()
    console.print(_answers([each for each in asked if len(each.answer) == 1]))
    console.print(_days(series))
    for each in series:
        days, means = np.array([row for row in each.answer if None not in row]).T
        console.print(
            f"{each.site.station.name}, daily mean (iotdb-cluster sql draws any query with \\plot):", style="dim"
        )
        console.print(
            draw_in_terminal([("°C", days.astype("datetime64[ms]"), means)], min(console.width, 100), CHART_HEIGHT)
        )
    wrong = [each for each in asked if not each.is_right]
    for each in wrong:
        console.print(f"[bold red]{each.sql}[/]: {each.answer} where the files say {each.expected}")
    if not wrong:
        console.print(f"[bold green]{len(asked)} SQL queries, every result equal to that computed from the files[/]")
    return not wrong


def ask_site(session: Session, site: Site) -> list[Question]:
    """Ask for the warmest hour, the hours above 25 degrees, daily means around that hour, and a filled gap."""

    def ask(text: str, select: str, rest: str, expected: Sequence[Row]) -> Question:
        sql = f"SELECT {select} FROM {site.device} {rest}"
        with session.query(sql) as result:
            return Question(text, site, sql, list(result), expected, result.has_time)

    temperature, wind = site.station.points["temperature"], site.station.points["wind_speed"]
    values = temperature.values.astype(np.float64)
    ((top,),) = session.query(f"SELECT max_value(temperature) FROM {site.device}")
    warmest = int(temperature.times[values.argmax()]), float(values.max())

    first = warmest[0] // DAY_MS * DAY_MS - DAYS // 2 * DAY_MS
    days = range(first, first + DAYS * DAY_MS, DAY_MS)
    of_day = {day: values[(temperature.times >= day) & (temperature.times < day + DAY_MS)] for day in days}
    means = [(day, float(inside.mean()) if len(inside) else None) for day, inside in of_day.items()]

    # A third into the first hour in which the wind changes.
    at = np.flatnonzero((np.diff(wind.times) == HOUR_MS) & (np.diff(wind.values) != 0))[0]
    gap = int(wind.times[at]) + HOUR_MS // 3
    filled = gap, float(np.interp(gap, wind.times, wind.values))
    return [
        ask("the warmest hour", "temperature", f"WHERE temperature >= {top} LIMIT 1", [warmest]),
        ask(
            f"hours above {WARM} °C",
            "count(temperature)",
            f"WHERE temperature > {WARM}",
            [(int((values > WARM).sum()),)],
        ),
        ask(
            "daily means around the warmest hour",
            "avg(temperature)",
            f"GROUP BY([{first}, {days.stop}), 1d)",
            means,
        ),
        ask(
            "the wind between two readings",
            "avg(wind_speed)",
            f"GROUP BY([{wind.times[at]}, {gap + HOUR_MS}), 20m) FILL(linear) LIMIT 1 OFFSET 1",
            [filled],
        ),
    ]


def _same(left: Row, right: Row) -> bool:
    return len(left) == len(right) and all(
        one == other
        or (None not in (one, other) and math.isclose(float(one or 0), float(other or 0), rel_tol=RELATIVE_TOLERANCE))
        for one, other in zip(left, right, strict=True)
    )


def _answers(asked: list[Question]) -> Table:
    title = "asked in SQL, and compared with the files"
    table = titled_table(title, "station", "question", *number_columns("answer"), "at (UTC)", "result")
    for each in asked:
        (row,) = each.answer
        value = f"{row[-1]:.1f}" if isinstance(row[-1], float) else str(row[-1])
        when = format_timestamp(int(row[0] or 0))[:16].replace("T", " ") if each.has_time else ""
        table.add_row(each.site.station.name, each.text, value, when, each.verdict)
    return table


def _days(series: list[Question]) -> Table:
    table = titled_table(f"{series[0].text}, in °C")
    for each in series:
        table.add_column("day")
        table.add_column(each.site.station.name, justify="right")
    for rows in zip(*(each.answer for each in series), strict=True):
        cells = ((format_timestamp(int(day or 0))[:10], "-" if mean is None else f"{mean:.2f}") for day, mean in rows)
        table.add_row(*(cell for pair in cells for cell in pair))
    table.add_row(*(cell for each in series for cell in ("result", each.verdict)))
    return table

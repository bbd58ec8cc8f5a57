"""Asks the cluster about the stations in SQL, and prints the answers next to those from the files."""

import numpy as np
from rich import box
from rich.console import Console
from rich.table import Table

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.cli.shell.chart import Curve, draw_in_terminal
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.time_texts import time_text
from iotdb_cluster.demo.questions import Question, ask_site
from iotdb_cluster.demo.stations import Site

CHART_HEIGHT = 12


def ask_in_sql(cluster: LocalCluster, sites: list[Site], console: Console) -> bool:
    """Ask about one site of each station, and print tables and charts; True if every answer is right."""
    asked: list[Question] = []
    with Session([(node.ip, node.client_port) for node in cluster.nodes], time_zone="UTC") as session:
        for site in one_of_each(sites):
            asked += ask_site(session, site)
    short = [each for each in asked if len(each.answer) == 1]
    series = [each for each in asked if len(each.answer) != 1]
    console.print(_answers(short))
    console.print(_days(series))
    for each in series:
        console.print(f"{each.site.device}, daily mean (iotdb-cluster sql draws any query by \\plot):", style="dim")
        console.print(draw_in_terminal([_curve(each)], min(console.width, 100), CHART_HEIGHT))
    wrong = [each for each in asked if not each.is_right]
    for each in wrong:
        console.print(f"[bold red]{each.sql}[/]: {each.answer} where the files say {each.expected}")
    if not wrong:
        console.print(f"[bold green]{len(asked)} SQL queries, every result equal to that computed from the files[/]")
    return not wrong


def one_of_each(sites: list[Site]) -> list[Site]:
    """The first site of each station."""
    return list({site.station.name: site for site in reversed(sites)}.values())[::-1]


def _answers(asked: list[Question]) -> Table:
    table = Table(title="asked in SQL", title_justify="left", box=box.SIMPLE_HEAD, pad_edge=False)
    for name in ("site", "question", "answer", "as in the files"):
        table.add_column(name)
    for each in asked:
        (row,) = each.answer
        value = f"{row[-1]:.1f}" if isinstance(row[-1], float) else str(row[-1])
        when = f" at {time_text(int(row[0] or 0))[:19]}Z" if each.has_time else ""
        table.add_row(each.site.device, each.text, value + when, _verdict(each))
    return table


def _days(series: list[Question]) -> Table:
    title = f"{series[0].text}, in °C: SELECT avg(temperature) ... GROUP BY([...], 1d)"
    table = Table(title=title, title_justify="left", box=box.SIMPLE_HEAD, pad_edge=False)
    for each in series:
        table.add_column("day")
        table.add_column(each.site.station.name, justify="right")
    for rows in zip(*(each.answer for each in series), strict=True):
        cells = ((time_text(int(day or 0))[:10], "-" if mean is None else f"{mean:.2f}") for day, mean in rows)
        table.add_row(*(cell for pair in cells for cell in pair))
    table.add_row(*(cell for each in series for cell in ("as in the files", _verdict(each))))
    return table


def _curve(asked: Question) -> Curve:
    days = [(time, mean) for time, mean in asked.answer if mean is not None]
    times = np.array([time for time, _ in days], np.int64)
    return "°C", times.astype("datetime64[ms]"), np.array([mean for _, mean in days], np.float64)


def _verdict(asked: Question) -> str:
    return "[green]equal[/]" if asked.is_right else "[red]different[/]"

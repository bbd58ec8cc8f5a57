"""Reads every series from every node, compares every point with the files, and prints the results."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from importlib.util import find_spec
from itertools import product
from pathlib import Path

import numpy as np
from rich.console import Console
from rich.table import Column, Table

from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.cli.tables import number_columns, titled_table
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.demo.stations import Site

READERS = 4


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of comparing the data of one site (a device with a weather station's readings) on one node with the
    files.

    `fault` is empty if all points are equal.
    """

    site: Site
    node: str
    points: int
    fault: str
    temperature: Points


def differences(expected: Points, found: Points) -> tuple[int, int, int]:
    """Count the points that are missing, that are extra, and that differ in their type or in any bit."""
    _, left, right = np.intersect1d(expected.times, found.times, return_indices=True)
    different = len(left)
    if expected.values.dtype == found.values.dtype:
        bits = f"u{expected.values.dtype.itemsize}"
        different = int(np.count_nonzero(expected.values[left].view(bits) != found.values[right].view(bits)))
    return len(expected) - len(left), len(found) - len(left), different


def compare_all(sites: Sequence[Site], nodes: Sequence[LocalNode]) -> list[Comparison]:
    with ThreadPoolExecutor(max_workers=READERS) as pool:
        return list(pool.map(lambda pair: _compare(*pair), product(sites, nodes)))


def _compare(site: Site, node: LocalNode) -> Comparison:
    expected = site.station.points
    with SeriesReader((node.ip, node.meta_port)) as reader:
        found = {name: reader.read(f"{site.device}.{name}") for name in expected}
    missing, extra, different = np.sum([differences(expected[name], found[name]) for name in expected], axis=0)
    fault = f"{missing} missing, {extra} extra, {different} different" if missing or extra or different else ""
    return Comparison(site, node.name, sum(map(len, found.values())), fault, found["temperature"])


def tell_temperatures(comparisons: Sequence[Comparison], plot: Path, console: Console) -> None:
    """Draw the temperatures into a file, if matplotlib is installed."""
    if find_spec("matplotlib") is None:
        console.print("no picture is drawn; 'pip install matplotlib' enables it")
        return
    from iotdb_cluster.demo.plot import draw_temperatures

    draw_temperatures({each.site.station.name: each.temperature for each in comparisons}, plot)
    shown = plot.relative_to(Path.cwd()) if plot.is_relative_to(Path.cwd()) else plot
    console.print(f"temperatures, as read back: {shown}", markup=False, soft_wrap=True)


def comparison_table(comparisons: Sequence[Comparison]) -> Table:
    """Build a table with one row for each site: its temperatures, and the result on each node."""
    table = titled_table(
        "points of 12 series, temperature in °C, and each node's result",
        *(Column(name, no_wrap=True) for name in ("site", "station")),
        *number_columns("points", "min", "mean", "max"),
        *(Column(node, justify="center") for node in dict.fromkeys(each.node for each in comparisons)),
    )
    for path in dict.fromkeys(each.site.path for each in comparisons):
        of_site = [each for each in comparisons if each.site.path == path]
        values = of_site[0].temperature.values.astype(float)
        figures = (values.min(), values.mean(), values.max()) if len(values) else (float("nan"),) * 3
        table.add_row(
            path.rpartition(".")[2],
            of_site[0].site.station.name,
            f"{of_site[0].points:,}",
            *(f"{figure:.1f}" for figure in figures),
            *(f"[red]{each.fault}[/]" if each.fault else "[green]equal[/]" for each in of_site),
        )
    return table


def tell_verdict(comparisons: Sequence[Comparison], console: Console) -> bool:
    """Print whether all points are equal, and return True if they are."""
    points = sum(each.points for each in comparisons)
    count = len({each.node for each in comparisons})
    bad = [each for each in comparisons if each.fault]
    if bad:
        console.print(f"[bold red]{len(bad)} of {len(comparisons)} comparisons found a difference[/]")
    else:
        console.print(f"[bold green]{points:,} points read from {count} nodes, all equal[/]")
    return not bad

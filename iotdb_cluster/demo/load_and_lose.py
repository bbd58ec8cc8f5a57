"""The scene of `make run`: load years of data, kill and restart a node meanwhile, then compare every point."""

import time
from collections import Counter
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.demo.comparison import compare_all, comparison_table, tell_temperatures, tell_verdict
from iotdb_cluster.demo.questions import ask_in_sql
from iotdb_cluster.demo.stations import Site, load_sites
from iotdb_cluster.demo.writers import Loader, create_databases
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.report import Report

NODE_COUNT = 3
LOSE_AT, RETURN_AT = 0.5, 0.75
"""The shares of acknowledged tablets at which the node is killed, and started again."""


def load_and_lose(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet; True if nothing is missing or different."""
    begun = time.monotonic()
    sites = load_sites(data)
    cluster.start()
    cluster.wait_until_ready()
    console.print(f"[bold]{NODE_COUNT} nodes[/] ready after {time.monotonic() - begun:.1f} s, in {cluster.directory}")
    _spread(cluster, sites, console)

    _load(cluster, Loader(sites, cluster.nodes), console)

    comparisons = compare_all(sites, cluster.nodes)
    console.print(comparison_table(comparisons))
    tell_temperatures(comparisons, plot, console)
    is_equal = tell_verdict(comparisons, console)
    return ask_in_sql(cluster.nodes, sites, console) and is_equal


def _spread(cluster: LocalCluster, sites: list[Site], console: Console) -> None:
    """Create the databases; raises `CommandRefused` if a data group gets none."""
    create_databases(cluster.nodes, sites)
    report = cluster.nodes[0].report()
    headers, held = sorted(report.slots), Counter(report.storage_groups[site.path] for site in sites)
    empty = [header for header in headers if not held[header]]
    if empty:
        raise CommandRefused(f"data group {empty[0]} holds no site, so this run would prove nothing about it")
    spread = ", ".join(f"{held[header]} in group {header}" for header in headers)
    console.print(f"{len(sites)} sites: {spread}")


def _load(cluster: LocalCluster, loader: Loader, console: Console) -> None:
    """Load everything; kill the node that leads most groups half way, and start it again."""
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    with Progress(*columns, console=console) as progress:
        task = progress.add_task("loading tablets", total=loader.total)

        def show(done: int) -> None:
            progress.update(task, completed=done)

        loader.start()
        loader.wait_for(LOSE_AT, show)
        led = {node.name: _led_groups(node.report()) for node in cluster.nodes}
        lost, lost_at_s = max(cluster.nodes, key=lambda node: led[node.name]), time.monotonic()
        cluster.kill(lost)
        progress.update(task, description=f"[red]{lost.name} lost[/], loading continues")
        loader.wait_for(RETURN_AT, show)
        cluster.start_node(lost)
        progress.update(task, description=f"[green]{lost.name} started again[/]")
        loader.wait_for(1.0, show)
    loader.join()
    cluster.wait_until_ready()
    longest, site = loader.longest_wait_s(lost_at_s)
    console.print(
        f"{lost.name}, leader of {led[lost.name]} of {NODE_COUNT} data groups, was killed with SIGKILL half way and "
        "started again from its directory"
    )
    console.print(
        f"the cluster could not write for [bold]{longest:.2f} s[/] where that node led (the longest wait, {site}); "
        f"no site at all was written for {loader.longest_silence_s(lost_at_s):.2f} s"
    )


def _led_groups(report: Report) -> int:
    return sum(group.role == "leader" for group in report.groups if group.header is not None)

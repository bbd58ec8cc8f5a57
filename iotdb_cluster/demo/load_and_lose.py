"""The default scene, which `make run` shows: a node dies during a load, a fourth joins, and one is removed.

At the end, every point is compared.
"""

import time
from collections import Counter
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn

from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode
from iotdb_cluster.demo.comparison import compare_all, comparison_table, tell_temperatures, tell_verdict
from iotdb_cluster.demo.membership import add_node, call_remove_node, show_shares, wait_for_exit
from iotdb_cluster.demo.progress import start_nodes, wait_until_ready
from iotdb_cluster.demo.questions import ask_in_sql
from iotdb_cluster.demo.stations import Site, load_sites
from iotdb_cluster.demo.time_line import INDENT, TimeLine
from iotdb_cluster.demo.writers import Loader, create_databases
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.status.report import Report

NODE_COUNT = 3
LOSE_AT, RETURN_AT = 0.5, 0.75
"""The fractions of the tablets (batches of rows) that are acknowledged when the node is killed, and when it is started
again.
"""


def load_and_lose(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet. Return True if all points and SQL results are right."""
    sites = load_sites(data)
    line = TimeLine(console)
    with line.step(f"{NODE_COUNT} nodes are started"):
        start_nodes(cluster)
    with line.step(f"a year of weather is loaded for each of {len(sites)} sites"):
        _spread(cluster, sites, line)
        restarted = _load(cluster, Loader(sites, cluster.nodes), line, console)

    leaving = node_to_remove(cluster.nodes, restarted)
    add_node(cluster, line)
    with line.step(f"{leaving.name} is removed by a plain thriftpy2 client"):
        call_remove_node(cluster, leaving, line)
        wait_for_exit(cluster, leaving, line)
        show_shares(cluster, line, are_even=False)

    with line.step("every point is read from every node, and compared with the files"):
        comparisons = compare_all(sites, cluster.nodes)
    console.line()
    console.print(comparison_table(comparisons))
    tell_temperatures(comparisons, plot, console)
    are_answers_right = ask_in_sql(cluster.nodes, sites, console)
    console.print("\nafter a crash, addNode and removeNode:")
    return tell_verdict(comparisons, console) and are_answers_right


def node_to_remove(nodes: list[LocalNode], restarted: LocalNode) -> LocalNode:
    """Choose the node to remove.

    The restarted node stays so that its points get compared, and the first node stays because it has the default ports.
    """
    return next(node for node in reversed(nodes[1:]) if node is not restarted)


def _spread(cluster: LocalCluster, sites: list[Site], line: TimeLine) -> None:
    """Create the databases; raises `CommandRefused` if a data group gets none."""
    create_databases(cluster.nodes, sites)
    report = cluster.nodes[0].report()
    headers, held = sorted(report.slots), Counter(report.storage_groups[site.path] for site in sites)
    empty = [header for header in headers if not held[header]]
    if empty:
        raise CommandRefused(f"data group {empty[0]} holds no site, so this run would prove nothing about it")
    line.tell("sites in each data group: " + ", ".join(str(held[header]) for header in headers))


def _load(cluster: LocalCluster, loader: Loader, line: TimeLine, console: Console) -> LocalNode:
    """Load all sites, kill the node that leads the most groups halfway through, restart it, and return it."""
    columns = (TextColumn(INDENT + "{task.description}"), BarColumn(), MofNCompleteColumn())
    with Progress(*columns, console=console) as progress:
        task = progress.add_task("tablets", total=loader.total)

        def show(done: int) -> None:
            progress.update(task, completed=done)

        loader.start()
        loader.wait_for(LOSE_AT, show)
        led = {node.name: _led_groups(node.report()) for node in cluster.nodes}
        lost, lost_at_s = max(cluster.nodes, key=lambda node: led[node.name]), time.monotonic()
        cluster.kill(lost)
        line.tell(f"{lost.name}, leader of {led[lost.name]} of {NODE_COUNT} data groups, is killed with SIGKILL", "red")
        loader.wait_for(RETURN_AT, show)
        cluster.start_node(lost)
        line.tell(f"{lost.name} is started again from its directory", "green")
        loader.wait_for(1.0, show)
    loader.join()
    wait_until_ready(cluster)
    longest, site = loader.longest_wait_s(lost_at_s)
    line.tell(f"the longest wait of a write was {longest:.2f} s, for {site}")
    line.tell(f"the longest time without any write was {loader.longest_silence_s(lost_at_s):.2f} s")
    return lost


def _led_groups(report: Report) -> int:
    return sum(group.role == "leader" for group in report.groups if group.header is not None)

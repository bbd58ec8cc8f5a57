"""The scene `grow-shrink`: nodes join, leave and die while sites are loaded; then every point is compared.

Three nodes hold the first eight sites in one database. A fourth and a fifth join while the other eight are loaded, and
the database is spread. Then the leader of the meta group is removed, another node is killed and removed, and the rest
are restarted one by one. All the time, a writer for each site sends one small write after another.
"""

import signal
from collections.abc import Iterator, Mapping
from pathlib import Path

import numpy as np
from rich.console import Console

from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.demo.comparison import compare_all, comparison_table, differences, tell_temperatures, tell_verdict
from iotdb_cluster.demo.membership import add_node, exit_status_of, remove_node, show_shares, wait_for_exit
from iotdb_cluster.demo.progress import start_nodes, wait_until_ready
from iotdb_cluster.demo.stations import SITE_COUNT, load_sites
from iotdb_cluster.demo.time_line import TimeLine
from iotdb_cluster.demo.writers import Loader, SteadyWriters, connect
from iotdb_cluster.errors import CommandRefused

DATABASE = "root.weather"
FIRST_SITES = 8
PAUSE_S = 0.4
"""The pause between two tablets (batches of rows) of a writer. It spreads the load over the joining of two nodes."""


def grow_and_shrink(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet. Return True if no point is missing, extra or different."""
    sites = load_sites(data, DATABASE)
    line = TimeLine(console)
    with line.step(f"{len(cluster.nodes)} nodes are started"):
        start_nodes(cluster)
    early = Loader(sites[:FIRST_SITES], cluster.nodes)
    late = Loader(sites[FIRST_SITES:], cluster.nodes, PAUSE_S)
    writers = SteadyWriters(sites, cluster.nodes)
    with line.step(f"{FIRST_SITES} of {len(sites)} sites are loaded"):
        early.start()
        early.join()
    _grow(cluster, line, late)
    _shrink(cluster, line)
    _restart(cluster, line)
    writers.stop()

    with line.step("every point is compared"):
        comparisons = compare_all(sites, cluster.nodes)
        faults = [fault for node in cluster.nodes for fault in wrong_beats(node, writers.written)]
    console.print(comparison_table(comparisons))
    tell_temperatures(comparisons, plot, console)
    console.print(line.table(early, late, writers))
    return _tell_small_writes(writers, faults, console) & tell_verdict(comparisons, console)


def _grow(cluster: LocalCluster, line: TimeLine, loader: Loader) -> None:
    """Add two nodes and spread the database, during a load."""
    with line.step(f"meanwhile the other {SITE_COUNT - FIRST_SITES} are loaded"):
        loader.start()
        loader.wait_for(0.02)
        for _ in range(2):
            add_node(cluster, line)
        statement = f"ALTER DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM={len(cluster.nodes)}"
        with line.step("the database is spread"), connect(cluster.nodes) as session:
            session.execute("FLUSH")  # Only files tell the size of each of these few devices.
            line.tell(statement)
            session.execute(statement)
            show_shares(cluster, line)
        loader.hurry()
        loader.join()
        with connect(cluster.nodes) as session:
            session.execute("FLUSH")


def _shrink(cluster: LocalCluster, line: TimeLine) -> None:
    """Remove the leader of the meta group; then kill another node and remove it."""
    meta = cluster.nodes[0].report().meta
    leader = next((node for node in cluster.nodes if meta and node.identifier == meta.leader), None)
    if leader is None:
        raise CommandRefused("nobody says who leads the meta group")
    with line.step(f"{leader.name}, the meta leader, is removed"):
        remove_node(cluster, leader, line)
        wait_for_exit(cluster, leader, line)
        show_shares(cluster, line)
    lost = cluster.nodes[0]
    with line.step(f"{lost.name} is killed with SIGKILL"):
        cluster.forget(lost)
        cluster.kill(lost)
        wait_until_ready(cluster)
    with line.step(f"{lost.name} is removed dead"):
        remove_node(cluster, lost, line)
        show_shares(cluster, line)


def _restart(cluster: LocalCluster, line: TimeLine) -> None:
    for node in cluster.nodes:
        with line.step(f"{node.name} is restarted"):
            if node.process is not None:
                node.process.send_signal(signal.SIGTERM)
                exit_status_of(cluster, node)
            cluster.start_node(node)
            wait_until_ready(cluster)


def wrong_beats(node: LocalNode, written: Mapping[str, int]) -> Iterator[str]:
    """Yield the counter series (`SITE.beat.number`) whose points on this node differ from what was written."""
    with SeriesReader((node.ip, node.meta_port)) as reader:
        for site, count in written.items():
            numbers = np.arange(1, count + 1)
            if any(differences(Points(numbers, numbers.astype(np.float64)), reader.read(f"{site}.beat.number"))):
                yield f"{site}.beat.number on {node.name}"


def _tell_small_writes(writers: SteadyWriters, faults: list[str], console: Console) -> bool:
    for fault in faults:
        console.print(f"[bold red]{fault} is not what was written[/]")
    if not faults:
        console.print(
            f"[bold green]{len(writers.acknowledged):,} small writes meanwhile, each of them on every node[/]"
        )
    return not faults

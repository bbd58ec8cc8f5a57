"""The scene `grow-shrink`: nodes join, leave and die while sites are loaded; then every point is compared.

Three nodes hold the first eight sites in one database. A fourth and a fifth join while the other eight are loaded, and
the database is spread. Then the leader of the meta group is removed, another node is killed and removed, and the rest
are restarted one by one. All the time, a writer for each site sends one small write after another.
"""

import signal
from collections.abc import Iterator, Mapping
from pathlib import Path
from statistics import mean

import numpy as np
from rich.console import Console

from iotdb_cluster.cli.local.cluster import STOP_TIMEOUT_S, LocalCluster, LocalNode, last_output
from iotdb_cluster.client.admin.node_changes import JoinWatch, Removal, RemovalResult
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.demo.comparison import compare_all, comparison_table, differences, tell_temperatures, tell_verdict
from iotdb_cluster.demo.stations import SITE_COUNT, load_sites
from iotdb_cluster.demo.time_line import TimeLine
from iotdb_cluster.demo.writers import Loader, SteadyWriters, connect
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.identity import NodeId

DATABASE = "root.weather"
FIRST_SITES = 8
UNEVEN = 0.4
"""How far the share of a node may be from an even one. So few devices cannot be divided more evenly."""

PAUSE_S = 0.4
"""The pause between two tablets of a writer. It makes the load last longer than the joining of two nodes."""

JOIN_TIMEOUT_S = 90.0
LEAVE_TIMEOUT_S = 90.0


def grow_and_shrink(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet; True if nothing is missing, doubled or different."""
    sites = load_sites(data, DATABASE)
    early, late = Loader(sites[:FIRST_SITES], cluster.nodes), Loader(sites[FIRST_SITES:], cluster.nodes, PAUSE_S)
    line = TimeLine(console)
    with line.step(f"{len(cluster.nodes)} nodes are started"):
        cluster.start()
        cluster.wait_until_ready()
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
    """Add two nodes and spread the database; raises `CommandRefused` if the load ends before that."""
    with line.step(f"meanwhile the other {SITE_COUNT - FIRST_SITES} are loaded"):
        loader.start()
        loader.wait_for(0.02)
        for _ in range(2):
            _add(cluster, line)
        statement = f"ALTER DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM={len(cluster.nodes)}"
        with line.step("the database is spread"), connect(cluster.nodes) as session:
            session.execute("FLUSH")  # Only files tell the size of each of these few devices.
            line.tell(statement)
            session.execute(statement)
            _show_shares(cluster, line)
        if len(loader.acknowledged) == loader.total:
            raise CommandRefused("the sites were loaded before the nodes were in, so this run would prove too little")
        loader.pause_s = 0.0
        loader.join()
        with connect(cluster.nodes) as session:
            session.execute("FLUSH")


def _add(cluster: LocalCluster, line: TimeLine) -> None:
    with line.step("a node joins") as step:
        node = cluster.add_node()
        step.what = f"{node.name} joins"
        JoinWatch((node.ip, node.meta_port), lambda: _check_runs(node), line.say).wait(JOIN_TIMEOUT_S)
        _show_shares(cluster, line, are_even=False)


def _check_runs(node: LocalNode) -> None:
    if not node.is_running:
        raise CommandRefused(f"{node.name} has exited: {last_output(node)}")


def _shrink(cluster: LocalCluster, line: TimeLine) -> None:
    """Remove the leader of the meta group; then kill another node and remove it."""
    meta = cluster.nodes[0].report().meta
    leader = next((node for node in cluster.nodes if meta and node.identifier == meta.leader), None)
    if leader is None:
        raise CommandRefused("nobody says who leads the meta group")
    with line.step(f"{leader.name}, the meta leader, is removed"):
        _remove(cluster, leader, line)
        if leader.process is None or leader.process.wait(STOP_TIMEOUT_S) != 0:
            raise CommandRefused(f"{leader.name} was removed, and did not end in good order")
        cluster.nodes.remove(leader)
        _show_shares(cluster, line)
    lost = cluster.nodes[0]
    with line.step(f"{lost.name} is killed with SIGKILL"):
        cluster.nodes.remove(lost)
        cluster.kill(lost)
        cluster.wait_until_ready()
    with line.step(f"{lost.name} is removed dead"):
        _remove(cluster, lost, line)
        _show_shares(cluster, line)


def _remove(cluster: LocalCluster, node: LocalNode, line: TimeLine) -> None:
    others = [(each.ip, each.meta_port) for each in cluster.nodes if each is not node]
    outcome = Removal((node.ip, node.meta_port), others, line.say).run(LEAVE_TIMEOUT_S, wait=True)
    if outcome is not RemovalResult.GONE:
        raise CommandRefused(f"{node.name} was not removed: {outcome.name.lower()}")


def _restart(cluster: LocalCluster, line: TimeLine) -> None:
    for node in cluster.nodes:
        with line.step(f"{node.name} is restarted"):
            if node.process is not None:
                node.process.send_signal(signal.SIGTERM)
                node.process.wait(STOP_TIMEOUT_S)
            cluster.start_node(node)
            cluster.wait_until_ready()


def _show_shares(cluster: LocalCluster, line: TimeLine, *, are_even: bool = True) -> None:
    """Wait until nothing moves, and show how much of the data each node has; raises `CommandRefused`."""
    cluster.wait_until_ready()
    report = cluster.nodes[0].report()
    shares = {node.name: report.share_of(NodeId(node.identifier or 0)) for node in cluster.nodes}
    line.tell("share of the data: " + ", ".join(f"{name} {share:.0%}" for name, share in shares.items()))
    if are_even and not all(abs(share / mean(shares.values()) - 1) <= UNEVEN for share in shares.values()):
        raise CommandRefused("the database is not spread evenly")


def wrong_beats(node: LocalNode, written: Mapping[str, int]) -> Iterator[str]:
    """The series of the steady writers that a node does not have as they were written."""
    with SeriesReader((node.ip, node.meta_port)) as reader:
        for site, count in written.items():
            numbers = np.arange(1, count + 1)
            if any(differences(Points(numbers, numbers), reader.read(f"{site}.beat.number"))):
                yield f"{site}.beat.number on {node.name}"


def _tell_small_writes(writers: SteadyWriters, faults: list[str], console: Console) -> bool:
    for fault in faults:
        console.print(f"[bold red]{fault} is not what was written[/]")
    if not faults:
        console.print(
            f"[bold green]{len(writers.acknowledged):,} small writes meanwhile, each of them on every node[/]"
        )
    return not faults

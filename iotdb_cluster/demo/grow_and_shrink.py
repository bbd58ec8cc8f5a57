"""The scene `grow-shrink`: nodes join, leave and die while sites are loaded; then every point is compared.

Three nodes hold the first eight sites. A fourth and a fifth join while the other eight are loaded. Then the leader of
the meta group is removed, another node is killed and removed, and the rest are restarted one by one. All the time, a
writer for each site sends one small write after another.
"""

import signal
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import numpy as np
from rich.console import Console

from iotdb_cluster.cli.local.cluster import STOP_TIMEOUT_S, LocalCluster, LocalNode, last_output
from iotdb_cluster.client.admin.node_changes import JoinWatch, Removal, RemovalResult
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.demo.comparison import compare_all, comparison_table, differences, tell_temperatures, tell_verdict
from iotdb_cluster.demo.stations import SITE_COUNT, load_sites
from iotdb_cluster.demo.time_line import TimeLine, first_report
from iotdb_cluster.demo.writers import Loader, SteadyWriters, create_databases
from iotdb_cluster.errors import CommandRefused

FIRST_SITES = 8
LEAST_MOVES = 8
"""Fewer moved slots with data would prove too little."""

PAUSE_S = 0.4
"""The pause between two tablets of a writer. It makes the load last longer than the joining of two nodes."""

JOIN_TIMEOUT_S = 90.0
LEAVE_TIMEOUT_S = 90.0
POLL_S = 0.05


def grow_and_shrink(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet; True if nothing is missing, doubled or different."""
    sites = load_sites(data)
    early, late = Loader(sites[:FIRST_SITES], cluster.nodes), Loader(sites[FIRST_SITES:], cluster.nodes, PAUSE_S)
    line = TimeLine(console, [early, late])
    with line.step(f"{len(cluster.nodes)} nodes are started"):
        cluster.start()
        cluster.wait_until_ready()
    create_databases(cluster.nodes, sites)
    writers = SteadyWriters(sites, cluster.nodes)
    with line.watching(cluster.nodes):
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
    console.print(line.table(writers))
    return (
        _tell_moves(line, console) & _tell_small_writes(writers, faults, console) & tell_verdict(comparisons, console)
    )


def _grow(cluster: LocalCluster, line: TimeLine, loader: Loader) -> None:
    """Add two nodes while sites are loaded; raises `CommandRefused` if the load ends before they are in."""
    with line.step(f"meanwhile the other {SITE_COUNT - FIRST_SITES} are loaded"):
        loader.start()
        loader.wait_for(0.02)
        for _ in range(2):
            _add(cluster, line)
        if len(loader.acknowledged) == loader.total:
            raise CommandRefused("the sites were loaded before the nodes were in, so this run would prove too little")
        loader.pause_s = 0.0
        loader.join()


def _add(cluster: LocalCluster, line: TimeLine) -> None:
    with line.step("a node joins") as step:
        node = cluster.add_node()
        step.what = f"{node.name} joins"
        JoinWatch((node.ip, node.meta_port), lambda: _check_runs(node), line.say).wait(JOIN_TIMEOUT_S)
        _wait_until_spread(cluster, JOIN_TIMEOUT_S)


def _check_runs(node: LocalNode) -> None:
    if not node.is_running:
        raise CommandRefused(f"{node.name} has exited: {last_output(node)}")


def _shrink(cluster: LocalCluster, line: TimeLine) -> None:
    """Remove the leader of the meta group; then kill another node and remove it."""
    report = first_report(cluster.nodes)
    identifier = report.meta.leader if report and report.meta else None
    leader = next((node for node in cluster.nodes if node.identifier == identifier), None)
    if leader is None:
        raise CommandRefused("nobody says who leads the meta group")
    with line.step(f"{leader.name}, the meta leader, is removed"):
        _remove(cluster, leader, line)
        if leader.process is None or leader.process.wait(STOP_TIMEOUT_S) != 0:
            raise CommandRefused(f"{leader.name} was removed, and did not end in good order")
        cluster.nodes.remove(leader)
        _wait_until_spread(cluster, LEAVE_TIMEOUT_S)
    lost = cluster.nodes[0]
    with line.step(f"{lost.name} is killed with SIGKILL"):
        cluster.nodes.remove(lost)
        cluster.kill(lost)
        cluster.wait_until_ready()
    with line.step(f"{lost.name} is removed dead"):
        _remove(cluster, lost, line)
        _wait_until_spread(cluster, LEAVE_TIMEOUT_S)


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


def _wait_until_spread(cluster: LocalCluster, timeout_s: float) -> None:
    """Wait until all nodes own the same number of slots and nothing changes; raises `CommandRefused`."""
    ends_at = time.monotonic() + timeout_s
    while True:
        report = first_report(cluster.nodes)
        counts = sorted(report.slots.values()) if report and report.change is None else []
        if report and len(counts) == len(report.members) == len(cluster.nodes) and counts[-1] - counts[0] <= 1:
            break
        if time.monotonic() > ends_at:
            slots = "unknown" if report is None else report.slots
            raise CommandRefused(f"after {timeout_s:.0f} s the slots are not spread: {slots}")
        time.sleep(POLL_S)
    cluster.wait_until_ready()


def wrong_beats(node: LocalNode, written: Mapping[str, int]) -> Iterator[str]:
    """The series of the steady writers that a node does not have as they were written."""
    with SeriesReader((node.ip, node.meta_port)) as reader:
        for database, count in written.items():
            numbers = np.arange(1, count + 1)
            if any(differences(Points(numbers, numbers), reader.read(f"{database}.beat.number"))):
                yield f"{database}.beat.number on {node.name}"


def _tell_moves(line: TimeLine, console: Console) -> bool:
    slots, with_data = line.moved()
    colour = "green" if with_data >= LEAST_MOVES else "red"
    console.print(
        f"[bold {colour}]{slots:,} slots moved; {with_data} times one that held data[/] (at least {LEAST_MOVES} wanted)"
    )
    return with_data >= LEAST_MOVES


def _tell_small_writes(writers: SteadyWriters, faults: list[str], console: Console) -> bool:
    for fault in faults:
        console.print(f"[bold red]{fault} is not what was written[/]")
    if not faults:
        console.print(
            f"[bold green]{len(writers.acknowledged):,} small writes meanwhile, each of them on every node[/]"
        )
    return not faults

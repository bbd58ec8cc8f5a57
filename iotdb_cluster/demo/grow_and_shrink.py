"""The scene `grow-shrink`: nodes join, leave and die while sites are loaded; then every point is compared.

Three nodes hold the first eight sites. A fourth and a fifth join while the other eight are loaded. Then the leader of
the meta group is removed, another node is killed and removed, and the rest are restarted one by one. All the time, a
writer for each site sends one small write after another.
"""

import signal
import time
from pathlib import Path

from rich.console import Console

from iotdb_cluster.cli.local.cluster import STOP_TIMEOUT_S, LocalCluster, LocalNode, last_output
from iotdb_cluster.client.admin import ask_report
from iotdb_cluster.client.node_changes import JoinWatch, Removal, RemovalResult
from iotdb_cluster.demo.comparison import compare_all
from iotdb_cluster.demo.connections import TabletWriter, create_storage_groups, reader_of
from iotdb_cluster.demo.loader import Loader
from iotdb_cluster.demo.slot_watch import SlotWatch
from iotdb_cluster.demo.stations import SITE_COUNT, STATIONS, load_station, sites_of
from iotdb_cluster.demo.steady_writers import SteadyWriters
from iotdb_cluster.demo.time_line import TimeLine
from iotdb_cluster.demo.verdict import comparison_table, tell_temperatures, tell_verdict
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.report import Report

FIRST_SITES = 8
LEAST_MOVES = 8
"""Fewer moved slots with data would prove too little."""

PAUSE_S = 0.25
"""The pause between two tablets of a writer. It makes the load last longer than the joining of two nodes."""

JOIN_TIMEOUT_S = 90.0
LEAVE_TIMEOUT_S = 90.0
POLL_S = 0.05


def grow_and_shrink(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet; True if nothing is missing, doubled or different."""
    sites = sites_of([load_station(data / f"{name}.csv") for name in STATIONS])
    early, late = (
        Loader(part, lambda: TabletWriter(cluster.nodes), pause_s)
        for part, pause_s in ((sites[:FIRST_SITES], 0.0), (sites[FIRST_SITES:], PAUSE_S))
    )
    line = TimeLine(console)
    writers = SteadyWriters(sites, lambda: tuple(cluster.nodes))
    watch = SlotWatch(lambda: tuple(cluster.nodes), lambda: early.begun | late.begun)

    with line.step(f"{len(cluster.nodes)} nodes are started"):
        cluster.start()
        cluster.wait_until_ready()
    create_storage_groups(cluster.nodes, [site.storage_group for site in sites])
    writers.start()
    watch.start()
    with line.step(f"{FIRST_SITES} of {len(sites)} sites are loaded"):
        early.start()
        early.join()
    _grow(cluster, line, late)
    _shrink(cluster, line)
    _restart(cluster, line)
    watch.stop()
    writers.stop()

    nodes = list(cluster.nodes)
    with line.step("every point is compared"):
        comparisons = compare_all(sites, len(nodes), reader_of(nodes))
        faults = writers.faults(len(nodes), reader_of(nodes))
    console.print(comparison_table(sites, comparisons, [node.name for node in nodes]))
    tell_temperatures(comparisons, plot, console)
    console.print(line.table(watch, (early.report, late.report, writers.report)))
    return (
        _tell_moves(watch, console) & _tell_small_writes(writers, faults, console) & tell_verdict(comparisons, console)
    )


def _grow(cluster: LocalCluster, line: TimeLine, loader: Loader) -> None:
    """Add two nodes while sites are loaded; raises `CommandRefused` if the load ends before they are in."""
    with line.step(f"meanwhile the other {SITE_COUNT - FIRST_SITES} are loaded"):
        loader.start()
        for _ in loader.wait_for(0.02):
            pass
        for _ in range(2):
            _add(cluster, line)
        if loader.done == loader.total:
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
    leader = _meta_leader(cluster)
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
    """Restart one node after the other."""
    for node in cluster.nodes:
        with line.step(f"{node.name} is restarted"):
            if node.process is not None:
                node.process.send_signal(signal.SIGTERM)
                node.process.wait(STOP_TIMEOUT_S)
            cluster.start_node(node)
            cluster.wait_until_ready()


def _meta_leader(cluster: LocalCluster) -> LocalNode:
    report = _report(cluster)
    leader = None if report is None or report.meta is None else report.meta.leader
    found = next((node for node in cluster.nodes if node.identifier == leader), None)
    if found is None:
        raise CommandRefused("nobody says who leads the meta group")
    return found


def _wait_until_spread(cluster: LocalCluster, timeout_s: float) -> None:
    """Wait until all nodes own the same number of slots and nothing changes; raises `CommandRefused`."""
    ends_at = time.monotonic() + timeout_s
    while True:
        report = _report(cluster)
        if report is not None and report.change is None and _is_spread(report, len(cluster.nodes)):
            break
        if time.monotonic() > ends_at:
            slots = "unknown" if report is None else report.slots
            raise CommandRefused(f"after {timeout_s:.0f} s the slots are not spread: {slots}")
        time.sleep(POLL_S)
    cluster.wait_until_ready()


def _is_spread(report: Report, node_count: int) -> bool:
    counts = sorted(report.slots.values())
    return len(counts) == len(report.members) == node_count and counts[-1] - counts[0] <= 1


def _report(cluster: LocalCluster) -> Report | None:
    reports = (ask_report((node.ip, node.meta_port)) for node in cluster.nodes)
    return next((report for report in reports if report is not None), None)


def _tell_moves(watch: SlotWatch, console: Console) -> bool:
    slots = sum(count for _, count in watch.moved)
    with_data = len(watch.moved_with_data)
    colour = "green" if with_data >= LEAST_MOVES else "red"
    console.print(
        f"[bold {colour}]{slots:,} slots moved; {with_data} times one that held data[/] (at least {LEAST_MOVES} wanted)"
    )
    return with_data >= LEAST_MOVES


def _tell_small_writes(writers: SteadyWriters, faults: list[str], console: Console) -> bool:
    for fault in faults:
        console.print(f"[bold red]{fault} is not what was written[/]")
    if not faults:
        console.print(f"[bold green]{writers.count:,} small writes meanwhile, each of them on every node[/]")
    return not faults

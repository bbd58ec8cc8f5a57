"""The bytes of a return, a repair and a backup from another replica, with a short and a long history."""

import subprocess
import sys
from collections.abc import Callable
from functools import partial

import psutil

from bench.answers import check
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import TIMEOUT_MS, Cluster
from bench.systems.system import wait_for
from bench.workloads.random_history import (
    COUNT,
    DEVICES,
    HISTORY_FACTOR,
    REQUESTS,
    ROWS,
    data_bytes,
    data_files,
    paced_rows,
    write_history,
)
from bench.workloads.ways_back import compare_ways_back
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.session import Session
from iotdb_cluster.types.helpers.sizes import MIB

MISSED_REQUESTS = 20
WAIT_S = 3_600


def returns(run: Run) -> None:
    """A node returns by the cheaper way. With 200 MB and with 2 GB, it gets a copy, a repair, and serves a backup.

    Three nodes get random values, with `log_keep_mb` 1. A follower is killed, misses 48 MB, and starts again. Then its
    oldest file is damaged, and it starts once more. The figures are the bytes that it writes until it has caught up.
    Last comes a backup, and after another 48 MB a second one while the source of the first is off. The figures depend
    on the partitions concerned, which have up to 220 MB, and not on the length of the history.

    `--only sensor` writes about 120 MB of random walks. A follower misses 10 million new points, a late point for each
    device and minute, or both. The figures are the MB that it receives by the log and by a copy.
    """
    long_count = run.scaled(REQUESTS, least=HISTORY_FACTOR)
    missed = run.scaled(MISSED_REQUESTS, least=3)
    for cluster in run.clusters:
        if run.only in "sensor values":
            compare_ways_back(run, cluster)
        if run.only not in "history":
            continue
        short_bytes = _with_history(run, cluster, "short history", long_count // HISTORY_FACTOR, missed)
        long_bytes = _with_history(run, cluster, "long history", long_count, missed)
        run.add("a return, with ten times the history", cluster, long_bytes / short_bytes)


def _with_history(run: Run, cluster: Cluster, name: str, requests: int, missed: int) -> int:
    """Add the figures of one history. Return the bytes that the node has written to come back."""
    cluster.restart(empty=True, log_keep_mb=1)
    leader = cluster.leader_of("plant")
    node = next(each for each in cluster.local.nodes if each is not leader)
    write_history(cluster, range(requests))
    run.add(f"{name}, MB", cluster, data_bytes(node) / MIB)

    cluster.local.kill(node)
    write_history(cluster, range(requests, requests + missed))
    return_bytes = _cost_of_start(cluster, node, lambda: True)
    run.add(f"{name}, written for a return, MB", cluster, return_bytes / MIB)

    cluster.local.kill(node)
    damaged = min(data_files(node), key=lambda file: file.name)
    run.add(f"{name}, the damaged file, MB", cluster, damaged.stat().st_size / MIB)
    with damaged.open("r+b") as file:
        file.seek(-20, 2)
        file.write(b"damaged")
    repair_bytes = _cost_of_start(cluster, node, lambda: not damaged.exists())
    run.add(f"{name}, written for its repair, MB", cluster, repair_bytes / MIB)

    with (
        Session([(node.ip, node.client_port)], timeout_ms=TIMEOUT_MS, dialect="current") as session,
        session.query(COUNT) as result,
    ):
        check(result.to_arrow(), [(requests + missed) * DEVICES * ROWS], "the count after the repair")

    first_backup_bytes = _backup_bytes(cluster, leader)
    cluster.local.kill(leader)
    write_history(cluster, range(requests + missed, requests + 2 * missed))
    added_bytes = _backup_bytes(cluster, node) - first_backup_bytes
    run.add(f"{name}, added by the next backup while its source is off, MB", cluster, added_bytes / MIB)
    return return_bytes


def _backup_bytes(cluster: Cluster, node: LocalNode) -> int:
    """Make a backup through a node. Return the size of all its generations."""
    destination = cluster.directory / "backup"
    command = ["-m", "iotdb_cluster.cli.main", "backup", str(destination), "--node", f"{node.ip}:{node.client_port}"]
    subprocess.run([sys.executable, *command], cwd=cluster.source_directory, check=True, stdout=subprocess.DEVNULL)
    return sum(file.stat().st_size for file in destination.glob("files/*/*"))


def _cost_of_start(cluster: Cluster, node: LocalNode, is_repaired: Callable[[], bool]) -> int:
    """The bytes that a node writes from its start until it has caught up."""
    others = [each for each in cluster.local.nodes if each is not node]
    committed = {group.header: group.commit_index for group in others[0].report().groups}

    def has_caught_up() -> bool:
        report = ask_report((node.ip, node.meta_port))
        if report is None or report.damaged_groups or not is_repaired():
            return False
        applied = {group.header: group.last_applied for group in report.groups}
        return all(applied.get(header, -1) >= index for header, index in committed.items())

    with Load([partial(paced_rows, [(each.ip, each.client_port) for each in others], 1)]) as load, load.burst():
        cluster.local.start_node(node)
        wait_for(has_caught_up, f"{node.name} has caught up", WAIT_S)
    written_bytes: int = psutil.Process(node.pid).io_counters().write_chars
    return written_bytes

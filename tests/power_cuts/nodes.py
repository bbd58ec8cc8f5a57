"""A local cluster whose nodes can run under strace. Each node keeps its data on a disk that the model describes."""

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode, last_output
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.power_cuts import strace
from tests.power_cuts.operations import Call
from tests.process.clusters import has_settled, report_of
from tests.process.conftest import PROJECT, wait_for

DISK, DATA_DIRECTORY = "disk", "disk/node"
"""The node creates its data directory on the disk. Its configuration and its output are not on that disk."""

SETTINGS = {
    "data_dir": DATA_DIRECTORY,
    "log_file": "",
    # Each state after a cut holds a copy of the ballast.
    "disk_reserve_mb": 2,
    # A few megabytes of points cause flushes, merges, new and reused log segments, and a log that a follower outruns.
    "memtable_limit_mb": 1,
    "segment_max_mb": 1,
    "log_keep_mb": 1,
    "log_keep_entries": 20,
}


@contextmanager
def opened_cluster(directory: Path, nodes: int, replicas: int) -> Iterator[LocalCluster]:
    """The cluster is not started yet. All its processes are gone afterwards."""
    cluster = LocalCluster.open(directory, node_count=nodes, settings=SETTINGS | {"replica_num": replicas})
    try:
        yield cluster
    finally:
        for node in cluster.nodes:
            cluster.kill(node)
        cluster.stop()


def output_of(node: LocalNode) -> Path:
    return node.directory / "output.txt"


def is_at_rest(cluster: LocalCluster) -> bool:
    """True if each node has its groups, all moves have ended, and all dropped databases are deleted."""
    if not has_settled(cluster, len(cluster.nodes)):
        return False
    return all(
        report is not None
        and not (report.moves or report.slots_to_move or report.purge_waits_ms)
        and not any(database.moving_bytes for database in report.databases.values())
        for report in map(report_of, cluster.nodes)
    )


class TracedNode:
    """Starts a node under strace, and collects the file operations of all its processes."""

    def __init__(self, node: LocalNode, missing_sync: str | None) -> None:
        self.node = node
        self.disk = node.directory / DISK
        self.disk.mkdir()
        self._missing_sync = missing_sync or ""
        self._traces: list[Path] = []

    def start(self, newest_format: int = NEWEST_FORMAT) -> None:
        self._traces.append(self.node.directory / "strace" / f"start{len(self._traces) + 1}")
        self._traces[-1].parent.mkdir(exist_ok=True)
        program = ["tests.power_cuts.traced", str(newest_format), self._missing_sync]
        arguments = [sys.executable, "-m", *program, "-s", "-c", self.node.directory / "conf"]
        with output_of(self.node).open("ab") as output:
            self.node.process = subprocess.Popen(
                [*strace.command(self._traces[-1]), *arguments],
                cwd=PROJECT,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    def wait_for_exit(self) -> None:
        process = self.node.process
        assert 0 == process.wait(120), f"{self.node.name} has failed: {last_output(self.node)}"
        wait_for(lambda: strace.is_complete(self._traces[-1], process.pid), "strace ends")

    def calls(self) -> list[Call]:
        return [call for trace in self._traces for call in strace.read_calls(trace, self.disk)]


def stop(nodes: Sequence[TracedNode]) -> None:
    """Stop them in good order. After a kill, a trace could not tell whether its last call has had an effect."""
    for each in nodes:
        each.node.process.terminate()
    for each in nodes:
        each.wait_for_exit()

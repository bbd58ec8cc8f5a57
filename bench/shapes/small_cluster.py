"""A cluster of `small_node.py`, and the commands that are run against it."""

import fcntl
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from bench.shapes import small_node
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from iotdb_cluster.cli.local import background_node
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.storage.timeseries.settings import StoreSettings

PARTITION_CELLS = StoreSettings().partition_cells
LONGEST_S = 1_800
_QUIET_S = 2.5
"""Longer than the wait before a fold, and than the rounds before an ordering."""
_QUIET_SHARE = 0.08
_JOB_GAP_S = 0.04
"""A job usually begins within this time after the write or the job that has made it due."""


class SmallCluster(Cluster):
    """Nodes of the release in the directory `source`, each as on a machine with 2 GB."""

    def __init__(self, directory: Path, source: Path, nodes: int, partition_cells: int = PARTITION_CELLS) -> None:
        super().__init__(directory, nodes)
        self.source_directory = source
        self._partition_cells = partition_cells
        self._jobs = self.directory / small_node.JOBS

    @contextmanager
    def running(self, *, records_jobs: bool = False, **settings: Any) -> Iterator[SmallCluster]:
        """Start on an empty directory, and remove it afterwards. The rate of copies has no effect on memory."""
        self.directory.mkdir(parents=True)
        if records_jobs:
            self._jobs.touch()
        try:
            self.start(slot_move_mb_per_second=1_000, **settings)
            yield self
        finally:
            self.stop()
        shutil.rmtree(self.directory)

    @contextmanager
    def _starting(self) -> Iterator[None]:
        command = [sys.executable, "-P", small_node.__file__, str(self.directory), str(self._partition_cells)]
        with (
            patch.dict(os.environ, PYTHONPATH=str(self.source_directory)),
            patch.object(background_node, "command_for", lambda module, *arguments: [*command, *arguments]),
        ):
            yield

    def _start_nodes(self) -> None:
        with self._starting():
            super()._start_nodes()

    def add_node(self) -> None:
        with self._starting():
            self.local.add_node()
        self.local.wait_until_ready(LONGEST_S)

    def start_node(self, node: LocalNode) -> None:
        with self._starting():
            self.local.start_node(node)

    @property
    def pids(self) -> list[int]:
        return [node.pid for node in list(self.local.nodes) if node.pid and node.is_running]

    @property
    def address(self) -> str:
        node = self.local.nodes[0]
        return f"{node.ip}:{node.client_port}"

    def command(self, *words: str) -> subprocess.Popen[bytes]:
        """Begin `iotdb-cluster` of this cluster's release, in its directory."""
        node = self.local.nodes[0]
        variables = {
            "PYTHONPATH": str(self.source_directory),
            "IOTDB_NODE": self.address,
            "IOTDB_META": f"{node.ip}:{node.meta_port}",
            "IOTDB_CLUSTER_SECRET": self.local.secret,
            "IOTDB_DIALECT": "current",
        }
        command = [sys.executable, "-m", "iotdb_cluster.cli.main", *words]
        return subprocess.Popen(command, cwd=self.directory, env=os.environ | variables, stdout=subprocess.DEVNULL)

    def run_command(self, *words: str) -> None:
        if status := self.command(*words).wait():
            raise RuntimeError(f"{words[0]} has exited with status {status}")

    def return_freed_memory(self) -> None:
        for pid in self.pids:
            os.kill(pid, small_node.RETURN_MEMORY)
        time.sleep(0.1)

    # -- background work

    def wait_for_jobs(self) -> None:
        """Wait until no job runs, and none follows at once. The memory of new writes would count as that of a job."""
        while True:
            recorded_bytes = self._jobs.stat().st_size
            time.sleep(_JOB_GAP_S)
            with self._jobs.open() as file:
                fcntl.flock(file, fcntl.LOCK_SH)
            if self._jobs.stat().st_size == recorded_bytes:
                return

    def recorded_jobs(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self._jobs.read_text().splitlines()]

    def wait_until_idle(self) -> None:
        def is_idle() -> bool:
            busy_ms = self.cpu_ms(lambda: time.sleep(_QUIET_S))
            return busy_ms < 1000 * _QUIET_S * _QUIET_SHARE * len(self.pids)

        wait_for(is_idle, "the nodes are idle", LONGEST_S)

    def order_history(self) -> None:
        (self.directory / small_node.MAY_ORDER).touch()
        self.wait_until_idle()


def count_in_log(node: LocalNode, event: str) -> int:
    return (node.directory / "log/node.log").read_text().count(event)

"""Real node processes on loopback, each test in a directory of its own."""

import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster, choose_ports
from iotdb_cluster.cli.local.running_clusters import note_cluster
from iotdb_cluster.cli.local.single_node import DIRECTORY, SETTINGS
from iotdb_cluster.cli.local.stop_node import has_exited, running_pid, stop_node
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from tests.process.clusters import GROUPS, Watcher, Writer, has_settled

PROJECT = Path(__file__).resolve().parents[2]
COMMAND = [sys.executable, "-m", "iotdb_cluster.cli.main"]


@pytest.fixture
def cluster_of(tmp_path) -> Iterator[Callable[..., LocalCluster]]:
    """Starts clusters, ready to use; all their processes are gone after the test."""
    opened: list[LocalCluster] = []

    def start(node_count: int = 3, directory: Path | None = None, **settings: object) -> LocalCluster:
        cluster = LocalCluster.open(directory or tmp_path / "cluster", node_count=node_count, settings=settings)
        opened.append(cluster)
        cluster.start()
        cluster.wait_until_ready()
        # Commands in processes of their own find its secret there.
        note_cluster(cluster.directory)
        return cluster

    yield start
    for cluster in opened:
        for node in cluster.nodes:
            cluster.kill(node)
        cluster.stop()


@pytest.fixture
def cluster(cluster_of):
    """Three nodes, among which nothing changes."""
    started = cluster_of(3)
    wait_for(lambda: has_settled(started, 3), "nothing changes")
    return started


@pytest.fixture
def writers():
    """Starts writers, and stops them at the end of the test at the latest."""
    started = []

    def start(cluster, groups=GROUPS, **options):
        started.extend(Writer(cluster, group, **options) for group in groups)
        return started[-len(groups) :]

    yield start
    for writer in started:
        writer.stop()


@pytest.fixture
def watchers():
    """Starts readers that look whether what was acknowledged is there, and stops them at the latest at the end."""
    started = []

    def start(cluster, rows):
        started.append(Watcher(cluster, rows))
        return started[-1]

    yield start
    for watcher in started:
        watcher.stop()


@pytest.fixture
def run_command() -> Callable[..., subprocess.CompletedProcess[str]]:
    """Runs `iotdb-cluster ...` to its end."""

    def run(*arguments: str, timeout_s: float = 180, **more: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*COMMAND, *arguments], capture_output=True, text=True, timeout=timeout_s, check=False, **more
        )

    return run


@pytest.fixture
def no_node_stays(tmp_path):
    """Stops the nodes that a test has started in the background."""
    yield
    for pid_file in tmp_path.rglob("node.pid"):
        if running_pid(pid_file.parent):
            stop_node([next(each / "conf" for each in pid_file.parents if (each / "conf").is_dir())])


def home_with_free_ports(home: Path) -> dict[str, object]:
    """Configure the single node of a home directory with free ports. Returns its settings."""
    ((meta, data, client), (http, pg, _)) = choose_ports(2, None)
    ports = {"local_meta_port": meta, "local_data_port": data, "local_client_port": client, "http_port": http}
    settings = {**SETTINGS, **ports, "pg_port": pg, "rpc_port": 0, "seed_nodes": f"127.0.0.1:{meta}:{data}"}
    (home / DIRECTORY / "conf").mkdir(parents=True)
    (home / DIRECTORY / "conf" / "iotdb-cluster.yaml").write_text(as_yaml(settings))
    return settings


def wait_for(condition: Callable[[], object], what: str, timeout_s: float = 180.0) -> None:
    """Look again and again until `condition()` is true; fails with `what` when the time is over."""
    ends_at = time.monotonic() + timeout_s
    pause = threading.Event()
    while not condition():
        assert time.monotonic() < ends_at, f"not within {timeout_s:.0f} s: {what}"
        pause.wait(0.02)


def is_alive(pid: int) -> bool:
    return not has_exited(pid)

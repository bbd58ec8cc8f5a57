"""Runs a scene of the demo on a local cluster, and cleans up after it."""

import shlex
import shutil
import sys
from datetime import datetime
from pathlib import Path

from rich.console import Console

from iotdb_cluster.cli.console import EscapingConsole
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.cli.local.running_clusters import note_cluster
from iotdb_cluster.demo.disaster import disaster
from iotdb_cluster.demo.grow_and_shrink import DATABASE, grow_and_shrink
from iotdb_cluster.demo.load_and_lose import NODE_COUNT, load_and_lose
from iotdb_cluster.demo.slow_machine import measure_slowness, stretched_timeouts
from iotdb_cluster.demo.two_sites import SOURCE, two_sites
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.examples import EXAMPLES

SCENES = {"load-and-lose": load_and_lose, "grow-shrink": grow_and_shrink, "disaster": disaster, "two-sites": two_sites}
_PARENTS_OF_SITES = {"grow-shrink": DATABASE, "two-sites": SOURCE}
"""The scenes whose sites are not directly below `root`."""


def run_scene(scene: str, parent: Path, data: Path = EXAMPLES, *, keep: bool = False) -> int:
    """Run a scene in a new directory below `parent`. Returns the exit status."""
    console = EscapingConsole(highlight=False)
    begun = datetime.now().astimezone()
    directory = (parent / f"demo-{begun:%Y%m%d-%H%M%S}").resolve()
    slowness = measure_slowness()
    if slowness > 1:
        console.print(f"this machine is slow or busy, so the nodes wait {slowness} times as long before an election")
    try:
        cluster = LocalCluster.open(
            directory / "cluster",
            node_count=NODE_COUNT,
            settings=stretched_timeouts(slowness),
            detached=keep,
            with_gateways=keep,
        )
    except ClusterError as error:
        console.print(f"[bold red]{error}[/]")
        return 1
    good = False
    try:
        good = SCENES[scene](cluster, data, directory / "temperatures.png", console)
    except ClusterError as error:
        console.print(f"[bold red]{error}[/]")
    finally:
        console.print(f"{(datetime.now().astimezone() - begun).total_seconds():.0f} s in all")
        if keep and any(node.is_running for node in cluster.nodes):
            _tell_how_to_reach(cluster, suggested_series(scene), console)
        else:
            cluster.stop()
            # After a failure the logs of the nodes are needed.
            if good:
                shutil.rmtree(directory / "cluster")
                if not any(directory.iterdir()):
                    directory.rmdir()
        if not good:
            failure = f"the demo has failed; the logs of the nodes are in {cluster.directory}"
            console.print(failure, style="bold red", markup=False, soft_wrap=True)
    return 0 if good else 1


def suggested_series(scene: str) -> str:
    """Return a series that the cluster has after a scene."""
    return f"{_PARENTS_OF_SITES.get(scene, 'root')}.site00.greensboro.temperature"


def _tell_how_to_reach(cluster: LocalCluster, series: str, console: Console) -> None:
    note_cluster(cluster.directory)
    pids = " ".join(str(each.pid) for each in cluster.nodes if each.is_running)
    console.print("\nthe cluster keeps running:")
    command = shlex.quote(str(Path(sys.executable).with_name("iotdb-cluster")))
    console.print(f"  {command} status", soft_wrap=True)
    console.print(f"  {command} read {series}", soft_wrap=True)
    console.print(f"  to stop it: kill {pids}; its directory: {cluster.directory}", soft_wrap=True)
    running = next(node for node in cluster.nodes if node.is_running)
    console.print(f"\nopen {running.console}")

"""The scene `disaster`: points and a database are deleted by mistake, then two machines burn down. Nothing is lost."""

import shlex
import shutil
import subprocess
from pathlib import Path

from rich.console import Console

from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode
from iotdb_cluster.demo.comparison import compare_all, tell_temperatures, tell_verdict
from iotdb_cluster.demo.progress import start_nodes
from iotdb_cluster.demo.stations import Site, load_sites
from iotdb_cluster.demo.writers import Loader, create_databases
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.system.launcher import command_for

SITES_OF_EACH_HALF = 3


def disaster(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene on a cluster that is not started yet. Return True if a new cluster has every point at the end."""
    sites = load_sites(data)[: 2 * SITES_OF_EACH_HALF]
    survivor, *burnt = cluster.nodes
    dropped, emptied = sites[0].path, sites[1]

    def tell(text: str) -> None:
        console.print(f"\n[bold]{text}[/]")

    def run(*words: str, fails: bool = False) -> None:
        console.print(f"$ iotdb-cluster {shlex.join(words)}", markup=False, soft_wrap=True)
        command = command_for("iotdb_cluster.cli.main", *words, f"--node={survivor.ip}:{survivor.client_port}")
        status = subprocess.run(command, cwd=cluster.directory, stdin=subprocess.DEVNULL, check=False).returncode
        if bool(status) != fails:
            raise CommandRefused(f"this command ended with exit status {status}")

    tell(f"Three nodes get the data of {SITES_OF_EACH_HALF} sites, and are backed up while they run.")
    start_nodes(cluster)
    _load(cluster, sites[:SITES_OF_EACH_HALF])
    run("backup", "nightly")

    tell("Somebody deletes the wrong points. A merge writes them back into the live database.")
    run("sql", "-e", f"DELETE FROM {emptied.device}.temperature")
    run("restore", "nightly", "--database", emptied.path, "--merge")

    tell("Somebody drops the wrong database.")
    run("sql", "-e", f"DELETE DATABASE {dropped}")
    run("restore", "nightly", "--database", dropped)

    tell(f"{SITES_OF_EACH_HALF} more sites arrive, which no backup has. Then two machines burn down.")
    _load(cluster, sites[SITES_OF_EACH_HALF:])
    if not tell_verdict(compare_all(sites, cluster.nodes), console):
        return False
    for node in burnt:
        _destroy(cluster, node)
    run("backup", "nightly", fails=True)

    tell("The last node is stopped, and its directory is rescued.")
    cluster.kill(survivor)
    run("backup", "rescued", "--from-dir", survivor.name)

    tell("A new cluster takes over.")
    _destroy(cluster, survivor)
    start_nodes(cluster)
    run("restore", "rescued")
    comparisons = compare_all(sites, cluster.nodes)
    tell_temperatures(comparisons, plot, console)
    return tell_verdict(comparisons, console)


def _load(cluster: LocalCluster, sites: list[Site]) -> None:
    create_databases(cluster.nodes, sites)
    loader = Loader(sites, cluster.nodes)
    loader.start()
    loader.join()


def _destroy(cluster: LocalCluster, node: LocalNode) -> None:
    """Kill a node and delete its data. The configuration stays, for the machine that replaces this one."""
    cluster.kill(node)
    (node.directory / "identity").unlink()
    for name in ("raft", "data"):
        if (node.directory / name).exists():
            shutil.rmtree(node.directory / name)

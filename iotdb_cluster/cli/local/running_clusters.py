"""Finds the local clusters that run on this machine, so that commands need no addresses for them."""

import sys
from contextlib import suppress
from pathlib import Path

from iotdb_cluster.cli.local.cluster import SECRET_FILE, LocalNode, remembered_nodes, secret_of
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration, remember_secret
from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.server.node.configuration.config import load, load_file
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, is_in_use
from iotdb_cluster.system.owner_secret import state_directory


def note_cluster(directory: Path) -> None:
    """Store the directory of a running cluster, so that commands find it without an option."""
    try:
        path = _clusters_file()
        path.parent.mkdir(parents=True, exist_ok=True)
        known = [each for each in _noted_clusters() if each != directory and _running_in(each)]
        path.write_text("".join(f"{each}\n" for each in [*known, directory]), encoding="utf-8")
    except OSError as error:
        print(f"{path}: {error.strerror}; commands need --node and --meta", file=sys.stderr)
    except RuntimeError:
        print("this user has no home directory, so commands need --node and --meta", file=sys.stderr)


def running_nodes() -> list[LocalNode]:
    """Return the running nodes of the most recently started local cluster, or an empty list if none is running.

    Also loads the secrets and certificates of all running local clusters.
    """
    found: list[LocalNode] = []
    for directory in _noted_clusters():
        running = _running_in(directory)
        for node in running:
            with suppress(StartRefused):  # then flags or the environment must name the certificates
                remember_configuration(load_file(node.directory / "conf").settings)
        if (directory / SECRET_FILE).exists():
            remember_secret([(node.ip, node.meta_port) for node in running], secret_of(directory))
        found = running or found
    return found


def check_ports(conf: Path) -> None:
    """Raise `CommandRefused` if a running local cluster has the meta, data or client port of the node in `conf`."""
    try:
        settings = load(conf).settings
    except StartRefused:
        return  # the node says it itself, with its exit status
    wanted = {settings.local_meta_port, settings.local_data_port, settings.local_client_port}
    for directory in _noted_clusters():
        for node in _running_in(directory):
            if taken := wanted & node.ports:
                raise CommandRefused(
                    f"the local cluster in {directory} runs and has port {min(taken)}, which this node needs. "
                    "Stop that cluster first (Ctrl-C in its terminal, or 'kill' its process), "
                    "or use it: 'iotdb-cluster sql'"
                )


def _clusters_file() -> Path:
    """Return the path of the file that lists the directories of local clusters, one per line.

    Raises `RuntimeError` if the user has no home directory.
    """
    return state_directory() / "local-clusters"


def _noted_clusters() -> list[Path]:
    """Return the directories that `note_cluster` has recorded.

    The list is also empty for a user who has no home directory, or may not enter it.
    """
    try:
        return [Path(line) for line in _clusters_file().read_text(encoding="utf-8").splitlines()]
    except OSError, RuntimeError:
        return []


def _running_in(directory: Path) -> list[LocalNode]:
    """Return the running nodes of a recorded cluster, or an empty list if its directory is no longer valid."""
    try:
        return [node for node in remembered_nodes(directory) if is_in_use(node.directory / LOCK_FILE)]
    except StartRefused:
        return []

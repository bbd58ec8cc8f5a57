"""The command `iotdb-cluster local`, which runs a cluster of processes in the foreground."""

import json
import signal
import sys
import time
from pathlib import Path

from iotdb_cluster.cli.local.cluster import LocalCluster, remembered_nodes
from iotdb_cluster.cli.local.running_clusters import note_cluster
from iotdb_cluster.cli.local.time_unit import precision_of, precision_setting
from iotdb_cluster.types.precision import Precision

POLL_S = 0.5
USUAL_NODE_COUNT = 3


def run_local(
    node_count: int | None,
    directory: Path,
    client_port: int | None,
    *,
    with_tls: bool = False,
    precision: Precision | None = None,
) -> None:
    """Start the nodes, print one JSON line when all is ready and all ports listen, and stop at SIGINT or SIGTERM.

    At a terminal, standard error shows what to do next. A node that dies is not restarted, because people use this
    command to see how the others react. Raises `StartRefused`.
    """
    # An event has a lock, which a signal handler must not take.
    told: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _frame: told.append(received))
    if nodes := remembered_nodes(directory.resolve()):
        precision = precision_of(nodes[0].directory / "conf", precision)
    cluster = LocalCluster.open(
        directory,
        node_count=(len(nodes) or USUAL_NODE_COUNT) if node_count is None else node_count,
        client_port=client_port,
        settings=precision_setting(precision),
        with_gateways=True,
        with_tls=with_tls,
    )
    try:
        cluster.start_on_free_ports(give_up=lambda: bool(told))
        if told:
            return
        note_cluster(cluster.directory)
        ca_file = cluster.settings.get("tls_ca")
        print(json.dumps({"nodes": [node.described() for node in cluster.nodes], "ca_file": ca_file}), flush=True)
        if sys.stderr.isatty():
            first = cluster.nodes[0]
            trusted = f", ca_file={ca_file!r}" if ca_file else ""
            print(
                "ready, until Ctrl-C; from another terminal: iotdb-cluster sql, iotdb-cluster status; "
                f"from Python: Session('{first.ip}:{first.client_port}'{trusted}); "
                f"in a browser: {first.console}",
                file=sys.stderr,
                flush=True,
            )
        dead: set[str] = set()
        while not told:
            for node in cluster.nodes:
                if not node.is_running and node.name not in dead:
                    dead.add(node.name)
                    print(f"{node.name} (pid {node.pid}) has exited", file=sys.stderr, flush=True)
            time.sleep(POLL_S)
    finally:
        cluster.stop()

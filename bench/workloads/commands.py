"""The time that `iotdb-cluster`, and a program with a `Session`, need to start."""

import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial

from bench.run import Run
from bench.systems.cluster import Cluster
from iotdb_cluster.cli.local.cluster import choose_ports
from iotdb_cluster.client.session import Session

HELP_COMMANDS = ("", "stop", "status", "sql", "import", "backup", "pipe", "gateway")
REPEATS = 9
PROGRAM = ("-m", "iotdb_cluster.cli.main")


def commands(run: Run) -> None:
    """The time that commands need for their help, for a short job, and to start a node. Most is spent on imports."""
    for case, measure in _cases():
        if run.only not in case:
            continue
        # The first round is not counted, because it may compile the modules.
        _, *rounds = ({cluster: measure(cluster) for cluster in run.clusters} for _ in range(1 + run.scaled(REPEATS)))
        for cluster in run.clusters:
            run.add(case, cluster, statistics.median(each[cluster] for each in rounds))


def _cases() -> Iterator[tuple[str, Callable[[Cluster], float]]]:
    for command in HELP_COMMANDS:
        words = [*command.split(), "--help"]
        yield f"`iotdb-cluster {' '.join(words)}`, CPU ms", partial(_cpu_ms, [*PROGRAM, *words], "Usage:")
    program = "from iotdb_cluster import Session; print(Session)"
    yield "importing `Session`, CPU ms", partial(_cpu_ms, ["-c", program], "Session")
    yield (
        "`iotdb-cluster sql -e`, CPU ms",
        partial(_cpu_ms, [*PROGRAM, "sql", "--dialect=2020", "-e", "SHOW DATABASES"], "storage group"),
    )
    yield "`iotdb-cluster status`, CPU ms", partial(_cpu_ms, [*PROGRAM, "status"], "leader")
    yield "`iotdb-cluster start --single -d` until the node serves, ms", _start_ms
    yield "`iotdb-cluster start --single -d` and the first write, ms", partial(_start_ms, writes=True)


def _cpu_ms(words: list[str], expected: str, cluster: Cluster) -> float:
    node = cluster.local.nodes[0]
    variables = {"IOTDB_NODE": f"{node.ip}:{node.client_port}", "IOTDB_META": f"{node.ip}:{node.meta_port}"}
    before_s = children_cpu_s()
    _run(cluster, words, expected, variables | {"IOTDB_CLUSTER_SECRET": cluster.local.secret})
    return 1000 * (children_cpu_s() - before_s)


def _start_ms(cluster: Cluster, *, writes: bool = False) -> float:
    """Start a new single node with its gateway, and with `writes` also insert a row.

    The result is the time on the clock, because the node also waits.
    """
    ((meta_port, data_port, client_port), (http_port, pg_port, _)) = choose_ports(2, None)
    settings = {
        "SEED_NODES": f"127.0.0.1:{meta_port}:{data_port}",
        "LOCAL_META_PORT": meta_port,
        "LOCAL_DATA_PORT": data_port,
        "LOCAL_CLIENT_PORT": client_port,
        "HTTP_PORT": http_port,
        "PG_PORT": pg_port,
        "RPC_PORT": 0,
    }
    with tempfile.TemporaryDirectory(dir=cluster.directory) as home:
        variables = {"HOME": home} | {f"IOTDB_{name}": str(value) for name, value in settings.items()}
        began_s = time.monotonic()
        try:
            _run(cluster, [*PROGRAM, "start", "--single", "-d"], "open http", variables)
            if writes:
                with Session([("127.0.0.1", client_port)]) as session:
                    session.insert_row("root.first.d", 1, ["v"], [1.5])
            return 1000 * (time.monotonic() - began_s)
        finally:
            _run(cluster, [*PROGRAM, "stop", "--single", "--if-needed"], "", variables)


def _run(cluster: Cluster, words: list[str], expected: str, variables: dict[str, str]) -> None:
    """Run Python with the release of a cluster, and check that the output has the `expected` text."""
    environment = os.environ | variables | {"PYTHONPATH": str(cluster.source_directory)}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    command = [sys.executable, *words]
    ended = subprocess.run(
        command, cwd=cluster.source_directory, env=environment, capture_output=True, text=True, check=False
    )
    if ended.returncode or expected not in ended.stdout:
        raise AssertionError(f"{words} has printed {ended.stdout!r} and {ended.stderr!r}")


def children_cpu_s() -> float:
    """Only children that have ended count, so the running nodes do not."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime

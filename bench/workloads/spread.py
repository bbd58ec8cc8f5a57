"""One database on more nodes than replicas."""

import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from bench import writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.admin.node_changes import Removal, RemovalResult

REPLICAS, GROWN = 3, 6
CHANGE_TIMEOUT_S, PAUSE_S = 1_200, 0.1


def spread(run: Run) -> None:
    """The CPU time and the bytes of each node for one database. The cluster of three nodes then grows and shrinks."""
    requests = run.scaled(1_000)
    for cluster in run.clusters:
        nodes = list(cluster.local.nodes)
        for name, entrances in (("single", nodes[:1]), ("plant", nodes)):
            cluster.session.execute(f"CREATE DATABASE root.{name}")
            through = "one node" if len(entrances) == 1 else "all nodes"
            run.add(f"busiest node, CPU s, requests to {through}", cluster, _load(cluster, name, entrances, requests))
        cluster.session.execute("DROP DATABASE root.single")
        _add_shares(run, cluster, "")
        if len(nodes) == REPLICAS:
            _grow_and_shrink(run, cluster)
        rows = writers.ROWS * -(-requests // len(nodes))
        cluster.query_ms("SELECT count(s1) FROM root.plant.* GROUP BY LEVEL = 1", [rows * len(nodes)])
        cluster.stop()


def _load(cluster: Cluster, database: str, entrances: Sequence[LocalNode], requests: int) -> float:
    """The most CPU time that a node needs for the requests and their files. Each entrance gets as many of them."""
    each_count = -(-requests // len(entrances))
    clients = [
        writers.records(node.client_port, database, begin_ms=writers.BEGIN_MS + at * each_count * writers.STEP_MS)
        for at, node in enumerate(entrances)
    ]
    before = cluster.cpu_s_by_node()
    for client in itertools.islice(itertools.cycle(clients), each_count * len(clients)):
        next(client)
    cluster.session.execute("FLUSH")
    return max(after - begun for after, begun in zip(cluster.cpu_s_by_node(), before, strict=True))


def _grow_and_shrink(run: Run, cluster: Cluster) -> None:
    for _ in range(GROWN - REPLICAS):
        cluster.local.add_node()
        cluster.local.wait_until_ready()
        _settle(cluster)
    alter = f"ALTER DATABASE root.plant WITH DATA_REGION_GROUP_NUM={GROWN}"
    _change(run, cluster, "grown to 6 and spread", partial(cluster.session.execute, alter))
    _change(run, cluster, "one node removed", partial(_remove, cluster))


def _change(run: Run, cluster: Cluster, name: str, begin: Callable[[], object]) -> None:
    """Single rows go to 16 devices meanwhile, so that each move meets a writer."""
    port = cluster.local.nodes[0].client_port
    clients = [partial(_paced_rows, port, f"plant.probes.p{number}") for number in range(16)]
    with Load(clients) as load, load.burst() as during:
        begin()
        _settle(cluster)
    run.add(f"{name}, s", cluster, during.ended_at_s.max() - during.begun_at_s.min())
    run.add(f"{name}, longest wait of a write, s", cluster, during.waits_s.max() - PAUSE_S)
    _add_shares(run, cluster, f"{name}, ")


def _paced_rows(port: int, path: str) -> Iterator[None]:
    for _ in writers.single_rows(port, path):
        time.sleep(PAUSE_S)
        yield


def _remove(cluster: Cluster) -> None:
    *others, node = cluster.local.nodes
    removal = Removal((node.ip, node.meta_port), [(each.ip, each.meta_port) for each in others], lambda text: None)
    if removal.run(CHANGE_TIMEOUT_S, wait=True) is not RemovalResult.GONE:
        raise RuntimeError(f"{node.name} was not removed")
    cluster.local.kill(node)
    cluster.local.nodes.remove(node)


def _settle(cluster: Cluster) -> None:
    def is_settled() -> bool:
        report = cluster.report()
        return report.change is None and len(report.slots) == len(cluster.local.nodes)

    wait_for(is_settled, "nothing is left to move", CHANGE_TIMEOUT_S)


def _add_shares(run: Run, cluster: Cluster, prefix: str) -> None:
    """The values are random, so bytes stand for points."""
    cluster.flush()
    sizes = [
        sum(file.stat().st_size for file in node.folder.glob("data/*/root.plant/*")) for node in cluster.local.nodes
    ]
    run.add(f"{prefix}least share of a node", cluster, REPLICAS * min(sizes) / sum(sizes))
    run.add(f"{prefix}greatest share of a node", cluster, REPLICAS * max(sizes) / sum(sizes))

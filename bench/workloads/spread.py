"""One database on more nodes than replicas."""

import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import numpy as np
from numpy.typing import NDArray

from bench import writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from iotdb_cluster.client.admin.node_changes import Removal, RemovalResult

REPLICAS, GROWN = 3, 6
CLIENTS, REQUESTS, ROUNDS, WARM_UP = 24, 1_200, 2, 2
CHANGE_TIMEOUT_S, PAUSE_S = 1_200, 0.1


def scaling(run: Run) -> None:
    """The CPU time of the busiest node for the same requests to one database, in clusters of different sizes."""
    each_count = run.scaled(REQUESTS, CLIENTS * ROUNDS) // (CLIENTS * ROUNDS)
    tablets = partial(writers.tablets, is_current=True, devices=writers.FLEET)
    for name, writer in (("tablets", tablets), ("1,000 devices a request", writers.records)):
        if run.only not in name:
            continue
        clients = {cluster: _connect(cluster, writer, ROUNDS * each_count) for cluster in run.clusters}
        used_s = {cluster: np.zeros(len(cluster.local.nodes)) for cluster in clients}
        for _ in range(ROUNDS):
            for cluster, own in clients.items():
                used_s[cluster] += _load(cluster, own, each_count)
        busiest_ms = {cluster: 1000 * used_s[cluster].max() / (CLIENTS * ROUNDS * each_count) for cluster in clients}
        for cluster in clients:
            _check_rows(cluster, ROUNDS * each_count)
            run.add(f"{name}, CPU ms of the busiest node", cluster, busiest_ms[cluster])
        for base in (cluster for cluster in clients if len(cluster.local.nodes) == REPLICAS):
            for cluster in clients:
                run.add(f"{name}, against {base.name}", cluster, busiest_ms[cluster] / busiest_ms[base])


def spread(run: Run) -> None:
    """The bytes of each node for one database. The cluster of three nodes then grows and shrinks."""
    each_count = run.scaled(REQUESTS) // CLIENTS
    for cluster in run.clusters:
        _load(cluster, _connect(cluster, writers.records, each_count), each_count)
        _add_shares(run, cluster, "")
        if len(cluster.local.nodes) == REPLICAS:
            _grow_and_shrink(run, cluster)
        _check_rows(cluster, each_count)
        cluster.stop()


def _connect(cluster: Cluster, writer: Callable[..., Iterator[None]], each_count: int) -> list[Iterator[None]]:
    """Clients of an empty database that use all nodes alike. Their first requests have created the series."""
    cluster.restart(empty=True)
    cluster.session.execute("CREATE DATABASE root.plant")
    nodes, span_ms = itertools.cycle(cluster.local.nodes), (each_count + WARM_UP) * writers.STEP_MS
    clients = [
        writer(next(nodes).client_port, "plant", begin_ms=writers.BEGIN_MS + at * span_ms) for at in range(CLIENTS)
    ]
    _load(cluster, clients, WARM_UP)
    return clients


def _load(cluster: Cluster, clients: Sequence[Iterator[None]], each_count: int) -> NDArray[np.float64]:
    """The CPU seconds that each node needs for so many requests of each client, and for their files."""
    before = cluster.cpu_s_by_node()
    with ThreadPoolExecutor(len(clients)) as threads:
        list(threads.map(list, [itertools.islice(client, each_count) for client in clients]))
    cluster.session.execute("FLUSH")
    return np.array(cluster.cpu_s_by_node()) - before


def _check_rows(cluster: Cluster, each_count: int) -> None:
    rows = writers.ROWS * CLIENTS * (each_count + WARM_UP)
    cluster.query_ms("SELECT count(s1) FROM root.plant.* GROUP BY LEVEL = 1", [rows])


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
        sum(file.stat().st_size for file in node.directory.glob("data/*/root.plant/*")) for node in cluster.local.nodes
    ]
    run.add(f"{prefix}least share of a node", cluster, REPLICAS * min(sizes) / sum(sizes))
    run.add(f"{prefix}greatest share of a node", cluster, REPLICAS * max(sizes) / sum(sizes))

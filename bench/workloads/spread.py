"""One database on more nodes than replicas."""

import itertools
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from bench import writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import TIMEOUT_MS, Cluster
from bench.systems.system import wait_for
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.admin.changes.removal import Removal, RemovalResult
from iotdb_cluster.client.session import Session

REPLICAS, GROWN = 3, 6
CLIENTS, REQUESTS, WARM_UP = 24, 600, 2
SPREAD_REQUESTS = 1_200
TABLE_LOAD = 2_400
"""In thousands of rows. Tables are so cheap that the last flush would decide the figure of a shorter load."""
IDLE_S = 4.0
CHANGE_TIMEOUT_S, PAUSE_S = 1_200, 0.1


class _Case(NamedTuple):
    """A kind of client. A request has `size` times 1,000 rows, and all requests have `load` times 1,000."""

    writer: Callable[..., Iterator[None]]
    clients: int = CLIENTS
    size: int = 1
    load: int = REQUESTS
    has_group_for_each_node: bool = False

    def requests_of_each(self, run: Run) -> int:
        """How many requests each client sends."""
        return max(1, run.scaled(self.load) // (self.clients * self.size))


def _direct_tables(port: int, database: str, *, begin_ms: int, rows: int) -> Iterator[None]:
    """`Session.insert_table` with `direct=True`. The devices take turns, as in the pieces of an import."""
    random, names = np.random.default_rng(begin_ms), pa.array([f"d{number}" for number in range(writers.FLEET)])
    places = np.arange(rows)
    with Session([(writers.LOOPBACK, port)], direct=True, timeout_ms=TIMEOUT_MS) as session:
        for number in itertools.count():
            devices = pa.DictionaryArray.from_arrays((number * rows + places) % writers.FLEET, names)
            times = begin_ms + number * writers.STEP_MS + places // writers.FLEET
            values = dict(zip(writers.NAMES, random.normal(20, 5, (writers.FIELDS, rows)), strict=True))
            session.insert_table(pa.table({"device": devices, "time": times, **values}), prefix=f"root.{database}")
            yield


_RECORDS = _Case(writers.records)
_CASES = {
    "tables": _Case(partial(_direct_tables, rows=12 * writers.ROWS), clients=8, size=12, load=TABLE_LOAD),
    "tablets": _Case(partial(writers.tablets, is_current=True, devices=writers.FLEET)),
    "`insertRecords`": _RECORDS,
}


def scaling(run: Run) -> None:
    """The CPU time of the busiest node for the same 1,000 rows to one database, in clusters of different sizes.

    The database has 4,000 devices and three replicas. If each node has a machine of its own, the busiest node limits
    the write rate. Each cluster gets the same requests, first with its default number of data groups, and then with a
    group for each node. Eight direct sessions send tables of 12,000 rows, or 24 clients each send tablets or
    `insertRecords` of 1,000 rows to one fixed node.

    This only estimates what six machines would do. Nodes that share two cores wait for each other, and the figures
    include the heartbeats that they send meanwhile. Runs differ by a quarter and more. A row "without idle time"
    subtracts the CPU time that an idle node uses in the same period.
    """
    # The clusters take turns, and only one runs at a time. The heartbeats of all would overload a small machine.
    for cluster in run.clusters:
        cluster.stop()
    for name, case in _CASES.items():
        if run.only not in name:
            continue
        best_ms = {}
        for cluster in run.clusters:
            by_default = _busiest_ms(run, cluster, f"{name}, default groups", case)
            divided = case._replace(has_group_for_each_node=True)
            with_more_groups = _busiest_ms(run, cluster, f"{name}, a group for each node", divided)
            best_ms[cluster] = min(by_default, with_more_groups)
        _add_ratios(run, f"{name}, the better of both", best_ms)


def _busiest_ms(run: Run, cluster: Cluster, name: str, case: _Case) -> float:
    """Add the figures of a case. Returns the CPU time of the busiest node for 1,000 rows."""
    each_count = case.requests_of_each(run)
    thousands = case.clients * case.size * each_count
    used_s, idle_s = _round(cluster, case, each_count)
    used_ms = 1000 * used_s / thousands
    idle_ms = 1000 * idle_s / thousands
    run.add(f"{name}, CPU ms", cluster, used_ms.max())
    run.add(f"{name}, CPU ms without idle time", cluster, (used_ms - idle_ms).max())
    run.add(f"{name}, CPU ms of the average node", cluster, used_ms.mean())
    return float(used_ms.max())


def _round(cluster: Cluster, case: _Case, each_count: int) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """The CPU seconds of each node for a load, and those that it would have used in that time without requests.

    Nodes that share a few cores need much longer for the load than on their own machines. So their heartbeats count
    for more than they would there.
    """
    clients = _connect(cluster, case, each_count)
    # After the load, compactions would count as idle time.
    idle_shares = _idle_shares(cluster)
    begun_s = time.monotonic()
    used_s = _load(cluster, clients, each_count)
    took_s = time.monotonic() - begun_s
    del clients  # Their sessions log out while the nodes still run.
    _check_rows(cluster, case, each_count)
    cluster.stop()
    return used_s, took_s * idle_shares


def _idle_shares(cluster: Cluster) -> NDArray[np.float64]:
    """The share of a core that each node uses without requests."""
    before_s = cluster.cpu_s_by_node()
    time.sleep(IDLE_S)
    return (np.array(cluster.cpu_s_by_node()) - before_s) / IDLE_S


def _add_ratios(run: Run, name: str, used_ms: Mapping[Cluster, float]) -> None:
    for base in (cluster for cluster in used_ms if len(cluster.local.nodes) == REPLICAS):
        for cluster, used in used_ms.items():
            run.add(f"{name}, against {base.name}", cluster, used / used_ms[base])


def spread(run: Run) -> None:
    """The bytes of each node for one database. The cluster of three nodes then grows and shrinks.

    It measures how long it takes to spread the database over six nodes, and then to remove one, while 16 clients write
    single rows. With three replicas, a node's even share of the database is 0.5 on six nodes, and 0.6 on five.
    """
    each_count = _RECORDS._replace(load=SPREAD_REQUESTS).requests_of_each(run)
    for cluster in run.clusters:
        _load(cluster, _connect(cluster, _RECORDS, each_count), each_count)
        _add_shares(run, cluster, "")
        if len(cluster.local.nodes) == REPLICAS:
            _grow_and_shrink(run, cluster)
        _check_rows(cluster, _RECORDS, each_count)
        cluster.stop()


def _connect(cluster: Cluster, case: _Case, each_count: int) -> list[Iterator[None]]:
    """Clients of an empty database that use all nodes alike. Their first requests have created the series."""
    cluster.restart(empty=True)
    groups = f" WITH DATA_REGION_GROUP_NUM={len(cluster.local.nodes)}" if case.has_group_for_each_node else ""
    cluster.session.execute(f"CREATE DATABASE root.plant{groups}")
    wait_for(partial(_headers_lead, cluster), "each node leads its own group")
    nodes, span_ms = itertools.cycle(cluster.local.nodes), (each_count + WARM_UP) * writers.STEP_MS
    clients = [
        case.writer(next(nodes).client_port, "plant", begin_ms=writers.BEGIN_MS + at * span_ms)
        for at in range(case.clients)
    ]
    _load(cluster, clients, WARM_UP)
    return clients


def _headers_lead(cluster: Cluster) -> bool:
    reports = [ask_report((node.ip, node.meta_port)) for node in cluster.local.nodes]
    return all(report and all(each.header in (None, each.leader) for each in report.groups) for report in reports)


def _load(cluster: Cluster, clients: Sequence[Iterator[None]], each_count: int) -> NDArray[np.float64]:
    """The CPU seconds that each node needs for so many requests of each client, and for their files."""
    before = cluster.cpu_s_by_node()
    with ThreadPoolExecutor(len(clients)) as threads:
        list(threads.map(list, [itertools.islice(client, each_count) for client in clients]))
    cluster.session.execute("FLUSH")
    return np.array(cluster.cpu_s_by_node()) - before


def _check_rows(cluster: Cluster, case: _Case, each_count: int) -> None:
    rows = writers.ROWS * case.size * case.clients * (each_count + WARM_UP)
    cluster.query_ms("SELECT count(s1) FROM root.plant.* GROUP BY LEVEL = 1", [rows])


def _grow_and_shrink(run: Run, cluster: Cluster) -> None:
    for _ in range(GROWN - REPLICAS):
        cluster.local.add_node()
        cluster.local.wait_until_ready()
        settle(cluster)
    alter = f"ALTER DATABASE root.plant WITH DATA_REGION_GROUP_NUM={GROWN}"
    _change(run, cluster, "grown to 6 and spread", partial(cluster.session.execute, alter))
    _change(run, cluster, "one node removed", partial(remove_node, cluster, cluster.local.nodes[-1]))


def _change(run: Run, cluster: Cluster, name: str, begin: Callable[[], object]) -> None:
    """Single rows go to 16 devices meanwhile, so that each move meets a writer."""
    port = cluster.local.nodes[0].client_port
    clients = [partial(_paced_rows, port, f"plant.probes.p{number}") for number in range(16)]
    with Load(clients) as load, load.burst() as during:
        begin()
        settle(cluster)
    run.add(f"{name}, s", cluster, during.ended_at_s.max() - during.begun_at_s.min())
    run.add(f"{name}, longest wait of a write, s", cluster, during.waits_s.max() - PAUSE_S)
    _add_shares(run, cluster, f"{name}, ")


def _paced_rows(port: int, path: str) -> Iterator[None]:
    for _ in writers.single_rows(port, path):
        time.sleep(PAUSE_S)
        yield


def remove_node(cluster: Cluster, node: LocalNode) -> None:
    others = [other for other in cluster.local.nodes if other is not node]
    removal = Removal((node.ip, node.meta_port), [(each.ip, each.meta_port) for each in others], lambda text: None)
    if removal.run(CHANGE_TIMEOUT_S, wait=True) is not RemovalResult.GONE:
        raise RuntimeError(f"{node.name} was not removed")
    cluster.local.kill(node)
    cluster.local.nodes.remove(node)


def settle(cluster: Cluster) -> None:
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

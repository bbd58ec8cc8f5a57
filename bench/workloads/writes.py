"""Rates of writes. The systems take turns, so that a change in the machine's speed affects all of them."""

import itertools
import statistics
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

import psutil
import pyarrow as pa

from bench import writers
from bench.load import Burst, Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.servers import IoTDb
from bench.systems.system import Protocol, System

ROUNDS = 3
IDLE_PERCENT = 15
REST_MAX_S = 10

Writers = Mapping[Protocol, Callable[[int, str], Iterator[None]]]


class RequestSize(NamedTuple):
    rows: int
    points: int


BATCH = RequestSize(writers.ROWS, writers.ROWS * writers.FIELDS)
ONE_POINT = RequestSize(1, 1)


def records(run: Run) -> None:
    """Rows of 1,000 devices that change with each request, and tablets of one device."""
    for clients in (1, 4):
        _rates(run, "`insertRecords`", {Protocol.CURRENT: writers.records}, clients)
    _rates(run, "`insertRecords`, 20 kinds of device", {Protocol.CURRENT: partial(writers.records, kinds=20)})
    _rates(run, "`Session.insert_table`", {Protocol.V2020: writers.tables})
    _rates(run, "`insertTablet`", {Protocol.CURRENT: partial(writers.tablets, is_current=True)})


def lines(run: Run) -> None:
    """Line protocol for 1,000 devices that change with each request.

    Each request has a random 1,000 of 4,000 devices. Each measurement has its own fields, in one order, and half of
    them are integers. No line has a string or a backslash, or lacks a timestamp, which would make parsing slower.
    """
    for name, count in (("1 measurement", 1), ("50 measurements", 50)):
        _rates(run, name, {Protocol.LINES: partial(writers.lines, measurements=count)})
    if run.only in (case := "meta log entries for 1,000 known measurements"):
        for cluster in run.clusters:
            run.add(case, cluster, _meta_entries(cluster))


def _meta_entries(cluster: Cluster) -> int:
    """The entries that a batch causes when it comes again, to a gateway whose caches are empty."""
    for is_first in (True, False):
        cluster.restart(empty=is_first, with_gateways=True)
        time.sleep(2)  # Meanwhile the start adds its own entries.
        before = cluster.report().groups[0].last_index
        next(writers.lines(cluster.port(Protocol.LINES, "known"), "known", measurements=1_000, changing=False))
    return cluster.report().groups[0].last_index - before


def repeated(run: Run) -> None:
    """Rows of devices that repeat in the same order, and the tablets of the 2020 clients."""
    _rates(run, "`insertRecords`", {Protocol.CURRENT: partial(writers.records, changing=False)})
    _rates(run, "`insertRowInBatch`", {Protocol.V2020: writers.text_rows})
    _rates(run, "`insertBatch`", {Protocol.V2020: partial(writers.tablets, is_current=False)})


def rows(run: Run) -> None:
    """One row in each request.

    A row has one value. It is sent to the leader of its database, or through one node that forwards it.
    """
    single = {Protocol.V2020: writers.single_rows}
    for clients in (1, 32):
        _rates(run, "single rows", single, clients, size=ONE_POINT)
    _rates(run, "single rows through one node", single, 32, size=ONE_POINT, through_one_node=True)


def _rates(
    run: Run,
    name: str,
    by_protocol: Writers,
    clients: int = 1,
    *,
    size: RequestSize = BATCH,
    through_one_node: bool = False,
) -> None:
    """Add the median rate of each system that has one of the protocols. Each client has a database of its own.

    Also adds the CPU time of each cluster's nodes for a request. It includes the flush.
    """
    case = f"{name}, {clients} clients" if clients > 1 else name
    if run.only not in case:
        return
    for cluster in run.clusters:
        # It must not still merge the files of the case before.
        cluster.restart(empty=True, with_gateways=Protocol.LINES in by_protocol)
    # An Apache IoTDB may still have the databases of a run that was cut off.
    databases = [f"w{time.time_ns()}_{number}" for number in range(clients)]
    with ExitStack() as running:
        loads: dict[System, Load] = {}
        for system, (protocol, write) in itertools.product(run.systems, by_protocol.items()):
            if protocol in system.protocols:
                ports = [system.port(protocol, database) for database in databases]
                if through_one_node:
                    ports = [ports[0]] * clients
                load = Load([partial(write, port, database) for port, database in zip(ports, databases, strict=True)])
                loads[system] = running.enter_context(load)
        # The first round creates the series, and lets a Java server compile its code.
        first = {system: _burst(load, run.seconds) for system, load in loads.items()}
        before_s = {cluster: flushed_cpu_s(cluster) for cluster in run.clusters}
        rounds = [{system: _burst(load, run.seconds) for system, load in loads.items()} for _ in range(ROUNDS)]
    for system in loads:
        run.add(f"{case}, rows/s", system, size.rows * statistics.median(each[system].per_s for each in rounds))
    for cluster in run.clusters:
        requests = sum(len(each[cluster].ended_at_s) for each in rounds)
        cpu_ms = 1000 * (flushed_cpu_s(cluster) - before_s[cluster]) / requests
        run.add(f"{case}, CPU ms a request", cluster, cpu_ms)
        # Each client has sent one request when it connected.
        check_points(cluster, size.points * (clients + len(first[cluster].ended_at_s) + requests))
    for system in loads:
        if isinstance(system, IoTDb):
            system.delete(databases)


def flushed_cpu_s(cluster: Cluster) -> float:
    cluster.session.execute("FLUSH")
    return cluster.cpu_s()


def check_points(cluster: Cluster, expected: int) -> None:
    def has_all(answer: pa.Table) -> bool:
        return bool(expected == sum(column[0].as_py() for column in answer.columns))

    cluster.query_ms("SELECT count(*) FROM root.** GROUP BY LEVEL = 0", has_all)


def _burst(load: Load, seconds: float) -> Burst:
    """Wait until the system before has finished its background work, then write."""
    ends_at_s = time.monotonic() + min(2 * seconds, REST_MAX_S)
    while psutil.cpu_percent(0.2) > IDLE_PERCENT and time.monotonic() < ends_at_s:
        pass
    return load.run(seconds)

"""Rates of writes. The systems take turns, so that a change in the machine's speed affects all of them."""

import itertools
import statistics
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from functools import partial

import psutil

from bench import writers
from bench.load import Burst, Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol

ROUNDS = 3
IDLE_PERCENT = 15
REST_MAX_S = 10

Writers = Mapping[Protocol, Callable[[int, str], Iterator[None]]]


def records(run: Run) -> None:
    """Rows of 1,000 devices that change with each request."""
    for clients in (1, 4):
        _rates(run, "`insertRecords`", {Protocol.CURRENT: writers.records}, clients)
    _rates(run, "`insertRecords`, 20 kinds of device", {Protocol.CURRENT: partial(writers.records, kinds=20)})
    _rates(run, "`Session.insert_table`", {Protocol.V2020: writers.tables})


def lines(run: Run) -> None:
    """Line protocol for 1,000 devices that change with each request."""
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
    """Tablets, and rows of devices that repeat in the same order."""
    _rates(run, "`insertRecords`", {Protocol.CURRENT: partial(writers.records, changing=False)})
    _rates(run, "`insertRowInBatch`", {Protocol.V2020: writers.text_rows})
    _rates(run, "`insertTablet`", {Protocol.CURRENT: partial(writers.tablets, is_current=True)})
    _rates(run, "`insertBatch`", {Protocol.V2020: partial(writers.tablets, is_current=False)})


def rows(run: Run) -> None:
    """One row in each request."""
    for clients in (1, 32):
        _rates(run, "single rows", {Protocol.V2020: writers.single_rows, Protocol.ETCD: writers.puts}, clients, rows=1)


def _rates(run: Run, name: str, by_protocol: Writers, clients: int = 1, rows: int = writers.ROWS) -> None:
    """Add the median rate of each system that has one of the protocols. Each client has a database of its own."""
    case = f"{name}, {clients} clients" if clients > 1 else name
    if run.only not in case:
        return
    for cluster in run.clusters:
        # It must not still merge the files of the case before.
        cluster.restart(empty=True, with_gateways=Protocol.LINES in by_protocol)
    # An Apache IoTDB may still have the databases of an earlier run.
    databases = [f"w{time.time_ns()}_{number}" for number in range(clients)]
    with ExitStack() as running:
        loads = {
            system: running.enter_context(Load([partial(write, system.port(protocol, db), db) for db in databases]))
            for system, (protocol, write) in itertools.product(run.systems, by_protocol.items())
            if protocol in system.protocols
        }
        # The first round creates the series, and lets a Java server compile its code.
        rounds = [{system: _burst(load, run.seconds) for system, load in loads.items()} for _ in range(1 + ROUNDS)][1:]
    for system in loads:
        run.add(f"{case}, rows/s", system, rows * statistics.median(each[system].per_s for each in rounds))


def _burst(load: Load, seconds: float) -> Burst:
    """Wait until the system before has finished its background work, then write."""
    ends_at_s = time.monotonic() + min(2 * seconds, REST_MAX_S)
    while psutil.cpu_percent(0.2) > IDLE_PERCENT and time.monotonic() < ends_at_s:
        pass
    return load.run(seconds)

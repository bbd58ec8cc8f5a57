"""What data files cost: the time to write several kinds of device."""

import itertools
from contextlib import closing

import pyarrow as pa

from bench import writers
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol
from bench.writers import FIELDS

KINDS = 20


def kinds(run: Run) -> None:
    """The CPU time of `insertRecords` with its flush, for one kind of device and for 20."""
    requests = run.scaled(400, least=4)
    for cluster in run.clusters:
        one, many = (_request_ms(cluster, count, requests) for count in (1, KINDS))
        run.add("1 kind, CPU ms a request", cluster, one)
        run.add(f"{KINDS} kinds, CPU ms a request", cluster, many)
        run.add(f"{KINDS} kinds against 1", cluster, many / one)


def _request_ms(cluster: Cluster, count: int, requests: int) -> float:
    """The first requests create the series, and are not measured."""
    cluster.restart(empty=True)
    creating = min(requests, 40)
    with closing(writers.records(cluster.port(Protocol.CURRENT, "kinds"), "kinds", kinds=count)) as writer:

        def write_and_flush(number: int) -> None:
            for _ in itertools.islice(writer, number):
                pass
            cluster.session.execute("FLUSH")

        write_and_flush(creating)
        took_ms = cluster.cpu_ms(lambda: write_and_flush(requests))
    points = (creating + requests) * writers.ROWS * FIELDS
    cluster.query_ms("SELECT count(*) FROM root.kinds.* GROUP BY LEVEL = 1", lambda found: _total(found) == points)
    return took_ms / requests


def _total(counts: pa.Table) -> int:
    return sum(counts[name][0].as_py() for name in counts.column_names if name.startswith("count"))

"""The collections that a collector can make grow, at their usual size and at ten times that."""

import http.client
from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol
from bench.writers import BEGIN_MS, LOOPBACK

FACTOR = 10
BATCH_LINES = 100
PLAIN_WRITES = 50


class _Collection(NamedTuple):
    usual_count: int
    line: Callable[[int], str]
    """The line that adds an item, without its time."""
    database: Callable[[int], str] = lambda number: "plant"
    status: int = 204


_COLLECTIONS = {
    "values of a tag": _Collection(2_000, lambda number: f"signal,name=TI_{number} value=1"),
    "measurements with tags": _Collection(2_000, lambda number: f"TI_{number},area=north value=1"),
    "measurements without tags": _Collection(2_000, lambda number: f"TI_{number} value=1"),
    "tag keys of a measurement": _Collection(100, lambda number: f"signal,key_{number}=a value=1"),
    "fields of a device": _Collection(2_000, lambda number: f"signal,area=north TI_{number}=1"),
    "sets of fields": _Collection(1_000, lambda number: f"signal,name=d{number} value=1,TI_{number}=1"),
    "databases": _Collection(30, lambda number: "signal,area=north value=1", lambda number: f"plant{number}"),
    "refused lines": _Collection(1_000, lambda number: f"TI_{number},area=north value", status=400),
}


def growth(run: Run) -> None:
    """The cost of an item of line protocol, and of a plain write afterwards, with ten times the usual items.

    The items are tag values, measurements, tag keys, fields, databases or refused lines. An item should cost the same
    at both sizes. Measurements with tags are the exception: each request that adds some makes every node hash all tag
    keys again.
    """
    for cluster in run.clusters:
        for name, collection in _COLLECTIONS.items():
            if run.only in name:
                _measure(run, cluster, name, collection)


def _measure(run: Run, cluster: Cluster, name: str, collection: _Collection) -> None:
    cluster.restart(empty=True, with_gateways=True)
    usual = run.scaled(collection.usual_count)
    _plain_write_ms(cluster)  # The first requests of a process import modules.
    usual_item_ms = _item_ms(cluster, collection, range(usual))
    usual_write_ms = _plain_write_ms(cluster)
    item_ms = _item_ms(cluster, collection, range(usual, FACTOR * usual))
    run.add(f"{name}, each of the first {usual:,}, CPU ms", cluster, usual_item_ms)
    run.add(f"{name}, each further one up to {FACTOR * usual:,}, CPU ms", cluster, item_ms)
    run.add(f"{name}, a plain write then, against before", cluster, _plain_write_ms(cluster) / usual_write_ms)


def _item_ms(cluster: Cluster, collection: _Collection, numbers: range) -> float:
    requests: dict[str, list[str]] = {}
    for number in numbers:
        requests.setdefault(collection.database(number), []).append(collection.line(number))
    batches = [
        (database, lines[first : first + BATCH_LINES])
        for database, lines in requests.items()
        for first in range(0, len(lines), BATCH_LINES)
    ]
    return _cpu_ms(cluster, batches, collection.status) / len(numbers)


def _plain_write_ms(cluster: Cluster) -> float:
    return _cpu_ms(cluster, [("plant", ["meter,area=south value=1"])] * PLAIN_WRITES, 204) / PLAIN_WRITES


def _cpu_ms(cluster: Cluster, batches: list[tuple[str, list[str]]], status: int) -> float:
    """The CPU time of the node and its gateway for these requests."""
    before_s = cluster.cpu_s() + cluster.gateway_cpu_s()
    with closing(http.client.HTTPConnection(LOOPBACK, cluster.port(Protocol.LINES, "plant"))) as connection:
        for database, lines in batches:
            body = "".join(f"{line} {BEGIN_MS}\n" for line in lines)
            connection.request("POST", f"/write?db={database}&precision=ms&u=root&p=root", body)
            response = connection.getresponse()
            text = response.read()
            if response.status != status:
                raise RuntimeError(f"the lines got {response.status} instead of {status}: {text[:300]!r}")
    return 1000 * (cluster.cpu_s() + cluster.gateway_cpu_s() - before_s)

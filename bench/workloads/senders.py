"""What a request costs in the shapes that real senders have."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import NamedTuple

from bench import collectors, writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.servers import InfluxDb
from bench.systems.system import Protocol, System

ROUNDS = 2
ROUND_POINTS, ROUND_REQUESTS_MAX = 400_000, 400
"""Each round ends with a flush. With the default settings, a node would flush several times less often."""
FIRST_REQUESTS = 8
"""They create all series of a case."""
CONNECTIONS = 30


class Case(NamedTuple):
    name: str
    protocol: Protocol
    write: Callable[[int, str], Iterator[None]]
    points: int
    """In each request."""


def _of_lines(name: str, bodies: collectors.Bodies, points: int) -> Case:
    return Case(name, Protocol.LINES, partial(collectors.posts, bodies=bodies), points)


_BATCH_POINTS = writers.ROWS * writers.FIELDS
_HOST_POINTS = 219
CASES = (
    _of_lines("plain lines", collectors.plain, _BATCH_POINTS),
    _of_lines("fields in any order", collectors.any_order, _BATCH_POINTS),
    _of_lines("only changed fields", collectors.changed_fields, _BATCH_POINTS),
    _of_lines(
        "system metrics of 43 hosts",
        partial(collectors.system_metrics, collectors.HOSTS),
        collectors.HOSTS * _HOST_POINTS,
    ),
    _of_lines("system metrics of 1 host", partial(collectors.system_metrics, 1), _HOST_POINTS),
    _of_lines("OPC UA recipe, 5,000 tags", partial(collectors.opc_ua, 5_000, has_defaults=False), writers.ROWS),
    _of_lines("OPC UA defaults, 500 tags", partial(collectors.opc_ua, 500, has_defaults=True), 2 * writers.ROWS),
    _of_lines("one line of 5,000 fields", partial(collectors.wide_line, 5_000), 5_000),
    _of_lines("one line, 1 connection", partial(collectors.one_line, 0), 3),
    Case("plain `insertRecords`", Protocol.CURRENT, partial(writers.records, of_fields=10), _BATCH_POINTS),
    Case("`insertRecords` of changed fields", Protocol.CURRENT, partial(writers.records, of_fields=20), _BATCH_POINTS),
)


def senders(run: Run) -> None:
    """CPU time of all processes for the requests of Telegraf, OPC UA, small sensors and changing records."""
    for cluster in run.clusters:
        cluster.restart(empty=True, with_gateways=True)
    for number, case in enumerate(CASES):
        if run.only in case.name:
            _measure(run, case, f"senders{number}")
    if run.only in (name := f"one line, {CONNECTIONS} connections"):
        for system in run.systems:
            run.add(f"{name}, CPU ms", system, _concurrent_ms(system, "sensors", run.seconds))


def _measure(run: Run, case: Case, database: str) -> None:
    """The systems take turns, so that a change in the machine's speed affects all of them."""
    systems = [system for system in run.systems if case.protocol in system.protocols]
    clients = {system: case.write(_port(system, case.protocol, database), database) for system in systems}
    first_ms = {system: _cpu_ms(system, client, FIRST_REQUESTS) for system, client in clients.items()}
    requests = run.scaled(min(ROUND_REQUESTS_MAX, ROUND_POINTS // case.points), 2)
    rounds = [{system: _cpu_ms(system, client, requests) for system, client in clients.items()} for _ in range(ROUNDS)]
    for system in systems:
        run.add(f"{case.name}, CPU ms", system, sum(each[system] for each in rounds) / ROUNDS)
    for system in systems:
        run.add(f"{case.name}, first requests, CPU ms", system, first_ms[system])
    for cluster in run.clusters:
        _check_points(cluster, database, case.points * (FIRST_REQUESTS + ROUNDS * requests))


def _port(system: System, protocol: Protocol, database: str) -> int:
    if isinstance(system, InfluxDb):
        system.create_database(database)
    return system.port(protocol, database)


def _cpu_ms(system: System, client: Iterator[None], requests: int) -> float:
    """For one of so many requests."""
    before_s = _flushed_cpu_s(system)
    list(islice(client, requests))
    return 1000 * (_flushed_cpu_s(system) - before_s) / requests


def _concurrent_ms(system: System, database: str, seconds: float) -> float:
    port = _port(system, Protocol.LINES, database)
    sensors = [partial(collectors.one_line, sensor) for sensor in range(CONNECTIONS)]
    with Load([partial(collectors.posts, port, database, bodies) for bodies in sensors]) as load:
        before_s = _flushed_cpu_s(system)
        requests = len(load.run(seconds).ended_at_s)
        cpu_ms = 1000 * (_flushed_cpu_s(system) - before_s) / requests
    if isinstance(system, Cluster):
        _check_points(system, database, 3 * (CONNECTIONS + requests))
    return cpu_ms


def _flushed_cpu_s(system: System) -> float:
    """InfluxDB has no command for a flush, so its time lacks that work."""
    if isinstance(system, InfluxDb):
        return system.cpu_s()
    assert isinstance(system, Cluster)
    system.session.execute("FLUSH")
    return system.cpu_s() + system.gateway_cpu_s()


def _check_points(cluster: Cluster, database: str, expected: int) -> None:
    sql = f"SELECT count(*) FROM root.{database}.** GROUP BY LEVEL = 0"
    cluster.query_ms(sql, lambda answer: bool(expected == sum(column[0].as_py() for column in answer.columns)))

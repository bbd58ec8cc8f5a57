"""What a request costs in the shapes that real senders have."""

import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

from bench import collectors, read_back, writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.servers import Floor, InfluxDb
from bench.systems.system import Protocol, System, wait_for

ROUNDS = 4
"""Each round ends with a flush, and four flushes cause a compaction.

With the default settings, a node would flush several times less often.
"""
ROUND_POINTS, ROUND_REQUESTS_MAX = 400_000, 400
TURNS = 5
"""How often in a round the systems alternate, so that a change in the machine's speed affects all of them."""
FIRST_REQUESTS = 8
"""They create the series of a case."""
CONNECTIONS = 30
SENDERS = 4
SCANS = 3
SPARSE_SCANS_FROM = 13
"""The releases of earlier formats would take minutes to return the empty cells of a PLC."""
_QUIET_S, _QUIET_SHARE = 0.5, 0.03
"""A node has finished its work if it uses less than this share of a core for so many seconds."""


class Case(NamedTuple):
    name: str
    points: int
    """In each request."""
    senders: Sequence[collectors.Bodies] = ()
    """The line protocol of each client. The clients send at the same time."""
    write: Callable[[int, str], Iterator[None]] | None = None
    """The one client of a case that uses IoTDB's interface instead."""
    tablets: Callable[[], Iterator[writers.Tablet]] | None = None
    """What the one client of a case sends with `insertTablet`."""
    round_requests_max: int = ROUND_REQUESTS_MAX
    like_telegraf: bool = False
    """If true, the bodies are compressed and sent in chunks."""

    @property
    def protocol(self) -> Protocol:
        return Protocol.LINES if self.senders else Protocol.CURRENT

    def suits(self, system: System) -> bool:
        if isinstance(system, Floor):
            return self.write is None and len(self.senders) <= 1
        return self.protocol in system.protocols


_BATCH_POINTS = writers.ROWS * writers.FIELDS
_HOST_POINTS = 219
_RECIPE = partial(collectors.opc_ua, 5_000, has_defaults=False)
_DEFAULTS = partial(collectors.opc_ua, 500, has_defaults=True)
_HOSTS = [f"h{number}" for number in range(SENDERS)]
CASES = (
    Case("plain lines", _BATCH_POINTS, [collectors.plain]),
    Case("fields in any order", _BATCH_POINTS, [collectors.any_order]),
    Case("only changed fields", _BATCH_POINTS, [collectors.changed_fields]),
    Case(
        "system metrics of 43 hosts",
        collectors.HOSTS * _HOST_POINTS,
        [partial(collectors.system_metrics, collectors.HOSTS)],
    ),
    Case("system metrics of 1 host", _HOST_POINTS, [partial(collectors.system_metrics, 1)]),
    Case("Telegraf's requests for 1 host", _HOST_POINTS, [partial(collectors.system_metrics, 1)], like_telegraf=True),
    Case("OPC UA recipe, 5,000 tags", writers.ROWS, [_RECIPE]),
    Case("OPC UA defaults, 500 tags", 2 * writers.ROWS, [_DEFAULTS]),
    Case(f"OPC UA recipe, {SENDERS} senders", writers.ROWS, [partial(_RECIPE, host=host) for host in _HOSTS]),
    Case(f"OPC UA defaults, {SENDERS} senders", 2 * writers.ROWS, [partial(_DEFAULTS, host=host) for host in _HOSTS]),
    Case("one line of 5,000 fields", 5_000, [partial(collectors.wide_line, 5_000)]),
    Case("Modbus", 6_000, [collectors.modbus]),
    Case("Home Assistant", 400, [collectors.home_assistant]),
    Case("1,000 new series", writers.ROWS, [collectors.new_tags], round_requests_max=10),
    Case("own clocks, 10 lines", 10 * writers.FIELDS, [partial(collectors.own_clocks, 10)]),
    Case("own clocks, skewed", _BATCH_POINTS, [partial(collectors.own_clocks, writers.ROWS, skew_s=60)]),
    Case("own clocks, changing order", _BATCH_POINTS, [partial(collectors.own_clocks, writers.ROWS, is_shuffled=True)]),
    Case("one line, 1 connection", 3, [partial(collectors.one_line, 0)]),
    Case(
        "one line, 20 connections",
        3,
        [partial(collectors.one_line, sensor) for sensor in range(20)],
        round_requests_max=2_000,
    ),
    Case("a dozen lines", 12 * 3, [partial(collectors.few_lines, 12)]),
    Case("plain `insertRecords`", _BATCH_POINTS, write=partial(writers.records, of_fields=10)),
    Case("`insertRecords` of changed fields", _BATCH_POINTS, write=partial(writers.records, of_fields=20)),
    Case("`insertTablet`", _BATCH_POINTS, tablets=writers.noisy_tablets),
    Case("`insertTablet` of a fleet", _BATCH_POINTS, tablets=partial(writers.fleet_tablets, 20)),
)

_Clients = Mapping[System, Sequence[Iterator[None]]]


def senders(run: Run) -> None:
    """CPU time of all processes for the requests of Telegraf, PLCs, small sensors and changing records.

    The systems alternate twenty times in each case. A figure includes four flushes and the merges after them, and
    leaves out what a system uses while it is idle. A small `--scale` gives the flushes a larger share. Another figure
    is the mean of three scans of the new files. At last, the points of lines and tablets are read back and compared.

    `--beside floor` adds a bare program that only receives, syncs and stores the requests of one client.
    """
    for system in run.systems:
        if isinstance(system, Cluster):
            system.restart(empty=True, with_gateways=True)
        elif isinstance(system, InfluxDb):
            system.stop()
            system.start(snapshots_at_once=True)
    for number, case in enumerate(CASES):
        if run.only in case.name:
            _measure(run, case, f"senders{number}")
    if run.only in (name := f"one line, {CONNECTIONS} connections"):
        for system in run.systems:
            if not isinstance(system, Floor):
                run.add(f"{name}, CPU ms", system, _concurrent_ms(system, "sensors", run.seconds))


def _measure(run: Run, case: Case, database: str) -> None:
    client_count = len(case.senders) or 1
    turn_requests = run.scaled(min(case.round_requests_max, ROUND_POINTS // case.points) // (TURNS * client_count))
    requests = FIRST_REQUESTS + ROUNDS * TURNS * turn_requests
    bodies = [list(islice(sender(), requests)) for sender in case.senders]
    clients: dict[System, list[Iterator[None]]] = {}
    for system in filter(case.suits, run.systems):
        port = _port(system, case.protocol, database)
        if case.write:
            clients[system] = [case.write(port, database)]
        elif case.tablets:
            clients[system] = [writers.send_tablets(port, database, case.tablets(), is_current=True)]
        else:
            post = partial(collectors.posts, port, database, like_telegraf=case.like_telegraf)
            clients[system] = [post(own.__iter__) for own in bodies]
    first_ms = _cpu_ms(clients, database, [[FIRST_REQUESTS]])
    for system, cpu_ms in _cpu_ms(clients, database, [[turn_requests] * TURNS] * ROUNDS).items():
        run.add(f"{case.name}, CPU ms", system, cpu_ms)
    for system, cpu_ms in first_ms.items():
        run.add(f"{case.name}, first requests, CPU ms", system, cpu_ms)
    points = case.points * requests * client_count
    for system in clients:
        if isinstance(system, Floor):
            system.check_count(points)
    for cluster in run.clusters:
        _check_count(cluster, database, points)
    readers = [cluster for cluster in run.clusters if cluster.storage_format >= SPARSE_SCANS_FROM]
    scans = [{cluster: cluster.cpu_ms(partial(_scan, cluster, database)) for cluster in readers} for _ in range(SCANS)]
    for cluster in readers:
        run.add(f"{case.name}, reading all points, CPU ms", cluster, statistics.mean(each[cluster] for each in scans))
        if case.tablets:
            read_back.check_tablets(cluster.session, database, islice(case.tablets(), requests))
        elif bodies:
            read_back.check_points(cluster.session, database, chain.from_iterable(bodies))


def _scan(cluster: Cluster, database: str) -> None:
    for _ in cluster.session.scan(f"root.{database}.**"):
        pass


def _port(system: System, protocol: Protocol, database: str) -> int:
    if isinstance(system, InfluxDb):
        system.create_database(database)
    return system.port(protocol, database)


def _cpu_ms(clients: _Clients, database: str, rounds: Sequence[Sequence[int]]) -> dict[System, float]:
    """Return the CPU time for one request, with all the work that follows it in the background.

    Each round has the number of requests that each client sends in each turn. What a system would have used anyway
    while it waits for the others is left out.
    """
    systems = list(clients)
    idle_shares = _busy_shares(systems)
    begun_at_s, before_s = time.monotonic(), {system: _cpu_s(system) for system in systems}
    with ThreadPoolExecutor(max(map(len, clients.values()))) as threads:
        for turns in rounds:
            for count in turns:
                for own in clients.values():
                    list(threads.map(list, [islice(client, count) for client in own]))
            for system in systems:
                _flush(system)
    for system in systems:
        if isinstance(system, InfluxDb):
            wait_for(partial(system.has_snapshot, database), "InfluxDB has written its snapshot")
    wait_for(lambda: all(map(_is_quiet, systems, _busy_shares(systems), strict=True)), "the compactions have ended")
    took_s, requests = time.monotonic() - begun_at_s, sum(map(sum, rounds))
    return {
        system: 1000 * (_cpu_s(system) - before_s[system] - share * took_s) / (requests * len(clients[system]))
        for system, share in zip(systems, idle_shares, strict=True)
    }


def _busy_shares(systems: Sequence[System]) -> list[float]:
    """Return the share of a core that each system uses during the next moment."""
    begun_at_s, before_s = time.monotonic(), list(map(_cpu_s, systems))
    time.sleep(_QUIET_S)
    after_s, took_s = list(map(_cpu_s, systems)), time.monotonic() - begun_at_s
    return [(after - before) / took_s for before, after in zip(before_s, after_s, strict=True)]


def _is_quiet(system: System, busy_share: float) -> bool:
    return busy_share < _QUIET_SHARE * (len(system.local.nodes) if isinstance(system, Cluster) else 1)


def _concurrent_ms(system: System, database: str, seconds: float) -> float:
    port = _port(system, Protocol.LINES, database)
    sensors = [partial(collectors.one_line, sensor) for sensor in range(CONNECTIONS)]
    with Load([partial(collectors.posts, port, database, bodies) for bodies in sensors]) as load:
        before_s = _flushed_cpu_s(system)
        requests = len(load.run(seconds).ended_at_s)
        if isinstance(system, InfluxDb):
            wait_for(partial(system.has_snapshot, database), "InfluxDB has written its snapshot")
        cpu_ms = 1000 * (_flushed_cpu_s(system) - before_s) / requests
    if isinstance(system, Cluster):
        _check_count(system, database, 3 * (CONNECTIONS + requests))
    return cpu_ms


def _flushed_cpu_s(system: System) -> float:
    _flush(system)
    return _cpu_s(system)


def _flush(system: System) -> None:
    """InfluxDB has no command for that. It writes a snapshot when its cache is full, or when the writes pause."""
    if isinstance(system, Cluster):
        system.session.execute("FLUSH")
    elif isinstance(system, Floor):
        system.flush()


def _cpu_s(system: System) -> float:
    if isinstance(system, InfluxDb | Floor):
        return system.cpu_s()
    assert isinstance(system, Cluster)
    return system.cpu_s() + system.gateway_cpu_s()


def _check_count(cluster: Cluster, database: str, expected: int) -> None:
    sql = f"SELECT count(*) FROM root.{database}.** GROUP BY LEVEL = 0"
    cluster.query_ms(sql, lambda answer: bool(expected == sum(column[0].as_py() for column in answer.columns)))

"""The CPU time of requests with a single row. The systems take turns often, because the machine's speed varies."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from bench import read_back, sensors
from bench.load import Burst, Load, Writer
from bench.run import Run
from bench.sensors import DATABASE, FIELDS, TABLE, Share
from bench.systems.cluster import Cluster
from bench.systems.servers import Etcd, Floor, InfluxDb
from bench.systems.system import Protocol, System
from bench.workloads.writes import check_points
from bench.writers import BEGIN_MS, STEP_MS
from tests.client.internal import internal

TURNS = 8
"""Each system writes this many times, for `--seconds` in all."""
WARM_UP_S = 0.25
FIRST_VALUE = 0.5
PLANT_DEVICES = 20_000
OVERSIZED_DEVICES, OVERSIZED_WARM_UP = 100_000, 60_000
"""A node has prepared writes for fewer devices than the warm-up has. So no measured request finds one."""


class Case(NamedTuple):
    name: str
    write: Callable[[Share], Iterator[None]]
    clients: int = 1
    is_forwarded: bool = False
    """If true, the requests go to a follower."""
    devices: int = 0
    """The size of the fleet. By default, each client has one device."""
    warm_up: int = 0
    """The number of requests before the measurement."""
    is_plant: bool = False
    """If true, all connections use TLS, and a new device appears every second."""

    @property
    def protocol(self) -> Protocol:
        return Protocol.LINES if self.write is sensors.lines else Protocol.V2020


_CALLS = {"`insert`": sensors.inserts, "`insertRecord`": sensors.records, "one line": sensors.lines}
_CLIENTS = {"1 client": 1, "32 clients": 32}


def requests(run: Run) -> None:
    """One row in each request: `insert`, `insertRecord` and line protocol, with 1 and with 32 clients.

    A row has three values, each client has one device, and Thrift calls go through thriftpy2's client. A figure is the
    CPU time of all server processes for a request, with its share of the flush at the end. The systems alternate eight
    times for each figure. InfluxDB and etcd have no command for a flush, so their time may lack that work.
    """
    cases = [
        Case(f"{call}, {name}", write, clients) for call, write in _CALLS.items() for name, clients in _CLIENTS.items()
    ]
    _measure_all(run, cases)


def forwarded_requests(run: Run) -> None:
    """One row in each request, at the leader of three nodes and through a follower.

    The method is that of `requests`.
    """
    cases = [
        Case(f"{call} {route}, {name}", _CALLS[call], clients, is_forwarded)
        for call in ("`insert`", "`insertRecord`")
        for route, is_forwarded in (("at the leader", False), ("through a follower", True))
        for name, clients in _CLIENTS.items()
    ]
    _measure_all(run, cases)


def sensor_fleets(run: Run) -> None:
    """20,000 devices that each send their own rows over TLS, and a fleet that outgrows the prepared writes.

    The method is that of `requests`. The plant gets a new device every second. The fleet has 100,000 devices, so no
    measured request finds a prepared write.
    """
    plant, oversized, warm_up = map(run.scaled, (PLANT_DEVICES, OVERSIZED_DEVICES, OVERSIZED_WARM_UP))
    for call, write in _CALLS.items():
        cases = [
            Case(f"plant, {call}, {name}", write, clients, devices=plant, warm_up=plant, is_plant=True)
            for name, clients in _CLIENTS.items()
        ]
        if write is not sensors.lines:
            cases.append(Case(f"oversized fleet, {call}, 32 clients", write, 32, devices=oversized, warm_up=warm_up))
        _measure_all(run, cases)


def _measure_all(run: Run, cases: list[Case]) -> None:
    chosen = [case for case in cases if run.only in case.name]
    for (protocol, is_plant), alike in groupby(chosen, attrgetter("protocol", "is_plant")):
        for cluster in run.clusters:
            cluster.restart(empty=True, with_gateways=protocol is Protocol.LINES, with_tls=is_plant)
        for case in alike:
            _measure(run, case)


def _measure(run: Run, case: Case) -> None:
    """Add the CPU time of all server processes for a request, with its share of a flush, and the rate of requests."""
    devices = max(case.devices, case.clients)
    for cluster in run.clusters:
        _create_fleet(cluster, devices)
    with ExitStack() as running:
        clients = {system: _clients(system, case, devices) for system in run.systems}
        loads = {system: running.enter_context(Load(own)) for system, own in clients.items() if own}
        unmeasured = {system: case.clients + _warm_up(load, case.warm_up) for system, load in loads.items()}
        before_s = {system: _flushed_cpu_s(system) for system in loads}
        turns = [{system: load.run(run.seconds / TURNS) for system, load in loads.items()} for _ in range(TURNS)]
        took_s = {system: _flushed_cpu_s(system) - before_s[system] for system in loads}
    bursts: dict[System, list[Burst]] = {system: [turn[system] for turn in turns] for system in loads}
    counts = {system: sum(len(burst.ended_at_s) for burst in own) for system, own in bursts.items()}
    for system in loads:
        run.add(f"{case.name}, CPU ms", system, 1000 * took_s[system] / counts[system])
    for system, own in bursts.items():
        run.add(f"{case.name}, rows/s", system, float(np.median([burst.per_s for burst in own])))
    for cluster in run.clusters:
        check_points(cluster, len(FIELDS) * (devices + unmeasured[cluster] + counts[cluster]))
        if case.protocol is Protocol.V2020:
            _check_values(cluster)
        cluster.session.execute(f"DROP DATABASE root.{DATABASE}")


def _check_values(cluster: Cluster) -> None:
    """Read every point. The first row of a device has created its series, and all later ones have the same values."""
    expected = dict(zip(FIELDS, sensors.VALUES, strict=True))
    for device, name, time_ms, value in read_back.stored_points(cluster.session, DATABASE):
        if value != (FIRST_VALUE if time_ms < BEGIN_MS else expected[name]):
            raise AssertionError(f"{device}.{name} has the value {value} at {time_ms}")


def _create_fleet(cluster: Cluster, count: int) -> None:
    cluster.leader_of(DATABASE)
    internal(cluster.session).tag_keys(TABLE, ["sensor"])
    table = {"device": list(map(sensors.name_of, range(count))), "time": np.full(count, BEGIN_MS - STEP_MS)}
    cluster.session.insert_table(table | dict.fromkeys(FIELDS, np.full(count, FIRST_VALUE)), prefix=TABLE)


def _clients(system: System, case: Case, devices: int) -> list[Writer]:
    """Return the clients of a case for one system. There are none if the system does not take such requests."""
    if isinstance(system, Etcd):
        port = system.follower_port if case.is_forwarded else system.port(Protocol.ETCD, DATABASE)
        return [
            partial(sensors.puts, Share(port, range(number, devices, case.clients))) for number in range(case.clients)
        ]
    if isinstance(system, Floor):
        port = system.follower_port if case.is_forwarded else system.port(Protocol.CURRENT, DATABASE)
        is_served = case.write is sensors.records and case.clients == 1
        return [partial(case.write, Share(port, range(devices)))] if is_served else []
    if case.protocol not in system.protocols:
        return []
    port, ca_file = system.port(case.protocol, DATABASE), None
    if isinstance(system, InfluxDb):
        system.create_database(DATABASE)
    if isinstance(system, Cluster):
        ca_file = system.ca_file if case.is_plant else None
        if case.is_forwarded:
            port = next(node.client_port for node in system.local.nodes if node.client_port != port)
    return [
        partial(case.write, Share(port, range(number, devices, case.clients), ca_file, case.is_plant and not number))
        for number in range(case.clients)
    ]


def _warm_up(load: Load, least: int) -> int:
    """Send at least so many requests, and return their number."""
    count = len(load.run(WARM_UP_S).ended_at_s)
    while count < least:
        count += len(load.run(WARM_UP_S).ended_at_s)
    return count


def _flushed_cpu_s(system: System) -> float:
    """InfluxDB and etcd have no command for a flush, so their time may lack that work."""
    if isinstance(system, InfluxDb | Etcd):
        return system.cpu_s()
    if isinstance(system, Floor):
        system.flush()
        return system.cpu_s()
    assert isinstance(system, Cluster)
    system.session.execute("FLUSH")
    return system.cpu_s() + system.gateway_cpu_s()

"""`python -m bench.peers`: this database beside InfluxDB, QuestDB and etcd, all on this machine in the same run.

All servers run on empty folders; one is under load at a time. Each figure is the median of rounds that take turns, and
every acknowledged row is durable (in QuestDB it is not). Writes JSON to a file and to standard output.
"""

import argparse
import json
import statistics
import sys
import time
import urllib.parse
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import psutil

from bench.__main__ import settled_leaders
from bench.command import add_output_options, measure_and_write
from bench.load import BASE_MS, FLEET_COLUMNS, FLEET_ROWS
from bench.measure import Rate, next_burst_ms, rate_of
from bench.peer_servers import etcd, influxdb, install, questdb
from bench.steady import SteadyLoad
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.admin import ask_report
from iotdb_cluster.client.session import Session

ROUNDS = 3
IDLE_SHARE = 0.1
"""A node that uses less of one processor is done with its background work, and so are servers that use less of all."""
LOG_REST_S = 12.0
"""How long after its last write a node keeps log files for the next writes, and a little longer."""
HOUR_MS = 3_600_000
STEP_MS = 10_000
STEPS_A_DAY = 24 * HOUR_MS // STEP_MS
DEVICES = 100

Orders = Callable[[int], dict[str, Any]]
"""The order for a client (see `bench.load`) by its number."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure and write the figures."""
    parser = argparse.ArgumentParser(prog="python -m bench.peers", description=__doc__)
    parser.add_argument("--seconds", type=float, default=5.0, help="length of each burst")
    parser.add_argument("--steady-seconds", type=float, default=60.0, help="length of the run for latency and memory")
    add_output_options(parser, "bench/peers.json")
    options = parser.parse_args(arguments)
    jar = install()
    measure_and_write(options, lambda folder: _measure(options, folder, jar))
    return 0


def _measure(options: argparse.Namespace, folder: Path, jar: Path) -> dict[str, Any]:
    with ExitStack() as running:
        one, three = (running_cluster(folder / f"nodes{count}", count, running) for count in (1, 3))
        influx = running.enter_context(influxdb(folder / "influxdb"))
        quest = running.enter_context(questdb(folder / "questdb", jar))
        put = running.enter_context(etcd(folder / "etcd"))
        systems: dict[str, Orders] = {
            "1 node": _orders("fleet", one),
            "3 nodes": _orders("fleet", three),
            "InfluxDB": _lines("/write?db=bench&precision=ms", influx),
            "1 node, insert_table": _orders("table", one),
            "3 nodes, insert_table": _orders("table", three),
            "QuestDB": _lines("/write?precision=ms", quest),
        }
        tablets = {"1 node": to_leaders("tablet", one), "3 nodes": to_leaders("tablet", three)}
        rows = {"3 nodes": to_leaders("insert", three), "etcd": lambda _: {"kind": "etcd", "port": put, "device": "k"}}
        return {
            "rounds": ROUNDS,
            "fleet_1": beside(systems, 1, options.seconds, FLEET_ROWS),
            "fleet_4": beside(systems, 4, options.seconds, FLEET_ROWS),
            "tablets_4": beside(tablets, 4, options.seconds, FLEET_ROWS),
            "rows_1": beside(rows, 1, options.seconds, 1),
            "rows_32": beside(rows, 32, options.seconds, 1),
            "first_request_ms": _first_request_ms(three),
            "steady": _steady(running_cluster(folder / "steady", 3, running), options.steady_seconds),
            "day": _queries(running_cluster(folder / "day", 1, running), quest, options.seconds),
        }


def running_cluster(folder: Path, count: int, running: ExitStack) -> LocalCluster:
    cluster = LocalCluster.open(folder, node_count=count, ask=ask_report)
    running.callback(cluster.stop)
    cluster.start()
    cluster.wait_until_ready()
    return cluster


def _orders(kind: str, cluster: LocalCluster) -> Orders:
    def order(number: int) -> dict[str, Any]:
        port = cluster.nodes[number % len(cluster.nodes)].client_port
        return {"kind": kind, "port": port, "device": f"root.{kind}{number}"}

    return order


def to_leaders(kind: str, cluster: LocalCluster) -> Orders:
    """Each client is connected to the node that leads the group of its device, as with `Session(direct=True)`."""
    leaders = settled_leaders(cluster)

    def order(number: int) -> dict[str, Any]:
        storage_group, node = leaders[number % len(leaders)]
        return {"kind": kind, "port": node.client_port, "device": f"{storage_group}.d{number}"}

    return order


def _lines(path: str, port: int) -> Orders:
    return lambda number: {"kind": "line", "port": port, "path": path, "device": f"fleet{number}"}


def beside(systems: dict[str, Orders], clients: int, seconds: float, rows: int) -> dict[str, Any]:
    """Rows a second and latencies of each system: the round with the median rate."""
    rounds: dict[str, list[Rate]] = {name: [] for name in systems}
    for _ in range(ROUNDS):
        for name, order in systems.items():
            _say(f"{clients} clients, {name}")
            _rest()
            rounds[name].append(rate_of([order(number) for number in range(clients)], seconds))
    medians = {name: sorted(rates, key=lambda rate: rate.calls_per_s)[ROUNDS // 2] for name, rates in rounds.items()}
    return {
        name: {
            "rows_per_s": round(rate.calls_per_s * rows),
            "p50_ms": round(rate.p50_ms, 2),
            "p99_ms": round(rate.p99_ms, 2),
        }
        for name, rate in medians.items()
    }


def _rest() -> None:
    """Wait until the server that was under load before has finished its background work, but at most 10 s."""
    ends_at_s = time.monotonic() + 10
    while psutil.cpu_percent(0.5) > 100 * IDLE_SHARE and time.monotonic() < ends_at_s:
        pass


def _first_request_ms(cluster: LocalCluster) -> float:
    """The first row of 1,000 devices that nobody knows yet, with 10 series each."""
    times = []
    with Session([(node.ip, node.client_port) for node in cluster.nodes]) as session:
        for turn in range(2 * ROUNDS + 1):
            session.set_storage_group(f"root.new{turn}")
            table = {
                "device": np.array([f"d{number}" for number in range(FLEET_ROWS)]),
                "time": np.full(FLEET_ROWS, BASE_MS),
                **{f"s{number}": np.zeros(FLEET_ROWS) for number in range(FLEET_COLUMNS)},
            }
            begin = time.perf_counter()
            session.insert_table(table, prefix=f"root.new{turn}")
            times.append(1000 * (time.perf_counter() - begin))
    return round(statistics.median(times), 1)


def _steady(cluster: LocalCluster, seconds: float) -> dict[str, Any]:
    """Latency while files are sealed, and what is left to do and to store behind it."""
    _say(f"{seconds:.0f} s of rows")
    rate = rate_of([_orders("fleet", cluster)(number) for number in range(4)], seconds)
    processes = [psutil.Process(node.pid) for node in cluster.nodes]
    memory = max(process.memory_info().rss for process in processes)
    return {
        "seconds": seconds,
        "rows_per_s": round(rate.calls_per_s * FLEET_ROWS),
        "p50_ms": round(rate.p50_ms, 2),
        "p99_ms": round(rate.p99_ms, 2),
        "background_s": round(_background_s(processes), 1),
        "memory_mb": round(memory / 1e6),
    }


def _background_s(processes: Sequence[psutil.Process]) -> float:
    """How long nodes go on working when nobody asks anything."""
    begin = last = time.monotonic()
    while True:
        before = sum(sum(process.cpu_times()[:2]) for process in processes)
        time.sleep(0.25)
        now = time.monotonic()
        used = sum(sum(process.cpu_times()[:2]) for process in processes) - before
        if used < IDLE_SHARE * (now - last):
            return last - begin
        last = now


def _queries(cluster: LocalCluster, questdb_port: int, seconds: float) -> dict[str, Any]:
    """A day of 100 devices with 10 fields at 10 s, in sealed files. Milliseconds, and bytes a point on disk.

    The node is asked again while a fleet writes at half of the rate that one client reaches.
    """
    _say("queries")
    node = cluster.nodes[0]
    times = BASE_MS + STEP_MS * np.arange(STEPS_A_DAY)
    values = np.random.default_rng(5).normal(50, 20, (FLEET_COLUMNS, STEPS_A_DAY)).round(2)
    names = [f"s{number}" for number in range(FLEET_COLUMNS)]
    with Session([(node.ip, node.client_port)], timeout_ms=120_000) as session:
        for device in range(DEVICES):
            session.insert_tablet(f"root.day.d{device}", names, ["DOUBLE"] * FLEET_COLUMNS, times, [*values])
        session.execute("flush")
        written_at_s = time.monotonic()
        _load_questdb(questdb_port, times, values)
        hour = f"{BASE_MS}, {BASE_MS + HOUR_MS}"
        day = f"{BASE_MS}, {BASE_MS + 24 * HOUR_MS}"
        fields = [f"max_value(s{number})" for number in range(5)]
        eight = ", ".join(f"root.day.d{device}" for device in range(8))
        hosts = ", ".join(f"'d{device}'" for device in range(8))
        first_hour = f"timestamp < dateadd('h', 1, {BASE_MS}000::timestamp)"
        maxima = ", ".join(f"max(s{number})" for number in range(5))
        means = ", ".join(f"avg(s{number})" for number in range(FLEET_COLUMNS))
        pairs = {
            "last value of 100 series": (
                "SELECT last_value(s0) FROM root.day.*",
                "SELECT host, s0 FROM day LATEST ON timestamp PARTITION BY host",
            ),
            "max a minute, 5 fields of 8 devices, 1 h": (
                f"SELECT {', '.join(fields)} FROM {eight} GROUP BY ([{hour}), 1m)",
                f"SELECT timestamp, host, {maxima} FROM day WHERE {first_hour} AND host IN ({hosts}) SAMPLE BY 1m",
            ),
            "mean an hour of 1,000 series": (
                f"SELECT {', '.join(f'avg({name})' for name in names)} FROM root.day.* GROUP BY ([{day}), 1h)",
                f"SELECT timestamp, host, {means} FROM day SAMPLE BY 1h",
            ),
        }

        def asked(query: str) -> float:
            return median_ms(lambda: list(session.query(query, fetch_size=10_000)))

        time.sleep(max(0.0, written_at_s + LOG_REST_S - time.monotonic()))
        size = _folder_bytes(node.folder)
        found = _query_rounds(pairs, asked, questdb_port, _orders("fleet", cluster)(0), seconds)
    return {"queries_ms": found, "bytes_per_point": round(size / (values.size * DEVICES), 1)}


def _query_rounds(
    pairs: dict[str, tuple[str, str]],
    asked: Callable[[str], float],
    questdb_port: int,
    fleet: dict[str, Any],
    seconds: float,
) -> dict[str, dict[str, float]]:
    """Milliseconds for each pair of queries, ours and QuestDB's: the median of rounds that take turns."""
    half = 2 / rate_of([fleet], seconds).calls_per_s
    rounds: dict[str, dict[str, list[float]]] = {what: defaultdict(list) for what in pairs}
    for _ in range(ROUNDS):
        _rest()
        for what, (ours, theirs) in pairs.items():
            rounds[what]["1 node"].append(asked(ours))
            rounds[what]["QuestDB"].append(median_ms(partial(_ask_questdb, questdb_port, theirs)))
        with SteadyLoad([fleet | {"every_s": half, "since_ms": next_burst_ms()}], 1):
            for what, (ours, _) in pairs.items():
                rounds[what]["1 node, while a fleet writes"].append(asked(ours))
    return {what: {name: statistics.median(times) for name, times in found.items()} for what, found in rounds.items()}


def median_ms(work: Callable[[], object]) -> float:
    """The time of a query that a dashboard repeats: both servers become faster with the first dozens."""
    times = []
    for _ in range(50):
        begin = time.perf_counter()
        work()
        times.append(1000 * (time.perf_counter() - begin))
    return round(statistics.median(times), 1)


def _load_questdb(port: int, times: "np.ndarray[Any, Any]", values: "np.ndarray[Any, Any]") -> None:
    rows = [
        ",".join(f"s{at}={value}" for at, value in enumerate(row)) + f" {when}\n"
        for when, row in zip(times.tolist(), values.T.tolist(), strict=True)
    ]
    for device in range(DEVICES):
        body = "".join([f"day,host=d{device} {row}" for row in rows]).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{port}/write?precision=ms", body, method="POST")
        with urllib.request.urlopen(request, timeout=60):
            pass
    while _ask_questdb(port, "SELECT count() FROM day")["dataset"] != [[len(times) * DEVICES]]:
        time.sleep(0.1)


def _ask_questdb(port: int, query: str) -> Any:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/exec?query={urllib.parse.quote(query)}", timeout=60) as reply:
        return json.load(reply)


def _folder_bytes(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def _say(what: str) -> None:
    print(f"measuring: {what}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main())

"""`python -m bench.collectors`: line protocol into one node, three nodes, and InfluxDB, in one run.

A request has 1,000 rows of 10 fields: one row each of 1,000 devices, of 4,000 devices in all. InfluxDB (Debian's
package `influxdb`) is left out if it is not installed. The servers take turns and run alone, on the data of their turns
before. Only ratios of one run mean anything; on a busy machine processor time says more than rows a second.
"""

import argparse
import json
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import urlopen

import psutil

from iotdb_cluster.cli.local.cluster import LOOPBACK, LocalCluster, choose_ports
from iotdb_cluster.client.admin import ask_report

ROWS = 1_000
FIELDS = 10
FLEETS = 4
INTERVAL_NS = 10_000_000_000
BURST_NS, CLIENT_NS = 1_000 * INTERVAL_NS, 1_000_000
BEGIN_NS = 1_600_041_600_000_000_000
"""A Monday: InfluxDB begins a new index each week, which would count against it."""
DATABASE = "bench"
START_S = 30

INFLUXDB = """\
reporting-disabled = true
bind-address = "{host}:{rpc_port}"
[meta]
  dir = "{folder}/meta"
[data]
  dir = "{folder}/data"
  wal-dir = "{folder}/wal"
  query-log-enabled = false
[monitor]
  store-enabled = false
[http]
  bind-address = "{host}:{http_port}"
  log-enabled = false
[logging]
  level = "error"
"""


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m bench.collectors", description=__doc__)
    parser.add_argument("--seconds", type=float, default=4.0, help="length of each burst")
    parser.add_argument("--rounds", type=int, default=3, help="bursts for each server; the median counts")
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--measurements", type=int, default=1, help="in each request, with different fields")
    parser.add_argument("--only", help="measure only this server: one_node, three_nodes or influxdb")
    options = parser.parse_args(arguments)
    servers = {"one_node": lambda path: gateway(path, 1), "three_nodes": lambda path: gateway(path, 3)}
    if shutil.which("influxd"):
        servers["influxdb"] = influxdb
    results: dict[str, list[Burst]] = {name: [] for name in servers if options.only in (None, name)}
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        for burst in range(options.rounds):
            for name, bursts in results.items():
                with servers[name](Path(folder, name)) as server:
                    # The first second creates the series, or warms up.
                    burst_of(server, options.clients, 1.0, 2 * burst, options.measurements)
                    bursts.append(
                        burst_of(server, options.clients, options.seconds, 2 * burst + 1, options.measurements)
                    )
    print(json.dumps({name: _figures(bursts) for name, bursts in results.items()}, indent=2))
    return 0


def _figures(bursts: Sequence["Burst"]) -> dict[str, Any]:
    return {
        "rows_per_s": round(statistics.median(burst.rows / burst.seconds for burst in bursts)),
        "all_rows_per_s": [round(burst.rows / burst.seconds) for burst in bursts],
        "cpu_s_per_million_points": round(
            statistics.median(burst.cpu_s * 1e6 / (burst.rows * FIELDS) for burst in bursts), 2
        ),
    }


class Burst(NamedTuple):
    """What clients have written in some seconds, and what processor time the server took for it."""

    rows: int
    seconds: float
    cpu_s: float


class Server(NamedTuple):
    """Where a server takes lines, and its processes."""

    port: int
    pids: list[int]

    def cpu_s(self) -> float:
        """Processor time so far, with that of child processes: a gateway is one of its node."""
        own = [psutil.Process(pid) for pid in self.pids]
        return sum(sum(each.cpu_times()[:2]) for process in own for each in (process, *process.children()))


@contextmanager
def gateway(folder: Path, node_count: int) -> Iterator[Server]:
    """A cluster, by its first gateway."""
    cluster = LocalCluster.open(folder, node_count=node_count, ask=ask_report, with_gateways=True)
    try:
        cluster.start()
        cluster.wait_until_ready()
        _wait_for(f"http://{LOOPBACK}:{cluster.nodes[0].http_port}/readyz")
        yield Server(cluster.nodes[0].http_port, [node.pid for node in cluster.nodes if node.pid])
    finally:
        cluster.stop()


@contextmanager
def influxdb(folder: Path) -> Iterator[Server]:
    """An InfluxDB with a database."""
    folder.mkdir(exist_ok=True)
    ((rpc_port, http_port, _),) = choose_ports(1, None)
    config = folder / "influxdb.conf"
    config.write_text(INFLUXDB.format(host=LOOPBACK, folder=folder, rpc_port=rpc_port, http_port=http_port))
    with (folder / "log").open("w") as log:
        process = subprocess.Popen(["influxd", "-config", str(config)], stdout=log, stderr=log)
    try:
        _wait_for(f"http://{LOOPBACK}:{http_port}/ping")
        urlopen(f"http://{LOOPBACK}:{http_port}/query?q=CREATE+DATABASE+{DATABASE}", data=b"").close()
        yield Server(http_port, [process.pid])
    finally:
        process.terminate()
        process.wait()


def _wait_for(url: str) -> None:
    ends_at_s = time.monotonic() + START_S
    while True:
        try:
            urlopen(url).close()
            return
        except OSError:
            if time.monotonic() > ends_at_s:
                raise
            time.sleep(0.1)


def burst_of(server: Server, clients: int, seconds: float, number: int, measurements: int = 1) -> Burst:
    """Let so many clients write, each one request after the other."""
    senders = [_Sender(server.port, client, number, measurements) for client in range(clients)]
    cpu_s = server.cpu_s()
    begun_at_s = time.monotonic()
    threads = [threading.Thread(target=sender.run, args=(begun_at_s + seconds,)) for sender in senders]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    took_s = time.monotonic() - begun_at_s
    if errors := [sender.error for sender in senders if sender.error]:
        raise RuntimeError(f"{len(errors)} clients failed: {errors[0]}")
    return Burst(sum(sender.requests for sender in senders) * ROWS, took_s, server.cpu_s() - cpu_s)


class _Sender:
    """A client. Its requests are put together before; only their times change."""

    def __init__(self, port: int, number: int, burst: int, measurements: int) -> None:
        self.requests = 0
        self.error = ""
        self._port = port
        self._time_ns = BEGIN_NS + burst * BURST_NS + number * CLIENT_NS
        self._bodies = [_body(fleet, measurements) for fleet in range(FLEETS)]

    def run(self, until_s: float) -> None:
        """Write until that monotonic second."""
        path = f"/write?db={DATABASE}&u=root&p=root"
        with socket.create_connection((LOOPBACK, self._port)) as connection:
            answers = connection.makefile("rb")
            while time.monotonic() < until_s:
                body = self._bodies[self.requests % FLEETS].replace(_TIME, b"%d" % self._time_ns)
                head = f"POST {path} HTTP/1.1\r\nHost: {LOOPBACK}\r\nContent-Length: {len(body)}\r\n\r\n"
                connection.sendall(head.encode() + body)
                answer = answers.readline()
                if b" 204 " not in answer:
                    self.error = repr(answer + answers.read1())
                    return
                while answers.readline() != b"\r\n":
                    pass
                self.requests += 1
                if self.requests % FLEETS == 0:
                    self._time_ns += INTERVAL_NS


_TIME = b"T" * 19


def _body(fleet: int, measurements: int) -> bytes:
    """With several measurements, every second field is an integer, as in Telegraf's system metrics."""
    lines = []
    for row in range(ROWS):
        machine = fleet * ROWS + row
        own = f"_{machine % measurements}" if measurements > 1 else ""
        values = [(machine * 7 + field * 13) % 9_973 for field in range(FIELDS)]
        fields = ",".join(
            f"s{field}{own}={value}i" if own and field % 2 else f"s{field}{own}={value / 97:.4f}"
            for field, value in enumerate(values)
        )
        lines.append(f"machines{own},hall=h{machine % 16},machine=m{machine} {fields} ".encode() + _TIME)
    return b"\n".join(lines)


if __name__ == "__main__":
    sys.exit(main())

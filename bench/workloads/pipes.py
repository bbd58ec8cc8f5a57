"""A pipe from the measured cluster, the edge, to a centre of one node."""

import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from bench import writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol, process_cpu_s, wait_for
from bench.workloads.disk import STEP
from bench.writers import BEGIN_MS, FIELDS, NAMES
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.link import Link

DEVICES = 100
SERIES = DEVICES * FIELDS
INTERVAL_S = 10
"""The default of a sender."""
MONTH_MS = 30 * 86_400_000
ROUNDS = 3
_ROWS_AT_ONCE = 2_000


def pipe(run: Run) -> None:
    """A pipe for 100 devices with 10 random walks of two decimals each: its bytes, CPU time, memory and lag.

    - Catching up: the pipe sends a backlog with a row every 10 s. The CPU time is that of both nodes and the sender,
      with the sender's start and the centre's flush.
    - Bytes: a live pipe sends new rows every 10 s. A relay counts both directions, without TLS and TCP headers.
    - Lag: the time from the edge's acknowledgement of a row until the centre has it. Each device writes a row per
      second. The slow link has 64 kbit/s and a round trip of 2 s.
    - Cost at the edge: one client writes as fast as it can, with and without a pipe. All processes share the machine,
      so this figure varies widely by elapsed time, and is steady by the edge's CPU time.

    `--verify` of the pipe checks each case.
    """
    cases = {"catching up": _catch_up, "late logger": _late_logger, "live": _live, "write rate": _write_rate}
    for edge in run.clusters:
        centre = Cluster(edge.directory.with_name(f"centre-of-{edge.directory.name}"), 1)
        try:
            centre.start()
            for name, measure in cases.items():
                if run.only in name:
                    measure(run, _Sites(edge, centre))
        finally:
            centre.stop()


class _Walks:
    """The devices of one database."""

    def __init__(self, session: Session, database: str, devices: range = range(DEVICES)) -> None:
        self._session, self._database = session, database
        self._devices = pa.array([f"d{number:02}" for number in devices])
        self._random = np.random.default_rng(devices.start)
        self._latest = self._random.normal(50, 10, (FIELDS, len(devices), 1))

    def write(self, times: range) -> int:
        """Write a row of each device for each time. Returns the number of points."""
        count = len(self._devices)
        for low in range(0, len(times), _ROWS_AT_ONCE):
            part = np.array(times[low : low + _ROWS_AT_ONCE])
            values = self._latest + self._random.normal(0, STEP, (FIELDS, count, len(part))).cumsum(axis=2)
            self._latest = values[..., -1:]
            columns = {name: column.round(2).ravel() for name, column in zip(NAMES, values, strict=True)}
            keys = {"device": self._devices.take(np.repeat(range(count), len(part))), "time": np.tile(part, count)}
            self._session.insert_table(pa.table(keys | columns), prefix=f"root.{self._database}")
        return count * FIELDS * len(times)


class _Sent(NamedTuple):
    """What a sender with `--once` has done and used."""

    points: int
    cpu_s: float
    peak_mb: float


class _Sites(NamedTuple):
    edge: Cluster
    centre: Cluster

    def link(self, *, kbit: float | None = None, round_trip_s: float = 0) -> Link:
        node = self.centre.local.nodes[0]
        return Link((node.ip, node.client_port), kbit=kbit, round_trip_s=round_trip_s)

    @contextmanager
    def sender(self, database: str, *flags: str, link: Link | None = None) -> Iterator[subprocess.Popen[str]]:
        """The pipe has the name of its database."""
        nodes = ",".join(f"{node.ip}:{node.client_port}" for node in self.edge.local.nodes)
        port = self.centre.local.nodes[0].client_port if link is None else link.address[1]
        words = ["pipe", database, f"--node={nodes}", f"--database=root.{database}", f"--to={writers.LOOPBACK}:{port}"]
        command = [sys.executable, "-m", "iotdb_cluster.cli.main", *words, *flags]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.terminate()

    def once(self, database: str, link: Link | None = None) -> _Sent:
        with self.sender(database, "--once", link=link) as process:
            cpu_s, peak_mb = _usage_until_exit(process.pid)
            said = re.match(r"sent ([\d,]+) points", process.communicate()[0])
        assert said is not None and process.returncode == 0, f"the pipe {database} has failed"
        return _Sent(int(said[1].replace(",", "")), cpu_s, peak_mb)

    def verify(self, database: str) -> None:
        with self.sender(database, "--verify", "--deletes") as process:
            said = process.communicate()[0]
        assert process.returncode == 0, said


def _usage_until_exit(pid: int) -> tuple[float, float]:
    """The CPU seconds and the peak memory in MB of a child. Its `rusage` would include the memory of this process."""
    peak_kb = 0
    # A child that has exited keeps its CPU clock until it is waited for, but has no memory.
    while found := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
        peak_kb = int(found[1])
        time.sleep(0.05)
    return process_cpu_s(pid), peak_kb / 1024


def _catch_up(run: Run, sites: _Sites) -> None:
    """Histories with a row every 10 s. The CPU time includes the start of the sender, and the centre's flush."""
    for database, rows in (("short", run.scaled(4_000)), ("long", run.scaled(40_000))):
        points = _Walks(sites.edge.session, database).write(range(BEGIN_MS, BEGIN_MS + 10_000 * rows, 10_000))
        sites.edge.flush()
        before_s = [cluster.cpu_s() for cluster in sites]
        with sites.link() as link:
            sent = sites.once(database, link)
        sites.centre.session.execute("FLUSH")
        edge_s, centre_s = (cluster.cpu_s() - begun_s for cluster, begun_s in zip(sites, before_s, strict=True))
        assert points == sent.points
        sites.verify(database)
        run.add(f"sender's memory for a backlog of {points:,} points, MB", sites.edge, sent.peak_mb)
    run.add("bytes a point, history", sites.edge, (link.sent_bytes + link.received_bytes) / points)
    run.add("catching up, million points a CPU second", sites.edge, points / 1e6 / (edge_s + centre_s + sent.cpu_s))
    for name, cpu_s in (("edge", edge_s), ("sender", sent.cpu_s), ("centre", centre_s)):
        run.add(f"catching up, CPU ns a point of the {name}", sites.edge, 1e9 * cpu_s / points)


def _late_logger(run: Run, sites: _Sites) -> None:
    """All loggers have a row every 5 minutes."""
    times = range(BEGIN_MS, BEGIN_MS + MONTH_MS, MONTH_MS // run.scaled(8_640))
    _Walks(sites.edge.session, "loggers", range(1, DEVICES)).write(times)
    sites.once("loggers")
    changed = _Walks(sites.edge.session, "loggers", range(1)).write(times)
    with sites.link() as link:
        sent = sites.once("loggers", link)
    sites.verify("loggers")
    run.add("one of 100 loggers uploads a month, rows sent a changed row", sites.edge, sent.points / changed)
    run.add("the same, bytes a changed point", sites.edge, (link.sent_bytes + link.received_bytes) / changed)


class _Feed(NamedTuple):
    database: str
    row_s: int
    kbit: float | None = None
    round_trip_s: float = 0


def _live(run: Run, sites: _Sites) -> None:
    """Three pipes run at once, with a collector each."""
    feeds = _Feed("fast", 1), _Feed("slow", INTERVAL_S), _Feed("narrow", 1, kbit=64, round_trip_s=2)
    seconds = INTERVAL_S * max(2, round(3 * run.seconds))
    with ThreadPoolExecutor(len(feeds)) as threads:
        fast, slow, narrow = threads.map(partial(_follow, sites, seconds), feeds)
    run.add("bytes a point, live, a row each second", sites.edge, fast.bytes_a_point)
    run.add("bytes a point, live, a row every 10 s", sites.edge, slow.bytes_a_point)
    run.add("greatest lag beyond the interval on a good link, s", sites.edge, fast.lag_s - INTERVAL_S)
    run.add("greatest lag beyond the interval on a slow link, s", sites.edge, narrow.lag_s - INTERVAL_S)


class _Followed(NamedTuple):
    bytes_a_point: float
    lag_s: float
    """The longest time from the acknowledgement of a row until the centre had it."""


def _follow(sites: _Sites, seconds: int, feed: _Feed) -> _Followed:
    """Write a row of each device every `feed.row_s`, and watch the rows arrive at the centre."""
    with ExitStack() as stack:
        edge, centre = (stack.enter_context(_session_at(cluster)) for cluster in sites)
        link = stack.enter_context(sites.link(kbit=feed.kbit, round_trip_s=feed.round_trip_s))
        walks, step_ms = _Walks(edge, feed.database), 1_000 * feed.row_s

        def count_at_centre() -> int:
            """Of the device that is sent last."""
            rows = list(centre.query(f"SELECT count(s0) FROM root.{feed.database}.d{DEVICES - 1}"))
            return int(rows[0][0]) if rows and rows[0] else 0

        walks.write(range(BEGIN_MS, BEGIN_MS + 1))
        stack.enter_context(sites.sender(feed.database, link=link))
        wait_for(count_at_centre, "the pipe has begun")
        time.sleep(INTERVAL_S)  # The first round also logs in, and copies the schema.
        before, begun_s, rows = link.sent_bytes + link.received_bytes, time.monotonic(), seconds // feed.row_s
        written_at_s, arrived_at_s = list[float](), list[float]()
        while len(arrived_at_s) < rows:
            assert time.monotonic() < begun_s + 2 * seconds + 60, f"the pipe {feed.database} does not keep up"
            if len(written_at_s) < rows and time.monotonic() >= begun_s + feed.row_s * len(written_at_s):
                at = BEGIN_MS + step_ms * (1 + len(written_at_s))
                walks.write(range(at, at + 1))
                written_at_s.append(time.monotonic())
            arrived_at_s += [time.monotonic()] * (count_at_centre() - 1 - len(arrived_at_s))
            time.sleep(0.1)
        link_bytes = link.sent_bytes + link.received_bytes - before
    sites.verify(feed.database)
    return _Followed(link_bytes / (rows * SERIES), float(max(np.subtract(arrived_at_s, written_at_s))))


def _session_at(cluster: Cluster) -> Session:
    return Session([(node.ip, node.client_port) for node in cluster.local.nodes], timeout_ms=60_000, dialect="current")


def _write_rate(run: Run, sites: _Sites) -> None:
    """One client writes as fast as it can, in turns to a database with a pipe and to one without."""
    edge, seconds = sites.edge, max(run.seconds, INTERVAL_S * min(1, run.scale))
    with ExitStack() as stack:
        plain, piped = (
            stack.enter_context(Load([partial(writers.records, edge.port(Protocol.CURRENT, name), name)]))
            for name in ("plain", "piped")
        )
        stack.enter_context(sites.sender("piped"))

        def burst(load: Load) -> tuple[float, float]:
            """Requests a second, and a CPU second of the edge. That includes its work until the centre has them."""
            before_s = edge.cpu_s()
            done = load.run(seconds)
            if load is piped:
                _wait_until_delivered(edge, "piped")
            edge.session.execute("FLUSH")
            return done.per_s, len(done.ended_at_s) / (edge.cpu_s() - before_s)

        # The first round creates the series.
        ratios = [np.divide(burst(piped), burst(plain)) for _ in range(1 + ROUNDS)][1:]
    sites.verify("piped")
    by_time, by_cpu = (statistics.median(column) for column in zip(*ratios, strict=True))
    run.add("write rate with a pipe against one without", edge, by_time)
    run.add("rows a CPU second at the edge, as a share of the rate without a pipe", edge, by_cpu)


def _wait_until_delivered(edge: Cluster, name: str) -> None:
    begun_s = time.monotonic()

    def is_delivered() -> bool:
        waited_s = time.monotonic() - begun_s
        rows = edge.session.query("SHOW PIPES DETAILS").to_arrow().to_pylist()
        return any(row["ID"] == name and row["DeliveredUntil"] and row["LagSeconds"] < waited_s for row in rows)

    wait_for(is_delivered, f"the pipe {name} has caught up")

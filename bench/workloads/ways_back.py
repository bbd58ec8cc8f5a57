"""The bytes that a node receives to come back with default settings, beside those of the log and of a copy."""

import re
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from bench import writers
from bench.answers import check
from bench.run import Run
from bench.systems.cluster import TIMEOUT_MS, Cluster
from bench.systems.system import wait_for
from bench.workloads.random_history import DEVICES, FIELDS, ROWS, data_bytes
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.types.helpers.sizes import MIB

HISTORY_MINUTES = 450
MISSED_MINUTES = 34
"""A minute has 300,000 points."""
WAIT_S = 3_600

LOG_KEEP_MB = {"default settings": 0, "only the log": 4_096, "only a copy": 1}
"""The largest limit keeps all entries in memory, from where a follower always gets them."""

COUNTS = "SELECT count(price), count(s0) FROM root.plant.line.* GROUP BY LEVEL = 1"


class Absence(NamedTuple):
    name: str
    has_new_rows: bool
    has_late_points: bool
    follower: int
    """A follower that has copied all history has the leader's very files, which would make its next copy cheap."""


ABSENCES = (
    Absence("new rows", has_new_rows=True, has_late_points=False, follower=0),
    Absence("late points", has_new_rows=False, has_late_points=True, follower=0),
    Absence("new rows, then late points", has_new_rows=True, has_late_points=True, follower=1),
)


class Plant:
    """Writes random walks with two decimals, and counts its points."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._random = np.random.default_rng(0)
        self._levels = self._random.uniform(10, 90, (FIELDS, DEVICES, 1))
        self._minutes = 0
        self._imports = 0
        self._prices = 0

    def write_minutes(self, count: int) -> None:
        for minute in range(self._minutes, self._minutes + count):
            walks = self._levels + self._random.normal(0, 0.1, (FIELDS, DEVICES, ROWS)).cumsum(axis=2)
            self._levels = walks[:, :, -1:]
            values = {f"s{field}": walk.ravel().round(2) for field, walk in enumerate(walks)}
            self._insert(minute * ROWS + np.arange(ROWS), values)
        self._minutes += count

    def import_prices(self, minutes: int) -> None:
        """Each device gets a new point in each of the first minutes."""
        prices = self._random.uniform(0, 1, minutes * DEVICES).round(2)
        self._insert(np.arange(minutes) * ROWS + self._imports, {"price": prices})
        self._imports += 1
        self._prices += len(prices)

    def write_note(self) -> None:
        time_ms = writers.BEGIN_MS + 1_000 * self._minutes * ROWS
        self._cluster.session.insert_rows([("root.plant.notes", time_ms, ["shift"], [1.0])])

    def _insert(self, seconds: np.ndarray, values: dict[str, np.ndarray]) -> None:
        names = pa.array([f"d{number:03}" for number in range(DEVICES)])
        devices = names.take(np.repeat(np.arange(DEVICES), len(seconds)))
        times = writers.BEGIN_MS + 1_000 * np.tile(seconds, DEVICES)
        table = pa.table({"device": devices, "time": times, **values})
        self._cluster.session.insert_table(table, prefix="root.plant.line")

    def check_counts_at(self, node: LocalNode) -> None:
        with (
            Session([(node.ip, node.client_port)], timeout_ms=TIMEOUT_MS, dialect="current") as session,
            session.query(COUNTS) as result,
        ):
            check(result.to_arrow(), [self._prices, self._minutes * ROWS * DEVICES], "the counts after a return")


def compare_ways_back(run: Run, cluster: Cluster) -> None:
    history_minutes = run.scaled(HISTORY_MINUTES)
    cluster.restart(empty=True)
    leader = cluster.leader_of("plant")
    plant = Plant(cluster)
    plant.import_prices(1)
    plant.write_minutes(history_minutes)
    _flush(cluster)
    run.add("sensor values, history, MB", cluster, data_bytes(leader) / MIB)

    costs: dict[Absence, list[int]] = {absence: [] for absence in ABSENCES}
    for way, keep_mb in LOG_KEEP_MB.items():
        cluster.restart(log_keep_mb=keep_mb)
        leader = cluster.leader_of("plant")
        followers = [node for node in cluster.local.nodes if node is not leader]
        for absence in ABSENCES:
            node = followers[absence.follower]
            _flush(cluster)
            cluster.local.kill(node)
            if absence.has_new_rows:
                plant.write_minutes(run.scaled(MISSED_MINUTES))
            if absence.has_late_points:
                plant.import_prices(history_minutes)
            if way == "only a copy":
                plant.write_note()  # A log never drops its last entry.
                _flush(cluster)
            elif way == "default settings":
                # The missed minutes were written in seconds. In a real absence, the leader's own flushes keep up.
                cluster.wait_until_idle()
            costs[absence].append(_received_for_return(cluster, node, leader))
            run.add(f"sensor values, {absence.name}, {way}, MB", cluster, costs[absence][-1] / MIB)
            plant.check_counts_at(node)
    for absence, (by_default, *others) in costs.items():
        run.add(f"sensor values, {absence.name}, against the cheaper way", cluster, by_default / min(others))


def _flush(cluster: Cluster) -> None:
    """FLUSH may time out behind a merge. Waiting for idle nodes instead would take most of the run."""

    def is_flushed() -> bool:
        try:
            cluster.session.execute("FLUSH")
        except RequestError as error:
            if error.code != StatusCode.TIME_OUT:
                raise
            return False
        return True

    wait_for(is_flushed, "the nodes have flushed", WAIT_S)


def _received_for_return(cluster: Cluster, node: LocalNode, leader: LocalNode) -> int:
    committed = {group.header: group.commit_index for group in leader.report().groups}
    received: dict[str, int] = {}

    def has_caught_up() -> bool:
        report = ask_report((node.ip, node.meta_port))
        if report is None:
            return False
        received.update(_received_by_connection(report.pid))
        applied = {group.header: group.last_applied for group in report.groups}
        return all(applied.get(header, -1) >= index for header, index in committed.items())

    cluster.local.start_node(node)
    wait_for(has_caught_up, f"{node.name} has caught up", WAIT_S)
    return sum(received.values())


def _received_by_connection(pid: int) -> Iterator[tuple[str, int]]:
    """The counters of the loopback interface would include the traffic of other programs."""
    listing = subprocess.check_output(["ss", "--tcp", "--info", "--numeric", "--processes", "--oneline"], text=True)
    for own, peer, count in re.findall(rf"(\S+) +(\S+) +users:\S*pid={pid},.* bytes_received:(\d+)", listing):
        yield f"{own} {peer}", int(count)

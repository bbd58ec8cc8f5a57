"""The work during which the power fails. It runs once under strace, and all cuts are built from that recording."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import numpy as np

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.session import Session
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.power_cuts.disk import Disk, Loss, read_tree
from tests.power_cuts.history import ABSENT, BEGIN_MS, DATABASES, DEVICES, MINUTE_MS, MINUTES, Change
from tests.power_cuts.nodes import TracedNode, is_at_rest, output_of, stop
from tests.power_cuts.operations import Call
from tests.process.clusters import report_of
from tests.process.conftest import wait_for

OPERATIONS = (
    "Rename */N.parquet.tmp */N.parquet",  # a flush
    "Rename */manifest.tmp */manifest",
    "Rename */files-N.tmp */files-N",  # a page of the catalog
    "Remove */files-N",
    "Rename */raft/N.log */raft/N.log.tmp",  # A log segment is kept for reuse.
    "Remove */root.trial/N.parquet",  # a DROP
)
SNAPSHOT_OPERATIONS = ("Write */staged/copy/*", "Rename */staged/copy/* */root.*")
PULLED_MOVE = "Rename */move-*.parquet.part *"
LINKED_MOVE = "Link */move-*.parquet"

PLANT, TRIAL = range(len(DATABASES))
LONGEST_WRITE_MINUTES = 1_500


@dataclass(frozen=True)
class Recording:
    history: list[Change]
    calls: dict[str, list[Call]]
    """The file operations of each node, by its name."""


class Client:
    """Sends one request after the other, and keeps the history of those that change points."""

    def __init__(self, session: Session, seed: int) -> None:
        self.session = session
        self.history: list[Change] = []
        self._random = Random(seed)
        self._values = np.random.default_rng(seed)

    def work(self, rounds: int) -> None:
        """Each round has large and small writes and a delete, and every second one a flush."""
        for number in range(rounds):
            for minutes in self._random.sample([1, 30, 300, LONGEST_WRITE_MINUTES, LONGEST_WRITE_MINUTES], 5):
                self.write(self._database(), minutes)
            self.delete(self._database())
            if number % 2:
                self.session.execute("FLUSH")

    def write(self, database: int, minutes: int) -> None:
        first = self._random.randrange(MINUTES - minutes)
        # Random values do not shrink in a file, and each shows which write it is from.
        values = 1 + self._values.random((DEVICES, minutes))
        table = {
            "device": np.repeat([f"d{device}" for device in range(DEVICES)], minutes),
            "time": np.tile(BEGIN_MS + np.arange(first, first + minutes) * MINUTE_MS, DEVICES),
            "v": values.ravel(),
        }
        where = np.s_[database, :, first : first + minutes]
        self._change(where, values, lambda: self.session.insert_table(table, prefix=DATABASES[database], time="time"))

    def delete(self, database: int) -> None:
        device, (first, end) = self._random.randrange(DEVICES), sorted(self._random.sample(range(MINUTES), 2))
        times = f"time >= {BEGIN_MS + first * MINUTE_MS} AND time < {BEGIN_MS + end * MINUTE_MS}"
        statement = f"DELETE FROM {DATABASES[database]}.d{device}.v WHERE {times}"
        self._change(np.s_[database, device, first:end], ABSENT, lambda: self.session.execute(statement))

    def create(self, database: int) -> None:
        self.session.execute(f"CREATE DATABASE {DATABASES[database]} WITH DATA_REGION_GROUP_NUM=1")
        self.write(database, LONGEST_WRITE_MINUTES)

    def drop(self, database: int) -> None:
        self._change((database,), ABSENT, lambda: self.session.execute(f"DROP DATABASE {DATABASES[database]}"))

    def _database(self) -> int:
        return TRIAL if self._random.random() < 0.25 else PLANT

    def _change(self, where, values, send: Callable[[], object]) -> None:
        sent_ns = time.time_ns()
        send()
        self.history.append(Change(sent_ns, time.time_ns(), where, values))


def needed_operations(cluster: LocalCluster) -> tuple[str, ...]:
    """Patterns for `cuts.kind_of`. Without one of these operations, a run would test less than it claims."""
    if _can_lose_a_node(cluster):
        # Each node is in both groups of the move, so it has the files already.
        return (*OPERATIONS, *SNAPSHOT_OPERATIONS, LINKED_MOVE)
    return (*OPERATIONS, PULLED_MOVE)


def _can_lose_a_node(cluster: LocalCluster) -> bool:
    return cluster.settings["replica_num"] >= 3


def record(cluster: LocalCluster, seed: int, missing_sync: str | None = None) -> Recording:
    """Bootstrap the cluster, do the work, and stop all nodes."""
    nodes = [TracedNode(node, missing_sync) for node in cluster.nodes]
    for node in nodes:
        node.start(NEWEST_FORMAT - 1 if node is nodes[-1] else NEWEST_FORMAT)
    cluster.wait_until_ready()
    wait_for(lambda: is_at_rest(cluster), "the bootstrap ends")
    # The last node is stopped for a while, so the client uses the others.
    addresses = [(node.ip, node.client_port) for node in cluster.nodes[:-1]]
    with Session(addresses, dialect="current", repeatable=True, timeout_ms=120_000) as session:
        client = Client(session, seed)
        client.create(PLANT)
        client.create(TRIAL)
        client.work(rounds=2)
        _upgrade(cluster, nodes[-1])
        client.work(rounds=2)
        _move_to_groups(cluster, client, 2)
        client.drop(TRIAL)
        client.create(TRIAL)
        _restart(cluster, client, nodes[-1])
        _move_to_groups(cluster, client, 1)
        client.drop(TRIAL)
        wait_for(lambda: is_at_rest(cluster), "the database is deleted")
    stop(nodes)
    recording = Recording(client.history, {each.node.name: each.calls() for each in nodes})
    for each in nodes:
        is_equal = read_tree(each.disk) == Disk(recording.calls[each.node.name]).after_cut(Loss.NOTHING, Random(0))
        assert is_equal, f"the model has missed an operation: its files differ from those in {each.disk}"
    return recording


def _upgrade(cluster: LocalCluster, traced: TracedNode) -> None:
    """The last node of the earlier format is upgraded. The next job of each store then migrates its manifest."""
    stop([traced])
    traced.start()
    cluster.wait_until_ready()
    wait_for(lambda: all(report_of(node).cluster_format == NEWEST_FORMAT for node in cluster.nodes), "the upgrade")


def _move_to_groups(cluster: LocalCluster, client: Client, count: int) -> None:
    """The database moves into so many data groups while the client writes."""
    plant = DATABASES[PLANT]
    begun_s = time.monotonic()

    def has_moved():
        report = report_of(cluster.nodes[0])
        return report is not None and count == len({report.header_of(f"{plant}.d{each}") for each in range(DEVICES)})

    def writes_until_moved():
        client.write(PLANT, minutes=30)
        # Every 20 writes cause a flush. On a slow machine, these would leave the source no time to divide its files.
        time.sleep((time.monotonic() - begun_s) / 100)
        return has_moved()

    client.session.execute(f"ALTER DATABASE {plant} WITH DATA_REGION_GROUP_NUM={count}")
    client.work(rounds=1)
    wait_for(writes_until_moved, "the database moves")
    client.work(rounds=1)
    wait_for(lambda: is_at_rest(cluster), "the move ends")


def _restart(cluster: LocalCluster, client: Client, traced: TracedNode) -> None:
    """A node recovers its log. If its groups can go on without it, it misses so much that it needs a snapshot."""
    stop([traced])
    if _can_lose_a_node(cluster):
        client.work(rounds=6)
    traced.start()
    cluster.wait_until_ready()
    client.work(rounds=2)
    if _can_lose_a_node(cluster):
        wait_for(lambda: "snapshot_installed" in output_of(traced.node).read_text(), "the follower gets a snapshot")

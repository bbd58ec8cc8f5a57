"""The user who began with one machine and now has more."""

import random
import threading

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.process.clusters import address, has_settled
from tests.process.conftest import wait_for
from tests.process.moving import copying, leader_of
from tests.project.followers import Followers

pytestmark = [pytest.mark.process, pytest.mark.long]

DEVICES = [f"root.plant.d{number}" for number in range(600)]


class Batches:
    """Writes a row to each of 50 random devices, again and again, and keeps what was acknowledged."""

    def __init__(self, cluster):
        self.acknowledged, self.unknown = {}, {}
        self._nodes = [(node.ip, node.client_port) for node in cluster.nodes]
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self):
        chance, time = random.Random(1), 0
        with Session(self._nodes, timeout_ms=30_000) as session:
            while not self._end.wait(0.02):
                time += 1
                points = {(device, time): chance.random() for device in chance.sample(DEVICES, 50)}
                try:
                    session.insert_rows([(*key, ["w"], [value]) for key, value in points.items()])
                except RequestError:
                    self.unknown |= points
                else:
                    self.acknowledged |= points

    def stop(self):
        self._end.set()
        self._thread.join()


def is_even(cluster):
    """True if the files of each node are within 30 % of an even share."""
    try:
        sizes = [
            sum(file.stat().st_size for file in node.directory.glob("data/*/root.plant/*")) for node in cluster.nodes
        ]
    except FileNotFoundError:
        return False
    return all(0.7 <= size * len(sizes) / sum(sizes) <= 1.3 for size in sizes)


def test_one_machine_becomes_four_with_even_shares_while_nodes_are_killed(cluster_of, run_command):
    cluster, chance = cluster_of(1, slot_move_mb_per_second=1), random.Random(2)
    first = cluster.nodes[0]
    history = {device: [chance.random() for _ in range(2_000)] for device in DEVICES}
    with Session([(first.ip, first.client_port)], timeout_ms=60_000, dialect="current") as session:
        for device, values in history.items():
            session.insert_tablet(device, ["v"], ["DOUBLE"], range(len(values)), [values])
        session.execute("FLUSH")
        session.execute("DELETE FROM root.plant.*.v WHERE time < 10")
    for size in (2, 3, 4):
        cluster.add_node()
        wait_for(lambda size=size: has_settled(cluster, size), "the node has joined")
    assert 0 == run_command("replicas", "3", "--meta", address(first)).returncode
    wait_for(lambda: has_settled(cluster, 4), "each group has three members")

    said = run_command("status", "--meta", address(first)).stdout
    alter = "ALTER DATABASE root.plant WITH DATA_REGION_GROUP_NUM=AUTO"
    assert alter in said, said
    followers = Followers((first.ip, first.client_port), "root.plant")
    writer = Batches(cluster)
    try:
        with Session([(first.ip, first.client_port)], dialect="current") as session:
            session.execute("DELETE FROM root.plant.*.v WHERE time >= 0 AND time < 20")
            session.execute(alter)
        victims = []

        def are_known():
            move = copying(cluster)
            victims[:] = [] if move is None else [leader_of(cluster, each) for each in (move.source, move.target, None)]
            return victims and None not in victims

        wait_for(are_known, "a move in the middle of its copy")
        for node in victims:
            cluster.kill(node)
        cluster.start()
        wait_for(lambda: has_settled(cluster, 4), "the database is spread")
        wait_for(lambda: is_even(cluster), "the shares are even")
        more = len(writer.acknowledged) + 500
        wait_for(lambda: len(writer.acknowledged) > more, "rows after the moves")
    finally:
        writer.stop()

    for node in cluster.nodes:
        with Session([(node.ip, node.client_port)], timeout_ms=60_000, dialect="current") as session:
            rows = session.query("SELECT w FROM root.plant.* ALIGN BY DEVICE")
            found = {(device, time): value for time, device, value in rows}
            assert writer.acknowledged.items() <= found.items() <= (writer.acknowledged | writer.unknown).items()
            rows = session.query("SELECT count(v), sum(v) FROM root.plant.* ALIGN BY DEVICE")
            expected = {device: (1_980, pytest.approx(sum(values[20:]))) for device, values in history.items()}
            assert expected == {device: (count, total) for device, count, total in rows}
    followers.check()

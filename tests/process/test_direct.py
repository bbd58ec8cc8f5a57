"""Large tables for several leaders, while these die and their slots move."""

import threading
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from tests.certificates import as_settings, issued
from tests.process.clusters import has_settled
from tests.process.conftest import wait_for

pytestmark = [pytest.mark.process, pytest.mark.long]

DEVICES = np.array([f"root.plant.d{number}" for number in range(300)])
TIMES = 20


def table(number):
    """Each table replaces the later half of the one before it."""
    times = number * TIMES // 2 + np.arange(TIMES).repeat(len(DEVICES))
    return {"device": np.tile(DEVICES, TIMES), "time": times, "v": np.full(len(times), number)}


def test_no_row_is_lost_or_overtaken_over_tls_while_slots_move_and_a_leader_dies(cluster_of, tmp_path):
    files = issued(tmp_path, "node", "127.0.0.1")
    cluster = cluster_of(3, **as_settings(files))
    wait_for(lambda: has_settled(cluster, 3), "nothing changes")
    first, written, is_over = cluster.nodes[0], [], threading.Event()
    options = {"timeout_ms": 60_000, "dialect": "current", "ca_file": files["ca_file"]}

    def write(session):
        while not is_over.wait(0.1):
            written.append(session.insert_table(table(len(written))))

    def wait_for_tables():
        wanted = len(written) + 10
        wait_for(lambda: len(written) >= wanted or writer.done(), "more tables are written")

    def leaders(session):
        return {session._logins.failover_for(device).address[1] for device in DEVICES}

    with (
        Session([(first.ip, first.client_port)], direct=True, repeatable=True, **options) as session,
        Session([(first.ip, first.client_port)], **options) as other,
        ThreadPoolExecutor(1) as threads,
    ):
        other.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=2")
        writer = threads.submit(write, session)
        try:
            wait_for_tables()
            cluster.add_node()
            wait_for(lambda: has_settled(cluster, 4), "the node has joined")
            other.execute("ALTER DATABASE root.plant WITH DATA_REGION_GROUP_NUM=4")
            wait_for(lambda: len(other.report().databases["root.plant"].region_bytes) == 4, "the database is spread")
            wait_for(lambda: has_settled(cluster, 4), "all slots have moved")
            wait_for(lambda: len(session._logins._by_leader) == 3 or writer.done(), "the session calls all leaders")
            cluster.kill(cluster.nodes[1])
            wait_for_tables()
        finally:
            is_over.set()
        writer.result()
        alive = {node.rpc_port or node.client_port for node in cluster.nodes[2:]} | {first.client_port}
        wait_for(lambda: alive == leaders(session), "the session has left the dead leader")

        count = len(written)
        expected = ((count + 1) * TIMES // 2, (sum(range(count)) + count - 1) * TIMES // 2)
        rows = other.query("SELECT count(v), sum(v) FROM root.plant.* ALIGN BY DEVICE")
        assert dict.fromkeys(DEVICES.tolist(), expected) == {device: (points, total) for device, points, total in rows}

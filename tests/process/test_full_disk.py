"""Nodes on small file systems, which another program fills to the last byte. Mounting them needs root."""

import shutil
import subprocess
import time
from datetime import datetime
from itertools import product

import numpy as np
import psycopg
import pyarrow as pa
import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import DiskNearlyFull, RequestError
from iotdb_cluster.storage.timeseries.jobs.job import file_name
from iotdb_cluster.system.ballast import BALLAST_DIRECTORY
from iotdb_cluster.types.helpers.sizes import MIB
from tests.nodes.asking import rows_so_far
from tests.process.clusters import address, report_of
from tests.process.conftest import wait_for
from tests.process.small_disks import OTHER_FILE, fill, fill_while_suspended, running_on_small_disks, set_quota
from tests.project.followers import Followers, points_below

pytestmark = [pytest.mark.process, pytest.mark.long]

RESERVE_MB = 24
DAY_MS = 86_400_000
DAYS = 60
ROWS_A_DAY = 10_000
DEVICES = ("a", "b")


def new_cluster(tmp_path, node_count, **changes):
    settings = {"disk_reserve_mb": RESERVE_MB, "segment_max_mb": 4, "log_keep_mb": 2, "memtable_limit_mb": 16}
    # The node keeps the files of a backup for so long after their last read.
    settings["snapshot_timeout_ms"] = 15_000
    return LocalCluster.open(
        tmp_path / "cluster", node_count=node_count, settings=settings | changes, with_gateways=True
    )


@pytest.fixture
def plant(kind, node_count, tmp_path):
    """A cluster with 96 MB of random values in files of 8 MB, and the first timestamp."""
    cluster = new_cluster(tmp_path, node_count)
    with running_on_small_disks(cluster, kind):
        yield cluster, load(cluster)


def session_of(cluster):
    return Session([(node.ip, node.client_port) for node in cluster.nodes], dialect="current", elapsed_times=True)


def load(cluster):
    # The gap between two days keeps the border of a TTL away from the points.
    begin = time.time_ns() // 10**6 - DAYS * DAY_MS + DAY_MS // 2
    random = np.random.default_rng(1)
    with session_of(cluster) as session:
        for day in range(DAYS):
            times = np.tile(begin + day * DAY_MS + np.arange(ROWS_A_DAY), len(DEVICES))
            values = {f"s{number}": random.random(len(times)) for number in range(10)}
            table = pa.table({"time": times, "device": np.repeat(DEVICES, ROWS_A_DAY), **values})
            session.insert_table(table, prefix="root.plant.press")
            if day % 5 == 4:
                session.execute("FLUSH")
        assert takes_writes(session)
    half = RESERVE_MB * MIB // 2
    wait_for(lambda: all(report_of(node).ballast_bytes == half for node in cluster.nodes), "the ballast has grown")
    wait_for(lambda: all(log_bytes(node) < 8 * MIB for node in cluster.nodes), "the log has given its space back")
    return begin


def log_bytes(node):
    return int(
        subprocess.run(["du", "-sb", node.directory / "raft"], capture_output=True, check=False).stdout.split()[0]
    )


def takes_writes(session):
    try:
        session.execute("INSERT INTO root.office.d(time, v) VALUES (1, 1)")
    except RequestError:
        return False
    return True


def rows_of(session):
    return sum(map(sum, rows_so_far(session, "SELECT count(s0) FROM root.plant.**")))


REMEDIES = {
    "drop": ("DROP DATABASE root.plant", 0),
    "series": ("DELETE TIMESERIES root.plant.press.b.*", DAYS),
    "delete": ("DELETE FROM root.plant.press.b.* WHERE time >= {begin}", DAYS),
    "ttl": ("SET TTL TO root.plant 41d", 2 * 41),
}
"""The statement, and the days of one device that it leaves."""


@pytest.mark.parametrize(
    ("kind", "node_count", "way"),
    [
        *product(["ext4"], [1, 3], REMEDIES),
        *product(["btrfs", "quota"], [1], REMEDIES),
        ("quota", 3, "delete"),
        ("xfs", 1, "series"),
    ],
)
def test_with_0_bytes_free_nodes_start_answer_and_get_their_space_back(plant, run_command, tmp_path, way):
    cluster, begin = plant
    remedy, days_left = REMEDIES[way]
    first = cluster.nodes[0]
    for node in cluster.nodes:
        cluster.kill(node)
        fill(node.directory)
    cluster.start()
    cluster.wait_until_ready()

    with session_of(cluster) as session:
        for node in cluster.nodes:
            fill_while_suspended(node)
        assert 2 * DAYS * ROWS_A_DAY == rows_of(session)
        port = report_of(first).pg_port
        with psycopg.connect(host=first.ip, port=port, user="root", password="root", dbname="plant") as connection:
            assert [(2 * DAYS * ROWS_A_DAY,)] == connection.execute("SELECT count(s0) FROM press").fetchall()
        assert not takes_writes(session)
        assert "disk_full" in run_command("status", "--json", "--meta", address(first)).stdout
        backup = run_command("backup", str(tmp_path / "backup"), "--node", f"{first.ip}:{first.client_port}")
        assert 0 == backup.returncode, backup.stderr

        for node in cluster.nodes:
            fill_while_suspended(node)
        session.execute(remedy.format(begin=begin))
        wait_for(lambda: not any(report_of(node).is_disk_full for node in cluster.nodes), "all nodes have room", 60)
        wait_for(lambda: takes_writes(session), "writes resume")
        assert days_left * ROWS_A_DAY == rows_of(session)
    assert all(node.is_running for node in cluster.nodes)


def test_the_advised_remedies_on_a_full_disk_keep_the_results_and_the_centre(tmp_path):
    """The test above shows that they free space. Its points would not fit on the disk a second time, at a centre."""
    cluster = new_cluster(tmp_path, 1, ttl_check_interval_ms=500)
    now = time.time_ns() // 10**6
    insert = "INSERT INTO root.plant.press(time, a, b) VALUES ({}, 1.5, 2.5)"
    with running_on_small_disks(cluster), session_of(cluster) as session:
        (node,) = cluster.nodes
        for days in (DAYS, 1):
            session.execute(insert.format(now - days * DAY_MS))
        history = points_below(session, "root.plant")
        followers = Followers((node.ip, node.client_port), "root.plant")
        wait_for(lambda: report_of(node).ballast_bytes, "the node has a ballast")

        def has_caught_up():
            (query,) = session.query("SHOW CQS").to_arrow().to_pylist()
            until = query["ComputedUntil"]
            return until is not None and datetime.fromisoformat(until).timestamp() * 1000 > now - DAY_MS

        # On a full disk, expiry waits for no query, and lists as lost whatever the query has not yet reported as done.
        wait_for(has_caught_up, "the query has reported its first runs")

        def follow(remedy, points_left):
            fill_while_suspended(node)
            wait_for(lambda: not takes_writes(session), "the disk is full")
            session.execute(remedy)
            wait_for(lambda: points_left == len(points_below(session, "root.plant")), "the points are gone")
            (node.directory / OTHER_FILE).unlink()
            wait_for(lambda: takes_writes(session), "writes resume")

        follow("SET TTL TO root.plant 41d", 2)
        followers.check(gone=history)
        follow("DELETE TIMESERIES root.plant.press.b", 1)
        followers.check(gone=history)
        follow("DROP DATABASE root.plant", 0)
        session.execute(insert.format(now - 2 * DAY_MS))
        followers.check(gone=history, may_adopt=True)


def write_until_refused(session, first_day, refusal=DiskNearlyFull):
    """Write 1.6 MB for each day. Return the first day that was refused."""
    random = np.random.default_rng(first_day)
    for day in range(first_day, first_day + 300):
        times = day * DAY_MS + np.arange(2 * ROWS_A_DAY)
        values = {f"s{number}": random.random(len(times)) for number in range(10)}
        try:
            session.insert_tablet("root.plant.press", list(values), ["DOUBLE"] * 10, times, list(values.values()))
        except refusal:
            return day
    pytest.fail("the quota has not stopped the writes")


def test_a_node_that_fills_its_quota_refuses_writes_until_it_has_room(run_command, tmp_path):
    # As with the defaults, the ballast can hold a flush several times.
    cluster = new_cluster(tmp_path, 1, disk_reserve_mb=48, memtable_limit_mb=6)
    with running_on_small_disks(cluster, "quota"), session_of(cluster) as session:
        (node,) = cluster.nodes
        set_quota(node.directory, 120)
        days = write_until_refused(session, 0)
        assert node.is_running
        wait_for(lambda: report_of(node).is_disk_overstated, "the node reports its quota")
        assert "look for a quota" in run_command("status", "--meta", address(node)).stdout

        set_quota(node.directory, 220)
        wait_for(lambda: takes_writes(session), "writes resume under the larger quota")
        days = write_until_refused(session, days)

        cluster.kill(node)
        cluster.start()
        cluster.wait_until_ready()
        assert days * 2 * ROWS_A_DAY == rows_of(session)
        session.execute(f"DELETE FROM root.plant.** WHERE time >= 0 AND time < {days // 2 * DAY_MS}")
        wait_for(lambda: takes_writes(session), "writes resume after the deletion", 60)
        assert (days - days // 2) * 2 * ROWS_A_DAY == rows_of(session)
        assert node.is_running


def test_a_node_whose_flush_is_larger_than_its_ballast_starts_again_under_its_quota(tmp_path):
    cluster = new_cluster(tmp_path, 1, memtable_limit_mb=32)
    with running_on_small_disks(cluster, "quota"):
        (node,) = cluster.nodes
        set_quota(node.directory, 60)
        with session_of(cluster) as session:
            days = write_until_refused(session, 0, RequestError)
        for _ in range(2):
            cluster.kill(node)
            cluster.start()
            cluster.wait_until_ready()
        with session_of(cluster) as session:
            assert rows_of(session) >= days * 2 * ROWS_A_DAY
            session.execute("DROP DATABASE root.plant")
            wait_for(lambda: takes_writes(session), "writes resume", 60)
        assert node.is_running


def write_days(session, days):
    """Write 1.6 MB of log for each day. They take next to no room in a data file."""
    for day in days:
        times = day * DAY_MS + np.arange(2 * ROWS_A_DAY)
        names = [f"s{number}" for number in range(10)]
        session.insert_tablet("root.plant.press", names, ["DOUBLE"] * 10, times, [np.ones(len(times))] * 10)


@pytest.mark.parametrize("kind", ["ext4", "btrfs", "quota"])
def test_a_node_starts_after_an_unfinished_flush_has_taken_all_of_its_ballast(tmp_path, kind):
    cluster = new_cluster(tmp_path, 1)
    with running_on_small_disks(cluster, kind):
        (node,) = cluster.nodes
        with session_of(cluster) as session:
            write_days(session, [0])
            session.execute("FLUSH")
            write_days(session, [1, 2])
        cluster.kill(node)
        (database,) = node.directory.glob("data/*/root.plant")
        shutil.rmtree(node.directory / BALLAST_DIRECTORY, ignore_errors=True)
        fill(database, file_name(900))

        cluster.start()
        cluster.wait_until_ready()
        with session_of(cluster) as session:
            assert 3 * 2 * ROWS_A_DAY == rows_of(session)
            wait_for(lambda: takes_writes(session), "writes resume", 60)


@pytest.mark.parametrize("kind", ["btrfs", "quota"])
def test_a_node_starts_on_a_full_btrfs_although_its_newest_segment_is_larger_than_its_ballast(tmp_path, kind):
    """On btrfs, overwriting a file takes new space."""
    cluster = new_cluster(tmp_path, 1, segment_max_mb=32, log_keep_mb=64, memtable_limit_mb=64)
    with running_on_small_disks(cluster, kind):
        (node,) = cluster.nodes
        with session_of(cluster) as session:
            write_days(session, range(16))
        wait_for(lambda: report_of(node).ballast_bytes == RESERVE_MB * MIB // 2, "the ballast has grown")
        cluster.kill(node)
        assert max(node.directory.glob("raft/*.log")).stat().st_size > RESERVE_MB * MIB
        fill(node.directory)

        cluster.start()
        cluster.wait_until_ready()
        with session_of(cluster) as session:
            assert 16 * 2 * ROWS_A_DAY == rows_of(session)

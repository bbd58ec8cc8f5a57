"""Three disks that are 80 % full survive a return, a repair, an addition and a removal. Mounting them needs root."""

import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.cli.local import background_node
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.admin.changes.removal import Removal
from iotdb_cluster.client.session import Session
from tests.process.clusters import Writer, all_written, has_settled, log_of, report_of
from tests.process.conftest import wait_for
from tests.process.small_disks import fill_to_80_percent, incompressible_values, running_on_small_disks, small_disk
from tests.upgrade import short_partitions

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(1_800)]

DATABASE = "root.plant"
DAY_MS = 86_400_000
DEVICES = [f"d{number:02}" for number in range(24)]
FIELDS = [f"s{number}" for number in range(10)]
ROWS_A_DAY = 1_500
"""A day has 2.9 MB, and a partition of its own. So the disks stand for some of 20 GB with the usual partitions."""
CELLS_A_DAY = len(DEVICES) * len(FIELDS) * ROWS_A_DAY
MISSED_DAYS = 3
CHANGE_TIMEOUT_S = 600
POLL_S = 0.25
"""More frequent reports would keep the nodes busy."""

SETTINGS = {
    "disk_reserve_mb": 5,  # 2 % of a disk
    "memtable_limit_mb": 4,
    "segment_max_mb": 1,
    "log_keep_mb": 1,
    "slot_move_mb_per_second": 1,  # Even the copy of one day lasts long enough for the kills.
}


class Plant:
    """A cluster, and all that was written to it."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.day_count = 0

    def session(self, *nodes):
        addresses = [(node.ip, node.client_port) for node in nodes or self.cluster.nodes]
        return Session(addresses, dialect="current", timeout_ms=120_000, repeatable=True)

    def write_day(self):
        times = np.tile(times_of(self.day_count), len(DEVICES))
        columns = values_of(self.day_count).reshape(len(FIELDS), -1)
        table = {"device": np.repeat(DEVICES, ROWS_A_DAY), "time": times, **dict(zip(FIELDS, columns, strict=True))}
        with self.session() as session:
            session.insert_table(pa.table(table), prefix=DATABASE)
            session.execute("FLUSH")
        self.day_count += 1

    def copying_nodes(self):
        time.sleep(POLL_S)
        reports = [(node, report_of(node)) for node in self.cluster.nodes]
        return [node for node, report in reports if report is not None and is_copying(report)]

    def interrupt_copy(self, is_over):
        """Kill a node that copies, and then all that it may copy from. Returns how many of these kills took place."""
        for kill_count, hits_sources in enumerate([False, True]):
            while not (receivers := self.copying_nodes()):
                if is_over():
                    return kill_count
            victims = [node for node in self.cluster.nodes if (node is not receivers[0]) == hits_sources]
            for node in victims:
                self.cluster.kill(node)
            for node in victims:
                self.cluster.start_node(node)
        wait_for(is_over, "the copy ends", CHANGE_TIMEOUT_S)
        return 2

    def is_level(self, nodes):
        """True if these are the members, and each has applied what was committed a moment ago."""
        time.sleep(POLL_S)
        reports = [report_of(node) for node in nodes]
        if None in reports or not has_settled(self.cluster, len(nodes)):
            return False
        groups = sorted((group for report in reports for group in report.groups), key=lambda each: each.commit_index)
        committed = {group.header: group.commit_index for group in groups}
        return all(
            report is not None
            and not (report.damaged_groups or report.moves or report.slots_to_move)
            and all(group.last_applied >= committed[group.header] for group in report.groups)
            for report in map(report_of, nodes)
        )

    def assert_all_replicas_are_whole(self, writer):
        """A weak read uses the node's own replicas."""
        acknowledged = set(writer.acknowledged.copy().items())
        wait_for(all_written([writer], 5), "writes go on")
        wait_for(lambda: self.is_level(self.cluster.nodes), "all replicas are level")
        for node in self.cluster.nodes:
            with self.session(node) as session:
                session.execute("SET CONSISTENCY LEVEL WEAK")
                for day in range(self.day_count):
                    assert_has_day(session, day)
                assert acknowledged <= {tuple(row) for row in session.query(f"SELECT v FROM {DATABASE}.d")}


def times_of(day):
    return (20_000 + day) * DAY_MS + np.arange(ROWS_A_DAY)


def values_of(day):
    """By field, device and row."""
    return incompressible_values(np.random.default_rng(day), (len(FIELDS), len(DEVICES), ROWS_A_DAY))


def assert_has_day(session, day):
    during = f"time >= {times_of(day)[0]} AND time < {times_of(day + 1)[0]}"
    table = session.query(f"SELECT {', '.join(FIELDS)} FROM {DATABASE}.* WHERE {during} ALIGN BY DEVICE").to_arrow()
    times, devices, *columns = table.columns
    assert [f"{DATABASE}.{device}" for device in DEVICES] == devices[::ROWS_A_DAY].to_pylist()
    assert np.array_equal(np.tile(times_of(day), len(DEVICES)), times.cast(pa.int64()))
    assert np.array_equal(values_of(day).reshape(len(FIELDS), -1), [column.to_numpy() for column in columns])


def is_copying(report):
    return any(0 < each.copied_bytes < (each.total_bytes or 0) for each in (*report.snapshots.values(), *report.moves))


def data_files(node):
    return {path.stat().st_ino: path for path in node.directory.glob(f"data/*/{DATABASE}/*.parquet")}


def used_share(node):
    usage = shutil.disk_usage(node.directory)
    return 1 - usage.free / usage.total


@pytest.fixture
def plant(tmp_path, monkeypatch):
    command = [sys.executable, str(Path(short_partitions.__file__)), str(CELLS_A_DAY)]
    monkeypatch.setattr(background_node, "command_for", lambda module, *arguments: [*command, *arguments])
    cluster = LocalCluster.open(tmp_path / "cluster", node_count=3, settings=SETTINGS)
    with running_on_small_disks(cluster):
        yield Plant(cluster)


@pytest.mark.parametrize("group_count", [1, 3], ids=["whole", "spread"])
def test_a_node_returns_a_file_is_repaired_a_node_joins_and_another_leaves(plant, group_count, tmp_path):
    cluster = plant.cluster
    first, second, third = cluster.nodes
    with plant.session() as session:
        session.execute(f"CREATE DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM={group_count}")
    wait_for(lambda: plant.is_level(cluster.nodes), "the database is spread")
    while max(map(used_share, cluster.nodes)) < 0.77:
        plant.write_day()
    for node in cluster.nodes:
        fill_to_80_percent(node.directory)

    with ExitStack() as stack:
        writer = Writer(cluster, DATABASE, pause_s=0.2)
        stack.callback(writer.stop)

        cluster.kill(first)
        old_files = data_files(first)
        for _ in range(MISSED_DAYS):
            plant.write_day()
        cluster.start_node(first)
        assert 2 == plant.interrupt_copy(lambda: "snapshot_installed" in log_of(first))
        plant.assert_all_replicas_are_whole(writer)
        assert len(old_files.keys() & data_files(first).keys()) > 0.8 * len(old_files)

        cluster.kill(second)
        old_files = data_files(second)
        damaged = max(old_files.values(), key=lambda path: path.stat().st_size)
        with damaged.open("r+b") as file:
            file.seek(1_000)
            file.write(b"damaged")
        cluster.start_node(second)
        assert plant.interrupt_copy(lambda: not damaged.exists()) > 0
        plant.assert_all_replicas_are_whole(writer)
        assert len(old_files.keys() & data_files(second).keys()) > 0.8 * len(old_files)

        fourth = cluster.prepare_node(slot_move_mb_per_second=16)
        stack.enter_context(small_disk(fourth.directory, tmp_path / "fourth.img", "ext4"))
        stack.callback(cluster.kill, fourth)
        cluster.nodes.append(fourth)
        cluster.start_node(fourth, mode="-a")
        kill_count = plant.interrupt_copy(lambda: plant.is_level(cluster.nodes))
        plant.assert_all_replicas_are_whole(writer)

        others = [second, third, fourth]
        removal = Removal((first.ip, first.meta_port), [(node.ip, node.meta_port) for node in others], print)
        removal.run(CHANGE_TIMEOUT_S, wait=False)
        kill_count += plant.interrupt_copy(lambda: not first.is_running and plant.is_level(others))
        cluster.forget(first)
        plant.assert_all_replicas_are_whole(writer)
        # The place of the fourth node on the ring decides which of the two changes copies the data.
        assert kill_count >= 2

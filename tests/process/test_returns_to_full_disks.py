"""A node returns to a disk at 80 % although its copy does not fit. Mounting needs root.

Each scene runs with default settings, and at a sixteenth of that size on ordered history.
"""

import os
import time
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster
from tests.nodes.asking import rows_so_far
from tests.process.clusters import log_of, report_of
from tests.process.conftest import wait_for
from tests.process.scenes import SceneNodes, wait_for_tiles_before
from tests.process.small_disks import MAKE_COMMANDS, fill_to_80_percent, incompressible_values, running_on_small_disks
from tests.process.test_nearly_full_disks import CHANGE_TIMEOUT_S, DATABASE, DAY_MS, FIELDS, SETTINGS, Plant, data_files

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(1_800)]


class Scale(NamedTuple):
    disk_size: str
    rows_a_day: int
    settings: dict
    is_ordered: bool = False


FULL = Scale("2000M", 225_000, {})
"""A day has 18 MB. A fifth of the disk and the ballast exceed `disk_reserve_mb`.

A copy may use 380 MB of that, or 480 if it frees space.
"""
ORDERED = Scale("128M", 14_000, SETTINGS | {"disk_reserve_mb": 10, "slot_move_mb_per_second": 4}, is_ordered=True)
UNORDERED_DAYS = 5
"""A span has at most a twentieth of the disk, and the last one has not ended."""
LAYOUTS = ["days", "tiles"]
FIRST_DAY = 18_675
"""It is fixed, because the borders of the partitions decide how large the ranges are."""
DAYS = 32
FIRST_STEP_TIMEOUT_S = 120
DEVICE = f"{DATABASE}.press"


class LargePlant(Plant):
    """`days` and `prices` are what every replica must have."""

    def __init__(self, cluster, scale):
        super().__init__(cluster)
        self._scale = scale
        self.days = []
        self.prices = {}

    def write_days(self, first, count):
        rows = self._scale.rows_a_day
        with self.session() as session:
            for day in range(first, first + count):
                columns = dict(zip(FIELDS, values_of(day, rows), strict=True))
                table = pa.table({"device": np.repeat("press", rows), "time": times_of(day, rows), **columns})
                session.insert_table(table, prefix=DATABASE)
                self.days.append(day)
            session.execute("FLUSH")

    def wait_for_ordering(self, nodes):
        if self._scale.is_ordered:
            wait_for_tiles_before(nodes, self.days[-UNORDERED_DAYS] * DAY_MS)

    def execute(self, statement):
        with self.session() as session:
            session.execute(statement)

    def return_with_kills(self, absent):
        """The receiver and then both of its sources are killed while its replica is incomplete."""
        for node in self.cluster.nodes:
            fill_to_80_percent(node.directory)
        # A start gives the old segments of the log back. The disk must be at 80 % afterwards.
        log_bytes = sum(path.stat().st_size for path in (absent.directory / "raft").iterdir())
        with open(absent.directory / "more", "wb") as file:
            os.posix_fallocate(file.fileno(), 0, log_bytes)
        self.cluster.start_node(absent)
        wait_for(lambda: "snapshot_step_installed" in log_of(absent), "the first step", FIRST_STEP_TIMEOUT_S)
        assert 2 == self.interrupt_copy(lambda: is_complete(absent))

    def compare_all_replicas(self):
        """A weak read uses the node's own replica."""
        rows = self._scale.rows_a_day
        wait_for(lambda: self.is_level(self.cluster.nodes), "all replicas are level", CHANGE_TIMEOUT_S)
        for node in self.cluster.nodes:
            with self.session(node) as session:
                session.execute("SET CONSISTENCY LEVEL WEAK")
                for day in self.days:
                    during = f"time >= {day * DAY_MS} AND time < {(day + 1) * DAY_MS}"
                    table = session.query(f"SELECT {', '.join(FIELDS)} FROM {DEVICE} WHERE {during}").to_arrow()
                    times, *columns = table.columns
                    assert np.array_equal(times_of(day, rows), times.cast(pa.int64()))
                    assert np.array_equal(values_of(day, rows), [column.to_numpy() for column in columns])
                (counts,) = session.query(f"SELECT count(*) FROM {DEVICE}")
                assert {len(self.days) * rows} == set(tuple(counts)[-len(FIELDS) :])
                assert self.prices == dict(rows_so_far(session, f"SELECT price FROM {DATABASE}.*"))


def times_of(day, rows):
    return day * DAY_MS + np.arange(rows) * (DAY_MS // rows)


def values_of(day, rows):
    return incompressible_values(np.random.default_rng(day), (len(FIELDS), rows))


def is_complete(node):
    report = report_of(node)
    return report is not None and bool(report.groups) and not any(group.is_incomplete for group in report.groups)


@pytest.fixture
def plant(request, tmp_path, monkeypatch):
    scale = request.param
    if scale.is_ordered:
        SceneNodes(monkeypatch, tmp_path, partition_cells=len(FIELDS) * scale.rows_a_day)
    monkeypatch.setitem(MAKE_COMMANDS, "ext4", (scale.disk_size, MAKE_COMMANDS["ext4"][1]))
    cluster = LocalCluster.open(tmp_path / "cluster", node_count=3, settings=scale.settings)
    with running_on_small_disks(cluster):
        plant = LargePlant(cluster, scale)
        plant.execute(f"CREATE DATABASE {DATABASE}")
        plant.write_days(FIRST_DAY, DAYS)
        wait_for(lambda: plant.is_level(cluster.nodes), "all replicas are level")
        plant.wait_for_ordering(cluster.nodes)
        yield plant
    for image in tmp_path.glob("*.img"):
        image.unlink()


@pytest.mark.parametrize("plant", [FULL, ORDERED], ids=LAYOUTS, indirect=True)
def test_all_that_the_node_has_is_expired(plant):
    absent = plant.cluster.nodes[2]
    plant.cluster.kill(absent)
    plant.execute(f"SET TTL TO {DATABASE} {(DAYS + 8) * DAY_MS}ms")
    plant.days.clear()
    directory = plant.cluster.nodes[0].directory
    wait_for(lambda: not any(directory.glob("data/*/root.*/*.parquet")), "the old days expire", CHANGE_TIMEOUT_S)
    today = time.time_ns() // 1_000_000 // DAY_MS
    plant.write_days(today - DAYS, DAYS - 2)
    plant.wait_for_ordering(plant.cluster.nodes[:2])
    plant.return_with_kills(absent)
    plant.compare_all_replicas()


@pytest.mark.parametrize("plant", [FULL._replace(disk_size="2800M"), ORDERED], ids=LAYOUTS, indirect=True)
def test_a_price_for_each_day_has_changed_the_whole_history(plant):
    """Of the 605 MB that differ, 501 are one range until folds have split the files. A copy may use about 535."""
    absent = plant.cluster.nodes[2]
    plant.cluster.kill(absent)
    plant.prices = {day * DAY_MS + DAY_MS // 2: day + 0.5 for day in plant.days}
    plant.execute(f"INSERT INTO {DATABASE}.tariff(time, price) VALUES {', '.join(map(str, plant.prices.items()))}")
    plant.write_days(FIRST_DAY + DAYS, 3)
    plant.return_with_kills(absent)
    plant.compare_all_replicas()


@pytest.mark.parametrize("plant", [FULL, ORDERED], ids=LAYOUTS, indirect=True)
def test_a_node_rejoins_beside_its_old_files(plant, run_command):
    node = plant.cluster.nodes[2]
    plant.cluster.kill(node)
    old_files = data_files(node)
    plant.write_days(FIRST_DAY + DAYS, 1)
    for each in plant.cluster.nodes:
        fill_to_80_percent(each.directory)
    conf = str(node.directory / "conf")
    try:
        done = run_command("rejoin", "-c", conf)
        assert 0 == done.returncode, done
    finally:
        run_command("stop", "-c", conf)
    plant.cluster.start_node(node)
    plant.compare_all_replicas()
    assert old_files.keys() == {path.stat().st_ino for path in node.directory.glob("left-*/data/*/*/*.parquet")}

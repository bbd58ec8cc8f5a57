"""All running replicas are damaged, each on another day, or in another tile of one span.

The nodes have default settings, and disks at 80 %. Mounting the disks needs root.
"""

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import psutil
import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster
from tests.damage.faults import flip
from tests.process import small_disks
from tests.process.clusters import Writer, all_written, log_of, report_of
from tests.process.conftest import is_alive, wait_for
from tests.process.scenes import SceneNodes, files_before, wait_for_tiles_before
from tests.process.test_nearly_full_disks import CELLS_A_DAY, DATABASE, Plant, data_files, times_of
from tests.process.test_returns import OF_THE_NODE

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

DAYS = 3
"""A fourth flush would begin a merge of all days into one file."""
REPAIR_TIMEOUT_S = 90
AFTER_SPAN = times_of(32)[0]


@pytest.fixture(params=[False, True], ids=["days", "tiles"])
def is_ordered(request):
    return request.param


@pytest.fixture
def scene(is_ordered, tmp_path, monkeypatch):
    return SceneNodes(monkeypatch, tmp_path, CELLS_A_DAY if is_ordered else 0)


@pytest.fixture
def file_to_damage(is_ordered):
    return tile_of_span if is_ordered else file_of_day


@pytest.fixture
def plant(scene, is_ordered, tmp_path, monkeypatch):
    # A fifth of the disk must exceed the default reserve. The image is sparse.
    monkeypatch.setitem(small_disks.MAKE_COMMANDS, "ext4", ("12G", "mkfs.ext4 -q -m 0 -b 4096 -N 20000"))
    cluster = LocalCluster.open(tmp_path / "cluster", node_count=3)
    with small_disks.running_on_small_disks(cluster):
        plant = Plant(cluster)
        with plant.session() as session:
            session.execute(f"CREATE DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM=1")
            session.execute(f"CREATE TIMESERIES {DATABASE}.d00.old DOUBLE")
        for day in range(DAYS):
            plant.write_day()
            wait_for(lambda day=day: all(len(data_files(node)) > day for node in cluster.nodes), "the flushes")
        if is_ordered:
            with plant.session() as session:
                session.execute(f"INSERT INTO {DATABASE}.later(time, v) VALUES ({AFTER_SPAN}, 1)")
                session.execute("FLUSH")
            wait_for_tiles_before(cluster.nodes, AFTER_SPAN)
        for node in cluster.nodes:
            small_disks.fill_to_80_percent(node.directory)
        yield plant
    for image in tmp_path.glob("*.img"):
        image.unlink()


def file_of_day(node, day):
    files = files_before(node.directory, AFTER_SPAN)
    whole_day = (times_of(day)[0], times_of(day)[-1])
    (path,) = [path for path, file in files.items() if (file.min_time, file.max_time) == whole_day]
    return path


def tile_of_span(node, number):
    tiles = files_before(node.directory, AFTER_SPAN)
    whole_span = (True, times_of(0)[0], times_of(DAYS - 1)[-1])
    assert {whole_span} == {(file.is_tile, file.min_time, file.max_time) for file in tiles.values()}
    return sorted(tiles, key=lambda path: tiles[path].series)[number]


def wait_for_repairs(nodes):
    """The damaged files tell nothing, because the offers of their nodes keep them for some minutes."""
    wait_for(lambda: all("data_group_repaired" in log_of(node) for node in nodes), "the repairs", REPAIR_TIMEOUT_S)


def assert_backup_is_whole(plant, backup, run_command):
    """The backup replaces the database, and all replicas are compared again."""
    with plant.session() as session:
        session.execute(f"DROP DATABASE {DATABASE}")
    node = plant.cluster.nodes[0]
    restored = run_command("restore", str(backup), "--database", DATABASE, "--node", f"{node.ip}:{node.client_port}")
    assert 0 == restored.returncode, restored
    with writing(plant) as writer:
        plant.assert_all_replicas_are_whole(writer)


@contextmanager
def writing(plant):
    writer = Writer(plant.cluster, DATABASE, pause_s=0.1)
    try:
        wait_for(all_written([writer], 3), "writes go on")
        yield writer
    finally:
        writer.stop()


def test_three_nodes_that_start_with_damage_repair_each_other_and_their_rescue_loses_nothing(
    plant, scene, file_to_damage, run_command, tmp_path
):
    cluster = plant.cluster
    for node in cluster.nodes:
        cluster.kill(node)
    damaged = [file_to_damage(node, number) for number, node in enumerate(cluster.nodes)]
    for path in damaged:
        flip(path, 0.999)
    directories = [word for node in cluster.nodes for word in ("--from-dir", str(node.directory))]
    rescued = run_command("backup", str(tmp_path / "rescued"), *directories)
    assert 0 == rescued.returncode, rescued

    scene.hold_copies()
    for node in cluster.nodes:
        cluster.start_node(node)
    cluster.wait_until_ready()
    with writing(plant) as writer:
        scene.kill_either_side(cluster)
        wait_for_repairs(cluster.nodes)
        plant.assert_all_replicas_are_whole(writer)
    assert_backup_is_whole(plant, tmp_path / "rescued", run_command)


def test_two_damaged_survivors_are_backed_up_and_their_dead_member_is_replaced(
    plant, scene, file_to_damage, run_command, tmp_path
):
    cluster = plant.cluster
    first, second, dead = cluster.nodes
    dead_id = report_of(dead).node.identifier
    cluster.kill(dead)
    for name in OF_THE_NODE:
        shutil.move(dead.directory / name, tmp_path / name)
    damaged = [file_to_damage(first, 0), file_to_damage(second, 1)]
    scene.hold_copies()
    for path in damaged:
        flip(path, 0.1)
    with plant.session(first) as session:
        session.execute(f"DELETE TIMESERIES {DATABASE}.d00.old")
        session.execute("FLUSH")

    with writing(plant) as writer, ThreadPoolExecutor(1) as pool:
        backup = pool.submit(
            run_command, "backup", str(tmp_path / "saved"), "--node", f"{first.ip}:{first.client_port}"
        )
        scene.kill_either_side(cluster)
        saved = backup.result()
        assert 0 == saved.returncode, saved
        # The backup may have ended before both survivors were killed.
        wait_for(
            lambda: all(report and not report.blind for report in map(report_of, (first, second))),
            "both survivors know their cluster again",
        )
        try:
            replaced = run_command("replace", str(dead_id), "-c", str(dead.directory / "conf"))
            assert 0 == replaced.returncode, replaced
        finally:
            # The command leaves the node in the background.
            if (report := report_of(dead)) is not None:
                psutil.Process(report.pid).terminate()
                wait_for(lambda: not is_alive(report.pid), "the new node has stopped")
        cluster.start_node(dead)
        wait_for_repairs([first, second])
        plant.assert_all_replicas_are_whole(writer)
    assert_backup_is_whole(plant, tmp_path / "saved", run_command)

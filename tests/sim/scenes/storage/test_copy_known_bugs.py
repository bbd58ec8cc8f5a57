"""Mistakes that were reported of returning and damaged replicas of other databases. Each docstring names one."""

from unittest.mock import patch

import pytest

from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES, KEPT_ENTRIES, HistoryScene
from tests.sim.cluster.moving_scene import MINUTE_MS
from tests.sim.cluster.query_scene import COARSE_MS, FINE, FINE_MS, QueryScene
from tests.storage.timeseries.content_hash import expired_until
from tests.storage.timeseries.timeseries_model import read_all

pytestmark = pytest.mark.slow

WAYS_BACK = [
    pytest.param(KEPT_ENTRIES, id="by a copy"),
    pytest.param(1_000, id="by the log", marks=pytest.mark.long),
]
COMPARISON_MS = 20_000
"""In this time, the simulated replicas compute their checksums and compare them."""


@pytest.fixture
def copied_databases(monkeypatch):
    """The databases of all copies that were installed."""
    databases = set()
    begin_install = StoreJobs.begin_install

    def noted(jobs, received, staged):
        databases.update(database.path for database in received.databases)
        return begin_install(jobs, received, staged)

    monkeypatch.setattr(StoreJobs, "begin_install", noted)
    return databases


def connected_to(scene, node):
    """Within this context, the client of a backup calls only that node."""
    client = scene.clients[0]
    client.hang_up()
    return patch.object(client.around, "hosts", lambda: (node.host,))


def store_with(node, series):
    (store,) = [member.store for member in node.node.groups if member.store.schema.find(series)]
    return store


def stored_at(node, series):
    return dict(read_all(store_with(node, series), series))


def differences_in(scene):
    scene.run_ms(COMPARISON_MS)
    return [difference for node in scene.nodes for difference in node.node.report().differences]


@pytest.mark.long
@pytest.mark.parametrize("log_keep_entries", WAYS_BACK)
def test_points_that_expire_while_a_node_is_off_stay_away_and_keep_their_results(log_keep_entries, copied_databases):
    """scylladb 13308: repair brought expired data back to replicas that had dropped it."""
    # Each reading of the agreed time waits for the absent node, so SET TTL needs the default deadline.
    scene = QueryScene(3, log_keep_entries=log_keep_entries, write_deadline_ms=Settings().write_deadline_ms)
    scene.sql(FINE)
    scene.write("d", range(scene.start, scene.start + 4 * COARSE_MS, 5_000))
    scene.write("d", [scene.start + 25 * COARSE_MS])
    scene.sql("FLUSH")
    absent = scene.leader(scene.owner("root.raw"))
    scene.crash(absent)
    for number in range(12 * KEPT_ENTRIES):
        scene.write("d", [scene.start + 1 + 5_000 * number], 2)
    scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
    store = store_with(scene.leader(), "root.raw.d.s")
    scene.until(lambda: (expired_until(store, "root.raw") or 0) > scene.start + 4 * COARSE_MS, 2 * MINUTE_MS)
    assert {scene.start + 25 * COARSE_MS: 1} == scene.points("root.raw.d")
    scene.sql("FLUSH")

    absent.start()
    scene.settle()
    scene.sql("UNSET TTL TO root.raw")
    scene.write("d", [scene.start + 26 * COARSE_MS], 3)
    assert [] == differences_in(scene)
    assert (log_keep_entries == KEPT_ENTRIES) == ("root.raw" in copied_databases)
    for node in scene.nodes:
        assert {scene.start + 25 * COARSE_MS: 1, scene.start + 26 * COARSE_MS: 3} == stored_at(node, "root.raw.d.s")
        assert scene.sums("d", FINE_MS) == stored_at(node, "root.fine.d.s")
    assert [] == scene.problems()


@pytest.mark.long
@pytest.mark.parametrize("log_keep_entries", WAYS_BACK)
def test_a_node_that_has_missed_a_drop_and_a_restore_gets_only_the_points_of_the_backup(
    log_keep_entries, copied_databases, tmp_path
):
    """harper 1212: a table that was dropped and created again got its old records back from the nodes."""
    scene = HistoryScene(log_keep_entries=log_keep_entries).boot()
    calls = BackupCalls(scene)
    scene.write_days(3)
    calls.back_up(tmp_path)
    saved = {device: dict(points) for device, points in scene.points.items()}
    scene.write_days(1)
    scene.write(DEVICES[0], [0, DAY_MS + 1])
    scene.sql(f"DELETE FROM {DEVICES[1]}.v WHERE time < {2 * DAY_MS}")
    scene.sql("FLUSH")
    scene.settle()
    absent = scene.leader(scene.owner(DATABASE))
    scene.crash(absent)
    scene.sql(f"DROP DATABASE {DATABASE}")
    with connected_to(scene, scene.leader()):
        calls.restore(tmp_path, DATABASE, DATABASE)
    scene.points = saved
    scene.write_until_the_log_is_dropped()

    absent.start()
    scene.compare_all_replicas()
    assert (log_keep_entries == KEPT_ENTRIES) == (DATABASE in copied_databases)
    assert [] == differences_in(scene)
    scene.restart_all()
    scene.compare_all_replicas()


@pytest.mark.parametrize(
    "has_new_deletion",
    [
        pytest.param(False, id="known checksums"),
        pytest.param(True, id="after a deletion"),
    ],
)
def test_two_replicas_that_have_each_lost_the_content_of_another_file_repair_each_other(has_new_deletion):
    """clickhouse 31091: one of two replicas noticed that a file was empty, but did not fetch its part again."""
    scene = HistoryScene(nodes=2).boot()
    scene.write_days(6)
    scene.sql("FLUSH")
    assert [] == differences_in(scene)
    if has_new_deletion:
        scene.sql(f"DELETE FROM {DEVICES[1]}.v WHERE time < {scene.days * DAY_MS}")
        scene.points[DEVICES[1]].clear()
        scene.sql("FLUSH")
    emptied = {}
    for node, choose in zip(scene.nodes, (min, max), strict=True):
        (member,) = scene.replicas_at(node)
        file = choose(member.store.files.catalog.files, key=lambda file: file.min_time)
        emptied[node] = f"data/{member.group}/{file.directory_path}"
        node.disk.write_durably(emptied[node], b"")
        node.damaged.add(emptied[node])
        member.store.health.note_damage(file.directory_path, "a test")
    scene.until(lambda: all(node.disk.exists(f"damaged/{path}") for node, path in emptied.items()))
    scene.until(scene.is_undamaged)
    scene.settle()
    for node in scene.nodes:
        assert scene.points == {device: stored_at(node, f"{device}.v") for device in DEVICES}

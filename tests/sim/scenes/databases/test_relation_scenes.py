"""Tables without time and views through faults, changes of nodes, renames, backups and restores."""

from itertools import count
from random import Random
from unittest.mock import Mock

import pyarrow as pa
import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.restores import Restorer
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.copying.calls import state_of
from iotdb_cluster.client.calls.relation_calls import RelationCalls
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.requests import relations as requests
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.relations import RelationKind
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.relations import RelationWorld, small_pieces
from tests.sim.cluster.rename_scene import RenameScene, at_call, run_rename

MACHINES = pa.table({"id": [2, 1], "model": ["press", None]})
WITH_REPORT = {"machines": MACHINES, "report": "SELECT * FROM machines"}


class Shop(RenameScene):
    """The database `root.raw` has a few points, the table `machines` and the view `report`."""

    def __init__(self, nodes=1, **settings):
        super().__init__(nodes, **settings)
        self.calls = BackupCalls(self)
        self.relations = RelationCalls(self.calls.call, count(1).__next__)
        self.write("d", [self.start])
        self.relations.store_table("root.raw", "machines", MACHINES)
        self.relations.store_view("root.raw", "report", WITH_REPORT["report"])

    def content(self, database):
        listed = self.relations.list(database)
        return {one.name: one.query or self.relations.read_table(database, one.name)[1] for one in listed}


def noise(size_bytes, seed=0):
    return pa.table({"noise": [Random(seed).randbytes(size_bytes)]})


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_a_read_finds_one_whole_version_whatever_fails(seed):
    with small_pieces():
        world = RelationWorld(str(seed))
        result = world.run()
    assert result.fault is None, result.fault
    assert world.acknowledged > 0


def test_the_log_does_not_grow_with_each_replacement_and_a_new_node_gets_the_snapshot():
    scene = Shop(1, log_keep_mb=1)
    for seed in range(4):
        scene.relations.store_table("root.raw", "noise", noise(MIB + 1, seed), replace=True)
    scene.run_ms(1_000)
    first = scene.nodes[0]
    assert first.node.cluster.member.raft.log.bytes_behind(0) <= MIB
    scene.restart_all()
    scene.clients[0].hang_up()
    new = scene.add()
    scene.until(lambda: new.is_alive and new.node.cluster.state.relations.stored_bytes > 0)
    assert first.node.cluster.state.relations == new.node.cluster.state.relations
    assert {**WITH_REPORT, "noise": noise(MIB + 1, 3)} == scene.content("root.raw")


def test_a_large_table_reaches_the_disk_in_small_steps_and_its_snapshot_outside_the_turns():
    """A node sends no heartbeats while a turn waits for the disk, which may be busy with another sync."""
    scene = Shop(1, log_keep_mb=1)
    (node,) = scene.nodes
    sizes = {True: [], False: []}
    node.disk.on_sync = lambda path, size: sizes[node._in_turn].append(size)
    scene.relations.store_table("root.raw", "noise", noise(4 * MIB))
    scene.run_ms(1_000)
    assert max(sizes[True]) < 1.2 * MIB
    assert max(sizes[False]) < 1.6 * MIB < sum(sizes[False])


def test_the_memory_limit_refuses_a_table_but_not_a_smaller_replacement():
    scene = Shop(1, series_memory_limit_mb=1)
    scene.relations.store_table("root.raw", "noise", noise(400_000))
    with pytest.raises(RequestError, match="would exceed series_memory_limit_mb"):
        scene.relations.store_table("root.raw", "more", noise(400_000))
    scene.relations.store_table("root.raw", "noise", noise(300_000), replace=True)


def test_a_node_with_a_full_disk_refuses_a_table_but_drops_one():
    scene = Shop(1)
    scene.nodes[0].disk.capacity_bytes = scene.nodes[0].settings.disk_reserve_mb * MIB
    with pytest.raises(RequestError, match="make room"):
        scene.relations.store_table("root.raw", "noise", noise(10))
    scene.relations.drop("root.raw", "machines", RelationKind.TABLE)


@pytest.mark.parametrize(("new", "heir"), [("root.new", "root.new"), ("root.plant.hall", "root.plant")])
def test_they_follow_a_renamed_database_even_if_they_are_stored_meanwhile(new, heir):
    scene = Shop()
    scene.run("CREATE DATABASE root.plant")
    store = at_call("DROP", lambda: scene.relations.store_view("root.raw", "late", "SELECT 1"))
    output = scene.rename("root.raw", new, before_call=store)
    assert f"move the table raw.machines to {heir.removeprefix('root.')}.machines" in output
    assert ({**WITH_REPORT, "late": "SELECT 1"}, {}) == (scene.content(heir), scene.content("root.raw"))


def test_they_stay_when_a_device_is_renamed():
    scene = Shop()
    scene.rename("root.raw.d", "root.new.d")
    assert (WITH_REPORT, {}) == (scene.content("root.raw"), scene.content("root.new"))


@pytest.mark.parametrize(
    ("granted", "change"),
    [("root.raw.machines", "lose READ_DATA"), ("root.new.report", "gain READ_DATA on the view raw.report")],
)
def test_a_rename_changes_nobody_s_access_to_them(granted, change):
    scene = Shop()
    scene.run("CREATE USER anna 'a secret'", f"GRANT READ_DATA ON {granted} TO USER anna")
    assert f"user anna would {change}" in scene.refusal("root.raw", "root.new")


def test_a_rename_never_replaces_a_table():
    scene = Shop()
    scene.relations.store_table("root.new", "machines", noise(1))
    clash = "the table raw.machines cannot follow its database, because new.machines exists"
    assert clash in scene.refusal("root.raw", "root.new")

    scene.relations.drop("root.new", "machines", RelationKind.TABLE)
    store = at_call("DROP", lambda: scene.relations.store_table("root.new", "machines", noise(1)))
    status, output = run_rename(scene, "root.raw", "root.new", before_call=store)
    assert (1, True, WITH_REPORT) == (status, clash in output, scene.content("root.raw")), output
    scene.write("unsealed", [scene.start])
    scene.relations.drop("root.new", "machines", RelationKind.TABLE)
    scene.rename("root.raw", "root.new")
    assert WITH_REPORT == scene.content("root.new")


def test_a_restore_brings_them_with_their_database(tmp_path):
    scene = Shop()
    scene.write("machines", [scene.start])
    scene.relations.store_table("root.lists", "machines", MACHINES)
    assert not state_of(scene.calls).relations.of("root.raw").get("machines", RelationKind.TABLE).rows
    scene.calls.back_up(tmp_path)
    scene.run("DROP DATABASE root.lists")
    scene.calls.restore(tmp_path, "root.lists", "root.lists")
    scene.calls.restore(tmp_path, "root.raw", "root.copy")
    assert ({"machines": MACHINES}, WITH_REPORT) == (scene.content("root.lists"), scene.content("root.copy"))


def test_a_backup_has_them_if_their_database_is_renamed_meanwhile(tmp_path):
    scene = Shop()
    scene.relations.store_table("root.lists", "machines", MACHINES)
    source = RunningCluster(scene.calls, {})
    scene.rename("root.lists", "root.master")
    scene.calls.back_up(tmp_path, source)
    scene.calls.restore(tmp_path, "root.master", "root.restored")
    assert {"machines": MACHINES} == scene.content("root.restored")


def test_a_table_without_room_does_not_hold_up_the_points_of_a_restore(tmp_path, monkeypatch):
    scene = Shop()
    scene.relations.store_table("root.raw", "noise", noise(50_000))
    scene.calls.back_up(tmp_path)
    monkeypatch.setattr(requests, "ROOM_BYTES", 105_000)
    with open_archive(str(tmp_path), to_write=False) as archive:
        generation = archive.load(archive.chosen(None))
        restorer = Restorer(scene.calls, archive, generation, {"root.raw": "root.copy"}, Mock(), "once")
        assert 1 == restorer.restore("root.raw", with_ttl=True)
    (refusal,) = restorer.refusals
    assert "remove a table with DROP TABLE. Then get it from the backup with 'restore --merge" in refusal
    assert WITH_REPORT == scene.content("root.copy")

"""A backup has the files from before the ordering, so it shares none with its node. Then a series changes."""

import random
from time import time_ns
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup import saved_checksums, saved_files
from iotdb_cluster.apps.backup.archive import open_archive
from tests.apps.backup.conftest import Server
from tests.apps.backup.faults import flip_a_bit
from tests.apps.backup.published import DAY
from tests.apps.backup.test_tiles import DAYS, SETTINGS, order, saved_tiles
from tests.nodes.rig import CALM, new_nodes, one_node, running, wait_for, wait_until_settled
from tests.storage.timeseries.ordered import PUMPS

pytestmark = pytest.mark.slow

TIMES = [row * DAY // 4 for row in range(4 * DAYS)]


class Plant:
    """Each pump has one series. `points` is the model of the database."""

    def __init__(self, server, dest):
        self.server = server
        self.dest = dest
        self.pumps = PUMPS
        self.points = {}
        self.types = {}

    def write(self, pump, times, data_type="INT32", value=1):
        if pump not in self.types:
            self.server.sql(f"CREATE TIMESERIES root.a.{pump}.v {data_type}")
            self.types[pump] = data_type
        rows = {time: value + time // 1000 for time in times}
        self.server.sql(f"INSERT INTO root.a.{pump}(time, v) VALUES {', '.join(map(str, rows.items()))}")
        self.points.setdefault(pump, {}).update(rows)

    def load(self):
        for day in range(DAYS):
            for pump in self.pumps:
                self.write(pump, TIMES[4 * day : 4 * day + 4])
            self.server.sql("FLUSH")
        self.server.run("backup", self.dest)
        self.order()
        assert 0 == saved_tiles(self.server, self.dest)

    def order(self):
        order(self.server)

    def drop(self, pump):
        self.server.sql(f"DELETE TIMESERIES root.a.{pump}.v")
        del self.points[pump], self.types[pump]

    def delete(self, pump, first, last):
        self.server.sql(f"DELETE FROM root.a.{pump}.v WHERE time >= {first} AND time <= {last}")
        self.points[pump] = {time: value for time, value in self.points[pump].items() if not first <= time <= last}

    def widen(self, pump, data_type):
        self.server.sql(f"ALTER TIMESERIES root.a.{pump}.v SET DATA TYPE {data_type}")
        self.types[pump] = data_type

    def back_up(self):
        """Back up, and compare a restore with the model. Return the number of tiles in the generation."""
        tiles = saved_tiles(self.server, self.dest)
        self.server.run("restore", self.dest, "--as", "root.b")
        assert self.types == {row[0].split(".")[2]: row[3] for row in self.server.sql("SHOW TIMESERIES root.b.**")}
        for pump, points in self.points.items():
            assert points == dict(map(tuple, self.server.sql(f"SELECT v FROM root.b.{pump}")))
        self.server.sql("DROP DATABASE root.b")
        return tiles

    def saved_deletions(self):
        with open_archive(str(self.dest), to_write=False) as archive:
            parts = archive.load(archive.chosen(None)).databases["root.a"]
        return [part.content.deletions for part in parts]


class SpreadPlant(Plant):
    """Each node has one region, with as many pumps as a whole plant. Its backup restricts deletions to buckets."""

    def __init__(self, nodes, dest):
        self._servers = [Server(node.client_address, node) for node in nodes]
        super().__init__(self._servers[0], dest)
        self.server.sql(f"CREATE DATABASE root.a WITH DATA_REGION_GROUP_NUM={len(nodes)}")
        report = nodes[0].report()
        by_region = {}
        for pump in (f"pump{number}" for number in range(100)):
            by_region.setdefault(report.header_of(f"root.a.{pump}"), []).append(pump)
        assert len(nodes) == len(by_region)
        self.pumps = [pump for pumps in by_region.values() for pump in pumps[: len(PUMPS)]]

    def order(self):
        for server in self._servers:
            order(server)


@pytest.fixture
def plant(request, tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.server.node.process.store_settings", lambda settings: SETTINGS)
    # These tiny files are mostly footer, so their sizes say nothing about deleted points.
    monkeypatch.setattr("iotdb_cluster.apps.backup.reuse._LARGER_MAX", 100)
    if getattr(request, "param", "whole") == "spread":
        with running(new_nodes(tmp_path / "nodes", 2, replica_num=1, **CALM)) as nodes:
            wait_until_settled(nodes)
            yield SpreadPlant(nodes, tmp_path / "dest")
    else:
        with one_node(tmp_path / "node") as node:
            yield Plant(Server(node.client_address, node), tmp_path / "dest")


whole_and_spread = pytest.mark.parametrize(
    "plant", ["whole", pytest.param("spread", marks=pytest.mark.long)], indirect=True
)


@pytest.mark.long
@whole_and_spread
def test_a_series_is_widened_twice_and_deleted_and_no_tile_is_copied(plant, monkeypatch):
    plant.load()
    for data_type in ("INT64", "DOUBLE"):
        plant.widen("pump1", data_type)
        assert 0 == plant.back_up()
    plant.drop("pump1")
    plant.write("pump1", [9 * DAY], "FLOAT")
    assert 0 == plant.back_up()

    deletions = plant.saved_deletions()
    monkeypatch.delattr(saved_checksums.SavedChecksums, "computed")
    assert 0 == plant.back_up()
    assert deletions == plant.saved_deletions()


@whole_and_spread
def test_an_old_deletion_is_applied_only_if_it_has_run_again(plant):
    plant.write("pump1", [0])
    plant.server.sql("FLUSH")
    plant.drop("pump1")
    plant.load()
    plant.drop("pump2")
    # With a new type, each guess of the deletions needs a checksum of its own.
    plant.widen("pump3", "INT64")
    assert 0 == plant.back_up()
    plant.drop("pump1")
    assert 0 == plant.back_up()


def test_an_earlier_generation_still_has_a_deleted_series_and_its_restore_can_be_backed_up(plant):
    plant.load()
    plant.server.sql("DELETE TIMESERIES root.a.pump1.v")
    assert 0 == saved_tiles(plant.server, plant.dest)
    plant.server.sql("DROP DATABASE root.a")
    plant.server.run("restore", plant.dest, "--at", 1)
    plant.back_up()


def test_only_the_deleted_series_is_decoded(plant, monkeypatch):
    plant.load()
    plant.drop("pump1")
    selections = []

    class Noting(saved_checksums.VisibleFiles):
        def checksum(self, files, selection=None):
            selections.append(selection.devices)
            return super().checksum(files, selection)

    monkeypatch.setattr(saved_checksums, "VisibleFiles", Noting)
    monkeypatch.setattr(saved_files, "check_content", check_content := Mock())
    monkeypatch.setattr("iotdb_cluster.apps.backup.checking.CheckPlan.due_files", lambda *arguments: [])
    assert 0 == saved_tiles(plant.server, plant.dest)
    assert {frozenset({"root.a.pump1"})} == set(selections)
    assert [] == [call for call in check_content.call_args_list if call.args[2].min_time < (DAYS - 1) * DAY]


@pytest.mark.parametrize("cause", ["overwrite", "decay"])
@whole_and_spread
def test_a_deleted_series_hides_no_other_difference(plant, cause):
    plant.load()
    plant.drop("pump1")
    if cause == "overwrite":
        plant.write("pump2", [DAY], value=7)
    else:
        for file in plant.dest.glob("files/*/*"):
            flip_a_bit(file)
    assert plant.back_up()


def test_a_span_in_which_an_expiry_advances_is_copied_instead_of_being_read_every_night(plant, monkeypatch):
    plant.load()
    plant.server.sql(f"SET TTL TO root.a.pump1 {time_ns() // 10**6 - DAY - DAY // 8}ms")
    wait_for(lambda: len(plant.server.sql("SELECT v FROM root.a.pump1")) < len(TIMES), "the first day has expired")
    monkeypatch.delattr(saved_checksums.SavedChecksums, "computed")
    wait_for(lambda: saved_tiles(plant.server, plant.dest), "the backup has the tiles")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(6))
@whole_and_spread
def test_each_restore_equals_the_model_after_random_changes(plant, seed):
    draw = random.Random(seed)
    plant.load()
    for _ in range(16):
        pump = draw.choice(plant.pumps)
        step = draw.choice(["drop", "delete", "delete", "widen", "write"])
        if step == "write" or pump not in plant.types:
            time = draw.choice([draw.choice(TIMES), 8 * DAY, 9 * DAY, 10 * DAY])
            plant.write(pump, [time], draw.choice(["INT32", "DOUBLE"]), draw.randrange(3))
        elif step == "drop":
            plant.drop(pump)
        elif step == "delete":
            plant.delete(pump, *sorted(draw.sample(TIMES, 2)))
        elif plant.types[pump] != "DOUBLE":
            plant.widen(pump, "INT64" if plant.types[pump] == "INT32" else "DOUBLE")
        if draw.random() < 0.6:
            plant.back_up()

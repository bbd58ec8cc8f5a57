"""The commands that carry points, on tiles of each shape, with late points, deletions and changed types above them."""

import shlex
import shutil
from itertools import product
from random import Random
from unittest.mock import patch

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.ordering import planning
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from tests.apps.backup.conftest import Server, command
from tests.apps.backup.published import DAY
from tests.apps.pipe.rig import SOURCE, TARGET, pipe_line
from tests.damage.faults import flip
from tests.nodes.rig import one_node, running, wait_for
from tests.process.scenes import files_before
from tests.project.followers import points_below
from tests.storage.timeseries.conftest import run
from tests.storage.timeseries.ordered import begin_ordering

pytestmark = pytest.mark.long

DAYS = 8
LAST_DAY = 32
SETTINGS = StoreSettings(
    partition_cells=256,
    ordering_partitions=4,
    kind_cells=1,
    tile_cells=96,
    tile_group_rows=8,
    band_columns=3,
    band_points=8,
    page_files=8,
)
DEVICES = {
    **{f"line{number}.pump": (["bar", "rpm"], 4) for number in range(4)},
    **{f"line{number}.valve": (["note", "open"], 3) for number in range(4)},
    "line1.wide": ([f"w{number}" for number in range(9)], 4),
    "line2.plc": ([f"t{number}" for number in range(6)], 18),
    "shaker": (["g"], 48),
}
"""The measurements of each device, and its rows a day. A row of `plc` has only one value."""
TYPES = {"rpm": "INT32", "w4": "INT32", "note": "TEXT", "open": "BOOLEAN"}
VALUES = {"INT32": int, "TEXT": "state {}".format, "BOOLEAN": lambda number: number % 2 == 0, "DOUBLE": float}


class Plant(Server):
    """`points` has the value of each series and time."""

    def __init__(self, node, seed):
        super().__init__(node.client_address, node)
        self.points = {}
        self.random = Random(seed)
        self._types = {
            f"{device}.{name}": TYPES.get(name, "DOUBLE") for device, (names, _) in DEVICES.items() for name in names
        }
        self.sql(*(f"CREATE TIMESERIES {SOURCE}.{series} {kind}" for series, kind in self._types.items()))

    def write(self, keys):
        rows = []
        for series, time in keys:
            device, _, name = series.rpartition(".")
            self.points[series, time] = VALUES[self._types[series]](self.random.randrange(1_000))
            rows.append((f"{SOURCE}.{device}", time, [name], [self.points[series, time]]))
        with self.session() as session:
            session.insert_rows(rows)
            session.execute("FLUSH")

    def write_day(self, day):
        self.write(
            (f"{device}.{name}", day * DAY + row * DAY // rows)
            for device, (names, rows) in DEVICES.items()
            for row in range(rows)
            for name in ([self.random.choice(names)] if device.endswith("plc") else names)
        )

    def write_late_points(self):
        self.write((series, time + self.random.randrange(2)) for series, time in self.random.sample([*self.points], 8))

    def change(self):
        self.write_late_points()
        for series, first in self.random.sample([*self.points], 4):
            self.sql(f"DELETE FROM {SOURCE}.{series} WHERE time >= {first} AND time < {first + 2 * DAY}")
            self._forget(series, range(first, first + 2 * DAY))
        self.write_late_points()

    def change_types(self):
        self.sql(
            f"ALTER TIMESERIES {SOURCE}.line1.wide.w4 SET DATA TYPE DOUBLE",
            f"DELETE TIMESERIES {SOURCE}.line2.plc.t3",
            f"CREATE TIMESERIES {SOURCE}.line2.plc.t3 TEXT",
        )
        self._forget("line2.plc.t3", range((LAST_DAY + 1) * DAY))
        self._types |= {"line1.wide.w4": "DOUBLE", "line2.plc.t3": "TEXT"}
        self.write(product(["line1.wide.w4", "line2.plc.t3"], [DAY]))

    def _forget(self, series, times):
        self.points = {key: value for key, value in self.points.items() if key[0] != series or key[1] not in times}

    @patch.object(planning, "_SWEPT_LATE_SHARE", 0)
    def order(self):
        """Even single late points go into their tiles."""
        (member,) = self.node._process._node.groups

        def try_to_order():
            member.store.jobs.begin_sweep()
            if not member.flushing.is_busy and (job := begin_ordering(member.store, SOURCE)) is not None:
                run(job)
                run(member.store.ordering.begin_switch())
            member.flushing.look_for_work()
            return all(file.is_tile for file in member.store.files.data_files() if file.min_time < DAYS * DAY)

        async def in_turn():
            return await member.context.runtime.run_in_turn(try_to_order)

        wait_for(lambda: drive(in_turn(), MonotonicClock()), "all days but the last are ordered")

    def stages(self):
        """Yields with only tiles, with changes above them, and with tiles that have taken these in."""
        yield 0
        self.change()
        self.change_types()
        yield 1
        self.order()
        yield 2

    def tiles(self):
        """For a stopped node."""
        return {path: file for path, file in files_before(self.node.directory, DAYS * DAY).items() if file.is_tile}


def points_at(server, database=SOURCE):
    with server.session() as session:
        return points_below(session, database)


def points_in(table, time_column, device_column=None):
    times = table[time_column].cast(pa.int64()).to_pylist()
    points = {}
    for time, row in zip(times, table.drop_columns(time_column).to_pylist(), strict=True):
        prefix = f"{row.pop(device_column)}." if device_column else ""
        cells = {(prefix + name).removeprefix(f"{SOURCE}."): value for name, value in row.items()}
        points |= {(series, time): value for series, value in cells.items() if value is not None}
    return points


@pytest.fixture(params=range(2))
def plant(request, tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.server.node.process.store_settings", lambda settings: SETTINGS)
    monkeypatch.setattr("iotdb_cluster.cluster.datagroup.flushing.compaction_timing.FOLD_DELAY_MS", 0)
    with one_node(tmp_path / "node") as node:
        plant = Plant(node, seed=request.param)
        for day in [*range(DAYS), LAST_DAY]:
            plant.write_day(day)
        plant.order()
        yield plant


@pytest.fixture
def other(tmp_path):
    with one_node(tmp_path / "other", enable_auto_create_schema=True) as node:
        yield Server(node.client_address, node)


def test_the_plant_has_bands_slices_and_tiles_of_several_devices(plant):
    plant.node.stop()
    ranges = [file.series for file in plant.tiles().values() if file.max_time < 4 * DAY]
    for device in ("line1.wide", "line2.plc"):
        assert len({series for series in ranges if series.first_device == f"{SOURCE}.{device}"}) > 1
    assert len(set(ranges)) < len(ranges)
    assert any(series.first_device != series.last_device for series in ranges)


def test_export_and_publish_have_every_point(plant, tmp_path):
    for stage in plant.stages():
        by_time, by_device = tmp_path / f"times{stage}.parquet", tmp_path / f"devices{stage}.parquet"
        plant.run("export", SOURCE, by_time)
        assert plant.points == points_in(pq.read_table(by_time), "Time")
        plant.run("export", f"SELECT * FROM {SOURCE}.** ALIGN BY DEVICE", by_device, "--dialect", "current")
        assert plant.points == points_in(pq.read_table(by_device), "Time", "Device")
        plant.run("publish", tmp_path / "copy")
        published = pq.read_table(tmp_path / "copy" / SOURCE).drop_columns("date")
        assert plant.points == points_in(published, "time", "device")
        assert len(published) == len(published.group_by(["device", "time"]).aggregate([]))


def test_a_pipe_carries_tiles_and_their_changes(plant, other):
    for step in (plant.write_late_points, plant.change, plant.order):
        step()
        for flags in ("--once --deletes", "--verify --deletes"):
            done = command(*shlex.split(pipe_line(plant.address, other.address, flags))[1:])
            assert 0 == done.status, done
        assert plant.points == points_at(other, TARGET)


def test_each_generation_of_a_backup_restores_every_point(plant, other, tmp_path):
    for stage in plant.stages():
        plant.run("backup", tmp_path / "saved", "--keep", 1)
        assert 0 == command("backup", tmp_path / "saved", "--verify").status
        other.run("restore", tmp_path / "saved", "--database", SOURCE, "--as", f"root.r{stage}")
        assert plant.points == points_at(other, f"root.r{stage}")


def test_a_merge_of_tiles_into_tiles_adds_only_the_missing_points(plant, tmp_path):
    plant.run("backup", tmp_path / "saved")
    saved = dict(plant.points)
    plant.change()
    plant.order()
    plant.run("restore", tmp_path / "saved", "--merge")
    assert saved | plant.points == points_at(plant)
    plant.run("restore", tmp_path / "saved", "--merge", "--overwrite")
    assert plant.points | saved == points_at(plant)


def test_a_tile_that_is_set_aside_costs_only_its_points_and_a_merge_brings_them_back(plant, tmp_path):
    plant.run("backup", tmp_path / "saved")
    plant.node.stop()
    assert 0 == command("check", plant.node.directory).status
    path, tile = plant.random.choice(list(plant.tiles().items()))
    flip(path, 0.1)
    assert f"set aside: {tile.directory_path}" in command("check", plant.node.directory, "--set-aside").out
    with running([plant.node]):
        lost = plant.points.items() ^ points_at(plant).items()
        assert lost
        for (series, time), _ in lost:
            device, _, name = f"{SOURCE}.{series}".rpartition(".")
            assert (True, True) == (tile.series.meets([device], [name]), tile.min_time <= time <= tile.max_time)
        plant.run("restore", tmp_path / "saved", "--merge")
        plant.order()
        assert plant.points == points_at(plant)


def test_the_loss_of_a_tile_names_its_series(plant):
    plant.node.stop()
    flip(next(path for path, tile in plant.tiles().items() if tile.series.first_measurement == "w3"), 0.1)
    done = command("check", plant.node.directory, "--set-aside")
    assert "only of the device root.plant.line1.wide and measurements from w3 to w5. " in done.out


@pytest.mark.parametrize("damaged", ["manifest", "files-*", "schema-*"])
def test_the_rescue_keeps_every_point_without_a_part_of_the_catalog(plant, other, tmp_path, damaged):
    """Nothing is deleted but a series, because deleted points may return."""
    plant.write_late_points()
    plant.order()
    plant.change_types()
    plant.write_late_points()
    plant.node.stop()
    for path in plant.node.directory.glob(f"data/*/{damaged}"):
        flip(path, 0.5)
    done = command("backup", tmp_path / "rescued", "--from-dir", plant.node.directory)
    assert "damaged: " in done.err, done
    other.run("restore", tmp_path / "rescued")
    assert plant.points == points_at(other), done


def test_the_rescue_joins_two_directories_that_each_have_every_other_tile(plant, other, tmp_path):
    plant.change()
    plant.node.stop()
    directories = [shutil.copytree(plant.node.directory, tmp_path / name) for name in ("left", "right")]
    for number, path in enumerate(plant.tiles()):
        flip(directories[number % 2] / path.relative_to(plant.node.directory), 0.1)
    done = command("backup", tmp_path / "rescued", "--from-dir", directories[0], "--from-dir", directories[1])
    assert 0 == done.status, done.out
    other.run("restore", tmp_path / "rescued")
    assert plant.points == points_at(other)

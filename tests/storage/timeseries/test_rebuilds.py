"""A decayed file is written again from another replica's files, whatever their layout."""

from dataclasses import replace

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.rebuild_inputs import rebuild_from
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.columns.widening import NONE_WIDENED
from iotdb_cluster.errors import JobFailed
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.storage.timeseries.ordering import tile_rows
from iotdb_cluster.storage.timeseries.ordering.rebuild import TwinDiffers, may_share_points, rebuilt
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.ordered import (
    SETTINGS,
    all_points,
    all_times,
    controller,
    order,
    own_time,
    pumps,
    tiles_of,
)
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create, tablet

ROOM_BYTES = 1 << 20
PLANTS = {"devices": pumps, "bands": lambda: controller(all_times), "sparse": lambda: controller(own_time)}


def offer_of(bench):
    with bench.store_snapshot() as snapshot:
        offer = RemoteHistory.of_manifest(snapshot.manifest, DIRECTORY)
        return replace(offer, unknown=bench.store.history.unknown_ranges(snapshot.manifest))


def lose(bench, file):
    bench.disk.remove(f"{DIRECTORY}/{file.directory_path}")
    bench.reopen()


def inputs_for(file, own, helper_offer):
    checksum = own.store.history.checksums_of(file.database, NONE_WIDENED).stored_in(file)
    return drive(rebuild_from(helper_offer, offer_of(own), file, checksum), MonotonicClock())


def rebuild(file, own, helper):
    task = inputs_for(file, own, offer_of(helper))
    for each in task.inputs:
        own.disk.write_durably(f"new/{each.directory_path}", helper.disk.read(f"{DIRECTORY}/{each.directory_path}"))
    with own.store_snapshot() as snapshot:
        manifest, written = rebuilt(own.store.history.place_at("new", NEWEST_FORMAT), 7, snapshot.manifest, task)
    own.store.jobs.install(manifest, {each.directory_path: f"new/{each.directory_path}" for each in written})
    own.reopen()


def change_history(bench):
    """One series is deleted in part and written again, one gets another type, and a new one is widened."""
    first, second, *_ = sorted(all_points(bench))
    device, _, name = first.rpartition(".")
    bench.write(DeletePlan(9, first, 3), tablet(device, {name: (DataType.INT64, [-1, -2])}, [4, 12]))
    bench.write(create(f"{first}x", DataType.INT32), tablet(device, {f"{name}x": (DataType.INT32, [7])}, [6]))
    bench.flush()
    device, _, name = second.rpartition(".")
    bench.write(DeleteTimeseriesPlan(second), create(second, DataType.DOUBLE))
    bench.write(tablet(device, {name: (DataType.DOUBLE, [0.5])}, [5]))
    bench.write(WidenPlan(f"{first}x", DataType.INT64, WidenStep.FINISH, ""))
    bench.flush()


@pytest.mark.slow
@pytest.mark.parametrize("ordered", ["own", "helper", "both"])
@pytest.mark.parametrize("plant", PLANTS)
def test_each_file_is_rebuilt_with_the_same_points(plant, ordered):
    own, helper = PLANTS[plant](), PLANTS[plant]()
    for bench in {"own": [own], "helper": [helper], "both": [own, helper]}[ordered]:
        assert order(bench)
    change_history(own)
    change_history(helper)
    expected = all_points(own)
    for file in [file for file in own.store.files.data_files() if file.min_time < 16]:
        lose(own, file)
        rebuild(file, own, helper)
        assert (None, expected) == (own.store.health.damage, all_points(own))
    order(own, swept_version=10**6)
    assert (expected, False) == (all_points(own), bool(own.store.health.failed_jobs))


@pytest.fixture
def ordered_pair():
    own, helper = pumps(), pumps()
    order(own)
    order(helper)
    return own, helper


def test_a_tile_needs_only_the_tile_of_its_series_and_not_if_that_is_damaged_or_given_up(ordered_pair):
    own, helper = ordered_pair
    first, second, *_ = tiles_of(own)
    lose(helper, tiles_of(helper)[1])
    assert [first.series] == [file.series for file in inputs_for(first, own, offer_of(helper)).inputs]
    assert inputs_for(second, own, offer_of(helper)) is None
    set_aside(helper.disk, DIRECTORY)
    helper.reopen()
    assert inputs_for(second, own, offer_of(helper)) is None


def test_an_outvoted_helper_serves_no_tile_of_those_times(ordered_pair):
    own, helper = ordered_pair
    tile = tiles_of(own)[0]
    outvoted = UnknownRange("root.sg", tile.max_time, tile.max_time, UnknownCause.OUTVOTED)
    assert inputs_for(tile, own, replace(offer_of(helper), unknown=(outvoted,))) is None


def lines(*, extra_entry=False, value=1):
    """Three kinds of device alternate, so the ranges of their tiles overlap. A further entry changes the footers."""
    bench = Bench(MemoryDisk(), replace(SETTINGS, partition_cells=48, tile_cells=1_000, kind_cells=1))
    kinds = {"pump": ["bar", "rpm"], "mixer": ["amp", "load"], "valve": ["gap", "open"]}
    devices = {f"root.sg.line{number}.{kind}": names for number in (1, 2) for kind, names in kinds.items()}
    for device, names in devices.items():
        bench.device(device, **dict.fromkeys(names, DataType.INT64))
    if extra_entry:
        bench.device("root.sg.unused", v=DataType.INT64)
    for first in range(0, 20, 4):
        for device, names in devices.items():
            columns = dict.fromkeys(names, (DataType.INT64, [value] * 4))
            bench.write(tablet(device, columns, list(range(first, first + 4))))
        bench.flush()
    order(bench)
    assert may_share_points(*tiles_of(bench)[:2])
    return bench


def lose_different_tiles(own, helper):
    """Returns the lost tile of `own`."""
    tile = tiles_of(own)[0]
    assert tile.digest != tiles_of(helper)[0].digest
    lose(own, tile)
    lose(helper, tiles_of(helper)[1])
    return tile


def test_a_twin_serves_although_a_damaged_tile_of_another_kind_overlaps_its_range():
    own, helper = lines(), lines(extra_entry=True)
    own.store.history.cache.save(ROOM_BYTES)
    change_history(own)
    change_history(helper)
    expected = all_points(own)
    tile = lose_different_tiles(own, helper)
    rebuild(tile, own, helper)
    assert expected == all_points(own)


def test_a_tile_with_the_same_bounds_and_other_points_is_no_twin():
    own, helper = lines(), lines(value=2)
    own.store.history.cache.save(ROOM_BYTES)
    with pytest.raises(TwinDiffers):
        rebuild(lose_different_tiles(own, helper), own, helper)


def test_nothing_proves_a_twin_without_a_saved_checksum():
    own, helper = lines(), lines(extra_entry=True)
    assert inputs_for(lose_different_tiles(own, helper), own, offer_of(helper)) is None


def test_a_twin_does_not_serve_without_the_late_points_that_may_overwrite_it():
    own, helper = lines(), lines()
    helper.write(tablet("root.sg.line1.mixer", {"amp": (DataType.INT64, [7])}, [3]))
    helper.flush()
    lose(helper, max(helper.store.files.data_files(), key=lambda file: file.version))
    assert inputs_for(min(tiles_of(own), key=lambda file: file.series), own, offer_of(helper)) is None


def test_a_rebuild_that_loses_a_row_fails_its_proof(ordered_pair, monkeypatch):
    own, helper = ordered_pair
    monkeypatch.setattr(tile_rows, "regrouped", lambda pieces, *_: (rows.slice(1, len(rows)) for rows in pieces))
    with pytest.raises(JobFailed, match="points instead of"):
        rebuild(tiles_of(own)[0], own, helper)

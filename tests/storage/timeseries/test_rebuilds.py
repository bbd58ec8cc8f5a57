"""A decayed file is written again from another replica's files, whatever their layout."""

from dataclasses import replace

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.rebuild_inputs import rebuild_from
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import JobFailed
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.storage.timeseries.ordering import rebuild as rebuild_job
from iotdb_cluster.storage.timeseries.ordering.rebuild import rebuilt
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.ordered import all_points, all_times, controller, order, own_time, pumps, tiles_of
from tests.storage.timeseries.timeseries_model import create, tablet

PLANTS = {"devices": pumps, "bands": lambda: controller(all_times), "sparse": lambda: controller(own_time)}


def offer_of(bench):
    with bench.store_snapshot() as snapshot:
        offer = RemoteHistory.of_manifest(snapshot.manifest, DIRECTORY)
        return replace(offer, unknown=bench.store.history.unknown_ranges(snapshot.manifest))


def lose(bench, file):
    bench.disk.remove(f"{DIRECTORY}/{file.directory_path}")
    bench.reopen()


def inputs_for(file, own, helper_offer):
    return drive(rebuild_from(helper_offer, offer_of(own), file), MonotonicClock())


def rebuild(file, own, helper):
    task = inputs_for(file, own, offer_of(helper))
    for each in task.inputs:
        own.disk.write_durably(f"new/{each.directory_path}", helper.disk.read(f"{DIRECTORY}/{each.directory_path}"))
    with own.store_snapshot() as snapshot:
        manifest, written = rebuilt(own.store.history.place_at("new", NEWEST_FORMAT), 7, snapshot.manifest, task)
    own.store.install(manifest, {each.directory_path: f"new/{each.directory_path}" for each in written})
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
    for file in [file for file in own.store.data_files() if file.min_time < 16]:
        lose(own, file)
        rebuild(file, own, helper)
        assert (None, expected) == (own.store.damage, all_points(own))
    order(own, swept_version=10**6)
    assert (expected, False) == (all_points(own), bool(own.store.failed_jobs))


@pytest.fixture
def twins():
    own, helper = pumps(), pumps()
    order(own)
    order(helper)
    return own, helper


def test_a_tile_needs_only_the_tile_of_its_series_and_not_if_that_is_damaged_or_given_up(twins):
    own, helper = twins
    first, second, *_ = tiles_of(own)
    lose(helper, tiles_of(helper)[1])
    assert [first.series] == [file.series for file in inputs_for(first, own, offer_of(helper)).inputs]
    assert inputs_for(second, own, offer_of(helper)) is None
    set_aside(helper.disk, DIRECTORY)
    helper.reopen()
    assert inputs_for(second, own, offer_of(helper)) is None


def test_an_outvoted_helper_serves_no_tile_of_those_times(twins):
    own, helper = twins
    tile = tiles_of(own)[0]
    outvoted = UnknownRange("root.sg", tile.max_time, tile.max_time, UnknownCause.OUTVOTED)
    assert inputs_for(tile, own, replace(offer_of(helper), unknown=(outvoted,))) is None


def test_a_rebuild_that_loses_a_row_fails_its_proof(twins, monkeypatch):
    own, helper = twins
    monkeypatch.setattr(rebuild_job, "regrouped", lambda pieces, size: (rows.slice(1, len(rows)) for rows in pieces))
    with pytest.raises(JobFailed, match="points instead of"):
        rebuild(tiles_of(own)[0], own, helper)

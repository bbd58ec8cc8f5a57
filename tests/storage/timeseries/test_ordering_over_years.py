"""What stays in a store for years, such as damage or the tiles of many imports, does not hold up the rest of it."""

from dataclasses import replace

from iotdb_cluster.storage.timeseries.jobs.partition_work import PartitionWork
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import settle, write_rows
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.ordered import PUMPS, SETTINGS, all_points, order, pumps, tiles_of
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet


def order_late_points(bench, names, times):
    for pump in PUMPS:
        bench.write(tablet(f"root.sg.{pump}", dict.fromkeys(names, (DataType.INT64, times)), times))
    bench.flush()
    expected = all_points(bench)
    bench.store.jobs.begin_sweep()
    assert order(bench)
    assert expected == all_points(bench)


def add_measurement(bench, name, times):
    for pump in PUMPS:
        bench.device(f"root.sg.{pump}", **{name: DataType.INT64})
    order_late_points(bench, [name], times)


def test_the_small_tiles_of_many_imports_are_merged():
    bench = pumps(tile_cells=1_000)
    order(bench)
    first_tiles = set(tiles_of(bench))
    for number in range(16):
        add_measurement(bench, f"computed{number}", [3, 4])
    assert first_tiles < set(tiles_of(bench))
    assert len(tiles_of(bench)) - len(first_tiles) <= 4


def test_an_imported_measurement_does_not_cut_narrow_devices_into_bands():
    bench = pumps(tile_cells=1_000, band_points=1)
    order(bench)
    add_measurement(bench, "computed", list(range(16)))
    order_late_points(bench, ["computed", "v"], [3])
    assert 2 == len(tiles_of(bench))


def test_damage_beside_a_file_that_crosses_a_span_does_not_hold_up_earlier_spans(monkeypatch):
    """Compaction leaves the crossing file alone, as it does with one from before format 10."""
    monkeypatch.setattr(PartitionWork, "_tolerated_borders", lambda work, flush: 1)
    bench = Bench(MemoryDisk(), replace(SETTINGS, ordering_partitions=5))
    for pump in ["early", *PUMPS]:
        bench.device(f"root.sg.{pump}", v=DataType.INT64)
    write_rows(bench, "early", [31, 32])
    bench.flush()
    for first in range(0, 52, 4):
        for pump in PUMPS:
            write_rows(bench, pump, range(first, first + 4))
        bench.flush()
    settle(bench)
    (damaged,) = [file for file in bench.store.files.data_files() if file.min_time == 32]
    bench.store.health.note_damage(damaged.directory_path, "a bad sector")
    order(bench)
    assert {(0, 15)} == {(file.min_time, file.max_time) for file in tiles_of(bench)}


def test_a_damaged_file_does_not_keep_the_deleted_points_of_earlier_times():
    bench = pumps()
    *_, latest = bench.store.files.data_files()
    bench.store.health.note_damage(latest.directory_path, "a bad sector")
    bench.write(DeletePlan(3, "root.sg.pump0.v"), DeletePlan(3, "root.sg.pump1.v"))
    bench.flush()
    settle(bench)
    assert 8 == next(bench.store.files.data_files()).rows

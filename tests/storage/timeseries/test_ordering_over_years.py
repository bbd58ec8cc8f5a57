"""What stays in a store for years, such as damage or the tiles of many imports, does not hold up the rest of it."""

from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.ordered import PUMPS, all_points, order, pumps, tiles_of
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

"""The tiles of slow series have short row groups, so that one time of all devices stays cheap to read."""

import pytest

from iotdb_cluster.storage.timeseries.ordering.layout import DeviceLoad, groups_per_device, tile_shapes
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import write_rows
from tests.storage.timeseries.ordered import PUMPS, all_points, order, tiles_of

DAY = 86_400_000
FIELDS = tuple((f"s{number}", DataType.DOUBLE) for number in range(10))


@pytest.mark.parametrize(
    ("devices", "step_s", "days", "group_rows", "tiles"),
    [
        pytest.param(500, 60, 32, 11_520, 27, id="slow"),
        pytest.param(2_000, 60, 32, 9_216, 111, id="slow and large"),
        pytest.param(2_000, 60, 10, 32_768, 11, id="slow, large and short"),
        pytest.param(50, 60, 32, 32_768, 1, id="slow and small"),
        pytest.param(500, 1, 2, 32_768, 34, id="fast"),
        pytest.param(20_000, 3_600, 32, 32_768, 6, id="few rows"),
    ],
)
def test_only_many_slow_series_get_shorter_row_groups_and_smaller_tiles(devices, step_s, days, group_rows, tiles):
    settings = StoreSettings()
    cells = len(FIELDS) * days * 86_400 // step_s
    loads = [DeviceLoad(f"d{number:05}", cells, cells) for number in range(devices)]
    count = groups_per_device(devices * cells, days * DAY, settings)
    shapes = list(tile_shapes(FIELDS, loads, devices * cells, settings, count))
    assert [group_rows] * tiles == [shape.group_rows for shape in shapes]
    assert loads == [load for shape in shapes for load in shape.loads]


def test_ordering_cuts_the_month_of_each_device_and_late_points_keep_that(bench_over):
    bench = bench_over(partition_cells=16, tile_cells=192, least_group_rows=2, tile_group_rows=32)
    for pump in PUMPS:
        bench.device(f"root.sg.{pump}", v=DataType.INT64)
    for day in range(0, 36, 4):
        for pump in PUMPS:
            write_rows(bench, pump, range(day * DAY, (day + 4) * DAY, DAY))
        bench.flush()
    points = all_points(bench)
    assert 1 == order(bench, ended_before=33 * DAY)
    assert points == all_points(bench)
    assert [(8,) * 8] * 2 == [index.row_groups for index in bench.indexes if len(index.devices) == 2]

    before = tiles_of(bench)
    write_rows(bench, PUMPS[0], range(0, 32 * DAY, 8 * DAY))
    bench.flush()
    bench.store.jobs.begin_sweep()
    assert 1 == order(bench, ended_before=33 * DAY)
    assert before != tiles_of(bench)
    assert 8 == max(max(index.row_groups) for index in bench.indexes if len(index.devices) == 2)

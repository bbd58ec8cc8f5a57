"""A merge leaves out the files of wide devices that it would only copy."""

from contextlib import suppress

import pytest

from iotdb_cluster.columns.sparse import COLUMNS_MAX
from iotdb_cluster.errors import PathExists
from iotdb_cluster.types.plans import CreateSeriesPlan
from iotdb_cluster.types.schema import DataType, Measurement
from tests.storage.timeseries.timeseries_model import read_all, tablet

WIDE = COLUMNS_MAX + 1


@pytest.fixture
def plant(bench_over):
    bench = bench_over(compact_at_tiers=2)
    bench.device("root.sg.other", v=DataType.DOUBLE)
    return bench


def write(bench, device, prefix, count, time=0, value=0.5):
    path, names = f"root.sg.{device}", [f"{prefix}{number}" for number in range(count)]
    with suppress(PathExists):
        bench.write(CreateSeriesPlan("root.sg", (path,), tuple(Measurement(name, DataType.DOUBLE) for name in names)))
    bench.write(tablet(path, dict.fromkeys(names, (DataType.DOUBLE, [value])), [time]))


def devices_by_file(bench):
    return sorted([device.removeprefix("root.sg.") for device in index.devices] for index in bench.indexes)


def test_wide_devices_with_columns_of_their_own_are_not_merged(plant):
    for device in "abc":
        write(plant, device, device, WIDE)
        plant.flush()
    assert not plant.compact()


@pytest.mark.parametrize(("prefixes", "count"), [("ab", 3), ("ss", WIDE)])
def test_devices_that_would_share_a_file_are_merged(plant, prefixes, count):
    for device, prefix in zip("ab", prefixes, strict=True):
        write(plant, device, prefix, count)
        plant.flush()
    assert plant.compact()
    assert [["a", "b"]] == devices_by_file(plant)


def test_a_wide_device_and_the_narrow_ones_are_each_merged_among_themselves(plant):
    for time, narrow in enumerate("ab"):
        write(plant, "plc", "tag", WIDE, time)
        write(plant, narrow, narrow, 3)
        plant.flush()
    assert [True, True, False] == [plant.compact() for _ in range(3)]
    assert [["a", "b"], ["plc"]] == devices_by_file(plant)


def test_a_wide_device_is_not_merged_around_a_shared_file_that_has_replaced_its_point(plant):
    write(plant, "plc", "tag", WIDE)
    plant.flush()
    write(plant, "plc", "tag", 1, value=1.5)
    write(plant, "a", "a", 3)
    plant.flush()
    write(plant, "plc", "tag", WIDE, time=1)
    plant.flush()
    assert plant.compact()
    assert [(0, 1.5), (1, 0.5)] == read_all(plant.store, "root.sg.plc.tag0")

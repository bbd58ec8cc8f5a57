"""Series that are read together give what they give one by one, whatever happened to their store."""

import asyncio
from collections.abc import Sequence
from math import inf
from random import Random

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from iotdb_cluster.columns.values import NUMBERS
from iotdb_cluster.server.query.aggregate import scan_plan
from iotdb_cluster.server.query.aggregate.scan_plan import WantedSeries, planned_scans
from iotdb_cluster.server.query.functions.partial_aggregates import Function, SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.scan import part_aggregator
from iotdb_cluster.server.query.scan.group_tables import GroupTable
from iotdb_cluster.storage.timeseries.read.chunks import LAST, FileSource
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import DataType
from tests.server.query.local_series import ByPoints, by_scans
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet
from tests.storage.timeseries.world import TIMES, World

NO_SUMS = frozenset(Function) - {Function.SUM, Function.AVG, Function.EXTREME}
EITHER_ZERO = {Function.MIN_VALUE, Function.MAX_VALUE, Function.EXTREME}
"""0.0 and -0.0 are equal, so either may be the result."""


def same(one: SeriesAggregates, other: SeriesAggregates, functions: frozenset[Function]) -> None:
    partials = other.alone
    filled = partials.count > 0
    np.testing.assert_array_equal(filled, one.alone.count > 0)
    for function in functions:
        found, expected = one.result(function), other.result(function)
        assert (None if expected.valid is None else expected.valid.tolist()) == (
            None if found.valid is None or found.valid.all() else found.valid.tolist()
        )
        if function in (Function.SUM, Function.AVG):
            # The order of additions decides about the last digits, and about what is too large.
            largest = np.maximum(
                *(np.abs(partials.partials[name].astype(np.float64)) for name in ("least", "greatest"))
            )
            sure = filled & ~((largest > 1e300) & np.isfinite(largest))
            error = 1e-9 * max([0.0, *largest[sure & np.isfinite(largest)]])
            np.testing.assert_allclose(found.values[sure], expected.values[sure], rtol=1e-9, atol=error)
        else:
            pair = [each.values[filled] for each in (expected, found)]
            if function in EITHER_ZERO and pair[0].dtype.kind == "f":
                pair = [values + 0.0 for values in pair]
            assert repr(pair[0].tolist()) == repr(pair[1].tolist()), function


def compare(world: World, random: Random) -> None:
    store = world.store
    bounds = tuple(sorted(random.choices(TIMES, k=2))) if random.random() < 0.5 else (-(1 << 63), (1 << 63) - 1)
    windows = None
    if random.random() < 0.7:
        start, end = sorted(random.choices(TIMES[:25], k=2))
        step = random.randint(1, 9)
        windows = Windows(start, end, random.randint(1, step), step)
        bounds = max(bounds[0], start), min(bounds[1], end)
    only_last = windows is None and random.random() < 0.5
    wanted = []
    for position, (path, data_type) in enumerate(sorted(world.model.types.items())):
        device, name = split_series(path)
        functions = frozenset(Function) if data_type in NUMBERS else NO_SUMS
        functions = frozenset({Function.LAST_VALUE, Function.MAX_TIME}) if only_last else functions
        if random.random() < 0.8:
            wanted.append(WantedSeries(position, device, (name, data_type), functions))
    together = by_scans(store, wanted, bounds, random.choice((200, 1 << 20)))
    one_by_one = ByPoints(store, wanted, bounds)
    for grid in Grid.of(windows).blocks(random.choice((1, 1 << 18))):
        found, expected = (asyncio.run(aggregator.aggregate(grid)) for aggregator in (together, one_by_one))
        assert expected.keys() == found.keys()
        for one in wanted:
            same(found[one.position], expected[one.position], one.functions)


@pytest.mark.slow
@settings(max_examples=8, deadline=None)
@given(seed=st.integers(0, 2**32))
@example(seed=2533303)
def test_together_as_one_by_one(seed: int) -> None:
    random = Random(seed)
    world = World(random)
    for _ in range(10):
        world.run(steps=4)
        compare(world, random)


def test_last_rows_do_not_need_old_files(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(MemoryDisk(), StoreSettings())
    devices = ["root.sg.live", "root.sg.silent"]
    for device in devices:
        bench.device(device, x=DataType.DOUBLE)
    for number in range(10):
        bench.write(
            *(tablet(device, {"x": (DataType.DOUBLE, [1.0])}, [number]) for device in devices[: 2 - number // 8])
        )
        bench.flush()
    asked: list[tuple[str, ...]] = []
    parts_of = FileSource.parts_of
    monkeypatch.setattr(FileSource, "parts_of", lambda self, names: asked.append(names) or parts_of(self, names))
    (reader,) = bench.store.reads.open_devices(devices)
    parts = reader.last_parts(0, 99)
    reader.close()
    assert [9, 7] == parts[:, LAST].tolist()
    assert [tuple(devices), ("root.sg.silent",), ("root.sg.silent",)] == asked


def sums_of(bench: Bench, devices: Sequence[str]) -> list[float]:
    """The sum of the series `x` of each device, read together."""
    key, functions = ("x", DataType.DOUBLE), frozenset({Function.SUM})
    wanted = [WantedSeries(position, device, key, functions) for position, device in enumerate(devices)]
    found = asyncio.run(by_scans(bench.store, wanted, (0, 99)).aggregate(Grid.of(None)))
    return [found[one.position].result(Function.SUM).values.item() for one in wanted]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("files", [[[inf, -inf]], [[inf], [-inf]], [[1e308, 1e308]], [[1e308], [1e308]]])
def test_sums_beyond_all_numbers_print_no_warning(files: list[list[float]]) -> None:
    bench = Bench(MemoryDisk(), StoreSettings())
    bench.device("root.sg.d", x=DataType.DOUBLE)
    for first, values in enumerate(files):
        bench.write(tablet("root.sg.d", {"x": (DataType.DOUBLE, values)}, range(first, first + len(values))))
        bench.flush()
    np.testing.assert_equal(sums_of(bench, ["root.sg.d"]), [sum(map(sum, files))])


def test_one_merge_takes_a_limited_number_of_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(MemoryDisk(), StoreSettings(rows_per_row_group=2))
    devices = [f"root.sg.d{number}" for number in range(7)]
    for number, device in enumerate(devices):
        bench.device(device, x=DataType.DOUBLE)
        bench.write(tablet(device, {"x": (DataType.DOUBLE, [number, 0.5])}, [1, 2]))
    bench.flush()
    merged: list[int] = []
    add = GroupTable.add

    def noting_runs(table, places, *rest):
        merged.extend([len(places)] if table.partials else [])
        add(table, places, *rest)

    monkeypatch.setattr(GroupTable, "add", noting_runs)
    monkeypatch.setattr(part_aggregator, "BATCH_RUNS", 3)
    assert [number + 0.5 for number in range(7)] == sums_of(bench, devices)
    assert merged == [3, 3, 1]


def scans_for(names_of_devices):
    """The number of devices and of columns in each scan."""
    series = [(device, name) for device, names in enumerate(names_of_devices) for name in names]
    wanted = [
        WantedSeries(position, f"root.sg.d{device}", (str(name), DataType.INT32), frozenset(Function))
        for position, (device, name) in enumerate(series)
    ]
    scans = planned_scans(wanted)
    assert all(len(set(scan.devices)) == len(scan.devices) for scan in scans)
    return [(len(scan.devices), sum(len(similar.keys) for similar in scan.columns)) for scan in scans]


def test_devices_share_a_scan_unless_most_of_its_cells_would_be_unwanted():
    assert [(300, 3)] == scans_for(["ab", "bc", "a"] * 100)
    assert [(34, 34), (34, 34), (32, 32)] == scans_for([number] for number in range(100))


@pytest.mark.parametrize(("data_type", "scan_count"), [(DataType.DOUBLE, 1), (DataType.TEXT, 5)])
def test_the_tags_of_a_plc_share_their_scan_and_table_unless_they_are_strings(data_type, scan_count):
    functions = frozenset({Function.MAX_VALUE})
    scans = planned_scans(WantedSeries(at, "root.sg.d", (f"tag{at}", data_type), functions) for at in range(5_000))
    assert [1] * scan_count == [len(scan.columns) for scan in scans]


def test_a_wide_device_needs_several_scans(monkeypatch):
    monkeypatch.setattr(scan_plan, "_most_columns", lambda wanted: 3)
    assert [(2, 3), (3, 2)] == scans_for(["abcd", "abcd", "e"])

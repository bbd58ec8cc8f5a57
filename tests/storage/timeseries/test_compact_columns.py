"""Row groups that many devices share stay in the cache as small integers, and give the same values from there."""

import numpy as np
import pytest

from iotdb_cluster.columns.compact_ints import CompactInts
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.storage.timeseries.parquet import compact_columns, reader
from iotdb_cluster.storage.timeseries.parquet.compact_columns import CompactColumn, compact_decimals
from iotdb_cluster.storage.timeseries.parquet.decimals import Scaling, split
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aggregates import EVER, aggregated
from tests.storage.timeseries.test_device_scan import scanned_rows
from tests.storage.timeseries.timeseries_model import read_all, tablet

D = DataType.DOUBLE
DEVICES = [f"root.sg.d{number}" for number in range(reader.SHARED_PARTS)]
ROWS = reader.SHARED_ROWS // len(DEVICES)
WALKS = np.random.default_rng(1).normal(0, 0.5, (len(DEVICES), ROWS)).cumsum(axis=1).round(2)
WALKS[5, 9] = -0.0
LIMITS = PageLimits(100_000, 1_000_000)


@pytest.fixture
def shared(bench_over):
    """One row group with all devices. The cache is too small for one of its columns in full width."""
    bench = bench_over(column_cache_bytes=8 * reader.SHARED_ROWS - 1)
    for device, walk in zip(DEVICES, WALKS, strict=True):
        bench.device(device, v=D)
        bench.write(tablet(device, {"v": (D, walk)}, range(ROWS)))
    bench.flush()
    return bench


def points_of(bench, device, first=EVER[0], last=EVER[1], **clauses):
    scan = DeviceScan([device], None, first, last, RowChoice.ALL, **clauses)
    return [(time, float(cells["v"])) for _, time, cells in scanned_rows(bench.store, scan, LIMITS)]


def test_the_next_device_is_read_from_a_cache_that_could_not_hold_the_doubles(shared, monkeypatch):
    assert list(enumerate(WALKS[0])) == points_of(shared, DEVICES[0])
    monkeypatch.delattr(reader.FileReader, "_read")
    assert repr(list(enumerate(WALKS[5].tolist()))) == repr(points_of(shared, DEVICES[5]))
    assert list(enumerate(WALKS[7])) == read_all(shared.store, f"{DEVICES[7]}.v")
    assert WALKS[3, 70] == shared.store.reads.value_at(f"{DEVICES[3]}.v", 70)


def test_only_the_chosen_rows_are_unscaled(shared, monkeypatch):
    counts, unscale = [], compact_columns.unscale
    monkeypatch.setattr(compact_columns, "unscale", lambda own, *rest: counts.append(len(own)) or unscale(own, *rest))
    assert [(10, WALKS[2, 10]), (11, WALKS[2, 11])] == points_of(shared, DEVICES[2], 10, 11)
    series = f"{DEVICES[4]}.v"
    found = aggregated(shared.store, {series: D}, {Function.MAX_VALUE}, (100, 149))
    assert [WALKS[4, 100:150].max()] == found[series, Function.MAX_VALUE]
    assert [2, 50] == counts


def test_deleted_and_replaced_values_stay_hidden(shared):
    device = DEVICES[6]
    shared.write(DeletePlan(99, f"{device}.v", 50), tablet(device, {"v": (D, [1000.5])}, [7]))
    points = {time: value for time, value in enumerate(WALKS[6]) if not 50 <= time <= 99} | {7: 1000.5}
    assert list(points.items()) == points_of(shared, device)
    above = [(time, value) for time, value in points.items() if value > 1]
    assert above == points_of(shared, device, condition=((MeasurementTest("v", CompareOp.GT, 1.0),),))
    found = aggregated(shared.store, {f"{device}.v": D}, {Function.SUM})
    assert [pytest.approx(sum(points.values()))] == found[f"{device}.v", Function.SUM]


@pytest.mark.parametrize("rows", [slice(1, 4), np.array([3, 2, 0]), np.array([True, False, True, True])])
@pytest.mark.parametrize("dtype", [np.float32, np.float64])
@pytest.mark.parametrize("valid", [None, np.array([False, True, True, True]), np.zeros(4, np.bool_)])
@pytest.mark.parametrize(
    "numbers",
    [
        [20.51, 20.5, 21.0, 20.0],
        [-327.68, 0.0, 327.67, np.nan],
        [-(2.0**40), -0.0, 2.0**40, 1 / 3],
        [np.inf, np.nan, -0.0, 1e30],
    ],
)
def test_any_choice_of_rows_has_the_bits_that_were_stored(numbers, valid, dtype, rows):
    stored = Column(np.array(numbers, dtype), valid)
    is_hidden = np.array([False, False, True, False])
    found = compact_decimals(*split(stored, 2), Scaling(2), np.dtype(dtype)).without(is_hidden).where(rows)
    expected = stored.without(is_hidden).where(rows)
    assert expected.valid.tolist() == found.valid.tolist()
    assert expected.values[expected.valid].tobytes() == found.values[found.valid].tobytes()


def test_the_bits_of_a_row_without_a_value_take_no_room():
    scaled = Column(np.array([2**62, 2051, 2052] * 1000), np.array([False, True, True] * 1000))
    plain = Column(np.zeros(3000), np.zeros(3000, np.bool_))
    assert compact_decimals(scaled, plain, Scaling(2), np.dtype(np.float64)).size_bytes < 3 * 3000


def test_times_may_span_all_of_int64():
    times = [-(2**63), 0, 2**63 - 1]
    assert times == CompactColumn(CompactInts.of(np.array(times))).values.tolist()

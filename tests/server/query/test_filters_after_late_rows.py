"""Late rows that overlap a file do not keep a filter from skipping the parts that its statistics rule out."""

from random import Random

import pytest

from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, END
from iotdb_cluster.storage.timeseries.read.row_filter import RowFilter
from iotdb_cluster.types.devices import DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.filters import CompareOp
from tests.server.query.test_finished_windows import HEAT, LOAD, PUMP, Plant
from tests.server.query.test_scan_clauses import LARGE_PAGES, answer_of
from tests.storage.timeseries.scan_oracle import check_answer

HIGH_LOAD = (MeasurementTest("load", CompareOp.GT, 9_000),)
HIGH_HEAT = (MeasurementTest("heat", CompareOp.GT, 9_000),)
FILE_ROWS, FILES = 400, 5
LATE_TIMES = range(1, 2 * FILE_ROWS * FILES, 200)


@pytest.fixture
def plant(monkeypatch):
    """Five files with even times. Only the third has a high load, at the time 2,000."""
    plant = Plant(monkeypatch, statistics_rows=100)
    for first in range(0, 2 * FILE_ROWS * FILES, 2 * FILE_ROWS):
        plant.insert(PUMP, range(first, first + 2 * FILE_ROWS, 2))
        if first < 2_000 < first + 2 * FILE_ROWS:
            plant.insert(PUMP, [2_000], 9_999)
        plant.flush()
    return plant


def rows_read(plant, monkeypatch, *condition):
    """Check the answer to a filter, and return the number of rows that it could not skip."""
    counts = []
    candidates = RowFilter.candidates

    def counting(*arguments):
        parts = candidates(*arguments)
        counts.append(int((parts[:, END] - parts[:, BEGIN]).sum()))
        return parts

    monkeypatch.setattr(RowFilter, "candidates", counting)
    scan = DeviceScan([PUMP], None, 0, 10_000, RowChoice.ALL, condition=condition)
    check_answer(scan, plant.rows, answer_of(plant.store, scan, LARGE_PAGES))
    return sum(counts)


@pytest.mark.parametrize("is_flushed", [False, True])
def test_only_the_part_with_a_match_is_read_beside_the_late_rows(plant, monkeypatch, is_flushed):
    plant.insert(PUMP, LATE_TIMES)
    if is_flushed:
        plant.flush()
    assert FILE_ROWS + len(LATE_TIMES) == rows_read(plant, monkeypatch, HIGH_LOAD)


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize(
    ("time", "value", "series", "condition"),
    [
        (2_000, 1, LOAD, [HIGH_LOAD]),
        (100, 9_999, LOAD, [HIGH_LOAD]),
        (100, 9_999, HEAT, [HIGH_HEAT]),
        (2_000, 9_999, HEAT, [HIGH_LOAD, HIGH_HEAT]),
    ],
)
def test_a_late_value_decides_together_with_the_older_ones(
    plant, monkeypatch, is_flushed, time, value, series, condition
):
    plant.insert(PUMP, [time], value, series)
    if is_flushed:
        plant.flush()
    assert rows_read(plant, monkeypatch, *condition) <= 2 * FILE_ROWS + 1


@pytest.mark.parametrize("seed", range(4))
def test_random_late_values_give_the_rows_of_the_model(monkeypatch, seed):
    random = Random(seed)
    plant = Plant(monkeypatch, statistics_rows=8)
    for first in range(0, 240, 40):
        plant.insert(PUMP, range(first, first + 40))
        plant.flush()
    for _ in range(12):
        times = sorted(random.sample(range(240), random.choice((1, 2, 9))))
        plant.insert(PUMP, times, random.choice((1, 1, 9_999)), random.choice((LOAD, HEAT)))
        if random.random() < 0.4:
            plant.flush()
        for condition in ((HIGH_LOAD,), (HIGH_LOAD, HIGH_HEAT), (HIGH_LOAD + HIGH_HEAT,)):
            scan = DeviceScan([PUMP], None, 0, 999, RowChoice.ALL, condition=condition)
            check_answer(scan, plant.rows, answer_of(plant.store, scan, LARGE_PAGES))
        plant.refresh(0, 239, condition=(HIGH_LOAD,))

"""A repeated aggregate computes only the windows that are new or have changed, and is never stale."""

from dataclasses import replace

import pytest

from iotdb_cluster.server.query.scan import aggregate_pages
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.devices import Aggregation, DeviceScan, MeasurementTest, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.plans import DeletePlan, DeleteStorageGroupPlan, ExpirePlan, WidenPlan, WidenStep
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.server.query.test_scan_clauses import LARGE_PAGES, answer_of
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.scan_oracle import check_answer
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet

PRESS, PUMP, FAN = DEVICES = "root.sg.press", "root.sg.pump", "root.sg.fan"
LOAD = "load", DataType.INT32
WIDE_LOAD = "load", DataType.INT64
HEAT = "heat", DataType.INT32
DAY_MS = 86_400_000
SUMS = tuple(Partial(PartialFunction.SUM, series) for series in (LOAD, WIDE_LOAD, HEAT))
BY_TEN = Aggregation([0, 0, 1], (Partial(PartialFunction.COUNT), *SUMS), width=10)


class Plant(Bench):
    """A store, and the rows that it must have."""

    def __init__(self, monkeypatch, **settings):
        super().__init__(MemoryDisk(), StoreSettings(**settings))
        self.rows = {}
        self._computed = []
        aggregator = aggregate_pages._PageAggregator

        def noting_range(scan, *rest):
            self._computed.append((scan.first, scan.last))
            return aggregator(scan, *rest)

        monkeypatch.setattr(aggregate_pages, "_PageAggregator", noting_range)

    def insert(self, device, times, value=1, series=LOAD):
        name, data_type = series
        if self.store.schema.find(f"{device}.{name}") is None:
            self.device(device, **{name: data_type})
        self.write(tablet(device, {name: (data_type, [value] * len(times))}, list(times)))
        for time in times:
            self.rows.setdefault((device, time), {})[series] = value

    def fill(self, times, value=1):
        self.insert(PRESS, times, value)
        self.insert(PUMP, times, value + 1)
        self.insert(FAN, times, value + 2, WIDE_LOAD)
        self.flush()

    def remove(self, plan, times):
        self.write(plan)
        self.rows = {(device, time): row for (device, time), row in self.rows.items() if time not in times}

    def refresh(self, first=0, last=99, limits=LARGE_PAGES, **changes):
        """Check the answer to a panel, and return the ranges that were computed for it."""
        scan = replace(DeviceScan(DEVICES, None, first, last, RowChoice.ALL, aggregation=BY_TEN), **changes)
        self._computed = []
        check_answer(scan, self.rows, answer_of(self.store, scan, limits))
        return self._computed


@pytest.fixture
def plant(monkeypatch):
    plant = Plant(monkeypatch)
    plant.fill(range(100))
    assert [(0, 99)] == plant.refresh()
    return plant


def test_a_moving_range_computes_only_its_ends(plant):
    assert [] == plant.refresh()
    plant.insert(PRESS, range(100, 125))
    assert [(13, 19), (100, 124)] == plant.refresh(13, 124)
    plant.flush()
    assert [(14, 19), (100, 125)] == plant.refresh(14, 125)
    assert [(15, 19), (120, 126)] == plant.refresh(15, 126)


def test_a_window_that_the_range_has_cut_is_not_finished(plant):
    assert [(15, 19), (80, 85)] == plant.refresh(15, 85)
    assert [(0, 19), (80, 99)] == plant.refresh()


def test_a_short_range_does_not_displace_a_long_one(plant):
    assert [] == plant.refresh(70, 99)
    assert [] == plant.refresh()


def test_a_late_row_costs_only_its_window(plant):
    plant.insert(PUMP, [42], 7)
    assert [(40, 49)] == plant.refresh()
    assert [] == plant.refresh()
    plant.flush()
    assert [(40, 49)] == plant.refresh()
    assert [] == plant.refresh()


@pytest.fixture
def long_plant(monkeypatch):
    plant = Plant(monkeypatch)
    for first in range(0, 1_000, 100):
        plant.fill(range(first, first + 100, 2))
    plant.refresh(0, 999)
    return plant


def test_each_of_many_scattered_late_rows_costs_its_window_once(long_plant):
    for start in range(0, 1_000, 30):
        long_plant.insert(PUMP, [start + 3], 7)
        assert [(start, start + 9)] == long_plant.refresh(0, 999)
    assert [] == long_plant.refresh(0, 999)
    assert [(13, 19)] == long_plant.refresh(13, 999)


def test_twelve_late_rows_at_once_cost_twelve_windows(long_plant):
    starts = range(40, 1_000, 80)
    long_plant.insert(PUMP, [start + 3 for start in starts], 7)
    assert [(start, start + 9) for start in starts] == long_plant.refresh(0, 999)
    assert [] == long_plant.refresh(0, 999)


def test_late_rows_in_very_many_windows_are_computed_in_few_pieces(long_plant):
    long_plant.insert(PUMP, range(3, 1_000, 20), 7)
    assert len(long_plant.refresh(0, 999)) <= 3
    assert [] == long_plant.refresh(0, 999)


def test_many_late_rows_within_one_file_are_computed_in_few_pieces(monkeypatch):
    plant = Plant(monkeypatch)
    plant.fill(range(0, 1_000, 2))
    plant.refresh(0, 999)
    plant.insert(PUMP, range(43, 1_000, 80), 7)
    assert len(plant.refresh(0, 999)) <= 3
    assert [] == plant.refresh(0, 999)


def test_late_rows_stay_finished_while_new_rows_arrive(plant):
    plant.insert(PUMP, [15, 42, 77], 7)
    plant.refresh()
    for time in range(100, 400):
        plant.insert(PUMP, [time])
    assert [(100, 399)] == plant.refresh(0, 399)


def test_a_late_row_that_changes_in_memory_is_computed_again(plant):
    for value in (7, 8, 7):
        plant.insert(PUMP, [42], value)
        assert [(40, 49)] == plant.refresh()
    plant.remove(DeletePlan(42, "root.sg", 42), [42])
    assert [(40, 49)] == plant.refresh()
    plant.insert(PUMP, [42], 7)
    assert [(40, 49)] == plant.refresh()


def test_a_late_row_counts_if_it_was_flushed_between_two_refreshes(plant):
    plant.insert(PUMP, [42], 7)
    plant.flush()
    assert [(40, 49)] == plant.refresh()


def test_a_row_that_is_deleted_before_its_flush_leaves_no_trace(plant):
    plant.fill(range(110, 150))
    plant.insert(PUMP, [105])
    plant.refresh(0, 149)
    plant.remove(DeletePlan(105, "root.sg", 105), [105])
    plant.flush()
    assert [(100, 109)] == plant.refresh(0, 149)


def test_a_file_that_is_gone_with_its_deletion_leaves_no_trace(plant):
    plant.fill(range(110, 150))
    plant.fill([105])
    plant.refresh(0, 149)
    plant.remove(DeletePlan(105, "root.sg", 105), [105])
    plant.flush()
    assert not plant.store._state.deletions
    assert [(100, 109)] == plant.refresh(0, 149)


def test_deleted_and_expired_times_are_computed_again(plant):
    plant.remove(DeletePlan(61, "root.sg", 58), range(58, 62))
    assert [(50, 69)] == plant.refresh()
    plant.remove(ExpirePlan("root.sg", 12), range(13))
    assert [(0, 19)] == plant.refresh()


def test_a_database_that_is_created_again_has_other_windows(plant):
    plant.remove(DeleteStorageGroupPlan("root.sg"), range(100))
    plant.flush()
    plant.fill(range(100), value=5)
    assert [(0, 99)] == plant.refresh()


def test_a_new_series_gets_its_column(plant):
    plant.insert(PUMP, [100], series=HEAT)
    assert [(0, 109)] == plant.refresh(0, 109)


def test_a_widening_counts_even_if_other_devices_have_both_types(plant):
    plant.write(WidenPlan(f"{PUMP}.load", DataType.INT64, WidenStep.FINISH, "token"))
    plant.rows |= {(PUMP, time): {WIDE_LOAD: 2} for time in range(100)}
    assert [(0, 99)] == plant.refresh()


@pytest.mark.parametrize(
    "changes",
    [
        {"readable": frozenset({"heat"})},
        {"devices": DEVICES[::-1]},
        {"condition": ((MeasurementTest("load", CompareOp.GT, 1),),)},
        {"aggregation": replace(BY_TEN, origin=3)},
        {"aggregation": replace(BY_TEN, width=20)},
        {"aggregation": replace(BY_TEN, groups=[0, 1, 1])},
        {"aggregation": replace(BY_TEN, partials=(Partial(PartialFunction.LEAST, LOAD),))},
    ],
)
def test_another_question_has_its_own_windows(plant, changes):
    assert [(0, 99)] == plant.refresh(**changes)
    assert [] == plant.refresh()


def test_rows_at_the_ends_of_all_times_leave_the_windows_between_them_finished(plant):
    plant.insert(PUMP, [LEAST_TIME, GREATEST_TIME])
    plant.refresh(LEAST_TIME, GREATEST_TIME)
    assert all(last < 0 or first > 99 for first, last in plant.refresh(LEAST_TIME, GREATEST_TIME))


@pytest.mark.parametrize("cells", [1, 12, 50, 90])
def test_known_and_new_windows_together_keep_the_size_of_a_page(plant, cells):
    """`answer_of` checks the size of each page."""
    plant.fill(range(100, 300))
    for first, last in [(100, 159), (0, 299), (95, 199), (3, 299), (3, 299)]:
        plant.refresh(first, last, PageLimits(cells, 1_000))


def test_the_pages_of_a_long_range_become_one(monkeypatch):
    plant = Plant(monkeypatch, batch_files=1, partition_cells=8)
    for day in range(6):
        plant.fill(range(day * DAY_MS, day * DAY_MS + 30))
    assert len(plant.refresh(0, 5 * DAY_MS + 29)) > 2
    # Each end of a page has cut one window.
    assert [9] * 5 == [last - first for first, last in plant.refresh(0, 5 * DAY_MS + 29)]
    assert [] == plant.refresh(0, 5 * DAY_MS + 29)


def test_a_question_takes_only_a_share_of_the_cache(monkeypatch):
    plant = Plant(monkeypatch, statistics_cache_bytes=15_000)
    plant.fill(range(2_000))
    assert [[(0, 1_999)]] * 2 == [plant.refresh(0, 1_999) for _ in range(2)]
    assert [[(0, 99)], []] == [plant.refresh() for _ in range(2)]

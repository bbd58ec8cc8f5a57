"""Readers ignore the deletion of a series that they do not read, but only where it cannot change their answer."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from iotdb_cluster.storage.timeseries.read.chunks import FileSource
from iotdb_cluster.types.devices import Aggregation, DeviceScan, MeasurementTest, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from tests.server.query.aged_store import DAY, HEAT, LOAD, PUMPS, AgedStore
from tests.server.query.test_scan_clauses import answer_of
from tests.server.query.test_summaries import summarize, total
from tests.storage.timeseries.timeseries_model import tablet

TIMES = range(6 * DAY)
PUMP = PUMPS[0]
HEAT_ROWS = DeviceScan([PUMP], frozenset({"heat"}), LEAST_TIME, GREATEST_TIME, RowChoice.ALL)


@pytest.fixture
def dense():
    aged = AgedStore(len(TIMES) // DAY)
    assert summarize(aged)
    return aged


@pytest.fixture
def halved():
    """Every second row had only a value of the deleted series."""
    aged = AgedStore(0)
    for first in TIMES[::DAY]:
        odd = [*range(first + 1, first + DAY, 2)]
        aged.write_rows(PUMP, range(first, first + DAY, 2))
        aged.write(tablet(PUMP, {"load": (LOAD[1], odd)}, odd))
        aged.flush()
    assert summarize(aged)
    aged.write(DeleteTimeseriesPlan(f"{PUMP}.load"))
    return aged


def times_of(aged, **options):
    return [time for _, time, _ in answer_of(aged.store, replace(HEAT_ROWS, **options))]


def test_rows_without_another_value_are_gone(halved):
    count_of_heat = Partial(PartialFunction.COUNT, HEAT)
    count_of_rows = Partial(PartialFunction.COUNT)
    assert [*TIMES[::2]] == times_of(halved)
    assert [*TIMES[::2]] == times_of(halved, aggregation=Aggregation([0], (count_of_heat,), width=1))
    # This query leaves results in the cache for which the number of rows did not matter.
    assert len(TIMES) // 2 == total(halved, PartialFunction.COUNT, HEAT)
    pages = answer_of(halved.store, replace(HEAT_ROWS, aggregation=Aggregation([0], (count_of_heat, count_of_rows))))
    assert len(TIMES) // 2 == sum(cells[count_of_rows.column] for _, _, cells in pages)


def test_windows_with_a_wanted_point_need_no_other_column(halved):
    with patch.object(FileSource, "columns", autospec=True, side_effect=FileSource.columns) as columns:
        assert sum(TIMES[::2]) == total(halved, key=HEAT, width=6)
    assert {HEAT} == {key for call in columns.mock_calls for key in call.args[2]}


def test_a_deleted_value_passes_no_condition(dense):
    dense.write(DeletePlan(DAY - 1, f"{PUMP}.load"))
    assert [*TIMES[DAY:]] == times_of(dense, condition=((MeasurementTest("load"),),))


def test_a_series_that_the_user_may_not_read_keeps_no_row(dense):
    dense.write(DeletePlan(DAY - 1, f"{PUMP}.load"))
    assert [*TIMES[DAY:]] == times_of(dense, readable=frozenset({"load"}))


def test_a_search_finds_the_points_that_a_deletion_has_left(dense):
    dense.write(DeletePlan(3 * DAY, f"{PUMP}.load"))
    assert 3 * DAY + 1 == total(dense, PartialFunction.MIN_TIME)
    assert 0 == total(dense, PartialFunction.MIN_TIME, HEAT)


def test_a_search_finds_a_point_that_was_written_after_a_deletion(dense):
    dense.write(DeletePlan(GREATEST_TIME, f"{PUMP}.load"))
    dense.write_rows(PUMP, [3 * DAY])
    for _ in ("in memory", "in a file"):
        assert 3 * DAY == total(dense, PartialFunction.MIN_TIME) == total(dense, PartialFunction.MAX_TIME)
        dense.flush()


def test_a_search_finds_the_points_before_a_deletion(dense):
    dense.write(DeletePlan(GREATEST_TIME, f"{PUMP}.load", first=3 * DAY))
    assert 3 * DAY - 1 == total(dense, PartialFunction.MAX_TIME)


def test_series_with_deleted_points_prove_no_row(dense):
    dense.write(DeletePlan(DAY - 1, f"{PUMP}.load"), DeletePlan(DAY - 1, f"{PUMP}.heat"))
    assert len(TIMES) - DAY == total(dense, PartialFunction.COUNT, key=None)

"""Aggregates of a history that is ordered by series open only the files that they need."""

import asyncio
from random import Random
from unittest.mock import Mock, patch

import numpy as np
import pytest

from iotdb_cluster.server.query.aggregate.scan_aggregator import ScanAggregator
from iotdb_cluster.server.query.aggregate.scan_plan import WantedSeries, planned_scans
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition
from iotdb_cluster.server.query.scan.summaries.upkeep import write_next_summary
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.types.devices import RowChoice
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.server.query.local_series import ByPoints, by_scans
from tests.storage.timeseries.ordered import END, PUMPS, TAGS, all_times, controller, order, own_time, pumps
from tests.storage.timeseries.timeseries_model import tablet

SMALL_SUMMARIES = {"hours_per_day": 86_400_000 // 4, "summary_files": 4, "summary_hour_points": 1}


def wanted(devices, name, function):
    key = name, DataType.INT64
    return [WantedSeries(at, f"root.sg.{device}", key, frozenset({function})) for at, device in enumerate(devices)]


def order_and_summarize(bench):
    assert order(bench)
    assert write_next_summary(bench.store)
    while write_next_summary(bench.store):
        pass


def results_of(aggregator, series, windows=None):
    """For each series, its result by the number of each window that has one."""
    (function,) = series[0].functions
    grid = Grid.of(windows)
    found = asyncio.run(aggregator.aggregate(grid))
    columns = [found[one.position].result(function).present(np.arange(grid.count)) for one in series]
    return [dict(zip(column.times.tolist(), column.values.tolist(), strict=True)) for column in columns]


def results_and_files(bench, series, bounds, windows=None):
    with patch.object(FileAccess, "index_of", autospec=True, side_effect=FileAccess.index_of) as index_of:
        results = results_of(by_scans(bench.store, series, bounds), series, windows)
    return results, [call.args[1] for call in index_of.mock_calls]


@pytest.mark.parametrize("times_of_tag", [all_times, own_time])
def test_an_aggregate_of_one_tag_opens_only_its_band(times_of_tag):
    bench = controller(times_of_tag)
    questions = [
        (wanted(["plc"], "t5", function), (0, 15), windows)
        for function in (Function.SUM, Function.FIRST_VALUE, Function.MAX_TIME)
        for windows in (None, Windows(0, 15, 4, 4))
    ]
    before = [results_and_files(bench, *question)[0] for question in questions]
    assert order(bench)
    for question, expected in zip(questions, before, strict=True):
        results, files = results_and_files(bench, *question)
        assert expected == results
        assert {("t4", "t5")} == {(file.series.first_measurement, file.series.last_measurement) for file in files}


def test_a_scan_skips_the_rows_of_other_measurements():
    open_cursor = Mock(return_value=Mock(has_more=False))
    scans = planned_scans(wanted(["plc"], "t5", Function.SUM))
    condition = ScanCondition(((0, 15),), (), is_whole=True)
    asyncio.run(ScanAggregator(open_cursor, scans, condition).aggregate(Grid(1)))
    assert RowChoice.WITH_VALUES == open_cursor.call_args.args[0].rows


def test_summaries_answer_for_a_past_hour_of_all_devices():
    bench = pumps(**SMALL_SUMMARIES)
    question = wanted(PUMPS, "v", Function.SUM), (4, 7)
    expected, _ = results_and_files(bench, *question)
    order_and_summarize(bench)
    assert (expected, []) == results_and_files(bench, *question)


@pytest.mark.slow
@pytest.mark.parametrize("times_of_tag", [all_times, own_time])
def test_scans_that_skip_bands_agree_with_the_points_after_late_points_and_deletions(times_of_tag):
    random = Random(0)
    bench = controller(times_of_tag, **SMALL_SUMMARIES)
    order_and_summarize(bench)
    for step in range(12):
        tag, time = random.choice(TAGS), random.randrange(END)
        late = tablet("root.sg.plc", {tag: (DataType.INT64, [-step])}, [time])
        bench.write(random.choice([late, DeletePlan(time + 9, f"root.sg.plc.{tag}", first=time)]))
        if step % 3 == 0:
            bench.flush()
        for function in Function:
            series = wanted(["plc"], random.choice([tag, *TAGS[:2]]), function)
            bounds = random.choice([(0, END), tuple(sorted(random.sample(range(END), 2)))])
            windows = random.choice([None, Windows(*bounds, 4, 4)])
            read = results_of(ByPoints(bench.store, series, bounds), series, windows)
            assert read == results_and_files(bench, series, bounds, windows)[0], (step, function)


@pytest.mark.parametrize("function", [Function.FIRST_VALUE, Function.LAST_VALUE])
def test_a_search_from_an_end_goes_on_through_pages_of_one_device(function):
    bench = pumps(**SMALL_SUMMARIES, batch_files=2)
    order_and_summarize(bench)
    series = wanted(["gone", *PUMPS[::-1]], "v", function)
    expected = results_of(ByPoints(bench.store, series, (3, 30)), series)
    assert expected == results_of(by_scans(bench.store, series, (3, 30), page_cells=1), series)

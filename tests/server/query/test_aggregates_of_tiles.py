"""Aggregates of a history that is ordered by series open only the files that they need."""

import asyncio
from unittest.mock import Mock, patch

import pytest

from iotdb_cluster.server.query.aggregate.scan_aggregator import ScanAggregator
from iotdb_cluster.server.query.aggregate.scan_plan import WantedSeries, planned_scans
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition
from iotdb_cluster.server.query.scan.summaries.upkeep import write_next_summary
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.types.devices import RowChoice
from iotdb_cluster.types.formats import FORMAT_9, FORMAT_10
from iotdb_cluster.types.schema import DataType
from tests.server.query.local_series import by_scans
from tests.storage.timeseries.ordered import PUMPS, all_times, controller, order, own_time, pumps


def wanted(devices, name, function):
    key = name, DataType.INT64
    return [WantedSeries(at, f"root.sg.{device}", key, frozenset({function})) for at, device in enumerate(devices)]


def results_and_files(bench, series, bounds, windows=None):
    (function,) = series[0].functions
    with patch.object(FileAccess, "index_of", autospec=True, side_effect=FileAccess.index_of) as index_of:
        found = asyncio.run(by_scans(bench.store, series, bounds).aggregate(Grid.of(windows)))
    results = [found[one.position].result(function).values.tolist() for one in series]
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


@pytest.mark.parametrize(("cluster_format", "rows"), [(FORMAT_9, RowChoice.ALL), (FORMAT_10, RowChoice.WITH_VALUES)])
def test_no_node_gets_a_choice_of_rows_that_its_release_refuses(cluster_format, rows):
    open_cursor = Mock(return_value=Mock(has_more=False))
    scans = planned_scans(wanted(["plc"], "t5", Function.SUM))
    condition = ScanCondition(((0, 15),), (), is_whole=True)
    asyncio.run(ScanAggregator(open_cursor, scans, condition, cluster_format).aggregate(Grid(1)))
    assert rows == open_cursor.call_args.args[0].rows


def test_summaries_answer_for_a_past_hour_of_all_devices():
    bench = pumps(hours_per_day=86_400_000 // 4, summary_files=4, summary_hour_points=1)
    question = wanted(PUMPS, "v", Function.SUM), (4, 7)
    expected, _ = results_and_files(bench, *question)
    assert order(bench)
    while write_next_summary(bench.store):
        pass
    assert (expected, []) == results_and_files(bench, *question)

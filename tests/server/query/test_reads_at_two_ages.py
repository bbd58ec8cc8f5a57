"""Each kind of query touches about as many files and bytes in an old store as in a young one."""

from collections import Counter
from contextlib import closing
from dataclasses import replace
from functools import cache
from unittest.mock import patch

import numpy as np
import pytest

from iotdb_cluster.columns.scan_progress import ScanProgress
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.server.query.scan.store_pages import page_of_store
from iotdb_cluster.server.query.scan.summaries.upkeep import write_next_summary
from iotdb_cluster.storage.timeseries.read import extent
from iotdb_cluster.storage.timeseries.read.chunks import FileSource
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.read.ordered_chunks import OrderedChunks
from iotdb_cluster.storage.timeseries.read.series_scan import scan_of_series
from iotdb_cluster.types.devices import (
    Aggregation,
    DeviceScan,
    MeasurementTest,
    Partial,
    PartialFunction,
    RowChoice,
    RowLimit,
)
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from tests.server.query.aged_store import DAY, HEAT, HOUR, LOAD, OLD_PUMP, PUMPS, AgedStore
from tests.server.query.test_scan_clauses import LARGE_PAGES, answer_of
from tests.storage.timeseries.timeseries_model import create, last_point, read_all, tablet

pytestmark = pytest.mark.slow

YOUNG, OLD = 14, 62
"""Days, with a file each. A summary has four of them, and the last two files have none."""
EVER = LEAST_TIME, GREATEST_TIME
EVERYTHING = DeviceScan([*PUMPS, OLD_PUMP], None, *EVER, RowChoice.ALL)
COUNTS = Aggregation([0, 1, 2], (Partial(PartialFunction.COUNT, HEAT), Partial(PartialFunction.COUNT, LOAD)))
DESCRIPTION = (PartialFunction.MIN_TIME, PartialFunction.MAX_TIME, PartialFunction.LAST)
"""The console asks for these before each chart."""
DELETIONS = {
    "a deleted series": [DeleteTimeseriesPlan(f"{PUMPS[0]}.load")],
    "a new type": [DeleteTimeseriesPlan(f"{PUMPS[0]}.load"), create(f"{PUMPS[0]}.load", HEAT[1])],
    # A copy between nodes also cuts the deletion of a series to a time range.
    "a time range": [DeletePlan(60 * DAY - 3, f"{PUMPS[0]}.load", first=3)],
}


@cache
def plant(days, *, is_summarized=True, deletion=None):
    aged = AgedStore(days)
    while is_summarized and write_next_summary(aged.store):
        pass
    if deletion is not None:
        aged.write(*DELETIONS[deletion])
        aged.flush()
    return aged


def first_points(store, path, count=3, condition=None):
    """The times of the first rows of a series, or with a condition of all that meet it."""
    if condition is not None:
        return [time for time, _ in read_all(store, path, condition)]
    progress = ScanProgress(scan_of_series(path, None))
    times = []
    while progress.has_more and len(times) < count:
        page = page_of_store(store, "root.a", progress.request(), replace(LARGE_PAGES, cells=2 * count), lambda: None)
        progress.advance(np.arange(1), page, is_full=False)
        times += page.times.tolist()
    return times


def last_times(store, devices, key):
    points = LastPoints(SeriesTable.of_column(devices, key))
    LastPointSearch(points, store.reads.open_devices, *EVER, lambda: None).run(np.arange(len(devices)))
    return [time if is_found else None for time, is_found in zip(points.times.tolist(), points.is_found, strict=True)]


def times_of(store, scan):
    return [time for _, time, _ in answer_of(store, scan)]


def first_page(store, scan):
    return page_of_store(store, "root.a", scan, replace(LARGE_PAGES, cells=30), lambda: None).times.tolist()


def ordered_times(store, first, last):
    (reader,) = store.reads.open_devices(PUMPS[:1])
    with closing(reader):
        pages = OrderedChunks(reader, first, last, lambda: None).pages([HEAT])
        return [time for _, page in pages for time in page.times.tolist()]


def edge(function):
    return replace(EVERYTHING, aggregation=Aggregation([0, 1, 2], (Partial(function, HEAT),)))


def greatest_time_of_values(store, device, key):
    """As IoTDB's SQL asks for it, which needs no rows without a value."""
    aggregation = Aggregation([0], (Partial(PartialFunction.MAX_TIME, key),))
    scan = DeviceScan([device], None, *EVER, RowChoice.WITH_VALUES, aggregation=aggregation)
    return [time for _, _, cells in answer_of(store, scan) for time in cells.values()]


def edge_times(store, function):
    return [cells[Partial(function, HEAT).column] for _, _, cells in answer_of(store, edge(function))]


def aggregates(store, device, key, functions=DESCRIPTION, width=0):
    """The results of one series, a list for each row of the pages."""
    partials = tuple(Partial(function, key) for function in functions)
    scan = replace(EVERYTHING, devices=[device], aggregation=Aggregation([0], partials, width))
    return [[cells.get(partial.column) for partial in partials] for _, _, cells in answer_of(store, scan)]


QUERIES = {
    "both ends": lambda store, end: aggregates(store, PUMPS[0], HEAT) == [[0, end, end]],
    "both ends of a silent series": lambda store, end: aggregates(store, OLD_PUMP, HEAT) == [[0, DAY - 1, DAY - 1]],
    "both ends of an empty series": lambda store, end: aggregates(store, PUMPS[0], ("alarm", LOAD[1])) == [[None] * 3],
    "the last point": lambda store, end: last_point(store, f"{PUMPS[0]}.heat", HEAT[1], *EVER)[0] == end,
    "the last point of a silent series": lambda store, end: (
        last_point(store, f"{OLD_PUMP}.heat", HEAT[1], *EVER)[0] == DAY - 1
    ),
    "the last point of an empty series": lambda store, end: (
        last_point(store, f"{PUMPS[0]}.alarm", LOAD[1], *EVER) is None
    ),
    "a value long ago": lambda store, end: store.reads.value_at(f"{PUMPS[0]}.load", 5) == 5,
    "the first points": lambda store, end: first_points(store, f"{PUMPS[0]}.heat") == [0, 1, 2],
    "all points of a silent series": lambda store, end: first_points(store, f"{OLD_PUMP}.heat", 99) == [*range(DAY)],
    "all points of an empty series": lambda store, end: first_points(store, f"{PUMPS[0]}.alarm") == [],
    "the last points of many": lambda store, end: last_times(store, [*PUMPS, OLD_PUMP], HEAT) == [end, end, DAY - 1],
    "the last points of empty series": lambda store, end: last_times(store, PUMPS, ("alarm", LOAD[1])) == [None, None],
    "the rows of the last hour": lambda store, end: (
        times_of(store, replace(EVERYTHING, first=end - HOUR + 1)) == [*range(end - HOUR + 1, end + 1)] * 2
    ),
    "the last hour in order of time": lambda store, end: ordered_times(store, end - 1, GREATEST_TIME) == [end - 1, end],
    "the first page of all rows": lambda store, end: first_page(store, EVERYTHING) == [*range(7)],
    "all rows of a silent device": lambda store, end: (
        times_of(store, replace(EVERYTHING, devices=[OLD_PUMP])) == [*range(DAY)]
    ),
    "the newest rows": lambda store, end: (
        times_of(store, replace(EVERYTHING, rows=RowChoice.NEWEST)) == [end, end, DAY - 1]
    ),
    "the newest rows that pass": lambda store, end: (
        times_of(store, replace(EVERYTHING, rows=RowChoice.NEWEST, condition=((MeasurementTest("heat"),),)))
        == [end, end, DAY - 1]
    ),
    "a limit on the newest rows": lambda store, end: (
        times_of(store, replace(EVERYTHING, limit=RowLimit(2, is_newest=True))) == [end, end]
    ),
    "a limit that a silent device cannot reach": lambda store, end: (
        times_of(store, replace(EVERYTHING, devices=[OLD_PUMP], limit=RowLimit(99, is_newest=True))) == [*range(DAY)]
    ),
    "the greatest times": lambda store, end: edge_times(store, PartialFunction.MAX_TIME) == [end, end, DAY - 1],
    "the greatest time of a silent series": lambda store, end: (
        greatest_time_of_values(store, OLD_PUMP, HEAT) == [DAY - 1]
    ),
    "the greatest time of an empty series": lambda store, end: (
        greatest_time_of_values(store, PUMPS[0], ("alarm", LOAD[1])) == []
    ),
    "the least times": lambda store, end: edge_times(store, PartialFunction.MIN_TIME) == [0, 0, 0],
}


@pytest.mark.parametrize("name", QUERIES)
def test_a_query_of_few_points_reads_no_more_after_years(name):
    young, old = plant(YOUNG), plant(OLD)
    for aged, days in ((young, YOUNG), (old, OLD)):
        assert QUERIES[name](aged.started(), days * DAY - 1)
    assert len(young.disk.opened_data_files) == len(old.disk.opened_data_files) <= 8
    assert len(young.disk.reads) == len(old.disk.reads)
    assert sum(size for _, size in old.disk.reads) <= 1.1 * sum(size for _, size in young.disk.reads)


@pytest.mark.parametrize("deletion", [None, *DELETIONS])
@pytest.mark.parametrize("days", [YOUNG, OLD])
def test_each_function_of_a_statement_takes_its_cheapest_source(days, deletion):
    aged = plant(days, deletion=deletion)
    functions = (PartialFunction.COUNT, PartialFunction.FIRST, PartialFunction.LAST)
    assert [[days * DAY, 0, days * DAY - 1]] == aggregates(aged.started(), PUMPS[0], HEAT, functions)
    assert 3 == len(aged.disk.opened_data_files)


@pytest.mark.parametrize("deletion", DELETIONS)
@pytest.mark.parametrize("days", [YOUNG, OLD])
def test_a_deletion_costs_the_other_series_no_file_and_no_column(days, deletion):
    def answers_and_costs(aged, key, functions, width):
        with patch.object(FileSource, "columns", autospec=True, side_effect=FileSource.columns) as columns:
            answers = aggregates(aged.started(), PUMPS[0], key, functions, width)
        return answers, len(aged.disk.opened_data_files), [call.args[2] for call in columns.mock_calls]

    sums = [(HEAT, [PartialFunction.SUM], width) for width in (0, DAY, HOUR - 1)]
    for query in [(HEAT, DESCRIPTION, 0), (None, [PartialFunction.COUNT], 0), *sums]:
        assert answers_and_costs(plant(days), *query) == answers_and_costs(plant(days, deletion=deletion), *query)


@pytest.mark.parametrize("days", [YOUNG, OLD])
def test_a_series_that_was_created_again_opens_few_files_of_the_deleted_one(days):
    aged = plant(days, deletion="a new type")
    store = aged.started()
    assert [[None] * 3] == aggregates(store, PUMPS[0], ("load", HEAT[1]))
    assert [] == first_points(store, f"{PUMPS[0]}.load")
    assert last_point(store, f"{PUMPS[0]}.load", HEAT[1], *EVER) is None
    assert 4 == len(aged.disk.opened_data_files)


def test_a_search_by_value_opens_only_the_files_around_its_matches():
    is_match = Compare(CompareOp.EQ, FilterKind.VALUE, Scalar(ValueClass.LONG, 5 * DAY))
    for days in (YOUNG, OLD):
        aged = plant(days)
        assert [5 * DAY] == first_points(aged.started(), f"{PUMPS[0]}.load", condition=is_match)
        assert 3 == len(aged.disk.opened_data_files)


def test_a_scan_with_a_condition_skips_the_times_that_summaries_rule_out():
    def matches(store, load):
        scan = replace(EVERYTHING, devices=PUMPS[:1], condition=((MeasurementTest("load", CompareOp.EQ, load),),))
        return [(time, cells[HEAT]) for _, time, cells in answer_of(store, scan)]

    aged = AgedStore(YOUNG)
    while write_next_summary(aged.store):
        pass
    assert [(5 * DAY, 5 * DAY)] == matches(aged.started(), 5 * DAY)
    assert 3 == len(aged.disk.opened_data_files)
    # The other values of a late match lie in a file that the summaries rule out.
    aged.write(tablet(PUMPS[0], {"load": (LOAD[1], [-1])}, [3 * DAY]))
    assert [(3 * DAY, 3 * DAY)] == matches(aged.store, -1)


def test_the_extent_of_a_long_range_is_estimated_from_few_files(monkeypatch):
    monkeypatch.setattr(extent, "_EXACT_FILES", 8)
    aged = plant(OLD)
    found = aged.started().reads.extent(f"{PUMPS[0]}.load", *EVER)
    assert (OLD, OLD * DAY) == (len(found.files), found.rows_in_files)
    assert 15 == len(aged.disk.opened_data_files)


def test_daily_sums_and_a_count_of_everything_open_only_the_files_that_have_no_summary():
    daily = Aggregation([0], (Partial(PartialFunction.SUM, LOAD),), width=DAY, origin=HOUR)
    for days in (YOUNG, OLD):
        aged = plant(days)
        store = aged.started()
        sums = Counter()
        for _, time, cells in answer_of(store, replace(EVERYTHING, devices=PUMPS[:1], aggregation=daily)):
            sums[(time - HOUR) // DAY] += sum(cells.values())
        counts = [sum(cells.values()) for _, _, cells in answer_of(store, replace(EVERYTHING, aggregation=COUNTS))]
        expected = Counter()
        for time in range(days * DAY):
            expected[(time - HOUR) // DAY] += time
        assert expected == sums
        assert 2 * DAY * (2 * days + 1) == sum(counts)
        assert 2 == len(aged.disk.opened_data_files)


@pytest.mark.parametrize(
    "scan",
    [
        replace(EVERYTHING, aggregation=COUNTS),
        replace(EVERYTHING, aggregation=replace(COUNTS, width=3)),
        replace(EVERYTHING, aggregation=COUNTS, condition=((MeasurementTest("load", CompareOp.GT, 20),),)),
        replace(
            EVERYTHING, limit=RowLimit(9, is_newest=True), condition=((MeasurementTest("load", CompareOp.LT, 2),),)
        ),
        replace(EVERYTHING, rows=RowChoice.NEWEST),
    ],
)
def test_without_summaries_a_long_scan_holds_the_parts_of_one_batch_at_a_time(scan, monkeypatch):
    begin_table, file_counts = DatabaseReader._begin_table, []

    def noting_files(reader, *batch):
        begin_table(reader, *batch)
        file_counts.append(len(reader._files))

    aged = plant(YOUNG, is_summarized=False)
    monkeypatch.setattr(DatabaseReader, "_begin_table", noting_files)
    assert answer_of(aged.started(), scan)
    assert max(file_counts) <= aged.settings.batch_files

"""A widened series in a store. The random worlds cover more; these are the orders that they seldom reach."""

import pytest

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, DeleteTimeseriesPlan, WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aggregates import aggregated
from tests.storage.timeseries.timeseries_model import create, read_all, tablet

INT32, INT64, DOUBLE = DataType.INT32, DataType.INT64, DataType.DOUBLE
PATH = "root.sg.d.v"


@pytest.fixture
def bench(bench_over):
    bench = bench_over(compact_at_tiers=3)
    bench.device("root.sg.d", v=INT32)
    return bench


def widen(bench, data_type):
    bench.write(*(WidenPlan(PATH, data_type, step, "token") for step in (WidenStep.WATCH, WidenStep.FINISH)))


def flush_points(bench, data_type, points):
    bench.write(tablet("root.sg.d", {"v": (data_type, list(points.values()))}, list(points)))
    bench.flush()


def test_files_of_three_types_are_merged_into_one_and_the_newest_value_counts(bench):
    flush_points(bench, INT32, {1: 1, 2: 1})
    widen(bench, INT64)
    flush_points(bench, INT64, {2: 2, 3: 2})
    widen(bench, DOUBLE)
    flush_points(bench, DOUBLE, {3: 3.5, 4: 3.5})
    before = read_all(bench.store, PATH)
    bench.reopen()
    assert bench.compact()
    assert [(DOUBLE,)] == [index.types for index in bench.indexes]
    assert "[(1, 1.0), (2, 2.0), (3, 3.5), (4, 3.5)]" == repr(before) == repr(read_all(bench.store, PATH))


def test_a_compaction_leaves_files_that_fit_the_saved_schema(bench):
    for value in range(3):
        flush_points(bench, INT32, {1: value})
    widen(bench, DOUBLE)
    assert bench.compact()
    assert "[(1, 2.0)]" == repr(read_all(bench.store, PATH))
    bench.reopen()
    assert "[(1, 2)]" == repr(read_all(bench.store, PATH))


def test_an_aggregate_does_not_use_what_was_cached_before_the_widening(bench):
    # Because of the neighbour, the first query caches that the file has no DOUBLE values of that name.
    neighbour = "root.sg.e.v"
    bench.write(create(neighbour, DOUBLE))
    flush_points(bench, INT32, {1: 1, 2: 2})
    assert [3] == aggregated(bench.store, {PATH: INT32, neighbour: DOUBLE}, {Function.SUM})[PATH, Function.SUM]
    widen(bench, DOUBLE)
    assert [3] == aggregated(bench.store, {PATH: DOUBLE, neighbour: DOUBLE}, {Function.SUM})[PATH, Function.SUM]


def test_the_points_of_a_deleted_namesake_do_not_return(bench):
    flush_points(bench, INT32, {1: 1})
    bench.write(tablet("root.sg.d", {"v": (INT32, [2])}, [2]), DeleteTimeseriesPlan(PATH), create(PATH, INT64))
    widen(bench, DOUBLE)
    assert [] == read_all(bench.store, PATH)


@pytest.mark.parametrize("deletion", [DeleteTimeseriesPlan(PATH), DeleteStorageGroupPlan("root.sg")])
def test_a_new_namesake_of_a_widened_series_keeps_its_narrow_type(bench, deletion):
    widen(bench, DOUBLE)
    bench.write(deletion)
    bench.device("root.sg.d", v=INT32)
    flush_points(bench, INT32, {1: 1})
    assert "[(1, 1)]" == repr(read_all(bench.store, PATH))


def test_a_watch_and_the_version_of_the_schema_outlast_a_restart(bench):
    first_version = bench.store.schema.version
    widen(bench, INT64)
    bench.write(WidenPlan(PATH, DOUBLE, WidenStep.WATCH, "token"))
    version = bench.store.schema.version
    bench.flush()
    bench.reopen()
    assert first_version != version == bench.store.schema.version
    flush_points(bench, INT64, {1: 2**53 + 1})
    bench.reopen()
    with pytest.raises(ChangeRunning):
        bench.write(WidenPlan(PATH, DOUBLE, WidenStep.FINISH, "token"))

"""The time ranges that statistics rule out reach each reader only once, however many series a condition tests."""

import weakref
from types import SimpleNamespace

from iotdb_cluster.server.query.predicates import AllOf, ValueTest
from iotdb_cluster.server.query.scan.row_scan import skip_unmatched
from iotdb_cluster.storage.timeseries.read.series_reader import SeriesReader
from iotdb_cluster.types.schema import DataType
from tests.counting import without_garbage_collection


def test_the_ranges_of_many_tested_series_are_merged_before_the_readers_get_them():
    skipped = []
    readers = {
        at: SimpleNamespace(unmatched=lambda test, at=at: [(at, at + 5), (900, 999)], skip=skipped.append)
        for at in range(100)
    }
    skip_unmatched(readers, AllOf(tuple(ValueTest(at, DataType.DOUBLE, None) for at in readers)))
    assert 100 * [[(0, 104), (900, 999)]] == skipped


def test_the_readers_are_freed_without_a_garbage_collection():
    with without_garbage_collection():
        readers = {0: SeriesReader()}
        reader = weakref.ref(readers[0])
        skip_unmatched(readers, ValueTest(0, DataType.DOUBLE, None))
        del readers
        assert reader() is None

"""Releases up to 0.11.0 let a signalling NaN hide the minimum in statistics. Their files must give right results."""

import math
from unittest.mock import Mock

import pytest

from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Windows
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.types.devices import PartialFunction
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from tests.server.query.aged_store import DAY, HEAT, HOUR, LOAD, PUMPS, SETTINGS, AgedStore
from tests.server.query.test_summaries import summarize, total
from tests.storage.timeseries.aged import CountingDisk
from tests.storage.timeseries.aggregates import aggregated
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_model import read_all, tablet
from tests.upgrade.old_stores import old_files

DAYS = 10
SERIES = f"{PUMPS[0]}.heat"


class StoreWithNans(AgedStore):
    """The value of `heat` is its time, but the third point of every second hour is NaN. `load` is negative."""

    def write_rows(self, device, times):
        heat = [math.nan if time % (2 * HOUR) == 2 else float(time) for time in times]
        self.write(tablet(device, {"load": (LOAD[1], [-1 - time for time in times]), "heat": (HEAT[1], heat)}, times))


class OldStore(AgedStore):
    """Such a store of `DAYS` days in format 11, with two summaries. In its minima, NaN hides all values before it."""

    def __init__(self):
        Bench.__init__(self, CountingDisk(old_files("hidden-minima-format11")), SETTINGS)
        self.started()


@pytest.fixture
def old():
    return OldStore()


@pytest.mark.parametrize("width", [2 * HOUR, DAY, 4 * DAY, DAYS * DAY])
def test_minima_come_from_the_points(old, width):
    windows = Windows(0, DAYS * DAY - 1, width, width)
    found = aggregated(old.store, {SERIES: HEAT[1]}, [Function.MIN_VALUE], windows=windows)
    assert list(range(0, DAYS * DAY, width)) == found[SERIES, Function.MIN_VALUE]


def test_a_filter_skips_no_matching_point(old):
    is_wanted = Compare(CompareOp.EQ, FilterKind.VALUE, Scalar(ValueClass.DOUBLE, float(DAY)))
    assert [(DAY, DAY)] == read_all(old.store, SERIES, is_wanted)


def test_only_a_summary_with_a_doubtful_minimum_is_written_again(old):
    assert -DAYS * DAY == total(old, PartialFunction.LEAST, LOAD, combine=min)
    assert math.isnan(total(old, PartialFunction.GREATEST, HEAT))
    assert 0 == summarize(old)
    assert 0 == total(old, PartialFunction.LEAST, HEAT, combine=min)
    assert 2 == summarize(old)
    old.started()
    assert 0 == total(old, PartialFunction.LEAST, HEAT, combine=min)
    assert 0 == summarize(old)


def test_the_statistics_of_new_files_are_trusted(monkeypatch):
    store = StoreWithNans(3)
    store.started()
    monkeypatch.setattr(FileReader, "_read", Mock(side_effect=AssertionError("points were decoded")))
    for width in (HOUR, DAY):
        assert [*range(0, 3 * DAY, width)] == total(store, PartialFunction.LEAST, HEAT, width, combine=list)

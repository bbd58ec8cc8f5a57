"""A reader of some times copies only those from the blocks in memory."""

import pytest

from iotdb_cluster.storage.timeseries.memory import memtable
from iotdb_cluster.types.plans import DeletePlan
from tests.server.query.local_series import within
from tests.storage.timeseries.aggregates import I
from tests.storage.timeseries.timeseries_model import read_all, tablet

DEVICE, SERIES = "root.sg.d", "root.sg.d.s"


def write(bench, times, value):
    bench.write(tablet(DEVICE, {"s": (I, [value] * len(times))}, list(times)))


def test_only_the_wanted_times_are_merged(bench, monkeypatch):
    bench.device(DEVICE, s=I)
    for first in range(0, 3_000, 300):
        write(bench, range(first, first + 300), 1)
    merged, select = [], memtable.selection_of_latest
    monkeypatch.setattr(memtable, "selection_of_latest", lambda times: merged.append(len(times)) or select(times))
    assert [(time, 1) for time in range(1_495, 1_505)] == read_all(bench.store, SERIES, within(1_495, 1_504))
    assert [10] == merged


@pytest.mark.parametrize("later_times", [range(200, 500), range(499, 199, -1)])
def test_a_range_has_the_latest_values_and_no_deleted_ones(bench, later_times):
    bench.device(DEVICE, s=I)
    write(bench, range(300), 1)
    write(bench, later_times, 2)
    bench.write(DeletePlan(201, SERIES, 201))
    assert [(199, 1), (200, 2), (202, 2)] == read_all(bench.store, SERIES, within(199, 202))
    assert (200, 2) == bench.store.reads.last_point(SERIES, I, 0, 201)

"""A reader of some times copies only those from the blocks in memory."""

import pytest

from iotdb_cluster.storage.timeseries.read import database_reader
from iotdb_cluster.types.plans import DeletePlan
from tests.server.query.local_series import within
from tests.storage.timeseries.aggregates import I
from tests.storage.timeseries.timeseries_model import last_point, read_all, tablet

DEVICE, SERIES = "root.sg.d", "root.sg.d.s"


def write(bench, times, value):
    bench.write(tablet(DEVICE, {"s": (I, [value] * len(times))}, list(times)))


def test_only_the_wanted_times_are_merged(bench, monkeypatch):
    bench.device(DEVICE, s=I)
    for first in (0, 1):
        write(bench, range(first, 3_000, 2), 1)
    merged, join = [], database_reader.joined
    monkeypatch.setattr(database_reader, "joined", lambda parts: merged.append(sum(map(len, parts))) or join(parts))
    assert [(time, 1) for time in range(1_495, 1_505)] == read_all(bench.store, SERIES, within(1_495, 1_504))
    assert [10] == merged


@pytest.mark.parametrize("later_times", [range(200, 500), range(499, 199, -1)])
def test_a_range_has_the_latest_values_and_no_deleted_ones(bench, later_times):
    bench.device(DEVICE, s=I)
    write(bench, range(300), 1)
    write(bench, later_times, 2)
    bench.write(DeletePlan(201, SERIES, 201))
    assert [(199, 1), (200, 2), (202, 2)] == read_all(bench.store, SERIES, within(199, 202))
    assert (200, 2) == last_point(bench.store, SERIES, I, 0, 201)

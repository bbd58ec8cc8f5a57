"""The number of data files follows the logarithm of the flushes, even if some points never expire."""

from math import log

import pytest

from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import tablet

ROWS = 20
TTL_FLUSHES = 18


def write(bench, device, flush):
    times = list(range(flush * ROWS, (flush + 1) * ROWS))
    bench.write(tablet(f"root.sg.{device}", {"v": (DataType.INT64, times)}, times))


@pytest.mark.slow
@pytest.mark.parametrize("expiring", [[], pytest.param(["a", "b", "c"], marks=pytest.mark.long)])
def test_each_fourfold_age_adds_at_most_three_files(bench, expiring):
    for device in ("kept", *(f"raw.{name}" for name in expiring)):
        bench.device(f"root.sg.{device}", v=DataType.INT64)
    for flush in range(1, 301):
        write(bench, "kept", flush)
        for delay, name in enumerate(expiring):
            write(bench, f"raw.{name}", flush - delay)
        bench.write(DeletePlan((flush - TTL_FLUSHES) * ROWS, "root.sg.raw"))
        bench.flush()
        while bench.compact():
            pass
        assert len(bench.data_paths) <= 3 + 3 * log(flush, 4)

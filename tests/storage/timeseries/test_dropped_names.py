"""No cache keeps the names of a dropped database."""

import tracemalloc

from iotdb_cluster.types.paths import check_device
from iotdb_cluster.types.plans import DeleteStorageGroupPlan
from tests.storage.timeseries.aggregates import D
from tests.storage.timeseries.timeseries_model import tablet

NAME_BYTES, COUNT = 900, 300


def test_the_names_of_a_dropped_database_are_freed(bench_over):
    bench = bench_over(index_cache_bytes=0)
    tracemalloc.start()
    try:
        write_long_names(bench)
        bench.flush()
        bench.write(DeleteStorageGroupPlan("root.sg"))
        bench.flush()
        kept = [trace for trace in tracemalloc.take_snapshot().traces if NAME_BYTES < trace.size < NAME_BYTES + 100]
    finally:
        tracemalloc.stop()
    assert len(kept) < COUNT / 2, "a few other objects have that size, too"


def write_long_names(bench):
    for number in range(COUNT):
        device, name = f"root.sg.d{number}".ljust(NAME_BYTES, "x"), f"s{number}".ljust(NAME_BYTES, "x")
        check_device(device)
        bench.device(device, **{name: D})
        bench.write(tablet(device, {name: (D, [0.5])}, [1]))

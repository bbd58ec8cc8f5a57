"""Small plants whose history is ordered by series."""

from dataclasses import replace

from iotdb_cluster.storage.timeseries.ordering.planning import OrderingLimits
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import settle, write_rows
from tests.storage.timeseries.conftest import Bench, run
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import read_all, tablet
from tests.upgrade.old_stores import old_store

PUMPS = [f"pump{number}" for number in range(4)]
TAGS = [f"t{number}" for number in range(8)]
END = 36
SETTINGS = StoreSettings(
    partition_cells=16, compacted_max_cells=20, partitions_per_day=86_400_000, ordering_partitions=4, tile_cells=16
)
"""Four series fill a partition in 4 ms, and a span in 16 ms. A tile has one of them."""


def pumps(**settings):
    """Two spans and one more partition, with a point of each pump in each millisecond."""
    bench = Bench(MemoryDisk(), replace(SETTINGS, **settings))
    for pump in PUMPS:
        bench.device(f"root.sg.{pump}", v=DataType.INT64)
    for first in range(0, END, 4):
        for pump in PUMPS:
            write_rows(bench, pump, range(first, first + 4))
        bench.flush()
    settle(bench)
    return bench


def pumps_in_format_9():
    """The same store, whose files have no range of series."""
    return old_store("pumps-format9", SETTINGS)


def controller(times_of_tag, **settings):
    """The same times for one device with `TAGS`. A band has two of them."""
    limits = {"partition_cells": 32, "tile_cells": 64, "band_columns": 2, "sparse_band_columns": 2, "band_points": 1}
    bench = Bench(MemoryDisk(), replace(SETTINGS, **limits | settings))
    bench.device("root.sg.plc", **dict.fromkeys(TAGS, DataType.INT64))
    for first in range(0, END, 4):
        for number, tag in enumerate(TAGS):
            times = times_of_tag(number, range(first, first + 4))
            bench.write(tablet("root.sg.plc", {tag: (DataType.INT64, [100 * number + time for time in times])}, times))
        bench.flush()
    settle(bench)
    return bench


def all_times(number, times):
    return list(times)


def own_time(number, times):
    return [times[number % 4]]


def begin_ordering(store, database="root.sg", **limits):
    plan = store.ordering.plan(database, OrderingLimits(**limits), takes_earlier_releases=True)
    return None if plan is None else store.ordering.begin(plan)


def order(bench, database="root.sg", **limits):
    """Order all spans that are due. Returns the number of jobs."""
    for count in range(1_000):
        settle(bench)
        job = begin_ordering(bench.store, database, **limits)
        if job is None:
            return count
        run(job)
        run(bench.store.ordering.begin_switch())
    raise AssertionError("ordering does not end")


def tiles_of(bench):
    return [file for file in bench.store.files.data_files() if file.is_tile]


def all_points(bench):
    return {schema.path: read_all(bench.store, schema.path) for schema in bench.store.schema.series("root")}

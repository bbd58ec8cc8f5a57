"""A small store with a data file for each of its short days, on a disk that counts what is read."""

from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import SetStorageGroupPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import CountingDisk
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_model import create, tablet

HOUR, DAY = 4, 16
LOAD, HEAT = ("load", DataType.INT64), ("heat", DataType.DOUBLE)
PUMPS = ["root.a.pump0", "root.a.pump1"]
OLD_PUMP = "root.a.retired"
"""It has rows only on the first day. No device has a point of its series `alarm`."""

SETTINGS = StoreSettings(
    statistics_rows=2,
    hour_points=1,
    hours_per_day=86_400_000 // HOUR,
    partitions_per_day=86_400_000 // DAY,
    partition_cells=DAY,
    start_files=0,
    batch_files=2,
    summary_files=4,
    summary_hour_points=1,
)


class AgedStore(Bench):
    """The value of each point is its time."""

    def __init__(self, days, settings=SETTINGS):
        super().__init__(CountingDisk(), settings)
        self.write(SetStorageGroupPlan("root.a"))
        for device in [*PUMPS, OLD_PUMP]:
            self.write(*[create(f"{device}.{name}", of) for name, of in (LOAD, HEAT, ("alarm", LOAD[1]))])
        self.write_rows(OLD_PUMP, range(DAY))
        for day in range(days):
            for device in PUMPS:
                self.write_rows(device, range(day * DAY, (day + 1) * DAY))
            self.flush()
        self.settle()

    def write_rows(self, device, times):
        times = list(times)
        self.write(tablet(device, {"load": (LOAD[1], times), "heat": (HEAT[1], [*map(float, times)])}, times))

    def settle(self):
        self.flush()
        while self.compact():
            pass

    def started(self):
        """The store after a restart and the first round of the summaries, with empty caches and counts."""
        self.reopen()
        with self.store.reads.pinned_files("root.a") as (files, _):
            self.store.summaries.coverage("root.a", files)
        self.disk.forget_counts()
        return self.store

    @property
    def summary_paths(self):
        return sorted(path for path in self.disk.files if "/summaries/" in path)

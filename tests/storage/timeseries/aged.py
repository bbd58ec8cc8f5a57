"""Small stores with a long history, and a disk that counts what is done with it."""

from collections import Counter
from dataclasses import replace
from functools import cache

from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import read_all, tablet
from tests.upgrade.old_stores import old_store

ROWS = 4
"""A partition has so many rows of each device, one for each millisecond."""

SETTINGS = StoreSettings(
    partition_cells=2 * ROWS,
    compacted_max_cells=2 * ROWS,
    partitions_per_day=86_400_000 // ROWS,
    page_files=4,
    start_files=2,
)


class CountingDisk(MemoryDisk):
    def __init__(self, files=None):
        super().__init__(files)
        self.forget_counts()

    def forget_counts(self):
        self.opened = set()
        self._existing = set(self.files)
        self.written = Counter()
        self.reads = []
        """The path and the size of each read, and of each file that was mapped."""

    @property
    def opened_data_files(self):
        return {path for path in self.opened if path.endswith(".parquet")}

    @property
    def opened_older_files(self):
        """Those that existed when the counts began. A job also reads back what it has written."""
        return self.opened_data_files & self._existing

    @property
    def written_pages(self):
        return [path for path in self.written if "/files-" in path]

    def read(self, path, offset=0, length=None):
        self.opened.add(path)
        data = super().read(path, offset, length)
        self.reads.append((path, len(data)))
        return data

    def view(self, path):
        self.opened.add(path)
        self.reads.append((path, self.size(path)))
        return super().view(path)

    def reader(self, path):
        self.opened.add(path)
        return super().reader(path)

    def write_durably(self, path, data):
        self.written[path] += len(data)
        super().write_durably(path, data)


def write_rows(bench, device, times, name="v"):
    times = list(times)
    bench.write(tablet(f"root.sg.{device}", {name: (DataType.INT64, times)}, times))


def settle(bench, **options):
    """Run compactions and surveys until none is left. Returns the jobs."""
    jobs = []
    while job := bench.store.jobs.begin_compaction(**{"may_fold": True, **options}):
        job.run()
        job.finish()
        jobs.append(job)
        assert len(jobs) < 1_000, "compaction does not end"
    return jobs


def times_of(bench, series):
    return [time for time, _ in read_all(bench.store, f"root.sg.{series}")]


@cache
def _history(partitions):
    bench = Bench(MemoryDisk(), SETTINGS)
    for device in ("a", "b"):
        bench.device(f"root.sg.{device}", v=DataType.INT64)
    for first in range(0, partitions * ROWS, ROWS):
        for device in ("a", "b"):
            write_rows(bench, device, range(first, first + ROWS))
    bench.flush()
    settle(bench)
    bench.flush()
    return bench


def aged(partitions, **settings):
    """A store that was just opened. The devices `a` and `b` share one file in each of so many partitions."""
    history = _history(partitions)
    disk = CountingDisk({path: bytes(data) for path, data in history.disk.files.items()})
    bench = Bench(disk, replace(history.settings, **settings))
    bench.index = history.index
    return bench


def aged_in_format_8(partitions, **settings):
    """The same store with a plain manifest, which has no partitions and no facts of its files."""
    return old_store(f"aged-{partitions}-format8", replace(SETTINGS, **settings), CountingDisk)

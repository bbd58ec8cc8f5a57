"""Serves reads of the points of a store."""

import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import chain

from iotdb_cluster.columns.filters import check_filter
from iotdb_cluster.columns.values import Value, python_value
from iotdb_cluster.storage.timeseries.changed_ranges import ChangedRanges
from iotdb_cluster.storage.timeseries.device_expiry import DeviceExpiry
from iotdb_cluster.storage.timeseries.memory.deletions import NOTHING_DELETED
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryBlock, WaitingRows
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.pins import Pin
from iotdb_cluster.storage.timeseries.read.database import Database
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.device_scan import DeviceScanner
from iotdb_cluster.storage.timeseries.read.extent import Extent, extent_of
from iotdb_cluster.storage.timeseries.read.series_scan import SeriesScan, scan_of_series
from iotdb_cluster.storage.timeseries.read.timeline import Timeline
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.storage.timeseries.store_files import StoreFiles
from iotdb_cluster.storage.timeseries.store_schema import StoreSchema
from iotdb_cluster.storage.timeseries.summaries.directory import SummaryDirectory
from iotdb_cluster.types.devices import DeviceScan
from iotdb_cluster.types.filters import Compare, CompareOp, Filter, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.precision import LEAST_TIME

_LISTED_FILES_MAX = 256
"""The approximate limit on the files whose indexes `devices_between` loads.

Its result only saves work, so it gives up on longer time ranges.
"""

_BACKGROUND_CACHE_BYTES = 32 << 20
"""The size limit of each private cache of background work. It does not grow with the node's caches."""


class StoreReads:
    """Opens readers on a store's points as they are after the last applied entry.

    Any thread may read while one thread applies plans.
    """

    def __init__(self, state: StoreState, files: StoreFiles, schema: StoreSchema, summaries: SummaryDirectory) -> None:
        self._state = state
        self._files = files
        self._access = files.access
        self._schema = schema
        self._summaries = summaries

    def changes_of(self, database: str) -> ChangedRanges:
        found = self._state.databases.get(database)
        return ChangedRanges() if found is None else found.changes

    def losses_of(self, database: str) -> tuple[FileLoss, ...]:
        found = self._state.databases.get(database)
        return () if found is None else found.losses

    def device_expiry_of(self, database: str) -> DeviceExpiry:
        found = self._state.databases.get(database)
        return DeviceExpiry() if found is None else found.device_expiry

    def latest_expired(self, database: str) -> int:
        """Return the latest timestamp up to which any device of a database has expired.

        If none has, the result is at most `LEAST_TIME`.
        """
        found = self._state.databases.get(database) or Database(database)
        return found.device_expiry.latest(found.expired)

    def expires(self, database: str, until: int) -> bool:
        """True if an `ExpirePlan` with this time may delete points here, or would move the expiry time back."""
        found = self._state.databases.get(database)
        if found is None or until == found.expired:
            return False
        if until < found.expired or until == LEAST_TIME:
            return found.expired != NOTHING_DELETED
        # An unnecessary entry costs less than a search in memory.
        return found.has_points(until)

    def spans_times(self, database: str, first: int, last: int) -> bool:
        """Return True if a file or a block in memory overlaps this time range. Deleted points may count."""
        with self._state.lock:
            found = self._state.databases.get(database) or Database(database)
            files = found.files
            parts = [*found.frozen.open_parts(), *found.active.open_parts()]
        blocks = [part.as_block() if isinstance(part, WaitingRows) else part for part in parts]
        ranges = [(block.index.min_time, block.index.max_time) for block in blocks]
        return files.has_times(first, last) or any(least <= last and first <= greatest for least, greatest in ranges)

    def size_of(self, database: str) -> tuple[list[int], int]:
        """Return a database's bytes in files by bucket (hash partition), and the number of its points in memory."""
        found = self._state.databases.get(database) or Database(database)
        return found.files.bytes_by_bucket, found.frozen.points + found.active.points

    def open_series(self, path: str, condition: Filter | None = None) -> SeriesScan:
        """Open a scan of the current state of a series. An unknown series has no points.

        Raise `ValueRefused` or `Unsupported` if the filter does not fit the type of the series.
        """
        while True:
            widened, schema = self._schema.widened, self._schema.find(path)
            if condition is not None:
                check_filter(condition, None if schema is None else schema.data_type)
            scan = SeriesScan(self.scanner(scan_of_series(path, condition), lambda: None), condition)
            # A scanner looks at the points and at the schema at two moments. A widening between them would hide points.
            if self._schema.widened is widened:
                return scan
            scan.close()

    def open_devices(self, devices: Collection[str]) -> list[DatabaseReader]:
        """Open one reader for each database that has some of these devices. Unknown devices are left out."""
        views = self._state.database_views(devices)
        return [self._pinned(DatabaseReader(view, self._access, self._summaries), [view.files]) for view in views]

    def devices_between(self, database: str, first: int, last: int, too_many: int) -> set[str] | None:
        """Return a superset of a database's devices with points in a time range, from its indexes and its memory.

        The result is None if the search gives up at `too_many` devices, if the range has very many files, or if the
        database is not here. A returned set may still have `too_many` devices or more; see `_union`.
        """
        with self._state.lock:
            found = self._state.databases.get(database)
            if found is None or Timeline(database, found.files, None).is_long(first, last, _LISTED_FILES_MAX):
                return None
            files = found.files
            memory = [*found.frozen.open_parts(), *found.active.open_parts()]
            self._state.pins.add([files])
        in_files = (self._access.index_of(file).devices for file in files.between(first, last))
        in_memory = (
            each.rows.devices if isinstance(each, MemoryBlock) else [row[0] for row in each.rows] for each in memory
        )
        try:
            return _union(chain(in_files, in_memory), too_many)
        finally:
            self._files.unpin([files])

    def has_summaries(self, device: str, first: int, last: int) -> bool:
        """Tell whether a read of a device in this time range would gain from summaries, and at least one exists there.

        A summary is a file with the statistics of many data files, by series.
        """
        with self._state.lock:
            known = self._state.schema.devices.get(device)
            if known is None:
                return False
            timeline = Timeline(known.database, self._state.databases[known.database].files, self._summaries)
        return timeline.gains_from_summaries(first, last) and bool(timeline.coverage().between(first, last))

    @contextmanager
    def pinned_files(self, database: str) -> Iterator[tuple[FileSet, FileAccess]]:
        """Return a context that keeps a database's present files on disk, for work in the background.

        It has private caches, so that its reads displace nothing from the node's caches.
        """
        with self._state.lock:
            files = (self._state.databases.get(database) or Database(database)).files
            self._state.pins.add([files])
        access = self._access
        shared = access.cache, access.statistics, access.indexes
        caches = (ReadCache(min(each.limit_bytes, _BACKGROUND_CACHE_BYTES)) for each in shared)
        try:
            yield files, FileAccess(access.opened, *caches)
        finally:
            self._files.unpin([files])

    def scanner(self, scan: DeviceScan, check: Callable[[], None]) -> DeviceScanner:
        """Return a scanner for a scan whose devices lie in one database. `check` may stop it between two chunks."""
        return DeviceScanner(scan, self.open_devices, self._schema.known_series, check)

    def _pinned(self, reader: DatabaseReader, pins: Sequence[Pin]) -> DatabaseReader:
        """Make the reader release these files when it is closed or garbage-collected, and return it."""
        # A reader that is garbage-collected without being closed must release its files, too. This can happen in any
        # thread at any line, even under the lock. So the finalizer only adds the files to a queue.
        forgotten = weakref.finalize(reader, self._files.unpin_later, pins)
        forgotten.atexit = False
        reader.when_closed(lambda: self._files.unpin(pins) if forgotten.detach() else None)
        return reader

    def extent(self, path: str, first: int, last: int) -> Extent:
        """Estimate how much data must be read for a series between two times, both included."""
        scan = replace(scan_of_series(path, None), first=first, last=last)
        with self.scanner(scan, lambda: None).opened() as pages:
            return Extent() if pages is None or not pages.columns.chosen[0] else extent_of(pages)

    def value_at(self, path: str, time: int) -> Value | None:
        """The value of a series at a time, or None. Columns are cached, so the next value nearby is fast."""
        at_time = Compare(CompareOp.EQ, FilterKind.TIME, Scalar(ValueClass.LONG, time))
        with closing(self.open_series(path, at_time)) as scan:
            _, values = scan.next_batch(1)
        return python_value(values, 0) if len(values) else None


def _union(sources: Iterable[Sequence[str]], too_many: int) -> set[str] | None:
    """Return the union of these lists of devices, or None as soon as it is seen to have `too_many` or more.

    The last list is added without a further test, so a result may still reach `too_many`.
    """
    devices: set[str] = set()
    previous: Sequence[str] = ()
    for own in sources:
        if max(len(own), len(devices)) >= too_many:
            return None
        if own is not previous:  # Sources with the same devices mostly share this object.
            devices.update(own)
        previous = own
    return devices

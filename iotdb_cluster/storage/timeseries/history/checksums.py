"""Computes the checksum of the visible points of a period, and remembers it.

A *period* is a set of data files whose time ranges overlap. A point is *visible* if it is neither deleted nor
overwritten.
"""

import hashlib
import json
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.widening import WideKeys, WidenedSeries
from iotdb_cluster.errors import Corruption, FileDamaged
from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.periods import Period, periods_of
from iotdb_cluster.storage.timeseries.history.tested_files import TestedFiles, record_key
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.proof import FileChecksums
from iotdb_cluster.storage.timeseries.jobs.visible_files import Selection, VisibleFiles, related_sets
from iotdb_cluster.storage.timeseries.memory.affected_devices import affected_devices
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import verified_index, verify_file
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.types.paths import WILDCARD, is_prefix
from iotdb_cluster.types.periods import Checksum

_SMALL_SHARE = 3
"""The factor by which a period must have more series than its deletions affect, for only these to be read.

They are read twice, with and without the deletions, which is then cheaper than reading all series.
"""


class PeriodChecksums:
    """Computes and caches the checksums of one database's periods, which are sets of overlapping files in `place`.

    Any thread may use it, but not in a turn.

    A point counts in the type that a reader would get under the schema of `widened`. So the checksum does not depend on
    whether a compaction has converted it yet.
    """

    def __init__(self, place: StoreDirectory, cache: ChecksumCache, database: str, widened: WidenedSeries) -> None:
        self._place = place
        self._cache = cache
        own = {device: keys for device, keys in widened.of_device.items() if is_prefix(database, device)}
        self._widened = WidenedSeries(own)
        self.conversions = _digest_of(own)
        """A digest of the database's series whose data type was widened. It changes with each widening."""

    @property
    def damaged(self) -> Container[str]:
        """The `directory_path` of each file that is known to be damaged. It grows with what is found."""
        return self._place.health.damaged

    def has_damage(self, period: Period) -> bool:
        """Return True if a file of the period is known to be damaged."""
        return any(file.directory_path in self.damaged for file in period.files)

    def keys(self, period: Period) -> set[bytes]:
        """Return the cache keys that belong to a period and its files, and are therefore worth keeping."""
        tiles = [replace(period, files=(file,)) for file in period.files if file.is_tile]
        of_checksums = {key for part in (period, *tiles) for key in self._own_keys(part)}
        return of_checksums | set(map(record_key, period.files))

    def _own_keys(self, period: Period) -> set[bytes]:
        whole = replace(period, deletions=())
        return {period.key(self.conversions), whole.key(self.conversions), period.key(b"")}

    def known(self, period: Period) -> Checksum | None:
        """Return the checksum of a period's points if it was computed before, or None. This reads no data file."""
        return self._cache.get(period.key(self.conversions))

    def stored_in(self, tile: DataFile) -> Checksum | None:
        """Return the checksum of all points in a file that is sorted by series, if it was computed before.

        It ignores deletions, and takes each value in its stored type.
        """
        return self._cache.get(Period(tile.min_time, tile.max_time, (tile,), ()).key(b""))

    def remember(self, period: Period, checksum: Checksum) -> None:
        """Save the checksum of a period without reading it, such as one that the source of a copy has sent."""
        self._cache.put(period.key(self.conversions), checksum)

    def remember_proved(self, written: FileChecksums, files: FileSet) -> None:
        """Record that a job has verified its new files, and cache the checksums that it has computed for them.

        A checksum is cached for each tile (file sorted by series), and for each period (set of overlapping files) that
        consists only of new files. New files have no values of a type that was widened since.
        """
        TestedFiles(self._cache).add_proved(written)
        for period in periods_of(written, ()):
            parts = [replace(period, files=(file,)) for file in period.files if file.is_tile]
            if len(files.between(period.first, period.last)) == len(period.files):
                parts.append(period)
            for part in parts:
                checksum = sum(map(written.__getitem__, part.files), Checksum())
                for key in self._own_keys(part):
                    self._cache.put(key, checksum)

    def computed(self, period: Period, check_stop: Callable[[], None] = lambda: None) -> Checksum:
        """Return the checksum of a period, and read its files unless the checksum is known.

        Raise `FileDamaged`, or what `check_stop` raises.
        """
        checksum = self.known(period)
        if checksum is not None:
            return checksum
        files = [(file, self._index_of(file)) for file in period.files]
        # Most periods have no narrow value of a series that was widened, so their earlier checksum still holds.
        narrow_key = period.key(_digest_of(self._conversions_in(files)))
        checksum = self._cache.get(narrow_key)
        if checksum is None:
            checksum = self._read(period, files, check_stop)
        self._cache.put(narrow_key, checksum)
        self._cache.put(period.key(self.conversions), checksum)
        return checksum

    def _conversions_in(self, files: Sequence[Indexed]) -> dict[str, WideKeys]:
        if not self._widened:
            return {}
        devices = {device for _, index in files for device in index.devices}
        classes = self._widened.classes_in(_keys_in(files))
        return {device: keys for keys, members in classes.items() for device in members & devices}

    def _read(self, period: Period, files: Sequence[Indexed], check_stop: Callable[[], None]) -> Checksum:
        # A late point or a rewrite changes one tile of a large period. The others keep checksums of their own.
        if any(file.is_tile for file in period.files) and len(sets := list(related_sets(files))) > 1:
            parts = [replace(period, files=tuple(file for file, _ in related)) for related in sets]
            return sum((self.computed(part, check_stop) for part in parts), Checksum())
        for file in period.files:
            # Parquet's own checksums leave out the headers of pages, and a bad sector under a mapping kills the node.
            with self._noticing_damage(file) as path:
                verify_file(self._place.disk, path, file)
            check_stop()
        everything = Selection.all_of(files)
        whole = replace(period, deletions=())
        before = self.known(whole)
        if before is not None:
            affected = affected_in(period, files)
            if _SMALL_SHARE * affected.series < everything.series:
                hidden = self._sum(whole, files, affected, check_stop) - self._sum(period, files, affected, check_stop)
                return before - hidden
        return self._sum(period, files, everything, check_stop)

    def _sum(
        self, period: Period, files: Sequence[Indexed], selection: Selection, check_stop: Callable[[], None]
    ) -> Checksum:
        return VisibleFiles(self._place, period.deletions, self._widened, check_stop).checksum(files, selection)

    def _index_of(self, file: DataFile) -> FileIndex:
        """Read the index of a file without caching it.

        It is needed only once, so it should not displace the indexes that queries use.
        """
        with self._noticing_damage(file):
            return verified_index(self._place.disk, self._place.directory, file)

    @contextmanager
    def _noticing_damage(self, file: DataFile) -> Iterator[str]:
        """Provide the path of a file, and record any damage that the body finds, so that the node repairs it."""
        try:
            yield f"{self._place.directory}/{file.directory_path}"
        except Corruption as damage:
            self._place.health.damaged[file.directory_path] = damage
            raise FileDamaged(f"{damage.path} is damaged: {damage.what}") from damage


def _digest_of(conversions: dict[str, WideKeys]) -> bytes:
    if not conversions:
        return b""
    listed = sorted((device, sorted(keys)) for device, keys in conversions.items())
    return hashlib.blake2b(json.dumps(listed).encode()).digest()


def _keys_in(files: Sequence[Indexed]) -> set[ColumnKey]:
    return {key for _, index in files for key in index.keys}


def affected_in(period: Period, files: Sequence[Indexed]) -> Selection:
    """Return a selection that includes all series in `files` which the deletions of a period may affect."""
    devices: set[str] = set()
    names: set[str] = set()
    for _, index in files:
        for deletion in period.deletions:
            for affected, name in affected_devices(index.devices, deletion.target):
                devices.update(index.devices[at] for at in affected.tolist())
                names.update(index.columns if name == WILDCARD else (name,))
    return Selection(frozenset(devices), frozenset(names))

"""Lets a copy use the data files that an earlier node has left in this directory, as after `rejoin`.

They are a holding (local files that the copy may keep) like any other, so only a checksum decides whether they have the
source's points. The copy takes hard links, and never changes the earlier directory: any other file there may be an only
copy.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial

import structlog

from iotdb_cluster.cluster.transfer.copy_plan import Holding, staged_name
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import Busy, Corruption, FileDamaged, ReleaseTooOld, StorageFailure
from iotdb_cluster.storage.logstore.earlier_node import earlier_stores
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.storage.timeseries.parquet.catalog import salvage_manifest
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.usable import check_whole
from iotdb_cluster.storage.timeseries.store_history import StoreHistory
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.periods import Checksum

log = structlog.get_logger()

_UNREADABLE = (Corruption, StorageFailure, FileNotFoundError)
"""The errors that only make an earlier node's file unusable, and must not stop this node.

A person may move, lock or delete such files at any time.
"""


class EarlierFiles:
    """Finds and links the usable files of an earlier node, for one attempt to copy into the store of `history`.

    `on_compared` is called for each period that is read. The files may come from a second cluster, so none is taken
    whose format is later than `cluster_format`.
    """

    def __init__(
        self, disk: Disk, history: StoreHistory, cluster_format: int, on_compared: Callable[[Period], None]
    ) -> None:
        self._disk = disk
        self._history = history
        self._cluster_format = cluster_format
        self._on_compared = on_compared
        self._paths: dict[tuple[str, bytes], tuple[str, DataFile]] = {}
        """The directory and the original of each file of a holding, by its database and its digest."""

    def __contains__(self, file: DataFile) -> bool:
        return (file.database, file.digest) in self._paths

    @cached_property
    def _manifests(self) -> dict[str, Manifest]:
        """The manifests (lists of data files) of the stores that earlier nodes have left here, by directory.

        A manifest is left out if it is unreadable, has another version, or has a newer format than the cluster. The
        earlier replica of the same group comes first, because it most likely has that group's data.
        """
        manifests: dict[str, Manifest] = {}
        own_group = f"/{self._history.directory}"
        try:
            directories = earlier_stores(self._disk)
        except StorageFailure as failure:
            log.warning("earlier_files_not_used", reason=str(failure))
            return {}
        for directory in sorted(directories, key=lambda each: not each.endswith(own_group)):
            try:
                manifest, _ = salvage_manifest(self._disk, directory) or (Manifest(), [])
            except (*_UNREADABLE, ReleaseTooOld) as error:
                log.warning("earlier_files_not_used", path=directory, reason=str(error))
                continue
            if manifest.version == MANIFEST_VERSION and manifest.format <= self._cluster_format:
                manifests[directory] = manifest
        return manifests

    def holdings(self, database: str, widened: WidenedSeries) -> Iterator[Holding]:
        """Yield the files of a database in each store of an earlier node, as candidates that the copy may keep.

        Files that are known to be unusable are left out. The others get the names of fetched files, because the present
        store may use the original names.
        """
        for directory, manifest in self._manifests.items():
            listed = [file for each in manifest.databases if each.path == database for file in each.files]
            originals = {
                replace(file, name=staged_name(file), facts=None): file
                for file in listed
                if self._history.usable_earlier_files.get(f"{directory}/{file.directory_path}", True)
            }
            if not originals:
                continue
            for file in originals.values():
                self._paths.setdefault((database, file.digest), (directory, file))
            checksums = self._history.staged_checksums_of(directory, database, widened)
            checksum_of = partial(self._checksum, directory, originals, checksums)
            yield Holding(tuple(originals), manifest.deletions, checksum_of, (), manifest.recent_deletions)

    def _checksum(
        self, directory: str, originals: dict[DataFile, DataFile], checksums: PeriodChecksums, period: Period
    ) -> Checksum | None:
        period = replace(period, files=tuple(originals[file] for file in period.files))
        self._on_compared(period)
        if not all(self._is_usable(directory, file) for file in period.files):
            return None
        try:
            return checksums.computed(period)
        except (*_UNREADABLE, FileDamaged):
            return None  # The period is fetched.

    def _is_usable(self, directory: str, file: DataFile) -> bool:
        """Tell whether an earlier node's file is intact, by reading all of it. The result is remembered.

        A node often rejoins because of a bad disk, and a checksum of points covers neither the index nor the
        statistics.
        """
        path, known = f"{directory}/{file.directory_path}", self._history.usable_earlier_files
        is_usable = known.get(path)
        if is_usable is None:
            try:
                check_whole(self._disk, directory, file)
                self._history.tested.add([file])
                is_usable = True
            except _UNREADABLE as error:
                log.warning("earlier_files_not_used", path=path, reason=str(error))
                is_usable = False
            known[path] = is_usable
        return is_usable

    def link(self, file: DataFile, target: str) -> None:
        """Hard-link an earlier node's file to `target`. Raise `Busy` if that fails, and the next attempt will fetch the
        file.
        """
        directory, original = self._paths[file.database, file.digest]
        path, known = f"{directory}/{original.directory_path}", self._history.usable_earlier_files
        if not self._is_usable(directory, original):
            raise Busy(f"{path} is damaged or missing, so the copy must be planned again")
        # If this link is discarded, the file may have decayed. So it is tested again before a further one.
        known.pop(path, None)
        with suppress(FileNotFoundError):
            if self._disk.link(path, target):
                return
        known.update({f"{place}/{each.directory_path}": False for place, each in self._paths.values()})
        raise Busy(f"the file system cannot link {path}, so the copy must be planned again")

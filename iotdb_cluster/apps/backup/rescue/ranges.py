"""Assembles a database from several stopped replicas, each of which may be damaged in different time ranges."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from iotdb_cluster.apps.backup.rescue.findings import RescueFindings, rows_of_file, timestamp_text
from iotdb_cluster.apps.backup.rescue.scratch_store import ReplayedGroup
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.controllers.startup.group_maker import store_directory
from iotdb_cluster.cluster.transfer.copy_plan import plan_copy
from iotdb_cluster.cluster.transfer.range_sources import RangeSources
from iotdb_cluster.cluster.transfer.rebuild_inputs import rebuild_from
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Corruption, JobFailed
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.jobs.check import damaged_files, without_files
from iotdb_cluster.storage.timeseries.jobs.snapshots import restricted
from iotdb_cluster.storage.timeseries.ordering.rebuild import TwinDiffers, rebuilt
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.usable import Miswritten
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange


@dataclass(frozen=True, slots=True)
class CombinedDatabase:
    """A database as one replica had it at its last log entry, repaired with files of other replicas.

    These files replace the time ranges in which the replica's own files are unusable.
    """

    manifest: Manifest
    paths: Mapping[str, str]
    """For the `directory_path` of each file, its path on the scratch disk."""
    lost: Sequence[DataFile]
    """The corrupted files that no replica could replace. The manifest records them as lost."""
    outvoted: Sequence[UnknownRange]
    """The time ranges in which this replica differed from the majority, and which no other replica could replace."""


class RangeRescue:
    """Assembles one database of one data group from the undamaged time ranges of several stopped replicas.

    It tests the files of each replica once, when they are first needed.
    """

    def __init__(
        self, database: str, header: NodeId, replicas: Sequence[ReplayedGroup], scratch: Disk, findings: RescueFindings
    ) -> None:
        self._database = database
        self._header = header
        self._replicas = replicas
        self._scratch = scratch
        self._findings = findings
        self._offers: dict[str, RemoteHistory] = {}
        self._results: dict[str, CombinedDatabase] = {}
        self._decayed: set[str] = set()

    def combined(self, replica: ReplayedGroup) -> CombinedDatabase:
        if replica.directory not in self._results:
            self._results[replica.directory] = drive(self._combined(replica), MonotonicClock())
        return self._results[replica.directory]

    async def _combined(self, replica: ReplayedGroup) -> CombinedDatabase:
        offer = await self._offer_of(replica)
        helpers = [partial(self._offer_of, other) for other in self._replicas if other is not replica]
        sources = await RangeSources(offer, helpers).of_database(self._database)
        # A rescue cannot wait for a better replica, so it takes these points with a warning.
        outvoted = [each for each in sources.unavailable if each.cause is UnknownCause.OUTVOTED]
        offer = replace(offer, unknown=tuple(each for each in offer.unknown if each not in outvoted))
        plan = await plan_copy(offer, {}, range_sources=RangeSources(offer, helpers))
        paths = {name: source.path for name, source in plan.sources.items()}
        decayed = [file for file in plan.manifest.files if paths[file.directory_path] in self._decayed]
        manifest = plan.manifest
        lost: list[DataFile] = []
        checksums = replica.history.checksums_of(self._database, offer.widened)
        for file in decayed:
            mended = await self._with_rebuilt(file, checksums.stored_in(file), manifest, offer, paths)
            if mended is None:
                lost.append(file)
            else:
                manifest = mended
        return CombinedDatabase(without_files(manifest, lost), paths, lost, outvoted)

    async def _with_rebuilt(
        self, file: DataFile, checksum: Checksum | None, manifest: Manifest, offer: RemoteHistory, paths: dict[str, str]
    ) -> Manifest | None:
        """Rebuild a damaged file from a replica whose own damage lies elsewhere, and add the new files to `paths`.

        Returns the updated manifest, or None if no replica can supply the points.
        """
        times = UnknownRange(file.database, file.min_time, file.max_time, UnknownCause.DECAYED)
        for replica in self._replicas:
            helper = await self._offer_of(replica)
            rebuild = await rebuild_from(helper, offer, file, checksum)
            if rebuild is None or not RangeSources(offer).is_unchanged_at(helper, times):
                continue
            place = replica.history.place_at(replica.directory, manifest.format)
            try:
                mended, written = rebuilt(place, self._header, manifest, rebuild)
            except (JobFailed, TwinDiffers) as failure:
                self._findings.say(f"{replica.source}: its files cannot replace a damaged one: {failure.message}")
                continue
            paths.update({each.directory_path: helper.path_of(each) for each in written})
            return mended
        return None

    async def _offer_of(self, replica: ReplayedGroup) -> RemoteHistory:
        if replica.directory not in self._offers:
            manifest, history = restricted(replica.manifest, {self._database}), replica.history
            unknown = {*history.unknown_ranges(manifest), *self._damaged_ranges(replica, manifest)}
            offer = RemoteHistory.of_manifest(
                manifest, replica.directory, lambda each: history.checksums_of(each.path, each.widened)
            )
            self._offers[replica.directory] = replace(offer, unknown=tuple(sorted(unknown)))
        return self._offers[replica.directory]

    def _damaged_ranges(self, replica: ReplayedGroup, manifest: Manifest) -> list[UnknownRange]:
        self._findings.say(f"{replica.source}: checking the files of {self._database}")
        ranges: list[UnknownRange] = []
        for file, damage in damaged_files(self._scratch, replica.directory, manifest):
            original = f"{store_directory(self._header)}/{file.directory_path}"
            self._findings.note_damage(replica.source, Corruption(original, damage.offset, damage.what))
            cause = UnknownCause.INVALID if isinstance(damage, Miswritten) else UnknownCause.DECAYED
            ranges.append(UnknownRange(file.database, file.min_time, file.max_time, cause, file.digest))
            if cause is UnknownCause.DECAYED:
                self._decayed.add(f"{replica.directory}/{file.directory_path}")
        return ranges

    def report(self, saved: CombinedDatabase, precision: Precision) -> None:
        def text_of(unknown: UnknownRange) -> str:
            first, last = (timestamp_text(time, precision) for time in (unknown.first, unknown.last))
            return f"{self._database} from {first} to {last}"

        for file in saved.lost:
            self._findings.note_lost(rows_of_file(file, precision))
        for unknown in saved.outvoted:
            self._findings.note_uncertain(f"{text_of(unknown)} comes from a replica that differed from the others")
        if saved.lost:
            self._findings.note_uncertain(
                f"the other directories may have some of the lost rows of {self._database}. Back each up by itself "
                "into another destination, and add its points with 'restore --merge'"
            )

"""Lets a new backup generation keep files of the previous one, even if the replica has the same points in other files.

Each replica flushes and compacts at its own moments. So without this module, a backup would copy everything again
whenever its usual replica is off, or has rewritten its history as *tiles* (files that are sorted by series).

The files are chosen as for any copy of a replica (`cluster/transfer/copy_plan.py`). The saved files of a *period*, a
time range with a checksum of its own, are kept only if the checksum equals the replica's. A generation saves the
checksums that its replica knew. To compute a checksum, a backup reads its own files only where tiles have replaced
them, or where a deletion or the widening of a type may have changed their points. An *offer* is the list of files that
a replica provides for copying.
"""

from collections.abc import Container, Iterable
from dataclasses import replace

from iotdb_cluster.apps.backup.archive import archived
from iotdb_cluster.apps.backup.parts import BackupPart, OfferedPart, content_of_buckets
from iotdb_cluster.apps.backup.saved_checksums import SavedChecksums, TypeChanges
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.copy_plan import Holding, plan_copy
from iotdb_cluster.cluster.transfer.pull import is_damage
from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.storage.timeseries.memory.deletions import DeletionList
from iotdb_cluster.types.periods import Checksum, PeriodSummary
from iotdb_cluster.types.spans import Pair, pair_up

_LARGER_MAX = 2
"""The factor by which saved files may be larger than the replica's and still be kept.

If they are larger still, most of their points have been deleted in the cluster.
"""


def part_to_save(
    database: str, offered: OfferedPart, earlier: Iterable[BackupPart], unusable: Container[str], reader: SavedChecksums
) -> BackupPart:
    """Choose the files to save for one data group's share (part) of a database, given a replica's offer.

    Files of the last generation may be reused where they have the same points. The files in the result have the names
    that they get in the backup.

    `earlier` are the parts of the last generation. `unusable` has the `directory_path` of files that must not be
    kept.
    """
    as_offered = BackupPart(offered.node, archived(offered.content), offered.buckets, offered.checksums)
    if offered.history is None:
        return as_offered
    as_offered = replace(as_offered, recent_deletions=deletions_of(database, offered.history.manifest.recent_deletions))
    before = next((part for part in earlier if _is_comparable(part, offered)), None)
    if before is None:
        return as_offered
    candidates = _CandidatePeriods(database, before, offered, reader)
    if not candidates.periods:
        return as_offered
    saved = before.content
    holding = Holding(
        saved.files, saved.deletions, candidates.checksum_of, unusable, before.recent_deletions, is_copy=True
    )
    try:
        planning = plan_copy(offered.history, {database: [holding]}, {database}, range_sources=offered.range_sources)
        plan = drive(planning, MonotonicClock())
    except RequestError as error:
        if not is_damage(error):
            raise
        # No replica can compute the checksum of a miswritten file, but each can still serve its bytes.
        return as_offered
    content = archived(content_of_buckets(plan.manifest, database, offered.buckets))
    # The last expiry of each TTL comes along with a new deletion, and makes the saved one redundant.
    content = replace(content, deletions=DeletionList(content.deletions).all())
    known = {period.first: checksum for period, checksum in plan.periods[database] if checksum is not None}
    part = replace(as_offered, content=content, checksums=known)
    # The next backup asks the replica that has most of these files, because equal files need no checksums.
    return part if 2 * _offered_bytes(part, offered) >= content.size_bytes else replace(part, node=before.node)


def _is_comparable(part: BackupPart, offered: BackupPart) -> bool:
    """Tell whether a saved and an offered share of a database have the same buckets and the same incarnation of it.

    Otherwise their files cannot be mixed, because the deletions of each share apply only to its own buckets (hash
    partitions).
    """
    incarnations = [each.incarnation for each in part.content.databases]
    return part.buckets == offered.buckets and incarnations == [each.incarnation for each in offered.content.databases]


class _CandidatePeriods:
    """The time ranges of the last backup whose files are worth keeping instead of copying the replica's files.

    They are only candidates: their files are kept if a checksum shows that they have the same points.
    """

    def __init__(self, database: str, before: BackupPart, offered: BackupPart, reader: SavedChecksums) -> None:
        self.periods: dict[int, Period] = {}
        """The saved time ranges whose files may be kept, by their first timestamp."""
        self._worth_reading: set[int] = set()
        self._known = before.checksums
        self._types = TypeChanges(before.widened_series(), offered.widened_series())
        self._reader = reader
        self._choose(database, before, offered)
        reader.expect(sum(self.periods[first].size for first in self._worth_reading))

    def _choose(self, database: str, before: BackupPart, offered: BackupPart) -> None:
        digests = {file.digest for file in offered.content.files}
        tile_starts = {file.min_time for file in offered.content.files if file.is_tile}
        advancing = _expiry_ends(offered) - _expiry_ends(before)
        periods = list(periods_of(before.content.files, deletions_of(database, before.content.deletions)))
        for pair in pair_up(periods, offered.periods()):
            own_bytes = sum(period.size for period in pair.own)
            common_bytes = sum(file.size for period in pair.own for file in period.files if file.digest in digests)
            is_wasteful = own_bytes > _LARGER_MAX * sum(each.size for each in pair.other)
            # Both sides would read such a range again every night. Its files are copied only once.
            is_expiring = any(pair.first <= end < pair.last for end in advancing)
            if common_bytes == own_bytes or is_wasteful or is_expiring:
                continue
            if all(period.first in self._known for period in pair.own) or _may_have_become_tiles(pair, tile_starts):
                self.periods |= {period.first: period for period in pair.own}
                # If the offer has most of these files, copying its others costs less than reading all.
                if 2 * common_bytes < own_bytes:
                    self._worth_reading.update(period.first for period in pair.own)

    def checksum_of(self, wanted: Period) -> Checksum | None:
        """Return the checksum of a saved time range, with its values converted to the types that the series have now.

        Returns None if the checksum is unknown and not worth computing, or cannot be computed.

        This implements `Holding.checksum_of`. The copy plan may have added deletions to `wanted`.
        """
        saved = self.periods.get(wanted.first)
        if saved is None:
            return None
        known = self._known.get(saved.first)
        has_same_deletions = wanted == saved or wanted.key(b"") == saved.key(b"")
        if known is not None and has_same_deletions and not self._types.selection.series:
            return known
        return self._reader.computed(saved, known, wanted, self._types) if saved.first in self._worth_reading else None


def _expiry_ends(part: BackupPart) -> set[int]:
    """The times up to which TTLs have deleted points."""
    return {end for each in part.content.databases for end in (each.expired, *each.device_expiry.times.values())}


def _may_have_become_tiles(pair: Pair[Period, PeriodSummary], tile_starts: Container[int]) -> bool:
    """Tell whether the replica may have rewritten the saved points of a time range as tiles (series-sorted files).

    `pair` has the saved files as `own`, and the replica's files as `other`. The result is False if the replica's files
    reach beyond the saved time range, because reading the saved files could then only show a difference.
    """
    is_covered = (pair.own[0].first, pair.own[-1].last) == (pair.first, pair.last)
    had_tiles = any(file.is_tile for period in pair.own for file in period.files)
    return is_covered and not had_tiles and any(each.first in tile_starts for each in pair.other)


def _offered_bytes(part: BackupPart, offered: BackupPart) -> int:
    digests = {file.digest for file in offered.content.files}
    return sum(file.size for file in part.content.files if file.digest in digests)

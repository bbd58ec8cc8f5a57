"""Defines the parts of a database's backup, each of which comes from one replica of one data group.

A database is divided into 120 *buckets* (hash partitions of its devices), and a *part* has the buckets that one data
group holds. The parts are not combined, because the numbers of deletions and the versions of files are valid in one
store only. A *period* is a time range of data files that has a checksum of its own.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC

from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord
from iotdb_cluster.cluster.metagroup.continuous.state import latest_expiry
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.transfer.pull import pull_file
from iotdb_cluster.cluster.transfer.range_sources import RangeSources
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.columns.widening import NONE_WIDENED, WidenedSeries
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.history.periods import periods_of
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent, move_content_of, of_buckets
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.types.buckets import BUCKETS, Buckets
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.periods import Checksum, PeriodSummary
from iotdb_cluster.types.precision import LEAST_TIME, Precision

ALL_BUCKETS = frozenset(range(BUCKETS))


@dataclass(frozen=True, slots=True, eq=False)
class BackupPart:
    """One data group's share of a database's backup: the files, series and deletions of some buckets (hash partitions).

    It shows these buckets as they were after one entry of the group's log. Its files may have rows of other buckets,
    too. `node` is the replica that has most of these files. A database that is not sharded has one part with all
    buckets.
    """

    node: int
    content: MoveContent
    buckets: Buckets
    checksums: Mapping[int, Checksum] = field(default_factory=dict)
    """The checksums that the replica knew for time ranges of its files, by the first timestamp of each range.

    They cover all rows of the files, including those outside `buckets`.
    """
    recent_deletions: tuple[Deletion, ...] = ()
    """The recent deletions in the replica's manifest.

    They are not applied to the saved files. They only tell the next backup which deletions are new.
    """

    def periods(self) -> list[PeriodSummary]:
        return [period.summary(self.checksums.get(period.first)) for period in periods_of(self.content.files, ())]

    def widened_series(self) -> WidenedSeries:
        return next((database.widened for database in self.content.databases), NONE_WIDENED)


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class OfferedPart(BackupPart):
    read: Callable[[DataFile, int], bytes]
    """A function that returns some bytes of a file, from an offset on."""
    history: RemoteHistory | None = None
    """The files that a running node offers for copying, or None if the part comes from a stopped node."""
    range_sources: RangeSources | None = None
    """The replicas from which each time range of `history` can be read, for example if this node's file is damaged."""

    def renew(self) -> None:
        """Send a small request to the node, so that it keeps the files that it has offered for copying.

        Nothing is sent for a part without files, or without a `history`. Raises `RequestError`.
        """
        if self.history is not None and self.content.files:
            drive(self.history.periods(self.content.files[0].database, LEAST_TIME, LEAST_TIME), MonotonicClock())

    def pull(self, file: DataFile, disk: Disk, path: str, on_bytes: Callable[[int], None] = lambda count: None) -> None:
        """Copy one of the offered data files to `path` on `disk`, and verify the copy."""

        async def read(offset: int) -> bytes:
            chunk = self.read(file, offset)
            on_bytes(len(chunk))
            return chunk

        drive(pull_file(disk, file, path, read), MonotonicClock())


def content_in(manifest: Manifest, state: MetaState, database: str, buckets: Buckets) -> MoveContent:
    """Return a store's files, series and deletions for some buckets (hash partitions) of a database.

    The result is empty if the store has another incarnation of the database than `state`.
    """
    if not has_database(manifest, state, database):
        return MoveContent(manifest.covered)
    return content_of_buckets(manifest, database, buckets)


def has_database(manifest: Manifest, state: MetaState, database: str) -> bool:
    incarnation = state.incarnation_of(database)
    return any((each.path, each.incarnation) == (database, incarnation) for each in manifest.databases)


def content_of_buckets(manifest: Manifest, database: str, buckets: Buckets) -> MoveContent:
    return of_buckets(move_content_of(manifest, [database]), {database: None if buckets == ALL_BUCKETS else buckets})


def uncovered(parts: Iterable[BackupPart]) -> Buckets:
    return ALL_BUCKETS.difference(*(part.buckets for part in parts))


def losses_in(parts: Iterable[BackupPart]) -> set[FileLoss]:
    return {loss for part in parts for database in part.content.databases for loss in database.losses}


def expired_times(state: MetaState, path: str, parts: Sequence[BackupPart]) -> dict[str, int]:
    """Return the latest time up to which TTLs may ever have deleted points of a database, by device or pattern."""
    expired = dict(state.continuous_queries.expired)
    for database in (database for part in parts for database in part.content.databases):
        last = database.device_expiry.times or {ROOT + BELOW: max(database.expired, LEAST_TIME)}
        expired = latest_expiry(expired, last)
    return expiry_in(path, expired)


def incomplete_records(
    state: MetaState, path: str, parts: Sequence[BackupPart], target: str
) -> tuple[IncompleteRecord, ...]:
    """Return the records of the time ranges that a saved database was known to lack, renamed for its copy at `target`.

    The lost data files that the replicas have recorded in `parts` are included, because the meta group may not have
    heard of every loss.
    """
    records = {loss.id: IncompleteRecord.of_loss(path, loss) for loss in sorted(losses_in(parts))}
    records |= {record.id: record for record in state.continuous_queries.incomplete if record.database == path}
    return tuple(record.moved_to(target) for record in records.values())


def warn_of_disputes(database: str, parts: Sequence[OfferedPart], precision: Precision, progress: Progress) -> None:
    spans = [span for part in parts if part.history is not None for span in part.history.disputed_in(database)]
    if not spans:
        return
    times = min(span.first for span in spans), max(span.last for span in spans)
    first, last = (time_text(time, UTC, precision) or str(time) for time in times)
    progress.say(
        f"warning: replicas of {database} differ between {first} and {last}, and this copy has only one side. "
        "Run 'iotdb-cluster resolve', and then repeat this command"
    )

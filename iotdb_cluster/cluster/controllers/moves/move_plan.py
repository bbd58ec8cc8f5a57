"""Plans which files a move must fetch, and keeps the staged files that already hold the source's points.

It uses the same planner as the copying of snapshots.
"""

from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyProgress, PlannedOffer
from iotdb_cluster.cluster.controllers.moves.sources import MoveSource
from iotdb_cluster.cluster.transfer.copy_plan import CopyPlan, Holding, plan_copy
from iotdb_cluster.cluster.transfer.earlier_files import EarlierFiles
from iotdb_cluster.cluster.transfer.history_marks import MARK_MAX_COUNT
from iotdb_cluster.cluster.transfer.range_sources import RangeSources
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import FileDamaged, MalformedInput
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent, check_digests, with_staged_names
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, DatabaseContent, DataFile
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.periods import Checksum


class MovePlan:
    """Decides which of the files that a move's source offers must be fetched, given the files already staged for the
    move.

    The staged files may have come from any source.

    With `is_local`, the offered files are on this node's disk. Linking them is cheaper than reading staged files to
    compare them.
    """

    def __init__(
        self, store: GroupStore, move: int, offer: RemoteHistory, progress: CopyProgress, *, is_local: bool
    ) -> None:
        self._staging = store.moves.staging(move)
        self._move = move
        self._offer = offer
        self._progress = progress
        self._is_local = is_local
        self._checksums = {
            database.path: store.moves.checksums_of(move, database.path, offer.widened)
            for database in offer.manifest.databases
        }

    async def applied_to(
        self, source: MoveSource, earlier: EarlierFiles, give_way: Callable[[], Awaitable[None]]
    ) -> MoveSource:
        """Plan the copy, and return `source` with a set of files that holds exactly its points.

        Files that are already here get an empty path.
        """
        range_sources = RangeSources(self._offer, source.helpers, is_move=True)
        holdings = self._with_earlier_files(earlier)
        plan = await plan_copy(self._offer, holdings, between_ranges=give_way, range_sources=range_sources)
        content = MoveContent.of(plan.manifest)
        check_digests(content)
        self._remember_checksums(plan)
        path_of = {(file.database, file.digest): plan.sources[file.directory_path].path for file in plan.fetched}
        nodes = {file.digest: plan.sources[file.directory_path].node for file in plan.fetched}
        helper_nodes = {digest: node for digest, node in nodes.items() if node is not None and node != self._offer.node}
        content = with_staged_names(self._move, content)
        paths = tuple(path_of.get((file.database, file.digest), "") for file in content.files)
        return replace(source, content=content, paths=paths, helper_nodes=helper_nodes)

    def damaged_in(self, content: MoveContent) -> tuple[DataFile, ...]:
        """Return the files of `content` whose staged copies turned out to be damaged when they were read for a
        comparison.
        """
        return tuple(file for file in content.files if file.directory_path in self._checksums[file.database].damaged)

    def _with_earlier_files(self, earlier: EarlierFiles) -> dict[str, list[Holding]]:
        """Return the staged files by database. The first round adds those that an earlier node has left here, unless
        the source is this node.

        The deletions of those earlier files are left out, because they would hit the target's own buckets.
        """
        holdings = self._holdings()
        if not self._is_local and self._progress.last_copied is None:
            for path in self._checksums:
                for holding in earlier.holdings(path, self._offer.widened):
                    holdings.setdefault(path, []).append(replace(holding, deletions=(), recent_deletions=()))
        return holdings

    def _holdings(self) -> dict[str, list[Holding]]:
        last = self._progress.last_copied
        if last is not None and self._staging.is_complete(last.content):
            return self._holdings_of(last.content, self._common_marks(last))
        staged = self._staged_content()
        if staged is None:
            return {}
        return self._holdings_of(_without(staged, set(self._staging.missing(staged))), {})

    def _common_marks(self, last: PlannedOffer) -> dict[str, list[int]]:
        """For each database, the times up to which this offer has the same files and deletions as the last one."""
        times: dict[str, list[int]] = {}
        if last.offer.widened.of_device == self._offer.widened.of_device:
            for mark in set(last.offer.marks).intersection(self._offer.marks):
                times.setdefault(mark.database, []).append(mark.last)
        return times

    def _holdings_of(self, staged: MoveContent, marked: Mapping[str, Sequence[int]]) -> dict[str, list[Holding]]:
        holdings: dict[str, list[Holding]] = {}
        for database in staged.databases:
            if (checksums := self._checksums.get(database.path)) is not None:
                checksum_of = partial(self._checksum, checksums)
                holding = Holding(database.files, staged.deletions, checksum_of, checksums.damaged, is_copy=True)
                holdings[database.path] = [replace(holding, equal_until=_last_border(database, marked))]
        return holdings

    def _staged_content(self) -> MoveContent | None:
        """Return the content that the last attempt wanted to stage, or None if there is no usable record of it."""
        try:
            content = self._staging.sealed() or self._staging.content()
        except MalformedInput:
            return None
        if content is None or content.version != MANIFEST_VERSION:
            return None
        return with_staged_names(self._move, content)

    def _checksum(self, checksums: PeriodChecksums, period: Period) -> Checksum | None:
        if self._is_local:
            return None
        try:
            checksum = checksums.computed(period)
        except FileDamaged:
            return None
        self._progress.note_comparison(period)
        return checksum

    def _remember_checksums(self, plan: CopyPlan) -> None:
        """Save the known checksums of the planned files, so that these files need not be read if the source changes."""
        for path, periods in plan.periods.items():
            for period, checksum in periods:
                if checksum is not None:
                    self._checksums[path].remember(period, checksum)


def _without(content: MoveContent, files: Container[DataFile]) -> MoveContent:
    databases = [
        replace(each, files=tuple(file for file in each.files if file not in files)) for each in content.databases
    ]
    return replace(content, databases=tuple(databases))


def _last_border(database: DatabaseContent, marked: Mapping[str, Sequence[int]]) -> int | None:
    """Return the latest timestamp in `marked` that lies inside no staged file of a database, or None.

    Only the last `MARK_MAX_COUNT` are tried. Up to these timestamps, the source offers the same files as last time. But
    staged files from another replica may have other boundaries than those of the present source.
    """
    for time in sorted(marked.get(database.path, ()), reverse=True)[:MARK_MAX_COUNT]:
        if not any(file.min_time <= time < file.max_time for file in database.files):
            return time
    return None

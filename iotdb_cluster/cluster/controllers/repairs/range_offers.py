"""Prepares the two offers with which an open replica replaces some time ranges.

A damaged replica needs only a few time ranges from a peer, and that peer may be damaged or wrong elsewhere. So the
roles of a normal copy are reversed: the replica's own store makes the *offer*, which is a pinned view of its files at
one log entry, and names the damaged ranges as *unknown*. The peer is only a *helper* for these ranges. All other time
ranges stay as they are, whatever the helper has there.

A helper may serve a range only if it provably has the points that the replica should have at the entry of its own
offer. If the range has been written in between, both replicas flush at the same entry first. See
docs/internals/storage.md, "Damaged files".
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass

from iotdb_cluster.cluster.controllers.repairs.aligned_offers import (
    AskHelper,
    UnknownRangesOf,
    has_flushed_both,
    offers_at_one_entry,
    own_offer,
)
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import wait_for_job
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.range_sources import RangeSources, at_hand
from iotdb_cluster.cluster.transfer.rebuild_inputs import rebuild_from
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.columns.widening import NONE_WIDENED
from iotdb_cluster.storage.timeseries.ordering.rebuild import Rebuild
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import overlapping
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange


@dataclass(frozen=True, slots=True)
class RangeOffers:
    own: RemoteHistory
    helper: RemoteHistory
    served: set[UnknownRange]
    unproved: set[UnknownRange]
    """The wanted ranges that the helper may have intact, but at a log index at which their points may be different."""
    rebuilds: list[Rebuild]
    """The plans to write single damaged files again, instead of replacing their whole time ranges.

    If there are any, this attempt carries out only these, and the other served ranges follow in the next one.
    """

    @property
    def refused(self) -> set[UnknownRange]:
        """The wanted time ranges in which the helper (the other replica) is damaged or outvoted, too."""
        return set(self.own.unknown) - self.served - self.unproved


class RangeOfferMaker:
    """Gets views (offers) of the files of this replica and of one peer, the *helper*, and finds the time ranges that
    the helper can repair.

    `wanted` returns the ranges to replace, given a snapshot of this replica's store.
    """

    def __init__(
        self,
        member: DataGroupMember,
        ask: AskHelper,
        wanted: UnknownRangesOf,
        *,
        may_rebuild: bool,
        tries_twins: bool,
    ) -> None:
        self._tries_twins = tries_twins
        self._may_rebuild = may_rebuild
        self._member = member
        self._context = member.context
        self._ask = ask
        self._wanted = wanted

    @asynccontextmanager
    async def offers(self) -> AsyncIterator[RangeOffers]:
        """Yield views of the files of this replica and of a peer (the helper), with the time ranges that the helper can
        repair.

        If it can repair any, this replica keeps its files, and the log entries that they do not cover yet, until the
        body of the `async with` ends.

        The views are compared up to twice, because a repair is retried again and again if no replica has the range. The
        first comparison flushes nothing and stops no compaction. Only if it shows that the helper may have a wanted
        range does this replica pause its compactions, flush together with the helper if necessary, and compare again.
        """
        helper = await self._ask(0, self._context.settings.snapshot_timeout_ms)
        with own_offer(self._member, self._wanted) as own:
            first = await self._compared(own, helper)
        aligns = bool(first.unproved) and await self.has_flushed_both()
        if not (first.served or aligns):
            yield first
            return
        store = self._member.store
        with store.history.copying(), self._keeping_log(), ExitStack() as pins:
            await wait_for_job(self._context, store)
            if aligns:
                own, helper = await offers_at_one_entry(self._member, self._ask, self._wanted, pins)
            else:
                own = pins.enter_context(own_offer(self._member, self._wanted))
            yield await self._compared(own, helper)

    async def has_flushed_both(self) -> bool:
        """Flush this replica and the helper. Return False if one of them lags, or cannot flush."""
        return await has_flushed_both(self._member, self._ask)

    @contextmanager
    def _keeping_log(self) -> Iterator[None]:
        self._member.log_keeper.needed_from = self._member.store.covered.index
        try:
            yield
        finally:
            self._member.log_keeper.needed_from = None

    async def _compared(self, own: RemoteHistory, helper: RemoteHistory) -> RangeOffers:
        """Work out which time ranges the other replica (`helper`) serves, and which damaged files to write again one by
        one.

        A tile (a file of history that is sorted by series) is always written again if possible, because many other
        files share its time range. Any other file is written again only if the helper cannot serve its whole range.
        """
        range_sources = RangeSources(own, [at_hand(helper)])
        served = set(own.unknown)
        unproved: set[UnknownRange] = set()
        for path in sorted({unknown.database for unknown in own.unknown}):
            sources = await range_sources.of_database(path)
            served.difference_update(sources.unavailable)
            unproved |= sources.unproved
        rebuilds: list[Rebuild] = []
        for unknown, file in self._rebuildable(own):
            is_wanted = file.is_tile or not (unknown in served or unknown in unproved)
            rebuild = await rebuild_from(helper, own, file, self._checksum_of(file)) if is_wanted else None
            if rebuild is not None and range_sources.is_unchanged_at(helper, unknown):
                rebuilds.append(rebuild)
                served.add(unknown)
            elif rebuild is not None:
                unproved.add(unknown)
        return RangeOffers(own, helper, served, unproved - served, rebuilds)

    def _checksum_of(self, file: DataFile) -> Checksum | None:
        checksums = self._member.store.history.checksums_of(file.database, NONE_WIDENED)
        return checksums.stored_in(file) if self._tries_twins else None

    def _rebuildable(self, own: RemoteHistory) -> Iterator[tuple[UnknownRange, DataFile]]:
        """Yield the files whose bytes no longer match their checksums, and that may be written again one by one, each
        with its range.

        A file that was written wrongly is left out, because its recorded bounds may be wrong. So is a file in a range
        in which replicas disagree, because the new file would overwrite this replica's version of the points.
        """
        store = self._member.store
        files = {file.digest: file for file in filter(None, map(store.files.data_file, store.health.damaged_paths))}
        disputes = store.history.disputes.by_database()
        for unknown in own.unknown if self._may_rebuild else ():
            is_disputed = overlapping([unknown], disputes.get(unknown.database, ()))
            if unknown.cause is UnknownCause.DECAYED and unknown.digest in files and not is_disputed:
                yield unknown, files[unknown.digest]

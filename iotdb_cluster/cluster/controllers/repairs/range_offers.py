"""The two offers by which a replica in use replaces some time ranges (docs/internals/storage.md, "Damaged files").

The replica's own store makes the offer, and names these ranges as unknown. Another member is its helper. So all other
times stay as they are, and it does not matter what the helper has there.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, replace

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.copy_attempt import wait_for_job
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.range_sources import RangeSources, at_hand
from iotdb_cluster.cluster.transfer.rebuild_inputs import rebuild_from
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.columns.widening import NONE_WIDENED
from iotdb_cluster.storage.timeseries.ordering.rebuild import Rebuild
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import overlapping
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

log = structlog.get_logger()

HOLD_MS = 10_000
"""A replica holds committed entries back for at most so long. Usually that takes two small flushes."""

AskHelper = Callable[[LogIndex, int], Awaitable[RemoteHistory]]
"""Gets an offer that reaches at least an entry, within a timeout."""


@dataclass(frozen=True, slots=True)
class RangeOffers:
    own: RemoteHistory
    helper: RemoteHistory
    served: set[UnknownRange]
    unproved: set[UnknownRange]
    """The helper may have these, but at another index."""
    rebuilds: list[Rebuild]
    """For the served ranges of which only the damaged file is replaced. They go first, and the others next time."""

    @property
    def refused(self) -> set[UnknownRange]:
        """The helper cannot vouch for these times either."""
        return set(self.own.unknown) - self.served - self.unproved


class RangeOfferMaker:
    """`wanted` gives the ranges to replace in a snapshot of the member's store."""

    def __init__(
        self,
        member: DataGroupMember,
        ask: AskHelper,
        wanted: Callable[[Manifest], Iterable[UnknownRange]],
        *,
        may_rebuild: bool,
        tries_twins: bool,
    ) -> None:
        self._tries_twins = tries_twins
        self._may_rebuild = may_rebuild and supports(member.cluster_format, Feature.UNKNOWN_RANGES)
        self._member = member
        self._context = member.context
        self._ask = ask
        self._wanted = wanted

    @asynccontextmanager
    async def offers(self) -> AsyncIterator[RangeOffers]:
        """If the helper serves a range, the files of the own offer and the log after it stay until the body ends.

        A range that nobody has is asked for again and again. So the first look causes no flush, and stops no merge.
        """
        helper = await self._ask(0, self._context.settings.snapshot_timeout_ms)
        with self._own_offer() as own:
            first = await self._compared(own, helper)
        aligns = bool(first.unproved) and await self._has_flushed_both()
        if not (first.served or aligns):
            yield first
            return
        store = self._member.store
        with store.history.copying(), self._keeping_log(), ExitStack() as pins:
            await wait_for_job(self._context, store)
            if aligns:
                own, helper = await self._at_one_entry(pins)
            else:
                own = pins.enter_context(self._own_offer())
            yield await self._compared(own, helper)

    async def _has_flushed_both(self) -> bool:
        """Empty both memories, so that the next flushes are short. False if a replica lags, or cannot flush."""
        member, timeout_ms = self._member, self._context.settings.connection_time_out_ms
        try:
            helper = await self._ask(member.applied.index, timeout_ms)
            deadline = Deadline.after(self._context.clock, timeout_ms)
            await member.flushing.flush_up_to(helper.manifest.covered.index, deadline)
        except RequestError as refusal:
            log.info("replicas_not_level", group=member.group, reason=str(refusal))
            return False
        return True

    async def _at_one_entry(self, pins: ExitStack) -> tuple[RemoteHistory, RemoteHistory]:
        """Let this replica flush after the very entry of the helper's offer.

        A range that is being written differs between any two indexes. The replica still votes and acknowledges.
        """
        member, runtime = self._member, self._context.runtime
        deadline = Deadline.after(self._context.clock, HOLD_MS)
        try:
            await runtime.run_in_turn(lambda: member.apply_up_to(member.applied.index))
            helper = await self._ask(member.applied.index, HOLD_MS)
            index = helper.manifest.covered.index
            await runtime.run_in_turn(lambda: member.apply_up_to(index))
            await member.flushing.flush_up_to(index, deadline)
            return pins.enter_context(self._own_offer()), helper
        finally:
            runtime.call_soon(lambda: member.apply_up_to(None))

    @contextmanager
    def _keeping_log(self) -> Iterator[None]:
        self._member.log_keeper.needed_from = self._member.store.covered.index
        try:
            yield
        finally:
            self._member.log_keeper.needed_from = None

    @contextmanager
    def _own_offer(self) -> Iterator[RemoteHistory]:
        store = self._member.store
        history, snapshot = store.history, store.snapshots.take()
        try:
            offer = RemoteHistory.of_manifest(
                snapshot.manifest, history.directory, lambda each: history.checksums_of(each.path, each.widened)
            )
            has_checksums = supports(self._member.cluster_format, Feature.PERIOD_CHECKSUMS)
            unknown = tuple(sorted(self._wanted(snapshot.manifest)))
            yield replace(offer, unknown=unknown, is_own=True, has_checksums=has_checksums)
        finally:
            store.snapshots.release(snapshot)

    async def _compared(self, own: RemoteHistory, helper: RemoteHistory) -> RangeOffers:
        """A tile is rebuilt, because its period is large. Any other file is if the helper lacks its whole range."""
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
        """An invalid file may have wrong bounds. In disputed times, a rebuilt file would overwrite this side."""
        store = self._member.store
        files = {file.digest: file for file in filter(None, map(store.files.data_file, store.health.damaged_paths))}
        disputes = store.history.disputes.by_database()
        for unknown in own.unknown if self._may_rebuild else ():
            is_disputed = overlapping([unknown], disputes.get(unknown.database, ()))
            if unknown.cause is UnknownCause.DECAYED and unknown.digest in files and not is_disputed:
                yield unknown, files[unknown.digest]

"""Defines where a backup or a published copy gets its points from, and implements that for a running cluster.

A replica makes an *offer*: a consistent list of its data files, which it keeps available while they are being read. A
database consists of *parts*, one for each data group that holds some of its buckets.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

from iotdb_cluster.apps.backup.parts import ALL_BUCKETS, OfferedPart, content_in, has_database, uncovered
from iotdb_cluster.apps.copying.calls import Calls, state_of
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.datagroup.held_slots import slots_in
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.transfer.copy_plan import CopyPlan, plan_copy
from iotdb_cluster.cluster.transfer.pull import is_damage
from iotdb_cluster.cluster.transfer.range_sources import RangeSources, RangeUnavailable
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import (
    CommandRefused,
    MalformedInput,
    OutcomeUnknown,
    RequestError,
    SlotMoving,
    StatusCode,
    Unreachable,
)
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.periods import Detail, PeriodsRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.buckets import Buckets
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.membership import Membership

Work = Callable[[OfferedPart], None]

READ_TIMEOUT_MS = 10_000
"""The time without progress after which a read of a file is tried at another replica."""
WITHDRAW_TIMEOUT_MS = 2_000
"""The longest time that a finished command waits for a node when it withdraws that node's offer of files."""
CHECKSUM_RETRIES = 10
"""How often a request for checksums is repeated while its node is still reading."""
ATTEMPTS = 8
"""The most attempts to copy one data group's share of a database.

The copy starts again if a node fails, or if the data moves to another group.
"""
REPAIR_WAIT_S = 15
"""The pause in seconds before a retry, if no replica has undamaged files for a time range.

The replicas may be rebuilding these files from each other.
"""


RENAME_WAIT_S = 2
"""The pause in seconds before all snapshots are taken again, in which a rename can delete its other old series."""


class _PointsRenamed(CommandRefused):
    """A rename has deleted old series since the first snapshot, so their points may be in none of the snapshots."""


class Source(Protocol):
    state: MetaState
    """The cluster's metadata: the databases, their TTLs and tag keys, and the accounts."""

    def read_whole[T](self, read: Callable[[], T], progress: Progress) -> T:
        """Call `read`, which uses all databases that it needs, and return its result.

        A rename can move points from a data group that is read later to one that was read earlier. Then `read` is
        interrupted before it gets the later part, and is called again with a new `state`. Raises `CommandRefused` if
        that keeps happening.
        """

    def use(self, path: str, work: Work) -> list[OfferedPart]:
        """Call `work` with each part of a database, which is the share that one data group holds.

        If a replica fails meanwhile, `work` is called again with the files of another replica. Returns the parts for
        which `work` succeeded. They have no bucket (hash partition) in common, and may not cover the whole database if
        the source lacks some buckets.
        """

    def lost_to_drops(self) -> set[str]:
        """Return the databases of `state` that were dropped during the backup, so that their copy may be incomplete."""


@dataclass(frozen=True, slots=True, eq=False)
class _Offer:
    """A snapshot of one replica's store, whose files its node keeps available for copying."""

    group: int
    node: int
    history: RemoteHistory
    slots: GroupSlots
    dropped: set[str]
    range_sources: RangeSources


class RunningCluster:
    """A running cluster as the source of a backup or a published copy.

    Each database has everything that was acknowledged before this object was made.

    `preferred` names the replica to ask first in each data group. Call `close` at the end.
    """

    def __init__(self, calls: Calls, preferred: Mapping[int, int]) -> None:
        self._calls = calls
        self.preferred = dict(preferred)
        self.state = state_of(calls, with_rows=True)
        self._offers: list[_Offer] = []
        """The current offers of files.

        One offer serves all databases of its data group, so that the group flushes only once.
        """
        self._in_use: _Offer | None = None
        self._doubtful: set[str] = set()
        self._silent: set[int] = set()
        """The nodes that were asked to supply files in place of another replica, but made no offer.

        They are asked last, because the offers of other nodes may expire while the backup waits for a silent node.
        """
        self._withdrawals: list[tuple[int, PeriodsRequest]] = []
        """The node of each offer so far, and the request that ends it."""

    def close(self) -> None:
        """Try to withdraw the offers of files. An offer that cannot be withdrawn is left to expire.

        While a node has an offer open, it keeps the files that compactions have replaced, and does not rewrite old data
        sorted by series.
        """
        self._offers = []
        while self._withdrawals:
            node, request = self._withdrawals.pop()
            # The offer may have ended already. If its node cannot be reached, it expires.
            with suppress(RequestError):
                self._calls.call("backupPeriods", node, encode_record(request), timeout_ms=WITHDRAW_TIMEOUT_MS)

    def read_whole[T](self, read: Callable[[], T], progress: Progress) -> T:
        for _ in range(ATTEMPTS):
            with suppress(_PointsRenamed):
                return read()
            progress.say("series were renamed meanwhile, so all databases are read again")
            self.close()
            self._calls.pause(RENAME_WAIT_S)
            self.state = state_of(self._calls, with_rows=True)
            self._doubtful = set()
        raise CommandRefused(
            "series were renamed again and again while the databases were read, so some of their points would be "
            "missing. Nothing was pruned: repeat the command when the renames have finished"
        )

    def use(self, path: str, work: Work) -> list[OfferedPart]:
        def attempt() -> OfferedPart:
            work(part := self._part(path, uncovered(parts)))
            return part

        parts: list[OfferedPart] = []
        while uncovered(parts):
            parts.append(self._retried(attempt))
        return parts

    def use_together(self, path: str, work: Callable[[list[OfferedPart]], None]) -> None:
        """Call `work` with the files of all data groups of a database together.

        If a replica fails meanwhile, with a temporary error, an ended offer or damaged data, start again. There are at
        most `ATTEMPTS` attempts. The error of the last attempt is raised, and any other kind of error at once.
        """

        def attempt() -> None:
            parts: list[OfferedPart] = []
            while left := uncovered(parts):
                parts.append(self._part(path, left))
            work(parts)

        self._retried(attempt)

    def lost_to_drops(self) -> set[str]:
        return self._doubtful & self._dropped(state_of(self._calls))

    def _dropped(self, now: MetaState) -> set[str]:
        """Return the databases of `state` that have been dropped since, even if a write has created them again."""
        living = {path for path in now.databases if now.incarnation_of(path) == self.state.incarnation_of(path)}
        return set(self.state.databases) - living

    def _retried[T](self, action: Callable[[], T]) -> T:
        for attempt in range(1, ATTEMPTS):
            try:
                return action()
            except RequestError as error:
                # An offer ends with its node, or when it was not read for long. Then the others are old, too.
                has_ended = error.code == StatusCode.PATH_NOT_EXIST_ERROR
                is_damaged = error.code == StatusCode.STORAGE_ENGINE_ERROR or isinstance(error, MalformedInput)
                if not (has_ended or is_damaged or is_transient(error)):
                    raise
                if self._in_use is not None and not (has_ended and attempt == 1):
                    self.preferred[self._in_use.group] = -self._in_use.node
                self._offers = [each for each in self._offers if not has_ended and each is not self._in_use]
                may_be_repaired = isinstance(error, RangeUnavailable) and len(self.state.nodes) > 1
                self._calls.pause(REPAIR_WAIT_S if may_be_repaired else attempt / 4)
        return action()

    def _part(self, path: str, left: Buckets) -> OfferedPart:
        """Return one data group's share of a database that has some of the buckets (hash partitions) in `left`.

        A replica is asked for a new offer of its files if no current offer has any of these buckets.
        """
        self._in_use = None
        offer = next((each for each in self._offers if self._served(each, path) & left), None)
        offer = offer or self._new_offer(path, min(left))
        if not (buckets := self._served(offer, path) & left):
            self._offers.remove(offer)
            raise SlotMoving(f"{path} moves to other nodes")
        self._in_use = offer
        wanted = {path} if has_database(offer.history.manifest, self.state, path) else set()
        plan = drive(plan_copy(offer.history, {}, wanted, range_sources=offer.range_sources), MonotonicClock())
        checksums = {period.first: checksum for period, checksum in plan.periods.get(path, ()) if checksum is not None}
        content = content_in(plan.manifest, self.state, path, buckets)
        # A purge follows its DROP. So if the database still lived after the offer was made, the offer has all of it.
        if path in offer.dropped:
            self._doubtful.add(path)
        read = partial(self._read, offer, plan)
        return OfferedPart(
            offer.node, content, buckets, checksums, read=read, history=offer.history, range_sources=offer.range_sources
        )

    def _served(self, offer: _Offer, path: str) -> Buckets:
        """Return the buckets (hash partitions) of a database for which a replica's offer of files has the current data.

        The offer decides, because the database may have been sharded or moved since `state` was read.
        """
        slots = offer.slots.served(path)
        if (buckets := offer.slots.slot_map.buckets_in(path, slots)) is not None:
            return buckets
        # Other groups may have rows of a new spread database before this one has heard of it.
        return ALL_BUCKETS if slots and not self.state.slot_map.is_spread(path) else frozenset()

    def _new_offer(self, path: str, bucket: int) -> _Offer:
        group = self.state.group_of_bucket(path, bucket)
        answer = self._calls.call("backupOffer", path, self.preferred.get(group, 0), bucket or None)
        self.preferred[group] = answer.node
        history = self._history_of(answer.node, answer.snapshot)
        slots = slots_in(history.manifest.context)
        membership, _ = Membership.decode(history.manifest.context)
        others = sorted(membership.all_voters - {answer.node}, key=lambda node: (node in self._silent, node))
        sources = RangeSources(history, [partial(self._helper, path, bucket, node, history) for node in others])
        now = state_of(self._calls)
        self._check_no_rename(now)
        self._offers.append(_Offer(group, answer.node, history, slots, self._dropped(now), sources))
        return self._offers[-1]

    def _check_no_rename(self, now: MetaState) -> None:
        if now.renames.deletions != self.state.renames.deletions:
            raise _PointsRenamed("series were renamed meanwhile: repeat the command")

    async def _helper(self, path: str, bucket: int, node: int, offer: RemoteHistory) -> RemoteHistory:
        self._silent.add(node)
        answer = self._calls.call("backupOffer", path, node, bucket or None)
        history = self._history_of(answer.node, answer.snapshot)
        # The directory names the group. After a move, the indexes would be those of another log.
        if answer.node != node or history.directory != offer.directory:
            raise Unreachable(f"node {node} does not offer its files of {path}")
        self._silent.discard(node)
        return history

    def _history_of(self, node: int, snapshot: bytes) -> RemoteHistory:
        """Decode a node's offer of files, and remember the request with which `close` withdraws it.

        An offer that lists all its files has no number by which to withdraw it, so it can only expire.
        """
        history = RemoteHistory.of(snapshot, self._ask)
        if history.number and history.manifest.databases:
            self._withdrawals.append((node, history.withdrawal(history.manifest.databases[0].path)))
        return history

    async def _ask(self, node: Node, request: bytes) -> bytes:
        """Request the periods (time ranges with checksums) of an offer.

        A slow request for all checksums is repeated up to `CHECKSUM_RETRIES` times, as long as the node responds.
        """
        asked = decode_message(PeriodsRequest, request)
        call: Callable[..., bytes] = partial(self._calls.call, "backupPeriods", node.identifier)
        for _ in range(CHECKSUM_RETRIES if asked.detail is Detail.ALL_CHECKSUMS else 0):
            try:
                return call(request)
            except OutcomeUnknown:
                # The node goes on reading, and the repeated request gets its result. This call fails if it is gone.
                call(encode_record(replace(asked, detail=Detail.KNOWN_CHECKSUMS)), timeout_ms=READ_TIMEOUT_MS)
        return call(request)

    def _read(self, offer: _Offer, plan: CopyPlan, file: DataFile, offset: int) -> bytes:
        self._in_use = offer
        node, path = plan.sources[file.directory_path]
        assert node is not None, "an offer with files names its node"
        try:
            chunk: bytes = self._calls.call("backupRead", node.identifier, path, offset, timeout_ms=READ_TIMEOUT_MS)
        except RequestError as error:
            for unknown in plan.unavailable if is_damage(error) else ():
                if unknown.digest == file.digest:
                    raise RangeUnavailable.of(unknown) from error
            raise
        return chunk

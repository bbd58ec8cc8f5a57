"""Decides which applied entries a replica keeps (docs/internals/consensus.md, "Keeping the log for followers")."""

from typing import Protocol

import structlog

from iotdb_cluster.cluster.datagroup.copies import snapshots
from iotdb_cluster.cluster.datagroup.copies.installs import LoggedInstalls
from iotdb_cluster.cluster.datagroup.copies.way_back import is_worth_a_flush
from iotdb_cluster.cluster.raft.events import Compact, Event
from iotdb_cluster.storage.logstore.archive import EntryRun, LogArchive
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId, LogIndex

log = structlog.get_logger()

AWAITED_FACTOR = 10
"""The multiple of `log_keep_entries` that a leader keeps at most for a follower that is off, if the user has set that
limit.
"""

CHECK_INTERVAL_MS = 1_000
"""The interval at which a replica checks that its archive of old log entries is still needed, and still fits on the
disk.
"""

DEPOSED_MS = 600_000
"""How long a former leader keeps its archive of old log entries, because it may be elected again."""


class Member(snapshots.Member, Protocol):
    installs: LoggedInstalls

    def step(self, event: Event) -> None:
        """Step one event now."""


class LogKeeper:
    """Drops the entries that the data files cover, but keeps those that a follower may get instead of a snapshot.

    Every member keeps the newest entries in its log, which is in memory. A leader also *awaits* a follower that lacks
    older ones, such as a node that is off. It moves these entries to its archive, which is only on the disk.

    - A follower is awaited while its missing entries are smaller than the data files, or as small as a usual log. If
      the user has set them, `log_keep_mb` replaces that rule, and `log_keep_entries` adds a limit on their number.
    - The core sends all that its log has. So the log drops the first entry that an absent follower lacks, as soon as
      the missed ones are large. `WayChooser` is then asked at the return.
    - The archive gives way long before the disk is low. Without room, the log awaits a follower as far as it can.
    - Neither keeps an install that the files cover, unless the core still needs that entry (`installs.py`). So the
      archive never prevents a merge.

    All methods are called in a turn.
    """

    def __init__(self, member: Member, sender: snapshots.SnapshotSender) -> None:
        context = member.context
        self._member = member
        self._sender = sender
        self.archive = LogArchive(context.disk, member.group, context.submit)
        self.needed_from: LogIndex | None = None
        """While this replica is being repaired, the log index that its files covered at the start. The repair needs the
        later entries.
        """
        self._presumed = EntryId(-1, 0)
        """This leader's term, and the index that it assumes as the last one of followers that have not responded in
        that term.
        """
        self._led_at_ms = context.clock.now_ms()
        self._check_at_ms = 0

    @property
    def awaits_follower(self) -> bool:
        """True if this leader keeps entries for a follower. Other members may not have them any more."""
        awaited = self._slowest_awaited()
        return awaited is not None and awaited < self._member.store.covered.index

    def bytes_after(self, index: LogIndex) -> int:
        """The size of the kept entries after `index`, in the archive and in the log."""
        entries = self._member.raft.log
        archived_bytes = self.archive.bytes_after(index) if index < entries.snapshot.index else 0
        return archived_bytes + entries.bytes_behind(index)

    def after_turn(self, now_ms: int) -> None:
        if now_ms < self._check_at_ms:
            return
        self._check_at_ms = now_ms + CHECK_INTERVAL_MS
        if self.archive:
            self._tidy_archive(now_ms)
        if (missed := self._first_missed()) > self._member.store.covered.index:
            self._member.flush_soon()
        elif missed:
            self._member.context.runtime.call_soon(self._shorten_if_leading)

    def _first_missed(self) -> LogIndex:
        """Return the index up to which the log must drop its entries for the sake of absent followers, or 0.

        It is the first entry that an absent follower with a large backlog lacks (the latest such entry, if there are
        several), provided that the archive has room. Once that entry has left the log, the leader can choose between
        archived entries and a snapshot when the follower returns.
        """
        member, raft = self._member, self._member.raft
        missed = [
            seen.match_index + 1
            for seen in raft.progress.values()
            if max(1, raft.log.snapshot.index) <= seen.match_index < min(raft.commit_index, raft.log.last_index - 1)
            if is_worth_a_flush(raft.log.bytes_behind(seen.match_index))
            if member.context.clock.now_ms() - seen.last_contact_ms > member.context.settings.election_timeout_max_ms
        ]
        has_room = bool(missed) and self._has_room_for(raft.log.bytes_behind(min(missed) - 1))
        return max(missed) if has_room else 0

    def _shorten_if_leading(self) -> None:
        if self._member.raft.is_leader and not self._member.is_closed:
            self.shorten()

    def _tidy_archive(self, now_ms: int) -> None:
        """Remove the archived log entries that no follower needs any more, or all of them if the disk needs the
        space.

        A member that no longer leads removes them all after `DEPOSED_MS`.
        """
        if not self._has_room_for(0):
            log.info("log_archive_dropped", group=self._member.group, reason="the disk needs its room")
            self.archive.clear()
        elif self._member.raft.is_leader:
            self._led_at_ms = now_ms
            self._trim_archive(min(self._follower_positions(), default=None))
        elif now_ms - self._led_at_ms >= DEPOSED_MS:
            self.archive.clear()

    def shorten(self) -> None:
        """Drop what the log need not keep any more. Call it whenever the files may cover more entries."""
        member, entries = self._member, self._member.raft.log
        last_install = member.installs.last_up_to(member.store.covered.index)
        # The core keeps its last entry, and those that it has not committed again since the start.
        upto = min(max(self._usual_end(), last_install), member.raft.commit_index, entries.last_index - 1)
        if upto <= entries.snapshot.index:
            return
        awaited = self._slowest_awaited(at_least=last_install)
        self._trim_archive(awaited)
        if awaited is not None and awaited < upto:
            upto = self._await(awaited, upto, last_install)
        if upto > entries.snapshot.index:
            member.step(Compact(upto))

    def _usual_end(self) -> LogIndex:
        """Return the last entry to drop from the log if none are kept for an absent follower.

        Some entries stay for followers that are a little behind. More stay while a follower, or a repair of this
        replica, fetches a snapshot. Otherwise it would need a newer snapshot right afterwards. None stay if they would
        be too large, or if the group has only one member.
        """
        member, entries = self._member, self._member.raft.log
        settings = member.context.settings
        covered = member.store.covered.index
        upto = min(covered, max(entries.last_index - settings.log_memory_entries // 2, self._first_missed()))
        keep_bytes = settings.log_memory_mb * MIB // 2
        pulls = (self._sender.oldest_under_way(member.group), self.needed_from)
        pulled = min((index for index in pulls if index is not None), default=None)
        if pulled is not None:
            upto = min(upto, pulled)
            keep_bytes = settings.catch_up_keep_mb * MIB
        membership = member.raft.membership
        is_alone = membership is not None and len(membership.members) == 1
        return covered if is_alone or entries.bytes_behind(upto) > keep_bytes else upto

    def _await(self, awaited: LogIndex, upto: LogIndex, last_install: LogIndex) -> LogIndex:
        """Keep the entries after the index `awaited` for a follower that lacks them. Return the last entry that the log
        may drop.

        They go to the archive on disk. If there is no space for that, they stay in the log as far as memory allows.
        """
        entries = self._member.raft.log
        after = max(awaited, entries.snapshot.index, self.archive.last_index if self.archive else 0)
        if self._has_room_for(entries.bytes_behind(after) - entries.bytes_behind(upto)):
            self._add_to_archive(after + 1, upto)
            return upto
        self.archive.clear()
        positions = self._follower_positions()
        return min([upto, *(index for index in positions if index >= last_install and self._fits_memory(index))])

    def _add_to_archive(self, first: LogIndex, last: LogIndex) -> None:
        """Copy a range of entries from the log to the archive, with the entries of one append in each file."""
        entries, settings = self._member.raft.log, self._member.context.settings
        while first <= last:
            batch = entries.entries_within(
                first, last, max_bytes=settings.append_max_bytes, max_entries=settings.append_max_entries
            )
            self.archive.add(EntryRun(entries.id_at(first - 1), batch))
            first += len(batch)

    def _trim_archive(self, awaited: LogIndex | None) -> None:
        if awaited is None or not self._is_archive_usable:
            self.archive.clear()
        else:
            self.archive.drop_up_to(awaited)

    def _has_room_for(self, new_bytes: int) -> bool:
        """Return True if the archive may grow by `new_bytes`.

        It takes at most half of the disk space that it may use, so that merges and copies find the rest.
        """
        return self.archive.bytes_after(0) + 2 * new_bytes <= self._member.room.archive_room_bytes()

    @property
    def _is_archive_usable(self) -> bool:
        """True if the archive has entries, and the log continues them without a gap. A crash or a snapshot may leave
        one.
        """
        return bool(self.archive) and self.archive.last_index >= self._member.raft.log.snapshot.index

    @property
    def _kept_after(self) -> LogIndex:
        """The index after which this member has all entries, in its archive or in its log."""
        return self.archive.first_index - 1 if self._is_archive_usable else self._member.raft.log.snapshot.index

    def _follower_positions(self) -> list[LogIndex]:
        """Return the last index of each follower that the kept entries can still bring up to date.

        The list is empty unless this member leads.
        """
        raft = self._member.raft
        if raft.is_leader and self._presumed.term != raft.term:
            # A new leader knows nothing of a follower that is off. That follower may need all that is kept now.
            self._presumed = EntryId(raft.term, self._kept_after)
        positions = (
            max(seen.match_index, seen.installed_index) or self._presumed.index
            for seen in raft.progress.values()
            if not seen.has_regressed
        )
        return [index for index in positions if index >= self._kept_after]

    def _slowest_awaited(self, at_least: LogIndex = 0) -> LogIndex | None:
        positions = self._follower_positions()
        return min((index for index in positions if index >= at_least and self._is_worth_keeping(index)), default=None)

    def _is_worth_keeping(self, after: LogIndex) -> bool:
        """True if the entries after `after` may turn out to be cheaper for their follower than a snapshot.

        The entries are compared with the size of all data files, not only of those that have changed so far. Dropped
        entries are gone for good, and a few late points can still change every time range. `WayChooser` decides when
        the follower is back.
        """
        entries, settings = self._member.raft.log, self._member.context.settings
        if settings.log_keep_entries and entries.last_index - after > AWAITED_FACTOR * settings.log_keep_entries:
            return False
        missing_bytes = self.bytes_after(after)
        if missing_bytes <= settings.log_memory_mb * MIB:
            return True
        return not settings.log_keep_mb and missing_bytes <= self._member.store.space.file_bytes

    def _fits_memory(self, after: LogIndex) -> bool:
        entries, settings = self._member.raft.log, self._member.context.settings
        is_few = entries.last_index - after <= AWAITED_FACTOR * settings.log_memory_entries
        return is_few and entries.bytes_behind(after) <= settings.log_memory_mb * MIB

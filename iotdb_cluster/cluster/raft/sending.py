"""Decides which appends, heartbeats and snapshots a leader sends, and when."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from iotdb_cluster.cluster.raft.effects import Send, SendSnapshot
from iotdb_cluster.cluster.raft.messages import AppendRequest, Heartbeat, LogCheck
from iotdb_cluster.cluster.raft.progress import Progress
from iotdb_cluster.cluster.raft.reads import ReadQueue
from iotdb_cluster.cluster.raft.standing import Standing
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.cluster.raft.transfer import LeadershipTransfer
from iotdb_cluster.types.entries import PLAN_FORMATS, Entry
from iotdb_cluster.types.identity import LogIndex, NodeId

SPARE_MAX_BYTES = 64 * 1024
"""The most bytes of entries that are held back for a voter that the last quorum did not need.

Larger calls would be no more efficient.
"""

_Requests = dict[tuple[LogIndex, LogIndex], AppendRequest]
"""The append requests of one step, by first index and last allowed index, so that peers can share a request."""


class Sender:
    """Sends the appends, heartbeats and snapshots of a leader during one term.

    It delays the calls that no client is waiting for, so that fewer calls carry more.
    """

    def __init__(
        self,
        state: GroupState,
        progress: Mapping[NodeId, Progress],
        reads: ReadQueue,
        transfer: LeadershipTransfer,
        is_voter: Callable[[NodeId], bool],
    ) -> None:
        self._state = state
        self._progress = progress
        self._reads = reads
        self._transfer = transfer
        self._is_voter = is_voter
        self._urgent_index: LogIndex = 0
        """The index up to which entries are sent without delay, and their commit is announced even during a burst.

        That is because a linearizable read waits for these entries, or because one of them is not an ordinary write of
        data or schema (a plan), but for example a membership change.
        """
        self._appended_at_ms: int | None = None
        self._burst_until_ms = 0
        """The end of the present burst of appends.

        Until then, no heartbeat is sent only to announce a new commit index, unless that news is urgent
        (`_urgent_index`).
        """
        self.next_delayed_ms = state.now_ms
        """When the next delayed call is due: a new commit index, or entries for a voter outside the last quorum."""

    def note_appended(self, entries: Sequence[Entry]) -> None:
        """Record newly appended entries, and notice whether appends come in a burst.

        Entries other than writes of data or schema (plans) are marked to be sent without delay.
        """
        state, now_ms = self._state, self._state.now_ms
        for entry in entries:
            if entry.kind not in PLAN_FORMATS:
                self._urgent_index = entry.index
        pause_ms = state.settings.commit_heartbeat_interval_ms
        if self._appended_at_ms is not None and now_ms < self._appended_at_ms + pause_ms:
            self._burst_until_ms = now_ms + pause_ms
        self._appended_at_ms = now_ms

    def hurry_up_to(self, index: LogIndex) -> None:
        """Do not delay the entries up to `index`, and announce their commit even during a burst of appends.

        A heartbeat that only announces a commit still waits for `commit_heartbeat_interval_ms` after the last one.
        """
        self._urgent_index = max(self._urgent_index, index)

    def send_what_is_due(self, next_beat_ms: int) -> None:
        """Emit all calls that are due. `next_beat_ms` is the time of the next regular heartbeats."""
        heartbeat: Heartbeat | None = None
        requests: _Requests = {}
        self.next_delayed_ms = next_beat_ms
        interval_ms = self._state.settings.commit_heartbeat_interval_ms
        for peer, progress in self._progress.items():
            if progress.spare_until_ms is not None:
                self._delay_appends(progress, progress.spare_until_ms)
            self._send_appends(peer, progress, requests)
            if not progress.standing.may_get_heartbeats:
                continue
            asked_round = self._reads.asked_round if self._is_voter(peer) else 0
            state = self._state
            not_before_ms = 0 if progress.heartbeats.commit_told < self._urgent_index else self._burst_until_ms
            due_at_ms = progress.heartbeats.due_at_ms(
                state.commit_index, asked_round, interval_ms, commit_not_before_ms=not_before_ms
            )
            if due_at_ms is None:
                continue
            if due_at_ms > state.now_ms:
                self.next_delayed_ms = min(self.next_delayed_ms, due_at_ms)
            else:
                if heartbeat is None:
                    heartbeat = Heartbeat(state.term, state.me, state.commit_index, self._reads.round)
                    self._reads.heartbeat_sent()
                standing = progress.standing
                message = heartbeat if standing.is_checked else replace(heartbeat, check=self._check(peer, standing))
                progress.heartbeats.note_sent(message, progress.match_index, state.now_ms)
                state.emit(Send(peer, message))

    def _check(self, peer: NodeId, standing: Standing) -> LogCheck:
        state = self._state
        has_majority = state.log.term_at(state.commit_index) == state.term
        forgotten = standing.acknowledged_before if standing.has_regressed else 0
        return LogCheck(peer, state.log.history, forgotten, has_diverged=standing.has_diverged and has_majority)

    def _delay_appends(self, progress: Progress, until_ms: int) -> None:
        """Hold back entries for a voter that the last quorum did not need, so that one call and sync carry many.

        The delay ends early if somebody may wait for this voter, or if its next call is full.
        """
        state, settings = self._state, self._state.settings
        if (
            state.now_ms >= until_ms
            or self._transfer.is_under_way
            or progress.match_index < self._urgent_index
            or state.log.last_index - progress.match_index >= settings.append_max_entries
            or state.log.bytes_behind(progress.match_index) >= min(SPARE_MAX_BYTES, settings.append_max_bytes)
        ):
            progress.spare_until_ms = None
        elif progress.next_index <= state.log.last_index:
            self.next_delayed_ms = min(self.next_delayed_ms, until_ms)

    def sendable(self, peer: NodeId) -> LogIndex:
        """Return the last index that a peer may be sent.

        Learners get committed entries only: if their logs outran those of the voters, they could block elections.
        """
        return self._state.log.last_index if self._is_voter(peer) else self._state.commit_index

    def _send_appends(self, peer: NodeId, progress: Progress, requests: _Requests) -> None:
        """Emit the appends that are due for a peer. Peers that need the same entries share a request of `requests`."""
        settings, log = self._state.settings, self._state.log
        sendable = self.sendable(peer)
        while progress.next_index <= sendable and progress.may_append(settings.inflight_appends_max):
            if progress.next_index <= log.snapshot.index:
                progress.snapshot_requested()
                self._state.emit(SendSnapshot(peer, log.snapshot.index))
                return
            last = sendable if progress.expects_match else progress.next_index
            key = progress.next_index, last
            request = requests.get(key)
            if request is None:
                entries = log.entries_within(
                    progress.next_index,
                    last,
                    max_bytes=settings.append_max_bytes,
                    max_entries=settings.append_max_entries,
                )
                request = AppendRequest(self._state.term, log.id_at(progress.next_index - 1), entries)
                requests[key] = request
            progress.append_sent(request, self._state.now_ms)
            self._state.emit(Send(peer, request))

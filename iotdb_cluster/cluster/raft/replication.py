"""How a leader appends, follows the answers of its peers, and commits. `sending` decides which calls it makes."""

from collections import deque
from typing import NamedTuple

from iotdb_cluster.cluster.raft.changes import first_step, last_step
from iotdb_cluster.cluster.raft.effects import (
    Accepted,
    PeerDiverged,
    PeerRegressed,
    ReadConfirmed,
    Refusal,
    Refused,
)
from iotdb_cluster.cluster.raft.events import ChangeMembership, Propose, SnapshotSent, Token
from iotdb_cluster.cluster.raft.messages import (
    AppendAnswer,
    AppendRequest,
    Heartbeat,
    HeartbeatAnswer,
    TimeoutNow,
    Verdict,
)
from iotdb_cluster.cluster.raft.progress import Flow, Progress
from iotdb_cluster.cluster.raft.reads import ReadQueue
from iotdb_cluster.cluster.raft.sending import Sender
from iotdb_cluster.cluster.raft.standing import Agreement, PeerRecord
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.cluster.raft.transfer import LeadershipTransfer
from iotdb_cluster.errors import LeaderResumed
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.history import NONCE_BYTES
from iotdb_cluster.types.identity import EntryId, LogIndex, NodeId
from iotdb_cluster.types.membership import Membership, majority_of

_MEMBERSHIP = int(EntryKind.MEMBERSHIP)


class Appended(NamedTuple):
    """A record that the entries up to `last_index` had been appended by the time `at_ms`."""

    last_index: LogIndex
    at_ms: int


class Leadership:
    """Appends and commits the entries of a leader during one term, and finds out when it must step down.

    An entry of this term is committed once a quorum holds it durably, and all earlier entries with it. The leader steps
    down if no quorum answers, or if uncommitted entries make no progress towards a quorum for too long.

    Helper objects do the rest: `progress` follows each peer, `reads` waits for rounds of heartbeats, `transfer` hands
    the group over, and a `Sender` makes the calls.

    Invariant: `progress` holds exactly the other members of the newest membership. So the leader sends nothing to a
    removed member once the new membership is appended.
    """

    def __init__(self, state: GroupState) -> None:
        self._state = state
        self.progress: dict[NodeId, Progress] = {}
        self.reads = ReadQueue()
        self.transfer = LeadershipTransfer(state, self.progress)
        self._sender = Sender(state, self.progress, self.reads, self.transfer, self._is_voter)
        self._voters: frozenset[NodeId] = frozenset()
        """All voters of the newest membership. Kept, because each step asks several times."""
        self._must_step_down = False
        self._next_beat_ms = state.now_ms
        self.first_own_index: LogIndex = 0
        """The index of this term's first entry. Earlier entries, and reads, must wait until it is committed."""
        self._uncommitted: deque[Appended] = deque()
        """When the uncommitted entries were appended, oldest first, with at most one record per millisecond.

        These records reveal a leader that commits nothing.
        """
        self.advanced_at_ms = state.now_ms
        """When a quorum last made progress in receiving the next uncommitted entry. Each tick updates this time."""
        if state.is_bootstrapped:
            self._append_empty()
        elif state.log.last_index > 0:
            self._uncommitted.append(Appended(state.log.last_index, state.now_ms))
        self._sync_progress()
        self._recall_peers()

    def _recall_peers(self) -> None:
        """Restore what this member knew about its peers when it last led.

        Otherwise a peer could lose entries between two terms without being noticed.
        """
        for peer, progress in self.progress.items():
            record = self._state.peer_records.get(peer)
            if record is None:
                continue
            if record.has_diverged:
                progress.standing.agreement = Agreement.DIVERGED
            if self._must_have(peer, progress, record.acknowledged):
                progress.standing.acknowledged_before = record.acknowledged
                progress.standing.has_regressed = record.has_regressed

    @property
    def is_over(self) -> bool:
        """True if this leader must step down, because it has lost its quorum, commits nothing, or left the group."""
        return self._must_step_down or self.transfer.is_over

    # ---- proposals and reads ----
    def propose(self, event: Propose) -> None:
        refusal = self._refusal_of(event.payloads)
        if refusal is None:
            self._state.emit(Accepted(event.token, self._append(event.payloads)))
            if not self._state.is_bootstrapped:
                self._sync_progress()
        else:
            self._refuse(event.token, refusal)

    def _refusal_of(self, payloads: tuple[Payload, ...]) -> Refusal | None:
        if self.transfer.is_under_way:
            return Refusal.NOT_LEADER
        state, kinds = self._state, [payload.kind for payload in payloads]
        if not state.is_bootstrapped:
            # The first entry is the bootstrap membership, alone. Everything else waits until it is committed.
            return None if state.log.last_index == 0 and kinds == [_MEMBERSHIP] else Refusal.NOT_READY
        if _MEMBERSHIP in kinds:
            return Refusal.NOT_ALLOWED
        waiting = state.log.last_index - state.commit_index
        if waiting > 0:
            new_bytes = sum(len(payload.body) for payload in payloads)
            if waiting + len(payloads) > state.settings.uncommitted_max_entries:
                return Refusal.BUSY
            if state.log.bytes_behind(state.commit_index) + new_bytes > state.settings.uncommitted_max_bytes:
                return Refusal.BUSY
        return None

    def change_membership(self, event: ChangeMembership) -> None:
        """Append the new membership, or first a joint one if several voters change, or refuse the change."""
        state = self._state
        current = state.log.membership
        step: Membership | Refusal
        if self.transfer.is_under_way:
            step = Refusal.NOT_LEADER
        elif current is None or not self.has_committed_own_term:
            step = Refusal.NOT_READY
        elif state.log.membership_index > state.commit_index:
            step = Refusal.CHANGE_PENDING
        else:
            step = first_step(current, event.membership, self._caught_up())
        if isinstance(step, Refusal):
            self._refuse(event.token, step)
        else:
            payload = Payload(EntryKind.MEMBERSHIP, step.encode() + event.rest)
            state.emit(Accepted(event.token, self._append((payload,))))
            self._sync_progress()

    def _caught_up(self) -> frozenset[NodeId]:
        heard_after = self._state.now_ms - self._state.settings.election_timeout_max_ms
        return frozenset(
            peer
            for peer, progress in self.progress.items()
            if progress.is_caught_up and progress.last_contact_ms > heard_after
        )

    def read_index(self, token: Token) -> None:
        """Answer a strong read after a round of heartbeats that begins now.

        The read is refused if this leader has not yet appended the first entry of its term.
        """
        if self.first_own_index == 0:
            self._refuse(token, Refusal.NOT_READY)
            return
        # An earlier leader may have committed anything before this term's first entry. A read must see all of it.
        index = max(self._state.commit_index, self.first_own_index)
        self._sender.hurry_up_to(index)
        self.reads.add(token, index, self._state.now_ms)
        self._confirm_reads()

    def _refuse(self, token: Token, reason: Refusal) -> None:
        leader = None if reason is Refusal.NOT_LEADER else self._state.me
        self._state.emit(Refused(token, reason, leader))

    def _append(self, payloads: tuple[Payload, ...]) -> tuple[EntryId, ...]:
        state = self._state
        term, index, now_ms = state.term, state.log.last_index, state.now_ms
        entries = [Entry(term, at, payload.kind, payload.body) for at, payload in enumerate(payloads, index + 1)]
        if not entries:
            return ()
        state.append(entries)
        self._sender.note_appended(entries)
        if self._uncommitted and self._uncommitted[-1].at_ms == now_ms:
            self._uncommitted.pop()
        self._uncommitted.append(Appended(state.log.last_index, now_ms))
        return tuple([EntryId(term, entry.index) for entry in entries])

    def _append_empty(self) -> None:
        """Begin the term with an entry that changes no data, because a leader counts replicas only for entries of its
        own term.
        """
        nonce = self._state.draw(1, 256**NONCE_BYTES - 1)
        self._append((Payload(EntryKind.TERM_START, nonce.to_bytes(NONCE_BYTES)),))
        self.first_own_index = self._state.log.last_index

    def _sync_progress(self) -> None:
        membership = self._state.membership
        members = membership.members - {self._state.me} if membership is not None else frozenset()
        self._voters = membership.all_voters if membership is not None else frozenset()
        for peer in [peer for peer in self.progress if peer not in members]:
            del self.progress[peer]
        for peer in sorted(members - self.progress.keys()):
            self.progress[peer] = self._new_progress(peer)
        for peer, progress in self.progress.items():
            if progress.standing.voter_since is None:
                progress.standing.voter_since = self._voter_since(peer)

    def _new_progress(self, peer: NodeId) -> Progress:
        # Always send the last entry: only the answer to an append proves a match.
        next_index = max(1, self._state.log.last_index)
        progress = Progress(next_index=next_index, now_ms=self._state.now_ms, voter_since=self._voter_since(peer))
        progress.require_check()
        return progress

    def _voter_since(self, peer: NodeId) -> LogIndex | None:
        """Index of the oldest known membership since which the peer has been a voter; None for a learner."""
        first: LogIndex | None = None
        for at, membership in reversed(self._state.log.memberships):
            if peer not in membership.all_voters:
                break
            first = at
        return first

    # ---- answers ----
    def append_answered(self, peer: NodeId, message: AppendRequest, answer: AppendAnswer) -> None:
        """Advance the peer's match index, or go back to find the last common entry (Raft paper, "Log replication").

        AGREE proves that the peer holds all entries of the request durably. A mismatch at an entry that the peer had
        acknowledged proves that it lost entries.
        """
        progress = self.progress.get(peer)
        call = progress.take_append(message) if progress is not None else None
        if progress is None or call is None:
            return
        state = self._state
        if answer.verdict is Verdict.AGREE:
            progress.last_contact_ms = state.now_ms
            index = message.entries[-1].index
            if self._is_spare(peer, progress, index):
                progress.spare_until_ms = progress.append_sent_ms + state.settings.spare_append_delay_ms
            if progress.note_match(index, state.now_ms):
                self._note_catching_up(progress)
                self.commit()
        elif answer.verdict is Verdict.LOG_MISMATCH and message.prev.index > 0:
            progress.last_contact_ms = state.now_ms
            if message.prev.index <= call.match_index:
                self._regressed(peer, progress, call.match_index, message.prev.index - 1)
            else:
                progress.note_mismatch(message, state.log)
        elif answer.verdict is Verdict.WRITTEN_TWICE:
            raise LeaderResumed(state.term, peer)
        else:
            if answer.verdict is Verdict.DIVERGED:
                progress.require_check()
            progress.note_append_failed(message, self._retry_at_ms())

    def bytes_moved(self, peer: NodeId, moved_bytes: int) -> None:
        """Record that a call to a peer is still transferring bytes.

        This does not count as contact, because the operating system of a hanging process accepts bytes, too.
        """
        progress = self.progress.get(peer)
        if progress is not None:
            progress.note_bytes_moved(moved_bytes, self._state.now_ms)

    def _retry_at_ms(self) -> int:
        return self._state.now_ms + self._state.settings.heartbeat_interval_ms

    def _is_spare(self, peer: NodeId, progress: Progress, index: LogIndex) -> bool:
        """Return True if a voter to which entries are streaming has acknowledged an append that a quorum had already
        committed without it.
        """
        return progress.flow is Flow.STREAMING and self._is_voter(peer) and index <= self._state.commit_index

    def heartbeat_answered(self, peer: NodeId, message: Heartbeat, answer: HeartbeatAnswer) -> None:
        """Handle the response to a heartbeat. AGREE confirms this leader for the reads up to `message.round`, unless
        the peer is already known to have lost acknowledged entries.

        The response names the peer's last entry. That does not advance `match_index`, because the entry may not be
        durable yet. It only shows where to continue, or that the peer lost acknowledged entries.
        """
        progress = self.progress.get(peer)
        call = progress.heartbeats.take(message) if progress is not None else None
        if progress is None or call is None:
            return
        if answer.verdict is not Verdict.AGREE:
            progress.heartbeats.note_failed()
            if answer.verdict is Verdict.DIVERGED:
                self._diverged(peer, progress)
            return
        state, last = self._state, answer.last
        if last is not None and last.term == state.term and last.index > state.log.last_index:
            # Only this leader creates entries of this term, and its log never shrinks while it leads.
            raise LeaderResumed(state.term, peer)
        if progress.has_regressed:
            if message.check is not None and message.check.forgotten:
                # It was told and has not stopped. So it has its right disk again, or has left the group in between.
                self.progress[peer] = self._new_progress(peer)
            return
        progress.last_contact_ms = state.now_ms
        progress.heartbeats.note_agreed(message)
        acknowledged = max(call.match_index, progress.standing.acknowledged_before)
        if answer.last is not None and answer.last.index < acknowledged:
            self._regressed(peer, progress, acknowledged, answer.last.index)
            return
        if message.check is not None:
            progress.standing.note_accepted()
        if answer.last is not None:
            progress.note_hint(answer.last, state.log, self._sender.sendable(peer))
        progress.end_pause_if_over(state.now_ms)
        self._note_catching_up(progress)
        self._confirm_reads()

    def _regressed(self, peer: NodeId, progress: Progress, acknowledged: LogIndex, found: LogIndex) -> None:
        """Handle a peer that lacks entries which it had acknowledged.

        A voter that lost entries has an old copy of its disk, so the leader stops counting it, and tells it to stop.
        But a group that has no majority without this voter could never replace it. In such a group, the voter is sent
        the lost entries again instead. Stopping ends the whole node, so the same applies if the node's other groups
        have no majority without that node.

        A learner or a new voter that may lack the entries (see `_must_have`) is simply sent them again.
        """
        state = self._state
        if not self._must_have(peer, progress, acknowledged):
            self.progress[peer] = self._new_progress(peer)
        elif state.needs_every_node or not state.has_quorum(set(self._voters - {peer})):
            self.progress[peer] = self._new_progress(peer)
            state.emit(PeerRegressed(peer, acknowledged, found, is_refilled=True))
        elif not progress.has_regressed:
            progress.note_regressed(acknowledged)
            state.emit(PeerRegressed(peer, acknowledged, found))

    def _must_have(self, peer: NodeId, progress: Progress, acknowledged: LogIndex) -> bool:
        """Return True if the peer must still have the entries that it acknowledged.

        A learner may lack them, because it may have dropped its replica since. The same applies to a new voter that has
        not yet acknowledged the membership which made it a voter. That loses nothing, because a learner receives only
        committed entries.
        """
        voter_since = progress.standing.voter_since
        return self._is_voter(peer) and voter_since is not None and acknowledged >= voter_since

    def _diverged(self, peer: NodeId, progress: Progress) -> None:
        """Handle a peer that reports that its committed entries contradict this leader's log.

        The peer must stop only if a majority has the leader's log, so all peers are asked to compare their logs again.
        This leader may be the one that is wrong: the majority may have committed other entries while it was paused.
        """
        standing = progress.standing
        if standing.agreement is Agreement.UNDISPUTED:
            standing.agreement = Agreement.REFUSED
            for each in self.progress.values():
                each.require_check()
            return
        agreeing = {other for other, each in self.progress.items() if each.standing.may_get_entries}
        has_majority = self.has_committed_own_term and self._state.has_quorum(agreeing | {self._state.me})
        if has_majority and standing.agreement is Agreement.REFUSED:
            standing.agreement = Agreement.DIVERGED
            progress.require_check()
            self._state.emit(PeerDiverged(peer))

    def call_failed(self, peer: NodeId, message: AppendRequest | Heartbeat | TimeoutNow) -> None:
        """Handle a call that got no response: repeat an append or heartbeat later, or give up on a transfer's target.

        The peer may have processed the call all the same.
        """
        self.transfer.call_failed(message)
        progress = self.progress.get(peer)
        if progress is None:
            return
        if isinstance(message, AppendRequest) and progress.take_append(message) is not None:
            progress.note_append_failed(message, self._retry_at_ms())
            for other in self.progress.values():
                other.spare_until_ms = None  # the next quorum may need it
        elif isinstance(message, Heartbeat) and progress.heartbeats.take(message) is not None:
            progress.heartbeats.note_failed()

    def timeout_now_answered(self, message: TimeoutNow, answer: HeartbeatAnswer) -> None:
        self.transfer.answered(message, answer)

    def snapshot_sent(self, event: SnapshotSent) -> None:
        """Handle the success or failure of sending a snapshot to a peer.

        The peer's `match_index` stays, because only the response to the next append proves that the logs match.
        """
        progress = self.progress.get(event.peer)
        if progress is None or progress.flow is not Flow.SNAPSHOT:
            return
        if event.ok:
            progress.note_snapshot(event.last, self._state.log, self._sender.sendable(event.peer), self._state.now_ms)
        else:
            progress.note_snapshot_failed(self._retry_at_ms())

    def _note_catching_up(self, progress: Progress) -> None:
        state = self._state
        progress.catch_up.note(
            progress.match_index, state.commit_index, state.now_ms, state.settings.election_timeout_min_ms
        )

    @property
    def is_busy_appending(self) -> bool:
        """True if an append to a voter is in flight and no voter can take another now. New proposals would wait."""
        inflight_max = self._state.settings.inflight_appends_max
        is_under_way = False
        for peer, progress in self.progress.items():
            if not self._is_voter(peer):
                continue
            if progress.may_append(inflight_max):
                return False
            is_under_way = is_under_way or bool(progress.appends)
        return is_under_way

    # ---- commit ----

    @property
    def has_committed_own_term(self) -> bool:
        return 0 < self.first_own_index <= self._state.commit_index

    def commit(self) -> None:
        """Commit the entries that a quorum holds durably, if the last of them is of this term or is the bootstrap.

        They must also be durable here, because this member must find all applied entries in its log after a restart.
        """
        state = self._state
        if state.durable_index <= state.commit_index:
            return
        index = min(self._quorum_index(), state.durable_index)
        if index <= state.commit_index:
            return
        if not state.is_bootstrapped:
            # All seed nodes have the first entry, and all of them elected this leader. So its term does not matter.
            state.commit_to(index)
            self._append_empty()
            return
        # A later leader may replace an entry of an earlier term, even if a quorum holds it (Raft paper, "Committing
        # entries from previous terms").
        if state.log.term_at(index) != state.term:
            return
        state.commit_to(index)
        while self._uncommitted and self._uncommitted[0].last_index <= index:
            self._uncommitted.popleft()
        self._confirm_reads()
        self._continue_change()

    def _quorum_index(self) -> LogIndex:
        """The greatest index that a quorum of the membership in force holds durably."""
        membership = self._state.membership
        if membership is None:
            return 0
        if not self._state.is_bootstrapped:
            return min(self._held_by(voter) for voter in membership.all_voters)
        index = self._majority_index(membership.voters)
        return min(index, self._majority_index(membership.outgoing)) if membership.outgoing else index

    def _majority_index(self, voters: frozenset[NodeId]) -> LogIndex:
        held = sorted(map(self._held_by, voters))
        return held[-majority_of(len(held))]

    def _held_by(self, voter: NodeId) -> LogIndex:
        return self._state.durable_index if voter == self._state.me else self.progress[voter].match_index

    def _continue_change(self) -> None:
        """Continue a committed membership change: append the final membership after a joint one.

        If the final membership excludes this leader, it begins to hand over.
        """
        state = self._state
        membership = state.log.membership
        if membership is None or state.log.membership_index > state.commit_index or not self.has_committed_own_term:
            return
        if membership.is_joint:
            self._append((Payload(EntryKind.MEMBERSHIP, last_step(membership).encode()),))
            self._sync_progress()
        elif state.me not in membership.voters:
            self.transfer.begin_to_leave()

    # ---- reads ----

    def _confirm_reads(self) -> None:
        for read in self.reads.take_confirmed(self._is_confirmed, self._state.commit_index):
            self._state.emit(ReadConfirmed(read.token, read.index))

    def _is_confirmed(self, round_: int) -> bool:
        """True if a quorum has answered heartbeats of this round or a later one."""
        who = {peer for peer, progress in self.progress.items() if progress.heartbeats.acked_round >= round_}
        return self._state.has_quorum(who | {self._state.me})

    # ---- time ----

    @property
    def next_beat_ms(self) -> int:
        return min(self._next_beat_ms, self._sender.next_delayed_ms)

    def has_contact(self, within_ms: int) -> bool:
        heard_after = self._state.now_ms - within_ms
        who = {peer for peer, progress in self.progress.items() if progress.last_contact_ms > heard_after}
        return self._state.has_quorum(who | {self._state.me})

    def tick(self) -> None:
        """Once per heartbeat interval: make heartbeats due, and step down or refuse reads after their timeouts."""
        state, settings = self._state, self._state.settings
        if state.now_ms < self._next_beat_ms:
            return
        self._next_beat_ms = state.now_ms + settings.heartbeat_interval_ms
        for progress in self.progress.values():
            progress.heartbeats.make_due()
            self._note_catching_up(progress)
        self._note_advance()
        if not self.has_contact(settings.election_timeout_max_ms) or self._is_stalled():
            self._must_step_down = True
        for read in self.reads.take_older_than(state.now_ms - settings.election_timeout_max_ms):
            self._refuse(read.token, Refusal.NOT_READY)
        self.transfer.tick()

    def _note_advance(self) -> None:
        """Update `advanced_at_ms`, the last time at which a quorum made progress towards the next commit.

        Each member of that quorum must have received data since then, or already have the next entry to commit. So data
        that flows only to a learner or to a minority does not count as progress. Nothing counts while the leader's own
        disk has not synced that entry.
        """
        state = self._state
        awaited = max(state.commit_index + 1, self.first_own_index)
        if state.durable_index < awaited:
            return
        who = {state.me} | {peer for peer, progress in self.progress.items() if progress.match_index >= awaited}
        for peer in sorted(self.progress.keys() - who, key=lambda each: -self.progress[each].advanced_at_ms):
            who.add(peer)
            if state.has_quorum(who):
                self.advanced_at_ms = max(self.advanced_at_ms, self.progress[peer].advanced_at_ms)
                return

    def _is_stalled(self) -> bool:
        """Return True if entries have waited too long without progress, as when a disk hangs or a link drops them."""
        if not self._uncommitted:
            return False
        silent_since_ms = max(self._uncommitted[0].at_ms, self.advanced_at_ms)
        return self._state.now_ms - silent_since_ms > self._state.settings.leader_stall_timeout_ms

    # ---- messages ----
    def send_what_is_due(self) -> None:
        """Emit all appends, heartbeats and snapshots that are due. Called at the end of each step."""
        self.transfer.advance()
        self._sender.send_what_is_due(self._next_beat_ms)

    def _is_voter(self, peer: NodeId) -> bool:
        return peer in self._voters

    def end(self) -> None:
        """End the leadership: refuse all pending reads, and remember the state of the peers for a later term."""
        state = self._state
        # Another leader may replace acknowledged entries, but not committed ones.
        state.peer_records = {
            peer: PeerRecord(
                min(max(progress.match_index, progress.standing.acknowledged_before), state.commit_index),
                progress.has_regressed,
                progress.standing.has_diverged,
            )
            for peer, progress in self.progress.items()
        }
        for read in self.reads.take_all():
            self._state.emit(Refused(read.token, Refusal.NOT_LEADER, None))

    def check(self) -> None:
        state = self._state
        assert state.membership is not None
        assert self.progress.keys() == state.membership.members - {state.me}
        assert self._voters == state.membership.all_voters
        for progress in self.progress.values():
            progress.check(state.log.last_index)
        assert not self._uncommitted or self._uncommitted[-1].last_index == state.log.last_index

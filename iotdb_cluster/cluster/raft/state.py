"""The state of a member that does not depend on its role, and the effects of the current step."""

from collections.abc import Callable, Mapping

from iotdb_cluster.cluster.raft.effects import Committed, Effect, Role, SaveEntries, SaveHardState, SaveSnapshotPoint
from iotdb_cluster.cluster.raft.events import ContextChanged
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.cluster.raft.settings import RaftSettings
from iotdb_cluster.cluster.raft.standing import PeerRecord
from iotdb_cluster.errors import EntriesContradicted, LogDiverged
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.history import History
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, HardState, LeftMark, LogIndex, NodeId, Term
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.status.links import Reluctance

Draw = Callable[[int, int], int]
"""`draw(low, high)` returns a random number, both ends included."""


class GroupState:
    """The Raft state of one member in any role: its term, vote and log, and its commit and durable indexes.

    Invariants: `log.snapshot.index <= commit_index <= durable_index <= log.last_index`; the term never decreases. There
    is no `last_applied`, because the runtime applies the committed entries, and tracks how far it has got.
    """

    def __init__(
        self,
        *,
        me: NodeId,
        settings: RaftSettings,
        log: RaftLog,
        hard_state: HardState,
        draw: Draw,
        initial_members: frozenset[NodeId],
        bootstrapped: bool,
        mark: LeftMark | None,
        now_ms: int,
        stored_commit_index: LogIndex,
    ) -> None:
        self.me = me
        self.settings = settings
        self.log = log
        self.draw = draw
        self.now_ms = now_ms
        self.hard_state = _first_hard_state(log, hard_state, mark)
        self.mark = mark
        self.role = Role.FOLLOWER
        self.leader: NodeId | None = None
        self.commit_index: LogIndex = log.snapshot.index
        self._stored_commit_index = stored_commit_index
        self.durable_index: LogIndex = log.last_index
        self.is_incomplete = False
        """True while the state machine waits for the rest of a snapshot. The member then votes, but never leads."""
        self.needs_every_node = False
        """True if other groups would permanently lose their majority if a voter's node stopped."""
        self.reluctant: Mapping[NodeId, Reluctance] = {}
        """The nodes that should let others lead, possibly including this one. Safety never depends on this."""
        self.leader_history: History = ()
        """Where each term begins in the leader's log, from its last `LogCheck`. A snapshot does not carry that."""
        self.peer_records: dict[NodeId, PeerRecord] = {}
        """What this member knew of its peers when it last stepped down."""
        self.context = ContextChanged(BEFORE_FIRST, BEFORE_FIRST)
        self.knows_meta = False
        self._bootstrap = Membership(voters=initial_members) if initial_members else None
        self._is_bootstrapped = bootstrapped or not initial_members
        self._effects: list[Effect] = []
        self._save_from: LogIndex | None = None
        self.note_bootstrap()

    @property
    def term(self) -> Term:
        return self.hard_state.term

    def reluctance_of(self, node: NodeId) -> Reluctance:
        return self.reluctant.get(node, Reluctance.NONE)

    @property
    def kept_index(self) -> LogIndex:
        """The index of the last entry that this member must never drop. After a start, it may exceed `commit_index`."""
        return max(self.commit_index, self._stored_commit_index)

    @property
    def membership(self) -> Membership | None:
        """The membership in force: the newest in the log, else the seed nodes."""
        return self.log.membership or self._bootstrap

    @property
    def committed_membership(self) -> Membership | None:
        """The newest membership that this member knows to be committed."""
        return self.log.membership_at(self.commit_index)

    @property
    def is_bootstrapped(self) -> bool:
        """False until the bootstrap membership is known to be committed. Until then a quorum is all seed nodes."""
        return self._is_bootstrapped

    def note_bootstrap(self) -> None:
        """Set `is_bootstrapped` permanently if the log's first entry is committed, which a second entry also proves."""
        if not self._is_bootstrapped and (self.commit_index >= 1 or self.log.last_index >= 2):
            self._is_bootstrapped = True

    def has_quorum(self, who: set[NodeId]) -> bool:
        membership = self.membership
        if membership is None:
            return False
        if not self._is_bootstrapped:
            return membership.all_voters <= who
        return membership.has_quorum(who)

    @property
    def is_voter(self) -> bool:
        membership = self.membership
        return membership is not None and self.me in membership.all_voters

    @property
    def has_reached_mark(self) -> bool:
        """False while this log is behind the last entry of a replica of the group that this node dropped earlier."""
        return self.mark is None or self.log.last_id >= self.mark.last

    @property
    def voting_position(self) -> EntryId:
        """The log position that elections compare.

        It is this log's last entry, or the last entry of a replica of the group that this node dropped earlier,
        whichever is newer.
        """
        return self.log.last_id if self.mark is None else max(self.log.last_id, self.mark.last)

    @property
    def may_campaign(self) -> bool:
        """True if this member may start an election.

        That holds for voters, and for other members until they know that the newest membership is committed. It never
        holds while the member lacks part of a snapshot, or entries that it once had.
        """
        if self.membership is None or self.is_incomplete or not self.has_reached_mark:
            return False
        return self.is_voter or self.log.membership_index > self.commit_index

    def emit(self, effect: Effect) -> None:
        self._effects.append(effect)

    @property
    def has_effects(self) -> bool:
        """True if the present step has emitted an effect."""
        return bool(self._effects)

    def save_hard_state(self, hard_state: HardState) -> None:
        assert hard_state.term >= self.hard_state.term
        self.hard_state = hard_state
        self.emit(SaveHardState(hard_state))

    def append(self, entries: tuple[Entry, ...] | list[Entry]) -> None:
        """Append entries to the log. They are saved together at the end of the step."""
        if self._save_from is None:
            self._save_from = entries[0].index
        self.log.append(entries)
        self.note_bootstrap()

    def truncate_from(self, index: LogIndex) -> None:
        """Drop entries that conflict with the leader's. If one of them is committed, the node must stop."""
        if index <= self.kept_index:
            raise EntriesContradicted(self.kept_index)
        self.log.truncate_from(index)
        self.durable_index = min(self.durable_index, index - 1)
        if self._save_from is not None:
            self._save_from = min(self._save_from, index)

    def note_durable(self, last: EntryId) -> None:
        """Record that the log is durable up to `last`, unless that entry has been replaced since."""
        if last.index > self.durable_index and self.log.contains(last):
            self.durable_index = last.index

    def commit_to(self, index: LogIndex) -> None:
        """Commit up to and including `index`, which must be durable here."""
        assert self.commit_index < index <= self.durable_index
        entries = self.log.entries(self.commit_index + 1, index)
        self.commit_index = index
        self.note_bootstrap()
        self.emit(Committed(entries))

    def compact(self, upto: LogIndex) -> None:
        """Drop the applied log up to `upto`, but never the last entry.

        A leader needs an entry that it can send, because only the response to an append proves that a peer's log
        matches.
        """
        upto = min(upto, self.commit_index, self.log.last_index - 1)
        if upto <= self.log.snapshot.index:
            return
        self._flush_entries()
        self.log.compact(upto)
        membership = self.log.membership_at(upto)
        if membership is None:
            raise LogDiverged(f"node {self.me}: the log holds no membership up to its applied entry {upto}")
        self.emit(SaveSnapshotPoint(self.log.snapshot, membership))

    def check_snapshot(self, last: EntryId) -> None:
        """Raise `EntriesContradicted` if a snapshot up to `last` would replace committed entries by others."""
        if self.log.snapshot.index < last.index <= self.kept_index and not self.log.contains(last):
            raise EntriesContradicted(self.kept_index)

    def install(self, last: EntryId, membership: Membership) -> bool:
        """Make the log begin after a snapshot, so that everything up to `last` is committed, durable and applied.

        True if all entries were dropped, because the log lacked the snapshot's last entry.
        """
        self._flush_entries()
        self.check_snapshot(last)
        drop_log = self.log.install(last, membership, self.leader_history)
        self.commit_index = last.index
        self.durable_index = last.index if drop_log else max(self.durable_index, last.index)
        self.note_bootstrap()
        self.emit(SaveSnapshotPoint(last, membership, drop_log))
        return drop_log

    def _flush_entries(self) -> None:
        if self._save_from is not None and self._save_from <= self.log.last_index:
            self.emit(SaveEntries(self.log.entries(self._save_from, self.log.last_index)))
        self._save_from = None

    def take_effects(self) -> list[Effect]:
        """Return the effects of this step and begin a new list."""
        self._flush_entries()
        effects, self._effects = self._effects, []
        return effects

    def check(self) -> None:
        log = self.log
        assert log.snapshot.index <= self.commit_index <= self.durable_index <= log.last_index, (
            f"{log.snapshot.index} <= {self.commit_index} <= {self.durable_index} <= {log.last_index}"
        )
        assert log.last_id.term <= self.hard_state.term


def _first_hard_state(log: RaftLog, saved: HardState, mark: LeftMark | None) -> HardState:
    """Return the term and vote with which a member starts: the saved ones, or newer ones from `log` or `mark`.

    `mark` has the term and vote of a replica of this group that the node dropped earlier.
    """
    # A crash may keep entries of a term but lose the term itself. This member had not answered in that term yet.
    if saved.term < log.last_id.term:
        saved = HardState(log.last_id.term)
    if mark is None or saved.term > mark.hard_state.term:
        return saved
    if saved.term == mark.hard_state.term and saved.vote is not None:
        return saved
    return mark.hard_state

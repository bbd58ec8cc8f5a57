"""The member of the meta group on this node."""

from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from typing import Protocol

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.continuous.steps import ContinuousQueryStep
from iotdb_cluster.cluster.metagroup.databases.time_base import KnownBase
from iotdb_cluster.cluster.metagroup.entries import DatabasePlan, MetaChange, decode_change, format_needed
from iotdb_cluster.cluster.metagroup.membership.bootstrap import nodes_named_by
from iotdb_cluster.cluster.metagroup.membership.majorities import checked_change, checked_takeover
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.cluster.metagroup.snapshot import MetaImage, decode_image, encode_image, image_parts
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft import effects as fx
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import Compact, Event, SnapshotInstalled, SnapshotSent
from iotdb_cluster.cluster.raft.messages import Answer, Heartbeat, Message, Verdict
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.cluster.replication.waiting import NotLeader, Outcome
from iotdb_cluster.errors import ChangeRunning, NoLeader, OutcomeUnknown, RequestError, Unsupported
from iotdb_cluster.pending import Pending
from iotdb_cluster.storage.logstore.snapshots import MetaSnapshotFile
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, EntryId, LogIndex, Node
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, PlanKind, SetStorageGroupPlan, SetTtlPlan
from iotdb_cluster.types.ttl_rules import check_rule

log = structlog.get_logger()

QUICK_SNAPSHOT_BYTES = MIB
"""Up to this size of the tables without time, a snapshot is saved in a turn. A larger one would delay heartbeats."""


class LeaderTooNew(ChangeRunning):
    """Raised if the leader has not led long enough to know which nodes are alive. The request had no effect."""


class MetaListener(Protocol):
    """The callbacks through which a node follows the meta log. They are called in a turn of the runtime."""

    def meta_changed(self, before: MetaState, after: MetaState, *, is_news: bool) -> None:
        """Called after an entry was applied, or a snapshot installed.

        `is_news` is false for a snapshot, and for the entries that the log already had when the node started.
        """

    def remember_address(self, node: Node) -> None:
        """Called when a saved entry contains the address of a node. The entry may never be committed."""

    def require_format(self, number: int) -> None:
        """Called before entries or a snapshot of this format become durable."""

    def meta_applied(self) -> None:
        """Called after each batch of committed entries has been applied, and after a snapshot has been installed."""

    def propose_bootstrap(self) -> None:
        """Called when this node leads the meta group with an empty log, so that it has to bootstrap the cluster."""


class MetaGroupMember(RaftMember):
    """Applies the meta log to `state`, an immutable value that any thread may read.

    This is the state behind the Thrift service `TSMetaService`, whose handler is `services.peers.meta.MetaService`.
    """

    def __init__(
        self, context: Context, raft: Raft, state: MetaState, file: MetaSnapshotFile, listener: MetaListener
    ) -> None:
        super().__init__(context, META_GROUP, None, raft)
        self.time_base: KnownBase | None = None
        self._set_state(state)
        self._file = file
        self._listener = listener
        self._old_index = raft.log.last_index
        """The index at which the log ended when the node started. Applying the entries up to there is a replay."""
        old_entries = raft.log.entries(raft.log.snapshot.index + 1, self._old_index)
        self._old_account_entries = [each for each in old_entries if each.kind == EntryKind.ACCOUNT]
        self._heard_commit: LogIndex = 0
        self._leads_since_ms: int | None = None
        self._last_image: tuple[EntryId, bytes] | None = None
        self._is_saving = False

    @property
    def is_up_to_date(self) -> bool:
        """True once this node has applied every entry that a leader has reported as committed since the start."""
        if self.raft.is_leader:
            return self.raft.has_committed_own_term
        return 0 < self._heard_commit <= self.applied.index

    def unreplayed_account_entries(self) -> list[Entry]:
        """Return the changes of accounts that the log had at the start, and that are not applied yet.

        They may have taken effect before the start, because the saved commit index lags. Any thread may call this.
        """
        applied = self.applied.index
        return [entry for entry in self._old_account_entries if entry.index > applied]

    def step_all(self, events: Sequence[Event], now_ms: int) -> None:
        """Process Raft events, after telling the Raft core whether the data groups need every node for their majority.

        That is so with two replicas. A node that has lost acknowledged entries is then sent them
        again, and the other replica has its data. With one replica, the writes of such a node are lost, so it must
        stop.
        """
        roster = self.state.roster
        self.raft.set_needs_every_node(roster is not None and roster.table.replica_num == 2)
        super().step_all(events, now_ms)

    async def receive(self, message: Message) -> Answer:
        """Handle a Raft message, and remember the commit index of the leader."""
        answer = await super().receive(message)
        if isinstance(message, Heartbeat) and answer.verdict is Verdict.AGREE:
            self._heard_commit = max(self._heard_commit, message.commit_index)
        return answer

    async def execute(self, plans: Sequence[bytes], deadline: Deadline) -> list[Outcome]:
        """Propose encoded changes of the cluster's metadata, and return the outcome of each.

        Raises `NotLeader` if this member does not lead, unless it has refused all plans as invalid.
        """
        payloads: list[Payload] = []
        positions: list[int | RequestError] = []  # for each plan: the position of its payload, or why it is refused
        for data in plans:
            try:
                payload = _payload(data)
                # A committed entry that cannot be decoded would stop every node.
                change = decode_change(payload.kind, payload.body)
                if payload.kind in (EntryKind.REMOVE_NODE, EntryKind.TAKEOVER, EntryKind.REPLICAS):
                    judged = self.context.runtime.run_in_turn(partial(self._checked_change, payload, change))
                    payload = await judged.within(deadline)
            except NotLeader:
                raise
            except RequestError as refusal:
                positions.append(refusal.detached())
            else:
                positions.append(len(payloads))
                payloads.append(payload)
        outcomes = await self.propose(payloads, deadline) if payloads else []
        return [outcomes[at] if isinstance(at, int) else at for at in positions]

    def apply_entry(self, entry: Entry) -> Outcome:
        before = self.state
        after, outcome = before.apply(entry)
        self._set_state(after)
        self._listener.meta_changed(before, self.state, is_news=entry.index > self._old_index)
        return outcome

    def _set_state(self, state: MetaState) -> None:
        known = None if self.time_base is None else self.time_base.base
        if state.time_base is not None and state.time_base is not known:
            self.time_base = KnownBase(state.time_base, self.context.clock.now_ms())
        self.state: MetaState = state

    def entries_saved(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self._listener.require_format(format_needed(entry))
            for node in nodes_named_by(entry):
                self._listener.remember_address(node)

    def after_apply(self) -> None:
        self._listener.meta_applied()

    def role_changed(self, change: fx.RoleChanged) -> None:
        self._leads_since_ms = self.context.clock.now_ms() if change.role is fx.Role.LEADER else None
        if change.role is fx.Role.LEADER and self.raft.last_id == BEFORE_FIRST:
            self._listener.propose_bootstrap()

    def _checked_change(self, payload: Payload, change: MetaChange | None) -> Payload:
        """Check that enough nodes are alive to remove or replace a node, or to change the number of replicas.

        Return the entry to log.
        """
        now_ms = self.context.clock.now_ms()
        window_ms = self.context.settings.election_timeout_max_ms
        if not self.raft.is_leader or self.state.roster is None:
            raise NotLeader("this member does not lead the meta group", self.raft.leader)
        if self._leads_since_ms is None or now_ms - self._leads_since_ms < window_ms:
            raise LeaderTooNew("the meta group has a new leader, which does not know yet who is alive: ask again")
        live = {peer for peer, seen in self.raft.progress.items() if seen.last_contact_ms > now_ms - window_ms}
        live.add(self.raft.me)
        facts = (self.state.roster, self.state.moves, frozenset(live), self.context.stalled_nodes)
        if isinstance(change, Takeover):
            return checked_takeover(change, self.state.replacements, *facts).payload()
        return checked_change(payload, *facts)

    async def catch_up(self, deadline: Deadline) -> None:
        """Wait until this member has applied all entries that the meta group had acknowledged before this call.

        An entry is applied only after it is synced to disk. A client would spend the whole timeout of its query waiting
        at this node. So a node that lags, and whose disk has hung for a long time, raises `NoLeader` at once, and the
        client asks another node.
        """
        index = await self.read_index(deadline)
        hung_ms = self.context.runtime.sync_times.running_ms
        is_lagging = self.applied.index < index and not self._leads_alone
        if is_lagging and hung_ms >= self.context.settings.member_call_ms:
            raise NoLeader(f"this node has been waiting for its disk for {hung_ms // 1_000} s; ask another node")
        await self.wait_applied(index, deadline)

    def after_turn(self, now_ms: int) -> None:
        """Compact the log if it is long or large, after saving a snapshot of the whole state."""
        if self._is_saving or (upto := self._compaction_point()) is None:
            return
        if self.state.relations.size_bytes <= QUICK_SNAPSHOT_BYTES:
            self.save_snapshot()
            self._compact(upto)
            return
        image = self._applied_image()

        def save() -> None:
            self._file.save(image.last, *image_parts(image))
            self.context.runtime.call_soon(partial(self._compact, upto))

        self._is_saving = True
        self.context.submit(save, is_urgent=True)

    def _compaction_point(self) -> LogIndex | None:
        """Return the index up to which the log is to be compacted, or None if it is within its limits.

        Half of what the limits allow stays, so that a follower that lags a little needs no snapshot.
        """
        settings, entries, applied = self.context.settings, self.raft.log, self.applied.index
        first, most_bytes = entries.snapshot.index, settings.log_memory_mb * MIB

        def applied_bytes_behind(index: LogIndex) -> int:
            return entries.bytes_behind(index) - entries.bytes_behind(applied)

        if applied <= first:
            return None
        if len(entries) <= settings.log_memory_entries and applied_bytes_behind(first) <= most_bytes:
            return None
        dropped = bisect_left(range(first, applied), -(most_bytes // 2), key=lambda at: -applied_bytes_behind(at))
        return max(first + dropped, applied - settings.log_memory_entries // 2)

    def _compact(self, upto: LogIndex) -> None:
        self._is_saving = False
        self.step(Compact(max(upto, self.raft.log.snapshot.index)))

    def save_snapshot(self) -> None:
        self._file.save(self.applied, self._image())

    def verify_snapshot(self) -> None:
        """Raise `Corruption` if the file of the snapshot is damaged. Any thread may call this."""
        self._file.verify()

    def send_snapshot(self, to: Node, at_least: LogIndex) -> None:
        last, data = self.applied, self._image()

        def done(error: Exception | None) -> None:
            self.context.runtime.post(self.group, SnapshotSent(to.identifier, last, error is None))

        on_progress = self.transfer_watch(to.identifier, is_snapshot=True)
        self.context.peers.send_snapshot(to, self.group, data, done, on_progress)

    async def receive_snapshot(self, data: bytes) -> None:
        """Install a leader's snapshot if it is newer than this member's commit index, and return once it is durable."""
        image = decode_image(data)
        installed: Pending[None] = Pending()
        self.context.runtime.call_soon(lambda: self._install(image, data, installed))
        deadline = Deadline.after(self.context.clock, self.context.settings.snapshot_timeout_ms)
        await installed.within(deadline, OutcomeUnknown("the snapshot was not installed in time"))

    def _install(self, image: MetaImage, data: bytes, installed: Pending[None]) -> None:
        if image.last.index > self.raft.commit_index:
            self.check_snapshot(image.last)
            self._listener.require_format(image.state.format)
            self._file.save(image.last, data)
            before = self.state
            self._set_state(image.state)
            self.snapshot_installed(image.last)
            self._listener.meta_changed(before, self.state, is_news=False)
            self.step(SnapshotInstalled(image.last, image.membership))
            self._listener.meta_applied()
            log.info("meta_snapshot_installed", index=image.last.index)
        self.context.runtime.after_sync(lambda: installed.resolve(None))

    def _image(self) -> bytes:
        """Return the encoded snapshot of the applied state.

        It is cached, because the compaction of the log and the transfers to new nodes use the same bytes.
        """
        if self._last_image is None or self._last_image[0] != self.applied:
            self._last_image = self.applied, encode_image(self._applied_image())
        return self._last_image[1]

    def _applied_image(self) -> MetaImage:
        membership = self.raft.log.membership_at(self.applied.index)
        assert membership is not None, "a member that has applied an entry has a membership"
        return MetaImage(self.applied, membership, self.state)


_OWN_KINDS = frozenset(
    {
        EntryKind.ADD_NODE,
        EntryKind.REMOVE_NODE,
        EntryKind.TAKEOVER,
        EntryKind.NODE_ZONE,
        EntryKind.REPLICAS,
        EntryKind.GROUP_MEMBERS,
        EntryKind.MOVE_STEP,
        EntryKind.ACCOUNT,
        EntryKind.TAG_KEYS,
        EntryKind.BACKUP,
        EntryKind.CONTINUOUS_QUERY,
        EntryKind.SPREAD,
        EntryKind.PURGE,
        EntryKind.UNKNOWN_DATABASES,
        EntryKind.JOB,
        EntryKind.PIPE,
        EntryKind.TIME_BASE,
        EntryKind.REPLACEMENT,
        EntryKind.HISTORY_ORDER,
        EntryKind.TAG_KEY_CHANGES,
        EntryKind.RENAME,
        EntryKind.RELATION,
    }
)


def plan_of(payload: Payload) -> bytes:
    """Wrap an entry of the meta log into a plan, the form in which any node can send it to the leader."""
    return bytes((PlanKind.META_ENTRY, payload.kind)) + payload.body


def continuous_query_plan(step: ContinuousQueryStep) -> bytes:
    return plan_of(Payload(EntryKind.CONTINUOUS_QUERY, step.encode()))


def _payload(data: bytes) -> Payload:
    if data[:1] == bytes((PlanKind.NODE_STARTED,)):
        return Payload(EntryKind.NODE_STARTED, data[1:])
    if data[:1] == bytes((PlanKind.META_ENTRY,)) and data[1:2] and data[1] in _OWN_KINDS:
        return Payload(EntryKind(data[1]), data[2:])
    plan = DatabasePlan.decode(data).plan
    if isinstance(plan, SetStorageGroupPlan | DeleteStorageGroupPlan | SetTtlPlan):
        check_path = check_rule if isinstance(plan, SetTtlPlan) else paths.check_database
        check_path(plan.path)
        return Payload(EntryKind.PHYSICAL_PLAN, data)
    raise Unsupported(f"{type(plan).__name__} does not belong to the meta group")

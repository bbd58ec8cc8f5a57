"""Tracks the history that `/readyz` depends on (docs/internals/life-cycle.md, "Readiness").

A platform stops the next node as soon as this one is ready. So a node must have caught up by then. Afterwards it counts
as caught up, however far it lags. Otherwise all nodes could become unready together under load.
"""

import structlog

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.types.identity import GroupId, LogIndex, NodeId
from iotdb_cluster.types.status.report import group_name

log = structlog.get_logger()

NOTE_LEADERS_MS = 100


class Readiness:
    """Tracks whether this node has caught up since its start, and when each of its groups last had a leader.

    `after_turn` is called in a turn of the runtime. Any thread may read the results.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self.backlog: str | None = "the node starts"
        """A text that says why the node has not caught up since its start. Once it has, this stays None."""
        self._targets: dict[GroupId, LogIndex] = {}
        """The commit index that each group must reach in the present round of catching up."""
        self._round_begun_at_ms: int | None = None
        self._last_round_ms: int | None = None
        self._led_at_ms: dict[GroupId, int] = {}
        """When each group was last seen with a leader. The dictionary is replaced as a whole, never changed."""
        self._note_at_ms = 0

    def leaderless_ms(self, group: GroupId) -> int | None:
        """Return the time since the group was last seen with a leader, or None if it has had none since the start.

        Once the node has caught up, a new group counts as having had a leader when it began.
        """
        led_at_ms = self._led_at_ms.get(group)
        if led_at_ms is None:
            return 0 if self.backlog is None else None  # The group has begun after the last note.
        return max(0, self._context.clock.now_ms() - led_at_ms)

    def after_turn(self, now_ms: int) -> None:
        if self.backlog is not None:
            self._follow_round(now_ms)
        if now_ms >= self._note_at_ms:
            self._note_at_ms = now_ms + NOTE_LEADERS_MS
            self._note_leaders(now_ms)

    def _note_leaders(self, now_ms: int) -> None:
        led_at_ms: dict[GroupId, int] = {}
        for member in filter(None, (self._cluster.member, *self._groups)):
            # A group that begins while the node serves gets the time for its first election.
            is_new = self.backlog is None and member.group not in self._led_at_ms
            if member.leader is not None or is_new:
                led_at_ms[member.group] = now_ms
            elif member.group in self._led_at_ms:
                led_at_ms[member.group] = self._led_at_ms[member.group]
        self._led_at_ms = led_at_ms

    def _follow_round(self, now_ms: int) -> None:
        """Check whether the present round of catching up is over, and then start another round or declare success.

        The node catches up in rounds because clients go on writing meanwhile (Ongaro's thesis, "Catching up new
        servers").

        After a round that took no longer than an election, the rest takes no longer either. If a round was not shorter
        than the one before it, the node no longer gains, so waiting would not help.
        """
        if self._round_begun_at_ms is None:
            self._round_begun_at_ms = now_ms
        backlog = self._backlog_of_round()
        if backlog is not None:
            self.backlog = backlog
            return
        round_ms = now_ms - self._round_begun_at_ms
        is_gaining = self._last_round_ms is None or round_ms < self._last_round_ms
        if is_gaining and round_ms > self._context.settings.election_timeout_max_ms:
            self._targets = {}
            self._round_begun_at_ms = now_ms
            self._last_round_ms = round_ms
            self._follow_round(now_ms)
            return
        self.backlog = None
        log.info("node_caught_up")

    def _backlog_of_round(self) -> str | None:
        """Describe what the node still lacks to finish the present round, or return None if it lacks nothing.

        The meta group is checked first, because only its present state says which data groups count on this node.
        """
        meta = self._cluster.member
        if meta is None:
            return "the node has not met its cluster yet"
        if backlog := self._backlog_of(meta):
            return f"meta: {backlog}"
        roster = meta.state.roster
        me = self._context.me.identifier
        if roster is None or me not in roster.table.identifiers:
            return "the node has not joined yet"
        backlogs: dict[NodeId, str | None] = {}
        for record in roster.groups:
            header = record.header.identifier
            if me in record.members and roster.wanted_members(header) is not None:
                member = self._groups.get(GroupId(header))
                backlogs[header] = "the replica is missing" if member is None else self._backlog_of(member)
        return next((f"{group_name(header)}: {backlog}" for header, backlog in backlogs.items() if backlog), None)

    def _backlog_of(self, member: RaftMember) -> str | None:
        raft = member.raft
        if member.group not in self._targets:
            if not raft.leader_commit_index:
                return "no leader has named its commit index yet"
            self._targets[member.group] = raft.leader_commit_index
        target = self._targets[member.group]
        if member.applied.index < target:
            return f"{member.applied.index} of {target} entries are applied"
        # A new leader may name an old commit index, until it has committed an entry of its own term.
        if member.applied.term < raft.term:
            return "no entry of the present term is applied yet"
        return None

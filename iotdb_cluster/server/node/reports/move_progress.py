"""Tracks the progress of slot moves for the report of a node, so that a long move does not look like a fault."""

from dataclasses import dataclass

from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.moves.splits import SplitState, split_state
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.topology.moves import MoveRecord
from iotdb_cluster.types.identity import GroupId, LogIndex

CHECK_MS = 1_000
AFTER_MOVE_MS = 3 * CHECK_MS
"""How long after a move of slots a replica of the target group may still not know of the move's last entry.

That entry (the *install*) adds the moved files to the group.
"""


@dataclass(frozen=True, slots=True)
class SeenMove:
    record: MoveRecord
    new_bytes: int
    advanced_at_ms: int
    lacks_room: bool
    """True if the disk of this node is too full to copy the files of the move, or to split them."""


class MoveProgress:
    """Records when each move of slots last made progress.

    `after_turn` runs in the node's event loop. Any thread may read `moves`.
    """

    def __init__(self, cluster: ClusterView, groups: DataGroups, copies: CopyController) -> None:
        self._cluster = cluster
        self._groups = groups
        self._copies = copies
        self._check_at_ms = 0
        self.moves: dict[int, SeenMove] = {}
        """The state of each move, by its number. A new move is missing for up to `CHECK_MS`."""

    def after_turn(self, now_ms: int) -> None:
        if now_ms < self._check_at_ms:
            return
        self._check_at_ms = now_ms + CHECK_MS
        records = self._cluster.state.moves.records
        arrived = {number: progress.new_bytes for number, progress in self._copies.progress.copy().items()}
        is_copying = any(arrived.get(number, 0) > seen.new_bytes for number, seen in self.moves.items())
        self.moves = {record.move.number: self._seen(record, now_ms, is_copying=is_copying) for record in records}

    def _seen(self, record: MoveRecord, now_ms: int, *, is_copying: bool) -> SeenMove:
        last, progress = self.moves.get(record.move.number), self._copies.progress.get(record.move.number)
        new_bytes = 0 if progress is None else progress.new_bytes
        lacks_room = progress is not None and progress.waits_for_room
        # A node copies one move after the other, so a move that waits for its turn is not stuck.
        is_advancing = is_copying and progress is not None and not record.copied
        split = split_state(self._groups, record)
        lacks_room |= split is SplitState.LACKS_ROOM
        is_advancing |= split is SplitState.RUNNING
        if last is None or is_advancing or record != last.record or new_bytes > last.new_bytes:
            return SeenMove(record, new_bytes, now_ms, lacks_room)
        return SeenMove(record, new_bytes, last.advanced_at_ms, lacks_room)


class MoveTargets:
    """Records which replicas of this node may lag because slots have moved to their group.

    A move waits only for a majority of its target group. Any other member accepts no entries after the one that adds
    the moved files, until it has copied these files too. That may be long after the end of the move. A replica that is
    catching up after a start of the node is not listed, because the move is not why it lags. `after_turn` runs in the
    node's event loop.
    """

    def __init__(self, cluster: ClusterView, groups: DataGroups) -> None:
        self._cluster = cluster
        self._groups = groups
        self._check_at_ms = 0
        self._restarted: set[GroupId] | None = None
        """The replicas that this node had at its start, and that have not caught up since."""
        self._targeted_at_ms: dict[GroupId, int] = {}
        self._known_commits: dict[GroupId, LogIndex] = {}

    def may_lag(self, group: GroupId) -> bool:
        """Return True if this node's replica of a group may be behind because of a move. Any thread may call this."""
        return group in self._targeted_at_ms

    def after_turn(self, now_ms: int) -> None:
        if self._restarted is None:
            self._restarted = {member.group for member in self._groups}
        # A small move begins and ends between two checks.
        for record in self._cluster.state.moves.records:
            if record.move.target not in self._restarted:
                self._targeted_at_ms[record.move.target] = now_ms
        if now_ms < self._check_at_ms:
            return
        self._check_at_ms = now_ms + CHECK_MS
        caught_up = self._caught_up()
        self._restarted -= caught_up
        self._targeted_at_ms = {
            group: at_ms
            for group, at_ms in self._targeted_at_ms.items()
            if now_ms - at_ms < AFTER_MOVE_MS or (group in self._known_commits and group not in caught_up)
        }

    def _caught_up(self) -> set[GroupId]:
        """Return the groups whose replica has applied all that was committed at the last check.

        A group counts only if its leader was known at that check. The earlier commit index is used because, while
        clients write, hardly any replica has applied everything that is committed at this moment.
        """
        earlier = self._known_commits
        self._known_commits = {
            member.group: member.raft.known_commit_index if member.raft.leader is not None else 0
            for member in self._groups
        }
        return {member.group for member in self._groups if 0 < earlier.get(member.group, 0) <= member.applied.index}

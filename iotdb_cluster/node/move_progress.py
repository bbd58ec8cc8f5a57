"""Notes when this node last saw each move advance, so that its report can tell a stuck move from a long one."""

from dataclasses import dataclass

from iotdb_cluster.controllers.copies import CopyController
from iotdb_cluster.datagroup.groups import DataGroups
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.partition.moves import MoveRecord
from iotdb_cluster.types.identity import GroupId

CHECK_MS = 1_000


@dataclass(frozen=True, slots=True)
class SeenMove:
    record: MoveRecord
    pulled_bytes: int
    advanced_at_ms: int
    lacks_room: bool
    """The disk of this node is too full to copy the files of the move, or to divide them."""


class MoveProgress:
    """`after_turn` runs in a turn. It replaces the attributes, so any thread may read them."""

    def __init__(self, cluster: ClusterView, groups: DataGroups, copies: CopyController) -> None:
        self._cluster = cluster
        self._groups = groups
        self._copies = copies
        self._check_at_ms = 0
        self.moves: dict[int, SeenMove] = {}
        """By number. A new move is missing for up to `CHECK_MS`."""
        self.current_in_move: frozenset[GroupId] = frozenset()
        """The groups that were the target of a move when this node last had all their committed entries."""

    def after_turn(self, now_ms: int) -> None:
        if now_ms < self._check_at_ms:
            return
        self._check_at_ms = now_ms + CHECK_MS
        records = self._cluster.state.moves.records
        pulled = {number: progress.pulled_bytes for number, progress in self._copies.progress.copy().items()}
        is_copying = any(pulled.get(number, 0) > seen.pulled_bytes for number, seen in self.moves.items())
        self.moves = {record.move.number: self._seen(record, now_ms, is_copying=is_copying) for record in records}
        targets = {record.move.target for record in records}
        self.current_in_move = frozenset(
            member.group
            for member in self._groups
            if member.group in (targets if _is_current(member) else self.current_in_move)
        )

    def _seen(self, record: MoveRecord, now_ms: int, *, is_copying: bool) -> SeenMove:
        last, progress = self.moves.get(record.move.number), self._copies.progress.get(record.move.number)
        pulled_bytes = 0 if progress is None else progress.pulled_bytes
        lacks_room = progress is not None and progress.waits_for_room
        # A node copies one move after the other, so a move that waits for its turn is not stuck.
        is_advancing = is_copying and progress is not None and not record.copied
        source = self._groups.get(record.move.source)
        if source is not None and record.decision is None and source.store.has_cuts:
            try:
                source.store.check_cut(source.slots.in_slots(record.move.slots))
            except DiskNearlyFull:
                lacks_room = True
            except Busy:
                # Dividing a large file takes long, and shows nothing until it is done.
                is_advancing = is_advancing or source.sealing.is_busy
        if last is None or is_advancing or record != last.record or pulled_bytes > last.pulled_bytes:
            return SeenMove(record, pulled_bytes, now_ms, lacks_room)
        return SeenMove(record, pulled_bytes, last.advanced_at_ms, lacks_room)


def _is_current(member: DataGroupMember) -> bool:
    """True if the member has every entry that it knows to be committed. A restarted one knows of none at first."""
    raft = member.raft
    return raft.leader is not None and 0 < raft.known_commit_index <= raft.last_id.index

"""Deletes the staged files of moves whose last step a replica did not apply itself.

The last steps of a move, OPEN and DISCARD, delete the staged files of their move. But a replica may get that step
inside a snapshot.
"""

from functools import partial

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import RequestError
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.types.identity import LogIndex

log = structlog.get_logger()

READ_INDEX_TIMEOUT_MS = 250
"""The timeout for getting a read index. It is short, because a move that blocks writes may need this thread."""

READ_INDEX_INTERVAL_MS = 1_000


class MoveLeftovers:
    """Deletes the staged files of ended moves once no install can need them. The copying thread calls it.

    It is not enough that the meta log knows the end of a move. A lagging replica may still get the install entry, and
    needs the files for it. So the replica first applies everything that its group had committed by then.

    The exception is a replica that lacks disk space for a snapshot. It would never catch up, because the staged files
    occupy the space that the same points need in the snapshot. It deletes the staged files, and would pull them again
    for an install entry.
    """

    def __init__(self, context: Context, groups: DataGroups) -> None:
        self._context = context
        self._groups = groups
        self._staged: dict[DataGroupMember, dict[int, LogIndex | None]] = {}
        """For each replica, the moves that may have staged files, each with a log index after its end, once known."""
        self._ask_at_ms = 0

    def note_pull(self, member: DataGroupMember, move: int) -> None:
        self._moves_of(member).setdefault(move, None)

    async def delete(self, book: MoveBook) -> None:
        """Schedule the deletion of the staged files of ended moves, once the replica can no longer need them.

        A replica that lacks disk space for a snapshot may delete them at once.
        """
        self._staged = {member: self._moves_of(member) for member in self._groups}
        now_ms = self._context.clock.now_ms()
        may_ask = now_ms >= self._ask_at_ms
        for member, moves in self._staged.items():
            ended = [move for move, index in moves.items() if index is None and book.has_ended_in(move, member.group)]
            if ended and may_ask:
                self._ask_at_ms = now_ms + READ_INDEX_INTERVAL_MS
                await self._find_end(member, ended)
            for move in [move for move in moves if book.has_ended_in(move, member.group)]:
                if member.lacks_room_for_copy and await self._give_up(member, move):
                    del moves[move]
            for move, index in list(moves.items()):
                if index is not None and member.applied.index >= index:
                    del moves[move]
                    if move in member.store.moves.staged():
                        self._context.runtime.call_soon(partial(member.end_move, move))

    async def _give_up(self, member: DataGroupMember, move: int) -> bool:
        """Delete the staged files of a move, and return True if they are gone.

        They stay if the replica is closed, has the move's install entry in its log, or has applied a step of the move.
        """
        runtime = self._context.runtime
        if not await runtime.run_in_turn(partial(member.moves.begin_giving_up, move)):
            return False
        # Later moves may have replaced all states of its slots, although the store still has files of this one.
        in_use = member.store.snapshots.take(with_series=False)
        try:
            member.store.moves.staging(move).remove(frozenset(file.directory_path for file in in_use.manifest.files))
        finally:
            member.store.snapshots.release(in_use)
            runtime.call_soon(member.moves.end_giving_up)
        log.info("staged_files_given_up", group=member.group, move=move)
        return True

    def _moves_of(self, member: DataGroupMember) -> dict[int, LogIndex | None]:
        if member not in self._staged:
            self._staged[member] = dict.fromkeys(member.store.moves.staged())
        return self._staged[member]

    async def _find_end(self, member: DataGroupMember, ended: list[int]) -> None:
        moves, staged = self._staged[member], member.store.moves.staged()
        for move in set(ended).difference(staged):
            del moves[move]
        left = set(ended).intersection(staged)
        if not left or member.leader is None:
            return
        try:
            index = await member.read_index(Deadline.after(self._context.clock, READ_INDEX_TIMEOUT_MS))
        except RequestError as error:
            # This lasts only while the group cannot commit, which `status` shows.
            log.debug("staged_files_kept", group=member.group, moves=sorted(left), reason=str(error))
        else:
            moves.update(dict.fromkeys(left, index))

"""Offers the files of a replica to those who copy them: repairs, backups, moves and `pullSnapshot`."""

from collections.abc import Sequence
from threading import Lock
from typing import Protocol

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup import flushing
from iotdb_cluster.cluster.datagroup.entries import staged_content
from iotdb_cluster.cluster.datagroup.flushing import Flusher
from iotdb_cluster.cluster.datagroup.snapshots import SnapshotSender, file_snapshots
from iotdb_cluster.errors import Busy, UnknownGroup
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.protocol.payloads.snapshots import encode_data_snapshot, encode_file_snapshot
from iotdb_cluster.storage.partition.moves import MoveRecord, MoveStep, Role
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import LogIndex

MOVE_FLUSH_BYTES = 8 * MIB
"""A bulk copy flushes first only if this much is in memory, because every flush creates small files."""

OFFER_WAIT_S = 2
"""How long an offer of a move's files waits for another one to end."""


class Member(flushing.Member, Protocol):
    flushing: Flusher

    async def local_read_index(self, deadline: Deadline) -> LogIndex:
        """The index that a read at this leader must wait for."""


class FileOffers:
    """Flushes as far as a caller needs, and lets it read the files by `readFile`. For any thread.

    The files stay on the disk until their offer ends (`transfer/offers.py`).
    """

    def __init__(self, member: Member, sender: SnapshotSender) -> None:
        self._member = member
        self._sender = sender
        self._offering = Lock()

    async def slots_snapshot(self, slots: Sequence[int], deadline: Deadline) -> dict[int, bytes]:
        """The series and files of each of these slots, for `pullSnapshot`."""
        await self._member.flushing.flush_up_to(await self._member.local_read_index(deadline), deadline)
        snapshot = self._member.store.snapshot(self._member.slots.in_slots(slots))
        self._sender.offer(self._member, snapshot)
        return {slot: encode_file_snapshot(files) for slot, files in file_snapshots(snapshot, self._member.context.me)}

    async def offer_store(self, at_least: LogIndex, deadline: Deadline, *, is_paged: bool = False) -> bytes:
        """Offer the files of a snapshot that reaches at least `at_least`, and return the snapshot.

        `is_paged` says that the caller can ask for the files by `listPeriods`. Before format 9 it gets all of them.
        """
        await self._member.flushing.flush_up_to(at_least, deadline)
        is_paged &= supports(self._member.cluster_format, Feature.PERIOD_CHECKSUMS)
        _, image = self._sender.offer_store(self._member, is_paged=is_paged)
        return encode_data_snapshot(image)

    def offer_install(self, install: GroupStep) -> tuple[MoveContent, tuple[str, ...]]:
        """Offer the files of an install entry in this member's log, like `offer_move`. For any thread."""
        return self._offer_staged(install.move, staged_content(self._member.store, install))

    def _offer_staged(self, move: int, content: MoveContent | None) -> tuple[MoveContent, tuple[str, ...]]:
        staging = self._member.store.staging(move)
        if content is None or not staging.is_complete(content):
            raise Busy(f"the files of move {move} are not complete here")
        paths = tuple(staging.path_of(file) for file in content.files)
        self._sender.offer_paths(paths)
        return content, paths

    async def offer_move(
        self, record: MoveRecord, deadline: Deadline, *, fenced: bool
    ) -> tuple[MoveContent, tuple[str, ...]]:
        """Offer the files of a move. Return its content, and the path of each file for `readFile`.

        A member of the target offers the files that it has pulled. A member of the source offers its data files. With
        `fenced`, they contain everything up to the fence of this move. Raise `Busy` if the files are not ready.
        """
        member = self._member
        number, slots = record.move.number, record.move.slots
        if record.move.role_of(member.group) is Role.TARGET:
            return self._offer_staged(number, member.store.staging(number).content())
        states = [member.slots.states.state_of(slot) for slot in slots]
        if fenced and not all(state.move == number and state.step is MoveStep.FENCE for state in states):
            raise Busy(f"the fence of move {number} is not applied here")
        if not all(state.is_held for state in states):
            # An empty offer would make the target serve these slots without their points.
            raise UnknownGroup(f"the slots of move {number} are not here yet")
        if fenced and not member.slots.in_slots(slots):
            return MoveContent(member.applied), ()
        member.store.check_split(member.slots.in_slots(slots))
        if fenced:
            await member.flushing.flush_up_to(member.moves.fence_index(number), deadline)
        elif member.store.memory_bytes >= MOVE_FLUSH_BYTES:
            await member.flushing.flush_up_to(member.applied.index, deadline)
        if not self._offering.acquire(timeout=OFFER_WAIT_S):
            # Callers give up and ask again. Their calls would pile up, and leave no time for anything else.
            raise Busy(f"the data group of header {member.group} is making another offer")
        try:
            offer = member.store.offer_move(member.slots.in_slots(slots), is_final=fenced)
        finally:
            self._offering.release()
        member.moves.offer(record.move, offer.snapshot)
        paths_here = {file.directory_path: file.path for file in offer.snapshot.files}
        return offer.content, tuple(paths_here[file.directory_path] for file in offer.content.files)

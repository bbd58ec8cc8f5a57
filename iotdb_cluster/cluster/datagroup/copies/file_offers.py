"""Offers the files of a replica to those who copy them: repairs, backups, moves and `pullSnapshot`."""

from collections.abc import Sequence
from threading import Lock
from typing import NamedTuple, Protocol

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotSender, file_snapshots
from iotdb_cluster.cluster.datagroup.entries import staged_content
from iotdb_cluster.cluster.datagroup.flushing import jobs
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.transfer.offered_history import OfferedHistory
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import Busy, UnknownGroup
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.protocol.payloads.periods import PAGED_OFFER
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.snapshots import encode_data_snapshot, encode_file_snapshot
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent, with_staged_names
from iotdb_cluster.storage.timeseries.store_moves import MoveOffer, widened_in
from iotdb_cluster.topology.moves import Move, MoveRecord, MoveStep, Role
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import LogIndex

MOVE_FLUSH_BYTES = 8 * MIB
"""The least amount in memory for which a source flushes before the first (bulk) copy of a move.

A flush of less would only create small files.
"""

OFFER_WAIT_S = 2
"""How long a request for the files of a move waits while this replica is preparing another such offer."""


class OfferedMove(NamedTuple):
    """The response to `pullMove`."""

    data: bytes
    """`PAGED_OFFER` and an `OfferHead`, which names no file. It is an encoded `MoveContent` if the move has no data, or
    if its install is from before format 9.
    """
    paths: tuple[str, ...] = ()
    """The path of each file of a `MoveContent`, for `readFile`."""


class Member(jobs.Member, Protocol):
    flushing: Flusher

    async def local_read_index(self, deadline: Deadline) -> LogIndex:
        """The index that a read at this leader must wait for."""


class FileOffers:
    """Flushes a replica as far as a caller needs, and lets the caller read its files by `readFile`.

    Any thread may call it. The files stay on the disk until the permission to read them, called an *offer*, ends
    (`transfer/offers.py`).
    """

    def __init__(self, member: Member, sender: SnapshotSender) -> None:
        self._member = member
        self._sender = sender
        self._offering = Lock()

    async def slots_snapshot(self, slots: Sequence[int], deadline: Deadline) -> dict[int, bytes]:
        """The series and files of each of these slots, for `pullSnapshot`."""
        await self._member.flushing.flush_up_to(await self._member.local_read_index(deadline), deadline)
        snapshot = self._member.store.snapshots.take(self._member.slots.in_slots(slots))
        self._sender.offer(self._member, snapshot)
        return {slot: encode_file_snapshot(files) for slot, files in file_snapshots(snapshot, self._member.context.me)}

    async def offer_store(self, at_least: LogIndex, deadline: Deadline) -> bytes:
        """Flush up to the log index `at_least`, let the caller read all files of the replica, and return the encoded
        snapshot.

        The snapshot lists no files. The caller asks for them by `listPeriods`.
        """
        await self._member.flushing.flush_up_to(at_least, deadline)
        _, image = self._sender.offer_store(self._member)
        return encode_data_snapshot(image)

    def offer_install(self, install: GroupStep) -> OfferedMove:
        """Let another member read the files of a move's install entry in this member's log. Any thread may call it.

        The result is as in `offer_move`, unless the entry names its files. Then it lists them all.
        """
        content = staged_content(self._member.store, install)
        return self._offer_staged(install.move, content, is_paged=not install.names_files)

    def _offer_staged(self, move: int, content: MoveContent | None, *, is_paged: bool) -> OfferedMove:
        store = self._member.store
        staging = store.moves.staging(move)
        if content is None or not staging.is_complete(content):
            raise Busy(f"the files of move {move} are not complete here")
        paths = tuple(staging.path_of(file) for file in content.files)
        if not is_paged:
            self._sender.offer_paths(paths)
            return OfferedMove(content.encode(), paths)
        widened = WidenedSeries(
            {device: keys for each in content.databases for device, keys in each.widened.of_device.items()}
        )
        history = OfferedHistory(
            with_staged_names(move, content).as_manifest(),
            lambda database: store.moves.checksums_of(move, database.path, widened),
            tells_keys=True,
        )
        return self._paged(self._sender.offer_paths(paths, history).number, history, widened)

    def _paged(self, number: int, history: OfferedHistory, widened: WidenedSeries) -> OfferedMove:
        head = history.head(number, self._member.context.me, self._member.store.history.directory, widened)
        return OfferedMove(PAGED_OFFER + encode_record(head))

    async def offer_move(self, record: MoveRecord, deadline: Deadline, *, fenced: bool) -> OfferedMove:
        """Let the caller read the files of a slot move, and describe them. The caller lists them by `listPeriods`.

        A member of the target offers the files that it has pulled. A member of the source offers its data files. With
        `fenced`, they contain everything up to the fence of this move, which is the entry that stops writes to its
        slots. Raise a `RequestError`, usually `Busy`, if the files are not ready.
        """
        member = self._member
        number, slots = record.move.number, record.move.slots
        if record.move.role_of(member.group) is Role.TARGET:
            return self._offer_staged(number, member.store.moves.staging(number).content(), is_paged=True)
        states = [member.slots.states.state_of(slot) for slot in slots]
        if fenced and not all(state.move == number and state.step is MoveStep.FENCE for state in states):
            raise Busy(f"the fence of move {number} is not applied here")
        if not all(state.is_held for state in states):
            # An empty offer would make the target serve these slots without their points.
            raise UnknownGroup(f"the slots of move {number} are not here yet")
        if fenced and not member.slots.in_slots(slots):
            return OfferedMove(MoveContent(member.applied).encode())
        if not fenced and (refusal := member.flushing.move_refusal()) is not None:
            raise refusal  # With the bulk, the fence would go up, and writers would wait for that job in vain.
        member.store.jobs.check_split(member.slots.in_slots(slots))
        if fenced:
            await member.flushing.flush_up_to(member.moves.fence_index(number), deadline)
        elif member.store.memory_bytes >= MOVE_FLUSH_BYTES:
            await member.flushing.flush_up_to(member.applied.index, deadline)
        if not self._offering.acquire(timeout=OFFER_WAIT_S):
            # Callers give up and ask again. Their calls would pile up, and leave no time for anything else.
            raise Busy(f"the data group of header {member.group} is making another offer")
        try:
            parts = member.slots.in_slots(slots)
            offer = member.store.snapshots.offer_move(parts, is_final=fenced)
        finally:
            self._offering.release()
        return self._offer_pages(record.move, offer, widened_in(member.store.schema.widened, parts))

    def _offer_pages(self, move: Move, offer: MoveOffer, widened: WidenedSeries) -> OfferedMove:
        """Offer the files of a move so that the caller lists them in pages, with the checksums of their time ranges.

        The list has only the files and deletions of the buckets that move, so no other row counts in the checksums.
        """
        store = self._member.store
        history = OfferedHistory(
            offer.content.as_manifest(),
            lambda database: store.history.checksums_of(database.path, widened),
            tells_keys=True,
            unknown=store.history.unknown_ranges(offer.content.as_manifest()),
        )
        return self._paged(self._member.moves.offer(move, offer.snapshot, history).number, history, widened)

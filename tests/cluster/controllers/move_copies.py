"""Copies a move between stores in memory, by the product's own offers, plan and copier."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyProgress
from iotdb_cluster.cluster.controllers.moves.move_files import Fetch, MoveCopier, MoveSettings, Pace
from iotdb_cluster.cluster.controllers.moves.sources import SourceChooser
from iotdb_cluster.cluster.datagroup.copies.file_offers import FileOffers
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import GroupSlots, MoveBook, MoveStep
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import EntryId, GroupId, Node, NodeId
from tests.storage.timeseries.replicas import SETTINGS, Source
from tests.storage.timeseries.timeseries_disk import MemoryDisk

SOURCE, TARGET = GroupId(7), GroupId(1)
RECORD = MoveBook().plan(SOURCE, TARGET, [1]).records[0]
MOVE = RECORD.move.number
ME = Node("10.0.0.1", 9003, NodeId(1), 40010)


class MoveSourceNode(Source):
    """A replica of the source. It offers some buckets of `root.sg`, or the whole database."""

    def __init__(self, bench, number=2, buckets=None, **options):
        super().__init__(bench.store, bench.disk, number, **options)
        fenced, _ = GroupSlots.bootstrapped([1]).after(MoveStep.FENCE, MOVE, [1])
        member = SimpleNamespace(
            group=SOURCE,
            store=bench.store,
            context=SimpleNamespace(me=self.node),
            slots=SimpleNamespace(states=fenced, in_slots=lambda slots: {"root.sg": buckets}),
            flushing=AsyncMock(move_refusal=lambda: None),
            moves=Mock(offer=lambda move, snapshot, history: self._offer(member, snapshot, history)),
        )
        self.offers = FileOffers(member, self.sender)
        self._last_offer = None

    def _offer(self, member, snapshot, history):
        """All offers of this node have one number, so only the last one may stay."""
        if self._last_offer is not None:
            self.offered.withdraw(self._last_offer)
        self._last_offer = self.sender.offer(member, snapshot, history)
        return self._last_offer

    async def pull_move(self, node, group, move, timeout_ms, *, fenced, digest):
        data, paths = await self.offers.offer_move(RECORD, None, fenced=fenced)
        self.messages.append(len(data))
        return data, paths

    async def list_periods(self, node, request, timeout_ms=None):
        return await super().list_periods(node, request)


class MoveTarget:
    """A member of the target. A source with the number 1 is on its own node, and must share its disk."""

    def __init__(self, disk=None):
        self.disk = MemoryDisk() if disk is None else disk
        self.restart()

    def restart(self):
        self.store = GroupStore.open(self.disk, "data/1", StoreSettings(), lambda work: work())
        self.progress = CopyProgress()

    def copy(self, source, *, fenced=False):
        """One round of the bulk, or the rest. Return the bytes of files that came over the network."""
        before = source.file_bytes
        drive(self._copy(source, fenced), MonotonicClock())
        return source.file_bytes - before

    async def _copy(self, source, fenced):
        context = SimpleNamespace(
            me=ME, disk=self.disk, peers=source, settings=SETTINGS, clock=MonotonicClock(), may_expiry_wait=False
        )
        state = SimpleNamespace(format=NEWEST_FORMAT, members_of=lambda header: [source.node])
        state.incarnation_of = source.store.schema.incarnation_of
        chooser = SourceChooser(context, SimpleNamespace(state=state), {SOURCE: source}, source.offered, 1_000)
        offer = await (chooser.for_rest if fenced else chooser.for_bulk)(RECORD, CopyProgress())
        member = SimpleNamespace(
            group=TARGET, store=self.store, cluster_format=NEWEST_FORMAT, room=Mock(copy_room_bytes=lambda: 1 << 40)
        )
        copier = MoveCopier(context, source.offered, MoveSettings(mb_per_second=1 << 40), AsyncMock())
        fetch = await copier.planned(Fetch(member, MOVE, offer, self.progress, Pace.AT_ONCE if fenced else Pace.BULK))
        await copier.fetch(fetch)
        if fenced:
            self.store.moves.staging(MOVE).seal(fetch.source.content)

    def install(self):
        """Apply the install as a replay does: after a restart, and from the sealed files."""
        self.restart()
        self.store.install_move(EntryId(1, 1), MOVE, self.store.moves.staging(MOVE).sealed())
        return self.store

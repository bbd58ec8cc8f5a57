"""Pulls the files of a move from a node that has them."""

from collections.abc import Awaitable, Callable, KeysView, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.room import copy_floor_bytes
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.pull import PULL_BYTES, RateLimit, Read, SpaceLimit, pull_file, pulled_bytes
from iotdb_cluster.errors import DiskNearlyFull
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.jobs.move_staging import MoveStaging
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import GroupId, Node, NodeId

log = structlog.get_logger()

WARN_AFTER_MS = 10_000
"""A copy is refused for moments in every move, for example until the source has applied the fence."""

WARN_AGAIN_MS = 60_000


@dataclass(frozen=True, slots=True)
class MoveSettings:
    mb_per_second: int = 64
    timeout_s: int = 600
    """A move without progress for this long is aborted."""
    call_timeout_ms: int = 5_000
    """If a source does not answer in this time, the next one is asked. Writers may be waiting."""


class Pace(Enum):
    BULK = "bulk"
    """Limited by `mb_per_second`; urgent copies go first."""
    LATE = "late"
    """As `BULK`, but it also continues when the move is fenced: an install entry names these files."""
    AT_ONCE = "at once"
    """No rate limit: writes are blocked until this last copy ends."""


@dataclass(slots=True)
class CopyProgress:
    replica: DataGroupMember | None = None
    """The replica that has the files. They are deleted with it, and this node may get a new one during the move."""
    is_copied: bool = False
    """True once the bulk is here."""
    source: Node | None = None
    """The node that gave the bulk, unless a later file of it was damaged."""
    copied_at: set[NodeId] = field(default_factory=set)
    """Other members of the target that have the bulk, as far as this leader knows."""
    refused_since_ms: int | None = None
    """When a source of buckets first refused the bulk."""
    fenced_since_ms: int | None = None
    """When this node first asked for the files behind the fence."""
    ready: MoveContent | None = None
    """The content behind the fence, once all of it is durable here."""
    total_bytes: int | None = None
    """The size of the last offer; None before there is one."""
    pulled_bytes: int = 0
    started_ms: int = 0
    started_bytes: int = 0
    """`pulled_bytes` when the current pull started."""
    is_pulling: bool = False
    waits_for_room: bool = False
    new_bytes: int = 0
    """All bytes that have arrived for the first time. A file that is pulled again and again adds nothing."""
    furthest: dict[bytes, int] = field(default_factory=dict)
    """How far each file has ever been pulled, by its digest."""
    damaged_sources: list[Node] = field(default_factory=list)
    """The nodes whose files were damaged. The one that failed most recently is last."""

    def note_chunk(self, file: DataFile, offset: int, length: int) -> None:
        self.pulled_bytes += length
        gain = offset + length - self.furthest.get(file.digest, 0)
        if gain > 0:
            self.furthest[file.digest] = offset + length
            self.new_bytes += gain

    def note_damage(self, source: Node) -> None:
        self.damaged_sources = [*(node for node in self.damaged_sources if node != source), source]
        if self.source == source:
            self.source = None

    def damaged_last(self, sources: Sequence[Node]) -> list[Node]:
        """A damaged source is still asked if no other one responds, because it may be repaired by now."""
        sound = [node for node in sources if node not in self.damaged_sources]
        return sound + [node for node in self.damaged_sources if node in sources]

    def bytes_per_second(self, now_ms: int) -> int:
        if not self.is_pulling:
            return 0
        return 1_000 * (self.pulled_bytes - self.started_bytes) // max(1, now_ms - self.started_ms)


class CopyFailures:
    """Logs why the copy of a move does not go on: as a warning if that lasts, and then once a minute."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._warn_at_ms: dict[int, int] = {}

    @property
    def moves(self) -> KeysView[int]:
        """The moves whose last attempt has failed."""
        return self._warn_at_ms.keys()

    def note(self, move: int, reason: str) -> None:
        now_ms = self._clock.now_ms()
        if now_ms < self._warn_at_ms.setdefault(move, now_ms + WARN_AFTER_MS):
            log.debug("copy_interrupted", move=move, reason=reason)
        else:
            self._warn_at_ms[move] = now_ms + WARN_AGAIN_MS
            log.warning("move_copy_waits", move=move, reason=reason)

    def clear(self, move: int) -> None:
        self._warn_at_ms.pop(move, None)

    def expire(self) -> None:
        """Forget the moves that are not attempted any more."""
        oldest_ms = self._clock.now_ms() - WARN_AGAIN_MS
        self._warn_at_ms = {move: at_ms for move, at_ms in self._warn_at_ms.items() if at_ms > oldest_ms}


@dataclass(frozen=True, slots=True)
class MoveSource:
    """A node that offers the files of a move, with their paths there in the order of `content.files`."""

    node: Node
    group: GroupId
    content: MoveContent
    paths: tuple[str, ...]


class MoveCopier:
    """Pulls files into the staging directory of a move.

    After each piece that is not urgent it awaits `yield_to_urgent(move, is_named_by_install)`, which may raise `Busy`
    to end the pull.
    """

    def __init__(
        self,
        context: Context,
        offered_files: OfferedFiles,
        settings: MoveSettings,
        yield_to_urgent: Callable[[int, bool], Awaitable[None]],
    ) -> None:
        self._context = context
        self._offered_files = offered_files
        self._settings = settings
        self._yield_to_urgent = yield_to_urgent

    @property
    def call_timeout_ms(self) -> int:
        return min(self._settings.call_timeout_ms, self._context.settings.connection_time_out_ms)

    async def pull_missing(
        self, member: DataGroupMember, move: int, source: MoveSource, progress: CopyProgress, pace: Pace
    ) -> None:
        """Pull the files that are not here yet. Raises `DiskNearlyFull` if they do not fit."""
        content, staging = source.content, member.store.staging(move)
        if staging.content() != content:
            staging.begin(content)
        missing = set(staging.missing(content))
        needed_bytes = sum(file.size - pulled_bytes(staging.disk, staging.path_of(file)) for file in missing)
        progress.total_bytes = content.size_bytes
        progress.pulled_bytes = sum(file.size for file in content.files if file not in missing)
        _check_room(member, move, needed_bytes, progress)
        progress.started_ms, progress.started_bytes = self._context.clock.now_ms(), progress.pulled_bytes
        progress.is_pulling = True
        try:
            for file, path in zip(content.files, source.paths, strict=True):
                if file in missing:
                    await self._pull(staging, source, file, path, progress, pace)
        finally:
            progress.is_pulling = False
        if missing:
            took_ms = self._context.clock.now_ms() - progress.started_ms
            count = progress.pulled_bytes - progress.started_bytes
            log.info("move_copied", group=member.group, move=move, bytes=count, ms=took_ms, source=str(source.node))

    async def _pull(
        self, staging: MoveStaging, source: MoveSource, file: DataFile, path: str, progress: CopyProgress, pace: Pace
    ) -> None:
        context = self._context

        async def read(offset: int) -> bytes:
            if source.node.identifier == context.me.identifier:
                return self._offered_files.read(path, offset, PULL_BYTES)
            timeout_ms = self.call_timeout_ms
            return await context.peers.read_file(source.node, source.group, path, offset, PULL_BYTES, timeout_ms)

        paced: Read = read
        give_way = None
        if pace is not Pace.AT_ONCE:
            paced = RateLimit(context.clock, self._settings.mb_per_second).applied_to(read)
            give_way = partial(self._yield_to_urgent, staging.move, pace is Pace.LATE)

        async def counted(offset: int) -> bytes:
            chunk = await paced(offset)
            progress.note_chunk(file, offset, len(chunk))
            return chunk

        space_limit = SpaceLimit(staging.disk, copy_floor_bytes(context))
        await pull_file(staging.disk, file, staging.path_of(file), space_limit.applied_to(counted), give_way)


def _check_room(member: DataGroupMember, move: int, needed: int, progress: CopyProgress) -> None:
    """Raise `DiskNearlyFull` if the files do not fit; it is logged once."""
    spare = member.room.copy_room_bytes()
    if needed <= spare:
        progress.waits_for_room = False
        return
    full = DiskNearlyFull(f"move {move} takes {needed // MIB} MB, {spare // MIB} MB may be used: make room")
    if not progress.waits_for_room:
        log.warning("move_waits_for_room", move=move, group=member.group, reason=str(full))
    progress.waits_for_room = True
    raise full

"""Copies the files that a move's source offers into the staging directory of the target replica."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from enum import Enum
from functools import partial

import structlog

from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyActivity, CopyProgress, PlannedOffer
from iotdb_cluster.cluster.controllers.moves.move_plan import MovePlan
from iotdb_cluster.cluster.controllers.moves.sources import MoveSource
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.earlier_files import EarlierFiles
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.pull import PULL_BYTES, RateLimit, Read, SpaceLimit, pull_file, pulled_bytes
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, DataFile
from iotdb_cluster.types.helpers.sizes import MIB

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class MoveSettings:
    mb_per_second: int = 64
    timeout_s: int = 600
    """The time without progress after which a move is aborted."""
    call_timeout_ms: int = 5_000
    """The timeout of a call to a source node, after which the next node is asked. Writers may be waiting."""


class Pace(Enum):
    BULK = "bulk"
    """The copy is limited by `mb_per_second`, and urgent copies interrupt it."""
    LATE = "late"
    """Like `BULK`, but the copy continues after the source has stopped its writes, because an install entry needs these
    files.
    """
    AT_ONCE = "at once"
    """The copy has no rate limit, because writes are blocked until this last copy ends."""


@dataclass(frozen=True, slots=True)
class Fetch:
    """The arguments of one attempt to get all files that a move's source offers."""

    member: DataGroupMember
    move: int
    source: MoveSource
    progress: CopyProgress
    pace: Pace
    damaged: tuple[DataFile, ...] = ()
    """Staged files that a comparison found damaged. They are verified again, although they arrived intact."""
    earlier: EarlierFiles | None = None
    """Files that an earlier node has left in this directory, which the plan may reuse instead of pulling them."""


class MoveCopier:
    """Fetches a move's files: it hard-links those of this node's own source replica if it can, and those that the plan
    reuses from an earlier node in this directory. It pulls the other missing files.

    The store reads each file once, as soon as it is here. So an offer costs only the files that are new in it.

    Unless the pace is `AT_ONCE`, the copier awaits `yield_to_urgent(move, is_for_install)` between its steps. That may
    raise `Busy` to end the attempt.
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

    async def planned(self, fetch: Fetch) -> Fetch:
        """Return `fetch` with the files to keep and to fetch, if the source lists its files in pages.

        If the offer names all files itself, as for an install from before format 9, `fetch` is returned unchanged.
        """
        if fetch.source.history is None:
            return fetch
        store = fetch.member.store
        plan = MovePlan(store, fetch.move, fetch.source.history, fetch.progress, is_local=fetch.source.is_local)
        disk, cluster_format = self._context.disk, fetch.member.cluster_format
        earlier = EarlierFiles(disk, store.history, cluster_format, fetch.progress.note_comparison)
        source = await plan.applied_to(fetch.source, earlier, partial(self._give_way, fetch))
        return replace(fetch, source=source, damaged=plan.damaged_in(source.content), earlier=earlier)

    async def fetch(self, fetch: Fetch) -> None:
        """Bring all files of the offer into the staging directory, and verify them.

        Raises `DiskNearlyFull` if the files do not fit, and `Corruption` if a staged file is damaged.
        """
        content, progress = fetch.source.content, fetch.progress
        staging = fetch.member.store.moves.staging(fetch.move)
        staging.begin(content, is_urgent=fetch.pace is Pace.AT_ONCE)
        missing = {file.directory_path for file in staging.missing(content)}
        offered = zip(content.files, fetch.source.paths, strict=True)
        new = {file: path for file, path in offered if file.directory_path in missing}
        for file, path in list(new.items()):
            if not path and fetch.earlier is not None and file in fetch.earlier:
                fetch.earlier.link(file, staging.path_of(file))
                del new[file]
        if not all(new.values()):
            raise Busy(f"a staged file of move {fetch.move} was removed after it was compared")
        progress.total_bytes = content.size_bytes
        progress.pulled_bytes = progress.total_bytes - sum(file.size for file in new)
        progress.started_ms = self._context.clock.now_ms()
        progress.started_bytes = progress.pulled_bytes
        try:
            linked_bytes = await self._fetch_new(fetch, new)
        finally:
            if progress.activity is CopyActivity.PULLING:
                progress.activity = CopyActivity.IDLE
        await self._prepare_others(fetch)
        if fetch.source.history is not None:
            progress.last_copied = PlannedOffer(fetch.source.history, content)
        if new:
            log.info(
                "move_copied",
                group=fetch.member.group,
                move=fetch.move,
                bytes=progress.pulled_bytes - progress.started_bytes - linked_bytes,
                linked_bytes=linked_bytes,
                ms=self._context.clock.now_ms() - progress.started_ms,
                source=str(fetch.source.node),
            )

    async def _fetch_new(self, fetch: Fetch, new: dict[DataFile, str]) -> int:
        """Link or pull the missing files, given with their paths at the source. Return the size of the linked ones."""
        progress, staging = fetch.progress, fetch.member.store.moves.staging(fetch.move)
        to_pull, linked_bytes = dict(new), 0
        for file, path in new.items() if fetch.source.is_local and progress.may_link else ():
            if file.digest in fetch.source.helper_nodes:
                continue
            if not staging.disk.link(path, staging.path_of(file)):
                break
            progress.activity = CopyActivity.PULLING
            del to_pull[file]
            _prepare(fetch, file)
            progress.note_chunk(file, 0, file.size)
            linked_bytes += file.size
            await self._give_way(fetch)
        _check_room(fetch, sum(file.size - pulled_bytes(staging.disk, staging.path_of(file)) for file in to_pull))
        progress.activity = CopyActivity.PULLING
        # A copy that is cut off leaves whole periods, which the next source can confirm.
        for file in sorted(to_pull, key=lambda file: (file.database, file.min_time)):
            await self._pull(fetch, file, to_pull[file])
            _prepare(fetch, file)
        return linked_bytes

    async def _prepare_others(self, fetch: Fetch) -> None:
        """Verify the staged files that a comparison found damaged, or that the store has not read yet, as after a
        restart.

        That may take minutes, so urgent copies may interrupt it.
        """
        for file in (*fetch.damaged, *fetch.member.store.moves.unprepared(fetch.move, fetch.source.content)):
            _prepare(fetch, file)
            await self._give_way(fetch)

    async def _give_way(self, fetch: Fetch) -> None:
        if fetch.pace is not Pace.AT_ONCE:
            await self._yield_to_urgent(fetch.move, fetch.pace is Pace.LATE)

    async def _pull(self, fetch: Fetch, file: DataFile, path: str) -> None:
        context, source = self._context, fetch.source
        staging = fetch.member.store.moves.staging(fetch.move)
        node = source.helper_nodes.get(file.digest, source.node)

        async def read(offset: int) -> bytes:
            if node.identifier == context.me.identifier:
                return self._offered_files.read(path, offset, PULL_BYTES)
            timeout_ms = self.call_timeout_ms
            return await context.peers.read_file(node, source.group, path, offset, PULL_BYTES, timeout_ms)

        paced: Read = read
        if fetch.pace is not Pace.AT_ONCE:
            paced = RateLimit(context.clock, self._settings.mb_per_second).applied_to(read)

        async def counted(offset: int) -> bytes:
            chunk = await paced(offset)
            fetch.progress.note_chunk(file, offset, len(chunk))
            return chunk

        limited = SpaceLimit(staging.disk, copy_floor_bytes(context)).applied_to(counted)
        await pull_file(staging.disk, file, staging.path_of(file), limited, partial(self._give_way, fetch))


def _prepare(fetch: Fetch, file: DataFile) -> None:
    """Let the store verify and index one staged file.

    Files of a move that began in format 1 are skipped, because they are first converted all together.
    """
    if fetch.source.content.version == MANIFEST_VERSION:
        fetch.member.store.moves.prepare_file(fetch.move, file)


def _check_room(fetch: Fetch, needed_bytes: int) -> None:
    """Raise `DiskNearlyFull` if the files do not fit; it is logged once."""
    room_bytes = fetch.member.room.copy_room_bytes()
    if needed_bytes <= room_bytes:
        return
    full = DiskNearlyFull(
        f"move {fetch.move} takes {needed_bytes // MIB} MB, {room_bytes // MIB} MB may be used: make room"
    )
    if not fetch.progress.waits_for_room:
        log.warning("move_waits_for_room", move=fetch.move, group=fetch.member.group, reason=str(full))
    fetch.progress.activity = CopyActivity.WAITING_FOR_ROOM
    raise full

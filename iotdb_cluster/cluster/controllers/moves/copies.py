"""Copies the files of moved slots to this node, if it is a member of the group that gets them.

Each member of the target group copies the files itself. First it copies the bulk, while the source still takes writes.
Then it copies the rest from a member of the source that has applied the fence. A member that missed this pulls the
files named in the install entry from the leader of its own group.
"""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.drop_leftovers import check_install, check_offer
from iotdb_cluster.cluster.controllers.moves.leftovers import MoveLeftovers
from iotdb_cluster.cluster.controllers.moves.move_files import (
    CopyFailures,
    CopyProgress,
    MoveCopier,
    MoveSettings,
    MoveSource,
    Pace,
)
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.installs import digest_of
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.pull import discard_if_damaged, is_damage
from iotdb_cluster.errors import (
    Busy,
    Corruption,
    MalformedInput,
    OutcomeUnknown,
    RequestError,
    UnknownGroup,
    Unreachable,
)
from iotdb_cluster.pending import pause
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.storage.partition.moves import RANK, MoveRecord, MoveStep
from iotdb_cluster.storage.partition.slots import SLOT_COUNT
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import GroupId, Node, NodeId, Slot

log = structlog.get_logger()

ASK_TIMEOUT_MS = 500
"""Timeout of the question whether another member has its copy. It is asked again later."""

SAME_SOURCE_MS = 1_000
"""After a fence, ask only the source of the bulk for this long. It may not have applied the fence yet."""

IDLE_POLL_MIN_MS = 10
BUSY_POLL_MS = 20
"""The interval while slots move. It is short, because a fence blocks writes until the last copy ends."""


class CopyController:
    """`run` is driven by a thread of its own. The other methods may be called from any thread."""

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        offered_files: OfferedFiles,
        settings: MoveSettings,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._is_ending = False
        self._copier = MoveCopier(context, offered_files, settings, self._yield_to_urgent)
        self.progress: dict[int, CopyProgress] = {}
        """Moves into groups of this node, by number."""
        self._wanted_installs: dict[int, tuple[GroupId, GroupStep]] = {}
        """Each is attempted once. A leader that still needs the entry accepted sends it again."""
        self._pulling: set[int] = set()
        """Moves whose files are being pulled: one, or two while an urgent move interrupts another one."""
        self._failures = CopyFailures(context.clock)
        self._leftovers = MoveLeftovers(context, groups)

    def is_copied(self, member: DataGroupMember, move: int) -> bool:
        """True once a majority of the group has the bulk, this node included. An install needs a majority."""
        progress, membership = self.progress.get(move), member.raft.membership
        if progress is None or progress.replica is not member or membership is None or not progress.is_copied:
            return False
        count = len(membership.voters & {*progress.copied_at, self._context.me.identifier})
        return 2 * count > len(membership.voters)

    def content_to_install(self, move: int) -> MoveContent | None:
        """The content of a move behind its fence; None until all of it is durable here."""
        progress = self.progress.get(move)
        if progress is None or progress.replica is None:
            return None
        return progress.ready if progress.replica is self._groups.get(progress.replica.group) else None

    def want_install(self, group: GroupId, step: GroupStep) -> None:
        """Pull the files of an install entry. This member can't accept the entry without them."""
        self._wanted_installs[step.move] = (group, step)

    async def run(self) -> None:
        context = self._context
        idle_ms = max(IDLE_POLL_MIN_MS, 2 * context.settings.heartbeat_interval_ms)
        while not self._is_ending:
            await self._check()
            poll_ms = min(BUSY_POLL_MS, idle_ms) if self._cluster.state.moves.records else idle_ms
            await pause(Deadline.after(context.clock, poll_ms))

    def end(self) -> None:
        self._is_ending = True

    async def _check(self) -> None:
        undecided = {record.move.number for record in self._cluster.state.moves.records if record.decision is None}
        self._failures.expire()
        for number in self.progress.keys() - undecided - self._failures.moves:
            del self.progress[number]
        await self._copy_urgent()
        await self._leftovers.delete(self._cluster.state.moves)
        for record, member in self._incoming():
            progress = self._progress_of(member, record.move.number)
            if not progress.is_copied:
                await self._attempt(record.move.number, self._copy(member, record, fenced=False))
            elif not record.copied and member.raft.is_leader and not self.is_copied(member, record.move.number):
                await self._attempt(record.move.number, self._ask_members(member, record))

    def _progress_of(self, member: DataGroupMember, move: int) -> CopyProgress:
        progress = self.progress.get(move)
        if progress is None or progress.replica is not member:
            progress = self.progress[move] = CopyProgress(member)
        return progress

    def _incoming(self) -> list[tuple[MoveRecord, DataGroupMember]]:
        """The undecided moves into groups of this node whose install is neither in the log here nor applied."""
        incoming = []
        for record in self._cluster.state.moves.records:
            member = self._groups.get(record.move.target)
            if member is None or member.raft.membership is None or record.decision is not None:
                continue
            if member.installs.has_move(record.move.number):
                continue  # The files of that entry are here. Another source would give other files.
            # After a start the meta log is applied again, so an old move looks undecided for a moment.
            if member.slots.states.lowest_rank(record.move) < (record.move.number, RANK[MoveStep.INSTALL]):
                incoming.append((record, member))
        return incoming

    async def _copy_urgent(self) -> None:
        """Copy urgent files: those of install entries, and those that a fenced move still lacks."""
        for number in sorted(self._wanted_installs):
            # A pull below calls this method again, which may take the later ones.
            if number in self._wanted_installs and number not in self._pulling:
                group, step = self._wanted_installs.pop(number)
                await self._attempt(number, self._copy_for_install(group, step))
        for record, member in self._incoming():
            progress = self._progress_of(member, record.move.number)
            if record.copied and progress.ready is None and record.move.number not in self._pulling:
                await self._attempt(record.move.number, self._copy(member, record, fenced=True))

    async def _yield_to_urgent(self, move: int, is_named_by_install: bool) -> None:
        """Copy urgent files first. Raises `Busy` if the rest of this bulk has become urgent itself, or useless."""
        await self._copy_urgent()
        if is_named_by_install:
            return  # The log of the group decides whether these files are needed, not the meta log.
        record = self._cluster.state.moves.record(move)
        if record is None or record.decision is not None or record.copied or move in self._wanted_installs:
            raise Busy(f"the bulk of move {move} is not needed any more")

    async def _ask_members(self, member: DataGroupMember, record: MoveRecord) -> None:
        """Find out which members have the bulk. Raises `Busy` with their responses unless a majority has it."""
        progress, membership = self.progress[record.move.number], member.raft.membership
        assert membership is not None, "a leader has a membership"
        refusals = []
        for identifier in sorted(membership.voters - progress.copied_at - {self._context.me.identifier}):
            node = self._cluster.state.node(identifier)
            if node is not None and not self.is_copied(member, record.move.number):
                try:
                    # A short timeout, because a fence may need this thread.
                    await self._find_source(member.group, [node], record, fenced=False, timeout_ms=ASK_TIMEOUT_MS)
                except RequestError as refusal:
                    refusals.append(f"{node}: {refusal}")
                else:
                    progress.copied_at.add(identifier)
        if not self.is_copied(member, record.move.number):
            raise Busy(f"no majority of data group {member.group} has the files yet ({'; '.join(refusals)})")

    async def _attempt(self, move: int, copy: Coroutine[Any, None, None]) -> None:
        try:
            await copy
        except RequestError as refusal:
            self._failures.note(move, str(refusal))
        else:
            self._failures.clear(move)

    async def _copy(self, member: DataGroupMember, record: MoveRecord, *, fenced: bool) -> None:
        """Copy the bulk of a move, or with `fenced` the rest of it."""
        progress = self.progress[record.move.number]
        source = await self._choose_source(record, progress, fenced=fenced)
        check_install(member.store, self._cluster.state, source.content)
        pace = Pace.AT_ONCE if fenced else Pace.BULK
        try:
            await self._pull(member, record.move.number, record.move.slots, source, pace=pace)
        except RequestError as error:
            if is_damage(error):
                progress.note_damage(source.node)
            raise
        if fenced:
            progress.ready = source.content
        progress.source = source.node
        progress.is_copied = True

    async def _choose_source(self, record: MoveRecord, progress: CopyProgress, *, fenced: bool) -> MoveSource:
        group = record.move.source
        members = self._cluster.state.members_of(NodeId(group))
        if fenced:
            nodes = self._sources_behind_fence(progress, progress.damaged_last(members))
            return await self._find_source(group, nodes, record, fenced=True)
        if record.move.slots[-1] < SLOT_COUNT:
            return await self._find_source(group, progress.damaged_last(members), record, fenced=False)
        # Each move of buckets begins with another member. If one cannot split its files, the next move avoids it.
        first = record.move.number % max(1, len(members))
        nodes = progress.damaged_last([*members[first:], *members[:first]])
        waits = partial(self._is_worth_waiting, progress)
        return await self._find_source(group, nodes, record, fenced=False, waits=waits)

    def _is_worth_waiting(self, progress: CopyProgress, refusal: RequestError) -> bool:
        """True if a source of buckets is cutting its files, or may hear of the move in a moment.

        All members should copy from the same source, because another one has other files.
        """
        now_ms = self._context.clock.now_ms()
        if progress.refused_since_ms is None:
            progress.refused_since_ms = now_ms
        is_soon = refusal.code == Busy.code or now_ms - progress.refused_since_ms < SAME_SOURCE_MS
        return is_soon and not isinstance(refusal, Unreachable | OutcomeUnknown)

    def _sources_behind_fence(self, progress: CopyProgress, members: Sequence[Node]) -> Sequence[Node]:
        """The source of the bulk, and the others only after `SAME_SOURCE_MS`.

        Each member has the same points in different files. From another member, all of them would be copied again
        while writers wait.
        """
        now_ms = self._context.clock.now_ms()
        if progress.fenced_since_ms is None:
            progress.fenced_since_ms = now_ms
        first = [node for node in members if node == progress.source]
        if first and now_ms - progress.fenced_since_ms < SAME_SOURCE_MS:
            return first
        return (*first, *(node for node in members if node not in first))

    async def _copy_for_install(self, group: GroupId, step: GroupStep) -> None:
        """Copy the files of an install entry from the leader that sent it.

        A member with the bulk needs few files, and the leader may be waiting for it. A member without the bulk needs
        all files, but usually nobody waits for it: a fence only needs a majority with the bulk.

        The meta log is not asked. It may not know the move yet, or not any more, while the group needs this member.
        """
        member, content = self._groups.get(group), MoveContent.decode(step.content)
        if member is None or member.store.staging(step.move).is_complete(content):
            return
        leader = None if member.leader is None else self._context.address_book.find(member.leader)
        if leader is None or leader.identifier == self._context.me.identifier:
            return
        digest = digest_of(step) if supports(self._cluster.state.format, Feature.INSTALL_DIGESTS) else None
        offer = await self._ask_for_offer(leader, group, step.move, self._copier.call_timeout_ms, digest=digest)
        if offer.content.files != content.files:
            raise Busy(f"{leader} leads data group {group}, but offers other files than its install entry names")
        has_bulk = self._progress_of(member, step.move).is_copied
        source = MoveSource(leader, group, content, offer.paths)
        await self._pull(member, step.move, step.slots, source, pace=Pace.AT_ONCE if has_bulk else Pace.LATE)

    async def _find_source(
        self,
        group: GroupId,
        nodes: Sequence[Node],
        record: MoveRecord,
        *,
        fenced: bool,
        timeout_ms: int | None = None,
        waits: Callable[[RequestError], bool] = lambda refusal: False,
    ) -> MoveSource:
        """The first of these members of a group that offers the files. A refusal that `waits` ends the search."""
        context = self._context
        timeout_ms = timeout_ms or self._copier.call_timeout_ms
        refusal: RequestError = RequestError(f"group {group} has no members")
        for node in nodes:
            try:
                if node.identifier == context.me.identifier:
                    here = self._groups.get(group)
                    if here is None:
                        continue
                    check_offer(here.store, self._cluster.state, record.move)
                    deadline = Deadline.after(context.clock, timeout_ms)
                    content, paths = await here.offer_move(record, deadline, fenced=fenced)
                    return MoveSource(node, group, content, paths)
                return await self._ask_for_offer(node, group, record.move.number, timeout_ms, fenced=fenced)
            except RequestError as error:
                if waits(error):
                    raise
                refusal = error
        raise refusal

    async def _ask_for_offer(
        self,
        node: Node,
        group: GroupId,
        move: int,
        timeout_ms: int,
        *,
        fenced: bool = False,
        digest: bytes | None = None,
    ) -> MoveSource:
        data, paths = await self._context.peers.pull_move(node, group, move, timeout_ms, fenced=fenced, digest=digest)
        content = MoveContent.decode(data)
        if len(paths) != len(content.files):
            raise MalformedInput(f"{len(paths)} paths for {len(content.files)} files")
        return MoveSource(node, group, content, paths)

    async def _pull(
        self, member: DataGroupMember, move: int, slots: Sequence[Slot], source: MoveSource, *, pace: Pace
    ) -> None:
        if member.is_closed:
            raise UnknownGroup(f"this node has left group {member.group}")
        if member.slots.states.has_passed(move, slots):
            raise Busy(f"move {move} has ended")
        self._leftovers.note_pull(member, move)
        self._pulling.add(move)
        try:
            await self._copier.pull_missing(member, move, source, self.progress[move], pace)
            member.store.prepare_move(move, source.content)
        except (FileNotFoundError, Corruption) as error:
            # The background deletes staged files when a move ends, or with the replica.
            states = member.slots.states
            if member.is_closed or states.has_passed(move, slots):
                raise Busy(f"move {move} ended before all of its files were here") from error
            if all(states.state_of(slot).rank >= (move, RANK[MoveStep.INSTALL]) for slot in slots):
                raise
            # The move is not installed here, so these files can be pulled again.
            staging = member.store.staging(move)
            for file in source.content.files:
                discard_if_damaged(staging.disk, file, staging.path_of(file))
            raise Busy(f"{error}: the damaged file is pulled again") from error
        finally:
            self._pulling.discard(move)
            if member.slots.states.has_passed(move, slots):
                # The files of the move may have been deleted during this pull, which has added more since.
                self._context.runtime.call_soon(partial(member.end_move, move))

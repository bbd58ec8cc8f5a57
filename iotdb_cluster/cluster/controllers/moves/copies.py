"""Decides which files of moved slots this node copies next (docs/internals/moves.md, "Copies")."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.drop_leftovers import check_install
from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyFailures, CopyProgress, CopyStage, RetryBackoff
from iotdb_cluster.cluster.controllers.moves.leftovers import MoveLeftovers
from iotdb_cluster.cluster.controllers.moves.move_files import Fetch, MoveCopier, MoveSettings, Pace
from iotdb_cluster.cluster.controllers.moves.sources import SourceChooser
from iotdb_cluster.cluster.datagroup.entries import staged_content
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.pull import discard_if_damaged, is_damage
from iotdb_cluster.errors import (
    Busy,
    Corruption,
    RequestError,
    UnknownGroup,
)
from iotdb_cluster.pending import pause
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.topology.moves import RANK, MoveRecord, MoveStep
from iotdb_cluster.types.identity import GroupId, NodeId, Slot
from iotdb_cluster.types.membership import majority_of

ASK_AGAIN_MS = 1_000
"""The interval at which a target's leader asks the remaining members whether they have a move's initial copy.

It applies once a majority has that copy.
"""

IDLE_POLL_MIN_MS = 10
BUSY_POLL_MS = 20
"""The polling interval while slots move. It is short, because writes to the slots are blocked until the last copy
ends.
"""


class CopyController:
    """Copies the files of moving slots into this node's replicas of the target groups, one move at a time.

    Each member of a target group does that for itself. The *bulk* is the initial copy. The *fence* is the entry that
    stops writes to the moving slots at the source, and the *rest* is what is still missing then. The *install* is the
    target's entry that adds the files to its store. A member accepts it only once it has the files.

    1. While the source still takes writes, a member copies the bulk, in rounds (`CopyProgress`).
    2. Behind the fence, it copies the rest. Writers wait for that, so it interrupts any bulk.
    3. A member that gets an install entry before it has all files copies them next, at the latest from its leader.

    `SourceChooser` says where the files come from, `MovePlan` which of them are needed, and `MoveCopier` fetches them.
    `run` is driven by a thread of its own. The other methods may be called from any thread.
    """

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
        self._sources = SourceChooser(context, cluster, groups, offered_files, self._copier.call_timeout_ms)
        self.progress: dict[int, CopyProgress] = {}
        """The progress of each move into a group of this node, by the move's number."""
        self._wanted_installs: dict[int, tuple[GroupId, GroupStep]] = {}
        """The install entries whose files this node must pull, with their groups, by the move's number.

        Each is attempted once. If the attempt fails, the leader sends the entry again, which causes the next one.
        """
        self._pulling: set[int] = set()
        """Moves whose files are being pulled: one, or two while an urgent move interrupts another one."""
        self._failures = CopyFailures(context.clock)
        self._leftovers = MoveLeftovers(context, groups)

    def is_copied(self, member: DataGroupMember, move: int) -> bool:
        """Return True once a majority of the target group, including this node, has the initial copy of a move.

        An install needs a majority.
        """
        progress, membership = self.progress.get(move), member.raft.membership
        if progress is None or progress.replica is not member or membership is None or not progress.is_copied:
            return False
        count = len(membership.voters & {*progress.copied_at, self._context.me.identifier})
        return count >= majority_of(len(membership.voters))

    def members_without_bulk(self, member: DataGroupMember, move: int) -> frozenset[NodeId]:
        """Return the other voters that this leader does not know to have the initial copy (the bulk) of a move."""
        progress, membership = self.progress.get(move), member.raft.membership
        if membership is None:
            return frozenset()
        return membership.voters - {self._context.me.identifier, *(progress.copied_at if progress else ())}

    def copied_bytes(self) -> int:
        """Return the bytes that count as this node's progress in the running moves.

        These are the bytes that have arrived, and those of local files that were compared with a source's. A file that
        is pulled again adds nothing, and neither does the refresh of a complete initial copy.
        """
        return sum(progress.new_bytes for progress in self.progress.copy().values())

    def is_fetching_rest(self) -> bool:
        """Return True during the first attempt to fetch a move's last files from the node that gave the initial copy.

        Aborting the move could not shorten that work.
        """
        return any(progress.is_fetching_rest for progress in self.progress.copy().values())

    def waits_for_room(self) -> bool:
        return any(progress.waits_for_room for progress in self.progress.copy().values())

    def install_of(self, move: int) -> GroupStep | None:
        """Return the entry that adds a move's files to the store, or None until all points of the move are durable
        here.
        """
        progress = self.progress.get(move)
        if progress is None or progress.replica is None:
            return None
        return progress.install if progress.replica is self._groups.get(progress.replica.group) else None

    def want_install(self, group: GroupId, step: GroupStep) -> None:
        """Ask the copying thread to pull the files of an install entry, without which this member cannot accept it."""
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
            if record.copied:
                continue
            if progress.is_round_due(self._context.clock.now_ms()):
                await self._attempt(record.move.number, partial(self._copy_bulk, member, record), progress.bulk_retries)
            if progress.is_copied and member.raft.is_leader:
                await self._attempt(
                    record.move.number, partial(self._ask_members, member, record), progress.member_retries
                )

    def _progress_of(self, member: DataGroupMember, move: int) -> CopyProgress:
        progress = self.progress.get(move)
        if progress is None or progress.replica is not member:
            progress = self.progress[move] = CopyProgress(member)
        return progress

    def _incoming(self) -> list[tuple[MoveRecord, DataGroupMember]]:
        """Return the moves into this node's groups whose files it must still copy, each with its target replica.

        These are neither completed nor aborted, and their install entry is neither in the local log nor applied.
        """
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
        """Copy the files for which others wait: those of received install entries, and the last ones of moves that
        block writes.
        """
        for number in sorted(self._wanted_installs):
            # A pull below calls this method again, which may take the later ones.
            if number in self._wanted_installs and number not in self._pulling:
                group, step = self._wanted_installs.pop(number)
                await self._attempt(number, partial(self._copy_for_install, group, step), RetryBackoff())
        for record, member in self._incoming():
            progress = self._progress_of(member, record.move.number)
            if record.copied and progress.stage is not CopyStage.HAS_ALL and record.move.number not in self._pulling:
                await self._attempt(record.move.number, partial(self._copy_rest, member, record), progress.rest_retries)

    async def _yield_to_urgent(self, move: int, is_for_install: bool) -> None:
        """Interrupt a slow copy to copy urgent files first.

        Raises `Busy` if the interrupted initial copy should not continue, because its move now blocks writes, is
        completed or aborted, or has sent its install entry.
        """
        await self._copy_urgent()
        if is_for_install:
            return  # The log of the group decides whether these files are needed, not the meta log.
        record = self._cluster.state.moves.record(move)
        if record is None or record.decision is not None or record.copied or move in self._wanted_installs:
            raise Busy(f"the bulk of move {move} is not needed any more")

    async def _ask_members(self, member: DataGroupMember, record: MoveRecord) -> None:
        """Ask the other members whether they have a move's initial copy (the bulk).

        Raises `Busy` with their responses unless a majority has it.
        """
        move = record.move.number
        progress, now_ms = self.progress[move], self._context.clock.now_ms()
        if self.is_copied(member, move) and now_ms < progress.ask_at_ms:
            return
        refusals = []
        for identifier in sorted(self.members_without_bulk(member, move)):
            if (node := self._cluster.state.node(identifier)) is None:
                continue
            was_copied = self.is_copied(member, move)
            try:
                await self._sources.check_bulk_at(node, record)
            except RequestError as refusal:
                refusals.append(f"{node}: {refusal}")
            else:
                progress.copied_at.add(identifier)
            if self.is_copied(member, move) and not was_copied:
                break  # The fence may follow at once, and must not wait for a member that is off.
        progress.ask_at_ms = self._context.clock.now_ms() + ASK_AGAIN_MS
        if not self.is_copied(member, move):
            raise Busy(f"no majority of data group {member.group} has the files yet ({'; '.join(refusals)})")

    async def _attempt(self, move: int, step: Callable[[], Awaitable[None]], retries: RetryBackoff) -> None:
        """Run one step of a copy, unless it has to pause after its earlier failures."""
        clock = self._context.clock
        if not retries.is_due(clock.now_ms()):
            return
        try:
            await step()
        except RequestError as refusal:
            retries.note_failure(clock.now_ms())
            self._failures.note(move, str(refusal))
        else:
            retries.note_success()
            self._failures.clear(move)

    async def _copy_bulk(self, member: DataGroupMember, record: MoveRecord) -> None:
        """Copy one round of the bulk, the initial copy that is made while the source still takes writes."""
        progress = self.progress[record.move.number]
        source = await self._sources.for_bulk(record, progress)
        check_install(member.store, self._cluster.state, source.content)
        await self._fetch(Fetch(member, record.move.number, source, progress, Pace.BULK), record.move.slots)
        progress.note_round(source.node, self._context.clock.now_ms())

    async def _copy_rest(self, member: DataGroupMember, record: MoveRecord) -> None:
        move, progress = record.move, self.progress[record.move.number]
        source = await self._sources.for_rest(record, progress)
        check_install(member.store, self._cluster.state, source.content)
        fetch = Fetch(member, move.number, source, progress, Pace.AT_ONCE)
        # Another source may cost as much as the whole history, and attempts that keep failing are no progress.
        progress.is_fetching_rest = source.node == progress.source and not progress.has_begun_rest
        progress.has_begun_rest = True
        try:
            fetched = await self._fetch(fetch, move.slots, seals=True)
        finally:
            progress.is_fetching_rest = False
        content = fetched.without_files()
        fence_index = content.covered.index
        install = GroupStep(MoveStep.INSTALL, move.number, move.slots, fence_index, content.encode(), names_files=False)
        progress.note_all(source.node, install)

    async def _copy_for_install(self, group: GroupId, step: GroupStep) -> None:
        """Copy the files that this member needs before it can accept a move's install entry from its leader.

        A member with the initial copy needs few files, and gets them at full speed, because the leader may be waiting
        for it. Any other member needs all files, and is rate-limited: a majority has the initial copy, so usually
        nobody waits for it.
        """
        member = self._groups.get(group)
        if member is None or staged_content(member.store, step) is not None:
            return
        progress = self._progress_of(member, step.move)
        source = await self._sources.for_install(member, step, progress)
        logged = MoveContent.decode(step.content)
        if step.names_files and source.content.files == logged.files:
            source = replace(source, content=logged)
        elif step.names_files or logged.with_files_of(source.content) is None:
            progress.note_damage(source.node)
            raise Busy(f"{source.node} offers other files than the install of move {step.move} needs")
        pace = Pace.AT_ONCE if progress.is_copied else Pace.LATE
        await self._fetch(Fetch(member, step.move, source, progress, pace), step.slots, seals=not step.names_files)

    async def _fetch(self, fetch: Fetch, slots: Sequence[Slot], *, seals: bool = False) -> MoveContent:
        """Fetch and verify files that hold all points of a source's offer, and return the resulting content.

        With `seals`, these files are also recorded as the ones that the install entry will use.
        """
        member, move = fetch.member, fetch.move
        if member.is_closed:
            raise UnknownGroup(f"this node has left group {member.group}")
        if member.slots.states.has_passed(move, slots):
            raise Busy(f"move {move} has ended")
        self._leftovers.note_pull(member, move)
        self._pulling.add(move)
        try:
            fetch = await self._copier.planned(fetch)
            content = fetch.source.content
            await self._copier.fetch(fetch)
            member.store.moves.prepare(move, content)
            if seals:
                member.store.moves.staging(move).seal(content)
            return content
        except RequestError as error:
            if is_damage(error):
                fetch.progress.note_damage(fetch.source.node)
            raise
        except (FileNotFoundError, Corruption) as error:
            raise _after_lost_file(fetch, slots, error) from error
        finally:
            self._pulling.discard(move)
            if member.slots.states.has_passed(move, slots):
                # The files of the move may have been deleted during this pull, which has added more since.
                self._context.runtime.call_soon(partial(member.end_move, move))


def _after_lost_file(fetch: Fetch, slots: Sequence[Slot], error: Exception) -> Exception:
    """Handle a missing or corrupt file during a move's copy, and return the error to raise.

    Damaged staged files are removed, so that they are pulled again. If the store uses them already, `error` is raised
    at once.
    """
    member, move, states = fetch.member, fetch.move, fetch.member.slots.states
    if member.is_closed or states.has_passed(move, slots):
        # The background deletes staged files when a move ends, or with the replica.
        return Busy(f"move {move} ended before all of its files were here")
    if isinstance(error, FileNotFoundError) and fetch.source.is_local:
        return Busy(f"the source of move {move} has removed {error} before it was linked")
    if all(states.state_of(slot).rank >= (move, RANK[MoveStep.INSTALL]) for slot in slots):
        raise error  # The store uses these files already.
    staging = member.store.moves.staging(move)
    for file in fetch.source.content.files:
        discard_if_damaged(staging.disk, file, staging.path_of(file))
    fetch.progress.may_link = False
    return Busy(f"{error}: the damaged file is pulled again")

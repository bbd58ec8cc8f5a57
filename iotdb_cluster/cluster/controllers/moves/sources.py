"""Chooses the node from which a member of a move's target gets the files, and asks that node to offer them.

An *offer* is a list of files that the node keeps on its disk, and lets others read, for a while.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.drop_leftovers import check_offer
from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyProgress
from iotdb_cluster.cluster.controllers.repairs.last_copies import unreported_losses
from iotdb_cluster.cluster.datagroup.copies.file_offers import OfferedMove
from iotdb_cluster.cluster.datagroup.copies.installs import digest_of
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.range_sources import Helper
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Busy, MalformedInput, OutcomeUnknown, RequestError, Unreachable
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.protocol.payloads.periods import PAGED_OFFER
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.topology.moves import MoveRecord
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import GroupId, Node, NodeId

ASK_TIMEOUT_MS = 500
"""The timeout for asking another member whether it has its copy. The request is repeated later."""

SAME_SOURCE_MS = 1_000
"""How long a member asks only the node that gave it the initial copy, once the move has stopped the writes.

That node may not have applied the entry that stops them yet.
"""

COPY_BYTES_PER_MS = 64 * MIB // 1_000
"""The assumed speed of a copy from another node.

A member waits for its own replica of the source for as long as such a copy would take.
"""


@dataclass(frozen=True, slots=True)
class MoveSource:
    """A node that offers the files of a move, with their paths there in the order of `content.files`."""

    node: Node
    is_local: bool
    """True if the source is this node, so that its files can be hard-linked and read without a remote call."""
    group: GroupId
    content: MoveContent
    paths: tuple[str, ...]
    history: RemoteHistory | None = None
    """The source's paged list of files. `content` then has no files until `MovePlan` chooses them."""
    helpers: Sequence[Helper] = ()
    """Functions that ask the source group's other members for the time ranges that `history` cannot supply."""
    helper_nodes: Mapping[bytes, Node] = field(default_factory=dict)
    """The node for each file that another member serves, by the file's digest. The file's path is one at that node."""


class SourceChooser:
    """Chooses the cheapest member of a move's source group to copy from, and asks it to offer its files.

    Each replica of the source has the same points in other files, so a change of the node is expensive. Both sides may
    have to read all files to compare them.

    - A node that is in the source, too, takes its own replica, whose files it can link.
    - A member stays with the node that gave it the bulk, for as long as that node is likely to serve.

    Each `for_...` method returns an offer, or raises a `RequestError`, which is usually the refusal of the last node
    that it has asked.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        offered_files: OfferedFiles,
        call_timeout_ms: int,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._offered_files = offered_files
        self._call_timeout_ms = call_timeout_ms

    async def for_bulk(self, record: MoveRecord, progress: CopyProgress) -> MoveSource:
        members = self._members_of_source(record)
        if _has_buckets(record):
            # Each move of buckets begins with another member. If one cannot split its files, the next move avoids it.
            first = record.move.number % max(1, len(members))
            members = [*members[first:], *members[:first]]
        nodes = _with_first(self._preferred(record, progress), progress.damaged_last(members))
        return await self._first_offer(record, nodes, partial(self._waits_for_bulk, record, progress), fenced=False)

    async def for_rest(self, record: MoveRecord, progress: CopyProgress) -> MoveSource:
        """Return a source's offer of the move's files as they are after it has stopped its writes."""
        preferred = self._preferred(record, progress)
        if self._is_patient(progress, preferred) and preferred is not None:
            nodes = [preferred]
        else:
            nodes = _with_first(preferred, progress.damaged_last(self._members_of_source(record)))
        return await self._first_offer(record, nodes, lambda node, refusal: False, fenced=True)

    async def for_install(self, member: DataGroupMember, step: GroupStep, progress: CopyProgress) -> MoveSource:
        """Return an offer of the files for an install entry that the leader has sent.

        The leader serves them whatever the meta log says. That log may not know the move yet, or not any more, while
        the group needs this member. But if the entry names no files, the usual source is cheaper while it has them.
        """
        record = None if step.names_files else self._cluster.state.moves.record(step.move)
        is_held = record is not None and record.move.source not in record.ended
        if record is not None and is_held and (preferred := self._preferred(record, progress)) is not None:
            try:
                return await self._offer_of(preferred, record, fenced=True)
            except RequestError as refusal:
                if refusal.code == Busy.code and self._is_patient(progress, preferred):
                    raise
        leader = None if member.leader is None else self._context.address_book.find(member.leader)
        if leader is None or self._is_me(leader):
            raise Busy(f"data group {member.group} has no other leader that could serve its install")
        return await self._ask(leader, member.group, step.move, self._call_timeout_ms, digest=digest_of(step))

    async def check_bulk_at(self, node: Node, record: MoveRecord) -> None:
        """Raise `RequestError` unless `node`, another member of the target group, has the move's initial copy.

        The timeout is short, because a move that blocks writes may need this thread.
        """
        await self._ask(node, record.move.target, record.move.number, ASK_TIMEOUT_MS)

    def _members_of_source(self, record: MoveRecord) -> Sequence[Node]:
        return self._cluster.state.members_of(NodeId(record.move.source))

    def _is_me(self, node: Node) -> bool:
        return node.identifier == self._context.me.identifier

    def _preferred(self, record: MoveRecord, progress: CopyProgress) -> Node | None:
        """Return the member of the source group from which this node would copy the least, if there is one."""
        members = self._members_of_source(record)
        if progress.source in members:
            return progress.source
        if self._groups.get(record.move.source) is None:
            return None
        return next((node for node in members if self._is_me(node) and node not in progress.damaged_sources), None)

    def _is_patient(self, progress: CopyProgress, source: Node | None) -> bool:
        """Return True while waiting for this source's last files is better than copying all files from another one."""
        now_ms = self._context.clock.now_ms()
        if progress.fenced_since_ms is None:
            progress.fenced_since_ms = now_ms
        patience_ms = SAME_SOURCE_MS
        if source is not None and self._is_me(source):
            patience_ms += (progress.total_bytes or 0) // COPY_BYTES_PER_MS
        return now_ms - progress.fenced_since_ms < patience_ms

    def _waits_for_bulk(self, record: MoveRecord, progress: CopyProgress, node: Node, refusal: RequestError) -> bool:
        """Return True if this node should wait for a source that has refused, instead of asking the next one.

        That is so if the source is flushing or splitting its files, or may hear of the move in a moment. Another node
        is waited for only in a move of buckets, and only if it has responded.
        """
        is_busy = refusal.code == Busy.code
        if self._is_me(node) and (is_busy or isinstance(refusal, OutcomeUnknown)):
            return True
        if not _has_buckets(record) or isinstance(refusal, Unreachable | OutcomeUnknown):
            return False
        now_ms = self._context.clock.now_ms()
        if progress.refused_since_ms is None:
            progress.refused_since_ms = now_ms
        return is_busy or now_ms - progress.refused_since_ms < SAME_SOURCE_MS

    async def _first_offer(
        self, record: MoveRecord, nodes: Sequence[Node], waits: Callable[[Node, RequestError], bool], *, fenced: bool
    ) -> MoveSource:
        """Ask the nodes in order to offer their files for a slot move, and return the first offer.

        A refusal for which `waits` is true is raised at once. If all nodes refuse, the last refusal is raised. With
        `fenced`, the files must have everything up to the log entry that stops writes to the moving slots.
        """
        refusal = RequestError(f"group {record.move.source} has no members")
        for node in nodes:
            try:
                return await self._offer_of(node, record, fenced=fenced)
            except RequestError as error:
                if waits(node, error):
                    raise
                refusal = error
        raise refusal

    async def _offer_of(self, node: Node, record: MoveRecord, *, fenced: bool) -> MoveSource:
        async def ask_helper(helper: Node) -> RemoteHistory:
            history = (await self._single_offer(helper, record, fenced=fenced)).history
            if history is None:
                raise Busy(f"{helper} lists no periods for move {record.move.number}")
            return history

        others = [other for other in self._members_of_source(record) if other.identifier != node.identifier]
        source = await self._single_offer(node, record, fenced=fenced)
        return replace(source, helpers=[partial(ask_helper, other) for other in others])

    async def _single_offer(self, node: Node, record: MoveRecord, *, fenced: bool) -> MoveSource:
        group = record.move.source
        if not self._is_me(node):
            timeout_ms = self._call_timeout_ms
            return await self._ask(node, group, record.move.number, timeout_ms, fenced=fenced)
        here = self._groups.get(group)
        if here is None:
            raise Unreachable(f"this node has no replica of data group {group}")
        deadline = Deadline.after(self._context.clock, self._call_timeout_ms)
        offered = await offer_move(here, self._cluster.state, record, deadline, fenced=fenced)
        return self._source_of(node, group, offered)

    async def _ask(
        self,
        node: Node,
        group: GroupId,
        move: int,
        timeout_ms: int,
        *,
        fenced: bool = False,
        digest: bytes | None = None,
    ) -> MoveSource:
        peers = self._context.peers
        response = await peers.pull_move(node, group, move, timeout_ms, fenced=fenced, digest=digest)
        return self._source_of(node, group, OfferedMove(*response))

    def _source_of(self, node: Node, group: GroupId, offered: OfferedMove) -> MoveSource:
        is_local = self._is_me(node)
        if offered.data.startswith(PAGED_OFFER):
            history = RemoteHistory.paged(offered.data, lambda _, request: self._list_periods(node, request))
            content = MoveContent(history.manifest.covered, history.manifest.databases).without_files()
            return MoveSource(node, is_local, group, content, (), history)
        content = MoveContent.decode(offered.data)
        if len(offered.paths) != len(content.files):
            raise MalformedInput(f"{len(offered.paths)} paths for {len(content.files)} files")
        return MoveSource(node, is_local, group, content, offered.paths)

    async def _list_periods(self, node: Node, request: bytes) -> bytes:
        """Ask `node` for a page of the list of its offered files, by time range and with checksums.

        If a checksum takes longer than the call's timeout, the source still saves it, so a later attempt gets
        further.
        """
        if self._is_me(node):
            return self._offered_files.list_periods(request)
        return await self._context.peers.list_periods(node, request, self._call_timeout_ms)


def _has_buckets(record: MoveRecord) -> bool:
    return record.move.slots[-1] >= SLOT_COUNT


def _with_first(first: Node | None, nodes: Sequence[Node]) -> list[Node]:
    return sorted(nodes, key=lambda node: node != first)


async def offer_move(
    member: DataGroupMember, state: MetaState, record: MoveRecord, deadline: Deadline, *, fenced: bool
) -> OfferedMove:
    """Offer a replica's files of a move to any node. Raises `Busy` while the move could lose rows."""
    check_offer(member.store, state, record.move)
    if reports := unreported_losses(member, state):
        # An absent replica with the last copy of the rows must hear of the loss before it hears of the copy.
        raise Busy(f"this replica must first report the lost files of {reports[0].database}")
    return await member.offers.offer_move(record, deadline, fenced=fenced)

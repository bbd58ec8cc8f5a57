"""A node's side of `iotdb-cluster resolve` (docs/internals/storage.md, "Resolving a dispute")."""

from collections.abc import Callable, Iterator, Mapping
from threading import Lock
from typing import NamedTuple

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.copies.disputed_points import digest_page, value_page
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import Busy, MalformedInput, NoReplica, RequestError
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.disputes import (
    EXCESS_MODULUS,
    Action,
    DigestPage,
    DisputeListing,
    DisputeRequest,
    ListedDifference,
    ListedReplacement,
    ListedReplica,
    ValuePage,
)
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.spans import MarkedSpan, overlapping
from iotdb_cluster.types.status.report import SnapshotReport
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

PAGE_MS = 2_000
"""The time after which a response with digests of series starts no more scans, and is sent as it is."""

LISTED_DIFFERENCES = 256
"""The most differences that are listed for each peer and database. Later ones are listed when these are resolved."""

ReplaceRange = Callable[[DataGroupMember, NodeId, UnknownRange], Pending[None]]


class _Replacement(NamedTuple):
    request: DisputeRequest
    outcome: Pending[None]


class DisputeRequests:
    """Answers the requests of `resolve`: it lists disputes, reads points, and starts comparisons and copies.

    Any thread but the runtime's may call it. `copies` returns the progress of this node's copies, by group.
    """

    def __init__(
        self, groups: DataGroups, replace_range: ReplaceRange, copies: Callable[[], Mapping[NodeId, SnapshotReport]]
    ) -> None:
        self._groups = groups
        self._replace_range = replace_range
        self._copies = copies
        self._lock = Lock()
        self._replacements: dict[GroupId, _Replacement] = {}

    async def respond(self, request: DisputeRequest, deadline: Deadline) -> DisputeListing | DigestPage | ValuePage:
        if request.action is Action.LIST:
            return self._listing()
        if request.first > request.last:
            raise MalformedInput(f"no time range begins at {request.first} and ends at {request.last}")
        member = self._groups.serving(GroupId(request.group))
        if member is None or member.store.awaited is not None:
            raise NoReplica(f"its replica of the data group {request.group} is not open")
        if request.action is Action.COMPARE:
            # Only a command that carries out a choice asks for this, and it asks each replica.
            member.store.history.undecided.remove(request.database, MarkedSpan(request.first, request.last))
            member.store.history.disputes.request_comparison(is_for_choice=True)
            return self._listing()
        if request.action is Action.TAKE:
            self._begin_replacement(member, request)
            return self._listing()
        return await _read(member, request, deadline)

    def _begin_replacement(self, member: DataGroupMember, request: DisputeRequest) -> None:
        """Start to replace this replica's points in a disputed time range by those of the node that a person has
        chosen.

        A repeated request starts nothing while the first one runs.
        """
        disputes, span = member.store.history.disputes, MarkedSpan(request.first, request.last)
        if request.source == member.context.me.identifier or request.source not in _voters_of(member):
            raise RequestError(f"node {request.source} is no other voter of the data group {request.group}")
        if not overlapping([span], disputes.by_database().get(request.database, ())):
            raise RequestError(f"its replica knows no dispute about these times of {request.database[:200]}")
        with self._lock:
            latest = self._replacements.get(member.group)
            if latest is None or latest.outcome.done:
                # Other pairs of replicas may have widened the range. A copy keeps only disputed files aside.
                disputes.add(request.database, [span])
                times = UnknownRange(request.database, span.first, span.last, UnknownCause.OUTVOTED)
                outcome = self._replace_range(member, NodeId(request.source), times)
                self._replacements[member.group] = _Replacement(request, outcome)
            elif latest.request != request:
                raise Busy("it is still carrying out an earlier choice")

    def _listing(self) -> DisputeListing:
        with self._lock:
            replacements = list(self._replacements.values())
        return DisputeListing(tuple(map(_listed_replica, self._groups)), tuple(map(self._listed, replacements)))

    def _listed(self, replacement: _Replacement) -> ListedReplacement:
        request, outcome = replacement
        if outcome.done:
            return ListedReplacement(request, has_ended=True, failure=str(outcome.error or ""))
        copy = self._copies().get(NodeId(request.group), SnapshotReport(0))
        return ListedReplacement(request, has_ended=False, total_bytes=copy.total_bytes, copied_bytes=copy.copied_bytes)


async def _read(member: DataGroupMember, request: DisputeRequest, deadline: Deadline) -> DigestPage | ValuePage:
    await member.wait_applied(await member.read_index(deadline), deadline)
    if not member.store.schema.has_database(request.database):
        raise NoReplica(f"{request.database[:200]} is no longer in the data group {request.group}")
    if (request.device or request.action is Action.VALUES) and not is_prefix(request.database, request.device):
        raise MalformedInput(f"{request.device[:200]!r} is no device of {request.database}")
    if request.action is Action.VALUES:
        return value_page(member.store, request)
    clock = member.context.clock
    page_end = Deadline.after(clock, PAGE_MS)
    return digest_page(member.store, request, lambda: not page_end.has_passed(clock.now_ms()))


def _voters_of(member: DataGroupMember) -> tuple[NodeId, ...]:
    membership = member.raft.membership
    return () if membership is None else tuple(sorted(membership.all_voters))


def _listed_replica(member: DataGroupMember) -> ListedReplica:
    # This comes first, so that the differences are never older than a comparison that has ended.
    awaits_comparison = member.store.history.disputes.awaits_comparison
    return ListedReplica(member.group, _voters_of(member), tuple(_differences_of(member)), awaits_comparison)


def _differences_of(member: DataGroupMember) -> Iterator[ListedDifference]:
    for database, verdict in sorted(member.store.history.disputes.verdicts.items()):
        for peer, differences in sorted(verdict.differences.items()):
            # Neighbours stay apart, because another side may be right in each.
            listed = differences[:LISTED_DIFFERENCES]
            outvoted = overlapping(listed, verdict.outvoted)
            for each in listed:
                excess = each.excess.total % EXCESS_MODULUS
                yield ListedDifference(database, peer, each.first, each.last, each in outvoted, excess)

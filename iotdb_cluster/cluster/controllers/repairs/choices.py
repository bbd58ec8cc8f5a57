"""Carries out the *choices* of `resolve --take`, like a repair with the chosen node as its only source."""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.repairs.damaged_groups import DamagedGroups
from iotdb_cluster.cluster.controllers.repairs.open_repairs import OpenRepairs
from iotdb_cluster.cluster.controllers.repairs.range_search import RangeSearch
from iotdb_cluster.cluster.controllers.repairs.whole_periods import check_choice
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.continuous.steps import PointsChanged
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.transfer.range_sources import RangeUnavailable
from iotdb_cluster.errors import RequestError, UnknownGroup
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.disputes import Difference
from iotdb_cluster.types.identity import META_GROUP, GroupId, NodeId
from iotdb_cluster.types.spans import MarkedSpan, overlapping
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

log = structlog.get_logger()


class _Choice(NamedTuple):
    """A person's request to replace this replica's points in a time range by those of the node `source`.

    `times` has the cause OUTVOTED.
    """

    group: GroupId
    source: NodeId
    times: UnknownRange
    shown: Sequence[Difference]
    """How this replica differed from the source in that range when the choice arrived."""
    outcome: Pending[None]


class Choices:
    """The queue of the choices that the repair thread has yet to carry out."""

    def __init__(
        self,
        context: Context,
        groups: DataGroups,
        group_client: GroupClient,
        damaged: DamagedGroups,
        open_repairs: OpenRepairs,
    ) -> None:
        self._context = context
        self._groups = groups
        self._group_client = group_client
        self._damaged = damaged
        self._open_repairs = open_repairs
        self._choices: deque[_Choice] = deque()
        self._unreported: deque[UnknownRange] = deque()
        """The time ranges that choices have replaced, of which continuous queries and pipes do not know yet."""

    def replace_range(self, member: DataGroupMember, source: NodeId, times: UnknownRange) -> Pending[None]:
        """Try once to take a time range from another replica, even if that one is outvoted there. For any thread."""
        differences = member.store.history.disputes.verdict_on(times.database).differences.get(source, ())
        choice = _Choice(member.group, source, times, overlapping(differences, [times]), Pending())
        self._choices.append(choice)
        return choice.outcome

    async def follow_all(self) -> None:
        while self._choices:
            choice = self._choices.popleft()
            try:
                await self._follow(choice)
            except RequestError as error:
                choice.outcome.fail(error)
            else:
                self._unreported.append(choice.times)
                await self.report_replaced_ranges()
                choice.outcome.resolve(None)
            if choice.group not in self._damaged.by_group or self._damaged.is_over(choice.group):
                self._damaged.forget(choice.group)

    async def report_replaced_ranges(self) -> None:
        """Make continuous queries and pipes read the replaced ranges again, because they may have read the other side.

        No log entry has changed these points, so the data group does not report them. A failed report is repeated.
        """
        while self._unreported:
            times = self._unreported[0]
            change = PointsChanged(times.database, (MarkedSpan(times.first, times.last),))
            try:
                await self._group_client.one(META_GROUP, continuous_query_plan(change), self._context.write_deadline())
            except RequestError as error:
                log.info("replaced_range_not_reported", database=times.database, error=error.message)
                return
            self._unreported.popleft()

    async def _follow(self, choice: _Choice) -> None:
        member, source = self._groups.serving(choice.group), self._context.address_book.find(choice.source)
        if member is None or source is None or choice.source not in self._damaged.other_voters(member.raft.membership):
            raise UnknownGroup(f"this node and node {choice.source} are not two replicas of data group {choice.group}")
        search = RangeSearch()
        maker = await self._open_repairs.offer_maker(
            member, source, lambda own: [choice.times], search, UnknownCause.OUTVOTED
        )
        # The comparisons have seen the deletions in memory, so the offers that are checked against them must, too.
        # If a full disk prevents that, the check decides whether the older offers will do.
        await maker.has_flushed_both()
        async with maker.offers() as offers:
            if not offers.served:
                raise RangeUnavailable.of(choice.times)
            await check_choice(member, offers, choice.times, choice.shown)
            await self._open_repairs.take_ranges(member, offers, search, takes_invalid=False)
        log.warning("ranges_replaced", group=choice.group, source=str(source), ranges=1)

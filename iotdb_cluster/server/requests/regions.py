"""Sends plans that concern a whole database to all data groups that store a part (a region) of it."""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import NamedTuple

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.expired_times import has_ttl
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, RequestError, SlotMoving, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.incarnations import Incarnation, named
from iotdb_cluster.types.plans import ExpirePlan, Plan, open_database_plan

_PLANS_AT_ONCE = 100
"""The most plans in one call. A group applies them together, and its other writes wait meanwhile.

Each full call restarts the timeout of the request.
"""


class RegionPlan(NamedTuple):
    """An encoded change for the data groups of one database.

    If the database is spread (sharded) over several groups, `device` can limit the change to the group of that device,
    and `slots` to these hash slots.

    `incarnation` tells the database from earlier ones with the same path. It is None for a path that the meta log does
    not know as a database.
    """

    database: str
    incarnation: Incarnation | None
    plan: bytes
    device: str | None = None
    slots: tuple[Slot, ...] = ()

    def encode(self) -> bytes:
        return in_slots(self.slots, of_incarnations(named([self.incarnation]), self.plan))

    def is_for_dropped(self, state: MetaState) -> bool:
        return self.incarnation not in (None, state.incarnation_of(self.database))

    def by_group(self, table: PartitionTable) -> list[tuple[GroupId, RegionPlan]]:
        regions = table.regions_of(self.database)
        if not table.slot_map.is_spread(self.database):
            return [(regions[0].group, self)]
        if self.device is not None:
            regions = (table.region_of(self.database, self.device),)
        found = [(group, tuple(slot for slot in slots if slot in (self.slots or slots))) for group, slots in regions]
        return [(group, self._replace(slots=slots)) for group, slots in found if slots]


async def to_regions(
    cluster: ClusterView,
    group_client: GroupClient,
    region_plans: Sequence[RegionPlan],
    deadline: Deadline,
    no_match: type[RequestError] | tuple[type[RequestError], ...] = (),
    *,
    if_dropped: Callable[[RegionPlan, MetaState], Iterable[RegionPlan]] = lambda region_plan, state: (),
) -> list[RequestError | None]:
    """Send plans to the data groups of their databases, group by group, so that each slot gets each plan once.

    The result has an item for each plan and group: None for a success, or an error of the class `no_match`. Other
    errors are raised. If a database turns out to be dropped, its plan is not sent to the remaining groups, and the
    plans that `if_dropped` returns are sent instead.
    """
    unsent = iter(region_plans)
    left, done = list[RegionPlan](), list[RequestError | None]()

    async def attempt() -> None:
        """Send the remaining plans. Raises `SlotMoving` if that is a group's response to all plans of one call."""
        nonlocal left
        while left := left or list(islice(unsent, _PLANS_AT_ONCE)):
            state = cluster.ready_state()
            dropped = dict.fromkeys(each._replace(slots=()) for each in left if each.is_for_dropped(state))
            left = [each for each in left if not each.is_for_dropped(state)]
            left += [new for each in dropped for new in if_dropped(each, state)]
            if not left:
                continue
            table = cluster.ready_table()
            parts = sorted([part for each in left for part in each.by_group(table)], key=lambda part: part[0])
            asked = [each for group, each in parts[:_PLANS_AT_ONCE] if group == parts[0][0]]
            outcomes = await group_client.leader(parts[0][0], [each.encode() for each in asked], deadline)
            moving = [each for each, outcome in zip(asked, outcomes, strict=True) if isinstance(outcome, SlotMoving)]
            left = moving + [each for _, each in parts[len(asked) :]]
            for outcome in outcomes:
                if outcome is None or isinstance(outcome, no_match):
                    done.append(outcome)
                elif not isinstance(outcome, SlotMoving) or len(moving) == len(asked):
                    raise outcome
            if len(asked) == _PLANS_AT_ONCE:
                group_client.note_progress()

    try:
        await group_client.retry_while_moving(attempt, deadline)
    except NoLeader as refusal:
        if None in done:
            raise in_part(refusal) from refusal
        raise
    return done


async def to_database(
    cluster: ClusterView, group_client: GroupClient, state: MetaState, database: str, plan: Plan, deadline: Deadline
) -> bool:
    """Send a plan to all data groups of a database. Return False if one of them has nothing of the database yet.

    The plan applies only to the database as `state` knows it, and not to a later one with the same path.
    """
    region_plan = RegionPlan(database, state.incarnation_of(database), encode_plan(plan))
    return not any(await to_regions(cluster, group_client, [region_plan], deadline, StorageGroupUnknown))


async def send_expiry(
    cluster: ClusterView, group_client: GroupClient, state: MetaState, plan: ExpirePlan, deadline: Deadline
) -> None:
    """Send an expiry plan to all data groups of its database. `state` has the TTLs from which it was planned."""
    database = plan.path
    if await to_database(cluster, group_client, state, database, plan, deadline) or not has_ttl(state, database):
        return
    # Some group has no rows of the database yet. Its first ones must not be older than the time to live, either.
    for each in (open_database_plan(database), plan):
        region_plan = RegionPlan(database, state.incarnation_of(database), encode_plan(each))
        await to_regions(cluster, group_client, [region_plan], deadline)


def in_part(refusal: NoLeader) -> OutcomeUnknown:
    """Convert a `NoLeader` error to `OutcomeUnknown`, for a change that has already taken effect in some data groups.

    `NoLeader` tells a caller that nothing has happened. The caller would then repeat the whole change, and that could
    overwrite newer values.
    """
    return OutcomeUnknown(f"carried out in part: {refusal.message}")

"""Keeps a logged change from affecting an incarnation that it does not name (docs/internals/incarnations.md).

An *incarnation* is the number that tells a database from dropped ones with the same path.
"""

from collections.abc import Iterable
from typing import assert_never

from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.block import database_runs
from iotdb_cluster.types.incarnations import DatabaseChanged, Named, named
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.plans import (
    BlockListPlan,
    BlockPlan,
    ChangePropertiesPlan,
    CheckReportedPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    Plan,
    RefuseEarlierRunsPlan,
    SetStorageGroupPlan,
    SetTtlPlan,
    TabletPlan,
    TakeChangesPlan,
    WatchedBlockPlan,
    WatchPlan,
    WidenPlan,
)


def check_incarnations(store: GroupStore, slots: HeldSlots, plan: Plan, incarnations: Named) -> None:
    """Raise an error unless the databases that a plan concerns here have exactly the `incarnations` that its sender
    named.

    An incarnation tells a database from dropped ones with the same path. A plan that creates a database is not checked.
    """
    if isinstance(plan, SetStorageGroupPlan) or not (incarnations or store.schema.has_incarnations):
        # A creation leaves an existing database as it is. Its leader makes sure that it never follows the purge.
        return
    if named(map(store.schema.incarnation_of, _databases_of(plan, slots))) == incarnations:
        return
    if isinstance(plan, DeleteStorageGroupPlan):
        # There is nothing to purge. As in a group that never had the database, it must not be sent again.
        raise MetadataRefused(f"this incarnation of {plan.path} is not a database here")
    raise other_incarnation()


def other_incarnation() -> DatabaseChanged:
    """Return the error for a change that was meant for an earlier or a later database with the same path."""
    return DatabaseChanged(
        "the database of this request was dropped, or an earlier one of its name is still being deleted"
    )


def _databases_of(plan: Plan, slots: HeldSlots) -> Iterable[str]:
    match plan:
        case InsertPlan() | TabletPlan():
            return (slots.owner(plan.device or "") or "",)
        case BlockPlan() | BlockListPlan() if plan.database == ROOT:
            runs = (run for block in plan.blocks for run in database_runs(block.devices, slots.owner))
            return {owner for owner, _, _ in runs if owner}
        case BlockPlan() | BlockListPlan() | CreateSeriesPlan():
            return (plan.database,)
        case DeletePlan() | DeleteTimeseriesPlan():
            return slots.databases_met(plan.path)
        case CreateTimeseriesPlan() | ChangePropertiesPlan() | WidenPlan():
            return (slots.owner(plan.path) or "",)
        case (
            SetStorageGroupPlan()
            | DeleteStorageGroupPlan()
            | SetTtlPlan()
            | DeleteTimesPlan()
            | RefuseEarlierRunsPlan()
        ):
            return (plan.path,)
        case ExpirePlan() | TakeChangesPlan() | CheckReportedPlan() | WatchPlan() | WatchedBlockPlan():
            return (plan.path,)
        case _:
            assert_never(plan)

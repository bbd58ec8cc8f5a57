"""Writes copies of series and points that were made elsewhere: for a restore, a merge, or a pipe."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import cast

import numpy as np

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import (
    PathExists,
    RowsNotWritten,
)
from iotdb_cluster.pending import gather
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types import paths
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.incarnations import Named
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import ALIAS, Measurement


async def create_copies(
    node: NodeParts, database: str, plans: Sequence[CreateSeriesPlan], deadline: Deadline
) -> list[str]:
    """Create the series of these plans that do not exist yet.

    A series is created without its alias if another series has that name. Return the paths of such series.
    """
    query = node.strong_reads()
    plans, without_alias = await _without_taken_aliases(plans, CatalogReader(node, query))
    send = partial(send_by_region, node, database, list(map(encode_plan, plans)), deadline, allows_twins=False)
    await node.group_client.retry_while_moving(send, deadline)
    return without_alias


async def send_by_region(
    node: NodeParts, database: str, plans: Sequence[bytes], deadline: Deadline, *, allows_twins: bool
) -> None:
    """Divide plans with series or rows among the data groups of their devices, and send them.

    With `allows_twins`, a series of a spread (sharded) database is accepted even if a device in the same data group has
    the same path. A restore needs that, because the two may have been in different groups before.
    """
    state, table = node.cluster.ready_state(), node.cluster.ready_table()
    is_copy = allows_twins and table.slot_map.is_spread(database)
    parts = _by_region(table, database, state.named_incarnation(database), plans, is_copy=is_copy)
    outcomes = await gather([node.group_client.leader(group, own, deadline) for group, own in parts.items()])
    for outcome in chain.from_iterable(outcomes):
        if isinstance(outcome, RowsNotWritten):
            raise outcome.refusals[0][0]
        # An earlier attempt may have created the series.
        if outcome is not None and outcome.code != PathExists.code:
            raise outcome


async def _without_taken_aliases(
    plans: Sequence[CreateSeriesPlan], catalog: CatalogReader
) -> tuple[list[CreateSeriesPlan], list[str]]:
    """Return the plans without the aliases that other series have by now, and the paths of the series whose alias is
    taken.

    If a plan has several devices, an alias that is taken in one of them is removed for all of them.
    """
    alias_paths = {
        paths.series_path(device, new.name): paths.series_path(device, paths.node_of(value))
        for plan in plans
        for device in plan.devices
        for new in plan.measurements
        for key, value in new.props
        if key == ALIAS
    }
    found = await catalog.named(list(alias_paths.values())) if alias_paths else {}
    losers = {series for series, alias in alias_paths.items() if any(each.path != series for each in found[alias])}

    def allowed(plan: CreateSeriesPlan, new: Measurement) -> Measurement:
        if losers.isdisjoint(paths.series_path(device, new.name) for device in plan.devices):
            return new
        return replace(new, props=tuple(pair for pair in new.props if pair[0] != ALIAS))

    changed = [replace(plan, measurements=tuple(allowed(plan, new) for new in plan.measurements)) for plan in plans]
    return changed, sorted(losers)


def _by_region(
    table: PartitionTable, database: str, incarnation: Named, plans: Sequence[bytes], *, is_copy: bool
) -> dict[GroupId, list[bytes]]:
    """Divide encoded plans that create series or write rows by the data group of each device, and encode them again."""
    found: dict[GroupId, list[bytes]] = {}
    for plan in (cast(BlockPlan | CreateSeriesPlan, decode_plan(data)) for data in plans):
        devices = plan.block.devices if isinstance(plan, BlockPlan) else plan.devices
        groups = [table.region_of(database, device).group for device in devices]
        for group, slots in (region for region in table.regions_of(database) if region.group in groups):
            own, part = [place for place, each in enumerate(groups) if each == group], plan
            if isinstance(plan, BlockPlan):
                part = replace(plan, block=PlacedBlock(plan.block, np.arange(plan.block.rows)).of_devices(own).block)
            else:
                part = replace(plan, devices=tuple(devices[place] for place in own), is_copy=is_copy)
            found.setdefault(group, []).append(in_slots(slots, of_incarnations(incarnation, encode_plan(part))))
    return found

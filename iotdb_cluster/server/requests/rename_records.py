"""Reads and changes the meta group's records of renames (`cluster/metagroup/renames.py`) from any node."""

from collections.abc import Sequence

from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.renames import (
    Rename,
    RenameChange,
    RenameEnded,
    Renames,
    rename_payload,
)
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.sql.rules import CURRENT, Rules
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.patterns import overlap


async def fresh_renames(node: NodeParts) -> Renames:
    await node.cluster.catch_up(node.context.write_deadline())
    return node.cluster.ready_state().renames


async def enter_change(node: NodeParts, change: RenameChange) -> None:
    await node.group_client.one(META_GROUP, plan_of(rename_payload(change)), node.context.write_deadline())


async def end_if_emptied(node: NodeParts, rename: Rename, deleted: Sequence[str]) -> None:
    """End a rename if the deletion of some series or patterns has taken the last raw series of one of its sides.

    If the command itself has deleted the raw series, the deletion of the last old result ends it.
    """
    raw = rename.raw_pairs
    for side in ([pair.old for pair in raw], [pair.new for pair in raw], [pair.old for pair in rename.pairs]):
        if overlap(deleted, side) and not await existing_series(node, side):
            await enter_change(node, RenameEnded(rename.id))
            return


async def existing_series(node: NodeParts, patterns: Sequence[str], rules: Rules = CURRENT) -> set[str]:
    """Return the series that match some patterns, with all that were acknowledged so far."""
    if not patterns:
        return set()
    catalog = await CatalogReader(node, node.strong_reads()).matching(patterns, rules)
    return {series.path for found in catalog.values() for series in found}

"""Executes ACCEPT REPLACEMENT."""

from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.membership.replacements import ReplacementStep
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.types.identity import META_GROUP


async def accept_replacement(update: UpdateContext) -> None:
    """Confirm the automatic replacements of nodes. This ends their warning, and lets the next one go ahead."""
    unconfirmed = (await update.finder.sync_meta()).replacements.unconfirmed
    if not unconfirmed:
        update.warn("no automatic replacement is unconfirmed, so there is nothing to accept")
        return
    update.affected += [replacement.address for replacement in unconfirmed]
    entry = plan_of(ReplacementStep(confirmed=unconfirmed).payload())
    await update.node.group_client.one(META_GROUP, entry, update.deadline)

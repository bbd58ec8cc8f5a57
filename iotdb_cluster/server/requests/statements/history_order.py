"""Executes ORDER HISTORY."""

from iotdb_cluster.cluster.metagroup.entries import HistoryOrder
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.types.identity import META_GROUP


async def order_history(update: UpdateContext) -> None:
    """Execute ORDER HISTORY, which asks all nodes to sort their older data files by series.

    The request goes into the meta log, so that it outlasts restarts and reaches the nodes that are off. If it is
    there already, the statement only warns.
    """
    state = await update.finder.sync_meta()
    if state.orders_earlier_history:
        update.warn("ORDER HISTORY was run before. 'iotdb-cluster status' shows whether files still wait")
        return
    await update.node.group_client.one(META_GROUP, plan_of(HistoryOrder(is_wanted=True).payload()), update.deadline)

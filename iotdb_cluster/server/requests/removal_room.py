"""Refuses the removal of a running node whose data clearly does not fit on the disks of the other nodes."""

from math import ceil

from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import ChangeRunning, DiskNearlyFull, RequestError
from iotdb_cluster.topology.removal_room import bytes_needed
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node, address_text

CERTAIN_SHARE = 0.9
"""The share of the estimated disk space that is certainly needed. The sizes in the meta log may be a tenth too high."""


async def check_room(
    context: Context, reachability: Reachability, state: MetaState, removed: Node, after_takeover: Roster | None = None
) -> None:
    """Check that the other nodes have enough disk space for the data of a node that is to be removed.

    Raises `DiskNearlyFull` if one of them would become too full to accept writes, or `ChangeRunning` if that is not
    certain yet because data is still moving. The removal of a dead node always passes: its groups already lack a
    replica, so each new replica that fits is a gain. While data is moving, the removal also passes if the node is the
    only stalled one, because the move may be waiting for it.

    If a new node replaces the removed one, `after_takeover` is the list of members with the new node in its place.
    """
    roster = state.roster
    if roster is None or removed.identifier not in roster.staying:
        return
    missing = _missing_mb(context, reachability, state, after_takeover or roster, removed)
    if not missing or not await is_alive(context, removed):
        return
    if roster.change_under_way or state.moves.records or state.placement.due:
        if context.stalled_nodes == {removed.identifier}:
            return  # That change may wait for this very node, so the estimate would never become certain.
        raise ChangeRunning("data is still moving: try again when that is done")
    lacks = ", ".join(f"{address_text(node.meta_address)} lacks {mb} MB" for node, mb in missing.items())
    raise DiskNearlyFull(
        f"the data of {address_text(removed.meta_address)} does not fit on the other nodes: {lacks}. "
        "Make at least that much room there, or add a node first"
    )


def _missing_mb(
    context: Context, reachability: Reachability, state: MetaState, roster: Roster, removed: Node
) -> dict[Node, int]:
    """Return how many megabytes each node lacks for the data that it would get through a removal.

    A node that has not reported its free space lately is left out, and so is one that would get less than 1 MB or has
    room for `CERTAIN_SHARE` of the estimated size. All are assumed to have this node's disk reserve.
    """
    needed = bytes_needed(roster, state.placement, state.moves, removed.identifier)
    spare = reachability.spare_bytes(needed, context.clock.now_ms())
    floors = DiskFloors.of_mb(context.settings.disk_reserve_mb)
    missing = {}
    for node in roster.nodes:
        needed_bytes = needed.get(node.identifier, 0)
        if needed_bytes < MIB or node.identifier not in spare:
            continue
        usable_bytes = spare[node.identifier] + floors.low_bytes - floors.reserve_bytes
        if CERTAIN_SHARE * needed_bytes > usable_bytes:
            missing[node] = ceil((needed_bytes - usable_bytes) / MIB)
    return missing


async def is_alive(context: Context, node: Node) -> bool:
    """Return True if the node itself responds at its address, and not another node that has the address now."""
    if node == context.me:
        return True
    try:
        peer = await context.peers.introduce(node.ip, node.meta_port, context.settings.raft_call_timeout_ms)
    except RequestError:
        return False
    return peer.node == node

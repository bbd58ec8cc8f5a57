"""Finds the sizes that the leader of a data group should report to the meta log, where moves are planned by them."""

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.topology.placement import Sizes

_CHANGE_DIVISOR = 10
"""Unless a plan waits for it, a size is reported only when it has changed by more than its old value divided by this
number.

So a growing database needs few log entries.
"""

_LEAST_CHANGE_BYTES = 4_096

_POINT_BYTES = 4
"""The assumed size in a file of a point that is still in memory."""


def changed_sizes(state: MetaState, member: DataGroupMember) -> Sizes:
    slots, placement = member.slots.states, state.placement
    found: dict[str, dict[int, int]] = {}
    for database in sorted({*member.store.schema.databases(), *placement.sizes}):
        own, served = slots.slot_map.slots_of(database), slots.served(database)
        if not served or state.database_of(database) != database or own != state.slot_map.slots_of(database):
            continue
        by_bucket, points = member.store.reads.size_of(database)
        in_files = by_bucket if len(own) > 1 else [sum(by_bucket)]
        sizes = {slot: in_files[slot - own.start] + points * _POINT_BYTES // len(served) for slot in served}
        known = placement.bytes_in(database, served)
        has_changed = abs(sum(sizes.values()) - known) > max(known // _CHANGE_DIVISOR, _LEAST_CHANGE_BYTES)
        if has_changed or placement.awaits_sizes(database):
            found[database] = sizes
    return found

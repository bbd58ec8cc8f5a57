"""What a node tells the others about its connections, and about its disk."""

from dataclasses import dataclass

from iotdb_cluster.types.identity import NodeId


@dataclass(frozen=True, slots=True)
class Links:
    """The nodes that answered its last probe on both ports, and those that did not. A new member is in neither."""

    answering: frozenset[NodeId] = frozenset()
    silent: frozenset[NodeId] = frozenset()
    should_lead: bool = True
    spare_mb: int | None = None
    """Its free disk beyond twice `disk_reserve_mb`; negative if it has less. None before `Feature.AUTO_GROUPS`."""

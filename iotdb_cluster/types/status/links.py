"""What a node tells the others about its connections, its disk and its memory."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum

from iotdb_cluster.types.identity import NodeId

LARGE_PROBE_BYTES = 9_300
"""The size of a large probe. It exceeds one Ethernet packet, even a jumbo frame of 9,216 bytes."""


class Reluctance(IntEnum):
    """Why a node should leave the leading to others. A group prefers the member with the lowest value."""

    NONE = 0
    AVOIDS_LEADING = 1
    SLOW_DISK = 2
    BAD_LINK = 3


@dataclass(frozen=True, slots=True)
class DiskSpeed:
    """How long the syncs of a node's log have taken lately."""

    usual_ms: int | None = None
    """The usual duration of a sync, or None if the node has not synced lately."""
    stall_ms: int = 0
    """A duration that its syncs have reached more than once in the last minutes."""
    is_in_doubt: bool = False
    """True if the node needs figures to compare with, so idle nodes test their disks."""


@dataclass(frozen=True, slots=True)
class SeriesLoad:
    """A node's memory limit for series (their names and tags), and the memory of the series in the groups that it
    leads.
    """

    limit_bytes: int
    group_bytes: Mapping[int, int]
    """The memory for the series of each data group that the node leads, by the group's header (its first node)."""
    move_bytes: Mapping[int, int]
    """The memory of the series that each undecided slot move would take out of these groups, by the number of the move.
    """


@dataclass(frozen=True, slots=True)
class Links:
    """A node's report on its links, disk and memory.

    `answering` are the nodes that answered its last probe on both ports, and `silent` those that did not, or that
    lost several large probes in a row. A new member is in neither, and nor is a node that lost only one large probe.
    """

    answering: frozenset[NodeId] = frozenset()
    silent: frozenset[NodeId] = frozenset()
    should_lead: bool = True
    spare_mb: int | None = None
    """Its free disk beyond twice `disk_reserve_mb`; negative if it has less."""
    reluctance: Reluctance = Reluctance.NONE
    """Why the node should not lead."""
    disk_speed: DiskSpeed | None = None
    """The speed of the node's disk."""
    spare_series_bytes: int | None = None
    """The memory that it has left for series; negative above its limit."""
    is_copying: bool = False
    """True if files of a move have arrived at the node since its previous round of probes."""
    series_load: SeriesLoad | None = None
    """The node's memory limit for series, and its use."""
    is_stalled: bool = False
    """True if the node cannot catch up, or cannot take the data that a change brings to it."""
    is_splitting: bool = False
    """True if the node is dividing files for a move."""
    is_fetching_rest: bool = False
    """True if the node is fetching the last files of a slot move, after the source has stopped taking writes.

    It fetches them from the node that sent the first copy.
    """

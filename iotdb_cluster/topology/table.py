"""The partition table, which says which data group owns each slot. A group is named by its header node.

The ring determines the replicas of each header. Slots change their owner only when a move is decided. So a new node
begins without slots, and a leaving node stays in the table until it owns none.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import groupby, islice
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.topology.hashing import SLOT_COUNT, SlotMap
from iotdb_cluster.topology.ring import replicas_from, ring_order
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.identity import GroupId, LogIndex, Node, NodeId, Slot

PreviousHolders = tuple[tuple[NodeId, tuple[tuple[Slot, NodeId], ...]], ...]
"""For each node that received slots: the slots and their previous holders, both sorted. Nothing is ever removed."""


class Region(NamedTuple):
    """The part of a database in one data group."""

    group: GroupId
    slots: tuple[Slot, ...]


@dataclass(frozen=True)
class PartitionTable:
    """Nodes in ring order and the owner of each slot, including the slots of spread databases.

    Invariants: `nodes` is sorted by identifier without repeats; every owner is one of them.
    """

    nodes: tuple[Node, ...]
    owners: tuple[NodeId, ...]
    replica_num: int
    meta_index: LogIndex = 0
    previous: PreviousHolders = ()
    slot_map: SlotMap = field(default_factory=SlotMap)

    def __post_init__(self) -> None:
        if self.replica_num < 1:
            raise MalformedInput(f"a partition table for {self.replica_num} replicas")
        if ring_order(self.nodes) != self.nodes:
            raise MalformedInput("a partition table whose nodes are not in the order of their identifiers")
        strangers = sorted(set(self.owners) - self.identifiers)
        if strangers:
            raise MalformedInput(f"slots that belong to {strangers}, which the table does not name")

    @classmethod
    def initial(
        cls, nodes: Iterable[Node], *, replica_num: int, slot_count: int = SLOT_COUNT, meta_index: LogIndex = 0
    ) -> PartitionTable:
        """Create the first table, which gives the nodes consecutive slots in ring order, in nearly equal numbers.

        The numbers differ by at most one.
        """
        ring = ring_order(nodes)
        if not ring:
            raise MalformedInput("a partition table without nodes")
        owners: list[NodeId] = []
        for position, node in enumerate(ring):
            end = (position + 1) * slot_count // len(ring)
            owners += [node.identifier] * (end - len(owners))
        return cls(nodes=ring, owners=tuple(owners), replica_num=replica_num, meta_index=meta_index)

    @property
    def slot_count(self) -> int:
        """The number of hash slots that IoTDB 0.10's interface knows. It excludes the slots of sharded databases."""
        return min(len(self.owners), SLOT_COUNT)

    @cached_property
    def identifiers(self) -> frozenset[NodeId]:
        return frozenset(node.identifier for node in self.nodes)

    @cached_property
    def headers(self) -> tuple[NodeId, ...]:
        """The headers of all data groups, in ring order. Every node is one."""
        return tuple(node.identifier for node in self.nodes)

    @cached_property
    def runs(self) -> tuple[tuple[int, NodeId], ...]:
        """The owners of all slots, run-length encoded as pairs of length and owner."""
        return tuple((len(list(same)), owner) for owner, same in groupby(self.owners))

    @cached_property
    def _slots(self) -> dict[NodeId, tuple[Slot, ...]]:
        owned: dict[NodeId, list[Slot]] = {header: [] for header in self.headers}
        first = 0
        for length, owner in self.runs:
            owned[owner] += range(first, first + length)
            first += length
        return {header: tuple(slots) for header, slots in owned.items()}

    @cached_property
    def _groups(self) -> dict[NodeId, tuple[Node, ...]]:
        return {header: replicas_from(self.nodes, header, self.replica_num) for header in self.headers}

    def header_of(self, slot: Slot) -> NodeId:
        return self.owners[slot]

    def slots_of(self, header: NodeId) -> tuple[Slot, ...]:
        """The slots of a header, ascending. Raise `KeyError` for an unknown header."""
        return self._slots[header]

    def name_slots_of(self, header: NodeId) -> tuple[Slot, ...]:
        """Return a header's slots among the hash slots of IoTDB 0.10, without the slots of sharded databases."""
        return self._slots[header][: bisect_left(self._slots[header], SLOT_COUNT)]

    def regions_of(self, database: str) -> tuple[Region, ...]:
        """Return the shards of a database, one for each group that owns a part of it, sorted by group."""
        if not self.slot_map.is_spread(database):
            return (self.region_of(database, database),)
        if database not in self._regions:
            slots = sorted(self.slot_map.slots_of(database), key=self.header_of)
            runs = groupby(slots, self.header_of)
            self._regions[database] = tuple(Region(GroupId(header), tuple(own)) for header, own in runs)
        return self._regions[database]

    @cached_property
    def _regions(self) -> dict[str, tuple[Region, ...]]:
        return {}

    def region_of(self, database: str, device: str) -> Region:
        """Return the group that owns a device, together with the device's slot."""
        slot = self.slot_map.slot_of(database, device)
        return Region(GroupId(self.owners[slot]), (slot,))

    def with_spread(self, database: str, headers: Sequence[NodeId]) -> PartitionTable:
        """Return the table with new slots for a sharded database's buckets, divided equally among `headers`."""
        owners = tuple(headers[bucket * len(headers) // BUCKETS] for bucket in range(BUCKETS))
        return replace(self, owners=self.owners + owners, slot_map=SlotMap((*self.slot_map.spread, database)))

    def group_of(self, header: NodeId) -> tuple[Node, ...]:
        """Return the header and the nodes after it on the ring, up to `replica_num` in all.

        While the cluster changes, the group's real members may differ. Raises `KeyError` for an unknown header.
        """
        return self._groups[header]

    def at(self, meta_index: LogIndex) -> PartitionTable:
        """Return a copy of the table that is marked as made by the meta log entry `meta_index`."""
        return replace(self, meta_index=meta_index)

    def with_node(self, node: Node) -> PartitionTable:
        return replace(self, nodes=ring_order((*self.nodes, node)))

    def without_node(self, identifier: NodeId) -> PartitionTable:
        """Remove a node. Raise `MalformedInput` if it owns slots."""
        return replace(self, nodes=tuple(node for node in self.nodes if node.identifier != identifier))

    def with_owner(self, slots: Iterable[Slot], header: NodeId) -> PartitionTable:
        """Return the table with `slots` owned by the group of `header`.

        The previous owners of ordinary hash slots are kept in `previous`, for the interface of IoTDB 0.10.
        """
        owners = list(self.owners)
        held = dict(self.previous)
        known = dict(held.get(header, ()))
        for slot in slots:
            if owners[slot] != header and slot < SLOT_COUNT:
                known[slot] = owners[slot]
            owners[slot] = header
        if known:
            held[header] = tuple(sorted(known.items()))
        return replace(self, owners=tuple(owners), previous=tuple(sorted(held.items())))


@dataclass(frozen=True, slots=True)
class SlotTransfer:
    """Slots, ascending, that pass from one data group to another. Each group is named by its header node."""

    source: NodeId
    target: NodeId
    slots: tuple[Slot, ...]


def transfers(before: Sequence[NodeId], after: Sequence[NodeId]) -> tuple[SlotTransfer, ...]:
    """The differences between two lists of owners, sorted by source and target."""
    found: dict[tuple[NodeId, NodeId], list[Slot]] = {}
    for slot, pair in enumerate(zip(before, after, strict=True)):
        if pair[0] != pair[1]:
            found.setdefault(pair, []).append(slot)
    return tuple(SlotTransfer(source, target, tuple(found[source, target])) for source, target in sorted(found))


def balanced(
    owners: Sequence[NodeId], headers: Sequence[NodeId], wanted: Mapping[Slot, NodeId] | None = None
) -> list[NodeId]:
    """Return new owners that spread the slots evenly over the groups `headers`, and change as few slots as possible.

    The numbers of slots per group differ by at most one, and the groups that own most slots now get the larger number.
    Groups with too many slots give up their highest ones, and groups with too few take them in ring order. A slot in
    `wanted` gets the owner that `wanted` names, even if the numbers then differ by more.
    """
    wanted = wanted or {}
    owners = [wanted.get(slot, owner) for slot, owner in enumerate(owners)]
    found = Counter(owners)
    counts = {header: found[header] for header in headers}
    least, larger_shares = divmod(len(owners), len(headers))
    by_size = sorted(headers, key=lambda header: (-counts[header], header))
    share = {header: least + (rank < larger_shares) for rank, header in enumerate(by_size)}
    dealt = list(owners)
    if counts == share:
        return dealt
    free: list[Slot] = []
    for slot in range(len(owners) - 1, -1, -1):
        owner = owners[slot]
        if slot in wanted:
            continue
        if owner not in counts:
            free.append(slot)
        elif counts[owner] > share[owner]:
            counts[owner] -= 1
            free.append(slot)
    free.sort()
    given = iter(free)
    for header in sorted(headers):
        for slot in islice(given, max(0, share[header] - counts[header])):
            dealt[slot] = header
    return dealt

"""Where the bytes of the cluster are, and where they should be (docs/internals/design.md, "Spread databases")."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from iotdb_cluster.partition.moves import MoveBook
from iotdb_cluster.partition.slots import SLOT_COUNT, slot_of
from iotdb_cluster.partition.table import PartitionTable, balanced
from iotdb_cluster.types.buckets import BUCKETS, BucketSplit
from iotdb_cluster.types.identity import GroupId, NodeId, Slot
from iotdb_cluster.types.paths import ROOT

ALL_GROUPS = 0
"""The limit of a database that is spread over all data groups, however many there are."""

WEIGHED_BYTES = 1 << 20
"""A slot with less data is only counted."""

_EMPTY_BYTES = 1_024
"""The least weight of a bucket. Smaller sizes are not reported precisely."""

_TOLERANCE = 20
"""Groups are even if they differ by no more than a 20th of their mean."""

Sizes = Mapping[str, Mapping[Slot, int]]
"""The bytes of each database in each of its slots."""


@dataclass(frozen=True)
class Placement:
    """The part of the meta group's state that decides which slots move.

    `limits` has the most data groups of each spread database. `wanted` is the plan: the owners of slots that are not
    left to the count of slots. `due` are the databases that wait for a plan, or `root` for all. `round` counts the
    changes of both, so that a plan for an earlier state has no effect.
    """

    limits: Mapping[str, int] = field(default_factory=dict)
    sizes: Sizes = field(default_factory=dict)
    wanted: Mapping[Slot, NodeId] = field(default_factory=dict)
    due: frozenset[str] = frozenset()
    round: int = 0

    def with_due(self, database: str) -> "Placement":
        return replace(self, due=self.due | {database}, round=self.round + 1)

    def after_ring_change(self) -> "Placement":
        has_weight = any(sum(sizes.values()) >= WEIGHED_BYTES for sizes in self.sizes.values())
        return self.with_due(ROOT) if self.limits or self.wanted or has_weight else self

    def after_plan(self, number: int, wanted: Mapping[Slot, NodeId]) -> "Placement":
        return replace(self, wanted=wanted, due=frozenset(), round=number + 1) if number == self.round else self

    def after_flip(self, slots: Iterable[Slot], owner: NodeId) -> "Placement":
        """The plan forgets buckets that have arrived. Other slots stay in it, or their count could move them on."""
        done = {slot for slot in slots if slot >= SLOT_COUNT and self.wanted.get(slot) == owner}
        return replace(self, wanted={slot: header for slot, header in self.wanted.items() if slot not in done})

    def after_sizes(self, table: PartitionTable, sizes: Sizes) -> "Placement":
        """The first report of the buckets of a database replaces the size that it had as a whole."""
        found = dict(self.sizes)
        for database, reported in sizes.items():
            own = table.slot_map.slots_of(database)
            if reported and all(slot in own for slot in reported):
                found[database] = {slot: size for slot, size in found.get(database, {}).items() if slot in own}
                found[database] = {**found[database], **reported}
        return replace(self, sizes=found)

    def without(self, database: str) -> "Placement":
        """A dropped database keeps its slots, which a new one of that name gets."""
        return replace(self, sizes={other: sizes for other, sizes in self.sizes.items() if other != database})

    def awaits_sizes(self, database: str) -> bool:
        """True if a database was spread, and the sizes of its buckets are not known yet."""
        return database in self.limits and slot_of(database) in self.sizes.get(database, ())

    def bytes_in(self, database: str, slots: Iterable[Slot]) -> int:
        sizes = self.sizes.get(database, {})
        return sum(sizes.values() if self.awaits_sizes(database) else [sizes.get(slot, 0) for slot in slots])

    def plan(self, table: PartitionTable, staying: Sequence[NodeId], book: MoveBook) -> dict[Slot, NodeId]:
        """The next `wanted`. Whole databases are evened out among all groups, and each spread one among its own."""
        owners, wanted = book.owners_after(table.owners), dict(self.wanted)
        if ROOT in self.due:
            whole: dict[Slot, int] = {}
            for database in sorted(self.sizes.keys() - self.limits.keys()):
                whole[slot_of(database)] = whole.get(slot_of(database), 0) + sum(self.sizes[database].values())
            wanted = evened({slot: size for slot, size in whole.items() if size >= WEIGHED_BYTES}, owners, staying)
        homes = balanced(owners[: table.slot_count], staying, wanted)
        for database in sorted(self.limits if ROOT in self.due else self.due):
            slots, sizes, home = table.slot_map.slots_of(database), self.sizes.get(database, {}), slot_of(database)
            # Empty buckets are shared out, too, because new devices go there.
            least = _EMPTY_BYTES + sum(sizes.values()) // (10 * BUCKETS)
            weights = {slot: least + sizes.get(slot, 0) for slot in slots}
            groups = spaced(staying, homes[home], self.limits[database])
            if self.limits[database] == 1:
                wanted[home] = homes[home]  # Clients of 2020 look for it there.
            else:
                held = {header: sum([weights[slot] for slot in slots if owners[slot] == header]) for header in staying}
                groups = sorted(staying, key=lambda header: (-held[header], header not in groups))[: len(groups)]
            wanted |= evened(weights, owners, groups)
        return {
            slot: header
            for slot, header in wanted.items()
            if slot < SLOT_COUNT or not header == owners[slot] == table.header_of(slot)
        }

    def splits(self, table: PartitionTable, book: MoveBook) -> dict[GroupId, dict[str, BucketSplit]]:
        """How each group must divide its files, so that every planned move can take whole ones."""
        # Headers have 32 bits and a sign, so these numbers differ from 0 and from those of moves.
        ways = {slot: header - 2**32 for slot, header in self.wanted.items() if header != table.header_of(slot)}
        ways |= {slot: each.move.number for each in book.records if not each.decision for slot in each.move.slots}
        found: dict[GroupId, dict[str, list[int]]] = {}
        for slot in (slot for slot in ways if slot >= SLOT_COUNT):
            number, bucket = divmod(slot - SLOT_COUNT, BUCKETS)
            splits = found.setdefault(GroupId(table.header_of(slot)), {})
            splits.setdefault(table.slot_map.spread[number], [0] * BUCKETS)[bucket] = ways[slot]
        return {
            group: {database: tuple(split) for database, split in splits.items()} for group, splits in found.items()
        }


def spaced(ring: Sequence[NodeId], first: NodeId, limit: int) -> list[NodeId]:
    """Up to `limit` headers, far apart on the ring, so that their groups share few nodes."""
    count, start = min(limit or BUCKETS, len(ring)), ring.index(first) if first in ring else 0
    return [ring[(start + step * len(ring) // count) % len(ring)] for step in range(count)]


def evened(weights: Mapping[Slot, int], owners: Sequence[NodeId], groups: Sequence[NodeId]) -> dict[Slot, NodeId]:
    """An owner among `groups` for each weighed slot. A slot leaves one of them only if that makes them clearly even."""
    held: dict[NodeId, list[Slot]] = {header: [] for header in groups}
    loads, mean = dict.fromkeys(groups, 0), sum(weights.values()) // len(groups)
    for slot in sorted(weights, key=lambda slot: (owners[slot] not in held, -weights[slot], slot)):
        header = owners[slot] if owners[slot] in held else min(groups, key=loads.__getitem__)
        held[header].append(slot)
        loads[header] += weights[slot]
    givers = list(groups)
    while givers:
        heavy, light = max(givers, key=loads.__getitem__), min(groups, key=loads.__getitem__)
        gap, best = loads[heavy] - loads[light], min(loads[heavy] - mean, mean - loads[light])
        useful = [slot for slot in held[heavy] if 4 * weights[slot] <= 3 * gap]
        if not useful or loads[heavy] <= mean or _TOLERANCE * gap <= mean:
            givers.remove(heavy)
            continue
        # Any slot that fits. If the largest went first, one group would keep all small buckets and get most devices.
        slot = min([(max(0, weights[each] - best), each) for each in useful])[1]
        held[heavy].remove(slot)
        held[light].append(slot)
        loads[heavy] -= weights[slot]
        loads[light] += weights[slot]
    return {slot: header for header, slots in held.items() for slot in slots}

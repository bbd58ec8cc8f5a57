"""Plans which data group should own each slot, by the size of its data (docs/internals/moves.md, "Placement").

A data group is named by its *header*, which is its first node. A sharded (spread) database has a slot for each
*bucket*, a hash partition of its devices. A slot's *weight* is its size as used for balancing, and a group's *load* is
the sum of its slots' weights.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction

from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.regrouping import NO_LINKERS, DiskBudget, Linkers, even_choices
from iotdb_cluster.topology.table import PartitionTable, balanced
from iotdb_cluster.types.buckets import AUTO_GROUPS, BUCKETS, BucketSplit
from iotdb_cluster.types.identity import GroupId, NodeId, Slot
from iotdb_cluster.types.paths import ROOT

ALL_GROUPS = 0
"""The value in `Placement.limits` for a database that is sharded over all data groups, however many there are."""

WEIGHED_BYTES = 1 << 20
"""The size from which a slot is balanced by its bytes. Smaller slots are balanced only by their number."""

_EMPTY_BYTES = 1_024
"""The smallest weight of a bucket, in bytes. Smaller sizes are not reported precisely."""

_EMPTY_SHARE_DIVISOR = 10
"""Each bucket's weight is raised by the mean size of its database's buckets, divided by this number."""

_GAP_SHARE = Fraction(3, 4)
"""The largest weight of a slot that moves for balance, as a share of the difference in load between the two groups.

A heavier slot would only reverse the imbalance.
"""

_HEADER_OFFSET = 2**32
"""The offset that turns a group's header (a node id) into a label for `Placement.splits`.

Headers are signed 32-bit numbers, so subtracting the offset always gives a negative label. That differs from the other
labels, which are 0 and move numbers.
"""

_TOLERANCE = 20
"""Groups count as balanced if their loads differ by at most their mean load divided by this number."""

Sizes = Mapping[str, Mapping[Slot, int]]
"""The bytes of each database in each of its slots."""


@dataclass(frozen=True)
class Placement:
    """The part of the meta group's state that decides which slots move.

    `limits` has the maximum number of data groups for each sharded database, or `ALL_GROUPS`, or `AUTO_GROUPS`.
    `wanted` is the plan: the intended owner of each slot that is not simply balanced by the number of slots. `due` are
    the databases that wait for a plan, or `root` for all. `round` rises whenever a plan is requested or accepted, so
    that a plan for an earlier round has no effect.
    """

    limits: Mapping[str, int] = field(default_factory=dict)
    sizes: Sizes = field(default_factory=dict)
    wanted: Mapping[Slot, NodeId] = field(default_factory=dict)
    due: frozenset[str] = frozenset()
    round: int = 0

    def with_due(self, database: str) -> Placement:
        return replace(self, due=self.due | {database}, round=self.round + 1)

    def after_ring_change(self) -> Placement:
        has_weight = any(sum(sizes.values()) >= WEIGHED_BYTES for sizes in self.sizes.values())
        return self.with_due(ROOT) if self.limits or self.wanted or has_weight else self

    def after_plan(self, number: int, wanted: Mapping[Slot, NodeId]) -> Placement:
        return replace(self, wanted=wanted, due=frozenset(), round=number + 1) if number == self.round else self

    def after_flip(self, slots: Iterable[Slot], owner: NodeId) -> Placement:
        """Return the placement after `slots` have moved to `owner`.

        The slots of buckets that have reached their planned owner are dropped from `wanted`. Ordinary hash slots stay
        in `wanted`, because the balancing by number of slots could otherwise move them away again.
        """
        done = {slot for slot in slots if slot >= SLOT_COUNT and self.wanted.get(slot) == owner}
        return replace(self, wanted={slot: header for slot, header in self.wanted.items() if slot not in done})

    def after_sizes(self, table: PartitionTable, sizes: Sizes) -> Placement:
        """Return the placement with newly reported sizes.

        The first report of the buckets of a database replaces the size that it had as a whole. A database's report is
        ignored if it names a slot that the database does not have.
        """
        found = dict(self.sizes)
        for database, reported in sizes.items():
            own = table.slot_map.slots_of(database)
            if reported and all(slot in own for slot in reported):
                found[database] = {slot: size for slot, size in found.get(database, {}).items() if slot in own}
                found[database] = {**found[database], **reported}
        return replace(self, sizes=found)

    def without(self, database: str) -> Placement:
        """Return the placement without the sizes of a dropped database.

        The database keeps its slots, which a new one of that name gets.
        """
        return replace(self, sizes={other: sizes for other, sizes in self.sizes.items() if other != database})

    def most_groups(self, database: str) -> int:
        """The most data groups that a database can get, however many nodes are added."""
        limit = self.limits.get(database, 1)
        return BUCKETS if limit in (ALL_GROUPS, AUTO_GROUPS) else limit

    def to_regroup(self, table: PartitionTable, staying: Sequence[NodeId]) -> list[str]:
        """Return the databases with `AUTO_GROUPS` that should move to other data groups.

        They are those whose present groups are not a smallest set of groups that gives all `staying` nodes equal
        shares.
        """
        choices = even_choices(staying, table.replica_num)
        return [
            database
            for database, limit in sorted(self.limits.items())
            if limit == AUTO_GROUPS and [NodeId(each.group) for each in table.regions_of(database)] not in choices
        ]

    def awaits_sizes(self, database: str) -> bool:
        """True if a database was spread, and only the size that it had as a whole is known so far."""
        return database in self.limits and slot_of(database) in self.sizes.get(database, ())

    def bytes_in(self, database: str, slots: Iterable[Slot]) -> int:
        sizes = self.sizes.get(database, {})
        if self.awaits_sizes(database):
            return sum(sizes.values())
        return sum([sizes.get(slot, 0) for slot in slots])

    def plan(
        self,
        table: PartitionTable,
        staying: Sequence[NodeId],
        book: MoveBook,
        spare_bytes: Mapping[NodeId, int],
        linkers: Linkers = NO_LINKERS,
    ) -> dict[Slot, NodeId]:
        """Compute the next `wanted`, the planned owner of each slot.

        Only the databases that are `due` or `to_regroup` are planned anew. Unsharded databases are balanced among all
        groups, and each sharded one among its own groups. `spare_bytes` has the free disk space of each node that may
        take part in moving an `AUTO_GROUPS` database to other groups. Such a move is planned only if all `staying`
        nodes are listed.
        """
        owners, wanted = book.owners_after(table.owners), dict(self.wanted)
        due_databases = self.due
        if ROOT in self.due:
            wanted = evened(self._weights_of_names(), owners, staying)
            due_databases = frozenset(self.limits)
        homes = balanced(owners[: table.slot_count], staying, wanted)
        budget = DiskBudget(staying, table.replica_num, spare_bytes, linkers)
        for database in sorted({*due_databases, *self.to_regroup(table, staying)}):
            home, limit = slot_of(database), self.limits[database]
            weights = self._weights_of_buckets(table, database)
            if limit == AUTO_GROUPS:
                regrouped = self._regrouped(database, weights, owners, even_choices(staying, table.replica_num), budget)
                if regrouped is not None:
                    wanted |= regrouped
                elif database in due_databases:
                    # It keeps its number of groups for now, so that only the buckets of a leaving node must move.
                    groups = spaced(staying, homes[home], len({owners[slot] for slot in weights}))
                    wanted |= evened(weights, owners, _fullest_groups(weights, owners, staying, preferred=groups))
                continue
            groups = spaced(staying, homes[home], limit)
            if limit == 1:
                wanted[home] = homes[home]  # Clients of 2020 look for the database at the owner of its name's slot.
            else:
                groups = _fullest_groups(weights, owners, staying, preferred=groups)
            wanted |= evened(weights, owners, groups)

        def has_arrived(slot: Slot, header: NodeId) -> bool:
            return slot >= SLOT_COUNT and header == owners[slot] == table.header_of(slot)

        return {slot: header for slot, header in wanted.items() if not has_arrived(slot, header)}

    def _regrouped(
        self,
        database: str,
        weights: Mapping[Slot, int],
        owners: Sequence[NodeId],
        choices: Sequence[Sequence[NodeId]],
        budget: DiskBudget,
    ) -> dict[Slot, NodeId] | None:
        """Assign a database's buckets to the set of groups, among `choices`, that already holds most of its data.

        Returns the owner of each bucket, or None if a node lacks the disk space for that, or its space is unknown.
        """
        groups = max(choices, key=lambda groups: sum([weights[slot] for slot in weights if owners[slot] in groups]))
        planned = evened(weights, owners, groups)
        moving_bytes = Counter[tuple[NodeId, NodeId]]()
        for slot, header in planned.items():
            if header != owners[slot]:
                moving_bytes[owners[slot], header] += self.sizes.get(database, {}).get(slot, 0)
        return planned if budget.take(moving_bytes) else None

    def _weights_of_names(self) -> dict[Slot, int]:
        """Return the size of the unsharded databases in each slot that has at least `WEIGHED_BYTES` of them."""
        found: dict[Slot, int] = {}
        for database in sorted(self.sizes.keys() - self.limits.keys()):
            slot = slot_of(database)
            found[slot] = found.get(slot, 0) + sum(self.sizes[database].values())
        return {slot: size for slot, size in found.items() if size >= WEIGHED_BYTES}

    def _weights_of_buckets(self, table: PartitionTable, database: str) -> dict[Slot, int]:
        """Return the weight of each bucket of a database.

        Empty buckets weigh something, because new devices go there.
        """
        sizes = self.sizes.get(database, {})
        least = _EMPTY_BYTES + sum(sizes.values()) // (_EMPTY_SHARE_DIVISOR * BUCKETS)
        return {slot: least + sizes.get(slot, 0) for slot in table.slot_map.slots_of(database)}

    def splits(self, table: PartitionTable, book: MoveBook) -> dict[GroupId, dict[str, BucketSplit]]:
        """Return how each group must split its files by bucket, so that every planned move can take whole files."""
        # Buckets with the same label may share files. The label names the move, or else the planned owner.
        labels = {
            slot: header - _HEADER_OFFSET for slot, header in self.wanted.items() if header != table.header_of(slot)
        }
        for record in book.records:
            if record.decision is None:
                labels |= dict.fromkeys(record.move.slots, record.move.number)
        found: dict[GroupId, dict[str, list[int]]] = {}
        for slot, label in labels.items():
            if slot < SLOT_COUNT:
                continue
            number, bucket = divmod(slot - SLOT_COUNT, BUCKETS)
            splits = found.setdefault(GroupId(table.header_of(slot)), {})
            splits.setdefault(table.slot_map.spread[number], [0] * BUCKETS)[bucket] = label
        return {
            group: {database: tuple(split) for database, split in splits.items()} for group, splits in found.items()
        }


def spaced(ring: Sequence[NodeId], first: NodeId, limit: int) -> list[NodeId]:
    """Choose up to `limit` data groups, beginning with `first`, and return their headers (first nodes).

    The headers lie far apart on the ring, so that the groups share few nodes. A limit of 0 stands for one per bucket.
    If `first` is not on the ring, the choice begins with the ring's first node.
    """
    count, start = min(limit or BUCKETS, len(ring)), ring.index(first) if first in ring else 0
    return [ring[(start + step * len(ring) // count) % len(ring)] for step in range(count)]


def _fullest_groups(
    weights: Mapping[Slot, int], owners: Sequence[NodeId], staying: Sequence[NodeId], preferred: Sequence[NodeId]
) -> list[NodeId]:
    """Choose as many groups as `preferred` has, taking those that hold the most weight of these slots.

    So little data moves. Among groups that hold equally much, those in `preferred` come first.
    """
    held = {header: sum([weight for slot, weight in weights.items() if owners[slot] == header]) for header in staying}
    return sorted(staying, key=lambda header: (-held[header], header not in preferred))[: len(preferred)]


def evened(weights: Mapping[Slot, int], owners: Sequence[NodeId], groups: Sequence[NodeId]) -> dict[Slot, NodeId]:
    """Assign each weighted slot to one of `groups`, so that their loads are about equal.

    A slot leaves one of these groups only if that clearly improves the balance.
    """
    held: dict[NodeId, list[Slot]] = {header: [] for header in groups}
    loads, mean = dict.fromkeys(groups, 0), sum(weights.values()) // len(groups)
    # Slots that can stay come first. The others then go to the lightest group, the largest slot first.
    for slot in sorted(weights, key=lambda slot: (owners[slot] not in held, -weights[slot], slot)):
        header = owners[slot] if owners[slot] in held else min(groups, key=loads.__getitem__)
        held[header].append(slot)
        loads[header] += weights[slot]
    givers = list(groups)
    while givers:
        heavy, light = max(givers, key=loads.__getitem__), min(groups, key=loads.__getitem__)
        gap = loads[heavy] - loads[light]
        ideal_weight, most_weight = min(loads[heavy] - mean, mean - loads[light]), int(_GAP_SHARE * gap)
        useful = [slot for slot in held[heavy] if weights[slot] <= most_weight]
        if not useful or loads[heavy] <= mean or _TOLERANCE * gap <= mean:
            givers.remove(heavy)
            continue
        # Take the lowest slot that is not too heavy, or else the lightest. If the largest went first, one group would
        # keep all small buckets and get most new devices.
        _, slot = min([(max(0, weights[each] - ideal_weight), each) for each in useful])
        held[heavy].remove(slot)
        held[light].append(slot)
        loads[heavy] -= weights[slot]
        loads[light] += weights[slot]
    return {slot: header for header, slots in held.items() for slot in slots}

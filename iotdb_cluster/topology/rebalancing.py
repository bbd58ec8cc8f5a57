"""Finds the slot moves that carry out the placement plan, and give all nodes equal numbers of hash slots."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice

from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.table import PartitionTable, SlotTransfer, balanced, transfers
from iotdb_cluster.types.identity import GroupId, NodeId, Slot

UNDECIDED_MOVES_MAX = 4
"""The maximum number of moves that run at once, before the meta log completes or aborts them.

It is small, so that each move stops the writes to its slots only briefly.
"""

SLOTS_PER_MOVE = 256

_NO_PLAN: Mapping[Slot, NodeId] = {}


def missing_transfers(
    table: PartitionTable, staying: Iterable[NodeId], book: MoveBook, wanted: Mapping[Slot, NodeId] = _NO_PLAN
) -> tuple[SlotTransfer, ...]:
    """Return the transfers that carry out the plan `wanted`, and give the `staying` nodes equal numbers of hash slots.

    Running moves count as done, so their slots are not moved again. The slots of sharded databases are never in the
    same transfer as ordinary hash slots.
    """
    headed, in_moves, count = book.owners_after(table.owners), book.targets, table.slot_count
    buckets = [wanted.get(slot, owner) for slot, owner in enumerate(headed[count:], count)]
    found = transfers(headed, headed[:count] + buckets)
    found += transfers(headed[:count], balanced(headed[:count], sorted(staying), wanted))
    free = (
        SlotTransfer(each.source, each.target, tuple(slot for slot in each.slots if slot not in in_moves))
        for each in found
    )
    return tuple(each for each in free if each.slots)


def next_moves(missing: Iterable[SlotTransfer], book: MoveBook) -> tuple[SlotTransfer, ...]:
    """Return the moves to start now, of at most `SLOTS_PER_MOVE` slots each.

    They alternate between the pairs of groups. At most `UNDECIDED_MOVES_MAX` moves are undecided at any time. No move
    starts into a group that has yet to delete its copy from an aborted move (DISCARD). If that group cannot commit
    entries, each attempt would leave another copy on its disks.
    """
    owed = book.owed_discards
    undecided = sum(record.decision is None for record in book.records)
    possible = [transfer for transfer in missing if GroupId(transfer.target) not in owed]
    return tuple(islice(moves_in_turn(possible), max(0, UNDECIDED_MOVES_MAX - undecided)))


def moves_in_turn(possible: Sequence[SlotTransfer]) -> Iterator[SlotTransfer]:
    """Cut the transfers into moves, and yield the first move of each transfer, then the second of each, and so on."""
    longest = max((len(transfer.slots) for transfer in possible), default=0)
    for first in range(0, longest, SLOTS_PER_MOVE):
        for transfer in possible:
            if first < len(transfer.slots):
                yield SlotTransfer(transfer.source, transfer.target, transfer.slots[first : first + SLOTS_PER_MOVE])


def slots_to_move(
    table: PartitionTable, staying: Iterable[NodeId], book: MoveBook, wanted: Mapping[Slot, NodeId] = _NO_PLAN
) -> int:
    """How many slots still have to change their owner. Cheap, because it only counts them."""
    counts = Counter({header: len(table.name_slots_of(header)) for header in table.headers})
    planned = {slot: header for slot, header in wanted.items() if header != table.header_of(slot)} | book.targets
    for slot, header in planned.items():
        if slot < table.slot_count:
            counts[table.header_of(slot)] -= 1
            counts[header] += 1
    pinned = Counter([header for slot, header in wanted.items() if slot < table.slot_count])
    headers = sorted(staying, key=lambda header: (-counts[header], header))
    least, larger_shares = divmod(table.slot_count, len(headers))
    kept = 0
    for rank, header in enumerate(headers):
        share = least + 1 if rank < larger_shares else least
        kept += min(counts[header], max(pinned[header], share))
    return len(planned) + table.slot_count - kept

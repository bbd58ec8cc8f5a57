"""Known mistakes in spread databases. Each breaks a rule of docs/internals/moves.md, "Spread databases"."""

from dataclasses import replace

from iotdb_cluster.cluster.datagroup import held_slots
from iotdb_cluster.cluster.datagroup.copies import moves
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots, check_served
from iotdb_cluster.storage.timeseries import store_jobs, store_moves
from iotdb_cluster.storage.timeseries.jobs.move_content import of_buckets
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.hashing import slot_of
from tests.sim.bugs.group.bugs import Bug


def released_buckets_stay(self, entry_id, database, buckets):
    """The old group keeps the series of the buckets that it has given away."""
    self.mark_applied(entry_id)


def mixed_files_are_left_behind(files, parts, room=None):
    """A move does not wait for the cut."""
    return {file for file in files if file.facts and file.facts.shares.lie_in(parts.get(file.database, frozenset()))}


def moved_deletions_reach_all_buckets(content, buckets):
    """They delete points that the new group had before."""
    return replace(of_buckets(content, buckets), deletions=content.deletions)


def deletes_reach_all_buckets(self, plan, named):
    """A delete also affects buckets that its sender looks for in another group."""


def the_name_stands_for_all_buckets(states, database, named):
    """The group of the name takes any row from a node that does not know that the database is spread."""
    if database is None or named:
        check_served(states, database, named)
    else:
        check_served(states, None, [slot_of(database)])


def _bug(owner, attribute, replacement, budget, also=None):
    return Bug(replacement.__name__, owner, attribute, replacement, budget, also)


_BEFORE_THE_FLUSH = _bug(store_jobs, "own_files", mixed_files_are_left_behind, 0)

BUGS = [
    _bug(GroupStore, "release_buckets", released_buckets_stay, 40),
    _bug(store_moves, "own_files", mixed_files_are_left_behind, 60, also=_BEFORE_THE_FLUSH),
    _bug(store_moves, "of_buckets", moved_deletions_reach_all_buckets, 40),
]

_IN_THE_LOG = _bug(held_slots, "check_served", the_name_stands_for_all_buckets, 0)

OLD_TABLE_BUGS = [
    _bug(HeldSlots, "deleted_buckets", deletes_reach_all_buckets, 10),
    _bug(moves, "check_served", the_name_stands_for_all_buckets, 10, also=_IN_THE_LOG),
]
"""To be found by a node that has missed a whole move."""

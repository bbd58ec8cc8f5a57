"""Mistakes that show only when a node is put back to an old copy of its disk."""

from dataclasses import replace

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft.cold_start import ColdStart
from iotdb_cluster.cluster.raft.state import GroupState
from tests.sim.bugs.group.bugs import Bug
from tests.sim.cluster.rollback_scene import fault_of_lost_moves, fault_of_rollback, fault_of_unknown_databases

BUGS = [
    Bug("stored_commit_index_is_ignored", GroupState, "kept_index", property(lambda state: state.commit_index), 3),
]


def forget_moved_buckets(state, progress, roster, index, original=MetaState._after_progress):
    return replace(original(state, progress, roster, index), moved_buckets=frozenset())


ROLLBACK_BUGS = [
    (Bug("cold_start_needs_only_a_majority", ColdStart, "allows_campaign", lambda self: True, 6), fault_of_rollback),
    (
        Bug("moved_buckets_are_adopted_empty", MetaState, "_after_progress", forget_moved_buckets, 3),
        fault_of_lost_moves,
    ),
    (
        Bug("unknown_databases_are_not_recorded", MetaState, "is_unknown", lambda self, held: False, 1),
        fault_of_unknown_databases,
    ),
]
"""Each with the scene that finds it."""

"""Mistakes that show only when a node is put back to an old copy of its disk."""

from iotdb_cluster.raft.state import GroupState
from tests.sim.bugs.group.bugs import Bug

BUGS = [
    Bug("stored_commit_index_is_ignored", GroupState, "kept_index", property(lambda state: state.commit_index), 3),
]

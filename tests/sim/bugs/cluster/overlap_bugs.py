"""Known mistakes that let a rename undo a DELETE, or spoil a backup. The stories of `tests/sim/overlaps` find each."""

from dataclasses import replace

from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.server.requests import owed_deletes
from iotdb_cluster.server.requests.continuous.update import WindowUpdate
from iotdb_cluster.server.requests.guarded_deletions import GuardedDeletion
from iotdb_cluster.server.requests.renames import RenameStep
from tests.sim.bugs.group.bugs import Bug

_write = RenameStep._write


async def _nothing(*_):
    return None


async def _write_under_any_revision(step):
    """The deletion of the old series keeps its check. Without it, the rename would fail before a point returns."""
    step._request = replace(step._request, revision=0)
    return await _write(step)


BUGS = [
    Bug("backup_ignores_a_rename", RunningCluster, "_check_no_rename", lambda *_: None, 60),
    Bug("delete_may_name_one_side_of_a_rename", GuardedDeletion, "_missing_sides", _nothing, 30),
    Bug("point_that_was_read_before_a_delete_is_copied", RenameStep, "_write", _write_under_any_revision, 100),
    Bug("rename_does_not_wait_for_a_query", owed_deletes, "_query_owes", lambda *_: False, 60),
    Bug("rename_does_not_wait_for_a_pipe", owed_deletes, "_pipe_owes", lambda *_: False, 60),
    Bug("delete_misses_the_old_path_at_the_centre", Pipes, "with_renames", lambda pipes, _: pipes, 60),
    Bug("copied_result_outlasts_a_delete", WindowUpdate, "_remove_copies", _nothing, 100),
]

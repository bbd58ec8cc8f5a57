"""Loses data files of a single node, and brings their points back as `restore --merge` does."""

import re

from iotdb_cluster.cluster.metagroup.derived.continuous_query_steps import IncompleteRangesChanged
from iotdb_cluster.cluster.metagroup.derived.incomplete_ranges import RangesChanged, SeriesTimes
from iotdb_cluster.server.services.backups import BackupService
from iotdb_cluster.storage.timeseries.jobs.check import current_manifest, set_aside
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.cluster.moving_scene import new_session


def lose_files(scene, database, times):
    """Set the files aside that have rows of some times. Returns the times of all their rows, or None without any."""
    (node,) = scene.nodes
    scene.sql("FLUSH")
    scene.run_ms(1_000)
    scene.watch.is_on = False
    node.crash(power_loss=False)
    lost = []
    paths = [path for path in node.disk.files() if re.match(rf"data/\d+/{re.escape(database)}/", path)]
    for directory in {path.partition(f"/{database}/")[0] for path in paths}:
        (content,) = [each for each in current_manifest(node.disk, directory).databases if each.path == database]
        for file in content.files:
            if file.min_time <= times.last and times.first <= file.max_time:
                node.disk.flip(f"{directory}/{file.directory_path}", 10, 1)
        lost += set_aside(node.disk, directory)
    node.start()
    scene.settle()
    return MarkedSpan(min(file.min_time for file in lost), max(file.max_time for file in lost)) if lost else None


def report_refill(scene, database, times):
    """The last step of a merge."""
    (node,) = scene.nodes
    change = RangesChanged(database, refilled=(SeriesTimes(f"{database}.**", times.first, times.last),))
    outcomes = []
    work = BackupService(node.node.parts()).log_step(1, IncompleteRangesChanged(change).encode(), None, new_session())
    node.run(work, lambda value, error: outcomes.append(error))
    scene.until(lambda: bool(outcomes))
    assert [None] == outcomes

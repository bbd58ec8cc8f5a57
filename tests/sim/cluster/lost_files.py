"""Loses data files of a single node, and brings their points back as `restore --merge` does."""

import re

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import RangesChanged, SeriesTimes
from iotdb_cluster.cluster.metagroup.continuous.steps import IncompleteRangesChanged
from iotdb_cluster.server.services.backups import BackupService
from iotdb_cluster.storage.timeseries.jobs.check import current_manifest, set_aside
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.query_scene import FINE, FINE_MS, QueryScene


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
    report_ranges(scene, RangesChanged(database, refilled=(SeriesTimes(f"{database}.**", times.first, times.last),)))


def report_ranges(scene, change):
    (node,) = scene.nodes
    outcomes = []
    work = BackupService(node.node.parts()).log_step(1, IncompleteRangesChanged(change).encode(), None, new_session())
    node.run(work, lambda value, error: outcomes.append(error))
    scene.until(lambda: bool(outcomes))
    assert [None] == outcomes


class LossScene(QueryScene):
    """Six windows have ten points each. The files with those from the middle of the third one on are lost."""

    def __init__(self, query=FINE):
        super().__init__()
        self.windows = [self.start + number * FINE_MS for number in range(7)]
        self.lost_times = range(self.windows[2] + 5_000, self.windows[6], 1_000)
        self.write("d", range(self.start, self.lost_times[0], 1_000))
        self.sql("FLUSH")
        self.write("d", self.lost_times)
        self.sql(query)
        self.come_to_rest()
        self.results_before = self.results()
        self.lost = lose_files(self, "root.raw", MarkedSpan(self.lost_times[0], self.lost_times[-1]))
        assert (self.lost_times[0], self.lost_times[-1], "") == self.lost

    def results(self):
        self.come_to_rest()
        return self.points("root.fine.d")

    def losses(self):
        return [(loss.cause, loss.first, loss.last + 1) for loss in self.queries.losses]

    def delete(self, first, end):
        self.sql(f"DELETE FROM root.raw.d.s WHERE time >= {first} AND time < {end}")

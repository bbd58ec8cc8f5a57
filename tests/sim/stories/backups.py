"""Runs the code of `backup`, `backup --verify`, `restore` and `restore --merge` against the cluster of a story."""

from contextlib import closing
from datetime import UTC, datetime
from unittest.mock import Mock, patch

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.backups import back_up, damage_in
from iotdb_cluster.apps.backup.merges import MergeOptions
from iotdb_cluster.apps.backup.restores import Restorer
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.cli import merge_command
from tests.sim.stories.cluster import Unhealthy


class Calls(ClusterCalls):
    """All calls go to one node. Calls to several leaders would need threads."""

    def __init__(self, cluster):
        self._cluster = cluster
        self.logins = cluster.session()._logins

    def pause(self, seconds):
        self._cluster.run_ms(int(1_000 * seconds))


class Backups:
    """All generations share one directory, so each one keeps files of the one before it."""

    def __init__(self, cluster, directory):
        self._cluster = cluster
        self._directory = directory
        self._newest = None

    def back_up(self):
        """Return the name of the new generation."""
        source = RunningCluster(Calls(self._cluster), {})
        now = datetime.fromtimestamp(self._cluster.now / 1_000, UTC)
        with closing(source), open_archive(self._directory, to_write=True) as archive:
            before = self._newest and archive.load(self._newest)
            self._newest = back_up(source, archive, before, now, Mock()).name
        return self._newest

    def verify(self):
        with open_archive(self._directory, to_write=False) as archive:
            if damage := list(damage_in(archive, Mock())):
                raise Unhealthy(f"the backup is damaged: {damage}")

    def restore(self, name, database, target):
        with open_archive(self._directory, to_write=False) as archive:
            restorer = Restorer(Calls(self._cluster), archive, archive.load(name), {database: target}, Mock(), "once")
            for path in restorer.check():
                restorer.restore(path, with_ttl=False)

    def merge(self, name, database, *, overwrites):
        options = MergeOptions(overwrites=overwrites)
        with open_archive(self._directory, to_write=False) as archive, patch.object(merge_command, "say"):
            calls = Calls(self._cluster)
            merge_command.MergeCommand(calls, archive, archive.load(name), {database: database}, options).run(Mock())

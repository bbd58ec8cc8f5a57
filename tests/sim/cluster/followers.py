"""A continuous query and a pipe with `--deletes` beside a piece of advice, for simulated clusters."""

from types import SimpleNamespace

from tests.project.followers import COUNTS, HOUR_MS, count_by_hour, hourly_counts
from tests.sim.cluster.two_sites import TwoSites

CATCH_UP_S = 20


class Followers:
    """A query counts the points of a database for each hour, and a pipe copies them to a second cluster."""

    def __init__(self, scene, source):
        scene.database = source
        self._scene = scene
        self._sites = TwoSites(scene)
        count_by_hour(SimpleNamespace(execute=scene.sql), source)
        self.check()

    def check(self, *, gone=None):
        """Both must have all points of the database, and those that are `gone` there."""
        self._sites.sleep(CATCH_UP_S)
        expected = self._scene.points_below(self._scene.database) | (gone or {})
        assert expected, "the database has no points"
        assert () == self._sites.once(deletes=True).pipe.losses
        assert expected == self._sites.centre.content()
        present_hour = self._scene.now - self._scene.now % HOUR_MS
        assert hourly_counts(key for key in expected if key[1] < present_hour) == self._scene.points_below(COUNTS)
        assert [] == [loss for loss in self._scene.rows("SHOW CQ LOSSES") if loss[1] == "counts"]

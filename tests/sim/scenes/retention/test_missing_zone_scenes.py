"""A leader that lacks the time zone of a continuous query reports that, and goes on."""

from unittest.mock import Mock
from zoneinfo import ZoneInfoNotFoundError

import pytest

from iotdb_cluster.cluster.controllers.continuous import zones as query_zones
from iotdb_cluster.types.dates import recorded_zones
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.query_scene import QueryScene

pytestmark = pytest.mark.slow

ZONE = "America/Vancouver"
SUMS = "CREATE CQ sums BEGIN SELECT sum(s) INTO root.sums.d(s) FROM root.raw.d GROUP BY(1m) END"


def test_the_query_fails_until_the_leader_has_its_zone(monkeypatch):
    scene = QueryScene()
    scene.write("d", [scene.start])
    session = new_session()
    session.time_zone = ZONE
    assert not isinstance(scene.attempt(SUMS, scene.nodes[0], session), Exception)
    scene.come_to_rest()

    for module in (recorded_zones, query_zones):
        monkeypatch.setattr(module, "rules_version", lambda: "2999a")
    with monkeypatch.context() as patch:
        patch.setattr(recorded_zones, "named_zone", Mock(side_effect=ZoneInfoNotFoundError(ZONE)))
        scene.write("d", [scene.start + 1])
        scene.come_to_rest()
    assert f"cannot read the time zone {ZONE}" in scene.queries.named("sums").error
    assert ["query_failing"] == scene.problems()

    scene.come_to_rest()
    assert "2999a" == scene.queries.named("sums").rules.version
    assert {scene.start: 2} == scene.points("root.sums.d")
    assert [] == scene.problems()

"""A device with a short TTL does not keep the rest of its database from being ordered."""

import pytest

from iotdb_cluster.server.node import ordering_keeper
from tests.sim.scenes.storage.test_ordering_scenes import HISTORY, LIMITS, hours_of_tiles, step_of
from tests.sim.stories.changes import SetTtl
from tests.sim.stories.ordering import Order
from tests.sim.stories.questions import Points
from tests.sim.stories.run import check
from tests.sim.stories.setup import Setup

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("expired_hours", "expected"), [(1, set()), (7, {6, 1})])
def test_a_ttl_limits_only_the_spans_that_still_have_its_points(expired_hours, expected, monkeypatch):
    monkeypatch.setattr(ordering_keeper, "TTL_SHARE", 1 / 1_000)

    @step_of
    def look(cluster):
        assert [expected] == hours_of_tiles(cluster)

    check(Setup(limits=LIMITS), *HISTORY, SetTtl("root.a.d", expired_hours), Order(), look, Points("root.a"))

"""Series that are created in steps are the same on all replicas, whatever happens between two steps."""

import pytest

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.planning import creation_steps
from iotdb_cluster.cluster.replication.waiting import NotLeader
from tests.sim.cluster.query_scene import QueryScene
from tests.sim.cluster.two_sites import TwoSites

pytestmark = pytest.mark.slow

NAMES = [f"s{number}" for number in range(30)]


@pytest.fixture
def steps(monkeypatch):
    """Make the steps tiny, and record them. The third one finds that its member does not lead."""
    seen, execute = [], DataGroupMember.execute

    async def recorded(member, plans, deadline, *, is_step=False):
        if is_step:
            seen.append(plans)
            if len(seen) == 3:
                raise NotLeader("the leader has changed", None)
        return await execute(member, plans, deadline, is_step=is_step)

    monkeypatch.setattr(creation_steps, "STEP_WORK", 1_000)
    monkeypatch.setattr(DataGroupMember, "execute", recorded)
    return seen


def test_an_interrupted_creation_goes_on_and_survives_a_power_cut(steps):
    scene = QueryScene(3)
    scene.sql(f"INSERT INTO root.wide.d(time, {', '.join(NAMES)}) VALUES (1{', 7' * len(NAMES)})")
    assert len(steps) > 5
    for node in scene.nodes:
        node.crash(power_loss=True)
        node.start()
    scene.settle()
    assert [(1, *[7] * len(NAMES))] == [tuple(row) for row in scene.rows("SELECT * FROM root.wide.d")]
    assert 1 == len({node.node.report().series.size_bytes for node in scene.nodes})


def test_a_pipe_creates_its_series_in_steps(steps):
    sites = TwoSites()
    for name in NAMES[:10]:
        sites.edge.put(f"press.{name}", [sites.edge.start])
    steps.clear()
    sites.once()
    assert len(steps) > 3
    assert sites.edge.content() == sites.centre.content()

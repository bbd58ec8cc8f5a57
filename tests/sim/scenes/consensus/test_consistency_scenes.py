"""What each level reads at a node that has missed a write (docs/guarantees.md, "Read consistency")."""

import pytest

from iotdb_cluster.errors import NoLeader, NotReady, OutcomeUnknown, RequestError
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.query_scene import QueryScene

pytestmark = pytest.mark.slow

OLD, MISSED = 1, 2
"""The times of the two points."""


class CutOffScene(QueryScene):
    """The node `late` was cut off between two writes."""

    def __init__(self, **settings):
        super().__init__(3, query_timeout_ms=2_000, **settings)
        self.write("d", [OLD])
        self.settle()
        leaders = self.leader(), self.leader(self.owner("root.raw"))
        self.late = next(node for node in self.nodes if node not in leaders)
        self.cut_off(self.late)
        self.write("d", [MISSED])

    def times_read(self, session=None):
        """The times that `late` reads, or None if it waits for a leader in vain."""
        found = self.attempt("SELECT s FROM root.raw.d", self.late, session)
        return None if isinstance(found, NoLeader | NotReady | OutcomeUnknown) else found.times.tolist()


@pytest.mark.parametrize(("settings", "by_default"), [({}, None), ({"read_consistency": "weak"}, [OLD])])
def test_the_setting_chooses_the_level_and_a_statement_changes_it_for_one_session(settings, by_default):
    scene = CutOffScene(**settings)
    session = new_session()
    for level, expected in (("WEAK", [OLD]), ("MID", [OLD]), ("STRONG", None)):
        assert None is scene.attempt(f"SET CONSISTENCY LEVEL {level}", scene.late, session)
        assert expected == scene.times_read(session), level
        assert by_default == scene.times_read()

    scene.network.heal()
    scene.settle()
    assert [OLD, MISSED] == scene.times_read(session)


def test_after_a_start_a_weak_read_needs_a_leader():
    """Until then, the node has not applied its log, and would lack points that it had before."""
    scene = CutOffScene(read_consistency="weak")
    scene.crash(scene.late)
    scene.late.start()
    scene.run_ms(1_000)
    assert None is scene.times_read()

    replica = scene.member(scene.late, scene.owner("root.raw"))
    replica.suspend()
    scene.network.heal()
    scene.run_ms(5_000)
    assert None is scene.times_read(), "the leader of the meta group is not enough"

    replica.resume()
    scene.settle()
    assert [OLD, MISSED] == scene.times_read()


@pytest.mark.parametrize(
    ("statement", "device", "count"),
    [
        ("DELETE TIMESERIES root.raw.d.**", "d.motor", 0),
        ("DELETE FROM root.raw.**.s", "d.motor", 0),
        ("DELETE FROM root.raw.**.motor.s", "d.motor", 0),
        ("SELECT s INTO root.raw.copy(s) FROM root.raw.d", "copy", 11),
        ("EXPLAIN CHANGES SELECT s INTO root.raw.copy(s) FROM root.raw.d", None, 11),
    ],
)
def test_a_change_never_relies_on_a_replica_that_lags(statement, device, count):
    """The replica hears its leader, and could pass a plan on. But it applies nothing, because its disk is full."""
    scene = QueryScene(3, read_consistency="weak", disk_reserve_mb=16, query_timeout_ms=2_000)
    scene.write("d", [OLD])
    scene.settle()
    group = scene.owner("root.raw")
    late = next(node for node in scene.nodes if node not in (scene.leader(group), scene.leader()))
    late.disk.capacity_bytes = late.disk.used_bytes + 2_000_000
    scene.member(late, group).room.measure()
    for time in range(MISSED, 20):
        scene.write("d" if time < 12 else "d.motor", [time])
        scene.run_ms(500)
    assert [] == scene.attempt("SELECT s FROM root.raw.d.motor", late).times.tolist()

    outcome = scene.attempt(statement, late)
    assert not isinstance(outcome, RequestError), "the leader answers its reads"
    if device is None:
        assert [count] == outcome.columns[1].values.tolist()
    else:
        assert count == len(scene.attempt(f"SELECT s FROM root.raw.{device}", scene.leader(group)))

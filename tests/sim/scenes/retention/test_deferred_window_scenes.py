"""Empty windows get results only once they have certainly ended (docs/internals/retention.md, "Deferred windows")."""

import pytest

from iotdb_cluster.cluster.metagroup.continuous.query import NOTHING_DEFERRED
from tests.sim.cluster.clock_scene import DAY_MS, HOUR_MS, YEAR_MS, ClockScene

pytestmark = pytest.mark.slow

FILLED = "CREATE CQ filled BEGIN SELECT sum(s) INTO root.filled.d(s) FROM root.live.d GROUP BY(1h) FILL(0) END"
HELD = "CREATE CQ held BEGIN SELECT time_weighted_avg(s) INTO root.held.d(s) FROM root.live.d GROUP BY(1h) END"


class EmptyHoursScene(ClockScene):
    """Two queries that give results to hours without points. Hours count from the present one, and -1 has a point."""

    def __init__(self, nodes=1, **options):
        super().__init__(nodes, has_ttl=False, **options)
        self._first_hour = self.now - self.now % HOUR_MS
        self.put(-1, 5)
        self.sql(FILLED)
        self.sql(HELD)
        self.come_to_rest()

    def put(self, hour, value):
        self.sql(f"INSERT INTO root.live.d(time, s) VALUES ({self._first_hour + hour * HOUR_MS}, {value})")

    def results(self, name):
        self.come_to_rest()
        points = self.points(f"root.{name}.d")
        return {(time - self._first_hour) // HOUR_MS: value for time, value in points.items()}

    def computed_until(self):
        return [row[4] for row in self.rows("SHOW CQS")]


@pytest.mark.parametrize(
    ("nodes", "error_ms"), [(1, YEAR_MS), pytest.param(3, YEAR_MS, marks=pytest.mark.long), (1, 3 * DAY_MS)]
)
def test_a_clock_that_is_ahead_invents_no_results_and_they_come_when_their_time_has_come(nodes, error_ms):
    scene = EmptyHoursScene(nodes)
    computed_until = scene.computed_until()
    scene.set_error(error_ms)
    assert ({-1: 5}, {-1: 5}) == (scene.results("filled"), scene.results("held"))
    assert (computed_until, []) == (scene.computed_until(), scene.problems())
    scene.set_error(0, at_boot=True)
    scene.run_hours(2)
    assert ({-1: 5, 0: 0, 1: 0}, {-1: 5, 0: 5, 1: 5}) == (scene.results("filled"), scene.results("held"))


@pytest.mark.long
def test_after_a_long_shutdown_hours_with_points_get_their_results_at_once_and_the_others_after_accept_clock():
    scene = EmptyHoursScene()
    scene.sql("SET TTL TO root.live 2d")
    scene.switch_off(240)
    scene.put(238, 7)
    assert ({-1: 5, 238: 7}, {-1: 5, 238: 7}) == (scene.results("filled"), scene.results("held"))
    scene.sql("ACCEPT CLOCK AT now()")
    assert dict.fromkeys(range(240), 0) | {-1: 5, 238: 7} == scene.results("filled")
    # The first point has expired by the accepted clock, but has waited for the hours in which it holds.
    assert dict.fromkeys(range(-1, 23), 5) | {238: 7, 239: 7} == scene.results("held")
    assert ([7], []) == (list(scene.points("root.live.d").values()), scene.problems())
    assert {NOTHING_DEFERRED} == {query.deferred_from for query in scene.queries.queries}


def test_after_a_night_a_new_point_confirms_the_empty_hours_before_it():
    scene = EmptyHoursScene()
    scene.switch_off(16)
    scene.put(16, 7)
    scene.run_hours(1)
    assert dict.fromkeys(range(-1, 16), 5) | {16: 7} == scene.results("held")


def test_a_clock_that_goes_back_deletes_no_result():
    scene = EmptyHoursScene()
    scene.run_hours(3)
    before = (scene.results("filled"), scene.results("held"))
    scene.set_error(-YEAR_MS)
    scene.sql("ACCEPT CLOCK AT now()")
    scene.set_error(0)
    scene.put(-1, 5)
    assert before == (scene.results("filled"), scene.results("held"))


def test_a_stored_result_is_corrected_although_its_hour_is_not_trusted():
    scene = EmptyHoursScene()
    scene.switch_off(240)
    scene.put(238, 7)
    assert 7 == scene.results("filled")[238]
    scene.sql("DELETE FROM root.live.d.s WHERE time > now() - 1d")
    assert {-1: 5, 238: 0} == scene.results("filled")

"""Continuous queries with time-weighted aggregates: a point counts in other windows than its own."""

import pytest

from iotdb_cluster.cluster.metagroup.losses import LossCause
from tests.random_sql.weighted_oracle import WeightedCall
from tests.sim.cluster.query_scene import COARSE_MS, FINE_MS, QueryScene

pytestmark = pytest.mark.slow

MEAN = WeightedCall("time_weighted_avg", "s", max_gap=COARSE_MS)
LINES = WeightedCall("time_weighted_avg", "s", max_gap=COARSE_MS, is_linear=True)


def statement(call, clauses=""):
    return f"CREATE CQ held BEGIN SELECT {call} INTO root.held.::(::) FROM root.raw.** GROUP BY(10s) {clauses} END"


def begun(call, clauses="", **settings):
    scene = QueryScene(**settings)
    scene.sql("CREATE DATABASE root.raw")
    scene.sql(statement(call, clauses))
    return scene


def run_into_a_window(scene, windows=1):
    """Stop at a moment at which all windows that have ended are computed."""
    scene.run_ms((windows + 1) * FINE_MS - scene.now % FINE_MS - 2_000)


def assert_right(scene, call):
    run_into_a_window(scene)
    for device in scene.written:
        assert pytest.approx(scene.weighted(device, FINE_MS, call)) == scene.points(f"root.held.{device}")
    assert [] == scene.problems()


def delete(scene, device, time):
    scene.sql(f"DELETE FROM root.raw.{device}.s WHERE time = {time}")
    del scene.written[device][time]


@pytest.mark.parametrize("call", [MEAN, LINES], ids=["held", "lines"])
def test_late_points_overwrites_and_deletes_correct_the_windows_that_they_reach(call):
    scene = begun(call)
    first, second = scene.start + 3_000, scene.start + 48_000
    scene.write("d", [first], 2)
    assert_right(scene, call)
    assert 7 == len(scene.points("root.held.d"))
    for value in (8, 20):
        scene.write("d", [second], value)
        assert_right(scene, call)
    for time in (second, first):
        delete(scene, "d", time)
        assert_right(scene, call)
    assert {} == scene.points("root.held.d")


def test_a_silent_sensor_gets_results_as_long_as_its_value_holds_also_after_a_shutdown():
    scene = begun(MEAN)
    scene.write("d", [scene.now], 5)
    assert_right(scene, MEAN)
    scene.crash(scene.nodes[0])
    scene.run_ms(2 * COARSE_MS)
    scene.nodes[0].start()
    scene.settle()
    assert_right(scene, MEAN)
    assert [5] * 7 == list(scene.points("root.held.d").values())


def test_having_removes_the_result_of_a_window_without_points():
    scene = begun(MEAN, f"HAVING {MEAN} > 3")
    scene.write("d", [scene.start], 5)
    run_into_a_window(scene)
    assert 6 == len(scene.points("root.held.d"))
    scene.write("d", [scene.start + 2 * FINE_MS], 1)
    run_into_a_window(scene)
    assert {scene.start: 5, scene.start + FINE_MS: 5} == scene.points("root.held.d")


@pytest.mark.parametrize("call", [MEAN, LINES], ids=["held", "lines"])
def test_expiry_waits_for_the_point_that_an_open_window_needs(call):
    scene = begun(call)
    scene.sql("SET TTL TO root.raw 8s")
    for value in (2, 9):
        scene.write("d", [scene.now], value)
        run_into_a_window(scene, 3)
    assert_right(scene, call)
    scene.run_ms(2 * COARSE_MS)
    assert_right(scene, call)
    assert {} == scene.points("root.raw.d")


def test_a_result_stays_when_its_earlier_point_expires_and_a_later_change_is_a_loss():
    scene = begun(MEAN)
    scene.write("d", [scene.start], 2)
    scene.write("d", [scene.start + 35_000], 8)
    run_into_a_window(scene)
    scene.expire_before("root.raw", scene.start - COARSE_MS)
    scene.expire_before("root.raw", scene.start + 1_000)
    scene.sql("UNSET TTL TO root.raw")
    scene.write("d", [scene.start + 55_000], 4)
    scene.write("other", [scene.start + 25_000 + COARSE_MS], 4)
    assert_right(scene, MEAN)

    scene.write("d", [scene.start + 35_000], 6)
    run_into_a_window(scene)
    results = scene.points("root.held.d")
    assert (5, 6) == (results[scene.start + 30_000], results[scene.start + 40_000])
    (loss,) = scene.queries.losses
    assert (LossCause.PARTLY_EXPIRED, scene.start + 30_000, scene.start + 39_999) == (loss.cause, loss.first, loss.last)


@pytest.mark.long
def test_a_leader_whose_clock_is_behind_does_not_cut_a_value_short():
    call = WeightedCall("time_weighted_sum", "s", max_gap=COARSE_MS)
    scene = begun(call, nodes=3)
    scene.write("d", [scene.now], 3)
    clock = scene.leader().clock
    clock.wall_offset_ms -= 7_000
    scene.run_ms(3 * FINE_MS)
    clock.wall_offset_ms += 7_000
    assert_right(scene, call)


@pytest.mark.long
def test_such_a_query_outlives_a_restart():
    scene = QueryScene(3)
    scene.write("d", [scene.start], 4)
    assert [(0, 4)] == scene.rows(f"SELECT {LINES} FROM root.raw.d")
    scene.sql(statement(LINES))
    scene.restart_all()
    scene.settle()
    scene.write("d", [scene.start + 30_000], 10)
    assert_right(scene, LINES)

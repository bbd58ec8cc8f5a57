"""No irreversible step trusts one reading of the clock (docs/internals/retention.md, "Guarded time")."""

from random import Random
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.cluster.controllers.retention.time_keeper import TimeKeeper
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from tests.sim.cluster.clock_scene import DAY_MS, DAYS, HOUR_MS, YEAR_MS, ClockScene
from tests.sim.cluster.two_sites import TwoSites

pytestmark = pytest.mark.slow

HOURLY = "CREATE CQ hourly BEGIN SELECT sum(s) INTO root.hourly.d(s) FROM root.raw.d GROUP BY(1h) END"
FILLED = "CREATE CQ filled BEGIN SELECT sum(s) INTO root.filled.d(s) FROM root.raw.d GROUP BY(1h) FILL(0) END"


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("at_boot", [False, True])
def test_a_clock_that_is_corrected_costs_no_point_and_refuses_no_write(nodes, at_boot):
    scene = ClockScene(nodes)
    scene.set_error(10 * YEAR_MS, at_boot=at_boot)
    scene.run_hours(11)
    assert (DAYS, ["clock_jumped"]) == (scene.count, scene.warnings())
    scene.write("d", [scene.true_ms, scene.now])
    scene.set_error(0)
    assert (DAYS + 2, []) == (scene.count, scene.warnings())


def test_points_still_expire_during_a_jump_and_faster_after_a_day_summed_over_restarts():
    scene = ClockScene()
    scene.set_error(10 * YEAR_MS)
    counts = []
    for _ in range(5):
        scene.run_hours(8)
        scene.switch_off(0)
        counts.append(scene.count)
    assert [30, 29, 29, 25, 22] == counts


def test_the_first_ttl_may_be_set_while_the_clock_is_wrong():
    scene = ClockScene(has_ttl=False)
    scene.set_error(10 * YEAR_MS, at_boot=True)
    scene.sql("SET TTL TO root.raw 10d")
    assert 10 == scene.count


@pytest.mark.long
def test_a_station_that_is_off_at_night_and_on_weekends_expires_points_without_a_warning():
    scene = ClockScene()
    for day in range(14):
        scene.run_hours(8)
        scene.switch_off(64 if day % 5 == 4 else 16)
        assert [] == scene.warnings()
    # 18 days have passed. Expiry has not caught up with the last four nights.
    assert DAYS - 15 == scene.count


def test_a_machine_that_sleeps_over_a_weekend_is_treated_like_one_that_was_off():
    scene = ClockScene()
    scene.set_error(64 * HOUR_MS)
    assert (DAYS, []) == (scene.count, scene.warnings())
    scene.sql("DELETE FROM root.raw.d.s WHERE time > now() - 10m AND time <= now()")


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize(
    ("rule", "warnings"),
    [("root.other 1d", []), ("root.raw INF", []), ("root.raw 50d", []), ("root.raw.d 40d", ["clock_jumped"])],
)
def test_a_long_shutdown_causes_a_warning_only_if_points_are_at_stake(rule, warnings, is_flushed):
    scene = ClockScene(has_ttl=False)
    scene.sql("CREATE DATABASE root.other")
    scene.sql(f"SET TTL TO {rule}")
    if is_flushed:
        scene.sql("FLUSH")
    scene.set_error(16 * DAY_MS)
    assert warnings == scene.warnings()


def test_a_board_that_boots_in_1970_expires_points_as_soon_as_its_clock_is_set():
    scene = ClockScene()
    scene.set_error(-scene.now, at_boot=True)
    assert ["clock_behind"] == scene.warnings()
    scene.write("other", [scene.now, scene.true_ms])
    scene.set_error(0)
    scene.run_hours(13)
    assert (DAYS - 1, []) == (scene.count, scene.warnings())


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
def test_a_clock_that_is_wrong_at_the_first_start_after_an_upgrade_costs_no_point(nodes):
    # Up to format 6, points expired without a recorded time base.
    with patch.object(TimeKeeper, "run", AsyncMock()), patch.object(TimeKeeper, "is_ready", True):
        scene = ClockScene(nodes)
    assert scene.leader().node.cluster.state.time_base is None
    scene.set_error(10 * YEAR_MS, at_boot=True)
    scene.check_expiry()
    assert (DAYS, ["clock_jumped"]) == (scene.count, scene.warnings())


@pytest.mark.long
def test_accepting_a_jump_first_says_what_it_would_delete():
    scene = ClockScene(3)
    scene.switch_off(10 * 24)
    preview = scene.refusal_of("ACCEPT CLOCK")
    assert "deletes the points of root.raw before 2020-08-24T" in preview
    assert "nothing has changed" in scene.refusal_of(f"ACCEPT CLOCK AT {scene.now - HOUR_MS}")
    assert (DAYS, ["clock_jumped"]) == (scene.count, scene.warnings())
    scene.sql(preview.rpartition("run ")[2])
    assert (DAYS - 10, []) == (scene.count, scene.warnings())


def test_accepting_a_jump_succeeds_although_the_leader_has_just_recorded_the_time():
    scene = ClockScene()
    scene.switch_off(10 * 24)
    payload_after = TimeBase.payload_after
    outdated_bases = [None]

    def first_after_an_outdated_base(base, stored):
        is_first_acceptance = outdated_bases and not base.ahead_ms
        return payload_after(base, outdated_bases.pop() if is_first_acceptance else stored)

    with patch.object(TimeBase, "payload_after", first_after_an_outdated_base):
        outcome = scene.attempt("ACCEPT CLOCK AT now()", scene.nodes[0])
    assert not isinstance(outcome, Exception), outcome
    assert [] == outdated_bases
    assert DAYS - 10 == scene.count


def test_a_wrong_time_that_was_accepted_refuses_no_write_and_can_be_taken_back():
    scene = ClockScene(has_ttl=False)
    scene.set_error(10 * YEAR_MS)
    scene.sql("ACCEPT CLOCK AT now()")
    scene.set_error(0)
    scene.sql("SET TTL TO root.raw 30d")
    scene.write("d", [scene.now])
    assert ["clock_behind"] == scene.warnings()
    scene.sql("ACCEPT CLOCK AT now()")
    scene.set_error(YEAR_MS)
    assert DAYS + 1 == scene.count


@pytest.mark.parametrize(("years", "condition"), [(10, "time < now() - 1y"), (-50, "time > now()")])
def test_a_delete_with_now_is_refused_while_the_clock_is_in_doubt(years, condition):
    scene = ClockScene(has_ttl=False)
    scene.set_error(years * YEAR_MS)
    assert "now() may be wrong" in scene.refusal_of(f"DELETE FROM root.raw.d.s WHERE {condition}")
    scene.sql(f"DELETE FROM root.raw.d.s WHERE time > {scene.true_ms - DAY_MS}")
    scene.set_error(0)
    scene.sql(f"DELETE FROM root.raw.d.s WHERE {condition}")
    assert DAYS - 1 == scene.count


@pytest.mark.parametrize(("years", "condition"), [(10, "time < now() - 1y"), (-50, "time > now()")])
def test_a_delete_by_value_with_now_behind_or_is_refused_while_the_clock_is_in_doubt(years, condition):
    scene = ClockScene(has_ttl=False)
    scene.set_error(years * YEAR_MS)
    statement = f"DELETE FROM root.raw.d.s WHERE s = -9999 OR {condition}"
    assert "now() may be wrong" in scene.refusal_of(statement)
    scene.set_error(0)
    scene.sql(statement)
    assert DAYS == scene.count


def test_after_a_jump_of_days_a_nightly_delete_cannot_take_all_points():
    """Such a jump may be a weekend asleep. So a DELETE that keeps the newest points goes on."""
    scene = ClockScene(has_ttl=False)
    scene.set_error(3 * DAY_MS)
    assert "now() may be wrong" in scene.refusal_of("DELETE FROM root.raw.d.s WHERE time < now() - 2d")
    assert DAYS == scene.count
    scene.sql("DELETE FROM root.raw.d.s WHERE time < now() - 10d")
    assert 0 < scene.count < DAYS


@pytest.mark.parametrize(("years", "condition"), [(10, "time > now() - 10m"), (-50, "time < now() - 600s")])
def test_a_delete_with_now_is_accepted_if_the_wrong_clock_can_only_make_it_delete_less(years, condition):
    scene = ClockScene(has_ttl=False)
    scene.set_error(years * YEAR_MS)
    scene.sql(f"DELETE FROM root.raw.d.s WHERE {condition}")
    assert DAYS == scene.count


@pytest.mark.parametrize("side", ["edge", "centre"])
@pytest.mark.parametrize("years", [10, -50])
def test_a_pipe_sends_every_point_while_the_clock_of_one_side_is_wrong(side, years):
    sites = TwoSites()
    sites.edge.put("press.bar", [sites.edge.start])
    sites.once(deletes=True)
    for site in (sites.edge, sites.centre):
        site.sql(f"SET TTL TO {site.database} 30d")
    for count, step_ms in enumerate([years * YEAR_MS, -years * YEAR_MS], 2):
        getattr(sites, side).nodes[0].set_time_of_day(step_ms)
        sites.sleep(10)
        sites.edge.put("press.bar", [sites.edge.start - count * DAY_MS])
        sites.once(deletes=True)
        assert count == len(sites.centre.content())
        assert (sites.edge.content(), []) == (sites.centre.content(), sites.edge.losses())


def test_a_continuous_query_does_not_claim_the_future_after_a_correction():
    scene = ClockScene()
    scene.sql(HOURLY)
    scene.come_to_rest()
    before = scene.rows("SHOW CQS")
    scene.set_error(10 * YEAR_MS)
    assert before != scene.rows("SHOW CQS")
    scene.set_error(0)
    assert before == scene.rows("SHOW CQS")


def play_wrong_clocks(seed):
    """Clocks go wrong for hours, and machines lose their power, while a continuous query reads the points."""
    random = Random(seed)
    scene = ClockScene(random.choice([1, 3]), seed=f"clocks/{seed}")
    scene.sql(HOURLY)
    scene.sql(FILLED)
    scene.sql("SET TTL TO root.hourly.** 1y")
    first_hour = scene.now - scene.now % HOUR_MS
    for _ in range(4):
        for _ in range(random.randint(1, 2)):
            error_ms = random.choice([10 * YEAR_MS, 40 * DAY_MS, 2 * DAY_MS, -DAY_MS, -scene.true_ms])
            scene.set_error(error_ms, at_boot=random.random() < 0.5)
            scene.write("d", [scene.true_ms])
            if random.random() < 0.5:
                node = random.choice(scene.nodes)
                scene.crash(node)
                node.start()
                scene.sql(f"SET TTL TO root.raw {DAYS}d")
            scene.run_hours(random.randint(1, 11))
        scene.set_error(0)
        living = {time for time in scene.written["d"] if time >= scene.now - DAYS * DAY_MS}
        assert living <= scene.points("root.raw.d").keys(), "points have expired early"
        assert all(time < scene.now for time in scene.points("root.filled.d")), "a result lies in the future"
        scene.switch_off(random.choice([0, 16]))
    scene.run_hours(48)
    scene.come_to_rest()
    assert scene.now - DAYS * DAY_MS <= min(scene.points("root.raw.d")) + 60_000
    assert scene.sums("d", HOUR_MS) == scene.points("root.hourly.d")
    filled = scene.points("root.filled.d")
    assert set(range(first_hour, scene.now - HOUR_MS, HOUR_MS)) <= filled.keys()
    assert scene.sums("d", HOUR_MS) == {time: total for time, total in filled.items() if total}
    assert ([], []) == (scene.problems(), scene.warnings())


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in (0, *range(2, 30)))])
def test_random_wrong_clocks_cost_no_point_and_no_result(seed):
    play_wrong_clocks(seed)


@pytest.mark.long
def test_the_random_faults_find_a_cluster_that_trusts_each_reading():
    trusting = patch.object(TimeBase, "after", lambda base, running_ms, clock_ms: TimeBase.trusting(clock_ms))
    with trusting, pytest.raises(AssertionError, match=r"expired early|keeps points"):
        play_wrong_clocks(1)

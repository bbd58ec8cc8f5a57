"""Continuous queries with `increase`: rare readings, bad readings, and readings that expire."""

from unittest.mock import PropertyMock, patch

import pytest

from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.server.requests.continuous.reach import reach_of
from iotdb_cluster.server.requests.statements import continuous_queries
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.random_sql.weighted_oracle import DAY
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.query_scene import QueryScene

pytestmark = pytest.mark.slow

SKIPPING = "increase(CASE WHEN s > 0 THEN s END)"
LOST = ["query_results_lost"]


def statement(call="increase(s)"):
    return f"CREATE CQ used BEGIN SELECT {call} INTO root.used.::(s) FROM root.raw.* GROUP BY(1d) ALIGN BY DEVICE END"


class MeterScene(QueryScene):
    """Days count from today, so those of the past are negative."""

    def day(self, number):
        return self.start - self.start % DAY + number * DAY

    def read(self, readings, device="d", at_ms=0):
        for day, value in readings.items():
            self.write(device, [self.day(day) + at_ms], value)

    def rises(self, device="d"):
        self.come_to_rest()
        return {(time - self.day(0)) // DAY: rise for time, rise in self.points(f"root.used.{device}").items() if rise}

    def reasons(self):
        return [row[-1] for row in self.rows("SHOW CQ LOSSES")]


def test_monthly_readings_count_and_a_late_one_divides_their_rise():
    scene = MeterScene()
    scene.read({-70: 100, -39: 400, -5: 900})
    scene.sql(statement())
    scene.restart_all()
    scene.settle()
    assert {-39: 300, -5: 500} == scene.rises()
    scene.read({-30: 450})
    assert {-39: 300, -30: 50, -5: 450} == scene.rises()
    assert [] == scene.reasons()


def test_a_rise_beyond_the_bound_is_a_loss():
    scene = MeterScene()
    scene.read({-90: 100, -5: 900, -4: 910})
    scene.sql(statement())
    assert {-4: 10} == scene.rises()
    assert ["a rise of root.raw.d.s is left out, because the gap before it is too long"] == scene.reasons()
    assert LOST == scene.problems()


@pytest.mark.parametrize(("bad", "counted_at_first"), [(0, 0), (1_000, 1_000), (90_000, 84_780)])
def test_a_bad_reading_is_left_out_and_listed_when_the_next_one_reveals_it(bad, counted_at_first):
    scene = MeterScene()
    scene.read({-6: 5_200, -5: 5_220, -4: bad})
    scene.sql(statement())
    assert (counted_at_first, []) == (scene.rises().get(-4, 0), scene.problems())
    scene.read({-3: 5_240, -2: 5_249})
    assert ({-5: 20, -2: 9}, LOST) == (scene.rises(), scene.problems())
    assert any("look like bad readings. DELETE these readings" in reason for reason in scene.reasons())
    scene.sql(f"DELETE FROM root.raw.d.s WHERE time = {scene.day(-4)}")
    assert {-5: 20, -3: 20, -2: 9} == scene.rises()


@pytest.mark.parametrize(("following", "counted", "problems"), [(70, 12, []), (13, 0, LOST)])
def test_the_next_reading_decides_whether_a_fall_that_ends_high_was_a_restart(following, counted, problems):
    scene = MeterScene()
    scene.read({-6: 25, -5: 30, -4: 12})
    scene.sql(statement())
    assert ({-5: 5}, []) == (scene.rises(), scene.problems())
    scene.read({-3: following})
    rises = scene.rises()
    assert (counted, following - 12, problems) == (rises.get(-4, 0), rises[-3], scene.problems())


def test_a_cluster_of_the_previous_format_lists_a_bad_reading_with_a_cause_that_it_knows():
    with patch.object(SimNode, "newest_format", PropertyMock(return_value=MINIMUM_FORMAT)):
        scene = MeterScene()
        scene.read({-4: 5_200, -3: 0, -2: 5_202})
        scene.sql(statement())
        assert {} == scene.rises()
    assert {LossCause.LEFT_OUT} == {loss.cause for loss in scene.queries.losses}


def test_a_daily_counter_raises_no_alarm():
    scene = MeterScene()
    for hour, rain in enumerate([(0, 0), (42, 3), (45, 3)]):
        scene.read(dict(zip((-3, -2), rain, strict=True)), at_ms=hour * DAY // 24)
    scene.sql(statement())
    assert ({-3: 45, -2: 3}, []) == (scene.rises(), scene.problems())


def test_daily_restarts_and_leaps_are_listed_without_an_alarm_until_the_query_is_dropped():
    scene = MeterScene()
    scene.read(dict.fromkeys(range(-4, -1), 0))
    scene.read({-4: 7, -3: 8, -2: -9_999}, at_ms=DAY // 2)
    scene.sql(statement("increase(s, 'restarts'='true')"))
    assert {-4: 7, -3: 8} == scene.rises()
    assert [True, True, False] == ["restart" in reason for reason in scene.reasons()]
    assert ([], 0) == (scene.problems(), scene.rows("SHOW CQS")[0][-1])
    scene.sql("DROP CQ used")
    assert [] == scene.reasons()


@pytest.mark.long
@pytest.mark.parametrize(
    ("call", "rise", "is_listed"),
    [("increase(s, 'restarts'='true')", 0, True), ("-increase(-s, 'restarts'='true')", -1_170, False)],
)
def test_a_negative_total_that_restarts_is_listed_with_its_remedy(call, rise, is_listed):
    scene = MeterScene(1)
    scene.read({-3: -20, -2: -20})
    scene.read({-3: -1_170, -2: -1_170}, at_ms=DAY // 2)
    scene.sql(statement(call))
    assert rise == scene.rises().get(-2, 0)
    assert is_listed == any("use -increase(-s, 'restarts'='true')" in reason for reason in scene.reasons())
    assert [] == scene.problems()


def test_a_short_ttl_waits_for_the_history_and_then_neither_waits_nor_warns():
    scene = MeterScene()
    scene.read({-64: 100, -33: 400, -3: 900})
    scene.sql(statement())
    scene.sql("SET TTL TO root.raw 7d")
    assert {-33: 300, -3: 500} == scene.rises()
    assert [900] == list(scene.points("root.raw.d").values())
    scene.read({-2: 5}, "new")
    scene.come_to_rest()
    scene.read({-2: 8}, "new", at_ms=1)
    assert {-2: 3} == scene.rises("new")
    assert [] == scene.problems()


@pytest.mark.parametrize("call", ["increase(s)", SKIPPING])
def test_a_rise_stays_when_its_earlier_reading_has_expired(call):
    scene = MeterScene()
    scene.read({-20: 100, -4: 400, -2: 410} | ({-6: 0} if call == SKIPPING else {}))
    scene.sql(statement(call))
    scene.sql("SET TTL TO root.raw 9d")
    assert {-4: 300, -2: 10} == scene.rises()
    scene.sql("DROP CQ used")
    scene.sql(statement(call))
    assert {-4: 300, -2: 10} == scene.rises()
    assert [] == scene.reasons()


def test_a_reading_that_comes_after_the_earlier_one_has_expired_is_a_loss():
    scene = MeterScene()
    scene.read({-20: 100})
    scene.sql(statement())
    scene.sql("SET TTL TO root.raw 9d")
    scene.come_to_rest()
    scene.read({-3: 400, -2: 410}, at_ms=1)
    assert {-2: 10} == scene.rises()
    assert ["a rise of root.raw.d.s is unknown, because a reading next to it has expired"] == scene.reasons()
    assert LOST == scene.problems()


@pytest.mark.long
def test_a_query_of_format_6_keeps_its_bound_until_it_is_created_again():
    scene = MeterScene(3)
    scene.read({-30: 50, -20: 100, -19: 110})
    with patch.object(continuous_queries, "reach_of", lambda *arguments: reach_of(*arguments)._replace(rise_gap=0)):
        scene.sql(statement())
    assert {-19: 10} == scene.rises()
    scene.restart_all()
    scene.come_to_rest()
    scene.read({-9: 200})
    assert {-19: 10} == scene.rises()
    assert LOST == scene.problems()
    scene.sql("SET TTL TO root.raw 25d")
    scene.sql("DROP CQ used")
    scene.sql(statement())
    assert {-19: 10, -9: 90} == scene.rises()


def test_older_history_that_ends_beyond_the_bound_is_a_loss():
    scene = MeterScene()
    scene.read({-5: 900, -4: 910})
    scene.sql(statement())
    scene.come_to_rest()
    scene.read({-90: 100})
    assert {-4: 10} == scene.rises()
    assert LOST == scene.problems()


def test_a_first_reading_is_a_notice_if_earlier_results_may_have_expired_too():
    scene = MeterScene()
    scene.read({-90: 100})
    scene.sql(statement())
    scene.come_to_rest()
    for database in ("root.raw", "root.used"):
        scene.sql(f"SET TTL TO {database} 60d")
    scene.read({-3: 400, -2: 410})
    assert {-2: 10} == scene.rises()
    assert ["notice: root.raw.d.s is new, or its earlier readings have expired and left no result"] == scene.reasons()
    assert [] == scene.problems()


@pytest.mark.parametrize(
    "change", ["DELETE FROM root.raw.d.s WHERE time = {}", "INSERT INTO root.raw.d(time, s) VALUES ({}, 0)"]
)
def test_so_is_a_reading_that_becomes_the_first_one_because_the_one_before_it_is_taken_back(change):
    scene = MeterScene()
    scene.read({-90: 100, -3: 400, -2: 410})
    scene.sql(statement(SKIPPING))
    assert {-2: 10} == scene.rises()
    for database in ("root.raw", "root.used"):
        scene.sql(f"SET TTL TO {database} 60d")
    scene.sql("ALTER CQ used CLEAR LOSSES")
    scene.sql(change.format(scene.day(-3)))
    assert {} == scene.rises()
    assert ["notice: root.raw.d.s is new, or its earlier readings have expired and left no result"] == scene.reasons()

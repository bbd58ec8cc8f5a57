"""Expiry waits for the continuous queries that have yet to read its points, and what is lost anyway is reported."""

from contextlib import ExitStack, contextmanager
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.controllers.continuous.pending_windows import PendingWindows
from iotdb_cluster.cluster.metagroup.continuous import state as continuous_queries
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.errors import StatusCode, Unsupported
from iotdb_cluster.pending import pause
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.ingest.layout import blocks_of_rows
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.storage.timeseries import state
from iotdb_cluster.types.plans import SetTtlPlan
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.query_scene import COARSE, COARSE_MS, FINE, FINE_MS, TTL_CHECK_MS, QueryScene
from tests.sim.cluster.two_sites import Site, TwoSites

pytestmark = pytest.mark.slow

WRONG = "the results are wrong"


@contextmanager
def failing_runs():
    with patch.object(ContinuousQueryRun, "compute", side_effect=Unsupported("not now")):
        yield


def history(scene, minutes=10):
    return range(scene.start, scene.start + minutes * COARSE_MS, 5_000)


def assert_complete(scene, target, window_ms):
    scene.come_to_rest()
    for device in scene.written:
        assert scene.sums(device, window_ms) == scene.points(f"{target}.{device}"), WRONG
    assert [] == scene.problems(), WRONG


def begun(nodes=1, **settings):
    scene = QueryScene(nodes, **settings)
    scene.sql(FINE)
    scene.write("d", [scene.start + 25 * COARSE_MS])
    scene.run_ms(6_000)
    return scene


def a_ttl_comes_before_the_history_is_reported(nodes=1):
    scene = begun(nodes)
    with patch.object(ContinuousQueryController, "_report", AsyncMock()):
        for device in "defg":
            scene.write(device, history(scene))
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        scene.sql("FLUSH")
        scene.restart_all()
        scene.settle()
        refusal = scene.attempt(f"INSERT INTO root.raw.d(time, s) VALUES ({scene.start}, 5)", scene.nodes[0])
        assert StatusCode.OUT_OF_TTL_ERROR == getattr(refusal, "code", None), WRONG
    assert_complete(scene, "root.fine", FINE_MS)
    assert [scene.start + 25 * COARSE_MS] == list(scene.points("root.raw.d"))


def history_passes_a_tier_that_has_expired():
    scene = QueryScene()
    scene.sql("CREATE DATABASE root.fine")
    scene.expire_before("root.fine", scene.start + 5 * COARSE_MS + 25_000)
    scene.write("d", history(scene, 20))
    scene.sql(FINE)
    scene.run_ms(5_000)
    scene.sql(COARSE)
    assert_complete(scene, "root.coarse", COARSE_MS)
    assert min(scene.points("root.fine.d")) > scene.start + 5 * COARSE_MS


def history_comes_in_batches_after_a_ttl_was_lifted():
    scene = begun()
    scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
    scene.sql("UNSET TTL TO root.raw")
    for offset in (0, 2_000, 4_000):
        scene.write("d", [scene.start + offset, scene.start + COARSE_MS + offset])
        scene.run_ms(4_000)
    assert_complete(scene, "root.fine", FINE_MS)


STORIES = [
    (
        a_ttl_comes_before_the_history_is_reported,
        lambda patch: patch.setattr(GuardedExpiries, "has_reported", AsyncMock(return_value=True)),
    ),
    (
        a_ttl_comes_before_the_history_is_reported,
        lambda patch: patch.setattr(state, "_expired_rows", lambda *_, **__: []),
    ),
    (
        history_passes_a_tier_that_has_expired,
        lambda patch: patch.setattr(PendingWindows, "needed_from", lambda *_: 1 << 50),
    ),
    (
        history_comes_in_batches_after_a_ttl_was_lifted,
        lambda patch: patch.setattr(continuous_queries, "_joined_reopened", lambda known, new: ()),
    ),
]


@pytest.mark.long
@pytest.mark.parametrize("story", dict.fromkeys(story for story, _ in STORIES))
def test_no_result_is_lost(story):
    story()


@pytest.mark.long
def test_no_result_of_a_spread_database_is_lost():
    a_ttl_comes_before_the_history_is_reported(nodes=4)


@pytest.mark.parametrize("plant_bug", [plant_bug for _, plant_bug in STORIES])
def test_a_planted_bug_still_applies(plant_bug):
    plant_bug(FitCheck())


@pytest.mark.long
@pytest.mark.parametrize(("story", "plant_bug"), STORIES)
def test_a_planted_bug_is_found(story, plant_bug, monkeypatch):
    plant_bug(monkeypatch)
    with pytest.raises(AssertionError, match=WRONG):
        story()


def test_expiry_waits_only_for_pending_windows_of_the_devices_that_are_read():
    scene = QueryScene()
    scene.sql("CREATE CQ one BEGIN SELECT sum(s) INTO root.fine.d(s) FROM root.raw.d GROUP BY(10s) END")
    for device in "de":
        scene.write(device, history(scene))
    scene.run_ms(8_000)
    with failing_runs():
        late = scene.start + 5 * COARSE_MS
        scene.write("d", [late + 1])
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        assert (late, {}) == (min(scene.points("root.raw.d")), scene.points("root.raw.e"))
        assert ["query_failing", "expiry_waiting"] == scene.problems()
        assert "root.raw" == scene.rows("SHOW CQS")[0][7]
    del scene.written["e"]
    assert_complete(scene, "root.fine", FINE_MS)
    assert {} == scene.points("root.raw.d")


def test_the_wait_ends_and_the_loss_stays_listed_until_it_is_cleared():
    scene = begun(ttl_max_wait_s=30)
    with failing_runs():
        scene.write("e", history(scene))
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        scene.run_ms(20_000)
        assert scene.written["e"] == scene.points("root.raw.e")
        scene.run_ms(20_000)
        assert {} == scene.points("root.raw.e")
    scene.restart_all()
    scene.come_to_rest()
    (loss,) = scene.queries.losses
    assert (LossCause.EXPIRED_UNREAD, scene.start) == (loss.cause, loss.first)
    assert ["query_results_lost"] == scene.problems()
    scene.sql("DROP CQ fine")
    assert "points of root.raw expired before they were read" == scene.rows("SHOW CQ LOSSES")[0][-1]
    scene.sql("ALTER CQ fine CLEAR LOSSES")
    assert [] == scene.problems()


def power_off(scene, duration_ms):
    scene.crash(scene.nodes[0])
    scene.run_ms(duration_ms)
    scene.nodes[0].start()
    scene.settle()


def test_time_without_power_does_not_count_as_waiting():
    scene = begun(ttl_max_wait_s=60)
    with failing_runs():
        scene.write("e", history(scene))
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        power_off(scene, 10 * COARSE_MS)
        scene.run_ms(20_000)
        assert scene.written["e"] == scene.points("root.raw.e")
        assert scene.leader().node.report().continuous_queries[0].expiry_wait_s < 60
        scene.run_ms(50_000 + TTL_CHECK_MS)  # The first check after the end of the wait deletes the points.
        assert {} == scene.points("root.raw.e")


def test_an_open_window_gets_its_result_after_a_long_shutdown():
    scene = QueryScene(ttl_max_wait_s=100)
    scene.sql("CREATE CQ sums BEGIN SELECT sum(s) INTO root.sums.::(s) FROM root.raw.** GROUP BY(1m) END")
    scene.sql("CREATE DATABASE root.raw WITH TTL=10000ms")
    scene.run_ms(COARSE_MS - scene.now % COARSE_MS)
    for _ in range(5):
        scene.write("d", [scene.now])
        scene.run_ms(5_000)
    power_off(scene, 200_000)
    assert_complete(scene, "root.sums", COARSE_MS)


def test_a_wait_of_zero_deletes_at_once():
    scene = begun(ttl_max_wait_s=0)
    with failing_runs():
        scene.write("e", history(scene))
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        assert {} == scene.points("root.raw.e")
        assert ["query_results_lost", "query_failing"] == scene.problems()


@pytest.mark.long
def test_a_low_disk_of_a_follower_ends_the_wait():
    scene = begun(3)
    with failing_runs():
        scene.write("e", history(scene))
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        assert scene.points("root.raw.e")
        follower = next(node for node in scene.nodes if node is not scene.leader())
        with patch.object(follower.node.context.disk, "free_bytes", return_value=3 << 20):
            scene.run_ms(7_000)
        assert {} == scene.points("root.raw.e")
        assert "query_results_lost" in scene.problems()


def test_waiting_points_outlive_the_replacement_of_their_query():
    scene = begun()
    with failing_runs():
        scene.write("e", history(scene))
        scene.expire_before("root.raw", scene.start + 15 * COARSE_MS)
        scene.sql("DROP CQ fine")
        scene.run_ms(3_000)
        scene.sql(FINE)
    assert_complete(scene, "root.fine", FINE_MS)
    scene.sql("DROP CQ fine")
    scene.come_to_rest()
    assert () == scene.queries.guarded


def test_a_query_does_not_look_done_right_after_history_was_written():
    scene = begun()
    with failing_runs():
        done_until = scene.rows("SHOW CQS")[0][4]
        scene.write("e", history(scene))
        assert scene.rows("SHOW CQS")[0][4] < done_until
        (report,) = scene.leader().node.report().continuous_queries
        assert report.busy_s < 20 < 29 * 60 < report.lag_s


@pytest.mark.parametrize("expiring", ["root.other", "root.fine"])
def test_a_new_tier_does_not_wait_for_windows_that_are_not_due(expiring):
    scene = QueryScene()
    scene.sql("CREATE CQ other BEGIN SELECT sum(s) INTO root.sums.d(s) FROM root.other.d GROUP BY(10s) END")
    scene.sql(f"CREATE DATABASE {expiring} WITH TTL=60000ms")
    scene.sql(FINE.replace("BEGIN", "RESAMPLE RANGE 10m, 5m BEGIN"))
    scene.write("d", history(scene))
    scene.come_to_rest()
    scene.sql(COARSE)
    scene.come_to_rest()
    assert scene.sums("d", COARSE_MS) == scene.points("root.coarse.d")
    assert () == scene.queries.losses


def test_a_full_disk_does_not_stop_the_expiry_of_a_database_with_an_empty_group():
    scene = QueryScene(3)
    scene.sql("CREATE DATABASE root.raw WITH DATA_REGION_GROUP_NUM=3")
    scene.sql(FINE)
    scene.write("d", history(scene))
    scene.run_ms(6_000)
    with ExitStack() as stack:
        for node in scene.nodes:
            stack.enter_context(patch.object(node.node.context.disk, "free_bytes", return_value=1 << 20))
        scene.run_ms(2_000)
        assert not isinstance(scene.attempt("SET TTL TO root.raw 60000ms", scene.nodes[0]), Exception)
        assert {} == scene.points("root.raw.d")


def test_a_round_refuses_writes_by_a_ttl_that_was_shortened_meanwhile():
    scene = begun()
    scene.expire_before("root.raw", scene.start - COARSE_MS)
    scene.come_to_rest()
    send_allowed, has_reported, outcomes = GuardedExpiries._send_allowed, GuardedExpiries.has_reported, []
    node = scene.leader().node
    writes, ttl_changes = node.parts().writes, TtlChanges(node.context, node.cluster, node.group_client)
    changes = [SetTtlPlan("root.raw", 15 * COARSE_MS)]

    async def send_and_shorten(self, state, database, time_ns, deadline):
        await send_allowed(self, state, database, time_ns, deadline)
        if changes:
            await ttl_changes.log(changes.pop(), deadline)

    async def ask_and_write(self, database, until, deadline):
        answer = await has_reported(self, database, until, deadline)
        if not outcomes:
            rows = blocks_of_rows(["root.raw.d"], [scene.start], [["s"]], [["1"]])
            outcomes.append([error.code for error in (await writes.insert_rows(rows, deadline)).values()])
        return answer

    with patch.multiple(GuardedExpiries, _send_allowed=send_and_shorten, has_reported=ask_and_write):
        scene.come_to_rest()
    assert [[StatusCode.OUT_OF_TTL_ERROR]] == outcomes


@pytest.mark.parametrize(("owner", "step"), [(ContinuousQueryRun, "compute"), (GuardedExpiries, "_plan")])
def test_stalled_queries_and_rounds_delay_the_expiry_of_other_databases_by_one_step_at_most(owner, step):
    scene, stalls = QueryScene(), []
    clock = scene.leader().clock
    for name in "abcdef":
        scene.sql(f"INSERT INTO root.{name}.d(time, s) VALUES ({scene.start}, 1)")
        scene.sql(f"SET TTL TO root.{name} 1d")
        scene.sql(f"CREATE CQ {name} BEGIN SELECT sum(s) INTO root.sums.{name}(s) FROM root.{name}.d GROUP BY(1m) END")

    async def stall(*arguments):
        stalls.append(arguments)
        await pause(Deadline.after(clock, COARSE_MS))
        raise Unsupported("not now")

    with patch.object(owner, step, stall):
        scene.until(lambda: len(stalls) > 6, 10 * COARSE_MS)
        scene.sql(f"INSERT INTO root.other.d(time, s) VALUES ({scene.now}, 1)")
        scene.sql("SET TTL TO root.other 10000ms")
        assert 1 == len(scene.points("root.other.d"))
        scene.run_ms(COARSE_MS + 20_000)
        assert {} == scene.points("root.other.d")


def test_after_unset_ttl_a_query_can_be_created_again_at_leisure():
    """It follows "Lost results" in docs/downsampling.md, and a collector writes after each step."""
    scene = Site("root.raw")
    sites = TwoSites(scene)
    scene.sql(FINE)
    scene.write("d", [scene.start + 25 * COARSE_MS])
    sites.sleep(6)

    def step(statement):
        scene.sql(statement)
        scene.write("d", [scene.now])
        sites.once(deletes=True)
        scene.come_to_rest()

    set_ttl = "SET TTL TO root.raw 900s"
    with failing_runs():
        scene.write("d", history(scene))
        step(set_ttl)
        step("UNSET TTL TO root.raw")
        step("DROP CQ fine")
    step(FINE)
    step(set_ttl)
    assert_complete(scene, "root.fine", FINE_MS)
    assert scene.written["d"].keys() - history(scene) == scene.points("root.raw.d").keys()
    sites.once(deletes=True)
    assert {("d.s", time): value for time, value in scene.written["d"].items()} == sites.centre.content()
    assert [] == scene.losses()

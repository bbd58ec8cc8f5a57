"""Results outlive the raw points that were in a lost file (docs/internals/retention.md, "Incomplete ranges")."""

from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import RangesChanged, SeriesTimes
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.server.requests.deleted_times import delete_times
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.cluster.lost_files import LossScene, report_ranges, report_refill
from tests.sim.cluster.query_scene import FINE, FINE_MS

pytestmark = pytest.mark.slow


def test_a_late_point_replaces_no_result_and_is_listed_but_other_windows_follow_theirs():
    scene = LossScene()
    scene.write("d", [scene.windows[1] + 1])
    scene.write("d", [scene.windows[2] + 1])
    assert scene.results_before | {scene.windows[1]: 11} == scene.results()
    assert [(LossCause.POINTS_MISSING, scene.windows[2], scene.windows[3])] == scene.losses()
    assert ["query_results_lost"] == scene.problems()


def test_a_run_asks_for_lost_files_itself_before_it_replaces_a_result():
    with patch.object(ContinuousQueryController, "_report_lost_files", AsyncMock()):
        scene = LossScene()
        scene.sql("DROP CQ fine")
        scene.sql(FINE)
        assert (scene.results_before, []) == (scene.results(), scene.losses())


def test_a_delete_of_all_lost_points_of_a_window_reaches_its_result_and_so_do_later_corrections():
    scene = LossScene()
    scene.delete(scene.windows[2] + 5_000, scene.windows[4] + 1)
    expected = scene.results_before | {scene.windows[2]: 5}
    del expected[scene.windows[3]]
    assert expected == scene.results()
    assert [(LossCause.POINTS_MISSING, scene.windows[4], scene.windows[5])] == scene.losses()
    for offset in (0, 1):
        scene.write("d", [scene.windows[3] + offset], 2)
        assert 2 + 2 * offset == scene.results()[scene.windows[3]]


def test_the_ranges_that_a_pipe_or_a_query_removes_are_mended_as_by_a_delete():
    scene = LossScene()
    (node,), outcomes = scene.nodes, []
    spans = SpanList.of([(scene.start, scene.start), (scene.windows[2] + 1_000, scene.windows[4] - 1)])
    work = delete_times(node.node.parts().node, "root.raw", [DeletedTimes("root.raw.d", ("s",), spans)])
    node.run(work, lambda value, error: outcomes.append(error))
    scene.until(lambda: bool(outcomes))
    expected = scene.results_before | {scene.windows[0]: 9, scene.windows[2]: 1}
    del expected[scene.windows[3]]
    assert ([None], expected, []) == (outcomes, scene.results(), scene.losses())


def test_a_delete_by_value_mends_nothing_because_the_lost_points_may_have_had_other_values():
    scene = LossScene()
    scene.sql(f"DELETE FROM root.raw.d.s WHERE s = 1 AND time >= {scene.windows[1]}")
    expected = dict(scene.results_before)
    del expected[scene.windows[1]]
    assert expected == scene.results()
    assert [(LossCause.POINTS_MISSING, scene.windows[2], scene.windows[3])] == scene.losses()


def test_a_result_that_a_user_deletes_is_computed_from_the_points_that_are_left():
    scene = LossScene()
    scene.sql(f"DELETE FROM root.fine.d.s WHERE time = {scene.windows[2]}")
    assert 5 == scene.results()[scene.windows[2]]


def test_after_a_refill_the_late_point_counts_and_its_loss_is_withdrawn():
    scene = LossScene()
    scene.write("d", [scene.windows[3] + 1])
    scene.come_to_rest()
    scene.write("d", scene.lost_times)
    report_refill(scene, "root.raw", scene.lost)
    assert (scene.sums("d", FINE_MS), []) == (scene.results(), scene.losses())


def test_a_refill_of_one_window_leaves_the_loss_of_a_delete_in_the_next_one():
    scene = LossScene()
    refilled, incomplete = scene.windows[3:5]
    scene.delete(incomplete - 1, incomplete + 1)
    scene.come_to_rest()
    assert [(LossCause.POINTS_MISSING, refilled, scene.windows[5])] == scene.losses()
    scene.write("d", range(refilled, incomplete, 1_000))
    report_refill(scene, "root.raw", MarkedSpan(refilled, incomplete - 1))
    assert scene.results_before == scene.results()
    assert [(LossCause.POINTS_MISSING, incomplete + 1, scene.windows[5])] == scene.losses()


def test_a_refill_of_another_series_leaves_the_loss_of_a_delete():
    scene = LossScene()
    scene.delete(scene.windows[4] - 1, scene.windows[4] + 1)
    scene.come_to_rest()
    assert [(LossCause.POINTS_MISSING, scene.windows[3], scene.windows[5])] == scene.losses()
    refilled = SeriesTimes("root.raw.other.**", scene.lost.first, scene.lost.last)
    report_ranges(scene, RangesChanged("root.raw", refilled=(refilled,)))
    assert scene.results_before == scene.results()
    for time in (scene.windows[3], scene.windows[5] - 1):
        assert any(first <= time < end for _, first, end in scene.losses())
    scene.write("d", scene.lost_times)
    report_refill(scene, "root.raw", scene.lost)
    assert (scene.results_before, []) == (scene.results(), scene.losses())


def test_a_refill_leaves_the_loss_of_a_late_point_that_has_expired_meanwhile():
    scene = LossScene()
    scene.write("d", [scene.windows[3] + 1])
    scene.come_to_rest()
    scene.expire_before("root.raw", scene.windows[5])
    scene.run_ms(20_000)
    report_refill(scene, "root.raw", scene.lost)
    assert scene.results_before[scene.windows[3]] == scene.results()[scene.windows[3]]
    assert (LossCause.POINTS_MISSING, scene.windows[3], scene.windows[4]) in scene.losses()


def test_a_lost_value_that_would_hold_freezes_the_windows_up_to_the_next_point():
    scene = LossScene(FINE.replace("sum(*)", "time_weighted_sum(*, 'max_gap'='30s')"))
    scene.write("d", [scene.windows[6] + 5_000, scene.windows[6] + 25_000], 3)
    results = scene.results()
    assert scene.results_before[scene.windows[6]] == results[scene.windows[6]]
    assert scene.results_before[scene.windows[6] + FINE_MS] * 3 == results[scene.windows[6] + FINE_MS]

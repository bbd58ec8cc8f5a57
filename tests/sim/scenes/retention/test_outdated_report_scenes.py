"""The report of a run does not undo a change that came during the run.

See docs/internals/retention.md, "Changes during a run".
"""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord, RangesChanged, SeriesTimes
from iotdb_cluster.cluster.metagroup.continuous.run_changes import NO_RUN_CHANGES
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.cluster.lost_files import LossScene, report_ranges, report_refill
from tests.sim.cluster.query_scene import FINE, FINE_MS, QueryScene

pytestmark = pytest.mark.slow


@contextmanager
def held_report(scene):
    """A run has found a loss when the block begins, and reports it when the block ends."""
    record, held, go_on = ContinuousQueryController._record, [], Pending()

    async def delayed(controller, query, step):
        if step.notes.losses and not held:
            held.append(step)
            await go_on
        return await record(controller, query, step)

    with patch.object(ContinuousQueryController, "_record", delayed):
        scene.until(lambda: bool(held))
        yield
        go_on.resolve(None)


def test_a_run_that_began_before_a_refill_lists_no_loss_of_the_refilled_window():
    scene = LossScene()
    scene.write("d", [scene.windows[3] + 1])
    with held_report(scene):
        scene.write("d", scene.lost_times)
        report_refill(scene, "root.raw", scene.lost)
    assert (scene.sums("d", FINE_MS), []) == (scene.results(), scene.losses())


@pytest.mark.parametrize("change", ["late point", "delete"])
def test_the_loss_of_a_window_that_the_refill_has_left_incomplete_is_still_listed(change):
    scene = LossScene()
    refilled, incomplete = scene.windows[3:5]
    if change == "delete":
        scene.delete(incomplete - 1, incomplete + 1)
    else:
        scene.write("d", [incomplete - 1, incomplete + 1])
    with held_report(scene):
        scene.write("d", range(refilled, incomplete, 1_000))
        report_refill(scene, "root.raw", MarkedSpan(refilled, incomplete - 1))
    assert scene.results_before | {refilled: scene.sums("d", FINE_MS)[refilled]} == scene.results()
    assert [(LossCause.POINTS_MISSING, incomplete, scene.windows[5])] == scene.losses()


def test_a_file_that_is_lost_while_the_query_is_idle_does_not_outdate_its_next_run():
    scene = QueryScene()
    scene.write("d", [scene.start])
    scene.sql(FINE.replace("10s", "1d"))
    scene.come_to_rest()
    record = IncompleteRecord("root.raw", b"file", is_lost_file=True, ranges=(SeriesTimes("root.raw.**", 0, 9),))
    report_ranges(scene, RangesChanged("root.raw", added=(record,)))
    assert NO_RUN_CHANGES != scene.queries.named("fine").run_changes
    scene.come_to_rest()
    assert NO_RUN_CHANGES == scene.queries.named("fine").run_changes

"""`resolve --take` replaces only the points that it has shown, and finishes while late rows keep arriving."""

from functools import partial
from itertools import count

import pytest

from iotdb_cluster.apps.disputes.replicas import Replicas
from iotdb_cluster.apps.disputes.resolution import Resolution
from iotdb_cluster.cluster.controllers.repairs import choices, repair, whole_periods
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.errors import Busy, CommandRefused
from tests.sim.cluster.disputes import plant_wrong_value, shown_differences, take_side
from tests.sim.cluster.history_scene import DATABASE, DEVICES
from tests.sim.scenes.storage.test_dispute_scenes import DEVICE, SERIES, WRONG, DisputeScene, PatientCalls

pytestmark = pytest.mark.slow

EARLY, LATE, WRITTEN = 0, 20, 10
"""The times of two wrong points, and of the late rows between them."""


@pytest.fixture(autouse=True)
def without_compaction(monkeypatch):
    """So only a test decides when two periods become one."""
    monkeypatch.setattr(Flusher, "_compact", lambda flusher: None)


def plant(nodes=3):
    """All points lie in one period, and nothing but a request flushes the rows in memory."""
    scene = DisputeScene(nodes=nodes, log_keep_entries=1_000).boot()
    scene.write(DEVICE, [EARLY, WRITTEN, LATE])
    scene.sql("FLUSH")
    scene.settle()
    scene.ids = {node: node.node.context.me.identifier for node in scene.nodes}
    scene.calls = PatientCalls(scene)
    return scene


def flip(scene, times_by_node):
    for node, time in times_by_node.items():
        plant_wrong_value(scene, node, DEVICE, "v", time, f"'{WRONG.decode()}'")
    scene.write(DEVICES[1], [EARLY])
    scene.sql("FLUSH")


def wait_for_dispute(scene):
    scene.until(lambda: all(node.node.report().differences for node in scene.nodes))


def wrong_times(scene):
    stores = [scene.replica_at(node).store for node in scene.nodes]
    return [[time for time in scene.points[DEVICE] if store.reads.value_at(SERIES, time) == WRONG] for store in stores]


@pytest.mark.long
def test_a_choice_does_not_copy_a_wrong_point_that_lay_behind_the_rows_in_memory():
    scene = plant()
    first, second, third = scene.nodes
    flip(scene, {first: EARLY, second: LATE})
    scene.write(DEVICES[1], [WRITTEN])
    wait_for_dispute(scene)
    assert [(SERIES, EARLY)] == list(shown_differences(scene.calls))

    calls = PatientCalls(scene, lambda: scene.write(DEVICES[1], [WRITTEN]))
    with pytest.raises(CommandRefused, match="'iotdb-cluster resolve' again"):
        take_side(calls, scene.ids[second], timeout_s=40)
    assert [[EARLY], [LATE], []] == wrong_times(scene)
    for _ in range(10):
        calls.pause(1)
    assert [(SERIES, EARLY), (SERIES, LATE)] == list(shown_differences(scene.calls))
    take_side(calls, scene.ids[third], timeout_s=60)
    scene.compare_all_replicas()


@pytest.mark.parametrize(
    "is_compared", [False, pytest.param(True, marks=pytest.mark.long)], ids=["unnoticed", "noticed by the nodes"]
)
def test_a_choice_does_not_copy_a_period_that_a_flush_has_joined_after_the_last_check(is_compared, monkeypatch):
    scene = plant(nodes=2)
    first, second = scene.nodes
    flip(scene, {first: EARLY})
    scene.write(DEVICE, [LATE + 5])
    plant_wrong_value(scene, second, DEVICE, "v", LATE + 5, f"'{WRONG.decode()}'")
    wait_for_dispute(scene)
    (dispute,) = Replicas(scene.calls).disputes()
    assert LATE == dispute.last
    check_unchanged = Resolution._check_unchanged

    def join_periods_after(resolution, listings):
        check_unchanged(resolution, listings)
        scene.write(DEVICES[1], [WRITTEN])
        scene.sql("FLUSH")
        if is_compared:
            scene.until(lambda: all(node.node.report().differences[0].last > LATE for node in scene.nodes))

    monkeypatch.setattr(Resolution, "_check_unchanged", join_periods_after)
    with pytest.raises(CommandRefused, match="'iotdb-cluster resolve' again"):
        take_side(scene.calls, scene.ids[second], timeout_s=40)
    assert [[EARLY], [LATE + 5]] == wrong_times(scene)


@pytest.mark.parametrize("failures", [0, pytest.param(2, marks=pytest.mark.long)])
def test_a_continuous_query_follows_a_choice(failures, monkeypatch):
    scene = plant(nodes=2)
    first, _ = scene.nodes
    scene.sql(f"CREATE CQ c BEGIN SELECT first_value(v) INTO root.firsts.d(v) FROM {DEVICE} GROUP BY(1h) END")
    results = partial(scene.rows, "SELECT v FROM root.firsts.d")
    scene.run_ms(10_000)
    assert [scene.points[DEVICE][EARLY].decode()] == [row[-1] for row in results()]
    flip(scene, {first: EARLY})
    wait_for_dispute(scene)
    scene.run_ms(5_000)
    refusals = [Busy("planted")] * failures

    def plan_or_fail(change):
        if refusals:
            raise refusals.pop()
        return continuous_query_plan(change)

    monkeypatch.setattr(choices, "continuous_query_plan", plan_or_fail)
    assert [scene.points[DEVICE][EARLY].decode()] == [row[-1] for row in results()]
    take_side(scene.calls, scene.ids[first], timeout_s=60)
    scene.run_ms(10_000 + failures * repair.IDLE_MS)
    assert [WRONG.decode()] == [row[-1] for row in results()]


def test_a_comparison_that_fails_releases_the_files_of_the_other_replica(monkeypatch):
    scene = plant(nodes=2)
    own, peer = scene.nodes
    offers, errors = [], []

    async def fail(*arguments):
        offers.append(len(peer.node.offered_files))
        raise Busy("planted")

    monkeypatch.setattr(whole_periods, "_compare_offers", fail)
    comparing = whole_periods.compare_whole_periods(peer.node.context.me, scene.replica_at(own), DATABASE, [])
    own.run(comparing, lambda value, error: errors.append(error.message))
    scene.until(lambda: errors)
    assert (["planted"], True) == (errors, offers[0] > 0)
    assert 0 == len(peer.node.offered_files)


@pytest.mark.long
@pytest.mark.parametrize("is_one_off", [False, True], ids=["all up", "one off"])
def test_a_choice_ends_while_rows_arrive_before_and_at_the_wrong_point_and_extend_its_period(is_one_off):
    scene = plant()
    first, second, third = scene.nodes
    flip(scene, {first: LATE})
    wait_for_dispute(scene)
    if is_one_off:
        scene.crash(third)
        scene.run_ms(3_000)
    later = count(LATE + 1)

    def write_late_rows():
        scene.write(DEVICES[1], [WRITTEN, LATE, next(later)])

    class BusyCalls(PatientCalls):
        """Rows also arrive between any two requests of the command."""

        def call(self, *arguments, **options):
            response = super().call(*arguments, **options)
            scene.write(DEVICES[1], [WRITTEN, LATE])
            return response

        def pause(self, seconds):
            for _ in range(4):
                scene.write(DEVICES[1], [WRITTEN, LATE])
                scene.run_ms(int(250 * seconds))
            write_late_rows()

    assert {scene.ids[first]} == take_side(BusyCalls(scene), scene.ids[second], timeout_s=40)
    assert not second.node.report().differences
    if is_one_off:
        third.start()
    else:
        assert not scene.is_outvoted(first)
    scene.compare_all_replicas()

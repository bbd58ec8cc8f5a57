"""A minority never sets the speed (docs/internals/consensus.md, "Slow disks")."""

import pytest

from iotdb_cluster.cluster.controllers.leaders import pause
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.storage.logstore.trial import TRIAL_FILE
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.status.report import Report
from tests.sim.cluster.latency import Traffic
from tests.sim.cluster.node import Stalls
from tests.sim.cluster.oracle import Fate
from tests.sim.cluster.slow_disk_scene import (
    RECOVERY_MS,
    SlowDiskScene,
    play_all_slow,
    play_idle_slow_disk,
    play_reads_at_the_slow_node,
    play_slow_disk,
    play_stalls,
)

pytestmark = pytest.mark.slow
long = pytest.mark.long


def problems(scene):
    reports = [Report.from_json(node.node.report().to_json()) for node in scene.nodes if node.is_alive]
    return [(each.kind, each.subject) for each in find_problems(HealthSurvey(reports))]


def warning_about(node):
    return "disk_slow", f"node {address_text(node.node.context.me.meta_address)}"


# ---- one slow disk ----


@pytest.mark.long
@pytest.mark.parametrize("sync_ms", [500, *(pytest.param(ms, marks=long) for ms in (200, 1_000, 3_000))])
def test_calls_through_the_other_nodes_take_their_usual_time_within_30_seconds(sync_ms):
    scene = SlowDiskScene().begin()
    play_slow_disk(scene, sync_ms)
    assert warning_about(scene.victim) in problems(scene)
    scene.heal_everything()
    scene.check_everything()


@pytest.mark.long
def test_a_slow_disk_is_found_although_writes_are_rare():
    play_idle_slow_disk(SlowDiskScene().begin())


@pytest.mark.long
def test_strong_reads_through_the_slow_node_do_not_wait_for_its_disk():
    play_reads_at_the_slow_node(SlowDiskScene().begin())


@long
def test_strong_reads_through_the_slow_node_see_every_acknowledged_write():
    scene = SlowDiskScene().begin()
    play_slow_disk(scene)
    for _ in range(20):
        with scene.clients_at(scene.others[0]):
            scene.clients[0].hang_up()
            scene.write()
        with scene.clients_at(scene.victim):
            scene.clients[0].hang_up()
            scene.do(lambda client: client.select(all_devices=True))
    assert sum(reading.node == scene.victim.host for reading in scene.oracle.readings) >= 20
    scene.heal_everything()
    scene.check_everything()


@long
def test_nodes_outside_a_group_do_not_read_from_its_slow_member():
    play_slow_disk(SlowDiskScene(5).begin())


@long
def test_two_slow_disks_of_five_both_lose_their_groups():
    scene = SlowDiskScene(5, replica_num=5).begin()
    second, *healthy = scene.others
    traffic = Traffic(scene, healthy)
    scene.slow_down(scene.victim, second)
    scene.run_ms(RECOVERY_MS)
    scene.stays_quick(traffic, 10_000)
    assert sorted(map(warning_about, (scene.victim, second))) == sorted(problems(scene))


@pytest.mark.long
@pytest.mark.parametrize("stalls", [Stalls(4_000, 15_000), pytest.param(Stalls(900, 5_000), marks=long)], ids=str)
def test_a_disk_that_stalls_again_and_again_loses_its_groups_once(stalls):
    scene = SlowDiskScene().begin()
    play_stalls(scene, stalls)
    assert warning_about(scene.victim) in problems(scene)


@long
def test_a_single_stall_is_no_slow_disk():
    scene = SlowDiskScene().begin()
    traffic = Traffic(scene, scene.others)
    scene.victim.stall_disk(Stalls(4_000, 15_000))
    scene.run_ms(15_000)
    scene.victim.stall_disk(None)
    for _ in range(20):
        scene.run_ms(1_000)
        assert warning_about(scene.victim) not in problems(scene)
    traffic.end()
    scene.until(lambda: bool(scene.led_by(scene.victim)), pause.FIRST_PAUSE_MS)


# ---- getting groups back ----


@long
def test_groups_return_a_while_after_the_disk_is_well_and_later_after_a_relapse():
    """The first trouble lasts longer than the wait, and no client writes for most of it."""
    scene = SlowDiskScene().begin()
    for hold_ms, idle_ms in ((pause.FIRST_PAUSE_MS, 90_000), (pause.GROWTH * pause.FIRST_PAUSE_MS, 0)):
        play_slow_disk(scene)
        terms = scene.terms()
        scene.run_ms(idle_ms)
        scene.victim.slow_disk(1)
        scene.run_ms(hold_ms - 5_000)
        assert (terms, [warning_about(scene.victim)]) == (scene.terms(), problems(scene))
        scene.run_ms(40_000)
        assert ([scene.victim.node.context.me.identifier], []) == (scene.led_by(scene.victim), problems(scene))
    scene.restart_cold()
    assert not any(node.disk.exists(TRIAL_FILE) for node in scene.nodes), "a start removes it"


# ---- all disks are slow ----


@pytest.mark.long
@pytest.mark.parametrize("nodes", [3, pytest.param(7, marks=long)])
def test_nothing_moves_if_all_disks_are_slow(nodes):
    """Of seven nodes, four are idle, and have to test their disks."""
    play_all_slow(SlowDiskScene(nodes, databases=1).begin())


@long
def test_nothing_moves_if_all_disks_take_half_a_second():
    scene = SlowDiskScene(election_timeout_min_ms=2_000, election_timeout_max_ms=4_000).begin()
    scene.run_ms(5_000)
    play_all_slow(scene, 500)


@long
def test_no_node_is_blamed_if_all_disks_stall_together():
    scene = SlowDiskScene(7, databases=1).begin()
    Traffic(scene, scene.nodes)
    for node in scene.nodes:
        node.stall_disk(Stalls(4_000, 15_000))
    for _ in range(90):
        scene.run_ms(1_000)
        assert not any(node.node.report().disk.is_slow for node in scene.nodes)


# ---- together with other faults ----


@long
def test_a_slow_node_leads_while_the_disks_of_the_others_are_full():
    scene = SlowDiskScene().begin()
    play_slow_disk(scene, 200)
    for node in scene.others:
        node.fill_disk()
    scene.run_ms(15_000)
    terms = scene.terms()
    scene.run_ms(30_000)
    assert (terms, set(scene.data_groups())) == (scene.terms(), set(scene.led_by(scene.victim)))
    for node in scene.others:
        node.empty_disk()
    scene.until(lambda: not scene.led_by(scene.victim), 15_000)


@long
def test_a_slow_node_with_a_full_disk_stays_up_and_leads_nothing():
    scene = SlowDiskScene().begin()
    play_slow_disk(scene)
    scene.victim.fill_disk()
    scene.stays_quick(Traffic(scene, scene.others), 30_000)
    assert (True, []) == (scene.victim.is_alive, scene.led_by(scene.victim))


@long
def test_a_slow_disk_does_not_become_well_because_another_node_dies():
    scene = SlowDiskScene().begin()
    play_slow_disk(scene, 200)
    dying, survivor = scene.others
    scene.crash(dying)
    scene.run_ms(10_000)
    assert all(scene.write_via(survivor, path).fate is Fate.ACKED for path in scene.space.databases)
    scene.run_ms(pause.GROWTH * pause.FIRST_PAUSE_MS + 20_000)
    assert ([], True) == (scene.led_by(scene.victim), warning_about(scene.victim) in problems(scene))
    scene.heal_everything()
    scene.check_everything()


# ---- avoid_leading ----


def never_leads_while(scene, small, duration_ms):
    scene.run_to_the_moment(lambda: bool(scene.led_by(small)), duration_ms)
    assert [] == scene.led_by(small)


@pytest.mark.long
def test_a_node_that_avoids_leading_takes_no_group_when_the_others_stop_or_crash_in_turn():
    scene = SlowDiskScene(avoiding=[1]).begin()
    small, first, second = scene.nodes
    for node, end in ((first, first.stop_politely), (second, lambda: scene.crash(second))):
        end()
        never_leads_while(scene, small, 6_000)
        scene.write_everywhere()
        node.start()
        never_leads_while(scene, small, 6_000)
    assert [] == problems(scene)
    scene.check_everything()


def test_a_node_that_avoids_leading_leads_if_no_other_can_and_then_hands_over():
    scene = SlowDiskScene(avoiding=[1])
    small, first, second = scene.nodes
    scene.begin()
    first.crash(power_loss=False)
    with scene.clients_at(small):
        scene.write_everywhere()
    scene.crash(second)
    first.start()  # It lacks the last writes.

    scene.until(lambda: bool(scene.led_by(small)), 10_000)
    scene.run_ms(10_000)
    never_leads_while(scene, small, 10_000)
    assert all(scene.write_via(small, path).fate is Fate.ACKED for path in scene.space.databases)


@long
@pytest.mark.parametrize("avoiding", [[1, 2], [1, 2, 3]], ids=str)
def test_nodes_that_avoid_leading_do_not_pass_groups_to_each_other(avoiding):
    scene = SlowDiskScene(avoiding=avoiding)
    scene.begin()
    scene.crash(scene.nodes[2])
    scene.run_ms(10_000)
    scene.stays_quick(Traffic(scene, scene.nodes[:2]), 20_000)


@long
def test_a_slow_node_prefers_a_willing_target_to_one_that_avoids_leading():
    scene = SlowDiskScene(avoiding=[1]).begin()
    play_slow_disk(scene)
    assert [] == scene.led_by(scene.nodes[0])

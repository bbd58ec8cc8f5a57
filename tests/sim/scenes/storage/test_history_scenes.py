"""Replicas recognise their common history: a return and a repair copy only what differs, and a difference shows."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.plans import InsertPlan
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES, HistoryScene
from tests.sim.scenes.membership.test_health_scenes import Operator

pytestmark = pytest.mark.slow

DAYS = 10


def with_history(**knobs):
    scene = HistoryScene(**knobs).boot()
    scene.write_days(DAYS)
    scene.sql("FLUSH")
    scene.settle()
    return scene


@pytest.mark.long
def test_a_node_that_returns_fetches_what_it_has_missed():
    scene = with_history()
    node = scene.nodes[0]
    scene.crash(node)
    scene.write(DEVICES[0], [3 * DAY_MS + 5])
    scene.sql(f"DELETE FROM {DEVICES[1]}.v WHERE time < {DAYS * DAY_MS}")
    scene.points[DEVICES[1]].clear()
    scene.write_until_the_log_is_dropped()
    with scene.counting_reads() as served:
        node.start()
        scene.compare_all_replicas()
    assert 0 < served.bytes < scene.bytes_at(scene.nodes[1]) / 2
    scene.check_everything()


def test_so_it_does_from_a_leader_whose_meta_log_does_not_name_the_format_yet(monkeypatch):
    """After a start, a data group may elect its leader before the meta group has applied any entry."""
    scene = with_history(text_bytes=2_000)
    returning, *others = scene.nodes
    scene.crash(returning)
    scene.write_until_the_log_is_dropped()
    for node in others:
        for member in scene.replicas_at(node):
            monkeypatch.setattr(member, "_hooks", replace(member._hooks, cluster_format=lambda: FORMAT_2))
    with scene.counting_reads() as served:
        returning.start()
        scene.compare_all_replicas()
    assert 0 < served.bytes < scene.bytes_at(others[0]) / 4


@pytest.mark.long
@pytest.mark.parametrize("is_off", [False, True], ids=["while it runs", "while it is off"])
def test_a_damaged_file_is_repaired_without_the_others(is_off):
    scene = with_history()
    scene.run_ms(5_000)
    node = scene.nodes[1]
    path = scene.files_at(node)[0]
    with scene.counting_reads() as served:
        if is_off:
            scene.crash(node)
            node.disk.remove(path)
            node.start()
        else:
            node.disk.flip_somewhere(path)
            node.damaged.add(path)
        scene.until(lambda: served.bytes > 0)
        scene.until(scene.is_undamaged)
        scene.compare_all_replicas()
    assert served.bytes < scene.bytes_at(node) / 2
    assert node.disk.exists(f"damaged/{path}")


@pytest.mark.long
@pytest.mark.parametrize("prefix", ["manifest", "files-"])
def test_a_catalog_that_is_damaged_at_a_start_is_repaired_without_the_data_files(prefix):
    scene = with_history()
    scene.run_ms(5_000)
    node = scene.nodes[1]
    (member,) = scene.replicas_at(node)
    scene.crash(node)
    path = min(path for path in node.disk.files() if path.startswith(f"data/{member.group}/{prefix}"))
    node.disk.flip(path, node.disk.size(path) // 2)
    with scene.counting_reads() as served:
        node.start()
        scene.until(lambda: node.disk.exists(f"damaged/{path}") and scene.is_undamaged())
        scene.compare_all_replicas()
    assert 0 == served.bytes


@pytest.mark.long
def test_settled_history_gets_its_checksums_before_a_copy_needs_them(monkeypatch):
    scene = with_history()
    scene.run_ms(25_000)
    read, periods = PeriodChecksums._read, []
    monkeypatch.setattr(PeriodChecksums, "_read", lambda *each: periods.append(each[1]) or read(*each))
    node = scene.nodes[0]
    scene.crash(node)
    scene.write_until_the_log_is_dropped()
    node.start()
    scene.compare_all_replicas()
    assert [] == [period for period in periods if period.last < (DAYS - 2) * DAY_MS]


@pytest.mark.long
def test_replicas_that_differ_are_a_fault_and_a_copy_keeps_the_points_of_both(monkeypatch):
    """The replica that differs does not compare by itself before its copy, and misses a write to these times."""
    scene = with_history()
    scene.may_replicas_differ = True
    operator, node = Operator(scene), scene.nodes[2]
    (member,) = scene.replicas_at(node)
    compare = history_checks.HistoryChecks._compare

    async def compare_others(checks, replica_member, *rest):
        if replica_member is not member:
            await compare(checks, replica_member, *rest)

    monkeypatch.setattr(history_checks.HistoryChecks, "_compare", compare_others)
    member.store.apply(member.applied, InsertPlan(2 * DAY_MS, DEVICES[0], ("v",), ("'flipped in memory'",)))
    scene.write_days(1)
    scene.sql("FLUSH")
    operator.watch_until(lambda found: "'iotdb-cluster resolve'" in operator.messages)
    assert {"replicas_differ"} == operator.faults_seen
    assert f"different points of {DATABASE}" in operator.messages

    scene.crash(node)
    scene.write(DEVICES[0], [2 * DAY_MS + 1])
    scene.write_until_the_log_is_dropped()
    node.start()
    scene.compare_all_replicas()
    assert any(path.startswith("damaged/") for path in node.disk.files())
    operator.watch_until(lambda found: {"dispute_undecided"} == {kind for kind, _ in found})
    node.disk.remove_directory("damaged/undecided")
    operator.watch_until_healthy()


@pytest.mark.long
def test_late_rows_and_deletions_during_comparisons_are_no_difference(monkeypatch):
    monkeypatch.setattr(history_checks, "COMPARE_AGAIN_MS", 0)
    scene = with_history(log_keep_entries=1_000)
    scene.run_ms(20_000)
    for day in range(DAYS):
        scene.write(DEVICES[0], [day * DAY_MS + 1])
        scene.replicas_at(scene.nodes[day % 3])[0].flush_soon()
        scene.run_ms(1_500)
        scene.sql(f"DELETE FROM {DEVICES[0]}.v WHERE time = {day * DAY_MS + 1}")
        assert not any(node.node.report().differences for node in scene.nodes)


class NearlyFullScene(HistoryScene):
    """The reserve is 2 % of each disk."""

    DISK_BYTES = 50 * MIB

    def _settings(self, number):
        return replace(super()._settings(number), disk_reserve_mb=1)

    def interrupt(self, is_under_way, *victims):
        """Kill the nodes one after the other, each in the middle of a copy, unless that is over before."""
        for victim in victims:
            with self.counting_reads() as served:
                self.until(lambda served=served: served.bytes > 0 or not is_under_way(), 300_000)
            self.crash(victim)
            self.run_ms(500)
            victim.start()


@pytest.mark.long
@pytest.mark.parametrize("is_spread", [False, True], ids=["whole", "spread"])
def test_three_disks_that_are_80_percent_full_survive_a_return_a_repair_an_addition_and_a_removal(is_spread):
    scene = NearlyFullScene(text_bytes=100_000, segment_max_bytes=MIB // 2).boot()
    first, second, third = scene.nodes
    if is_spread:
        scene.sql(f"CREATE DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM=3")
    while scene.bytes_at(first) < 0.7 * scene.DISK_BYTES:
        scene.write_days(1)
    scene.sql("FLUSH")
    scene.run_ms(5_000)
    for node in scene.nodes:
        node.disk.capacity_bytes = node.disk.used_bytes * 5 // 4
    history_bytes = scene.bytes_at(first)

    scene.crash(first)
    scene.write_days(2)
    scene.write_until_the_log_is_dropped()
    with scene.counting_reads() as served:
        first.start()
        scene.interrupt(lambda: scene._objection() is not None, first, second, third)
        scene.compare_all_replicas()
    assert 0 < served.bytes < history_bytes / 4

    path = max(scene.files_at(second), key=second.disk.size)
    second.disk.flip_somewhere(path)
    second.damaged.add(path)
    scene.until(lambda: not scene.is_undamaged())
    with scene.counting_reads() as served:
        scene.interrupt(lambda: not scene.is_undamaged(), second, first, third)
        scene.until(lambda: second.disk.exists(f"damaged/{path}") and scene.is_undamaged())
        scene.compare_all_replicas()
    assert served.bytes < history_bytes / 4

    fourth = scene.add()
    fourth.disk.capacity_bytes = first.disk.capacity_bytes
    scene.run_ms(500)
    scene.interrupt(lambda: scene._objection() is not None, fourth, second)
    scene.balanced()
    scene.compare_all_replicas()

    scene.remove(first)
    scene.run_ms(500)
    scene.interrupt(lambda: scene._objection() is not None, fourth, third)
    scene.balanced()
    scene.compare_all_replicas()
    assert {second.host, third.host, fourth.host} == {node.ip for node in scene.growing.roster().nodes}

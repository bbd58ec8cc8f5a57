"""Several replicas of a group are damaged, and that costs at most the times at which all of them are."""

from contextlib import contextmanager
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.datagroup.copies.file_offers import FileOffers
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.transfer.range_sources import RangeUnavailable
from iotdb_cluster.pending import pause
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES, HistoryScene
from tests.sim.scenes.membership.test_health_scenes import Operator
from tests.sim.scenes.storage.test_copy_known_bugs import connected_to

pytestmark = pytest.mark.slow

DAYS = 5


@pytest.fixture(autouse=True)
def without_compaction(monkeypatch):
    """So the files of each day stay apart."""
    monkeypatch.setattr(Flusher, "_compact", lambda flusher: None)


def plant(**knobs):
    """The last deletion has outdated all checksums."""
    scene = HistoryScene(**knobs).boot()
    for _ in range(DAYS):
        scene.write_days(1)
        scene.sql("FLUSH")
    scene.sql(f"DELETE FROM {DEVICES[1]}.v WHERE time > 0")
    scene.points[DEVICES[1]] = {0: scene.points[DEVICES[1]][0]}
    scene.sql("FLUSH")
    scene.settle()
    return scene


def replica_at(scene, node):
    (member,) = scene.replicas_at(node)
    return member


def file_of_day(scene, node, day):
    member = replica_at(scene, node)
    file = next(file for file in member.store.files.data_files() if file.min_time // DAY_MS == day)
    return f"data/{member.group}/{file.directory_path}"


def damage(scene, node, day):
    path = file_of_day(scene, node, day)
    node.disk.flip(path, 10)
    node.damaged.add(path)
    node.node.groups.note_damage(path, "a test")
    return path


def are_undamaged(nodes):
    return all(node.is_alive and not node.damaged_files and not node.node.report().damaged_groups for node in nodes)


@contextmanager
def without_repairs():
    with patch.object(repair.RepairController, "_repair_all", AsyncMock()):
        yield


def assert_serves_day(scene, day):
    expected = sorted((time, value.decode()) for time, value in scene.points[DEVICES[0]].items())
    rows = scene.rows(f"SELECT v FROM {DEVICES[0]} WHERE time >= {day * DAY_MS} AND time < {(day + 1) * DAY_MS}")
    assert [row for row in expected if row[0] // DAY_MS == day] == rows


@pytest.mark.long
def test_three_replicas_that_start_with_damage_serve_other_times_and_repair_each_other():
    scene = plant()
    paths = [file_of_day(scene, node, day) for day, node in enumerate(scene.nodes)]
    for node, path in zip(scene.nodes, paths, strict=True):
        node.crash(power_loss=False)
        node.damaged.add(path)
    flipped, emptied, removed = scene.nodes
    flipped.disk.flip(paths[0], 10)
    emptied.disk.write_durably(paths[1], b"")
    removed.disk.remove(paths[2])
    with without_repairs():
        for node in scene.nodes:
            node.start()
        scene.run_ms(3_000)
        scene.write_days(1)
        assert_serves_day(scene, DAYS - 1)
        assert max(scene.points[DEVICES[0]]) == scene.rows(f"SELECT LAST v FROM {DEVICES[0]}")[0][0]

        # A crash leaves the file of an unfinished job. That must not make the catalog look outdated.
        removed.crash(power_loss=False)
        removed.disk.write_durably(paths[2].rpartition("/")[0] + "/99999.parquet", b"unfinished")
        removed.start()
        assert scene.replicas_at(removed)
    scene.until(lambda: are_undamaged(scene.nodes))
    scene.compare_all_replicas()


def test_a_repaired_replica_keeps_its_files_open_between_readers():
    scene = plant()
    node = scene.nodes[0]
    damage(scene, node, 0)
    scene.until(lambda: are_undamaged(scene.nodes))

    files = replica_at(scene, node).store.files
    path = next(files.data_files()).directory_path
    with files.access.opened.borrow(path, lambda: None, tuple) as first:
        pass
    with files.access.opened.borrow(path, lambda: None, tuple) as second:
        assert first is second


@pytest.mark.long
def test_two_survivors_repair_each_other_while_both_damaged_ranges_are_being_written(monkeypatch):
    offer_store = FileOffers.offer_store

    async def slow_offer(offers, *arguments, **options):
        """Writes go on before and after each offer, so no two replicas flush at one entry by chance."""
        clock = offers._member.context.clock
        await pause(Deadline.after(clock, 150))
        data = await offer_store(offers, *arguments, **options)
        await pause(Deadline.after(clock, 150))
        return data

    monkeypatch.setattr(FileOffers, "offer_store", slow_offer)
    scene = plant(log_keep_entries=1_000)
    *survivors, dead = scene.nodes
    scene.crash(dead)

    def write_and_flush_apart():
        for node in survivors:
            scene.write(DEVICES[0], [*range(0, 30, 10), *range(DAY_MS, DAY_MS + 30, 10)])
            scene.run_ms(30)
            for member in scene.replicas_at(node):
                member.flush_soon()

    write_and_flush_apart()
    for day, node in enumerate(survivors):
        damage(scene, node, day)
    # The stores flush nearly all the time, and each repair may wait seconds for a gap. A round takes about 70 ms.
    for _ in range(300):
        write_and_flush_apart()
        damaged = [node for node in survivors if node.node.report().damaged_groups]
        if not damaged:
            break
    assert [] == damaged
    dead.start()
    scene.compare_all_replicas()


@pytest.mark.long
@pytest.mark.parametrize("victim", [0, pytest.param(1, marks=pytest.mark.long)], ids=["receiver", "source"])
@pytest.mark.parametrize("moment", ["fetch", pytest.param("install", marks=pytest.mark.long)])
def test_a_repair_between_two_damaged_survivors_outlasts_a_kill(victim, moment):
    scene = plant()
    *survivors, dead = scene.nodes
    group = replica_at(scene, dead).group
    scene.crash(dead)
    for day, node in enumerate(survivors):
        damage(scene, node, day)

    def has_reached(node):
        if moment == "install":
            return node.node.groups.get(group) is None
        return any(path.startswith("repair/") and ".parquet" in path for path in node.disk.files())

    scene.scheduler.run_until(scene.scheduler.now_us + 30_000_000, lambda: any(map(has_reached, survivors)))
    survivors.sort(key=has_reached, reverse=True)
    assert has_reached(survivors[0])
    survivors[victim].crash(power_loss=True)
    survivors[victim].start()
    scene.until(lambda: are_undamaged(survivors))
    dead.start()
    scene.compare_all_replicas()


@pytest.mark.long
def test_a_range_that_nobody_has_is_named_holds_up_no_other_and_waits_for_a_person(tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.backup.sources.REPAIR_WAIT_S", 0.1)
    scene = plant()
    scene.watch.is_on = False
    first = scene.nodes[0]
    group = replica_at(scene, first).group
    lost = [damage(scene, node, 1) for node in scene.nodes]
    other = damage(scene, first, 3)
    operator = Operator(scene)
    operator.watch_until(lambda _: operator.messages.count("cannot vouch for these times either") == 3)
    scene.until(lambda: not first.disk.exists(other))
    operator.watch(3_000)
    assert f"{DATABASE} from 1970-01-01T00:00:00" in operator.messages
    assert f"--give-up {lost[0]}'" in operator.messages
    assert all(node.disk.exists(path) for node, path in zip(scene.nodes, lost, strict=True))
    assert_serves_day(scene, 3)
    with pytest.raises(RangeUnavailable, match=f"{DATABASE} from the timestamp {DAY_MS} to"):
        BackupCalls(scene).back_up(tmp_path)

    second = scene.nodes[1]
    of_that_day = [file for file in replica_at(scene, second).store.files.data_files() if file.min_time // DAY_MS == 1]
    first.crash(power_loss=False)
    assert 1 == len(set_aside(first.disk, f"data/{group}", [lost[0]]))
    first.start()
    scene.until(scene.is_undamaged)
    stores = [replica_at(scene, node).store for node in scene.nodes]
    assert [1, 1, 1] == [len(store.history.present(DATABASE).owner.losses) for store in stores]
    for file in of_that_day:
        path = f"data/{group}/{file.directory_path}"
        assert second.disk.exists(path) or second.disk.exists(f"damaged/{path}")
    assert_serves_day(scene, 2)


@pytest.mark.long
def test_a_range_that_only_an_absent_node_has_waits_for_it_although_it_needs_a_snapshot():
    scene = plant()
    *survivors, absent = scene.nodes
    member = replica_at(scene, absent)
    member.flush_soon()
    scene.until(lambda: member.store.covered == member.applied)
    scene.crash(absent)
    scene.write_until_the_log_is_dropped()
    for node in survivors:
        damage(scene, node, 1)
    operator = Operator(scene)
    operator.watch_until(lambda _: operator.messages.count(f"The repair waits for {absent.host}") == 2)
    needed = replica_at(scene, survivors[0]).applied
    with without_repairs():
        scene.run_ms(3_000)
        absent.start()
        scene.until(lambda: replica_at(scene, absent).applied >= needed)
    scene.until(scene.is_undamaged)
    scene.compare_all_replicas()


@pytest.mark.long
def test_a_backup_takes_each_range_from_the_survivor_that_has_it(tmp_path):
    scene = plant()
    *survivors, dead = scene.nodes
    scene.crash(dead)
    calls = BackupCalls(scene)
    with without_repairs(), connected_to(scene, survivors[0]):
        scene.write_days(1)
        for day, node in enumerate(survivors):
            damage(scene, node, day)
        calls.back_up(tmp_path)
    dead.start()
    scene.until(scene.is_undamaged)
    scene.sql(f"DROP DATABASE {DATABASE}")
    calls.restore(tmp_path, DATABASE, DATABASE)
    scene.compare_all_replicas()


@pytest.mark.long
@pytest.mark.parametrize("is_killed", [False, pytest.param(True, marks=pytest.mark.long)])
def test_snapshots_and_moves_end_although_all_their_sources_are_damaged(is_killed):
    scene = plant()
    scene.watch.is_on = False
    group = scene.owner(DATABASE)
    header = next(node for node in scene.nodes if node.node.context.me.identifier == group)
    with without_repairs():
        for day, node in enumerate(scene.nodes):
            damage(scene, node, day)
        new = scene.add()
        if is_killed:
            with scene.counting_reads() as served:
                scene.until(lambda: served.bytes > 0)
            for node in (new, header):
                scene.crash(node)
                node.start()
        scene.balanced()
        scene.remove(header)
        scene.balanced()
        assert group != scene.owner(DATABASE)
        scene.compare_all_replicas()


def test_a_chosen_range_comes_from_the_chosen_member_and_no_other_range_does():
    scene = plant()
    node, source, _ = scene.nodes
    member = replica_at(scene, node)
    before = set(member.store.files.data_files())
    times = UnknownRange(DATABASE, DAY_MS, DAY_MS, UnknownCause.OUTVOTED)
    with without_repairs():
        chosen, other = damage(scene, node, 1), damage(scene, node, 3)
        done = node.node._controllers.repairs.choices.replace_range(member, source.node.context.me.identifier, times)
        scene.until(lambda: done.done)
        done.result()
        assert {1} == {
            file.min_time // DAY_MS for file in before if not member.store.files.data_file(file.directory_path)
        }
        assert (True, True) == (node.disk.exists(f"damaged/{chosen}"), node.disk.exists(other))
    scene.until(scene.is_undamaged)
    scene.compare_all_replicas()

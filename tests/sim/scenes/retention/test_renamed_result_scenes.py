"""`iotdb-cluster rename` moves the results of continuous queries, even if their raw points have expired."""

from collections import Counter
from functools import partial
from itertools import count
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.apps.copying.watched_writes import WatchedWriter
from iotdb_cluster.cli.rename_command import STILL_WRITTEN
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.pending import Pending
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.continuous.update import WindowUpdate
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.cluster.lost_files import lose_files
from tests.sim.cluster.query_scene import COARSE, COARSE_MS, FINE, FINE_MS
from tests.sim.cluster.rename_scene import KILLED, Killed, RenameScene, at_call, run_rename

OLD, NEW = "root.raw.old", "root.raw.new"
MINUTES = 6
MOVED = FINE.replace("fine BEGIN", "moved BEGIN").replace("root.raw", "root.moved").replace("root.fine", "root.m")


def plant(*queries, nodes=1, devices=("old", "other")):
    """Each device has a point every four seconds. The first two minutes and half a window have expired."""
    scene = RenameScene(nodes)
    for device in devices:
        scene.write(device, range(scene.start, scene.start + MINUTES * COARSE_MS, 4_000))
    scene.run(*queries)
    scene.come_to_rest()
    scene.expire_before("root.raw", scene.start + 2 * COARSE_MS + FINE_MS // 2)
    scene.come_to_rest()
    return scene


def check_results(scene, device="old", new="new"):
    scene.come_to_rest()
    assert scene.sums(device, FINE_MS) == scene.points(f"root.fine.{new}")
    assert scene.sums(device, COARSE_MS) == scene.points(f"root.coarse.{new}")
    assert [] == [path for path in scene.schema() if f".{device}." in path]


def test_two_tiers_follow():
    scene = plant(FINE, COARSE)
    output = scene.rename(OLD, NEW)
    assert "36 results in 1 series of fine from root.fine.old.s to root.fine.new.s" in output
    check_results(scene)
    assert scene.points("root.raw.other") == scene.points(NEW)
    assert [] == scene.problems()


def test_points_that_expire_meanwhile_change_no_result():
    scene = plant(FINE, COARSE)
    scene.expire_before("root.fine", scene.start + COARSE_MS + FINE_MS)
    scene.rename(OLD, NEW, before_call=at_call("WRITE", lambda: scene.run_ms(13_000), 0))
    scene.come_to_rest()
    assert scene.points("root.fine.other") == scene.points("root.fine.new")
    assert scene.sums("old", COARSE_MS) == scene.points("root.coarse.new")


@pytest.mark.parametrize("ttl", ["INF", "1d"])
def test_a_data_group_that_still_follows_an_earlier_ttl_makes_no_point_count_as_expired(ttl):
    scene = RenameScene(ttl_check_interval_ms=60_000)
    scene.write("old", range(scene.start, scene.start + COARSE_MS, 4_000))
    scene.run("CREATE DATABASE root.moved", "SET TTL TO root.moved 5m", f"SET TTL TO root.raw {ttl}")
    with patch.object(TtlChanges, "_expire", AsyncMock()):  # The node dies before it has told the data groups.
        scene.sql(f"SET TTL TO root.moved {ttl}")
    scene.rename(OLD, "root.moved.new")
    assert scene.written["old"] == scene.points("root.moved.new")


def test_a_window_with_points_of_both_names_is_computed_again():
    scene = plant(FINE, COARSE)
    scene.write("new", range(scene.start + MINUTES * COARSE_MS - 1_001, scene.start + 7 * COARSE_MS, 1_000), 3)
    scene.come_to_rest()
    scene.written["old"] |= scene.written["new"]
    scene.rename(OLD, NEW)
    check_results(scene)


def test_another_database_learns_which_points_had_expired():
    scene = plant(FINE, COARSE)
    scene.sql("UNSET TTL TO root.raw")
    assert "would not read root.moved.new.s" in scene.refusal(OLD, "root.moved.new")
    scene.sql(MOVED)
    assert "query coarse reads root.fine.old.s" in scene.refusal(OLD, "root.moved.new")
    scene.sql("DROP CQ coarse")
    scene.rename(OLD, "root.moved.new")
    scene.come_to_rest()
    assert scene.sums("old", FINE_MS) == scene.points("root.m.new")


@pytest.mark.parametrize(("new", "results"), [(NEW, "root.fine.new"), ("root.moved.new", "root.m.new")])
def test_expired_points_that_are_waiting_for_a_query_reach_its_results(new, results):
    scene = plant(FINE, MOVED)
    compute, resumes_at = ContinuousQueryRun.compute, scene.now + 2 * COARSE_MS

    async def held_up(run, pending):
        if run._query.name == "fine" and scene.now < resumes_at:
            raise NoLeader("held up")
        return await compute(run, pending)

    scene.sql("CREATE DATABASE root.moved")
    scene.sql(f"SET TTL TO root.moved {scene.ttls()['root.raw']}ms")
    with patch.object(ContinuousQueryRun, "compute", held_up):
        scene.write("old", [scene.now - scene.ttls()["root.raw"] + 2 * FINE_MS], 100)
        scene.run_ms(COARSE_MS)
        scene.rename(OLD, new)
        scene.run_ms(2 * COARSE_MS)
    assert scene.sums("old", FINE_MS) == scene.points(results)


def test_a_run_that_has_read_the_old_series_does_not_bring_their_results_back():
    scene = plant(FINE, COARSE)
    write, resumed = WindowUpdate._write, Pending()

    async def held_up(update, pieces, part):
        await resumed
        await write(update, pieces, part)

    with patch.object(WindowUpdate, "_write", held_up):
        scene.write("old", [scene.start + 9 * COARSE_MS])
        scene.run_ms(3_000)
        resume_soon = partial(scene.scheduler.after, 1_000_000, lambda: resumed.resolve(None))
        scene.rename(OLD, NEW, before_call=at_call("DELETE", resume_soon))
        check_results(scene)


def test_an_old_path_that_is_written_again_keeps_the_results_of_its_new_points():
    """Under the new path alone, they would outlast a DELETE of these points."""
    scene, new, calls = plant(FINE, "CREATE DATABASE root.moved", MOVED), "root.moved.new", []
    time = scene.start + (MINUTES + 1) * COARSE_MS

    def write_before_the_results_are_watched(call):
        calls.append(call)
        if call == "WATCH" and "DELETE" in calls and "written" not in calls:
            calls.append("written")
            scene.sql(f"INSERT INTO {OLD}(time, s) VALUES ({time}, -77)")
            scene.come_to_rest()

    status, output = run_rename(scene, OLD, new, before_call=write_before_the_results_are_watched)
    assert (STILL_WRITTEN, True) == (status, "was created again" in output)
    scene.sql(f"DELETE FROM {OLD}.s, {new}.s WHERE s = -77")
    scene.rename(OLD, new)
    scene.come_to_rest()
    assert scene.sums("old", FINE_MS) == scene.points("root.m.new")


def test_a_result_of_points_that_were_in_a_lost_file_stays():
    scene = RenameScene()
    scene.run(FINE, MOVED)
    scene.write("old", [scene.start, scene.start + 1])
    scene.come_to_rest()
    assert lose_files(scene, "root.raw", MarkedSpan(scene.start, scene.start))
    sums = scene.sums("old", FINE_MS)
    scene.write("old", [scene.start + 2])
    scene.come_to_rest()
    scene.rename(OLD, "root.moved.new")
    scene.come_to_rest()
    assert sums == scene.points("root.m.new")


def test_a_database_is_renamed_after_its_query_got_the_new_path():
    scene = plant(FINE, COARSE)
    assert "Or drop this one" in scene.refusal("root.raw", "root.works")
    scene.run("DROP CQ fine", FINE.replace("root.raw", "root.works"))
    # No query reads the old database now, and the new one keeps expired points, because its query cannot run.
    with patch.object(ContinuousQueryRun, "compute", side_effect=NoLeader("held up")):
        scene.rename("root.raw", "root.works", before_call=at_call("mergeSchema", scene.come_to_rest, 0))
    scene.come_to_rest()
    assert scene.sums("old", FINE_MS) == scene.points("root.fine.old")


def test_the_results_of_one_series_follow_under_their_own_names():
    scene = plant(
        FINE, "CREATE CQ low BEGIN SELECT min_value(**) INTO root.x.::(${3}_min) FROM root.raw GROUP BY(10s) END"
    )
    before = scene.rows("SELECT s_min FROM root.x.old")
    scene.rename(f"{OLD}.s", f"{OLD}.t")
    scene.come_to_rest()
    assert before == scene.rows("SELECT t_min FROM root.x.old")
    assert ["root.fine.old.t", "root.raw.old.t", "root.x.old.t_min"] == sorted(scene.schema("root.*.old.*"))


def test_a_renamed_result_leaves_the_ttl_of_its_device():
    scene = plant(FINE)
    scene.sql("SET TTL TO root.fine.old 9d")
    scene.rename(f"{OLD}.s", f"{OLD}.t")
    assert "root.fine.old" in scene.ttls()


def test_several_results_of_one_series_are_not_mixed_up():
    query = "SELECT count(s), sum(s) * 5 INTO root.x.::(n, total) FROM root.raw.* GROUP BY(10s) ALIGN BY DEVICE"
    scene = plant(f"CREATE CQ both BEGIN {query} END")
    before = scene.rows("SELECT n, total FROM root.x.old")
    assert "would not read root.raw.old.t" in scene.refusal(f"{OLD}.s", f"{OLD}.t")
    scene.rename(OLD, NEW)
    scene.come_to_rest()
    assert before == scene.rows("SELECT n, total FROM root.x.new")


def test_a_query_whose_target_lacks_the_renamed_level_gets_the_points_of_both_paths():
    scene = plant(FINE.replace("root.fine.::(::)", "root.fine.all(::)"), devices=["old"])
    scene.write("new", [scene.start + 9 * COARSE_MS])
    scene.come_to_rest()
    assert "leaves one of them out" in scene.rename(OLD, NEW, before_call=at_call("DELETE", scene.come_to_rest))
    scene.come_to_rest()
    assert scene.sums("old", FINE_MS) | scene.sums("new", FINE_MS) == scene.points("root.fine.all")


def test_a_name_that_changes_the_order_of_fixed_targets_is_refused():
    scene = plant("CREATE CQ fixed BEGIN SELECT sum(s) INTO root.x.d(first, second) FROM root.raw.* GROUP BY(10s) END")
    assert "query fixed would mix up results" in scene.refusal(OLD, "root.raw.zulu")


def test_the_loss_of_a_partly_expired_window_with_points_of_both_names_stays():
    scene = RenameScene()
    scene.write("old", range(scene.start, scene.start + COARSE_MS, 1_000))
    scene.write("new", [scene.start + 1])
    scene.sql(FINE.replace("10s", "10m"))
    scene.come_to_rest()
    scene.expire_before("root.raw", scene.start + 2)
    own = scene.points("root.fine.new")
    assert "SHOW CQ LOSSES lists" in scene.rename(OLD, NEW)
    assert own == scene.points("root.fine.new")
    assert "query_results_lost" in scene.problems()


def test_a_series_that_a_condition_names_and_a_result_are_refused():
    scene = RenameScene()
    scene.sql(f"INSERT INTO {OLD}(time, s, is_on) VALUES ({scene.start}, 1, true)")
    scene.sql(FINE.replace("sum(*)", "sum(s)").replace("GROUP BY", "WHERE is_on = true GROUP BY"))
    scene.come_to_rest()
    assert "query fine reads root.raw.old.is_on" in scene.refusal(f"{OLD}.is_on", f"{OLD}.runs")
    assert "query fine writes to root.fine.old" in scene.refusal("root.fine.old", "root.fine.new")


@pytest.mark.parametrize("has_own_points", [False, True])
def test_a_window_that_a_killed_run_has_half_copied_gets_its_result_back_after_it_has_expired(has_own_points):
    scene = plant(FINE, COARSE)
    if has_own_points:
        scene.write("new", [scene.start + MINUTES * COARSE_MS - 1], 3)
        scene.come_to_rest()
    expected = {width: Counter(scene.sums("old", width)) for width in (FINE_MS, COARSE_MS)}
    write = WatchedWriter.write

    def write_half(writer, rows):
        if rows.devices != (NEW,):
            return write(writer, rows)
        # The window that begins at five minutes and ten seconds has two points, and only the first is copied.
        write(writer, rows.slice(0, int(rows.times.searchsorted(scene.start + 313_000))))
        raise Killed

    with patch.object(WatchedWriter, "write", write_half):
        assert KILLED == run_rename(scene, OLD, NEW).status
    scene.come_to_rest()
    assert 1 == scene.points("root.fine.new")[scene.start + 310_000]
    scene.expire_before("root.raw", scene.start + 325_000)
    scene.come_to_rest()
    if has_own_points:
        for width, sums in expected.items():
            sums.update(scene.sums("new", width))
    scene.rename(OLD, NEW)
    scene.come_to_rest()
    assert expected[FINE_MS] == scene.points("root.fine.new")
    assert expected[COARSE_MS] == scene.points("root.coarse.new")


def test_a_late_point_that_the_new_path_gets_during_the_copy_counts_in_its_results():
    scene = plant(FINE, COARSE)

    def write_late():
        scene.write("new", [scene.start + 5 * COARSE_MS + 1], 100)
        scene.run_ms(3_000)

    # The first two writes copy the results, and the third the raw points.
    scene.rename(OLD, NEW, before_call=at_call("WRITE", write_late, 3))
    scene.written["old"] |= scene.written["new"]
    check_results(scene)


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.long)])
def test_the_same_command_finishes_after_a_kill_before_each_change(nodes):
    """Each run gets one change further than the one before it. With three nodes, a leader dies with the command."""
    scene = plant(FINE, COARSE, nodes=nodes)
    kills = 0
    while True:
        changes = count()

        def before_call(call, changes=changes):
            if call in ("WRITE", "DELETE") and next(changes):
                raise Killed

        status, output = run_rename(scene, OLD, NEW, before_call=before_call)
        if status != KILLED:
            break
        kills += 1
        if nodes > 1:
            leader = scene.leader(scene.owner("root.raw"))
            scene.crash(leader)
            scene.run_ms(3_000)
            leader.start()
        scene.run_ms(7_000)
    assert (0, True) == (status, kills >= 5), output
    check_results(scene)


def test_the_results_of_all_devices_follow_a_field_that_is_renamed_by_a_pattern(monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.rename.results._SERIES_AT_ONCE", 1)
    scene = plant(FINE)
    before = {device: scene.points(f"root.fine.{device}") for device in ("old", "other")}
    scene.rename("root.raw.*.s", "root.raw.*.t")
    scene.come_to_rest()
    assert before == {device: dict(scene.rows(f"SELECT t FROM root.fine.{device}")) for device in before}
    assert [] == [path for path in scene.schema() if path.endswith(".s")]


def test_results_in_a_retention_policy_follow_as_results():
    scene = plant(FINE.replace("root.fine", "root.`raw@fine`"))
    before = scene.points("root.`raw@fine`.old")
    assert "also rename" not in scene.rename(OLD, NEW)
    assert before == scene.points("root.`raw@fine`.new")

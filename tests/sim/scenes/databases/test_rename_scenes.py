"""`iotdb-cluster rename` without continuous queries: what it keeps, what it refuses, and writes in between."""

import json
from itertools import count

import pytest

from iotdb_cluster.apps.copying import series_scans
from iotdb_cluster.pending import Pending
from iotdb_cluster.server.requests.watches import DatabaseWatch
from iotdb_cluster.types.plans import WatchStep
from tests.sim.cluster.rename_scene import KILLED, Killed, RenameScene, at_call, kill, run_rename

OLD, NEW = "root.plant.pmup", "root.plant.pump"
DAY_MS = 86_400_000


@pytest.fixture
def scene():
    return plant(RenameScene())


def plant(scene):
    scene.run(
        f"CREATE TIMESERIES {OLD}.bar(pressure) FLOAT TAGS(hall=north) ATTRIBUTES(unit=bar)",
        f"CREATE TIMESERIES {OLD}.day DATE",
        f"CREATE TIMESERIES {OLD}.motor.`a.b` STRING",
        f"CREATE TIMESERIES {OLD}.motor.unused BOOLEAN",
        f"INSERT INTO {OLD}(time, bar, day) VALUES ({scene.start}, 3.5, '2024-03-01'), ({scene.start + 1}, 0.25, null)",
        f"INSERT INTO {OLD}.motor(time, `a.b`) VALUES ({scene.start + 2}, 'warm')",
        f"INSERT INTO {OLD}2(time, bar) VALUES ({scene.start}, 7)",
    )
    return scene


def content(scene, path):
    """The schema and the rows below a path, without that path."""
    schema = {series.removeprefix(path): facts for series, facts in scene.schema(f"{path}.**").items()}
    return schema, scene.rows(f"SELECT ** FROM {path}") if schema else []


def bars(scene, device):
    return {time - scene.start: value for time, value in scene.rows(f"SELECT bar FROM {device}")}


def insert(scene, device, offset, value):
    scene.sql(f"INSERT INTO {device}(time, bar) VALUES ({scene.start + offset}, {value})")


@pytest.mark.parametrize("new", [NEW, "root.other.hall.`1`", "root.alone"])
def test_a_device_keeps_everything_below_it(scene, new):
    before, neighbour = content(scene, OLD), content(scene, f"{OLD}2")
    assert "move 4 points in 4 series" in scene.rename(OLD, new)
    assert (before, neighbour, ({}, [])) == (content(scene, new), content(scene, f"{OLD}2"), content(scene, OLD))
    assert "nothing left" in scene.rename(OLD, new)


def test_a_dry_run_and_a_missing_confirmation_change_nothing(scene):
    before = scene.schema()
    assert "create the database root.other" in scene.rename(OLD, "root.other.pump", dry_run=True)
    assert "--yes" in scene.refusal(OLD, NEW, yes=False)
    assert before == scene.schema()


@pytest.mark.parametrize(("name", "alias"), [("p", "pressure"), ("pressure", None)])
def test_a_series_is_renamed_while_its_neighbour_is_written(scene, name, alias):
    times = count(scene.start)
    write = lambda call: scene.sql(f"INSERT INTO {OLD}(time, day) VALUES ({next(times)}, '2024-03-02')")  # noqa: E731
    _, *facts = scene.schema()[f"{OLD}.bar"]
    scene.rename(f"{OLD}.bar", f"{OLD}.{name}", before_call=lambda call: call == "DELETE" and write(call))
    assert (alias, *facts) == scene.schema()[f"{OLD}.{name}"]
    assert f"{OLD}.bar" not in scene.schema()
    assert [3.5, 0.25] == [value for _, value in scene.rows(f"SELECT {name} FROM {OLD}")]


def test_histories_are_merged_and_the_wider_type_counts(scene):
    scene.run(
        f"CREATE TIMESERIES {NEW}.bar DOUBLE TAGS(hall=south)",
        f"CREATE TIMESERIES {OLD}.count INT64",
        f"CREATE TIMESERIES {NEW}.count INT32",
        f"INSERT INTO {OLD}(time, count) VALUES ({scene.start}, {2**60 + 1})",
    )
    insert(scene, NEW, 1, 0.25)
    insert(scene, NEW, 9, 0.1)
    assert "keeps its tag hall 'south', and does not get 'north'" in scene.rename(OLD, NEW)
    assert {0: 3.5, 1: 0.25, 9: 0.1} == bars(scene, NEW)
    assert [(scene.start, 2**60 + 1)] == scene.rows(f"SELECT count FROM {NEW}")
    alias, data_type, tags, attributes = scene.schema()[f"{NEW}.bar"]
    assert ("pressure", "DOUBLE") == (alias, data_type)
    assert ({"hall": "south"}, {"unit": "bar"}) == (json.loads(tags), json.loads(attributes))


@pytest.mark.parametrize(
    ("statements", "old", "new", "message"),
    [
        ([], "root.plant.*", "root.other", "different wildcards"),
        ([], "root.**.a.**", "root.**.b.**", "has ** twice"),
        ([], "root.plant.*.bar", "root.plant.pmup2.*", "would be both an old and a new path"),
        ([f"CREATE TIMESERIES {NEW}.bar FLOAT ATTRIBUTES(unit=kPa)"], OLD, NEW, f"is in 'bar', but {NEW}.bar is in"),
        ([], OLD, f"{OLD}.motor.x", "lies below the other"),
        ([], "root.plant.nothing", NEW, "there is no series, device or database"),
        ([], f"{OLD}.pressure", f"{OLD}.p", f"is an alias of {OLD}.bar"),
        ([], f"{OLD}.day", f"{OLD}.pressure", f"which means {OLD}.bar"),
        ([], f"{OLD}.bar", f"{OLD}.motor", "has series below it"),
        ([], f"{OLD}.bar", "root.other", "root.other"),
        ([], OLD, f"{OLD}2.bar.x", f"{OLD}2.bar is a series"),
        (["CREATE DATABASE root.deep.a"], OLD, "root.deep.b", "root.deep"),
        ([f"CREATE TIMESERIES {NEW}.day INT32"], OLD, NEW, f"{OLD}.day is DATE, but {NEW}.day is INT32"),
        ([f"CREATE TIMESERIES {NEW}.x(pressure) FLOAT"], OLD, NEW, f"which means {NEW}.x"),
        ([f"INSERT INTO {NEW}(time, bar) VALUES (START, 3.75)"], OLD, NEW, f"has 3.5, and {NEW}.bar has 3.75"),
        (
            [
                f"CREATE TIMESERIES {OLD}.n INT64",
                f"CREATE TIMESERIES {NEW}.n DOUBLE",
                f"INSERT INTO {OLD}(time, n) VALUES (START, {2**53 + 1})",
            ],
            OLD,
            NEW,
            "would round",
        ),
        (
            [
                f"CREATE TIMESERIES {OLD}.n DOUBLE",
                f"CREATE TIMESERIES {NEW}.n INT64",
                f"INSERT INTO {NEW}(time, n) VALUES (START, {2**53 + 1})",
            ],
            OLD,
            NEW,
            "would round",
        ),
        (
            [
                f"CREATE TIMESERIES {NEW}.n INT32",
                f"INSERT INTO {OLD}(time, n) VALUES (START, 1.5)",
                f"INSERT INTO {NEW}(time, n) VALUES (START, 1)",
            ],
            OLD,
            NEW,
            "cannot be merged",
        ),
    ],
)
def test_refusals(scene, statements, old, new, message):
    scene.run(*(statement.replace("START", str(scene.start)) for statement in statements))
    assert message in scene.refusal(old, new)


def follow_remedy(scene, output, begin, end):
    """Run each statement that a refusal proposes."""
    proposed = [begin + line.split(begin)[1].split(end)[0] for line in output.splitlines() if begin in line]
    assert proposed
    scene.run(*proposed)


def test_the_remedy_for_different_values_works(scene):
    insert(scene, NEW, 0, 9)
    follow_remedy(scene, scene.refusal(OLD, NEW), "DELETE FROM", "\n")
    scene.rename(OLD, NEW)
    assert {0: 9, 1: 0.25} == bars(scene, NEW)


def test_only_the_main_account_may_rename(scene):
    scene.run(
        "CREATE USER clerk 'secret-123456'",
        "GRANT ALL ON root.** TO USER clerk",
        "GRANT BACKUP ON root.** TO USER clerk",
    )
    assert "only root may" in scene.refusal(OLD, NEW, user="clerk", password="secret-123456")


# -- TTLs, tag keys, databases and access


@pytest.mark.parametrize(
    ("before", "new", "after"),
    [
        ({"root.plant": 9}, NEW, {"root.plant": 9}),
        ({OLD: 5, f"{OLD}.**": 7, "root.plant": 9}, NEW, {NEW: 5, f"{NEW}.**": 7, "root.plant": 9}),
        ({f"{OLD}.motor": 9, "root.plant": 9}, NEW, {f"{NEW}.motor": 9, "root.plant": 9}),
        ({"root.plant": 9}, "root.b.pump", {"root.b.pump": 9, "root.b.pump.**": 9, "root.plant": 9}),
    ],
)
def test_each_device_keeps_its_ttl(scene, before, new, after):
    scene.run(*(f"SET TTL TO {rule} {days}d" for rule, days in before.items()))
    scene.rename(OLD, new)
    assert {rule: days * DAY_MS for rule, days in after.items()} == scene.ttls()


def test_a_shorter_ttl_at_the_new_path_deletes_nothing(scene):
    scene.run("CREATE DATABASE root.short", "SET TTL TO root.short 1m")
    before = content(scene, OLD)
    assert "to INF" in scene.rename(OLD, "root.short.pump")
    scene.come_to_rest()
    assert before == content(scene, "root.short.pump")


def test_a_new_ttl_never_governs_an_existing_device(scene):
    scene.run(
        f"SET TTL TO {OLD}.motor INF", f"SET TTL TO {OLD}.** 1m", f"INSERT INTO {OLD}.fan(time, bar) VALUES (now(), 1)"
    )
    insert(scene, f"{NEW}.motor", 7, 1)
    scene.rename(OLD, NEW)
    assert {7: 1} == bars(scene, f"{NEW}.motor")

    insert(scene, "root.other.oven", 7, 1)
    assert "root.other.oven has INF" in scene.refusal(f"{NEW}.fan", "root.other")


def test_a_merge_needs_equal_ttls(scene):
    scene.sql(f"SET TTL TO {OLD} 5d")
    insert(scene, NEW, 9, 1)
    follow_remedy(scene, scene.refusal(OLD, NEW), "SET TTL", "\n")
    scene.rename(OLD, NEW)
    assert {NEW: 5 * DAY_MS} == scene.ttls()


def test_the_remedy_for_different_ttls_has_no_minutes_because_the_prompt_refuses_them(scene):
    scene.sql(f"SET TTL TO {OLD} 90m")
    insert(scene, NEW, 9, 1)
    assert f"SET TTL TO {NEW} 5400s" in scene.refusal(OLD, NEW)


def claim_tag_keys(scene, path, *keys):
    node, over = scene.nodes[0], []
    claim = node.node.parts().writes.databases.claim_tag_keys([(path, keys)], node.node.context.write_deadline())
    node.run(claim, lambda _, error: over.append(error))
    scene.until(lambda: bool(over))
    assert [None] == over


@pytest.mark.parametrize(
    ("old", "new", "series", "line"),
    [
        ("root.plant.press.a", "root.plant.press.b", "root.plant.press.b.v", "b"),
        ("root.plant.press", "root.plant.punch", "root.plant.punch.a.v", "a"),
        ("root.plant.press.a", "root.other.punch.b", "root.other.punch.b.v", "b"),
        ("root.plant", "root.works", "root.works.press.a.v", "a"),
        ("root.plant.press.a", "root.plant.single", "root.plant.single.v", "a"),
    ],
)
def test_the_tags_of_line_protocol_stay(scene, old, new, series, line):
    claim_tag_keys(scene, "root.plant.press", "line")
    scene.sql(f"INSERT INTO root.plant.press.a(time, v) VALUES ({scene.start}, 1)")
    scene.rename(old, new)
    assert {"line": line} == json.loads(scene.schema()[series][2])


def test_other_tag_keys_at_the_new_path_are_refused(scene):
    claim_tag_keys(scene, "root.plant.press", "line")
    claim_tag_keys(scene, "root.plant.punch", "site")
    scene.sql(f"INSERT INTO root.plant.press.a(time, v) VALUES ({scene.start}, 1)")
    assert "for the tags line, but" in scene.refusal("root.plant.press", "root.plant.punch")


def test_a_spread_database_keeps_its_groups_and_its_ttls():
    scene = RenameScene(3)
    scene.run("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=3", "SET TTL TO root.plant 9d")
    scene.sql("SET TTL TO root.plant.future.** 5d")
    for number in range(12):
        insert(scene, f"root.plant.d{number}", number, number)
    before = content(plant(scene), "root.plant")
    scene.rename("root.plant", "root.works")
    assert before == content(scene, "root.works")
    assert ("root.works",) == scene.leader().node.cluster.state.databases
    assert 3 == len(scene.table.regions_of("root.works"))
    assert {"root.works": 9 * DAY_MS, "root.works.future.**": 5 * DAY_MS} == scene.ttls()


def test_nobody_gains_or_loses_access(scene):
    scene.run(
        "CREATE USER anna 'secret-123456'",
        "CREATE USER bert 'secret-123456'",
        "CREATE USER carl 'secret-123456'",
        "CREATE ROLE staff",
        "GRANT ROLE staff TO anna",
        f"GRANT READ_DATA ON {OLD}.** TO ROLE staff",
        f"GRANT WRITE_DATA ON {NEW}.** TO USER bert",
        "GRANT READ_DATA ON root.plant.** TO USER carl",
        f"GRANT USER bert PRIVILEGES 'CREATE_TIMESERIES' ON {OLD}",
    )
    output = scene.refusal(OLD, NEW)
    assert "user anna would lose READ_DATA" in output
    assert "user bert would gain WRITE_DATA" in output
    assert "user carl has READ_DATA on root.plant.**" in output
    assert "user carl would" not in output
    follow_remedy(scene, output.replace(". Otherwise", ", or"), "GRANT ", ", or")
    scene.rename(OLD, NEW)


@pytest.mark.parametrize("rest", [".pmup.**", ".pmup.motor.**", ".pmup.bar"])
def test_the_remedy_for_a_grant_below_the_renamed_path_gives_no_more_than_that_grant(scene, rest):
    scene.run(
        "CREATE USER anna 'secret-123456'",
        "CREATE USER bert 'secret-123456'",
        f"GRANT READ_DATA ON root.plant{rest} TO USER anna",
        f"GRANT WRITE_DATA ON root.works{rest} TO USER bert",
    )
    output = scene.refusal("root.plant", "root.works")
    assert f"GRANT READ_DATA ON root.works{rest} TO USER anna" in output
    assert f"GRANT WRITE_DATA ON root.plant{rest} TO USER bert" in output
    follow_remedy(scene, output.replace(". Otherwise", ", or"), "GRANT ", ", or")
    scene.rename("root.plant", "root.works")


def test_the_remedy_for_a_grant_above_the_renamed_path_covers_no_other_series(scene):
    scene.run(
        "CREATE USER anna 'secret-123456'",
        "CREATE USER bert 'secret-123456'",
        "GRANT READ_DATA ON root.plant.** TO USER anna",
        "GRANT READ_DATA ON root.public.** TO USER bert",
    )
    output = scene.refusal(OLD, "root.public.pmup")
    assert "GRANT READ_DATA ON root.public.pmup.** TO USER anna" in output
    assert f"GRANT READ_DATA ON {OLD}.** TO USER bert" in output
    follow_remedy(scene, output.replace(". Otherwise", ", or"), "GRANT ", ", or")
    scene.rename(OLD, "root.public.pmup")


# -- what happens meanwhile


def test_a_collector_on_the_old_path_stops_the_deletion_and_loses_nothing(scene):
    offsets = count(10)
    status, output = run_rename(
        scene, OLD, NEW, before_call=at_call("DELETE", lambda: insert(scene, OLD, next(offsets), 1), 0)
    )
    assert (3, True) == (status, "still in use" in output), output
    expected = {0: 3.5, 1: 0.25, 10: 1, 11: 1}
    assert expected == bars(scene, OLD)
    scene.rename(OLD, NEW)
    assert expected == bars(scene, NEW)


def test_a_new_series_below_the_old_path_is_not_deleted(scene):
    status, _ = run_rename(scene, OLD, NEW, before_call=at_call("WRITE", lambda: insert(scene, f"{OLD}.x", 5, 1)))
    assert (3, {5: 1}) == (status, bars(scene, f"{OLD}.x"))


def test_a_point_that_a_collector_writes_to_the_new_path_is_not_overwritten(scene):
    status, output = run_rename(scene, OLD, NEW, before_call=at_call("WRITE", lambda: insert(scene, NEW, 1, 8)))
    assert (1, True) == (status, "cannot be merged" in output), output
    assert ({0: 3.5, 1: 0.25}, {0: 3.5, 1: 8}) == (bars(scene, OLD), bars(scene, NEW))


def test_a_collector_that_writes_between_the_old_points_does_not_block_the_copy(scene):
    insert(scene, OLD, 1_000_000, 2)
    offsets = count(10)
    scene.rename(OLD, NEW, before_call=at_call("WRITE", lambda: insert(scene, NEW, next(offsets), 1), 0))
    assert {0: 3.5, 1: 0.25, 1_000_000: 2} | dict.fromkeys(range(10, next(offsets)), 1) == bars(scene, NEW)


def test_two_renames_in_opposite_directions_do_not_delete_both_paths(scene):
    before = content(scene, OLD)
    run_rename(scene, OLD, NEW, before_call=at_call("DELETE", lambda: scene.rename(NEW, OLD)))
    assert before in (content(scene, OLD), content(scene, NEW))


def test_a_database_that_is_written_before_its_drop_stays(scene):
    write = at_call("DROP", lambda: insert(scene, OLD, 5, 1))
    assert 3 == run_rename(scene, "root.plant", "root.works", before_call=write).status
    insert(scene, OLD, 6, 1)
    assert {5: 1, 6: 1} == bars(scene, OLD)


def test_a_database_that_is_created_again_after_the_seal_stays(scene, monkeypatch):
    send, resumed = DatabaseWatch.send, Pending()

    async def held_up(watch, plan, device=None):
        await send(watch, plan, device)
        if getattr(plan, "step", None) is WatchStep.SEAL:
            await resumed

    monkeypatch.setattr(DatabaseWatch, "send", held_up)
    assert "TIME_OUT" in run_rename(scene, "root.plant", "root.works").output
    scene.sql("DROP DATABASE root.plant")
    insert(scene, OLD, 5, 1)
    resumed.resolve(None)
    scene.run_ms(2_000)
    assert {5: 1} == bars(scene, OLD)


def test_units_are_merged_once_they_agree_and_a_float_that_becomes_a_double_is_announced(scene):
    scene.sql(f"CREATE TIMESERIES {NEW}.bar DOUBLE TAGS(unit=barg)")
    follow_remedy(scene, scene.refusal(OLD, NEW), "ALTER TIMESERIES", ". Otherwise")
    assert f"the FLOAT values of {OLD}.bar become DOUBLE" in scene.rename(OLD, NEW)


@pytest.mark.parametrize(
    ("old", "new", "renamed"),
    [
        ("root.plant.*.bar", "root.plant.*.p", {"pmup.p", "pmup2.p", "pmup.motor.bar"}),
        ("root.**.bar", "root.**.p", {"pmup.p", "pmup2.p", "pmup.motor.p"}),
        ("root.plant.pm*.motor", "root.plant.drives.pm*", {"pmup.bar", "pmup2.bar", "drives.pmup.bar"}),
    ],
)
def test_each_wildcard_keeps_what_it_has_matched(scene, old, new, renamed):
    insert(scene, f"{OLD}.motor", 0, 9)
    assert run_rename(scene, old, new, before_call=at_call("DELETE", kill)).status == KILLED
    assert "matching path" in scene.rename(old, new)
    paths = {path.removeprefix("root.plant.") for path in scene.schema() if path.endswith((".bar", ".p"))}
    assert renamed == paths
    assert [0.25, 3.5, 7, 9] == sorted(
        value for path in paths for _, value in scene.rows(f"SELECT {path} FROM root.plant")
    )
    assert "nothing left to rename" in scene.rename(old, new)


@pytest.mark.parametrize(("old", "new"), [("root.fleet", "root.moved"), ("root.fleet.*.v", "root.fleet.*.w")])
def test_the_requests_do_not_grow_with_the_devices_even_if_each_has_its_own_names(old, new):
    def requests_for(devices):
        scene, calls = RenameScene(), []
        for number in range(devices):
            scene.sql(f"INSERT INTO root.fleet.d{number}(time, v, s{number}) VALUES ({scene.start}, 1, {number})")
        assert f"move {devices * (1 if '*' in old else 2)} points" in scene.rename(old, new, before_call=calls.append)
        return len(calls)

    assert requests_for(30) <= requests_for(10)


def test_many_devices_are_copied_in_batches(scene, monkeypatch):
    monkeypatch.setattr(series_scans, "_DEVICES_AT_ONCE", 3)
    for number in range(8):
        insert(scene, f"{OLD}.d{number}", number % 3, number)
    before = content(scene, OLD)
    scene.rename(OLD, NEW)
    assert before == content(scene, NEW)


@pytest.mark.parametrize(("old", "new"), [(f"{OLD}.bar", f"{OLD}.p"), ("root.plant", "root.works")])
def test_the_same_command_finishes_after_a_kill_before_any_change(old, new):
    def renamed(kill_at):
        scene, calls = plant(RenameScene()), []
        scene.run(f"SET TTL TO {OLD} 5d", "SET TTL TO root.plant.future.** 7d")

        def before_call(call):
            if call not in ("LIST", "listDevices", "queryDevices", "backupCatalog", "openSession", "WATCH", "END"):
                calls.append(call)
                if len(calls) == kill_at:
                    raise Killed

        status, _ = run_rename(scene, old, new, before_call=before_call)
        scene.rename(old, new)
        return status, (content(scene, "root"), scene.ttls(), scene.leader().node.cluster.state.databases)

    _, expected = renamed(0)
    for kill_at in count(1):
        status, found = renamed(kill_at)
        assert expected == found, kill_at
        if status != KILLED:
            break
    assert kill_at > 4


@pytest.mark.parametrize("call", ["WATCH", "WRITE", "DELETE", "DROP"])
def test_the_command_outlives_a_leader_that_dies_during_a_call(call):
    scene = plant(RenameScene(3))
    before = content(scene, "root.plant")

    def doom_leader():
        leader = scene.leader(scene.owner("root.works" if call in ("WATCH", "WRITE") else "root.plant"))
        scene.scheduler.after(1_000, lambda: leader.crash(power_loss=True))

    scene.rename("root.plant", "root.works", before_call=at_call(call, doom_leader))
    assert 2 == sum(node.is_alive for node in scene.nodes)
    assert (before, {}) == (content(scene, "root.works"), scene.schema("root.plant.**"))


def test_a_kill_leaves_no_series_that_refuses_writes(scene):
    assert KILLED == run_rename(scene, OLD, NEW, before_call=at_call("DELETE", kill)).status
    insert(scene, OLD, 5, 1)
    scene.rename(OLD, NEW)
    assert {0: 3.5, 1: 0.25, 5: 1} == bars(scene, NEW)

"""Backup, restore and `publish` of databases that are spread over data groups."""

import json
from contextlib import closing
from itertools import count

import pytest

from iotdb_cluster.apps.backup import restores
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.copying.calls import ClusterCalls, state_of
from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.pending import drive
from iotdb_cluster.types.buckets import bucket_of
from tests.apps.backup.conftest import Server, command, fill_plant
from tests.apps.backup.faults import flip_a_bit, power_cut
from tests.apps.backup.published import DAY, in_duckdb, inodes
from tests.nodes.rig import CALM, new_nodes, running, wait_for, wait_until_settled

pytestmark = pytest.mark.slow

DEVICES = 40


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with running(new_nodes(tmp_path_factory.mktemp("spread"), 3, replica_num=2, **CALM)) as nodes:
        wait_until_settled(nodes)
        yield nodes


@pytest.fixture
def trio(nodes):
    trio = Server(nodes[0].client_address, nodes[0])
    yield trio
    for database, *_ in trio.sql("SHOW DATABASES"):
        trio.sql(f"DROP DATABASE {database}")


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "backup"


def state(server):
    with closing(ClusterCalls([server.node.client_address], Account("root", "root", "UTC"))) as calls:
        return state_of(calls)


def regions(server, database):
    return state(server).table.regions_of(database)


def write(server, database, *times):
    with server.session() as session:
        session.insert_rows([(f"{database}.d{n}", time, ["v"], [n + time]) for n in range(DEVICES) for time in times])


def fill(server, database):
    """Each region has files, deletions of its own and rows in its log."""
    write(server, database, 1, 2, DAY)
    server.sql("FLUSH", f"DELETE FROM {database}.*.v WHERE time = 2")
    server.sql(*(f"DELETE FROM {database}.d{n}.v WHERE time = 1" for n in range(0, DEVICES, 7)))
    write(server, database, 2 * DAY)


def rows(server, database):
    found = server.sql(f"SELECT v FROM {database}.** ALIGN BY DEVICE")
    return sorted((device.removeprefix(database), time, value) for time, device, value in found)


def spread(server, database, count):
    server.sql(f"ALTER DATABASE {database} WITH DATA_REGION_GROUP_NUM={count}")
    wait_for(lambda: len(regions(server, database)) == count and not server.node.report().change, "the moves")


@pytest.mark.long
def test_all_regions_are_saved_once_and_fit_one_node(trio, other, dest):
    fill_plant(trio)
    fill(trio, "root.wide")
    assert 3 == len(regions(trio, "root.wide"))
    trio.run("backup", dest)
    assert "; 0 bytes copied" in command("backup", dest, "--keep", "1", "--node", trio.address).out
    assert "generation 2 is whole\n" == trio.run("backup", dest, "--verify")
    assert 2 == json.loads(next(dest.glob("generations/*")).read_text().partition("\n")[0])["version"]

    assert f"root.wide: {len(rows(trio, 'root.wide'))} points restored" in other.run("restore", dest)

    assert rows(trio, "root.wide") == rows(other, "root.wide")
    assert trio.content("root.plant") == other.content("root.plant")
    assert state(other).slot_map.is_spread("root.wide")


@pytest.mark.long
def test_a_later_run_asks_the_same_replicas_through_any_node(trio, nodes, dest, monkeypatch):
    fill(trio, "root.wide")
    asked, call = [], ClusterCalls.call

    def noted(calls, method, *arguments, **more):
        answer = call(calls, method, *arguments, **more)
        asked.extend([answer.node] if method == "backupOffer" else [])
        return answer

    monkeypatch.setattr(ClusterCalls, "call", noted)
    for words in (("backup", dest), ("publish", dest.with_name("copy"))):
        asked.clear()
        for node in nodes:
            Server(node.client_address).run(*words)
        assert asked[:3] * 3 == asked


@pytest.mark.long
def test_a_restore_spreads_by_the_saved_limit_or_else_like_a_new_database(trio, server, dest):
    fill(server, "root.narrow")
    server.sql("CREATE DATABASE root.pair WITH DATA_REGION_GROUP_NUM=2")
    fill(server, "root.pair")
    server.run("backup", dest)
    trio.run("restore", dest)
    for database, groups in (("root.narrow", 3), ("root.pair", 2)):
        assert (groups, rows(server, database)) == (len(regions(trio, database)), rows(trio, database))


@pytest.mark.long
def test_a_restore_under_another_name_outlives_an_interruption_and_moves(trio, dest, monkeypatch):
    fill(trio, "root.wide")
    trio.sql("SET TTL TO root.wide 100y")
    trio.run("backup", dest)
    with monkeypatch.context() as patch:
        patch.setattr(restores, "RestoreDone", power_cut)
        trio.refusal("restore", dest, "--as", "root.again")
    assert [] == rows(trio, "root.again")
    blocks, limits = restores.block_calls, [1, 2]

    def with_moves(*arguments):
        if limits:
            count, node = limits.pop(), trio.node._process._node
            drive(
                node.parts().writes.databases.spread("root.again", count, node.context.write_deadline()),
                node.context.clock,
            )
        if not limits:
            wait_for(lambda: 1 == len(regions(trio, "root.again")), "the moves")
        return blocks(*arguments)

    monkeypatch.setattr(restores, "block_calls", with_moves)
    trio.run("restore", dest, "--as", "root.again")
    assert rows(trio, "root.wide") == rows(trio, "root.again")
    assert 2 == len(trio.sql("SHOW ALL TTL"))


@pytest.mark.long
@pytest.mark.parametrize(
    ("before", "after", "offers"),
    [
        (1, 3, 0),
        (3, 1, 1),
        *(pytest.param(*each, marks=pytest.mark.long) for each in [(1, 3, 1), (3, 1, 0), (3, 2, 1)]),
    ],
)
def test_each_bucket_is_saved_once_while_buckets_move(trio, other, dest, monkeypatch, before, after, offers):
    """The offered files are also replaced meanwhile, because they are cut for the moves."""
    database = f"root.from{before}to{after}after{offers}"
    trio.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM={before}")
    fill(trio, database)
    new_offer, taken = RunningCluster._new_offer, []

    def with_moves(source, *arguments):
        if len(taken) == 0 == offers:
            spread(trio, database, after)
        taken.append(new_offer(source, *arguments))
        if len(taken) == offers:
            spread(trio, database, after)
        return taken[-1]

    monkeypatch.setattr(RunningCluster, "_new_offer", with_moves)
    trio.run("backup", dest)
    expected = rows(trio, database)
    assert f"{len(expected)} points restored" in other.run("restore", dest)
    assert expected == rows(other, database)


@pytest.mark.parametrize(
    "when",
    [
        "spread",
        "gathered",
        *(pytest.param(f"{each} meanwhile", marks=pytest.mark.long) for each in ("spread", "gathered")),
    ],
)
def test_a_series_and_a_device_of_the_same_path_fit_one_group(trio, other, dest, monkeypatch, when):
    database, new_offer = f"root.both_{when.replace(' ', '_')}", RunningCluster._new_offer
    trio.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM={1 if 'meanwhile' in when else 3}")
    write(trio, database, 1)

    def are_apart(device):
        table = trio.node._process._node.cluster.state.table
        return table.region_of(database, device).group != table.region_of(database, f"{device}.v").group

    def write_below():
        spread(trio, database, 3)
        for device in list(filter(are_apart, (f"{database}.d{number}" for number in range(DEVICES))))[:5]:
            trio.sql(f"INSERT INTO {device}.v(time, w) VALUES (1, 7)")
        if "gathered" in when:
            spread(trio, database, 1)

    def after_the_catalog(*arguments):
        monkeypatch.setattr(RunningCluster, "_new_offer", new_offer)
        write_below()
        return new_offer(*arguments)

    if "meanwhile" in when:
        monkeypatch.setattr(RunningCluster, "_new_offer", after_the_catalog)
    else:
        write_below()
    trio.run("backup", dest)
    other.run("restore", dest)
    below = f"SELECT w FROM {database}.*.v ALIGN BY DEVICE"
    assert [] != sorted(trio.sql(below)) == sorted(other.sql(below))
    assert DEVICES == len(other.sql(f"SELECT v FROM {database}.* ALIGN BY DEVICE"))


@pytest.mark.parametrize("below", ["", ".deep.er"])
def test_no_new_name_puts_a_series_and_a_device_of_the_same_path_into_one_bucket(trio, dest, below):
    """A delete of the series would delete the points of the device, too."""
    trio.sql("CREATE DATABASE root.twins WITH DATA_REGION_GROUP_NUM=3")
    table, names = state(trio).table, (f"d{number}" for number in count())

    def group_of(device):
        return table.region_of("root.twins", f"root.twins.{device}").group

    above = next(name for name in names if group_of(name) != group_of(f"{name}.v{below}"))
    device = f"{above}.v{below}"
    trio.sql(*(f"INSERT INTO root.twins.{each}(time, v) VALUES (1, 7)" for each in (above, device)))
    trio.run("backup", dest)

    def new_name(*, is_one_bucket):
        names = (f"root.copy{number}" for number in count())
        return next(n for n in names if is_one_bucket == (bucket_of(f"{n}.{above}") == bucket_of(f"{n}.{device}")))

    bad, good = new_name(is_one_bucket=True), new_name(is_one_bucket=False)
    refusal = trio.refusal("restore", dest, "--as", bad)
    assert all(each in refusal for each in (f"series {bad}.{above}.v ", f"device {bad}.{device} ", "another name"))
    assert (None, False) == (state(trio).backups.restore_of(bad), state(trio).slot_map.is_spread(bad))

    trio.run("restore", dest, "--as", good)
    assert rows(trio, "root.twins") == rows(trio, good)
    trio.sql(f"DELETE FROM {good}.{above}.v")
    assert [(f".{device}", 1, 7)] == rows(trio, good)


@pytest.mark.parametrize("is_written_again", [False, True])
def test_a_database_that_is_dropped_between_its_parts_is_left_out(trio, dest, monkeypatch, is_written_again):
    """A collector that keeps writing creates the database again at once."""
    fill(trio, "root.wide")
    new_offer, taken = RunningCluster._new_offer, []

    def after_a_drop(source, *arguments):
        if len(taken) == 1:
            trio.sql("DROP DATABASE root.wide")
            if is_written_again:
                write(trio, "root.wide", 3 * DAY)
        taken.append(new_offer(source, *arguments))
        return taken[-1]

    monkeypatch.setattr(RunningCluster, "_new_offer", after_a_drop)
    done = command("backup", dest, "--node", trio.address)
    assert (0, True, True) == (done.status, "0 databases" in done.out, "root.wide was dropped meanwhile" in done.err)


@pytest.mark.parametrize("word", ["backup", "publish"])
def test_a_database_that_is_renamed_between_its_parts_is_read_again(trio, dest, monkeypatch, word):
    fill(trio, "root.wide")
    before = rows(trio, "root.wide")
    new_offer, taken = RunningCluster._new_offer, []

    def after_a_rename(source, *arguments):
        if len(taken) == 1:
            taken.append(trio.run("rename", "root.wide", "root.broad", "--yes"))
        taken.append(new_offer(source, *arguments))
        return taken[-1]

    monkeypatch.setattr(RunningCluster, "_new_offer", after_a_rename)
    trio.run(word, dest)
    if word == "backup":
        trio.run("restore", dest, "--as", "root.again")
        assert before == rows(trio, "root.again")
    else:
        assert before == in_duckdb(dest / "root.broad", "replace(device, 'root.broad', ''), epoch_ms(time), v")


@pytest.mark.long
def test_the_published_copy_equals_sql_and_a_move_changes_no_day(trio, dest):
    def published():
        return in_duckdb(dest / "root.days", "replace(device, 'root.days', ''), epoch_ms(time), v")

    fill(trio, "root.days")
    assert "root.days: 3 days, 3 changed\n" == trio.run("publish", dest)
    assert rows(trio, "root.days") == published()
    before = inodes(dest)
    spread(trio, "root.days", 2)
    assert "root.days: 3 days, 0 changed\n" == trio.run("publish", dest)
    assert before == inodes(dest)

    trio.sql(f"DELETE FROM root.days.d3.v WHERE time = {DAY}")
    assert "root.days: 3 days, 1 changed\n" == trio.run("publish", dest)
    assert rows(trio, "root.days") == published()


@pytest.mark.long
def test_stopped_nodes_give_each_region_and_name_a_missing_one(other, tmp_path, dest):
    with running(new_nodes(tmp_path / "burnt", 3, replica_num=2, **CALM)) as nodes:
        wait_until_settled(nodes)
        trio = Server(nodes[0].client_address, nodes[0])
        trio.sql("CREATE DATABASE root.wide WITH DATA_REGION_GROUP_NUM=1")
        write(trio, "root.wide", 5)
        spread(trio, "root.wide", 3)
        fill(trio, "root.wide")
        for node in nodes:  # A strong read waits until the node has its whole logs.
            expected = rows(Server(node.client_address), "root.wide")
        table = state(trio).table
    first, second, third = (node.directory for node in nodes)
    (lost,) = (each.group for each in table.regions_of("root.wide") if not (first / f"data/{each.group}").exists())

    done = command("backup", dest, "--from-dir", first)
    assert (1, True) == (done.status, f"buckets of root.wide (data group {lost})" in done.err), done.err
    assert "buckets of root.wide" in command("restore", dest, "--as", "root.rest", "--node", other.address).err
    kept = [row for row in expected if table.region_of("root.wide", f"root.wide{row[0]}").group != lost]
    assert kept == rows(other, "root.rest")

    assert "nothing is damaged" in command("check", first).out
    for file in first.glob("data/*/root.wide/*.parquet"):
        flip_a_bit(file)
    refused = command("check", first, "--set-aside")
    assert (1, True) == (refused.status, "it is repaired from the other replicas" in refused.err), refused.err
    done = command("backup", dest, *(word for each in (first, second, third) for word in ("--from-dir", each)))
    assert 0 == done.status, done.err
    other.run("restore", dest)
    assert expected == rows(other, "root.wide")


@pytest.mark.parametrize("mistake", ["DELETE TIMESERIES root.a.d1*.v", "DROP DATABASE root.a"])
def test_a_merge_fills_all_regions(trio, dest, mistake):
    trio.sql("CREATE DATABASE root.a WITH DATA_REGION_GROUP_NUM=2")
    fill(trio, "root.a")
    before = rows(trio, "root.a")
    trio.run("backup", dest)
    trio.sql(f"DELETE FROM root.a.** WHERE time = {DAY}", mistake)
    lost = len(before) - len(rows(trio, "root.a"))

    assert f"root.a: {lost} points written" in trio.run("restore", dest, "--merge")

    assert before == rows(trio, "root.a")
    assert 2 == len(regions(trio, "root.a"))

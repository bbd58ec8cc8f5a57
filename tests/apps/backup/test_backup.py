"""`backup` and `restore` at a running node."""

import errno
import json
import os
import shutil
import time
from contextlib import closing

import numpy as np
import pytest

from iotdb_cluster.apps.backup import restores
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.copying.calls import ClusterCalls, state_of
from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.logstore import disk
from tests.apps.backup.conftest import Server, command, fill_plant
from tests.apps.backup.faults import flip_a_bit, power_cut
from tests.client.internal import internal
from tests.nodes.rig import one_node, wait_for

pytestmark = pytest.mark.slow


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "backup"


def data_files(dest):
    return sorted(dest.glob("files/*/*.parquet"))


def tag_keys_of(server):
    with closing(ClusterCalls([server.node.client_address], Account("root", "root", "UTC"))) as calls:
        return state_of(calls).tag_keys


def test_another_cluster_gets_points_schema_settings_and_accounts(server, other, dest):
    fill_plant(server)
    server.sql(
        "CREATE DATABASE root.empty",
        "SET TTL TO root.empty 86400000ms",
        "CREATE USER anna 'first-word'",
        "CREATE USER bert 'first-word'",
        "CREATE ROLE readers",
        "GRANT READ ON root.plant.** TO ROLE readers",
        "GRANT ROLE readers TO anna",
    )
    with server.session() as session:
        keys = internal(session).tag_keys("root.plant.cpu", ["host"])
    other.sql("CREATE USER bert 'own-word'")

    assert "2 databases" in server.run("backup", dest)
    assert "root.plant: 13 points restored" in other.run("restore", dest)

    assert server.content("root.plant") == other.content("root.plant")
    assert server.sql("SHOW ALL TTL") == other.sql("SHOW ALL TTL")
    with other.session("anna", "first-word") as anna, other.session("bert", "own-word"), other.session() as root:
        assert [(3,)] == list(anna.query("SELECT count(force) FROM root.plant.press"))
        assert keys == internal(root).tag_keys("root.plant.cpu")
    assert tag_keys_of(server) == tag_keys_of(other)
    assert 0o700 == dest.stat().st_mode & 0o777


def test_a_wrong_delete_is_undone_beside_the_database(server, dest):
    fill_plant(server)
    before = server.content("root.plant")
    server.run("backup", dest)
    server.sql("DELETE FROM root.plant.**")
    server.run("backup", dest)

    assert "--as root.plant_old" in server.refusal("restore", dest)
    server.run("restore", dest, "--database", "root.plant", "--as", "root.plant_old", "--at", "1")

    assert before == server.content("root.plant_old")
    assert [] == server.sql("SELECT force FROM root.plant.press")
    assert (
        "restored from this generation before"
        in command("restore", dest, "--as", "root.plant_old", "--at", "1", "--node", server.address).err
    )


def test_later_generations_copy_only_new_files_and_keep_removes_the_unneeded(server, dest):
    fill_plant(server)
    fill_plant(server, "root.short")
    server.run("backup", dest)
    first = {file: file.stat().st_ino for file in data_files(dest)}
    assert "; 0 bytes copied" in server.run("backup", dest)
    assert first == {file: file.stat().st_ino for file in data_files(dest)}

    server.sql("DROP DATABASE root.short")
    assert "removed generation 2" in server.run("backup", dest, "--keep", "1")

    assert {"root.plant"} == {file.parent.name for file in data_files(dest)}
    assert ["3"] == [line.split()[0] for line in server.run("backup", dest, "--list").splitlines()]
    assert "generation 3 is whole\n" == server.run("backup", dest, "--verify")
    assert "--list" in server.refusal("restore", dest, "--at", "1")
    assert [sample for sample in server.node.report().samples if sample.name == "backup_age_seconds"]


@pytest.mark.parametrize("harm", [flip_a_bit, lambda file: os.truncate(file, 100), os.remove])
def test_a_damaged_file_is_named_and_its_database_stays_invisible(server, other, dest, harm):
    fill_plant(server)
    server.run("backup", dest)
    file = data_files(dest)[-1]
    harm(file)

    assert file.name in server.refusal("backup", dest, "--verify")
    assert file.name in other.refusal("restore", dest)
    assert [] == other.sql("SHOW DATABASES")

    server.run("backup", dest)
    assert "--at 1" in other.refusal("restore", dest)
    other.run("restore", dest, "--at", "1")
    assert server.content("root.plant") == other.content("root.plant")


def test_a_damaged_generation_is_refused_and_does_not_stop_later_backups(server, other, dest):
    fill_plant(server)
    server.run("backup", dest)
    flip_a_bit(next(dest.glob("generations/*")))
    assert "checksum is wrong" in other.refusal("restore", dest)
    assert "checksum is wrong" in server.refusal("backup", dest, "--list")
    server.run("backup", dest, "--keep", "2")
    other.run("restore", dest)
    assert server.content("root.plant") == other.content("root.plant")


def test_a_backup_of_a_later_release_is_not_called_damaged(server, dest):
    server.run("backup", dest)
    file = next(dest.glob("generations/*"))
    head, _, body = file.read_text().partition("\n")
    file.write_text(json.dumps(json.loads(head) | {"version": 3, "release": "9.0.0"}) + "\n" + body)
    for words in (("restore", dest), ("backup", dest, "--keep", "1")):
        assert "9.0.0" in server.refusal(*words)


def test_foreign_places_are_refused_and_stay_unchanged(server, other, dest, tmp_path):
    server.run("backup", dest)
    assert "another cluster" in other.refusal("backup", dest)
    home = tmp_path / "home"
    home.mkdir()
    (home / "letter.txt").write_text("dear")
    for name in ("backup", "restore", "publish"):
        assert "letter.txt" in server.refusal(name, home)
    assert ["letter.txt"] == os.listdir(home)
    assert "is not a directory" in server.refusal("restore", tmp_path / "nothing")


def test_a_cluster_with_another_unit_of_time_is_refused(server, dest, tmp_path):
    fill_plant(server)
    server.run("backup", dest)
    with one_node(tmp_path / "fine", timestamp_precision="ns") as node:
        assert "timestamp_precision: ms" in Server(node.client_address).refusal("restore", dest)


def test_a_full_destination_harms_no_earlier_generation(server, other, dest, monkeypatch):
    fill_plant(server)
    server.run("backup", dest)
    before = server.content("root.plant")
    server.sql("INSERT INTO root.plant.press(time, force) VALUES (9, 9)")
    write_all = disk._write_all

    def until_full(descriptor, data, at):
        if os.readlink(f"/proc/self/fd/{descriptor}").startswith(str(dest)):
            write_all(descriptor, data[: len(data) // 2], at)
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        write_all(descriptor, data, at)

    with monkeypatch.context() as patch:
        patch.setattr(disk, "_write_all", until_full)
        assert "No space left" in server.refusal("backup", dest, "--keep", "1")
    other.run("restore", dest)
    assert before == other.content("root.plant")

    server.run("backup", dest)
    other.run("restore", dest, "--as", "root.later")
    assert server.content("root.plant") == other.content("root.later")


@pytest.fixture
def interrupted(server, other, dest, monkeypatch):
    """`other` has all points of root.plant, but its restore did not end."""
    fill_plant(server)
    server.run("backup", dest)
    with monkeypatch.context() as patch:
        patch.setattr(restores, "RestoreDone", power_cut)
        assert "power cut" in other.refusal("restore", dest)


@pytest.mark.usefixtures("interrupted")
def test_a_half_restored_database_is_invisible_until_the_restore_is_repeated(server, other, dest):
    other.sql("INSERT INTO root.own.d(time, force) VALUES (1, 1)")
    assert ["root.own"] == [row[0] for row in other.sql("SHOW DATABASES")]
    assert ["root.own.d.force"] == [row[0] for row in other.sql("SHOW TIMESERIES")]
    assert [(1,)] == other.sql("SELECT count(force) FROM root.**")
    assert [] == other.sql("SELECT force FROM root.plant.press")
    with pytest.raises(RequestError, match="is being restored"):
        other.sql("INSERT INTO root.plant.press(time, force) VALUES (2, 0)")
    other.sql("DELETE FROM root.**", "DELETE TIMESERIES root.**")

    other.run("restore", dest)
    assert server.content("root.plant") == other.content("root.plant")


@pytest.mark.usefixtures("interrupted")
def test_a_dropped_half_leaves_nothing_behind(other):
    other.sql("DROP DATABASE root.plant", "INSERT INTO root.plant.press(time, force) VALUES (7, 'text')")
    assert ["press.force"] == list(other.content("root.plant"))
    assert 1 == len(other.sql("SELECT force FROM root.plant.press"))


def test_a_time_to_live_does_not_silently_delete_restored_points(server, other, dest, monkeypatch):
    now_ns = time.time_ns()
    server.sql(f"INSERT INTO root.a.d(time, s) VALUES ({now_ns // 10**6}, 1)", "SET TTL TO root.a 3600000ms")
    server.run("backup", dest)
    with monkeypatch.context() as patch:
        patch.setattr("iotdb_cluster.cli.backup_commands.time_ns", lambda: now_ns + 2 * 3600 * 10**9)
        assert "--without-ttl" in other.refusal("restore", dest)
        assert [] == other.sql("SHOW DATABASES")
        other.run("restore", dest, "--without-ttl")
        other.run("restore", dest, "--with-ttl", "--as", "root.b")
    assert [("root.b", "3600000")] == other.sql("SHOW ALL TTL")
    assert [(1,)] == other.sql("SELECT count(s) FROM root.a.d")


def test_restore_names_a_query_whose_creator_is_another_user_now(server, other, dest):
    for cluster in (server, other):
        cluster.sql("CREATE USER maker 'secret12345'", "GRANT USE_CQ, WRITE_DATA ON root.** TO USER maker")
    server.sql("INSERT INTO root.raw.d(time, s) VALUES (0, 8)")
    with Session(server.address, "maker", "secret12345", dialect="current") as maker:
        maker.execute("CREATE CQ c BEGIN SELECT sum(s) INTO root.sums.d(s) FROM root.raw.d GROUP BY(1h) END")
    wait_for(lambda: server.sql("SELECT s FROM root.sums.d"), "the result")
    server.run("backup", dest)
    said = command("restore", dest, "--node", other.address).err
    assert "query c is stopped, because its creator maker is not the present user of that name" in said
    for cluster in (server, other):
        cluster.sql("DROP CQ c", "DROP USER maker")


def test_continuous_queries_and_all_times_to_live_are_restored(server, other, dest):
    hour = 3_600_000
    start = (time.time_ns() // 10**6 // hour - 10) * hour
    server.sql(
        "SET TIME_ZONE = 'UTC'",
        f"INSERT INTO root.raw.d(time, s) VALUES (0, 8), ({start}, 1), ({start + hour - 1}, 2)",
        "CREATE CQ c BEGIN SELECT sum(s) INTO root.sums.d(s) FROM root.raw.d GROUP BY(1h) END",
    )
    sums, results = "SELECT s FROM root.sums.d", [(0, 8), (start, 3)]
    wait_for(lambda: results == server.sql(sums), "the results")
    ttl_ms = time.time_ns() // 10**6 - start - hour // 2
    server.sql(f"SET TTL TO root.raw.d {ttl_ms}ms", "SET TTL TO root.** 100y")
    server.run("backup", dest)

    other.run("restore", dest, "--with-ttl")
    assert server.sql("SHOW ALL TTL") == other.sql("SHOW ALL TTL")
    other.sql("DROP CQ c", "DROP DATABASE root.**", "UNSET TTL TO root.**", "CREATE DATABASE root.own")
    assert "root.** is not restored" in command("restore", dest, "--with-ttl", "--node", other.address).err
    assert [("root.raw.d", str(ttl_ms))] == other.sql("SHOW ALL TTL")

    other.sql("DROP CQ c", "DROP DATABASE root.**")
    other.run("restore", dest, "--without-ttl")
    assert [] == other.sql("SHOW ALL TTL")
    other.sql(f"INSERT INTO root.raw.d(time, s) VALUES ({start + 5}, 5), ({start + hour}, 4)")
    wait_for(lambda: len(other.sql(sums)) == 3, "a new result")
    assert [*results, (start + hour, 4)] == other.sql(sums)


def test_a_time_to_live_of_the_cluster_deletes_no_restored_points_unasked(server, other, dest):
    server.sql("INSERT INTO root.raw.d(time, s) VALUES (1, 8)")
    server.run("backup", dest)
    other.sql("SET TTL TO root.** 30d")
    assert "would delete restored points" in other.refusal(
        "restore", dest, "--database", "root.raw", "--as", "root.old"
    )
    other.run("restore", dest, "--without-ttl")
    other.sql("SET TTL TO root.** 29d")
    assert [(1, 8)] == other.sql("SELECT s FROM root.raw.d")


def test_each_restored_device_is_judged_by_its_own_time_to_live(server, other, dest):
    server.sql("INSERT INTO root.raw.kept(time, s) VALUES (1, 8)", "INSERT INTO root.raw.d(time, s) VALUES (now(), 9)")
    server.sql("SET TTL TO root.raw.kept INF", "SET TTL TO root.raw.d 1d")
    server.run("backup", dest)
    other.sql("SET TTL TO root.** 30d")
    other.run("restore", dest, "--database", "root.raw", "--as", "root.old")
    assert [(1, 8)] == other.sql("SELECT s FROM root.old.kept")


@pytest.mark.parametrize("flags", [(), ("--without-ttl",)])
def test_a_time_to_live_that_waits_inside_the_target_deletes_no_restored_points(server, other, dest, flags):
    server.sql("INSERT INTO root.raw.hall.d(time, s) VALUES (1, 8)", "SET TTL TO root.raw INF")
    server.run("backup", dest)
    other.sql("SET TTL TO root.raw.hall.** 30d")
    assert "would delete restored points" in other.refusal("restore", dest, *flags)
    other.sql("UNSET TTL TO root.raw.hall.**")
    other.run("restore", dest, *flags)
    assert [(1, 8)] == other.sql("SELECT s FROM root.raw.hall.d")


def test_only_the_administrator_may_copy_or_restore(server, dest, tmp_path):
    server.sql("CREATE USER anna 'first-word'", "GRANT READ, WRITE ON root.** TO USER anna")
    server.run("backup", dest)
    for words in (("backup", tmp_path / "stolen"), ("publish", tmp_path / "stolen"), ("restore", dest)):
        assert "PERMISSION" in server.refusal(*words, "--user", "anna", "--password", "first-word")
    assert not (tmp_path / "stolen").exists()


@pytest.mark.long
def test_many_rows_and_long_texts_arrive_in_several_calls(server, other, dest):
    with server.session() as session:
        for device in range(3):
            times = list(range(device, 90_000, 2))
            columns = [[time * 0.5 for time in times], [f"{time:040}" for time in times]]
            session.insert_tablet(f"root.big.d{device}", ["n", "t"], ["DOUBLE", "TEXT"], times, columns)
    server.run("backup", dest)
    other.run("restore", dest)
    question = "SELECT * FROM root.big.** ALIGN BY DEVICE"
    with server.session() as first, other.session() as second:
        assert first.query(question).to_arrow().equals(second.query(question).to_arrow())


def test_a_stopped_node_gives_what_is_only_in_its_log_and_stays_unchanged(server, other, dest):
    fill_plant(server)
    before, directory = server.content("root.plant"), server.node.directory
    assert "the node runs" in command("backup", dest, "--from-dir", directory).err
    server.node.stop()
    files = {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}

    done = command("backup", dest, "--from-dir", directory)

    assert (0, True) == (done.status, "may lack the last acknowledged writes" in done.out)
    assert files == {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}
    other.node.stop()
    assert (
        "different clusters" in command("backup", dest, "--from-dir", directory, "--from-dir", other.node.directory).err
    )
    shutil.rmtree(directory)
    other.node.start()
    other.run("restore", dest)
    assert before == other.content("root.plant")


def test_keep_removes_nothing_that_a_backup_did_not_write(server, dest):
    own = [dest / "files" / "photos" / "a.jpg", dest / "files" / ".DS_Store", dest / "generations" / "family.txt"]
    for file in own:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("mine")
    for _ in range(2):
        server.run("backup", dest, "--keep", "1")
    assert all(file.exists() for file in own)


def test_a_restore_that_was_dropped_and_begun_again_cannot_finish(server, other, dest, monkeypatch):
    fill_plant(server)
    server.run("backup", dest)
    done = restores.RestoreDone

    def after_a_drop_and_a_new_beginning(*fields):
        other.sql("DROP DATABASE root.plant")
        with monkeypatch.context() as patch:
            patch.setattr(restores, "series_calls", power_cut)
            other.refusal("restore", dest)
        return done(*fields)

    monkeypatch.setattr(restores, "RestoreDone", after_a_drop_and_a_new_beginning)
    assert "taken over" in other.refusal("restore", dest)
    assert [] == other.sql("SHOW DATABASES")


def test_a_damaged_file_of_a_stopped_node_costs_only_its_rows(server, other, dest):
    fill_plant(server)
    with server.session() as session:
        session.insert_tablet("root.z.d", ["v"], ["DOUBLE"], range(200_000), [np.random.default_rng(1).random(200_000)])
    server.sql("FLUSH")
    before = server.content("root.plant")
    server.node.stop()
    (file,) = server.node.directory.glob("data/*/root.z/*.parquet")
    flip_a_bit(file)

    done = command("backup", dest, "--from-dir", server.node.directory)

    assert (1, True) == (done.status, "lost: 200000 rows of root.z from 1970" in done.out)
    other.run("restore", dest)
    assert before == other.content("root.plant")


@pytest.mark.long
@pytest.mark.parametrize("damaged", ["data/*/root.z/*.parquet", "data/*/root.plant/*.parquet", "data/*/manifest*"])
def test_another_directory_replaces_one_with_a_damaged_file(server, other, dest, tmp_path, damaged):
    fill_plant(server)
    with server.session() as session:
        session.insert_tablet("root.z.d", ["v"], ["DOUBLE"], range(200_000), [np.random.default_rng(1).random(200_000)])
    server.sql("FLUSH")
    before = server.content("root.plant")
    server.node.stop()
    intact = shutil.copytree(server.node.directory, tmp_path / "replica")
    flip_a_bit(next(server.node.directory.glob(damaged)))

    done = command("backup", dest, "--from-dir", server.node.directory, "--from-dir", intact)

    assert (0, True) == (done.status, f"damaged: {server.node.directory}/data" in done.err), done.err
    other.run("restore", dest)
    assert before == other.content("root.plant")
    assert [(200_000,)] == other.sql("SELECT count(v) FROM root.z.d")


@pytest.mark.parametrize(
    "then", [(), ("CREATE DATABASE root.plant",), ("INSERT INTO root.plant.press(time, force) VALUES (9, 9)",)]
)
def test_a_database_that_is_dropped_before_its_turn_is_left_out(server, other, dest, monkeypatch, then):
    fill_plant(server)
    server.sql("CREATE DATABASE root.empty", "SET TTL TO root.plant 100y", "SET TTL TO root.plant.oven.** 99y")
    use = RunningCluster.use

    def after_a_drop(source, path, work):
        if path == "root.empty":
            server.sql("DROP DATABASE root.plant", *then)
        return use(source, path, work)

    monkeypatch.setattr(RunningCluster, "use", after_a_drop)
    done = command("backup", dest, "--node", server.address)

    assert (0, True) == (done.status, "root.plant was dropped meanwhile" in done.err)
    other.run("restore", dest)
    assert ["root.empty"] == [row[0] for row in other.sql("SHOW DATABASES")]
    assert [] == other.sql("SHOW ALL TTL")


def test_a_database_that_is_dropped_while_its_files_are_copied_is_saved_whole(server, other, dest, monkeypatch):
    server.sql("CREATE DATABASE root.plant", "DROP DATABASE root.plant")
    fill_plant(server)
    before, read = server.content("root.plant"), RunningCluster._read

    def after_a_drop(*arguments):
        monkeypatch.setattr(RunningCluster, "_read", read)
        server.sql("DROP DATABASE root.plant", "INSERT INTO root.plant.press(time, force) VALUES (9, 9)", "FLUSH")
        return read(*arguments)

    monkeypatch.setattr(RunningCluster, "_read", after_a_drop)
    server.run("backup", dest)
    other.run("restore", dest)
    assert before == other.content("root.plant")


@pytest.mark.parametrize("has_ended", [False, True])
def test_files_that_compaction_replaces_during_a_backup_are_not_missed(server, other, dest, monkeypatch, has_ended):
    """An offer keeps its files. If it has ended, the next one has the new files."""
    fill_plant(server)
    read, offered = RunningCluster._read, []

    def after_a_fold(source, offer, *arguments):
        if not offered:
            node = server.node._process._node
            (member,) = node.groups
            offered.extend(member.store.files.data_files())
            monkeypatch.setattr("iotdb_cluster.cluster.datagroup.flushing.compaction_timing.FOLD_DELAY_MS", 0)
            wait_for(lambda: set(offered) - set(member.store.files.catalog.files), "a fold")
            for each in list(node.offered_files._offers) if has_ended else ():
                node.offered_files.withdraw(each)
        return read(source, offer, *arguments)

    monkeypatch.setattr(RunningCluster, "_read", after_a_fold)
    server.run("backup", dest)
    assert has_ended != ({file.stem for file in data_files(dest)} == {file.digest.hex() for file in offered})
    other.run("restore", dest)
    assert server.content("root.plant") == other.content("root.plant")


def test_files_with_the_same_rows_are_both_restored(server, other, dest):
    for value in (1, 2, 1):
        server.sql(f"INSERT INTO root.a.d(time, v) VALUES (1, {value})", "FLUSH")
    server.run("backup", dest)
    other.run("restore", dest)
    assert [(1, 1)] == other.sql("SELECT v FROM root.a.d")

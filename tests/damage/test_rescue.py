"""What `backup --from-dir` saves of a damaged directory, and what it says."""

import errno
import re
import shutil
import subprocess

import numpy as np
import pytest

from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.apps.backup.conftest import Server, command, fill_plant
from tests.damage.advice import brought_back, words_of
from tests.damage.faults import cut, flip, remove
from tests.damage.history import points_of
from tests.nodes.rig import code, logged_in, new_nodes, one_node, running
from tests.storage.logstore.look_ups import fail_look_ups

pytestmark = pytest.mark.slow


def only(server, pattern):
    (path,) = server.node.directory.glob(pattern)
    return path


def flip_at(path, content):
    path.write_bytes(path.read_bytes().replace(content, content.swapcase(), 1))


def test_damage_in_a_batch_that_a_flush_has_covered_costs_nothing(server):
    server.sql("INSERT INTO root.old.d(time, note) VALUES (1, 'covered')")
    fill_plant(server)
    server.sql("CREATE USER reader 'a secret'")
    before = server.content("root.plant"), points_of(server), server.sql("LIST USER")
    server.node.stop()
    flip_at(only(server, "raft/*.log"), b"covered")
    with brought_back(server.node) as said:
        assert before == (server.content("root.plant"), points_of(server), server.sql("LIST USER"))
    assert "lost:" not in said and "uncertain:" not in said


def test_a_lost_write_is_named_by_the_write_before_it(server):
    notes = ("first", "second", "third")
    server.sql(*(f"INSERT INTO root.a.d(time, note) VALUES ({at}000, '{note}')" for at, note in enumerate(notes, 1)))
    server.node.stop()
    flip_at(only(server, "raft/*.log"), b"second")
    with brought_back(server.node) as said:
        assert ["first", "third"] == list(points_of(server).values())
    assert (
        "lost: 1 of the writes and other changes in root.a after the write of the timestamp 1970-01-01T00:00:01" in said
    )


def test_without_the_manifest_series_keep_their_properties_and_databases_their_ttl(server):
    fill_plant(server)
    server.sql("SET TTL TO root.plant 36500d")
    before = server.content("root.plant"), server.sql("SHOW ALL TTL")
    server.node.stop()
    remove(only(server, "data/*/manifest"))
    with brought_back(server.node) as said:
        assert before == (server.content("root.plant"), server.sql("SHOW ALL TTL"))
    assert "deleted series may return in root.plant" in said


def test_without_the_schema_deleted_points_stay_deleted(server):
    fill_plant(server)
    server.sql("DELETE TIMESERIES root.plant.oven.day, root.plant.oven.photo", "FLUSH")
    before = points_of(server)
    server.node.stop()
    flip(only(server, "data/*/schema-*"), 0.5)
    assert "nothing is set aside" in command("check", server.node.directory, "--set-aside").out
    with brought_back(server.node) as said:
        assert before == points_of(server)
    assert "lost: the schema of root.plant, but no point" in said


@pytest.mark.parametrize("lost", [["manifest"], ["schema-*"], ["manifest", "schema-*"]])
def test_widened_series_keep_their_older_points(server, lost):
    for name in ("idle", "flushed", "logged", "texts"):
        server.sql(f"CREATE TIMESERIES root.a.d.{name} INT64", f"INSERT INTO root.a.d(time, {name}) VALUES (1, 1)")
    server.sql("FLUSH", "DELETE FROM root.a.d.idle WHERE time = 2", "INSERT INTO root.a.d(time, idle) VALUES (2, 2)")
    server.sql("ALTER TIMESERIES root.a.d.* SET DATA TYPE DOUBLE")
    server.sql("INSERT INTO root.a.d(time, flushed) VALUES (2, 2.5)", "FLUSH")
    server.sql("INSERT INTO root.a.d(time, logged) VALUES (2, 2.5)")
    with logged_in(server.node) as old_client:
        assert 200 == code(old_client.insert("root.a.d", 2, texts="2.5"))
    before = points_of(server)
    server.node.stop()
    for name in lost:
        remove(only(server, f"data/*/{name}"))
    with brought_back(server.node):
        assert before == points_of(server)


@pytest.mark.parametrize("fault", [cut, remove])
def test_the_data_files_alone_are_enough(server, fault):
    """A card that ignores syncs leaves several empty files after a power cut. And people delete logs to make room."""
    for value in (1, 2):
        server.sql(f"INSERT INTO root.a.d(time, s) VALUES (0, {value}), ({value}, {value})", "FLUSH")
    before = points_of(server)
    server.node.stop()
    for pattern in ("identity", "raft/*.log", "data/*/manifest", "data/*/schema-*"):
        fault(only(server, pattern), 0)
    with brought_back(server.node) as said:
        assert before == points_of(server)
    assert "root.a may be missing after the last flush" in said


@pytest.mark.parametrize("is_directory_left", [True, False])
def test_data_files_without_a_trace_of_log_and_identity_are_rescued(server, tmp_path, is_directory_left):
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)", "FLUSH")
    server.node.stop()
    remove(only(server, "identity"))
    shutil.rmtree(only(server, "raft"))
    if is_directory_left:
        (server.node.directory / "raft").mkdir()
    done = command("backup", "rescued", "--from-dir", server.node.directory)
    assert "root.a may be missing after the last flush" in done.out, done.err
    assert {("root.a.d.s", 1): 1} == restored_points(tmp_path, "rescued")


def test_a_log_that_ends_before_the_files_refuses_the_start(server):
    """The node would not know the database, and its status would advise to drop it."""
    server.sql("INSERT INTO root.later.d(time, s) VALUES (1, 1)", "FLUSH")
    server.node.stop()
    segment = only(server, "raft/*.log")
    segment.write_bytes(segment.read_bytes().partition(b"root.later")[0])
    with brought_back(server.node):
        assert {("root.later.d.s", 1): 1} == points_of(server)


def test_without_data_files_the_unit_of_time_follows_from_the_timestamps(tmp_path):
    with one_node(tmp_path, timestamp_precision="us") as node:
        server = Server(node.client_address, node)
        server.sql("INSERT INTO root.a.d(time, s) VALUES (1700000000000001, 1)")
    with running([node]):
        server.sql("INSERT INTO root.a.d(time, s) VALUES (1700000000000002, 2)")
    remove(min(node.directory.glob("raft/*.log")))
    with brought_back(node) as said:
        assert {("root.a.d.s", 1700000000000002): 2} == points_of(server)
    assert "The timestamps look like us" in said


@pytest.mark.parametrize("pattern", ["identity", "raft/*.log", "data/*/manifest", "data/*/schema-*"])
def test_a_bad_sector_counts_as_damage(server, monkeypatch, pattern):
    server.sql(f"INSERT INTO root.a.d(time, s) VALUES (1, '{'long' * 2_000}')", "FLUSH")
    server.sql("INSERT INTO root.a.d(time, s) VALUES (2, 'only in the log')")
    before = points_of(server)
    server.node.stop()
    unreadable, read = only(server, pattern).stat().st_ino, RealDisk.read

    def failing_read(disk, path, offset=0, length=None):
        if offset == 0 and (disk.root / path).stat().st_ino == unreadable:
            raise StorageFailure("read", path) from OSError(errno.EIO, "Input/output error")
        return read(disk, path, offset, length)

    monkeypatch.setattr(RealDisk, "read", failing_read)
    with brought_back(server.node) as said:
        assert (True, before) == (said is not None, points_of(server))


@pytest.mark.parametrize("pattern", ["identity", "data/*/manifest", "data/*/schema-*"])
def test_a_file_that_cannot_be_looked_up_stops_neither_check_nor_rescue(server, monkeypatch, tmp_path, pattern):
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)", "FLUSH")
    before = points_of(server)
    server.node.stop()
    with monkeypatch.context() as patch:
        fail_look_ups(patch, only(server, pattern))
        assert "it cannot be read" in command("check", server.node.directory).out
        assert "continue like this" in command("backup", "rescued", "--from-dir", server.node.directory).out
    assert before == restored_points(tmp_path, "rescued")


def test_a_log_that_cannot_be_looked_up_does_not_cost_the_flushed_points(server, monkeypatch, tmp_path):
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)", "FLUSH")
    before = points_of(server)
    server.node.stop()
    with monkeypatch.context() as patch:
        fail_look_ups(patch, only(server, "raft/*.log"))
        assert "it cannot be read" in command("check", server.node.directory).out
        assert "continue like this" in command("backup", "rescued", "--from-dir", server.node.directory).out
    assert before == restored_points(tmp_path, "rescued")


def test_a_data_file_that_cannot_be_looked_up_costs_only_its_own_points(server, monkeypatch, tmp_path):
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)", "INSERT INTO root.b.d(time, s) VALUES (2, 2)", "FLUSH")
    server.node.stop()
    with monkeypatch.context() as patch:
        fail_look_ups(patch, only(server, "data/*/root.a/*.parquet"))
        assert "it cannot be read" in command("check", server.node.directory).out
        assert "lost:" in command("backup", "rescued", "--from-dir", server.node.directory).out
    assert {("root.b.d.s", 2): 2} == restored_points(tmp_path, "rescued")


def test_the_advice_for_a_data_file_that_cannot_be_looked_up_works(server, monkeypatch):
    """Such a file cannot be moved either, so it cannot be set aside."""
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)", "INSERT INTO root.b.d(time, s) VALUES (2, 2)", "FLUSH")
    server.node.stop()
    fail_look_ups(monkeypatch, only(server, "data/*/root.a/*.parquet"))
    insisted = command("check", server.node.directory, "--set-aside")
    assert (1, True) == (insisted.status, "nothing is set aside" in insisted.out), insisted.out + insisted.err
    assert "replace the disk" in insisted.out

    rescue = command(*words_of("(?:check|backup)", command("check", server.node.directory).out))
    (put_aside,) = re.findall("mkdir .*", rescue.out)
    subprocess.run(["sh", "-c", put_aside], check=True)
    with running([server.node]):
        server.run(*words_of("restore rescued", rescue.out))
        assert {("root.b.d.s", 2): 2} == points_of(server)


def test_a_rescue_with_losses_saves_the_other_files_and_removes_no_earlier_backup(server, tmp_path):
    with server.session() as session:
        session.insert_tablet("root.z.d", ["v"], ["DOUBLE"], range(200_000), [np.random.default_rng(1).random(200_000)])
    server.sql("FLUSH")
    large = only(server, "data/*/root.z/*.parquet")
    server.sql("INSERT INTO root.z.d(time, v) VALUES (300000, 1)", "FLUSH")
    server.run("backup", "nightly")
    server.node.stop()
    flip(large, 0.1)
    remove(max((tmp_path / "nightly").rglob("*.parquet"), key=lambda path: path.stat().st_size))
    done = command("backup", "nightly", "--from-dir", server.node.directory, "--keep", 1)
    assert (1, True) == (done.status, "lost: 200000 rows of root.z" in done.out)
    assert 2 == len(command("backup", "nightly", "--list").out.splitlines())
    assert {("root.z.d.v", 300_000): 1} == restored_points(tmp_path, "nightly")


def restored_points(tmp_path, backup):
    with one_node(tmp_path / "new") as node:
        server = Server(node.client_address, node)
        server.run("restore", backup)
        return points_of(server)


def test_a_damaged_directory_with_later_writes_than_an_undamaged_one_is_named(server, tmp_path):
    fill_plant(server)
    server.node.stop()
    older = shutil.copytree(server.node.directory, tmp_path / "older")
    with running([server.node]):
        server.sql("INSERT INTO root.plant.press(time, force) VALUES (9, 9)")
    flip(only(server, "data/*/manifest"), 0.5)
    done = command("backup", "rescued", "--from-dir", older, "--from-dir", server.node.directory)
    assert (1, True) == (done.status, f"the damaged {server.node.directory} has later entries" in done.out)


@pytest.mark.long
def test_nodes_without_replicas_are_rescued_together_although_each_is_damaged(tmp_path):
    with running(new_nodes(tmp_path, 3, replica_num=1)) as nodes:
        server = Server(nodes[0].client_address)
        server.sql("CREATE DATABASE root.wide WITH DATA_REGION_GROUP_NUM=3")
        for time in (1, 2):
            server.sql("FLUSH", *(f"INSERT INTO root.wide.d{at}(time, s) VALUES ({time}, {at})" for at in range(20)))
        before = points_of(server)
    for node, pattern in zip(nodes, ("raft/*.log", "data/*/manifest", "data/*/schema-*"), strict=True):
        flip(next(node.directory.glob(pattern)), 0.01)
    command("backup", "rescued", *(word for node in nodes for word in ("--from-dir", node.directory)))
    assert before == restored_points(tmp_path, "rescued")

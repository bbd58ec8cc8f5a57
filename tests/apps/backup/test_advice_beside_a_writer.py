"""Advice to move, replace or delete something costs no point of a collector that keeps writing, and no derived data."""

import re
import time

import pytest

from iotdb_cluster.errors import RequestError
from tests.apps.backup.conftest import command
from tests.apps.backup.published import in_duckdb
from tests.project.collector import FIRST_TIME, Collector
from tests.project.followers import Followers, quick_queries
from tests.project.pages import PROJECT
from tests.project.tagged_examples import tagged_examples

pytestmark = pytest.mark.slow

DESTRUCTIVE = re.compile(r"\b(delete|drop|remove)\b", re.IGNORECASE)
TANK = "root.plant.tank"


@pytest.fixture(autouse=True)
def with_quick_queries():
    with quick_queries():
        yield


def levels(server, device=TANK):
    return dict(server.sql(f"SELECT level FROM {device}"))


def test_an_import_of_decimals_into_whole_numbers(server, tmp_path):
    server.sql(f"CREATE TIMESERIES {TANK}.level INT64 ATTRIBUTES(unit=cm)")
    file = tmp_path / "levels.csv"
    file.write_text(f"Time,{TANK}.level\n1700000000000,7.5\n")
    followers = Followers(server.node.client_address, "root.plant")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        advice = server.refusal("import", file)
        assert not DESTRUCTIVE.search(advice)
        server.sql(re.search("'(ALTER .*?)'", advice)[1])
        server.run("import", file)
        collector.wait_for_a_row()
    assert {1700000000000: 7.5} | dict.fromkeys(collector.times["level"], 9) == levels(server)
    assert '{"unit":"cm"}' in server.sql(f"SHOW TIMESERIES {TANK}.level")[0]
    followers.check()


@pytest.mark.parametrize("options", [[], ["--merge"]])
def test_a_restore_of_a_series_that_has_another_type_now(server, tmp_path, options):
    server.sql(f"INSERT INTO {TANK}(time, level) VALUES (1, 'full')")
    server.run("backup", tmp_path / "backup")
    server.sql(f"DELETE TIMESERIES {TANK}.level")
    followers = Followers(server.node.client_address, "root.plant")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        advice = server.refusal("restore", tmp_path / "backup", *options)
        assert not DESTRUCTIVE.search(advice)
        assert "--as" in advice
        server.run("restore", tmp_path / "backup", "--database", "root.plant", "--as", "root.plant_old")
        collector.wait_for_a_row()
    assert {1: "full"} == levels(server, "root.plant_old.tank")
    assert dict.fromkeys(collector.times["level"], 9) == levels(server)
    followers.check()


def test_creating_a_database_again_keeps_its_points_and_labels(server):
    save, create, restore = tagged_examples(PROJECT / "CHANGELOG.md", "leftover")
    server.sql(
        f"CREATE TIMESERIES {TANK}.level(height) INT32 ATTRIBUTES(unit=cm)",
        "CREATE TIMESERIES root.plant.hall.pump.unused DATE",
        f"INSERT INTO {TANK}(time, level) VALUES (1, 7)",
    )
    series = sorted(server.sql("SHOW TIMESERIES root.plant.**"))
    followers = Followers(server.node.client_address, "root.plant")
    assert {(0, 0)} == {row[2:] for row in server.sql(*save.code.splitlines())}
    server.sql(*create.code.splitlines())
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        assert {(0, 0)} == {row[2:] for row in server.sql(*restore.code.splitlines())}
    assert {1: 7} | dict.fromkeys(collector.times["level"], 9) == levels(server)
    assert series == sorted(server.sql("SHOW TIMESERIES root.plant.**"))
    followers.check(may_adopt=True)


@pytest.mark.parametrize("is_only_copy", [False, True])
def test_a_damaged_file_of_a_backup(server, tmp_path, is_only_copy):
    dest = tmp_path / "backup"
    server.sql("INSERT INTO root.old.tank(time, level) VALUES (1, 7)", "CREATE DATABASE root.plant")
    followers = Followers(server.node.client_address, "root.plant")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        server.run("backup", dest)
        (file,) = dest.rglob("root.old/*.parquet")
        file.write_bytes(b"?" + file.read_bytes()[1:])
        if is_only_copy:
            server.sql("DROP DATABASE root.old")
        advice = server.refusal("backup", dest, "--verify").replace(str(dest), "")
        assert "move it out of the backup, and keep it" in " ".join(advice.split())
        assert not DESTRUCTIVE.search(advice)
        kept = file.rename(tmp_path / file.name)
        collector.wait_for_a_row()
        acknowledged = set(collector.times["level"])
        server.run("backup", dest)
    if is_only_copy:
        # Somebody mends the file, and puts it back.
        file.write_bytes(b"P" + kept.read_bytes()[1:])
    server.run("backup", dest, "--verify")
    server.run("restore", dest, "--at", 1, "--database", "root.old", "--as", "root.first")
    server.run("restore", dest, "--database", "root.plant", "--as", "root.second")
    assert {1: 7} == levels(server, "root.first.tank")
    assert acknowledged <= levels(server, "root.second.tank").keys()
    followers.check()


def test_archiving_keeps_the_old_points_when_it_is_repeated(server, tmp_path):
    with pytest.raises(RequestError) as refusal:
        server.sql("SHOW ALL ARCHIVING")
    advised = re.search("`iotdb-cluster (.*?)`", refusal.value.message)[1]
    words = [tmp_path / "archive" if word == "DIRECTORY" else word for word in advised.split()]
    server.sql(f"INSERT INTO {TANK}(time, level) VALUES (1, 7)")
    followers = Followers(server.node.client_address, "root.plant")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        server.run(*words)
        server.sql(f"SET TTL TO root.plant {time.time_ns() // 10**6 - FIRST_TIME // 2}ms")
        server.run(*words)
        collector.wait_for_a_row()
    server.run(*words)
    collected = dict.fromkeys(collector.times["level"], 9)
    assert collected == levels(server)
    assert {1: 7} | collected == dict(in_duckdb(tmp_path / "archive" / "root.plant", "epoch_ms(time), level"))
    followers.check(gone={("tank.level", 1): 7})


def test_an_export_that_is_repeated_after_the_delete_keeps_the_only_copy(server, tmp_path):
    export = ("export", f"SELECT level FROM {TANK} WHERE time >= 0 AND time < {FIRST_TIME}", tmp_path / "old.parquet")
    server.sql(f"INSERT INTO {TANK}(time, level) VALUES ({FIRST_TIME - 1}, 7)")
    followers = Followers(server.node.client_address, "root.plant")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        server.run(*export, "--no-replace")
        server.sql(f"DELETE FROM {TANK}.level WHERE time < {FIRST_TIME}")
        assert "old.parquet exists" in server.refusal(*export, "--no-replace")
        repeated = command(*export, "--node", server.address)
        assert (0, "0 rows\n") == (repeated.status, repeated.out)
        server.run("import", re.search("was kept as (.*)", repeated.err)[1])
    assert {FIRST_TIME - 1: 7} | dict.fromkeys(collector.times["level"], 9) == levels(server)
    followers.check()
    assert "1 row" in server.run(*export), "a nightly script still replaces its file"

"""Backups and published copies have the points of a widened series in its new type, whichever file holds them."""

import time

import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.backup import day_files
from iotdb_cluster.apps.backup.publishing import Publisher
from iotdb_cluster.apps.copying.live_database import LiveDatabase
from iotdb_cluster.errors import CommandRefused
from tests.apps.backup.conftest import command
from tests.apps.backup.published import DAY, in_duckdb

pytestmark = pytest.mark.slow

WIDEN = "ALTER TIMESERIES root.a.{}.v SET DATA TYPE DOUBLE"
OVERWRITE = "INSERT INTO root.a.d(time, v) VALUES (2, 2.5)"


@pytest.fixture
def dest(server, tmp_path):
    for device in "def":
        server.sql(
            f"CREATE TIMESERIES root.a.{device}.v(level) INT64 TAGS(unit=cm)",
            f"INSERT INTO root.a.{device}(time, v) VALUES (1, 1), (2, 2), (3, {2**60})",
        )
    server.sql("FLUSH")
    return tmp_path / "copy"


def test_each_generation_keeps_its_own_type_although_they_share_a_file(server, dest):
    contents = [server.content("root.a")]
    server.run("backup", dest)
    files = set(dest.rglob("*.parquet"))
    server.sql(WIDEN.format("d"))
    contents.append(server.content("root.a"))
    server.run("backup", dest)
    assert files == set(dest.rglob("*.parquet"))
    server.sql(OVERWRITE)
    contents.append(server.content("root.a"))
    server.run("backup", dest)
    for number, content in enumerate(contents, 1):
        server.run("restore", dest, "--database", "root.a", "--as", f"root.b{number}", "--at", number)
        assert content == server.content(f"root.b{number}")
    with server.session() as session:
        session.insert_tablet("root.b3.d", ["v"], ["INT64"], [4], [[4]])
    assert [(1, 1), (2, 2.5), (3, 2**60), (4, 4)] == server.sql("SELECT v FROM root.b3.d")


def test_a_stopped_node_gives_a_widening_that_is_only_in_its_log(server, other, dest):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (4, 4)", WIDEN.format("d"), OVERWRITE)
    before = server.content("root.a")
    server.node.stop()
    assert 0 == command("backup", dest, "--from-dir", server.node.directory).status
    other.run("restore", dest)
    assert before == other.content("root.a")


def test_a_merge_replaces_no_point_of_a_series_that_is_widened_meanwhile(server, dest, monkeypatch):
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.d.v WHERE time = 3")
    overlaps = LiveDatabase.overlaps

    def after_widening(live, rows):
        server.sql(WIDEN.format("d"), OVERWRITE)
        return overlaps(live, rows)

    monkeypatch.setattr(LiveDatabase, "overlaps", after_widening)
    assert "try again" in server.refusal("restore", dest, "--merge")
    output = server.run("restore", dest, "--merge")
    assert ("1 point written" in output, "1 point there with another value" in output) == (True, True)
    assert [(1, 1), (2, 2.5), (3, 2**60)] == server.sql("SELECT v FROM root.a.d")


def test_a_published_copy_follows_each_widening(server, dest):
    server.run("publish", dest)
    for device in "de*":
        server.sql(WIDEN.format(device))
        server.run("publish", dest)
        assert [(9, "DOUBLE")] == in_duckdb(dest / "root.a", "count(v), min(typeof(v))")


def test_columns_that_were_published_side_by_side_stay_so(server, dest, monkeypatch):
    server.sql(WIDEN.format("d"))
    with monkeypatch.context() as as_in_0_6:
        as_in_0_6.setattr(day_files, "shared_columns", lambda keys, *_: {key: [key[1]] for key in sorted(keys)})
        server.run("publish", dest)
    assert "0 changed" in server.run("publish", dest)
    server.sql(WIDEN.format("e"))
    server.run("publish", dest)
    assert [(3, 6)] == in_duckdb(dest / "root.a", "count(v_INT64), count(v_DOUBLE)")
    server.sql(WIDEN.format("*"))
    server.run("publish", dest)
    assert [(9,)] == in_duckdb(dest / "root.a", "count(v_DOUBLE)")


def test_expired_points_follow_their_column_unless_one_would_be_rounded(server, dest):
    now = time.time_ns() // 10**6
    server.sql("CREATE TIMESERIES root.a.d.id INT64", f"INSERT INTO root.a.d(time, id) VALUES ({DAY}, {2**53 + 1})")
    server.run("publish", dest, "--keep-expired")
    server.sql("SET TTL TO root.a 1d", "ALTER TIMESERIES root.a.** SET DATA TYPE DOUBLE")
    server.sql(f"INSERT INTO root.a.d(time, v, id) VALUES ({now}, 0.5, 0.5)")
    server.run("publish", dest)
    assert [(10, 0.5, 2**53 + 1, 0.5)] == in_duckdb(dest / "root.a", "count(v), min(v), max(id), max(id_DOUBLE)")
    assert "0 changed" in server.run("publish", dest)


def columns_of(dest):
    (schema,) = {pq.read_schema(file) for file in dest.glob("root.m/*/*")}
    return {field.name: str(field.type) for field in list(schema)[2:]}


def insert(server, device, data_type, value, day=0):
    with server.session() as session:
        session.insert_tablet(f"root.m.{device}", ["v"], [data_type], [day * DAY], [[value]])


def test_a_published_column_keeps_its_name_whichever_types_come(server, tmp_path):
    dest = tmp_path / "copy"
    for device, data_type, value, columns in [
        ("a", "INT32", 2**24 + 1, {"v": "int32"}),
        ("b", "INT64", 2**40, {"v": "int64"}),
        ("c", "FLOAT", -999.9, {"v": "double"}),
        ("d", "TEXT", "off", {"v": "double", "v_TEXT": "string"}),
    ]:
        insert(server, device, data_type, value)
        server.run("publish", dest)
        assert columns == columns_of(dest)
    assert [(-999.9,), (2**24 + 1,), (2**40,), (None,)] == in_duckdb(dest / "root.m", "v")

    insert(server, "b", "INT64", 2**53 + 1, day=1)
    done = command("publish", dest, "--node", server.address)
    assert 0 == done.status and "v has integers that a column of decimals would round" in done.err
    assert {"v": "double", "v_INT64": "int64", "v_TEXT": "string"} == columns_of(dest)
    assert [(2, 2**53 + 1)] == in_duckdb(dest / "root.m", "count(v), max(v_INT64)")
    assert "root.m: 2 days, 0 changed\n" == server.run("publish", dest)


def test_an_expired_integer_is_not_rounded_for_a_new_device_after_an_interrupted_run(server, tmp_path, monkeypatch):
    dest = tmp_path / "copy"
    insert(server, "a", "INT64", 1)
    insert(server, "a", "INT64", 2**53 + 1, day=1)
    server.run("publish", dest, "--keep-expired")
    server.sql("SET TTL TO root.m 1d")
    server.run("publish", dest)
    server.sql("DELETE TIMESERIES root.m.a.v")
    insert(server, "b", "DOUBLE", 0.5, day=time.time_ns() // 10**6 // DAY + 1)
    make_day = Publisher._make_day

    def only_first_day(publisher, update, day, tables):
        if day > 0:
            raise CommandRefused("interrupted")
        make_day(publisher, update, day, tables)

    with monkeypatch.context() as patched:
        patched.setattr(Publisher, "_make_day", only_first_day)
        assert "interrupted" in server.refusal("publish", dest)
    server.run("publish", dest)
    assert [(2, 2**53 + 1, 0.5)] == in_duckdb(dest / "root.m", "count(v), max(v), max(v_DOUBLE)")

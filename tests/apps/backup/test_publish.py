"""`publish`: other engines read the same points as our SQL."""

import random
import time

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster import Session
from iotdb_cluster.apps.backup import day_files, publishing
from iotdb_cluster.apps.backup.places import Place
from tests.apps.backup.conftest import command, fill_plant
from tests.apps.backup.published import DAY, in_duckdb, inodes
from tests.client.internal import internal

pytestmark = pytest.mark.slow


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "copy"


@pytest.mark.long
def test_the_copy_follows_late_points_overwrites_and_deletions(server, dest, monkeypatch):
    monkeypatch.setattr(publishing, "WINDOW_BYTES", 1)
    monkeypatch.setattr(day_files, "CELLS_IN_MEMORY", 20)
    chance, model = random.Random(1), {}
    with server.session() as session:
        for _ in range(25):
            for _ in range(chance.randrange(1, 4)):
                device, first = f"root.a.d{chance.randrange(3)}", chance.randrange(-12, 24) * DAY // 4
                times = range(first, first + chance.randrange(1, 9) * DAY // 4, DAY // 4)
                if model and chance.random() < 0.35:
                    session.execute(f"DELETE FROM {device}.v WHERE time >= {times[0]} AND time <= {times[-1]}")
                    model = {key: value for key, value in model.items() if key[0] != device or key[1] not in times}
                else:
                    values = [chance.random() for _ in times]
                    session.insert_tablet(device, ["v"], ["DOUBLE"], list(times), [values])
                    model |= {(device, at): value for at, value in zip(times, values, strict=True)}
            server.run("publish", dest)
            expected = sorted((*key, value, key[1] // DAY) for key, value in model.items())
            assert expected == in_duckdb(dest / "root.a", "device, epoch_ms(time), v, date - DATE '1970-01-01'")


def test_only_changed_days_are_replaced(server, dest):
    server.sql(f"INSERT INTO root.a.d(time, v) VALUES (0, 1), ({DAY}, 2), ({2 * DAY}, 3), ({3 * DAY}, 4)")
    assert "root.a: 4 days, 4 changed\n" == server.run("publish", dest)
    before = inodes(dest)
    assert "root.a: 4 days, 0 changed\n" == server.run("publish", dest)

    server.sql(
        f"INSERT INTO root.a.d(time, v) VALUES (0, 1), ({DAY}, 999)", f"DELETE FROM root.a.d.v WHERE time = {3 * DAY}"
    )
    assert "root.a: 3 days, 2 changed\n" == server.run("publish", dest)

    assert ["date=1970-01-01", "date=1970-01-03"] == sorted(name for name, _ in inodes(dest).items() & before.items())
    assert 1003 == pd.read_parquet(dest / "root.a")["v"].sum()
    (dest / "root.a" / "date=1970-01-02" / "data.parquet").unlink()
    assert "root.a: 3 days, 1 changed\n" == server.run("publish", dest)


def test_all_days_of_a_database_have_one_schema(server, dest):
    fill_plant(server)
    server.run("publish", dest)
    server.sql(f"INSERT INTO root.plant.e(time, `device`, `Date`, OK) VALUES ({DAY}, 'x', 1.5, true)")
    server.run("publish", dest)

    files = list(dest.glob("root.plant/*/*"))
    (schema,) = {pq.read_schema(file) for file in files}
    assert {
        "device": "string", "time": "timestamp[ms, tz=UTC]", "force_FLOAT": "float", "force_INT64": "int64",
        "Date_DOUBLE": "double", "device_TEXT": "string", "OK_BOOLEAN": "bool", "ok": "bool", "°C": "double",
        "day": "int32", "photo": "binary", "gone": "string", "note": "string", "unused": "int32",
    } == {field.name: str(field.type) for field in schema}  # fmt: skip
    assert {"ZSTD"} == {pq.read_metadata(file).row_group(0).column(1).compression for file in files}
    assert [(26.5, 2**53 + 3, b"\xff\0")] == in_duckdb(
        dest / "root.plant", "sum(force_FLOAT), sum(force_INT64), max(photo)"
    )


def test_times_beyond_the_calendar_are_set_aside_and_texts_that_are_not_utf_8_are_kept(server, dest):
    with Session(server.address, dialect="2020", elapsed_times=True) as session:
        session.insert_tablet("root.a.d", ["t"], ["TEXT"], [-(2**62), 5, 2**62], [[b"a", b"\xff", b"b"]])
    done = command("publish", dest, "--node", server.address)

    assert ("root.a: 1 day, 1 changed\n", True) == (done.out, "_outside_calendar/root.a.after.parquet" in done.err)
    assert [(6, "\\xff")] == in_duckdb(dest / "root.a", "epoch_ms(time + INTERVAL 1 MILLISECOND), t")
    assert [(-(2**62), "a"), (2**62, "b")] == duckdb.sql(
        f"SELECT time, t FROM '{dest}/_outside_calendar/root.a.*.parquet' ORDER BY time"
    ).fetchall()
    server.sql("DELETE FROM root.a.d.t WHERE time > 5")
    server.run("publish", dest)
    assert ["root.a.before.parquet"] == [file.name for file in dest.glob("_outside_calendar/*")]
    server.sql("DROP DATABASE root.a")
    server.run("publish", dest)
    assert [] == list(dest.rglob("*.parquet"))


def test_an_interrupted_run_is_completed_even_if_the_data_has_changed_back(server, dest, monkeypatch):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (0, 1)")
    server.run("publish", dest)
    server.sql(f"INSERT INTO root.a.d(time, v) VALUES ({DAY}, 2)")
    with monkeypatch.context() as patch:
        patch.setattr(Place, "store", fail_for_days)
        assert "power cut" in server.refusal("publish", dest)
    server.sql(f"DELETE FROM root.a.d.v WHERE time = {DAY}")
    server.run("publish", dest)
    assert [(1,)] == in_duckdb(dest / "root.a", "v")


def fail_for_days(place, path):
    if path.endswith(".parquet"):
        raise OSError("power cut")


def test_a_dropped_database_is_removed_but_never_the_copy_of_another_cluster(server, other, dest):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (0, 1)", "INSERT INTO root.b.d(time, v) VALUES (0, 1)")
    server.run("publish", dest)
    other.sql("INSERT INTO root.c.d(time, v) VALUES (0, 1)")
    other.run("publish", dest)
    other.sql("INSERT INTO root.a.d(time, v) VALUES (0, 2)")
    assert "another cluster" in other.refusal("publish", dest)

    server.sql("DROP DATABASE root.b")
    assert "It has: root.a" in server.refusal("publish", dest, "--database", "root.b")
    assert "root.b: removed" in server.run("publish", dest)
    assert ["root.a", "root.c"] == sorted(path.name for path in dest.glob("root.*"))


def test_tags_are_columns(server, dest):
    with server.session() as session:
        internal(session).tag_keys("root.a.press", ["line", "V"])
    server.sql(
        "CREATE TIMESERIES root.a.oven.v DOUBLE TAGS(line=c, unit=K)",
        "CREATE TIMESERIES root.a.oven.w DOUBLE TAGS(line=c, unit=kN)",
        "INSERT INTO root.a.press.`a.1`.x(time, v) VALUES (0, 1)",
        "INSERT INTO root.a.oven(time, v) VALUES (0, 2)",
    )
    server.run("publish", dest)
    assert ["device", "time", "v", "w", "V_TAG", "line", "date"] == list(pd.read_parquet(dest / "root.a"))
    assert [(1, "a.1", "x"), (2, "c", None)] == in_duckdb(dest / "root.a", "v, line, V_TAG")
    server.sql("ALTER TIMESERIES root.a.oven.v SET line=d", "ALTER TIMESERIES root.a.oven.w SET line=d")
    server.run("publish", dest)
    assert [("a.1",), ("d",)] == in_duckdb(dest / "root.a", "line")


def test_names_that_differ_only_in_case_get_different_directories(server, dest):
    server.sql("INSERT INTO root.plant.d(time, v) VALUES (0, 1)")
    server.run("publish", dest)
    server.sql("INSERT INTO root.Plant.d(time, v) VALUES (0, 2)")
    assert "root.Plant is in root.Plant..2" in command("publish", dest, "--node", server.address).err
    assert [(1,)] == in_duckdb(dest / "root.plant", "v")
    server.sql("DROP DATABASE root.plant", "INSERT INTO root.PLANT.d(time, v) VALUES (0, 3)")
    server.run("publish", dest)
    assert {"root.PLANT": [(3,)], "root.Plant..2": [(2,)]} == {
        directory.name: in_duckdb(directory, "v") for directory in dest.glob("root.*")
    }


def test_keep_expired_keeps_whole_and_partial_days_through_changes_of_the_schema(server, dest):
    now = time.time_ns() // 10**6
    old = (now // DAY - 10) * DAY
    server.sql("CREATE TIMESERIES root.a.gone.g INT32 TAGS(site=ulm)")
    server.sql(f"INSERT INTO root.a.gone(time, g) VALUES ({old - DAY}, 9)")
    for device in ("short", "long"):
        server.sql(f"INSERT INTO root.a.{device}(time, v) VALUES ({old}, 1), ({old + DAY - 1}, 2), ({now}, 3)")
    server.run("publish", dest, "--keep-expired")
    server.sql(
        "SET TTL TO root.a.long INF",
        f"SET TTL TO root.a {now - old - DAY // 2}ms",
        f"DELETE FROM root.a.long.v WHERE time = {old}",
        f"INSERT INTO root.a.short(time, v) VALUES ({old + DAY - 1}, 20)",
    )
    kept = [("root.a.long", 2), ("root.a.long", 3), ("root.a.short", 1), ("root.a.short", 3), ("root.a.short", 20)]

    assert "root.a: 3 days, 1 changed" in server.run("publish", dest)
    assert [("root.a.gone", None), *kept] == in_duckdb(dest / "root.a", "device, v")

    server.sql("UNSET TTL TO root.a", "DELETE TIMESERIES root.a.gone.g")
    server.sql(f"INSERT INTO root.a.new(time, v) VALUES ({now}, 'text')")
    server.run("publish", dest)
    found = in_duckdb(dest / "root.a", "device, v, v_TEXT, g, site")
    assert kept == [row[:2] for row in found if row[1]]
    assert [("root.a.gone", None, None, 9, "ulm"), ("root.a.new", None, "text", None, None)] == [
        row for row in found if not row[1]
    ]
    assert "0 changed" in server.run("publish", dest)

    assert "root.a: 2 days" in server.run("publish", dest, "--no-keep-expired")
    assert [(2,), (3,), (3,), (20,), (None,)] == in_duckdb(dest / "root.a", "v")


def test_keep_expired_takes_over_an_earlier_copy_and_outlives_a_damaged_record_and_a_drop(server, dest):
    server.sql("INSERT INTO root.a.d(time, v, `date`) VALUES (0, 1, 2)")
    server.run("publish", dest)
    (file,) = dest.glob("root.a/*/*")
    table = pq.ParquetFile(file).read()
    pq.write_table(pa.table(table.columns, table.column_names), file)  # Release 0.3 wrote no metadata.
    (dest / ".published" / "root.a.json").write_text('{"days": [[]]}')
    server.sql("SET TTL TO root.a 1d")
    server.run("publish", dest, "--keep-expired")
    server.sql("DROP DATABASE root.a")

    assert "root.a: kept" in server.run("publish", dest)

    assert ["device", "time", "date_DOUBLE", "v"] == pq.read_schema(file).names
    assert [(1, 2)] == in_duckdb(dest / "root.a", "v, date_DOUBLE")
    file.write_bytes(b"cut")
    server.sql("CREATE DATABASE root.a")
    assert "delete it to give them up" in server.refusal("publish", dest)

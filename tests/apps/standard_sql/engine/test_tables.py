"""Databases appear as schemas, and their devices as rows of tables."""

from datetime import date

import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import Parameter
from iotdb_cluster.apps.standard_sql.errors import SqlState
from tests.apps.standard_sql.engine.rig import at, opened
from tests.nodes.rig import one_node

TIMESTAMPTZ = "timestamp[us, tz=UTC]"


def test_a_table_has_the_time_the_tags_and_the_fields(database):
    database.session.tag_keys(f"root.{database.name}.press", ["line", "site"])
    database.execute(
        "INSERT INTO $.press.a.ulm(time, force, ok) VALUES (1000, 1.5, true)",
        "INSERT INTO $.press.b.ulm(time, force) VALUES (2000, 2.5)",
    )
    assert ["time", "line", "site", "force", "ok", "device"] == list(database.columns("press"))
    assert [
        (at("1970-01-01 00:00:01"), "a", "ulm", 1.5, True, f"root.{database.name}.press.a.ulm"),
        (at("1970-01-01 00:00:02"), "b", "ulm", 2.5, None, f"root.{database.name}.press.b.ulm"),
    ] == database.rows("SELECT * FROM press ORDER BY time")


def test_names_with_keys_belong_to_the_table_of_their_measurement(database):
    database.session.tag_keys(f"root.{database.name}.press", ["line"])
    database.execute(
        "INSERT INTO $.press.a(time, force) VALUES (1, 1)",
        "INSERT INTO $.`press,machine`.m1(time, force) VALUES (2, 2)",
        "INSERT INTO $.`press\\`(time, force) VALUES (3, 3)",
    )
    assert ["all_devices", "press", "all_series"] == list(database.engine.tables(database.name))
    expected = [("a", None, 1), (None, "m1", 2), (None, None, 3)]
    assert expected == database.rows("SELECT line, machine, force FROM press ORDER BY time")


def test_a_device_is_found_by_the_path_that_iotdbs_sql_prints(database):
    database.execute(*[f"INSERT INTO $.m.`{name}`(time, v) VALUES (1, 1)" for name in ("1", "rig-1", "a.b", "other")])
    printed = [row[0] for row in database.session.query(f"SHOW DEVICES root.{database.name}.m.*") if "`" in row[0]]
    assert 3 == len(printed)
    for path in printed:
        for query in (
            f"SELECT count(*) FROM m WHERE device = '{path}'",
            f"SELECT count(*) FROM all_devices WHERE device IN ('{path}', 'root.`')",
            f"SELECT count(*) FROM all_series WHERE '{path}'::text = device",
            f"SELECT 4 - count(*) FROM m WHERE device <> '{path}'",
            f"WITH w AS (SELECT device AS d FROM m) SELECT count(*) FROM (TABLE w) s WHERE d = ANY (ARRAY['{path}'])",
            f"SELECT count(CASE device WHEN '{path}' THEN v END) FROM m",
        ):
            assert [(1,)] == database.rows(query), query
        assert [(1,)] == database.rows("SELECT count(*) FROM m WHERE device = $1", Parameter(path))


def test_a_field_called_device_keeps_its_backticks(database):
    database.session.tag_keys(f"root.{database.name}.log", ["line"])
    database.execute("INSERT INTO $.log.a(time, `device`) VALUES (1, 'root.m.`1`')")
    assert [(1,)] == database.rows("SELECT count(*) FROM log WHERE device = 'root.m.`1`'")


def test_devices_without_tag_keys_are_told_apart_by_their_path(database):
    database.execute(
        "INSERT INTO $.hall.oven(time, t) VALUES (1, 1)",
        "INSERT INTO $.pump(time, t) VALUES (2, 2)",
        "INSERT INTO $(time, power) VALUES (3, 3)",
    )
    root = f"root.{database.name}"
    assert [(f"{root}.hall.oven", 1)] == database.rows("SELECT device, t FROM hall")
    assert ["time", "t", "device"] == list(database.columns("pump"))
    expected = [(f"{root}.hall.oven", None, 1), (f"{root}.pump", None, 2), (root, 3, None)]
    assert expected == database.rows("SELECT device, power, t FROM all_devices ORDER BY time")


def test_all_ten_types(database):
    types = ["BOOLEAN", "INT32", "INT64", "FLOAT", "DOUBLE", "TEXT", "STRING", "BLOB", "TIMESTAMP", "DATE"]
    database.execute(
        *[f"CREATE TIMESERIES $.d.s{number} {name}" for number, name in enumerate(types)],
        "INSERT INTO $.d(time, s0, s1, s2, s3, s4, s5, s6, s7, s8, s9) "
        "VALUES (-1, true, 1, 9007199254740993, 1.5, 2.5, 'größe', 'b', X'00ff', 1500, '1969-02-28')",
        "INSERT INTO $.d(time, s0) VALUES (0, false)",
    )
    arrow = ["bool", "int32", "int64", "float", "double", "string", "string", "binary", TIMESTAMPTZ, "date32[day]"]
    assert [TIMESTAMPTZ, *arrow, "string"] == list(database.columns("d").values())
    values = (True, 1, 2**53 + 1, 1.5, 2.5, "größe", "b", b"\0\xff", at("1970-01-01 00:00:01.5"), date(1969, 2, 28))
    expected = [(at("1969-12-31 23:59:59.999"), *values), (at("1970-01-01"), False, *[None] * 9)]
    assert expected == [row[:-1] for row in database.rows("SELECT * FROM d ORDER BY time")]


def test_numbers_share_a_column_and_other_types_get_their_own(database):
    series = {"a.n": "INT32", "b.n": "INT64", "a.x": "INT32", "b.x": "FLOAT", "c.x": "DATE", "d.x": "TEXT"}
    database.execute(
        *[f"CREATE TIMESERIES $.m.{path} {kind}" for path, kind in series.items()],
        "INSERT INTO $.m.a(time, n, x) VALUES (1, 1, 7)",
        "INSERT INTO $.m.b(time, n, x) VALUES (2, 2, 0.5)",
        "INSERT INTO $.m.c(time, x) VALUES (3, '2024-02-29')",
        "INSERT INTO $.m.d(time, x) VALUES (4, 'off')",
    )
    assert {"n": "int64", "x__number": "double", "x__text": "string", "x_3": "date32[day]"}.items() <= database.columns(
        "m"
    ).items()
    expected = [(7, None, None), (0.5, None, None), (None, None, date(2024, 2, 29)), (None, "off", None)]
    assert expected == database.rows("SELECT x__number, x__text, x_3 FROM m ORDER BY time")
    assert [(7.5, 2, 1, 1)] == database.rows(
        "SELECT sum(x__number), count(x__number), count(x__text), count(x_3) FROM m"
    )


def test_a_name_that_is_taken_gets_a_number(database):
    database.session.tag_keys(f"root.{database.name}.m", ["site"])
    database.execute(
        "INSERT INTO $.m.ulm(time, `Time`, site, Level, `level`) VALUES (1, 1, 2, 3, 4)",
        "INSERT INTO $.all_devices(time, v) VALUES (1, 5)",
    )
    assert ["time", "site__tag", "Level", "Time_2", "level_2", "site_2", "device"] == list(database.columns("m"))
    assert [(3, 4)] == database.rows('SELECT "Level", level_2 FROM m')
    assert [(5,)] == database.rows("SELECT v FROM all_devices_2")


def test_names_need_quotes_only_for_special_characters(database):
    database.execute("INSERT INTO $.Press.`a.b`(time, Force, `it's ``%`) VALUES (1, 1, 2)")
    assert [(1, 2)] == database.rows('SELECT force, "it\'s `%" FROM press')
    assert [(2,)] == database.rows(f'SELECT sum("it\'s `%") FROM {database.name.upper()}."Press"')
    assert [(1,)] == database.rows(f"SELECT {database.name}.press.force FROM {database.name}.press")


def test_a_row_exists_if_any_field_has_a_value(database):
    database.execute("INSERT INTO $.d(time, a, b) VALUES (1, 1, null), (2, null, 2)")
    assert [(2,)] == database.rows("SELECT count(*) FROM d")
    assert [(1,), (None,)] == database.rows("SELECT a FROM d ORDER BY time")


def test_a_long_block_is_divided(database):
    times = list(range(70_000))
    database.session.insert_tablet(f"root.{database.name}.m.a", pa.table({"time": times, "a": times}))
    database.execute("INSERT INTO $.m.b(time, b) VALUES (1, 1)")
    sql = "SELECT count(*), sum(a), count(b), count(device) FROM m WHERE device LIKE '%.a'"
    assert [(70_000, sum(times), 0, 70_000)] == database.rows(sql)


def test_changes_of_the_schema_appear_without_a_reconnect(database):
    assert SqlState.UNDEFINED_TABLE is database.error("SELECT * FROM d").state
    database.execute("INSERT INTO $.d(time, a) VALUES (1, 1)")
    assert [(1,)] == database.rows("SELECT a FROM d")
    database.execute("DELETE TIMESERIES $.d.a", "INSERT INTO $.d(time, a) VALUES (1, 'text')")
    assert [("text",)] == database.rows("SELECT a FROM d")
    database.execute("DROP DATABASE $")
    assert database.name not in database.engine.schemas()


def test_a_user_sees_only_what_is_granted(node, database):
    user = f"reader_{database.name}"
    database.execute(
        "INSERT INTO $.d(time, open, secret) VALUES (1, 1, 2), (2, null, 3)",
        "INSERT INTO $.hidden(time, v) VALUES (1, 1)",
        f"CREATE USER {user} 'password1234'",
        f"GRANT READ ON $.d.open TO USER {user}",
    )
    with opened(node, database.name, user, "password1234") as limited:
        assert [(at("1970-01-01 00:00:00.001"), 1, f"root.{database.name}.d")] == limited.rows("SELECT * FROM d")
        assert [(at("1970-01-01 00:00:00.001"),)] == limited.rows("SELECT max(time) FROM d")
        assert SqlState.UNDEFINED_TABLE is limited.error("SELECT * FROM hidden").state
        database.execute(f"GRANT READ ON $.hidden.** TO USER {user}", f"REVOKE READ ON $.d.open FROM USER {user}")
        assert ["all_devices", "hidden", "all_series"] == list(limited.engine.tables(database.name))


@pytest.mark.parametrize("precision", ["us", "ns"])
def test_finer_times(precision, tmp_path):
    per_us = 1000 if precision == "ns" else 1
    with one_node(tmp_path, timestamp_precision=precision) as node, opened(node, "fine") as database:
        times = [-1, 0, 2 * per_us - 1, 2 * per_us, 3_600_000_000 * per_us]
        database.execute(f"INSERT INTO $.d(time, v) VALUES {', '.join(f'({time}, 1)' for time in times)}")
        fractions = ["1969-12-31 23:59:59.999999", "1970-01-01", "1970-01-01 00:00:00.000001"]
        assert [(at(each),) for each in fractions] == database.rows("SELECT time FROM d ORDER BY time LIMIT 3")
        assert [(1,)] == database.rows("SELECT count(v) FROM d WHERE time = '1970-01-01 00:00:00.000001'")
        hours = database.rows("SELECT count(v) FROM d GROUP BY date_trunc('hour', time) ORDER BY min(time)")
        assert [(1,), (3,), (1,)] == hours
        if precision == "ns":
            assert [(1999,), (2000,)] == database.rows("SELECT time_ns FROM d WHERE time_ns BETWEEN 1 AND 2000")
        else:
            assert "time_ns" not in database.columns("d")

"""The nodes read only what a query needs, and the answer is the same as without pushdown."""

import math
from contextlib import suppress
from unittest.mock import Mock

import duckdb
import pyarrow as pa
import pytest

from iotdb_cluster.standard_sql.engine import parse
from iotdb_cluster.standard_sql.engine.pushdown import partial_scan
from iotdb_cluster.standard_sql.engine.pushdown.expressions import is_scalar
from iotdb_cluster.standard_sql.errors import PgError
from tests.standard_sql.engine.rig import opened

HOUR = 3_600_000
START = 1_729_980_000_000
"""Midnight in Berlin before the clocks go back, on 27 October 2024."""
TWO = f"from {START + 2 * HOUR}"
LATE = "time >= '2024-10-27 00:00Z'"


@pytest.fixture(scope="module")
def plant(node):
    with opened(node, "plant") as database:
        database.execute("CREATE DATABASE $")
        database.session.tag_keys("root.plant.pump", ["id"])
        for number, name in enumerate("abc"):
            steps = range(number, 12 - 2 * number)
            columns = {
                "time": [START + step * HOUR // 2 for step in steps],
                "flow": [math.nan if (name, step) == ("c", 5) else None if step > 7 else step / 2 for step in steps],
                "strokes": [2**53 + step if name == "b" else step for step in steps],
            }
            database.session.insert_tablet(f"root.plant.pump.{name}", pa.table(columns))
        database.execute("INSERT INTO $.pump.old(time, note) VALUES (-2208988800000, 'before time zones')")
        database.engine.time_zone = "Europe/Berlin"
        yield database


def check(database, sql, *parts):
    """Each scan of the plan has its part, and pushdown does not change the answer."""
    plan = database.plan(sql)
    assert len(parts) == len(plan)
    assert [] == [part for part in parts if not any(part in line for line in plan)], plan
    pushed = database.rows(sql)
    database.engine.pushdown = False
    try:
        assert sorted(database.rows(sql), key=repr) == sorted(pushed, key=repr)
    finally:
        database.engine.pushdown = True


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT flow FROM pump", "devices: 4 of 4; times: all; columns: flow"),
        ("SELECT count(*) FROM pump", "Rows of pump; devices: 4 of 4; times: all; columns: time"),
        ("SELECT pump::text FROM pump", "columns: time, id, flow, note, strokes"),
        (f"SELECT flow FROM pump WHERE id = 'a' AND {LATE} AND flow > 1", f"devices: 1 of 4; times: {TWO};"),
        ("SELECT flow FROM pump WHERE id LIKE 'o%' OR upper(id) IN ('A')", "devices: 2 of 4"),
        ("SELECT flow FROM pump WHERE id = 'a' OR flow > 3", "devices: 4 of 4"),
        ("SELECT flow FROM pump WHERE '2024-10-27 00:00:00.0005Z' < time", f"times: from {START + 2 * HOUR + 1};"),
        ("SELECT flow FROM pump WHERE time < date '2024-10-27'", f"times: to {START - 1};"),
        ("SELECT flow FROM pump WHERE time < 'infinity'", "times: all"),
        ("SELECT flow FROM pump WHERE time > NULL", "times: all"),
        (f"SELECT flow FROM pump WHERE {LATE} AND time < '2024-01-01'", "times: none"),
        ("SELECT flow FROM pump WHERE time > now() - interval '1 hour'", "times: from "),
        (f"SELECT * FROM (SELECT id AS name, * FROM pump) p WHERE {LATE}", f"times: {TWO};"),
        ("WITH p AS (SELECT id AS name, flow FROM pump) SELECT * FROM p WHERE name = 'a'", "devices: 1 of 4"),
        ("WITH p AS (SELECT * FROM pump) SELECT id FROM p WHERE id = 'a' UNION SELECT id FROM p", "devices: 4 of 4"),
        (f"SELECT * FROM (SELECT time + interval '1 hour' AS time FROM pump) p WHERE {LATE}", "times: all"),
        (f"SELECT * FROM (SELECT time, count(*) OVER () FROM pump) p WHERE {LATE}", "times: all"),
        (f"SELECT * FROM (SELECT time FROM pump ORDER BY time LIMIT 9) p WHERE {LATE}", "times: all"),
        ("SELECT * FROM pump p(a, flow, id) WHERE id > 1", "devices: 4 of 4"),
    ],
)
def test_columns_devices_and_times(plant, sql, part):
    check(plant, sql, part)


@pytest.mark.parametrize(
    ("join", "parts"),
    [
        (
            f"JOIN pump b ON a.time = b.time WHERE b.id = 'b' AND a.{LATE}",
            [f"4 of 4; times: {TWO}", f"1 of 4; times: {TWO}"],
        ),
        (f"JOIN pump b USING (time) WHERE a.id < 'c' AND {LATE}", [f"2 of 4; times: {TWO}", f"4 of 4; times: {TWO}"]),
        ("LEFT JOIN pump b ON a.time = b.time AND b.id = 'c' AND a.id < 'c'", ["4 of 4", "1 of 4"]),
        ("LEFT JOIN pump b ON a.time = b.time AND a.id < b.id WHERE b.id IS NULL", ["4 of 4", "4 of 4"]),
        ("FULL JOIN pump b ON a.time = b.time AND a.id = 'a' AND b.id = 'c'", ["4 of 4", "4 of 4"]),
        (f"ASOF JOIN pump b ON a.id = b.id AND a.time > b.time WHERE b.{LATE}", ["times: all", "times: all"]),
    ],
)
def test_joins(plant, join, parts):
    sql = f"SELECT a.id, a.flow, b.id, b.flow FROM pump a {join}"
    check(plant, sql, *parts)
    assert sum(parts[0] in line for line in plant.plan(sql)) == parts.count(parts[0])


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT id, avg(flow), max(flow), min(flow) FROM pump GROUP BY id", "functions: sum(flow), count(flow), max_"),
        ("SELECT id, sum(strokes), sum(strokes) / count(strokes) FROM pump GROUP BY id", "functions: sum(strokes)"),
        ("SELECT id, last(flow, time), first(note, time), max(time) FROM pump GROUP BY id", "last_value(flow)"),
        ("SELECT date_trunc('hour', time) AS time, count(flow) FROM pump GROUP BY 1 ORDER BY time", "windows: 3600 s"),
        ("SELECT time::date, min(time), count(DISTINCT id) FROM pump GROUP BY 1", "windows: 3600 s"),
        ("SELECT date_bin('1 hour', time, '2000-01-01 00:20'), sum(flow) FROM pump GROUP BY 1", "windows: 1200 s"),
        (f"SELECT time_bucket('2 hours', time), sum(flow) FROM pump WHERE {LATE} GROUP BY 1", "windows: 7200 s"),
        (
            """SELECT floor(extract(epoch from time) / 7200) * 7200, min(flow) FROM pump
            WHERE time BETWEEN '2024-10-26T22:20:00Z' AND '2024-10-27T03:10:00Z' GROUP BY 1""",
            "windows: 7200 s",
        ),
        ("SELECT id, sum(sum(flow)) OVER (ORDER BY id) FROM pump GROUP BY id HAVING count(flow) > 1", "Aggregates"),
        ("SELECT count(flow), sum(flow) FROM pump WHERE id = 'none'", "Aggregates of pump; devices: 0 of 4"),
        (f"SELECT DISTINCT id FROM pump WHERE {LATE}", "functions: none"),
        ("SELECT date_trunc('hour', time) AS time, count(flow) FROM pump GROUP BY time", "Rows"),
        ("SELECT avg(flow) FROM pump WHERE strokes > 3", "Rows"),
        ("SELECT count(id), count(flow) FROM pump", "Rows"),
        ("SELECT count(flow) FILTER (WHERE id = 'a'), count(DISTINCT flow) FROM pump", "Rows"),
        ("SELECT DISTINCT id, count(flow) OVER (PARTITION BY id) FROM pump", "Rows"),
        ("SELECT id, product(2) FROM pump GROUP BY id", "Rows"),
    ],
)
def test_aggregates(plant, sql, part):
    check(plant, sql, part)


def test_many_windows_come_in_several_requests(plant, monkeypatch):
    monkeypatch.setattr(partial_scan, "CELLS_OF_A_REQUEST", 4)
    check(plant, "SELECT id, date_trunc('hour', time), avg(flow), max(flow) FROM pump GROUP BY 1, 2", "Aggregates")


@pytest.mark.parametrize(("few_rows", "requests"), [(500, 0), (1, 3)])
def test_many_devices_are_read_as_rows_until_some_have_many(plant, monkeypatch, few_rows, requests):
    monkeypatch.setattr(partial_scan, "DEVICES_OF_A_REQUEST", 1)
    monkeypatch.setattr(partial_scan, "FEW_ROWS_OF_A_DEVICE", few_rows)
    aggregate = Mock(wraps=partial_scan.aggregate)
    monkeypatch.setattr(partial_scan, "aggregate", aggregate)
    check(plant, "SELECT id, count(flow), max(time) FROM pump GROUP BY 1", "Aggregates")
    assert requests == aggregate.call_count


def test_aggregates_of_devices_with_odd_names_beside_another_table(database, monkeypatch):
    names = ["`a.b`", "`it's`", "`x``y`", "`1`", "`select`", "`bad tölz`", "`a,b(c)`"]
    database.execute(
        *[f"INSERT INTO $.m.{name}(time, v, `w.x`) VALUES (1, 1, 1)" for name in names],
        *[f"INSERT INTO $.{name}(time, v) VALUES (1, 1)" for name in ("m", "`m\\`", "other")],
    )
    check(database, 'SELECT device, sum(v), count("w.x"), min(time) FROM m GROUP BY 1', "Aggregates")
    monkeypatch.setattr(database.session, "scan", None)
    assert [(9,)] == database.rows("SELECT sum(v) FROM m")


def test_plain_aggregates_read_no_rows(plant, monkeypatch):
    monkeypatch.setattr(plant.session, "scan", None)
    sql = f"SELECT avg(flow) FROM pump WHERE id = 'a' AND {LATE} GROUP BY date_trunc('hour', time) ORDER BY 1"
    assert [(2.25,), (3.25,), (None,), (None,)] == plant.rows(sql)


def test_kill_query_ends_the_statement_and_does_not_make_it_read_rows(plant, monkeypatch):
    query = plant.session.query

    def killed_after_its_first_row(sql, **options):
        if "ALIGN BY DEVICE" not in sql:
            return query(sql, **options)
        result = query(sql, fetch_size=1)
        plant.execute("KILL ALL QUERIES")
        return result

    monkeypatch.setattr(plant.session, "query", killed_after_its_first_row)
    error = plant.error("SELECT id, date_trunc('hour', time), avg(flow) FROM pump GROUP BY 1, 2")
    assert ("57014", "KILL QUERY stopped this query") == (error.state, error.message)


def test_no_aggregate_or_random_function_of_duckdb_passes_for_a_plain_one():
    """sqlglot knows some functions by name without knowing that they aggregate."""
    sql = """SELECT DISTINCT function_name, len(parameters) FROM duckdb_functions()
        WHERE function_type = 'aggregate' OR stability = 'VOLATILE'"""
    plain = set()
    for name, count in duckdb.connect().sql(sql).fetchall():
        with suppress(PgError):
            (item,) = parse(f"SELECT {name}({', '.join(['id'] * count)})").tree.selects
            if is_scalar(item):
                plain.add(name)
    assert set() == plain


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT DISTINCT ON (id) * FROM pump ORDER BY id, time DESC", "Newest"),
        ("SELECT DISTINCT ON (1) id, flow FROM pump WHERE time < '2024-10-27 01:00Z' ORDER BY 1, time DESC", "Newest"),
        ("SELECT time, flow FROM pump WHERE id = 'b' ORDER BY time DESC LIMIT 1", "Newest"),
        (
            "SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY id ORDER BY time DESC) n FROM pump) p WHERE n=1",
            "Newest",
        ),
        ("SELECT DISTINCT ON (id) * FROM pump WHERE flow IS NOT NULL ORDER BY id, time DESC", "Rows"),
        ("SELECT DISTINCT ON (id) * FROM pump ORDER BY id, time", "Rows"),
        ("SELECT DISTINCT ON (id) id, -strokes AS time FROM pump ORDER BY id, time DESC", "Rows"),
        ("SELECT DISTINCT ON (id) id, count(*) OVER () FROM pump ORDER BY id, time DESC", "Rows"),
        ("SELECT time FROM pump WHERE id = 'b' ORDER BY time DESC LIMIT 1 OFFSET 1", "Rows"),
    ],
)
def test_newest_rows(plant, sql, part):
    check(plant, sql, part)

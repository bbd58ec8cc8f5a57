"""The nodes read only what a query needs, and the answer is the same as without pushdown."""

from contextlib import suppress

import duckdb
import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import parse
from iotdb_cluster.apps.standard_sql.engine.pushdown import limits
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import is_scalar
from iotdb_cluster.apps.standard_sql.errors import PgError
from tests.apps.standard_sql.engine.plant import DAY, HOUR, LATE, START, TWO, check

HOURLY = "SELECT time_bucket('1 hour', time) AS hour, count(*) FROM pump GROUP BY 1"
MAXIMA = "SELECT id, max(flow) AS flow FROM pump GROUP BY id"
NEWEST = "SELECT time, flow FROM pump p WHERE {} ORDER BY time DESC, p.id LIMIT 1"


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT flow FROM pump", "devices: 4 of 4; times: all; columns: flow"),
        ("SELECT 1 FROM pump", "Rows of pump; devices: 4 of 4; times: all; columns: time"),
        ("SELECT pump::text FROM pump", "columns: time, id, flow, note, strokes"),
        (f"SELECT flow FROM pump WHERE id = 'a' AND {LATE} AND flow > 1", f"devices: 1 of 4; times: {TWO};"),
        ("SELECT flow FROM pump WHERE id LIKE 'o%' OR upper(id) IN ('A')", "devices: 2 of 4"),
        ("SELECT flow FROM pump WHERE id = 'a' OR flow > 3", "devices: 4 of 4"),
        ("SELECT flow FROM pump WHERE '2024-10-27 00:00:00.0005Z' < time", f"times: from {START + 2 * HOUR + 1};"),
        ("SELECT flow FROM pump WHERE time < date '2024-10-27'", f"times: to {START - 1};"),
        ("SELECT flow FROM pump WHERE time < 'infinity'", "times: all"),
        ("SELECT flow FROM pump WHERE time > NULL", "times: none"),
        ("SELECT flow FROM pump WHERE time >= '2024-10-27T02:00:00+02:00'", f"times: {TWO}; columns: flow"),
        ("SELECT flow FROM pump WHERE time >= '2024-10-26T24:00:00Z'", f"times: {TWO};"),
        ("SELECT flow FROM pump WHERE time::date = '2024-10-27 12:00'", f"{START} to {START + DAY + HOUR - 1};"),
        ("SELECT flow FROM pump WHERE date_trunc('hour', time) = '2024-10-27'", f"{START} to {START + HOUR - 1};"),
        (f"SELECT flow FROM pump WHERE extract(epoch FROM time) > {START // 1000}", "times: from "),
        ("SELECT flow FROM pump WHERE id = 'A' COLLATE nocase", "devices: 1 of 4"),
        (f"SELECT flow FROM pump WHERE {LATE} AND time < '2024-01-01'", "times: none"),
        ("SELECT flow FROM pump WHERE time > now() - interval '1 hour'", "times: from "),
        (f"SELECT * FROM (SELECT id AS name, * FROM pump) p WHERE {LATE}", f"times: {TWO};"),
        ("WITH p AS (SELECT id AS name, flow FROM pump) SELECT * FROM p WHERE name = 'a'", "devices: 1 of 4"),
        (f"SELECT * FROM (SELECT time + interval '1 hour' AS time FROM pump) p WHERE {LATE}", f"from {START + HOUR};"),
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
        ("JOIN pump b USING (id, time) WHERE b.id = 'b'", ["1 of 4", "1 of 4"]),
        ("LEFT JOIN pump b ON a.id = b.id AND b.id = 'c'", ["4 of 4", "1 of 4"]),
        ("ASOF JOIN pump b ON a.id = b.id AND a.time > b.time WHERE a.id = 'a'", ["1 of 4", "1 of 4"]),
        (f"JOIN LATERAL ({MAXIMA}) b ON a.id = b.id WHERE a.id = 'b'", ["1 of 4", "1 of 4"]),
        (f"JOIN ({MAXIMA} ORDER BY id LIMIT 1) b ON a.id = b.id WHERE a.id = 'b'", ["1 of 4", "4 of 4"]),
        (", LATERAL (SELECT * FROM pump WHERE id = a.id ORDER BY time LIMIT 2) b WHERE a.id = 'c'", ["1 of 4"] * 2),
        ("JOIN (SELECT * FROM pump WHERE id = 'b' ORDER BY time LIMIT 1) b USING (id)", ["1 of 4", "1 of 4"]),
        ("JOIN (SELECT 'a' AS id, flow FROM pump WHERE id = 'b') b USING (id)", ["1 of 4", "1 of 4"]),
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
        ("SELECT date_bin('1 hour', time, '2000-01-01 00:20'), sum(flow) FROM pump GROUP BY 1", "windows: 3600 s"),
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
        ("SELECT avg(flow) FROM pump WHERE strokes > 3", "values: strokes > 3; functions: sum(flow)"),
        ("SELECT count(*), count(1) FROM pump WHERE id < 'c'", "2 of 4; times: all; functions: count(*)"),
        ("SELECT count(*) FILTER (WHERE id = 'a'), avg(CASE WHEN id = 'b' THEN flow END) FROM pump", "groups: id"),
        ("SELECT time_bucket('1 day', time, 'Asia/Kolkata'), count(*) FROM pump GROUP BY 1", "windows: 1800 s"),
        ("SELECT time_bucket('1 month', time), count(*) FROM pump GROUP BY 1", "windows: 86400 s"),
        ("SELECT (time AT TIME ZONE 'UTC')::date, count(*) FROM pump GROUP BY 1", "windows: 86400 s"),
        ("SELECT min(time) FROM pump WHERE flow > 1", "oldest rows: 1"),
        ("SELECT id, max(time) FROM pump GROUP BY id", "Newest"),
        ("SELECT avg(flow) FROM pump WHERE strokes > flow", "Rows"),
        ("SELECT count(*) FILTER (WHERE flow > 1) FROM pump", "Rows"),
        ("SELECT count(DISTINCT id) FILTER (WHERE flow > 3) FROM pump", "Rows"),
        ("SELECT sum(CASE WHEN id = 'a' THEN flow ELSE 1 END) FROM pump", "Rows"),
        ("SELECT count(id), count(flow) FROM pump", "groups: id; functions: count(*)"),
        ("SELECT max(t.flow) FROM (SELECT * FROM (SELECT p.id AS id, flow FROM pump p) s WHERE id < 'c') t", "Aggr"),
        ("WITH p AS (SELECT * FROM pump WHERE flow > 1) SELECT id, count(*) FROM p GROUP BY 1", "Aggregates"),
        ("SELECT id < 'c' AS flow, count(*) FROM (SELECT id FROM pump) p GROUP BY flow", "groups: id"),
        ("SELECT max(flow) FROM (SELECT strokes AS flow FROM pump) p", "max_value(strokes)"),
        ("SELECT max(p::text) FROM (SELECT id FROM pump) p", "Rows"),
        ("SELECT count(flow) FILTER (WHERE id = 'a'), count(DISTINCT flow) FROM pump", "Rows"),
        ("SELECT DISTINCT id, count(flow) OVER (PARTITION BY id) FROM pump", "Rows"),
        ("SELECT id, product(2) FROM pump GROUP BY id", "Rows"),
    ],
)
def test_aggregates(plant, sql, part):
    check(plant, sql, part)


@pytest.mark.parametrize(
    ("condition", "tests"),
    [
        ("flow > 2", "flow > 2.0"),
        ("flow = 'NaN'", "flow = nan"),
        ("NOT 2 < flow", "flow <= 2.0"),
        ("flow NOT BETWEEN 1 AND 2", "flow < 1.0 or flow > 2.0"),
        ("strokes NOT IN (1, 2.1)", "strokes <> 1, strokes <> 2.5"),
        (f"strokes = {2**53 + 1}", f"strokes = {2**53 + 1}"),
        ("note IS NOT NULL OR (flow > 1 AND strokes < 5)", "note is not null or flow > 1.0, note is not null or str"),
        ("note = 'before time zones'", "note = 'before time zones'"),
        (f"strokes = {2**53}::float8", None),
        (f"strokes < {2**70}", None),
        ("strokes NOT IN (1, NULL)", None),
        ("flow IS NULL", None),
        ("flow > 1 OR id = 'old'", None),
        ("note = 'BEFORE time zones' COLLATE nocase", None),
        pytest.param(f"strokes IN {tuple(range(1_025))}", None, id="too many tests"),
    ],
)
def test_conditions_on_values(plant, condition, tests):
    check(plant, f"SELECT time, id FROM pump WHERE {condition}", f"values: {tests}" if tests else "all; columns")


def test_an_unwrapped_table_is_not_taken_for_a_with_query_of_its_name(plant):
    queries = "a AS (SELECT * FROM pump), pump AS (SELECT * FROM pump WHERE id = 'b'), c AS (SELECT count(*) FROM a)"
    check(plant, f"WITH {queries} SELECT * FROM c", "Aggregates of pump; devices: 4 of 4", "1 of 4")


def test_series_of_several_types_in_one_measurement(database):
    values = {"INT32": 7, "INT64": 2**40, "FLOAT": 0.1, "DATE": "'2024-03-05'", "TEXT": "'x'", "TIMESTAMP": 5}
    for time, (kind, value) in enumerate(values.items()):
        for name in "vw" if kind in ("INT32", "INT64") else "vf" if kind == "FLOAT" else "v":
            database.execute(
                f"CREATE TIMESERIES $.m.d{time}.{name} WITH DATATYPE={kind}",
                f"INSERT INTO $.m.d{time}(time, {name}) VALUES ({time}, {value})",
            )
    last_values = ", ".join(f"last(v__{family}, time)" for family in ("number", "date", "text", "timestamp"))
    check(database, f"SELECT count(v__number), max(v__number), count(v__date), {last_values} FROM m", "Aggregates")
    check(database, "SELECT sum(w), avg(w), min(w) FROM m WHERE w > 6.5", "values: w > 6.5")
    check(database, "SELECT device FROM m WHERE v__number > 1", "all; columns")
    check(database, "SELECT device FROM m WHERE f = 0.1", "values: f = 0.10000000149")


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT * FROM pump WHERE 1 = 1 ORDER BY time DESC, id LIMIT 4", "newest rows: 4"),
        ("SELECT time AS t, id FROM pump WHERE flow > 1 ORDER BY t, 2 LIMIT 2 OFFSET 2", "oldest rows: 4"),
        ("SELECT time FROM pump ORDER BY 1 DESC FETCH FIRST ROW ONLY", "newest rows: 1"),
        (
            "SELECT time FROM pump WHERE flow < strokes ORDER BY time DESC LIMIT 3",
            f"times: from {START + 7 * HOUR // 2};",
        ),
        ("SELECT time FROM pump WHERE note LIKE 'b%' ORDER BY time DESC LIMIT 2", "all; columns"),
        ("SELECT * FROM (SELECT id, time FROM pump) p ORDER BY time, id LIMIT 2", "oldest rows: 2"),
        ("SELECT time FROM pump WHERE 1 = 0 ORDER BY time LIMIT 2", "times: none"),
        ("SELECT -strokes AS time FROM pump ORDER BY time LIMIT 2", "all; columns"),
        ("SELECT time, count(*) OVER () FROM pump ORDER BY time LIMIT 2", "all; columns"),
        ("SELECT DISTINCT time FROM pump ORDER BY time LIMIT 4", "oldest windows: 4"),
        (f"{HOURLY} ORDER BY 1 DESC LIMIT 4", "newest windows: 4"),
        (f"{HOURLY} ORDER BY hour LIMIT 3", "oldest windows: 3"),
        ("SELECT time::date, median(strokes) FROM pump GROUP BY 1 ORDER BY 1 DESC LIMIT 1", "newest windows: 2"),
        (f"{HOURLY} HAVING count(*) > 4 ORDER BY 1 DESC LIMIT 1", "3600 s; functions"),
        (f"{HOURLY} ORDER BY 2 DESC, 1 LIMIT 1", "3600 s; functions"),
        ("SELECT time::date, sum(count(*)) OVER () FROM pump GROUP BY 1 ORDER BY 1 LIMIT 1", "3600 s; functions"),
        ("SELECT time::date, count(*) FROM pump GROUP BY ROLLUP (1) ORDER BY 1 DESC LIMIT 1", "3600 s; functions"),
        ("SELECT extract(hour FROM time), count(*) FROM pump GROUP BY 1 ORDER BY 1 LIMIT 2", "3600 s; functions"),
    ],
)
def test_limits(plant, sql, part):
    check(plant, sql, part)


@pytest.mark.parametrize(
    ("sql", "parts"),
    [
        ("SELECT * FROM pump WHERE time = (SELECT max(time) FROM pump)", ["newest rows: 1", "times: from "]),
        ("SELECT * FROM pump WHERE time = (SELECT time FROM pump WHERE id = 'x')", ["0 of 4", "times: none"]),
        ("SELECT id FROM pump WHERE flow = (SELECT max(flow) FROM pump)", ["max_value(flow)", "values: flow = nan"]),
        (
            (
                "WITH pump AS (SELECT * FROM pump WHERE id = 'c') "
                "SELECT flow FROM pump WHERE time > (SELECT max(time) FROM pump) - interval '1 hour'"
            ),
            ["newest rows: 1", f"1 of 4; times: from {START + 5 * HOUR // 2 + 1}"],
        ),
        ("SELECT id FROM pump a WHERE flow > (SELECT avg(flow) FROM pump WHERE id = a.id)", ["Rows", "groups: id"]),
        ("SELECT * FROM pump WHERE id IN (SELECT id FROM pump WHERE strokes > 99)", ["strokes > 99", "1 of 4"]),
        ("SELECT * FROM pump WHERE id NOT IN (SELECT id FROM pump WHERE id = 'x')", ["4 of 4", "0 of 4"]),
        ("SELECT id FROM pump WHERE id = (SELECT 'A' COLLATE nocase)", ["4 of 4"]),
        ("SELECT id FROM pump WHERE time < (SELECT 'infinity'::timestamptz)", ["times: all"]),
    ],
)
def test_scalar_subqueries(plant, sql, parts):
    check(plant, sql, *parts)


@pytest.mark.parametrize(
    ("bounds", "parts"),
    [
        ("min(time), max(time) FROM pump WHERE id = 'c'", ["1 of 4", f"4 of 4; times: from {START + HOUR} to"]),
        ("time, time, flow, id FROM pump ORDER BY 1 DESC LIMIT 1", ["newest rows: 1", "4 of 4; times: from"]),
        ("time, time FROM pump WHERE id = 'x' LIMIT 1", ["0 of 4", "times: none"]),
        ("min(time), max(time), true FROM pump WHERE id = 'c'", ["1 of 4", "4 of 4; times: from"]),
        ("date '2024-10-27', date '2024-10-28', true", [f"times: from {START} to"]),
    ],
)
def test_a_with_query_of_one_row_gives_both_bounds(plant, bounds, parts):
    within = "time BETWEEN (SELECT since FROM span) AND (SELECT until FROM span)"
    check(plant, f"WITH span(since, until) AS (SELECT {bounds}) SELECT * FROM pump, span WHERE {within}", *parts)


@pytest.mark.parametrize(
    ("subquery", "state"), [("flow", "21000"), ("max(strokes) / 0", "22012"), ("nothing", "42703")]
)
def test_a_subquery_that_runs_first_keeps_its_error(plant, subquery, state):
    assert state == plant.error(f"SELECT id FROM pump WHERE flow > (SELECT {subquery} FROM pump)").state


def test_aggregates_of_devices_with_odd_names_beside_another_table(database):
    names = ["`a.b`", "`it's`", "`x``y`", "`1`", "`select`", "`bad tölz`", "`a,b(c)`"]
    database.execute(
        *[f"INSERT INTO $.m.{name}(time, v, `w.x`) VALUES (1, 1, 1)" for name in names],
        *[f"INSERT INTO $.{name}(time, v) VALUES (1, 1)" for name in ("m", "`m\\`", "other")],
    )
    check(database, 'SELECT device, sum(v), count("w.x"), min(time) FROM m GROUP BY 1', "Aggregates")
    assert [(9,)] == database.rows("SELECT sum(v) FROM m")


@pytest.mark.parametrize(
    ("sql", "most_rows"),
    [
        ("SELECT count(*), avg(v) FROM m", 1),
        ("SELECT * FROM m ORDER BY time DESC LIMIT 4", 4),
        ("SELECT * FROM m WHERE v = 77", 2),
        ("SELECT * FROM m WHERE v % 2 = 0 ORDER BY time LIMIT 4", 30),
        ("SELECT * FROM m WHERE time = (SELECT max(time) FROM m)", 4),
        ("SELECT time::date, avg(v) FROM m GROUP BY 1 ORDER BY 1 DESC LIMIT 3", 5),
    ],
)
def test_few_rows_travel_for_a_small_answer(database, monkeypatch, sql, most_rows):
    rows = pa.table({"time": range(0, 1_000 * HOUR, HOUR), "v": range(1_000)})
    for name in "ab":
        database.session.insert_tablet(f"root.{database.name}.m.{name}", rows)
    blocks = database.record_blocks()
    monkeypatch.setattr(limits, "SAMPLE_ROWS", (4, 20))
    assert database.rows(sql)
    assert 0 < sum(map(len, blocks)) <= most_rows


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
        (
            "SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY id ORDER BY time DESC) n FROM pump) p WHERE n=1",
            "Newest",
        ),
        ("SELECT DISTINCT ON (id) * FROM pump WHERE flow IS NOT NULL ORDER BY id, time DESC", "Newest"),
        ("SELECT DISTINCT ON (id) * FROM pump WHERE flow < strokes ORDER BY id, time DESC", "Rows"),
        (f"SELECT * FROM (VALUES ('a'), ('c')) t(id), LATERAL ({NEWEST.format('p.id = t.id')}) n", "Newest"),
        (f"SELECT * FROM (VALUES (1), (2)) t(id), LATERAL ({NEWEST.format('p.flow < t.id')}) n", "Rows"),
        ("SELECT DISTINCT ON (id) * FROM pump ORDER BY id, time", "Rows"),
        ("SELECT DISTINCT ON (id) id, -strokes AS time FROM pump ORDER BY id, time DESC", "Rows"),
        ("SELECT DISTINCT ON (id) id, count(*) OVER () FROM pump ORDER BY id, time DESC", "Rows"),
        ("SELECT time FROM pump WHERE id = 'b' ORDER BY time DESC LIMIT 1 OFFSET 1", "Rows"),
    ],
)
def test_newest_rows(plant, sql, part):
    check(plant, sql, part)

"""Names mean what they mean in PostgreSQL. Where PostgreSQL refuses a name, the habits of DuckDB's users still work."""

from datetime import date, datetime

import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import Parameter, parse
from iotdb_cluster.apps.standard_sql.errors import SqlState
from tests.apps.standard_sql.engine.plant import check, check_answer
from tests.apps.standard_sql.engine.rig import opened

pytestmark = pytest.mark.slow

WITH_ALARMS = "(SELECT DISTINCT id FROM oven) o LEFT JOIN alarm a USING (id)"
BOTH_SIDES = "alarm FULL JOIN (SELECT 'z' AS id) q USING (id)"
OF_A = "FROM oven WHERE id = 'a'"


@pytest.fixture(scope="module")
def hall(node):
    """Three ovens have two readings on 5 March, at 08:00 and 23:00 in Berlin, and one at 07:00 on the next day."""
    with opened(node, "hall") as hall:
        hall.execute("CREATE DATABASE $", "CREATE TIMESERIES $.alarm.a.code INT32")
        hall.session.tag_keys("root.hall.oven", ["id"])
        hall.session.tag_keys("root.hall.alarm", ["id"])
        for name, heats in {"a": (20, 90, 22), "b": (30, -999, 32), "c": (40, 95, 42)}.items():
            for time, heat, load in zip(("05 07:00", "05 22:00", "06 06:00"), heats, (1, 0, 2), strict=True):
                hall.execute(f"INSERT INTO $.oven.{name}(time, t, Fill) VALUES (2024-03-{time}, {heat}, {load})")
        hall.execute("INSERT INTO $.alarm.a(time, code) VALUES (2024-03-05 22:00, 7)")
        hall.engine.time_zone = "Europe/Berlin"
        yield hall


def names_of(hall, sql):
    return hall.engine.describe(parse(sql)).schema.names


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        (f"""SELECT to_char(time, 'HH24:MI') AS "Time", t {OF_A} ORDER BY time DESC LIMIT 1""", [("07:00", 22)]),
        (f"""SELECT to_char(time, 'HH24:MI') AS "Time", t {OF_A} ORDER BY "Time" DESC LIMIT 1""", [("23:00", 90)]),
        (f"""SELECT DISTINCT ON (id) to_char(time, 'HH24') AS "Time" {OF_A} ORDER BY id, time DESC""", [("07",)]),
        (
            """SELECT to_char(time, 'DD') AS "Time", count(*) FROM oven GROUP BY "Time" ORDER BY 1""",
            [("05", 6), ("06", 3)],
        ),
        ("SELECT floor(t / 10) AS t FROM oven GROUP BY 1 HAVING floor(t / 10) >= 4 ORDER BY 1", [(4,), (9,)]),
        ('WITH "Oven" AS (SELECT * FROM oven WHERE t > 80) SELECT count(*) FROM oven', [(9,)]),
        ('SELECT "A", a FROM (SELECT 1 AS a, 2 AS "A") q', [(2, 1)]),
        ('SELECT id FROM oven WHERE EXISTS (SELECT 1 FROM (SELECT 0 AS "T") q WHERE t > 90)', [("c",)]),
        ("SELECT count(*) FROM (SELECT 1 AS a) o WHERE EXISTS (SELECT 1 FROM oven o WHERE o.t > 90)", [(1,)]),
    ],
)
def test_an_alias_counts_only_where_postgresql_lets_it(hall, sql, rows):
    assert rows == hall.rows(sql)
    check_answer(hall, sql)


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        (
            """SELECT to_char(time, 'DD') AS "Time", count(*) FROM oven GROUP BY 1 ORDER BY time""",
            [("05", 6), ("06", 3)],
        ),
        ("""SELECT DISTINCT to_char(time, 'DD') AS "Time" FROM oven ORDER BY time DESC""", [("06",), ("05",)]),
        ("SELECT id, max(t) AS t FROM oven GROUP BY id HAVING t > 90", [("c", 95)]),
        ("SELECT id, max(t) AS t FROM oven GROUP BY ALL HAVING t > 90 AND min(t) = 40", [("c", 95)]),
        ("SELECT id, count(*) FROM oven WHERE t > 0 GROUP BY id HAVING count < 3", [("b", 2)]),
        ("SELECT id, min(t) AS oven FROM oven GROUP BY id HAVING oven < 0", [("b", -999)]),
        ("SELECT t + 1 AS u FROM oven WHERE EXISTS (SELECT 1 FROM alarm WHERE u = 14 * code - 2)", [(96,)]),
        ("SELECT t + 1 AS u, u * 2 AS v FROM oven WHERE v > 190", [(96, 192)]),
        ("SELECT r = s FROM (SELECT 1 AS one, one AS r, r AS s) q", [(True,)]),
        ("SELECT id, rank() OVER (ORDER BY t DESC) AS r FROM oven QUALIFY r = 1", [("c", 1)]),
        ('SELECT "T", "FILL" FROM "OVEN" WHERE "Oven"."T" = 95', [(95, 0)]),
        ('SELECT peak FROM (SELECT max(t) AS "Peak" FROM oven) q', [(95,)]),
        ('WITH "Hot" AS (SELECT * FROM oven WHERE t > 80) SELECT count(*) FROM hot', [(2,)]),
        (f"SELECT fill > 0 AS fill {OF_A} GROUP BY fill ORDER BY 1", [(False,), (True,), (True,)]),
        ("SELECT q.twice FROM alarm a, (SELECT 2 * code AS twice) q", [(14,)]),
        ("SELECT id, id_1 FROM (SELECT * FROM alarm a JOIN oven o ON o.t = 95) q", [("a", "c")]),
        ("SELECT * EXCLUDE (time, device) REPLACE (code + 1 AS code) RENAME (id AS name) FROM alarm", [("a", 8)]),
        ("SELECT code FROM (SELECT 1 AS n UNION BY NAME SELECT 7 AS code) q JOIN alarm USING (code)", [(7,)]),
        ("SELECT p.x, t.round(-1) FROM (SELECT struct_pack(x := t) AS p, t FROM oven) q WHERE t = 22", [(22, 20)]),
        ("SELECT list_transform(ARRAY[1], t -> t + code) FROM alarm", [([8],)]),
        ("SELECT max(t) FROM oven UNION SELECT code AS c FROM alarm ORDER BY max(t), c", [(7,), (95,)]),
        ("SELECT id FROM oven SEMI JOIN alarm USING (id, time)", [("a",)]),
        ("SELECT count(*) FROM alarm SEMI JOIN oven USING (id)", [(1,)]),
        ("SELECT DISTINCT id FROM oven ANTI JOIN alarm USING (id) ORDER BY 1", [("b",), ("c",)]),
        ("SELECT col1, col0, column1 FROM (VALUES (1, 2))", [(2, 1, 1)]),
        ("SELECT a, v.col1 FROM (VALUES (1, 2)) v(a)", [(1, 2)]),
        ("SELECT col0 FROM (SELECT col0 FROM (SELECT * FROM (VALUES (1))) p) q", [(1,)]),
        ("SELECT * FROM (VALUES (2), (1)) UNION SELECT 0 ORDER BY col0", [(0,), (1,), (2,)]),
        ("SELECT 5 AS col0 FROM (VALUES (1)) v WHERE col0 = 5", [(5,)]),
        ("SELECT unnamed_subquery.a FROM (SELECT 1 AS a)", [(1,)]),
    ],
)
def test_a_name_that_postgresql_refuses_keeps_its_meaning(hall, sql, rows):
    assert rows == hall.rows(sql)
    check_answer(hall, sql)


@pytest.mark.parametrize(
    ("items", "key", "row"),
    [("code", "a.code", (7,)), ("code, a.code", "code", (7, 7)), ("(SELECT code + 1)", "a.code", (8,))],
)
def test_a_column_that_using_has_widened_is_grouped_with_or_without_its_table(hall, items, key, row):
    sql = f"SELECT {items} FROM alarm a LEFT JOIN (VALUES (7::bigint), (7)) q(code) USING (code) GROUP BY {key}"
    assert [row] == hall.rows(sql)
    check_answer(hall, sql)


def test_a_column_of_values_keeps_the_name_by_which_it_is_selected(hall):
    assert ["col0", "column1"] == names_of(hall, "SELECT col0, column1 FROM (VALUES (1))")


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        (
            f"SELECT id, (SELECT upper(id)), count(*) FROM {BOTH_SIDES} GROUP BY 1 ORDER BY id",
            [("a", "A", 1), ("z", "Z", 1)],
        ),
        (f"SELECT id FROM {BOTH_SIDES} GROUP BY id HAVING EXISTS (SELECT 1 WHERE id > 'a')", [("z",)]),
        (
            f"SELECT (SELECT upper(id)), grouping(id) FROM {BOTH_SIDES} GROUP BY ROLLUP (id) ORDER BY 1",
            [("A", 0), ("Z", 0), (None, 1)],
        ),
        (
            "SELECT (SELECT code + 1) FROM alarm JOIN (SELECT 7::bigint AS code) q USING (code) GROUP BY code",
            [(8,)],
        ),
        (
            "SELECT 4 / fill AS u, (SELECT u * 2), count(*) FROM oven WHERE fill > 0 GROUP BY u ORDER BY u",
            [(2, 4, 3), (4, 8, 3)],
        ),
        ("SELECT upper(id) AS u FROM oven GROUP BY u HAVING EXISTS (SELECT 1 WHERE u > 'B')", [("C",)]),
    ],
)
def test_a_subquery_can_use_a_grouped_name_that_stands_for_an_expression(hall, sql, rows):
    assert rows == hall.rows(sql)
    check_answer(hall, sql)


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        (
            f"SELECT id, count(a), count(a.*) FROM {WITH_ALARMS} GROUP BY 1 ORDER BY 1",
            [("a", 1, 1), ("b", 0, 0), ("c", 0, 0)],
        ),
        (f"SELECT id FROM {WITH_ALARMS} WHERE a IS NULL ORDER BY 1", [("b",), ("c",)]),
        (f"SELECT id FROM {WITH_ALARMS} WHERE a IS NOT NULL", [("a",)]),
        (f"SELECT count(a) AS a FROM {WITH_ALARMS} HAVING count(a) = 1", [(1,)]),
        (
            f"SELECT a, (a).code FROM {WITH_ALARMS} ORDER BY id LIMIT 2",
            [('("2024-03-05 23:00:00+01",a,7,root.hall.alarm.a)', 7), (None, None)],
        ),
        ("SELECT count(q.*) FROM oven LEFT JOIN LATERAL (SELECT NULL::int WHERE t > 80) q ON true", [(2,)]),
        ("SELECT to_json(q) FROM (SELECT code FROM alarm) q", [('{"code":7}',)]),
        ("""SELECT q::text FROM (SELECT true, '', NULL, 'a"b') q""", [('(t,"",,"a""b")',)]),
    ],
)
def test_a_missing_partner_is_no_row(hall, sql, rows):
    assert rows == hall.rows(sql)
    check_answer(hall, sql)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT q FROM {} ORDER BY q",
        "SELECT DISTINCT q AS r FROM {} ORDER BY 1",
        "SELECT DISTINCT ON (q) q FROM {} ORDER BY q",
        "SELECT q FROM {} GROUP BY q ORDER BY 1",
        "SELECT q FROM {} GROUP BY n ORDER BY n",
        "SELECT q FROM alarm LEFT JOIN {} ON n > code ORDER BY q",
    ],
)
def test_whole_rows_are_sorted_by_their_members(hall, sql):
    assert [("(9)",), ("(10)",)] == hall.rows(sql.format("(VALUES (10), (9)) q(n)"))


@pytest.mark.parametrize(
    ("test", "truth"),
    [
        ("(NULL::int, 1) < (2, 2)", None),
        ("(2, NULL::int) >= (2, 2)", None),
        ("(1, NULL::int) < (2, 2)", True),
        ("(1, 2, 3) <= (1, 2, 3)", True),
        ("(1, 2, 3) < (1, 2, 3)", False),
        ("(1, 3, 0) > (1, 2, 3)", True),
        ("ROW(2, NULL::int) > ((2, 2))", None),
        ("ROW(2, NULL::int) = ROW(2, NULL::int)", None),
        ("ROW(id, date_trunc('day', time)) IN (SELECT 'a', DATE '2024-03-05')", True),
        ("(time, id) > ('2024-03-05 22:30', 'b')", True),
    ],
)
def test_rows_are_compared_pair_by_pair(hall, test, truth):
    assert [(truth,)] == hall.rows(f"SELECT {test} FROM alarm")


@pytest.mark.parametrize(
    ("sql", "rows", "columns"),
    [
        ("SELECT t FROM (SELECT DISTINCT ON (2) * FROM oven ORDER BY 2, 4) q WHERE t < 0", [(-999,)], "id, t"),
        ("SELECT t FROM (SELECT * FROM (SELECT * FROM oven) a ORDER BY t LIMIT 1) q", [(-999,)], "t"),
        ("SELECT count(*) FROM (SELECT * FROM oven LIMIT 4) q", [(4,)], "time"),
        ("SELECT count(*) FROM (SELECT DISTINCT * FROM oven) q", [(9,)], "time, id, Fill, t, device"),
        ("SELECT d FROM (SELECT * FROM oven ORDER BY t LIMIT 1) q(a, b, c, d)", [(-999,)], "time, id, Fill, t, device"),
        (
            "WITH w AS (SELECT * FROM oven ORDER BY t LIMIT 1) SELECT a.id, b.t FROM w a, w b",
            [("b", -999)],
            "id, t",
        ),
        ("SELECT count(t) FROM (SELECT * FROM oven UNION ALL SELECT * FROM oven) q", [(18,)], "t"),
        ("SELECT count(id) FROM (SELECT * FROM oven UNION SELECT * FROM oven) q", [(9,)], "time, id, Fill, t, device"),
    ],
)
def test_a_star_in_a_subquery_has_only_the_columns_that_count(hall, sql, rows, columns):
    assert rows == hall.rows(sql)
    assert {columns} == {line.partition("columns: ")[2] for line in hall.plan(sql)}


@pytest.mark.parametrize("query", ["SELECT * FROM oven GROUP BY id", "SELECT *, count(*) FROM oven"])
def test_an_unused_column_must_still_be_grouped(hall, query):
    assert "GROUP BY" in hall.error(f"SELECT count(*) FROM ({query}) q").message


def test_the_columns_of_using_come_first_and_have_the_common_type(hall):
    assert ["id", "time", "Fill", "t", "device", "code", "device"] == names_of(
        hall, "SELECT * FROM oven JOIN alarm USING (id, time)"
    )
    assert [(3.5,)] == hall.rows("SELECT code / 2 FROM alarm JOIN (SELECT 7.0 AS code) q USING (code)")
    same_type = "alarm JOIN (SELECT 6 + 1 AS code) q USING (code)"
    assert [(3,)] == hall.rows(f"SELECT code / 2 FROM {same_type} GROUP BY alarm.code")
    assert [(7,), (8,)] == hall.rows("SELECT code FROM alarm FULL JOIN (VALUES (8)) q(code) USING (code) ORDER BY 1")


def test_a_star_keeps_repeated_names(hall):
    assert ["id", "id"] == names_of(hall, "SELECT * FROM (SELECT o.id, a.id FROM oven o, alarm a) q")


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        ("SELECT id FROM oven, alarm", SqlState.AMBIGUOUS_COLUMN),
        ("SELECT t AS x, fill AS x FROM oven ORDER BY x", SqlState.AMBIGUOUS_COLUMN),
        ("SELECT oven.t FROM oven, oven", SqlState.AMBIGUOUS_ALIAS),
        ("SELECT 1 FROM oven JOIN alarm USING (t)", SqlState.UNDEFINED_COLUMN),
        ("SELECT q.fill FROM (SELECT t FROM oven) q", SqlState.UNDEFINED_COLUMN),
        ("SELECT o.t FROM (oven o JOIN alarm a USING (id)) j", SqlState.UNDEFINED_TABLE),
        ("WITH w AS (SELECT 1), w AS (SELECT 2) TABLE w", SqlState.SYNTAX_ERROR),
    ],
)
def test_an_unclear_name_is_refused(hall, sql, state):
    assert state is hall.error(sql).state


@pytest.mark.parametrize(
    ("test", "count"),
    [
        ("= ANY($1)", 6),
        ("= SOME($1)", 6),
        ("<> ALL($1)", 3),
        ("IN (VALUES (($1)[1]))", 6),
        ("<> ALL(VALUES (($1)[1]))", 3),
        ("IN (SELECT unnest($1))", 6),
        ("IN (($1)[1], NULL)", 6),
    ],
)
def test_a_date_in_a_list_is_in_the_zone_of_the_session(hall, test, count):
    sql = f"SELECT count(*) FROM oven WHERE date_trunc('day', time) {test}"
    assert [(count,)] == hall.rows(sql, Parameter([date(2024, 3, 5)], pa.list_(pa.date32())))
    assert [(count,)] == hall.rows(sql, Parameter([datetime(2024, 3, 5)], pa.list_(pa.timestamp("us"))))  # noqa: DTZ001


def test_a_missing_array_is_not_an_empty_one(hall):
    assert [(None, None, True)] == hall.rows(
        "SELECT 1 <> ALL(NULL::int[]), 1 = ANY(NULL::int[]), 1 <> ALL('{}'::int[])"
    )


def test_an_aggregate_computes_nothing_for_the_rows_that_its_filter_drops(hall):
    sql = """SELECT avg(t / fill) FILTER (WHERE fill > 0), count(DISTINCT 1 / fill) FILTER (WHERE fill > 0),
        percentile_cont(1) WITHIN GROUP (ORDER BY t / fill) FILTER (WHERE fill > 0) FROM oven GROUP BY id ORDER BY 1"""
    assert [(15.5, 2, 20), (23, 2, 30), (30.5, 2, 40)] == hall.rows(sql)


def test_a_filter_also_guards_the_members_of_a_row(hall):
    sql = "SELECT count(DISTINCT (id, t / fill)) FILTER (WHERE fill > 0) FROM oven GROUP BY id"
    assert [(2,), (2,), (2,)] == hall.rows(sql)


def test_the_pushdown_leaves_an_unknown_kind_of_expression_alone(hall):
    check(hall, "SELECT t FROM oven WHERE upper(id) = 'A'", "devices: 1 of 3")
    check(hall, "SELECT t FROM oven WHERE array_reverse(ARRAY[id]) = ARRAY['a']", "devices: 3 of 3")

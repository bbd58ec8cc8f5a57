"""Each of these queries looks like one that a rule of the pushdown shrinks, but that rule would change its answer."""

import pytest

from tests.apps.standard_sql.engine.plant import LATE, TWO, check, check_answer

AT_TWO = "timestamptz '2024-10-27 00:00Z'"
WITH_ALARMS = "site s LEFT JOIN alarm a ON a.id = s.id"
OWN_ALARMS = "FROM alarm a WHERE a.id = p.id"
ONE_OF_EACH = "SELECT DISTINCT ON (id) id, time FROM pump"


@pytest.mark.parametrize(
    "sql",
    [
        f"SELECT p.id FROM {WITH_ALARMS} JOIN pump p ON p.time = coalesce(a.time, {AT_TWO})",
        f"SELECT * FROM (SELECT DISTINCT s.hall, a.id FROM {WITH_ALARMS}) v WHERE id IS NULL",
        f"SELECT s.id FROM {WITH_ALARMS} WHERE a.id <> ALL (ARRAY[]::text[])",
        "SELECT * FROM (SELECT id FROM alarm WHERE code = 1) a RIGHT JOIN site s ON s.id = a.id",
        f"SELECT time FROM pump p WHERE time > (SELECT coalesce(max(time), {AT_TWO}) {OWN_ALARMS})",
        f"SELECT time FROM pump p WHERE time > coalesce((SELECT max(time) {OWN_ALARMS}), {AT_TWO})",
    ],
)
def test_rows_without_a_partner(plant, sql):
    check_answer(plant, sql)


@pytest.mark.parametrize(
    "sql",
    [
        f"SELECT * FROM (SELECT strokes AS n FROM pump UNION ALL SELECT flow FROM pump) v WHERE n = {2**53}",
        f"SELECT * FROM (SELECT time FROM pump UNION ALL SELECT time FROM alarm ORDER BY 1 LIMIT 3) v WHERE {LATE}",
        "SELECT x, y, count(*) FROM (SELECT id AS x, id AS y FROM pump) v GROUP BY ROLLUP (x, y)",
        f"SELECT count(*), max(flow) FILTER (WHERE {LATE}) FROM pump",
        "SELECT p.time FROM pump p ASOF JOIN alarm a USING (id, time)",
        f"SELECT sum(p.strokes) FROM pump p JOIN pump q ON {AT_TWO} - q.time >= {AT_TWO} - p.time WHERE p.{LATE}",
    ],
)
def test_conditions(plant, sql):
    check_answer(plant, sql)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM site s WHERE EXISTS (SELECT 1 FROM pump p WHERE p.id = s.id OFFSET 9)",
        "SELECT count(*) FROM alarm a ASOF JOIN pump p ON a.id >= p.id",
        "SELECT p.time FROM pump p JOIN (VALUES (1::float8)) v(flow) USING (flow) ORDER BY p.time DESC LIMIT 1",
        f"{ONE_OF_EACH} ORDER BY id, floor(extract(epoch FROM time) / 86400) DESC, time",
        f"{ONE_OF_EACH} WHERE time < '2024-10-27 01:10Z' ORDER BY id, time::timestamp DESC",
        "SELECT DISTINCT time_bucket('1 hour', time) FROM pump WHERE flow < strokes ORDER BY 1 DESC LIMIT 1",
    ],
)
def test_aggregates_and_limits(plant, sql):
    check_answer(plant, sql)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT DISTINCT ON (id) id, flow AS f FROM pump WHERE f < 2 ORDER BY id, time DESC",
        "SELECT DISTINCT ON (id) id, flow AS f, f + 1 AS g FROM pump WHERE g < 2 ORDER BY id, time DESC",
        'SELECT flow::text AS f FROM pump ORDER BY f COLLATE "C", time DESC LIMIT 1',
        "SELECT f FROM (SELECT flow f, row_number() OVER (PARTITION BY f ORDER BY time) n FROM pump) z WHERE n = 1",
        f"{ONE_OF_EACH} WHERE flow.round(1) < 2 ORDER BY id, time DESC",
        "SELECT flow.round(1) FROM (SELECT strokes AS flow FROM pump) v",
        "SELECT (SELECT product(x) FROM site LIMIT 1) FROM (SELECT 2 AS x) r, alarm",
        "SELECT (SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY x)) FROM (SELECT 2 AS x) r, alarm",
        "SELECT * FROM (SELECT id FROM pump UNION ALL SELECT 'x' COLLATE nocase) v WHERE id = 'A'",
        "SELECT n FROM (SELECT row_number() OVER (PARTITION BY id ORDER BY time) AS n FROM pump) z WHERE n < 0",
        "SELECT count(*) FROM pump WHERE (time, id) < (NULL, 'a')",
        f"SELECT count(*) FROM pump WHERE (nullif({AT_TWO}, {AT_TWO}), 'a') > (time, id)",
        "SELECT count(*) FROM (SELECT (id, flow) AS r FROM pump) v WHERE r IS NOT NULL",
        "SELECT count(*) FROM (SELECT DISTINCT (id, nullif(id, 'a')) AS r FROM pump) v WHERE r IS NOT NULL",
        "WITH w(a, b) AS (SELECT id FROM pump) SELECT a FROM w",
    ],
)
def test_rare_forms(plant, sql):
    check_answer(plant, sql)


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT DISTINCT ON (id) id AS name, flow FROM pump WHERE name < 'c' ORDER BY id, time DESC", "Newest"),
        (f"SELECT pg_catalog.round(flow) FROM pump WHERE {LATE}", TWO),
    ],
)
def test_harmless_aliases_and_schemas_keep_the_pushdown(plant, sql, part):
    check(plant, sql, part)


def test_a_number_is_not_rounded_to_a_real_beside_a_subquery(database):
    database.execute(
        "CREATE TIMESERIES $.m.n WITH DATATYPE=INT32",
        "CREATE TIMESERIES $.m.f WITH DATATYPE=FLOAT",
        f"INSERT INTO $.m(time, n, f) VALUES (1, {2**24 + 1}, {2**24})",
    )
    large = f"(SELECT {2**24 + 1} AS x) r"
    sources = [
        "m WHERE n = (SELECT max(f) FROM m)",
        "m WHERE f IN (SELECT n FROM m)",
        "m WHERE n::real = (SELECT max(n) FROM m)",
        "(SELECT max(f) AS g FROM m) v WHERE g = (SELECT max(n) FROM m)",
        "(SELECT max(n) AS g FROM m) v WHERE g = (SELECT max(f) FROM m)",
        f"m, {large} WHERE f = x",
        f"m, {large} WHERE n::real = x",
        f"m, {large} WHERE CASE f WHEN x THEN true END",
        f"m, {large} WHERE x IN (SELECT f FROM m)",
        f"(SELECT max(f) AS g FROM m) v, {large} WHERE g = x",
        f"m, (SELECT {2**24}::real AS x) r WHERE n = x",
        f"m, (SELECT {2**24}.1::numeric(9, 1) AS x) r WHERE f = x",
    ]
    assert [] == [source for source in sources if database.rows(f"SELECT 1 FROM {source}")]
    check(database, "SELECT n FROM m, (SELECT to_timestamp(1) AS t, 5 AS x) r WHERE time >= t AND f > x", "from 1000")


def test_a_zone_that_changes_its_clocks_within_an_hour(database):
    """On 4 October 2020, the clocks of Casey went from 00:01 to 03:01."""
    database.execute("INSERT INTO $.m(time, v) VALUES (1601740830000, 1), (1601740890000, 1)")
    sql = "SELECT extract(hour FROM time AT TIME ZONE 'Antarctica/Casey'), count(*) FROM m GROUP BY 1 ORDER BY 1"
    assert [(0, 1), (3, 1)] == database.rows(sql)

"""Many spellings of one question get the same small scan, and none changes the answer."""

import pytest

from tests.apps.standard_sql.engine.plant import DAY, HOUR, LATE, START, TWO, check

AT_TWO = "timestamptz '2024-10-27 00:00Z'"
NUMBERED = "SELECT *, row_number() OVER (PARTITION BY id ORDER BY time DESC) AS n FROM pump"
WITH_HALLS = "SELECT p.*, hall FROM pump p JOIN site s ON s.id = p.id"
MEAN = "functions: sum(flow), count(flow)"


@pytest.mark.parametrize(
    ("sql", "parts"),
    [
        (f"WITH z AS ({NUMBERED}) SELECT * FROM z WHERE n = 1", ["Newest"]),
        (f"WITH r AS (SELECT {AT_TWO} AS since) SELECT avg(flow) FROM pump, r WHERE time >= since", [f"{TWO}; {MEAN}"]),
        ("WITH r(n, t) AS (SELECT 1, 'a') SELECT n, count(*) FROM r JOIN pump ON id = t GROUP BY n", ["Aggr"]),
        ("WITH r AS (SELECT 1 AS n WHERE false) SELECT count(*) FROM r, pump", ["times: none"]),
        ("WITH r AS (SELECT 1 AS n) SELECT count(*) FROM r LEFT JOIN pump ON id = 'x'", ["0 of 4"]),
        ("WITH p AS (SELECT * FROM pump) SELECT id FROM p WHERE id = 'a' UNION SELECT id FROM p", ["1 of 4", "4 of 4"]),
        ("WITH p AS (SELECT id, random() < 2 AS r FROM pump) SELECT r FROM p WHERE id = 'a'", ["4 of 4"]),
        ("SELECT * FROM (SELECT time, id, flow / 10 AS f FROM pump) v ORDER BY time DESC, id LIMIT 2", ["rows: 2"]),
        (f"SELECT avg(flow) FROM (SELECT * FROM pump ORDER BY time) v WHERE {LATE}", [TWO]),
        (
            f"SELECT * FROM (SELECT time, flow FROM pump UNION ALL SELECT time, code FROM alarm) v WHERE {LATE}",
            [TWO] * 2,
        ),
        (
            "SELECT * FROM (SELECT time::date AS d, count(*) FROM pump GROUP BY 1) v WHERE d > '2024-10-26'",
            [f"from {START};"],
        ),
        (f"SELECT * FROM ({NUMBERED}) v WHERE id = 'a' AND {LATE}", ["1 of 4; times: all"]),
        (f"SELECT * FROM (SELECT DISTINCT ON (id) * FROM pump ORDER BY id, time) v WHERE {LATE}", ["times: all"]),
        ("SELECT * FROM (SELECT id, count(*) FROM pump GROUP BY ROLLUP (id)) v WHERE id IS NULL", ["4 of 4"]),
        (
            f"SELECT hall, avg(flow) FROM ({WITH_HALLS}) v WHERE {LATE} GROUP BY 1",
            [f"{TWO}; groups: id; {MEAN}", "site"],
        ),
        ("SELECT s.id, one FROM site s LEFT JOIN (SELECT id, 1 AS one FROM alarm) a ON a.id = s.id", ["site", "alarm"]),
        ("SELECT * FROM site s LEFT JOIN (SELECT id FROM alarm WHERE code = 2) a ON a.id = s.id", ["site", "code = 2"]),
        (
            'SELECT "Ä".*, flow FROM site "Ä", (SELECT id AS i, flow FROM pump) p WHERE i = id AND hall > i',
            ["site", "pump"],
        ),
        (
            "SELECT id FROM site s WHERE EXISTS (SELECT 1 FROM (SELECT code FROM alarm) a WHERE id = 'd')",
            ["site", "alarm"],
        ),
        (
            f"SELECT avg(flow) FROM pump WHERE (NULL IS NULL OR id = 'x') AND ({AT_TWO} IS NULL OR {LATE})",
            [f"{TWO}; {MEAN}"],
        ),
        (f"SELECT id, age({AT_TWO}, max(time)) FROM pump GROUP BY 1", ["Newest"]),
        (f"SELECT avg(flow) FILTER (WHERE {LATE}) FROM pump", [TWO]),
        (f"SELECT id, avg(flow) FILTER (WHERE {LATE}) FROM pump GROUP BY 1", ["times: all"]),
    ],
)
def test_one_form(plant, sql, parts):
    check(plant, sql, *parts)


def test_an_error_has_the_names_of_the_user(plant):
    error = plant.error("SELECT flow FROM (SELECT p.id, p.flow FROM pump p) v GROUP BY id")
    assert "42803" == error.state
    assert "<" not in error.message


def test_nested_expressions_do_not_grow_without_end(plant):
    sql = "SELECT flow FROM pump"
    for _ in range(16):
        sql = f"SELECT flow + flow AS flow FROM ({sql}) v"
    check(plant, f"{sql} WHERE flow > 1", "Rows")


@pytest.mark.parametrize(
    ("condition", "times"),
    [
        # The hour from 02:00 comes twice. The second 02:10 lies after the first 02:30.
        ("time AT TIME ZONE 'Europe/Berlin' >= '2024-10-27 02:30'", f"from {START + 5 * HOUR // 2};"),
        ("time::timestamp < '2024-10-27 02:30'", f"to {START + 7 * HOUR // 2 - 1};"),
        (f"{AT_TWO} - time <= interval '1 hour'", f"from {START + HOUR};"),
        (f"extract(epoch FROM time) * -1000 <= -{START + HOUR}", f"from {START + HOUR};"),
        (f"floor(extract(epoch FROM time) / 3600) = {START // HOUR}", f"from {START} to {START + HOUR - 1};"),
        ("extract(year FROM time) = 2023", "from 1672527600000 to 1704063599999;"),
        ("time + interval '1 month' > '2024-11-27 03:00'", f"from {START + 4 * HOUR - 6 * DAY};"),
        (f"NOT (time < {AT_TWO} OR flow < 0)", f"{TWO};"),
        (f"time NOT BETWEEN '2024-10-27' AND {AT_TWO}", "all in 2 ranges"),
        (f"(time = {AT_TWO} AND id = 'a') OR time < '1950-01-01'", f"to {START + 2 * HOUR} in 2 ranges"),
        ("time::date IN ('1900-01-01', '2024-10-27')", f"to {START + DAY + HOUR - 1} in 2 ranges"),
        (f"(time, id) > ({AT_TWO}, 'a')", f"{TWO};"),
        (f"NOT (time, id) > ({AT_TWO}, 'a')", "all;"),
        (f"{LATE} OR id = 'old'", "all;"),
        (" OR ".join(f"time::date = '2024-10-{day}'" for day in range(11, 28)), "all;"),
        ("extract(hour FROM time) >= 3", "all;"),
        ("time::date > '9000-01-01'", "from 88"),
        ("time::date < '9000-01-01'", "all;"),
    ],
)
def test_the_times_that_a_condition_allows(plant, condition, times):
    check(plant, f"SELECT time, id FROM pump WHERE {condition}", times)


@pytest.mark.parametrize(
    ("bucket", "seconds"),
    [
        ("time_bucket('8 hours', time, 'Europe/Berlin', \"offset\" => '6 hours')", 3600),
        ("time_bucket('2 hours', time, 'Europe/Berlin', origin => '2020-01-01 00:20')", 1200),
        ("time_bucket('2 hours', time, interval '30 minutes')", 7200),
        ("time_bucket('2 hours', time, timestamptz '2020-01-01 00:30Z')", 7200),
        ("time_bucket('1 month', time, interval '2 hours')", 86400),
        ("time_bucket('90 minutes', time AT TIME ZONE 'Europe/Berlin')", 1800),
        ("date_trunc('day', time - interval '90 minutes')", 3600),
        ("(time AT TIME ZONE 'UTC' - interval '2 hours')::date", 86400),
        ("to_char(time, 'YYYY-MM-DD')", 3600),
        ("to_char(time, 'DD.MM. HH24:MI')", 60),
        ("to_char(time, 'SS.MS')", None),
        ("extract(second FROM time)", None),
        ("time_bucket('7 hours', time, interval '1 month')", None),
    ],
)
def test_buckets(plant, bucket, seconds):
    sql = f"SELECT {bucket}, count(*), max(strokes) FROM pump GROUP BY 1"
    check(plant, sql, f"windows: {seconds} s" if seconds else "Rows")


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        (f"SELECT * FROM ({NUMBERED}) z WHERE n <= 3", "newest rows: 3 of each device"),
        (f"SELECT * FROM ({NUMBERED}) z WHERE n > 1", "all; columns"),
        ("SELECT DISTINCT ON (id) * FROM pump ORDER BY id, time", "oldest rows: 1 of each device"),
        ("SELECT DISTINCT ON (id) * FROM pump WHERE id = 'x' ORDER BY id, time", "0 of 4"),
        (f"SELECT * FROM ({NUMBERED}) z WHERE n <= 3 AND id = 'x'", "0 of 4"),
        ("SELECT extract(epoch FROM time) AS time FROM pump ORDER BY time DESC LIMIT 2", "newest rows: 2;"),
        ("SELECT time::date AS d, id, time FROM pump ORDER BY d DESC, id, time LIMIT 2", "newest windows"),
        ("SELECT time::timestamp AS t FROM pump WHERE id = 'c' ORDER BY t DESC LIMIT 2", "times: from"),
    ],
)
def test_rows_at_one_end(plant, sql, part):
    check(plant, sql, part)

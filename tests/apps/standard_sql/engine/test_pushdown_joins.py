"""The small side of a join bounds the scan of the large one, and aggregates and newest rows work below a join."""

import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import parse
from iotdb_cluster.apps.standard_sql.engine.pushdown import partners
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from tests.apps.standard_sql.engine.plant import HOUR, LATE, START, TWO, check, check_answer
from tests.apps.standard_sql.engine.rig import at, read

PUMPS = "Aggregates of pump"
HOURS = "generate_series(timestamptz '2024-10-27 00:00Z', '2024-10-27 01:00Z', interval '1 hour') g"
HOURLY = "SELECT date_trunc('hour', time) AS h, avg(flow) FROM pump GROUP BY 1"
AT_ALARM = "FROM alarm a WHERE a.id = p.id AND a.time = p.time"
LAST_TIMES = "SELECT id, max(time) AS t FROM pump GROUP BY 1"
NUMBERS = "unnest(ARRAY[1, 2]) WITH ORDINALITY g"
AROUND_ALARMS = "alarm a JOIN pump p ON p.id = a.id AND p.time BETWEEN a.time - interval '30 min' AND a.time"


@pytest.mark.parametrize("join", ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
@pytest.mark.parametrize("tables", ["pump p {} site s ON s.id = p.id", "site s {} pump p USING (id)"])
def test_aggregates_count_repeated_keys_and_rows_without_a_partner(plant, join, tables):
    aggregates = "avg(flow), sum(strokes), count(*), count(p.time), count(hall), max(p.time), count(DISTINCT p.id)"
    check(plant, f"SELECT hall, {aggregates} FROM {tables.format(join)} GROUP BY 1", PUMPS, "site")


@pytest.mark.parametrize(
    ("sql", "parts"),
    [
        (
            "SELECT s.id, max(p.time) FROM site s LEFT JOIN pump p ON p.id = s.id GROUP BY 1",
            ["Newest rows of pump", "site"],
        ),
        (
            f"SELECT hall, avg(flow) FROM site s LEFT JOIN pump p ON p.id = s.id AND p.{LATE} GROUP BY 1",
            [f"{TWO}; groups", "site"],
        ),
        (
            f"SELECT hall, avg(flow) FROM site s LEFT JOIN pump p ON p.id = s.id WHERE p.{LATE} GROUP BY 1",
            [f"{TWO}; groups", "site"],
        ),
        (
            "SELECT p.time::date, hall, sum(flow) FROM pump p JOIN site s USING (id) GROUP BY 1, 2",
            ["windows: 3600", "site"],
        ),
        ("SELECT id FROM site s WHERE EXISTS (SELECT * FROM pump p WHERE p.id = s.id)", [PUMPS, "site"]),
        ("SELECT sum(flow), sum(code) FROM pump p JOIN alarm a USING (id)", ["Rows of pump", "Rows of alarm"]),
        ("SELECT sum(flow) FROM pump p JOIN alarm a ON p.id = a.id AND flow > code", ["Rows of pump", "alarm"]),
        ("SELECT sum(flow) FROM pump p JOIN site s ON p.id = s.id AND random() < 2", ["Rows of pump", "site"]),
        ("SELECT sum(flow) FROM pump p JOIN alarm a USING (time)", ["Rows of pump", "alarm"]),
        ("SELECT (SELECT count(p.id) FROM site LIMIT 1) FROM pump p GROUP BY p.id", ["Rows of pump", "site"]),
    ],
)
def test_aggregates(plant, sql, parts):
    check(plant, sql, *parts)


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        (
            "SELECT DISTINCT ON (p.id, hall) p.* FROM pump p JOIN site s USING (id) ORDER BY p.id, hall, p.time DESC",
            "Newest",
        ),
        (
            "SELECT DISTINCT ON (hall) hall, p.time FROM site s LEFT JOIN pump p USING (id) ORDER BY hall, p.time DESC",
            "Newest",
        ),
        ("SELECT p.time FROM pump p JOIN site s USING (id) ORDER BY p.time DESC LIMIT 7", "rows: 7 of each device"),
        (
            "SELECT p.time FROM pump p JOIN alarm a ON flow < code ORDER BY p.time DESC LIMIT 1",
            "times: all; columns: time, flow",
        ),
        (
            "SELECT a.time FROM pump p JOIN alarm a USING (id) ORDER BY a.time DESC, flow LIMIT 1",
            "Rows of pump; devices: 2 of 4; times: all; columns: id, flow",
        ),
    ],
)
def test_newest_rows(plant, sql, part):
    check(plant, sql, part, "of")


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        ("SELECT flow FROM pump p JOIN site s USING (id) WHERE hall = 'south'", "pump; devices: 1 of 4"),
        (
            f"SELECT code, flow FROM {AROUND_ALARMS}",
            f"2 of 4; times: from {START + HOUR // 2} to {START + 5 * HOUR} in 2 ranges",
        ),
        (f"SELECT code, flow FROM {AROUND_ALARMS} WHERE code = 3", "times: none"),
        ("SELECT code, flow FROM pump p LEFT JOIN alarm a ON p.time = a.time", "pump; devices: 4 of 4; times: all"),
        (f"SELECT p.* FROM pump p JOIN ({LAST_TIMES}) z ON z.id = p.id AND t = time", "in 4 ranges"),
        (f"SELECT flow FROM pump p WHERE EXISTS (SELECT 1 {AT_ALARM})", "in 2 ranges"),
        (f"SELECT flow FROM pump p WHERE EXISTS (SELECT count(*) {AT_ALARM})", "4 of 4; times: all"),
        (f"SELECT flow FROM pump p WHERE NOT EXISTS (SELECT 1 {AT_ALARM})", "4 of 4; times: all"),
        (f"SELECT * FROM pump WHERE (id, time) IN ({LAST_TIMES})", "in 4 ranges"),
        ("SELECT * FROM pump p WHERE time = (SELECT max(time) FROM pump q WHERE q.id = p.id)", "in 4 ranges"),
        (
            "SELECT * FROM pump p WHERE time > (SELECT min(time) - interval '1 hour' FROM alarm WHERE id = p.id)",
            "2 of 4",
        ),
        (
            "WITH r AS (SELECT max(time) t FROM alarm) SELECT flow FROM pump, r WHERE time >= t - interval '3 hours'",
            TWO,
        ),
        (
            f"SELECT * FROM pump p JOIN pump q ON q.time >= p.time + interval '1 hour' WHERE p.{LATE}",
            f"from {START + 3 * HOUR}",
        ),
    ],
)
def test_the_small_side_bounds_the_scan(plant, sql, part):
    check(plant, sql, part, "of")


@pytest.mark.parametrize(
    ("sql", "part"),
    [
        (
            f"SELECT g, avg(flow) FROM {HOURS} LEFT JOIN pump ON time >= g AND time < g + interval '1 hour' GROUP BY 1",
            f"{TWO} to {START + 4 * HOUR};",
        ),
        (
            f"SELECT * FROM {HOURS} LEFT JOIN ({HOURLY}) v ON h = g",
            f"{TWO} to {START + 4 * HOUR - 1}; windows",
        ),
        ("SELECT flow FROM (VALUES ('a'), ('x')) v(name) JOIN pump ON id = name", "1 of 4"),
        ("SELECT flow FROM (VALUES (timestamptz 'infinity')) v(until) JOIN pump ON time < until", "times: all"),
    ],
)
def test_constant_rows_bound_the_scan(plant, sql, part):
    check(plant, sql, part)


def test_a_partner_with_too_many_rows_stays_in_the_query(plant, monkeypatch):
    monkeypatch.setattr(partners, "TABLE_ROWS_MAX_COUNT", 1)
    check(plant, f"SELECT code, flow FROM {AROUND_ALARMS}", "pump; devices: 2 of 4; times: all", "alarm")


def test_a_partner_keeps_the_rows_by_which_the_scan_was_bounded(database):
    """If the query read the alarms again, it would find the second one, but none of its points."""
    database.execute("INSERT INTO $.pump(time, flow) VALUES (1000, 1), (9000000, 2)")
    database.execute("INSERT INTO $.alarm(time, code) VALUES (1000, 1)")
    sql = "SELECT a.time, flow FROM alarm a LEFT JOIN pump p ON p.time = a.time"
    queries = database.session.query_devices

    def with_a_second_alarm(*arguments):
        blocks = list(queries(*arguments))
        database.execute("INSERT INTO $.alarm(time, code) VALUES (9000000, 2)" if blocks else "SHOW VERSION")
        return iter(blocks)

    database.session.query_devices = with_a_second_alarm
    with database.engine.execute(parse(sql)) as rows:
        assert [(at("1970-01-01 00:00:01"), 1)] == read(rows)


def test_the_newest_rows_of_a_silent_device_need_no_history_of_the_others(database):
    for name, first in (("a", 0), ("b", 0), ("silent", -5_000)):
        rows = pa.table({"time": range(first, first + 1_000), "v": range(1_000)})
        database.session.insert_tablet(f"root.{database.name}.m.{name}", rows)
    blocks = database.record_blocks()
    numbered = "SELECT v, row_number() OVER (PARTITION BY device ORDER BY time DESC) AS n FROM m"
    assert [(998,)] * 3 + [(999,)] * 3 == database.rows(f"SELECT v FROM ({numbered}) z WHERE n < 3 ORDER BY 1")
    assert sum(map(len, blocks)) < 50


@pytest.mark.parametrize(
    "sql",
    [
        pytest.param("SELECT s.id FROM site s LEFT JOIN pump p ON p.id = s.id WHERE p.id IS NULL", id="Flink 31273"),
        pytest.param("SELECT s.id FROM site s LEFT JOIN pump p ON false WHERE flow IS NOT NULL", id="Databend 7886"),
        pytest.param(
            "SELECT * FROM (SELECT code FROM site s LEFT JOIN alarm a ON a.id = s.id) v WHERE now() < '2000-01-01'",
            id="Doris 11527",
        ),
        pytest.param(
            "SELECT code FROM alarm WHERE code > 1 AND code NOT IN (SELECT flow + 9 FROM pump)", id="DataFusion 23901"
        ),
        pytest.param(
            "SELECT p.time FROM site, pump p WHERE p.time + interval '1 day' <= '2024-10-28 02:10'",
            id="TimescaleDB 4720",
        ),
        pytest.param(
            "SELECT time_bucket('30 seconds', p.time, timezone => 'Europe/Berlin', "
            "\"offset\" => '-15 seconds'::interval), "
            "count(*) FROM pump p JOIN site USING (id) GROUP BY 1",
            id="TimescaleDB 8851",
        ),
    ],
)
def test_mistakes_that_other_systems_have_made(plant, sql):
    check(plant, sql, "of", "of")


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT avg(n)::int FROM m",
        "SELECT mean::int FROM m JOIN (SELECT max(time) AS t, avg(n) AS mean FROM m) z ON time = t",
        "SELECT n FROM m WHERE n = (SELECT avg(n) FROM m)::int",
    ],
)
def test_the_mean_of_integers_still_rounds_as_a_numeric(database, sql):
    database.execute("CREATE TIMESERIES $.m.n WITH DATATYPE=INT32", "INSERT INTO $.m(time, n) VALUES (1, 2), (2, 3)")
    assert [(3,)] == database.rows(sql)


@pytest.mark.parametrize(
    "sql",
    [
        # A comma binds less than JOIN, so USING and ON do not see the alarms.
        "SELECT a.id, count(*) FROM alarm a, pump p JOIN pump q USING (id, time) GROUP BY 1",
        "SELECT * FROM alarm a, site s LEFT JOIN pump p USING (id) WHERE a.code = 1",
        "SELECT a.id, k FROM alarm a, site s JOIN pump USING (id) JOIN (VALUES ('b')) v(k) ON k = id AND id = 'b'",
        "SELECT a.id, s.id FROM alarm a, (SELECT 'a' AS x) r JOIN site s ON id = x",
        # A row of nulls is not null.
        "SELECT count((s.id, s.hall)) FROM pump p LEFT JOIN site s ON s.id = p.id",
        "SELECT to_json(j) FROM (SELECT max(time) AS t, '[1]'::json AS j FROM alarm) v JOIN pump p ON p.time = v.t",
        f"SELECT * FROM pump p, {NUMBERS} WHERE time = (SELECT max(time) FROM pump q WHERE q.id = p.id)",
        f"SELECT * FROM (SELECT id FROM site) v, {NUMBERS}",
        "SELECT (SELECT sum(one + p.flow) FROM (SELECT 1 AS one FROM site) v) FROM pump p",
        "SELECT (SELECT sum(a.code) FILTER (WHERE two = 2) FROM (SELECT 2 AS two) v, site) FROM alarm a",
        """SELECT (SELECT count(*) FROM pump "Ä" WHERE "ä".id = 'a') FROM site "ä" """,
    ],
)
def test_names_and_types_keep_their_meaning(plant, sql):
    check_answer(plant, sql)


@pytest.mark.parametrize(
    ("condition", "times"),
    [
        ("time IN (SELECT time::date FROM alarm)", ["2024-10-26 22:00"]),
        ("time = ANY (SELECT time::date FROM alarm)", ["2024-10-26 22:00"]),
        ("time <= ALL (SELECT time::date FROM alarm)", ["2024-10-26 22:00"]),
        ("(id, time) IN (SELECT id, time::timestamp FROM alarm)", ["2024-10-27 03:00"]),
        ("time::timestamp IN (SELECT time FROM alarm a WHERE a.id = pump.id)", ["2024-10-27 03:00"]),
    ],
)
def test_dates_and_clocks_meet_a_subquery_in_the_zone_of_the_session(plant, condition, times):
    sql = f"SELECT time FROM pump WHERE id = 'a' AND {condition}"
    assert [(at(time),) for time in times] == plant.rows(sql)
    check_answer(plant, sql)


def test_the_columns_of_a_subquery_are_not_listed_again_for_each_name(plant, monkeypatch):
    listed, outputs = [], Bindings.outputs
    monkeypatch.setattr(Bindings, "outputs", lambda *arguments: listed.append(1) or outputs(*arguments))
    counts = []
    for width in (2, 20):
        listed.clear()
        items = ", ".join(f"flow + {number}" for number in range(width))
        check(plant, f"SELECT {items} FROM (SELECT * FROM pump) p", "pump")
        counts.append(len(listed))
    assert counts[0] == counts[1]

"""A query of a known form is not planned again, and is as exact and as current as if it had been."""

from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine import Parameter, engine, parse
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.templates import cast, find_all
from iotdb_cluster.errors import NoLeader
from tests.apps.standard_sql.engine.rig import opened, read

SUM = "SELECT sum(v) FROM m WHERE id = '{}'"


@pytest.fixture
def pumps(database):
    database.session.tag_keys(f"root.{database.name}.m", ["id"])
    database.execute("INSERT INTO $.m.a(time, v, n) VALUES (1000, 1.5, 1), (2000, 2.5, 2)")
    database.execute("INSERT INTO $.m.b(time, v, n) VALUES (1000, 10.5, 3), (2000, 20.5, 20000000)")
    return database


@pytest.fixture
def resolutions(monkeypatch):
    counted = Mock(wraps=engine.resolve_names)
    monkeypatch.setattr(engine, "resolve_names", counted)
    return counted


def count_requests(session):
    """From now on, the returned mock gets each request that the engine makes with this session."""
    requests = Mock()
    for name in ("query", "own_schema_version", "devices", "query_devices"):
        setattr(requests, name, Mock(wraps=getattr(session, name)))
        setattr(session, name, getattr(requests, name))
    return requests


def without_pushdown(database, sql, *parameters):
    database.engine.pushdown = False
    rows = database.rows(sql, *parameters)
    database.engine.pushdown = True
    return rows


def test_a_known_form_needs_only_its_scan(pumps, resolutions):
    assert [(4.0,)] == pumps.rows(SUM.format("a"))
    requests = count_requests(pumps.session)
    assert [(31.0,)] == pumps.rows(SUM.format("b"))
    assert ["query_devices"] == [name for name, _, _ in requests.mock_calls]
    assert 1 == resolutions.call_count


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT count(*) FROM m WHERE time BETWEEN '1970-01-01T00:00:0{number}Z' AND '1970-01-02 00:00:00'",
        "SELECT DISTINCT ON (id) id, v FROM m WHERE n >= {number} ORDER BY id, time DESC",
        "SELECT v FROM m WHERE id IN ('{id}', 'c') AND (v > {number} OR n = -{number}) ORDER BY time DESC LIMIT 1",
        "SELECT v FROM m WHERE id <> '{id}' AND v + n > 3 ORDER BY 1",
        "WITH w AS (SELECT * FROM m WHERE id = '{id}') SELECT max(v) FROM (SELECT * FROM w) AS s WHERE n > {number}",
    ],
)
def test_a_plan_serves_other_constants(pumps, resolutions, sql):
    texts = [sql.format(id=name, number=number) for name, number in zip("abc", "123", strict=True)]
    found = [pumps.rows(text) for text in texts]
    assert 1 == resolutions.call_count
    assert [without_pushdown(pumps, text) for text in texts] == found


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT v FROM m WHERE id = 'a' AND v + n > {} ORDER BY 1",
        "SELECT v > {} FROM m WHERE id = 'a' ORDER BY v",
        "SELECT v FROM m WHERE 2 > {} OR id = 'a' ORDER BY 1",
        "SELECT v FROM (SELECT v, 2 > {} AS k FROM m) AS s WHERE k AND k = (v > 2) ORDER BY 1",
        "SELECT v FROM m WHERE n >= {} AND v + n < 20 ORDER BY time, id LIMIT 1",
        "SELECT v FROM m WHERE time = (SELECT min(time) FROM m WHERE n < {0} + 1 AND n >= {0}) ORDER BY 1",
        "SELECT v FROM m JOIN (VALUES (1, 'a'), (3, 'b')) AS t(k, id) USING (id) WHERE k = {} ORDER BY 1",
    ],
)
def test_constants_that_a_scan_does_not_apply_are_not_reused(pumps, sql):
    texts = [sql.format(number) for number in (0, 1, 2, 3, 1)]
    assert [without_pushdown(pumps, text) for text in texts] == [pumps.rows(text) for text in texts]


def test_a_constant_that_the_nodes_cannot_test_brings_its_condition_back(database):
    database.execute("CREATE TIMESERIES $.m.a.n INT64", "INSERT INTO $.m.a(time, n) VALUES (1, 1), (2, 20000000)")
    sql = "SELECT count(*) FROM m WHERE n > {}"
    assert [(2,)] == database.rows(sql.format(0.5))
    assert "values:" not in database.plan(sql.format(19999999.5))[0]
    assert [(1,)] == database.rows(sql.format(19999999.5))


def test_parameters_of_any_value_get_their_inferred_types(pumps, resolutions):
    sql = "SELECT count(*) + $3 FROM m WHERE id = $1 AND v > $2"
    assert [(3,)] == pumps.rows(sql, Parameter("a"), Parameter("1"), Parameter(1))
    resolutions.reset_mock()
    assert [(2,)] == pumps.rows(sql, Parameter("b"), Parameter("1.5e1"), Parameter(1))
    assert [(1,)] == pumps.rows(sql, Parameter(None), Parameter("1"), Parameter(1))
    assert 0 == resolutions.call_count
    assert [(7,)] == pumps.rows(sql, Parameter("a"), Parameter("1"), Parameter(5))


def test_a_plan_follows_the_clock(pumps, resolutions):
    sql = "SELECT count(*) FROM m WHERE time BETWEEN now() - interval '1 hour' AND now()"
    assert [(0,)] == pumps.rows(sql)
    now_ms = int(datetime.now(UTC).timestamp() * 1000)
    pumps.execute(f"INSERT INTO $.m.a(time, v) VALUES ({now_ms}, 0.5)")
    assert [(1,)] == pumps.rows(sql)
    assert 1 == resolutions.call_count
    first, second = (pumps.rows("SELECT now() - max(time) FROM m")[0][0] for _ in range(2))
    assert timedelta(0) < first < second


def test_a_session_function_is_evaluated_again(pumps):
    class Counter:
        count = 0

        def rewrite(self, tree):
            self.count += 1
            for function in find_all(tree, exp.CurrentUser):
                function.replace(cast(exp.Literal.number(self.count), "INTEGER"))
            return tree

        def has_table(self, schema, name):
            return False

        def table(self, schema, name):
            return None

    pumps.engine.extension = Counter()
    assert [[(1, 4)], [(2, 4)]] == [pumps.rows("SELECT current_user, count(*) FROM m") for _ in range(2)]


def test_a_device_that_the_listing_lacks_is_found(pumps):
    assert [(4.0,)] == pumps.rows(SUM.format("a"))
    pumps.execute("INSERT INTO $.m.c(time, v) VALUES (1000, 7.5)")
    assert [(7.5,)] == pumps.rows(SUM.format("c"))


@pytest.mark.parametrize("value", ["30.5", "'high'"])
def test_a_new_device_may_join_the_group_of_another(database, value):
    database.session.tag_keys(f"root.{database.name}.m", ["id", "site"])
    database.execute("INSERT INTO $.m.a.ulm(time, v) VALUES (1000, 1.5), (2000, 2.5)")
    sql = "SELECT DISTINCT ON (id) id, site FROM m ORDER BY id, time DESC"
    assert [("a", "ulm")] == database.rows(sql)
    database.execute(f"INSERT INTO $.m.a.bonn(time, v) VALUES (3000, {value})")
    assert [("a", "bonn")] == database.rows(sql)


def test_a_listing_that_another_query_has_renewed_ends_the_plan(pumps):
    sql = "SELECT * FROM m WHERE id = 'a' ORDER BY time LIMIT 1"
    assert [(1, 1.5)] == [row[2:-1] for row in pumps.rows(sql)]
    pumps.execute("INSERT INTO $.m.a(time, w) VALUES (1000, true)")
    pumps.rows(SUM.format("a"))
    assert [(1, 1.5, True)] == [row[2:-1] for row in pumps.rows(sql)]


def test_a_constant_is_read_in_the_present_type_of_its_column(database):
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1, 1.5), (2, 2.5)", "INSERT INTO $.m.a(time, w) VALUES (1, 1)")
    sql = "SELECT count(*) FROM m WHERE v = '{}'"
    assert [(1,)] == database.rows(sql.format(1.5))
    database.execute("DELETE TIMESERIES $.m.a.v", "INSERT INTO $.m.a(time, v) VALUES (1, 'open')")
    assert [(1,)] == database.rows(sql.format("open"))


@pytest.mark.parametrize("sql", ["SELECT v FROM m", "SELECT sum(v) FROM m", "SELECT v FROM m WHERE v > 0.5"])
def test_a_widening_between_two_runs_fails_none(database, sql):
    database.execute("CREATE TIMESERIES $.m.a.v INT32", "INSERT INTO $.m.a(time, v) VALUES (1, 1)")
    assert "[(1,)]" == repr(database.rows(sql))
    database.execute("ALTER TIMESERIES $.m.a.v SET DATA TYPE DOUBLE")
    assert "[(1.0,)]" == repr(database.rows(sql))


def test_grants_count_at_once(node, pumps):
    pumps.execute("CREATE USER planner 'a secret'", "GRANT READ ON $.m.a.** TO USER planner")
    sql = "SELECT sum(v) FROM m"
    with opened(node, pumps.name, "planner", "a secret") as own:
        assert [(4.0,)] == own.rows(sql)
        pumps.execute("GRANT READ ON $.m.b.** TO USER planner")
        assert [(35.0,)] == own.rows(sql)
        pumps.execute("REVOKE READ ON $.m.a.** FROM USER planner", "REVOKE READ ON $.m.b.** FROM USER planner")
        assert "does not exist" in own.error(sql).message


def test_a_dropped_database_has_no_tables(pumps):
    pumps.rows(SUM.format("a"))
    pumps.execute("DROP DATABASE $")
    assert "does not exist" in pumps.error(SUM.format("a")).message


def test_other_databases_can_take_a_name_or_make_it_ambiguous(pumps):
    qualified = f"SELECT sum(v) FROM {pumps.name}.m"
    pumps.engine.search_path = [f"{pumps.name}_new", f"{pumps.name}_old", pumps.name]
    pumps.execute("CREATE DATABASE $_old", "INSERT INTO $_old.other(time, v) VALUES (1, 1)")
    assert [(35.0,)] == pumps.rows("SELECT sum(v) FROM m") == pumps.rows(qualified)
    pumps.execute("INSERT INTO $_old.m(time, v) VALUES (1, 0.5)")
    assert [(0.5,)] == pumps.rows("SELECT sum(v) FROM m")
    pumps.execute("CREATE DATABASE $_new", "INSERT INTO $_new.m(time, v) VALUES (1, 0.25)")
    assert [(0.25,)] == pumps.rows("SELECT sum(v) FROM m")
    assert [(35.0,)] == pumps.rows(qualified)
    pumps.execute(f"CREATE DATABASE root.{pumps.name.upper()}")
    assert "ambiguous" in pumps.error(qualified).message


def test_a_query_that_needs_no_row_reads_none(pumps):
    blocks = pumps.record_blocks()
    assert [] == pumps.rows("SELECT * FROM m LIMIT 0") == pumps.rows("SELECT * FROM m LIMIT 0")
    assert [] == blocks


def test_a_missing_quorum_is_waited_for_once(pumps, monkeypatch):
    pumps.rows(SUM.format("a"))
    requests = count_requests(pumps.session)
    monkeypatch.setattr(NodeReader, "rows", Mock(side_effect=NoLeader("no quorum")))
    assert "no quorum" == pumps.error(SUM.format("a")).message
    assert [] == requests.mock_calls


def test_a_running_query_keeps_its_time_zone(pumps):
    sql = "SELECT to_timestamp(n)::text, extract(hour FROM to_timestamp(n % 60)) FROM generate_series(1, 400000) AS n"
    with pumps.engine.execute(parse(sql)) as rows:
        pumps.engine.time_zone = "Asia/Tokyo"
        *_, last = rows
    assert [("1970-01-05 15:06:40+00", 0)] == read([last[-1:]])

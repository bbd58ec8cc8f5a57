"""Variables, transactions, cursors and prepared statements, as a driver uses them."""

import psycopg
import pytest
from psycopg import errors
from psycopg.pq import TransactionStatus

from tests.apps.standard_sql.port.rig import PRESS_ROWS


def one(connection, sql, *parameters):
    return connection.execute(sql, parameters or None).fetchone()[0]


def test_several_statements_in_one_message(connection):
    cursor = connection.execute("SELECT ';' /* a /* ; */ */; ; -- ;\n SHOW datestyle; SELECT $x$;$x$ AS \";\", E'\\';'")
    assert [[(";",)], [("ISO, MDY",)], [(";", "';")]] == [result.fetchall() for result in cursor.results()]


@pytest.mark.parametrize(
    ("sql", "state", "words"),
    [
        ("INSERT INTO press VALUES (1)", "25006", "line protocol"),
        ("COPY press FROM STDIN", "25006", "only reads"),
        ("SELECT 'a", "42601", "unterminated string"),
        ("SELECT * FROM nothing", "42P01", "nothing"),
        ("SET timzone = 'UTC'", "42704", "SHOW ALL"),
        ("SET TIME ZONE 'Mars'", "22023", "Mars"),
        ("SET TIME ZONE INTERVAL '2'", "22023", "HOUR TO MINUTE"),
        ("SET TIME ZONE INTERVAL '+40:00' HOUR TO MINUTE", "22023", "TimeZone"),
        ("EXPLAIN ANALYZE SELECT 1", "0A000", "measures nothing"),
        ("EXPLAIN (COSTS, ANALYZE on) SELECT 1", "0A000", "measures nothing"),
        ("EXPLAIN (FORMAT xml) SELECT 1", "0A000", "text or json"),
        ("EXPLAIN (COST) SELECT 1", "42601", "unrecognized"),
        ("EXPLAIN (COSTS maybe) SELECT 1", "42601", "Boolean"),
        ("EXPLAIN (COSTS)", "42601", "end of input"),
        ("EXPLAIN (FORMAT json) DELETE FROM press", "25006", "only reads"),
        ("EXPLAIN EXECUTE p", "26000", '"p"'),
        ("EXPLAIN EXECUTE p(1)", "0A000", "NULL"),
        ("SET DateStyle = German", "0A000", "ISO"),
        ("SET ROLE anna", "0A000", "role"),
        ("SET SESSION AUTHORIZATION anna", "55P02", "cannot be changed"),
        ("SET statement_timeout = 'soon'", "22023", "milliseconds"),
        ("BEGIN NOW", "42601", "NOW"),
        ("SAVEPOINT a", "25P01", "BEGIN"),
        ("DECLARE c CURSOR FOR SELECT 1", "25P01", "BEGIN"),
        ("FETCH PRIOR FROM c", "0A000", "forward"),
        ("FETCH c", "34000", '"c"'),
        ("DEALLOCATE p", "26000", '"p"'),
    ],
)
def test_an_error_has_its_code_and_the_connection_goes_on(connection, sql, state, words):
    with pytest.raises(psycopg.Error, match=words) as caught:
        connection.execute(sql)
    assert state == caught.value.sqlstate
    assert "on" == one(connection, "SHOW pushdown")


@pytest.mark.parametrize(
    ("value", "zone"), [("2", "Etc/GMT-2"), ("-8", "Etc/GMT+8"), ("'GMT-01:00'", "Etc/GMT-1"), ("DEFAULT", "UTC")]
)
def test_an_offset_as_the_time_zone(connection, value, zone):
    connection.execute(f"SET TIME ZONE {value}")
    assert zone == connection.info.parameter_status("TimeZone")


@pytest.mark.parametrize(
    ("interval", "offset"),
    [
        ("'+00:00' HOUR TO MINUTE", "+00"),
        ("'+02:00' HOUR TO MINUTE", "+02"),
        ("'-03:30' HOUR TO MINUTE", "-03:30"),
        ("'05:45'", "+05:45"),
        ("'-8' HOUR", "-08"),
        ("'1 hour'", "+01"),
    ],
)
def test_an_interval_as_the_time_zone_counts_to_the_east(connection, interval, offset):
    """Sequelize sends the first form for each new connection."""
    connection.execute(f"SET client_min_messages TO warning;SET TIME ZONE INTERVAL {interval};")
    assert f"2024-01-01 00:00:00{offset}" == one(connection, "SELECT '2024-01-01'::timestamptz::text")


@pytest.mark.parametrize(
    "options", ["(FORMAT text)", "(format 'TEXT', VERBOSE, costs OFF, ANALYZE false)", "VERBOSE", "(VERBOSE 1)"]
)
@pytest.mark.parametrize("query", ["SELECT count(*) FROM press", "(SELECT count(*) FROM press)"])
def test_the_options_of_explain_leave_the_plan_as_it_is(connection, options, query):
    plan = one(connection, f"EXPLAIN {query}")
    assert ("works.press" in plan, plan) == (True, one(connection, f"EXPLAIN {options} {query}"))


@pytest.mark.parametrize("binary", [False, True])
def test_explain_as_json(connection, binary):
    query = "SELECT * FROM press WHERE site = %s"
    scan = {"Node Type": "Foreign Scan", "Description": one(connection, f"EXPLAIN {query}", "ulm")}
    found = connection.execute(f"EXPLAIN (FORMAT JSON) {query}", ["ulm"], binary=binary).fetchall()
    assert [([{"Plan": {"Node Type": "Result", "Plans": [scan]}}],)] == found


def test_explain_of_a_prepared_statement_as_sqlx_sends_it(connection):
    connection.pgconn.prepare(b"sqlx_s_1", b"SELECT strokes + $1 FROM press WHERE site = $2")
    connection.pgconn.prepare(b"sqlx_s_2", b"SHOW ALL")
    (document,) = one(connection, "EXPLAIN (VERBOSE, FORMAT JSON) EXECUTE sqlx_s_1(NULL, NULL)")
    assert "works.press" in document["Plan"]["Plans"][0]["Description"]
    with pytest.raises(errors.SyntaxError, match="needs 2 parameters, not 1"):
        connection.execute("EXPLAIN EXECUTE sqlx_s_1(NULL)")
    with pytest.raises(errors.FeatureNotSupported, match="no query"):
        connection.execute("EXPLAIN EXECUTE sqlx_s_2")


def test_the_search_path_finds_tables(connection):
    connection.execute('SET search_path TO "$user", LAB, works')
    assert '"$user", lab, works' == one(connection, "SHOW search_path")
    assert ("lab", 7.5) == connection.execute('SELECT current_schema(), "pH" FROM "Probe"').fetchone()


def test_options_of_the_login_are_the_defaults(port):
    with port.connect(dbname="postgres", options="-c TimeZone=Asia/Tokyo --statement-timeout=5min") as connection:
        connection.execute("SET timezone = 'UTC'; RESET ALL")
        names = ("timezone", "statement_timeout", "search_path")
        assert ["Asia/Tokyo", "300000ms", "lab, works"] == [one(connection, f"SHOW {name}") for name in names]


def test_a_transaction_keeps_or_undoes_its_variables(connection):
    def name_after(sql):
        connection.execute(sql)
        return one(connection, "SHOW application_name")

    assert "a" == name_after("BEGIN; SET application_name = a; SAVEPOINT s; SET application_name = b; ROLLBACK TO s")
    assert "c" == name_after("SET LOCAL application_name = c")
    assert "a" == name_after("COMMIT")
    assert "a" == name_after("START TRANSACTION READ ONLY; SET application_name = d; ROLLBACK")


@pytest.mark.parametrize(
    ("sql", "kept"),
    [
        ("SET application_name = b; SHOW nothing", "a"),
        ("RESET ALL; SHOW nothing", "a"),
        ("SET application_name = b; COMMIT; SET application_name = c; SHOW nothing", "b"),
        ("SET application_name = b; BEGIN; ROLLBACK; SHOW nothing", "a"),
        ("SET application_name = b; ROLLBACK; COMMIT; SHOW nothing", "a"),
    ],
)
def test_a_failed_message_undoes_the_variables_that_it_has_not_committed(connection, sql, kept):
    connection.execute("SET application_name = a")
    with pytest.raises(errors.UndefinedObject):
        connection.execute(sql)
    assert kept == one(connection, "SHOW application_name") == connection.info.parameter_status("application_name")


def test_set_local_outside_a_transaction_lasts_for_its_message(connection):
    notices = []
    connection.add_notice_handler(note := lambda notice: notices.append(notice.message_primary))
    cursor = connection.execute("SET LOCAL TIME ZONE 'Asia/Tokyo'; SELECT '2024-01-01 00:00+00'::timestamptz::text")
    assert [("2024-01-01 09:00:00+09",)] == cursor.set_result(-1).fetchall()
    assert "UTC" == one(connection, "SHOW timezone")
    for ending in ("COMMIT", "ROLLBACK"):
        connection.execute(f"SET LOCAL TIME ZONE 'Asia/Tokyo'; BEGIN; {ending}")
        assert "UTC" == one(connection, "SHOW timezone")
    assert [] == notices

    connection.execute("SET LOCAL TIME ZONE 'Asia/Tokyo'")
    connection.remove_notice_handler(note)
    assert ["SET LOCAL can only be used in transaction blocks"] == notices
    assert "UTC" == one(connection, "SHOW timezone")


def test_a_failed_transaction_accepts_only_a_rollback(connection):
    connection.execute("BEGIN; SAVEPOINT s")
    for sql, error in (("SELECT nothing", errors.UndefinedColumn), ("SELECT 1", errors.InFailedSqlTransaction)):
        with pytest.raises(error):
            connection.execute(sql)
    connection.execute("ROLLBACK TO SAVEPOINT s; RELEASE s")
    assert TransactionStatus.INTRANS == connection.info.transaction_status
    with pytest.raises(errors.InvalidSavepointSpecification):
        connection.execute("RELEASE s")
    assert "ROLLBACK" == connection.execute("COMMIT").statusmessage


def test_a_client_that_asks_for_a_snapshot_is_warned(connection):
    warnings = []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY")
    assert "no snapshots" in warnings[0]


def test_cursors_are_read_side_by_side(connection):
    sql = "SELECT strokes FROM press WHERE site = %s ORDER BY time"
    with connection.transaction(), connection.cursor("a") as first, connection.cursor("b", binary=True) as second:
        first.execute(sql, ["ulm"])
        second.execute(sql, ["bonn"])
        assert [(0,), (1,)] == first.fetchmany(2)
        second.scroll(10)
        assert (10,) == second.fetchone()
        assert [(n,) for n in range(2, PRESS_ROWS // 2)] == first.fetchall()


def test_only_a_held_cursor_survives_its_transaction(connection):
    connection.execute("BEGIN; DECLARE a CURSOR WITH HOLD FOR SELECT 1; DECLARE b CURSOR FOR SELECT 2; COMMIT")
    assert 1 == one(connection, "FETCH ALL IN a")
    with pytest.raises(errors.InvalidCursorName):
        connection.execute("FETCH b")


def test_a_cursor_that_has_failed_does_not_look_finished(connection):
    sql = "SELECT 1 / (500000 - n) FROM generate_series(1, 500000) AS n"
    connection.execute(f"DECLARE a CURSOR WITH HOLD FOR {sql}")
    for _ in range(2):
        with pytest.raises(errors.DivisionByZero):
            connection.execute("MOVE ALL IN a")


def test_a_pipeline_skips_the_rest_after_an_error(connection):
    with pytest.raises(errors.UndefinedTable), connection.pipeline():
        connection.execute("SELECT * FROM nothing")
        connection.execute("SET application_name = skipped")
    assert "" == one(connection, "SHOW application_name")

"""A result never ends early without an error."""

import itertools

import pytest

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.server.query.scan import devices
from tests.apps.standard_sql.engine.rig import opened

QUERIES = ["SELECT * FROM m", "SELECT sum(v) FROM m"]


def run_before_the_first_read(monkeypatch, change):
    """The change comes after the query has found its tables."""
    pending = [change]
    real = NodeReader.rows

    def read(*arguments):
        while pending:
            pending.pop()()
        return real(*arguments)

    monkeypatch.setattr(NodeReader, "rows", read)


@pytest.mark.parametrize("sql", QUERIES)
def test_a_dropped_database_fails_the_query(database, monkeypatch, sql):
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1, 1.5)")
    run_before_the_first_read(monkeypatch, lambda: database.execute("DROP DATABASE $"))
    assert "incomplete" in database.error(sql).message


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT * FROM m",
        "SELECT v FROM m ORDER BY v DESC LIMIT 1",
        "SELECT DISTINCT ON (device) v FROM m ORDER BY device, time DESC",
        "SELECT device, time_bucket('1ms', time), sum(v) FROM m GROUP BY 1, 2",
    ],
)
def test_a_series_that_is_deleted_between_two_pages_fails_the_query(database, monkeypatch, sql):
    database.execute(*[f"INSERT INTO $.m.{name}(time, v) VALUES (1, 1.5), (2, 2.5)" for name in "abc"])
    pending = ["DELETE TIMESERIES $.m.c.v"]
    note_version = NodeReader._note_version

    def after_page(*arguments):
        note_version(*arguments)
        while pending:
            database.execute(pending.pop())

    monkeypatch.setattr(devices, "PAGE_CELLS", 2)
    monkeypatch.setattr(NodeReader, "_note_version", after_page)
    assert "incomplete" in database.error(sql).message


def test_a_revoked_privilege_fails_the_query(node, database, monkeypatch):
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1, 1.5)", "CREATE USER reader 'a secret'")
    database.execute("GRANT READ ON $.** TO USER reader")
    with opened(node, database.name, "reader", "a secret") as own:
        run_before_the_first_read(monkeypatch, lambda: database.execute("REVOKE READ ON $.** FROM USER reader"))
        assert "incomplete" in own.error(QUERIES[0]).message


@pytest.mark.parametrize("sql", ["SELECT v FROM m LIMIT 1", "SELECT sum(v) FROM m", "SELECT v FROM m WHERE v > 0.5"])
def test_a_widening_fails_a_running_query_and_the_next_one_has_the_new_type(database, monkeypatch, sql):
    database.execute("CREATE TIMESERIES $.m.a.v INT32", "INSERT INTO $.m.a(time, v) VALUES (1, 1)", "FLUSH")
    assert "[(1,)]" == repr(database.rows(sql)) == repr(database.rows(sql))
    run_before_the_first_read(monkeypatch, lambda: database.execute("ALTER TIMESERIES $.m.a.v SET DATA TYPE DOUBLE"))
    # The comment makes a form without a plan. One with a plan would notice the change in time, and succeed.
    assert "again" in database.error(f"{sql} -- new").message
    assert "[(1.0,)]" == repr(database.rows(sql))
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1, 0.75)")
    assert [(0.75,)] == database.rows(sql)


def test_a_new_series_does_not(database, monkeypatch):
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1, 1.5)")
    run_before_the_first_read(monkeypatch, lambda: database.execute("INSERT INTO $.m.a(time, w) VALUES (1, 2)"))
    assert [(1.5,)] == database.rows("SELECT v FROM m")


def test_a_widening_during_a_subquery_fails_the_query_of_another_table(database, monkeypatch):
    database.execute("CREATE TIMESERIES $.m.a.v INT32", "INSERT INTO $.m.a(time, v) VALUES (1, 1)")
    database.execute("INSERT INTO $.shift(time, crew) VALUES (1, 'early')")
    run_before_the_first_read(monkeypatch, lambda: database.execute("ALTER TIMESERIES $.m.a.v SET DATA TYPE DOUBLE"))
    assert "incomplete" in database.error("SELECT sum(v) FROM m WHERE time >= (SELECT max(time) FROM shift)").message


def test_a_widening_right_after_the_listing_fails_the_query(database, monkeypatch):
    database.execute("CREATE TIMESERIES $.m.a.v INT32", "INSERT INTO $.m.a(time, v) VALUES (1, 1)")
    real = NodeReader.devices

    def list_and_widen(*arguments):
        devices = real(*arguments)
        database.execute("ALTER TIMESERIES $.m.a.v SET DATA TYPE DOUBLE")
        return devices

    monkeypatch.setattr(NodeReader, "devices", list_and_widen)
    assert "incomplete" in database.error("SELECT sum(v) FROM m").message


@pytest.mark.parametrize(
    "rest",
    [
        "SELECT device FROM totals WHERE total = (SELECT max(total) FROM totals)",
        "SELECT device FROM totals WHERE total IN (SELECT max(total) FROM totals)",
        ", best AS (SELECT max(total) FROM totals) SELECT device FROM totals WHERE total = (SELECT * FROM best)",
        ", big AS (SELECT * FROM totals WHERE total > 0) SELECT 1 FROM big WHERE total = (SELECT max(total) FROM big)",
        ", last AS (SELECT max(time) FROM m) SELECT 1 FROM m, last WHERE time = max AND time = (SELECT * FROM last)",
        ", t AS (SELECT max(time) FROM m) SELECT 1 FROM m WHERE time BETWEEN (SELECT * FROM t) AND (SELECT * FROM t)",
        "SELECT 1 WHERE EXISTS (SELECT 1 FROM totals WHERE total = (SELECT max(total) FROM totals))",
        (
            "SELECT DISTINCT device FROM m WHERE device IN "
            "(SELECT device FROM totals WHERE total = (SELECT max(total) FROM totals))"
        ),
    ],
)
def test_a_with_query_has_one_result_while_rows_arrive(database, monkeypatch, rest):
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1, 1.5)")
    times = itertools.count(2)
    real = NodeReader.rows

    def write_and_read(*arguments):
        database.execute(f"INSERT INTO $.m.a(time, v) VALUES ({next(times)}, 1.5)")
        return real(*arguments)

    monkeypatch.setattr(NodeReader, "rows", write_and_read)
    assert 1 == len(database.rows(f"WITH totals AS (SELECT device, sum(v) AS total FROM m GROUP BY device) {rest}"))

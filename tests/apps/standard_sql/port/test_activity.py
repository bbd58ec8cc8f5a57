"""Owners and maintainers find and stop queries in standard SQL, with either kind of SQL."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from psycopg.errors import (
    AdminShutdown,
    FeatureNotSupported,
    InsufficientPrivilege,
    QueryCanceled,
    ReadOnlySqlTransaction,
)
from structlog.testing import capture_logs

from iotdb_cluster.apps.standard_sql.errors import SqlState, pg_error_of
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.apps.standard_sql.port.rig import ENDLESS, Wire, sql_port
from tests.nodes.rig import IP, wait_for

ANNA = {"user": "anna", "password": "a secret", "dbname": "lab"}


@pytest.fixture(scope="module")
def port(node, root):
    """It has one place, which the endless query takes."""
    with sql_port(node, pg_query_max_count=1) as started, started.linked_to(node):
        yield started


@pytest.fixture(scope="module")
def admin(port):
    with port.connect() as connection:
        yield connection


@pytest.fixture(scope="module")
def anna(port):
    with port.connect(**ANNA, application_name="charts") as connection:
        yield connection


@contextmanager
def endless(port, connection, **options):
    def has_ended():
        return running.done() or connection.cancel_safe()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(connection.execute, ENDLESS, **options)
        try:
            wait_for(lambda: port.running_count, "the query runs")
            yield running
        finally:
            wait_for(has_ended, "the query has ended")


def rows(connection, sql, *parameters):
    return connection.execute(sql, parameters or None).fetchall()


def listed(session):
    return [row for row in session.query("SHOW QUERIES") if row[4] == ENDLESS]


@pytest.mark.parametrize("prepare", [False, True])
def test_show_queries_lists_it_and_kill_query_ends_it(node, root, port, anna, prepare):
    with endless(port, anna, prepare=prepare) as running:
        ((_, query_id, at, _, _, user, address),) = listed(root)
        assert (node.node.identifier, "anna", IP) == (at, user, address)

        def is_killed():
            # psycopg prepares a statement in a request of its own, which has another id.
            root.execute("KILL ALL QUERIES")
            return running.done()

        if prepare:
            wait_for(is_killed, "the query has ended")
        else:
            root.execute(f"KILL QUERY '{query_id}'")
        with pytest.raises(QueryCanceled, match="KILL QUERY"):
            running.result()
    assert [(1,)] == rows(anna, "SELECT 1")
    with endless(port, anna), pytest.raises(RequestError, match="No such query"):
        root.execute(f"KILL QUERY '{query_id}'")


def test_a_kill_between_two_pages_of_the_node_is_a_cancellation_too(node, root):
    with Session([node.client_address]) as session:
        result = session.query("SHOW TIMESERIES root.**", fetch_size=1)
        root.execute("KILL ALL QUERIES")
        with pytest.raises(RequestError, match="KILL QUERY") as killed:
            list(result)
    assert SqlState.QUERY_CANCELED == pg_error_of(killed.value).state


def test_other_users_neither_see_nor_stop_it(node, root, port, admin, anna):
    with endless(port, admin) as running, Session([node.client_address], "anna", "a secret") as session:
        assert [] == listed(session)
        session.execute("KILL ALL QUERIES")
        with pytest.raises(RequestError, match="No such query"):
            session.execute(f"KILL QUERY '{listed(root)[0][1]}'")
        assert [("anna",)] == rows(anna, "SELECT DISTINCT usename FROM pg_stat_activity")
        for function in ("pg_cancel_backend", "pg_catalog.pg_terminate_backend"):
            with pytest.raises(InsufficientPrivilege, match="MAINTAIN"):
                rows(anna, f"SELECT {function}(%s)", admin.info.backend_pid)
        assert not running.done()


def test_maintain_counts_from_its_grant_until_it_is_revoked(root, port, admin, anna):
    cancel = f"SELECT pg_cancel_backend({admin.info.backend_pid})"
    root.execute("GRANT MAINTAIN ON root.** TO USER anna")
    try:
        with endless(port, admin) as running:
            assert (ENDLESS,) in rows(anna, "SELECT query FROM pg_stat_activity")
            assert [(True,)] == rows(anna, cancel)
            assert isinstance(running.exception(), QueryCanceled)
    finally:
        root.execute("REVOKE MAINTAIN ON root.** FROM USER anna")
    with pytest.raises(InsufficientPrivilege):
        rows(anna, cancel)


def test_the_view_follows_a_connection(port, admin, anna):
    ((pid,),) = rows(anna, "SELECT pg_backend_pid()")
    assert anna.info.backend_pid == pid
    who = "SELECT datname, usename, application_name, client_addr, now() >= query_start FROM pg_stat_activity"
    assert [("lab", "anna", "charts", IP, True)] == rows(admin, f"{who} WHERE pid = {pid}")
    state = f"SELECT state, query FROM pg_catalog.pg_stat_activity WHERE pid = {pid}"
    with endless(port, anna):
        assert [("active", ENDLESS)] == rows(admin, state)
    with anna.transaction():
        assert [("idle in transaction", "BEGIN")] == rows(admin, state)
    with pytest.raises(ReadOnlySqlTransaction):
        anna.execute("ALTER USER anna PASSWORD 'another secret'")
    assert [("idle", "")] == rows(admin, state)


def test_an_owner_terminates_a_query_as_superset_does(port):
    with port.connect(**ANNA) as first, endless(port, first) as running, port.connect(**ANNA) as second:
        stop = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid='{first.info.backend_pid}'"
        assert [(True,)] == rows(second, stop)
        assert isinstance(running.exception(), AdminShutdown)
        assert first.closed


@pytest.mark.parametrize("is_reading", [True, False], ids=["idle", "with unread rows"])
def test_a_connection_that_waits_for_its_client_is_terminated(port, admin, is_reading):
    its_row = "FROM pg_stat_activity WHERE application_name = 'doomed' AND pid <> pg_backend_pid()"
    with Wire(port.number) as wire:
        wire.log_in(application_name="doomed")
        if not is_reading:
            wire.send(b"Q", b"SELECT repeat('x', 30000000)\0")
            wire.socket.recv(1)
        assert [(1,)] == rows(admin, f"SELECT count(pg_terminate_backend(pid)) {its_row}")
        wait_for(lambda: not rows(admin, f"SELECT pid {its_row}"), "the connection has ended")
        assert not is_reading or ["57P01"] == wire.responses()


def test_only_the_chosen_connections_get_a_signal(admin, anna):
    stop = f"pg_terminate_backend({anna.info.backend_pid})"
    assert [(False, None)] == rows(admin, "SELECT pg_cancel_backend(0), pg_terminate_backend(NULL)")
    assert [] == rows(admin, f"SELECT {stop} FROM pg_stat_activity WHERE usename = 'nobody' LIMIT 1001")
    assert [(None,)] == rows(admin, f"SELECT CASE WHEN false THEN {stop} END")
    admin.execute(f"EXPLAIN SELECT {stop}")
    with pytest.raises(FeatureNotSupported, match="only read the catalog"):
        admin.execute(f"EXPLAIN SELECT (SELECT {stop}) FROM press")
    with pytest.raises(FeatureNotSupported, match="SELECT list"):
        rows(admin, "SELECT pid FROM pg_stat_activity WHERE pg_terminate_backend(pid) AND usename = 'nobody'")
    with pytest.raises(FeatureNotSupported, match="subquery"):
        rows(admin, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity ORDER BY query_start LIMIT 1")
    oldest = "SELECT pid FROM pg_stat_activity WHERE usename = 'anna' ORDER BY backend_start LIMIT 1"
    assert [(True,)] == rows(admin, f"SELECT pg_cancel_backend(pid) FROM ({oldest}) AS oldest")
    assert [(1,)] == rows(anna, "SELECT 1")


def test_a_connection_is_found_by_its_database_and_the_start_of_its_transaction(admin, anna):
    find = """SELECT xact_start < query_start FROM pg_stat_activity JOIN pg_database d ON d.oid = datid
              WHERE d.datname = 'lab' AND xact_start <= now()"""
    with anna.transaction():
        anna.execute("SELECT 1")
        assert [(True,)] == rows(admin, find)
    assert [] == rows(admin, find)


def test_a_call_in_a_subquery_acts_or_is_refused(port, admin):
    with port.connect(**ANNA) as doomed:
        its_row = f"FROM pg_stat_activity WHERE pid = {doomed.info.backend_pid}"
        stop = f"SELECT pg_terminate_backend(pid, 5000) AS stopped {its_row}"
        for unused in (f"SELECT count(*) FROM ({stop}) x", f"WITH x AS ({stop}) SELECT 1 FROM x"):
            with pytest.raises(FeatureNotSupported, match="outermost SELECT"):
                rows(admin, unused)
        assert [(1,)] == rows(doomed, "SELECT 1")
        assert [(True,)] == rows(admin, f"SELECT * FROM ({stop}) x LIMIT 1000")
        assert [] == rows(admin, f"SELECT pid {its_row}")


def test_a_timeout_is_logged_with_its_user(anna):
    with capture_logs() as events, pytest.raises(QueryCanceled):
        anna.execute(f"SET LOCAL statement_timeout = 50; {ENDLESS}")
    (event,) = [event for event in events if event["event"] == "query_timed_out"]
    assert ("anna", IP, ENDLESS) == (event["user"], event["address"], event["statement"].strip())

"""Connections, running queries, time and memory are bounded, and a query ends with its client."""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from threading import Event

import psycopg
import pytest
from psycopg.errors import QueryCanceled

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol import requests, server
from iotdb_cluster.apps.standard_sql.protocol.exits import Exit
from iotdb_cluster.apps.standard_sql.protocol.limits import (
    FAILED_CHECKS_MAX_COUNT,
    MEMORY_PATIENCE_S,
    STOP_PATIENCE_S,
    STUCK_MAX_S,
    QueryGuard,
    Watchdog,
)
from iotdb_cluster.apps.standard_sql.protocol.server import FAILED_LOGINS_MAX_COUNT
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.budgets.fair_semaphore import FairSemaphore
from iotdb_cluster.system.machine_memory import PLENTY, Memory
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.processes.sql_process import SPILL_DIRECTORY
from tests.apps.standard_sql.port.rig import ENDLESS, Wire, sql_port
from tests.nodes.rig import wait_for


def test_a_query_is_canceled_and_the_next_one_runs(port, connection):
    def cancel_until_done():
        connection.cancel_safe()
        return running.done()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(connection.execute, ENDLESS)
        wait_for(cancel_until_done, "the query ends")
    with pytest.raises(QueryCanceled, match="user request"):
        running.result()
    connection.cancel_safe()
    assert (1,) == connection.execute("SELECT 1").fetchone()


def test_a_client_whose_rows_are_being_encoded_learns_why_the_process_exits(node, monkeypatch):
    is_encoding, may_go_on, encode = Event(), Event(), requests.data_rows

    def encode_slowly(*arguments):
        is_encoding.set()
        may_go_on.wait(60)
        return encode(*arguments)

    monkeypatch.setattr(requests, "data_rows", encode_slowly)
    monkeypatch.setattr(server, "BUSY_LAST_WORDS_S", 60)
    monkeypatch.setattr(server, "resident_bytes", lambda: 0)
    with sql_port(node) as port, ThreadPoolExecutor() as pool, port.connect() as connection, port.connect() as other:
        pool.submit(other.execute, ENDLESS)  # This one is told at once, and then closes.
        wait_for(lambda: port.running_count, "the other query runs")
        running = pool.submit(connection.execute, "SELECT * FROM generate_series(1, 100000)")
        assert is_encoding.wait(60)
        exiting = pool.submit(port.server._exit_with_reason, Exit.OUT_OF_MEMORY)
        try:
            assert not wait([exiting], timeout=10 * server.LAST_WORDS_S).done
        finally:
            may_go_on.set()
        assert "needs more memory than pg_memory_limit_mb" in str(running.exception())
        exiting.result()
    assert [Exit.OUT_OF_MEMORY] == port.exits


def test_a_query_ends_with_its_client(port):
    with Wire(port.number) as wire:
        wire.log_in()
        wire.send(b"Q", ENDLESS.encode() + b"\0")
        wait_for(lambda: port.running_count, "the query runs")
    wait_for(lambda: not port.running_count, "the query ends")


@pytest.mark.parametrize("sql", [ENDLESS, "SELECT pg_sleep(100000)"])
def test_a_session_sets_its_own_timeout(connection, sql):
    connection.execute("SET statement_timeout = 50")
    with pytest.raises(QueryCanceled, match="statement timeout"):
        connection.execute(sql)
    connection.execute("RESET statement_timeout")


def test_further_connections_are_refused_until_one_ends(node, root):
    with sql_port(node, pg_connection_max_count=1) as port:
        with port.connect(), pytest.raises(psycopg.OperationalError, match="limit of 1 connections"):
            port.connect()

        def logs_in():
            with Wire(port.number) as wire:
                return wire.log_in()[-1] == "Z"

        wait_for(logs_in, "there is room again")


def test_a_transaction_ends_while_all_permits_are_taken(node, root):
    with sql_port(node, pg_query_max_count=1) as port, port.connect() as connection:
        port.server._watchdog.permits.take("anna", lambda: False)
        assert "BEGIN" == connection.execute("BEGIN; SET statement_timeout = 50").statusmessage
        with pytest.raises(QueryCanceled):
            connection.execute("SELECT * FROM generate_series(1, 2)")
        assert "ROLLBACK" == connection.execute("ROLLBACK").statusmessage


def test_a_query_does_not_spill_onto_a_disk_that_the_node_needs(node, root):
    sql = (
        "SELECT sum(n) FROM (SELECT row_number() OVER (ORDER BY md5(i::text)) n FROM generate_series(1, 2e7::int) i) s"
    )
    with sql_port(node, query_memory_limit_mb=32, pg_share_memory=False) as port, port.connect() as connection:
        port.server._watchdog._free_bytes = lambda _: 2 * node.settings.disk_reserve_mb * MIB - 1
        connection.execute("SELECT pg_sleep(0.2)")
        with pytest.raises(psycopg.errors.DiskFull, match="disk_reserve_mb"):
            connection.execute(sql)
        # The next query lasts for several checks, but has no temporary files.
        assert 1 == connection.execute("SELECT 1, pg_sleep(0.2)").fetchone()[0]


def test_silent_clients_are_disconnected(node, root):
    with sql_port(node, frame_timeout_ms=50) as port, Wire(port.number) as wire:
        assert [] == wire.responses()
    with sql_port(node, session_idle_ms=50) as port, Wire(port.number) as wire:
        wire.log_in()
        assert ["57P05"] == wire.responses()


@pytest.mark.slow
def test_the_process_exits_if_logins_keep_failing_but_not_for_wrong_passwords(node, root, tmp_path):
    def log_in(password):
        with Wire(port.number) as wire:
            return wire.log_in(password)[-1]

    with sql_port(node, data_dir=str(tmp_path)) as port:
        (tmp_path / SPILL_DIRECTORY).rmdir()
        assert {"XX000"} == {log_in("root") for _ in range(FAILED_LOGINS_MAX_COUNT - 1)}
        assert ("28P01", []) == (log_in("wrong"), port.exits)
        log_in("root")
        assert [Exit.LOGINS_FAIL] == port.exits


class Rig:
    """A watchdog without its thread, so that the test tells the time."""

    def __init__(self, **settings):
        self.used_mb = 0
        self.memory = PLENTY
        self.events = []
        self.watchdog = Watchdog(
            Settings(pg_memory_limit_mb=1_000, **settings),
            used_bytes=lambda: self.used_mb * MIB,
            free_bytes=lambda _: 0,
            machine_memory=lambda: self.memory,
            exit_process=self.events.append,
        )

    def guard(self, user="anna"):
        return QueryGuard(self.watchdog, user, lambda: self.events.append("interrupt"), lambda: False, lambda: False)

    def run_and_check(self, now_s):
        with self.guard().step():
            self.watchdog.check(now_s)
            if "interrupt" in self.events:
                raise PgError(SqlState.QUERY_CANCELED, "the engine was interrupted")


def test_a_step_ends_after_query_timeout_ms():
    with pytest.raises(PgError, match=r"query_timeout_ms \(60000\)"):
        Rig().run_and_check(now_s=1e12)


def test_the_temporary_files_of_a_statement_never_stop_the_next_one():
    rig = Rig()

    def has_spilled():
        guard.begin_statement(0)  # The statement has ended while the watchdog looked at its files.
        return True

    guard = QueryGuard(rig.watchdog, "anna", lambda: rig.events.append("interrupt"), lambda: False, has_spilled)
    with guard.step():
        rig.watchdog.check(0)
    assert [] == rig.events


def test_a_query_waits_for_a_permit_and_can_time_out_there():
    rig = Rig(pg_query_max_count=1)
    waiting = rig.guard()

    def run_second():
        with waiting.step():
            rig.events.append("second")

    with ThreadPoolExecutor(1) as pool, rig.guard().step():
        second = pool.submit(run_second)
        wait_for(lambda: rig.watchdog.check(1e12) or second.done(), "the second query gives up")
    assert "second" not in rig.events
    assert SqlState.QUERY_CANCELED == second.exception().state
    waiting.begin_statement(0)
    run_second()


def test_too_much_memory_stops_the_queries_and_then_the_process():
    rig = Rig()
    rig.used_mb = 1_001
    with pytest.raises(PgError, match=r"pg_memory_limit_mb \(1000\)"):
        rig.run_and_check(now_s=0)
    assert ["interrupt"] == rig.events
    rig.watchdog.check(MEMORY_PATIENCE_S + 1)
    assert ["interrupt", Exit.OUT_OF_MEMORY] == rig.events


def test_large_queries_stop_before_they_need_the_memory_that_the_node_keeps_for_writes():
    rig = Rig()
    rig.used_mb, rig.memory = 456, Memory(2_048, 612)
    rig.run_and_check(now_s=0)
    rig.memory = Memory(2_048, 611)
    with pytest.raises(PgError, match="hold 200 MB, and the node has only 611 of its 2,048 MB"):
        rig.run_and_check(now_s=0)


def test_the_process_exits_if_a_stopped_query_goes_on_to_take_the_memory_of_the_node():
    rig = Rig()
    rig.memory = Memory(2_048, 600)
    for sizes_mb in ([456, 520], [530, 594, 595]):
        assert Exit.OUT_OF_MEMORY not in rig.events
        with rig.guard().step():
            for rig.used_mb in sizes_mb:
                rig.watchdog.check(0)
    assert 1 == rig.events.count(Exit.OUT_OF_MEMORY)


def test_small_queries_run_on_a_machine_that_is_short_of_memory():
    rig = Rig()
    rig.used_mb, rig.memory = 250, Memory(2_048, 100)
    rig.run_and_check(now_s=0)
    assert [] == rig.events


def test_far_too_much_memory_ends_the_process_at_once():
    rig = Rig()
    rig.used_mb = 2_000
    rig.watchdog.check(0)
    assert [Exit.OUT_OF_MEMORY] == rig.events


def test_a_watchdog_that_cannot_measure_still_stops_queries_and_then_exits():
    rig = Rig()
    rig.used_mb = None
    with pytest.raises(PgError, match="query_timeout_ms"):
        rig.run_and_check(now_s=1e12)
    for _ in range(FAILED_CHECKS_MAX_COUNT - 1):
        rig.watchdog.check(0)
    assert ["interrupt", Exit.WATCHDOG_FAILS] == rig.events


def gets(permits, user):
    """The permit that a user gets without waiting, or None."""
    return permits.take(user, gives_up=iter([False, True]).__next__)


def start_and_cancel(rig, steps, now_s):
    guard = rig.guard()
    steps.enter_context(guard.step())
    guard.stop(PgError(SqlState.QUERY_CANCELED, "canceled"))
    rig.watchdog.check(now_s)


def test_a_query_that_ignores_its_stop_loses_its_permit_and_later_ends_the_process():
    rig = Rig(pg_query_max_count=1)
    with ExitStack() as steps:
        start_and_cancel(rig, steps, now_s=0)
        assert not gets(rig.watchdog.permits, "root")
        rig.watchdog.check(STOP_PATIENCE_S + 1)
        assert gets(rig.watchdog.permits, "root")
        assert Exit.QUERIES_DO_NOT_STOP not in rig.events
        rig.watchdog.check(STUCK_MAX_S + 1)
        assert Exit.QUERIES_DO_NOT_STOP in rig.events
    assert not gets(rig.watchdog.permits, "ben"), "its end has not freed root's permit"


def test_more_stuck_queries_than_permits_end_the_process():
    rig = Rig(pg_query_max_count=1)
    with ExitStack() as steps:
        for number in range(2):
            assert Exit.QUERIES_DO_NOT_STOP not in rig.events
            start_and_cancel(rig, steps, now_s=10 * number)
            rig.watchdog.check(10 * number + STOP_PATIENCE_S + 1)
        assert Exit.QUERIES_DO_NOT_STOP in rig.events


def test_one_user_cannot_hold_all_permits():
    permits = FairSemaphore(3)
    assert [True, True, False] == [bool(gets(permits, "anna")) for _ in range(3)]
    assert gets(permits, "root")


def test_a_free_permit_goes_to_the_waiting_user_who_has_the_fewest():
    permits = FairSemaphore(3)
    first, _, _ = [gets(permits, user) for user in ("anna", "anna", "ben")]
    with ThreadPoolExecutor(2) as pool:
        anna = pool.submit(permits.take, "anna", lambda: len(permits._waiting) == 1 and first not in permits._taken)
        wait_for(lambda: len(permits._waiting) == 1, "anna waits")
        root = pool.submit(permits.take, "root", lambda: False)
        wait_for(lambda: len(permits._waiting) == 2, "root waits")
        permits.free(first)
        assert ("root", None) == (root.result().user, anna.result())


@pytest.mark.parametrize("array", ["%b", "%t", "'@'"])
def test_an_array_that_is_too_long_for_the_memory_is_refused_before_it_is_translated(connection, monkeypatch, array):
    def has_five(count):
        numbers = list(range(count))
        sql = f"SELECT 5 = ANY({array})".replace("@", f"{{{str(numbers)[1:-1]}}}")
        return connection.execute(sql, [numbers] if "%" in array else None).fetchone()[0]

    monkeypatch.setattr(QueryGuard, "statement_max_bytes", 10 * MIB)
    with pytest.raises(psycopg.errors.OutOfMemory, match="have 6,000 elements, but pg_memory_limit_mb leaves"):
        has_five(6_000)
    assert has_five(100)

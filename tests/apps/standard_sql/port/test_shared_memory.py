"""Running queries share the memory of their process, unless the user has set a limit for each."""

from contextlib import closing, suppress
from unittest.mock import patch

import duckdb
import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine.duck import Duck, Limits
from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.apps.standard_sql.protocol.limits import QueryGuard, Watchdog
from iotdb_cluster.apps.standard_sql.protocol.shared_memory import SharedMemory
from iotdb_cluster.settings import Settings
from tests.apps.standard_sql.port.rig import sql_port

MEDIAN = """
    SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY i::float8) FROM generate_series(0, 6000000) i
    WHERE CASE WHEN i % 1000000 = 0 THEN pg_sleep(0.2 + i * 0) IS NULL OR i >= 0 ELSE true END
"""
"""Its values cannot go to temporary files. It pauses, as a query does that reads from the nodes."""


class Memory:
    def __init__(self, size_mb, *, can_spill=True):
        self.size_mb = size_mb
        self.limit_mb = 100
        self._can_spill = can_spill

    def used_mb(self):
        return self.size_mb

    def try_limit(self, limit_mb):
        if self._can_spill or self.size_mb <= limit_mb:
            self.limit_mb = limit_mb
            self.size_mb = min(self.size_mb, limit_mb)


@pytest.fixture
def pool():
    return SharedMemory(1_000, own_mb=100)


def grown(pool, size_mb, **options):
    memory = Memory(50, **options)
    pool.divide([memory])
    memory.size_mb = size_mb
    return memory


@pytest.mark.parametrize(
    ("others_mb", "expected"),
    [([1, 1], [1_000, 100, 100]), ([20], [900, 100]), ([100] * 3, [250] * 4), ([100] * 11, [100] * 12)],
)
def test_a_large_query_gives_back_what_others_need(pool, others_mb, expected):
    running = [grown(pool, 950), *map(Memory, others_mb)]
    assert [] == pool.divide(running)
    assert expected == [memory.limit_mb for memory in running]


def test_an_open_cursor_counts_until_it_is_closed(pool):
    cursor, query = grown(pool, 500), Memory(100)
    pool.divide([query])
    assert (600, 400) == (cursor.limit_mb, query.limit_mb)
    cursor.size_mb = 0
    pool.divide([query])
    assert (100, 1_000) == (cursor.limit_mb, query.limit_mb)


def test_memory_that_is_not_given_back_is_not_lent_twice(pool):
    first, second = grown(pool, 800, can_spill=False), Memory(100)
    assert [] == pool.divide([first, second])
    assert 100 == second.limit_mb


def test_memory_that_the_process_uses_otherwise_is_not_lent(pool):
    query = Memory(50)
    pool.divide([query], spare_mb=300)
    assert 350 == query.limit_mb


def test_a_query_is_told_to_run_again_only_while_others_hold_the_memory(pool):
    other = Memory(90)
    with closing(Duck(Limits(memory_mb=100, shares_memory=True))) as duck:
        pool.divide([duck.memory, other])
        assert "other queries hold the rest: run it again" in duck.out_of_memory().message
        other.size_mb = 0
        pool.divide([duck.memory])
        assert "again" not in duck.out_of_memory().message


def test_only_the_borrower_stops_when_the_pool_runs_out():
    watchdog = Watchdog(Settings(query_memory_limit_mb=100), used_bytes=lambda: 0, free_bytes=lambda _: 0)
    large = Memory(50, can_spill=False)
    borrower, other = (
        QueryGuard(watchdog, "anna", lambda: None, lambda: False, lambda: False, memory)
        for memory in (large, Memory(90))
    )
    with borrower.step():
        watchdog.check(0)
        large.size_mb = large.limit_mb
        with other.step():
            watchdog.check(0)
    with other.step(), pytest.raises(PgError, match=r"pg_memory_limit_mb \(2048\)"), borrower.step():
        pass


def test_sharing_unlocks_no_other_setting_and_outlasts_the_connection():
    with closing(Duck(Limits(shares_memory=True))) as duck:
        duck.memory.try_limit(300)
        assert [("300.0 MiB",)] == duck.cursor().execute("SELECT current_setting('memory_limit')").fetchall()
        with pytest.raises(duckdb.Error, match="locked"):
            duck.cursor().execute("SET max_temp_directory_size = '100GB'")
    duck.memory.try_limit(256)
    assert (0, 256) == (duck.memory.used_mb(), duck.memory.limit_mb)


@pytest.mark.slow
def test_a_query_uses_more_than_its_own_part(node, root):
    with sql_port(node, query_memory_limit_mb=64) as port, port.connect() as connection:
        assert (3_000_000,) == connection.execute(MEDIAN).fetchone()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "name"),
    [({"pg_share_memory": False}, "query_memory_limit_mb"), ({"pg_memory_limit_mb": 350}, "pg_memory_limit_mb")],
)
def test_the_error_names_the_setting_that_limits_the_query(node, root, settings, name):
    with sql_port(node, query_memory_limit_mb=64, **settings) as port, port.connect() as connection:
        port.server._watchdog._used_bytes = lambda: 0
        with pytest.raises(psycopg.errors.OutOfMemory, match=f"raise {name}"):
            connection.execute(MEDIAN)


@pytest.mark.slow
def test_no_statement_changes_the_limit(node, root):
    statements = [
        "SET memory_limit = '9GB'",
        "SET GLOBAL max_memory = '9GB'",
        "RESET memory_limit",
        "RESET ALL",
        "PRAGMA memory_limit = '9GB'",
        "SELECT 1; SET memory_limit = '9GB'",
        "EXPLAIN SET memory_limit = '9GB'",
        "SELECT set_config('memory_limit', '9GB', false)",
        "SELECT * FROM query('RESET memory_limit')",
        "SET TimeZone = 'UTC''; SET memory_limit = ''9GB'",
    ]
    with (
        sql_port(node, query_memory_limit_mb=64) as port,
        port.connect() as connection,
        patch.object(Duck, "cursor", autospec=True, side_effect=Duck.cursor) as cursor,
    ):
        for statement in statements:
            with suppress(psycopg.DatabaseError):
                connection.execute(statement)
            assert (6,) == connection.execute("SELECT sum(i) FROM generate_series(1, 3) i").fetchone()
            duck = cursor.call_args.args[0]
            limit = duck.cursor().execute("SELECT current_setting('memory_limit')").fetchone()
            assert ("64.0 MiB",) == limit, statement

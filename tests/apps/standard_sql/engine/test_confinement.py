"""The two walls of the engine, each by itself: only queries of known tables pass, and DuckDB is locked."""

import socket
from contextlib import closing

import duckdb
import pytest

from iotdb_cluster.apps.standard_sql.engine import Limits
from iotdb_cluster.apps.standard_sql.engine.duck import Duck
from iotdb_cluster.apps.standard_sql.engine.relations import check_statement, without_numbers
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from tests.apps.standard_sql.engine.rig import opened


@pytest.fixture(scope="module")
def database(node):
    with opened(node, "walls") as found:
        found.execute("INSERT INTO $.d(time, v) VALUES (1, 1)")
        yield found


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "own.csv"
    path.write_text("a\n1\n")
    return path


@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO d VALUES (now(), 1)",
        "update d SET v = 2",
        "CREATE TABLE t (a int)",
        "COPY d TO STDOUT",
        "SELECT * INTO t FROM d",
        "SELECT * FROM d FOR UPDATE",
        "WITH gone AS (DELETE FROM d RETURNING *) SELECT * FROM gone",
        "WITH one AS (SELECT 1) INSERT INTO d SELECT * FROM one",
        "EXPLAIN DELETE FROM d",
    ],
)
def test_a_write_is_refused_with_the_ways_to_write(database, sql):
    error = database.error(sql)
    assert SqlState.READ_ONLY_SQL_TRANSACTION is error.state
    assert "line protocol" in error.message


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        ("SELECT * FROM '{}'", SqlState.UNDEFINED_TABLE),
        ('SELECT * FROM "{}"', SqlState.UNDEFINED_TABLE),
        ('SELECT * FROM (WITH "{0}" AS (SELECT 1) SELECT 1) inside, "{0}"', SqlState.UNDEFINED_TABLE),
        ('WITH "{0}" AS (SELECT * FROM "{0}") SELECT * FROM "{0}"', SqlState.UNDEFINED_TABLE),
        ('WITH RECURSIVE "{0}" AS (SELECT * FROM "{0}") SELECT * FROM "{0}"', SqlState.UNDEFINED_TABLE),
        ('WITH RECURSIVE a AS (SELECT * FROM "{0}"), "{0}" AS (SELECT 1) SELECT * FROM a', SqlState.UNDEFINED_TABLE),
        ('WITH RECURSIVE "{0}" AS (SELECT * FROM "{0}" UNION SELECT 1) SELECT * FROM "{0}"', SqlState.UNDEFINED_TABLE),
        ('WITH "Source#1" AS (SELECT 5 AS v) SELECT v FROM d', SqlState.SYNTAX_ERROR),
        ("SELECT * FROM duckdb_tables", SqlState.UNDEFINED_TABLE),
        ("SELECT * FROM read_csv('{}')", SqlState.INSUFFICIENT_PRIVILEGE),
        ("SELECT * FROM d, LATERAL read_text('{}') t", SqlState.INSUFFICIENT_PRIVILEGE),
        ("SELECT (SELECT count(*) FROM (d CROSS JOIN read_blob('{}')))", SqlState.INSUFFICIENT_PRIVILEGE),
        ("SELECT * FROM query('SELECT 1')", SqlState.INSUFFICIENT_PRIVILEGE),
        ("SELECT json_serialize_plan('SELECT 1')", SqlState.INSUFFICIENT_PRIVILEGE),
        ("SELECT 1; SELECT 2", SqlState.SYNTAX_ERROR),
    ],
)
def test_a_query_names_only_tables_and_listed_functions(database, file, sql, state):
    assert state is database.error(sql.format(file)).state


def test_a_with_query_in_another_case_is_not_taken_for_a_file(database, tmp_path):
    """DuckDB ignores only the case of ASCII letters."""
    (tmp_path / "é.csv").write_text("a\n2\n")
    assert [(1,)] == database.rows(f'WITH "{tmp_path}/É.csv" AS (SELECT 1) SELECT * FROM "{tmp_path}/é.csv"')


def test_a_with_query_sees_the_earlier_ones_and_a_recursive_one_itself(database):
    sql = """WITH RECURSIVE one AS (SELECT count(*) AS n FROM d),
            Up AS (SELECT n FROM one UNION ALL SELECT n + (SELECT n FROM one) FROM up WHERE n < 3)
        SELECT (WITH total AS (SELECT sum(n) FROM "UP") SELECT * FROM total) UNION ALL SELECT n FROM one ORDER BY 1"""
    assert [(1,), (6,)] == database.rows(sql)


@pytest.mark.parametrize(
    "sql",
    [
        "FROM '{}'",
        "FROM read_csv('{}')",
        "FROM (SHOW TABLES)",
        "CREATE TABLE t (a int)",
        "FROM given; FROM given",
        "FROM (WITH pg_settings AS (SELECT 1) SELECT 1), pg_settings",
        "WITH pg_settings AS (SELECT 1) FROM pg_catalog.pg_settings",
    ],
)
def test_the_translation_is_checked_as_duckdb_reads_it(file, sql):
    with duckdb.connect() as cursor:
        check_statement(cursor, "WITH a AS (FROM given) FROM a, unnest([1])", ["given"])
        with pytest.raises(PgError):
            check_statement(cursor, sql.format(file), ["given"])


def test_duckdb_itself_refuses_files_extensions_connections_and_settings(file, tmp_path):
    (tmp_path / "spill").mkdir()
    limits = Limits(spill_directory=tmp_path / "spill")
    with socket.create_server(("127.0.0.1", 0)) as server, closing(Duck(limits)) as duck:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        for sql in [
            f"FROM '{file}'",
            f"FROM glob('{tmp_path}/spill/*')",
            f"COPY (SELECT 1) TO '{tmp_path}/new.csv'",
            f"ATTACH '{tmp_path}/new.db'",
            f"FROM '{url}/a.csv'",
            f"INSTALL httpfs FROM '{url}'",
            f"LOAD '{file}'",
            "SET enable_external_access = true",
            "SET memory_limit = '100GB'",
        ]:
            with pytest.raises(duckdb.Error, match="disabled|locked|requires the extension"):
                duck.cursor().execute(sql)
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert {"own.csv", "spill"} == {each.name for each in tmp_path.rglob("*")}


def test_only_statements_that_differ_in_numbers_share_a_check():
    assert without_numbers("SELECT 1, (2.5) LIMIT 3") == without_numbers("SELECT 20, (30.25) LIMIT 40")
    for sql in ('FROM "source#{}"', 'WITH "a 1" AS (SELECT 1) FROM "a {}"', "SELECT $a1$, 0 $a{}$", "SELECT {}x1F"):
        assert without_numbers(sql.format(1)) != without_numbers(sql.format(0))

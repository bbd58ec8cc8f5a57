"""PostgreSQL's ODBC driver gets the same answers from the PostgreSQL port as from a real PostgreSQL."""

from contextlib import closing
from datetime import datetime

import pyodbc
import pytest

from iotdb_cluster.client.session import Session
from tests.apps.standard_sql.engine.postgres import real_postgres
from tests.apps.standard_sql.engine.rig import plain
from tests.apps.standard_sql.port.rig import PRESS_ROWS, sql_port, write_works
from tests.nodes.rig import IP, one_node

pytestmark = [pytest.mark.process, pytest.mark.long]

DRIVER = "{PostgreSQL Unicode}"

TABLE = """
    CREATE SCHEMA works;
    CREATE TABLE works.press (
        time timestamptz NOT NULL, site text, running bool, strokes bigint, temperature float8, device text
    )
"""

ESCAPES = [
    *(f"{name}(time)" for name in ("dayname", "monthname", "dayofweek", "dayofyear", "hour", "quarter", "week")),
    *(f"{name}(site)" for name in ("ucase", "length", "ascii", "ltrim")),
    "locate('n', site)",
    "left(site, 2)",
    "right(site, 2)",
    "concat(site, '!')",
    "ifnull(site, 'none')",
    "truncate(strokes * 0.25, 1)",
    "log10(temperature)",
    "timestampadd(SQL_TSI_HOUR, 2, time)",
]


def connected(**options: object) -> closing[pyodbc.Connection]:
    connection = pyodbc.connect(driver=DRIVER, autocommit=True, **options)
    connection.execute("SET TIME ZONE 'Europe/Berlin'")
    connection.execute("SET search_path = works")
    return closing(connection)


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("odbc")) as node, sql_port(node) as started:
        with Session([node.client_address]) as session:
            write_works(session)
        yield started


@pytest.fixture(scope="module")
def login(port):
    return {"server": IP, "port": port.number, "database": "works", "uid": "root", "pwd": "root"}


@pytest.fixture(scope="module")
def ours(login):
    with connected(**login) as connection:
        yield connection


@pytest.fixture(scope="module")
def postgres(port):
    with real_postgres() as real, port.connect() as source:
        real.execute(TABLE)
        rows = source.execute("SELECT * FROM press")
        real.cursor().executemany("INSERT INTO works.press VALUES (%s, %s, %s, %s, %s, %s)", rows)
        with connected(server=real.info.host, database="postgres", uid="test") as connection:
            yield connection


def rows_of(cursor: pyodbc.Cursor) -> list[list[object]]:
    return [[plain(value) for value in row] for row in cursor]


@pytest.mark.parametrize(
    ("sql", "parameters"),
    [
        ("SELECT * FROM press ORDER BY time, site", []),
        ("SELECT count(*) FROM press WHERE time >= {ts '2024-03-31 03:30:00'} AND time < {d '2024-04-01'}", []),
        ("SELECT max(strokes) FROM press WHERE site = ? AND temperature < ? AND running = ?", ["ulm", 40.25, True]),
        ("SELECT count(*) FROM press WHERE time < ? AND strokes > ?", [datetime.fromisoformat("2024-03-31 03:30"), 7]),
        *((f"SELECT {{fn {call}}} FROM press WHERE strokes = 7 ORDER BY site", []) for call in ESCAPES),
    ],
)
def test_queries(ours, postgres, sql, parameters):
    assert rows_of(postgres.execute(sql, *parameters)) == rows_of(ours.execute(sql, *parameters))


@pytest.mark.parametrize("call", ["tables", "columns", "primaryKeys", "foreignKeys", "statistics"])
def test_the_description_of_a_table(ours, postgres, call):
    def description(connection):
        # The first column is the database, and the driver's own columns at the end have oids.
        return [row[1:12] for row in rows_of(getattr(connection.cursor(), call)(table="press", schema="works"))]

    assert description(postgres) == description(ours)


@pytest.mark.parametrize("call", ["procedures", "procedureColumns"])
@pytest.mark.parametrize("names", [{}, {"schema": "works"}])
def test_there_are_no_procedures(ours, call, names):
    """The driver crashes its program if the query of SQLProcedureColumns fails."""
    rows = rows_of(getattr(ours.cursor(), call)(**names))
    assert [] == [row for row in rows if row[1] != "pg_catalog"]


def test_a_result_can_be_fetched_in_parts(login):
    with connected(**login, UseDeclareFetch=1, Fetch=70) as connection:
        assert PRESS_ROWS == len(rows_of(connection.execute("SELECT * FROM press")))

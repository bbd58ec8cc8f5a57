"""PostgreSQL's own clients, unmodified, at the PostgreSQL port of a node that runs as a process."""

import asyncio
import os
import subprocess
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import asyncpg
import pandas as pd
import psycopg
import pyarrow as pa
import pytest
import sqlalchemy

from iotdb_cluster.cli.local.cluster import LOOPBACK, LocalCluster
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from tests.apps.standard_sql.port.rig import ENDLESS, PRESS_COLUMNS, PRESS_ROWS, write_works
from tests.interop.current_clients import go, java
from tests.interop.test_current_clients import TALK_S, talk

pytestmark = pytest.mark.process

START = datetime(2024, 3, 31, tzinfo=UTC)
REPORT = "SELECT site, sum(rated) AS total FROM press JOIN lab.machines USING (site) GROUP BY 1 ORDER BY 1"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = LocalCluster.open(tmp_path_factory.mktemp("postgres"), node_count=1, with_gateways=True)
    try:
        cluster.start_on_free_ports()
        with Session([(LOOPBACK, cluster.nodes[0].client_port)]) as session:
            write_works(session)
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def pg_port(cluster):
    return cluster.nodes[0].pg_port


@pytest.fixture
def machines(cluster):
    """The table `lab.machines`, for the time of one test."""
    with InternalSession([(LOOPBACK, cluster.nodes[0].client_port)]) as session:
        session.relations.store_table("root.lab", "machines", pa.table({"site": ["bonn", "ulm"], "rated": [5, 7]}))
        yield
        for relation in session.relations.list("root.lab"):
            session.relations.drop(relation.database, relation.name, relation.kind)


@pytest.fixture
def url(pg_port):
    return f"postgresql://root:root@{LOOPBACK}:{pg_port}/works"


@pytest.mark.parametrize(
    ("command", "lines"),
    [
        (r"\dt", ["works|all_devices|table|root", "works|all_series|table|root", "works|press|table|root"]),
        (r"\dt+ lab.*", [f"lab|{name}|table|root|permanent|heap||" for name in ("Probe", "all_devices", "all_series")]),
        (r'\d lab."Probe"', ["time|timestamp with time zone||not null|", "pH|real|||", "device|text|||"]),
        (
            r'\d+ lab."Probe"',
            ["time|timestamp with time zone||not null||plain|||", "pH|real||||plain|||", "device|text||||plain|||"],
        ),
        (r"\dn", ["lab|root", "works|root"]),
        (r"\l", ["lab|root|UTF8|C|C||libc|", "works|root|UTF8|C|C||libc|"]),
        (r"\du", ["root||{}"]),
        (r"\dp press", ["works|press|table|||"]),
        (r"\dconfig timezone", ["timezone|UTC"]),
        (r"\dv", []),
        (r"\di", []),
        (r"\df", []),
        ("SELECT site, max(time) FROM press GROUP BY 1 ORDER BY 1 LIMIT 1", ["bonn|2024-03-31 04:09:00+00"]),
    ],
)
def test_psql(url, command, lines):
    # The columns of \l and \du depend on the version of psql, so only the first ones are compared.
    width = {r"\l": 3, r"\du": 1}.get(command)
    assert [line.split("|")[:width] for line in lines] == [line.split("|")[:width] for line in psql(url, command)]


def psql(url, *commands):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
    words = ["psql", url, "-XAt", "-v", "ON_ERROR_STOP=1", *(f"--command={command}" for command in commands)]
    done = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=TALK_S, check=False)
    assert 0 == done.returncode, done.stderr
    return done.stdout.splitlines()


def test_psql_with_a_table_and_a_view(url, machines):
    assert ["CREATE VIEW", "lab|report|view|root"] == psql(url, f"CREATE VIEW lab.report AS {REPORT}", r"\dv lab.*")
    assert ["bonn|1250", "ulm|1750"] == psql(url, "SELECT * FROM lab.report")
    assert ["site|text|||", "rated|bigint|||"] == psql(url, r"\d lab.machines")
    assert ["site|text", "total|numeric"] == [line.partition("|||")[0] for line in psql(url, r"\d+ lab.report")]
    assert "JOIN machines" in "".join(psql(url, r"\sv lab.report"))
    assert ["DROP VIEW", "DROP TABLE"] == psql(url, "DROP VIEW lab.report", "DROP TABLE lab.machines")


def test_a_session_reaches_the_real_port_through_its_node(cluster):
    with Session([(LOOPBACK, cluster.nodes[0].client_port)], dialect="standard") as session:
        assert [(PRESS_ROWS,)] == list(session.query("SELECT count(*) FROM press"))


def test_psycopg(url):
    sql = "SELECT time, temperature FROM press WHERE site = %s AND strokes = ANY(%s) AND time > %s"
    with psycopg.connect(url) as connection:
        for is_prepared in (False, True):
            rows = connection.execute(sql, ["ulm", [0, 1], START], prepare=is_prepared).fetchall()
            assert [(START + timedelta(minutes=1), 21.5)] == rows
        with connection.cursor("pages") as cursor:
            assert PRESS_ROWS == len(list(cursor.execute("SELECT * FROM press")))


def test_asyncpg(url):
    async def talk_to_port():
        async with asyncpg.create_pool(url, min_size=1, max_size=1) as pool:
            sql = "SELECT time, sum(strokes), $3::interval FROM press WHERE time > $1 GROUP BY 1 ORDER BY 1 LIMIT $2"
            minute = timedelta(minutes=1)
            assert [(START + minute, Decimal(2), minute)] == list(map(tuple, await pool.fetch(sql, START, 1, minute)))
            # For arrays of numbers, the driver looks up the type in the catalog.
            sql = "SELECT array_agg(temperature ORDER BY time) FROM press WHERE site = $1 AND strokes = ANY($2)"
            assert [20.5, 22.5] == await pool.fetchval(sql, "ulm", [0, 2])
            async with pool.acquire() as connection:
                async with connection.transaction():
                    assert PRESS_ROWS == len([row async for row in connection.cursor("SELECT * FROM press")])
                with pytest.raises(TimeoutError):
                    await connection.fetch(ENDLESS, timeout=0.3)
                assert 1 == await connection.fetchval("SELECT 1")

    asyncio.run(talk_to_port())


def test_sqlalchemy_with_pandas(url):
    engine = sqlalchemy.create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    try:
        inspector = sqlalchemy.inspect(engine)
        assert ["information_schema", "lab", "works"] == inspector.get_schema_names()
        assert ["all_devices", "all_series", "press"] == sorted(inspector.get_table_names())
        assert [] == inspector.get_view_names()
        frame = pd.read_sql_table("press", engine)
        assert (PRESS_COLUMNS, PRESS_ROWS, START) == (list(frame.columns), len(frame), frame["time"].min())
        press = sqlalchemy.Table("press", sqlalchemy.MetaData(), autoload_with=engine, schema="works")
        query = sqlalchemy.select(sqlalchemy.func.avg(press.c.temperature).label("mean")).where(press.c.strokes < 3)
        assert [21.5] == pd.read_sql(query, engine)["mean"].tolist()
    finally:
        engine.dispose()


def test_sqlalchemy_with_a_table_and_a_view(url, machines):
    engine = sqlalchemy.create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    try:
        with engine.begin() as connection:
            connection.execute(sqlalchemy.text(f"CREATE VIEW lab.report AS {REPORT}"))
        inspector = sqlalchemy.inspect(engine)
        assert (True, ["report"]) == ("machines" in inspector.get_table_names("lab"), inspector.get_view_names("lab"))
        assert "JOIN machines" in inspector.get_view_definition("report", "lab")
        assert [1250, 1750] == pd.read_sql_table("report", engine, schema="lab")["total"].tolist()
        table = sqlalchemy.Table("machines", sqlalchemy.MetaData(), autoload_with=engine, schema="lab")
        assert [7] == pd.read_sql(sqlalchemy.select(table).where(table.c.site == "ulm"), engine)["rated"].tolist()
        table.drop(engine)
        assert not sqlalchemy.inspect(engine).has_table("machines", "lab")
    finally:
        engine.dispose()


@pytest.mark.long
def test_jdbc_with_its_metadata(pg_port, machines):
    talk([*java("postgresql", "42.7.15", "Postgres", group="org.postgresql").install(), str(pg_port)])


@pytest.mark.long
def test_gos_drivers_with_grafanas_statements(pg_port):
    talk([*go("go_postgres").install(), str(pg_port)])

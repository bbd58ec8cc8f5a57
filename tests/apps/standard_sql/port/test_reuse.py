"""A new connection takes the DuckDB that its user has left, and nothing else of the earlier session."""

from contextlib import closing, contextmanager

import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine, Limits
from iotdb_cluster.apps.standard_sql.engine.parsing import parse
from iotdb_cluster.apps.standard_sql.engine.workspaces import Workspaces
from tests.apps.standard_sql.port.rig import sql_port
from tests.nodes.rig import wait_for

ANNA = {"user": "anna", "password": "a secret", "dbname": "lab"}
HOUR = "SELECT extract(hour FROM to_timestamp(0))::int, count(*) FROM all_devices"


@pytest.fixture
def port(node, root):
    with sql_port(node) as started:
        yield started


@contextmanager
def visit(port, **login):
    with port.connect(**login) as connection:
        yield connection
    wait_for(lambda: not port.server._streams, "the connection has ended")


def idle_users(port):
    return [user for user, _ in port.server._workspaces._idle]


def test_only_the_same_user_takes_an_idle_engine_and_has_default_settings(port):
    with visit(port, dbname="lab") as first:
        first.execute("SET TIME ZONE 'Asia/Tokyo'")
        assert (9, 1) == first.execute(HOUR).fetchone()
        first.execute("SET search_path = works")
        first.execute("DECLARE open CURSOR WITH HOLD FOR SELECT * FROM generate_series(1, 1000000)")
        first.execute("FETCH 1 FROM open")
    with visit(port, **ANNA):
        assert ["root"] == idle_users(port)
    with visit(port, dbname="lab") as second:
        assert ["anna"] == idle_users(port)
        assert (0, 1) == second.execute(HOUR).fetchone()
        with pytest.raises(psycopg.errors.InvalidCursorName):
            second.execute("FETCH 1 FROM open")


def test_a_revoke_between_two_connections_counts(port, root):
    root.execute("GRANT READ ON root.works.** TO USER anna")
    with visit(port, **ANNA) as first:
        assert first.execute("SELECT max(strokes) FROM works.press").fetchone()[0]
    root.execute("REVOKE READ ON root.works.** FROM USER anna")
    with visit(port, **ANNA) as second, pytest.raises(psycopg.errors.UndefinedTable):
        second.execute("SELECT max(strokes) FROM works.press")


def test_a_timeout_ends_with_its_connection(port):
    with visit(port) as first:
        first.execute("SET statement_timeout = 1")
        with pytest.raises(psycopg.errors.QueryCanceled):
            first.execute("SELECT pg_sleep(5)")
    with visit(port) as second:
        assert 1 == len(second.execute("SELECT pg_sleep(0.1)").fetchall())


def test_an_engine_that_could_signal_other_connections_is_not_kept(port):
    with visit(port) as first:
        first.execute("SELECT pg_cancel_backend(0)")
    assert [] == idle_users(port)


@pytest.mark.parametrize(
    "use",
    [
        lambda engine: engine.memory.try_limit(500),
        lambda engine: engine.execute(parse("SELECT * FROM generate_series(1, 1000000)")),
        lambda engine: engine._duck._connection.close(),
    ],
    ids=["borrowed memory", "an open result", "a failed DuckDB"],
)
def test_an_engine_is_not_kept_with(use):
    with closing(Workspaces(Limits(shares_memory=True))) as workspaces:
        with closing(Engine(None, workspaces=workspaces)) as engine:
            _held = use(engine)
        assert [] == workspaces._idle


def test_the_engine_that_has_waited_longest_is_closed(tmp_path):
    with closing(Workspaces(Limits(spill_directory=tmp_path), idle_max_count=1)) as workspaces:
        for user in ("anna", "bert"):
            Engine(None, user=user, workspaces=workspaces).close()
        assert ["bert"] == [user for user, _ in workspaces._idle]
        assert 1 == len(list(tmp_path.iterdir()))
    assert [] == list(tmp_path.iterdir())

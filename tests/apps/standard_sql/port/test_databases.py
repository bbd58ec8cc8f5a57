"""Which database a table without a schema belongs to, and how often its devices are listed."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from tests.apps.standard_sql.port.rig import PRESS_ROWS, TIMEOUT_S, sql_port

COUNT = "SELECT count(*) FROM all_devices"


def test_a_table_of_several_databases_is_refused_until_the_user_chooses(port):
    with port.connect(dbname="root") as connection:
        assert (PRESS_ROWS,) == connection.execute("SELECT count(*) FROM press").fetchone()
        with pytest.raises(psycopg.errors.AmbiguousAlias, match="lab.all_devices.* works.all_devices"):
            connection.execute(COUNT)
        connection.execute("SET search_path = lab, works")
        assert (1,) == connection.execute(COUNT).fetchone()
        connection.execute("RESET search_path")
        with pytest.raises(psycopg.errors.AmbiguousAlias):
            connection.execute(COUNT)


def test_the_connections_of_a_user_share_a_listing(node, root, monkeypatch):
    listed, devices = [], NodeReader.devices
    monkeypatch.setattr(NodeReader, "devices", lambda self, path: listed.append(path) or devices(self, path))
    with sql_port(node) as port:
        for login in ({}, {}, {"user": "anna", "password": "a secret"}):
            with port.connect(dbname="lab", **login) as connection:
                assert (1,) == connection.execute(COUNT).fetchone()
    assert ["root.lab"] * 2 == listed


def noted_calls(monkeypatch, name):
    """The databases for which a method of the reader is called from now on."""
    paths = []
    method = getattr(NodeReader, name)
    monkeypatch.setattr(NodeReader, name, lambda self, path: paths.append(path) or method(self, path))
    return paths


def test_only_the_database_that_has_changed_is_listed_again(root, connection, monkeypatch):
    both = "SELECT count(*) FROM works.press, lab.all_devices"
    connection.execute(both)
    listed = noted_calls(monkeypatch, "devices")
    for change in ("CREATE TIMESERIES {} INT32", "ALTER TIMESERIES {} SET DATA TYPE INT64", "DELETE TIMESERIES {}"):
        root.execute(change.format("root.lab.Probe.salt"))
        connection.execute(both)
    assert ["root.lab"] * 3 == listed


@pytest.mark.parametrize("sql", ["SELECT avg(strokes) FROM press", "SELECT * FROM press WHERE strokes < 0"])
def test_the_last_page_of_a_scan_proves_that_it_is_complete(connection, monkeypatch, sql):
    connection.execute("SELECT count(*) FROM press")
    asked = noted_calls(monkeypatch, "schema_version")
    for _ in range(3):
        connection.execute(sql.replace("press", "press AS first_of_its_form"))
    assert ["root.works"] == asked


def test_a_statement_waits_for_the_listing_of_another_one_and_can_be_canceled_meanwhile(node, root, monkeypatch):
    has_begun, may_end = Event(), Event()
    devices = NodeReader.devices

    def list_slowly(*arguments):
        has_begun.set()
        assert may_end.wait(TIMEOUT_S)
        return devices(*arguments)

    monkeypatch.setattr(NodeReader, "devices", list_slowly)
    listed = noted_calls(monkeypatch, "devices")

    def count(options=""):
        with port.connect(dbname="lab", options=options) as connection:
            return connection.execute(COUNT).fetchone()

    with sql_port(node, pg_query_max_count=8) as port, ThreadPoolExecutor() as threads:
        counts = [threads.submit(count) for _ in range(2)]
        assert has_begun.wait(TIMEOUT_S)
        with pytest.raises(psycopg.errors.QueryCanceled):
            count("-c statement_timeout=200")
        may_end.set()
        assert [(1,), (1,)] == [future.result() for future in counts]
    assert ["root.lab"] == listed

"""Which database a table without a schema belongs to, and how often its devices are listed."""

import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from tests.apps.standard_sql.port.rig import PRESS_ROWS, sql_port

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

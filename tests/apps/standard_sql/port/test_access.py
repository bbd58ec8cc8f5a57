"""Who may log in, and how."""

import psycopg
import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.session import Session
from iotdb_cluster.types.processes.gateway_proof import forwarded_for
from tests.apps.gateway.rig import gateway
from tests.apps.standard_sql.port.rig import Wire, sql_port
from tests.certificates import as_settings, issued
from tests.nodes.rig import one_node

ANNA = {"user": "anna", "password": "a secret", "dbname": "lab"}


def test_the_node_sees_the_address_of_a_client_with_a_wrong_password(port):
    with capture_logs() as logs, Wire(port.number, source="127.0.0.2") as wire:
        claimed = forwarded_for("127.0.0.3", "not the key")
        assert ["R", "28P01"] == wire.log_in("wrong", user="anna", **claimed)
    assert ["127.0.0.2"] == [line["address"] for line in logs if line["event"] == "login_failed"]


def test_an_unknown_database_is_refused_with_the_names_of_the_others(port):
    with pytest.raises(psycopg.OperationalError, match='"work" does not exist: connect to lab, works, or root for all'):
        port.connect(dbname="work")


def test_a_user_finds_only_granted_tables_in_the_catalog(port):
    with port.connect(**ANNA) as connection:
        assert [("lab",)] == connection.execute(
            "SELECT DISTINCT table_schema FROM information_schema.columns"
        ).fetchall()
        with pytest.raises(psycopg.errors.UndefinedTable):
            connection.execute("SELECT * FROM works.press")


def test_without_landlock_only_the_main_account_may_log_in(node, root):
    with sql_port(node, pg_allow_unconfined=False) as port:
        port.connect().close()
        with pytest.raises(psycopg.OperationalError, match="only root may use this port.*pg_allow_unconfined"):
            port.connect(**ANNA)


@pytest.mark.slow
def test_the_port_follows_client_tls(tmp_path):
    settings = as_settings(issued(tmp_path, "node", "127.0.0.1")) | {"peer_tls": "off"}
    files = dict(zip(("sslrootcert", "sslcert", "sslkey"), issued(tmp_path, "anna").values(), strict=True))
    with one_node(tmp_path, tls_client_certificates=True, **settings) as node, sql_port(node) as port:
        with Session([node.client_address]) as session:
            session.set_storage_group("root.works")
        with port.connect(sslmode="verify-full", **files) as connection:
            assert (100_000,) == connection.execute("SELECT * FROM generate_series(1, 100000)").fetchall()[-1]
        with pytest.raises(psycopg.OperationalError, match="this port requires TLS"):
            port.connect(sslmode="disable")
        with pytest.raises(psycopg.OperationalError, match="certificate required|closed the connection"):
            port.connect(sslmode="verify-full", sslrootcert=files["sslrootcert"])
        with gateway([node.client_address], pg_address=("127.0.0.1", port.number)) as http:
            assert [[1]] == http.post("/api/standard_sql", {"sql": "SELECT 1"}).json["columns"]
        with Session([node.client_address], dialect="standard") as session:
            assert [(1,)] == list(session.query("SELECT 1"))

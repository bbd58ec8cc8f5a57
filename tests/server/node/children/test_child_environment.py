"""The gateway and the SQL process get from the node's environment what they need, and no secret."""

import json
import queue
import socket
import sys

import pytest

from iotdb_cluster.server.node.children.gateway import GatewaySupervisor
from iotdb_cluster.server.node.children.sql_link import SqlProcessLink
from iotdb_cluster.server.node.children.sql_port import SqlPortSupervisor
from iotdb_cluster.settings import Settings
from tests.environments import NEEDED, SECRET, SECRETS, lacking, names_with_secret

CERTIFICATES = {"IOTDB_CA_FILE": "ca.pem", "IOTDB_CERT_FILE": "client.pem", "IOTDB_KEY_FILE": "client.key"}
PRINT_ENVIRONMENT = [sys.executable, "-c", "import json, os; print(json.dumps(dict(os.environ)))"]


@pytest.fixture
def settings(tmp_path, monkeypatch):
    for name, value in (NEEDED | SECRETS | CERTIFICATES).items():
        monkeypatch.setenv(name, value)
    return Settings(data_dir=str(tmp_path), cluster_secret=SECRET, password=SECRET)


def environment_of(supervisor, monkeypatch):
    """Let the supervisor start one process, which only prints its environment."""
    launches, lines = [supervisor._next_launch()._replace(command=PRINT_ENVIRONMENT)], queue.Queue()
    monkeypatch.setattr(supervisor, "_next_launch", lambda: launches.pop() if launches else None)
    monkeypatch.setattr(supervisor, "_on_serving", lines.put)
    supervisor.start("the key of this run")
    try:
        return json.loads(lines.get(timeout=60))
    finally:
        supervisor.stop(60)


def test_the_gateway_also_gets_the_certificates_for_its_calls_to_nodes(settings, monkeypatch):
    found = environment_of(GatewaySupervisor(settings, print), monkeypatch)
    assert [] == lacking(found, NEEDED | CERTIFICATES)
    assert [] == names_with_secret(found)


def test_the_sql_process_gets_its_settings_and_no_secret(settings, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()):
        found = environment_of(SqlPortSupervisor(settings, listener, SqlProcessLink()), monkeypatch)
    assert [] == lacking(found, NEEDED)
    assert [] == names_with_secret(found)
    assert {"IOTDB_GATEWAY_KEY", "IOTDB_STANDARD_SQL_SETTINGS"} == {name for name in found if "IOTDB" in name}

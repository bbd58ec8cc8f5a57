"""Clients of the PostgreSQL port are told why its process does not start."""

import socket
import sys
from contextlib import contextmanager

import psycopg
import pytest

from iotdb_cluster.server.node.certificates import node_certificates
from iotdb_cluster.server.node.children import sql_port
from iotdb_cluster.server.node.children.sql_link import SqlProcessLink
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import Tls
from tests.certificates import as_settings, issued


@contextmanager
def supervised(settings, tls=None):
    listener = socket.create_server(("127.0.0.1", 0))
    supervisor = sql_port.SqlPortSupervisor(settings, listener, SqlProcessLink(), tls)
    supervisor.start("the key of this run")
    try:
        yield supervisor, listener.getsockname()[1]
    finally:
        supervisor.stop(60)


@pytest.mark.parametrize("sslmode", ["disable", "prefer", "require"])
def test_an_unfit_processor_is_reported_before_the_first_client_and_to_each(tmp_path, monkeypatch, sslmode):
    monkeypatch.setattr(sql_port, "_is_processor_unfit", lambda: True)
    settings = Settings(data_dir=str(tmp_path), **as_settings(issued(tmp_path, "node", "127.0.0.1")))
    tls = Tls.in_mode("require" if sslmode == "require" else "off", node_certificates(settings))
    with supervised(settings, tls) as (supervisor, port):
        assert -4 == supervisor.failure.exit_status
        with pytest.raises(psycopg.OperationalError, match="needs AVX2"):
            psycopg.connect(host="127.0.0.1", port=port, user="root", sslmode=sslmode)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "reason"),
    [("raise SystemExit(3)", "status 3. See log/standard_sql.log"), ("import os; os.kill(os.getpid(), 9)", "memory")],
)
def test_a_failed_start_is_explained_also_after_a_silent_client(tmp_path, monkeypatch, program, reason):
    monkeypatch.setattr(sql_port, "_is_processor_unfit", lambda: False)
    monkeypatch.setattr(sql_port, "command_for", lambda *_: [sys.executable, "-S", "-c", program])
    with (
        supervised(Settings(data_dir=str(tmp_path))) as (_, port),
        socket.create_connection(("127.0.0.1", port)),
        pytest.raises(psycopg.OperationalError, match=reason),
    ):
        psycopg.connect(host="127.0.0.1", port=port, user="root")

"""The process behind the PostgreSQL port: when it runs, what its end does, and how the kernel confines it."""

import json
import os
import select
import socket
import subprocess
import sys
import time
from dataclasses import fields
from pathlib import Path
from types import SimpleNamespace

import psutil
import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.confinement import NETWORK_VERSION, landlock_version
from iotdb_cluster.cli.local.cluster import LOOPBACK, LocalCluster
from iotdb_cluster.client.session import Session
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.processes.sql_process import SETTINGS_VARIABLE
from tests.apps.gateway.rig import Http
from tests.apps.standard_sql.port.rig import ENDLESS, Wire
from tests.nodes.rig import one_node
from tests.ports import unused_ports
from tests.process.conftest import is_alive, wait_for

pytestmark = pytest.mark.process


def connect(node, **options):
    return psycopg.connect(host=LOOPBACK, port=node.pg_port, user="root", password="root", autocommit=True, **options)


def sql_processes(node):
    return [each for each in psutil.Process(node.pid).children() if "iotdb_cluster.apps.standard_sql" in each.cmdline()]


@pytest.mark.long
def test_the_first_connection_starts_the_process_and_its_crash_harms_nothing(tmp_path):
    cluster = LocalCluster.open(tmp_path, node_count=1, with_gateways=True)
    (node,) = cluster.nodes
    try:
        cluster.start_on_free_ports()
        assert [] == sql_processes(node)
        with Session([(LOOPBACK, node.client_port)]) as session:
            session.insert_row("root.works.press", 1, ["force"], [1.5])
            with connect(node) as connection:
                assert [(1.5,)] == connection.execute("SELECT force FROM press").fetchall()
                (first,) = sql_processes(node)
                if landlock_version():
                    # Landlock needs this flag, and like Landlock it only passes to threads that start later.
                    states = [path.read_text() for path in Path(f"/proc/{first.pid}/task").glob("*/status")]
                    assert {True} == {"NoNewPrivs:\t1" in state for state in states}
                first.kill()
                with pytest.raises(psycopg.OperationalError):
                    connection.execute("SELECT 1")
            session.insert_row("root.works.press", 2, ["force"], [2.5])
        found = Http(node.console).post("/api/standard_sql", {"sql": "SELECT sum(force) FROM press"}).json
        assert [[4.0]] == found["columns"]

        (second,) = sql_processes(node)
        for process in set(psutil.Process(node.pid).children()) - {second} | {psutil.Process(node.pid)}:
            assert "duckdb" not in Path(f"/proc/{process.pid}/maps").read_text()
        cluster.kill(node)
        wait_for(lambda: not is_alive(second.pid), "the process ends with its node")
    finally:
        cluster.stop()


@pytest.mark.long
def test_another_node_lists_and_kills_a_query_also_after_a_crash_of_the_process(tmp_path):
    cluster = LocalCluster.open(tmp_path, node_count=2, with_gateways=True)
    first, second = cluster.nodes

    def endless_ids(session):
        return [row[1] for row in session.query("SHOW QUERIES") if row[4:] == (ENDLESS, "root", LOOPBACK)]

    try:
        cluster.start_on_free_ports()
        with Session([(LOOPBACK, second.client_port)], dialect="current") as session:
            assert ([], []) == (endless_ids(session), sql_processes(first))
            connect(first).close()
            (crashed,) = sql_processes(first)
            crashed.kill()
            wait_for(lambda: not is_alive(crashed.pid), "the process has ended")
            with Wire(first.pg_port) as wire, connect(first) as other:
                wire.log_in(database="root")
                wire.send(b"Q", ENDLESS.encode() + b"\0")
                wait_for(lambda: endless_ids(session), "the query is listed")
                session.execute(f"KILL QUERY '{endless_ids(session)[0]}'")
                assert ["57014", "Z"] == wire.responses()[-2:]
                other.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()")
                assert ["57P01"] == wire.responses()
    finally:
        cluster.stop()


@pytest.mark.long
def test_an_idle_process_exits_and_the_next_connection_starts_another(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(
        "import sys\n"
        "if 'iotdb_cluster.apps.standard_sql' in sys.orig_argv:\n"
        "    from iotdb_cluster.apps.standard_sql.protocol import server\n"
        "    server.IDLE_S = 1.0\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    cluster = LocalCluster.open(tmp_path / "cluster", node_count=1, with_gateways=True)
    (node,) = cluster.nodes
    try:
        cluster.start_on_free_ports()
        for _ in range(2):
            with connect(node) as connection:
                # An open connection keeps the process, however long it is idle.
                time.sleep(2.5)
                assert (1,) == connection.execute("SELECT 1").fetchone()
                assert 1 == len(sql_processes(node))
            wait_for(lambda: not psutil.Process(node.pid).children()[1:], "only the gateway is left")
    finally:
        cluster.stop()
    logs = "".join(file.read_text() for file in (tmp_path / "cluster").rglob("*.log") if "raft" not in file.parts)
    assert ("standard_sql_idle" in logs, "standard_sql_ended" in logs) == (True, False)


@pytest.mark.long
def test_a_node_does_without_a_port_that_another_program_has(tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.cli.local.cluster.FIRST_HTTP_PORT", next(unused_ports()))
    cluster = LocalCluster.open(tmp_path, node_count=1, with_gateways=True)
    (node,) = cluster.nodes
    try:
        with socket.create_server((LOOPBACK, node.pg_port)):
            cluster.start()
            cluster.wait_until_ready()
            assert 0 == node.described()["pg_port"]
            # The gateway sends no password to the other program.
            assert 501 == Http(node.console).post("/api/standard_sql", {"sql": "SELECT 1"}).status
    finally:
        cluster.stop()


@pytest.mark.long
def test_tls_spilling_and_the_memory_limit_in_the_confined_process(tmp_path):
    settings = {"pg_memory_limit_mb": 400, "query_memory_limit_mb": 64}
    cluster = LocalCluster.open(tmp_path, node_count=1, with_gateways=True, with_tls=True, settings=settings)
    (node,) = cluster.nodes
    tls = {"sslmode": "verify-full", "sslrootcert": str(tmp_path / "tls" / "ca.pem")}
    try:
        cluster.start_on_free_ports()
        with connect(node, **tls) as connection:
            connection.execute("SET TIME ZONE 'Asia/Tokyo'")
            sql = "SELECT count(*) FROM (SELECT DISTINCT n, n * 2 FROM generate_series(1, 4000000) AS n) AS pairs"
            assert (4_000_000,) == connection.execute(sql).fetchone()
            with pytest.raises(psycopg.errors.OutOfMemory, match="words, numbers and signs"):
                connection.execute(f"SELECT 1 IN ({','.join(['2'] * 50_000)})")
            with connect(node, **tls) as idle:
                with pytest.raises(psycopg.errors.OutOfMemory, match=r"restarts.*pg_memory_limit_mb \(400\)"):
                    connection.execute("SELECT length(repeat('x', 1000000000 + n)) FROM generate_series(1, 2) AS n")
                assert select.select([idle], [], [], 10)[0]
                with pytest.raises(psycopg.OperationalError, match="restarts"):
                    idle.execute("SELECT 1")
        with connect(node, **tls) as connection:
            assert (1,) == connection.execute("SELECT 1").fetchone()
        assert node.is_running
    finally:
        cluster.stop()


@pytest.mark.long
def test_queries_that_ignore_their_stop_do_not_block_the_port(tmp_path):
    stuck = "SELECT jaro_similarity(repeat('a', 3000000), repeat('b', 3000000))"
    cluster = LocalCluster.open(tmp_path, node_count=1, with_gateways=True, settings={"pg_query_max_count": 1})
    (node,) = cluster.nodes

    def start_and_leave():
        with Wire(node.pg_port) as wire:
            wire.log_in(database="root")
            (process,) = sql_processes(node)
            before_s = process.cpu_times().user
            wire.send(b"Q", stuck.encode() + b"\0")
            wait_for(lambda: process.cpu_times().user > before_s + 0.5, "the query runs")
        return process

    try:
        cluster.start_on_free_ports()
        process = start_and_leave()
        with connect(node) as connection:
            assert (1,) == connection.execute("SELECT 1").fetchone()
        assert process == start_and_leave()
        wait_for(lambda: not is_alive(process.pid), "the process gives up")
        with connect(node) as connection:
            assert (1,) == connection.execute("SELECT 1").fetchone()
    finally:
        cluster.stop()


OWN_PROC = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]
"""The process gets a `/proc` of its own. A remount drops the unused entries of only that one."""


@pytest.mark.may_skip
def test_the_port_survives_when_the_kernel_drops_its_entries_of_proc(tmp_path):
    if not landlock_version() or subprocess.run([*OWN_PROC, "true"], check=False).returncode:
        pytest.skip("needs Landlock and user namespaces")
    # The shell drops the entries when the test sends it a line.
    script = 'tail -f /dev/null | "$@" & read line; mount -o remount /proc && echo dropped; wait'
    node_end, link = socket.socketpair()
    with one_node(tmp_path) as node, socket.create_server((LOOPBACK, 0)) as listener, node_end, link:
        public = {item.name: getattr(node.settings, item.name) for item in fields(Settings) if item.repr}
        port = SimpleNamespace(pg_port=listener.getsockname()[1])
        command = [sys.executable, "-m", "iotdb_cluster.apps.standard_sql", str(listener.fileno()), str(link.fileno())]
        with subprocess.Popen(
            [*OWN_PROC, "bash", "-c", script, "bash", *command],
            env={**os.environ, SETTINGS_VARIABLE: json.dumps(public)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            pass_fds=[listener.fileno(), link.fileno()],
        ) as process:
            try:
                assert process.stdout.readline().startswith(b"files")
                os.write(process.stdin.fileno(), b"\n")
                assert b"dropped\n" == process.stdout.readline()
                with connect(port) as connection:
                    # A watchdog that cannot read its file ends the process within this time.
                    connection.execute("SET statement_timeout = 1500")
                    with pytest.raises(psycopg.errors.QueryCanceled):
                        connection.execute("SELECT pg_sleep(1000)")
            finally:
                process.kill()


ATTEMPTS = """
import json, os, socket, sys
from pathlib import Path
from iotdb_cluster.apps.standard_sql.confinement import Rights, confine, library_paths

directory, node_port, other_port, udp_port, version = Path(sys.argv[1]), *map(int, sys.argv[2:])
confine(Rights(library_paths(), (directory / "spill",), node_port), version)

import duckdb

engine = duckdb.connect(config={"autoinstall_known_extensions": False})
attempts = {
    "read": lambda: engine.execute(f"SELECT content FROM read_text('{directory}/secret.txt')").fetchall(),
    "write": lambda: engine.execute(f"COPY (SELECT 1) TO '{directory}/new.csv'"),
    "attach": lambda: engine.execute(f"ATTACH '{directory}/new.duckdb'"),
    "delete": (directory / "secret.txt").unlink,
    "truncate": lambda: os.truncate(directory / "kept.txt", 0),
    "spill": lambda: engine.execute(f"COPY (SELECT 1) TO '{directory}/spill/new.csv'"),
    "node": lambda: socket.create_connection(("127.0.0.1", node_port)).close(),
    "other server": lambda: socket.create_connection(("127.0.0.1", other_port)).close(),
    "unix socket": lambda: socket.socket(socket.AF_UNIX).connect("other.socket"),
    "udp": lambda: socket.socket(type=socket.SOCK_DGRAM).sendto(b"", ("127.0.0.1", udp_port)),
}
succeeded = []
for name, attempt in attempts.items():
    try:
        attempt()
        succeeded.append(name)
    except (PermissionError, duckdb.IOException):
        pass
print(json.dumps(succeeded))
"""
"""Runs a DuckDB without the first two walls."""


@pytest.mark.may_skip
@pytest.mark.parametrize(
    ("version", "succeeded"),
    [
        (0, ["read", "write", "attach", "delete", "truncate", "spill", "node", "other server", "unix socket", "udp"]),
        (1, ["truncate", "spill", "node", "other server", "unix socket", "udp"]),
        (3, ["spill", "node", "other server", "unix socket", "udp"]),
        (NETWORK_VERSION, ["spill", "node", "unix socket", "udp"]),
        (9, ["spill", "node", "udp"]),
        (max(10, landlock_version()), ["spill", "node"]),
    ],
)
def test_landlock_alone_keeps_an_unlocked_engine_from_files_and_servers(tmp_path, monkeypatch, version, succeeded):
    if landlock_version() < version:
        pytest.skip(f"the kernel has no Landlock of version {version}")
    (tmp_path / "spill").mkdir()
    (tmp_path / "secret.txt").write_text("secret")
    (tmp_path / "kept.txt").write_text("kept")
    monkeypatch.chdir(tmp_path)  # The path of a Unix socket must be short.
    with (
        socket.create_server((LOOPBACK, 0)) as node,
        socket.create_server((LOOPBACK, 0)) as other,
        socket.create_server("other.socket", family=socket.AF_UNIX),
        socket.socket(type=socket.SOCK_DGRAM) as udp,
    ):
        udp.bind((LOOPBACK, 0))
        arguments = [tmp_path, *(each.getsockname()[1] for each in (node, other, udp)), version]
        # The working directory is on Python's path, and must not become readable by that.
        output = subprocess.check_output([sys.executable, "-c", ATTEMPTS, *map(str, arguments)], cwd=tmp_path)
    assert succeeded == json.loads(output)

"""The gateway beside a node: started with it, started again when it dies, and ended with it."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from http.client import HTTPConnection
from pathlib import Path

import psutil
import pytest

from iotdb_cluster.cli.local.cluster import LOOPBACK, LocalCluster
from iotdb_cluster.cli.local.single_node import DIRECTORY, conf_to_start
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StartRefused
from tests.apps.gateway.rig import Http, gateway
from tests.ports import unused_ports
from tests.process.clusters import report_of
from tests.process.conftest import COMMAND, home_with_free_ports, wait_for

pytestmark = pytest.mark.process


def get(port: int, path: str) -> int:
    """The status of the answer; 0 if nobody listens."""
    connection = HTTPConnection(LOOPBACK, port, timeout=10)
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    except OSError:
        return 0
    finally:
        connection.close()


@pytest.fixture
def at_home(tmp_path: Path) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """`iotdb-cluster start` without a configuration, with free ports; its process, and the gateway's port."""
    http = home_with_free_ports(tmp_path)["http_port"]
    process = subprocess.Popen(
        [*COMMAND, "start"], cwd=tmp_path, env=os.environ | {"HOME": str(tmp_path)}, stdout=subprocess.PIPE, text=True
    )
    yield process, http
    if process.poll() is None:
        process.kill()
    process.communicate()


def test_start_without_a_configuration_prints_the_address_to_open(at_home: tuple[subprocess.Popen[str], int]) -> None:
    process, port = at_home
    assert process.stdout is not None
    assert "the data is in " in process.stdout.readline()
    assert f"open http://{LOOPBACK}:{port}" == process.stdout.readline().strip()
    assert process.stdout.readline().startswith(f"standard SQL: psql -h {LOOPBACK} -p ")
    assert 200 == get(port, "/")
    wait_for(lambda: get(port, "/readyz") == 200, "the node is ready")

    (gateway,) = psutil.Process(process.pid).children()
    gateway.kill()
    wait_for(lambda: get(port, "/livez") == 200, "a new gateway serves")

    (gateway,) = psutil.Process(process.pid).children()
    process.send_signal(signal.SIGTERM)
    assert 0 == process.wait(120)
    assert (0, False) == (get(port, "/"), gateway.is_running())


def test_a_node_logs_the_address_that_its_own_gateway_names(at_home, tmp_path: Path) -> None:
    _, port = at_home
    wait_for(lambda: get(port, "/readyz") == 200, "the node is ready")
    refused = Http(f"http://{LOOPBACK}:{port}").get("/api/tree", headers={}, u="anna", p="wrong", source="127.0.0.2")
    assert 401 == refused.status
    (log,) = tmp_path.rglob("node.log")
    failed = [line for line in map(json.loads, log.read_text().splitlines()) if line["event"] == "login_failed"]
    assert [("anna", "127.0.0.2")] == [(line["user"], line["address"]) for line in failed]


def test_a_gateway_ends_with_a_node_that_is_killed(at_home: tuple[subprocess.Popen[str], int]) -> None:
    process, port = at_home
    assert process.stdout is not None
    while "open" not in process.stdout.readline():
        pass
    process.kill()
    wait_for(lambda: get(port, "/") == 0, "the port is free for the next gateway")


def test_the_first_start_writes_a_configuration_and_later_ones_keep_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    conf = conf_to_start(single=False)
    assert tmp_path / DIRECTORY / "conf" == conf
    (conf / "iotdb-cluster.yaml").write_text("replica_num: 3\n")
    assert "replica_num: 3\n" == (conf_to_start(single=False) / "iotdb-cluster.yaml").read_text()
    Path("conf").mkdir()
    assert (Path("conf"), conf) == (conf_to_start(single=False), conf_to_start(single=True))


@pytest.mark.long
def test_local_clusters_have_a_gateway_for_each_node(tmp_path: Path, default_ports: None) -> None:
    process = subprocess.Popen(
        [*COMMAND, "local", "--nodes", "2", "--dir", str(tmp_path / "c")], stdout=subprocess.PIPE, text=True
    )
    try:
        assert process.stdout is not None
        ports = [node["http_port"] for node in json.loads(process.stdout.readline())["nodes"]]
        assert 2 == len(set(ports))
        assert [200, 200] == [get(port, "/livez") for port in ports]
    finally:
        process.terminate()
        process.communicate(timeout=120)


def test_a_local_cluster_does_not_take_another_program_for_its_gateway(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("iotdb_cluster.cli.local.cluster.FIRST_HTTP_PORT", next(unused_ports()))
    cluster = LocalCluster.open(tmp_path, node_count=1, with_gateways=True)
    (node,) = cluster.nodes
    try:
        cluster.start()
        cluster.wait_until_ready()
        cluster.stop()
        with socket.create_server((LOOPBACK, node.http_port)):
            cluster.start()
            with pytest.raises(StartRefused, match=f"cannot listen on {LOOPBACK}:{node.http_port}: .* in use"):
                cluster.wait_until_ready()
    finally:
        cluster.stop()


def test_a_gateway_that_waits_for_the_end_of_its_input_stops_cleanly_at_a_signal() -> None:
    ports = unused_ports()
    port = next(ports)
    options = ["--until-input-ends", f"--port={port}", f"--node={LOOPBACK}:{next(ports)}"]
    with subprocess.Popen(
        [sys.executable, "-m", "iotdb_cluster.apps.gateway", *options], stdin=subprocess.PIPE
    ) as process:
        wait_for(lambda: get(port, "/") == 200, "the gateway serves")
        process.terminate()
        assert 0 == process.wait(120)


class Collector:
    """Sends batches as Telegraf does: one that is answered 5xx comes again, and one that is answered 4xx is dropped."""

    LINES = 50

    def __init__(self, http: Http) -> None:
        self.batches = 0
        self.statuses: set[int] = set()
        self._http = http
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while not self._end.is_set():
            first = self.batches * self.LINES
            body = "\n".join(
                f"m,machine=a v={number},w={2 * number} {number}" for number in range(first, first + self.LINES)
            )
            status = self._http.post("/write", body, db="plant", precision="ms").status
            self.statuses.add(status)
            if status < 500:
                self.batches += 1

    def send(self, more: int) -> None:
        """Wait until so many more batches are through."""
        wanted = self.batches + more
        wait_for(lambda: self.batches >= wanted, f"{more} more batches")

    def stop(self) -> None:
        self._end.set()
        self._thread.join()


@pytest.mark.long
def test_a_collector_loses_nothing_while_the_leader_is_killed_and_comes_back(
    cluster_of: Callable[..., LocalCluster],
) -> None:
    cluster = cluster_of(3)
    nodes = [(node.ip, node.client_port) for node in cluster.nodes]
    with gateway(nodes) as http:
        collector = Collector(http)
        try:
            collector.send(5)
            report = report_of(cluster.nodes[0])
            header = report.storage_groups["root.plant"]
            leader = next(group.leader for group in report.groups if group.header == header)
            killed = next(node for node in cluster.nodes if node.identifier == leader)
            cluster.kill(killed)
            collector.send(5)
            cluster.start_node(killed)
            cluster.wait_until_ready()
            collector.send(5)
        finally:
            collector.stop()
    assert collector.statuses <= {204, 503}
    expected = [(number, number, 2 * number) for number in range(collector.batches * collector.LINES)]
    with Session(nodes) as session:
        assert expected == list(session.query("SELECT v, w FROM root.plant.m.a"))

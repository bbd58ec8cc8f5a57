"""Today's official clients connect, make schema, write and read in every way that they have, and survive a node."""

import itertools
import subprocess
import time

import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster
from tests.certificates import as_settings, issued
from tests.interop.current_clients import CLIENTS, CLIENTS_OF_ONE_NODE, go, java
from tests.nodes.rig import one_node

pytestmark = pytest.mark.process

TALK_S = 120
ROWS = 10
ASKS_WITHIN_S = 5
MOST_USED = ("Python 2.0.12", "JDBC 2.0.12")


def each_of(clients):
    """Installing all clients takes minutes, so the others are long tests."""
    return [pytest.param(name, marks=() if name in MOST_USED else pytest.mark.long) for name in clients]


@pytest.fixture
def cluster(tmp_path):
    """Three node processes without databases."""
    made = LocalCluster.open(tmp_path / "cluster", node_count=3)
    try:
        made.start()
        made.wait_until_ready()
        yield made
    finally:
        made.stop()


def addresses(cluster, client):
    """Where a client finds the cluster, in its own form."""
    if client.takes_many_nodes:
        return [f"{node.ip}:{node.rpc_port}" for node in cluster.nodes]
    return [cluster.nodes[0].ip, str(cluster.nodes[0].rpc_port)]


def talk(command):
    """Run a program to its end, which it says it has reached."""
    done = subprocess.run(command, capture_output=True, text=True, encoding="utf-8", timeout=TALK_S, check=False)
    assert "done" == done.stdout.strip()[-4:], done.stderr[-3_000:]


@pytest.mark.parametrize("name", each_of(CLIENTS))
def test_everything_that_a_client_can_do(cluster, name):
    node = cluster.nodes[0]
    address = [f"{node.ip}:{node.rpc_port}"] if name.startswith("Python") else [node.ip, str(node.rpc_port)]
    talk([*CLIENTS[name].install(), "all", *address])


@pytest.mark.parametrize("name", each_of(CLIENTS_OF_ONE_NODE))
def test_everything_that_a_client_of_one_node_can_do(cluster, name):
    client = CLIENTS_OF_ONE_NODE[name]
    talk([*client.install(), *addresses(cluster, client)])


@pytest.mark.long
@pytest.mark.parametrize("unit", ["us", "ns"])
def test_a_client_of_a_cluster_with_a_finer_unit_of_times(tmp_path, unit):
    with one_node(tmp_path, timestamp_precision=unit) as node:
        talk([*CLIENTS["Python 2.0.12"].install(), "moments", unit, "{}:{}".format(*node.client_address)])


@pytest.mark.parametrize("language", ["Python", pytest.param("Go", marks=pytest.mark.long)])
def test_tls_with_a_client_certificate(tmp_path, language):
    program = go("go_tls").install() if language == "Go" else [*CLIENTS["Python 2.0.12"].install(), "tls"]
    settings = as_settings(issued(tmp_path, "node", "127.0.0.1")) | {"peer_tls": "off"}
    with one_node(tmp_path, tls_client_certificates=True, **settings) as node:
        talk([*program, *map(str, node.client_address), *issued(tmp_path, "anna").values()])


@pytest.mark.long
def test_tls_from_java_with_a_trust_store(tmp_path):
    *start, class_path, program = java("iotdb-session", "2.0.12", "Tls").install()
    class_path += ":" + CLIENTS_OF_ONE_NODE["JDBC 2.0.12"].install()[-2]
    settings = as_settings(issued(tmp_path, "node", "127.0.0.1")) | {"peer_tls": "off"}
    store = [str(tmp_path / "trust.p12"), "changeit"]
    keytool = ["keytool", "-importcert", "-noprompt", "-file", settings["tls_ca"]]
    subprocess.run([*keytool, "-keystore", store[0], "-storepass", store[1]], check=True)
    with one_node(tmp_path, **settings) as node:
        talk([*start, class_path, program, *map(str, node.client_address), *store])


@pytest.mark.long
@pytest.mark.parametrize("name", each_of(CLIENTS))
def test_a_client_goes_on_when_its_node_dies(cluster, name):
    """Every write is acknowledged, and every row is there.

    Java's client is told one node, and asks it for the others in the background. So it writes for a while before.
    """
    client = CLIENTS[name]
    command = [*client.install(), "failover", *addresses(cluster, client)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        assert program.stdin is not None and program.stdout is not None

        def write(number):
            program.stdin.write("row\n")
            program.stdin.flush()
            assert f"{number}\n" == program.stdout.readline()

        try:
            numbers = itertools.count()
            write(next(numbers))
            lives_until = time.monotonic() + (0 if client.takes_many_nodes else ASKS_WITHIN_S)
            while time.monotonic() < lives_until:
                write(next(numbers))
            cluster.kill(cluster.nodes[0])
            for _ in range(ROWS):
                write(next(numbers))
            program.stdin.close()
            assert "done\n" == program.stdout.readline()
        finally:
            program.kill()

"""The programs of thrift/examples write, read and remove a node, on clusters with and without TLS."""

import re
from dataclasses import replace

import pytest

from iotdb_cluster.cli.local.stop_node import running_pid
from iotdb_cluster.tls import Certificates, Tls
from tests.interop.thrift_examples import CLIENT_PORT, META_PORT, PAGE, run_example, running_cluster, stop_nodes_in
from tests.ports import own_network
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, Reader
from tests.project.tagged_examples import tagged_examples
from tests.protocol.rpc.rig import serving

# The first test of a language builds its example.
pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

DEVICES = {"Python": "python", "Node": "node", "Go": "go", "Java": "java", "C++": "cpp"}
QUICKLY_BUILT = ("Python", "Node")
each_language = pytest.mark.parametrize(
    "language", [pytest.param(name, marks=() if name in QUICKLY_BUILT else pytest.mark.long) for name in DEVICES]
)

WRITTEN = {1_700_000_000_000: 21.5, 1_700_000_001_000: -3.25, 1_700_000_002_000: 0.125}
"""What each example writes."""

STORED = {time: time / 7 for time in range(-5, 10_500)} | {2**53 + 1: 1e300}
"""What is there before. It fills several pages of both services. A JavaScript number would round its last time."""


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("plain"), has_tls=False) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("tls"), has_tls=True) as cluster:
        yield cluster


@pytest.fixture(params=["plain", "tls"])
def cluster(request):
    return request.getfixturevalue(request.param)


def output_of(done):
    assert (0, "") == (done.returncode, done.stderr)
    return done.stdout


def complaint_of(done):
    assert (1, "") == (done.returncode, done.stdout)
    return done.stderr


def points_in(done):
    return [(int(time), float(value)) for time, value in map(str.split, output_of(done).splitlines())]


@each_language
def test_an_example_writes_reads_and_removes_the_fourth_node(cluster, language):
    def example(command, port, *more):
        return run_example(language, cluster.environment, command, cluster.host, port, *more)

    device, expected = f"root.example.{DEVICES[language]}", sorted((STORED | WRITTEN).items())
    with cluster.session() as session:
        session.insert_tablet(device, ["temperature"], ["DOUBLE"], list(STORED), [list(STORED.values())])

    with cluster.fourth_node() as fourth:
        assert expected == points_in(example("sql", CLIENT_PORT))
        assert expected == points_in(example("series", META_PORT))
        assert "no such node" in complaint_of(example("remove", META_PORT, fourth, META_PORT + 1))
        assert f"{fourth}:{META_PORT} is leaving\n" == output_of(example("remove", META_PORT, fourth, META_PORT))

    assert "too few nodes" in complaint_of(example("remove", META_PORT, cluster.host, META_PORT))
    assert expected == points_in(example("series", META_PORT))
    with cluster.session() as session:
        assert expected == [tuple(row) for row in session.query(f"SELECT temperature FROM {device}")]


@each_language
def test_an_example_says_what_it_lacks(tls, language):
    def complaint(*, without=(), **changed):
        environment = {name: value for name, value in tls.environment.items() if name not in without} | changed
        return complaint_of(run_example(language, environment, "remove", tls.host, META_PORT, tls.host, META_PORT))

    assert "docs/thrift.md" in complaint(without=["IOTDB_CLUSTER_SECRET"])
    assert "different values of cluster_secret" in complaint(IOTDB_CLUSTER_SECRET="a guess")
    assert "requires TLS" in complaint(without=["IOTDB_CA_FILE"])
    assert "IOTDB_KEY_FILE" in complaint(without=["IOTDB_KEY_FILE"])
    # The words depend on whether the node's alert or the end of the connection arrives first.
    assert complaint(without=["IOTDB_CERT_FILE", "IOTDB_KEY_FILE"]).strip()
    wrong_password = tls.environment | {"IOTDB_PASSWORD": "a guess"}
    assert "600" in complaint_of(run_example(language, wrong_password, "sql", tls.host, CLIENT_PORT))


@each_language
def test_an_example_refuses_a_node_whose_certificate_has_another_name(tls, language):
    """A node of the same cluster must not pass for another one."""
    files = tls.directory / tls.host / "conf" / "tls"
    certificates = Certificates(files / "ca.pem", files / "node.pem", files / "node.key")
    with serving(tls=Tls(certificates)) as impostor:
        complaint = complaint_of(run_example(language, tls.environment, "sql", *impostor.address))
    assert re.search("certificate|subject alternative names|authorize", complaint), complaint


@pytest.mark.long
def test_the_recipe_removes_a_node_from_go_with_tls(tmp_path):
    (rehearsal,), (credentials,), (go,) = (tagged_examples(PAGE, tag) for tag in ("rehearsal", "credentials", "go"))
    network = own_network()
    recipe = replace(go, code=credentials.code + go.code)
    paths = {"/etc/iotdb-cluster": "127.0.0.1/conf", "/usr/share/iotdb-cluster": str(PROJECT)}
    reader = Reader(tmp_path, paths | {"127.0.0.": network, "10.0.0.": network}, {})
    try:
        reader.run(rehearsal)
        assert running_pid(tmp_path / f"{network}4" / "data")
        reader.run(recipe)
        wait_for(lambda: not running_pid(tmp_path / f"{network}4" / "data"), "the removed node exits")
    finally:
        stop_nodes_in(tmp_path)

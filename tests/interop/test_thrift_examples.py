"""The programs of thrift/examples write and read through a crash, wait for a new node, and remove a node."""

import os
import re
import subprocess
import sys
from dataclasses import replace
from unittest.mock import patch

import pytest

from iotdb_cluster.cli.local.stop_node import running_pid
from iotdb_cluster.errors import NoLeader, OutcomeUnknown
from iotdb_cluster.server.services.v2020.client import ClientService
from iotdb_cluster.tls import Certificates, Tls
from tests.interop.thrift_examples import (
    CLIENT_PORT,
    META_PORT,
    NO_CACHE,
    PAGE,
    run_example,
    running_cluster,
    start_example,
    stop_nodes_in,
)
from tests.nodes.rig import one_node
from tests.ports import own_network
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, Reader
from tests.project.tagged_examples import tagged_examples
from tests.protocol.rpc.rig import serving

# The first test of a language builds its example.
pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

DEVICES = {"Python": "python", "Node": "node", "Go": "go", "Java": "java", "C++": "cpp"}
each_language = pytest.mark.parametrize(
    "language", [pytest.param(name, marks=() if name == "Python" else pytest.mark.long) for name in DEVICES]
)

NAMES = "running, strokes, energy, pressure, temperature, note"
ROUNDS = 80
WRITTEN = [
    row
    for now in range(1_700_000_000_000, 1_700_000_000_000 + 1000 * ROUNDS, 1000)
    for row in (
        (now, True, 7, 2**53 + 1, 1.5, 21.5, "21.5 °C"),
        (now + 1, False, -8, -1, -0.25, -3.125, ""),
        (now + 2, None, None, None, None, 22.0, None),
    )
]
"""What the command `sql` writes. Printed, it is more than a pipe of `PIPE_BYTES` holds."""
PIPE_BYTES = 4_096

STORED = [(time, time / 7, None if time % 3 else f"text {time}") for time in range(-5, 21_000)]
"""What is there before. It fills several pages, and has nulls at each position of a bitmap."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("examples")) as started:
        with started.session() as session:
            times, levels, _ = zip(*STORED, strict=True)
            session.insert_tablet("root.stored.tank", ["level"], ["DOUBLE"], times, [levels])
            times, _, remarks = zip(*(row for row in STORED if row[2]), strict=True)
            session.insert_tablet("root.stored.tank", ["remark"], ["TEXT"], times, [remarks])
        yield started


def output_of(done):
    assert (0, "") == (done.returncode, done.stderr)
    return done.stdout


def complaint_of(done):
    assert (1, "") == (done.returncode, done.stdout)
    return done.stderr


def rows_in(output, *types):
    """Parse the printed rows. Each language has its own way to write a number or a truth value."""
    return [
        tuple(None if cell == "null" else kind(cell) for kind, cell in zip(types, line.split("\t"), strict=True))
        for line in output.splitlines()
    ]


def truth(text):
    return {"true": True, "false": False}[text.lower()]


@each_language
def test_an_example_loses_nothing_through_a_crash_a_join_and_a_removal(cluster, language):
    def example(command, port, *more):
        return run_example(language, cluster.environment, command, ",".join(cluster.hosts), port, *more)

    first, second, _ = cluster.hosts
    arguments = ("sql", ",".join(cluster.hosts), CLIENT_PORT, ROUNDS)
    pipe = {"stdout": subprocess.PIPE, "bufsize": 0, "pipesize": PIPE_BYTES}
    with start_example(language, cluster.environment, *arguments, **pipe) as writer:
        begun = writer.stdout.readline()
        cluster.switch_off(first)
        assert None is writer.poll()
        output = (begun + writer.stdout.read()).decode()
    assert 0 == writer.returncode
    assert WRITTEN == rows_in(output, int, truth, int, int, float, float, str)
    status = output_of(example("status", META_PORT))
    assert (True, True) == (f"{first}:{META_PORT} DOWN" in status, f"node_silent: {first}:{META_PORT}" in status)
    cluster.switch_on(first)

    fourth, script = cluster.begin_to_add()
    with script:
        assert f"{fourth}:{META_PORT} has joined\n" == output_of(example("wait-for", META_PORT, fourth, META_PORT))
        assert "Joining" not in output_of(example("query", CLIENT_PORT, "SHOW CLUSTER"))
        said = script.communicate()[0]
    assert (0, None) == (script.returncode, re.search(r"\b(slots?|ring)\b", said)), said
    assert "% of its data has moved" in said

    assert "0 nodes at" in complaint_of(example("remove", META_PORT, second, META_PORT + 1))
    # The node that is removed is also the one that is asked.
    hosts = f"{second},{first}"
    removal = run_example(language, cluster.environment, "remove", hosts, META_PORT, second, META_PORT)
    cluster.switch_off(second)
    assert f"{second}:{META_PORT} is removed\n" == output_of(removal)
    cluster.hosts.remove(second)
    assert "too few nodes" in complaint_of(example("remove", META_PORT, first, META_PORT))

    # The cluster needs the removed machine so little that it can lose another one.
    cluster.switch_off(first)
    with cluster.session() as session:
        assert WRITTEN == [tuple(row) for row in session.query(f"SELECT {NAMES} FROM root.example.{DEVICES[language]}")]
    paged = output_of(example("query", CLIENT_PORT, "SELECT remark, remark, level FROM root.stored.tank"))
    assert [(time, text, text, level) for time, level, text in STORED] == rows_in(paged, int, str, str, float)
    counted = output_of(example("query", CLIENT_PORT, "SELECT count(level) FROM root.stored.tank"))
    assert f"{len(STORED)}\n" == counted
    cluster.switch_on(first)


def test_a_series_is_read_through_the_data_service(cluster):
    command = [sys.executable, "thrift/examples/read_series.py", cluster.hosts[0], str(META_PORT), "root.*.tank.level"]
    done = subprocess.run(
        command,
        cwd=PROJECT,
        env=os.environ | cluster.environment | NO_CACHE,
        capture_output=True,
        text=True,
        check=False,
    )
    assert [(time, level) for time, level, _ in STORED] == rows_in(output_of(done), int, float)


@each_language
def test_an_example_repeats_only_what_is_safe(tmp_path, language):
    """This node has neither TLS nor a secret."""
    failures = []

    def failing(handler):
        async def handle(*arguments):
            if failures:
                raise failures.pop()
            return await handler(*arguments)

        return handle

    def example(failure, command, *more):
        failures.append(failure)
        done = run_example(language, {}, command, *node.client_address, *more)
        assert [] == failures
        return done

    methods = {name: failing(getattr(ClientService, name)) for name in ("insert_batch", "execute_statement")}
    with patch.multiple(ClientService, **methods), one_node(tmp_path) as node:
        assert 3 == len(output_of(example(OutcomeUnknown("late"), "sql")).splitlines())
        assert "701: late" in complaint_of(example(OutcomeUnknown("late"), "execute", "CREATE DATABASE root.once"))
        assert "" == output_of(example(NoLeader("busy"), "execute", "CREATE DATABASE root.once"))
        assert "RUNNING" in output_of(run_example(language, {}, "status", *node.meta_address))


@each_language
def test_an_example_says_what_it_lacks(cluster, language):
    host = cluster.hosts[0]

    def complaint(*, without=(), **changed):
        environment = {name: value for name, value in cluster.environment.items() if name not in without} | changed
        return complaint_of(run_example(language, environment, "status", host, META_PORT))

    assert "docs/thrift.md" in complaint(without=["IOTDB_CLUSTER_SECRET"])
    assert "different values of cluster_secret" in complaint(IOTDB_CLUSTER_SECRET="a guess")
    assert "requires TLS" in complaint(without=["IOTDB_CA_FILE"])
    assert "IOTDB_KEY_FILE" in complaint(without=["IOTDB_KEY_FILE"])
    # The words depend on whether the node's alert or the end of the connection arrives first.
    assert complaint(without=["IOTDB_CERT_FILE", "IOTDB_KEY_FILE"]).strip()
    wrong_password = cluster.environment | {"IOTDB_PASSWORD": "a guess"}
    assert "600" in complaint_of(run_example(language, wrong_password, "sql", host, CLIENT_PORT))


@each_language
def test_an_example_refuses_a_node_whose_certificate_has_another_name(cluster, language):
    """A node of the same cluster must not pass for another one."""
    files = cluster.directory / cluster.hosts[0] / "conf" / "tls"
    certificates = Certificates(files / "ca.pem", files / "node.pem", files / "node.key")
    with serving(tls=Tls(certificates)) as impostor:
        complaint = complaint_of(run_example(language, cluster.environment, "sql", *impostor.address))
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

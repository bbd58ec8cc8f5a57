"""`iotdb-cluster local`: one line when ready, runs until told, remembers its directory."""

import json
import os
import signal
import socket
import subprocess
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from iotdb_cluster.cli.local import foreground
from iotdb_cluster.cli.local.cluster import LocalCluster, choose_ports
from iotdb_cluster.cli.local.running_clusters import running_nodes
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.children import gateway
from tests.process.conftest import COMMAND, is_alive, wait_for

pytestmark = pytest.mark.process

PORT_NAMES = ("meta_port", "data_port", "client_port", "rpc_port", "http_port", "pg_port")


@pytest.fixture
def local(tmp_path, default_ports):
    """Starts `iotdb-cluster local` in tmp_path and waits for its line."""
    started = []

    def start(*arguments):
        process = subprocess.Popen(
            [*COMMAND, "local", "--dir", str(tmp_path / "c"), *arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        started.append(process)
        nodes = json.loads(process.stdout.readline())["nodes"]
        running_nodes()  # so that this process knows their secret
        return process, nodes

    yield start
    for process in started:
        if process.poll() is None:
            process.terminate()
            process.communicate(timeout=120)


def ended(process):
    """What else it printed, and its exit status."""
    out, _ = process.communicate(timeout=120)
    return out, process.returncode


@pytest.mark.parametrize("stop_signal", [pytest.param(signal.SIGTERM, marks=pytest.mark.long), signal.SIGINT])
def test_it_prints_one_line_and_runs_until_told(local, stop_signal):
    process, nodes = local("--nodes", "3")
    assert 3 == len(nodes) == len({node["identifier"] for node in nodes})
    for node in nodes:
        assert {"ip", *PORT_NAMES, "pid", "identifier", "dir"} == set(node)
        report = ask_report((node["ip"], node["meta_port"]))
        assert (node["identifier"], node["pid"]) == (report.node.identifier, report.pid)
    process.send_signal(stop_signal)
    assert ("", 0) == ended(process)
    assert not any(is_alive(node["pid"]) for node in nodes)


@pytest.mark.long
def test_a_node_that_dies_stays_dead_and_the_others_go_on(local):
    process, nodes = local("--nodes", "3")
    os.kill(nodes[0]["pid"], signal.SIGKILL)
    wait_for(lambda: "has exited" in process.stderr.readline(), "the message on standard error")
    assert ask_report((nodes[0]["ip"], nodes[0]["meta_port"])) is None
    assert ask_report((nodes[1]["ip"], nodes[1]["meta_port"])) is not None
    assert process.poll() is None


def test_a_port_that_another_program_took_first_is_not_named(tmp_path):
    """Two clusters that start at the same time can choose the same port for current clients."""
    cluster = LocalCluster.open(tmp_path, node_count=1)
    try:
        with socket.create_server(("127.0.0.1", cluster.nodes[0].rpc_port)):
            cluster.start()
            cluster.wait_until_ready()
        assert 0 == cluster.nodes[0].described()["rpc_port"]
    finally:
        cluster.stop()


def test_a_cluster_becomes_ready_although_the_log_of_its_gateway_loses_lines(tmp_path):
    """A full disk does that."""
    cluster = LocalCluster.open(tmp_path, node_count=1, with_gateways=True)
    (node,) = cluster.nodes
    log = node.directory / gateway.LOG_FILE
    log.parent.mkdir(parents=True, exist_ok=True)
    log.symlink_to(os.devnull)
    try:
        cluster.start_on_free_ports()
        socket.create_connection((node.ip, node.http_port)).close()
        assert node.report().has_gateway
    finally:
        cluster.stop()


@pytest.fixture
def run_in_a_race(tmp_path, default_ports, monkeypatch, capsys):
    """Runs `local` until it is ready. Another program takes some ports of its first node just before that starts.

    Returns the nodes in the printed line, after it has checked that all their ports listen and none is a lost one.
    """
    handlers, start = {}, LocalCluster.start
    monkeypatch.setattr(
        foreground, "signal", SimpleNamespace(SIGINT=signal.SIGINT, SIGTERM=signal.SIGTERM, signal=handlers.__setitem__)
    )

    def run(lost_names, *, node_count=1, client_port=None):
        lost, nodes = [], []

        def start_too_late(cluster):
            if not lost:
                lost.extend(getattr(cluster.nodes[0], name) for name in lost_names)
                for port in lost:
                    other_program.enter_context(socket.create_server(("127.0.0.1", port)))
            start(cluster)

        def check_and_stop(_seconds):
            nodes.extend(json.loads(capsys.readouterr().out)["nodes"])
            for port in (node[name] for node in nodes for name in PORT_NAMES):
                assert port not in lost
                socket.create_connection(("127.0.0.1", port)).close()
            handlers[signal.SIGTERM](signal.SIGTERM, None)

        monkeypatch.setattr(LocalCluster, "start", start_too_late)
        monkeypatch.setattr(foreground, "time", SimpleNamespace(sleep=check_and_stop))
        with ExitStack() as other_program:
            foreground.run_local(node_count, tmp_path / "c", client_port)
        return nodes

    return run


@pytest.mark.long
def test_a_new_cluster_takes_other_ports_if_it_loses_some_and_keeps_them_from_then_on(run_in_a_race, capsys):
    first = run_in_a_race(["meta_port", "client_port"], node_count=2)
    again = run_in_a_race(["http_port"], node_count=2)
    for name in ("identifier", "meta_port", "data_port", "client_port"):
        assert [node[name] for node in first] == [node[name] for node in again]
    with pytest.raises(StartRefused, match=f"port {first[0]['data_port']} of node1: is in use.*another --dir"):
        run_in_a_race(["data_port"], node_count=2)
    assert "" == capsys.readouterr().out


def test_the_line_waits_for_other_ports_for_current_clients_and_standard_sql(run_in_a_race):
    assert 1 == len(run_in_a_race(["rpc_port", "pg_port"]))


def test_a_lost_port_that_the_user_chose_is_an_error(run_in_a_race, capsys):
    ((_, _, port),) = choose_ports(1, None)
    with pytest.raises(StartRefused, match=f"client port {port}: is in use"):
        run_in_a_race(["client_port"], client_port=port)
    assert "" == capsys.readouterr().out


def first_of_two_free_ports():
    """A port that is free just now, and the next one is, too."""
    while True:
        ((_, _, port),) = choose_ports(1, None)
        try:
            choose_ports(2, port)
        except StartRefused:
            continue
        return port


@pytest.mark.long
def test_the_same_directory_again_is_the_same_cluster(local, run_command, tmp_path):
    first = first_of_two_free_ports()
    process, before = local("--nodes", "2", "--client-port", str(first))
    assert [first, first + 1] == [node["client_port"] for node in before]
    process.terminate()
    ended(process)
    refused = run_command("local", "--dir", str(tmp_path / "c"), "--nodes", "3")
    assert (1, "") == (refused.returncode, refused.stdout)
    assert "holds a cluster of 2 nodes, not 3" in refused.stderr
    _, after = local("--nodes", "2")
    same = ("ip", "meta_port", "data_port", "client_port", "identifier", "dir")
    assert [[node[key] for key in same] for node in before] == [[node[key] for key in same] for node in after]


def test_one_node_alone_is_a_cluster(local):
    _, nodes = local("--nodes", "1")
    report = ask_report((nodes[0]["ip"], nodes[0]["meta_port"]))
    assert {nodes[0]["identifier"]: 10_000} == report.slots

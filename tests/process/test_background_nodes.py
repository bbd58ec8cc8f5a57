"""`sbin/start-node.sh -d` and what `iotdb-cluster status` says meanwhile: nodes that serve, wait, or end."""

import json
import re
from pathlib import Path

import pytest

from iotdb_cluster.cli.local.cluster import LOOPBACK, choose_ports
from iotdb_cluster.server.node.configuration.config import load
from tests.process.scripts import script

pytestmark = [pytest.mark.process, pytest.mark.long]


@pytest.fixture
def confs(tmp_path):
    """The configuration directories of two nodes that will bootstrap a cluster, with their meta ports; stopped at the
    end.
    """
    ports = choose_ports(2, None)
    seeds = ",".join(f"{LOOPBACK}:{meta}:{data}" for meta, data, _ in ports)
    made = []
    for number, (meta, data, client) in enumerate(ports):
        conf = tmp_path / f"node{number}" / "conf"
        conf.mkdir(parents=True)
        values = {
            "local_meta_port": meta,
            "local_data_port": data,
            "local_client_port": client,
            "replica_num": 2,
            "http_port": 0,
            "pg_port": 0,
        }
        # JSON is YAML.
        (conf / "iotdb-cluster.yaml").write_text(json.dumps(values | {"seed_nodes": seeds}))
        made.append((conf, meta, client))
    yield made
    for conf, _, _ in made:
        script("stop-node.sh", "-c", str(conf))


def test_the_first_of_two_nodes_says_for_whom_it_waits_and_the_second_serves(confs, run_command):
    (first, meta, client), (second, other_meta, _) = confs
    begun = script("start-node.sh", "-c", str(first), "-d")
    assert 0 == begun.returncode, begun.stderr
    assert f"it waits for {LOOPBACK}:{other_meta}" in begun.stdout
    shown = run_command("status", "--meta", f"{LOOPBACK}:{meta}").stdout
    assert f"waits for {LOOPBACK}:{other_meta}" in " ".join(shown.split())
    refused = run_command("sql", "--node", f"{LOOPBACK}:{client}", "-e", "SHOW TIMESERIES")
    assert 1 == refused.returncode
    assert f"this node has no cluster yet: it waits for {LOOPBACK}:{other_meta}" in refused.stderr
    begun = script("start-node.sh", "-c", str(second), "-d")
    assert (0, True) == (begun.returncode, "it serves" in begun.stdout), begun
    assert 0 == run_command("sql", "--node", f"{LOOPBACK}:{client}", "-e", "SHOW TIMESERIES").returncode
    # After a stop of all nodes the first one to start has no majority yet.
    for conf in (first, second):
        script("stop-node.sh", "-c", str(conf))
    begun = script("start-node.sh", "-c", str(first), "-d")
    assert (0, True) == (begun.returncode, "no majority of its cluster runs yet" in begun.stdout), begun
    assert "no quorum" in run_command("status", "--meta", f"{LOOPBACK}:{meta}").stdout
    begun = script("start-node.sh", "-c", str(second), "-d")
    assert (0, True) == (begun.returncode, "it serves" in begun.stdout), begun


@pytest.mark.parametrize("name", ["start-node.sh", "add-node.sh"])
def test_a_node_that_ends_at_once_is_quoted_and_its_status_is_that_of_the_script(confs, name):
    (conf, meta, _), _ = confs
    path = conf / "iotdb-cluster.yaml"
    values = json.loads(path.read_text())
    own = f"{LOOPBACK}:{meta}:{values['local_data_port']}"
    # A seed node has to be among the seeds; a node that joins needs another one than itself.
    seeds = values["seed_nodes"].replace(f"{own},", "") if name == "start-node.sh" else own
    path.write_text(json.dumps(values | {"seed_nodes": seeds}))
    done = script(name, "-c", str(conf), "-d")
    assert 2 == done.returncode
    said = "is not among seed_nodes" if name == "start-node.sh" else "seed_nodes names no other node"
    assert said in done.stderr.splitlines()[-1]
    assert "serves" not in done.stdout


@pytest.mark.parametrize("joins", [True, False])
def test_a_node_with_another_secret_says_so_at_once(confs, joins):
    (first, _, _), (second, _, _) = confs
    for number, conf in enumerate((first, second)):
        path = conf / "iotdb-cluster.yaml"
        values = json.loads(path.read_text()) | {"cluster_secret": f"secret of node {number}"}
        if joins:
            seeds = values["seed_nodes"].split(",")[0]
            values |= {"seed_nodes": seeds, "replica_num": 1}
        path.write_text(json.dumps(values))
    begun = script("start-node.sh", "-c", str(first), "-d")
    assert 0 == begun.returncode, begun.stderr
    done = script("add-node.sh" if joins else "start-node.sh", "-c", str(second), "-d")
    assert "the two sides have different values of cluster_secret" in (done.stderr if joins else done.stdout)
    assert (2 if joins else 0) == done.returncode


def test_a_port_in_use_is_the_message_of_the_start(confs):
    (first, _, _), (second, _, _) = confs
    script("start-node.sh", "-c", str(first), "-d")
    mine, theirs = (json.loads((conf / "iotdb-cluster.yaml").read_text()) for conf in (second, first))
    port = theirs["local_client_port"]
    (second / "iotdb-cluster.yaml").write_text(json.dumps(mine | {"local_client_port": port}))
    done = script("start-node.sh", "-c", str(second), "-d")
    assert (2, "") == (done.returncode, done.stdout.split("\n")[-1])
    assert f"{port} (ClientExtension): another process listens on this port" in done.stderr
    assert 1 == done.stderr.count("iotdb-cluster: ")


def alone(conf, **changes):
    """Make a configuration that of a single node. Returns its settings."""
    path = conf / "iotdb-cluster.yaml"
    values = json.loads(path.read_text()) | changes
    own = f"{LOOPBACK}:{values['local_meta_port']}:{values['local_data_port']}"
    values |= {"seed_nodes": own, "replica_num": 1}
    path.write_text(json.dumps(values))
    return values


def test_another_node_with_the_ports_or_the_directory_is_named(confs, run_command):
    (first, _, _), (second, _, _) = confs
    file = second / "iotdb-cluster.yaml"
    other_ports = json.loads(file.read_text())
    running = alone(first, data_dir=str(first.parent / "data"))
    pid = re.search(r"process (\d+)", script("start-node.sh", "-c", str(first), "-d").stdout)[1]

    file.write_text(json.dumps(running | {"data_dir": "data"}))
    done = script("start-node.sh", "-c", str(second), "-d")
    assert (2, False) == (done.returncode, "serves" in done.stdout)
    assert f"(process {pid}, the node of {first})" in done.stderr

    file.write_text(json.dumps(running | {"data_dir": "data", "seed_nodes": other_ports["seed_nodes"]}))
    done = script("add-node.sh", "-c", str(second), "-d")
    assert (2, False) == (done.returncode, " is in" in done.stdout)
    assert f"(process {pid}, the node of {first})" in done.stderr

    file.write_text(json.dumps(other_ports | {"data_dir": running["data_dir"]}))
    for done in (
        script("add-node.sh", "-c", str(second), "-d"),
        script("start-node.sh", "-c", str(second), "-d"),
        run_command("start", "-c", str(second), "-d", "--if-needed"),
    ):
        assert 1 == done.returncode
        assert f"at {LOOPBACK}:{running['local_meta_port']} (process {pid})" in " ".join(done.stderr.split())


def test_a_new_database_mentions_the_single_node(confs, tmp_path, monkeypatch):
    (first, _, _), (second, _, _) = confs
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".iotdb-cluster").symlink_to(first.parent)
    for conf in (first, second):
        alone(conf, data_dir=str(conf.parent / "data"))
    assert "note" not in script("start-node.sh", "-c", str(first), "-d").stdout
    assert "'iotdb-cluster start --single'" in script("start-node.sh", "-c", str(second), "-d").stdout
    script("stop-node.sh", "-c", str(second))
    assert "note" not in script("start-node.sh", "-c", str(second), "-d").stdout


def test_a_node_in_the_background_rotates_its_log(confs):
    conf = confs[0][0]
    logs = Path(load(conf).settings.data_dir, "log")
    logs.mkdir(parents=True)
    (logs / "node.log").write_text("an old line\n" * 100_000)
    path = conf / "iotdb-cluster.yaml"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"log_file_max_mb": 1}))
    begun = script("start-node.sh", "-c", str(conf), "-d")
    assert 0 == begun.returncode, begun.stderr
    assert (logs / "node.log.1").exists()
    assert ("node_serves" in (logs / "node.log").read_text(), (logs / "output.txt").read_text()) == (True, "")

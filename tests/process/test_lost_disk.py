"""The first machine of a grown cluster loses its disk. Its `seed_nodes` name only itself."""

import json
import re
import shutil

import pytest

from iotdb_cluster.cli.local.cluster import choose_ports
from iotdb_cluster.client.session import Session
from tests.process.conftest import wait_for

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.usefixtures("no_node_stays")]


class Machine:
    def __init__(self, directory, host, ports, run_command):
        meta, data, client = ports
        self.conf, self.data = directory / host / "conf", directory / host / "data"
        self.client_address = (host, client)
        self._run_command = run_command
        settings = {
            "local_ip": host,
            "local_meta_port": meta,
            "local_data_port": data,
            "local_client_port": client,
            "rpc_port": 0,
            "http_port": 0,
            "pg_port": 0,
            "seed_nodes": f"127.0.0.2:{meta}:{data}",
            "replica_num": 1,
            "cluster_secret": "known to all three machines",
            "data_dir": "data",
            "log_file": "log/node.log",
            # On loopback, a node listens only if it is told to.
            "bootstrap_listen_ms": 4_500,
        }
        self.conf.mkdir(parents=True)
        (self.conf / "iotdb-cluster.yaml").write_text(json.dumps(settings))
        (self.conf / "iotdb-cluster.yaml").chmod(0o600)  # Otherwise, each start warns of a readable secret.

    def run(self, *arguments, status=0):
        done = self._run_command(*arguments, cwd=self.conf.parent)
        assert status == done.returncode, done
        return done.stdout + done.stderr

    def lose_disk(self):
        self.run("stop")
        shutil.rmtree(self.data)

    def write(self, time):
        with Session([self.client_address]) as session:
            session.insert_row("root.plant.press", time, ["t"], [time])

    def times(self, database="root.plant"):
        with Session([self.client_address]) as session:
            return [row[0] for row in session.query(f"SELECT t FROM {database}.press")]

    def identifiers(self):
        return {node["ip"]: node["identifier"] for node in json.loads(self.run("status", "--json"))["nodes"]}


@pytest.fixture
def machines(tmp_path, run_command):
    (ports,) = choose_ports(1, None)
    first, *others = (Machine(tmp_path, f"127.0.0.{number}", ports, run_command) for number in (2, 3, 4))
    first.run("start", "-d")
    first.write(1)
    for machine in others:
        machine.run("add", "-d")
    first.run("replicas", "3")
    return first, *others


def test_it_stays_one_cluster_and_replace_needs_no_edit(machines, tmp_path):
    first, *others = machines

    # `replace` before any start.
    lost = first.identifiers()["127.0.0.2"]
    first.lose_disk()
    assert f"the cluster has no node {lost + 1}" in first.run("replace", str(lost + 1), status=1)
    assert first.run("replace", str(lost)).endswith("\nremoved\n")

    # The others run, so a start is refused.
    lost = first.identifiers()["127.0.0.2"]
    first.lose_disk()
    assert f"'iotdb-cluster replace {lost}'" in first.run("start", "-d", status=2)
    assert first.run("replace", str(lost)).endswith("\nremoved\n")
    assert [1] == first.times()

    # The others are down: it bootstraps a second cluster, and gives way when they are back.
    lost = first.identifiers()["127.0.0.2"]
    for machine in others:
        machine.run("stop")
    first.lose_disk()
    first.run("start", "-d")
    first.write(2)
    assert "stop this node first" in first.run("replace", str(lost), status=1)
    for machine in others:
        machine.run("start", "-d")
    wait_for(lambda: not (first.data / "node.pid").exists(), "the second cluster stops")
    (end,) = (line for line in (first.data / "log" / "node.log").read_text().splitlines() if "node_ends" in line)
    assert 2 == json.loads(end)["exit_status"]
    assert f"'iotdb-cluster replace {lost}'" in json.loads(end)["reason"]

    (kept,) = re.findall(r"--from-dir (\S+)'", first.run("replace", str(lost)))
    first.run("backup", str(tmp_path / "second"), "--from-dir", kept)
    first.run("restore", str(tmp_path / "second"), "--database", "root.plant", "--as", "root.plant_second")
    assert [([1], [2])] * 3 == [(machine.times(), machine.times("root.plant_second")) for machine in machines]
    assert lost not in first.identifiers().values()
    first.run("status", "--check")

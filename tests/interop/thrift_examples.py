"""Builds the programs of thrift/examples as docs/thrift.md says, and gives them clusters to call."""

import itertools
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from iotdb_cluster.cli.local.authority import Authority
from iotdb_cluster.cli.local.stop_node import running_pid, stop_node
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.server.node.configuration.config import YAML_NAME, load
from iotdb_cluster.server.node.configuration.config_text import with_settings
from tests.ports import own_network
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, Reader

PAGE = PROJECT / "docs" / "thrift.md"
PASSWORD = "chosen for the examples"
META_PORT, CLIENT_PORT = 9003, 55560


@cache
def built(language: str) -> list[str]:
    """Build an example by its row in the page's table, and return the command that runs it."""
    (row,) = re.findall(rf"(?m)^\| {re.escape(language)} \|.*", PAGE.read_text())
    *build, run = map(shlex.split, re.findall("`(.*?)`", row))
    before = set((PROJECT / "thrift").rglob("*"))
    for command in build:
        done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
        assert 0 == done.returncode, f"thrift/examples/Makefile lists what this needs:\n{done.stdout}{done.stderr}"
    assert before == set((PROJECT / "thrift").rglob("*")), "all of thrift/ is copied into the wheel"
    return [sys.executable if word == "python" else word for word in run]


def run_example(language: str, environment: Mapping[str, str], *arguments: object) -> subprocess.CompletedProcess[str]:
    command = [*built(language), *map(str, arguments)]
    return subprocess.run(
        command, cwd=PROJECT, env={**os.environ, **environment}, capture_output=True, text=True, check=False
    )


class Cluster:
    """Three nodes from `iotdb-cluster init`, on loopback addresses of their own.

    With TLS, it needs its secret as a cluster on a real network does. Without TLS, it has no secret.
    """

    def __init__(self, directory: Path, *, has_tls: bool) -> None:
        self.directory, self.has_tls = directory, has_tls
        self.network = own_network()
        self.host = f"{self.network}1"
        self.environment = {"IOTDB_PASSWORD": PASSWORD}
        """What an example needs to call this cluster."""
        self._shell = Reader(directory, {}, {}).shell
        self._new_hosts = (f"{self.network}{number}" for number in itertools.count(4))

    def start(self) -> None:
        hosts = [f"{self.network}{number}" for number in "123"]
        self._shell(f"iotdb-cluster init {' '.join(hosts)} --password '{PASSWORD}' {'--tls' * self.has_tls}")
        access = {} if self.has_tls else {"cluster_secret": "", "open_cluster_ports": "true"}
        for host in hosts:
            file = self.directory / host / "conf" / YAML_NAME
            # The gateway and the PostgreSQL port would only cost time here.
            file.write_bytes(with_settings(file, {"http_port": 0, "pg_port": 0, **access}))
        self._shell("".join(f"iotdb-cluster start -d -c {host}/conf & " for host in hosts) + "wait")
        if self.has_tls:
            self._shell("iotdb-cluster cert --client examples")
            files = self.directory / "authority" / "client-examples"
            self.environment |= {
                "IOTDB_CLUSTER_SECRET": load(self.directory / self.host / "conf").settings.cluster_secret,
                "IOTDB_CA_FILE": str(files / "ca.pem"),
                "IOTDB_CERT_FILE": str(files / "client.pem"),
                "IOTDB_KEY_FILE": str(files / "client.key"),
            }
        wait_for(lambda: len(self.members()) == 3, "three nodes serve")

    def session(self) -> InternalSession:
        ca_file = self.environment.get("IOTDB_CA_FILE")
        return InternalSession(f"{self.host}:{CLIENT_PORT}", password=PASSWORD, ca_file=ca_file)

    def members(self) -> list[str]:
        """The addresses of the nodes, as the first one knows them."""
        with self.session() as session:
            return sorted(node.ip for node in session.report().members)

    @contextmanager
    def fourth_node(self) -> Iterator[str]:
        """Add a node, and yield its address. The caller removes it; afterwards it must exit, and be no member."""
        host = next(self._new_hosts)
        conf = self.directory / host / "conf"
        conf.mkdir(parents=True)
        (conf / YAML_NAME).write_bytes(
            with_settings(self.directory / self.host / "conf" / YAML_NAME, {"local_ip": host})
        )
        if self.has_tls:
            Authority(self.directory / "authority").issue(conf / "tls", hosts=[host])
        self._shell(f"iotdb-cluster add -d -c {conf}")
        assert host in self.members()
        yield host
        wait_for(lambda: not running_pid(self.directory / host / "data"), f"{host} exits")
        wait_for(lambda: host not in self.members(), f"{host} is no member")


def stop_nodes_in(directory: Path) -> None:
    for pid_file in list(directory.rglob("node.pid")):
        if running_pid(pid_file.parent):
            stop_node([pid_file.parent.parent / "conf"])


@contextmanager
def running_cluster(directory: Path, *, has_tls: bool) -> Iterator[Cluster]:
    cluster = Cluster(directory, has_tls=has_tls)
    try:
        cluster.start()
        yield cluster
    finally:
        stop_nodes_in(directory)

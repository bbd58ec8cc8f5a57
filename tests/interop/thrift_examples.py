"""Builds the programs of thrift/examples as docs/thrift.md says, and gives them a cluster to call."""

import itertools
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from iotdb_cluster.cli.local.authority import Authority
from iotdb_cluster.cli.local.stop_node import has_exited, running_pid, stop_node
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.server.node.configuration.config import YAML_NAME, load
from iotdb_cluster.server.node.configuration.config_text import with_settings
from tests.ports import own_network
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, Reader

PAGE = PROJECT / "docs" / "thrift.md"
PASSWORD = "chosen for the examples"
META_PORT, CLIENT_PORT = 9003, 55560
NO_CACHE = {"PYTHONDONTWRITEBYTECODE": "1"}
"""Keeps Python from writing below thrift/, all of which is copied into the wheel."""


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


def start_example(language: str, environment: Mapping[str, str], *arguments: object, **options) -> subprocess.Popen:
    command = [*built(language), *map(str, arguments)]
    return subprocess.Popen(command, cwd=PROJECT, env={**os.environ, **environment, **NO_CACHE}, **options)


def run_example(language: str, environment: Mapping[str, str], *arguments: object) -> subprocess.CompletedProcess[str]:
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "encoding": "utf-8"}
    with start_example(language, environment, *arguments, **pipes) as example:
        output, errors = example.communicate()
    return subprocess.CompletedProcess(example.args, example.returncode, output, errors)


class Cluster:
    """Three nodes from `iotdb-cluster init --tls`, on loopback addresses of their own.

    It needs its secret as a cluster on a real network does.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.network = own_network()
        self.hosts = [f"{self.network}{number}" for number in "123"]
        """The members, oldest first. The first one is never removed."""
        self.environment = {"IOTDB_PASSWORD": PASSWORD}
        """What an example needs to call this cluster."""
        self._shell = Reader(directory, {}, {}).shell
        self._new_hosts = (f"{self.network}{number}" for number in itertools.count(4))

    def start(self) -> None:
        self._shell(f"iotdb-cluster init {' '.join(self.hosts)} --password '{PASSWORD}' --tls")
        for host in self.hosts:
            file = self.directory / host / "conf" / YAML_NAME
            # The gateway and the PostgreSQL port would only cost time here.
            file.write_bytes(with_settings(file, {"http_port": 0, "pg_port": 0}))
        self._shell("".join(f"iotdb-cluster start -d -c {host}/conf & " for host in self.hosts) + "wait")
        self._shell("iotdb-cluster cert --client examples")
        files = self.directory / "authority" / "client-examples"
        self.environment |= {
            "IOTDB_CLUSTER_SECRET": load(self.directory / self.hosts[0] / "conf").settings.cluster_secret,
            "IOTDB_CA_FILE": str(files / "ca.pem"),
            "IOTDB_CERT_FILE": str(files / "client.pem"),
            "IOTDB_KEY_FILE": str(files / "client.key"),
        }

    def session(self) -> InternalSession:
        addresses = [f"{host}:{CLIENT_PORT}" for host in self.hosts]
        return InternalSession(addresses, password=PASSWORD, ca_file=self.environment["IOTDB_CA_FILE"])

    def switch_off(self, host: str) -> None:
        """Kill a node, unless it has exited already."""
        if pid := running_pid(self.directory / host / "data"):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
            wait_for(lambda: has_exited(pid), f"{host} is dead")

    def switch_on(self, host: str) -> None:
        self._shell(f"iotdb-cluster start -d -c {host}/conf")

    def begin_to_add(self) -> tuple[str, subprocess.Popen[str]]:
        """Run `add-node.sh -d` for a new node, without waiting. Return the node's address, and the script's process."""
        host = next(self._new_hosts)
        conf = self.directory / host / "conf"
        conf.mkdir(parents=True)
        first_file = self.directory / self.hosts[0] / "conf" / YAML_NAME
        (conf / YAML_NAME).write_bytes(with_settings(first_file, {"local_ip": host}))
        Authority(self.directory / "authority").issue(conf / "tls", hosts=[host])
        self.hosts.append(host)
        command = [PROJECT / "sbin" / "add-node.sh", "-d", "-c", conf]
        environment = os.environ | {"IOTDB_PYTHON": sys.executable}
        return host, subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)


def stop_nodes_in(directory: Path) -> None:
    for pid_file in list(directory.rglob("node.pid")):
        if running_pid(pid_file.parent):
            stop_node([pid_file.parent.parent / "conf"])


@contextmanager
def running_cluster(directory: Path) -> Iterator[Cluster]:
    cluster = Cluster(directory)
    try:
        cluster.start()
        yield cluster
    finally:
        stop_nodes_in(directory)

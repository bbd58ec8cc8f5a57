"""Machines on a switch, each a network namespace, with two name servers of their own.

A scene runs in a process with new namespaces for users, mounts, processes and the network. So it needs no privileges,
cannot touch the network or the resolver of the real machine, and leaves no process behind.
"""

import importlib
import json
import os
import shlex
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

from iotdb_cluster import Session
from iotdb_cluster.cli.local.stop_node import has_exited, running_pid
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.node.configuration.config import YAML_NAME
from iotdb_cluster.server.node.configuration.config_text import with_settings
from tests.process.conftest import COMMAND, PROJECT, wait_for
from tests.process.name_servers import NameServer

PASSWORD = "not-the-default"
CLIENT_PORT = 55560
NAME_SERVERS = ("10.77.0.253", "10.77.0.254")
ISOLATED = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def play(scene, directory, *arguments):
    """Call `scene(site, *arguments)` in new namespaces. It must be a function at the top of its module."""
    command = [*ISOLATED, sys.executable, "-m", __name__, scene.__module__, scene.__name__, directory, *arguments]
    environment = os.environ | {"HOME": str(directory), "IOTDB_PASSWORD": PASSWORD, "IOTDB_PYTHON": sys.executable}
    done = subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True, check=False)
    sys.stdout.write(done.stdout)
    assert 0 == done.returncode, done.stderr


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


class Site:
    """The switch. The scene's own process is a client on it, and runs the name servers."""

    def __init__(self, directory):
        assert os.getpid() == 1, "this must run in namespaces of its own"
        self.directory = directory
        shell(f"""
            mount -t tmpfs none /run
            ip link set lo up
            ip link add switch address 02:00:00:00:00:fe type bridge
            ip link set switch up
            ip address add fd77::fe/64 dev switch nodad
            for ip in {" ".join(NAME_SERVERS)}; do ip address add $ip/24 dev switch; done
        """)
        self.records = {}
        """The addresses of each name."""
        self.name_servers = [NameServer(ip, self.records) for ip in NAME_SERVERS]
        self._cover("/etc/resolv.conf", "".join(f"nameserver {ip}\n" for ip in NAME_SERVERS))

    def _cover(self, path, text):
        covered = Path(path).resolve()
        if covered.is_relative_to("/run"):  # systemd-resolved links it there.
            covered.parent.mkdir(parents=True, exist_ok=True)
            covered.touch()
        own = self.directory / covered.name
        own.write_text(text)
        subprocess.run(["mount", "--bind", own, covered], check=True)

    def machines(self, count, *, named=False):
        made = [Machine(self, number, f"db{number}.plant.test" if named else None) for number in range(1, count + 1)]
        self.records.update({machine.host: [machine.ip] for machine in made if named})
        return made

    def init(self, machines, *options, **settings):
        """Write the directory of each machine, as `iotdb-cluster init` does."""
        directory = self.directory if len(machines) > 1 else machines[0].home
        directory.mkdir(exist_ok=True)
        hosts = [machine.host for machine in machines]
        subprocess.run([*COMMAND, "init", *hosts, "--password", PASSWORD, *options], cwd=directory, check=True)
        for machine in machines:
            machine.configure(**settings)


class Machine:
    def __init__(self, site, number, host=None):
        self.ip = f"10.77.0.{number}"
        self.ipv6 = f"fd77::{number}"
        self.host = host or self.ip
        self.home = site.directory / self.host
        """It holds `conf` and `data`."""
        self.port = name = f"m{number}"
        """The name of its port on the switch, and of its namespace."""
        self.inside = ["ip", "netns", "exec", name]
        shell(f"""
            ip netns add {name}
            ip link add {name} type veth peer name eth0 netns {name}
            ip link set {name} master switch up
            ip -n {name} address add {self.ip}/24 dev eth0
            ip -n {name} address add {self.ipv6}/64 dev eth0 nodad
            ip -n {name} link set eth0 up
            ip -n {name} link set lo up
        """)

    # -- its network

    def change_ip(self, new):
        shell(f"ip -n {self.port} address del {self.ip}/24 dev eth0; ip -n {self.port} address add {new}/24 dev eth0")
        self.ip = new

    def limit_download(self, rate):
        shell(f"tc qdisc replace dev {self.port} root tbf rate {rate} burst 64k latency 100ms")

    def filter(self, rule, chain="filter hook input"):
        """Replace the rules of its firewall."""
        table = f"flush ruleset\ntable inet test {{\nchain only {{\ntype {chain} priority 0;\n{rule}\n}}\n}}\n"
        subprocess.run([*self.inside, "nft", "-f", "-"], input=table, text=True, check=True)

    # -- its node

    def configure(self, **settings):
        file = self.home / "conf" / YAML_NAME
        file.write_bytes(with_settings(file, settings))

    def execute(self, *command, **options):
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run([*self.inside, *command], cwd=self.home, text=True, check=False, **streams, **options)

    def run(self, words, status=0):
        """The output of `iotdb-cluster WORDS`, which must end with this status."""
        done = self.execute(*COMMAND, *shlex.split(words))
        sys.stdout.write(f"{self.host}$ iotdb-cluster {words}\n{done.stdout}")
        assert status == done.returncode, done
        return done.stdout

    def start(self):
        return subprocess.Popen([*self.inside, sys.executable, "-m", "iotdb_cluster", "-s"], cwd=self.home)

    @property
    def pid(self):
        return running_pid(self.home / "data")

    def kill(self):
        pid = self.pid
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: has_exited(pid), f"{self.host} has exited")

    def problems(self):
        """The messages of `status` on this machine, by their kind."""
        output = self.execute(*COMMAND, "status", "--json").stdout
        if not output.startswith("{"):
            return {"no status": output}
        messages = {}
        for problem in json.loads(output)["problems"]:
            messages[problem["kind"]] = messages.get(problem["kind"], "") + problem["message"]
        sys.stdout.write(f"{self.host}$ iotdb-cluster status\n{messages}\n")
        return messages

    def wait_for_problems(self, *kinds):
        wait_for(lambda: set(kinds) == self.problems().keys(), f"{self.host} lists exactly {kinds}")

    @property
    def ca_file(self):
        file = self.home / "conf/tls/ca.pem"
        return file if file.exists() else None

    def session(self, **options):
        return Session([(self.host, CLIENT_PORT)], "root", PASSWORD, ca_file=self.ca_file, **options)

    def takes_writes(self):
        try:
            with self.session(timeout_ms=2_000) as session:
                for number in range(6):
                    session.insert_row(f"root.probe{number}.d", 1, ["v"], [1])
        except RequestError:
            return False
        return True


def start_all(machines):
    for machine in machines:
        machine.start()
    wait_until_serving(machines)


def wait_until_serving(machines):
    for machine in machines:
        wait_for(machine.takes_writes, f"{machine.host} takes writes")


@contextmanager
def collecting(machine):
    """A collector writes through a node meanwhile. In the end, the cluster must have every acknowledged point."""
    acknowledged = set()
    is_over = threading.Event()

    def write():
        time = 0
        with machine.session(timeout_ms=3_000) as session:
            while not is_over.wait(0.05):
                time += 1
                with suppress(RequestError):
                    session.insert_row(f"root.probe{time % 6}.meter", time, ["v"], [time])
                    acknowledged.add((time, time))

    def wait_for_more():
        count = len(acknowledged)
        wait_for(lambda: len(acknowledged) > count + 12, "the collector writes")

    collector = threading.Thread(target=write, daemon=True)
    collector.start()
    wait_for_more()
    yield
    wait_for_more()
    is_over.set()
    collector.join()
    with machine.session() as session:
        stored = {tuple(row) for number in range(6) for row in session.query(f"SELECT v FROM root.probe{number}.meter")}
    assert acknowledged <= stored, sorted(acknowledged - stored)


if __name__ == "__main__":
    module, function, place, *more = sys.argv[1:]
    getattr(importlib.import_module(module), function)(Site(Path(place)), *more)

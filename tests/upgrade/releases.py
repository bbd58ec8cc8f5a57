"""Nodes of earlier releases as processes, from the project's history."""

import json
import os
import signal
import subprocess
import sys
import tarfile
import tomllib
from dataclasses import dataclass
from io import BytesIO
from itertools import islice
from pathlib import Path

from iotdb_cluster.client.admin.calls import ask_report
from tests.ports import unused_ports
from tests.process.conftest import wait_for
from tests.state_home import use_temporary_state_home

PROJECT = Path(__file__).resolve().parents[2]

COMMITS = {
    1: "5556627",
    2: "e449702",
    3: "355eac4",
    4: "174be9b5",
    5: "036e7504",
    6: "7891751a",
    7: "fe75ddab",
    8: "bdb013a9",
    9: "08377f7f",
    10: "628aa2e3",
    11: "5cfbe184",
    12: "7ee0386d",
    13: "6c27b37e",
    14: "88c7828d",
}
"""The last release of each format. A new format adds its commit, then runs `make_fixtures`.

The fixtures of format 5 were written by 77369cbc, and those of format 6 by 6944b23d, shortly before these releases.
Those of format 7 were written by 20ea58a2, those of format 8 by 43754b0d, and those of format 9 by 63dadede.
Those of format 10 were written by 0e0cb158, those of format 11 by a153d924, and those of format 12 by 302dc929.
Those of format 13 were written by 8faa9d0d, and those of format 14 by 88c7828d.
"""

RELEASE_0_3_0 = "1738ebf3"
"""The first release of format 4. It wrote the fixtures of that format."""

RELEASE_0_8_0 = "1d4c710f"
"""The first release of format 9. Its merges could write broken files."""

FORMER_DEPENDENCIES = {1: ["lark==1.3.1"], 2: ["lark==1.3.1"]}


@dataclass(frozen=True)
class Release:
    """The source tree of a release."""

    tree: Path
    format: int

    @property
    def version(self):
        return tomllib.loads((self.tree / "pyproject.toml").read_text())["project"]["version"]

    @classmethod
    def unpacked(cls, number, directory, commit=None):
        tree = directory / f"format-{number}"
        command = ["git", "archive", commit or COMMITS[number]]
        archive = subprocess.run(command, cwd=PROJECT, capture_output=True, check=True)
        with tarfile.open(fileobj=BytesIO(archive.stdout)) as files:
            files.extractall(tree)
        # Without its own metadata, it would report the version of the installed release.
        version = cls(tree, number).version
        (tree / f"iotdb_cluster-{version}.dist-info").mkdir()
        (tree / f"iotdb_cluster-{version}.dist-info/METADATA").write_text(f"Name: iotdb-cluster\nVersion: {version}\n")
        for package in FORMER_DEPENDENCIES.get(number, ()):
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
            subprocess.run([*pip, "--target", tree, package], check=True)
        return cls(tree, number)

    def python(self, *arguments, **more):
        use_temporary_state_home()
        environment = {**os.environ, "PYTHONPATH": str(self.tree), "TZ": "UTC"}
        return subprocess.Popen([sys.executable, *map(str, arguments)], cwd=self.tree, env=environment, **more)


@dataclass(frozen=True)
class ShortPartitions(Release):
    """Its nodes have partitions of so many cells. From format 10 on, they order their spans within seconds."""

    cells: int
    may_order: bool = True

    def python(self, *arguments, **more):
        if arguments[:2] == ("-m", "iotdb_cluster"):
            script = "quick_ordering.py" if self.may_order and self.format >= 10 else "short_partitions.py"
            arguments = (Path(__file__).with_name(script), self.cells, *arguments[2:])
        return super().python(*arguments, **more)


@dataclass(frozen=True)
class LastingDeletions(Release):
    """Its nodes keep the deletions with listed time ranges in their manifests."""

    def python(self, *arguments, **more):
        if arguments[:2] == ("-m", "iotdb_cluster"):
            arguments = (Path(__file__).with_name("lasting_deletions.py"), *arguments[2:])
        return super().python(*arguments, **more)


class Machine:
    """The directory and the address of a node, on which any release can run."""

    def __init__(self, directory, host, ports=None):
        self.directory = directory
        self.data = directory / "node"
        self.host = host
        self.meta_port, self.data_port, self.client_port = ports or islice(unused_ports(), 3)
        self.http_port = 0
        """If a test sets a port, each later start runs the gateway."""
        self.process = None
        directory.mkdir(parents=True)

    @property
    def address(self):
        return f"{self.host}:{self.client_port}"

    def start(self, release, seeds, *, joins=False, is_auto=False, replaces=None, **settings):
        settings.setdefault("replica_num", min(3, len(seeds)))
        settings.setdefault("disk_reserve_mb", 16)
        settings |= {
            "local_ip": self.host,
            "local_meta_port": self.meta_port,
            "local_data_port": self.data_port,
            "local_client_port": self.client_port,
            "seed_nodes": ",".join(f"{seed.host}:{seed.meta_port}:{seed.data_port}" for seed in seeds),
            "data_dir": str(self.data),
            "ttl_check_interval_ms": 1_000,
        }
        if release.format > 1:
            settings |= {"rpc_port": 0, "http_port": self.http_port}
        if release.format >= 12:
            settings.setdefault("pg_port", 0)
        if release.format > 12:
            settings.setdefault("time_zone", "+08:00")  # That is the default of the earlier releases.
        (self.directory / "iotdb-cluster.yaml").write_text(json.dumps(settings))
        with (self.directory / "output.txt").open("a") as output:
            mode = "--auto" if is_auto else "-a" if joins else "-s"
            replacement = () if replaces is None else (f"--replaces={replaces}", "--then-remove")
            self.process = release.python(
                "-m", "iotdb_cluster", mode, *replacement, "-c", self.directory, stdout=output, stderr=output
            )

    def stop(self, number=signal.SIGTERM):
        if self.process is not None:
            self.process.send_signal(number)
            self.process.wait(60)

    def report(self):
        return ask_report((self.host, self.meta_port))

    def log(self):
        files = (self.directory / "output.txt", self.data / "log/node.log")
        return "".join(path.read_text() for path in files if path.exists())


def _are_the_members(reports):
    return all(each and not each.blind and not each.change and len(each.members) == len(reports) for each in reports)


def wait_until_changed(machines):
    """Wait until these are the members, and nothing changes. Clients may go on writing."""
    wait_for(lambda: _are_the_members([machine.report() for machine in machines]), "the change has ended", 180)


def wait_until_settled(machines, replicas=3):
    """Wait until these are the members, nothing changes, and each replica has applied its log."""

    def is_settled():
        reports = [machine.report() for machine in machines]
        if not _are_the_members(reports):
            return False
        groups = [group for each in reports for group in each.groups]
        is_led = all(group.leader is not None and group.last_applied == group.last_index for group in groups)
        return is_led and len(groups) == len(machines) * (1 + min(replicas, len(machines)))

    wait_for(is_settled, "the cluster has settled", 180)


def kill_all(machines):
    for machine in machines:
        if machine.process is not None:
            machine.process.kill()
    for machine in machines:
        machine.stop(signal.SIGKILL)

"""Mistyped and abandoned orders on real processes: each is refused or can be cancelled, and the advice works."""

import json
import os
import shutil
import signal
import subprocess

import pytest

from iotdb_cluster.cli.local.cluster import choose_ports
from iotdb_cluster.cli.local.stop_node import running_pid
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.client.session import Session
from iotdb_cluster.server.node.configuration.config import load
from tests.process.conftest import COMMAND, wait_for
from tests.process.test_lost_disk import Machine
from tests.sim.cluster.commands import advised_commands

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.usefixtures("no_node_stays")]


class WatchedMachine(Machine):
    def report(self):
        settings = load(self.conf).settings
        remember_configuration(settings)
        return ask_report((settings.local_ip, settings.local_meta_port))

    @property
    def identifier(self):
        return self.report().node.identifier

    def begin(self, *arguments):
        return subprocess.Popen(
            [*COMMAND, *arguments], cwd=self.conf.parent, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def kill(self):
        os.kill(running_pid(self.data), signal.SIGKILL)
        wait_for(lambda: running_pid(self.data) is None, "the node is dead")

    def problems(self):
        done = self._run_command("status", "--json", cwd=self.conf.parent)
        return {problem["kind"]: problem["message"] for problem in json.loads(done.stdout)["problems"]}

    def wait_until_leaving(self, node):
        wait_for(lambda: self.report().states.get(node) == "leaving", "the takeover", 60)

    def check_healthy(self):
        wait_for(lambda: not self.problems(), "the cluster has no problem", 60)
        assert (3, [1]) == (len(self.identifiers()), self.times())


@pytest.fixture
def machines(tmp_path, run_command):
    """Three members, and a spare machine."""
    (ports,) = choose_ports(1, None)
    first, *others = (WatchedMachine(tmp_path, f"127.0.0.{number}", ports, run_command) for number in (2, 3, 4, 5))
    first.run("start", "-d")
    first.write(1)
    for machine in others[:2]:
        machine.run("add", "-d")
    first.run("replicas", "3")
    return first, *others


def test_an_order_on_the_wrong_machine_or_with_the_wrong_identifier_removes_nobody(machines):
    first, dead, healthy, spare = machines
    meant, mistyped = str(dead.identifier), str(healthy.identifier)
    assert "is a member already" in first.run("replace", mistyped, status=1)
    first.run("stop")
    assert "is a member already" in first.run("replace", mistyped, status=1)
    first.run("start", "-d")

    dead.kill()
    cancel = advised_commands(spare.run("replace", mistyped, status=1))[-1]
    assert [cancel] == advised_commands(first.problems()["node_joining_or_leaving"])
    assert cancel in spare.run("replace", meant, status=1)
    spare.run("stop")
    for command in (["replace", meant], ["add"]):
        assert cancel in spare.run(*command, status=1)
    first.run(*cancel.split())
    assert spare.run("replace", meant).endswith("\nremoved\n")
    assert int(mistyped) == first.identifiers()["127.0.0.4"]
    first.check_healthy()


def test_a_successor_that_dies_is_noticed_and_can_be_removed_or_started_again(machines):
    first, bystander, old, spare = machines
    replaced = old.identifier

    def abandon_successor():
        """While the bystander is off, the takeover waits."""
        bystander.run("stop")
        with spare.begin("replace", str(replaced)) as command:
            wait_for(lambda: (report := spare.report()) and report.successions, "the record", 60)
            successor = spare.identifier
            spare.kill()
            assert "the node has exited" in command.communicate(timeout=10)[0]
        bystander.run("start", "-d")
        return successor

    abandoned = abandon_successor()
    shutil.rmtree(spare.data)
    # If it died while a peer was calling it back, that peer reports a possible clone for ten seconds instead.
    wait_for(lambda: "is refused by" not in first.problems()["node_silent"], "the advice for a silent node", 30)
    (removal,) = advised_commands(first.problems()["node_silent"])
    assert [removal] == advised_commands(spare.run("replace", str(abandoned), status=1))
    first.run(*removal.split())

    abandon_successor()
    spare.run("start", "-d")
    first.wait_until_leaving(replaced)
    first.check_healthy()

    shutil.rmtree(old.data)
    replaced = spare.identifier
    with old.begin("replace", str(replaced)) as command:
        for line in command.stdout:
            if "has its place in the cluster" in line:
                old.kill()
                break
        assert "the node has exited" in command.communicate(timeout=10)[0]
    assert old.run("replace", str(replaced)).endswith("\nremoved\n")
    first.check_healthy()


def test_a_volume_that_returns_after_the_takeover_is_told_to_rejoin(machines, tmp_path):
    first, _, machine, _ = machines
    old = machine.identifier
    machine.run("stop")
    machine.data.rename(tmp_path / "volume")
    with machine.begin("start", "--auto") as service:
        try:
            first.wait_until_leaving(old)
        finally:
            service.kill()
    shutil.rmtree(machine.data)
    (tmp_path / "volume").rename(machine.data)
    machine.run("start", "-d")

    problems = first.problems()
    messages = problems["node_silent"], problems["node_joining_or_leaving"], machine.run("rejoin", status=1)
    assert [["stop", "rejoin"]] * 3 == list(map(advised_commands, messages))
    machine.run("stop")
    assert machine.run("rejoin").endswith("\nremoved\n")
    assert "has replaced node" in first.problems()["replacement_unconfirmed"]
    with Session([first.client_address]) as session:
        session.execute("ACCEPT REPLACEMENT")
    first.check_healthy()

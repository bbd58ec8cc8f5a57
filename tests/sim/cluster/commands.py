"""Runs the real code of `status`, `remove`, `replace` and `replicas` against a simulated cluster."""

import re
import threading
from contextlib import nullcontext

from iotdb_cluster.client.admin import node_changes
from iotdb_cluster.client.admin.health.checks import find_problems
from iotdb_cluster.client.admin.health.survey import HealthSurvey
from iotdb_cluster.client.admin.node_changes import JoinWatch, Removal, RemovalResult, ReplicaChange
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.status.report import Report
from tests.sim.cluster.growth import META_PORT

TIMEOUT_S = 60


def advised_commands(message):
    """The commands that a message quotes, without the name of the program."""
    return re.findall("'iotdb-cluster (.*?)'", message)


class SimulatedCommands:
    """Gives the commands the scene's clock and nodes. `output` has the lines of the last command."""

    def __init__(self, scene, monkeypatch):
        self._scene = scene
        self._report_lock = threading.Lock()
        self.output = []
        self.requests = []
        """Each call that would change the cluster."""
        monkeypatch.setattr(node_changes, "time", self)
        monkeypatch.setattr(node_changes, "ask_report", self._report_at)
        monkeypatch.setattr(node_changes, "MetaClient", lambda address, **_: nullcontext(_MetaCalls(self, address)))

    def monotonic(self):
        return self._scene.scheduler.now_us / 1e6

    def sleep(self, seconds):
        self._scene.run_ms(int(1_000 * seconds))

    def _report_at(self, address, **_):
        machine = self._scene.at(address[0])
        # A survey asks from several threads.
        with self._report_lock:
            return Report.from_json(machine.node.report().to_json()) if machine and machine.is_alive else None

    def call(self, address, method, *arguments):
        self.requests.append((method, *arguments))
        result = self._scene.do(lambda client: self._scene.growing.operator.ask(address[0], method, *arguments))
        if isinstance(result, Exception):
            raise result
        return result

    @property
    def _running(self):
        return [(machine.host, META_PORT) for machine in self._scene.nodes if machine.is_alive]

    def status(self, kind):
        """The messages of the problems of one kind."""
        survey = HealthSurvey([self._report_at(address) for address in self._running])
        return [problem.message for problem in find_problems(survey) if problem.kind == kind]

    def run(self, command, timeout_s=TIMEOUT_S):
        """Run a command line, and return its exit status. `add` and `replace` run on a new machine."""
        self.output = []
        try:
            return self._run(command.split(), timeout_s)
        except CommandRefused as refusal:
            self.output.append(str(refusal))
            return 1

    def _run(self, words, timeout_s):
        say = self.output.append
        match words:
            case ["remove", address, *options]:
                host = address.partition(":")[0]
                identifier = int(options[1]) if options[:1] == ["--identifier"] else None
                self._allow_removal(host)
                removal = Removal((host, META_PORT), self._running, say, identifier)
                return removal.run(timeout_s, wait="--no-wait" not in options)
            case ["replicas", count]:
                ReplicaChange(int(count), self._running, say).run(timeout_s)
            case ["add", "-d"]:
                JoinWatch((self._scene.add().host, META_PORT), lambda: None, say).wait(timeout_s)
            case ["replace", identifier]:
                old = self._scene.growing.roster().node(int(identifier))
                self._allow_removal(old.ip)
                successor = JoinWatch((self.start_successor(old).host, META_PORT), lambda: None, say)
                removal = Removal(old.meta_address, [*self._running, successor.address], say, old.identifier)
                return removal.follow(successor, timeout_s)
            case _:
                raise AssertionError(f"no such command: {words}")
        return RemovalResult.GONE

    def start_successor(self, old):
        """Start a new machine as `replace` does."""
        machine = self._scene.add(later_ms=1)
        machine.options = StartOptions(replaces=old.identifier, removes_replaced=True)
        return machine

    def _allow_removal(self, host):
        if machine := self._scene.at(host):
            machine.may_be_removed = machine.may_be_refused = True


class _MetaCalls:
    """Stands in for a `MetaClient`."""

    def __init__(self, commands, address):
        self._commands = commands
        self._address = address

    def remove_node(self, ip, meta_port, identifier):
        return self._commands.call(self._address, "removeNode", node_struct(Node(ip, meta_port, identifier or 0, 0)))

    def set_replicas(self, count):
        self._commands.call(self._address, "setReplicas", count)

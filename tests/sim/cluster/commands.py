"""Runs the real code of `status`, and of the commands that change nodes or replicas, against a simulated cluster."""

import re
import threading
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

from iotdb_cluster.cli.local.node_orders import START_REFUSED, NodeOrders
from iotdb_cluster.client.admin.changes.joining import JoinWatch
from iotdb_cluster.client.admin.changes.removal import Removal, RemovalResult
from iotdb_cluster.client.admin.changes.replica_count import ReplicaChange
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.errors import CommandRefused, NodeEnded
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.protocol.network.local_node import members_text
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.storage.logstore.earlier_node import has_files_of_node, set_node_aside
from iotdb_cluster.storage.logstore.identity import Identity, IdentityStore, LocalAddress
from iotdb_cluster.system import polling
from iotdb_cluster.topology.zones import IDENTIFIERS
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.status.report import Report
from tests.client.changing_cluster import patch_meta_client, patch_reports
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
        self._seen_members = set()
        self.output = []
        self.requests = []
        """Each call that would change the cluster."""
        self.on_launch = lambda: None
        """Called before a command starts a node."""
        monkeypatch.setattr(polling, "time", self)
        patch_reports(monkeypatch, self.report_at)
        patch_meta_client(monkeypatch, lambda address, **_: nullcontext(_MetaCalls(self, address)))

    def monotonic(self):
        return self._scene.scheduler.now_us / 1e6

    def sleep(self, seconds):
        self._scene.run_ms(int(1_000 * seconds))

    def report_at(self, address, **_):
        machine = self._scene.at(address[0])
        # A survey asks from several threads.
        with self._report_lock:
            if machine is None or not machine.is_alive:
                return None
            # A node's process remembers the members that it has seen.
            self._seen_members.update(machine.node.cluster.state.nodes)
            machine.node.introductions.seen_members = lambda: sorted(self._seen_members, key=str)
            return Report.from_json(machine.node.report().to_json())

    def call(self, address, method, *arguments):
        self.requests.append((method, *arguments))
        result = self._scene.do(lambda client: self._scene.growing.operator.ask(address[0], method, *arguments))
        if isinstance(result, Exception):
            raise result
        return result

    @property
    def running(self):
        return [(machine.host, META_PORT) for machine in self._scene.nodes if machine.is_alive]

    def survey(self):
        return HealthSurvey([self.report_at(address) for address in self.running])

    def status(self, kind):
        """The messages of the problems of one kind."""
        return [problem.message for problem in find_problems(self.survey()) if problem.kind == kind]

    def run(self, command, timeout_s=TIMEOUT_S, *, on=None):
        """Run a command line, and return its exit status. `add` and `replace` run on a new machine by default."""
        self.output = []
        try:
            return self._run(command.split(), timeout_s, on)
        except CommandRefused as refusal:
            self.output.append(str(refusal))
            return 1

    def _run(self, words, timeout_s, machine):
        say = self.output.append
        match words:
            case ["remove", address, *options]:
                host = address.partition(":")[0]
                identifier = int(options[1]) if options[:1] == ["--identifier"] else None
                self._allow_removal(host)
                removal = Removal((host, META_PORT), self.running, say, identifier)
                return removal.run(timeout_s, wait="--no-wait" not in options)
            case ["replicas", count]:
                ReplicaChange(int(count), self.running, say).run(timeout_s)
            case ["add", "-d"]:
                self._orders_for(machine).add(timeout_s)
            case ["replace", identifier]:
                if old := self._scene.newest_state().node(int(identifier)):
                    self._allow_removal(old.ip)
                return self._orders_for(machine).replace(int(identifier), timeout_s)
            case ["rejoin"]:
                return self._orders_for(machine).rejoin(timeout_s)
            case ["stop"]:
                machine.crash(power_loss=False)
            case _:
                raise AssertionError(f"no such command: {words}")
        return RemovalResult.GONE

    def _orders_for(self, machine):
        machine = machine or self._scene.growing.new_machine()
        return NodeOrders(SimulatedMachine(machine, self), self.output.append)

    def start_successor(self, old):
        """Start a new machine as `replace` does."""
        machine = self._scene.add(later_ms=1)
        machine.options = StartOptions(replaces=old.identifier, removes_replaced=True)
        return machine

    def _allow_removal(self, host):
        if machine := self._scene.at(host):
            machine.may_be_removed = machine.may_be_refused = True


class SimulatedMachine:
    """Stands in for a `BackgroundNode`."""

    directory = Path("data")

    def __init__(self, machine, commands):
        self._machine = machine
        self._commands = commands
        self.settings = machine.settings
        self.address = (machine.host, META_PORT)

    @property
    def is_running(self):
        return self._machine.is_alive

    def identity(self):
        return identity_on(self._machine)

    def own_report(self):
        return self._commands.report_at(self.address)

    def member_reports(self, *, listens):
        reports = map(self._commands.report_at, self._commands.running)
        yield from (report for report in reports if not report.blind)

    def join(self, timeout_s, cluster=None, replaces=None):
        machine = self._machine
        if not machine.is_alive:
            if cluster is not None:
                machine.settings = replace(machine.settings, seed_nodes=members_text(cluster.members))
            machine.joins, machine.is_removed, machine.refusal = True, False, None
            machine.options = StartOptions(replaces=replaces, removes_replaced=replaces is not None)
            self._commands.on_launch()
            machine.start()
        incarnation = machine.incarnation

        def check_runs():
            if not machine.is_alive or machine.incarnation != incarnation:
                raise NodeEnded(machine.refusal or "it left no message", START_REFUSED if machine.refusal else 1)

        check_runs()
        return JoinWatch(self.address, check_runs, self._commands.output.append, replaces=replaces)

    def put_aside(self, identifier):
        machine, settings = self._machine, self.settings
        if not has_files_of_node(machine.disk):
            raise CommandRefused("the directory holds nothing of a node")
        address = LocalAddress(*self.address, settings.local_data_port, settings.local_client_port)
        successor = Identity(machine.draws.choice(IDENTIFIERS), address, joins=True)
        machine.has_other_disk = True
        return self.directory / set_node_aside(machine.disk, identifier, successor)


def identity_on(machine):
    """The identity on the disk that is in a machine, or None if the disk is empty."""
    return machine.node.identity if machine.is_alive else IdentityStore(machine.disk).load()


class _MetaCalls:
    """Stands in for a `MetaClient`."""

    def __init__(self, commands, address):
        self._commands = commands
        self._address = address

    def remove_node(self, ip, meta_port, identifier):
        return self._commands.call(self._address, "removeNode", node_struct(Node(ip, meta_port, identifier or 0, 0)))

    def set_replicas(self, count):
        self._commands.call(self._address, "setReplicas", count)

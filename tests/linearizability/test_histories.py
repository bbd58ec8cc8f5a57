"""Porcupine judges what plain Thrift clients see of real nodes, during kills, network splits and changes of nodes."""

import random
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from itertools import product

import pytest
from thriftpy2.thrift import TApplicationException

from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.errors import RequestError
from tests.linearizability.clients import (
    BROKEN,
    DATA_PORT,
    DEVICES,
    META_PORT,
    STRONG_READS,
    WEAK_READ,
    WRITES,
    Clients,
    Connections,
    connect,
)
from tests.linearizability.history import NEVER_NS, Operation, Porcupine, load, save
from tests.nodes.rig import CLUSTER
from tests.process.conftest import wait_for
from tests.process.machines import CLIENT_PORT, play, wait_until_serving

pytestmark = [pytest.mark.process, pytest.mark.long]

SEED = 1
OPERATIONS_OF_STEP = 60
"""Each fault lasts until the clients have completed so many writes, and so many strong reads."""
OLD_DAY_MS = -10 * 86_400_000
KEPT_ENTRIES = 20
"""A leader keeps so many entries in its log, and ten times as many in its archive."""
AGREE = -1
"""The response of `removeNode` if the removal has begun."""


@pytest.fixture(scope="module")
def porcupine(tmp_path_factory):
    return Porcupine(tmp_path_factory.mktemp("porcupine"))


@pytest.fixture(scope="module")
def history(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    play(faults_and_changes, directory)
    return load(directory / "history.json")


def test_strong_reads_and_writes_are_linearizable(porcupine, history, tmp_path):
    strong = [operation for operation in history if operation.method != WEAK_READ]
    assert {*WRITES, *STRONG_READS} == {operation.method for operation in strong if operation.ended_ns != NEVER_NS}
    verdicts = porcupine.judge(strong, tmp_path / "strong")
    sys.stdout.write(f"{len(strong)} operations on {len(verdicts)} registers\n")
    assert {"Ok"} == set(verdicts.values()), f"see {tmp_path}"


def test_the_check_fails_with_weak_reads(porcupine, history, tmp_path):
    assert any(operation.value for operation in history if operation.method == WEAK_READ), "weak reads see no point"
    verdicts = list(porcupine.judge(history, tmp_path / "weak").values())
    sys.stdout.write(f"{verdicts.count('Illegal')} of {len(verdicts)} registers are not linearizable\n")
    assert "Illegal" in verdicts


def write(value, called, ended):
    return Operation(0, "r", "insert", True, value, called, ended)


def read(value, called, ended):
    return Operation(1, "r", "select", False, value, called, ended)


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        pytest.param([write(1, 0, 9), read(0, 1, 2), read(1, 3, 4)], "Ok", id="reads during a write"),
        pytest.param([write(1, 0, NEVER_NS), write(2, 1, 2), read(1, 3, 4)], "Ok", id="late unknown write"),
        pytest.param([write(1, 0, 1), read(0, 2, 3)], "Illegal", id="lost write"),
        pytest.param([write(1, 0, 9), read(1, 1, 2), read(0, 3, 4)], "Illegal", id="read goes back"),
        pytest.param([read(1, 0, 1)], "Illegal", id="refused write took effect"),
        pytest.param(
            [write(1, 0, NEVER_NS), read(1, 1, 2), write(2, 3, 4), read(1, 5, 6)], "Illegal", id="write applied twice"
        ),
    ],
)
def test_the_checker_knows_a_register(porcupine, tmp_path, operations, expected):
    assert {"r": expected} == porcupine.judge(operations, tmp_path / "known")


def faults_and_changes(site):
    """A node comes back in each way that there is. Then two nodes join, and two leave.

    A kill or a split strikes during each change, and between the changes.
    """
    machines = site.machines(5)
    site.init(machines, http_port=0, rpc_port=0, pg_port=0, open_cluster_ports="true", log_keep_entries=KEPT_ENTRIES)
    cluster = Cluster(machines[:3])
    cluster.return_from_archive(machines[0])
    cluster.return_by_copy(machines[1])
    cluster.return_with_damage(machines[2])
    for new, faults in zip(machines[3:], [(cluster.split, cluster.kill), (cluster.kill, cluster.split)], strict=True):
        during_addition, during_removal = faults
        cluster.split(cluster.leader())
        cluster.kill(cluster.leader())
        cluster.cut_one_link()
        with cluster.adding(new):
            during_addition(cluster.draw.choice(cluster.members))
        with cluster.removing(cluster.members[0]):
            during_removal(cluster.draw.choice(cluster.members))
    cluster.wait_for_operations("the end")
    cluster.clients.stop()
    cluster.clients.read_all(cluster.members[0].ip)
    save(cluster.clients.history, site.directory / "history.json")
    sys.stdout.write(f"{sorted(cluster.clients.outcomes.items())}\n")


class Cluster:
    """The nodes, their clients, and what can happen to them."""

    def __init__(self, machines):
        self.members = list(machines)
        self.draw = random.Random(SEED)
        self.clients = Clients(SEED)
        self._processes = {}
        for machine in machines:
            self._start(machine)
        wait_until_serving(machines)
        with ExitStack() as stack:
            connections = Connections(machines[0].ip, stack, timeout_ms=60_000)
            for device in DEVICES:
                connections.execute(f"SET STORAGE GROUP TO {device.removesuffix('.d')}")
                connections.execute(f"CREATE TIMESERIES {device}.v WITH DATATYPE=INT64, ENCODING=PLAIN")
        for machine in machines:
            self.clients.add(machine.ip)
        self.wait_for_operations("the start")

    def leader(self):
        """The machine that leads the most groups."""

        def led_count(machine):
            report = report_of(machine)
            return sum(group.role == "leader" for group in report.groups) if report else 0

        return max(self.members, key=led_count)

    def wait_for_operations(self, step):
        since_ns = time.monotonic_ns()

        def is_enough():
            counts = [len(self.clients.completed_since(since_ns, methods)) for methods in (WRITES, STRONG_READS)]
            return min(counts) >= OPERATIONS_OF_STEP

        wait_for(is_enough, f"the clients are served during {step}")
        sys.stdout.write(f"{step}: {(time.monotonic_ns() - since_ns) / 1e9:.0f} s\n")

    # -- faults

    def kill(self, machine):
        with self._dead(machine):
            self.wait_for_operations(f"the death of {machine.ip}")

    def return_from_archive(self, machine):
        with self._dead(machine):
            self._fill_logs(machine, KEPT_ENTRIES)
            wait_for(lambda: any(files_of(each, "raft/archive/*/*") for each in self.members), "a leader archives")
        self.wait_for_operations(f"the return of {machine.ip}")

    def return_by_copy(self, machine):
        """The node keeps the files of an old day, and fetches those of the registers."""
        self._fill_logs(machine, 1, first_time=OLD_DAY_MS)
        old_files = files_of(machine, "data/*/*/*.parquet")
        with self._dead(machine):
            self._fill_logs(machine, 10 * KEPT_ENTRIES)
        wait_for(lambda: "snapshot_installed" in log_of(machine), "the node has copied what it lacked")
        assert old_files & files_of(machine, "data/*/*/*.parquet"), "the copy has kept no file"
        self.wait_for_operations(f"the return of {machine.ip}")

    def return_with_damage(self, machine):
        with self._dead(machine):
            newest = max(files_of(machine, "data/*/*/*.parquet"), key=lambda path: path.stat().st_mtime)
            newest.write_bytes(newest.read_bytes()[:-20])
        wait_for(lambda: not newest.exists(), "the node has replaced its damaged file")
        self.wait_for_operations(f"the repair of {machine.ip}")

    @contextmanager
    def _dead(self, machine):
        self._processes[machine].kill()
        self._processes[machine].wait()
        yield
        self._start(machine)
        wait_until_serving([machine])

    def _fill_logs(self, machine, entries, first_time=0):
        """Give each database so many entries through another node, and flush them."""
        other = next(each for each in self.members if each is not machine)
        with other.session(repeatable=True) as session:
            for device, number in product(DEVICES, range(entries)):
                session.insert_row(device, first_time + number, ["filler"], [number])
            session.execute("FLUSH")

    def split(self, machine):
        """The other nodes cannot reach this one, but its clients can."""
        self._cut(machine, [other for other in self._processes if other is not machine])

    def cut_one_link(self):
        one, other = self.draw.sample(self.members, 2)
        self._cut(one, [other])

    def _cut(self, machine, others):
        ips = ", ".join(other.ip for other in others)
        machine.filter(f"ip saddr {{ {ips} }} drop")
        self.wait_for_operations(f"the cut between {machine.ip} and {ips}")
        machine.filter("")
        wait_until_serving([machine])

    # -- changes of nodes

    @contextmanager
    def adding(self, machine):
        """The new node calls `addNode`. The block runs once the cluster has registered it."""
        self._start(machine, "-a")
        self.clients.add(machine.ip)
        wait_for(lambda: self._is_member(machine), f"the cluster knows {machine.ip}")
        yield
        self.members.append(machine)
        wait_for(self._is_settled, f"{machine.ip} has its data")

    @contextmanager
    def removing(self, machine):
        """The block runs once `removeNode` has agreed."""
        self.members.remove(machine)
        wait_for(lambda: AGREE == self._ask_for_removal(machine), f"the removal of {machine.ip} begins")
        yield
        wait_for(self._is_settled, f"{machine.ip} is gone")

    def _ask_for_removal(self, machine):
        try:
            with connect(CLUSTER.TSMetaService, self.draw.choice(self.members).ip, META_PORT, 30_000) as meta:
                return meta.removeNode(CLUSTER.Node(machine.ip, META_PORT, 0, 0))
        except (*BROKEN, TApplicationException):
            return None

    def _is_member(self, machine):
        report = report_of(self.members[0])
        return report is not None and machine.ip in [node.ip for node in report.members]

    def _is_settled(self):
        ips = {machine.ip for machine in self.members}
        reports = map(report_of, self.members)
        return all(report and not report.change and ips == {node.ip for node in report.members} for report in reports)

    def _start(self, machine, mode="-s"):
        if machine not in self._processes:
            machine.configure(seed_nodes=",".join(f"{each.ip}:{META_PORT}:{DATA_PORT}" for each in self.members))
        command = [*machine.inside, sys.executable, "-m", "iotdb_cluster", mode]
        self._processes[machine] = subprocess.Popen(command, cwd=machine.home)


def files_of(machine, pattern):
    return set((machine.home / "data").glob(pattern))


def log_of(machine):
    return (machine.home / "data" / "log" / "node.log").read_text()


def report_of(machine):
    try:
        return ask_health((machine.ip, CLIENT_PORT), confirm=False)
    except RequestError:
        return None

"""A cluster of node processes on this machine, in one directory.

`cluster.json` in the directory keeps the ports of the nodes, so the same directory is always the same cluster. Nothing
restarts a node that dies, except `start_node`.
"""

import fcntl
import itertools
import json
import os
import random
import re
import signal
import socket
import subprocess
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from iotdb_cluster.client.admin.calls import ask_current_report, ask_report
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration, remember_secret
from iotdb_cluster.errors import NotAuthenticated, StartRefused
from iotdb_cluster.server.node.configuration.config import load_file
from iotdb_cluster.server.node.configuration.variables import without_settings
from iotdb_cluster.settings import PG_PORT, RPC_PORT, Settings, new_secret
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import make_directories, make_private_directory, write_file
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.processes.exits import explain_exit
from iotdb_cluster.types.status.report import Report

LOOPBACK = "127.0.0.1"
REMEMBERED = "cluster.json"
PORTS = range(16_000, 32_000)
"""The ports to choose from.

The system uses higher ports for outgoing connections, which could take the port of a node that is down.
Lower ones include the default `pg_port`, which another node could take.
"""

FIRST_HTTP_PORT = 18_080

START_ATTEMPTS = 5
"""How many times to try starting a cluster if other programs keep taking its ports first."""

READY_TIMEOUT_S = 120.0
STOP_TIMEOUT_S = 10.0
POLL_S = 0.05
ANSWER_TIMEOUT_MS = 1_000


@dataclass(slots=True)
class LocalNode:
    """One node of a local cluster: its ports, its directory, and its process if this program has started it."""

    meta_port: int
    data_port: int
    client_port: int
    directory: Path
    rpc_port: int = 0
    ip: str = LOOPBACK
    http_port: int = 0
    """The port of the node's HTTP gateway, or 0 if it has none."""
    process: subprocess.Popen[bytes] | None = None
    identifier: int | None = None
    scheme: str = "http"
    gateway_log_start: int = 0
    """The byte offset in the gateway's log at which the lines of the current run begin."""
    pg_port: int = 0
    """The port for standard SQL. Only nodes with a gateway have one."""

    @property
    def name(self) -> str:
        return self.directory.name

    @property
    def ports(self) -> set[int]:
        return {self.meta_port, self.data_port, self.client_port}

    @property
    def pid(self) -> int | None:
        """Return the ID of the node's process, even if that process has exited."""
        return None if self.process is None else self.process.pid

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def console(self) -> str:
        """Return the URL of the node's web console."""
        return f"{self.scheme}://{self.ip}:{self.http_port}"

    @property
    def has_cluster(self) -> bool:
        """Tell whether the node belongs to a cluster. From then on, the other nodes know it by its ports."""
        identity = IdentityStore(RealDisk(self.directory, read_only=True)).load()
        return identity is not None and identity.cluster_id is not None

    def why_no_gateway(self, report: Report) -> str:
        """Explain why the node's gateway is not serving yet, or return an empty string if it serves or is not wanted.

        This relies on the node's report, because another program might respond at the port, and a full disk loses log
        lines. Raises `StartRefused` if the gateway has refused to start.
        """
        from iotdb_cluster.server.node.children import gateway

        if not self.http_port or report.has_gateway:
            return ""
        if refusal := self.gateway_refusal():
            raise StartRefused(f"the gateway of {self.name}: {refusal}")
        return f"{self.console} is not served ({self.directory / gateway.LOG_FILE})"

    def gateway_refusal(self) -> str:
        """Return the reason why the gateway has refused to start, or an empty string if it has not."""
        refusal = re.search(r"^iotdb-cluster gateway: (.*)\n", self._gateway_output(), re.MULTILINE)
        return refusal[1] if refusal else ""

    def _gateway_output(self) -> str:
        from iotdb_cluster.server.node.children import gateway

        path = self.directory / gateway.LOG_FILE
        lines = path.read_bytes() if path.exists() else b""
        was_rotated = len(lines) < self.gateway_log_start
        return lines[0 if was_rotated else self.gateway_log_start :].decode(errors="replace")

    def report(self) -> Report:
        return ask_current_report((self.ip, self.meta_port))

    def described(self) -> dict[str, Any]:
        """Return this node's entry in the JSON line that `iotdb-cluster local` prints."""
        names = ("ip", "meta_port", "data_port", "client_port", "rpc_port", "http_port", "pg_port")
        ports = {name: getattr(self, name) for name in names}
        return ports | {"pid": self.pid, "identifier": self.identifier, "dir": str(self.directory)}


@dataclass(slots=True)
class LocalCluster:
    """The node processes of one cluster. `settings` are written into the configuration of each node."""

    directory: Path
    nodes: list[LocalNode]
    settings: dict[str, object]
    secret: str
    detached: bool = False
    """True if the nodes outlive this process, and are not stopped by Ctrl-C at its terminal."""
    has_chosen_client_ports: bool = False
    """True if the user has named the client ports. Then they are never replaced."""
    _held: ExitStack = field(default_factory=ExitStack)

    @classmethod
    def open(
        cls,
        directory: Path,
        *,
        node_count: int,
        client_port: int | None = None,
        settings: dict[str, object] | None = None,
        detached: bool = False,
        with_gateways: bool = False,
        with_tls: bool = False,
    ) -> LocalCluster:
        """Open the cluster in `directory`, or make a new one; does not start it. Raises `StartRefused`.

        A new cluster's client ports are `client_port`, `client_port + 1`, ..., or free ones. Gateways get the free
        ports from 18080 on, and their nodes serve standard SQL on the free ports from 15432 on.
        """
        if node_count < 1:
            raise StartRefused(f"nodes = {node_count}: must be 1 or more")
        directory = directory.resolve()
        make_directories(directory)
        with ExitStack() as on_error:
            _lock(directory, on_error)
            nodes = remembered_nodes(directory)
            if nodes:
                _check_same(directory, nodes, node_count, client_port)
            else:
                ports = enumerate(choose_ports(node_count, client_port), start=1)
                nodes = [LocalNode(*three, directory / f"node{number}") for number, three in ports]
                _remember(directory, nodes)
            secret = secret_of(directory)
            settings = {**(_tls_settings(directory) if with_tls else {}), **(settings or {})}
            held = on_error.pop_all()
        if with_gateways:
            free = _free_among(range(FIRST_HTTP_PORT, PORTS.stop), {port for node in nodes for port in node.ports})
            for node in nodes:
                node.http_port, node.scheme = next(free), "https" if with_tls else "http"
            taken = {port for node in nodes for port in (*node.ports, node.http_port)}
            free = _free_among(range(PG_PORT, PORTS.stop), taken)
            for node in nodes:
                node.pg_port = next(free)
        settings = {"replica_num": min(3, node_count), **settings}
        cluster = cls(
            directory, nodes, settings, secret, detached, has_chosen_client_ports=client_port is not None, _held=held
        )
        for node in nodes:
            node.rpc_port = _next_rpc_port(nodes)
            cluster._write_configuration(node)
        return cluster

    def start(self) -> None:
        for node in self.nodes:
            if not node.is_running:
                self.start_node(node)

    def start_on_free_ports(
        self,
        timeout_s: float = READY_TIMEOUT_S,
        *,
        give_up: Callable[[], bool] = lambda: False,
        on_wait: Callable[[], None] = lambda: None,
    ) -> None:
        """Start the nodes, and wait until they are ready and listen on all their ports. Raises `StartRefused`.

        Another program may take a port between its choice and the start of its node. Then all nodes start again, and
        the port that was taken is replaced by another one, for up to `START_ATTEMPTS` starts. Client ports that the
        user has chosen are never replaced, nor are the meta, data and client ports of an existing cluster. The
        arguments are those of `wait_until_ready`.
        """
        for attempt in range(1, START_ATTEMPTS + 1):
            self.start()
            try:
                self.wait_until_ready(timeout_s, give_up=give_up, on_wait=on_wait)
                self._check_optional_ports()
                return
            except StartRefused, NotAuthenticated:  # The latter comes from a node of another cluster at our port.
                self._stop_nodes()
                if attempt == START_ATTEMPTS or not self._replace_lost_ports():
                    raise

    def _check_optional_ports(self) -> None:
        """Raise `StartRefused` if a node did not get its `rpc_port` or `pg_port`.

        A node serves even without these ports, and then reports them as 0.
        """
        for node in self.nodes:
            if not node.rpc_port:
                raise StartRefused(f"{node.name}: another program took its rpc_port (see its log); start again")
            if node.http_port and not node.pg_port:
                raise StartRefused(f"{node.name}: another program took its pg_port (see its log); start again")

    def _replace_lost_ports(self) -> bool:
        """Choose new ports for those that other programs have taken, and tell whether any port has changed.

        The new ports are random. Two clusters that raced for the first free ports would otherwise race again. Raises
        `StartRefused` if a taken port must stay, because the user has chosen it or the cluster knows its node by it.
        """
        before = [node.described() for node in self.nodes]
        free = _free_ports(
            {port for node in self.nodes for port in (*node.ports, node.rpc_port, node.http_port, node.pg_port)}
        )

        def kept_if_free(port: int) -> int:
            return port if _is_free(port) else next(free)

        keeps_ports = any(node.has_cluster for node in self.nodes)
        for node in self.nodes:
            if self.has_chosen_client_ports:
                _check_client_port(node.client_port)
            if keeps_ports:
                self._check_kept_ports(node)
            else:
                node.meta_port, node.data_port = kept_if_free(node.meta_port), kept_if_free(node.data_port)
                node.client_port = node.client_port if self.has_chosen_client_ports else kept_if_free(node.client_port)
            # A port that is free now may have been taken at the start. So also replace those that the node has lost.
            node.rpc_port = kept_if_free(node.rpc_port) if node.rpc_port else next(free)
            if node.http_port:
                node.http_port = next(free) if node.gateway_refusal() else kept_if_free(node.http_port)
                node.pg_port = kept_if_free(node.pg_port) if node.pg_port else next(free)
        if before == [node.described() for node in self.nodes]:
            return False
        _remember(self.directory, self.nodes)
        for node in self.nodes:
            self._write_configuration(node)
        return True

    def _check_kept_ports(self, node: LocalNode) -> None:
        for port in sorted(node.ports):
            if not _is_free(port):
                raise StartRefused(
                    f"port {port} of {node.name}: is in use, and the cluster in {self.directory} keeps its ports; "
                    "stop the program that has it, or pass another --dir"
                )

    def add_node(self, **settings: object) -> LocalNode:
        """Start one more node, which asks to join the cluster. `wait_until_ready` returns once it has joined.

        `settings` override those of the cluster.
        """
        node = self.prepare_node(**settings)
        self.nodes.append(node)
        _remember(self.directory, self.nodes)
        self.start_node(node, mode="-a")
        return node

    def forget(self, node: LocalNode) -> None:
        """Leave out a removed node from now on, also when the cluster is opened again. Its directory stays."""
        self.nodes.remove(node)
        _remember(self.directory, self.nodes)

    def prepare_node(self, **settings: object) -> LocalNode:
        """Make the directory and configuration of a node that is not in the cluster yet."""
        free = _free_ports({port for node in self.nodes for port in node.ports})
        # The directory of a removed node stays, and no other node may use it.
        numbers = itertools.count(len(self.nodes) + 1)
        directory = next(path for path in (self.directory / f"node{number}" for number in numbers) if not exists(path))
        node = LocalNode(next(free), next(free), next(free), directory, _next_rpc_port(self.nodes))
        self._write_configuration(node, settings)
        return node

    def start_node(self, node: LocalNode, *, mode: str = "-s") -> None:
        """Start the process of a node. Its output goes to `output.txt` in its directory."""
        from iotdb_cluster.cli.local.background_node import spawn_node
        from iotdb_cluster.server.node.children import gateway

        gateway_log = node.directory / gateway.LOG_FILE
        node.gateway_log_start = gateway_log.stat().st_size if gateway_log.exists() else 0
        conf, output = node.directory / "conf", node.directory / "output.txt"
        node.process = spawn_node(conf, output, mode, detached=self.detached, environment=without_settings(os.environ))

    def wait_until_ready(
        self,
        timeout_s: float = READY_TIMEOUT_S,
        *,
        give_up: Callable[[], bool] = lambda: False,
        on_wait: Callable[[], None] = lambda: None,
    ) -> None:
        """Wait until every node knows the partition table, agrees on every group's leader, and has its gateway.

        Returns early if `give_up` returns True. Raises `StartRefused`, `NotAuthenticated` if a node of another cluster
        has one of the meta ports, or what `on_wait` raises between two polls.
        """
        missing = "no node has responded"
        for _ in Timeout(timeout_s).polls(POLL_S):
            if give_up():
                return
            for node in self.nodes:
                if not node.is_running:
                    raise StartRefused(f"{node.name} ended: {last_output(node)}")
            reports = [ask_report((node.ip, node.meta_port), timeout_ms=ANSWER_TIMEOUT_MS) for node in self.nodes]
            responses = [(node, report) for node, report in zip(self.nodes, reports, strict=True) if report is not None]
            missing = why_not_ready(reports) or max(node.why_no_gateway(report) for node, report in responses)
            if not missing:
                for node, report in responses:
                    node.identifier = report.node.identifier
                    # Another cluster that started at the same time may have taken the port first.
                    node.rpc_port, node.pg_port = report.rpc_port, report.pg_port
                return
            on_wait()
        raise StartRefused(f"not ready after {timeout_s:.0f} s: {missing}; see output.txt in {self.directory}/node*")

    def kill(self, node: LocalNode) -> None:
        """Kill the process of a node (SIGKILL), like a crash."""
        if node.process is not None:
            node.process.kill()
            node.process.wait()

    def stop(self) -> None:
        """Stop all nodes, and let other processes open the cluster."""
        self._stop_nodes()
        self._held.close()

    def _stop_nodes(self) -> None:
        """Send SIGTERM, and kill the nodes that still run after ten seconds."""
        running = [node.process for node in self.nodes if node.process is not None and node.is_running]
        for process in running:
            process.send_signal(signal.SIGTERM)
        timeout = Timeout(STOP_TIMEOUT_S)
        for process in running:
            try:
                process.wait(timeout.left_s)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def _write_configuration(self, node: LocalNode, own: Mapping[str, object] | None = None) -> None:
        seeds = ",".join(f"{each.ip}:{each.meta_port}:{each.data_port}" for each in self.nodes)
        values = {
            "local_ip": node.ip,
            "local_meta_port": node.meta_port,
            "local_data_port": node.data_port,
            "local_client_port": node.client_port,
            "rpc_port": node.rpc_port,
            "http_port": node.http_port,
            "pg_port": node.pg_port,
            "http_nodes": ",".join(f"{each.ip}:{each.client_port}" for each in self.nodes),
            "seed_nodes": seeds,
            "cluster_secret_file": str(self.directory / SECRET_FILE),
            "data_dir": ".",
            "log_file": "log/node.log",
            **self.settings,
            **(own or {}),
        }
        text = yaml.safe_dump(values, sort_keys=False)
        make_private_directory(node.directory)
        write_file(node.directory / "conf" / "iotdb-cluster.yaml", text.encode())
        with suppress(StartRefused):  # The node reports an invalid configuration when it starts.
            remember_configuration(load_file(node.directory / "conf").settings)
        remember_secret([(node.ip, node.meta_port), (node.ip, node.data_port)], self.secret)


SECRET_FILE = "secret"


def secret_of(directory: Path) -> str:
    """Return the secret stored in a cluster's directory, and create one first if the cluster is new."""
    file = directory / SECRET_FILE
    if not exists(file):
        write_file(file, f"{new_secret()}\n".encode(), 0o600)
    return file.read_text(encoding="ascii").strip()


def _tls_settings(directory: Path) -> dict[str, object]:
    """Issue a certificate for the local nodes, and return their TLS settings.

    All nodes share the certificate, as they share an address. An existing authority is reused.
    """
    from iotdb_cluster.cli.local.authority import Authority  # slow to import, and rarely needed

    Authority(directory / "authority").issue(directory / "tls", hosts=[LOOPBACK, "localhost"])
    files = {name: str(directory / getattr(Settings(), name)) for name in ("tls_ca", "tls_cert", "tls_key")}
    return {"client_tls": "require", "peer_tls": "require", **files}


def why_not_ready(reports: Sequence[Report | None]) -> str:
    """Explain why the cluster of these nodes is not ready, or return an empty string if it is.

    Ready means: all nodes know the same partition table, no change is under way, and the members of each group agree on
    a leader that leads.
    """
    known = [report for report in reports if report is not None]
    if len(known) < len(reports):
        return f"{len(reports) - len(known)} of {len(reports)} nodes do not respond"
    if blind := [str(report.node) for report in known if report.blind or report.table_version is None]:
        return f"{', '.join(blind)} knows no partition table"
    if len({report.table_version for report in known}) > 1 or len({report.members for report in known}) > 1:
        return "nodes know different partition tables"
    if changes := {report.change for report in known if report.change}:
        return min(changes)
    headers = [None, *(member.identifier for member in known[0].members)]
    for header in headers:
        views = [(report, group) for report in known for group in report.groups if group.header == header]
        leaders = {group.leader for _, group in views}
        name = "the meta group" if header is None else f"data group {header}"
        if len(leaders) != 1 or None in leaders:
            return f"{name} has no leader"
        if not any(group.role == "leader" and report.node.identifier in leaders for report, group in views):
            return f"the leader of {name} does not lead yet"
    return ""


def last_output(node: LocalNode) -> str:
    """Return the last line that a node has printed, or else logged. If a signal killed it, explain the signal."""
    status = None if node.process is None else node.process.poll()
    if status is not None and status < 0:
        return f"{explain_exit(status)} (see {node.directory / 'output.txt'})"
    for name in ("output.txt", "log/node.log"):
        path = node.directory / name
        lines = path.read_text(encoding="utf-8", errors="replace").split("\n") if path.exists() else []
        if said := [line for line in lines if line.strip()]:
            return said[-1]
    return f"exit status {status}"


def _lock(directory: Path, held: ExitStack) -> None:
    """Lock `directory`, so that no other process runs the same cluster."""
    file = held.enter_context((directory / "lock").open("a+"))
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        file.seek(0)
        raise StartRefused(f"{directory}: in use by process {file.read().strip() or '(unknown)'}") from None
    file.truncate(0)
    file.write(str(os.getpid()))
    file.flush()


def remembered_nodes(directory: Path) -> list[LocalNode]:
    """Return the nodes recorded in a directory's `cluster.json`, or an empty list for a new directory."""
    path = directory / REMEMBERED
    if not exists(path):
        return []
    try:
        nodes = json.loads(path.read_text(encoding="utf-8"))["nodes"]
        return [
            LocalNode(
                node["meta_port"], node["data_port"], node["client_port"], directory / node.get("name", f"node{number}")
            )
            for number, node in enumerate(nodes, start=1)
        ]
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise StartRefused(f"{path}: is not a remembered cluster: {error!r}") from error


def _check_same(directory: Path, nodes: list[LocalNode], node_count: int, client_port: int | None) -> None:
    """Raise `StartRefused` if the cluster in a directory has another number of nodes, or another first client port."""
    if len(nodes) != node_count:
        raise StartRefused(
            f"{directory}: holds a cluster of {counted(len(nodes), 'node')}, not {node_count}; "
            f"pass --nodes {len(nodes)}, or another --dir"
        )
    if client_port is not None and client_port != nodes[0].client_port:
        raise StartRefused(f"{directory}: its first client port is {nodes[0].client_port}, not {client_port}")


def _remember(directory: Path, nodes: list[LocalNode]) -> None:
    known = [
        {"name": each.name, "meta_port": each.meta_port, "data_port": each.data_port, "client_port": each.client_port}
        for each in nodes
    ]
    write_file(directory / REMEMBERED, json.dumps({"nodes": known}, indent=1).encode() + b"\n")


def choose_ports(node_count: int, client_port: int | None) -> list[tuple[int, int, int]]:
    """Choose free ports: meta, data and client port for each node."""
    wanted = [] if client_port is None else list(range(client_port, client_port + node_count))
    for port in wanted:
        if not 0 < port < 65_536:
            raise StartRefused(f"client_port = {client_port}: must be from 1 to {65_536 - node_count}")
        _check_client_port(port)
    free = _free_ports(wanted)
    return [
        (next(free), next(free), wanted[number] if client_port is not None else next(free))
        for number in range(node_count)
    ]


def _check_client_port(port: int) -> None:
    """Raise `StartRefused` if a port that the user has chosen is not free."""
    from iotdb_cluster.system.port_holders import is_outgoing

    if not _is_free(port):
        holder = "an outgoing connection has it, for up to a minute" if is_outgoing(port) else "is in use"
        raise StartRefused(f"client port {port}: {holder}; name others by --client-port, or none for free ones")


def _next_rpc_port(nodes: Sequence[LocalNode]) -> int:
    """Return the first free port at or above the default port of Apache IoTDB's clients.

    A port that is already the `rpc_port` of one of `nodes` is skipped.
    """
    return next(_free_among(range(RPC_PORT, PORTS.start), {node.rpc_port for node in nodes}))


def _free_ports(taken: Container[int]) -> Iterator[int]:
    """Yield free ports in random order.

    The order is unseeded, because two clusters that start at once must not try the same ports.
    """
    return _free_among(random.SystemRandom().sample(PORTS, len(PORTS)), taken)


def _free_among(candidates: Sequence[int], taken: Container[int]) -> Iterator[int]:
    yield from (port for port in candidates if port not in taken and _is_free(port))
    raise StartRefused(f"no free port from {min(candidates)} to {max(candidates)}")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((LOOPBACK, port))
        except OSError:
            return False
        return True

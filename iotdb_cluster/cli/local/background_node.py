"""Starts a node in the background, for `sbin/start-node.sh -d`, and for the commands of `node_orders.py`.

This module only needs the libraries of a node. So the scripts work on machines without the console command's libraries.
"""

import argparse
import errno
import json
import os
import random
import subprocess
import sys
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from iotdb_cluster.cli.local.node_orders import START_REFUSED, NodeOrders
from iotdb_cluster.cli.local.single_node import note_on_new_database
from iotdb_cluster.cli.local.stop_node import STOP_OUTLOOK, running_pid, stop_node, written_pid
from iotdb_cluster.client.admin.calls import ask_has_default_password, ask_report, refusal_at
from iotdb_cluster.client.admin.changes.joining import JoinWatch
from iotdb_cluster.client.admin.changes.start_progress import start_progress
from iotdb_cluster.client.admin.changes.watch import how_to_watch
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import ClusterError, CommandRefused, Corruption, NodeEnded, NotAuthenticated, StartRefused
from iotdb_cluster.protocol.network.dialer import redirect
from iotdb_cluster.protocol.network.listening_socket import bound_socket
from iotdb_cluster.protocol.network.local_node import known_members, members_text, own_redirects
from iotdb_cluster.server.node.configuration.config import default_password_warning, load, sql_port_notice
from iotdb_cluster.server.node.configuration.paths import as_named
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.storage.logstore.earlier_node import has_files_of_node, set_node_aside
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, IdentityStore, LocalAddress
from iotdb_cluster.system.interruptions import NOTHING_CHANGED, explain_interruption
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.system.new_files import make_directories, make_private_directory
from iotdb_cluster.system.option_defaults import CONFIGURED
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.topology.zones import IDENTIFIERS
from iotdb_cluster.types.identity import NodeId, address_text
from iotdb_cluster.types.processes.exits import explain_exit
from iotdb_cluster.types.status.report import Report

OUTPUT_FILE = "log/output.txt"
"""The file in the data directory that receives the output of a node running in the background."""
LOG_FILE = "log/node.log"
"""The log of a node in the background if `log_file` is not set. Unlike `OUTPUT_FILE`, it is rotated."""

START_TIMEOUT_S = 120.0
GATEWAY_TIMEOUT_S = 60.0
LEADER_TIMEOUT_S = 10.0
"""How long a node may look for the leaders of its groups. After that, the script reports that there are none."""

POLL_S = 0.1
STILL_STARTING = 3
"""The exit status if the node is still starting, for example reading its log, when the script stops waiting."""

Say = Callable[[str], None]


class BackgroundNode:
    """A node on this machine, described by a configuration directory, that can be started or joined to a cluster.

    Another node may be using the same address or data directory. So a report is trusted only if it comes from the
    process that holds the directory, at the configured address. `own_report` checks that.

    Without `to_start`, the object is only used to look, so the directory may belong to another user.
    """

    def __init__(self, conf: Path, say: Say, *, to_start: bool = True) -> None:
        self.conf = conf
        self._configuration = load(conf)
        self.settings: Settings = self._configuration.settings
        self.directory = Path(self.settings.data_dir)
        if to_start:
            _check_owner(self.directory)
        self.address: Address = (self.settings.local_ip, self.settings.local_meta_port)
        remember_configuration(self.settings)
        redirect(own_redirects(self.settings))  # This node runs on this machine, even if it has never done so before.
        self._say = say
        self._read_from: dict[Path, int] = {}
        self.outlook = NOTHING_CHANGED
        """The message that tells the user what happens to the node if the command is interrupted now."""

    # -- start ---------------------------------------------------------------------------------------------------------

    def start(self, *, show_address: bool = False) -> int:
        """Start the node as a seed node. Wait until it serves, or until it is known what it waits for.

        The wait also ends if the node knows its cluster, but still lacks leaders after `LEADER_TIMEOUT_S`. Returns the
        exit status for a script: 0, or `STILL_STARTING` after `START_TIMEOUT_S`. If the node exits, this raises
        `NodeEnded` with its last message.
        """
        if self.is_running:
            pid = running_pid(self.directory)
            if pid is not None:
                self._check_address_of(pid)
            raise CommandRefused(f"the node in {self.directory} runs already{f' as process {pid}' if pid else ''}")
        if show_address:
            self._say(self._configuration.summary)
        if note := note_on_new_database(self.conf):
            self._say(note)
        is_http_port_taken = self._is_http_port_taken()
        self.outlook = "the node continues to start in the background. 'iotdb-cluster status' shows when it serves"
        process = self._run("-s", *(["--show-address"] if show_address else []))
        election: Timeout | None = None
        for _ in Timeout(START_TIMEOUT_S).polls(POLL_S):
            report = self.own_report(process)
            state = start_progress(report)
            if process.poll() is not None:
                raise NodeEnded(self._cause_of_exit(process.returncode), process.returncode)
            election = (election or Timeout(LEADER_TIMEOUT_S)) if state.is_up else None
            if state.is_settled or (election is not None and election.has_passed):
                self._say(f"node started as process {process.pid}: {state.words}")
                if show_address and state.is_up and state.is_settled and report is not None:
                    self._show_addresses(report)
                elif is_http_port_taken:
                    self._say(self._no_http_line())
                return 0
        self._say(
            f"process {process.pid} still starts after {START_TIMEOUT_S:.0f} s; its log is in {self.directory}/log"
        )
        return STILL_STARTING

    @property
    def is_running(self) -> bool:
        """Tell whether some process is using the data directory."""
        return is_in_use(self.directory / LOCK_FILE)

    def own_report(self, process: subprocess.Popen[bytes] | None = None) -> Report | None:
        """Fetch the report of this node, or return None while it does not respond.

        `process` is the node's process, if the caller has started it. The report of another node is never returned. If
        the pid file shows that the directory and the address belong to different nodes, this raises `CommandRefused`.
        """
        pid = running_pid(self.directory) if process is None else written_pid(self.directory)
        if pid is None and process is None:
            # The node is still starting, its pid file is gone, or its process id belongs to another namespace.
            report = ask_report(self.address, timeout_ms=2_000)
            return report if report is not None and self._is_from_directory(report) else None
        if pid is None or (process is not None and pid != process.pid):
            return None
        self._check_address_of(pid)
        report = ask_report(self.address, timeout_ms=2_000)
        if report is not None and report.pid != pid:
            raise CommandRefused(
                f"{address_text(self.address)} is the address of node {report.node.identifier} (process {report.pid}), "
                f"but {self.directory} is in use by process {pid}: correct local_ip or local_meta_port in {self.conf}"
            )
        return report

    def _is_from_directory(self, report: Report) -> bool:
        """Tell whether the data directory is in use, and belongs to the node that sent this report."""
        identity = self.identity()
        if identity is None or identity.identifier != report.node.identifier:
            return False
        return (identity.address.ip, identity.address.meta_port) == self.address and self.is_running

    def _check_address_of(self, pid: int) -> None:
        """Raise `CommandRefused` if the process that serves from the directory was started with another address."""
        identity = self.identity()
        if identity is not None and (address := (identity.address.ip, identity.address.meta_port)) != self.address:
            raise CommandRefused(
                f"{self.directory} is in use by node {identity.identifier} at {address_text(address)} (process {pid}), "
                f"but {self.conf} describes a node at {address_text(self.address)}: give it a data_dir of its own"
            )

    def _show_addresses(self, report: Report) -> None:
        if self.settings.http_port:
            self._say(self._console_line())
        if self.settings.pg_port:
            self._say(sql_port_notice(self.settings, report))
        if warning := default_password_warning(self.settings):
            # A node without a majority cannot tell yet. It logs the warning when it can.
            with suppress(ClusterError):
                if ask_has_default_password([(self.settings.local_ip, self.settings.local_client_port)]):
                    self._say(f"warning: {warning}")

    def _console_line(self) -> str:
        """Wait for the node to print the address of its HTTP gateway, and return that line, or else a warning."""
        for _ in Timeout(GATEWAY_TIMEOUT_S).polls(POLL_S):
            lines = [line for path in self._logs() for line in self._new_lines(path)]
            if shown := [line for line in lines if line.startswith("open http")]:
                return shown[0]
            if any("gateway_ended" in line or "node_ends" in line for line in lines):
                break
        return self._no_http_line()

    def _no_http_line(self) -> str:
        return f"warning: HTTP is not served on port {self.settings.http_port}; see {self.directory}/log/gateway.log"

    def _is_http_port_taken(self) -> bool:
        """Tell whether another program already has the HTTP port.

        The gateway starts after the node, and scripts do not wait for it, but this one failure can be detected in
        advance.
        """
        if not self.settings.http_port:
            return False
        try:
            bound_socket((self.settings.http_bind_address, self.settings.http_port)).close()
        except OSError as error:
            return error.errno == errno.EADDRINUSE
        return False

    def _run(self, *options: str) -> subprocess.Popen[bytes]:
        self._configuration.print_notices()
        make_private_directory(self.directory)
        make_directories(self.directory / "log")
        self._skip_old_lines()
        environment = None if self.settings.log_file else os.environ | {"IOTDB_LOG_FILE": LOG_FILE}
        return spawn_node(self.conf, self.directory / OUTPUT_FILE, *options, detached=True, environment=environment)

    def _skip_old_lines(self) -> None:
        """Make `_new_lines` ignore what the logs contain now, because it may come from earlier runs of the node."""
        self._read_from = {path: path.stat().st_size for path in self._logs() if path.exists()}

    def _logs(self) -> tuple[Path, ...]:
        return (self.directory / OUTPUT_FILE, self.directory / (self.settings.log_file or LOG_FILE))

    def _new_lines(self, path: Path) -> list[str]:
        text = path.read_bytes()[self._read_from.get(path, 0) :] if path.exists() else b""
        return [line.strip() for line in text.decode(errors="replace").splitlines() if line.strip()]

    def _cause_of_exit(self, status: int) -> str:
        """Describe why the node has exited: by its last message, or by the signal that left it no time for one."""
        if status < 0:
            return f"{explain_exit(status)} (see {self.directory / OUTPUT_FILE})"
        return self._last_message()

    def _last_message(self) -> str:
        """Return the message that best explains the node's exit, with the path of the file that has it.

        The log file is read only if the node has printed nothing. The message is the reason in the file's last
        `node_ends` line, or else the file's last line. Only lines count that were written since this object
        started the node or began to watch it.
        """
        for path in self._logs():
            if lines := self._new_lines(path):
                # Other threads may still log after the line with the reason for the end.
                last = next((line for line in reversed(lines) if "node_ends" in line), lines[-1])
                return f"{_reason(last)} (from {path})"
        return f"it left no message (see {self.directory}/log)"

    # -- join a running cluster ----------------------------------------------------------------------------------------

    def member_reports(self, *, listens: bool) -> Generator[Report]:
        """Yield the reports of members of any cluster: of the seed nodes, and of the members that this node knew.

        With `listens`, the nodes that call this address follow, unless this node is running. That takes some seconds.
        """
        named = (*self.settings.seeds, *known_members(self.settings))
        yield from filter(None, map(self._member_report, dict.fromkeys((node.ip, node.meta_port) for node in named)))
        if listens and not self.is_running:
            # The server and its logging take long to import, and the scripts that only start a node need neither.
            from iotdb_cluster.cli.local.calling_members import calling_members

            self._say(f"listening for members that call {address_text(self.address)}")
            with closing(calling_members(self.settings)) as callers:
                yield from filter(None, map(self._member_report, callers))

    def _member_report(self, address: Address) -> Report | None:
        try:
            report = ask_report(address, timeout_ms=2_000)
        except NotAuthenticated as error:
            self._say(error.message)
            return None
        if report is None and (refusal := refusal_at(address)):
            self._say(refusal)
        return None if report is None or report.blind else report

    def join(self, timeout_s: float, cluster: Report | None = None, replaces: NodeId | None = None) -> JoinWatch:
        """Start the node unless it is running, wait until it responds, and return a watcher for its join.

        The node joins `cluster`, or else the cluster of its seed nodes.
        """
        options = ["-a"] if replaces is None else ["-a", f"--replaces={replaces}", "--then-remove"]
        if cluster is not None:
            options += ["--seed-nodes", members_text(cluster.members)]
        change = "continues to join" if replaces is None else f"continues to replace node {replaces}"
        self.outlook = f"the new node keeps running in the background, and {change}. {how_to_watch()}"
        self._skip_old_lines()
        process = None if self.is_running else self._run(*options)

        def check_runs() -> None:
            if process is not None and process.poll() is not None:
                raise NodeEnded(self._cause_of_exit(process.returncode), process.returncode)
            if process is None and not self.is_running:
                raise NodeEnded(self._last_message(), 1)

        for _ in Timeout(timeout_s).polls(POLL_S):
            if self.own_report(process) is not None:
                return JoinWatch(self.address, check_runs, self._say, replaces=replaces)
            check_runs()
        raise CommandRefused(f"the node does not respond after {timeout_s:.0f} s: see {self.directory}/log")

    def identity(self) -> Identity | None:
        """Load the directory's identity, or return None if the directory is new or the identity is damaged."""
        if not (self.directory / IDENTITY_FILE).exists():
            return None
        try:
            return IdentityStore(RealDisk(self.directory, read_only=True)).load()
        except Corruption:
            return None

    def put_aside(self, identifier: NodeId | None) -> Path:
        """Move the files of the directory's node into a subdirectory and return it, and create a new identity."""
        if not has_files_of_node(RealDisk(self.directory, read_only=True)):
            raise CommandRefused(
                f"{self.directory}: holds nothing of a node; "
                "'iotdb-cluster replace OLD_IDENTIFIER' puts a new one there"
            )
        address = LocalAddress(*self.address, self.settings.local_data_port, self.settings.local_client_port)
        successor = Identity(NodeId(random.choice(IDENTIFIERS)), address, joins=True)
        self.outlook = "the old files are being set aside, and no new node runs yet. Run the same command to continue"
        with closing(RealDisk(self.directory)) as disk:
            return self.directory / set_node_aside(disk, identifier, successor)


def spawn_node(
    conf: Path, output: Path, *options: str, detached: bool, environment: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Start a node process that appends its output to `output`. If it is `detached`, it outlives this process."""
    # Only under its usual name may the directory be absent, for a node that its variables describe.
    place = as_named(conf) if conf.exists() else conf
    command = command_for("iotdb_cluster", *options, "-c", str(place))
    with output.open("ab") as file:
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=detached, env=environment
        )


def _check_owner(directory: Path) -> None:
    """Raise `CommandRefused` if root would start the node of another user."""
    identity = directory / IDENTITY_FILE
    if os.geteuid() == 0 and identity.exists() and (owner := identity.stat().st_uid) != 0:
        raise CommandRefused(
            f"{directory}: belongs to user {owner}, who could not open the files of a node that root starts: run this "
            f"command with sudo -u '#{owner}'"
        )


def _reason(line: str) -> str:
    """Extract the reason from a node's final JSON log line. Return any other line without the program's name."""
    try:
        return str(json.loads(line)["reason"])
    except ValueError, KeyError, TypeError:
        return line.removeprefix("iotdb-cluster: ")


def main(arguments: Sequence[str] | None = None) -> int:
    """Start a node in the background, or stop it, for the scripts of `sbin/`. Returns the exit status."""
    parser = argparse.ArgumentParser(prog="start a node in the background")
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("-s", "--start", action="store_true", help="as a seed node, or again")
    mode.add_argument("-a", "--add", action="store_true", help="and add it to the cluster of its seed nodes")
    mode.add_argument("--stop", action="store_true", help="stop it instead")
    parser.add_argument("-c", "--conf", type=Path, default=CONFIGURED)
    parser.add_argument("--timeout", type=float, default=3_600.0, help="seconds to wait until it is added")
    options = parser.parse_args(arguments)
    try:
        if options.stop:
            with explain_interruption(lambda: STOP_OUTLOOK):
                print(stop_node([options.conf]))
            return 0
        say = partial(print, flush=True)
        node = BackgroundNode(options.conf, say)
        with explain_interruption(lambda: node.outlook):
            if options.start:
                return node.start()
            NodeOrders(node, say).add(options.timeout)
    except ClusterError as error:
        print(f"iotdb-cluster: {error}", file=sys.stderr)
        if isinstance(error, NodeEnded):
            return error.status
        return START_REFUSED if isinstance(error, StartRefused) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

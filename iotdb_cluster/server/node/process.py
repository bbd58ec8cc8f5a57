"""A node as a process: real disk, clock, threads and sockets around a `ClusterNode`."""

import gc
import random
import secrets
import signal
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import structlog

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.startup.group_maker import store_settings
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.metrics import Metrics
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.network.host_names import host_name
from iotdb_cluster.protocol.rpc.dispatch import Service
from iotdb_cluster.protocol.rpc.frames import TransportLimits
from iotdb_cluster.protocol.rpc.listener import ThriftServer
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.server.node.ballast_keeper import BallastKeeper, probe_bytes
from iotdb_cluster.server.node.certificates import expiry_meter, node_certificates
from iotdb_cluster.server.node.children.gateway import GatewaySupervisor
from iotdb_cluster.server.node.children.sql_link import SqlProcessLink
from iotdb_cluster.server.node.children.sql_port import SqlPortSupervisor
from iotdb_cluster.server.node.cluster_node import ClusterNode
from iotdb_cluster.server.node.configuration.config import password_cost
from iotdb_cluster.server.node.host.systemd import notify, send_watchdog_messages
from iotdb_cluster.server.node.members_file import keep_members_file
from iotdb_cluster.server.node.peers.peer_connection import Connector
from iotdb_cluster.server.node.peers.transport import PeerTransport
from iotdb_cluster.server.node.seen_members import SeenMembers
from iotdb_cluster.server.node.threads import Background, Shutdown, Turns
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.statements.running_queries import port_queries
from iotdb_cluster.server.services.backups import BackupService
from iotdb_cluster.server.services.current.record_batches import current_codec
from iotdb_cluster.server.services.devices import DeviceService
from iotdb_cluster.server.services.methods import client_service, current_client_service, data_service, meta_service
from iotdb_cluster.server.services.peers.trust import accepts_empty_secret
from iotdb_cluster.server.services.pipes import PipeService
from iotdb_cluster.server.services.relations import RelationService
from iotdb_cluster.server.services.standard_sql import StandardSqlService
from iotdb_cluster.server.services.v2020.client import ClientService
from iotdb_cluster.server.services.v2020.row_batches import node_codec
from iotdb_cluster.server.services.watched_changes import WatchedChangeService
from iotdb_cluster.settings import Settings, new_secret
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.journal import Journal
from iotdb_cluster.storage.logstore.settings import JournalSettings
from iotdb_cluster.system.allocators import keep_freed_memory, return_freed_memory, watch_leftovers
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.system.budgets.large_queries import LargeQueries
from iotdb_cluster.system.interruptions import print_interruption
from iotdb_cluster.system.machine_memory import read_memory
from iotdb_cluster.system.new_files import close_to_others, make_private_directory
from iotdb_cluster.system.open_files import allow_open_files
from iotdb_cluster.system.owner_secret import provide_owner_secret, record_owner_secret
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.helpers.name_caches import forget_names
from iotdb_cluster.types.helpers.passwords import Hasher
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.status.report import ProcessReport

log = structlog.get_logger()

GRACE_S = 1.0
"""How long the running calls of clients get to finish when the node stops.

After that, the calls that have had no effect yet are refused.
"""

CALLS_TIMEOUT_S = 1.5
"""How long a stopping node waits, after `GRACE_S`, for calls that still run.

A caller that is cut off after that does not learn the outcome of its call.
"""

STOP_TIMEOUT_S = 1.0
"""How long a stopping node waits for each of its event loop, background threads and connections to end."""

STOP_ALL_S = 4.5
"""The time that the steps of a stop share, so that it normally takes less than 5 s. See `STOP_LEAST_S`."""

STOP_LEAST_S = 0.2
"""The time that each remaining component of a stopping node still gets after `STOP_ALL_S` is over."""


class NodeProcess:
    """Runs a node as a process, with its threads, ports and child processes.

    `show_end` is called with the reason when the node exits, unless a signal has stopped it. If `gateway` is given, the
    node runs up to two child processes, each only if its port is set: the HTTP gateway, and the process that serves the
    PostgreSQL port.
    """

    def __init__(
        self,
        settings: Settings,
        options: StartOptions,
        *,
        gateway: GatewaySupervisor | None = None,
        show_end: Callable[[str], None] = lambda reason: None,
    ) -> None:
        # The zone is found once, so that the ports agree. The confined SQL process could not find it by itself.
        self._settings = settings = replace(settings, time_zone=settings.default_zone)
        self._options = options
        self._gateway = gateway
        self._gateway_key = new_secret()
        self._is_stopping = threading.Event()
        self._end = Shutdown(show_end)
        self._clock = MonotonicClock()
        own = node_certificates(settings) if settings.has_tls else None
        self._peer_tls = Tls.in_mode(settings.peer_tls, own, verifies_callers=True)
        self._client_tls = Tls.in_mode(settings.client_tls, own, verifies_callers=settings.tls_client_certificates)
        _keep_others_out(Path(settings.data_dir))
        self._disk = RealDisk(Path(settings.data_dir))
        self._owner_secret, self._owner_secret_file = _owner_secret(settings)
        limits = Limits(frame_bytes=settings.frame_max_mb * MIB, elements=settings.element_max_count)
        codec = node_codec(limits)
        draw = random.Random().randint  # seeded by the system, so that nodes draw different numbers
        self._turns = Turns(lambda: self._node.turn(), lambda: self._node.context.runtime.backlog, self._end.fault)
        self._metrics = Metrics(expiry_meter(own, settings))
        self._transport = PeerTransport(self._new_connector(codec, draw))
        self._background = Background(self._end.fault, return_freed_memory)
        self._node: ClusterNode = self._new_node(draw)
        self._seen = SeenMembers(Path(settings.data_dir))
        self._attach_machine()
        self._parts = self._node.parts()
        self._sql_link = SqlProcessLink()
        self._servers = self._bind(codec)
        self._sql_port = (
            SqlPortSupervisor.open(settings, self._sql_link, self._client_tls) if gateway is not None else None
        )
        if self._sql_port is not None:
            self._node.introductions.pg_port = settings.pg_port
            self._standard_sql.port = settings.pg_port
        self._life_threads = {
            name: threading.Thread(target=self._drive, args=(life,), name=name, daemon=True)
            for name, life in {"life": self._node.live, **self._node.background_tasks()}.items()
        }

    def _new_connector(self, codec: Codec, draw: Callable[[int, int], int]) -> Connector:
        return Connector(
            codec,
            self._settings.secret or self._owner_secret,
            lambda: self._node.introductions,
            self._clock.now_ms,
            draw,
            self._metrics.round_trips,
            self._peer_tls,
            lambda: accepts_empty_secret(self._parts.node),
        )

    def _new_node(self, draw: Callable[[int, int], int]) -> ClusterNode:
        settings = self._settings
        journal = Journal(
            self._disk,
            settings=JournalSettings(segment_max_bytes=settings.segment_max_mb * MIB),
            syncs=self._metrics.log_syncs,
        )
        return ClusterNode(
            settings=settings,
            disk=self._disk,
            clock=self._clock,
            runtime=Runtime(clock=self._clock, journal=journal, wake=self._turns.wake),
            transport=self._transport,
            draw=draw,
            hasher=Hasher(password_cost(), secrets.token_bytes),
            submit=self._background.submit,
            removed=self._end.removed,
            store_settings=store_settings(settings),
            moves=MoveSettings(
                settings.slot_move_mb_per_second, settings.slot_move_timeout_s, settings.slot_move_call_timeout_ms
            ),
            metrics=self._metrics,
        )

    def _attach_machine(self) -> None:
        """Give the node what a simulated one lacks: memory and CPU limits, a disk reserve, child processes and DNS."""
        settings = self._settings
        context = self._node.context
        context.owner_secret = self._owner_secret
        if file := self._owner_secret_file:
            self._node.on_start_known = lambda: _record_owner_secret(Path(settings.data_dir), file)
        context.large_queries = LargeQueries(read_memory)
        context.admission = Admission(
            budget_bytes=settings.request_memory_limit_mb * MIB,
            permit_count=settings.query_running_max_count,
            timeout_ms=settings.query_timeout_ms,
        )
        context.admission.is_flush_behind = self._is_flush_behind
        keeper = BallastKeeper(context, self._node.groups, self._disk.ballast)
        context.runtime.after_turns(keeper.after_turn)
        self._node.introductions.seen_members = lambda: self._seen.nodes
        self._node.failing_processes = self._failing_processes
        self._node.gateway_url = lambda: self._gateway.url if self._gateway is not None else ""
        self._node.has_gateway = lambda: self._gateway is not None and self._gateway.is_serving
        self._node.watch_name = lambda name: host_name(name).watch()

    def _bind(self, codec: Codec) -> list[ThriftServer]:
        """Bind the ports before the node's files are opened, so that a start refused for a port leaves them unchanged.

        If only `rpc_port` cannot be bound, the node logs a warning and starts without that port.
        """
        settings, node, parts = self._settings, self._node, self._parts
        clients = Clients(parts.node, parts.writes, node, self._gateway_key)
        clients.statements.queries.in_standard_sql = partial(port_queries, parts.node, self._sql_link.queries)
        self._standard_sql = StandardSqlService(clients, self._client_tls, self._gateway_key)
        client = client_service(
            ClientService(clients, node),
            BackupService(parts),
            WatchedChangeService(parts),
            DeviceService(clients),
            PipeService(clients),
            RelationService(parts),
            self._standard_sql,
        )
        current = current_codec(codec.limits)
        dialects = {
            dialect: (current_client_service(clients, dialect), current)
            for dialect in (ClientProtocol.V0_13, ClientProtocol.V1)
        }

        def server(port: int, service: Service) -> ThriftServer:
            is_for_clients = service is client
            return ThriftServer(
                (settings.bind_address, port),
                service,
                codec,
                limits=TransportLimits.of(settings),
                clock=self._clock,
                on_fault=self._end.fault,
                dialects=dialects if is_for_clients else None,
                metrics=self._metrics,
                tls=self._client_tls if is_for_clients else self._peer_tls,
                admission=node.context.admission,
            )

        servers: list[ThriftServer] = []
        try:
            servers.append(server(settings.local_meta_port, meta_service(parts)))
            servers.append(server(settings.local_data_port, data_service(parts, clients.statements.queries)))
            servers.append(server(settings.local_client_port, client))
        except ClusterError:
            for each in servers:
                each.close()
            self._disk.close()
            raise
        if settings.rpc_port not in (0, settings.local_client_port):
            try:
                servers.append(server(settings.rpc_port, client))
            except ClusterError as refusal:
                node.introductions.rpc_port = 0
                log.warning("rpc_port_not_served", why=str(refusal), clients_use=settings.local_client_port)
        return servers

    def run(self, ready: Callable[[], None] | None) -> int:
        """Serve until a signal, a fault or the cluster stops the node. Return the exit status."""
        self._disk.probe_free_space(probe_bytes(self._settings.disk_reserve_mb))
        self._node.open(self._options)
        # These objects live as long as the process, so the garbage collector need not look at them again.
        gc.freeze()
        self._background.start()
        self._turns.start()
        for server in self._servers:
            server.start()
        for thread in self._life_threads.values():
            thread.start()
        log.info("node_serves", node=str(self._node.context.me), client_port=self._settings.local_client_port)
        if ready is not None:
            self._disk.ballast.with_room(ready)  # It writes the process id.
        notify("READY=1")
        threading.Thread(
            target=send_watchdog_messages,
            args=(self._node.context.runtime.call_soon, self._is_stopping),
            name="watchdog",
            daemon=True,
        ).start()
        threading.Thread(
            target=keep_members_file,
            args=(Path(self._settings.data_dir), self._node.cluster, self._seen, self._is_stopping),
            name="members",
            daemon=True,
        ).start()
        if self._sql_port is not None:
            self._sql_port.start(self._gateway_key)
        if self._gateway is not None:
            self._gateway.has_pg_port = self._sql_port is not None
            self._gateway.start(self._gateway_key)
        status = self._end.wait()
        self._stop(in_good_order=status == 0)
        return status

    @property
    def starts_again(self) -> bool:
        """True if the program must start again after the node has ended because of its removal from the cluster.

        It then runs as a removed node without groups, or, after `rejoin`, as a new node.
        """
        return self._options.is_auto and self._end.is_removal

    def stop(self, reason: str) -> None:
        self._end.stop(reason)

    def _is_flush_behind(self) -> bool:
        return any(member.store.is_flush_behind for member in self._node.groups)

    def _failing_processes(self) -> tuple[ProcessReport, ...]:
        failures = (each.failure for each in (self._gateway, self._sql_port) if each is not None)
        return tuple(filter(None, failures))

    def _drive(self, life: Callable[[], Coroutine[Any, None, None]]) -> None:
        try:
            drive(life(), self._clock)
        except BaseException as error:  # noqa: BLE001 - reported, and the node ends
            if not self._end.is_set:
                self._end.fault(error)

    def _stop(self, *, in_good_order: bool) -> None:
        self._is_stopping.set()
        if not self.starts_again:
            notify("STOPPING=1")
        ends_at_s = time.monotonic() + STOP_ALL_S
        self._node.end()
        if in_good_order:
            drive(self._node.hand_over(), self._clock)

        def at_most(timeout_s: float) -> float:
            return max(STOP_LEAST_S, min(timeout_s, ends_at_s - time.monotonic()))

        # The gateway stops only after the hand-over, so that load balancers have seen /readyz fail.
        if self._gateway is not None:
            self._gateway.stop(at_most(CALLS_TIMEOUT_S))
        if self._sql_port is not None:
            self._sql_port.stop(STOP_LEAST_S)
        if in_good_order:
            self._drain_clients(at_most(GRACE_S))
        self._node.refuse_waiting_calls()
        # Clients first, because their running calls need the other two ports.
        for server in reversed(self._servers):
            server.close(at_most(CALLS_TIMEOUT_S))
        if in_good_order:
            # This thread ends with a last check of the files, for which it needs turns.
            self._life_threads["files"].join(at_most(STOP_TIMEOUT_S))
            drive(self._node.flush_before_stop(), self._clock)
        stopped = self._turns.stop(at_most(STOP_TIMEOUT_S))
        self._background.stop(at_most(STOP_TIMEOUT_S))
        self._transport.close(at_most(STOP_TIMEOUT_S))
        for thread in self._life_threads.values():
            thread.join(STOP_LEAST_S)
        if in_good_order and stopped:
            self._node.close()
        self._disk.close()

    def _drain_clients(self, timeout_s: float) -> None:
        """Accept no more calls of clients, and give the running ones `timeout_s` to end.

        They are not refused yet, because a call with several steps would then be carried out in part.
        """
        ends_at_s = time.monotonic() + timeout_s
        _meta, _data, *for_clients = self._servers
        for server in for_clients:
            server.drain(0.0)
        for server in for_clients:
            server.drain(max(0.0, ends_at_s - time.monotonic()))


def _keep_others_out(directory: Path) -> None:
    """Create the data directory, or close it to other users. The node starts even if that fails."""
    try:
        make_private_directory(directory)
        close_to_others(directory)
    except OSError as error:
        log.warning("data_directory_not_private", why=str(error), remedy="as its owner, run chmod o= on the directory")


def _owner_secret(settings: Settings) -> tuple[bytes, Path | None]:
    """Return the secret of this Linux user's nodes, and its file. The secret is empty if there is a `cluster_secret`.

    If it cannot be stored, return one that nobody else knows.
    """
    if settings.cluster_secret:
        return b"", None
    try:
        secret, file = provide_owner_secret(Path(settings.data_dir))
    except (OSError, ValueError) as error:
        log.warning(
            "owner_secret_not_stored", why=str(error), remedy="remove the cause and restart, or set cluster_secret"
        )
        return new_secret().encode(), None
    log.info("owner_secret_used", file=str(file))
    return secret.encode(), file


def _record_owner_secret(directory: Path, file: Path) -> None:
    try:
        record_owner_secret(directory, file)
    except OSError as error:
        log.warning("owner_secret_not_recorded", why=str(error), remedy="remove the cause and restart")


def run_node(
    settings: Settings, options: StartOptions, ready: Callable[[], None] | None = None, **more: Any
) -> int | None:
    """Run a node until it ends; returns its exit status (docs/configuration.md). Raises `StartRefused` or a `Fault`.

    None means that the program must start again. `more` are the arguments of `NodeProcess`.
    """
    keep_freed_memory()
    _warn_without_lock()
    allow_open_files()
    process = NodeProcess(settings, options, **more)
    watch_leftovers(forget_names, collects_garbage=False)
    received: list[int] = []

    def stop(number: int, frame: object) -> None:
        received.append(number)
        process.stop(signal.Signals(number).name)

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, stop)
    status = process.run(ready)
    if options.joins and signal.SIGINT in received:
        print_interruption(
            "the node has stopped. If it was still joining, that continues when you start it again; "
            "'iotdb-cluster status' on another machine shows whether the cluster waits for it"
        )
    return None if process.starts_again else status


def _warn_without_lock() -> None:
    """Log a warning if Python runs without the global interpreter lock, on which the caches and schemas rely."""
    if not sys._is_gil_enabled():
        log.warning(
            "interpreter_lock_off",
            reason="free-threaded Python is not supported, and may give wrong results",
            remedy="set PYTHON_GIL=1, or use an ordinary build of Python",
        )

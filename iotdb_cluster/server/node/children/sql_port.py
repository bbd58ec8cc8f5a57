"""The PostgreSQL port of a node. The node only listens; a process of its own accepts and serves the connections.

That process starts with the first connection, so a node that nobody queries this way loads no SQL engine. It
exits when it has had no connection for some time. The port stays open, so no connection is lost.
"""

import json
import platform
import select
import shutil
import socket
import subprocess
import sys
from contextlib import suppress
from dataclasses import fields
from pathlib import Path

import pyarrow as pa
import structlog

from iotdb_cluster.errors import ClusterError
from iotdb_cluster.protocol.rpc.listener import listen
from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.server.node.children.sql_link import SqlProcessLink
from iotdb_cluster.server.node.children.sql_refusal import refuse
from iotdb_cluster.server.node.children.supervisor import Launch, Supervisor
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.processes.exits import ILLEGAL_INSTRUCTION, sql_not_served
from iotdb_cluster.types.processes.sql_process import EXIT_IDLE, SETTINGS_VARIABLE, SPILL_DIRECTORY
from iotdb_cluster.types.status.report import ProcessReport

log = structlog.get_logger()

LOG_FILE = "log/standard_sql.log"

TRIAL_TIMEOUT_S = 30.0
REFUSAL_PAUSE_S = 0.25


class SqlPortSupervisor(Supervisor):
    def __init__(
        self, settings: Settings, listener: socket.socket, link: SqlProcessLink, tls: Tls | None = None
    ) -> None:
        super().__init__("standard_sql", settings, LOG_FILE)
        self._listener = listener
        self._link = link
        self._link_end: socket.socket | None = None
        self._tls = tls
        self._is_processor_unfit = _is_processor_unfit()
        if self._is_processor_unfit:
            log.warning("pg_port_not_served", why=sql_not_served(ILLEGAL_INSTRUCTION))

    @classmethod
    def open(cls, settings: Settings, link: SqlProcessLink, tls: Tls | None) -> SqlPortSupervisor | None:
        """Bind `pg_port`, and return its supervisor.

        Return None if the setting is 0 or equals `http_port`, or if the port cannot be bound.
        """
        if not settings.pg_port:
            return None
        if settings.pg_port == settings.http_port:
            log.warning("pg_port_not_served", why=f"http_port is {settings.http_port}, too")
            return None
        try:
            return cls(settings, listen((settings.pg_bind_address, settings.pg_port), "PostgreSQL"), link, tls)
        except ClusterError as refusal:
            log.warning("pg_port_not_served", why=str(refusal))
            return None

    @property
    def failure(self) -> ProcessReport | None:
        if self._is_processor_unfit:
            return ProcessReport(self._name, exits=1, exit_status=ILLEGAL_INSTRUCTION, has_served=False)
        return super().failure

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        Stream(self._listener).shut_down()  # This ends the wait for a connection.
        self._listener.close()

    def _next_launch(self) -> Launch | None:
        # The next connection may never come. Until then, the files of an earlier process must not take disk space.
        spill_directory = Path(self._settings.data_dir, SPILL_DIRECTORY)
        shutil.rmtree(spill_directory, ignore_errors=True)
        # By the next connection, the disk may be too full for a directory. The process reports it if this fails.
        with suppress(OSError):
            spill_directory.mkdir(mode=0o700)
        with self._guard:
            if self._end.is_set():
                return None
            descriptor = self._listener.fileno()
        _has_connection(descriptor, timeout_ms=None)
        while self._is_processor_unfit and not self._end.wait(REFUSAL_PAUSE_S):
            self._refuse_waiting_clients(ILLEGAL_INSTRUCTION)
        if self._end.is_set():
            return None
        public = {item.name: getattr(self._settings, item.name) for item in fields(Settings) if item.repr}
        command = command_for("iotdb_cluster.apps.standard_sql", str(descriptor))
        return Launch(command, {SETTINGS_VARIABLE: json.dumps(public)}, [descriptor])

    def _run(self, launch: Launch, key: str) -> bool:
        """Run the SQL process until it exits, and return True if it has served.

        Each process gets a new socket pair, so that it cannot receive a request that was meant for an earlier
        process.
        """
        self._link_end, other_end = socket.socketpair()
        command = [*launch.command, str(other_end.fileno())]
        descriptors = [*launch.descriptors, other_end.fileno()]
        with self._link_end, other_end:
            try:
                return super()._run(launch._replace(command=command, descriptors=descriptors), key)
            finally:
                self._link.connect(None)

    def _on_serving(self, line: str) -> None:
        self._link.connect(self._link_end)
        log.info("standard_sql_serves", port=self._settings.pg_port, confinement=line)

    def _is_idle_exit(self, status: int, *, has_served: bool) -> bool:
        return has_served and status == EXIT_IDLE

    def _on_exit(self, status: int, *, has_served: bool) -> None:
        if self._is_idle_exit(status, has_served=has_served):
            log.info("standard_sql_idle", port=self._settings.pg_port)
            return
        log.warning("standard_sql_ended", exit_status=status, port=self._settings.pg_port, log=str(self._log_path))
        if not has_served:
            self._refuse_waiting_clients(status)

    def _refuse_waiting_clients(self, status: int) -> None:
        """Send an error to the clients that wait for a connection.

        They would otherwise wait while the process fails to start.
        """
        with suppress(OSError, ValueError):  # The node stops, and has closed the port.
            while _has_connection(self._listener.fileno(), timeout_ms=0):
                refuse(Stream(self._listener.accept()[0]), self._tls, sql_not_served(status))


def _is_processor_unfit() -> bool:
    """True if DuckDB crashes on this processor.

    Its published builds for x86 need AVX2, but a user's own build may not. So without AVX2, a child process tries to
    load DuckDB.
    """
    if platform.machine() != "x86_64" or pa.runtime_info().detected_simd_level in ("avx2", "avx512"):
        return False
    command = [sys.executable, "-P", "-c", "import duckdb"]
    try:
        trial = subprocess.run(command, capture_output=True, timeout=TRIAL_TIMEOUT_S, check=False)
    except OSError, subprocess.TimeoutExpired:
        return False  # The first client will start the real process, whose failure is reported.
    return trial.returncode == ILLEGAL_INSTRUCTION


def _has_connection(listener: int, *, timeout_ms: int | None) -> bool:
    poll = select.poll()
    poll.register(listener, select.POLLIN)
    return bool(poll.poll(timeout_ms))

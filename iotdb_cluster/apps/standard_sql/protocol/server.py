"""Accepts the connections of the PostgreSQL port, and serves each one in a thread of its own."""

import secrets
import select
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import structlog

from iotdb_cluster.apps.standard_sql.backends import Backend, Backends
from iotdb_cluster.apps.standard_sql.catalog import Catalog
from iotdb_cluster.apps.standard_sql.confinement import Rights, confine, library_paths
from iotdb_cluster.apps.standard_sql.engine.listings import ListingCache
from iotdb_cluster.apps.standard_sql.engine.workspaces import Workspaces
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.node_address import NodeAddress
from iotdb_cluster.apps.standard_sql.protocol import login
from iotdb_cluster.apps.standard_sql.protocol.exits import Exit, ExitProcess, FailureRun, exit_process
from iotdb_cluster.apps.standard_sql.protocol.limits import QueryGuard, Watchdog
from iotdb_cluster.apps.standard_sql.protocol.requests import RequestLoop
from iotdb_cluster.apps.standard_sql.protocol.session import SqlSession
from iotdb_cluster.apps.standard_sql.protocol.startup import CancelRequest, LoginRequest, receive_startup
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import Unreachable
from iotdb_cluster.protocol.postgres.channel import Channel
from iotdb_cluster.protocol.postgres.messages import AUTHENTICATION_OK, FromServer, error_body, int32
from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.server.node.certificates import node_certificates
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.allocators import resident_bytes
from iotdb_cluster.system.machine_memory import SHORT_SPARE_MB, Memory, read_memory
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.dialect import REMOTE_CLIENT
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import caller_ip
from iotdb_cluster.types.processes.gateway_proof import forwarded_address
from iotdb_cluster.types.processes.sql_process import ARROW_OPTION, SPILL_DIRECTORY, QueryRequest, encode_response

log = structlog.get_logger()

SPARE_THREADS = 64
"""The number of threads beyond the connection limit. They serve cancel requests and say that the port is full."""
ACCEPT_PAUSE_S = 0.1
LINGER_S = 1.0
"""How long a client may go on sending after a fatal error, so that it gets to read the error."""
LAST_WORDS_S = 0.05
"""How long idle connections get to send their fatal error before the process exits. Memory may still be growing."""
BUSY_LAST_WORDS_S = 3.0
"""The same time for a connection that is encoding rows, unless the process grows by `LAST_GROWTH_BYTES` meanwhile."""
LAST_GROWTH_BYTES = 64 * MIB
FAILED_LOGINS_MAX_COUNT = 3
IDLE_S = 300.0
IDLE_CHECK_S = 1.0
SHORT_IDLE_S = 5.0
"""The idle time after which the process exits if the machine is short of memory. The node may need its 200 MB."""


def has_idled_enough(idle_s: float, read_memory: Callable[[], Memory]) -> bool:
    """Tell whether a process that has had no connection for so long should exit."""
    return idle_s >= IDLE_S or (idle_s >= SHORT_IDLE_S and read_memory().spare_mb < SHORT_SPARE_MB)


class SqlServer:
    """The server of the PostgreSQL port, with one thread per connection.

    `key` is the gateway key, a secret with which the server may tell the node the real addresses of its clients. With a
    `landlock_version` of 0, the threads are not sandboxed."""

    def __init__(
        self,
        settings: Settings,
        listener: socket.socket,
        node: NodeAddress,
        *,
        key: str,
        landlock_version: int,
        exit_process: ExitProcess = exit_process,
    ) -> None:
        self._settings = settings
        self._listener = listener
        self._node = node
        self._key = key
        self._landlock_version = landlock_version
        self._libraries = library_paths()
        own = node_certificates(settings) if settings.client_tls != "off" else None
        self._tls = Tls.in_mode(settings.client_tls, own, verifies_callers=settings.tls_client_certificates)
        remember_configuration(settings)
        self._exit_process = exit_process
        self._watchdog = Watchdog(settings, exit_process=self._exit_with_reason)
        self._listings = ListingCache(settings.pg_memory_limit_mb * MIB // 4)
        self._spill_directory = Path(settings.data_dir, SPILL_DIRECTORY)
        self._workspaces = Workspaces(login.engine_limits(settings, self._spill_directory))
        self._failed_logins = FailureRun(Exit.LOGINS_FAIL, FAILED_LOGINS_MAX_COUNT, exit_process)
        self._streams: set[Stream] = set()
        """The connections that have a thread. Only the thread of `run` adds one."""
        self._used_at_s = time.monotonic()
        self._logins = threading.Semaphore(settings.pg_connection_max_count)
        self._backends = Backends()
        self._is_closed = False

    def run(self) -> None:
        """Accept connections until `close`, or until there has been none for `IDLE_S` or `SHORT_IDLE_S`."""
        threading.Thread(target=self._watchdog.run, name="watchdog", daemon=True).start()
        while self._wait_for_connection():
            try:
                connection, peer = self._listener.accept()
            except OSError as error:
                if not self._is_closed:
                    log.warning("cannot_accept", service="PostgreSQL", error=str(error))
                    time.sleep(ACCEPT_PAUSE_S)
                continue
            if len(self._streams) < self._settings.pg_connection_max_count + SPARE_THREADS:
                self._streams.add(stream := Stream(connection))
                threading.Thread(target=self._serve, args=(stream, caller_ip(peer[0])), daemon=True).start()
            else:
                connection.close()

    def close(self) -> None:
        """Stop accepting connections. Existing connections continue."""
        self._is_closed = True
        self._watchdog.close()
        self._workspaces.close()
        Stream(self._listener).shut_down()

    def answer_node(self, link: socket.socket) -> None:
        """Serve the node's SHOW QUERIES and KILL QUERY, until it closes the link."""
        with link, link.makefile("rb") as lines, suppress(ConnectionError):
            for line in lines:
                request = QueryRequest.decoded(line)
                link.sendall(encode_response(request.number, self._backends.running(request)))

    def _exit_with_reason(self, status: Exit) -> None:
        """Exit the process for the watchdog, after telling all clients why."""
        try:
            most_bytes, ends_at_s = resident_bytes() + LAST_GROWTH_BYTES, time.monotonic() + BUSY_LAST_WORDS_S
            told = self._backends.announce_exit(_reason_of_exit(status, self._settings))
            time.sleep(LAST_WORDS_S)

            def is_any_untold() -> bool:
                return len(self._streams) > sum(not each.has_ended.is_set() for each in told)

            while is_any_untold() and resident_bytes() < most_bytes and time.monotonic() < ends_at_s:
                time.sleep(LAST_WORDS_S)
        finally:
            self._exit_process(status)

    def _wait_for_connection(self) -> bool:
        """Wait for a new connection, and return False if the server is closed or idle instead.

        The accepting thread makes this decision, so no accepted connection is lost.
        """
        poll = select.poll()
        poll.register(self._listener, select.POLLIN)
        while not self._is_closed:
            if poll.poll(IDLE_CHECK_S * 1000 if IDLE_S else None):
                return not self._is_closed
            if not self._streams and has_idled_enough(time.monotonic() - self._used_at_s, read_memory):
                break
        return False

    def _serve(self, stream: Stream, client: str) -> None:
        # A client may pause in the middle of a result for as long as between two fetches.
        channel = Channel(stream, send_timeout_s=self._settings.reader_idle_ms / 1000)
        try:
            stream.tune()
            request = receive_startup(channel, self._tls, time.monotonic() + self._settings.frame_timeout_ms / 1000)
            if isinstance(request, CancelRequest):
                self._cancel(request.key)
            else:
                if not stream.is_from_this_machine():
                    request = replace(request, options={**request.options, REMOTE_CLIENT: "true"})
                # The node's gateway has the key, too, and names its own client.
                self._serve_login(channel, request, forwarded_address(request.options, self._key) or client)
        except PgError as error:
            _send_fatal(channel, error)
        except OSError as error:
            log.debug("connection_lost", service="PostgreSQL", address=client, error=str(error))
        except Exception as error:
            log.error("unexpected_error", exc_info=error)
            _send_fatal(channel, _unexpected(error))
        finally:
            stream.close()
            self._used_at_s = time.monotonic()
            self._streams.remove(stream)

    def _cancel(self, key: bytes) -> None:
        """Cancel the statement of the connection that a cancel key names.

        As in PostgreSQL, the sender gets no response.
        """
        with self._backends.holding(int.from_bytes(key[:4])) as backend:
            if backend is not None and secrets.compare_digest(key[4:], backend.secret):
                backend.cancel()

    def _serve_login(self, channel: Channel, request: LoginRequest, client: str) -> None:
        settings = self._settings

        def warn(text: str) -> None:
            channel.send(FromServer.NOTICE, error_body("WARNING", SqlState.WARNING, text))

        with ExitStack() as held:
            # This comes before the thread is confined, because it may load renewed certificates.
            node_session = self._open_node_session(request, client)
            held.callback(node_session.close)
            if not self._landlock_version:
                login.refuse_unconfined(request.user, settings)
            held.enter_context(self._counted_login())
            time_zone = settings.default_zone
            with self._own_part_of_login():
                self._confine_thread()
                engine, variables = login.open_engine(
                    node_session, request, self._listings, self._workspaces, held, time_zone
                )
            channel.send(FromServer.AUTHENTICATION, int32(AUTHENTICATION_OK))
            login.apply_options(request.options, variables, warn)

            guard = QueryGuard(
                self._watchdog,
                request.user,
                engine.interrupt,
                channel.stream.has_hung_up,
                engine.has_spilled,
                engine.memory,
            )
            session = SqlSession(engine, variables, guard, warn, request.database)
            held.callback(session.portals.close_all)
            backend = Backend(
                request.user,
                client,
                request.database,
                application_name=lambda: variables["application_name"],
                stop_step=guard.stop,
                wake_up=channel.wake_up,
                send_in_step=lambda error: guard.call_if_in_step(lambda: _send_fatal(channel, error, linger_s=0)),
            )
            held.enter_context(self._backends.listing(backend))
            engine.extension = Catalog(engine, backend, self._backends, lambda: variables.values)
            channel.send(FromServer.BACKEND_KEY, int32(backend.pid) + backend.secret)
            RequestLoop(channel, session, backend, settings, sends_arrow=ARROW_OPTION in request.options).run()

    def _open_node_session(self, request: LoginRequest, client: str) -> InternalSession:
        try:
            return login.open_node_session(request, client, self._key, self._node, self._settings)
        except PgError as error:
            # The node runs, or this process would have ended. So its name may have got another address.
            if isinstance(error.__cause__, Unreachable):
                self._failed_logins.note_failure()
            raise

    @contextmanager
    def _own_part_of_login(self) -> Iterator[None]:
        """Wrap the part of a login that follows the password check, and count its unexpected failures.

        After several consecutive failures, the process exits. No stranger can cause these failures, because the
        password was right."""
        try:
            yield
        except PgError:
            raise
        except Exception as error:
            log.error("unexpected_error", exc_info=error)
            self._failed_logins.note_failure()
            raise _unexpected(error) from error
        self._failed_logins.note_success()

    @contextmanager
    def _counted_login(self) -> Iterator[None]:
        if not self._logins.acquire(blocking=False):
            limit = f"{self._settings.pg_connection_max_count} connections (pg_connection_max_count)"
            raise PgError(SqlState.TOO_MANY_CONNECTIONS, f"this port has reached its limit of {limit}: try again later")
        try:
            yield
        finally:
            self._logins.release()

    def _confine_thread(self) -> None:
        """Confine this thread, so that it and its engine can no longer read the directories of the certificates.

        Without the Landlock sandbox, this does nothing.
        """
        rights = Rights(self._libraries, (self._spill_directory,), self._node.port)
        confine(rights, self._landlock_version)


def _unexpected(error: Exception) -> PgError:
    text = f"the connection failed with {type(error).__name__}: see log/standard_sql.log of the node"
    return PgError(SqlState.INTERNAL_ERROR, text)


def _reason_of_exit(status: Exit, settings: Settings) -> PgError:
    ending = "terminating connection: the process for standard SQL restarts, because"
    if status is Exit.OUT_OF_MEMORY:
        return PgError(
            SqlState.OUT_OF_MEMORY,
            f"{ending} a running query needs more memory than pg_memory_limit_mb ({settings.pg_memory_limit_mb}), "
            "or than the machine has left. Connect again. If the query was yours, select less, or compute shorter "
            "values",
        )
    return PgError(SqlState.ADMIN_SHUTDOWN, f"{ending} it cannot stop its queries. Connect again")


def _send_fatal(channel: Channel, error: PgError, linger_s: float = LINGER_S) -> None:
    with suppress(OSError):  # The client has left already.
        channel.send(FromServer.ERROR, error_body("FATAL", error.state, error.message))
        channel.flush()
        if linger_s:
            channel.stream.linger(time.monotonic() + linger_s)

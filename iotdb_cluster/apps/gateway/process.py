"""Starts and stops the HTTP server of a gateway process."""

import logging

import structlog
import uvicorn
from prometheus_client import disable_created_metrics

from iotdb_cluster.apps.gateway.app import application
from iotdb_cluster.apps.gateway.connections import limited_protocol, with_tls
from iotdb_cluster.apps.gateway.requests import Gateway
from iotdb_cluster.apps.gateway.settings import GatewaySettings
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.protocol.network.listening_socket import bound_socket
from iotdb_cluster.system.open_files import allow_open_files
from iotdb_cluster.types.identity import address_text

log = structlog.get_logger()

KEEP_ALIVE_S = 75
"""Collectors usually send a batch every 10 s. Their connections should survive that."""
BACKLOG = 2_048


class GatewayProcess:
    """A gateway. The constructor opens the port, and raises a `ClusterError` if that fails."""

    def __init__(self, settings: GatewaySettings) -> None:
        disable_created_metrics()  # type: ignore[no-untyped-call]
        allow_open_files()
        logging.getLogger("uvicorn").setLevel(logging.ERROR)
        self._gateway = Gateway(settings)
        protocol = limited_protocol(settings)
        config = uvicorn.Config(
            application(self._gateway),
            http=with_tls(protocol, settings.tls, settings) if settings.tls else protocol,
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            server_header=False,
            proxy_headers=False,
            backlog=BACKLOG,
            timeout_keep_alive=KEEP_ALIVE_S,
            timeout_graceful_shutdown=settings.stop_timeout_s,
        )
        try:
            self._listener = bound_socket((settings.host, settings.port))
            # Clients that connect before `run` wait in the backlog instead of getting an error.
            self._listener.listen(BACKLOG)
        except OSError as error:
            address = address_text((settings.host, settings.port))
            raise StartRefused(f"cannot listen on {address}: {error.strerror}") from error
        self._server = uvicorn.Server(config)
        host, port = self._listener.getsockname()[:2]
        self.address = f"{'https' if settings.tls else 'http'}://{address_text((host, port))}"

    def run(self) -> None:
        """Serve until `stop`, or until a signal if this is the main thread. Running requests may finish."""
        log.info("gateway_serves", address=self.address)
        with self._listener:
            self._server.run(sockets=[self._listener])
        self._gateway.sessions.close()
        log.info("gateway_ends")

    def stop(self) -> None:
        """End `run`. Any thread may call this."""
        self._server.should_exit = True

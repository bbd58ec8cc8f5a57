"""The HTTP gateway beside a node: a process of its own, so that HTTP requests can't harm the node."""

from collections.abc import Callable
from urllib.parse import urlsplit

import structlog

from iotdb_cluster.protocol.network.local_node import redirect_variables
from iotdb_cluster.server.node.children.supervisor import Launch, Supervisor
from iotdb_cluster.server.node.configuration.config import client_addresses
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.types.identity import address_text, host_to_reach
from iotdb_cluster.types.processes.child_environment import TLS_VARIABLES

log = structlog.get_logger()

LOG_FILE = "log/gateway.log"


class GatewaySupervisor(Supervisor):
    def __init__(self, settings: Settings, on_address: Callable[[str], None], time_zone: str | None = None) -> None:
        """Prepare the supervision of the HTTP gateway, whose default time zone is `time_zone`.

        `on_address` is called with the address once the first gateway process listens.
        """
        super().__init__("gateway", settings, LOG_FILE)
        self._on_address: Callable[[str], None] | None = on_address
        self._time_zone = time_zone
        self.url = ""
        """The gateway's URL for a browser, once it has served."""
        self.has_pg_port = False
        """True if the node has bound `pg_port`. Otherwise the gateway could send passwords to another program there."""

    def _next_launch(self) -> Launch | None:
        if not self._settings.http_port:
            return None
        arguments = command(self._settings, has_pg_port=self.has_pg_port)
        if self._time_zone is not None:
            arguments.append(f"--time-zone={self._time_zone}")
        # Like any client, the gateway takes from the environment the certificates that its flags do not name.
        return Launch(arguments, redirect_variables(self._settings), inherited_names=TLS_VARIABLES)

    def _on_serving(self, line: str) -> None:
        log.info("gateway_serves", address=line)
        self.url = self._for_browsers(line)
        on_address, self._on_address = self._on_address, None
        if on_address is not None:
            on_address(self.url)

    def _for_browsers(self, url: str) -> str:
        """Return the gateway's URL for a browser. A wildcard address such as 0.0.0.0 is replaced by `local_ip`."""
        settings = self._settings
        if host_to_reach(settings.http_bind_address) == settings.http_bind_address:
            return url
        return f"{urlsplit(url).scheme}://{address_text((settings.local_ip, settings.http_port))}"

    def _on_exit(self, status: int, *, has_served: bool) -> None:
        log.warning("gateway_ended", exit_status=status, port=self._settings.http_port, log=str(self._log_path))


def command(settings: Settings, *, has_pg_port: bool = False) -> list[str]:
    """The command line of the gateway."""
    arguments = ["--until-input-ends", "--host", settings.http_bind_address, "--port", str(settings.http_port)]
    for node in client_addresses(settings):
        arguments += ["--node", node]
    if settings.http_probe_port:
        arguments += ["--probe-port", str(settings.http_probe_port)]
    if has_pg_port:
        arguments += ["--pg-address", address_text((host_to_reach(settings.pg_bind_address), settings.pg_port))]
    if settings.http_tls_cert:
        arguments += ["--tls-cert", settings.http_tls_cert, "--tls-key", settings.http_tls_key]
    elif settings.client_tls != "off":
        arguments += ["--tls-cert", settings.tls_cert, "--tls-key", settings.tls_key, "--tls-name", settings.local_ip]
        arguments += ["--allow-http"] if settings.client_tls == "allow" else []
    arguments += ["--tls", settings.client_tls, "--ca-file", settings.tls_ca]
    if settings.tls_client_certificates:
        arguments += ["--client-ca", settings.tls_ca, "--cert-file", settings.tls_cert, "--key-file", settings.tls_key]
    return command_for("iotdb_cluster.apps.gateway", *arguments, "--body-max-mb", str(settings.http_body_max_mb))

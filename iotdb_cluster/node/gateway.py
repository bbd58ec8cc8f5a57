"""The HTTP gateway beside a node: a process of its own, so that HTTP requests can't harm the node."""

import os
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import structlog

from iotdb_cluster.settings import MIB, Settings
from iotdb_cluster.types.gateway_proof import GATEWAY_KEY_VARIABLE
from iotdb_cluster.types.identity import address_text

log = structlog.get_logger()

LOG_FILE = "log/gateway.log"
LOG_MAX_BYTES = 16 * MIB
"""A gateway overwrites a larger log when it starts."""
FIRST_PAUSE_S = 1.0
LONGEST_PAUSE_S = 30.0


class GatewaySupervisor:
    def __init__(self, settings: Settings, on_address: Callable[[str], None]) -> None:
        """`on_address` is called with the address once the first gateway listens."""
        self._settings = settings
        self._on_address: Callable[[str], None] | None = on_address
        self._end = threading.Event()
        self._process: subprocess.Popen[bytes] | None = None
        self._guard = threading.Lock()

    def start(self, key: str) -> None:
        """Start the gateway. Does nothing if `http_port` is 0. With `key`, it names its clients to the node."""
        if self._settings.http_port:
            threading.Thread(target=self._keep, args=(key,), name="gateway", daemon=True).start()

    def stop(self, timeout_s: float) -> None:
        """Let the gateway finish its requests. Kill it if that takes longer than `timeout_s`."""
        self._end.set()
        with self._guard:
            process = self._process
        if process is None or process.poll() is not None:
            return
        process.terminate()
        try:
            process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def _keep(self, key: str) -> None:
        pause_s = FIRST_PAUSE_S
        while not self._end.is_set():
            if self._run(key):
                pause_s = FIRST_PAUSE_S
            if self._end.wait(pause_s):
                return
            pause_s = min(LONGEST_PAUSE_S, 2 * pause_s)

    def _run(self, key: str) -> bool:
        """Run one gateway process until it ends. True if it has listened."""
        path = Path(self._settings.data_dir, LOG_FILE)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("ab" if log_kept(path) else "wb") as output, self._guard:
            if self._end.is_set():
                return False
            # A separate session keeps Ctrl-C away from the gateway: the node stops it in order.
            process = self._process = subprocess.Popen(
                command(self._settings),
                env={**os.environ, GATEWAY_KEY_VARIABLE: key},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=output,
                start_new_session=True,
            )
        assert process.stdin is not None and process.stdout is not None
        with process.stdin, process.stdout:
            address = process.stdout.readline().decode().strip()
            if address:
                log.info("gateway_serves", address=address)
                on_address, self._on_address = self._on_address, None
                if on_address is not None:
                    on_address(address)
            status = process.wait()
        if not self._end.is_set():
            log.warning("gateway_ended", exit_status=status, port=self._settings.http_port, log=str(path))
        return bool(address)


def log_kept(path: Path) -> int:
    """How many bytes of its log the next gateway keeps."""
    size = path.stat().st_size if path.exists() else 0
    return size if size <= LOG_MAX_BYTES else 0


def command(settings: Settings) -> list[str]:
    """The command line of the gateway.

    The gateway ends when its standard input closes, so it never outlives the node.
    """
    own = address_text((settings.local_ip, settings.local_client_port))
    # The other machines usually have the same client port.
    seeds = [address_text((seed.ip, settings.local_client_port)) for seed in settings.seeds]
    others = [node.strip() for node in settings.http_nodes.split(",")] if settings.http_nodes else seeds
    arguments = ["--until-input-ends", "--host", settings.http_bind_address, "--port", str(settings.http_port)]
    for node in dict.fromkeys([own, *others]):
        arguments += ["--node", node]
    if settings.http_tls_cert:
        arguments += ["--tls-cert", settings.http_tls_cert, "--tls-key", settings.http_tls_key]
    elif settings.client_tls != "off":
        arguments += ["--tls-cert", settings.tls_cert, "--tls-key", settings.tls_key, "--tls-name", settings.local_ip]
        arguments += ["--allow-http"] if settings.client_tls == "allow" else []
    arguments += ["--tls", settings.client_tls, "--ca-file", settings.tls_ca]
    if settings.tls_client_certificates:
        arguments += ["--client-ca", settings.tls_ca, "--cert-file", settings.tls_cert, "--key-file", settings.tls_key]
    return [sys.executable, "-m", "iotdb_cluster.gateway", *arguments, "--body-max-mb", str(settings.http_body_max_mb)]

"""The certificates of a running node."""

import ssl
import time
from contextlib import suppress

import structlog

from iotdb_cluster.errors import Fault, StartRefused, TlsFailed
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import EXPIRED, NOT_YET_VALID, Certificates, Contexts, cause_of

log = structlog.get_logger()


class NodeCertificates(Certificates):
    """Takes no files that others would refuse. Raises `StartRefused` or a `Fault`."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings.tls_ca, settings.tls_cert, settings.tls_key)
        self._settings = settings
        try:
            self.contexts()
        except TlsFailed as error:
            # After a power cut, the clock may be set later than the node starts.
            may_pass = getattr(error.__cause__, "verify_code", None) in (NOT_YET_VALID, EXPIRED)
            raise (Fault if may_pass else StartRefused)(f"{error.message} (see 'iotdb-cluster cert -h')") from error

    def days_left(self) -> float:
        """Until the certificate in use expires; negative after that."""
        self.contexts()
        return round((self._expires_at_s - time.time()) / 86_400, 2)

    def _load(self) -> Contexts:
        """Also make a handshake of the node with itself, in memory."""
        contexts, settings = super()._load(), self._settings
        is_shown_as_caller = settings.peer_tls != "off" or settings.tls_client_certificates
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        caller = contexts.caller.wrap_bio(down, up, server_hostname=settings.local_ip)
        listener = (contexts.verifying_listener if is_shown_as_caller else contexts.listener).wrap_bio(up, down, True)
        try:
            for side in (caller, listener) * 3:
                with suppress(ssl.SSLWantReadError):
                    side.do_handshake()
        except ssl.SSLError as error:
            raise TlsFailed(f"tls_cert = {settings.tls_cert}: {cause_of(error)}") from error
        expires = str((caller.getpeercert() or {})["notAfter"])
        self._expires_at_s = ssl.cert_time_to_seconds(expires)
        log.info("certificate_loaded", file=settings.tls_cert, expires=expires)
        return contexts

"""The certificates of a running node."""

import time
from collections.abc import Callable
from contextlib import suppress

from iotdb_cluster.errors import Fault, StartRefused, TlsFailed
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import EXPIRED, NOT_YET_VALID, CheckedCertificates
from iotdb_cluster.types.report import CERTIFICATE_DAYS, Sample


def node_certificates(settings: Settings) -> CheckedCertificates:
    """Raises `StartRefused` or a `Fault`."""
    files = (settings.tls_ca, settings.tls_cert, settings.tls_key)
    is_caller = settings.peer_tls != "off" or settings.tls_client_certificates
    own = CheckedCertificates(*files, host=settings.local_ip, is_caller=is_caller, keeps_authority=True)
    try:
        own.contexts()
    except TlsFailed as error:
        # After a power cut, the clock may be set later than the node starts.
        may_pass = getattr(error.__cause__, "verify_code", None) in (NOT_YET_VALID, EXPIRED)
        raise (Fault if may_pass else StartRefused)(f"{error.message} (see 'iotdb-cluster cert -h')") from error
    return own


def expiry_meter(own: CheckedCertificates | None, settings: Settings) -> Callable[[], list[Sample]]:
    """Measures the days until the first certificate in the node's chains expires; negative after that."""
    # It is its own authority here: we do not know that of the HTTP clients.
    files = (settings.http_tls_cert, settings.http_tls_cert, settings.http_tls_key)
    http = CheckedCertificates(*files, host=None) if settings.http_tls_cert else None

    def measure() -> list[Sample]:
        ends_s = []
        with suppress(TlsFailed):  # the gateway logs what is wrong with its files
            for each in filter(None, (own, http)):
                ends_s.append(each.expires_at_s())
        return [Sample(CERTIFICATE_DAYS, {}, round((min(ends_s) - time.time()) / 86_400, 2))] if ends_s else []

    return measure

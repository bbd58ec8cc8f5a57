"""Loads the TLS certificates of a running node, and measures how long they stay valid."""

import time
from collections.abc import Callable
from contextlib import suppress

from iotdb_cluster.errors import Fault, StartRefused, TlsFailed
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import EXPIRED, NOT_YET_VALID, CheckedCertificates
from iotdb_cluster.types.status.report import CERTIFICATE_DAYS, RENEWAL_DAYS, Sample


def node_certificates(settings: Settings) -> CheckedCertificates:
    """Load and check the node's TLS certificates.

    Raises a `Fault` if one has expired or is not valid yet, because the clock may be wrong, and a later start may
    succeed. Any other problem raises `StartRefused`.
    """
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
    """Return a function that measures the days until a certificate expires, and until one needs renewal.

    Each figure is the minimum over the node's own certificate and that of the HTTP gateway. If the gateway's cannot be
    loaded, only the node's counts. If the node's cannot be loaded, there are no figures.
    """
    # It is its own authority here: we do not know that of the HTTP clients.
    files = (settings.http_tls_cert, settings.http_tls_cert, settings.http_tls_key)
    http = CheckedCertificates(*files, host=None) if settings.http_tls_cert else None

    def measure() -> list[Sample]:
        ends_s = []
        renewals_s = []
        with suppress(TlsFailed):  # the gateway logs what is wrong with its files
            for each in filter(None, (own, http)):
                ends_s.append(each.expires_at_s())
                renewals_s.append(each.renew_at_s())
        if not renewals_s:
            return []
        return [
            Sample(CERTIFICATE_DAYS, {}, _days_until(min(ends_s))),
            Sample(RENEWAL_DAYS, {}, _days_until(min(renewals_s))),
        ]

    return measure


def _days_until(time_s: float) -> float:
    """Return the days until a time, negative if it has passed.

    Less than a day is not rounded, because that could make a valid certificate look expired.
    """
    days = (time_s - time.time()) / 86_400
    return days if abs(days) < 1 else round(days, 2)

"""Certificates, the rules of TLS for a port or a caller, and the causes of failed handshakes in plain words."""

import ipaddress
import logging
import os
import ssl
import threading
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from iotdb_cluster.errors import TlsFailed

log = logging.getLogger(__name__)
"""A standard logger, because structlog would print into the output of programs that use a `Session`."""

HANDSHAKE, ALERT = b"\x16", b"\x15"
"""The first bytes with which either side of TLS can begin. Thrift and HTTP never begin with them."""

File = str | os.PathLike[str]

NOT_YET_VALID, EXPIRED = 9, 10
_NO_CHECK_TIME = 0x200000
_WRONG_NAME = "use a name that it has, or issue one for this name"
_REMEDIES = {
    NOT_YET_VALID: "compare the clocks of the machines",
    EXPIRED: "renew it",
    26: "it needs the extended key usage serverAuth to listen, and clientAuth to connect",
    62: _WRONG_NAME,
    64: _WRONG_NAME,
}
"""The remedy for a certificate that this side refuses, by OpenSSL's verification code."""
_CAUSES = {
    "UNKNOWN_CA": "the other side does not trust the authority of our certificate",
    "CERTIFICATE_EXPIRED": "the other side says that our certificate has expired; renew it",
    "BAD_CERTIFICATE": "the other side refuses our certificate, perhaps for its name or its authority",
    "CERTIFICATE_REQUIRED": "the other side requires a client certificate: pass cert_file and key_file",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the other side has no client certificate, which this port requires",
    "UNSUPPORTED_PROTOCOL": "the other side does not speak TLS 1.2 or later",
    "KEY_VALUES_MISMATCH": "the key does not belong to the certificate",
}
"""The explanation of a TLS error, by the end of OpenSSL's name for that error."""


def cause_of(error: OSError) -> str:
    """Explain why a handshake has failed or a certificate file is unusable, with the remedy if one is known."""
    if isinstance(error, ssl.SSLCertVerificationError):
        remedy = _REMEDIES.get(error.verify_code, "it is not from a trusted authority; compare both sides' ca files")
        return f"the certificate is refused: {error.verify_message.rstrip('.')}; {remedy}"
    if isinstance(error, BlockingIOError | TimeoutError):
        return "the handshake stalled: the other side did not finish it in time"
    if isinstance(error, ssl.SSLError):
        reason = getattr(error, "reason", None) or "NOT_IN_PEM_FORM"
        return next((text for end, text in _CAUSES.items() if reason.endswith(end)), reason.lower().replace("_", " "))
    return error.strerror or str(error)


def is_issued_for(certificate: dict[str, Any], host: str) -> bool:
    """Tell whether a verified certificate has this address or host name. A `*` stands for the first label."""
    names = certificate.get("subjectAltName", ())
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        host = host.lower().rstrip(".")
        return any(kind == "DNS" and name.lower() in (host, f"*.{host.partition('.')[2]}") for kind, name in names)
    return any(kind == "IP Address" and ipaddress.ip_address(name.strip()) == address for kind, name in names)


class Contexts(NamedTuple):
    """The SSL contexts that were loaded from one version of the certificate files."""

    caller: ssl.SSLContext
    listener: ssl.SSLContext
    verifying_listener: ssl.SSLContext
    """The context of a listener that requires a certificate from the caller."""


class Certificates:
    """The trusted authorities, and an own certificate with its key, in PEM files. Thread-safe.

    Without `ca_file`, a caller trusts the authorities of the system. Changed files count from the next connection on.
    """

    def __init__(
        self, ca_file: File | None = None, cert_file: File | None = None, key_file: File | None = None
    ) -> None:
        self.files = (ca_file, cert_file, key_file)
        self._lock = threading.Lock()
        self._loaded: Contexts | None = None
        self._loaded_version: object = None
        self._refused_version: object = None

    def contexts(self) -> Contexts:
        """Return the SSL contexts, reloading them if the files have changed.

        Raises `TlsFailed` if the files were never usable. After a faulty change, the last good files stay in use.
        """
        version = [_version_of(file) for file in self.files if file]
        with self._lock:
            if self._loaded is None:
                self._loaded, self._loaded_version = self._load(), version
            elif version != self._loaded_version:
                try:
                    self._loaded, self._loaded_version = self._load(), version
                except TlsFailed as error:
                    if version != self._refused_version:
                        _log_event(logging.WARNING, "certificates_not_reloaded", why=error.message)
                    self._refused_version = version
            return self._loaded

    def _load(self) -> Contexts:
        ca_file, cert_file, key_file = self.files
        contexts = Contexts(*map(ssl.SSLContext, (ssl.PROTOCOL_TLS_CLIENT, *[ssl.PROTOCOL_TLS_SERVER] * 2)))
        for context in contexts:
            context.minimum_version = ssl.TLSVersion.TLSv1_2
            context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the authority need not be a root
            try:
                what = f"the authority {ca_file}"
                if ca_file:
                    context.load_verify_locations(ca_file)
                what = f"the certificate {cert_file} with the key {key_file}"
                if cert_file:
                    context.load_cert_chain(cert_file, key_file, _refuse_passphrase)
            except OSError as error:
                raise TlsFailed(f"cannot load {what}: {cause_of(error)}") from error
        if not ca_file:
            contexts.caller.load_default_certs()
        contexts.caller.hostname_checks_common_name = False
        contexts.verifying_listener.verify_mode = ssl.CERT_REQUIRED
        # A resumed session would skip the check of the certificates.
        contexts.listener.num_tickets = contexts.verifying_listener.num_tickets = 0
        return contexts


class CheckedCertificates(Certificates):
    """Certificates whose files are rejected at loading if other machines would not accept them from `host`.

    The check is a TLS handshake in memory, with these certificates on both sides. If `host` is None, it ignores the
    names and the dates of validity.
    """

    def __init__(
        self, *files: File | None, host: str | None, is_caller: bool = False, keeps_authority: bool = False
    ) -> None:
        super().__init__(*files)
        self._host, self._is_caller, self._keeps_authority = host, is_caller, keeps_authority
        self._authorities: set[object] = set()

    def expires_at_s(self) -> float:
        """Return the earliest time at which a certificate of the chain in use expires, in seconds since 1970."""
        self.contexts()
        return self._expires_at_s

    def renew_at_s(self) -> float:
        """Return the time from which `status` asks for the renewal of a certificate in the chain in use."""
        self.contexts()
        return self._renew_at_s

    def _load(self) -> Contexts:
        contexts, up, down = super()._load(), ssl.MemoryBIO(), ssl.MemoryBIO()
        authorities: set[object] = {each["subject"] for each in contexts.caller.get_ca_certs()}
        if self._keeps_authority and self._authorities and self._authorities.isdisjoint(authorities):
            raise TlsFailed(f"{self.files[0]} has none of the authorities in use; to replace one, first append the new")
        if self._host is None:  # only the expiry is wanted
            contexts.caller.check_hostname = False
            contexts.caller.verify_flags |= _NO_CHECK_TIME
        caller = contexts.caller.wrap_bio(down, up, server_hostname=self._host)
        listener = (contexts.verifying_listener if self._is_caller else contexts.listener).wrap_bio(up, down, True)
        try:
            for side in (caller, listener) * 3:
                with suppress(ssl.SSLWantReadError):
                    side.do_handshake()
        except ssl.SSLError as error:
            raise TlsFailed(f"tls_cert = {self.files[1]}: {cause_of(error)}") from error
        issuers = [*contexts.caller.get_ca_certs(), *_authorities_in(self.files[1])]
        chain = list(_chain_of(caller.getpeercert() or {}, issuers))
        first = min(chain, key=_end_of)
        self._renew_at_s = min(map(renewal_of, chain))
        self._authorities, self._expires_at_s = authorities, _end_of(first)
        _log_event(logging.INFO, "certificate_loaded", file=str(self.files[1]), expires=first["notAfter"])
        return contexts


def _log_event(level: int, event: str, **values: object) -> None:
    """Log an event through the standard logger.

    Nodes and gateways log the event with its values as keys. Other programs get all of it as one message.
    """
    text = ", ".join(f"{key}={value}" for key, value in values.items())
    log.log(level, "%s: %s", event, text, extra={"event": event, **values})


def _authorities_in(file: File | None) -> list[dict[str, Any]]:
    """Return the certificates of authorities in the file of a chain: the intermediate ones, and any root."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        context.load_verify_locations(file)
    except OSError as error:
        raise TlsFailed(f"cannot load the certificate {file}: {cause_of(error)}") from error
    return context.get_ca_certs()


def _chain_of(certificate: dict[str, Any], authorities: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return a certificate and its issuers, as far as they are known. Each of them must be valid (RFC 5280, 6.1.3)."""
    chain = [certificate]
    while issuers := [each for each in authorities if each["subject"] == chain[-1]["issuer"]]:
        # A renewed authority keeps its name, and a verifier takes the version that is still valid.
        issuer = max(issuers, key=_end_of)
        if issuer in chain:
            break
        chain.append(issuer)
    return chain


def renewal_of(certificate: dict[str, Any]) -> float:
    """Return when a certificate should be renewed: a fifth of its lifetime before it expires.

    That lead time is at least 30 days, and at most half a year.

    Nobody may look at a node for months. But a certificate of 90 days must not cause a standing warning.
    """
    life_s = _end_of(certificate) - ssl.cert_time_to_seconds(certificate["notBefore"])
    return _end_of(certificate) - min(max(life_s / 5, 30 * 86_400), 183 * 86_400)


def _end_of(certificate: dict[str, Any]) -> float:
    return ssl.cert_time_to_seconds(certificate["notAfter"])


def _version_of(file: File) -> tuple[int, int, int] | None:
    with suppress(OSError):
        status = os.stat(file)
        return status.st_ino, status.st_size, status.st_ctime_ns
    return None


def _refuse_passphrase() -> str:
    raise OSError("the key has a passphrase; remove it with 'openssl pkey'")


@dataclass(frozen=True, slots=True)
class Tls:
    """The TLS configuration of a port or a caller. Code that has None in its place uses no TLS."""

    certificates: Certificates
    is_required: bool = True
    """Whether TLS is mandatory.

    If false, a port also serves plain text, and a caller falls back to plain text with a port that has no TLS.
    """
    verifies_callers: bool = False
    """Whether a port requires a certificate from its callers."""
    host: str | None = None
    """For a caller: the name in the other side's certificate, if it is not the one in the address."""

    @classmethod
    def in_mode(cls, mode: str, certificates: Certificates | None, *, verifies_callers: bool = False) -> Tls | None:
        """Build the configuration for a value of `client_tls` or `peer_tls`.

        Return None if TLS is off or has no certificates.
        """
        return None if mode == "off" or not certificates else cls(certificates, mode == "require", verifies_callers)

    def listener_context(self) -> ssl.SSLContext:
        contexts = self.certificates.contexts()
        return contexts.verifying_listener if self.verifies_callers else contexts.listener

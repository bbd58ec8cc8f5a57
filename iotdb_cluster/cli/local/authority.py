"""The cluster's own certificate authority, which is kept in a directory and issues TLS certificates."""

import ipaddress
import secrets
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.system.option_defaults import VALID_DAYS

AUTHORITY_DAYS = 7_300

CLOCK_SKEW = timedelta(days=1)
"""How far a certificate's validity is backdated, because the clocks of machines differ."""

APPLE_MAX_DAYS = 825
"""The longest validity that Apple's operating systems accept for a server certificate."""

_PEM = serialization.Encoding.PEM


class Authority:
    """A certificate authority in a directory. The constructor opens or creates it, and raises `CommandRefused`."""

    def __init__(self, directory: Path, *, may_create: bool = True) -> None:
        self.ca_file, key_file = directory / "ca.pem", directory / "ca.key"
        is_new = may_create and not (exists(self.ca_file) or exists(key_file))
        self.advice = f"{'created a new' if is_new else 'using the'} authority in {directory}; keep its ca.key secret"
        if is_new:
            # Two authorities with the same name would make refusals hard to understand.
            name, self._key = _name(f"iotdb-cluster authority {secrets.token_hex(4)}"), _new_key()
            self._name, self._ends = name, datetime.now(UTC) + timedelta(days=AUTHORITY_DAYS)
            self._create(self.ca_file, name, self._key, self._ends, [])
        try:
            certificate = x509.load_pem_x509_certificate(self.ca_file.read_bytes())
            key = serialization.load_pem_private_key(key_file.read_bytes(), None)
        except (OSError, ValueError, TypeError) as error:
            raise CommandRefused(f"{directory} has no usable authority: {error}; pass the right directory") from error
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
            raise CommandRefused(f"{key_file} is not the key that 'iotdb-cluster cert' created for {self.ca_file}")
        self._name, self._key, self._ends = certificate.subject, key, certificate.not_valid_after_utc
        self._certificate = certificate

    def is_among(self, trusted: Path) -> bool:
        """Tell whether a PEM file of trusted authorities contains this authority."""
        try:
            return self._certificate in x509.load_pem_x509_certificates(trusted.read_bytes())
        except ValueError as error:
            raise CommandRefused(f"{trusted} holds no certificates in PEM form") from error

    def issue(self, directory: Path, *, hosts: Sequence[str] = (), client: str = "", days: int = VALID_DAYS) -> str:
        """Issue a certificate for a node with these `hosts`, or for a `client`, and return a message for the user.

        The certificate, its key and `ca.pem` are written into `directory`.
        """
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if hosts:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        extensions: list[x509.ExtensionType] = [x509.ExtendedKeyUsage(usages)]
        if hosts:
            # Verifiers compare names exactly, and most clients leave out the final dot of an absolute name.
            names = dict.fromkeys(name for host in hosts for name in (host.rstrip("."), host))
            extensions.append(x509.SubjectAlternativeName([_alternative_name(name) for name in names]))
        ends = min(self._ends, datetime.now(UTC) + _time_left(days))
        kind = "node" if hosts else "client"
        write_file(directory / "ca.pem", self.ca_file.read_bytes(), 0o644)
        self._create(directory / f"{kind}.pem", _name(client or hosts[0]), _new_key(), ends, extensions)
        return f"wrote ca.pem, {kind}.pem and {kind}.key in {directory}, valid until {ends:%Y-%m-%d}"

    def _create(
        self,
        file: Path,
        name: x509.Name,
        key: ec.EllipticCurvePrivateKey,
        ends: datetime,
        extensions: Sequence[x509.ExtensionType],
    ) -> None:
        """Sign a certificate, and write it beside its key."""
        is_ca = key is self._key
        builder = (
            x509.CertificateBuilder(self._name, name, key.public_key(), x509.random_serial_number())
            .not_valid_before(datetime.now(UTC) - CLOCK_SKEW)
            .not_valid_after(ends)
            .add_extension(x509.BasicConstraints(is_ca, 0 if is_ca else None), critical=True)
            # Signatures; an authority also signs certificates and revocation lists.
            .add_extension(x509.KeyUsage(True, False, False, False, False, is_ca, is_ca, False, False), critical=True)
        )
        for extension in (
            x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
            *extensions,
        ):
            builder = builder.add_extension(extension, critical=False)
        certificate = builder.sign(self._key, hashes.SHA256()).public_bytes(_PEM)
        private = key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        write_file(file.with_suffix(".key"), private, 0o600)
        write_file(file, certificate, 0o644)


def _time_left(days: int) -> timedelta:
    """Return how long from now a new certificate is valid.

    The validity is kept within Apple's limit, unless `days` itself exceeds `APPLE_MAX_DAYS`.
    """
    if days > APPLE_MAX_DAYS:
        return timedelta(days=days)
    # Apple counts from the start of the validity, which lies in the past. A minute is spared for rounding.
    return min(timedelta(days=days), timedelta(days=APPLE_MAX_DAYS, minutes=-1) - CLOCK_SKEW)


def _new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def _name(text: str) -> x509.Name:
    """Build an X.509 name from `text`, cut to the 64 characters allowed. Hosts are not verified against it."""
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text[:64])])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)

"""Certificates that the product's own authority never issues: self-signed ones, chains, and those with RSA keys."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID


@dataclass(frozen=True)
class Credentials:
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


def rsa_key():
    return rsa.generate_private_key(public_exponent=65_537, key_size=2_048)


def certify(name, *extensions, days=30, issuer=None, key=None, is_authority=True):
    """Make a certificate with the extensions that `openssl req -x509` adds. Without `issuer`, it is self-signed."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    issuer_name = issuer.certificate.subject if issuer else subject
    issuer_key = issuer.key if issuer else key
    now = datetime.now(UTC)
    builder = (
        x509.CertificateBuilder(issuer_name, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(minutes=1))
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.BasicConstraints(is_authority, path_length=None), critical=is_authority)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return Credentials(builder.sign(issuer_key, hashes.SHA256()), key)


def write_certificates(path, *owners):
    """Returns the path as a string, as settings take it."""
    path.write_bytes(b"".join(owner.certificate.public_bytes(serialization.Encoding.PEM) for owner in owners))
    return str(path)


def write_key(path, owner, passphrase=None):
    """Returns the path as a string, as settings take it."""
    encryption = serialization.BestAvailableEncryption(passphrase) if passphrase else serialization.NoEncryption()
    path.write_bytes(owner.key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption))
    return str(path)

"""The subscriber trusts a broker's certificate as the usual MQTT clients do."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from iotdb_cluster.apps.mqtt.broker import _tls_context


def certificate(name, key, issuer_key, extension):
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string("CN=plant CA"),
        subject_name=x509.Name.from_rfc4514_string(f"CN={name}"),
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=1),
        not_valid_after=now + timedelta(days=1),
    )
    signed = builder.add_extension(extension, critical=False).sign(issuer_key, hashes.SHA256())
    return signed.public_bytes(serialization.Encoding.PEM)


def shake_hands(directory, host):
    """Connect in memory to a broker whose CA, like that of `openssl req -x509`, does not state its key usage."""
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    (directory / "ca.pem").write_bytes(certificate("plant CA", ca_key, ca_key, x509.BasicConstraints(True, None)))
    own = certificate("broker", key, ca_key, x509.SubjectAlternativeName([x509.DNSName("broker")]))
    formats = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    (directory / "broker.pem").write_bytes(own + key.private_bytes(*formats))
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(directory / "broker.pem")
    to_broker, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    calling = _tls_context(SimpleNamespace(ca_file=directory / "ca.pem", cert_file=None))
    client = calling.wrap_bio(to_client, to_broker, server_hostname=host)
    for side in (client, serving.wrap_bio(to_broker, to_client, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    return client.getpeercert()["subjectAltName"]


def test_a_private_authority_needs_no_key_usage(tmp_path):
    assert (("DNS", "broker"),) == shake_hands(tmp_path, "broker")


def test_the_name_of_the_broker_is_still_checked(tmp_path):
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        shake_hands(tmp_path, "other")

"""A node with TLS: its own certificate, those of its callers, and our clients."""

import os
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

import iotdb_cluster
from iotdb_cluster import Session
from iotdb_cluster.cli.local.authority import Authority
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.errors import Fault, RemoteError, StartRefused, TlsFailed
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.rpc.handshake import Greeting
from iotdb_cluster.server.node.certificates import expiry_meter, node_certificates
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import Certificates, CheckedCertificates, Tls
from tests.certificates import as_settings, days_left, issued
from tests.foreign_certificates import certify, rsa_key, write_certificates, write_key
from tests.nodes.rig import ALONE, IP, new_nodes, running

FILES = ("ca.pem", "node.pem", "node.key")
NODE_ADDRESS = x509.SubjectAlternativeName([x509.IPAddress(ip_address(IP))])


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """Requires TLS and client certificates. Its `directory.parent` has the authority."""
    directory = tmp_path_factory.mktemp("tls")
    nodes = new_nodes(directory, 1, **ALONE, **as_settings(issued(directory, "a", IP)), tls_client_certificates=True)
    remember_configuration(nodes[0].settings)
    with running(nodes):
        yield nodes[0]


@pytest.fixture(autouse=True)
def stranger(node, monkeypatch):
    """Sessions get nothing from the configuration of the node."""
    monkeypatch.setattr(cluster_secrets, "_known_tls", {})


def test_sessions_and_the_db_api_connect_by_arguments_or_variables(node, monkeypatch):
    files = issued(node.directory.parent, "anna")
    with Session([node.client_address], **files) as session:
        session.insert_row("root.tls.d", 1, ["v"], [7])
    with closing(iotdb_cluster.connect([node.client_address], **files)) as connection:
        assert 7 == connection.cursor().execute("SELECT v FROM root.tls.d").fetchone()[1]
    for name, file in files.items():
        monkeypatch.setenv(f"IOTDB_{name.upper()}", file)
    Session([node.client_address]).open().close()
    with pytest.raises(RemoteError, match="requires TLS"):
        Session([node.client_address], tls=False).open()


def test_a_session_verifies_and_says_why_it_cannot_connect(node):
    for options, cause in (
        ({"tls": True}, "not from a trusted authority"),
        ({"ca_file": node.settings.tls_ca}, "requires a client certificate"),
        ({"ca_file": "nowhere.pem"}, "cannot load the authority nowhere.pem: No such file"),
    ):
        with pytest.raises(TlsFailed, match=cause):
            Session([node.client_address], **options).open(within_ms=500)


def test_a_caller_that_knows_the_secret_is_a_node_only_by_its_certificate(node):
    own = node._process._node.introductions.own()
    # A node that has yet to join is not called back at its name.
    claim = replace(own, blind=True, node=replace(own.node, identifier=own.node.identifier ^ 1, ip="db2"))

    def probe(introduction, *hosts):
        tls = Tls(Certificates(**issued(node.directory.parent, "db2", *hosts)))
        with closing(ThriftClient(node.meta_address, "MetaExtension", tls=tls)) as client:
            greeting = Greeting(b"", introduction)
            client.call("prove", (greeting.accepted(client.call("hello", (greeting.request(),), 9_000))[1],), 9_000)
            client.call("report", (), 9_000)
            client.call("exile", (0,), 9_000)

    probe(claim, "db2")
    for hosts in (["db3"], []):
        with pytest.raises(RemoteError, match="claims to be .*db2.*, but its certificate lacks that name"):
            probe(claim, *hosts)
    with pytest.raises(RemoteError, match="exile is served only to a node"):
        probe(None)


def test_a_node_neither_starts_with_a_bad_certificate_nor_changes_to_one(tmp_path):
    settings = Settings(**as_settings(issued(tmp_path, "a", IP)))
    in_use = node_certificates(settings)
    for host, fault, kind, cause in (
        ("db2", {}, StartRefused, "not valid for '127.0.0.1'"),
        (IP, {"by": "others"}, StartRefused, "not from a trusted authority"),
        (IP, {"days": -0.5}, Fault, "has expired"),
    ):
        issued(tmp_path, "a", host, **fault)
        with pytest.raises(kind, match=f"tls_cert = .*node.pem: .*{cause}"):
            node_certificates(settings)
        assert 100 == days_left(in_use)
    issued(tmp_path, "a", IP, days=300)
    assert 300 == days_left(in_use)
    Path(settings.tls_key).write_text("nonsense")
    with pytest.raises(StartRefused, match="node.key: not in pem form"):
        node_certificates(settings)


def test_a_running_node_changes_its_authority_only_through_a_file_with_both(tmp_path, caplog):
    """`cert` in a wrong directory creates a new authority, whose files fit each other but not the cluster."""

    def issue(by, days):
        Authority(tmp_path / by).issue(tmp_path, hosts=[IP], days=days)

    issue("old", 100)
    in_use = node_certificates(Settings(**as_settings({name: str(tmp_path / name) for name in FILES})))
    issue("new", 200)
    assert 100 == days_left(in_use)
    assert "has none of the authorities in use" in caplog.text
    (tmp_path / "ca.pem").write_text("".join((tmp_path / by / "ca.pem").read_text() for by in ("old", "new")))
    assert 200 == days_left(in_use)
    issue("new", 300)
    assert 300 == days_left(in_use)


@pytest.mark.parametrize(("mode", "http_days", "days"), [("require", 20, 20), ("allow", 200, 100), ("off", -0.9, -1)])
def test_the_days_left_are_those_of_the_certificate_that_expires_first(tmp_path, mode, http_days, days):
    _, cert, key = issued(tmp_path, "http", "db1", days=http_days).values()
    settings = Settings(**as_settings(issued(tmp_path, "a", IP), mode), http_tls_cert=cert, http_tls_key=key)
    own = node_certificates(settings) if settings.has_tls else None
    assert [days] == [round(sample.value) for sample in expiry_meter(own, settings)()[:1]]
    Path(cert).write_text("nonsense")
    assert [100] * settings.has_tls == [round(sample.value) for sample in expiry_meter(own, settings)()[:1]]


@pytest.mark.parametrize(("root_days", "plant_days", "days"), [(400, 2, 2), (3, 400, 3), (400, 400, 90)])
def test_the_days_left_are_those_of_the_first_certificate_in_the_chain_that_expires(
    tmp_path, root_days, plant_days, days
):
    unused = certify("unused", days=1)
    root = certify("root", days=root_days)
    plant = certify("plant", days=plant_days, issuer=root)
    leaf = certify("node", NODE_ADDRESS, days=90, issuer=plant, is_authority=False)
    ca = write_certificates(tmp_path / "trusted", unused, root)
    cert = write_certificates(tmp_path / "chain", leaf, plant)
    key = write_key(tmp_path / "node.key", leaf)
    assert days == days_left(node_certificates(Settings(tls_ca=ca, tls_cert=cert, tls_key=key, client_tls="require")))
    of_http, _ = expiry_meter(None, Settings(http_tls_cert=cert, http_tls_key=key))()
    assert min(plant_days, 90) == round(of_http.value)


def test_a_certificate_of_825_days_is_short_enough_for_apple(tmp_path):
    certificate = x509.load_pem_x509_certificate(Path(issued(tmp_path, "a", IP, days=825)["cert_file"]).read_bytes())
    assert (
        timedelta(days=824) < certificate.not_valid_after_utc - certificate.not_valid_before_utc < timedelta(days=825)
    )


@pytest.mark.parametrize("host", ["db1.example.com", "db1.example.com."])
def test_a_certificate_for_a_name_with_a_final_dot_fits_both_spellings(tmp_path, host):
    files = issued(tmp_path, "a", "db1.example.com.").values()
    assert 100 == days_left(CheckedCertificates(*files, host=host))


def test_the_key_of_a_new_authority_is_synced_with_its_directories(tmp_path, monkeypatch):
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    key = tmp_path / "new" / "authority" / "ca.key"
    Authority(key.parent)
    assert {path.stat().st_ino for path in (key, *key.parents[:3])} <= synced


def test_the_certificates_of_a_company(tmp_path):
    """RSA keys, and an authority below the root."""
    only_for_servers = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    root = certify("root", days=9, key=rsa_key())
    plant = certify("plant", days=9, key=rsa_key(), issuer=root)
    leaf = certify("node", NODE_ADDRESS, only_for_servers, days=9, key=rsa_key(), issuer=plant, is_authority=False)

    def settings(trusted, passphrase=None, **modes):
        return Settings(
            tls_ca=write_certificates(tmp_path / "trusted", trusted),
            tls_cert=write_certificates(tmp_path / "chain", leaf, plant),
            tls_key=write_key(tmp_path / "node.key", leaf, passphrase),
            **modes,
        )

    for trusted in (root, plant):
        assert 9 == days_left(node_certificates(settings(trusted, client_tls="require")))
    with pytest.raises(StartRefused, match="clientAuth"):
        node_certificates(settings(root, peer_tls="require"))
    with pytest.raises(StartRefused, match="has a passphrase"):
        node_certificates(settings(root, b"secret", client_tls="require"))

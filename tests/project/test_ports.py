"""A port that a test gets carries nothing over from the test that had it before."""

from iotdb_cluster.client.connections import cluster_secrets
from tests.ports import own_range, unused_ports


def test_the_client_forgets_the_secret_and_the_tls_of_a_reused_port(monkeypatch):
    addresses = [("127.0.0.1", port) for port in own_range()]
    monkeypatch.setattr(cluster_secrets, "_known", dict.fromkeys(addresses, "an earlier secret"))
    monkeypatch.setattr(cluster_secrets, "_known_tls", dict.fromkeys(addresses, "an earlier TLS"))

    port = next(unused_ports())

    for address in (("127.0.0.1", port), ("127.0.0.1", port + 1)):
        assert "" == cluster_secrets.secret_for(address)
        assert cluster_secrets.tls_for(address) is None

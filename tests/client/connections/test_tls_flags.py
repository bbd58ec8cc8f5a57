"""The flags for TLS count only while their command runs."""

import pytest

from iotdb_cluster.client.connections.cluster_secrets import tls_for
from iotdb_cluster.client.connections.tls_flags import with_tls_flags
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.processes.child_environment import TLS_VARIABLES

ADDRESS = ("127.0.0.1", 1)


def test_the_flags_of_a_failed_command_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in TLS_VARIABLES:
        monkeypatch.delenv(name, raising=False)

    @with_tls_flags
    def command() -> None:
        assert tls_for(ADDRESS).is_required
        raise CommandRefused("no")

    with pytest.raises(CommandRefused):
        command(tls="require", ca_file=None, cert_file=None, key_file=None)
    assert tls_for(ADDRESS) is None

"""What operators ask nodes on their meta ports."""

from pathlib import Path

import pytest

from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.client.connections.cluster_secrets import remember_secret
from iotdb_cluster.errors import NotAuthenticated
from tests.nodes.rig import new_nodes, running

SECRET = "known to the members of this cluster alone"


def test_whoever_may_ask_one_node_may_ask_all_members(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with running(new_nodes(tmp_path, 2, cluster_secret=SECRET)) as (first, second):
        monkeypatch.setattr(cluster_secrets, "_known", {})
        with pytest.raises(NotAuthenticated, match="different values of cluster_secret"):
            ask_report(first.meta_address)
        remember_secret([first.meta_address], SECRET)
        assert ask_report(first.meta_address) is not None
        assert ask_report(second.meta_address) is not None

"""Without an option, commands talk to the cluster that `iotdb-cluster local` runs on this machine."""

import fcntl
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from iotdb_cluster.cli import target
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.cli.local.running_clusters import note_cluster, running_nodes
from iotdb_cluster.cli.target import client_nodes, meta_node
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.client.connections.cluster_secrets import secret_for
from iotdb_cluster.errors import CommandRefused


@pytest.fixture(autouse=True)
def own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.delenv("IOTDB_NODE", raising=False)
    monkeypatch.delenv("IOTDB_META", raising=False)


@pytest.fixture
def held() -> Iterator[ExitStack]:
    with ExitStack() as files:
        yield files


def cluster_in(directory: Path, held: ExitStack, *, alive: int) -> LocalCluster:
    """A cluster of three nodes whose last ones run."""
    cluster = LocalCluster.open(directory, node_count=3)
    cluster.stop()
    for node in cluster.nodes[3 - alive :]:
        lock = held.enter_context((node.directory / "lock").open("w"))
        fcntl.flock(lock, fcntl.LOCK_EX)
    note_cluster(cluster.directory)
    return cluster


def test_the_nodes_that_run_are_found(tmp_path: Path, held: ExitStack) -> None:
    assert [] == running_nodes()
    assert ([("127.0.0.1", 55560)], ("127.0.0.1", 9003)) == (client_nodes(None), meta_node(None))
    cluster = cluster_in(tmp_path / "c", held, alive=2)
    _, second, third = cluster.nodes
    assert [(each.ip, each.client_port) for each in (second, third)] == client_nodes(None)
    assert (second.ip, second.meta_port) == meta_node(None)


def test_the_cluster_that_was_started_last_is_meant_as_long_as_it_runs(tmp_path: Path, held: ExitStack) -> None:
    first = cluster_in(tmp_path / "first", held, alive=3)
    with ExitStack() as short:
        second = cluster_in(tmp_path / "second", short, alive=3)
        assert second.nodes[0].client_port == client_nodes(None)[0][1]
    assert first.nodes[0].client_port == client_nodes(None)[0][1]


def test_without_a_local_cluster_the_configured_node_is_meant(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    file = Path("conf", "iotdb-cluster.yaml")
    file.parent.mkdir()
    assert ("127.0.0.1", 9003) == meta_node(None)
    file.write_text("local_ip: 10.0.0.1\nlocal_meta_port: 9004\ncluster_secret: known to three machines\n")
    assert ([("10.0.0.1", 55560)], ("10.0.0.1", 9004)) == (client_nodes(None), meta_node(None))
    assert "known to three machines" == secret_for(("10.0.0.1", 9004))
    # Only operators need the secret, so other users may lack the right to read the file.
    file.write_text("local_ip: [")
    assert [("127.0.0.1", 55560)] == client_nodes(None)
    with pytest.raises(CommandRefused, match="iotdb-cluster.yaml: line 1 is not YAML: .*; --meta or IOTDB_META names"):
        meta_node(None)


def test_what_is_said_comes_first(tmp_path: Path, held: ExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster_in(tmp_path / "c", held, alive=3)
    assert [("h", 1)] == client_nodes(["h:1"])
    assert ("h", 2) == meta_node(["h:2"])
    with pytest.raises(CommandRefused, match="is not an address"):
        meta_node(["h"])


def test_nodes_that_came_and_went_keep_their_directories(
    tmp_path: Path, held: ExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(LocalCluster, "start_node", lambda self, node, mode="-s": None)
    cluster = cluster_in(tmp_path / "c", held, alive=0)
    cluster.nodes.pop(0)
    added = cluster.add_node()
    assert "node4" == added.name
    fcntl.flock(held.enter_context((added.directory / "lock").open("w")), fcntl.LOCK_EX)
    assert [(added.ip, added.client_port)] == client_nodes(None)
    again = LocalCluster.open(tmp_path / "c", node_count=3)
    again.stop()
    assert ["node2", "node3", "node4"] == [node.name for node in again.nodes]


def test_a_named_node_needs_no_readable_home_directory(tmp_path, monkeypatch):
    """After `sudo -u`, HOME may be that of another user."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    (tmp_path / "iotdb-cluster" / "local-clusters").mkdir(parents=True)
    assert [("db2", 55560)] == client_nodes(["db2:55560"])


def test_a_named_meta_port_gets_secret_and_certificates_from_the_configuration(tmp_path, monkeypatch):
    monkeypatch.setattr(target, "CONF_DIRECTORIES", (tmp_path,))
    for name in ("_known", "_known_tls"):
        monkeypatch.setattr(cluster_secrets, name, {})
    seeds = "db1:9003:40010,db2:9003:40010,db3:9003:40010"
    text = f"local_ip: db1\nseed_nodes: {seeds}\ncluster_secret: known to three machines\npeer_tls: require\n"
    (tmp_path / "iotdb-cluster.yaml").write_text(text)
    address = meta_node(["db2:9003"])
    assert "known to three machines" == secret_for(address)
    assert str(tmp_path / "tls" / "node.pem") == cluster_secrets.tls_for(address).certificates.files[1]
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET", "the variable comes first")
    assert "the variable comes first" == secret_for(meta_node(["db2:9003"]))
